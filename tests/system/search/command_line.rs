//! `scribe search`, `streams`, `watch` and `export --query`; what commands print, and how they read times.

use std::{
    fs,
    io::{self, BufRead, BufReader, Read, Write},
    net::{Shutdown, TcpListener, TcpStream},
    ops::Range,
    process::{Child, Command, Stdio},
    sync::mpsc::{self, Receiver},
    thread,
};

use serde_json::{Value as Json, json};
use support::{
    process::{Node, Spec},
    programs::{self, exits_with},
    trio::Trio,
    wait::PATIENCE,
};

/// A node, and a directory in which `scribe` runs.
pub struct Site {
    pub node: Node,
    pub home: tempfile::TempDir,
}

impl Site {
    pub fn start() -> Self {
        let home = tempfile::tempdir().unwrap();
        Self { node: Spec::new(home.path(), 1).start_ready(), home }
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = programs::scribe();
        command.env("SCRIBE_SERVER", self.node.url()).current_dir(self.home.path()).args(arguments);
        command
    }

    /// Standard output and standard error.
    #[track_caller]
    pub fn scribe(&self, arguments: &[&str], code: i32) -> (String, String) {
        let output = self.command(arguments).output().unwrap();
        exits_with(&output, code);
        (String::from_utf8(output.stdout).unwrap(), String::from_utf8(output.stderr).unwrap())
    }

    #[track_caller]
    pub fn says(&self, arguments: &[&str], code: i32, expected: &str) {
        let (_, said) = self.scribe(arguments, code);
        assert!(said.contains(expected), "{arguments:?}: {said}");
    }

    #[track_caller]
    pub fn found(&self, arguments: &[&str]) -> String {
        self.scribe(&[&["search", "--values"], arguments].concat(), 0).0
    }
}

pub fn append(node: &Node, stream: &str, lines: &str) {
    let headers = [("Content-Type", "text/plain")];
    node.call("POST", &format!("/api/v1/events/{stream}"), &headers, lines.as_bytes()).is(200);
}

fn numbered(word: &str, numbers: Range<u32>) -> String {
    numbers.map(|number| format!("{word} {number}\n")).collect()
}

/// A command that runs until it is dropped.
pub struct Running {
    child: Child,
    pub out: Receiver<String>,
    pub errors: Receiver<String>,
}

impl Running {
    pub fn start(command: &mut Command) -> Self {
        fn lines(pipe: impl Read + Send + 'static) -> Receiver<String> {
            let (sender, lines) = mpsc::channel();
            thread::spawn(move || {
                BufReader::new(pipe)
                    .lines()
                    .map_while(Result::ok)
                    .try_for_each(|line| sender.send(line + "\n"))
            });
            lines
        }
        let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        Self { out: lines(child.stdout.take().unwrap()), errors: lines(child.stderr.take().unwrap()), child }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[track_caller]
pub fn take(lines: &Receiver<String>, count: usize) -> String {
    (0..count).map(|_| lines.recv_timeout(PATIENCE).unwrap()).collect()
}

#[test]
fn text_and_logql_find_all_matches_in_either_order() {
    let site = Site::start();
    let (escaped, other) =
        ("{\"user\":\"ann\",\"file\":\"\\/etc\\/shadow\"}\n", "cat /etc/shadow {stream=x}\n");
    append(&site.node, "audit", escaped);
    append(&site.node, "app", &(numbered("line", 0..1_500) + other));
    site.node.put("audit/0000000000000000", "/etc/shadow");

    assert_eq!(site.found(&["/etc/shadow"]), format!("{escaped}{other}"));
    assert_eq!(site.found(&["/etc/shadow", "--stream", "app"]), other);
    assert_eq!(site.found(&["{\"user\""]), escaped);
    assert_eq!(site.found(&["--stream", "audit", "| json | user=\"ann\""]), escaped);
    assert_eq!(site.found(&["{stream=x}", "--text"]), other);
    assert_eq!(site.found(&["{stream=\"app\"} |= \"line\""]), numbered("line", 0..1_500));
    let reversed: String = numbered("line", 0..1_500).split_inclusive('\n').rev().collect();
    assert_eq!(site.found(&["line", "--newest-first"]), reversed);
    assert_eq!(site.found(&["line", "--since", "3", "--until", "5"]), numbered("line", 2..4));
    assert_eq!(site.found(&["line", "--since", "1h", "-r", "-n", "1"]), "line 1499\n");
    site.says(&["search", "line", "--limit", "2"], 0, "stopped at --limit 2");

    let (row, said) = site.scribe(&["search", "ann"], 0);
    assert!(row.ends_with(&format!("Z          0  audit  {escaped}")) && said.is_empty(), "{row}{said}");
    let event: Json =
        serde_json::from_str(&site.scribe(&["search", "ann", "--format", "json"], 0).0).unwrap();
    assert_eq!(
        [&event["seq"], &event["stream"], &event["value"]],
        [&json!(0), &json!("audit"), &json!(escaped.trim())]
    );
    assert_eq!(
        site.scribe(&["export", "--values", "--stream", "audit", "--contains", "/etc/"], 0).0,
        escaped
    );

    let listed: Json = serde_json::from_str(&site.scribe(&["streams", "--format", "json"], 0).0).unwrap();
    assert_eq!(listed["streams"], site.node.get("/api/v1/events").json()["streams"]);
}

#[test]
fn a_tenant_searches_all_its_streams_and_no_others() {
    let mut site = Site::start();
    ["ours", "theirs"]
        .into_iter()
        .for_each(|stream| append(&site.node, stream, &format!("secret of {stream}")));
    let key = "the-long-key-of-the-tenant";
    let keys = format!("root:admin:the-long-key-of-the-admin,tenant:read-only@ours/:{key}");
    site.node.stop();
    site.node = site
        .node
        .spec
        .clone()
        .with(&[("SECURITY_AUTH_ENABLED", "true"), ("SECURITY_AUTH_API_KEYS", &keys)])
        .start_ready();
    let scribe = |arguments: &[&str], code| {
        exits_with(&site.command(arguments).env("SCRIBE_API_KEY", key).output().unwrap(), code)
    };
    assert_eq!(scribe(&["search", "secret", "--values", "--since", "1h"], 0), "secret of ours\n");
    assert_eq!(scribe(&["export", "--query", "secret", "--values", "--since", "1h"], 0), "secret of ours\n");
    assert!(!scribe(&["search", "--stream", "their"], 5).contains("theirs"));
    scribe(&["export", "--query", r#"{stream="theirs"}"#], 5);
    site.scribe(&["search", "secret"], 5);
}

#[test]
fn wrong_use_is_refused_before_a_server_is_asked() {
    let server = mock(|_| (500, "asked"));
    let count = "count_over_time({stream=\"a\"} [1h])";
    for (arguments, expected) in [
        (&["search", "{stream=x}"][..], "use --text"),
        (&["search", "{stream=\"a\"}", "--stream", "b"], "omit --stream"),
        (&["search", "a", "--since", "1h", "--until", "2h"], "--since is after --until"),
        (&["search", "a", "--time-field", "t"], "needs a time"),
        (&["search", "a", "--since", "1h", "--step", "1m"], "needs a metric query"),
        (&["search", "a", "--since", "2026-03-01T12:00"], "time zone"),
        (&["search", count, "--follow"], "does not support --follow"),
        (&["search", count, "--since", "7"], "needs a time"),
        (&["export", "--query", count], "must be a log query"),
        (&["export", "--query", "a", "--evidence", "dir"], "cannot prove a search complete"),
    ] {
        let said =
            exits_with(&programs::scribe().args(arguments).args(["--server", &server]).output().unwrap(), 2);
        assert!(said.contains(expected), "{arguments:?}: {said}");
    }
}

#[test]
fn counts_cover_the_whole_range() {
    let site = Site::start();
    append(&site.node, "audit", "user=ann\nuser=bob\nuser=bob\n");
    let query = "sum by (user) (count_over_time({stream=\"audit\"} | logfmt [1d]))";
    let table = site.scribe(&["search", query], 0).0;
    assert_eq!(table.split_whitespace().collect::<Vec<_>>(), ["VALUE", "user", "2", "bob", "1", "ann"]);

    // Today's step has not ended yet.
    let by_day = site.scribe(&["search", query, "--since", "2026-01-01", "--format", "json"], 0).0;
    let series = &serde_json::from_str::<Json>(&by_day).unwrap()["series"][1];
    assert_eq!((&series["labels"], &series["samples"][0]["value"]), (&json!({"user": "bob"}), &json!(2)));
    assert!(series["samples"][0]["time"].as_str().unwrap().ends_with("T00:00:00.000Z"), "{series}");
    site.says(&["search", &query.replace("audit", "audti")], 1, "did you mean audit?");
}

#[test]
fn a_time_field_selects_by_the_events_own_time() {
    let site = Site::start();
    let events = ["{\"t\":\"2020-01-01T10:00:00Z\"}\n", "{\"t\":\"2020-01-02T00:00:00Z\"}\n", "{}\n"];
    append(&site.node, "old", &events.concat());
    let range = [
        "--stream",
        "old",
        "--values",
        "--since",
        "2020-01-01",
        "--until",
        "2020-01-02",
        "--time-field",
        "t",
    ];
    for command in ["search", "export"] {
        let (found, said) = site.scribe(&[&[command][..], &range].concat(), 0);
        assert_eq!(found, events[0]);
        assert!(said.contains("warning") && said.ends_with("no time in t: 1\n"), "{said}");
    }
    site.scribe(&["streams", "set", "old", "--time-field", "t"], 0);
    site.says(
        &["search", "2020", "--stream", "old", "--since", "1h"],
        1,
        "select by the stream's time field",
    );
}

#[test]
fn a_query_is_exported_in_every_format() {
    let site = Site::start();
    append(&site.node, "audit", "a 1\nb \"2\"\na 3\n");
    for name in ["x.ndjson", "x.csv.gz", "x.parquet"] {
        let exported = |selection: &[&str]| {
            site.scribe(&[&["export", name], selection].concat(), 0);
            fs::read(site.home.path().join(name)).unwrap()
        };
        assert_eq!(
            exported(&["--query", "{stream=\"audit\"} != \"a\""]),
            exported(&["--since", "1", "--until", "2"])
        );
    }
}

#[test]
fn an_empty_result_is_explained() {
    let site = Site::start();
    append(&site.node, "audit", "a\n");
    for (command, code) in [("search", 1), ("export", 0)] {
        for (options, expected) in [
            (&["--stream", "audti"][..], "stream audti not found or not readable; did you mean audit?"),
            (&["--stream", "audit", "--until", "2020-01-01"], "ends before the first event of stream audit"),
            (&["--stream", "audit", "--since", "2100-01-01"], "begins after the last event of stream audit"),
        ] {
            site.says(&[&[command], options].concat(), code, expected);
        }
    }
    site.says(
        &["search", r#"| user!="ann""#],
        0,
        "the field user; to extract fields, add | json or | logfmt before it",
    );
    assert_eq!(site.found(&["-i", "A"]), "a\n");
    append(&site.node, "audit", r#"{"tags":["red"]}"#);
    site.says(&["search", r#"| json | tags="red""#], 1, "json skips arrays");
    for arguments in [["watch", "--stream", "audti"], ["watch", "--prefix", "audti/"]] {
        let said = take(&Running::start(&mut site.command(&arguments)).errors, 1);
        assert!(said.contains("stream audti not found") && said.ends_with(" audit?\n"), "{said}");
    }
}

#[test]
fn every_command_reads_the_same_times() {
    let site = Site::start();
    site.node.put("k", "v");
    for time in ["1h", "1h30m", "2020-01-01", "2020-01-01T14:00Z", "2020-01-01 14:00:00+01:00"] {
        assert_eq!(site.scribe(&["export", "--values", "--since", time], 0).0, "v\n");
        assert!(site.scribe(&["watch", "--limit", "1", "--from", time], 0).0.ends_with(" v\n"));
        site.says(&["get", "k", "--at", time], 1, "no record from before");
        site.says(&["audit", "--since", time], 1, "no matching audit events");
    }
    let warning = "warning: 1700000000 is read as a position, and is beyond the end of the ledger at 1; for a time, write 2023-11-14T22:13:20";
    site.says(&["export", "--until", "1700000000"], 0, warning);
    site.says(&["search", "v", "--until", "1700000000"], 1, warning);
    site.says(&["history", "k", "--before", "1700000000"], 0, warning);
    assert_eq!(site.scribe(&["export", "--until", "1"], 0).1, "");
}

#[test]
fn a_pipe_gets_whole_values_and_a_put_is_not_an_event() {
    let site = Site::start();
    let long = "x".repeat(200);
    site.node.put("audit/0000000000000007", &long);
    append(&site.node, "audit", "real\n");
    let watch = ["watch", "--from", "0", "--prefix", "audit/", "--limit", "2"];
    for arguments in [&watch[..], &["list"], &["history", "audit/0000000000000007"]] {
        assert!(site.scribe(arguments, 0).0.contains(&long), "{arguments:?}");
    }
    site.says(&watch, 0, "warning: record 0 is a plain put, not an event");
    let records = site.scribe(&[&watch[..], &["--format", "json"]].concat(), 0).0;
    let streams = records.lines().map(|line| serde_json::from_str::<Json>(line).unwrap()["stream"].take());
    assert_eq!(streams.collect::<Vec<_>>(), [Json::Null, json!("audit")]);
    assert!(
        site.scribe(&["watch", "--from", "0", "--stream", "audit", "--limit", "1"], 0).0.ends_with(" real\n")
    );
}

#[test]
fn a_terminal_gets_no_escape_codes_or_overrides() {
    if !support::require("script") {
        return;
    }
    let site = Site::start();
    let value = "a=\"\x1b[31m\x1b]0;title\x07\u{9b}\u{202e}end\"";
    append(&site.node, "s", value);
    for arguments in [
        "get s/0000000000000000",
        "get s/0000000000000000 --format json",
        "list",
        "history s/0000000000000000",
        "watch --from 0 --limit 1",
        "export",
        "export --csv",
        "export --values",
        "export --values /dev/stdout",
        "search end",
        "search end --values",
        "search end --format json",
    ] {
        let line =
            format!("'{}' --server {} {arguments}", programs::path("scribe").display(), site.node.url());
        let output = Command::new("script").args(["-qec", &line, "/dev/null"]).env("NO_COLOR", "1").output();
        let shown = exits_with(&output.unwrap(), 0);
        assert!(shown.contains("\\u202eend"), "{arguments}: {shown:?}");
        assert!(!shown.contains(['\x1b', '\x07', '\u{9b}', '\u{202e}']), "{arguments}: {shown:?}");
    }
    assert_eq!(site.found(&["end"]), format!("{value}\n"));
    assert_eq!(site.scribe(&["export", "--values"], 0).0, format!("{value}\n"));
    assert!(site.scribe(&["list"], 0).0.contains('\u{202e}'));
}

/// Serves each connection on a thread of its own; the URL.
fn serve(connection: impl Fn(TcpStream) + Clone + Send + 'static) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let connection = connection.clone();
            thread::spawn(move || connection(client));
        }
    });
    url
}

/// Answers each request with the status and the body that `answer` makes of its first line.
fn mock(answer: impl Fn(&str) -> (u16, &'static str) + Clone + Send + 'static) -> String {
    serve(move |mut client| {
        let lines = BufReader::new(&client).lines().map_while(Result::ok);
        let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
        let (status, body) = answer(head.first().map_or("", String::as_str));
        let length = body.len();
        let _ = write!(
            client,
            "HTTP/1.1 {status} X\r\nConnection: close\r\nContent-Length: {length}\r\n\r\n{body}"
        );
    })
}

#[test]
fn a_broken_search_resumes_at_another_server() {
    let site = Site::start();
    append(&site.node, "app", &numbered("line", 0..500));
    let target = site.node.spec.http;
    // The first page passes, and the second is cut.
    let proxy = serve(move |mut client| {
        let mut server = TcpStream::connect(target).unwrap();
        let (mut requests, responses) = (client.try_clone().unwrap(), server.try_clone().unwrap());
        thread::spawn(move || io::copy(&mut requests, &mut server));
        let _ =
            io::copy(&mut responses.take(20_000), &mut client).and_then(|_| client.shutdown(Shutdown::Both));
    });
    let servers = format!("{proxy},{}", site.node.url());
    assert_eq!(site.found(&["line", "--server", &servers]), numbered("line", 0..500));
    assert_eq!(site.found(&["line", "-r", "--server", &servers]), site.found(&["line", "-r"]));
}

#[test]
fn a_scan_outlasts_the_timeout_while_its_server_is_alive() {
    let (probed, probes) = crossbeam_channel::unbounded();
    let busy = mock(move |request| match request.contains("/livez") {
        true => (probed.send(()).map_or(500, |()| 200), ""),
        false if request.contains("/api/v1/streams") => (200, r#"{"settings":[]}"#),
        false => {
            assert_eq!(probes.iter().take(2).count(), 2);
            (200, r#"{"records":[{"key":"a/0000000000000000","value":"late","seq":0}],"next":1,"end":1}"#)
        }
    });
    let search = |url: &str| {
        programs::scribe()
            .args(["search", "late", "--values", "--timeout", "1", "--server", url])
            .output()
            .unwrap()
    };
    let silent = serve(|mut client| drop(io::copy(&mut client, &mut io::sink())));
    thread::scope(|scope| {
        scope.spawn(|| assert!(exits_with(&search(&silent), 4).contains("no answer")));
        assert_eq!(exits_with(&search(&busy), 0), "late\n");
    });
}

#[test]
fn a_server_that_lacks_a_route_gives_an_error_and_no_answer() {
    let old = mock(|_| (404, r#"{"type":"no-such-route","detail":"path not found"}"#));
    for arguments in [
        &["search", "a"][..],
        &["search", "a", "--follow"],
        &["search", "rate({stream=\"a\"} [1m])"],
        &["export", "--query", "a"],
        &["export", "--since", "1h", "--time-field", "t"],
        &["get", "a", "--at", "1h"],
        &["get", "a", "b"],
        &["member", "promote", "4"],
    ] {
        let said =
            exits_with(&programs::scribe().args(arguments).args(["--server", &old]).output().unwrap(), 2);
        assert!(said.contains("older than this scribe, upgrade it"), "{arguments:?}: {said}");
    }
}

#[test]
fn a_proxys_404_is_no_absent_key() {
    let proxy = mock(|_| (404, "<h1>Not Found</h1>"));
    for arguments in [&["get", "a"][..], &["get", "a", "b"], &["history", "a"]] {
        let said =
            exits_with(&programs::scribe().args(arguments).args(["--server", &proxy]).output().unwrap(), 2);
        assert!(said.contains("not from a ledger"), "{arguments:?}: {said}");
    }
}

#[test]
fn following_survives_the_death_of_the_leader() {
    let mut trio = Trio::start(&[]);
    let (leader, [other, _]) = (trio.leader(), trio.followers());
    let servers = [leader, other].map(|place| trio.nodes[place].url()).join(",");
    let batch = |numbers: Range<u32>| numbered("hit", numbers.clone()) + &numbered("miss", numbers);
    append(&trio.nodes[other], "app", &batch(0..3));
    let follow = |options: &[&str]| {
        Running::start(
            programs::scribe().args(["search", "hit", "-f", "--values", "--server", &servers]).args(options),
        )
    };
    let (from_start, from_now) = (follow(&["--stream", "app", "--since", "0"]), follow(&[]));
    assert!(take(&from_now.errors, 1).contains("following from position"));
    append(&trio.nodes[other], "app", &batch(3..6));
    assert_eq!(take(&from_start.out, 6), numbered("hit", 0..6));
    trio.nodes[leader].kill();
    support::trio::common_leader(&trio.nodes.iter().filter(|node| !node.has_ended()).collect::<Vec<_>>());
    append(&trio.nodes[other], "app", &batch(6..9));
    assert_eq!(take(&from_start.out, 3), numbered("hit", 6..9));
    assert_eq!(take(&from_now.out, 6), numbered("hit", 3..9));
}

#[test]
fn keys_are_listed_beside_events_and_no_limit_is_silent() {
    let site = Site::start();
    append(&site.node, "audit", &numbered("event", 0..30));
    site.scribe(&["put", "audit/0000000000000007x", "1", "b", "2", "c", "3"], 0);
    site.says(&["list", "--limit", "5"], 0, "use --no-events");
    let list = |more: &[&str]| {
        let (page, _) =
            site.scribe(&[&["list", "--no-events", "--limit", "2", "--format", "json"], more].concat(), 0);
        let page: Json = serde_json::from_str(&page).unwrap();
        let keys = page["items"].as_array().unwrap().iter().map(|item| item["key"].clone());
        (Json::from_iter(keys), page["next_cursor"].clone())
    };
    let (keys, cursor) = list(&[]);
    assert_eq!(keys, json!(["audit/0000000000000007x", "b"]));
    assert_eq!(list(&["--cursor", cursor.as_str().unwrap()]), (json!(["c"]), Json::Null));

    site.scribe(&[vec!["put"], ["plan", "free"].repeat(150)].concat(), 0);
    let more = "scribe: there are more versions; continue with --before 83, or use --all\n";
    for (options, versions, notice) in
        [("", 100, more), ("--before 83", 50, ""), ("--limit 150", 150, ""), ("--all", 150, "")]
    {
        let (table, said) =
            site.scribe(&Vec::from_iter(format!("history plan {options}").split_whitespace()), 0);
        assert_eq!((table.matches("free").count(), &*said), (versions, notice), "{options}");
    }

    site.says(&["delete", "audit"], 0, "the stream audit keeps its events");
    site.says(&["delete", "b", "audit/*"], 0, "the stream audit keeps its events");
    assert_eq!(site.scribe(&["delete", "plan"], 0).1, "");

    fs::create_dir(site.home.path().join("unpacked")).unwrap();
    site.scribe(&["export", "--stream", "audit", "--evidence", "unpacked/march"], 0);
    site.says(&["verify", "unpacked"], 2, "unpacked/march is: verify that folder");
}
