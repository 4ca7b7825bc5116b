//! Inputs beyond the look-ahead, and inputs that a careless splitter reads in quadratic time.

use super::{super::envelope::LOOK_AHEAD_BYTES, *};

/// Pushes `head`, `count` elements of 16 KiB and `tail`. Returns the number of events, the last one, and the most bytes held.
fn stream(options: Options, head: &str, count: usize, tail: &str) -> (usize, Vec<u8>, usize) {
    let (mut splitter, mut events, mut last, mut held) = (Splitter::with_options(options), 0, Vec::new(), 0);
    let emit = &mut |event: &[u8], is_json: bool| {
        assert!(is_json);
        events += 1;
        event.clone_into(&mut last);
        Ok(())
    };
    let element = format!(r#"{{"text":"{}"}},"#, "x".repeat(16 << 10));
    for piece in [head].into_iter().chain(std::iter::repeat_n(&*element, count)).chain([tail]) {
        splitter.push(piece.as_bytes(), emit).unwrap();
        held = held.max(splitter.held_bytes());
    }
    splitter.finish(emit).unwrap();
    (events, last, held)
}

#[test]
fn an_envelope_that_is_known_by_its_start_is_not_held() {
    for (options, head, tail) in [
        (Options::default(), r#"{"Records":[{"eventID":"1","eventTime":"2"},"#, "1]}"),
        (Options::default(), r#"{"kind":"EventList","items":[{},"#, r#"1],"metadata":{}}"#),
        (Options::default(), r#"{"apiVersion":"audit.k8s.io/v1","items":[{},"#, r#"1],"kind":"EventList"}"#),
        (envelope("value"), r#"{"count":1,"value":[{},"#, "1]}"),
    ] {
        let (events, last, held) = stream(options, head, 300, tail);
        assert_eq!((events, &last[..]), (302, &b"1"[..]), "{head}");
        assert!(held <= 2 * LOOK_AHEAD_BYTES, "{head}: {held}");
    }
}

#[test]
fn records_among_other_fields_are_one_event_for_as_long_as_they_can_be() {
    let (head, tail) = (r#"{"Records":["#, r#"1], "by":"x"}"#);
    assert_eq!(stream(Options::default(), head, 300, tail).0, 1);
    let count = VALUE_BYTES_MAX / (16 << 10) + 100;
    let (events, last, held) = stream(declared(Layout::JsonLines), head, count, tail);
    assert_eq!((events, &last[..]), (count + 2, &br#"{ "by":"x"}"#[..]));
    assert!(held <= OVERSIZED_BYTES, "{held}");
}

/// Without `broken_bytes`, each line would be read thousands of times.
#[test]
fn lines_that_open_values_and_never_close_them_are_read_once() {
    for line in ["{\"a\":\n", "[\n", "[{\"a\":[1,\n"] {
        for options in [declared(Layout::Detect), declared(Layout::JsonLines), envelope("b")] {
            assert_eq!(run(&options, line.repeat(100_000).as_bytes(), usize::MAX).0.len(), 100_000);
        }
    }
    let body = format!("x\n{}\n", "{}\r".repeat(100_000));
    assert_eq!(split(Layout::Detect, body.as_bytes(), usize::MAX).len(), 100_001);
}
