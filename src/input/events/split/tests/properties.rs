//! Generated events in every wrapping, and a fuzz run on mutated bodies. `PROPTEST_CASES` makes the run longer.

use proptest::{prelude::*, sample::Index};
use serde_json::{Value, json};

use super::*;
use crate::events::bulk::Bulk;

fn object() -> impl Strategy<Value = Value> {
    let leaf = prop_oneof![
        any::<Option<bool>>().prop_map(Value::from),
        (-1e9..1e9).prop_map(Value::from),
        "(?s).{0,12}".prop_map(Value::from),
    ];
    let value = leaf.prop_recursive(3, 12, 3, |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..3).prop_map(Value::from),
            prop::collection::vec((".{0,3}", inner), 0..3).prop_map(Value::from_iter),
        ]
    });
    value.prop_map(|value| json!({ "v": value }))
}

/// An example or a generated object, with some bytes replaced, inserted or removed.
fn mutated() -> impl Strategy<Value = Vec<u8>> {
    let seed = prop_oneof![
        prop::sample::select([EXAMPLES, EXAMPLES_OF_ANY_NAME].concat()).prop_map(|(body, _)| body.to_vec()),
        object().prop_map(|object| object.to_string().into_bytes()),
    ];
    let byte = prop_oneof![prop::sample::select(&b"{}[]\",:\\\n\r\0\x1e u0-.e"[..]), any::<u8>()];
    let edits = prop::collection::vec((any::<Index>(), 0..2usize, prop::option::of(byte)), 0..4);
    (seed, edits).prop_map(|(mut body, edits)| {
        for (at, removed, inserted) in edits {
            let at = at.index(body.len() + 1);
            body.splice(at..(at + removed).min(body.len()), inserted);
        }
        body
    })
}

/// Each way to send these objects.
fn wrappings(events: &[String]) -> Vec<(Options, String)> {
    let array = format!("[{}]", events.join(" , "));
    let each =
        |before: &str, after: &str| events.iter().map(|event| [before, event, after].concat()).collect();
    let mut all = vec![
        (Options::default(), format!(r#"{{"Records":{array}}}"#)),
        (Options::default(), format!(r#"{{"kind":"EventList","items":{array}}}"#)),
        (
            Options::default(),
            format!("{}{}}}\n", str::from_utf8(envelope::AUDIT_LIST_HEAD).unwrap(), &array[1..]),
        ),
        (Options::default(), each("{\"Records\":[", "]}")),
        (Options::default(), each("\u{feff}[", "]\r\n")),
        (envelope("a.b"), format!(r#"{{"n":[{{}}],"a":{{"b":{array},"c":1}}}}"#)),
        (Options::default(), array),
    ];
    for layout in [Layout::Detect, Layout::JsonLines] {
        for (before, after) in
            [("", ""), ("", "\n"), ("", "\r\n"), ("", ",\n"), ("\x1e", "\n"), ("\u{feff}", "\n")]
        {
            all.push((declared(layout), each(before, after)));
        }
    }
    all
}

proptest! {
    #[test]
    fn events_keep_their_bytes_in_every_wrapping_and_encoding(
        objects in prop::collection::vec((object(), any::<bool>()), 0..5),
        encoding in prop::sample::select(vec![UTF_8, UTF_16LE, UTF_16BE]),
        has_mark: bool,
        piece in 1..99usize,
    ) {
        let print = |(object, is_indented): &(Value, bool)| if *is_indented { format!("{object:#}") } else { object.to_string() };
        let events: Vec<_> = objects.iter().map(print).collect();
        let expected: Vec<_> = events.iter().map(|event| (event.clone().into_bytes(), true)).collect();
        for (options, text) in wrappings(&events) {
            let mark = if (has_mark || encoding != UTF_8) && !text.starts_with('\u{feff}') { "\u{feff}" } else { "" };
            let body = encoded(&format!("{mark}{text}"), encoding);
            prop_assert_eq!(&run(&options, &body, piece).0, &expected, "{:?} {:?}", options, text);
        }
    }

    #[test]
    fn a_file_that_has_grown_begins_with_the_same_events(
        objects in prop::collection::vec(object(), 1..5),
        kept in any::<Index>(),
    ) {
        let parts = objects.iter().enumerate().map(|(at, object)| match at {
            1 => format!("{{}} INFO {object}\n"),
            2 => format!("{object:#}\n"),
            _ => format!("{object}\n"),
        });
        let parts: Vec<_> = parts.collect();
        for layout in [Layout::Detect, Layout::JsonLines] {
            let shorter = split(layout, parts[..kept.index(parts.len())].concat().as_bytes(), 7);
            let grown = split(layout, parts.concat().as_bytes(), 7);
            prop_assert!(grown.len() == parts.len() && grown.starts_with(&shorter));
        }
    }

    #[test]
    fn mutated_bodies_split_alike_in_any_pieces(bodies in prop::collection::vec(mutated(), 20), piece in 1..9usize) {
        let layouts = [Layout::Detect, Layout::JsonLines, Layout::Lines].map(declared);
        let all = [&layouts[..], &[envelope("Records"), multiline("^[{a]")]].concat();
        let joined = bodies.chunks(2).map(<[_]>::concat);
        let is_refused = |body: &[u8]| {
            let mut input = Input::default();
            input.push(body).and_then(|()| input.end()).is_err()
        };
        for body in joined.chain(bodies.clone()).filter(|body| !is_refused(body)) {
            for options in &all {
                let outcome = run(options, &body, usize::MAX);
                prop_assert_eq!(&outcome, &run(options, &body, piece), "{} {:?}", body.escape_ascii(), options);
                let mut bulk = Bulk::default();
                for (event, is_json) in outcome.0 {
                    bulk.is_document(&event, is_json);
                    match serde_json::from_slice::<Value>(&event) {
                        Err(error) if error.to_string().contains("out of range") => {}
                        parsed => prop_assert_eq!(parsed.is_ok(), is_json, "{}", event.escape_ascii()),
                    }
                }
            }
        }
    }
}
