//! A directory with nodes and their copies, for the tests of `verify` and `restore` on files.

use std::{fs, path::Path};

use serde_json::{Value, json};
use support::{
    process::{Node, Spec},
    programs::{exits_with, scribe},
    wait::wait_until,
};
use tempfile::TempDir;

pub struct Site(TempDir);

impl Site {
    pub fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    pub fn home(&self) -> &Path {
        self.0.path()
    }

    pub fn spec(&self, dir: &str) -> Spec {
        Spec { dir: self.home().join(dir), ..Spec::new(self.home(), 1) }.with(&[
            ("LEDGER_RETENTION", "true"),
            ("LEDGER_RETENTION_CHECK_SECS", "1"),
            ("LEDGER_RETENTION_NOTICE_SECS", "0"),
            ("LEDGER_DIGEST_SECS", "1"),
        ])
    }

    #[track_caller]
    pub fn run(&self, arguments: &str, code: i32) -> String {
        exits_with(&scribe().current_dir(self.home()).args(arguments.split(' ')).output().unwrap(), code)
    }

    #[track_caller]
    pub fn ask(&self, node: &Node, arguments: &str) -> String {
        self.run(&format!("--server {} {arguments}", node.url()), 0)
    }

    #[track_caller]
    pub fn json(&self, arguments: &str, code: i32) -> Value {
        let said = self.run(&format!("--format json {arguments}"), code);
        serde_json::Deserializer::from_str(&said).into_iter().next().unwrap().unwrap()
    }

    /// Makes a backup with a checkpoint, and gives the key that has signed it.
    pub fn back_up(&self, node: &Node, to: &str) -> String {
        wait_until("a segment names the signer", || {
            node.put("key", "value");
            self.ask(node, &format!("backup --to {to}"));
            self.home().join(to).join("checkpoint").exists()
        });
        let keys = node.get("/api/v1/keys").is(200).json();
        keys["keys"].as_array().unwrap().last().unwrap().as_str().unwrap().to_owned()
    }

    pub fn copy(&self, from: &str, to: &str) {
        fs::copy(self.home().join(from), self.home().join(to)).unwrap();
    }
}

pub fn send(node: &Node, stream: &str, count: usize) -> u64 {
    let answer =
        node.call("POST", &format!("/api/v1/events/{stream}"), &[], "event\n".repeat(count).as_bytes());
    answer.is(200).json()["first_seq"].as_u64().unwrap()
}

pub fn erase(node: &Node, seq: u64) {
    let request = json!({ "seqs": [seq], "reason": "test" });
    wait_until("the request is taken", || node.post("/api/v1/erasures", &request).status == 202);
    wait_until_gone(node, seq);
}

pub fn wait_until_gone(node: &Node, seq: u64) {
    wait_until("the record has left", || {
        node.get(&format!("/api/v1/records/{seq}")).status == 403
            && node.get("/api/v1/retention").is(200).json()["state"] == "done"
    });
}

#[track_caller]
pub fn says(said: &str, part: &str) {
    assert!(said.contains(part), "{said}");
}
