//! JSON that a shipper has put into a string: its values are found as if it had come by itself.

use bytes::Bytes;
use proptest::{
    collection::vec,
    prelude::*,
    sample::{Index, select},
};
use serde_json::json;
use types::Seq;

use super::{log, properties::check_skipping, pushed};
use crate::{
    piece_filter::{Builder, Head, Plan},
    query::{LogQuery, View, escapes::unescape_inner, unescape_line},
};

pub fn wrapped(line: &str) -> String {
    json!({ "message": line }).to_string()
}

/// Whether the line's piece filter lets a search read it.
pub fn is_read(query: &LogQuery, line: &[u8]) -> bool {
    let mut builder = Builder::new(Seq(0));
    builder.add_block(0, [line].into_iter());
    let file = Bytes::from(builder.finish(&[0; 32]));
    let head = Head::decode(&file, &[0; 32]).unwrap();
    let page = |number| {
        Some(file.slice(head.page_range(number).start as usize..head.page_range(number).end as usize))
    };
    Plan::new(&query.needs()).is_none_or(|plan| !plan.candidates(&head, page).keyless.is_empty())
}

pub fn is_found(query: &LogQuery, line: &[u8]) -> bool {
    is_read(query, line) && check_skipping(query, &[line]) == [0]
}

#[test]
fn a_value_is_found_however_often_it_was_wrapped() {
    let mut line =
        r#"{"who":"CORP\\nancy","url":"\/?a=1\u0026token=x y","by":"Dr M\u00fcller \ud83d\ude00!"}"#
            .to_owned();
    for _ in 0..3 {
        for stages in [
            r"|= `CORP\nancy`",
            "|= `/?a=1&token=x y`",
            "|= `Dr Müller 😀!`",
            r"|~ `(?i)corp\\NANCY`",
            "|= `no` or `1&token`",
            "| decolorize |= `1&token`",
        ] {
            for (event, view) in [
                (line.clone().into(), View::Stored),
                (pushed(&line), View::Stored),
                (pushed(&line), View::Line),
            ] {
                assert!(
                    is_found(&log(stages).with_view(view), &event),
                    "{stages} in {}",
                    event.escape_ascii()
                );
            }
        }
        line = wrapped(&line);
    }
}

#[test]
fn a_negation_does_not_look_into_wrapped_json() {
    assert!(is_found(&log("!= `1&token`"), wrapped(r#""1\u0026token""#).as_bytes()));
}

#[test]
fn filters_still_rule_out_text_that_could_be_escaped() {
    let line = wrapped(r#"{"url":"/?a=1\u0026token=x","by":"Dr M\u00fcller, Анна Каренина"}"#);
    for text in ["1&other=x", "a/other/b", "Dr Möller,", "Анна Петрова,", "достопримечательность"]
    {
        assert!(!is_read(&log("").containing(text.as_bytes()), line.as_bytes()), "{text}");
    }
}

pub const PARTS: &[&str] = &[
    "a",
    "n",
    "token",
    "0123456789",
    "é",
    "достопримечательность",
    " ",
    "-",
    "/",
    "&",
    "\"",
    r"\",
    r"\\",
    r"\\",
    r"\\\\",
    "u0026",
    "u00E9",
    r"\\u00e9",
    r"\\u0436",
    r"\\\\u003d",
    r"\\n",
    r"\\u000a",
    r"\\ud83d\\ude00",
    r"\\ud83d",
    r"\\u0061",
    r"\\u005c",
    r"\u005c",
    r"\u006e",
];

proptest! {
    #[test]
    fn nothing_skips_any_part_of_any_decoding(parts in vec(select(PARTS), 1..16), cuts in vec(any::<(Index, Index)>(), 4)) {
        let (line, mut text) = (parts.concat().into_bytes(), Vec::new());
        unescape_line(&line, &mut text);
        for _ in 0..3 {
            unescape_inner(&mut text);
            for (from, to) in &cuts {
                let rest = &text[from.index(text.len() + 1)..];
                let part = &rest[..to.index(rest.len() + 1)];
                prop_assert!(is_found(&log("").containing(part), &line), "{}", part.escape_ascii());
            }
        }
    }
}
