//! The cases of retention: expired events before a range, and erased ones within it.

use scribe_ledger::{proof::Hash, retention::Change};
use serde_json::{Value as Json, json};

use super::{
    HOUR, Vectors, at, iso,
    retaining::{EXPIRED_BEFORE, POLICY, REQUEST, Retaining, SECRET, expire, hold, policy},
    with_json, with_text,
};
use crate::verify::mock_ledger::{member, witness};

fn removal(seq: u64, kind: &str, hours: u64, reason: &str) -> Json {
    json!([{ "seq": seq, "kind": kind, "time": iso(hours), "by": "ops", "reason": reason }])
}

pub fn erasures(vectors: &mut Vectors) {
    let erase = |ledger: Retaining| ledger.change(at(7), Change::Erase(REQUEST));
    let asked = Retaining::with_request(SECRET);
    let lawful = erase(asked.clone());
    let (accepted, files) = ("K --accept-removals 99", lawful.clone().export_erased());
    let witnessed = format!("{accepted} W --since {}", iso(3));
    let mut verdict = json!({
        "verified": null, "version": 3, "records": 2, "senders": { "ann": 1, "bob": 1 }, "expired_before": null,
        "expired_records": 0, "erased_records": 1, "removals": removal(REQUEST, "erasure", 6, "a password"),
    });
    vectors
        .bundle("v3-erased", files.clone())
        .case("lawful, and not accepted", "K", 3, "--accept-removals 5", verdict.clone())
        .open("accepted too little", "K --accept-removals 4", "--accept-removals 5")
        .open("accepted, but without a key", "--accept-removals 5", "who made this")
        .open(
            "nothing ties its versions to a kept checkpoint",
            &format!("{accepted} --checkpoint v3-erased/checkpoint"),
            "no proof between",
        )
        .misuse("no position", "K --accept-removals all", "--accept-removals");
    verdict["ends"] = lawful.ledger.cut(4).into();
    vectors.holds("accepted", "K --accept-removals 5", verdict.clone()).holds(
        "witnessed",
        &witnessed,
        verdict,
    );

    let uncovered = "no erasure request covers";
    let tick = asked.clone().change(at(6), Change::Tick);
    let twice = lawful.clone().edited(|lawful| lawful.versions.extend(tick.versions.last().cloned()));
    let held = erase(asked.clone().change(at(6), hold()).edited(|held| drop(held.versions.pop())));
    for (name, what, ledger, says) in [
        (
            "v3-no-request",
            "nothing covers the mark",
            asked.clone().edited(|it| it.versions.clear()),
            uncovered,
        ),
        (
            "v3-other-position",
            "the request names another event",
            erase(Retaining::with_request(SECRET + 1)),
            uncovered,
        ),
        (
            "v3-in-notice",
            "erased 1 ms early",
            asked.clone().change(at(7) - 1, Change::Erase(REQUEST)),
            "is not over",
        ),
        ("v3-twice", "a cosigned tick hides a forged erasure at its position", twice, "appears twice"),
        ("v3-held", "the stream is on hold", held, uncovered),
    ] {
        vectors.bundle(name, ledger.export_erased()).wrong(what, accepted, says);
    }
    let (hash, other) = (Hash::of(b"secret").to_string(), Hash::of(b"other").to_string());
    vectors
        .bundle("v3-other-hash", with_text(&files, "records.ndjson", |text| text.replace(&hash, &other)))
        .wrong("the mark is of another value", accepted, "records.ndjson");
    vectors
        .bundle("v2-marked", with_json(&files, "evidence.json", |manifest| manifest["version"] = 2.into()))
        .wrong("version 2 has no marks", accepted, "formatting");

    let late = erase(asked.clone().edited(|asked| asked.witnessed = |ms| Some(ms + 49 * HOUR)));
    vectors
        .bundle("v3-witnessed-late", late.export_erased())
        .open("the erasure may be backdated", &witnessed, "did not cosign retention record")
        .holds("if that is accepted", &format!("{witnessed} --within 3d"), json!({ "erased_records": 1 }));
    let retired = erase(asked.edited(|asked| asked.ledger.signer = member(2)));
    vectors.bundle("v3-retired", retired.edited(|it| it.ledger.signer = member(1)).export_erased()).open(
        "only a removed member signed the erasure",
        "--keys keys.json --accept-removals 99",
        "only retired keys",
    );
    let forged = lawful.edited(|lawful| {
        lawful.versions[1].1.checkpoint = lawful.ledger.checkpoint(None);
        lawful.versions[1].1.checkpoint.add(witness(1).cosign("another text\n", at(7) / 1_000));
    });
    vectors.bundle("v3-forged-cosignature", forged.export_erased()).wrong(
        "the witness signed something else",
        &witnessed,
        "does not match the signed text",
    );
}

/// A customer's bundle has the marks, and no retention records.
pub fn claimed_erasures(vectors: &mut Vectors) {
    let lawful = Retaining::with_request(SECRET).change(at(7), Change::Erase(REQUEST));
    let export = |ledger: Retaining| {
        with_json(&ledger.export_erased(), "evidence.json", |manifest| manifest["version"] = 4.into())
    };
    let files = export(lawful.clone().edited(|it| it.versions.clear()));
    let (said, accepted) = ("1 value is marked as erased without proof", "K --accept-removals 99");
    let after = |events| format!("K --after {}", lawful.ledger.cut(events));
    let verdict = json!({
        "verified": null, "version": 4, "records": 2, "erased_records": 1, "removals": [], "ends": lawful.ledger.cut(4),
    });
    vectors
        .bundle("v4-claimed", files.clone())
        .case("anybody can make a mark", "K", 3, said, verdict.clone())
        .open("accepted and witnessed", &format!("{accepted} W --since {}", iso(3)), said)
        .case("after the earlier range", &after(2), 3, "continues the earlier evidence", verdict)
        .wrong("after another range", &after(1), "does not continue")
        .open("another key", "K2", "the unknown key");
    vectors.bundle("v4-with-records", export(lawful)).open(
        "only version 3 proves an erasure",
        accepted,
        said,
    );
    let [hash, other] = ["secret", "other"].map(|value| Hash::of(value.as_bytes()).to_string());
    for (name, from, to) in [
        ("v4-other-hash", &*hash, &*other),
        ("v4-other-sender", "ann", "eve"),
        ("v4-other-value", "kept", "lost"),
    ] {
        let changed = with_text(&files, "records.ndjson", |text| text.replace(from, to));
        vectors.bundle(name, changed).wrong("a mark hides no change", "K", "records.ndjson");
    }
}

pub fn expiries(vectors: &mut Vectors) {
    let kept = Retaining::with_policy(at(2));
    let lawful = kept.clone().change(at(26), expire());
    let earlier = format!("K --since {}", iso(1));
    let accepted = format!("{earlier} --accept-removals 99");
    let verdict = json!({
        "verified": null, "version": 2, "records": 2, "expired_before": EXPIRED_BEFORE, "expired_records": 2,
        "erased_records": 0, "removals": removal(POLICY, "policy", 3, "a day is enough"),
    });
    let untouched = json!({ "expired_before": EXPIRED_BEFORE, "expired_records": 0, "removals": [] });
    vectors
        .bundle("v2-expired", lawful.clone().export())
        .holds("asked from behind them", "K --since 2", untouched)
        .case("asked from earlier", &earlier, 3, "--accept-removals 2", verdict.clone())
        .open("accepted too little", &format!("{earlier} --accept-removals 1"), "--accept-removals 2")
        .holds("accepted", &format!("{earlier} --accept-removals 2"), verdict.clone())
        .holds("witnessed", &format!("{accepted} W"), verdict)
        .open(
            "no chain leads over them",
            &format!("{accepted} --after {}", kept.ledger.cut(1)),
            "have expired",
        );

    let young = Retaining::with_policy(at(2) + 1).change(at(26), expire());
    let shorter = kept.clone().edited(|kept| kept.state.policies[1].policy.rules[0].keep_secs = Some(60));
    let hasty =
        kept.clone().change(at(6), policy(60, Vec::new())).edited(|it| drop(it.state.policies.remove(0)));
    let held = kept.clone().change(at(6), hold()).change(at(26), expire());
    for (name, what, ledger, says) in [
        (
            "v2-expired-no-policy",
            "the policy is not shown",
            lawful.edited(|it| drop(it.versions.remove(0))),
            "begins after",
        ),
        ("v2-expired-young", "an event is 1 ms younger than its horizon says", young, "begins after"),
        (
            "v2-expired-other-policy",
            "the state has a shorter age than the record",
            shorter.change(at(6), expire()),
            "begins after",
        ),
        (
            "v2-expired-in-notice",
            "the state drops the longer age at once",
            hasty.change(at(6), expire()),
            "begins after",
        ),
        ("v2-expired-held", "the stream is on hold", held, "do not let"),
    ] {
        vectors.bundle(name, ledger.export()).wrong(what, &accepted, says);
    }
    let future_ms = at(24 * 365 * 900);
    let ahead = kept.edited(|kept| kept.state.time_ms = future_ms).change(future_ms, expire());
    vectors.bundle("v2-expired-ahead", ahead.export()).open(
        "any event is due in the future",
        &accepted,
        "dated in the future",
    );
}
