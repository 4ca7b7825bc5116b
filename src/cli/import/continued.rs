//! Recognises a log of text whose events go on over several lines, and finds the pattern of their first lines.

use std::{collections::BTreeSet, ops::Range, sync::LazyLock};

use proof::terminal::{printable, shell_word};
use regex::bytes::{Regex, RegexBuilder, RegexSet, RegexSetBuilder};

use super::doubt::Doubt;

/// A log shows how its events begin within this many lines, after a banner.
const BANNER_LINES_MAX: u64 = 100;

/// So many lines without a time between two events belong to the first. Fewer may be a program's other output.
const BARE_LINES_MIN: u64 = 3;

const SHOWN_CHARS: usize = 60;

/// How much a start says about the lines that lack it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    /// One program's format, in which every event has it.
    Exclusive,
    /// As `Exclusive`, in a program's output.
    Console,
    /// A time or a level. A log may have several.
    Usual,
    /// Says nothing about the other lines.
    Other,
    /// Only what the log's first line happens to begin with.
    Guessed,
}

/// How events begin. The first match counts.
const STARTS: [(Kind, &str); 28] = [
    // apt's history and terminal logs, and java.util.logging.
    (Kind::Exclusive, r"(Start-Date|Log started): "),
    (Kind::Console, r"[A-Z][a-z]{2} \d\d, \d{4} \d+:"),
    // The slow log of MySQL and MariaDB, its short format, and their general log.
    (Kind::Exclusive, r"# (Time: \d|User@Host: )"),
    (Kind::Exclusive, r"# Query_time: "),
    (Kind::Exclusive, r"(\d{6} +\d+:\d\d:\d\d|\d{4}-\d\d-\d\dT\S+|\t)\t *\d+ [A-Z][A-Za-z ]*\t"),
    // PostgreSQL's csvlog, ModSecurity, OpenLDAP's audit log, OSSEC's alerts and wevtutil's text.
    (Kind::Exclusive, r#"\d{4}-\d\d-\d\d [\d:.]+ [\w+-]+,("[^"]*")?,("[^"]*")?,\d+,"#),
    (Kind::Exclusive, r"-{2,3}\w+-{1,3}A--$"),
    (Kind::Exclusive, r"# (add|modify|modrdn|delete) \d{10} "),
    (Kind::Exclusive, r"\*\* Alert \d"),
    (Kind::Exclusive, r"Event\[\d+\]:?$"),
    (Kind::Usual, r"\d{4}[-/.]\d\d[-/.]\d\d"),
    (Kind::Usual, r"\[\d{4}[-/.]\d\d[-/.]\d\d"),
    (Kind::Usual, r"\[?([A-Z][a-z]{2} ){1,2} ?\d+ \d\d:"),
    (Kind::Usual, r"\[?\d\d?[-/.](\d\d?|[A-Z][a-z]{2})[-/.]\d\d"),
    (Kind::Usual, r"\[?\d\d:\d\d:\d\d"),
    (Kind::Usual, r"[IWEF]\d{4} \d\d:"),
    (Kind::Usual, r"(\[[^\]]+\] | |\[)?(TRACE|DEBUG|INFO|WARN(ING)?|ERROR|FATAL|CRITICAL)\b"),
    (Kind::Usual, r"(time|ts|t|level)="),
    // .NET's console, and PostgreSQL behind any prefix.
    (Kind::Usual, r"[a-z]{4}: \S+\[\d+\]$"),
    (Kind::Usual, r"(\S.{0,99} )?(LOG|STATEMENT|DETAIL|HINT|CONTEXT|ERROR|FATAL|WARNING):  "),
    // A crash, and a request in an access log.
    (Kind::Other, r"(panic: |Exception in thread )"),
    (Kind::Other, r"\S+ \S+ \S+ \[\d\d/[A-Z][a-z]{2}/\d{4}:"),
    // A JSON object on a line of its own, which `| json` would no longer find within another event.
    (Kind::Other, r#"\{".*\}\s*$"#),
    (Kind::Guessed, r"\d"),
    (Kind::Guessed, r"\["),
    (Kind::Guessed, r"<\d+>"),
    (Kind::Guessed, r"\x1b"),
    (Kind::Guessed, r"[A-Za-z].{0,59}\d:\d\d:\d\d"),
];

/// The indexes of the [`STARTS`] of MySQL's logs, and how the greeting begins that each start of the server adds to them.
const OF_MYSQL: Range<usize> = 2..5;
const MYSQL_GREETING: &str = r"^\S.*, Version: .* started with:$";

fn compiled(pattern: &str) -> Option<Regex> {
    RegexBuilder::new(&format!("^(?:{pattern})")).unicode(false).build().ok()
}

static MATCHERS: LazyLock<[Option<Regex>; STARTS.len()]> =
    LazyLock::new(|| STARTS.map(|(_, start)| compiled(start)));

/// Reads a line that has none of a log's starts once, however many starts there are.
static MATCHER_SET: LazyLock<Option<RegexSet>> = LazyLock::new(|| {
    RegexSetBuilder::new(STARTS.map(|(_, start)| format!("^(?:{start})"))).unicode(false).build().ok()
});

/// Lines that begin no event: those of the traces of Java, Python, Go and PHP, and the second line of MariaDB's greeting.
static TRACE: LazyLock<Option<Regex>> = LazyLock::new(|| {
    compiled(
        r#"\s+(at |File ")|Traceback \(most|Caused by: |goroutine \d+ \[|(PHP )?Stack trace:|Version: '"#,
    )
});

static CLOCK: LazyLock<Option<Regex>> = LazyLock::new(|| compiled(r".*\d:\d\d:\d\d"));

/// A line that has nothing but a time, as above each entry of Oracle's logs.
static HEADING: LazyLock<Option<Regex>> = LazyLock::new(|| {
    compiled(
        r"([A-Z][a-z]{2} ){2} ?\d+ [\d:]{8} \d{4}( [+-][\d:]{5})?$|\d{4}-\d\d-\d\dT[\d:]{8}\.\d{6}[+-][\d:]{5}$",
    )
});
const HEADING_BYTES: Range<usize> = 23..33;

fn is_match(pattern: &Option<Regex>, line: &[u8]) -> bool {
    pattern.as_ref().is_some_and(|pattern| pattern.is_match(line))
}

/// Takes the lines of one input, in order.
#[derive(Debug, Default)]
pub(super) struct Continued {
    lines: u64,
    /// How many events of text have begun, and how many indented JSON objects they have announced.
    events: u64,
    payloads: u64,
    /// The indexes of the [`STARTS`] that have occurred, and of the latest.
    starts: Vec<usize>,
    latest_start: usize,
    is_exclusive: bool,
    last: Last,
    /// The first of the latest lines that have neither a start nor a time, and their number.
    bare: Option<(String, u64)>,
    /// The first line that goes on with an earlier one.
    example: Option<String>,
    /// A line that the next may show to be `unclear`.
    suspect: Option<String>,
    /// The first line that a pattern may put on the wrong side: one with a time but no start that stands between two events, or one
    /// with another start in the middle of a trace.
    unclear: Option<String>,
}

/// What a line was.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Last {
    Start,
    /// A start that is only a time.
    Heading,
    /// A start that ends with a colon.
    Announcement,
    /// Has a time, and no start.
    Timed,
    Bare,
    #[default]
    Indented,
}

impl Continued {
    pub(super) fn add(&mut self, line: &[u8]) {
        self.lines += 1;
        match self.start_of(line) {
            Some(start) => self.begin(start, line),
            None if self.lines > 1 => self.go_on(line),
            None => {}
        }
    }

    /// How many of the events so far are text, or belong to it.
    pub(super) fn events(&self) -> u64 {
        self.events + self.payloads
    }

    fn begin(&mut self, start: usize, line: &[u8]) {
        self.events += u64::from(!line.starts_with(b"{"));
        if let Some((first, BARE_LINES_MIN..)) = self.bare.take() {
            self.example.get_or_insert(first);
        }
        if let Some(suspect) = self.suspect.take().filter(|_| self.last == Last::Timed) {
            self.unclear.get_or_insert(suspect);
        }
        if self.last == Last::Bare && start != self.latest_start && STARTS[start].0 == Kind::Usual {
            self.suspect = Some(printable(line, SHOWN_CHARS));
        }
        self.latest_start = start;
        self.last = match line {
            [.., b':'] => Last::Announcement,
            _ if HEADING_BYTES.contains(&line.len()) && is_match(&HEADING, line) => Last::Heading,
            _ => Last::Start,
        };
    }

    fn go_on(&mut self, line: &[u8]) {
        let (last, is_usual) = (self.last, self.has(Kind::Usual));
        self.last = match line.first() {
            Some(first) if first.is_ascii_whitespace() => Last::Indented,
            _ if is_usual && is_match(&CLOCK, line) => Last::Timed,
            _ => Last::Bare,
        };
        match (last, self.last, self.suspect.take()) {
            (Last::Timed, Last::Timed, suspect) => self.suspect = suspect,
            (Last::Start, Last::Indented, Some(suspect)) => _ = self.unclear.get_or_insert(suspect),
            (Last::Start, Last::Timed, _) if self.unclear.is_none() => {
                self.suspect = Some(printable(line, SHOWN_CHARS))
            }
            _ => {}
        }
        let is_payload = last == Last::Announcement && line.starts_with(b"{") && line.contains(&b'\n');
        self.payloads += u64::from(is_payload);
        if self.example.is_some() {
            return;
        }
        if self.is_exclusive
            || is_payload
            || self.last == Last::Indented && !self.starts.is_empty()
            || (last, self.last) == (Last::Heading, Last::Bare)
            || is_match(&TRACE, line)
        {
            self.example = Some(printable(line, SHOWN_CHARS));
        } else if is_usual && self.last == Last::Bare {
            self.bare.get_or_insert_with(|| (printable(line, SHOWN_CHARS), 0)).1 += 1;
        } else {
            self.bare = None;
        }
    }

    fn has(&self, kind: Kind) -> bool {
        self.starts.iter().any(|at| STARTS[*at].0 == kind)
    }

    fn start_of(&mut self, line: &[u8]) -> Option<usize> {
        if let Some(known) = self.starts.iter().find(|at| is_match(&MATCHERS[**at], line)) {
            return Some(*known);
        }
        if self.is_exclusive || self.starts.is_empty() && self.lines > BANNER_LINES_MAX {
            return None;
        }
        let may_be = |kind| match kind {
            Kind::Exclusive | Kind::Console => self.starts.is_empty(),
            Kind::Usual => true,
            Kind::Other => self.has(Kind::Usual),
            Kind::Guessed => self.lines == 1,
        };
        let found = MATCHER_SET.as_ref()?.matches(line).iter().find(|at| may_be(STARTS[*at].0))?;
        self.starts.push(found);
        self.is_exclusive = matches!(STARTS[found].0, Kind::Exclusive | Kind::Console);
        Some(found)
    }

    /// The regular expression for `--multiline`; none if no line had a known start.
    fn pattern(&self) -> Option<String> {
        let mut starts = self.starts.clone();
        starts.sort_unstable();
        let greeting = starts.first().filter(|at| OF_MYSQL.contains(*at)).map(|_| MYSQL_GREETING.to_owned());
        let starts = starts.iter().map(|at| format!("^{}", STARTS[*at].1)).chain(greeting);
        starts.reduce(|first, second| first + "|" + &second)
    }

    /// The flags that this log needs once it has an event of several lines.
    pub(super) fn flags(&self) -> Option<String> {
        self.pattern().map(|pattern| format!("--multiline {}", shell_word(&pattern)))
    }

    pub(super) fn doubt(&self) -> Option<Doubt> {
        let mut doubt = doubt(self.example.as_ref()?, &self.pattern().unwrap_or_else(|| r"^\S".to_owned()));
        doubt.is_of_file = self.has(Kind::Exclusive);
        if let Some(line) = &self.unclear {
            doubt.flags.clear();
            doubt.aim = format!(
                "The file does not show whether `{line}` begins an event, so give --multiline a pattern for the first line of each"
            );
        }
        Some(doubt)
    }
}

fn doubt(example: &str, pattern: &str) -> Doubt {
    let line = example.trim_start_matches("\\t").trim();
    let what = format!("some events seem to have several lines, and `{line}` would be stored by itself");
    Doubt::new(what, "To keep each event whole", &["--multiline", pattern])
}

/// Takes the events of a log of JSON objects, between which a crash may have written a stack trace as text.
#[derive(Debug, Default)]
pub(super) struct RawTraces {
    pub(super) objects: u64,
    /// The first words of the lines of text that begin an event.
    starts: BTreeSet<String>,
    /// The text since the last object.
    text: Option<Text>,
    example: Option<String>,
}

#[derive(Debug, Default)]
struct Text {
    first_words: BTreeSet<String>,
    has_trace: bool,
}

impl RawTraces {
    /// The starts of objects, and of the traces of Python, Java and Go.
    const STARTS: &str = r"^\{|^Traceback |^Exception in |^panic: ";
    const WORDS_MAX: usize = 20;

    pub(super) fn add(&mut self, event: &[u8], is_json: bool) {
        if is_json && event.trim_ascii_start().starts_with(b"{") {
            self.objects += 1;
            // Without a trace, each line is an event.
            let words = self.text.take().filter(|text| !text.has_trace).map(|text| text.first_words);
            let room = Self::WORDS_MAX.saturating_sub(self.starts.len());
            self.starts.extend(words.into_iter().flatten().take(room));
            return;
        }
        let Some(text) = &mut self.text else {
            self.text = Some(Text::default());
            self.starts.extend(Self::first_word(event).filter(|_| self.starts.len() < Self::WORDS_MAX));
            return;
        };
        if !text.has_trace && is_match(&TRACE, event) {
            text.has_trace = true;
            self.example.get_or_insert_with(|| printable(event.trim_ascii(), SHOWN_CHARS));
        }
        if !text.has_trace && text.first_words.len() < Self::WORDS_MAX {
            text.first_words.extend(Self::first_word(event));
        }
    }

    /// As a pattern; none for an indented line, or a known start.
    fn first_word(line: &[u8]) -> Option<String> {
        let letters = line.iter().take(SHOWN_CHARS).take_while(|byte| byte.is_ascii_alphabetic());
        let word = match line.first()? {
            b'0'..=b'9' => r"\d".to_owned(),
            byte if byte.is_ascii_punctuation() => regex::escape(&char::from(*byte).to_string()),
            _ => letters.copied().map(char::from).collect(),
        };
        (!["", r"\{", "Traceback", "panic"].contains(&&*word) && !line.starts_with(b"Exception in "))
            .then_some(word)
    }

    pub(super) fn doubt(&self) -> Option<Doubt> {
        Some(doubt(self.example.as_ref()?, &self.pattern()))
    }

    fn pattern(&self) -> String {
        self.starts.iter().fold(Self::STARTS.to_owned(), |pattern, word| pattern + "|^" + word)
    }
}

#[cfg(test)]
mod tests {
    use input::events::split::{Options, Splitter};
    use proptest::prelude::*;

    use super::*;

    /// For each program, events as it writes them. The first has one line.
    const LOGS: [&[&str]; 13] = [
        &["[71] LOG:  checkpoint starting", "[72] ann@shop STATEMENT:  select *\n\tfrom t"],
        &["shop 15:04:05 up", "shop 15:04:06 failed\njava.lang.Error\n\tat a.B.c(B.java:1)"],
        &[
            "2026-03-05T15:04:05.116516Z\t   11 Quit\t",
            "2026-03-05T15:04:05.116517Z\t   11 Query\tselect 1 from t where at >\n2024-01-02",
        ],
        &[
            "2026-03-05 15:04:05.123 UTC,,,71,,65e7.47,1,\"checkpoint\"",
            "2026-03-05 15:04:05.124 UTC,\"ann\",\"shop\",72,\"[local]\",65e7.48,1,\"select 1\nfrom t\"",
        ],
        &[
            "2026-03-05 15:04:05.123 UTC [71] LOG:  checkpoint starting: time",
            "2026-03-05 15:04:05.124 UTC [72] ann@shop STATEMENT:  select *\n\tfrom t where at >\n\t'2024-01-02 00:00:00'",
        ],
        &[
            "2026-03-05 15:04:05,123 INFO  [main] app.Main - up",
            "2026-03-05 15:04:05,124 ERROR [main] app.Main - failed\njava.lang.IllegalStateException: no\n\tat app.Main.run(Main.java:7)\nCaused by: java.io.IOException\n\t... 1 more",
        ],
        &[
            "INFO:root:up",
            "ERROR:root:failed\nTraceback (most recent call last):\n  File \"a.py\", line 3, in <module>\n    1 / 0\nZeroDivisionError: division by zero",
        ],
        &[
            "15:04:05.123 [main] INFO app - up",
            "15:04:05.124 [main] WARN app - slow\nselect 1\nfrom t\nwhere a\n\tand b",
        ],
        &["[main] INFO app - up", "[pool-1] ERROR app - failed\njava.lang.Error\n\tat a.B.c(B.java:1)"],
        &[
            "2026-03-05 15:04:05 0 [Note] InnoDB: Buffer pool(s) load completed",
            "2026-03-05 15:04:05 0 [Note] mariadbd: ready for connections.\nVersion: '10.11.6-MariaDB'  socket: '/run/m.sock'",
        ],
        &["260305 15:04:05\t     5 Connect\troot@localhost on", "\t\t     5 Query\tselect 1\nfrom t"],
        &[
            "I0305 15:04:05.123456       1 main.go:9] up",
            "E0305 15:04:05.123457       1 run.go:7] panic\ngoroutine 1 [running]:\nmain.main()\n\t/a.go:5",
        ],
        &["Mar 05, 2026 3:04:05 PM Main main", "Mar 05, 2026 3:04:06 PM Main main\nINFO: up"],
    ];

    const CHAINED: &str = "Traceback (most recent call last):\n  File \"a.py\", line 1\nKeyError: 'a'\n\n\
        During handling of the above exception, another exception occurred:\n\n\
        Traceback (most recent call last):\n  File \"a.py\", line 3\nValueError";

    const BETWEEN_OBJECTS: [&str; 8] = [
        CHAINED,
        "Listening on port 80",
        "[GIN] 200 GET /",
        "2026/03/05 15:04:05 http: TLS handshake error",
        "Traceback (most recent call last):\n  File \"a.py\", line 3, in <module>\nZeroDivisionError: division by zero",
        "java.lang.IllegalStateException: no\n\tat app.Main.run(Main.java:7)\nCaused by: java.io.IOException",
        "panic: nil map\ngoroutine 1 [running]:\nmain.main()\n\t/a.go:5",
        "TypeError: a is not a function\n    at main (/a.js:1:1)",
    ];

    fn split(text: &str, pattern: Option<String>) -> Vec<String> {
        let (mut options, mut stored) = (Options::default(), Vec::new());
        options.multiline = pattern.map(|pattern| Regex::new(&pattern).unwrap());
        options.goes_on = Some(crate::import::inseparable::goes_on);
        let mut splitter = Splitter::with_options(options);
        let emit = &mut |event: &[u8], _| {
            stored.push(String::from_utf8_lossy(event).into_owned());
            Ok(())
        };
        splitter.push(text.as_bytes(), emit).and_then(|()| splitter.end(emit)).unwrap();
        stored
    }

    fn read(text: &str) -> Continued {
        let mut continued = Continued::default();
        text.lines().for_each(|line| continued.add(line.as_bytes()));
        continued
    }

    proptest! {
        #[test]
        fn each_line_is_an_event_or_the_advised_pattern_gives_the_events(
            log in proptest::sample::select(&LOGS[..]),
            picks in proptest::collection::vec(0..2_usize, 1..150),
        ) {
            let events = Vec::from_iter(picks.iter().map(|pick| log[*pick]));
            let text = events.join("\n");
            let continued = read(&text);
            prop_assert_eq!(continued.doubt().is_some(), picks.contains(&1));
            prop_assert_eq!(split(&text, continued.doubt().and(continued.pattern())), events);
        }

        #[test]
        fn traces_between_objects_are_found_and_the_advised_pattern_keeps_both_whole(
            texts in proptest::collection::vec(proptest::sample::select(&BETWEEN_OBJECTS[..]), 1..20),
        ) {
            // A program greets at each start, also right after its crash.
            let run = |text| ["Starting app", "Version 1.2", r#"{"level":"info"}"#, text];
            let events = Vec::from_iter(texts.iter().copied().flat_map(run));
            let (text, mut traces) = (events.join("\n"), RawTraces::default());
            text.lines().for_each(|line| traces.add(line.as_bytes(), line.starts_with('{')));
            prop_assert_eq!(traces.doubt().is_some(), texts.iter().any(|text| text.contains('\n')));
            prop_assert_eq!(split(&text, traces.doubt().map(|_| traces.pattern())), events);
        }
    }

    #[test]
    fn traces_stay_whole_in_a_log_without_starts() {
        let go = "panic: nil map\n[signal SIGSEGV]\n\ngoroutine 1 [running]:\nmain.(*A).run(0x1)\n\t/a.go:5 +0x1\n\
                  created by main.main\n\t/a.go:9\nexit status 2";
        let java = "java.lang.Error\n\tat a.B.c(B.java:1)\nCaused by: java.io.IOException\n\t... 1 more";
        let events =
            ["up", CHAINED, "up", go, "up", java, "Error: no\n    at main (/a.js:1:1) {\n  code: 1\n}", "up"];
        let text = events.join("\n");
        assert_eq!(split(&text, read(&text).doubt().unwrap().flags.pop()), events);
    }

    #[test]
    fn a_line_that_may_or_may_not_begin_an_event_is_named_in_place_of_a_pattern() {
        let trace = "2026-03-05 15:04:05 ERROR failed\njava.lang.Error\n";
        for (line, rest) in [
            ("ERROR: duplicate key", "LINE\n\tat a.B.c(B.java:1)"),
            (
                "cron ran at 15:04:06",
                "\tat a.B.c(B.java:1)\n2026-03-05 15:04:06 up\nLINE\n2026-03-05 15:04:07 up",
            ),
        ] {
            let doubt = read(&format!("{trace}{}", rest.replace("LINE", line))).doubt().unwrap();
            assert!(doubt.flags.is_empty() && doubt.aim.contains(line), "{doubt:?}");
        }
    }

    #[test]
    fn an_object_among_events_of_text_stays_by_itself() {
        let events = ["INFO up", r#"{"a":1}"#, "ERROR failed\n\tat a.B.c(B.java:1)"];
        let continued = read(&events.join("\n"));
        assert_eq!(split(&events.join("\n"), continued.doubt().and(continued.pattern())), events);
    }

    #[test]
    fn the_entries_of_apt_are_events() {
        let entry =
            "Start-Date: 2026-03-05  15:04:05\nCommandline: apt-get upgrade\nEnd-Date: 2026-03-05  15:04:06";
        let continued = read(&format!("{entry}\n{entry}"));
        assert_eq!(
            split(&format!("\n{entry}\n\n{entry}\n"), continued.doubt().and(continued.pattern())),
            [entry; 2]
        );
    }

    #[test]
    fn logs_with_one_event_a_line_raise_no_doubt() {
        for text in [
            "10.0.0.1 - - [05/Mar/2026:15:04:05 +0000] \"GET /\"\n::1 - - [05/Mar/2026:15:04:06 +0000] \"GET /\"",
            "2026/03/05 15:04:05 [notice] 7#7: start\nnginx: [warn] a duplicate\n2026/03/05 15:04:06 [notice] 7#7: exit",
            "Mar  5 15:04:05 web sshd[1]: a\n2026-03-05T15:04:06Z web b\n2026-03-05T15:04:07Z web c\n2026-03-05T15:04:08Z web d",
            "  .   ____\n /\\\\ / ___'_\n :: Spring Boot ::\n2026-03-05 15:04:05 INFO up",
            "Thu Mar 05 15:04:05 2026\n05-MAR-2026 15:04:05 * service_update * orcl * 0",
            "type=SYSCALL msg=audit(1772723045.123:7): pid=1\ntype=PATH msg=audit(1772723045.123:7): item=0",
            "a list\n  of things\n  that are indented",
        ] {
            assert_eq!(read(text).doubt(), None, "{text}");
        }
    }
}
