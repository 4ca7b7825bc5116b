//! Lines that belong to the lines before them although they match `--multiline`. A pattern sees one line, and so cannot tell an
//! entry of a slow log from its second line, or Python's next traceback from the same exception's.

use std::sync::LazyLock;

use regex::bytes::{RegexSet, RegexSetBuilder};

const CHAINED: &str = "(During handling of the above exception|The above exception was the direct cause)";

/// How a line begins, and how the one before it does.
const PAIRS: [(&str, &str); 9] = [
    (r"Caused by: ", r"\s+(at |\.\.\. )"),
    (CHAINED, r"."),
    (r"Traceback \(most", CHAINED),
    (r"Traceback \(most", r"Exception in thread .*:$"),
    (r"goroutine \d+ .*\]:$|\[signal |runtime stack:", r"panic: |fatal error: |\[signal |\t"),
    (
        r"[\w./-]+[\w.*()\[\]]*\(.*\)$|created by |exit status \d",
        r"goroutine \d+ |runtime stack:|\t.*\.(go|s):\d",
    ),
    (r"Stack trace:$", r"."),
    (r"#\d+ ", r"Stack trace:$|#\d+ .*\)$"),
    (r"[}\])][;,]?$", r"\s"),
];

static SETS: LazyLock<Option<(RegexSet, RegexSet)>> = LazyLock::new(|| {
    let set = |starts: [&str; PAIRS.len()]| {
        RegexSetBuilder::new(starts.map(|start| format!("^(?:{start})"))).unicode(false).build().ok()
    };
    set(PAIRS.map(|pair| pair.0)).zip(set(PAIRS.map(|pair| pair.1)))
});

/// Whether `line` goes on with `event`.
pub(super) fn goes_on(event: &[u8], line: &[u8]) -> bool {
    let mut before = event.trim_ascii_end().rsplit(|byte| *byte == b'\n').map(<[u8]>::trim_ascii_end);
    if line.starts_with(b"# User@Host: ") {
        return event.starts_with(b"# Time: ")
            && before.all(|line| line.starts_with(b"# ") && !line.starts_with(b"# User@Host: "));
    }
    if line.first().is_none_or(u8::is_ascii_digit) {
        return false;
    }
    let is_paired = SETS.as_ref().is_some_and(|(lines, lasts)| {
        lines.is_match(line) && {
            let lasts = lasts.matches(before.clone().next().unwrap_or_default());
            lines.matches(line).iter().any(|pair| lasts.matched(pair))
        }
    });
    is_paired
        || names_exception(line)
            && before
                .find(|line| !line.starts_with(b" "))
                .is_some_and(|line| line.starts_with(b"Traceback (most"))
}

/// As the last line of Python's traceback does.
fn names_exception(line: &[u8]) -> bool {
    let name = line.iter().take_while(|byte| byte.is_ascii_alphanumeric() || b"._".contains(byte)).count();
    name > 0 && matches!(line[name..], [] | [b':', b' ', ..])
}
