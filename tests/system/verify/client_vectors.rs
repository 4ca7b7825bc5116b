//! The vectors that clients' verifiers are tested with, judged by the library's own: all of them agree.

use std::collections::BTreeMap;

use base64::{Engine, engine::general_purpose::STANDARD};
use scribe_ledger::proof::{
    Hash, ProofError,
    checkpoint::Checkpoint,
    consistency::verify_consistency,
    cosignature::{Quorum, WitnessKey},
    inclusion::verify_inclusion,
    key::VerifierKey,
    key_map::{KeyProof, KeyQuery, cover},
    leaf::Leaf,
    note::Note,
    receipt::Receipt,
};
use serde_json::{Value, json};

/// Fewer would be a file that has lost some.
const CASES_MIN: usize = 90;

fn bytes(case: &Value, field: &str) -> Option<Vec<u8>> {
    case[field].as_str().map(|text| STANDARD.decode(text).unwrap())
}

fn text<'a>(case: &'a Value, field: &str) -> &'a str {
    case[field].as_str().unwrap()
}

fn hash(case: &Value, field: &str) -> Hash {
    text(case, field).parse().unwrap()
}

fn hashes(case: &Value, field: &str) -> Vec<Hash> {
    case[field].as_array().unwrap().iter().map(|hash| hash.as_str().unwrap().parse().unwrap()).collect()
}

fn number(case: &Value, field: &str) -> u64 {
    case[field].as_u64().unwrap()
}

/// That a leaf is what the case's record did.
fn commits(leaf: &Leaf, case: &Value) -> Result<(), ProofError> {
    let (key, value) = (bytes(case, "key_b64").unwrap(), bytes(case, "value_b64"));
    match leaf.commits_to(&key, value.as_deref()) {
        true => Ok(()),
        false => Err(ProofError::Refused("it is another record".to_owned())),
    }
}

fn checkpoint(case: &Value, keys: &[VerifierKey]) -> Result<(), ProofError> {
    Checkpoint::open(&Note::parse(text(case, "note").as_bytes())?, keys).map(drop)
}

fn receipt(case: &Value, keys: &[VerifierKey]) -> Result<(), ProofError> {
    commits(&text(case, "receipt").parse::<Receipt>()?.verify(keys)?.leaf, case)
}

fn leaf(hex: &str) -> Result<Leaf, ProofError> {
    let leaf: Vec<u8> =
        (0..hex.len() / 2).map(|n| u8::from_str_radix(&hex[2 * n..2 * n + 2], 16).unwrap()).collect();
    Leaf::decode(&leaf)
}

fn inclusion(case: &Value) -> Result<(), ProofError> {
    let leaf = leaf(text(case, "leaf"))?;
    let (seq, size) = (number(case, "seq"), number(case, "size"));
    if leaf.seq.0 != seq {
        return Err(ProofError::Refused("it is the leaf of another record".to_owned()));
    }
    verify_inclusion(&leaf.hash(), seq, size, &hashes(case, "siblings"), &hash(case, "root"))?;
    commits(&leaf, case)
}

fn consistency(case: &Value) -> Result<(), ProofError> {
    let (from_root, to_root) = (hash(case, "from_root"), hash(case, "to_root"));
    let (from, to) = (number(case, "from"), number(case, "to"));
    verify_consistency(from, to, &from_root, &to_root, &hashes(case, "hashes"))
}

#[test]
fn the_library_judges_the_vectors_as_they_say() {
    let vectors: Value = serde_json::from_str(include_str!("../../../clients/vectors/proofs.json")).unwrap();
    let keys = [text(&vectors, "key").parse::<VerifierKey>().unwrap()];
    let mut cases = 0;
    for list in ["keys", "checkpoints", "receipts", "inclusion", "consistency"] {
        for case in vectors[list].as_array().unwrap() {
            let verdict = match list {
                "keys" => text(case, "key").parse::<VerifierKey>().map(drop),
                "checkpoints" => checkpoint(case, &keys),
                "receipts" => receipt(case, &keys),
                "inclusion" => inclusion(case),
                _ => consistency(case),
            };
            let name = text(case, "name");
            assert_eq!(verdict.is_ok(), case["refused"].is_null(), "{list}, {name}: {verdict:?}");
            cases += 1;
        }
    }
    assert!(cases >= CASES_MIN, "{cases}");
}

#[test]
fn the_library_judges_cosigned_vectors_as_they_say() {
    let vectors: Value =
        serde_json::from_str(include_str!("../../../clients/vectors/cosigned.json")).unwrap();
    let keys = [text(&vectors, "key").parse::<VerifierKey>().unwrap()];
    let witnesses = vectors["witnesses"].as_array().unwrap().iter();
    let witnesses = witnesses.map(|key| key.as_str().unwrap().parse::<WitnessKey>().unwrap()).collect();
    let quorum = Quorum::new(witnesses, Some(number(&vectors, "quorum") as usize)).unwrap();
    let cosigned = |note: &str| quorum.check(&Note::parse(note.as_bytes())?).map(drop);
    let mut cases = 0;
    for list in ["keys", "checkpoints", "receipts"] {
        for case in vectors[list].as_array().unwrap() {
            let verdict = match list {
                "keys" => text(case, "key").parse::<WitnessKey>().map(drop),
                "checkpoints" => checkpoint(case, &keys).and_then(|()| cosigned(text(case, "note"))),
                _ => {
                    let (_, note) = text(case, "receipt").split_once("\n\n").unwrap();
                    receipt(case, &keys).and_then(|()| cosigned(note))
                }
            };
            let name = text(case, "name");
            assert_eq!(verdict.is_ok(), case["refused"].is_null(), "{list}, {name}: {verdict:?}");
            cases += 1;
        }
    }
    assert!(cases >= 20, "{cases}");
}

fn key_proof_vectors() -> Value {
    serde_json::from_str(include_str!("../../../clients/vectors/key_proofs.json")).unwrap()
}

#[test]
fn covers_are_those_of_the_vectors() {
    for case in key_proof_vectors()["covers"].as_array().unwrap() {
        let lengths: Vec<u64> = cover(number(case, "size")).map(|run| run.end - run.start).collect();
        let runs: Vec<Value> = lengths.chunk_by(u64::eq).map(|same| json!([same[0], same.len()])).collect();
        assert_eq!(json!(runs), case["runs"], "{}", case["size"]);
    }
}

/// The positions that a case needs, and those of the key's records.
fn key_proof(case: &Value, leaves: &BTreeMap<(&str, u64), Leaf>) -> Result<Value, ProofError> {
    let asked = &case["query"];
    let query = match asked["to"].as_u64() {
        Some(to) => KeyQuery::before(hash(asked, "key_hash"), to),
        None => KeyQuery::newest(hash(asked, "key_hash"), number(asked, "known_size")),
    };
    let proof: KeyProof = serde_json::from_value(case["proof"].clone())
        .map_err(|error| ProofError::Refused(error.to_string()))?;
    let claim = proof.check(&query.from(number(asked, "from")))?;
    // Indexing panics: a missing leaf must not be why a case is refused.
    let records = claim.records(|seq| Some(leaves[&(text(case, "ledger"), seq)]))?;
    Ok(json!([claim.positions(), records.iter().map(|leaf| leaf.seq.0).collect::<Vec<_>>()]))
}

#[test]
fn the_library_judges_key_proofs_as_they_say() {
    let vectors = key_proof_vectors();
    let mut leaves = BTreeMap::new();
    for pair in vectors["leaves"].as_array().unwrap() {
        let leaf = leaf(pair[1].as_str().unwrap()).unwrap();
        leaves.insert((pair[0].as_str().unwrap(), leaf.seq.0), leaf);
    }
    let cases = vectors["proofs"].as_array().unwrap();
    for case in cases {
        let expected = case["refused"].is_null().then(|| json!([case["positions"], case["records"]]));
        let verdict = key_proof(case, &leaves);
        assert_eq!(verdict.as_ref().ok(), expected.as_ref(), "{}: {verdict:?}", case["name"]);
    }
    assert!(cases.len() >= 50, "{}", cases.len());
}
