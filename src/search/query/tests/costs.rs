//! The limits on work and memory: what they refuse, and what they must let pass.

use super::{event, log};
use crate::query::{Parsed, Query, Selector};

/// Letters without a period, so that a DFA meets a new state at each.
fn noise(bytes: usize) -> String {
    let mut random = vec![0; bytes];
    blake3::Hasher::new().finalize_xof().fill(&mut random);
    random.iter().map(|byte| char::from(b'a' + byte % 2)).collect()
}

fn ids(count: u64) -> Vec<String> {
    (0..count).map(|n| blake3::hash(&n.to_le_bytes()).to_hex()[..32].to_owned()).collect()
}

#[test]
fn patterns_that_are_costly_to_compile_are_refused_wherever_they_stand() {
    let members: String = ('\u{4e00}'..).step_by(2).take(5_000).collect();
    for pattern in [
        format!("(?i){}", r"\p{Any}".repeat(50)),
        format!("(?i:{})", r"\P{Any}".repeat(8)),
        format!("(?i){}", r"[\x00-\x{10ffff}]".repeat(8)),
        format!("(?i){}", r"[\Wa]".repeat(8)),
        r"\pL".repeat(1_000),
        format!("[{members}]"),
    ] {
        for query in [
            format!("{{}} |~ `{pattern}`"),
            format!("{{stream=~`{pattern}`}}"),
            format!("{{}} | a!~`{pattern}`"),
        ] {
            let error = Query::parse(&query).unwrap_err();
            assert!(error.message().contains("too much work to compile"), "{}", error.message());
        }
    }
    // Many ranges, which compile to few states.
    let repeated: String = ('\u{4e00}'..).step_by(2).take(1_000).collect();
    let copies = Query::parse(&format!("{{}} |~ `[{repeated}]{{600}}`")).unwrap_err();
    assert!(copies.message().contains("use smaller repetition counts"), "{}", copies.message());
    let together = Query::parse(&format!("{{}}{}", " |~ `.{1000}`".repeat(32))).unwrap_err();
    assert!(together.message().contains("too large together"), "{}", together.message());
}

#[test]
fn patterns_that_people_write_pass_on_large_events() {
    let filler = r#"{"level":"info","message":"an error of 10.1.2.3 said \"ünïcode\" 4711"} "#.repeat(15_000);
    let line = format!("{filler} error: a timeout of {} ann@example.org", ids(400)[399]);
    for pattern in [
        r"(?i)[\s\S]*time[\s\S]*out",
        r"(?i)\p{L}+@\p{L}+\.org",
        r"error.{0,200}timeout",
        r"[0-9a-f]{32}\b",
        &ids(400).join("|"),
    ] {
        assert_eq!(
            log(&format!("|~ `{pattern}`")).matcher().matches(&event(line.as_bytes())),
            Ok(true),
            "{pattern}"
        );
    }
    let selector = Selector::parse(&format!("{{stream=~`{}`}}", ids(450).join("|"))).unwrap();
    assert_eq!(ids(5_000).iter().filter(|name| selector.matches(name).unwrap()).count(), 450);
}

#[test]
fn a_match_that_would_take_long_is_refused_with_the_position() {
    let (short, long) = (noise(2_000), noise(4 << 20));
    let query = log("|~ `a[ab]{1000}[^ab]`");
    let mut matcher = query.matcher();
    assert_eq!(matcher.matches(&event(short.as_bytes())), Ok(false));
    let error = matcher.matches(&event(long.as_bytes())).unwrap_err();
    assert!(error.message().contains("too much work for the event at position 7"), "{}", error.message());
    assert!(matcher.work() < 300_000_000 && query.pattern_bytes() < 200_000);
    assert_eq!(matcher.matches(&event(format!("{}c", "a".repeat(1_001)).as_bytes())), Ok(true));

    let needles = format!("|= `c`{}", " or `c`".repeat(2_000));
    assert!(log(&needles).matcher().matches(&event(long.as_bytes())).is_err());
}

#[test]
fn a_selector_that_is_costly_for_many_streams_is_refused() {
    let selector = Selector::parse("{stream=~`.*a([ab]?){500}a[ab]{40}c`}").unwrap();
    let names = noise(100_000);
    let refusal = (0..1_000).find_map(|at| selector.matches(&names[at * 100..][..100]).err());
    assert!(refusal.unwrap().message().contains("the selector takes too much work"));
}

#[test]
fn fields_that_would_take_many_times_the_event_are_refused() {
    let wide = |count| {
        let fields: Vec<_> = (0..count).map(|n| format!(r#""{n}":1"#)).collect();
        format!(r#"{{"{}":{{{}}}}}"#, "n".repeat(240), fields.join(","))
    };
    let paths =
        |count| format!("| json {}", Vec::from_iter((0..count).map(|n| format!("p{n}=`a`"))).join(","));
    let long = format!(r#"{{"a":"{}"}}"#, "x".repeat(2 << 20));
    let labels =
        |stages: &str, line: &str| log(stages).matcher().labels(&event(line.as_bytes())).map(|all| all.len());
    assert_eq!((labels("| json", &wide(5_000)), labels(&paths(3), &long)), (Ok(5_001), Ok(4)));
    for refused in [labels("| json", &wide(100_000)), labels(&paths(60), &long)] {
        assert!(refused.unwrap_err().message().contains("position 7 take too much memory"));
    }
    assert_eq!(labels("| json | keep stream, a", &wide(100_000)), Ok(1));
}

#[test]
fn stages_that_multiply_an_event_are_refused() {
    let long = format!(r#"{{"a":[{}1]}}"#, "1,".repeat(1 << 20));
    for (stages, line, words) in [
        ("| line_format `{{__line__}}{{__line__}}`".repeat(40), "a", "too much memory"),
        (format!("| logfmt {}", "| label_format a=`{{.a}}{{.a}}`".repeat(40)), "a=1", "too much memory"),
        ("| json a=`a[*]`".to_owned(), &long, "too much memory"),
        ("| regexp `(?P<a>[1,]{300})`".to_owned(), &long, "too much work"),
        ("| decolorize".repeat(1_000), &long, "too much work"),
    ] {
        let error = log(&stages).matcher().labels(&event(line.as_bytes())).unwrap_err();
        assert!(error.message().contains(words), "{stages}: {}", error.message());
    }
    let sigma = ids(128).iter().map(|id| format!("a=~`(?i).*{id}.*`")).collect::<Vec<_>>().join(" or ");
    assert_eq!(
        log(&format!("| logfmt | {sigma}"))
            .matcher()
            .matches(&event(format!("a={}", ids(128)[127]).as_bytes())),
        Ok(true)
    );
}
