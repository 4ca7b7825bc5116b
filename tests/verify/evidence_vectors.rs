//! The bundles of `clients/vectors/evidence`: how they are made, and that `scribe verify` judges them as their index says.

mod cases;

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::Output,
};

use serde_json::Value as Json;
use support::programs::{exits_with, scribe};

use super::mock_ledger::{Bound, Files, Ledger, member};

fn write(dir: &Path, files: &Files) {
    for (name, bytes) in files {
        let path = dir.join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, bytes).unwrap();
    }
}

fn verify<'a>(dir: &Path, args: impl IntoIterator<Item = &'a str>) -> Output {
    scribe().current_dir(dir).arg("verify").args(args).output().unwrap()
}

fn stored() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("clients/vectors/evidence")
}

#[test]
fn the_stored_vectors_are_the_generated_ones() {
    let files = cases::generate();
    if let Some(dir) = env::var_os("RECORD_EVIDENCE_VECTORS") {
        return write(Path::new(&dir), &files);
    }
    for (name, bytes) in &files {
        let is_same = fs::read(stored().join(name)).is_ok_and(|stored| stored == *bytes);
        assert!(is_same, "{name} differs: clients/vectors/README.md says how to record the vectors");
    }
}

#[test]
fn every_vector_gets_its_exit_code_and_verdict() {
    let (home, files) = (tempfile::tempdir().unwrap(), cases::generate());
    write(home.path(), &files);
    let index: Json = serde_json::from_slice(&files["index.json"]).unwrap();
    let mut wrong = Vec::new();
    for case in index["cases"].as_array().unwrap() {
        let args = case["args"].as_array().unwrap().iter().map(|arg| arg.as_str().unwrap());
        let output = verify(home.path(), args.chain(["--format", "json"]));
        let said = String::from_utf8([&output.stdout[..], &output.stderr].concat()).unwrap();
        let verdict: Json = serde_json::from_slice(&output.stdout).unwrap_or_default();
        let mut expected = case["verdict"].as_object().into_iter().flatten();
        if output.status.code().map(i64::from) != case["exit"].as_i64()
            || !said.contains(case["says"].as_str().unwrap_or_default())
            || expected.any(|(key, value)| verdict.get(key) != Some(value))
        {
            wrong.push(format!("{case}\n{}: {said}", output.status));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn the_words_name_restores_and_witnesses_and_quote_senders() {
    let home = tempfile::tempdir().unwrap();
    write(home.path(), &cases::generate());
    let words = |args: &str| exits_with(&verify(home.path(), args.split(' ')), 0);
    let said =
        words(&format!("v2-second --keys keys.json --witness {}", super::mock_ledger::witness(1).key()));
    for part in [
        "witnessed at 2025-03-06T00:00:02.000Z",
        "the ledger began at 2025-03-01",
        "2 sent by \"alice#Xq3kP0aZ\"",
    ] {
        assert!(said.contains(part), "{said}");
    }
    assert!(said.contains(r#"1 sent by "jwt:\u{1b}[2J\u{202e}é\"\n""#), "{said}");
    for bundle in ["v1-restored", "v2-restored"] {
        let said = words(&format!("{bundle} --keys keys-restored.json"));
        assert!(said.contains("RESTORED: the ledger was restored at 2025-03-04T01:00:00.000Z"), "{said}");
    }
}

#[test]
fn ranges_that_meet_at_any_border_continue_each_other() {
    let (home, key) = (tempfile::tempdir().unwrap(), member(1).verifier_key().to_string());
    let mut ledger = Ledger::new();
    for n in 0..1_100 {
        if [512, 513, 1_000].contains(&n) {
            ledger.seal();
        }
        ledger.append(1_000 + n, ["ann", "bob", ""][n as usize / 100 % 3], "event");
    }
    ledger.round(3_000, None);
    for pair in [0, 1, 255, 256, 256, 257, 512, 513, 769, 770, 1_099, 1_100].windows(2) {
        let (from, to) = (pair[0], pair[1]);
        write(home.path(), &ledger.by_digests(Bound::Seq(from), Bound::Time(1_000 + to), &[0]));
        let after = ledger.cut(from as usize);
        let said = exits_with(&verify(home.path(), [".", "--key", &key, "--after", &after]), 0);
        assert!(said.contains(&format!("ends {}", ledger.cut(to as usize))), "{said}");
    }
}
