//! The promises of "Who is trusted, and until when" in `docs/evidence-recipe.md`, against an operator with the signing keys.

use serde_json::json;

use super::{BORDER, END, SECOND, Vectors, at, honest, iso, live, with_file};
use crate::verify::mock_ledger::{Bound, Event, Files, Ledger, witness};

const NOT_CLOSED: &str = "covers no digest that closes the range";
const NO_TIME: &str = "--since as a time";
const LATE: &str = "--within allows";

/// Six honest days. On day 15 the operator edits the events and writes digest 6, which the witness cosigns at once.
fn forged(edit: impl FnOnce(&mut Ledger)) -> Ledger {
    let mut ledger = honest(6);
    edit(&mut ledger);
    ledger.round(at(360), Some(at(360)));
    ledger
}

/// A bundle with proofs for the checkpoints of days 3 and 6.
fn tied(ledger: &Ledger, since: Bound, until: Bound, digests: &[usize]) -> Files {
    let proofs = ledger.consistency(&[honest(3).size(), honest(6).size()]);
    with_file(&ledger.by_digests(since, until, digests), "consistency.json", proofs)
}

fn keep(vectors: &mut Vectors, name: &str, ledger: &Ledger, witnessed_ms: Option<u64>) {
    vectors.files.insert(name.into(), ledger.checkpoint(witnessed_ms).to_string().into());
}

pub fn kept_checkpoints(vectors: &mut Vectors) {
    let without = forged(|ledger| drop(ledger.events.remove(6)));
    keep(vectors, "kept-day-3", &honest(3), None);
    keep(vectors, "kept-day-3-cosigned", &honest(3), Some(at(72)));
    keep(vectors, "kept-day-6", &honest(6), None);
    keep(vectors, "kept-day-6-cosigned", &honest(6), Some(at(144)));
    keep(vectors, "kept-day-15", &without, None);
    let (later, cosigned) = ("K --checkpoint kept-day-6", "K --checkpoint kept-day-6-cosigned");
    let closed = |is_closed: bool| json!({ "closed_by_checkpoint": is_closed });
    vectors
        .bundle("v2-kept", tied(&honest(6), BORDER, END, &SECOND))
        .holds("a later checkpoint", later, closed(true))
        .holds("a later, cosigned checkpoint", cosigned, closed(true))
        .holds("an earlier checkpoint", "K W --checkpoint kept-day-3-cosigned", closed(false));
    let mut quiet = honest(3);
    quiet.round(at(120), None);
    let proofs = quiet.consistency(&[honest(3).size()]);
    vectors
        .bundle("v2-quiet", with_file(&quiet.by_digests(BORDER, END, &[2, 3]), "consistency.json", proofs))
        .holds("no event since an earlier checkpoint", "K --checkpoint kept-day-3", closed(false));

    vectors
        .bundle("v2-late-digest", tied(&without, BORDER, END, &[6]))
        .open("a later checkpoint", later, NOT_CLOSED)
        .open("and one that has the false digest", &format!("{later} --checkpoint kept-day-15"), NOT_CLOSED)
        .open("and a patient auditor", &format!("{later} W --within 30d"), NOT_CLOSED);
    vectors
        .bundle("v2-late-open-end", tied(&without, BORDER, Bound::Open, &[2, 6]))
        .open("the auditor's time ends the range", &format!("{later} --until {}", iso(120)), NOT_CLOSED)
        .open("the auditor's position ends the range", &format!("{later} --until 23"), NOT_CLOSED);
    let unfollowed = forged(|ledger| ledger.events.retain(|event| event.seq != 15 && event.ms < at(120)));
    vectors.bundle("v2-late-unfollowed", tied(&unfollowed, BORDER, END, &[2, 6])).open(
        "no event shows where the range ends",
        later,
        NOT_CLOSED,
    );
    vectors
        .bundle("v2-late-emptied", tied(&forged(|ledger| ledger.events.truncate(5)), BORDER, END, &[6]))
        .open("a cosignature dates the checkpoint", cosigned, NOT_CLOSED)
        .open("a position needs no date", &format!("{later} --until 23"), NOT_CLOSED)
        .holds("an undated checkpoint passes for an earlier one", later, closed(false));

    let mut conspired = honest(6);
    conspired.events.remove(6);
    conspired.write_digest(23, at(120), Some(at(120)));
    let note = &mut conspired.digests[6].receipt.checkpoint;
    note.add(witness(2).cosign(note.text(), at(360) / 1_000));
    vectors
        .bundle("v2-conspired", tied(&conspired, BORDER, END, &[2, 6]))
        .holds("the only witness backdates its cosignature", "K W", json!({ "records": 4 }))
        .open("the quorum has an honest witness", "K W W2 --within 3d", LATE)
        .open("a later checkpoint needs no honest witness", &format!("{later} W"), NOT_CLOSED);
}

pub fn witnesses(vectors: &mut Vectors) {
    let emptied = forged(|ledger| ledger.events.truncate(5));
    let (since, after) = (format!("K W --since {}", iso(60)), format!("K W --after {}", honest(5).cut(5)));
    vectors
        .bundle("v2-late-positions", tied(&emptied, Bound::Seq(11), Bound::Seq(23), &[6]))
        .open("as claimed", "K W", NO_TIME)
        .open("asked by positions", "K W --since 11 --until 23 --within 1h", NO_TIME)
        .open("asked from a time", &format!("{since} --until 23"), LATE)
        .open("a later checkpoint", "K --checkpoint kept-day-6", NOT_CLOSED);
    vectors
        .bundle("v2-late-claim", emptied.by_digests(Bound::Time(at(359)), Bound::Open, &[6]))
        .open("the claim's time does not date a position", "K W --since 11 --until 23", NO_TIME)
        .open("asked from a time", &since, LATE)
        .open("asked to continue the first range", &after, LATE);
    vectors.of("v2-second").holds("witnessed, and continues the first", &after, json!({}));
    for (name, edit) in [
        ("v2-late-value", (|event| event.value = "forged".into()) as fn(&mut Event)),
        ("v2-late-sender", |event| event.sender = "eve".into()),
        ("v2-late-time", |event| event.ms = at(73)),
    ] {
        vectors
            .bundle(name, tied(&forged(|ledger| edit(&mut ledger.events[6])), BORDER, END, &[2, 6]))
            .open("a witness", &since, LATE)
            .open("a later checkpoint", "K --checkpoint kept-day-6", NOT_CLOSED);
    }
    vectors.of("v1-backdated").misuse("in place of digests", &format!("{since} --within 2d"), "version 2");
}

/// A chain of digests that begins anew, as after a loss, must not hide the events before it.
pub fn new_beginnings(vectors: &mut Vectors) {
    let mut anew = honest(3);
    anew.start = anew.size();
    let mut anew = live(anew, 3..6, |_| true);
    keep(vectors, "kept-anew", &anew, None);
    let gap = "events before position 15, where the stream's digests begin";
    vectors
        .bundle("v2-anew", anew.by_digests(Bound::Time(at(73)), END, &[3, 4]))
        .holds("the later events", "K W", json!({ "records": 4, "start": 15, "not_covered": [gap] }))
        .open("asked from an earlier time", &format!("K W --since {}", iso(72)), "from position 15")
        .open("asked from an earlier position", "K --since 14", "from position 15")
        .wrong("asked to continue the old chain", &format!("K --after {}", anew.cut(6)), "does not continue");
    anew.start_ms = Some(at(0));
    anew.write_digest(28, at(144), Some(at(145)));
    (anew.start, anew.start_ms) = (0, None);
    anew.events.drain(..6);
    anew.write_digest(28, at(144), Some(at(145)));
    for (name, last) in [("v2-anew-backdated", 6), ("v2-anew-denied", 7)] {
        vectors.bundle(name, tied(&anew, BORDER, END, &[3, 4, last])).open(
            "true digests name the start",
            "K W --checkpoint kept-anew",
            "from position 15",
        );
    }
    let pretended = forged(|ledger| (ledger.start, ledger.start_ms) = (17, Some(at(0))));
    vectors
        .bundle("v2-anew-pretended", tied(&pretended, BORDER, END, &[6]))
        .open("a witness", "K W", LATE)
        .open("a later checkpoint", "K --checkpoint kept-day-6", NOT_CLOSED);

    let mut restored = honest(3);
    restored.restore(at(73));
    let mut restored = live(restored, 3..5, |_| true);
    restored.restored_ms = None;
    restored.round(at(144), Some(at(144)));
    vectors.bundle("v2-restore-denied", restored.by_digests(BORDER, END, &[3, 4, 5])).holds(
        "true digests name the restore",
        "--keys keys-restored.json W",
        json!({ "restored": iso(73) }),
    );
}

pub fn who_is_trusted(vectors: &mut Vectors) {
    let stretch = format!("within 86402 s of their arrival (or at any time, for records before {})", iso(60));
    for (bundle, flags, witnesses, when) in [
        ("v2-kept", "K", "", "before you got this evidence"),
        ("v2-kept", "K --checkpoint kept-day-3", "", "before you got this evidence"),
        ("v2-kept", "K --checkpoint kept-day-6", "", "before you saved the checkpoint"),
        ("v2-kept", "K W", " the witnesses,", &stretch),
        ("v1-second", "K --checkpoint kept-day-4", "", "before you got this evidence"),
        ("v1-second", "K --checkpoint v1-second/checkpoint", "", "before you saved the checkpoint"),
        ("v1-second", "K W", " the witnesses,", "before 2025-03-06T00:00:02.000Z"),
    ] {
        let clock = if bundle == "v1-second" { ", and never to turn the ledger's clock back" } else { "" };
        let trusted = format!(
            "the senders, the source of your keys,{witnesses} and the operator. The operator is trusted \
             not to have changed or dropped records \
             {when}{clock}"
        );
        vectors.of(bundle).holds(
            &format!("who is trusted with {flags}"),
            flags,
            json!({ "trusted": trusted }),
        );
    }
}
