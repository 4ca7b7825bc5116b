//! `scribe retention`: reads the policy, changes one rule or hold, and writes it back unless somebody else was faster.

use std::io::Write;

use clap::{Args, Subcommand};
use client::Client;
use proof::retention::{Hold, Rule, check_pattern, covers};
use serde::Deserialize;
use serde_json::{Value as Json, json};
use types::{
    duration::{parse_duration, spelled},
    plural::counted,
};

use super::{
    Failure, bar,
    print::{Format, Printer, printable},
};

pub(super) const PATH: &str = "/api/v1/retention";

const MONTH_DAYS_MAX: u64 = 31;

#[derive(Debug, Subcommand)]
pub(super) enum Command {
    /// Show the policy, the streams it covers, what expires next, and pending changes.
    Show,
    /// Set how long streams keep their events. A shorter period takes effect only after the notice period.
    Set {
        /// A stream name, or a prefix such as 'app-*'. If several rules match a stream, an exact name takes precedence, then
        /// the longest prefix.
        #[arg(value_parser = pattern)]
        streams: String,
        /// How long to keep events, such as 12h, 30d, 7y or forever.
        #[arg(value_parser = age)]
        age: Age,
        #[command(flatten)]
        change: ChangeArgs,
    },
    /// Remove a rule. Its streams then follow the next matching rule, or are kept forever if there is none.
    Unset {
        /// The rule's stream name or prefix, exactly as it was set.
        streams: String,
        #[command(flatten)]
        change: ChangeArgs,
    },
    /// Put streams on legal hold immediately: their events cannot expire or be erased. Exits with 1 if no stream matches yet.
    Hold {
        /// A name for the hold, such as case-17.
        name: String,
        /// A stream name, or a prefix such as 'app-*'. '*' covers all streams and all key-value records.
        #[arg(value_parser = pattern)]
        streams: String,
        #[command(flatten)]
        change: ChangeArgs,
    },
    /// Release a legal hold. It stays in force until the notice period ends.
    Release {
        /// The name of the hold.
        name: String,
        #[command(flatten)]
        change: ChangeArgs,
    },
}

#[derive(Debug, Args)]
pub(super) struct ChangeArgs {
    /// Reason for the change. It is stored permanently and is visible to auditors.
    #[arg(long, value_name = "TEXT", required_unless_present = "dry_run")]
    reason: Option<String>,
    /// Show what the policy would cover and how many events and bytes would expire, without changing it.
    #[arg(long)]
    dry_run: bool,
}

/// Seconds; none for ever.
#[derive(Clone, Copy, Debug)]
pub(super) struct Age(Option<u64>);

fn age(text: &str) -> Result<Age, String> {
    // A bare 30 could mean days, so it is refused.
    let secs = parse_duration(text).map(|age| age.as_secs()).filter(|secs| *secs > 0);
    let is_only_minutes =
        text.trim().strip_suffix('m').is_some_and(|number| number.trim_end().parse::<f64>().is_ok());
    match secs {
        Some(secs) if is_only_minutes => Err(format!(
            "m could mean months or minutes: write {}d for months, or {secs}s for minutes",
            secs.saturating_mul(MONTH_DAYS_MAX).div_ceil(60)
        )),
        None if text != "forever" => {
            Err("expected a duration of at least 1s, such as 30d, or \"forever\"".to_owned())
        }
        secs => Ok(Age(secs)),
    }
}

fn pattern(text: &str) -> Result<String, String> {
    check_pattern(text).map(|()| text.to_owned()).map_err(|error| error.message().to_owned())
}

#[derive(Default, Deserialize)]
struct Policy {
    seq: u64,
    rules: Vec<Rule>,
    holds: Vec<Hold>,
}

impl Policy {
    fn of(status: &Json) -> Result<Self, Failure> {
        let policy = Option::deserialize(&status["policy"])
            .map_err(|error| Failure::Failed(format!("the policy cannot be read: {error}")))?;
        Ok(policy.unwrap_or_default())
    }

    /// None for a command that changes nothing.
    fn edit<'a>(&mut self, command: &'a Command, status: &Json) -> Result<Option<&'a ChangeArgs>, Failure> {
        let count = self.rules.len() + self.holds.len();
        let (change, missing) = match command {
            Command::Show => return Ok(None),
            Command::Set { streams, age, change } => {
                self.rules.retain(|rule| rule.streams != *streams);
                self.rules.push(Rule { streams: streams.clone(), keep_secs: age.0 });
                (change, None)
            }
            Command::Unset { streams, change } => {
                self.rules.retain(|rule| rule.streams != *streams);
                (change, Some(format!("there is no rule for {streams:?}")))
            }
            Command::Hold { name, streams, change } => {
                let hold = Hold { name: name.clone(), streams: streams.clone() };
                self.holds.retain(|other| *other != hold);
                self.holds.push(hold);
                (change, None)
            }
            Command::Release { name, change } => {
                self.holds.retain(|hold| hold.name != *name);
                let mut released = status["released_holds"].as_array().into_iter().flatten();
                let missing = match released.find(|hold| hold["name"] == **name) {
                    Some(hold) => format!(
                        "the hold {name:?} is already released, but stays in force until {}",
                        text(&hold["until"])
                    ),
                    None => format!("there is no hold {name:?}"),
                };
                (change, Some(missing))
            }
        };
        match missing.filter(|_| count == self.rules.len() + self.holds.len()) {
            Some(what) => Err(Failure::Usage(format!("{what}; scribe retention show lists the policy"))),
            None => Ok(Some(change)),
        }
    }

    /// A line for each rule and hold, with its heading.
    fn describe(&self, coverage: &Json) -> Vec<(&'static str, String)> {
        let covered = |kind: &str, at: usize| covered(&coverage[kind][at], coverage["complete"] == true);
        let safe = |text: &str| printable(text.as_bytes(), usize::MAX);
        let rules = self.rules.iter().enumerate().map(|(at, Rule { streams, keep_secs })| {
            let age = keep_secs.map_or_else(|| "forever".to_owned(), |secs| format!("for {}", spelled(secs)));
            ("keep", format!("{} {age}{}", safe(streams), covered("rules", at)))
        });
        let holds = self.holds.iter().enumerate().map(|(at, Hold { name, streams })| {
            let keyed = if streams == "*" { "; and all keyed records" } else { "" };
            ("hold", format!("{} on {}{}{keyed}", safe(name), safe(streams), covered("holds", at)))
        });
        rules.chain(holds).collect()
    }
}

pub(super) async fn run<W: Write>(
    client: &Client,
    printer: &mut Printer<W>,
    command: Command,
) -> Result<(), Failure> {
    let (answer, policy, is_dry_run) = loop {
        let status = client.get_json(PATH).await?;
        let mut policy = Policy::of(&status)?;
        let Some(change) = policy.edit(&command, &status)? else { break (status, policy, false) };
        let body = json!({ "rules": policy.rules, "holds": policy.holds, "reason": change.reason.as_deref().unwrap_or("dry run") });
        match client.put_retention(&body, policy.seq, change.dry_run).await {
            Err(error) if error.status() == Some(412) => {}
            answer => break (answer?, policy, change.dry_run),
        }
    };
    let printed = match printer.format() {
        Format::Json => printer.document(&answer),
        Format::Table if is_dry_run => {
            let [events, bytes, time] = ["events", "bytes", "time"].map(|field| text(&answer[field]));
            let events = counted(events, "event");
            let lines = policy
                .describe(&answer["coverage"])
                .into_iter()
                .map(|(name, what)| format!("{name:<9}{what}\n"));
            printer.text(&format!(
                "{}with this policy, {events} of about {bytes} bytes would expire by {time}; nothing was changed\n",
                lines.collect::<String>()
            ))
        }
        Format::Table => printer.text(&describe(&answer)?),
    };
    let printed = printed.and_then(|()| printer.flush());
    warn(&answer);
    check_hold(&command, &answer["coverage"], is_dry_run)?;
    Ok(printed?)
}

/// Fails if a new hold protects nothing. The hold stays, because its stream may be about to begin.
fn check_hold(command: &Command, coverage: &Json, is_dry_run: bool) -> Result<(), Failure> {
    let Command::Hold { streams, .. } = command else { return Ok(()) };
    let mut holds = coverage["holds"].as_array().into_iter().flatten();
    let is_empty = holds.any(|hold| hold["streams"] == **streams && hold["stream_count"] == 0);
    // A hold on `*` also covers keyed records.
    if !is_empty || streams == "*" || coverage["complete"] != true {
        return Ok(());
    }
    let state = if is_dry_run { "would protect" } else { "is set, but protects" };
    Err(Failure::Failed(format!(
        "the hold {state} nothing until a stream matches {streams}: if that is misspelt, repeat the command with the right name"
    )))
}

/// Prints the warnings of an answer on standard error.
pub(super) fn warn(answer: &Json) {
    for warning in answer["warnings"].as_array().into_iter().flatten() {
        bar::say(&format!("warning: {}", text(warning)));
    }
}

/// What the server says that a rule or a hold covers.
fn covered(of: &Json, is_complete: bool) -> String {
    let (Some(events), Some(count), Some(names)) =
        (of["events"].as_u64(), of["stream_count"].as_u64(), of["names"].as_array())
    else {
        return String::new();
    };
    let (least, listed) =
        (if is_complete { "" } else { "at least " }, Vec::from_iter(names.iter().map(text)).join(", "));
    let events = counted(events, "event");
    match count.saturating_sub(names.len() as u64) {
        _ if count == 0 => ": no matching streams".to_owned(),
        0 => format!(": {least}{events} in {listed}"),
        more => format!(": {least}{events} in {listed} and {}", counted(more, "more stream")),
    }
}

/// A value of the server's, safe for a terminal.
pub(super) fn text(value: &Json) -> String {
    printable(value.as_str().map_or_else(|| value.to_string(), str::to_owned).as_bytes(), usize::MAX)
}

/// When a policy or a request was made, by whom, and why.
pub(super) fn origin(of: &Json) -> String {
    let by = if of["by"].is_null() { String::new() } else { format!(" by {}", text(&of["by"])) };
    format!("{}{by}: {}", text(&of["time"]), text(&of["reason"]))
}

fn describe(status: &Json) -> Result<String, Failure> {
    let (policy, mut lines) = (Policy::of(status)?, String::new());
    let mut line = |name: &str, what: String| lines += &format!("{name:<9}{what}\n");
    let items = |name: &str| status[name].as_array().into_iter().flatten();
    match &status["policy"] {
        Json::Null if status["enabled"] == false => {
            line("policy", "none, and ledger.retention is off: everything is kept".into())
        }
        Json::Null => line("policy", "none: everything is kept".into()),
        set => line("policy", format!("version {}, set at {}", policy.seq, origin(set))),
    }
    policy.describe(&status["coverage"]).into_iter().for_each(|(name, what)| line(name, what));
    for hold in items("released_holds") {
        let [name, streams, until] = ["name", "streams", "until"].map(|field| text(&hold[field]));
        line("hold", format!("{name} on {streams}: released, but in force until {until}"));
    }
    if !status["notice_until"].is_null() {
        line(
            "notice",
            format!(
                "events that the previous policy kept will not expire before {}",
                text(&status["notice_until"])
            ),
        );
    }
    let horizons = || status["expired"].as_object().into_iter().flatten();
    for (streams, before) in horizons().filter(|(_, before)| **before != 0) {
        // A horizon may come from a wider pattern, and then need not have passed an event of these streams.
        let has_wider =
            horizons().any(|(other, own)| other != streams && covers(other, streams) && *own != 0);
        let if_any = if has_wider { " (if it had events by then)" } else { "" };
        // A hold or a closer rule has a horizon of its own.
        let kept = horizons().filter(|(other, own)| covers(streams, other) && own.as_u64() < before.as_u64());
        let kept = Vec::from_iter(kept.map(|(other, _)| text(&other.as_str().into())));
        let except = if kept.is_empty() { String::new() } else { format!(", except {}", kept.join(", ")) };
        line(
            "expired",
            format!("{} before position {}{if_any}{except}", text(&streams.as_str().into()), text(before)),
        );
    }
    for next in items("next") {
        line(
            "next",
            format!(
                "{} of {} will expire at {}",
                counted(text(&next["events"]), "event"),
                text(&next["streams"]),
                text(&next["time"])
            ),
        );
    }
    items("open_erasures")
        .for_each(|id| line("erasure", format!("request {} is open: see scribe erase --list", text(id))));
    // The server's `done` speaks only of what has been removed so far.
    let state = match text(&status["state"]) {
        state if state != "done" => state,
        _ if items("open_erasures").next().is_some() => "waiting to erase".to_owned(),
        _ if !status["notice_until"].is_null() => "waiting for the notice to end".to_owned(),
        done => done,
    };
    line("state", state);
    if let Some(secs @ 1..) = status["overdue_secs"].as_u64() {
        line("overdue", format!("for {}", spelled(secs)));
    }
    items("waiting_for").for_each(|why| line("waiting", text(why)));
    Ok(lines)
}
