//! What the parser accepts, and what it says about the rest.

use types::error::Code;

use crate::query::{LogQuery, QUERY_BYTES_MAX, Query, parse_duration};

fn refusal(query: &str) -> String {
    let error = Query::parse(query).expect_err(query);
    assert_eq!(error.code(), Code::Malformed);
    error.message().to_owned()
}

#[test]
fn what_grafana_and_logcli_send_is_accepted() {
    for query in [
        r#"{stream="a"} |= `` | json | __error__=`` | logfmt | drop __error__, __error_details__"#,
        r#"sum by (level, detected_level) (count_over_time({stream="a"} |= "" | drop __error__[1m]))"#,
        r#"SUM(count_over_time(({stream="a"} | json | (a=1 OR b=2)) [1h30m])) BY (a)"#,
        r#"count_over_time({stream="a"}[5m] | json a, b="c" != "x")"#,
        r#"(rate(({stream="a"}[1000ms])) >= .5)"#,
        "({stream=\"a#\"} # a comment with \"\n |= \"\\a\\101\\x41\\u00e9\\U0001f600\") # the end",
        r#"{stream="a"} | json != "x" | pattern="a" | offset > 1 or keep!="""#,
    ] {
        assert!(Query::parse(query).is_ok(), "{}", refusal(query));
    }
}

/// `§` marks the column of the error.
#[test]
fn a_refusal_names_the_construct_and_its_column() {
    for (marked, words) in [
        (r#"{a="é"} | line_format §"{{.a | upper}}""#, r#"".a | upper" is not supported"#),
        ("{} §| unwrap a", "within a function"),
        ("sum_over_time({}[1m])§", "needs | unwrap"),
        ("{} | pattern §`<a><b>`", "between two captures"),
        ("{} | regexp `(a)`§", "a named group"),
        ("{} §|> `<_>`", "pattern filter `|>` is not supported"),
        ("§stddev by (a) (rate({}[1m]))", "`stddev` is not supported"),
        ("sum(§label_replace(rate({}[1m])))", "`label_replace` is not supported"),
        ("rate({}[1m]) / on (a) §group_left rate({}[1m])", "`group_left` is not supported"),
        ("rate({}[1m]) or 0§", "vector(0)"),
        ("{} |= ip(§`10.0.0.0/33`)", "a network such as"),
        ("{} | took > §10x", "is not a number"),
        ("{} | logfmt §--strict", "parameters of logfmt are not supported"),
        ("{} | drop a§=`b`", "conditions in drop and keep"),
        ("{} | user§.name=`a`", "write `_`"),
        ("{} | a=§b", "expected a string in quotes, found `b`"),
        ("{} | a§==`b`", "write ="),
        ("{} | json a=§`b..c`", "invalid path"),
        ("{} |= §'a'", "double quotes"),
        (r#"{} |~ "a§\d""#, "backticks"),
        (r#"{} |= §"a"#, "no closing quote"),
        ("{} | a=~§`a)|(b`", "invalid regular expression: unopened group"),
        (r"{} |~ §`(\pL{100}){100}`", "too large"),
        ("rate({}§)", "a range such as [5m]"),
        ("rate({}[§0s])", "a duration"),
        ("topk(§0, rate({}[1m]))", "above 0"),
        ("{} | §stats count()", "count_over_time"),
        ("{} | json | §count", "count_over_time"),
        ("§error", "a stream selector"),
        ("§", "found the end of the query"),
    ] {
        let column = marked.chars().position(|character| character == '§').unwrap() + 1;
        let message = refusal(&marked.replace('§', ""));
        assert!(
            message.contains(&format!("at column {column}: ")) && message.contains(words),
            "{marked}: {message}"
        );
    }
    assert!(refusal("{}\n | distinct a").contains("line 2, column 4"));
    assert!(LogQuery::parse("rate({}[1m])").unwrap_err().message().contains("metric query"));
}

#[test]
fn size_and_nesting_have_limits() {
    let nested = |depth| format!("{{}} | {}a=1{}", "(".repeat(depth), ")".repeat(depth));
    let long = |len| format!("{{}} |= `{}`", "a".repeat(len - 8));
    assert!(Query::parse(&nested(32)).is_ok() && Query::parse(&long(QUERY_BYTES_MAX)).is_ok());
    for (query, words) in [
        (nested(33), "32 levels"),
        (format!("{{}} | {}", "a=1 or a=1 ".repeat(1_000)), "32 levels"),
        ("(".repeat(16_000), "32 levels"),
        ("sum(".repeat(4_000), "32 levels"),
        (format!("rate({}", "(".repeat(16_000)), "32 levels"),
        (format!("vector(1){}", ">0".repeat(33)), "32 levels"),
        (long(QUERY_BYTES_MAX + 1), "the limit is 16384"),
        (format!("{{}} |~ `{}a{}`", "(".repeat(4_000), ")".repeat(4_000)), "nested"),
        (format!("{{}}{}", " |~ `a`".repeat(129)), "128 regular expressions"),
        (format!("{{}}{}", " | json".repeat(9)), "8 parsers"),
        (format!("1{}", "^1".repeat(5_000)), "32 levels"),
        (format!("1{}", "+rate({}[1m])".repeat(9)), "8 ranges"),
        (format!("{{}} | json a{}", ", a".repeat(64)), "64 paths"),
        (format!("{{}} | {}=1", "a".repeat(257)), "256 bytes"),
    ] {
        assert!(refusal(&query).contains(words), "{}", refusal(&query));
    }
}

#[test]
fn durations_are_exact() {
    for (text, ns) in
        [("1h30m", 5_400_000_000_000), ("1.5ms", 1_500_000), ("1w1ns", 604_800_000_000_001), ("0", 0)]
    {
        assert_eq!(parse_duration(text), Some(ns), "{text}");
    }
    for text in ["", "5", "m", ".s", "1.2.3s", "-1s", "1h 1m", "1h2", "600y", "1x"] {
        assert_eq!(parse_duration(text), None, "{text}");
    }
}
