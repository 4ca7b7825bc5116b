//! What is split how, by example. `properties` generates inputs, and `large` has those beyond the look-ahead.

mod large;
mod properties;

use base::wire::text::{Encoding, UTF_8, UTF_16BE, UTF_16LE};

use super::*;
use crate::events::json::DEPTH_MAX;

/// The events with whether each is JSON, the warnings, and the form.
type Outcome = (Vec<(Vec<u8>, bool)>, Vec<String>, String);

/// Flushes after each piece, as the reader of a slow pipe does.
fn run(options: &Options, body: &[u8], piece_bytes: usize) -> Outcome {
    let (mut splitter, mut events) = (Splitter::with_options(options.clone()), Vec::new());
    let emit = &mut |event: &[u8], is_json| {
        events.push((event.to_vec(), is_json));
        Ok(())
    };
    for piece in body.chunks(piece_bytes) {
        splitter.push(piece, emit).unwrap();
        if splitter.held_bytes() < 1000 {
            splitter.flush(emit).unwrap();
        }
    }
    splitter.end(emit).unwrap();
    if body.len() < 100_000 {
        let mut whole = Splitter::new(options.layout);
        whole.hold(body).unwrap();
        whole.input.end().unwrap();
        assert!(events.len() <= whole.held_events_max(), "{}", body.escape_ascii());
    }
    (events, splitter.take_warnings(), splitter.form())
}

fn split(layout: Layout, body: &[u8], piece_bytes: usize) -> Vec<(Vec<u8>, bool)> {
    run(&declared(layout), body, piece_bytes).0
}

fn declared(layout: Layout) -> Options {
    Options { layout, ..Options::default() }
}

fn envelope(field: &str) -> Options {
    Options { envelope: Some(field.to_owned()), ..Options::default() }
}

fn multiline(pattern: &str) -> Options {
    Options { multiline: Some(regex::bytes::Regex::new(pattern).unwrap()), ..Options::default() }
}

fn encoded(text: &str, encoding: &'static Encoding) -> Vec<u8> {
    let order = if encoding == UTF_16LE { u16::to_le_bytes } else { u16::to_be_bytes };
    if encoding == UTF_8 { text.into() } else { text.encode_utf16().flat_map(order).collect() }
}

/// Checks the events, joined by `|` and with `!` before those that are not JSON, and a part of each warning.
#[track_caller]
fn check(options: &Options, body: impl AsRef<[u8]>, expected: impl AsRef<[u8]>, warned: Option<&[&str]>) {
    let body = body.as_ref();
    for piece_bytes in [usize::MAX, 1, 3] {
        let (events, warnings, _) = run(options, body, piece_bytes);
        let shown: Vec<_> =
            events.iter().map(|(event, is_json)| [&b"!"[(*is_json).into()..], event].concat()).collect();
        let context =
            format!("{} in pieces of {piece_bytes}, {options:?}: {warnings:?}", body.escape_ascii());
        let shown = shown.join(&b'|').escape_ascii().to_string();
        assert_eq!(shown, expected.as_ref().escape_ascii().to_string(), "{context}");
        if let Some(parts) = warned {
            assert_eq!(warnings.len(), parts.len(), "{context}");
            assert!(warnings.iter().zip(parts).all(|(warning, part)| warning.contains(part)), "{context}");
        }
    }
}

/// Bodies of no declared type, and their events.
const EXAMPLES: &[(&[u8], &[u8])] = &[
    (b"", b""),
    (b" [ ]\n", b""),
    (b"{\"a\": 1.50}{\"b\":\n2}\r\n\n {}", b"{\"a\": 1.50}|{\"b\":\n2}|{}"),
    (br#"[{"a":"]"}, 12 ,"x"][{}]"#, br#"{"a":"]"}|12|"x"|{}"#),
    (br#"["a",1e3]"#, br#""a"|1e3"#),
    (br#"{"items":[{"a":1},{}],"kind":"EventList"}"#, br#"{"a":1}|{}"#),
    (br#"{"items":[1],"kind":"Order"}"#, br#"{"items":[1],"kind":"Order"}"#),
    (br#"{"Records":[{}]}{"Records":[2]}"#, b"{}|2"),
    (br#"{"Records":[{},{"a":1},{"a"#, br#"{}|{"a":1}|!{"a"#),
    (br#"{"Records":[1],"by":"x"}"#, br#"{"Records":[1],"by":"x"}"#),
    (b"[INFO] up\n  at main\n", b"![INFO] up|!  at main"),
    (b"[ 0.123] boot\n[12] x", b"![ 0.123] boot|![12] x"),
    (b"[{main}] x", b"![{main}] x"),
    (b"{}\n{\"a\":\"cut\n{\"b\":2}", b"{}|!{\"a\":\"cut|{\"b\":2}"),
    (b"[{\"a\":\"\xff\"},{\"a\":\"\\ud800\"},{}]", b"!{\"a\":\"\xff\"}|!{\"a\":\"\\ud800\"}|{}"),
    (br#"{"a":"\ud83d\ude00"}"#, br#"{"a":"\ud83d\ude00"}"#),
    (br#"[{},{"a":"#, br#"{}|!{"a":"#),
    (b"\xef\xbb\xbf{}", b"{}"),
    (b"\xff\xfe{\0}\0\r\0\n\0", b"{}"),
    (b"\xff\xfe binary", b"!\xff\xfe binary"),
    (b"{\"index\":{}}\n{\"a\":true}\n", b"{\"index\":{}}|{\"a\":true}"),
    (br#"{"kind":"EventList","items":null,"metadata":{}}"#, b""),
    (br#"{"a":1}{"Records":[{"b":1},{}]}{"kind":"EventList","items":[3]}"#, br#"{"a":1}|{"b":1}|{}|3"#),
    (b"{}\n{\"Records\":[{}]}\n{}", b"{}|{\"Records\":[{}]}|{}"),
    (b"{}\n{\"Records\":[{\"eventID\":1,\"eventTime\":2}]}\n", b"{}|{\"eventID\":1,\"eventTime\":2}"),
    (b"[\"a\",1]\n", b"\"a\"|1"),
    (b"[\n1,\n2\n]\n[\n3\n]\xef\xbb\xbf[\n4\n]", b"1|2|3|4"),
    (b"[][{}]\n[]\n[{},]", b"{}|{}"),
    (b"{\"a\":1}{bad}{\"b\":2}\n{}", b"!{\"a\":1}{bad}{\"b\":2}|{}"),
    (b"{\"a\":1}{\"b\" 2}\n{}", b"{\"a\":1}|!{\"b\" 2}|{}"),
    (b"{\"a\":1}\0{\"b\":2}\0", b"{\"a\":1}|{\"b\":2}"),
    (b"up\0\nab\0\n", b"!up\0|!ab\0"),
    (b"caf\xe9\n10%\r20%\n", b"!caf\xe9|!10%\r20%"),
];

/// Bodies that have the same events whether or not they are declared as NDJSON.
const EXAMPLES_OF_ANY_NAME: &[(&[u8], &[u8])] = &[
    (br#"{"a":1}{"a":2}"#, br#"{"a":1}|{"a":2}"#),
    (b"{\n \"a\": 1\n}\n{\n \"a\": 2\n}\n{\n}\n", b"{\n \"a\": 1\n}|{\n \"a\": 2\n}|{\n}"),
    (b"Starting\n{\n \"a\": 1\n}\n{\n \"a\": 2\n}\n", b"!Starting|{\n \"a\": 1\n}|{\n \"a\": 2\n}"),
    (b"Starting\n[\n {},\n {}\n]\nDone\n", b"!Starting|{}|{}|!Done"),
    (b"\xef\xbb\xbf[\n {},\n {}\n]\r\n\xef\xbb\xbf[\n {},\n {}\n]\xef\xbb\xbf[\n {}\n]", b"{}|{}|{}|{}|{}"),
    (b"\xef\xbb\xbfa\n\xef\xbb\xbfb\n\xef\xbb\xbf{}", b"!a|!b|{}"),
    (b"{\n \"Records\": [{}, {}]\n}\n", b"{}|{}"),
    (b"{\"a\":1},\n{\"a\":2},\n", b"{\"a\":1}|{\"a\":2}"),
    (b"\x1e{\"a\":1}\n\x1e{\n}\n\x1e12\n\x1e[1]\n", b"{\"a\":1}|{\n}|12|[1]"),
    (b"[\"t\",\"ann\"]\n[\"t\",\"bob\"]\n[]\n", b"[\"t\",\"ann\"]|[\"t\",\"bob\"]|[]"),
    (b"[1,2],\n[3,4],\n", b"[1,2]|[3,4]"),
    (b"{} INFO a\n{} INFO b\n", b"!{} INFO a|!{} INFO b"),
    (b"{\"id\":1} {} [12] a\n{} [main] b\n[][main] c", b"!{\"id\":1} {} [12] a|!{} [main] b|![][main] c"),
    (b"{\"a\":\n{\"b\":1}\n{\"c\":2}\n", b"!{\"a\":|{\"b\":1}|{\"c\":2}"),
    (b"dump: [\n  {\"a\":1},\n]\n{\nx\n[{}] y,", b"!dump: [|!  {\"a\":1},|!]|!{|!x|![{}] y,"),
    (b"a\rb\r\r{}\r", b"!a|!b|{}"),
    (b"{\"a\":1}\r{\r}\r", b"{\"a\":1}|{\r}"),
];

#[test]
fn bodies_are_split_as_documented() {
    for (body, expected) in EXAMPLES.iter().chain(EXAMPLES_OF_ANY_NAME) {
        check(&Options::default(), body, expected, None);
    }
    for (body, expected) in EXAMPLES_OF_ANY_NAME {
        check(&declared(Layout::JsonLines), body, expected, None);
    }
}

#[test]
fn a_declared_line_stays_one_event() {
    let body = " {\"a\":1} \n[{},{}]\n{\"Records\":[{}]}\n";
    let expected = " {\"a\":1} |[{},{}]|{\"Records\":[{}]}";
    check(&declared(Layout::JsonLines), body, expected, Some(&["--envelope Records"]));
    check(&declared(Layout::Lines), "{}{}\n{\n}\n{},", "!{}{}|!{|!}|!{},", Some(&[]));
}

#[test]
fn utf16_is_read_behind_a_mark_and_refused_without() {
    for encoding in [UTF_16LE, UTF_16BE] {
        for (first, second) in [("Вход", "Выход"), ("a b", "c é"), ("登录", "上海 😀")] {
            let body = encoded(&format!("\u{feff}{first}\n{second}\n"), encoding);
            check(&Options::default(), &body, format!("!{first}|!{second}"), Some(&[]));
            let (mut splitter, emit) = (Splitter::new(Layout::Detect), &mut |_: &[u8], _| Ok(()));
            let refusal = splitter.push(&body[2..], emit).and_then(|()| splitter.end(emit)).unwrap_err();
            assert!(refusal.message().contains(encoding.name()), "{first}: {refusal}");
        }
    }
}

#[test]
fn leading_nuls_are_dropped_with_a_warning() {
    for count in [1, 2, 3, 4, 301] {
        let body = [vec![0; count], b"first\nb\0c\n".to_vec()].concat();
        check(&Options::default(), body, "!first|!b\0c", Some(&[&format!("({count})"), "event 2 has NUL"]));
    }
    let wide = [vec![0; 8], encoded("\u{feff}ab\ncd\n", UTF_16LE)].concat();
    check(&Options::default(), wide, "!ab|!cd", Some(&["NUL"]));
}

#[test]
fn what_may_be_an_envelope_is_one_event_with_a_warning() {
    for (body, flag) in [
        (r#"{"records":[{"a":1}]}"#, "--envelope records"),
        (r#"{"@odata.context":"x","value":[{}]}"#, "--envelope value"),
        (r#"{"tags":[{}],"rows":[{},{}]}"#, "--envelope rows"),
        (r#"{"hits":{"hits":[{}]}}"#, "--envelope hits.hits"),
        (r#"{"\u001b[2J":[{}]}"#, r"--envelope \u{1b}[2J"),
    ] {
        for layout in [Layout::Detect, Layout::JsonLines] {
            check(&declared(layout), body, body, Some(&[flag]));
        }
    }
    let (page, order) = (r#"{"entries":[{}]}"#, r#"{"items":[{}]}"#);
    check(&Options::default(), page.repeat(2), [page, page].join("|"), Some(&["--envelope entries"]));
    check(&Options::default(), order.repeat(2), [order, order].join("|"), Some(&[]));
}

#[test]
fn a_named_envelope_gives_its_elements_and_tells_what_it_leaves_out() {
    for layout in [Layout::Detect, Layout::JsonLines] {
        let options = |field| Options { layout, ..envelope(field) };
        check(
            &options("value"),
            "{\"value\":[{},1]}\n{\"v\\u0061lue\": []}{\"value\":[2]}",
            "{}|1|2",
            Some(&[]),
        );
        check(&options("v"), r#"{"n":1,"v":[{}]}"#, "{}", Some(&["\"n\", are left out"]));
        check(&options("a.b"), r#"{"a":{"b":[1]},"next":"x"}{"a.b":[2]}"#, "1|2", Some(&["\"next\""]));
        check(&options("v"), r#"{"v":1}"#, r#"{"v":1}"#, Some(&["no array \"v\""]));
        check(&options("v"), r#"{"v":[{},{}"#, "{}|{}", Some(&["truncated or invalid after event 2"]));
    }
}

#[test]
fn lines_that_are_not_json_among_json_get_one_warning() {
    check(&Options::default(), "{}\nx\n{}\ny\n", "{}|!x|{}|!y", Some(&["starting at event 2"]));
    check(&Options::default(), "x\n12\n", "!x|12", Some(&[]));
}

#[test]
fn a_broken_envelope_gives_its_complete_records() {
    let detect = Options::default();
    let warned: &[&str] = &["truncated or invalid after event 2", "starting at event 3"];
    check(&detect, r#"{"Records":[{},{"a":1},{"a"#, r#"{}|{"a":1}|!{"a"#, Some(warned));
    check(&detect, "{\n \"Records\": [\n  {},\n  {},\n  {\"a", "{}|{}|!  {\"a", Some(warned));
    check(&detect, r#"{"Records":[{},{},{"a{"Records":[1]}"#, r#"{}|{}|!{"a{"Records":[1]}"#, Some(warned));
    check(&detect, r#"{"Records":[{},{}]"#, "{}|{}", Some(&["truncated or invalid after event 2"]));
    check(&detect, "{\"Records\":[\n{},\n{},\n]}\n", "{}|{}", Some(&[]));
    // Among NDJSON, the line would have been one event if it were whole.
    check(&detect, "{}\n{\"Records\":[{},x\n{}", "{}|!{\"Records\":[{},x|{}", Some(&["starting at event 2"]));
}

#[test]
fn a_document_that_is_stored_as_lines_gets_a_warning_and_a_log_does_not() {
    for layout in [Layout::Detect, Layout::JsonLines] {
        let lines = |body: &str| format!("!{}", body.replace('\n', "|!"));
        for body in [r#"[{"a":NaN},{"a":2}]"#, r#"{"Records":[{"a"#, "{\n \"a\": 1,\n}", "[\n NaN\n]"] {
            check(&declared(layout), body, lines(body), Some(&["begins like JSON"]));
        }
        for body in ["{} INFO a\n{} INFO b", "[1234] started"] {
            check(&declared(layout), body, lines(body), Some(&[]));
        }
    }
}

#[test]
fn bytes_that_are_not_text_get_one_warning() {
    for options in [Options::default(), multiline("")] {
        check(
            &options,
            b"first\ncaf\xe9\n\xe9t\xe9\n",
            b"!first|!caf\xe9|!\xe9t\xe9",
            Some(&["event 2 has"]),
        );
        check(&options, "first\nsecond\nb\0c\n", "!first|!second|!b\0c", Some(&["event 3 has"]));
    }
}

#[test]
fn a_run_of_nuls_before_a_line_is_dropped_with_a_warning() {
    let body = "first\n\0\0\0\0\0second\n\0\0\0\0";
    check(&Options::default(), body, "!first|!second", Some(&["(5), first after event 1"]));
    let body = "{\"a\":1}\n\0\0\0\0{}\n";
    check(&declared(Layout::JsonLines), body, "{\"a\":1}|{}", Some(&["(4), first after event 1"]));
    check(&declared(Layout::Lines), body, "{\"a\":1}|!\0\0\0\0{}", None);
}

#[test]
fn utf8_after_utf16_gets_a_warning() {
    for encoding in [UTF_16LE, UTF_16BE] {
        for tail in ["three\n", "four\n"] {
            let body = [encoded("\u{feff}one\ntwo\n", encoding), tail.into()].concat();
            let warnings = run(&Options::default(), &body, 3).1;
            assert!(warnings.iter().any(|warning| warning.contains("end as UTF-8")), "{warnings:?}");
        }
    }
}

#[test]
fn an_ambiguous_array_gets_a_warning() {
    let page = r#"{"Records":[{}]}"#;
    check(&Options::default(), format!("[{page},{page}]"), [page, page].join("|"), Some(&[".[].Records[]"]));
    let row = r#"["t","ann"]"#;
    check(&Options::default(), row, r#""t"|"ann""#, Some(&[".jsonl"]));
    check(&declared(Layout::JsonLines), row, row, Some(&[]));
    check(&Options::default(), [row, row].join("\n"), [row, row].join("|"), Some(&[]));
}

#[test]
fn a_pattern_says_which_lines_begin_an_event() {
    let log = "banner\n1 failed\r\n\tat a\r\n\r\n\tat b \r\n\r\n2 up\n3 down\n at c";
    let joined = "!banner|!1 failed\r\n\tat a\r\n\r\n\tat b |!2 up|!3 down\n at c";
    check(&multiline(r"^\d"), log, joined, Some(&["does not match"]));
    check(
        &Options::default(),
        "failed\n\tat a\n\tat b",
        "!failed|!\tat a|!\tat b",
        Some(&["--multiline REGEX"]),
    );
}

#[test]
fn the_form_is_named() {
    let form = |body: &[u8]| run(&Options::default(), body, 5).2;
    assert_eq!(form(b"{}\n{}"), "one JSON object per line");
    assert_eq!(form(b"{}{}\rx\r"), "JSON objects and lines of text, CR line ends");
    let wide = encoded("\u{feff}{\"Records\":[]}", UTF_16BE);
    assert_eq!(form(&wide), "the elements of \"Records\", UTF-16BE");
}

#[test]
fn a_line_from_a_pipe_is_not_held_back() {
    for line in ["a\n", "{\"a\":10}\n", "Вход\n", "[12] up\n"] {
        let mut splitter = Splitter::new(Layout::Detect);
        splitter.push(line.as_bytes(), &mut |_, _| Ok(())).unwrap();
        assert_eq!(splitter.held_bytes(), 0, "{line}");
    }
}

#[test]
fn an_event_that_is_nested_too_deeply_is_kept_as_text() {
    for (depth, is_json) in [(DEPTH_MAX, true), (DEPTH_MAX + 1, false)] {
        let event = format!("{}1{}", r#"{"a":"#.repeat(depth), "}".repeat(depth)).into_bytes();
        assert!(split(Layout::Detect, &event, 7) == [(event, is_json)]);
    }
}

#[test]
fn the_list_of_kube_apiserver_is_opened_only_if_it_is_whole() {
    let (options, head) = (Options::default(), str::from_utf8(envelope::AUDIT_LIST_HEAD).unwrap());
    check(&options, format!("{head}{{}},1]}}\n{head}2]}}{head}]}}{head}3]}}"), "{}|1|2|3", None);
    for (mark, end) in
        [("!", "{},{"), ("!", "{},]}"), ("!", "[]}"), ("!", "{}]} said"), ("", r#"{}],"items":[]}"#)]
    {
        check(&options, format!("{head}{end}\n"), format!("{mark}{head}{end}"), None);
    }
}
