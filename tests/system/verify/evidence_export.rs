//! What `scribe export --evidence` writes, asks the ledger for, and refuses.

use std::fs;

use scribe_ledger::proof::cosignature::WitnessSigner;
use serde_json::Value as Json;
use support::process::free_port;

use super::{
    built::{stderr, stdout},
    export::Site,
};

fn files(site: &Site, dir: &str) -> String {
    let entries = fs::read_dir(site.path(dir)).unwrap();
    let mut names: Vec<_> = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    names.sort();
    names.join(" ")
}

fn records(site: &Site) -> u64 {
    site.node.status().unwrap()["records"]["applied"].as_u64().unwrap()
}

/// Exports, and runs the command that the export prints for the auditor.
#[track_caller]
fn export_and_verify(site: &Site, options: &str) -> Json {
    let said = stdout(&site.scribe(&format!("export --stream audit {options}"), 0));
    let command = said.lines().find_map(|line| line.strip_prefix("  scribe ")).unwrap();
    let verdict: Json = stdout(&site.scribe(&format!("{command} --format json"), 0)).parse().unwrap();
    assert!(verdict["ends"].as_str().is_none_or(|ends| said.contains(&format!("--after {ends}"))), "{said}");
    verdict
}

#[test]
fn a_digest_is_asked_for_only_where_none_closes_the_range() {
    let site = Site::start();
    site.append("audit", b"ann\nbob");
    site.append("other", &b"secret\n".repeat(12_000));
    let large = stderr(&site.scribe("export --stream audit --evidence e", 0));
    assert!(large.contains("1.1 MB") && large.contains("--digests"), "{large}");
    assert!(
        !stderr(&site.scribe("export --stream audit --until 2 --evidence e --replace", 0))
            .contains("--digests")
    );
    site.scribe("export --stream audit --digests --since 99999 --evidence e --replace", 2);
    assert_eq!(records(&site), 12_002);

    assert_eq!(export_and_verify(&site, "--digests --evidence e --replace")["records"], 2);
    let with_digest = records(&site);
    assert_eq!(export_and_verify(&site, "--digests --evidence e --until 1 --replace")["records"], 1);
    assert_eq!(records(&site), with_digest);
    // The second digest within a second is refused at first.
    site.append("audit", b"cay");
    assert_eq!(
        export_and_verify(&site, "--digests --evidence e --since 1 --every 1h --replace")["records"],
        2
    );
    assert!(site.read("e/records.ndjson").ends_with("\"cay\",\"value_b64\":null,\"sender\":null}\n"));
    let open = site.scribe("export --stream audit --digests --evidence e --until 2999-01-01T00:00Z", 0);
    assert!(stderr(&open).contains("has not reached 2999") && stdout(&open).starts_with("3 records"));

    for wrong in [
        "--digests --evidence e",
        "--stream audit --digests",
        "--stream audit --evidence e --every 1h",
        "--stream audit --evidence e --digests --every 0",
        "--stream audit --evidence e --checkpoint missing",
        "--stream audit --evidence e --checkpoint e/proof.json",
    ] {
        site.scribe(&format!("export {wrong}"), 2);
    }
}

#[test]
fn a_bundle_replaces_one_of_the_other_version_and_continues_only_its_own_history() {
    let (site, other) = (Site::start(), Site::start());
    site.append("audit", b"ann\nbob");
    export_and_verify(&site, "--evidence first");
    site.append("audit", b"cay");
    export_and_verify(&site, "--evidence e --checkpoint first/checkpoint");
    assert_eq!(
        files(&site, "e"),
        "README.txt checkpoint consistency.json evidence.json leaves.bin records.ndjson"
    );
    export_and_verify(
        &site,
        "--evidence e --replace --digests --checkpoint first/checkpoint --checkpoint e/checkpoint",
    );
    assert_eq!(
        files(&site, "e"),
        "README.txt checkpoint consistency.json evidence.json proof.json records.ndjson"
    );
    export_and_verify(&site, "--evidence e --replace");
    assert_eq!(files(&site, "e"), "README.txt checkpoint evidence.json leaves.bin records.ndjson");

    fs::copy(site.path("first/checkpoint"), other.path("kept")).unwrap();
    for says in [
        "the ledger has only 1",
        "does not match the ledger's history",
        "does not match the ledger's history",
    ] {
        other.append("audit", b"eve");
        let refused = stderr(&other.scribe("export --stream audit --evidence e --checkpoint kept", 1));
        assert!(refused.contains(says), "{refused}");
    }
}

#[test]
fn an_export_says_what_a_verifier_cannot_confirm() {
    let site = Site::start();
    site.append("audit", b"ann\nbob");
    export_and_verify(&site, "--evidence first --since 2999-01-01T00:00Z");
    let late = site
        .scribe("export --stream audit --digests --evidence e --until 1 --checkpoint first/checkpoint", 0);
    assert!(stderr(&late).contains("covers no digest that closes the range"));
    let verdict = export_and_verify(&site, "--digests --evidence again --until 1 --checkpoint e/checkpoint");
    assert_eq!(verdict["closed_by_checkpoint"], true);
}

/// Takes the 15 seconds that an export waits.
#[test]
fn a_witness_that_is_down_gives_a_warning_and_no_verdict_of_tampering() {
    let witness = WitnessSigner::from_seed("example.com/down", &[7; 32]).unwrap().key().to_string();
    let site = Site::with(&[("LEDGER_WITNESSES", &format!("{witness} http://127.0.0.1:{}", free_port()))]);
    site.append("audit", b"ann");
    let key = site.node.look("/api/v1/keys").unwrap()["keys"][0].as_str().unwrap().to_owned();
    std::thread::scope(|scope| {
        for (dir, options) in [("one", ""), ("two", "--digests")] {
            let (site, key, witness) = (&site, &key, &witness);
            scope.spawn(move || {
                let said =
                    stderr(&site.scribe(&format!("export --stream audit --evidence {dir} {options}"), 0));
                assert!(said.contains("warning: no cosignature from example.com/down"), "{said}");
                site.scribe(&format!("verify {dir} --key {key}"), 0);
                site.scribe(&format!("verify {dir} --key {key} --witness {witness}"), 3);
            });
        }
    });
}
