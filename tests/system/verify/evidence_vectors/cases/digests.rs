//! The cases of digests: what they prove, and what version 1 cannot.

use serde_json::{Value as Json, json};

use super::{
    BORDER, END, SECOND, Vectors, at, honest, iso, live, with_file, with_json, with_lines, with_text,
};
use crate::verify::mock_ledger::{Bound, Event, Files, Ledger, pretty};

pub fn honest_bundles(vectors: &mut Vectors) {
    let ledger = honest(6);
    let (border, zeros) = (ledger.cut(5), ledger.cut(0));
    let senders = json!({ "": 1, "alice#Xq3kP0aZ": 2, "bob": 1, "jwt:\x1b[2J\u{202e}é\"\n": 1 });
    vectors.of("v2-first").holds(
        "its ends",
        "K",
        json!({ "begins": zeros, "ends": border, "start": 0, "end": 12 }),
    );
    vectors
        .of("v2-second")
        .holds(
            "continues the first",
            &format!("K --after {border}"),
            json!({ "ends": ledger.cut(10), "senders": senders }),
        )
        .wrong("continues another", &format!("K --after {}", ledger.cut(4)), "does not continue")
        .holds("just within", "K W --within 86402", json!({ "start": 11, "end": 23 }))
        .open("not within", "K W --within 1d", "--within allows")
        .misuse("--within needs a witness", "K --within 1d", "--witness");
    vectors.bundle("v2-positions", ledger.by_digests(Bound::Seq(6), Bound::Seq(12), &[5])).holds(
        "from a piece's start, far below the digest",
        "K --since 6 --until 12",
        json!({ "records": 2, "ends": border }),
    );
    vectors.bundle("v2-none", ledger.by_digests(Bound::Time(at(57)), Bound::Time(at(58)), &[2])).holds(
        "no events",
        "K W",
        json!({ "records": 0, "begins": border, "ends": border, "senders": {} }),
    );
    let mut unknown = Ledger::new();
    unknown.round(at(24), Some(at(24)));
    vectors
        .bundle("v2-unknown-stream", unknown.by_digests(Bound::Open, Bound::Open, &[0]))
        .holds(
            "a digest without a link",
            &format!("K W --since {}", iso(24)),
            json!({ "records": 0, "ends": zeros, "stretch_secs": 0 }),
        )
        .open("witnessed since no time", "K W", "--since as a time");
    vectors.bundle("v2-not-closed", ledger.by_digests(BORDER, END, &[3])).open(
        "the last digest is before the end",
        "K",
        "complete until",
    );
    let warned = ledger.by_digests(Bound::Seq(6), Bound::Seq(12), &[2]);
    vectors
        .bundle(
            "v2-clock-warning",
            with_file(&warned, "clock-warning.txt", b"ledger time is 2 h behind\n".into()),
        )
        .holds("positions need no clock", "K", json!({ "records": 2 }))
        .open("the age of cosignatures does", "K W", "its export noted")
        .open("and so does a time", &format!("K --until {}", iso(60)), "its export noted");
    let stopped = live(honest(2), 2..5, |day| day == 4);
    vectors
        .bundle("v2-stopped-witness", stopped.by_digests(BORDER, END, &SECOND))
        .open("for two rounds", "K W", "--within allows")
        .holds("if that is accepted", "K W --within 3d", json!({ "stretch_secs": 60 * 3_600 + 2 }));

    let mut upgraded = Ledger::new();
    upgraded.append(at(1), "", "before the upgrade");
    upgraded.seal();
    upgraded.start = 1;
    let upgraded = live(upgraded, 0..1, |_| true);
    vectors
        .bundle("v2-from-start", upgraded.by_digests(Bound::Time(at(1) + 1), Bound::Open, &[0]))
        .holds(
            "of an upgraded ledger",
            "K --since 1",
            json!({ "records": 2, "start": 1, "ledger_start": null }),
        )
        .open("asked from before it", "K --since 0", "from position 1");
    for (name, since) in [("v2-before-start", Bound::Time(at(1))), ("v2-open-start", Bound::Open)] {
        let files = upgraded.by_digests(since, Bound::Open, &[0]);
        vectors.bundle(name, files).open("links leave out earlier events", "K", "from position 1");
    }

    // The example of docs/evidence-format.md.
    let mut paged = Ledger::new();
    for n in 0..300 {
        if n == 290 {
            paged.seal();
        }
        paged.append(1_000 + n, if n < 100 { "alice" } else { "" }, &n.to_string());
    }
    paged.round(2_000, None);
    let ends = "4c1d705691e639abf351869799d4d27ee6d64a000ca581dae7b9ac2c5b8682e4";
    vectors.bundle("v2-pages", paged.by_digests(Bound::Seq(256), Bound::Open, &[0])).holds(
        "from a page's start",
        "K",
        json!({ "records": 44, "begins": paged.cut(256), "ends": ends }),
    );
}

/// By somebody without the ledger's key.
pub fn changed_on_the_way(vectors: &mut Vectors) {
    let ledger = honest(6);
    let second = ledger.by_digests(BORDER, END, &SECOND);
    let lines =
        |from: &str, to: &str| with_text(&second, "records.ndjson", |text| text.replacen(from, to, 1));
    let proof = |change: fn(&mut Json)| with_json(&second, "proof.json", change);
    let claim = |files: Files| with_file(&files, "evidence.json", second["evidence.json"].clone());
    let later = ledger.by_digests(Bound::Time(at(70)), END, &SECOND);
    let sooner = ledger.by_digests(BORDER, Bound::Time(at(110)), &SECOND);
    let stranger = with_text(&second, "evidence.json", |text| text.replace("audit", "other"));
    for (name, files, says) in [
        ("another-sender", lines("\"bob\"", "\"eve\""), "another sender"),
        ("another-value", lines("pay 4", "pay 9"), "changed"),
        ("another-escape", lines("pay", r"\u0070ay"), "formatting"),
        ("empty-sender", lines("\"sender\":null", "\"sender\":\"\""), "formatting"),
        ("cut-off", with_lines(&second, &[0, 1, 2, 3]), "are missing"),
        ("first-as-neighbour", claim(later), "begins too early"),
        ("last-as-neighbour", claim(sooner), "are missing"),
        ("another-stream", stranger, "not for stream other"),
        (
            "no-neighbour",
            proof(|proof| (proof["first"], proof["before"]) = (json!(5), json!([]))),
            "is missing",
        ),
        ("neighbours-sender", proof(|proof| proof["before"][0][1] = json!("eve")), "another sender"),
        (
            "root-and-pages",
            proof(|proof| proof["pieces"][0]["root"] = json!("A".repeat(43) + "=")),
            "either its root",
        ),
        (
            "half-a-page",
            proof(|proof| (proof["first"], proof["before"]) = (json!(4), json!([proof["before"][1]]))),
            "begin a page",
        ),
        ("another-piece", proof(|proof| proof["pieces"][0]["last_ms"] = json!(1)), "do not lead"),
        ("no-digest", proof(|proof| proof["digests"] = json!([])), "no digest"),
        ("digests-swapped", proof(|proof| proof["digests"].as_array_mut().unwrap().swap(0, 1)), "is older"),
        (
            "another-digest",
            proof(|proof| proof["digests"][0]["value"] = proof["digests"][1]["value"].clone()),
            "another record",
        ),
        (
            "another-checkpoint",
            with_file(&second, "checkpoint", ledger.checkpoint(None).to_string().into()),
            "last receipt",
        ),
    ] {
        vectors.bundle(&format!("v2-{name}"), files).wrong("changed on the way", "K", says);
    }
    let later_version =
        Files::from([("evidence.json".into(), pretty(&json!({ "version": 5, "new": true })))]);
    vectors.bundle("v5", later_version).open("a later version", "K", "newer scribe");
}

/// Ten days later, the operator edits the events and appends backdated digests, which the witness cosigns.
pub fn changed_by_the_operator(vectors: &mut Vectors) {
    let rewritten = |edit: fn(&mut Vec<Event>)| {
        let mut ledger = honest(5);
        edit(&mut ledger.events);
        for index in SECOND {
            let digest = ledger.digests[index].digest.clone();
            ledger.write_digest(digest.size, digest.time_ms, Some(at(360)));
        }
        ledger
    };
    let without = rewritten(|events| drop(events.remove(6)));
    let backdated = without.by_digests(BORDER, END, &[5, 6, 7]);
    vectors
        .bundle(
            "v2-backdated",
            with_file(&backdated, "consistency.json", without.consistency(&[honest(4).size()])),
        )
        .holds("nothing shows it without a witness", "K", json!({ "records": 4 }))
        .holds("a kept checkpoint fixes none of it", "K --checkpoint kept-day-4", json!({ "fixed": 0 }))
        .open("the cosignatures are late", "K W", "--within allows");
    vectors.bundle("v2-backdated-last", without.by_digests(BORDER, END, &[2, 3, 7])).wrong(
        "a true digest has the event",
        "K",
        "differ from the digest",
    );
    let mut prefixed = without.clone();
    prefixed.events.truncate(5);
    prefixed.write_digest(23, at(120), Some(at(360)));
    prefixed.write_digest(23, at(360), Some(at(360)));
    vectors.bundle("v2-backdated-positions", prefixed.by_digests(Bound::Seq(11), Bound::Open, &[9])).open(
        "the auditor's --since starts the stretch",
        &format!("K W --since {}", iso(60)),
        "--within allows",
    );
    let added = rewritten(|events| {
        events.insert(8, Event { seq: 18, value: "invented".into(), ..events[7].clone() })
    });
    vectors.bundle("v2-added-later", added.by_digests(BORDER, END, &[2, 3, 7])).wrong(
        "an event is dated before a true digest",
        "K",
        "was added after",
    );
    vectors
        .bundle(
            "v2-changed-past",
            rewritten(|events| events[1].sender = "eve".into()).by_digests(BORDER, END, &[7]),
        )
        .wrong(
            "an event of the first range",
            &format!("K --after {}", honest(5).cut(5)),
            "does not continue",
        );

    for (name, edit) in [
        ("v2-foreign-neighbour", (|events| events[4].stream = "other") as fn(&mut Vec<Event>)),
        ("v2-foreign-line", |events| events[6].stream = "other"),
    ] {
        let files = rewritten(edit).by_digests(BORDER, END, &[7]);
        vectors.bundle(name, files).wrong(
            "the digest has another stream's event",
            "K",
            "not an event of stream audit",
        );
    }

    let mut copied = honest(5);
    copied.events.clear();
    copied.append(at(50), "", "before the range");
    copied.append(at(64), "", "pay 2");
    copied.put(at(120), b"other", b"after the range");
    let positions = copied.size() - 2..copied.size() - 1;
    let files = copied.by_leaves(Bound::Seq(positions.start), Bound::Seq(positions.end), Some(at(360)));
    vectors.bundle("v1-backdated", files).holds(
        "version 1 can only name the witness's time",
        &format!("K W --since {}", iso(60)),
        json!({ "records": 1, "witnessed": iso(360), "stretch_secs": 300 * 3_600 }),
    );
}
