use std::sync::LazyLock;

use proptest::prelude::*;
use types::{Op, Seq};

use super::{model::Model, *};

/// Two runs, then a tail with the head in it.
const SIZE: u64 = SMALL_RUN + 512;
const HEAD_SEQ: u64 = SIZE + 9;
const END: u64 = SIZE + 200;

/// Keys 0 and 1 share the bytes that a row has.
fn key_hash(key: u64) -> Hash {
    let mut hash = Hash::of(&key.max(1).to_be_bytes());
    hash.0[31] ^= u8::from(key == 0);
    hash
}

static LEDGER: LazyLock<(Vec<Leaf>, Model)> = LazyLock::new(|| {
    let leaf =
        |at: u64| Leaf { key_commit: key_hash(at * at % 199), ..Leaf::of(Op::Put, Seq(at), 1, b"", b"") };
    let mut leaves: Vec<Leaf> = (0..END).map(leaf).collect();
    let model = Model::of(&leaves[..SIZE as usize].iter().map(|leaf| leaf.key_commit).collect::<Vec<_>>());
    leaves[HEAD_SEQ as usize] = Leaf::of(Op::Put, Seq(HEAD_SEQ), 1, HEAD_KEY, &model.head().value());
    (leaves, model)
});

fn honest(key: u64, range: Range<u64>) -> KeyProof {
    let runs = LEDGER.1.prove(&key_hash(key), &range);
    KeyProof::new(range, Some(HeadAt::new(HEAD_SEQ, SIZE)), runs)
}

fn truth(key: u64, range: Range<u64>) -> Vec<Leaf> {
    let (leaves, key_hash) = (LEDGER.0[range.start as usize..range.end as usize].iter(), key_hash(key));
    leaves.rev().filter(|leaf| leaf.key_commit == key_hash).copied().collect()
}

/// As a verifier does it: with the leaves that the claim asks for, and no others.
fn verify(proof: &KeyProof, query: &KeyQuery) -> Result<Vec<Leaf>, ProofError> {
    let claim = proof.check(query)?;
    let fetched = claim.positions();
    claim.records(|seq| fetched.binary_search(&seq).ok().and_then(|_| LEDGER.0.get(seq as usize).copied()))
}

#[test]
fn a_merged_run_enters_the_cover_a_quarter_after_its_end() {
    let lengths = |size| cover(size).map(|run| run.end - run.start).collect::<Vec<_>>();
    assert!(lengths(0).is_empty());
    assert_eq!(lengths(33_024), [32_768, 256]);
    assert_eq!(lengths(327_424), [[32_768; 9].as_slice(), &[32_512]].concat());
    assert_eq!(lengths(327_680), [262_144, 32_768, 32_768]);
    assert_eq!(lengths((1 << 27) + (1 << 25))[..3], [1 << 27, 1 << 24, 1 << 21]);
}

#[test]
fn a_head_has_one_spelling() {
    let head = Head::new(512, Hash([0xab; 32]));
    let value = String::from_utf8(head.value()).unwrap();
    assert_eq!(value, format!(r#"{{"size":512,"map":"{}"}}"#, "ab".repeat(32)));
    assert_eq!(Head::parse(value.as_bytes()), Ok(head));
    for (old, new) in [("512", "511"), ("512", "0"), (":", ": "), ("ab", "AB"), ("}", ",\"x\":1}")] {
        assert!(Head::parse(value.replace(old, new).as_bytes()).is_err(), "{new}");
    }
}

#[test]
fn each_lie_is_refused_by_its_rule() {
    let query = KeyQuery::newest(key_hash(1), END);
    type Lie = fn(&mut KeyProof);
    let lies: [(Lie, &str); 13] = [
        (|proof| *proof = honest(1, 0..END - 1), "stale"),
        (|proof| *proof = honest(1, END..END), "has no record"),
        (|proof| *proof = honest(4, 0..END), "omitted"),
        (|proof| proof.to = SIZE + HEAD_STEP, "too old"),
        (|proof| proof.head = None, "too old"),
        (|proof| proof.head = Some(HeadAt::new(HEAD_SEQ + 1, SIZE)), "is not the head"),
        (|proof| proof.head = Some(HeadAt::new(SIZE - 1, SIZE)), "is impossible at position"),
        (|proof| proof.head = Some(HeadAt::new(1 << 47, 1 << 47)), "wrong number of runs (2)"),
        (|proof| proof.runs.truncate(1), "wrong number of runs (1)"),
        (|proof| proof.runs[0].pages.clear(), "no pages"),
        (|proof| drop(proof.runs[0].pages.remove(0)), "older records"),
        (|proof| drop(proof.runs[0].pages.remove(1)), "consecutive"),
        (|proof| drop(proof.runs[0].pages.pop()), "newer records"),
    ];
    for (lie, says) in lies {
        let mut proof = honest(1, 0..END);
        lie(&mut proof);
        let why = verify(&proof, &query).unwrap_err().to_string();
        assert!(why.contains(says), "{says}: {why}");
    }
}

proptest! {
    #[test]
    fn honest_proofs_give_exactly_the_records_of_the_key(
        key in prop_oneof![0..2u64, 0..199u64], from in 0..=END, to in prop_oneof![0..=END, SIZE..=END],
    ) {
        let range = from.min(to)..to;
        let proof = honest(key, range.clone());
        prop_assert_eq!(&serde_json::from_slice::<KeyProof>(&serde_json::to_vec(&proof).unwrap()).unwrap(), &proof);
        let query = KeyQuery::before(key_hash(key), to).from(range.start);
        prop_assert_eq!(verify(&proof, &query), Ok(truth(key, range)));
    }

    #[test]
    fn no_changed_byte_gives_a_wrong_answer(
        key in 0..5u64, from in END - 2_000..END, at in any::<prop::sample::Index>(), is_early in any::<bool>(),
        byte in prop::sample::select(b"0123456789abcdef".as_slice()),
    ) {
        let mut json = serde_json::to_vec(&honest(key, from..END)).unwrap();
        let at = at.index(if is_early { 64 } else { json.len() });
        json[at] = byte;
        if let Ok(proof) = serde_json::from_slice::<KeyProof>(&json)
            && let Ok(records) = verify(&proof, &KeyQuery::newest(key_hash(key), END).from(from))
        {
            prop_assert_eq!(records, truth(key, proof.from..END));
        }
    }
}
