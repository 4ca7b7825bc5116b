//! `scribe import --stream` of files and folders, run again and again.

mod encodings;
mod entries;
mod growing;

use std::{
    fs,
    io::Write,
    path::PathBuf,
    process::{Command, Stdio},
};

use serde_json::Value;
use support::{process::Node, programs, wait::wait_until};
use tempfile::TempDir;

use super::start;

const ADMIN: &str = "the-key-of-the-administrator";
const SENDER: &str = "the-key-of-one-sender";
const READER: &str = "the-key-of-one-reader";

struct Importer {
    node: Node,
    home: TempDir,
    key: &'static str,
}

impl Importer {
    fn new() -> Self {
        let keys = format!("root:admin:{ADMIN},app:append@s/:{SENDER},audit:read-only@s/:{READER}");
        let (home, node) = start(&[("SECURITY_AUTH_ENABLED", "true"), ("SECURITY_AUTH_API_KEYS", &keys)]);
        Self { node, home, key: ADMIN }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    fn write(&self, name: &str, text: impl AsRef<[u8]>) {
        let text = text.as_ref();
        let bytes = if name.ends_with(".zst") { zstd::encode_all(text, 1).unwrap() } else { text.into() };
        fs::create_dir_all(self.path(name).parent().unwrap()).unwrap();
        fs::write(self.path(name), bytes).unwrap();
    }

    fn command(&self, arguments: &str) -> Command {
        let mut command = programs::scribe();
        command.args(["--server", &self.node.url(), "import", "--stream", "s"]).args(arguments.split(' '));
        command.current_dir(self.home.path()).env("HOME", self.home.path()).env("SCRIBE_API_KEY", self.key);
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }

    #[track_caller]
    fn run(&self, arguments: &str, code: i32) -> String {
        programs::exits_with(&self.command(arguments).output().unwrap(), code)
    }

    /// Asserts which events an import appends, and that it says how many. Returns what it prints.
    #[track_caller]
    fn adds(&self, arguments: &str, events: &[&str]) -> String {
        let before = self.values().len();
        let said = self.run(arguments, 0);
        assert_eq!(&self.values()[before..], events, "{said}");
        assert!(said.starts_with(&format!("{} event", events.len())), "{said}");
        said
    }

    fn values(&self) -> Vec<String> {
        let headers = [("Authorization", &format!("Bearer {ADMIN}")[..])];
        let body =
            self.node.call("GET", "/api/v1/records?format=ndjson&stream=s", &headers, b"").is(200).body;
        let value = |line| serde_json::from_str::<Value>(line).unwrap()["value"].as_str().unwrap().to_owned();
        str::from_utf8(&body).unwrap().lines().map(value).collect()
    }

    /// Makes the file `state` look as after a crash just before its last lines.
    fn forget(&self, lines: usize, edit: impl Fn(&str) -> String) {
        let text = fs::read_to_string(self.path("state")).unwrap();
        let all: Vec<_> = text.split_inclusive('\n').collect();
        self.write("state", edit(&all[..all.len() - lines].concat()));
    }

    fn copy_data(&self, from: &str, to: &str) {
        let _ = fs::remove_dir_all(self.path(to));
        assert!(
            Command::new("cp").arg("-a").args([self.path(from), self.path(to)]).status().unwrap().success()
        );
    }
}

#[test]
fn files_that_are_added_renamed_compressed_or_extended_add_only_what_is_new() {
    let it = Importer::new();
    it.write("logs/b/app.log", "one\ntwo\n");
    it.write("logs/a.json", r#"[{"n":1}]"#);
    it.write("logs/c.csv.1.zst", "n\n\"2");
    it.write("logs/empty.csv", "");
    it.write("logs/.hidden", "no");
    assert!(it.run("logs", 2).contains("c.csv.1.zst: line 2"));
    it.write("logs/c.csv.1.zst", "n\n2");
    it.adds("logs", &[r#"{"n":1}"#, "one", "two", r#"{"n":"2"}"#]);
    assert!(it.adds("logs", &[]).contains("4 imported before"));

    fs::rename(it.path("logs"), it.path("old")).unwrap();
    it.write("old/a.json", r#"[{"n":1},{"n":3}]"#);
    it.write("old/b/app.log.1.zst", "one\r\ntwo\r\nthree\r\n");
    it.write("old/b/app.log", "four\nfi");
    assert!(it.adds("old", &[r#"{"n":3}"#, "three", "four"]).contains("waits for a later run"));
    it.adds("old/b/app.log", &["fi"]);
    it.adds("old", &[]);
    it.write("old/b/app.log", "four\nfiv");
    it.adds("old", &[]);
    it.write("old/b/app.log", "four\nfive\nsix\n");
    it.write("old/c.csv.1.zst", "n\n23\n");
    assert!(it.adds("old", &["five", "six", r#"{"n":"23"}"#]).contains("incomplete"));
    let report: Value =
        serde_json::from_slice(&it.command("old --format json").output().unwrap().stdout).unwrap();
    assert_eq!([&report["records"], &report["written_now"], &report["last_seq"]], [9, 0, 10]);

    it.adds("old/b/app.log --again", &["four", "five", "six"]);
    it.adds("old/b/app.log --again", &["four", "five", "six"]);
    it.adds("old", &[]);
}

#[test]
fn a_shared_banner_is_stored_for_each_file_and_equal_files_once() {
    let it = Importer::new();
    it.write("logs/1", "banner\n");
    it.adds("logs", &["banner"]);
    it.write("logs/2", "banner\ntwo\n");
    it.adds("logs/2", &["banner", "two"]);
    it.write("logs/0", "banner\nzero\n");
    it.write("logs/1", "banner\none\n");
    it.write("logs/3", "banner\ntwo\n");
    let said = it.adds("logs", &["banner", "zero", "one"]);
    assert!(said.contains("warning: logs/3: skipped") && said.contains("1 duplicate file"), "{said}");
    it.write("logs/3", "banner\ntwo\nthree\n");
    it.adds("logs", &["banner", "two", "three"]);
    it.adds("logs", &[]);
}

#[test]
fn other_flags_and_edited_copies_are_refused() {
    let it = Importer::new();
    // Nothing shows that the second line belongs to the first.
    it.write("app.log", "E one\nand a\n");
    it.adds("app.log", &["E one", "and a"]);
    for text in ["E one\nand a\n", "E one\nand a\nE two\n"] {
        it.write("app.log", text);
        assert!(
            it.run("app.log --multiline ^E", 2).contains(
                "with no flags, and would now be split into different events with --multiline '^E'"
            )
        );
    }
    it.adds("app.log --multiline ^E --again", &["E one\nand a", "E two"]);
    it.write("app.log", "E one\nand a\nE two\n at b\n");
    it.adds("app.log --multiline ^E", &["E two\n at b"]);

    let lines = |count| (0..count).map(|n| format!("line {n}\n")).collect::<String>();
    for (name, count, code) in [("long", 1_000, 0), ("longer", 1_200, 0), ("between", 1_100, 2)] {
        it.write(name, lines(count));
        it.run(name, code);
    }
    assert_eq!(it.values().len(), 5 + 1_200);
}

#[test]
fn no_copy_of_a_file_is_stored_or_skipped_silently() {
    let it = Importer::new();
    let lines = |range: std::ops::Range<u32>| range.map(|n| format!("line {n}\n")).collect::<String>();
    it.write("app.log", lines(0..1_500));
    it.write("older", lines(0..1_200));
    assert!(it.run("app.log older", 2).contains("shortened copy"));
    it.run("app.log", 0);
    assert!(it.run("older", 2).contains("shortened copy"));
    it.write("app.log", lines(0..1_300) + &lines(1_301..1_500));
    assert!(it.run("app.log", 2).contains("shortened copy"));
    assert_eq!(it.values().len(), 1_500);

    it.write("short", lines(0..60));
    assert!(it.run("short", 0).contains("stored again"));
    it.write("app.log", lines(1_400..1_500));
    assert!(it.run("app.log", 0).contains("imported before with different content"));
    it.write("monday", "backup ok\n");
    it.write("tuesday", "backup ok\n");
    it.adds("monday", &["backup ok"]);
    assert!(it.adds("tuesday", &[]).contains("warning: tuesday: skipped"));
}

#[test]
fn a_request_without_an_answer_is_stored_once() {
    for key in [ADMIN, SENDER] {
        let it = Importer { key, ..Importer::new() };
        // A key that may read needs no idempotency window.
        let expire = |text: &str| text.replace("import-", if key == ADMIN { "expired-" } else { "import-" });
        it.write("logs/b", "same\nsame\n");
        it.adds("logs --state state", &["same", "same"]);
        it.forget(1, expire);
        it.adds("logs --state state", &[]);

        it.write("logs/c", "c\n");
        it.adds("logs --state state", &["c"]);
        it.forget(1, expire);
        it.write("logs/a", "a\n");
        it.adds("logs --state state", &["a"]);

        it.adds("logs/c --state state --again", &["c"]);
        it.forget(2, expire);
        it.adds("logs/c --state state --again", &[]);
        Importer { key: ADMIN, ..it }.adds("logs --state state", &[]);
    }
}

#[test]
fn a_ledger_gets_what_it_has_lost() {
    let mut it = Importer::new();
    it.write("logs/a", "one\n");
    it.adds("logs", &["one"]);
    it.node.stop();
    it.copy_data("node1", "snapshot");
    it.node.restart();
    it.write("logs/a", "one\ntwo\n");
    it.adds("logs", &["two"]);
    it.node.stop();
    it.copy_data("snapshot", "node1");
    it.node.restart();
    it.adds("logs", &["two"]);

    it.node.stop();
    fs::remove_dir_all(it.path("node1")).unwrap();
    it.node.restart();
    it.key = SENDER;
    assert!(it.run("logs", 2).contains("restored or replaced"));
    it.key = ADMIN;
    it.adds("logs", &["one", "two"]);
    it.key = SENDER;
    it.adds("logs", &[]);
}

#[test]
fn imports_take_turns_and_an_interrupted_one_says_how_to_resume() {
    let it = Importer::new();
    it.write("logs/a", "one\n");
    let lock = fs::File::create(it.path("logs/state")).unwrap();
    lock.lock().unwrap();
    let [interrupted, first, second] = ["0", "1", "2"].map(|log| {
        let mut command = it.command("logs --state logs/state");
        let import = command.stderr(fs::File::create(it.path(log)).unwrap()).spawn().unwrap();
        wait_until("the import waits", || fs::read_to_string(it.path(log)).unwrap().contains("waiting"));
        import
    });
    programs::signal(interrupted.id(), "INT");
    programs::exits_with(&interrupted.wait_with_output().unwrap(), 3);
    assert!(fs::read_to_string(it.path("0")).unwrap().contains("run the same command again"));
    drop(lock);
    for import in [first, second] {
        programs::exits_with(&import.wait_with_output().unwrap(), 0);
    }
    assert_eq!(it.values(), ["one"]);

    let homeless = it.command("logs/a").env_remove("HOME").output().unwrap();
    let unwritable = it.command("logs/a").env("HOME", it.path("logs/a")).output().unwrap();
    for output in [homeless, unwritable] {
        assert!(programs::exits_with(&output, 2).contains("--state FILE"));
    }
}

#[test]
fn the_journal_of_an_older_release_is_resumed() {
    let it = Importer::new();
    // A pipe still writes such a journal.
    let mut import = it.command("- --state state").stdin(Stdio::piped()).spawn().unwrap();
    let mut pipe = import.stdin.take().unwrap();
    pipe.write_all(b"line one\nline two\n").unwrap();
    wait_until("the lines are stored", || it.values().len() == 2);
    import.kill().unwrap();
    import.wait().unwrap();
    it.write("a", "line one\n");
    it.write("b", "line two\nline three\n");
    it.adds("a b --state state", &["line three"]);
    it.adds("b a --state state", &[]);
}

#[test]
fn members_of_an_archive_have_their_own_forms_and_a_dry_run_shows_them() {
    let mut it = Importer::new();
    it.write("in/a.csv", "x,y\n");
    it.write("in/b.json", r#"{"value":[{"n":1},{"n":2}]}"#);
    let mut tar = Command::new("tar");
    tar.args(["czf", "in.tgz", "in/a.csv", "in/b.json"]).current_dir(it.home.path());
    assert!(tar.status().unwrap().success());
    it.run("in.tgz --no-header --envelope value", 0);
    let piped = fs::File::open(it.path("in.tgz")).unwrap();
    programs::exits_with(&it.command("- --no-header --envelope value").stdin(piped).output().unwrap(), 0);
    let values = it.values();
    assert!(values[0].starts_with('{') && values[0].ends_with(r#":"y"}"#), "{values:?}");
    assert_eq!(values[1..3], [r#"{"n":1}"#, r#"{"n":2}"#]);
    assert_eq!(values[..3], values[3..]);
    it.adds("in --no-header --envelope value", &[]);

    it.node.kill();
    it.write("many/0", "red \x1b[31m\n");
    for n in 1..=40 {
        it.write(&format!("many/{n}"), format!(r#"{{"value":[{{"n":{n}}},{{"n":0}}]}}"#));
    }
    let said = it.run("many --dry-run --state new", 0);
    assert!(said.starts_with("41 events in 41 files") && said.contains("red \\u{1b}[31m"), "{said}");
    assert!(said.matches("warning: ").count() == 4 && said.contains("37 more like this"), "{said}");
    assert!(!it.path("new").exists());
}

#[test]
fn exports_that_overlap_get_a_warning_or_are_merged_by_id() {
    let it = Importer::new();
    let events: Vec<_> = (0..60).map(|id| format!(r#"{{"id":{id}}}"#)).collect();
    let events: Vec<_> = events.iter().map(String::as_str).collect();
    it.write("first", events[..40].join("\n"));
    it.write("second", events[10..].join("\n"));
    it.adds("first", &events[..40]);
    assert!(it.run("second --dry-run", 0).contains("overlaps"));
    assert!(it.run("second --id-field uid", 2).contains("event 1 has no uid"));
    it.adds("second --id-field id", &events[40..]);
    it.adds("first second --id-field id --state lost", &[]);
    it.write("third", events[20..].join("\n"));
    assert!(it.adds("third", &events[20..]).contains("overlaps"));
}

#[test]
fn a_log_folder_and_its_archive_leave_out_the_same_files() {
    let it = Importer::new();
    for name in ["auth.log", "auth.log.1", "auth.log.2.zst", "auth.log.10", ".env"] {
        it.write(&format!("logs/{name}"), format!("{name}\n"));
    }
    it.write("logs/iis", "#Fields: date\n");
    std::os::unix::fs::symlink("nowhere", it.path("logs/link")).unwrap();
    assert!(it.run("logs", 2).contains("--exclude"));
    let said = it.adds(
        "logs --exclude l?nk",
        &["auth.log.10", "auth.log.2.zst", "auth.log.1", "auth.log", "#Fields: date"],
    );
    assert!(said.contains("header lines"), "{said}");

    assert!(
        Command::new("tar")
            .args(["cf", "logs.tar", "logs"])
            .current_dir(it.path(""))
            .status()
            .unwrap()
            .success()
    );
    let said = it.adds("logs.tar --again --exclude auth.log.* --exclude iis", &["auth.log"]);
    assert!(said.contains("hidden") && said.contains("a link"), "{said}");
}

#[test]
fn a_glob_leaves_files_out_and_one_that_matches_nothing_gets_a_warning() {
    let it = Importer::new();
    for name in ["app.log", "private.log.1", "tls.key", "old[1]/a.log"] {
        it.write(&format!("logs/{name}"), format!("{name}\n"));
    }
    assert!(it.run("logs --exclude private.log.[0-9", 2).contains("unclosed"));
    let flags =
        "--exclude private.log.[0-9] --exclude *.{key,pem} --exclude old[1] --exclude *.tmp --exclude tls.*";
    let said = it.adds(&format!("logs {flags}"), &["app.log"]);
    assert!(said.contains(r#""*.tmp" matches no"#) && said.matches("warning").count() == 1, "{said}");
}

#[test]
fn a_title_is_refused_unless_an_import_has_begun_with_it() {
    let it = Importer::new();
    let text = "Audit export;March;\n;;\ntime;user;action\n2026-03-01T09:00:00Z;ann;login\n";
    it.write("a.csv", text);
    assert!(it.run("a.csv", 2).contains("remove the lines above line 3"));
    let piped = it.command("- --csv").stdin(fs::File::open(it.path("a.csv")).unwrap()).output().unwrap();
    assert!(programs::exits_with(&piped, 2).contains("remove the lines above line 3"));
    it.write("b.csv", text.split_inclusive('\n').skip(2).collect::<String>());
    it.adds("b.csv", &[r#"{"time":"2026-03-01T09:00:00Z","user":"ann","action":"login"}"#]);
    // This leaves the state that 0.1.6 left without the flag.
    it.run("a.csv --header", 0);
    it.write("a.csv", format!("{text}later;bob;logout\n"));
    it.adds("a.csv", &[r#"{"Audit export":"later","March":"bob","column_3":"logout"}"#]);
}

#[test]
fn a_refused_request_gives_no_warning_of_duplicates() {
    let mut it = Importer { key: READER, ..Importer::new() };
    it.write("a", "one\n");
    it.run("a", 5);
    it.key = SENDER;
    assert!(!it.adds("a", &["one"]).contains("warning"));
}

#[test]
fn a_likely_batch_is_refused_unless_its_job_has_run_before() {
    let mut it = Importer::new();
    let page = |n| format!(r#"{{"value":[{{"n":{n}}}]}}"#);
    it.write("a.xml", "<?xml version='1.0'?>\n<Events><Event>1\n</Event><Event>2</Event></Events>");
    (1..=4).for_each(|n| it.write(&format!("{n}.json"), page(n)));
    it.write("tracking.log", "#Software: Exchange\n#Fields: event-id,sender\nSEND,ann\n");
    for (file, flag) in
        [("1.json", "--envelope value"), ("a.xml", "--xml-element Event"), ("tracking.log", "--csv")]
    {
        let said = it.run(file, 2);
        assert!(said.contains(flag) && said.contains("--keep-whole") && it.values().is_empty(), "{said}");
    }
    it.key = SENDER;
    it.run("2.json", 2);
    it.adds("2.json --keep-whole", &[&page(2)]);
    it.key = ADMIN;
    it.run("a.xml", 2);
    assert!(it.adds("3.json", &[&page(3)]).contains("--again"));
    assert!(!it.adds("4.json --keep-whole", &[&page(4)]).contains("warning"));
    it.adds("1.json --envelope value", &[r#"{"n":1}"#]);
    it.adds("a.xml --xml-element Event", &["<Event>1\n</Event>", "<Event>2</Event>"]);
    it.adds("tracking.log --csv", &[r#"{"event-id":"SEND","sender":"ann"}"#]);
    it.write("journal.json", r#"{"MESSAGE":[27,91]}"#);
    assert!(it.run("journal.json", 0).contains("array of bytes"));
}
