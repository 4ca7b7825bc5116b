//! Asks before a run harms a ledger that is in use. Nothing is ever taken out of one, and `SCRIBE_SERVER` may name it.

use std::{
    fs::File,
    io::{self, IsTerminal, Write},
};

use crate::{
    Failure, block_on,
    engine::{
        other_data::{self, OWN_PREFIX},
        run::{Plan, reach},
    },
    note,
};

const SPAWN_INSTEAD: &str = "To try a throwaway cluster instead, run a workload such as `events --spawn 3`";

/// Says what other data the plan's ledger has, if it has any.
pub fn other_data_of(plan: &Plan) -> Result<Option<String>, Failure> {
    reach(plan).map_err(Failure::Failed)?;
    let found = block_on(async { Ok(other_data::find(&plan.targets, plan.timeout).await) })?;
    Ok(found.map(|(url, data)| data.text(&url)))
}

/// Asks before the plan writes to a ledger with other data.
pub fn before_writes(plan: &Plan) -> Result<(), Failure> {
    let Some(has) = other_data_of(plan)? else { return Ok(()) };
    let writes = match &plan.stream {
        Some(stream) => format!("events to the stream {stream}"),
        None if plan.file.is_some() => "the file's keys, and overwrites any of the same name".to_owned(),
        None => keys_after(plan.records.keys.prefix()),
    };
    insist(&format!("{has}, and this run permanently writes {writes}"))
}

/// Generated keys, in words.
pub fn keys_after(prefix: &str) -> String {
    match prefix {
        "" => "keys without a prefix, and overwrites any of the same name".to_owned(),
        _ if prefix.starts_with(OWN_PREFIX) => format!("keys that begin with {prefix}"),
        _ => format!("keys that begin with {prefix}, and overwrites any of the same name"),
    }
}

/// Goes on only if a person at a terminal accepts this harm.
pub fn insist(harm: &str) -> Result<(), Failure> {
    let harm = format!("{harm}. {SPAWN_INSTEAD}");
    if io::stdin().is_terminal() {
        return ask(&harm);
    }
    Err(Failure::Usage(format!("{harm}. To write to this ledger, pass --yes")))
}

/// Asks a person at a terminal. Without one, warns and goes on.
pub fn ask_or_warn(harm: &str) -> Result<(), Failure> {
    if io::stdin().is_terminal() {
        return ask(harm);
    }
    note(harm);
    Ok(())
}

fn ask(harm: &str) -> Result<(), Failure> {
    let question = format!("scribe-loadgen: {harm}.\nContinue? [y/N] ");
    // The person does not see a standard error that goes into a file.
    let terminal = (!io::stderr().is_terminal()).then(|| File::options().write(true).open("/dev/tty").ok());
    let asked = match terminal.flatten() {
        Some(mut terminal) => terminal.write_all(question.as_bytes()),
        None => io::stderr().write_all(question.as_bytes()),
    };
    let mut answer = String::new();
    let _ = asked.and_then(|()| io::stdin().read_line(&mut answer));
    match answer.trim().to_lowercase().as_str() {
        "y" | "yes" => Ok(()),
        _ => Err(Failure::Usage("nothing was sent".to_owned())),
    }
}
