//! The drills, as `docs/recovery-reference.md` has them: their commands are taken from there and run by a shell, on ports that are
//! free, with keys in the environment.

use std::{
    fs::{self, File},
    os::unix::process::CommandExt,
    path::Path,
    process::{Child, Command, Stdio},
};

use support::{
    process::{Node, Spec, free_port},
    trio::Trio,
    wait::wait_for,
};

use super::{
    real::wait_archived,
    s3::{runtime, write},
};
use crate::s3_server::{Conditions, Server};

/// The numbered steps of a section: their commands.
fn steps(document: &str, section: &str) -> Vec<String> {
    let section = document.split(section).nth(1).expect("the section is there");
    let section = section.split("\n## ").next().unwrap().split("\n### ").next().unwrap();
    let (mut steps, mut fenced, mut next) = (Vec::<String>::new(), false, 1);
    for line in section.lines() {
        if line.starts_with(&format!("{next}. ")) {
            steps.push(String::new());
            next += 1;
        } else if line.trim_start().starts_with("```") {
            fenced = !fenced;
        } else if let Some(step) = steps.last_mut().filter(|_| fenced) {
            *step += &format!("{}\n", line.trim_start());
        }
    }
    steps
}

/// A shell and all that it has started; ended with the test.
struct Shell(Child);

impl Drop for Shell {
    fn drop(&mut self) {
        // The minus sign names its group.
        let group = format!("-{}", self.0.id());
        let _ = Command::new("kill").args(["-KILL", "--", &group]).status();
        let _ = self.0.wait();
    }
}

/// Where the document's ports lead on this machine.
type Ports = [(u16, u16); 5];

fn ports() -> Ports {
    [8_001, 8_002, 9_000, 9_001, 9_002].map(|port| (port, free_port()))
}

fn moved(ports: &Ports, text: String) -> String {
    ports
        .iter()
        .fold(text, |text, (from, to)| text.replace(&format!("127.0.0.1:{from}"), &format!("127.0.0.1:{to}")))
}

/// A section of the document with so many steps.
struct Drill {
    section: &'static str,
    steps: usize,
}

/// What its commands have said.
struct Played {
    text: String,
}

impl Drill {
    /// Runs its commands in `home`, to their end.
    #[track_caller]
    fn play(&self, home: &Path, ports: &Ports, environment: &[(&str, &str)]) -> Played {
        let document = support::checkout().join("docs/recovery-reference.md");
        let steps = steps(&fs::read_to_string(document).unwrap(), self.section);
        assert!(steps.len() == self.steps && steps.iter().all(|step| !step.is_empty()), "{steps:?}");
        let script: String = steps
            .iter()
            .enumerate()
            .map(|(at, step)| format!("echo step {}\n{}", at + 1, moved(ports, step.clone())))
            .collect();
        let scribe = support::programs::path("scribe");
        let programs = scribe.parent().unwrap();
        let path = format!("{}:{}", programs.display(), std::env::var("PATH").unwrap());
        let said = home.join("said");
        let out = File::create(&said).unwrap();
        let shell = Command::new("sh")
            .args(["-eu", "-c", &script])
            .current_dir(home)
            .env("PATH", path)
            .env("HOME", home)
            .env_remove("XDG_CONFIG_HOME")
            .env("SCRIBE_SERVER", format!("http://127.0.0.1:{}", ports[0].1))
            .env("SCRIBE_NETWORK_CLIENT_PORT", ports[0].1.to_string())
            .env("SCRIBE_NETWORK_RAFT_TCP_PORT", ports[3].1.to_string())
            .env("SCRIBE_WAL_FILE_BYTES", "1MiB")
            .env("SCRIBE_WAL_DISK_FREE_BYTES_MIN", "0")
            .envs(environment.iter().copied())
            .stdin(Stdio::null())
            .stdout(out.try_clone().unwrap())
            .stderr(out)
            .process_group(0)
            .spawn()
            .unwrap();
        let mut shell = Shell(shell);
        let said = || fs::read_to_string(&said).unwrap();
        let mut shown = 0;
        let status = wait_for("the drill is over", || {
            let text = said();
            eprint!("{}", &text[shown..]);
            shown = text.len();
            shell.0.try_wait().unwrap()
        });
        let text = said();
        assert!(status.success(), "{text}");
        Played { text }
    }
}

impl Played {
    fn step(&self, number: usize) -> &str {
        let begun = self.text.split(&format!("step {number}\n")).nth(1).unwrap();
        begun.split(&format!("step {}\n", number + 1)).next().unwrap()
    }
}

#[test]
fn a_ledger_that_has_lost_its_majority_goes_on_as_the_document_says() {
    let (home, ports) = (tempfile::tempdir().unwrap(), ports());
    let mut trio = Trio::start(&[]);
    trio.nodes[0].put("greeting", "hello");
    for n in 0..100 {
        trio.nodes[n % 3].put(&format!("key{n}"), "value");
    }
    trio.wait_same_trees();
    trio.nodes.iter_mut().for_each(Node::kill);
    fs::create_dir(home.path().join("data")).unwrap();
    fs::rename(&trio.nodes[0].spec.dir, home.path().join("data/left")).unwrap();
    drop(trio);

    let played = Drill { section: "## A majority is lost for good", steps: 5 }.play(home.path(), &ports, &[]);
    let (text, step) = (&played.text, |number| played.step(number));
    assert!(step(1).contains("would be recovered with 101 records"), "{text}");
    assert!(step(2).contains("101 records, up to position 100"), "{text}");
    assert!(step(4).lines().any(|line| line.starts_with("hello")), "{text}");
    assert!(step(5).contains("hello"), "{text}");
}

#[test]
fn the_drill_of_the_document_brings_a_lost_ledger_back() {
    drill(Conditions::Honoured);
}

/// Nor is a store without `If-Match` in its way.
#[test]
fn the_drill_ends_in_a_store_without_conditions() {
    drill(Conditions::IfMatchUnknown);
}

fn drill(conditions: Conditions) {
    let root = support::checkout();
    let (runtime, home) = (runtime(), tempfile::tempdir().unwrap());
    let ports = ports();
    let server = runtime.block_on(Server::on_port(ports[2].1, conditions));
    let objects = server.add_bucket("my-ledger");
    let config = home.path().join("configs/archive-s3.toml");
    fs::create_dir(config.parent().unwrap()).unwrap();
    fs::write(&config, moved(&ports, fs::read_to_string(root.join("configs/archive-s3.toml")).unwrap()))
        .unwrap();
    let key = server.options().credentials;
    let keys = [
        ("AWS_ACCESS_KEY_ID", key.access_key_id.as_str()),
        ("AWS_SECRET_ACCESS_KEY", key.secret_access_key.expose()),
    ];

    // A ledger that is lost but for its bucket.
    let lost = Spec::new(home.path(), 1)
        .flags(&["--config", config.to_str().unwrap()])
        .with(&[("STORAGE_TIERING_MAX_LAG_SECS", "1"), ("STORAGE_SEGMENT_SIZE", "64KiB")])
        .with_environment(&keys)
        .start_ready();
    lost.put("greeting", "hello");
    write(&lost, 0..2_000);
    wait_archived(&lost, 2_001);
    lost.stop();
    fs::remove_dir_all(&lost.spec.dir).unwrap();
    assert!(objects.join("production/ledger.id").is_file());

    let environment = [&keys[..], &[("SCRIBE_STORAGE_TIERING_MAX_LAG_SECS", "1")]].concat();
    let played =
        Drill { section: "## Only the archive is left", steps: 6 }.play(home.path(), &ports, &environment);
    let (text, step) = (&played.text, |number| played.step(number));
    assert!(step(1).contains("verified 2001 records") && step(1).contains("agrees with"), "{text}");
    assert!(step(2).contains("2001 records proven"), "{text}");
    assert!(step(4).lines().any(|line| line.starts_with("hello")), "{text}");
    assert!(step(4).contains("100 records sampled") || step(4).contains("101 records sampled"), "{text}");
    // The link, and what the drill has written.
    assert!(step(5).contains("verified 2003 records"), "{text}");
    assert!(step(6).contains("done"), "{text}");
}
