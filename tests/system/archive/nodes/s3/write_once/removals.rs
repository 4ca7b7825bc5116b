//! Retention in a write-once bucket, whose locks end by age. One erasure ended tiering there, and a pending removal downloaded its
//! segments for ever.

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
};

use serde_json::{Value, json};
use support::{
    process::Node,
    programs::{self, exits_with},
    wait::wait_until,
};
use tempfile::TempDir;
use tokio::runtime::Runtime;

use super::{PREFIX, R2, locked, place, runtime, spec};
use crate::s3_server::{LOCK, Server};

struct Site {
    node: Node,
    server: Server,
    home: TempDir,
    _runtime: Runtime,
}

impl Site {
    fn start(local_bytes_max: &str) -> Self {
        let (runtime, home) = (runtime(), tempfile::tempdir().unwrap());
        let server = runtime.block_on(locked(R2));
        let node = spec(home.path(), &server).with(&[
            ("STORAGE_SEGMENT_SIZE", "1MiB"),
            ("STORAGE_TIERING_LOCAL_BYTES_MAX", local_bytes_max),
            ("STORAGE_TIERING_AGE_THRESHOLD_SECS", "0"),
            ("LEDGER_RETENTION", "true"),
            ("LEDGER_RETENTION_CHECK_SECS", "1"),
            ("LEDGER_RETENTION_NOTICE_SECS", "0"),
            ("LEDGER_DIGEST_SECS", "1"),
        ]);
        let site = Self { node: node.start_ready(), server, home, _runtime: runtime };
        site.run("streams set audit --columns user");
        site
    }

    #[track_caller]
    fn run(&self, arguments: &str) -> String {
        let mut command = programs::scribe();
        command.env("SCRIBE_SERVER", self.node.url()).envs(self.server.environment());
        exits_with(&command.current_dir(self.home.path()).args(arguments.split(' ')).output().unwrap(), 0)
    }

    fn send(&self, stream: &str, event: &Value) -> u64 {
        self.node.post(&format!("/api/v1/events/{stream}"), event).is(200).json()["first_seq"]
            .as_u64()
            .unwrap()
    }

    fn seal(&self) {
        self.node.post("/api/v1/seal", &json!({})).is(200);
    }

    /// Archives a segment with the word `secret` in each kind of record, and gives their positions.
    fn write_secrets(&self) -> Vec<u64> {
        let pushed = json!({ "streams": [{ "stream": { "app": "secret" }, "values": [["1767225600123456789", "a"]] }] });
        self.node.post("/api/v1/events/audit/loki/api/v1/push", &pushed).is(204);
        self.send("audit", &json!({ "user": "ann" }));
        self.send("audit", &json!({ "user": "secret" }));
        self.send("audit", &json!({ "user": "secret", "large": "x".repeat(200_000) }));
        self.node.put("password", "secret");
        let last = self.node.put("password", "changed");
        self.seal();
        wait_until("it is archived", || {
            self.node.status().is_some_and(|it| it["records"]["archived"].as_u64() > Some(last))
        });
        (0..last).filter(|seq| self.text(&format!("/api/v1/records/{seq}")).contains("secret")).collect()
    }

    fn text(&self, path: &str) -> String {
        String::from_utf8_lossy(&self.node.get(path).body).into()
    }

    fn erase(&self, seqs: &[u64]) {
        let said = self.run(&format!(
            "erase --reason test {}",
            Vec::from_iter(seqs.iter().map(u64::to_string)).join(" ")
        ));
        assert!(said.contains("warning: the archive is write-once"), "{said}");
        wait_until("the lock is met", || {
            self.text("/api/v1/retention").contains("ObjectLockedByBucketPolicy")
        });
    }

    /// What all kinds of reads say of these positions. None of them may show a secret.
    fn answers(&self, seqs: &[u64]) -> Vec<String> {
        let mut answers = Vec::new();
        for seq in seqs {
            answers.extend(
                [
                    format!("/api/v1/records/{seq}"),
                    format!("/api/v1/records/{seq}?erased=mark"),
                    format!("/password?at={seq}"),
                    format!("/audit/{seq:016x}"),
                ]
                .map(|path| self.text(&path)),
            );
        }
        answers.push(
            self.node.get("/api/v1/kv/password/history?erased=mark").is(200).json()["versions"].to_string(),
        );
        answers.push(
            self.node.get("/api/loki/api/v1/label/app/values?start=0").is(200).json()["data"].to_string(),
        );
        for query in [
            "count_over_time(%7Bstream=%22audit%22%7D[1h])",
            "count_over_time(%7Bstream=%22audit%22%7D%7Cjson[1h])",
        ] {
            let answer = self
                .node
                .get(&format!("/api/loki/api/v1/query?query=sum%20by(user)({query})"))
                .is(200)
                .json();
            let rows = answer["data"]["result"].as_array().unwrap();
            answers.extend(rows.iter().map(|row| format!("{} {}", row["metric"], row["value"][1])));
        }
        answers.push(self.run("search --stream audit user"));
        fs::write(self.home.path().join("keys.json"), self.text("/api/v1/keys")).unwrap();
        self.run("export --stream audit --digests --evidence bundle");
        self.run("verify bundle --keys keys.json --stream audit --accept-removals 99999");
        let bundle = self.home.path().join("bundle");
        answers.push(fs::read_to_string(bundle.join("records.ndjson")).unwrap());
        fs::remove_dir_all(bundle).unwrap();
        assert_eq!(answers.iter().find(|answer| answer.contains("secret")), None);
        answers
    }

    fn objects(&self, folder: &str) -> Vec<PathBuf> {
        let entries = fs::read_dir(self.server.bucket().join(PREFIX).join(folder)).unwrap();
        let mut paths = Vec::from_iter(entries.map(|entry| entry.unwrap().path()));
        paths.sort();
        paths
    }

    /// The segments that have a second object.
    fn with_editions(&self) -> Vec<u64> {
        let ids = Vec::from_iter(self.objects(SEGMENTS).iter().filter_map(|path| id_of(path)));
        ids.windows(2).filter(|pair| pair[0] == pair[1]).map(|pair| pair[0]).collect()
    }

    /// Ends the present locks of the segments up to this one.
    fn unlock(&self, last: u64) {
        for path in
            [SEGMENTS, "search", "epoch-0000000001/manifest"].iter().flat_map(|folder| self.objects(folder))
        {
            if let Some(Ok(file)) = id_of(&path).filter(|id| *id <= last).map(|_| File::open(&path)) {
                file.set_modified(file.metadata().unwrap().modified().unwrap() - LOCK).unwrap();
            }
        }
    }

    fn wait_done(&self) {
        wait_until("the removal is done", || {
            self.unlock(u64::MAX);
            self.node.get("/api/v1/retention").json()["state"] == "done"
        });
        assert!(self.with_editions().is_empty());
        self.run(&format!("verify --archive {} --accept-removals 99999", place()));
    }

    fn local_files(&self) -> usize {
        let rows = self.node.get("/api/v1/segments").is(200).json();
        rows.as_array().unwrap().iter().filter(|row| row["state"] != "archived").count()
    }
}

const SEGMENTS: &str = "epoch-0000000001/segments";

fn id_of(path: &Path) -> Option<u64> {
    path.file_name()?.to_str()?.get(..20)?.parse().ok()
}

#[test]
fn no_read_tells_a_withheld_value_from_a_removed_one() {
    for local_bytes_max in ["0", "1", "1GiB"] {
        let mut site = Site::start(local_bytes_max);
        let seqs = site.write_secrets();
        assert_eq!(seqs.len(), 4);
        site.erase(&seqs);
        let withheld = site.answers(&seqs);
        site.node.kill();
        site.node.restart();
        site.node.wait_ready();
        assert_eq!(site.answers(&seqs), withheld, "after a restart");
        site.wait_done();
        assert_eq!(site.answers(&seqs), withheld, "after the rewrite");
    }
}

#[test]
fn tiering_goes_on_while_only_the_oldest_entry_is_tried() {
    let mut site = Site::start("1GiB");
    site.write_secrets();
    site.write_secrets();
    site.erase(&site.write_secrets());
    assert!(site.run("retention set logs 1s --reason test").contains("warning: the archive is write-once"));
    site.node.stop();
    site.server.take_log();
    site.node = site.node.spec.clone().with(&[("STORAGE_TIERING_LOCAL_BYTES_MAX", "1")]).start_ready();
    for _ in 0..5 {
        site.send("logs", &json!({}));
        site.seal();
    }
    wait_until("the events expire", || site.node.get("/api/v1/retention").json()["next"] == json!([]));
    site.run("retention set other forever --reason test");
    wait_until("the files leave", || site.local_files() <= 2);
    let [oldest] = site.with_editions()[..] else { panic!("editions of {:?}", site.with_editions()) };

    let requests_during_swaps = || {
        let (mut log, entry) = (Vec::new(), format!("manifest/{oldest:020}"));
        wait_until("the swap is repeated", || {
            log.extend(site.server.take_log());
            log.iter().filter(|line| line.starts_with("PUT") && line.contains(&entry)).count() >= 3
        });
        log
    };
    requests_during_swaps();
    let object = format!("segments/{oldest:020}");
    let log = requests_during_swaps();
    assert!(!log.iter().any(|line| line.contains(&object) && !line.starts_with("HEAD")), "{log:#?}");

    site.unlock(oldest);
    wait_until(
        "the next segment has its turn",
        || matches!(site.with_editions()[..], [next] if next > oldest),
    );
    site.wait_done();
}
