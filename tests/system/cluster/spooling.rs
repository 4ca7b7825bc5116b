//! `scribe import --spool`: a pipe that never waits for the ledger.

use std::{
    fs,
    io::{BufRead, BufReader, Write},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
};

use support::{
    process::{Node, Spec},
    programs::{self, exits_with},
    wait::wait_until,
};
use tempfile::TempDir;

struct Site {
    spec: Spec,
    home: TempDir,
}

impl Site {
    fn new() -> Self {
        let home = tempfile::tempdir().unwrap();
        Self { spec: Spec::new(home.path(), 1), home }
    }

    fn spool(&self) -> PathBuf {
        self.home.path().join("spool")
    }

    fn command(&self, flags: &str) -> Command {
        let mut command = programs::scribe();
        command.args(["--server", &format!("http://{}", self.spec.http), "import", "--stream", "app", "-"]);
        command.arg("--spool").arg(self.spool()).args(flags.split_whitespace());
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }

    fn start(&self, flags: &str) -> Child {
        self.command(flags).stdin(Stdio::piped()).spawn().unwrap()
    }

    fn drain(&self, flags: &str, code: i32) -> String {
        exits_with(&self.command(flags).stdin(Stdio::null()).output().unwrap(), code)
    }

    fn wait_spooled(&self, text: &str) {
        wait_until("the event is in the spool", || {
            let parts = fs::read_dir(self.spool()).into_iter().flatten().flatten();
            let mut files = parts.flat_map(|part| fs::read_dir(part.path()).into_iter().flatten().flatten());
            files.any(|file| fs::read(file.path()).is_ok_and(|bytes| bytes.ends_with(text.as_bytes())))
        });
    }
}

fn write(import: &mut Child, text: &str) {
    import.stdin.as_mut().unwrap().write_all(text.as_bytes()).unwrap();
}

fn events(node: &Node) -> Vec<String> {
    let page = node.get("/api/v1/records?stream=app").json();
    page["records"]
        .as_array()
        .unwrap()
        .iter()
        .map(|record| record["value"].as_str().unwrap().to_owned())
        .collect()
}

#[test]
fn what_killed_and_interrupted_imports_have_read_is_stored_by_the_next() {
    let site = Site::new();
    let mut killed = site.start("");
    write(&mut killed, "{\"n\":1}\n{\"n\":2}\n");
    site.wait_spooled("{\"n\":2}");
    killed.kill().unwrap();
    killed.wait().unwrap();

    let mut interrupted = site.start("--multiline ^ERROR --timeout 0.1");
    write(&mut interrupted, "ERROR 3\nERROR 4\n");
    site.wait_spooled("ERROR 3");
    write(&mut interrupted, "\tat a\nERR");
    let pipe = interrupted.stdin.take();
    programs::signal(interrupted.id(), "TERM");
    let said = exits_with(&interrupted.wait_with_output().unwrap(), 3);
    drop(pipe);
    for part in
        ["signal: the unfinished last event is not stored", "with 2 events of this run", "0 events added"]
    {
        assert!(said.lines().last().unwrap().contains(part), "{said}");
    }
    assert!(site.drain("--timeout 0.1 --spool-limit 1", 3).contains("they stay in"));

    let node = site.spec.start_ready();
    let said = site.drain("", 0);
    assert_eq!(said, "4 events added to the stream app, 4 of them left in the spool by earlier runs\n");
    assert_eq!(events(&node), ["{\"n\":1}", "{\"n\":2}", "ERROR 3", "ERROR 4\n\tat a"]);
    assert_eq!(fs::read_dir(site.spool()).unwrap().count(), 0);
}

#[test]
fn a_short_first_line_is_spooled_at_once() {
    for line in ["a", "ok", "done", "hello world!"] {
        let site = Site::new();
        let mut import = site.start("");
        write(&mut import, &format!("{line}\n"));
        site.wait_spooled(line);
        import.kill().unwrap();
        import.wait().unwrap();
    }
}

#[test]
fn a_full_spool_makes_the_input_wait() {
    let site = Site::new();
    let mut import = site.start("--spool-limit 10");
    write(&mut import, "{\"n\":1}\n");
    site.wait_spooled("{\"n\":1}");
    write(&mut import, "{\"n\":2}\n");
    let mut said = BufReader::new(import.stderr.take().unwrap()).lines();
    assert!(said.any(|line| line.unwrap().contains("the spool is full")));
    let node = site.spec.start_ready();
    wait_until("both events are stored", || events(&node).len() == 2);
    assert_eq!(exits_with(&import.wait_with_output().unwrap(), 0), "2 events added to the stream app\n");
}

#[test]
fn events_that_are_too_large_are_told_of_and_stop_no_others() {
    let mut site = Site::new();
    site.spec = site.spec.with(&[("LIMITS_MAX_BATCH_REQUEST_BYTES", "2MiB")]);
    let node = site.spec.start_ready();
    let mut import = site.start("");
    for text in ["first line\n", &"x".repeat(65 << 20), "\nsecond\n", &"y".repeat(3 << 20), "\nthird\n"] {
        write(&mut import, text);
    }
    let said = exits_with(&import.wait_with_output().unwrap(), 3);
    for part in [
        "1 over-long line left out",
        "the ledger refused 1 event",
        "curl --data-binary @FILE",
        "3 events added",
    ] {
        assert!(said.lines().last().unwrap().contains(part), "{said}");
    }
    assert_eq!(events(&node), ["first line", "second", "third"]);
    assert_eq!(fs::read_dir(site.spool().join("refused")).unwrap().count(), 1);
}

#[test]
fn a_producers_files_are_not_taken_for_text() {
    let site = Site::new();
    let node = site.spec.start_ready();
    let batch = b"\x01\0\0\0\x07\0\0\0one\ntwo";
    let damaged = b"\x07\0\0\0\xf8\xff\xff\xff\0\0\0\0one\ntwo";
    for (name, bytes, advice) in [
        ("1.batch", &batch[..], "-H 'Content-Type: application/vnd.scribe.batch' URL/api/v1/events/STREAM"),
        ("1.damaged", &damaged[..], "a producer's spool"),
    ] {
        let refused = tempfile::tempdir().unwrap();
        let file = refused.path().join(name);
        fs::write(&file, bytes).unwrap();
        let mut imports = vec![site.command("")];
        for input in [file.as_path(), refused.path(), Path::new("-")] {
            let mut import = programs::scribe();
            import.args(["--server", &node.url(), "import", "--stream", "app"]).arg(input);
            import.env("HOME", site.home.path());
            imports.push(import);
        }
        for mut import in imports {
            let said = exits_with(&import.stdin(fs::File::open(&file).unwrap()).output().unwrap(), 2);
            assert!(said.contains(advice), "{said}");
        }
        let as_curl = [("Content-Type", "application/x-www-form-urlencoded")];
        let problem = node
            .call("POST", "/api/v1/events/app", &as_curl, bytes)
            .is_problem(415, "unsupported-media-type");
        assert!(problem["detail"].as_str().unwrap().contains(advice), "{problem}");
    }
    node.call("POST", "/api/v1/events/app", &[("Content-Type", "application/vnd.scribe.batch")], batch)
        .is(200);
    assert_eq!(events(&node), ["one\ntwo"]);
}
