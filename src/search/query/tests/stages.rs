//! The stages that capture, format and convert, and fields of imperfect JSON and of arrays.

use super::{event, log, properties::check_skipping, shown};
use crate::query::ignoring_case;

#[test]
fn stages_give_these_labels_and_lines() {
    for (stages, line, labels, new_line) in [
        ("| pattern `<ip> <_> [<at>] <rest>`", "::1 - [a b] c d", "at=a b ip=::1 rest=c d", None),
        ("| pattern `<<a>> <b>!<c>`", "<1> 2", "a=1 b=2", None),
        ("| pattern `x <a>`", "yx 1", "", None),
        (r"| regexp `(?P<seq>\d+)(?P<unit>ms)?`", "took 12s", "seq_extracted=12", None),
        ("| unpack", r#"{"pod":"a","n":1,"_entry":"x\ty"}"#, "pod=a", Some("x\ty")),
        ("| unpack", r#"{"pod":"a"}"#, "", None),
        ("| decolorize | logfmt", "a=\x1b[1;31mred\x1b[0m", "a=red", Some("a=red")),
        (
            "| json | line_format `{{.log}}` | json | drop log",
            r#"{"log":"{\"a\":1}\n"}"#,
            "a=1",
            Some("{\"a\":1}\n"),
        ),
        (
            "| logfmt | label_format c=a, sender=`{{ .b }} {{- .x }}!`",
            "a=1 b=2",
            "b=2 c=1 sender_extracted=2!",
            None,
        ),
        ("| json", r#"{"a":NaN,"b":[-Infinity],"c":1}"#, "a=NaN c=1", None),
        ("| json", "{\"a\":\"C:\\dir\t\",\"b\":1,\"c\":12", "__error__=JSONParserErr a=C:\\dir\t b=1", None),
        ("| json x=`a.b`", r#"{"a":{"b":1,"c"#, "__error__=JSONParserErr x=1", None),
        ("| json x=`a[*].b[*]`", r#"{"a":[{"b":[1,2]},{},{"b":["3"]}]}"#, "x=1,2,3", None),
    ] {
        let (mut matcher, event) =
            (log(&format!("{stages} | drop stream")).matcher(), event(line.as_bytes()));
        assert_eq!(shown(&matcher.labels(&event).unwrap()), labels, "{stages}");
        assert_eq!(matcher.line(&event), new_line.unwrap_or(line).as_bytes(), "{stages}");
    }
}

#[test]
fn filters_tell_these_lines_apart() {
    for (stages, yes, no) in [
        ("| logfmt | line_format `{{.a}}{{.b}}` |= `12`", "a=1 b=2", "c=12"),
        ("| decolorize |= `red alert`", "red\x1b[0m alert", "red"),
        ("| regexp `id(?P<n>..)` | n=`12`", "id123", "id312"),
        ("|= ip(`10.1.0.0/16`)", "from 10.1.2.3:80", "from 110.1.2.3"),
        ("| logfmt | a=ip(`2001:db8::1-2001:db8::9`)", "a=2001:db8::2", "a=2001:db8::a"),
        ("| logfmt | a>=1m30s", "a=90.5s", "a=900ms"),
        ("| logfmt | a>1KB", "a=1KiB", "a=1000"),
        ("| json id=`[*].id` | id=`d`", r#"[{"id":"c"},{"id":"d"}]"#, r#"[{"id":"c,d"}]"#),
        ("| json id=`[*]` | id!=`d`", "[]", r#"["c","d"]"#),
        ("| json n=`[*]` | n>5", "[1,6]", "[1,5]"),
    ] {
        assert_eq!(check_skipping(&log(stages), &[yes, no]), [0], "{stages}");
    }
}

#[test]
fn only_filters_are_made_to_ignore_case() {
    assert_eq!(
        ignoring_case("{a=`B`} |= `a.` or `b` != ip(`::1`) | json c=`D` | c!=`e` or c=~`f.` or c=1").unwrap(),
        r#"{a=`B`} |~ "(?i)a\\." or "(?i)b" != ip(`::1`) | json c=`D` | c!~"(?i)e" or c=~"(?i)f." or c=1"#
    );
}
