//! What a query is told about its fields.

use super::{event, pushed};
use crate::query::{Counter, Event, Query, SettingsTable, Steps, StreamSettings, View};

fn advice(query: &str, view: View, is_empty: bool) -> String {
    let Some(advisor) = Query::parse(query).unwrap().with_view(view).advisor(is_empty) else {
        return String::new();
    };
    let (mut sample, line) = (
        advisor.sample(),
        pushed(
            r#"{"who":{"userName":"Ann"},"sender":"u1","seq":1,"verb":"get","targets":[{"id":1}],"log":"{\"code\":1}"}"#,
        ),
    );
    sample.add([event(&line)].into_iter());
    advisor.warnings(&sample).concat()
}

#[test]
fn advice_comes_from_the_real_fields() {
    for (query, is_empty, words) in [
        ("{} | json | userName!=`ann`", false, "did you mean who_userName?"),
        ("{} | json | who_userName=`ann`", true, "has the value \"Ann\""),
        ("{} | json | column=`get`", true, "the value that you ask for is in verb"),
        ("{} | json | log=`{`", true, "compares the whole value"),
        ("{} | json | targets_id=1", true, "targets_id=\"targets[*].id\""),
        ("{} | json | code=1", true, "line_format \"{{.log}}\""),
        ("{verb!=`get`}", false, "filter by | json | verb="),
        ("{App=`a`}", true, "has the label App; did you mean app?"),
        ("{} | verb!=`get` | json", false, "verb is empty in every event: add | json before it"),
        (
            "topk(1, sum by (verb) (rate({} [1d])))",
            false,
            "verb is empty in every event: add | json before it",
        ),
        ("{} | json | sender=`u1`", true, "use sender_extracted"),
        ("{} | json | sender!=`u1`", false, "use sender_extracted"),
        ("{sender=`u1`}", true, "use sender_extracted, after | json"),
        ("{} | json | seq>5", false, "use seq_extracted"),
        ("sum by (sender) (rate({} | json [1d]) * 60)", false, "use sender_extracted"),
        ("max_over_time({} | json | unwrap seq [1d])", false, "use seq_extracted"),
        ("sum by (stream) (rate({app=`a`} [1d]))", false, "use stream_extracted"),
        ("{} | stream=`stdout`", true, "use stream_extracted"),
    ] {
        let said = advice(query, View::Line, is_empty);
        assert!(said.contains(words), "{query}: {said}");
    }
    assert!(advice("{} | json | verb=`get`", View::Stored, true).contains("view=line"));
    for query in [
        "{stream=`stdout`}",
        "{stream=`a`, app=`a`}",
        "{} | json | sender=`a` sender_extracted=`u1`",
        "{app=`a`} | trace_id=`8` | json | verb=`put` line!=``",
        "sum by (stream, level) (rate({} [1d]))",
    ] {
        assert_eq!(advice(query, View::Line, true), "", "{query}");
    }
}

#[test]
fn a_sender_that_is_excluded_without_its_id_is_named() {
    let warning = |filter: &str| Query::parse(&format!(r#"{{stream="a"}} | {filter}"#)).unwrap().warning();
    for filter in [r#"sender!="bob""#, r#"seq>1 and sender!="bob""#] {
        assert!(warning(filter).unwrap().starts_with(r#"sender!="bob" does not exclude"#), "{filter}");
    }
    for filter in [r#"sender!="bob#1""#, r#"sender!="""#, r#"sender!~"bob(#.*)?""#, r#"json | user!="bob""#] {
        assert_eq!(warning(filter), None, "{filter}");
    }
}

/// The commands that a slow count advises, where each of the streams has the same 200 events.
fn column_advice(query: &str, streams: &[&str], settings: &SettingsTable) -> Vec<String> {
    let Query::Metric(query) = Query::parse(query).unwrap() else { panic!("{query}") };
    let mut counter = Counter::new(&query, Steps { start_ns: 9, end_ns: 9, step_ns: 1 }, 1 << 20).unwrap();
    let line = |id: u32| {
        let uri = format!("/{}", (id % 50).to_string().repeat(50));
        format!(r#"{{"id":{id},"uri":"{uri}","verb":"get","level":"info","user":{{"name":"ann"}},"a b":1}}"#)
    };
    let lines = Vec::from_iter((0..200).map(line));
    for stream in streams {
        counter.add(9, &Event { stream, ..event(lines[9].as_bytes()) }).unwrap();
    }
    let Some(advisor) = counter.column_advisor() else { return Vec::new() };
    let mut sample = advisor.sample();
    sample.add(lines.iter().map(|line| event(line.as_bytes())));
    let warning = advisor.warning(&sample, settings).unwrap_or_default();
    warning
        .split('`')
        .filter_map(|command| Some(command.strip_prefix("scribe streams set ")?.to_owned()))
        .collect()
}

#[test]
fn a_slow_count_names_the_columns_that_would_serve_it() {
    let by = |names: &str, stages: &str| {
        format!("sum by ({names}) (count_over_time({{stream=~`.+`}} {stages} [1h]))")
    };
    let none = SettingsTable::default();
    let own = StreamSettings { columns: vec!["id".into(), "verb".into()], ..StreamSettings::default() };
    let some = none.clone().with("au*", own).unwrap();
    for (query, streams, settings, expected) in [
        (by("verb", "| json"), &["audit"][..], &none, &["audit --columns verb,__line__"][..]),
        (by("level", "| json"), &["audit"], &none, &["audit --columns level,__line__"]),
        (by("level", "| json | user_name=`ann`"), &["audit"], &none, &["audit --columns user.name,__line__"]),
        (by("x", r#"| json x=`["a b"]`"#), &["audit"], &none, &[r#"audit --columns '["a b"],__line__'"#]),
        (by("verb", "| json"), &["app-a", "app-b"], &none, &["'app-*' --columns verb,__line__"]),
        // The present columns stay, and so does the pattern that has them.
        (by("user_name", "| json"), &["audit"], &some, &["'au*' --columns id,verb,user.name"]),
        (by("verb, level", "| json"), &["audit"], &some, &[]),
        (by("verb", "| json"), &["audit", "web"], &some, &["web --columns verb,__line__"]),
        (
            by("user_name", "| json"),
            &["audit", "web"],
            &some,
            &["'au*' --columns id,verb,user.name", "web --columns user.name,__line__"],
        ),
        // Columns would not serve these.
        (by("vreb", "| json"), &["audit"], &none, &[]),
        (by("verb", "| json | uri=~`.*9.*`"), &["audit"], &none, &[]),
        (by("verb", "| json | id > 5"), &["audit"], &none, &[]),
        (by("verb", "|= `get` | json"), &["audit"], &none, &[]),
        (by("verb", "| logfmt"), &["audit"], &none, &[]),
        (by("verb", ""), &["audit"], &none, &[]),
        ("count_over_time({stream=`audit`} | json [1h])".into(), &["audit"], &none, &[]),
    ] {
        assert_eq!(column_advice(&query, streams, settings), expected, "{query}");
    }
}
