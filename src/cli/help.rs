//! The layout of `scribe --help`: commands grouped by task, and examples. The texts of flags stand beside the flags.

use std::fmt::Write;

use clap::{Command, CommandFactory};

use super::Cli;

/// The heading of the flags that say how to reach a server.
pub(super) const CONNECTION: &str = "Connection options";

/// Every command, once. clap has only one list of commands, so this one is written into its template.
const GROUPS: [(&str, &[&str]); 7] = [
    ("Event", &["import", "search", "export", "forward", "streams", "retention", "erase"]),
    ("Key-value", &["put", "get", "delete", "list", "history", "watch", "import-etcd"]),
    ("Verification", &["verify", "monitor", "witness"]),
    ("Cluster", &["status", "health", "cluster-status", "member", "reload", "doctor"]),
    ("Backup and recovery", &["backup", "seal", "restore", "recover", "reindex"]),
    ("Security", &["access", "audit", "certs"]),
    ("Shell", &["completions", "manual"]),
];

/// What each example does, and its command line. `tests/system/node/help.rs` runs them in this order.
const EXAMPLES: [(&str, &[(&str, &str)]); 10] = [
    (
        "import",
        &[
            ("Preview the events in a file", "--stream audit --dry-run events.ndjson"),
            ("Append them to the stream audit", "--stream audit events.ndjson"),
            ("Store each row of a CSV file under its id", "--key-column id --whole-row users.csv"),
        ],
    ),
    (
        "search",
        &[
            ("Find a text in all streams", "/etc/shadow"),
            ("Search the last hour of one stream", "--stream audit --since 1h denied"),
            (
                "Show one user's ten newest events",
                r#"'{stream="audit"} | json | user="u17"' --newest-first --limit 10"#,
            ),
            (
                "Count events by user and day",
                r#"'sum by (user) (count_over_time({stream="audit"} | json [1d]))'"#,
            ),
        ],
    ),
    (
        "streams",
        &[
            ("List the streams", ""),
            (
                "Choose the fields that tables show, and speed up counts by them",
                "set audit --columns user,action",
            ),
        ],
    ),
    (
        "put",
        &[
            ("Write a key", "greeting hello"),
            ("Write two keys atomically", "config/color blue config/size 12"),
            ("Store a file, unless the key exists", "files/users --file users.csv --if-absent"),
        ],
    ),
    (
        "get",
        &[
            ("Print a value", "greeting"),
            ("Show several keys as a table", "config/color config/size"),
            ("Save a value to a file", "files/users --output copy.csv"),
        ],
    ),
    (
        "list",
        &[
            ("List the keys with a prefix, and their values", "--prefix config/"),
            ("List all keys, without values", "--all --keys-only"),
        ],
    ),
    (
        "export",
        &[
            ("Export the last day of a stream", "--stream audit --since 1d audit.ndjson.gz"),
            ("Export two fields as CSV", "--stream audit --columns user,action audit.csv"),
            ("Keep a folder of Parquet up to date", "--stream audit --partition day audit"),
            ("Export evidence for an auditor", "--stream audit --digests --evidence bundle"),
        ],
    ),
    (
        "backup",
        &[
            ("Create or update a backup of the server", "--to backup"),
            ("Copy the sealed segments of a data directory", "--data-dir data --to local-backup"),
        ],
    ),
    (
        "verify",
        &[
            (
                "Verify evidence; keys.json is the saved response of GET /api/v1/keys",
                "bundle --keys keys.json",
            ),
            ("Verify a backup", "backup --keys keys.json"),
            ("Check that the server's history has only grown since the last run", "--state verified.json"),
        ],
    ),
    ("status", &[("Show the status of the node", ""), ("Print it as JSON", "--format json")]),
];

/// The command line with its complete help.
pub(super) fn command() -> Command {
    let mut scribe = Cli::command();
    let (header, literal) = (*scribe.get_styles().get_header(), *scribe.get_styles().get_literal());
    for (name, examples) in EXAMPLES {
        scribe = scribe.mut_subcommand(name, |command| {
            let mut text = command.get_after_help().map_or_else(String::new, |notes| format!("{notes}\n\n"));
            let _ = write!(text, "{header}Examples:{header:#}");
            for (purpose, arguments) in examples {
                text += format!("\n  # {purpose}\n  scribe {name} {arguments}").trim_end();
            }
            command.after_help(text)
        });
    }
    let mut template = "{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
    for (task, names) in GROUPS {
        let _ = writeln!(template, "\n{header}{task} commands:{header:#}");
        for command in names.iter().filter_map(|name| scribe.find_subcommand(name)) {
            let about = command.get_about().map(ToString::to_string).unwrap_or_default();
            let _ = writeln!(template, "  {literal}{:16}{literal:#}{about}", command.get_name());
        }
    }
    let _ = write!(
        template,
        "\nRun 'scribe COMMAND --help' for a command's options.\n\n{header}Global options:{header:#}\n{{options}}{{after-help}}"
    );
    scribe.help_template(template)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_is_in_one_group() {
        let scribe = command();
        let mut all = Vec::from_iter(scribe.get_subcommands().map(Command::get_name));
        let mut grouped = GROUPS.map(|(_, names)| names).concat();
        all.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(grouped, all);
    }
}
