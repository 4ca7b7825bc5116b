//! A ledger of `a0b798a` with API keys in a segment that has left for the archive, and what its witness and its verifiers
//! remembered.

use std::{
    fs,
    path::PathBuf,
    process::{Child, Command},
};

use serde_json::Value;
use support::{
    client::Answer,
    process::{self, Node, Spec, free_port},
    programs::{self, exits_with},
    unpacked::unpack_of,
    wait::{PATIENCE, restore_archive, wait_for, wait_until},
};
use tempfile::TempDir;

use crate::released::stored::takes_events;

/// What `make-access` has written.
struct Site {
    dir: PathBuf,
    _home: TempDir,
}

impl Site {
    fn unpack() -> Self {
        let home = tempfile::tempdir().unwrap();
        Self { dir: unpack_of("a0b798a", "access", home.path()), _home: home }
    }

    fn text(&self, name: &str) -> String {
        fs::read_to_string(self.dir.join(name)).unwrap()
    }

    fn spec(&self) -> Spec {
        Spec::new(&self.dir, 1).with(&[
            ("SECURITY_AUTH_ENABLED", "true"),
            ("STORAGE_ARCHIVE_DIR", self.dir.join("archive").to_str().unwrap()),
            ("STORAGE_TIERING_LOCAL_BYTES_MAX", "1"),
            ("STORAGE_TIERING_AGE_THRESHOLD_SECS", "0"),
        ])
    }

    #[track_caller]
    fn get(&self, node: &Node, who: &str, path: &str) -> Answer {
        node.call("GET", path, &[("X-API-Key", self.text(&format!("{who}.key")).trim())], b"")
    }

    /// `scribe`, run by the admin.
    fn command(&self, node: &Node, arguments: &str) -> Command {
        let mut command = programs::scribe();
        command.current_dir(&self.dir).args(["--server", &node.url(), "--api-key-file", "admin.key"]);
        command.args(arguments.split_whitespace());
        command
    }

    #[track_caller]
    fn scribe(&self, node: &Node, arguments: &str) -> String {
        exits_with(&self.command(node, arguments).output().unwrap(), 0)
    }

    fn take_archive_away(&self) {
        fs::rename(self.dir.join("archive"), self.dir.join("away")).unwrap();
    }

    fn bring_archive_back(&self) {
        restore_archive(&self.dir.join("away"), &self.dir.join("archive"));
    }
}

struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

const ME: &str = "/api/v1/access/me";

#[test]
fn api_keys_grant_what_they_did() {
    let site = Site::unpack();
    let node = site.spec().start_ready();
    assert_eq!(site.get(&node, "reader", "/public/greeting").is(200).body, b"hello");
    site.get(&node, "reader", "/private").is(403);
    site.get(&node, "revoked", ME).is(401);
    assert_eq!(site.get(&node, "unsealed", ME).is(200).json()["grants"], "monitor");
    takes_events(&node, &[("X-API-Key", site.text("admin.key").trim())]);
}

#[test]
fn api_keys_stay_on_the_node_when_their_segments_leave() {
    let site = Site::unpack();
    let node = site.spec().start_ready();
    for arguments in ["access revoke reader", "seal", "put newer value", "seal"] {
        site.scribe(&node, arguments);
    }
    wait_until("all segments but the newest have left", || {
        site.get(&node, "admin", "/api/v1/status").json()["archive"]["cold_segments"].as_u64() >= Some(3)
    });
    node.stop();
    site.take_archive_away();
    let node = site.spec().start_ready();
    // The release let the admin's segment go, and today's node that of the next key.
    for (who, status) in [("admin", 200), ("unsealed", 200), ("reader", 401), ("revoked", 401)] {
        site.get(&node, who, ME).is(status);
    }
    site.get(&node, "admin", "/public/greeting").is(503);
}

#[test]
fn a_node_whose_copy_of_a_key_is_wrong_is_not_ready_without_the_archive() {
    let site = Site::unpack();
    site.spec().start_ready().stop();
    let copies = "node1/cold.access";
    fs::write(site.dir.join(copies), site.text(copies).replace("read-only@public/", "admin")).unwrap();
    site.take_archive_away();
    let node = site.spec().start();
    node.wait_says("API keys are not ready");
    assert!(node.get("/readyz").is(503).json()["detail"].as_str().unwrap().contains("API keys"));
    site.bring_archive_back();
    node.wait_ready();
    site.get(&node, "reader", "/private").is(403);
}

#[test]
fn verifiers_go_on_from_what_they_remembered() {
    let site = Site::unpack();
    let node = site.spec().start_ready();
    let stranger = Spec::new(&site.dir, 2).start_ready();
    for state in ["verify.json", "python.json", "javascript.json"] {
        let verify = format!("verify --state {state}");
        site.scribe(&node, &verify);
        exits_with(&site.command(&stranger, &verify).output().unwrap(), 1);
    }
    let seen = site.scribe(&node, "monitor --state monitor.json --watch public/greeting --quiet");
    assert_eq!(seen, "", "the release has reported the only write");
}

#[test]
fn a_witness_goes_on_from_what_it_cosigned() {
    let site = Site::unpack();
    let (key, address) = (site.text("witness.vkey"), format!("127.0.0.1:{}", free_port()));
    let node = site.spec().start_ready();
    let witness = format!("witness --dir witness --listen {address} --log {}", node.url());
    let _witness = Running(site.command(&node, &witness).spawn().unwrap());

    // A witness that had forgotten the log would cosign this.
    let remembered: Value = serde_json::from_str(&site.text("verify.json")).unwrap();
    let from_the_start = format!("old 0\n\n{}", remembered["checkpoint"].as_str().unwrap());
    let answer = wait_for("the witness knows the log's keys", || {
        let answer = process::call(
            address.parse().unwrap(),
            PATIENCE,
            "POST",
            "/add-checkpoint",
            &[],
            from_the_start.as_bytes(),
        );
        answer.ok().filter(|answer| matches!(answer.status, 200 | 409))
    });
    answer.is(409);

    node.stop();
    let entry = format!("{} http://{address}", key.trim());
    let node = node.spec.clone().with(&[("LEDGER_WITNESSES", &entry)]).start_ready();
    site.scribe(&node, "put written today");
    wait_until("a checkpoint is cosigned with the key of then", || {
        let mut verify = site.command(&node, &format!("verify --state verify.json --witness {key}"));
        verify.output().unwrap().status.success()
    });
}
