//! `--help` of all four programs, as it is printed.

use std::{fs, process::Command};

use support::{
    process::Spec,
    programs::{self, exits_with},
};

fn help(command: &str) -> String {
    let mut words = command.split(' ');
    let program = programs::path(words.next().unwrap());
    exits_with(&Command::new(program).args(words).arg("--help").output().unwrap(), 0)
}

/// Every command of every program, with its help.
fn all_pages() -> Vec<(String, String)> {
    let mut commands =
        ["scribe", "scribe-node", "scribe-verify", "scribe-loadgen"].map(str::to_owned).to_vec();
    let mut pages = Vec::new();
    while let Some(command) = commands.pop() {
        let page = help(&command);
        let lists = page.split("\n\n").filter_map(|section| Some(section.split_once("ommands:\n")?.1));
        let names = lists.flat_map(str::lines).filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
        commands.extend(
            names.filter(|name| !["", "help"].contains(name)).map(|name| format!("{command} {name}")),
        );
        pages.push((command, page));
    }
    pages
}

#[test]
fn sentences_are_short_and_connection_options_come_last() {
    let pages = all_pages();
    assert!(pages.len() > 60, "only {} pages were found", pages.len());
    for (command, page) in pages {
        for sentence in page.lines().flat_map(|line| line.split("  ")).flat_map(|text| text.split(". ")) {
            assert!(sentence.split_whitespace().count() <= 40, "{command}: {sentence}");
        }
        if command.contains(' ') && page.contains("  --cacert") {
            let (own, rest) = page.split_once("\nConnection options:\n").expect(&command);
            assert!(!own.contains("  --cacert") && !own.contains("  --server "), "{command}");
            assert!(!rest.contains("ptions:\n"), "{command}: {rest}");
        }
    }
}

#[test]
fn the_examples_run_as_printed() {
    let home = tempfile::tempdir().unwrap();
    let node = Spec { dir: home.path().join("data"), ..Spec::new(home.path(), 1) }.start_ready();
    let write = |name, text: &str| fs::write(home.path().join(name), text).unwrap();
    write("events.ndjson", "{\"user\":\"u17\",\"action\":\"denied\",\"file\":\"/etc/shadow\"}\n");
    write("users.csv", "id,team\nu17,billing\n");
    write("keys.json", &node.get("/api/v1/keys").is(200).json().to_string());
    for name in ["import", "search", "streams", "put", "get", "list", "export", "backup", "verify", "status"]
    {
        let page = help(&format!("scribe {name}"));
        let (_, examples) = page.split_once("\nExamples:\n").expect(name);
        assert!(examples.matches(&format!("\n  scribe {name}")).count() >= 2, "{examples}");
        let mut shell = Command::new("/bin/sh");
        shell.args(["-exc", examples]).current_dir(home.path()).env_clear();
        shell.env("PATH", programs::path("scribe").parent().unwrap());
        exits_with(&shell.env("HOME", home.path()).env("SCRIBE_SERVER", node.url()).output().unwrap(), 0);
    }
}
