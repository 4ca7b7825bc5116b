//! Logs as programs write them: each entry is stored whole, at once or by the commands that a refusal prints.

use std::{
    fs,
    io::Write,
    process::{Command, Stdio},
};

use support::programs;

use super::{ADMIN, Importer};

const GREETING: &str = "/usr/sbin/mysqld, Version: 8.0.36 (MySQL Community Server - GPL). started with:\n\
    Tcp port: 3306  Unix socket: /run/mysqld.sock\nTime                 Id Command    Argument";

const SLOW: [&str; 5] = [
    GREETING,
    "# Time: 260305 15:04:05\n# User@Host: ann[ann] @ localhost []\n# Query_time: 2.0\nselect 1\nfrom t;",
    "# User@Host: bob[bob] @ localhost []\n# Query_time: 3.0\nselect 2;",
    GREETING,
    "# Time: 2026-03-05T15:04:07.1Z\n# User@Host: ann[ann] @ localhost []\n# Query_time: 4.0\nselect 3;",
];

/// A file's name, what stands before its entries, and the entries.
const LOGS: [(&str, &str, &[&str]); 8] = [
    ("slow.log", "", &SLOW),
    (
        "audit.log",
        "<?xml version=\"1.0\"?>\n<AUDIT>\n",
        &["<AUDIT_RECORD>\n <NAME>Connect</NAME>\n</AUDIT_RECORD>", "<AUDIT_RECORD\n  NAME=\"Quit\"\n/>"],
    ),
    (
        "log4j.xml",
        "",
        &[
            "<log4j:event level=\"ERROR\">\n<log4j:throwable><![CDATA[a.Error\n\tat a.B.<init>(B.java:1)]]></log4j:throwable>\n</log4j:event>",
        ],
    ),
    (
        "trail.xml",
        "<trail>\n<version>2</version>\n",
        &["<in user='ann'>\n</in>", "<out user='ann'/>", "<in user='bob'/>"],
    ),
    (
        "modsec_audit.log",
        "",
        &[
            "--5a1b2c3d-A--\n[05/Mar/2026:15:04:05 +0000] id\n--5a1b2c3d-B--\nGET / HTTP/1.1\n\n--5a1b2c3d-Z--",
            "---Xy12AbCd---A--\n[05/Mar/2026:15:04:06 +0000] id\n---Xy12AbCd---Z--",
        ],
    ),
    ("ora.aud", "", &["Thu Mar  5 15:04:05 2026 +01:00\nLENGTH : '160'\nACTION :[7] 'CONNECT'"]),
    ("payload.log", "", &["2026-03-05 15:04:05 INFO received:\n{\n  \"order\": 7\n}"]),
    (
        "mixed.log",
        "",
        &[
            "2026/03/05 15:04:05 up",
            "10.0.0.1 - - [05/Mar/2026:15:04:05 +0000] \"GET /\"",
            "panic: nil map\n\ngoroutine 1 [running]:\nmain.main()\n\t/a.go:5",
        ],
    ),
];

impl Importer {
    /// Runs the imports that a refusal prints, as a shell would, and returns the events that they add, sorted.
    fn follow(&self, arguments: &str) -> Vec<String> {
        let (before, said) = (self.values().len(), self.run(arguments, 2));
        for advised in said.lines().filter_map(|line| line.strip_prefix("  scribe import ")) {
            let mut shell = Command::new("sh");
            shell
                .args(["-c", &format!("exec \"$0\" import {advised}")])
                .arg(programs::scribe().get_program());
            shell.current_dir(self.path("")).env("HOME", self.path("")).env("SCRIBE_API_KEY", ADMIN);
            programs::exits_with(&shell.output().unwrap(), 0);
        }
        let mut added = self.values().split_off(before);
        assert!(!added.is_empty(), "{said}");
        added.sort();
        added
    }

    fn pipe(&self, arguments: &str, text: &str, code: i32) -> String {
        let mut import = self.command(arguments).stdin(Stdio::piped()).spawn().unwrap();
        import.stdin.take().unwrap().write_all(text.as_bytes()).unwrap();
        programs::exits_with(&import.wait_with_output().unwrap(), code)
    }
}

#[test]
fn following_a_refusal_stores_each_entry_whole() {
    let (it, mut all) = (Importer::new(), vec!["plain", "text", GREETING]);
    it.write("logs/plain.log", "plain\ntext\n");
    it.write("logs/slow.log.1", format!("{GREETING}\n"));
    for (name, head, entries) in LOGS {
        let (name, mut sorted) = (format!("logs/{name}"), entries.to_vec());
        it.write(&name, format!("{head}{}\n", entries.join("\n")));
        sorted.sort_unstable();
        assert_eq!(it.follow(&format!("{name} --state named")), sorted);
        all.extend(sorted);
    }
    all.sort_unstable();
    assert_eq!(it.follow("logs --state folder"), all);
    it.write("live/plain.log", "plain\n");
    it.write("live/audit.log", "<AUDIT>\n<AUDIT_RECORD\n A='1'/>\n<AUDIT_RECORD\n A='");
    assert_eq!(it.follow("live --state live.state"), ["<AUDIT_RECORD\n A='1'/>", "plain"]);
    assert!(
        Command::new("tar")
            .args(["cf", "logs.tar", "logs"])
            .current_dir(it.path(""))
            .status()
            .unwrap()
            .success()
    );
    assert_eq!(it.follow("logs.tar --state archive"), all);
}

#[test]
fn advice_that_would_fail_gives_way_to_its_cause() {
    let it = Importer::new();
    for (text, cause) in [
        ("<AUDIT>\n<AUDIT_RECORD\n A='1'/>\n<AUDIT_RECORD>\n<NAME>", "never closed"),
        ("<Event a='1'>\n</Event>\nthe disk is full\n<Event/>\n", "would be left out"),
    ] {
        it.write("log", text);
        for said in [it.run("log", 2), it.run("log --dry-run", 0)] {
            assert!(said.contains(cause) && !said.contains("use --xml-element"), "{said}");
        }
    }
}

#[test]
fn standard_input_is_refused_unless_it_may_be_the_output_of_a_running_program() {
    let it = Importer::new();
    assert!(it.pipe("-", &SLOW.join("\n"), 2).contains("use --multiline"));
    let trace = "ERROR failed\n\tat a.B.c(B.java:1)\n";
    it.write("trace", trace);
    let redirected = it.command("-").stdin(fs::File::open(it.path("trace")).unwrap()).output().unwrap();
    assert!(programs::exits_with(&redirected, 2).contains("Nothing was written") && it.values().is_empty());
    assert!(it.pipe("-", trace, 0).contains("use --multiline"));
}

#[test]
fn the_parts_of_a_line_are_joined_unless_an_earlier_release_has_stored_some_apart() {
    let it = Importer::new();
    let line = |text: &str| format!("2026-03-05T15:04:05.1Z {text}");
    let log = |texts: &[&str]| String::from_iter(texts.iter().map(|text| line(text) + "\n"));
    let parts = ["stdout P a", "stderr F b", "stdout F c"];
    it.pipe("-", &log(&parts), 0);
    assert_eq!(it.values(), [line("stderr F b"), line("stdout F ac")]);

    it.write("parted", log(&parts));
    it.write("whole", log(&["stdout F up"]));
    it.run("parted whole --state state --keep-whole", 0);
    it.forget(0, |state| state.replace("\"joins_parts\":true,", "").replace("--keep-whole", "no flags"));
    it.adds("parted whole --state state", &[]);
    let more = ["stdout P d", "stdout F e"];
    it.write("parted", log(&parts) + &log(&more));
    it.write("whole", log(&["stdout F up"]) + &log(&more));
    it.adds("parted whole --state state", &[&line(more[0]), &line(more[1]), &line("stdout F de")]);
    it.adds("parted whole --state state", &[]);
}
