//! The examples do what they say. They are compiled into this test, so that it runs what is there now and not
//! what was built some time ago. Configuration files start a node, those of published manuals too.

extern crate scribe_ledger as hyra_scribe_ledger;

use std::{net::TcpListener, process::Command};

use scribe_ledger::Ledger;
use support::{Server, Setup, node};

#[path = "../../../examples/basic_usage.rs"]
#[allow(dead_code, reason = "nobody calls its main here")]
mod basic_usage;
#[path = "../../../examples/cli_store.rs"]
#[allow(dead_code, reason = "nobody calls its main here")]
mod cli_store;
#[path = "../../../examples/config_demo.rs"]
#[allow(dead_code, reason = "nobody calls its main here")]
mod config_demo;
#[path = "../../../examples/data_types.rs"]
#[allow(dead_code, reason = "nobody calls its main here")]
mod data_types;
#[path = "../../../examples/verify_proof.rs"]
#[allow(dead_code, reason = "nobody calls its main here")]
mod verify_proof;

/// What an example says.
fn said(run: impl FnOnce(&mut Vec<u8>) -> Result<(), Box<dyn std::error::Error>>) -> String {
    let mut out = Vec::new();
    run(&mut out).unwrap();
    String::from_utf8(out).unwrap()
}

#[test]
fn basic_usage() {
    let expected = "\
user:alice is written at position 0
user:alice is now Alice Liddell
user:bob is None
a batch is at positions 2 to 4
user:alice is None, and its history is
  5: deleted
  1: Alice Liddell
  0: Alice
users, in the order of their keys:
  user:bob = Bob
  user:carol = Carol
3 keys are live, 6 records were written
";
    assert_eq!(said(basic_usage::run), expected);
}

#[test]
fn data_types() {
    let text = said(data_types::run);
    for line in [
        "text: こんにちは",
        "bytes: Some([1, 2, 3])",
        "numbers in order: 2 10 300",
        "empty: Some(0), absent: None",
        "large: 5242880 bytes",
        "stored as: {\"owner\":\"Alice\",\"cents\":12345,\"tags\":[\"gold\"],\"frozen\":false}",
        "older: Some(Account { owner: \"Bob\", cents: 0, tags: [], frozen: false })",
        "map: Some({\"a\": 1, \"b\": 2})",
        "refused: malformed",
    ] {
        assert!(text.lines().any(|said| said == line), "{line} in {text}");
    }
}

#[test]
fn config_demo() {
    let text = said(config_demo::run);
    for part in [
        "in code: WAL files of 8 MiB\n",
        "from a file: profile high-throughput, 512 MiB of writes under way at most, and WAL files of 32 MiB by the environment\n",
        "compression: Best\n",
        "file_byte",
        "wal.file_bytes",
        "opened again with the defaults: a file\n",
    ] {
        assert!(text.contains(part), "{part} in {text}");
    }
}

#[test]
fn verify_proof() {
    let text = said(verify_proof::run);
    for line in [
        "the proof for account/bob has 2 hashes",
        "bob has 250: true",
        "bob has 999: false",
        "mallory has 250: false",
        "with a proof that was changed: false",
        "a copy of the pairs has the same root: true",
        "and after one change: false",
    ] {
        assert!(text.lines().any(|said| said == line), "{line} in {text}");
    }
}

#[test]
fn cli_store() {
    let dir = tempfile::tempdir().unwrap();
    let session =
        |ledger: &Ledger, commands: &str| said(|out| Ok(cli_store::run(ledger, commands.as_bytes(), out)?));
    let ledger = Ledger::open(dir.path()).unwrap();
    let text = session(
        &ledger,
        "put a one two\nput a three\nput b 4\nget a\nget c\nlist\nhistory a\nverify a\nfly\n\nput\nquit\nget a\n",
    );
    let root = text.lines().find_map(|line| line.strip_prefix("a is in root ")).unwrap();
    assert_eq!(root.len(), 64);
    let expected = format!(
        "0 keys; help shows the commands\nwritten at 0\nwritten at 1\nwritten at 2\nthree\nnot found\n\
         a = three\nb = 4\n1 put three\n0 put one two\na is in root {root}\nno such command: fly; help shows them\n\
         failed: the key must not be empty\nbye\n"
    );
    assert_eq!(text, expected);
    ledger.close().unwrap();

    let ledger = Ledger::open(dir.path()).unwrap();
    let text = session(&ledger, "verify\nclear\nlist\nhistory b\n");
    assert_eq!(
        text,
        format!("2 keys; help shows the commands\nroot {root}\n2 keys deleted\n4 delete\n2 put 4\nbye\n"),
        "what one session wrote, another one finds"
    );
}

/// A file of this checkout.
fn file(name: &str) -> String {
    support::checkout().join(name).to_str().unwrap().to_owned()
}

/// Starts a node with a configuration file, on ports of its own, and uses it.
fn works(name: &str) {
    // Nobody's bucket: a ledger that has a record serves while its archive is away.
    let nobody = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let dir = tempfile::tempdir().unwrap();
    let mut environment =
        vec![("SCRIBE_CONFIG", file(name)), ("SCRIBE_NETWORK_RAFT_TCP_PORT", "0".to_owned())];
    if std::fs::read_to_string(file(name)).unwrap().contains("endpoint") {
        environment.push(("SCRIBE_STORAGE_S3_ENDPOINT", format!("http://{nobody}")));
        let off = ("SCRIBE_STORAGE_TIERING_ENABLE_AUTO_ARCHIVAL", "false".to_owned());
        let environment = [environment.clone(), vec![off]].concat();
        let founder = node::start_in(dir.path(), &Setup { environment, ..Setup::default() });
        founder.client().put("/key0", "value0").is(201);
        founder.stop();
    }
    let node = node::start_in(dir.path(), &Setup { environment, ..Setup::default() });
    node.client().put("/key1", "value1").is(201);
    assert_eq!(node.client().get("/key1").is(200).body, b"value1", "{name}");
    node.stop();
}

#[test]
fn every_example_of_a_configuration_starts_a_node() {
    for name in ["single-node", "high-performance"] {
        works(&format!("examples/configs/{name}.toml"));
    }
    // Those of a cluster start one in the end-to-end tests.
    for node in 1..=3 {
        let same =
            [format!("examples/configs/cluster-node{node}.toml"), format!("configs/config-node{node}.toml")];
        let [example, config] = same.map(|name| std::fs::read_to_string(file(&name)).unwrap());
        assert_eq!(example, config);
    }
}

/// Whoever follows one of them gets a node, or is told what to write instead.
#[test]
fn whole_files_of_published_manuals_start_a_node_or_say_what_to_write() {
    let working = [
        "node-8080",
        "node-8001",
        "node-with-bucket",
        "cluster-node1",
        "development",
        "bucket",
        "tiering",
        "consensus",
        "durability",
        "latency",
    ];
    for name in working {
        works(&format!("tests/golden/manuals/{name}.toml"));
    }
    for (name, says) in [
        ("throughput", "storage.sync_writes is false"),
        ("production", "Set it to false, or remove it"),
        // Its paths lead nowhere.
        ("tls", "security.tls."),
    ] {
        let mut node = Command::new(support::programs::path("scribe-node"));
        let file = file(&format!("tests/golden/manuals/{name}.toml"));
        let refused = node.args(["--validate-config", "--config", &file]).output().unwrap();
        let message = String::from_utf8_lossy(&refused.stderr);
        assert_eq!(refused.status.code(), Some(2), "{name}: {message}");
        assert!(message.contains(says), "{name}: {message}");
    }
}

/// What published manuals show of the library, by its names there.
#[test]
fn programs_for_simple_scribe_ledger_do_what_they_did() -> Result<(), Box<dyn std::error::Error>> {
    use hyra_scribe_ledger::{SimpleScribeLedger, crypto::MerkleTree};

    let home = tempfile::tempdir()?;
    let ledger = SimpleScribeLedger::new(home.path().join("data"))?;
    assert!(ledger.is_empty() && ledger.compute_merkle_root()?.is_none());
    ledger.put("user:alice", "Alice Smith")?;
    ledger.put(b"binary_key", vec![0, 1, 2, 3, 255])?;
    assert_eq!(format!("{:?}", ledger.get("binary_key")?), "Some([0, 1, 2, 3, 255])");
    ledger.flush()?;
    assert_eq!(format!("Storage contains {} keys", ledger.len()), "Storage contains 2 keys");

    let mut batches = Vec::new();
    for batch_number in 0..3 {
        let mut batch = SimpleScribeLedger::new_batch();
        for i in 0..100 {
            batch.insert(format!("key{batch_number}{i}").as_bytes(), b"value");
        }
        batches.push(batch);
    }
    ledger.apply_batch(SimpleScribeLedger::new_batch())?;
    ledger.apply_batches_with_flush(batches)?;
    assert_eq!(ledger.len(), 302);

    let data = ("complex".to_owned(), vec![1_u64, 2, 3]);
    ledger.put_bincode("key", &data)?;
    assert_eq!(ledger.get_bincode::<(String, Vec<u64>)>("key")?, Some(data));

    let root = ledger.compute_merkle_root()?.unwrap();
    let proof = ledger.generate_merkle_proof("user:alice")?.unwrap();
    assert_eq!((root.len(), &proof.value[..]), (32, &b"Alice Smith"[..]));
    assert!(MerkleTree::verify_proof(&proof, &root));
    assert_eq!(ledger.generate_merkle_proof("user:bob")?, None);

    let pairs = vec![(b"key1".to_vec(), b"value1".to_vec()), (b"key2".to_vec(), b"value2".to_vec())];
    let tree = MerkleTree::from_pairs(pairs);
    let root = tree.root_hash().unwrap();
    let mut proof = tree.get_proof(b"key1").unwrap();
    assert!(MerkleTree::verify_proof(&proof, &root) && !MerkleTree::verify_proof(&proof, b"short"));
    proof.value = b"value2".to_vec();
    assert!(!MerkleTree::verify_proof(&proof, &root));
    assert_eq!(MerkleTree::from_pairs([]).root_hash(), None);

    ledger.clear()?;
    assert_eq!(ledger.len(), 0);
    // What is not renamed is the ledger's own.
    assert_eq!(ledger.history("user:alice").count(), 2);
    Ok(())
}
