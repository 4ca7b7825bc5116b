//! The bundles of `clients/vectors/evidence`: how they are made, and that `scribe verify`, `scribe-verify` and the library
//! judge them as their index says.

mod cases;

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::{Command, Output},
};

use scribe_ledger::verify::evidence::{self, Expected, Rejection, Trust};
use serde_json::Value as Json;
use support::programs::{self, exits_with, scribe};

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
    support::checkout().join("clients/vectors/evidence")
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
fn scribe_verify_alone_says_the_same_of_every_vector() {
    let index: Json = serde_json::from_slice(&fs::read(stored().join("index.json")).unwrap()).unwrap();
    let cases = index["cases"].as_array().unwrap();
    assert!(cases.len() > 100);
    // How far a record is ahead of this machine's clock changes between two runs.
    let said = |bytes: &[u8]| {
        let text = String::from_utf8_lossy(bytes).replace("scribe-verify: ", "scribe: ");
        if text.contains("this machine's clock") { text.replace(char::is_numeric, "") } else { text }
    };
    for (case, format) in cases.iter().flat_map(|case| [(case, "table"), (case, "json")]) {
        let args = case["args"].as_array().unwrap().iter().map(|arg| arg.as_str().unwrap());
        let args = args.chain(["--format", format]);
        let whole = verify(&stored(), args.clone());
        let alone =
            Command::new(programs::path("scribe-verify")).current_dir(stored()).args(args).output().unwrap();
        assert_eq!(alone.status.code().map(i64::from), case["exit"].as_i64(), "{case}");
        assert_eq!(said(&alone.stdout), said(&whole.stdout), "{case}");
        // The parser's own errors end with the usage of its program.
        let reason = |bytes: &[u8]| said(bytes).split("Usage:").next().unwrap().to_owned();
        assert_eq!(reason(&alone.stderr), reason(&whole.stderr), "{case}");
    }
}

#[test]
fn the_library_judges_a_bundle_in_memory_by_the_time_that_it_is_given() {
    const NOW_MS: u64 = 1_750_000_000_000;
    let files = cases::generate();
    let in_bundle = |(name, bytes): (&String, &Vec<u8>)| {
        Some((name.strip_prefix("v2-second/")?.to_owned(), bytes.clone()))
    };
    let mut bundle: Files = files.iter().filter_map(in_bundle).collect();
    let (mut trust, mut expected) = (Trust::default(), Expected::default());
    let exit_code =
        |verdict: Result<_, Rejection>| verdict.err().map_or(0, |rejection| rejection.exit_code());
    assert_eq!(exit_code(evidence::verify(&bundle, &trust, &expected, NOW_MS)), 3, "no key is trusted");

    trust.add_saved_keys(&files["keys.json"]).unwrap();
    bundle.insert("notes.txt".to_owned(), Vec::new());
    let verdict = evidence::verify(&bundle, &trust, &expected, NOW_MS).unwrap();
    assert_eq!(
        verdict.records,
        bundle["records.ndjson"].split_inclusive(|byte| *byte == b'\n').count() as u64
    );
    assert!(verdict.not_covered.contains(&"the file notes.txt".to_owned()), "{verdict:?}");
    assert_eq!(exit_code(evidence::verify(&bundle, &trust, &expected, 0)), 3, "the events are in the future");

    expected.after = verdict.ends;
    assert_eq!(
        exit_code(evidence::verify(&bundle, &trust, &expected, NOW_MS)),
        1,
        "it does not continue itself"
    );
    bundle.get_mut("records.ndjson").unwrap().clear();
    assert_eq!(exit_code(evidence::verify(&bundle, &trust, &Expected::default(), NOW_MS)), 1);
}

#[test]
fn the_words_name_restores_and_witnesses_and_quote_senders() {
    let home = tempfile::tempdir().unwrap();
    write(home.path(), &cases::generate());
    let words = |args: &str| exits_with(&verify(home.path(), args.split(' ')), 0);
    let said =
        words(&format!("v2-second --keys keys.json --witness {}", super::mock_ledger::witness(1).key()));
    for part in ["witnessed at 2025-03-06T00:00:02.000Z", "2 events sent by \"alice#Xq3kP0aZ\""] {
        assert!(said.contains(part), "{said}");
    }
    assert!(said.contains(r#"1 event sent by "jwt:\u{1b}[2J\u{202e}é\"\n""#), "{said}");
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
        assert!(said.contains(&format!("--after {}", ledger.cut(to as usize))), "{said}");
    }
}
