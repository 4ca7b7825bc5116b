//! The engine against the model, and on bytes that follow no rule.

use proptest::{
    collection::vec,
    prelude::*,
    sample::{Index, select},
};
use serde_json::Value;

use super::{
    event, log,
    model::{self, Model},
};
use crate::query::{
    LogQuery, Needs, Query, Steps, TimeField,
    escapes::unescape_inner,
    pattern::{Allowance, Extent, Pattern},
    quote, unescape_line,
    work::Work,
};

fn is_satisfied(needs: &Needs, line: &[u8]) -> bool {
    let is_word = |byte: &u8| byte.is_ascii_alphanumeric() || b"_.".contains(byte) || *byte > 127;
    let has = |bytes: &[u8], is_value: bool, may_be_inner: bool| {
        let mut decoded = Vec::new();
        unescape_line(line, &mut decoded);
        let mut forms = vec![line.to_vec(), decoded.clone()];
        while may_be_inner && unescape_inner(&mut decoded) {
            forms.push(decoded.clone());
        }
        forms.iter().any(|text| {
            text.windows(bytes.len()).enumerate().any(|(at, window)| {
                // In damaged JSON anything may follow an object, but its brace has ended the word.
                let joins = |ends: [Option<&u8>; 2]| ends.into_iter().all(|end| end.is_some_and(is_word));
                let touches_word = joins([text[..at].last(), bytes.first()])
                    || joins([bytes.last(), text.get(at + bytes.len())]);
                window.eq_ignore_ascii_case(bytes) && !(is_value && touches_word)
            })
        })
    };
    match needs {
        // The tests of line fields ask real filters.
        Needs::Nothing | Needs::InLineField(_) => true,
        Needs::InPushedLine(needs) => {
            let mut texts = line.to_vec();
            texts.push(0);
            let mut decoded = Vec::new();
            crate::query::Pushed::of(line).inspect(|pushed| pushed.decode_line(&mut decoded));
            texts.extend(decoded);
            is_satisfied(needs, &texts)
        }
        Needs::Text(bytes) => has(bytes, false, true),
        Needs::Value(bytes) => has(bytes, true, false),
        Needs::InnerValue(bytes) => has(bytes, true, true),
        Needs::All(parts) => parts.iter().all(|part| is_satisfied(part, line)),
        Needs::Any(parts) => parts.iter().any(|part| is_satisfied(part, line)),
    }
}

/// Checks that neither needs nor prefilter skip a matching line, and returns those lines' numbers.
pub fn check_skipping(query: &LogQuery, lines: &[impl AsRef<[u8]>]) -> Vec<usize> {
    let lines: Vec<&[u8]> = lines.iter().map(AsRef::as_ref).collect();
    let (mut matcher, needs, prefilter, block) =
        (query.matcher(), query.needs(), query.prefilter(), lines.concat());
    let (mut matching, mut start, mut candidate) = (Vec::new(), 0, None);
    for (number, line) in lines.iter().enumerate() {
        let end = start + line.len();
        if let Some(prefilter) = &prefilter
            && candidate.is_none_or(|at| at < start)
        {
            candidate = Some(prefilter.find(&block[start..]).map_or(usize::MAX, |at| start + at));
        }
        if matcher.matches(&event(line)).unwrap() {
            assert!(is_satisfied(&needs, line), "{needs:?} skips {}", line.escape_ascii());
            assert!(candidate.is_none_or(|at| at < end), "the prefilter skips {}", line.escape_ascii());
            matching.push(number);
        }
        start = end;
    }
    matching
}

const DAMAGE: &[&[u8]] = &[
    b"", b"\"", b"\\", b"\\u", b"\\ud83d", b"\\ude00", b"\xff", b"\xc3", b"{", b"}", b"[", b"]", b",", b":",
    b"=", b" ", b"\x01", b"0", b"-", b".", b"e", b"null", b"a=",
];

pub fn damaged_line() -> impl Strategy<Value = Vec<u8>> {
    (model::line(), vec((any::<Index>(), 0..2_usize, select(DAMAGE)), 0..3)).prop_map(|(line, edits)| {
        let mut line = line.into_bytes();
        for (at, removed, added) in edits {
            let at = at.index(line.len() + 1);
            line.splice(at..line.len().min(at + removed), added.iter().copied());
        }
        line
    })
}

const LETTERS: &[&[u8]] = &[
    b"a",
    b"k",
    b"s",
    b"A",
    b"K",
    b"ask",
    b"\\/",
    b"\\u006b",
    b"\\u212a",
    b"\xc5\xbf",
    b"\xc3\xa9",
    b"\xff",
];

/// Patterns over few letters, so that they often match.
fn pattern() -> impl Strategy<Value = String> {
    let atom = select(
        &["a", "k", "s", "K", "ask", "/", "[ak]", "[aA]", "[^a]", ".", r"\b", "é", r"\x{fffd}", ""][..],
    );
    atom.prop_map(str::to_owned).prop_recursive(3, 12, 4, |inner| {
        prop_oneof![
            3 => vec(inner.clone(), 2..5).prop_map(|parts| parts.concat()),
            1 => vec(inner.clone(), 2..4).prop_map(|parts| format!("({})", parts.join("|"))),
            1 => (inner.clone(), select(&["?", "*", "+", "{2}"][..])).prop_map(|(part, count)| format!("(?:{part}){count}")),
            1 => inner.prop_map(|part| format!("(?i:{part})")),
        ]
    })
}

const TOKENS: &[&str] = &[
    "{", "}", "(", ")", "[", "]", ",", "|", "|=", "|~", "!=", "=", "=~", ">", "-", "+", "\"", "`", "\\", "#",
    "\n", "é", "a", "\"a\"", "\"[\"", r#""\\Q""#, "5m", "0", "1e999", "json", "or", "by", "sum", "topk",
    "vector", "keep", "",
];
const QUERIES: &[&str] = &[
    r#"{ stream =~ "a.*" } |= "a" or "\x41" |~ `[a-c]\d{2}` | json a = "b[0]" , c | ( a > 1 or b != "" ) | keep a"#,
    r#"topk ( 2 , sum by ( a ) ( rate ( { } | logfmt | drop b [ 5m ] ) ) > 1 )"#,
    "vector ( 1 ) + vector ( 1 )",
    "{ } | unpack | pattern `<a>:<b>` | regexp `(?P<c>.)` | label_format d = a , e = `{{.b}}` | line_format `{{.e}}` != ip ( `::1` )",
    "sort ( 2 * quantile_over_time ( 0.5 , { } | logfmt | unwrap bytes ( a ) [ 5m ] offset 1ns ) by ( a ) ) or on ( ) absent_over_time ( { } [ 1m ] )",
];

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn filters_and_labels_are_the_models(stages in model::stages(), lines in vec(model::line(), 24)) {
        let (query, mut model) = (log(&model::text_of(&stages)), Model::new(&stages));
        let (mut matcher, matching) = (query.matcher(), check_skipping(&query, &lines));
        for (number, line) in lines.iter().enumerate() {
            let expected = model.run(&event(line.as_bytes()));
            prop_assert_eq!(matching.contains(&number), expected.is_some(), "{}", line);
            if let Some(mut labels) = expected {
                labels.retain(|name, _| name != "seq" && name != "sender");
                prop_assert_eq!(matcher.labels(&event(line.as_bytes())).unwrap(), Vec::from_iter(labels), "{}", line);
            }
        }
    }

    #[test]
    fn any_label_of_a_damaged_line_finds_it(line in damaged_line(), parser in select(&["json", "logfmt", "json x=`a`, y=`b[0]`", "pattern `<x>n<y>:<_>`", "regexp `a(?P<x>.{1,3})`", "json | label_format x=`{{.a}}-{{.b}}`", "json | line_format `x={{.a}}{{.b}}` | logfmt"][..])) {
        for (name, value) in log(&format!("| {parser}")).matcher().labels(&event(&line)).unwrap() {
            let query = log(&format!("| {parser} | {name}={}", quote(&value)));
            prop_assert_eq!(check_skipping(&query, &[b"\\ud83d\\".as_slice(), &line, b"\\ude00"]).contains(&1), true, "{}", name);
        }
    }

    #[test]
    fn a_line_is_json_if_serde_says_so(lines in vec(damaged_line(), 16)) {
        // One parser skips all values and the other reads them.
        let mut matchers = ["| json | __error__=``", "| json | a!=`x` | b!=`x` | __error__=``"].map(|stages| log(stages).matcher());
        for line in lines {
            let text = String::from_utf8_lossy(&line);
            let is_object = serde_json::from_str::<&serde_json::value::RawValue>(&text).is_ok_and(|raw| raw.get().starts_with('{'));
            for matcher in &mut matchers {
                prop_assert_eq!(matcher.matches(&event(&line)).unwrap(), is_object, "{}", text);
            }
            TimeField::parse("a").unwrap().time_ns(&line);
        }
    }

    #[test]
    fn a_path_gives_what_a_pointer_gives(lines in vec(model::line(), 16)) {
        let paths = [("p", "/a"), ("q", "/a/b"), ("r", "/b/1"), ("s", "/a.b"), ("t", "/b/0/é")];
        let mut matcher = log(r#"| json p="a", q="a.b", r="b[1]", s=`["a.b"]`, t="b[0].é""#).matcher();
        for line in lines {
            let Ok(root) = serde_json::from_str::<Value>(&line) else { continue };
            let labels: model::Labels = matcher.labels(&event(line.as_bytes())).unwrap().into_iter().collect();
            for (name, pointer) in paths {
                let found = labels.get(name).map_or("", String::as_str);
                // A pointer also takes "1" for a key.
                let nested = root.pointer(pointer).filter(|_| name != "r" || root["b"].is_array());
                match nested.filter(|value| !value.is_null()).or(root.get("a.b").filter(|_| name == "q")) {
                    None | Some(Value::Null) => prop_assert_eq!(found, ""),
                    Some(Value::String(text)) => prop_assert_eq!(found, text),
                    Some(value) => prop_assert_eq!(&serde_json::from_str::<Value>(found).unwrap(), value),
                }
            }
        }
    }

    #[test]
    fn no_pattern_skips_a_match(
        pattern in pattern(),
        texts in vec(vec(select(LETTERS), 0..5), 64),
    ) {
        let lines: Vec<_> = texts.iter().map(|parts| [br#"{"v":""#.as_slice(), &parts.concat(), br#""}"#].concat()).collect();
        check_skipping(&log(&format!("|~ `{pattern}`")), &lines);
        check_skipping(&log(&format!("| json | v=~`{pattern}`")), &lines);
    }

    #[test]
    fn a_pattern_matches_what_the_regex_crate_matches(
        parts in vec(prop_oneof![4 => pattern(), 1 => select(&["^", "$", r"\B", "(?m:^)", "\n"][..]).prop_map(str::to_owned)], 1..4),
        texts in vec(vec(select(&["a", "k", "s", "K", "ask", "é", "ſ", " ", "\n"][..]), 0..6), 64),
    ) {
        let pattern = parts.concat();
        let theirs = pattern.replace(r"\b", r"(?-u:\b)").replace(r"\B", r"(?-u:\B)");
        for (extent, theirs) in [(Extent::Whole, format!("^(?s:{theirs})$")), (Extent::Part, theirs)] {
            let (ours, theirs) = (Pattern::new(&pattern, extent, &mut Allowance::default()).unwrap(), regex::Regex::new(&theirs).unwrap());
            for text in texts.iter().map(|parts| parts.concat()) {
                prop_assert_eq!(ours.is_match(text.as_bytes(), &mut Work::new(u64::MAX)), Ok(theirs.find(&text).is_some()), "{:?}", text);
            }
        }
    }

    #[test]
    fn any_part_of_a_line_finds_it_at_any_offset(line in damaged_line(), cut: (Index, Index), padding in 1_900..2_100_usize, is_decoded: bool) {
        let mut text = line.clone();
        if is_decoded {
            unescape_line(&line, &mut text);
        }
        let text = &text[cut.0.index(text.len() + 1)..];
        let query = log("").containing(&text[..cut.1.index(text.len() + 1)]);
        prop_assert!(check_skipping(&query, &[vec![b'~'; padding], line]).contains(&1));
    }

    #[test]
    fn a_quoted_text_is_itself(text: String) {
        let query = LogQuery::parse(&format!("{{stream={}}}", quote(&text))).unwrap();
        prop_assert_eq!(query.selector().named_streams(), [text]);
    }

    #[test]
    fn no_pattern_panics(patterns in vec(r"[\\\[\]{}()^:Qpx0-2,é-]{0,8}", 8)) {
        for pattern in patterns {
            let _ = Query::parse(&format!("{{}} |~ `{pattern}`"));
        }
    }

    #[test]
    fn a_damaged_query_runs_or_is_refused(mutants in vec((select(QUERIES), vec((any::<Index>(), select(TOKENS)), 1..3)), 16)) {
        for (query, edits) in mutants {
            let mut tokens: Vec<_> = query.split(' ').collect();
            edits.into_iter().for_each(|(at, token)| *at.get_mut(&mut tokens) = token);
            match Query::parse(&tokens.join(" ")) {
                Ok(Query::Log(query)) => drop(check_skipping(&query, &[r#"{"b":[2],"c":"a12"}"#])),
                Ok(Query::Metric(query)) => {
                    let steps = Steps { start_ns: 0, end_ns: 9, step_ns: 3 };
                    super::metrics::evaluate(&query, steps, &["", "a=1"]).unwrap();
                }
                Err(error) => prop_assert!(error.message().contains("column"), "{}", error.message()),
            }
        }
    }
}
