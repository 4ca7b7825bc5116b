//! The bundles and their expected verdicts. Six days of March 2025 have two events each, and a digest at each midnight.

use scribe_ledger::wire::time::Iso;
use serde_json::{Value as Json, json};

use crate::mock_ledger::{Bound, Event, Files, Ledger, member, pretty, witness};

const HOUR: u64 = 3_600_000;

/// The time so many hours after the start of March 2025.
const fn at(hours: u64) -> u64 {
    1_740_787_200_000 + hours * HOUR
}

/// The first range ends and the second begins within a piece. The second has events 5 to 9.
const BORDER: Bound = Bound::Time(at(60));
const END: Bound = Bound::Time(at(120));
const SECOND: [usize; 3] = [2, 3, 4];

fn iso(hours: u64) -> String {
    Iso(at(hours)).to_string()
}

/// Goes on for these days. The witness cosigns 2 s after each round, unless it is down.
fn live(mut ledger: Ledger, days: std::ops::Range<u64>, is_witnessed: impl Fn(u64) -> bool) -> Ledger {
    for day in days {
        let sender = ["", "bob", "bob", "jwt:\x1b[2J\u{202e}é\"\n", "", "bob"][day as usize];
        ledger.append(
            at(24 * day + 8),
            "alice#Xq3kP0aZ",
            &format!("{{\"day\":{day},\"note\":\"é/\\\t\x1f\"}}"),
        );
        ledger.put(at(24 * day + 9), b"other", b"secret");
        if day % 2 == 1 {
            ledger.seal();
        }
        ledger.append(at(24 * day + 16), sender, &format!("pay {day}"));
        let midnight = at(24 * day + 24);
        ledger.round(midnight, is_witnessed(day).then_some(midnight + 2_000));
    }
    ledger
}

fn honest(days: u64) -> Ledger {
    live(Ledger::new(), 0..days, |_| true)
}

fn with_text(files: &Files, name: &str, change: impl FnOnce(&str) -> String) -> Files {
    let changed = change(str::from_utf8(&files[name]).unwrap()).into_bytes();
    assert_ne!(changed, files[name]);
    with_file(files, name, changed)
}

fn with_file(files: &Files, name: &str, bytes: Vec<u8>) -> Files {
    files.clone().into_iter().chain([(name.to_owned(), bytes)]).collect()
}

fn with_json(files: &Files, name: &str, change: impl FnOnce(&mut Json)) -> Files {
    let mut document = serde_json::from_slice(&files[name]).unwrap();
    change(&mut document);
    with_file(files, name, document.to_string().into())
}

fn with_lines(files: &Files, order: &[usize]) -> Files {
    with_text(files, "records.ndjson", |text| {
        order.iter().map(|at| text.split_inclusive('\n').nth(*at).unwrap()).collect()
    })
}

#[derive(Default)]
struct Vectors {
    files: Files,
    cases: Vec<Json>,
    /// The bundle that the next cases are of.
    bundle: String,
}

impl Vectors {
    fn bundle(&mut self, name: &str, files: Files) -> &mut Self {
        self.files.extend(files.into_iter().map(|(file, bytes)| (format!("{name}/{file}"), bytes)));
        self.of(name)
    }

    fn of(&mut self, name: &str) -> &mut Self {
        name.clone_into(&mut self.bundle);
        self
    }

    /// In `flags`, `K` stands for the ledger's key, and `W` and `W2` for witnesses.
    fn case(&mut self, name: &str, flags: &str, exit: u8, says: &str, verdict: Json) -> &mut Self {
        let flags = flags.split_whitespace().flat_map(|flag| match flag {
            "K" => vec!["--key".to_owned(), member(1).verifier_key().to_string()],
            "W" => vec!["--witness".to_owned(), witness(1).key().to_string()],
            "W2" => vec!["--witness".to_owned(), witness(2).key().to_string()],
            _ => vec![flag.to_owned()],
        });
        let args: Vec<_> = [self.bundle.clone()].into_iter().chain(flags).collect();
        let name = format!("{}: {name}", self.bundle);
        self.cases
            .push(json!({ "name": name, "args": args, "exit": exit, "says": says, "verdict": verdict }));
        self
    }

    fn holds(&mut self, name: &str, flags: &str, mut verdict: Json) -> &mut Self {
        verdict["verified"] = true.into();
        self.case(name, flags, 0, "", verdict)
    }

    fn wrong(&mut self, name: &str, flags: &str, says: &str) -> &mut Self {
        self.case(name, flags, 1, says, json!({ "verified": false }))
    }

    fn misuse(&mut self, name: &str, flags: &str, says: &str) -> &mut Self {
        self.case(name, flags, 2, says, json!({}))
    }

    fn open(&mut self, name: &str, flags: &str, says: &str) -> &mut Self {
        self.case(name, flags, 3, says, json!({ "verified": null }))
    }
}

/// All files of `clients/vectors/evidence`.
pub fn generate() -> Files {
    let mut vectors = Vectors::default();
    let [current, removed] = [1, 2].map(|number| member(number).verifier_key().to_string());
    vectors.files.extend([
        (".gitattributes".into(), b"* -text\n".into()),
        ("keys.json".into(), pretty(&json!({ "keys": [current, removed], "retired": [removed] }))),
        ("kept-day-4".into(), honest(4).checkpoint(None).to_string().into()),
        ("empty".into(), Vec::new()),
        ("bundle.zip".into(), [&b"PK\x05\x06"[..], &[0; 18]].concat()),
    ]);
    vectors.of("no-such-directory").misuse("a mistyped path", "K --stream audit", "does not exist");
    vectors.of("bundle.zip").misuse("a zip file", "K", "unpack it");
    vectors.of(".").misuse("a directory without evidence", "K --stream audit", "is not evidence");
    for version in [1, 2] {
        in_both_versions(&mut vectors, version);
    }
    with_digests(&mut vectors);
    changed_on_the_way(&mut vectors);
    changed_by_the_operator(&mut vectors);
    vectors.files.insert("index.json".into(), pretty(&json!({ "cases": vectors.cases })));
    vectors.files
}

fn in_both_versions(vectors: &mut Vectors, version: u32) {
    let name = |what: &str| format!("v{version}-{what}");
    let export = |ledger: &Ledger, since, until, digests: &[usize], witnessed_ms| match version {
        1 => ledger.by_leaves(since, until, witnessed_ms),
        _ => ledger.by_digests(since, until, digests),
    };
    let second_of = |ledger: &Ledger| export(ledger, BORDER, END, &SECOND, Some(at(120) + 2_000));
    let tied = |ledger: &Ledger| {
        with_file(&second_of(ledger), "consistency.json", ledger.consistency(honest(4).size()))
    };
    let (ledger, second) = (honest(5), second_of(&honest(5)));
    let range = format!("--stream audit --since {} --until {}", iso(60), iso(120));
    let stretch_secs = if version == 1 { 60 * 3_600 + 2 } else { 24 * 3_600 + 2 };
    let nothing = json!({
        "version": version, "records": 5, "restored": null, "retired": null, "witnessed": null, "stretch_secs": null,
        "fixed": null, "complete_before": iso(120), "ledger_start": (version == 2).then(|| iso(8)),
    });
    let witnessed = json!({ "witnessed": "2025-03-06T00:00:02.000Z", "stretch_secs": stretch_secs });
    vectors
        .bundle(&name("second"), tied(&ledger))
        .holds("as asked for", &format!("K {range}"), nothing)
        .holds("witnessed", "K W", witnessed.clone())
        .holds("one of two witnesses is enough", "K W W2 --quorum 1", witnessed)
        .holds("against a kept checkpoint", "K --checkpoint kept-day-4", json!({ "fixed": 3 }))
        .holds("with a file of keys", "--keys keys.json", json!({ "retired": [] }))
        .open("without a key", "", "who made this")
        .open("a witness is down", "K W W2", "1 of 2 witnesses")
        .wrong("another key", &format!("--key {}", member(2).verifier_key()), "no known key")
        .wrong("another stream", "K --stream other", "not of stream other")
        .wrong("asked from earlier", &format!("K --since {}", iso(56)), "begins after")
        .wrong("wrong outranks cannot tell", "W2 --stream other", "not of stream other")
        .misuse("an empty file of keys", "--keys empty", "/api/v1/keys")
        .misuse("an empty kept checkpoint", "K --checkpoint empty", "not a saved checkpoint");
    if version == 1 {
        vectors.misuse("--after needs digests", &format!("K --after {}", ledger.cut(5)), "version 2");
    }
    vectors
        .bundle(&name("first"), export(&ledger, Bound::Time(at(0)), BORDER, &[0, 1, 2], None))
        .holds("the ledger began within the range", "K", json!({ "records": 5, "ledger_start": iso(8) }))
        .wrong("asked until later", &format!("K --until {}", iso(100)), "ends before")
        .open("no proof for a kept checkpoint", "K --checkpoint kept-day-4", "no proof between");

    vectors
        .bundle(&name("open-end"), export(&ledger, BORDER, Bound::Open, &[4], None))
        .holds("up to where it was exported", "K", json!({ "records": 5, "complete_before": iso(120) }))
        .open("asked beyond that", &format!("K --until {}", iso(121)), "complete until");

    let mut fork = honest(3);
    fork.append(at(73), "bob", "only in this history");
    vectors
        .bundle(&name("fork"), tied(&live(fork, 3..5, |_| true)))
        .holds("by itself", "K", json!({ "records": 6 }))
        .wrong("against a kept checkpoint", "K --checkpoint kept-day-4", "not of the history");

    let mut restored = honest(3);
    restored.restore(at(73));
    let (old, new) = (member(1).verifier_key().to_string(), restored.signer.verifier_key().to_string());
    vectors
        .files
        .insert("keys-restored.json".into(), pretty(&json!({ "keys": [old, new], "retired": [old] })));
    let restored = live(restored, 3..5, |_| true);
    vectors
        .bundle(&name("restored"), second_of(&restored))
        .holds(
            "the restore is named",
            "--keys keys-restored.json",
            json!({ "restored": iso(73), "retired": [] }),
        )
        .holds("without the earlier epoch's key", &format!("--key {new}"), json!({ "restored": iso(73) }));
    vectors
        .bundle(&name("restored-later"), export(&restored, BORDER, Bound::Time(at(72) + 1), &[3], None))
        .holds("the restore follows the range", "--keys keys-restored.json", json!({ "restored": iso(73) }));
    vectors.bundle(&name("restored-earlier"), export(&restored, Bound::Time(at(74)), END, &[4], None)).holds(
        "the restore precedes the range",
        "--keys keys-restored.json",
        json!({ "restored": null }),
    );

    let mut removed = Ledger::new();
    removed.signer = member(2);
    vectors
        .bundle(&name("retired"), second_of(&live(removed, 0..5, |_| true)))
        .open("only a removed member signed", "--keys keys.json", "only retired keys")
        .holds(
            "and a witness",
            "--keys keys.json W",
            json!({ "retired": [member(2).verifier_key().to_string()] }),
        );

    for (what, ms, says) in
        [("future", at(24 * 365 * 900), "this machine's clock"), ("ahead", at(121), "its cosignature")]
    {
        let mut ahead = honest(4);
        ahead.round(ms, Some(at(97)));
        let files = export(&ahead, BORDER, END, &SECOND, Some(at(97)));
        vectors.bundle(&name(what), files).open("ledger time is ahead", "K W", says);
    }

    let crlf = with_text(&second, "records.ndjson", |text| text.replace('\n', "\r\n"));
    let crlf = with_text(&crlf, "checkpoint", |text| text.replace('\n', "\r\n"));
    vectors.bundle(&name("crlf"), crlf).open("line endings were converted", "K", "CRLF");
    let mut forged = ledger.clone();
    let note = &mut forged.digests[4].receipt.checkpoint;
    note.add(witness(1).cosign("another text\n", at(120) / 1_000));
    let note = note.to_string().into();
    vectors.bundle(&name("forged-cosignature"), with_file(&second_of(&forged), "checkpoint", note)).wrong(
        "the witness signed something else",
        "K W",
        "not over this text",
    );
    for (what, order) in
        [("omitted", &[0, 1, 3, 4][..]), ("added", &[0, 1, 1, 2, 3, 4]), ("moved", &[0, 2, 1, 3, 4])]
    {
        vectors.bundle(&name(what), with_lines(&second, order)).wrong("a line", "K", "records.ndjson");
    }
}

fn with_digests(vectors: &mut Vectors) {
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
    vectors.bundle("v2-unknown-stream", unknown.by_digests(Bound::Open, Bound::Open, &[0])).holds(
        "a digest without a link",
        "K W",
        json!({ "records": 0, "ends": zeros, "stretch_secs": 0 }),
    );
    vectors.bundle("v2-not-closed", ledger.by_digests(BORDER, END, &[3])).open(
        "the last digest is before the end",
        "K",
        "complete until",
    );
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
fn changed_on_the_way(vectors: &mut Vectors) {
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
        ("another-stream", stranger, "not of stream other"),
        (
            "no-neighbour",
            proof(|proof| (proof["first"], proof["before"]) = (json!(5), json!([]))),
            "is missing",
        ),
        ("neighbours-sender", proof(|proof| proof["before"][0][1] = json!("eve")), "another sender"),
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
        Files::from([("evidence.json".into(), pretty(&json!({ "version": 3, "new": true })))]);
    vectors.bundle("v3", later_version).open("a later version", "K", "newer scribe");
}

/// Ten days later, the operator edits the events and appends backdated digests, which the witness cosigns.
fn changed_by_the_operator(vectors: &mut Vectors) {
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
            with_file(&backdated, "consistency.json", without.consistency(honest(4).size())),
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
