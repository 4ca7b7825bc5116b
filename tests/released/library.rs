//! A program as the last release documents it, with the changes that the changelog lists. Results are given their types,
//! because that is what a change would break.

use std::{sync::Arc, time::Duration};

use scribe_ledger::{
    Error, Ledger, MerkleTree, Result,
    client::{
        BatchBody, BatchWritten, Client, ClientError, Frames, Head, Item, Page, ReadOptions, ScanQuery,
        Value, Version, Watch, WriteOptions, Written,
    },
    config::{Config, NodeArgs},
    error::Code,
    ledger::{Appended, Batch, Keys, MerkleProof, Record},
    proof::{
        Hash, ProofError,
        checkpoint::Checkpoint,
        consistency::verify_consistency,
        inclusion::verify_inclusion,
        key::{Signer, VerifierKey},
        leaf::Leaf,
        memory::MemoryTree,
        note::Note,
        receipt::Receipt,
    },
    read::Consistency,
    state::batch::Condition,
    types::{Op, Seq, TimestampMs},
    verify::{ConsistencyAnswer, InclusionAnswer, Plan, Progress, RecordAnswer, Report, Visit, keys},
};
use support::process::Spec;

#[test]
fn the_embedded_ledger() -> Result<()> {
    let home = tempfile::tempdir().unwrap();
    let mut config = Config::default();
    config.node.data_dir = home.path().join("ledger");
    config.wal.file_bytes = 8 << 20;
    let ledger: Ledger = Ledger::open_with(&config)?;
    let seq: Seq = ledger.put("user:alice", "Alice")?;
    assert_eq!(seq, Seq(0));
    let _: Seq = ledger.delete("user:alice")?;
    let mut batch: Batch = ledger.batch();
    batch.put("user:bob", "Bob")?.put("city", "Oxford")?.delete("nobody")?;
    let Appended { first_seq, last_seq } = ledger.apply_batch(batch)?;
    assert_eq!((first_seq, last_seq), (Seq(2), Seq(4)));
    assert_eq!(ledger.get("user:bob")?.as_deref(), Some(&b"Bob"[..]));
    let users: Vec<Record> = ledger.scan(Keys::with_prefix("user:")).collect::<Result<_>>()?;
    assert_eq!(users.len(), 1);
    let versions: Vec<Record> = ledger.history("user:alice").collect::<Result<_>>()?;
    assert_eq!(versions[0].op, Op::Delete);
    let _: TimestampMs = versions[0].timestamp_ms;
    assert_eq!((ledger.len()?, ledger.is_empty()?, ledger.next_seq()), (2, false, Seq(5)));
    ledger.put_typed("typed", &vec![1, 2])?;
    assert_eq!(ledger.get_typed::<Vec<i32>>("typed")?, Some(vec![1, 2]));

    let root: Hash = ledger.compute_merkle_root()?;
    let proof: MerkleProof = ledger.generate_merkle_proof("city")?.expect("it has a value");
    assert!(MerkleTree::verify_proof(&root, b"city", b"Oxford", &proof));
    assert_eq!(ledger.merkle_tree()?.root_hash(), root);

    let refused: Error = ledger.put("", "no key").unwrap_err();
    assert_eq!((refused.code(), refused.code().slug()), (Code::InvalidKey, "invalid-key"));
    assert!(!refused.message().is_empty());
    ledger.flush()?;
    ledger.clear()?;
    ledger.close()
}

#[test]
fn configuration() -> Result<()> {
    let args = NodeArgs { node_id: Some("node2".into()), ..NodeArgs::default() };
    let environment = [("SCRIBE_WAL_FILE_BYTES".to_owned(), "32MiB".to_owned())];
    let config: Config = Config::load(&args, environment.into_iter())?;
    assert_eq!((config.node.id, config.wal.file_bytes), (2, 32 << 20));
    Ok(())
}

#[tokio::test]
async fn a_client_that_checks_what_it_is_told() -> std::result::Result<(), Box<dyn std::error::Error>> {
    let home = tempfile::tempdir()?;
    let node = Spec::new(home.path(), 1).start_ready();
    let client: Client =
        Client::new(&format!("http://{}", node.spec.http))?.with_timeout(Duration::from_secs(60));

    let once = WriteOptions { condition: Some(Condition::Absent), idempotency_key: Some("first".into()) };
    let Written { seq, replayed } = client.put(b"a", "1".into(), &once).await?;
    assert_eq!((seq, replayed), (Seq(0), false));
    assert!(client.put(b"a", "1".into(), &once).await?.replayed);
    let refused: ClientError = client
        .put(b"a", "2".into(), &WriteOptions { condition: Some(Condition::Absent), idempotency_key: None })
        .await
        .unwrap_err();
    assert!(!refused.is_not_found() && !refused.is_retryable() && !refused.is_outcome_unknown());
    assert_eq!((refused.status(), refused.slug()), (Some(412), "precondition-failed"));
    client.delete(b"gone", &WriteOptions::default()).await?;

    let mut frames = Frames::new();
    frames.put(b"b", b"2")?;
    frames.delete(b"a")?;
    let written: BatchWritten = client.batch(BatchBody::Frames(frames.into_bytes()), None).await?;
    assert_eq!((written.first_seq, written.last_seq, written.count), (Seq(2), Seq(3), 2));
    client.batch(BatchBody::Ndjson("{\"key\":\"c\",\"value\":\"3\"}\n".into()), Some("second")).await?;

    let then = ReadOptions { consistency: Some(Consistency::Linearizable), at: Some(Seq(0)) };
    let Value { bytes, seq } = client.get(b"a", &then).await?;
    assert_eq!((&*bytes, seq), (&b"1"[..], Seq(0)));
    let Head { value_bytes, .. } = client.head(b"b", &ReadOptions::default()).await?;
    assert_eq!(value_bytes, Some(1));
    let Item { value, .. } = client.get_item(b"b", &ReadOptions::default()).await?;
    assert_eq!(value.as_deref(), Some(&b"2"[..]));
    let query =
        ScanQuery { start: Some(b"a".to_vec()), limit: Some(1), keys_only: true, ..ScanQuery::default() };
    let Page { items, next_cursor } = client.scan(&query).await?;
    assert_eq!((&*items[0].key, next_cursor.is_some()), (&b"b"[..], true));
    let mut then = ScanQuery { at: Some(Seq(2)), ..query };
    let first = client.scan(&then).await?;
    then.cursor = first.next_cursor;
    assert_eq!([&*first.items[0].key, &*client.scan(&then).await?.items[0].key], [b"a", b"b"]);
    let versions: Vec<Version> = client.history(b"a", Some(10), None).await?;
    assert_eq!(versions.len(), 2);
    let mut watch: Watch = client.watch(Some(Seq(0)), b"b").await?;
    assert_eq!(watch.next().await?.seq, Seq(2));
    client.health().await?;
    client.cluster_status().await?;

    let known: Vec<VerifierKey> = keys(client.get_json("/api/v1/keys").await?)?;
    let size = 5;
    support::wait::wait_until("the node signs", || node.tree().is_some());
    let note = loop {
        let note = client.get_bytes("/checkpoint").await?;
        let parsed = Note::parse(&note)?;
        if Checkpoint::open(&parsed, &known)?.0.size() == size {
            break note;
        }
    };
    let visit = Visit::open(&note, known, None).map_err(|why| why.0)?;
    for seq in 0..size {
        let proof = client.get_json(&format!("/api/v1/proofs/inclusion/{seq}?size={size}")).await?;
        let record = client.get_json(&format!("/api/v1/records/{seq}")).await?;
        let (proof, record) = (InclusionAnswer::read(proof)?, RecordAnswer::read(record)?);
        visit.check_sample(seq, &proof, &record).map_err(|why| why.0)?;
        verify_inclusion(&proof.leaf_hash, seq, size, &proof.siblings, visit.checkpoint().root())?;
    }
    let grown = ConsistencyAnswer::read(client.get_json("/api/v1/proofs/consistency?from=2&to=5").await?)?;
    verify_consistency(2, 5, &grown.from_root, &grown.to_root, &grown.hashes)?;
    Ok(())
}

#[test]
fn proofs_without_a_server() -> std::result::Result<(), ProofError> {
    let signer = Signer::from_seed("example.com/log", &[7; 32])?;
    let leaf = Leaf::of(Op::Put, Seq(0), 1_700_000_000_000, b"key", b"value");
    let mut tree = MemoryTree::default();
    tree.push(leaf.hash());
    let checkpoint = Checkpoint::new("example.com/log", tree.size(), leaf.hash())?;
    let receipt =
        Receipt { leaf: leaf.encode(), index: 0, hashes: Vec::new(), checkpoint: checkpoint.sign(&signer)? };
    let read: Receipt = receipt.to_string().parse()?;
    let verified = read.verify(&[signer.verifier_key().clone()])?;
    assert!(verified.leaf.commits_to(b"key", Some(b"value")));
    assert_eq!(verified.checkpoint, checkpoint);
    Ok(())
}

#[test]
fn a_directory_is_verified_by_the_library() -> Result<()> {
    let home = tempfile::tempdir().unwrap();
    let dir = support::unpacked::unpack("stopped", home.path());
    let plan = Plan::open(Arc::new(scribe_ledger::env::real::RealIo), &dir)?;
    let progress = Progress::default();
    let report: Report = plan.verify(&[], 2, &progress)?;
    assert_eq!((report.records.0, progress.records()), (plan.records(), plan.records()));
    assert!(report.records.0 >= 3_000);
    Ok(())
}
