//! No command destroys a user's file: its checks come first, and a run that fails leaves the old file as it was.

use std::{
    collections::BTreeMap,
    fs::{self, Permissions},
    os::unix::fs::{FileTypeExt, PermissionsExt, symlink},
    path::Path,
    process::{Command, Output},
};

use support::{
    programs::{self, exits_with},
    wait::wait_until,
};

use super::{
    built::{stderr, stdout},
    export::Site,
};

fn files(dir: &Path) -> BTreeMap<String, Vec<u8>> {
    let entries = fs::read_dir(dir).unwrap().map(Result::unwrap);
    entries.map(|entry| (entry.file_name().into_string().unwrap(), fs::read(entry.path()).unwrap())).collect()
}

impl Site {
    fn shell(&self, script: &str) -> Output {
        let programs = programs::path("scribe").parent().unwrap().to_owned();
        let mut shell = Command::new("sh");
        shell.args(["-ec", script]).current_dir(self.path("."));
        shell.env("PATH", format!("{}:{}", programs.display(), std::env::var("PATH").unwrap()));
        shell.env("SCRIBE_SERVER", self.node.url()).env("XDG_CONFIG_HOME", self.path("config"));
        shell.output().unwrap()
    }

    fn write_keys_file(&self) {
        fs::write(self.path("keys.json"), self.node.look("/api/v1/keys").unwrap().to_string()).unwrap();
    }

    /// An export to `dir` is refused, also when it is repeated, and changes nothing there.
    #[track_caller]
    fn keeps(&self, dir: &str, options: &str, code: i32, says: &str) {
        let before = files(&self.path(dir));
        for _ in 0..2 {
            let said = stderr(&self.scribe(&format!("export --evidence {dir} {options}"), code));
            assert!(said.contains(says) && said.contains("was not replaced"), "{options}: {said}");
            assert!(files(&self.path(dir)) == before, "{options}");
        }
    }

    /// Runs a script while the node is stopped.
    fn offline(&mut self, script: &str) {
        self.node.stop();
        exits_with(&self.shell(script), 0);
        self.node = self.node.spec.start_ready();
    }
}

#[test]
fn a_bundle_outlasts_a_rollback_of_the_volume_and_shows_it() {
    let mut site = Site::start();
    site.append("audit", b"ann\nbob");
    site.offline("cp -R node1 snapshot");
    site.append("audit", &b"refund\n".repeat(20));
    site.write_keys_file();
    let versions = [("leaves", "--stream audit"), ("digests", "--stream audit --digests")];
    for (dir, options) in versions {
        site.scribe(&format!("export {options} --evidence {dir}"), 0);
    }
    site.offline("rm -r node1; mv snapshot node1");
    for target in ["digests", "next --checkpoint digests/checkpoint"] {
        let said = stderr(
            &site.scribe(&format!("export --stream audit --digests --since 20 --evidence {target}"), 1),
        );
        assert!(said.contains("but the ledger has only") && said.contains("without --since"), "{said}");
    }

    for (events, says) in [(1, "but the ledger has only"), (40, "does not match the ledger's history")] {
        site.append("audit", &b"login\n".repeat(events));
        for (dir, options) in versions {
            let kept = format!("--checkpoint {dir}/checkpoint");
            site.keeps(dir, options, 1, &format!("export to a new directory with {kept}"));
            site.keeps(dir, &format!("{options} {kept} --replace"), 1, says);

            let new = format!("{dir}-{events}");
            let said = stderr(&site.scribe(&format!("export {options} {kept} --evidence {new}"), 1));
            let shown = stderr(&site.shell(said.split('`').nth(1).unwrap()));
            assert!(shown.contains("inconsistent with the saved checkpoint"), "{said}{shown}");
            site.scribe(&format!("verify {new} --keys keys.json {kept}"), 1);
            site.scribe(&format!("verify {dir} --keys keys.json"), 0);
        }
    }
    site.keeps("leaves-40", "--stream audit", 2, "a proof against a --checkpoint");
    let replaced = stderr(&site.scribe("export --stream audit --evidence leaves --replace", 0));
    assert!(replaced.contains("--replace discards the evidence"), "{replaced}");
}

#[test]
fn a_bundle_gives_way_only_to_one_that_has_all_of_it() {
    let site = Site::with(&[
        ("LEDGER_RETENTION", "true"),
        ("LEDGER_RETENTION_NOTICE_SECS", "0"),
        ("LEDGER_RETENTION_CHECK_SECS", "1"),
    ]);
    site.append("audit", b"ann\nbob");
    site.append("other", b"1\n2\n3");
    let appended = site.node.call("POST", "/api/v1/events/audit", &[], b"cay").json();
    let last = appended["first_seq"].as_u64().unwrap();
    for (dir, own, other) in [("leaves", "", "--digests"), ("digests", "--digests", "")] {
        let export =
            |range: &str| site.scribe(&format!("export --stream audit {own} --evidence {dir} {range}"), 0);
        export(&format!("--since {last}"));
        fs::write(site.path(dir).join("notes.txt"), "mine").unwrap();
        export("");
        export("");
        site.keeps(dir, &format!("--stream audot {own}"), 2, "it is of stream audit");
        site.keeps(dir, "--records", 2, "it is of stream audit");
        site.keeps(dir, &format!("--stream audit {other}"), 2, "--digests");
        site.keeps(dir, &format!("--stream audit {own} --since {last}"), 2, "outside the new range");
        site.keeps(dir, &format!("--stream audit {own} --until {last}"), 2, &format!("record {last},"));

        fs::write(site.path(dir).join("clock-warning.txt"), "ledger time is 1 h behind\n").unwrap();
        site.keeps(dir, &format!("--stream audit {own}"), 2, "a wrong clock");
        let records = site.path(dir).join("records.ndjson");
        fs::write(&records, fs::read_to_string(&records).unwrap().replace("bob", "eve")).unwrap();
        site.keeps(dir, &format!("--stream audit {own}"), 2, "does not verify");
        export("--replace");
        assert_eq!(site.read(&format!("{dir}/notes.txt")), "mine");
    }

    site.scribe(&format!("export --stream audit --evidence gap --until {last}"), 0);
    site.keeps("gap", &format!("--stream audit --until {}", last - 1), 2, "it is complete from");
    let another = Site::start();
    site.keeps("leaves", &format!("--stream audit --server {}", another.node.url()), 2, "is of the ledger");

    site.scribe(&format!("erase {last} --reason test"), 0);
    site.scribe("seal", 0);
    wait_until("the event is erased", || site.node.get(&format!("/api/v1/records/{last}")).status != 200);
    site.keeps("digests", "--stream audit --digests", 2, &format!("record {last},"));
}

/// Commands that replace the file `$OUT`, with a name that each accepts.
const WRITERS: [(&str, &str); 9] = [
    ("scribe export $OUT", "keys.ndjson"),
    ("scribe export --records $OUT", "records.csv"),
    ("scribe export --stream audit $OUT", "events.ndjson.gz"),
    ("scribe export --records $OUT", "records.parquet"),
    ("scribe get key --output $OUT", "value"),
    ("scribe verify e --keys keys.json --csv $OUT", "events.csv"),
    ("scribe verify e --keys keys.json --query '{stream=\"audit\"}' --report $OUT", "answer.html"),
    ("scribe-verify e --keys keys.json --report $OUT", "report.html"),
    ("scribe manual $(dirname $OUT)", "scribe-put.1"),
];

fn site_with_a_bundle() -> Site {
    let site = Site::start();
    site.append("audit", b"ann\nbob");
    site.node.put("key", "value");
    site.scribe("export --stream audit --evidence e", 0);
    site.write_keys_file();
    site
}

#[test]
fn a_run_that_fails_or_is_killed_leaves_the_old_file() {
    // At this limit the first write to a file kills the program, or fails if the signal is ignored.
    const FAULTS: [&str; 2] = ["trap '' XFSZ; ulimit -f 0", "ulimit -c 0; ulimit -f 0"];
    let site = site_with_a_bundle();
    for (number, (command, name)) in WRITERS.into_iter().enumerate() {
        let (dir, real) = (site.path(&format!("out{number}")), format!("real{number}-{name}"));
        fs::create_dir(&dir).unwrap();
        fs::write(site.path(&real), "old").unwrap();
        fs::set_permissions(site.path(&real), Permissions::from_mode(0o640)).unwrap();
        symlink(format!("../{real}"), dir.join(name)).unwrap();
        let command = format!("OUT=out{number}/{name}; {command}");
        for fault in FAULTS {
            assert!(!site.shell(&format!("{fault}; {command}")).status.success(), "{command}");
            assert_eq!(site.read(&real), "old", "{fault}; {command}");
        }
        exits_with(&site.shell(&command), 0);
        assert!(fs::read(site.path(&real)).unwrap().len() > 3 && dir.join(name).is_symlink(), "{command}");
        assert_eq!(site.mode(&real), 0o640, "{command}");
    }

    let bundle = files(&site.path("e"));
    for fault in FAULTS {
        let output = site.shell(&format!("{fault}; scribe export --records --evidence e --replace"));
        let now = files(&site.path("e"));
        assert!(!output.status.success() && bundle.iter().all(|(name, bytes)| now[name] == *bytes));
    }
}

#[test]
fn a_misspelt_stream_empties_no_export() {
    let site = site_with_a_bundle();
    for name in ["a.ndjson", "a.csv", "a.gz", "a.parquet"] {
        for selection in ["--stream audot", "--stream audot", "--stream audit"] {
            site.scribe(&format!("export {selection} {name}"), 0);
        }
        let before = fs::read(site.path(name)).unwrap();
        for selection in ["--stream audot", r#"--query {stream="audot"}"#] {
            assert!(
                stderr(&site.scribe(&format!("export {selection} {name}"), 2)).contains("did you mean audit")
            );
            assert_eq!(fs::read(site.path(name)).unwrap(), before);
        }
        for selection in ["--prefix audot/", "--records --prefix audot/", r#"--query {stream=~"audo.+"}"#] {
            assert!(
                stderr(&site.scribe(&format!("export {selection} {name}"), 2)).contains("was not replaced")
            );
            assert_eq!(fs::read(site.path(name)).unwrap(), before);
        }
        site.scribe(&format!("export --stream audit --contains nobody {name}"), 0);
        assert_ne!(fs::read(site.path(name)).unwrap(), before);
    }

    site.node.put("gone/1", "value");
    site.scribe("delete gone/1", 0);
    for selection in
        ["--prefix gone/", "--prefix key --since 2040-01-01", "--prefix audit/ --until 2020-01-01"]
    {
        fs::write(site.path("stale.ndjson"), "old").unwrap();
        site.scribe(&format!("export {selection} stale.ndjson"), 0);
        assert_eq!(site.read("stale.ndjson"), "", "{selection}");
    }
    for version in ["", "--digests"] {
        site.keeps("e", &format!("--stream audot {version} --replace"), 2, "did you mean audit");
    }
    site.scribe("export --stream audit --since 2 --evidence e --replace", 0);
    assert_eq!(site.read("e/records.ndjson"), "");
}

#[test]
fn no_command_writes_over_evidence_keys_or_a_ledger() {
    let site = site_with_a_bundle();
    site.scribe("backup --to copy", 0);
    exits_with(&site.shell("cp e/checkpoint kept; ln -s e/records.ndjson link.csv; echo event > in.log"), 0);
    let (bundle, backup) = (files(&site.path("e")), files(&site.path("copy")));
    let forward = format!("forward ann --once --to {}/api/v1/events/forwarded", site.node.url());
    let segment = "copy/segment-00000000000000000000.seg";
    let placed = ["e/records.ndjson", "e/checkpoint", "link.csv", segment, "node1/identity.json"];
    let refuses = |command: &str, target: &str| {
        let before = fs::read(site.path(target)).unwrap();
        let said = stderr(&site.scribe(&format!("{command} {target}"), 2));
        assert!(said.contains("cannot write"), "{command} {target}: {said}");
        assert!(fs::read(site.path(target)).unwrap() == before, "{command} {target}");
    };
    for command in [
        "export --stream audit",
        "get key --output",
        "get key --prove --output",
        "verify e --keys keys.json --csv",
    ] {
        placed.into_iter().chain(["keys.json", "kept"]).for_each(|target| refuses(command, target));
    }
    for command in ["monitor", "verify", "import --stream more in.log", &forward] {
        for target in placed {
            refuses(&format!("{command} --state"), target);
        }
    }
    site.scribe("monitor --state in.log", 3);
    assert!(!site.path("in.log.lock").exists());
    site.scribe("backup --to e", 2);
    site.scribe("backup --data-dir node1 --to e", 2);
    assert!(files(&site.path("e")) == bundle && files(&site.path("copy")) == backup);

    for own in ["e/mine.ndjson", "node1/mine.ndjson", "records.ndjson", "events.json"].repeat(2) {
        site.scribe(&format!("export --stream audit {own}"), 0);
    }
}

#[test]
fn a_check_that_fails_leaves_the_events_of_an_earlier_one() {
    let site = site_with_a_bundle();
    let verify = "verify e --keys keys.json --csv events.csv --report report.html";
    site.scribe(verify, 0);
    let (sheet, page) = (site.read("events.csv"), site.read("report.html"));
    site.scribe(&format!("{verify} --checkpoint misspelt"), 2);
    assert_eq!(site.read("report.html"), page);
    fs::write(site.path("e/records.ndjson"), "").unwrap();
    assert!(stderr(&site.scribe(verify, 1)).contains("still that of an earlier run"));
    assert_eq!(site.read("events.csv"), sheet);
    assert!(site.read("report.html").contains("Verification failed"));
}

#[test]
fn pipes_and_redirected_output_are_written_in_place() {
    let site = site_with_a_bundle();
    exits_with(&site.shell("mkfifo pipe"), 0);
    for (command, has) in
        [("scribe export --values --stream audit", "ann"), ("scribe get key --output", "value")]
    {
        let run = |script: String| {
            let output = site.shell(&script);
            exits_with(&output, 0);
            stdout(&output)
        };
        assert!(run(format!("{command} /dev/stdout")).starts_with(has));
        assert!(run(format!("cat pipe & {command} pipe; wait")).starts_with(has));
        let log = run(format!("echo old > log; {command} /dev/stdout >> log; cat log"));
        assert!(log.starts_with(&format!("old\n{has}")), "{log}");
    }
    assert!(site.path("pipe").metadata().unwrap().file_type().is_fifo());
}

#[test]
fn a_damaged_segment_of_a_backup_stays_until_a_whole_one_replaces_it() {
    let (site, another) = (Site::start(), Site::start());
    for site in [&site, &another] {
        for _ in 0..2 {
            site.append("audit", site.node.url().as_bytes());
            site.scribe("seal", 0);
        }
    }
    site.scribe("backup --to copy", 0);
    let whole = files(&site.path("copy"));
    let (name, bytes) = whole.iter().find(|(name, _)| name.ends_with(".seg")).unwrap();
    fs::write(site.path("copy").join(name), &bytes[..bytes.len() - 1]).unwrap();
    let damaged = files(&site.path("copy"));
    site.scribe(&format!("backup --to copy --server {}", another.node.url()), 2);
    assert!(files(&site.path("copy")) == damaged);
    let shorter = Site::start();
    shorter.append("audit", b"one segment");
    shorter.scribe("seal", 0);
    for source in [
        format!("--data-dir {}", another.path("node1").display()),
        format!("--data-dir {}", shorter.path("node1").display()),
        format!("--server {}", shorter.node.url()),
    ] {
        site.scribe(&format!("backup --to copy {source}"), 2);
        assert!(files(&site.path("copy")) == damaged, "{source}");
    }
    site.scribe("backup --to copy", 0);
    site.scribe("verify copy", 0);
}
