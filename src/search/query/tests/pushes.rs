//! What a query sees of a pushed entry.

use proptest::{collection::vec, prelude::*};

use super::{
    event, log, model,
    properties::{check_skipping, damaged_line},
    pushed, shown,
};
use crate::query::{Event, LabelSet, LogQuery, Pushed, Selector, View};

#[test]
fn labels_select_in_both_views_and_stages_see_their_own() {
    let json = r#"{"user":"Jos\u00e9","app":"shop","time":"own"}"#;
    for (query, line, in_line, in_stored) in [
        ("{app=`error-pages`, stream_extracted=`stdout`, sender=`ann`}", "", true, true),
        ("{stream=`audit`, app!=`error-pages`}", "", false, false),
        ("{trace_id=`7`}", "", false, false),
        ("{} | trace_id=`7`", "", true, false),
        ("{} |= `error`", "GET /", false, true),
        ("{} |~ `^GET`", "GET /", true, false),
        ("{} | logfmt | msg=`disk full`", r#"level=error msg="disk full""#, true, false),
        ("{} | json | user=`José` app_extracted=`shop` time=`own`", json, true, false),
        ("{} | json | labels_app=`error-pages` metadata_trace_id=`7` line=`GET /`", "GET /", true, true),
        ("{} | json | logfmt | time=`own`", "time=own", true, false),
        ("{} | json a=`labels.app` | a=`error-pages`", json, true, true),
        ("{} | json | line_format `{{.line}}` | json | user=`José`", json, true, true),
    ] {
        let matches = |view| {
            !check_skipping(&LogQuery::parse(query).unwrap().with_view(view), &[pushed(line)]).is_empty()
        };
        assert_eq!((matches(View::Line), matches(View::Stored)), (in_line, in_stored), "{query}");
    }
    let labels =
        log("| json | line!=``").with_view(View::Line).matcher().labels(&event(&pushed(r#"{"a":1}"#)));
    assert_eq!(
        shown(&labels.unwrap()),
        "a=1 app=error-pages service_name=error-pages stream=audit stream_extracted=stdout trace_id=7"
    );
}

#[test]
fn stdout_and_stderr_also_select_by_the_pushed_label() {
    let of = |output| String::from_utf8(pushed("x")).unwrap().replace("stdout", output);
    let events = [
        ("logs", of("stdout")),
        ("logs", of("stderr")),
        ("logs", of("other")),
        ("logs", "plain".to_owned()),
        ("stderr", "plain".to_owned()),
        ("stderr", of("stdout")),
    ];
    for (text, expected) in [
        ("{stream=`stderr`}", &[1, 4, 5][..]),
        ("{app=`error-pages`, stream=`stderr`}", &[1, 5]),
        ("{stream=`logs`, stream=`stderr`}", &[1]),
        ("{stream!=`stderr`}", &[0, 2, 3]),
        ("{stream=~`std(out|err)|other`}", &[0, 1, 4, 5]),
        ("{stream!~`stdout|stderr`}", &[2, 3]),
        ("{stream=~`s.*`}", &[4, 5]),
        ("{stream=`other`}", &[]),
        (&Selector::text_of_stream("stderr"), &[4, 5]),
    ] {
        let query = LogQuery::parse(text).unwrap();
        assert_eq!(query.prefilter().is_some(), text.contains("app"), "{text}");
        for (number, (stream, line)) in events.iter().enumerate() {
            let (event, is_wanted) = (Event { stream, ..event(line.as_bytes()) }, expected.contains(&number));
            for view in [View::Line, View::Stored] {
                assert_eq!(
                    query.clone().with_view(view).matcher().matches(&event),
                    Ok(is_wanted),
                    "{text} {number}"
                );
            }
            let labels = LabelSet::of(event.line).unwrap_or_default();
            assert_eq!(query.selector().matches_series(stream, &labels), Ok(is_wanted), "{text} {number}");
            assert!(!is_wanted || query.selector().only_stream().is_none_or(|only| only == *stream));
        }
    }
}

#[test]
fn only_the_exact_form_is_a_push() {
    let exact = String::from_utf8(pushed("x")).unwrap();
    for (old, new) in [
        ("000000006Z", "006Z"),
        (r#""x""#, r#""\u005c""#),
        (r#""7""#, "7"),
        ("}}", r#"},"a":1}"#),
        ("}}", ",}}"),
    ] {
        assert!(Pushed::of(exact.replace(old, new).as_bytes()).is_none(), "{new}");
    }
}

#[test]
fn an_otlp_event_has_its_service_as_a_label() {
    let of = |name| {
        format!(
            r#"{{"resourceLogs":[{{"resource":{{"attributes":[{{"key":"service.name","value":{{"stringValue":"{name}"}}}}]}}}}]}}"#
        )
    };
    assert_eq!(
        check_skipping(&LogQuery::parse("{service_name=`a/b`}").unwrap(), &[of("a"), of(r"a\/b")]),
        [1]
    );
}

#[test]
fn a_push_has_a_service_name() {
    let of = |labels: &str| {
        format!(
            r#"{{"time":"2026-01-02T03:04:05.000000006Z","labels":{{{labels}}},"line":"service_name=own"}}"#
        )
    };
    let events = [
        of(r#""app":"a","service_name":"given""#),
        of(r#""app":"a","job":"j""#),
        of(r#""app":"","job":"j""#),
        of(r#""host":"h""#),
        "plain".to_owned(),
    ];
    for (test, expected) in [
        ("=`given`", &[0][..]),
        ("=`a`", &[1]),
        ("=~`a|j`", &[1, 2]),
        ("=`unknown_service`", &[3]),
        ("=~`(?i)UNKNOWN.*|a`", &[1, 3]),
        ("!=`a`", &[0, 2, 3, 4]),
        ("=``", &[4]),
    ] {
        let query = LogQuery::parse(&format!("{{service_name{test}}}")).unwrap();
        assert_eq!(check_skipping(&query, &events), expected, "{test}");
        let filter = log(&format!("| service_name{test}")).with_view(View::Line);
        assert_eq!(check_skipping(&filter, &events), expected, "{test}");
        let by_outline = (0..events.len()).filter(|at| {
            let labels = LabelSet::of(events[*at].as_bytes()).unwrap_or_default();
            query.selector().matches_labels(&labels).unwrap()
        });
        assert_eq!(Vec::from_iter(by_outline), expected, "{test}");
    }
    let mut matcher = LogQuery::parse("{service_name=`a`} | logfmt").unwrap().with_view(View::Line).matcher();
    let labels = matcher.labels(&event(events[1].as_bytes())).unwrap();
    assert_eq!(shown(&labels), "app=a job=j service_name=a service_name_extracted=own stream=audit");
}

proptest! {
    #[test]
    fn any_line_is_decoded_as_it_was_pushed(parts in vec(damaged_line(), 0..8)) {
        let mut decoded = Vec::new();
        Pushed::of(&pushed(parts.concat())).unwrap().decode_line(&mut decoded);
        prop_assert_eq!(decoded, parts.concat());
    }

    #[test]
    fn a_pushed_line_matches_as_a_plain_one_does(stages in model::stages(), lines in vec(damaged_line(), 12)) {
        // The push has a label of this name.
        let query = log(&model::text_of(&stages).replace("stream_extracted", "a")).with_view(View::Line);
        let entries: Vec<_> = lines.iter().map(pushed).collect();
        prop_assert_eq!(check_skipping(&query, &entries), check_skipping(&query, &lines));
    }
}

#[test]
fn the_prefilter_passes_a_quote_in_any_spelling() {
    assert_eq!(check_skipping(&log("|= `ann`"), &[r#"\u0022 \" \u0022"#, r#"\"\u0061nn"#]), [1]);
}
