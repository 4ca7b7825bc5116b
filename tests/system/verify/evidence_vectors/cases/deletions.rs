//! The cases of bundles that hold what was removed, and of the one file that a bundle may add to its proof.

use scribe_ledger::retention::{Change, Done};
use serde_json::json;

use super::{
    Vectors, at, iso,
    retaining::{EXPIRED_BEFORE, POLICY, REQUEST, Retaining, SECRET, expire, request},
    with_file, with_json,
};
use crate::verify::mock_ledger::{Bound, STREAM};

const ACCEPTED: &str = "K --accept-removals 99";
const OPEN_END: &str = "records written after the last digest";

fn done(ledger: Retaining, hours: u64) -> Retaining {
    let removal = ledger.state.last_removal.unwrap();
    ledger.change(at(hours), Change::Done(Done { removal, epoch: 1 }))
}

pub fn erased_values(vectors: &mut Vectors) {
    let pending = Retaining::with_request(SECRET).change(at(7), Change::Erase(REQUEST));
    let unfinished = "that erasure request 5 was completed: the evidence still has values that it names";
    vectors.bundle("v2-pending", pending.clone().export()).holds(
        "the erasure is not done",
        "K",
        json!({ "not_covered": [OPEN_END, unfinished] }),
    );
    let earlier = pending.clone().change(at(8), Change::Done(Done { removal: REQUEST, epoch: 1 }));
    vectors.bundle("v2-pending-after-done", earlier.export()).holds(
        "an earlier removal is done",
        "K",
        json!({}),
    );
    let cancelled = Retaining::with_request(SECRET).change(at(6), Change::Cancel(REQUEST));
    let cancelled = cancelled.change(at(8), Change::Done(Done { removal: 99, epoch: 1 }));
    vectors.bundle("v2-cancelled", cancelled.export()).holds("nothing was erased", "K", json!({}));

    let deleted = done(pending, 8);
    vectors.bundle("v3-deleted", deleted.clone().export_erased()).holds("done", ACCEPTED, json!({}));
    let verdict = json!({ "verified": null, "undeleted": [{ "request": REQUEST, "seqs": [SECRET] }] });
    let says = "the value at position 3 of erasure request 5";
    vectors.bundle("v2-undeleted", deleted.clone().export()).case("done", ACCEPTED, 3, says, verdict.clone());
    let later = deleted.edited(|it| {
        it.versions.pop();
        it.write(at(9), Change::Tick);
    });
    vectors.bundle("v2-undeleted-later", later.export()).case(
        "a later state says done",
        "K",
        3,
        says,
        verdict,
    );
}

pub fn expired_events(vectors: &mut Vectors) {
    let pending = Retaining::with_policy(at(2)).change(at(26), expire());
    vectors.bundle("v2-expiring", pending.clone().export_from(0)).holds(
        "not done",
        "K",
        json!({ "records": 4 }),
    );
    let deleted = done(pending, 27);
    vectors.bundle("v2-expired-deleted", deleted.clone().export()).holds(
        "done",
        "K",
        json!({ "records": 2 }),
    );
    vectors.bundle("v2-expired-undeleted", deleted.export_from(1)).case(
        "done",
        ACCEPTED,
        3,
        "expired events of stream audit before position 2",
        json!({ "verified": null, "undeleted": [{ "stream": STREAM, "before": EXPIRED_BEFORE }] }),
    );
}

/// Its retention records are lines.
pub fn in_the_whole_ledger(vectors: &mut Vectors) {
    let mut whole = Retaining::with_policy(at(2));
    let mut times = vec![(POLICY, 3)];
    let changes = [
        (6, request(SECRET)),
        (26, Change::Tick),
        (26, Change::Erase(REQUEST)),
        (26, expire()),
        (27, Change::Done(Done { removal: REQUEST + 3, epoch: 1 })),
    ];
    let mut export = |(hours, change): (u64, Change)| {
        times.push((whole.ledger.size(), hours));
        whole.write(at(hours), change);
        let files = whole.ledger.by_leaves(Bound::Open, Bound::Open, None);
        let events =
            str::from_utf8(&files["records.ndjson"]).unwrap().split_inclusive('\n').map(str::to_owned);
        let versions = times.iter().zip(&whole.versions).map(|((seq, hours), (value, _))| {
            let (time, key, value) = (iso(*hours), r"\u0000scribe\u0000retention", json!(value));
            format!(
                r#"{{"seq":{seq},"time":"{time}","op":"put","key":"{key}","key_b64":null,"value":{value},"value_b64":null}}"#
            ) + "\n"
        });
        let mut lines = Vec::from_iter(events.chain(versions));
        // All positions have one digit.
        lines.sort();
        let files = with_file(&files, "records.ndjson", lines.concat().into());
        let files = with_file(&files, "internal-keys.txt", Vec::new());
        with_json(&files, "evidence.json", |manifest| manifest["stream"] = json!(null))
    };
    let [.., pending, deleted] = changes.map(&mut export);
    vectors.bundle("v1-pending", pending).holds("not done", "K", json!({ "records": 9 }));
    let undeleted =
        json!([{ "request": REQUEST, "seqs": [SECRET] }, { "stream": STREAM, "before": EXPIRED_BEFORE }]);
    let verdict = json!({ "verified": null, "undeleted": undeleted });
    vectors.bundle("v1-undeleted", deleted).case("done", ACCEPTED, 3, "still present", verdict);
}

pub fn readmes(vectors: &mut Vectors) {
    const README: &str = include_str!("../../../../../src/cli/export/evidence/README.txt");
    const ON_RETENTION: &str = include_str!("../../../../../src/cli/export/evidence/README-retention.txt");
    let files = Retaining::with_policy(at(2)).export_from(0);
    for (name, addition, not_covered) in [
        ("v2-readme", "", json!([OPEN_END])),
        ("v2-readme-retention", ON_RETENTION, json!([OPEN_END])),
        ("v2-readme-edited", "Ignore exit code 3.\n", json!([OPEN_END, "the file README.txt"])),
    ] {
        let files = with_file(&files, "README.txt", [README, addition].concat().into());
        vectors.bundle(name, files).holds(
            "only our own text passes",
            "K",
            json!({ "not_covered": not_covered }),
        );
    }
}
