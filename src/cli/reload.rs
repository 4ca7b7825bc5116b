//! `scribe reload`: has nodes read their configuration again, and prints what that changed.

use std::io::Write;

use serde_json::{Value, json};

use super::{
    Asking, Failure,
    print::{Format, Printer, text_of},
    runtime,
};

const LISTS: [(&str, &str); 4] = [
    ("changed", "changed"),
    ("after_restart", "requires a restart"),
    ("overridden", "overridden by another source, which scribe-node --print-config names"),
    ("fixed_by_ledger", "fixed when the ledger was created"),
];

/// Reloads every node that `--server` names, and stops at the first that refuses.
pub(super) fn run<W: Write>(asking: &Asking, printer: &mut Printer<W>) -> Result<(), Failure> {
    let runtime = runtime()?;
    let clients =
        asking.server.split(',').map(|url| asking.client_of_one(url)).collect::<Result<Vec<_>, _>>()?;
    for (done, client) in clients.iter().enumerate() {
        let report =
            runtime.block_on(client.post_json("/api/v1/config/reload", &json!({}))).map_err(|error| {
                let later = clients[done + 1..]
                    .iter()
                    .map(|later| format!(", and {} was not asked", later.authority()));
                match clients.len() {
                    1 => error,
                    _ => error.with_advice(&format!(
                        "the reload failed at {}{}",
                        client.authority(),
                        String::from_iter(later)
                    )),
                }
            })?;
        match printer.format() {
            Format::Json => printer.document(&report)?,
            Format::Table => printer.text(&format!(
                "{} reloaded its configuration\n{}",
                client.authority(),
                lines(&report)
            ))?,
        }
    }
    Ok(())
}

fn lines(report: &Value) -> String {
    let mut lines = String::new();
    for (list, meaning) in LISTS {
        for setting in report[list].as_array().into_iter().flatten() {
            lines += &format!("  {}: {meaning}\n", text_of(setting));
        }
    }
    if lines.is_empty() { "  nothing has changed\n".to_owned() } else { lines }
}
