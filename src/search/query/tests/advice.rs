//! What a query is told about its fields.

use super::{event, pushed};
use crate::query::{Query, View};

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

#[test]
fn plain_events_that_have_the_field_hide_no_warning_about_later_ones() {
    let query = Query::parse("sum by (app) (rate({} | json [1d]))").unwrap().with_view(View::Line);
    let (advisor, push) = (query.advisor(false).unwrap(), pushed(r#"{"app":"own"}"#));
    let mut sample = advisor.sample();
    sample.add([&b"{}"[..], br#"{"app":"a"}"#, br#"{"unread":1}"#, &push].map(event).into_iter());
    assert!(advisor.warnings(&sample).concat().contains("use app_extracted"));
    assert!(!sample.fields.contains_key("unread"));
}

/// Each count of pushed entries parsed 200 of them in full, which took longer than the count.
#[test]
fn further_pushes_are_sampled_only_where_a_label_hides_a_field_of_the_query() {
    let pushes = [r#"{"verb":"get"}"#, r#"{"unread":1}"#, r#"{"app":"own"}"#].map(pushed);
    for (by, stages, words) in
        [("verb", "| json", ""), ("app", "", ""), ("app", "| json", "use app_extracted")]
    {
        let query = Query::parse(&format!("sum by ({by}) (rate({{}} {stages} [1d]))")).unwrap();
        let advisor = query.with_view(View::Line).advisor(false).unwrap();
        let mut sample = advisor.sample();
        sample.add(pushes.iter().map(|push| event(push)));
        let said = advisor.warnings(&sample).concat();
        assert!(said.contains(words) && said.is_empty() == words.is_empty(), "{by} {stages}: {said}");
        assert!(!sample.fields.contains_key("unread"), "{by} {stages}");
    }
}

#[test]
fn names_outside_ascii_get_a_spelling_that_works_and_a_warning_of_collisions() {
    let said = Query::parse(r#"{} | json | Имя="ann""#).unwrap_err().to_string();
    assert!(said.contains(r#"| json field="Имя", and then use field"#), "{said}");
    let line = r#"{"Имя":"ann","Тип":"login","Größe":1}"#.as_bytes();
    let Query::Log(advised) = Query::parse(r#"{} | json field="Имя" | field="ann""#).unwrap() else {
        panic!()
    };
    assert_eq!(advised.matcher().matches(&event(line)), Ok(true));
    let warnings = |name: &str| {
        let advisor = Query::parse(&format!("{{}} | json | {name}=`1`")).unwrap().advisor(false).unwrap();
        let mut sample = advisor.sample();
        sample.add([event(line)].into_iter());
        advisor.warnings(&sample).concat()
    };
    assert!(warnings("___").contains(r#"calls both "Имя" and "Тип" ___"#));
    assert_eq!(warnings("Gr__e"), "");
    assert!(Query::parse("{} | tail 5").unwrap_err().to_string().contains("--limit"));
}
