//! The bundles and their expected verdicts. Six days of March 2025 have two events each, and a digest at each midnight.

mod deletions;
mod digests;
mod excuses;
mod promises;
mod retaining;
mod retention;

use scribe_ledger::wire::time::Iso;
use serde_json::{Value as Json, json};

use crate::verify::mock_ledger::{Bound, Files, Ledger, member, pretty, witness};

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

/// How a verdict names this member's key, if the auditor lacks it.
fn unknown_key(number: u8) -> String {
    let key = member(number).verifier_key().clone();
    format!("the unknown key {}+{}", key.name(), key.id())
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

    /// In `flags`, `K` stands for the ledger's key, `K2` for another member's, and `W` and `W2` for witnesses.
    fn case(&mut self, name: &str, flags: &str, exit: u8, says: &str, verdict: Json) -> &mut Self {
        let flags = flags.split_whitespace().flat_map(|flag| match flag {
            "K" => vec!["--key".to_owned(), member(1).verifier_key().to_string()],
            "K2" => vec!["--key".to_owned(), member(2).verifier_key().to_string()],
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
    before_the_ledger(&mut vectors);
    digests::honest_bundles(&mut vectors);
    digests::changed_on_the_way(&mut vectors);
    digests::changed_by_the_operator(&mut vectors);
    promises::kept_checkpoints(&mut vectors);
    promises::witnesses(&mut vectors);
    promises::new_beginnings(&mut vectors);
    promises::who_is_trusted(&mut vectors);
    retention::erasures(&mut vectors);
    retention::claimed_erasures(&mut vectors);
    retention::expiries(&mut vectors);
    excuses::honest(&mut vectors);
    excuses::unsigned_or_misdated(&mut vectors);
    excuses::of_another_history(&mut vectors);
    excuses::for_something_else(&mut vectors);
    excuses::only_claimed(&mut vectors);
    excuses::malformed(&mut vectors);
    deletions::erased_values(&mut vectors);
    deletions::expired_events(&mut vectors);
    deletions::in_the_whole_ledger(&mut vectors);
    deletions::readmes(&mut vectors);
    vectors.files.insert("index.json".into(), pretty(&json!({ "cases": vectors.cases })));
    vectors.files
}

/// Such a range is empty, but the events that an auditor looks for may have been imported later.
fn before_the_ledger(vectors: &mut Vectors) {
    let (ledger, since, until) = (honest(1), Bound::Time(at(0)), Bound::Time(at(8)));
    let range = format!("K --since {} --until {}", iso(0), iso(8));
    for (name, files) in [
        ("v1-before-ledger", ledger.by_leaves(since, until, None)),
        ("v2-before-ledger", ledger.by_digests(since, until, &[0])),
    ] {
        vectors.bundle(name, files).open("as claimed", "K", "this ledger began at").open(
            "as asked for",
            &range,
            "this ledger began at",
        );
    }
    let exceptions = ["events dated in this range that arrived outside it, such as imported events"];
    vectors.bundle("v2-no-arrivals", ledger.by_digests(Bound::Time(at(9)), Bound::Time(at(10)), &[0])).holds(
        "an empty range of time",
        "K",
        json!({ "records": 0, "exceptions": exceptions }),
    );
}

fn in_both_versions(vectors: &mut Vectors, version: u32) {
    let name = |what: &str| format!("v{version}-{what}");
    let export = |ledger: &Ledger, since, until, digests: &[usize], witnessed_ms| match version {
        1 => ledger.by_leaves(since, until, witnessed_ms),
        _ => ledger.by_digests(since, until, digests),
    };
    let second_of = |ledger: &Ledger| export(ledger, BORDER, END, &SECOND, Some(at(120) + 2_000));
    let tied = |ledger: &Ledger| {
        with_file(&second_of(ledger), "consistency.json", ledger.consistency(&[honest(4).size()]))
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
        .open("another key", "K2", &unknown_key(1))
        .open(
            "neither a witness nor a kept checkpoint replaces the key",
            "K2 W --checkpoint kept-day-4",
            &unknown_key(1),
        )
        .holds("the new key beside the old one", "K2 K --checkpoint kept-day-4", json!({ "fixed": 3 }))
        .wrong("another stream", "K --stream other", "not for stream other")
        .wrong("asked from earlier", &format!("K --since {}", iso(56)), "begins after")
        .wrong("asked from its end", &format!("K --since {}", iso(120)), "ends before")
        .wrong(
            "asked from a time beyond its end",
            &format!("K --since {} --until {}", iso(130), iso(140)),
            "ends before",
        )
        .wrong("asked from a position beyond its end", "K --since 99", "ends before")
        .misuse("swapped times", &format!("K --since {} --until {}", iso(120), iso(60)), "swap them")
        .misuse("swapped positions", "K --since 20 --until 15", "swap them")
        .holds("equal bounds", "K --since 15 --until 15", json!({}))
        .wrong("wrong outranks cannot tell", "W2 --stream other", "not for stream other")
        .misuse("an empty file of keys", "--keys empty", "/api/v1/keys")
        .misuse("an empty kept checkpoint", "K --checkpoint empty", "not a saved checkpoint");
    if version == 1 {
        vectors.misuse("--after needs digests", &format!("K --after {}", ledger.cut(5)), "version 2");
    }
    vectors
        .bundle(&name("first"), export(&ledger, Bound::Time(at(0)), BORDER, &[0, 1, 2], None))
        .holds("the ledger began within the range", "K", json!({ "records": 5, "ledger_start": iso(8) }))
        .wrong("asked until later", &format!("K --until {}", iso(100)), "ends before")
        .open("no proof for a kept checkpoint", "K --checkpoint kept-day-4", "no proof between")
        .open("the unknown key is named first", "K2 --checkpoint kept-day-4", &unknown_key(1));

    vectors
        .bundle(&name("open-end"), export(&ledger, BORDER, Bound::Open, &[4], None))
        .holds("up to where it was exported", "K", json!({ "records": 5, "complete_before": iso(120) }))
        .open("asked beyond that", &format!("K --until {}", iso(121)), "complete until");

    vectors.bundle(&name("not-begun"), export(&ledger, Bound::Time(at(130)), Bound::Open, &[4], None)).open(
        "the ledger has not reached the range",
        &format!("K --since {}", iso(130)),
        "complete until",
    );

    let mut fork = honest(3);
    fork.append(at(73), "bob", "only in this history");
    vectors
        .bundle(&name("fork"), tied(&live(fork, 3..5, |_| true)))
        .holds("by itself", "K", json!({ "records": 6 }))
        .wrong(
            "against a kept checkpoint",
            "K --checkpoint kept-day-4",
            "inconsistent with the saved checkpoint",
        )
        .wrong(
            "an unknown key hides no fork",
            "K2 --checkpoint kept-day-4",
            "inconsistent with the saved checkpoint",
        );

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
        .open("with keys from before the restore", "--keys keys.json", "the unknown key")
        .wrong("old keys hide no contradiction", "--keys keys.json --stream other", "not for stream other")
        .holds("without the earlier epoch's key", &format!("--key {new}"), json!({ "restored": iso(73) }));
    vectors
        .bundle(&name("restored-later"), export(&restored, BORDER, Bound::Time(at(72) + 1), &[3], None))
        .holds("the restore follows the range", "--keys keys-restored.json", json!({ "restored": iso(73) }));
    vectors.bundle(&name("restored-earlier"), export(&restored, Bound::Time(at(74)), END, &[4], None)).holds(
        "the restore precedes the range",
        "--keys keys-restored.json",
        json!({ "restored": null }),
    );

    vectors.of(&name("second")).open(
        "with only a later epoch's key",
        &format!("--key {new}"),
        &unknown_key(1),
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

    vectors
        .bundle(
            &name("unlisted-key"),
            with_json(&second, "evidence.json", |manifest| manifest["keys"] = json!([])),
        )
        .holds("the bundle's list does not count", "K", json!({}))
        .open("without a key", "", &unknown_key(1));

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
        "does not match the signed text",
    );
    for (what, order) in
        [("omitted", &[0, 1, 3, 4][..]), ("added", &[0, 1, 1, 2, 3, 4]), ("moved", &[0, 2, 1, 3, 4])]
    {
        vectors.bundle(&name(what), with_lines(&second, order)).wrong("a line", "K", "records.ndjson").wrong(
            "under an unknown key",
            "K2",
            "records.ndjson",
        );
    }
}
