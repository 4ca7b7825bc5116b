//! Each kind of excuse for missing events: the honest ones, and those that a forger would offer.

use scribe_ledger::{
    proof::key::Signer,
    retention::{Change, Done, Horizon, Horizons, OpenRequest, Rule, Version},
};
use serde_json::json;

use super::{
    HOUR, Vectors, at, iso,
    retaining::{
        DAY_SECS, EXPIRED_BEFORE, POLICY, REQUEST, Retaining, SECRET, expire, hold, policy, request,
    },
    with_json, with_text,
};
use crate::verify::mock_ledger::member;

const NO_HOLD_LEFT_OUT: &str = "that the retention records include every legal hold and later policy (verify the whole ledger to check this)";
const SAME_HISTORY: &str = "that the retention records belong to the same ledger history as the events";
const UNSIGNED: &str = "no trusted key has signed retention record";
const UNTIED: &str = "belongs to the same history as the events";
const FORKED: &str = "inconsistent with the digests' history";
const UNCOVERED: &str = "no erasure request covers";

/// The flags of an auditor who asks for the expired events, and accepts whatever has removed them.
fn accepted(flags: &str) -> String {
    format!("{flags} --since {} --accept-removals 99", iso(1))
}

fn kept() -> Retaining {
    Retaining::with_policy(at(2))
}

fn expired(ledger: Retaining) -> Retaining {
    ledger.change(at(26), expire())
}

fn erased(ledger: Retaining) -> Retaining {
    ledger.change(at(7), Change::Erase(REQUEST))
}

fn gap(state: &str) -> String {
    format!("events before position {EXPIRED_BEFORE} ({}), which {state} expired", iso(2))
}

pub fn honest(vectors: &mut Vectors) {
    let rules = json!([{ "streams": "aud*", "keep_secs": DAY_SECS }]);
    let verdict = json!({
        "expired_records": 2, "exceptions": [gap("have")], "unchecked": [NO_HOLD_LEFT_OUT],
        "policies": [{ "seq": POLICY, "rules": rules, "holds": [], "notice_secs": 3_600 }],
    });
    let unasked =
        json!({ "expired_records": 0, "exceptions": [gap("have")], "policies": [], "unchecked": [] });
    let cut = |count| kept().ledger.cut(count);
    vectors
        .bundle("v2-tied", expired(kept()).tied().export())
        .holds("accepted", &accepted("K"), verdict.clone())
        .open("not accepted", &format!("K --since {}", iso(1)), "keeps aud* for 1 day, with no legal hold")
        .holds("without --since", "K", unasked.clone())
        .holds("after the last expired event", &format!("K --after {}", cut(2)), unasked)
        .open("after an earlier one", &format!("K --after {}", cut(1)), "have expired")
        .holds(
            "the stretch begins at the horizon",
            &accepted("K W --within 29h"),
            json!({ "stretch_secs": 28 * 3_600 + 2 }),
        )
        .open("and no later", &accepted("K W --within 28h"), "were rewritten");
    vectors
        .of("v2-expired")
        .holds("without history", &accepted("K"), json!({ "unchecked": [SAME_HISTORY, NO_HOLD_LEFT_OUT] }))
        .holds("a witness stands in for it", &accepted("K W"), verdict.clone());

    let after_digest = kept().edited(|it| it.ledger.round(at(24), Some(at(24))));
    vectors.bundle("v2-tied-later", expired(after_digest).tied().export()).holds(
        "the expiry is newer than the digest",
        &accepted("K"),
        verdict,
    );
    let restored = expired(kept()).edited(|it| it.ledger.restore(at(27)));
    let new = format!("--key {}", restored.ledger.signer.verifier_key());
    vectors
        .bundle("v2-tied-restored", restored.tied().export())
        .holds("the restore kept the expiry", &accepted(&format!("K {new}")), json!({ "restored": iso(27) }))
        .open("without the earlier epoch's key", &accepted(&new), UNSIGNED);
    vectors.bundle("v3-tied", erased(Retaining::with_request(SECRET)).tied().export_erased()).holds(
        "accepted",
        "K --since 2 --accept-removals 5",
        json!({ "exceptions": ["the value of 1 erased event"], "policies": [], "unchecked": [NO_HOLD_LEFT_OUT] }),
    );

    let mut whole = kept();
    for (hours, change) in [
        (6, request(SECRET)),
        (6, request(SECRET + 1)),
        (7, Change::Cancel(REQUEST + 1)),
        (7, Change::Erase(REQUEST)),
        (26, Change::Tick),
        (26, expire()),
        (27, Change::Done(Done { removal: REQUEST + 3, epoch: 1 })),
        (28, hold()),
    ] {
        whole.write(at(hours), change);
    }
    whole.ledger.round(at(30), None);
    // A jump of the clock pauses removals, which the state of the second tick shows.
    (0..2).for_each(|_| whole.write(at(80), Change::Tick));
    vectors.bundle("v3-every-change", whole.tied().export_erased()).holds(
        "each state is the one after the version before it",
        &accepted("K"),
        json!({ "expired_records": 2, "erased_records": 1 }),
    );
}

pub fn unsigned_or_misdated(vectors: &mut Vectors) {
    let by_stranger = |ledger: Retaining, change: fn(Retaining) -> Retaining| {
        change(ledger.edited(|it| it.ledger.signer = member(3)))
            .edited(|it| it.ledger.signer = member(1))
            .tied()
    };
    vectors
        .bundle("v2-unsigned", by_stranger(kept(), expired).export())
        .open("a stranger signed the expiry", &accepted("K"), UNSIGNED)
        .holds("nobody asks for those events", "K", json!({ "exceptions": [gap("are said to have")] }));
    vectors
        .bundle("v3-unsigned", by_stranger(Retaining::with_request(SECRET), erased).export_erased())
        .open("a stranger signed the erasure", "K --accept-removals 99", UNSIGNED)
        .open("the key is named", "K", &super::unknown_key(3))
        .holds(
            "with that key",
            &format!("K --key {} --accept-removals 99", member(3).verifier_key()),
            json!({}),
        );
    let hasty = expired(kept().edited(|it| it.witnessed = |ms| Some(ms - HOUR)));
    vectors.bundle("v2-ahead-of-witness", hasty.tied().export()).open(
        "the expiry is dated after its cosignature",
        &accepted("K W"),
        "dated in the future",
    );
    vectors.bundle("v2-ahead-of-digest", kept().change(at(31), expire()).tied().export()).open(
        "the clock was turned back after the expiry",
        &accepted("K"),
        "out of order with the digests",
    );
}

pub fn of_another_history(vectors: &mut Vectors) {
    // A history without the expiry, whose export has the versions of one with it.
    let borrowing = |other: Retaining, go_on: fn(&mut Retaining)| {
        kept().edited(go_on).edited(|it| it.versions = expired(other).versions)
    };
    let restored = borrowing(kept(), |it| it.ledger.restore(at(27)));
    let both = format!("K --key {}", restored.ledger.signer.verifier_key());
    vectors
        .bundle("v2-undone", restored.clone().export())
        .open("a restore has undone the expiry", &accepted(&both), UNTIED)
        .open("a witness saw both epochs", &accepted(&format!("{both} W")), UNTIED);
    vectors.bundle("v2-undone-tied", restored.clone().tied().export()).wrong(
        "with history",
        &accepted(&both),
        FORKED,
    );
    vectors
        .bundle("v2-undone-same-origin", restored.edited(|it| it.ledger.signer = member(2)).export())
        .open(
            "the restore changed only the keys",
            &accepted(&format!("K --key {}", member(2).verifier_key())),
            UNTIED,
        );

    let write_twice: fn(&mut Retaining) = |it| (0..2).for_each(|_| it.ledger.put(at(26), b"other", b""));
    let forked = borrowing(kept().edited(|it| it.witnessed = |_| None), write_twice);
    vectors
        .bundle("v2-forked", forked.clone().export())
        .holds(
            "the operator signed both",
            &accepted("K"),
            json!({ "unchecked": [SAME_HISTORY, NO_HOLD_LEFT_OUT] }),
        )
        .open("a witness cosigns only one", &accepted("K W"), "did not cosign retention record");
    let tied = forked.tied().export();
    vectors
        .bundle("v2-forked-untied", with_json(&tied, "proof.json", |proof| proof["history"] = json!([])))
        .open("history lacks the proof", &accepted("K"), UNTIED);
    vectors.bundle("v2-forked-tied", tied).wrong("with history", &accepted("K"), FORKED).wrong(
        "whatever is asked for",
        "K",
        FORKED,
    );

    let signer = Signer::from_seed("scribe/00000000000000000000000000000000/1", &[7; 32]).unwrap();
    let both = format!("K --key {}", signer.verifier_key());
    vectors
        .bundle(
            "v2-other-ledger",
            borrowing(kept().edited(|it| it.ledger.signer = signer), write_twice).export(),
        )
        .open("its key is unknown", &accepted("K"), UNSIGNED)
        .open("its key is trusted, too", &accepted(&both), UNTIED);
}

pub fn for_something_else(vectors: &mut Vectors) {
    let mut wider = policy(DAY_SECS, Vec::new());
    if let Change::Policy(policy) = &mut wider {
        policy.rules.push(Rule { streams: "other".to_owned(), keep_secs: Some(1) });
    }
    let horizons =
        Horizons([("other".to_owned(), Horizon { before: EXPIRED_BEFORE, time_ms: at(2) })].into());
    vectors
        .bundle(
            "v2-other-stream",
            kept().change(at(6), wider).change(at(26), Change::Expire(horizons)).tied().export(),
        )
        .wrong("another stream has expired", &accepted("K"), "begins after")
        .holds("without --since", "K", json!({ "exceptions": ["the stream's 2 events before position 2"] }));

    let unruled = kept().edited(|it| it.versions.clear());
    let mut early = expired(unruled.clone().edited(|it| it.state.policies[1].seq = Some(7)));
    early.write(at(26), policy(DAY_SECS, Vec::new()));
    vectors.bundle("v2-policy-follows", early.tied().export()).wrong(
        "the expiry precedes its policy",
        &accepted("K"),
        "begins after",
    );
    let early = unruled.edited(|it| {
        it.state.time_ms = at(7);
        it.state.requests.insert(REQUEST + 1, OpenRequest { time_ms: at(6), notice_secs: 3_600 });
        it.write(at(7), Change::Erase(REQUEST + 1));
        it.write(at(7), request(SECRET));
    });
    let marked = |text: &str| text.replace(r#""request":5"#, r#""request":6"#);
    vectors
        .bundle("v3-request-follows", with_text(&early.tied().export_erased(), "records.ndjson", marked))
        .wrong("the erasure precedes its request", "K --accept-removals 99", UNCOVERED);

    let unheld =
        expired(kept().change(at(6), hold()).edited(|it| it.state.policies = kept().state.policies)).tied();
    let trusted = "the senders, the source of your keys, and the operator. The operator is trusted \
             not to have changed or dropped records before you got \
                   this evidence, and to have left no hold or later policy out of the retention records";
    vectors
        .bundle("v2-hold-left-out", unheld.clone().edited(|it| drop(it.versions.remove(1))).export())
        .holds(
            "only the whole ledger shows it",
            &accepted("K"),
            json!({ "unchecked": [NO_HOLD_LEFT_OUT], "trusted": trusted }),
        );
    vectors.bundle("v2-hold-given", unheld.export()).wrong(
        "the expiry leaves out a hold that is given",
        &accepted("K"),
        "does not continue",
    );
    let unheld = Retaining::with_request(SECRET)
        .change(at(6), hold())
        .edited(|it| it.state.policies.last_mut().unwrap().policy.holds.clear());
    vectors.bundle("v3-hold-given", erased(unheld).tied().export_erased()).wrong(
        "the erasure misquotes a hold that is given",
        "K --accept-removals 99",
        UNCOVERED,
    );
}

pub fn only_claimed(vectors: &mut Vectors) {
    let files = kept().edited(|it| it.versions.clear()).tied().export();
    let claiming = |claim| with_json(&files, "proof.json", |proof| proof["expired"] = claim);
    let verdict =
        json!({ "expired_before": null, "expired_records": 0, "exceptions": [gap("are said to have")] });
    vectors
        .bundle("v2-claimed", claiming(json!({ "before": EXPIRED_BEFORE, "time_ms": at(2) })))
        .open("asked from earlier", &accepted("K"), "only the server's claim")
        .open("no witness is blamed", &accepted("K W --within 1h"), "only the server's claim")
        .holds("asked from behind them", &format!("K W --since {}", iso(3)), verdict.clone())
        .holds("without --since", "K", verdict);
    vectors
        .bundle("v2-claimed-less", claiming(json!({ "before": EXPIRED_BEFORE - 1, "time_ms": at(2) })))
        .wrong("the claim leaves an event out", &accepted("K"), "begins after");
    vectors.bundle("v2-claimed-array", claiming(json!([EXPIRED_BEFORE, at(2)]))).wrong(
        "the claim is no object",
        "K",
        "proof.json",
    );
}

pub fn malformed(vectors: &mut Vectors) {
    let ticked = kept().change(at(26), Change::Tick);
    let value =
        String::from_utf8(Version { before: ticked.state.clone(), change: expire() }.encode()).unwrap();
    let horizon = format!(r#"{{"before":{EXPIRED_BEFORE},"time_ms":{}}}"#, at(2));
    let (array, twice) = (format!("[{EXPIRED_BEFORE},{}]", at(2)), format!(r#"{horizon},"aud*":{horizon}"#));
    for (name, what, honest, forged, says) in [
        (
            "v2-spelled-array",
            "an array for an object",
            horizon.as_str(),
            array.as_str(),
            "canonical encoding",
        ),
        ("v2-spelled-twice", "a repeated pattern", &horizon, &twice, "canonical encoding"),
        ("v2-spelled-absent", "a null field is left out", r#","done":null"#, "", "canonical encoding"),
        (
            "v2-spelled-unknown",
            "an unknown field",
            r#""done":null"#,
            r#""done":null,"x":1"#,
            "cannot be read",
        ),
        (
            "v2-spelled-pattern",
            "no pattern",
            r#""expired_by":{}"#,
            r#""expired_by":{"a*b":1}"#,
            "a pattern must be",
        ),
    ] {
        let ledger = ticked.clone().edited(|it| {
            it.versions.pop();
            it.write_value(at(26), value.replace(honest, forged));
        });
        vectors.bundle(name, ledger.tied().export()).wrong(what, &accepted("K"), says);
    }
}
