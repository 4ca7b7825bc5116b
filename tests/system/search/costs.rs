//! What one tenant's queries may cost a real node. `scripts/journey` has the times, with everything else switched on.

use std::collections::BTreeSet;

use support::{client::Client, process::Node, wait::wait_until};

use crate::search::{
    loki::{BLUE, RED, ROOT, ask, data, entries, metric, path, refusal, send, start},
    tail::Tail,
};

#[test]
fn a_costly_query_is_refused_by_cause_on_every_route() {
    let (node, _home) = start(&[("NODE_MEMORY_LIMIT", "512MiB")]);
    let mut noise = vec![0; 1 << 20];
    blake3::Hasher::new().finalize_xof().fill(&mut noise);
    send(&node, "red", noise.iter().map(|byte| b'a' + byte % 2).collect::<Vec<_>>());
    let fields: Vec<_> = (0..60_000).map(|n| format!(r#""{n}":1"#)).collect();
    send(&node, "red.wide", format!(r#"{{"{}":{{{}}}}}"#, "n".repeat(240), fields.join(",")));

    let selector = format!("{{stream=~`(?i){}`}}", r"\p{Any}".repeat(50));
    for route in ["query_range", "query", "index/stats", "series", "label/stream/values"] {
        let said = refusal(ask(&node, RED, route, &[("query", &selector), ("match[]", &selector)]), 400);
        assert!(said.contains("too much work to compile"), "{route}: {said}");
    }
    Tail::try_open(&node, RED, &[("query", &selector)], "").0.is(400);

    for (log, cause) in [
        ("{stream=`red`} |~ `a[ab]{1000}[^ab]`", "too much work for the event at position"),
        ("{stream=`red.wide`} | json", "take too much memory"),
    ] {
        for (route, query) in
            [("query_range", log.to_owned()), ("query", format!("count_over_time({log} [1h])"))]
        {
            let said = refusal(ask(&node, RED, route, &[("query", &query)]), 400);
            assert!(said.contains(cause), "{query}: {said}");
        }
    }
    let narrow = data(ask(&node, RED, "query_range", &[("query", "{stream=`red.wide`} | json | keep a")]));
    assert_eq!(entries(&narrow["result"]).len(), 1);
    assert_eq!(metric(&node, r#"scribe_request_memory_bytes{share="fields"}"#), Some(0.0));
}

#[test]
fn a_tenant_whose_tails_fill_its_half_stops_no_other_tail_and_no_search() {
    let (node, _home) = start(&[("NODE_MEMORY_LIMIT", "512MiB")]);
    let query = format!("{{stream=~`.+`}}{}", " !~ `[a-z]{200}`".repeat(31));
    let open = |key| Tail::try_open(&node, key, &[("query", &query)], "");
    let tails: Vec<_> = (0..37).map(|_| open(RED)).take_while(|(answer, _)| answer.status == 101).collect();
    assert!((2..20).contains(&tails.len()), "{} tails", tails.len());
    assert!(refusal(open(RED).0, 503).contains("memory budget (tails)"));
    open(BLUE).0.is(101);
    ask(&node, RED, "query_range", &[("query", &query)]).is(200);
}

fn request(client: &mut Client, key: &str, path: &str) {
    client
        .send(format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nX-API-Key: {key}\r\n\r\n").as_bytes())
        .unwrap();
}

fn has_answer(client: &Client) -> bool {
    let socket = client.stream.get_ref();
    socket.set_nonblocking(true).unwrap();
    let has_bytes = socket.peek(&mut [0]).is_ok();
    socket.set_nonblocking(false).unwrap();
    has_bytes
}

/// A write, a search, a count and an export, each too large to go uncounted.
#[track_caller]
fn blue_is_served(node: &Node) {
    send(node, "blue", format!("{}\n", "b".repeat(1_000)).repeat(1_000));
    let found = data(ask(node, BLUE, "query_range", &[("query", "{stream=`blue`}"), ("limit", "1000")]));
    assert_eq!(entries(&found["result"]).len(), 1_000);
    ask(node, BLUE, "query", &[("query", "count_over_time({stream=`blue`}[1h])")]).is(200);
    let export = node.call("GET", "/api/v1/records?stream=blue&format=ndjson", &[("X-API-Key", BLUE)], b"");
    assert!(export.is(200).body.len() > 1_000_000);
}

/// Every count made its plan of megabytes before it asked for memory, on the threads that answer writes.
#[test]
fn a_flood_of_counts_is_planned_only_once_it_is_admitted() {
    let (node, _home) = start(&[("NODE_MEMORY_LIMIT", "512MiB")]);
    send(&node, "red", "1\n2\n3\n");
    let query = ("query", "sum(count_over_time({stream=`red`}[500ms]))");
    let count = path("query_range", &[query, ("since", "11000s"), ("step", "1s")]);
    let before = node.resident_bytes();
    let mut flood: Vec<_> = (0..400).map(|_| Client::connect(node.spec.http)).collect();
    node.pause();
    flood.iter_mut().for_each(|client| request(client, RED, &count));
    node.go_on();
    let mut outcomes = BTreeSet::new();
    wait_until("one count is answered, and one is refused as too many", || {
        assert!(node.resident_bytes() < before + (160 << 20));
        for mut client in flood.extract_if(.., |client| has_answer(client)) {
            let answer = client.answer(false).unwrap();
            assert!(answer.status == 200 || answer.status == 503 && answer.header("retry-after").is_some());
            if answer.status == 200 || answer.body.starts_with(b"too many searches") {
                outcomes.insert(answer.status);
            }
        }
        outcomes.len() == 2
    });
    blue_is_served(&node);
}

/// A third of the panels got 503: counts after three seconds without memory, and large answers at once.
#[test]
fn every_panel_of_a_dashboard_is_answered() {
    let (node, _home) = start(&[("NODE_MEMORY_LIMIT", "512MiB")]);
    send(&node, "red", format!("{}\n", "r".repeat(1_500)).repeat(1_000));
    let count = ("query", "sum(count_over_time({stream=`red`} |= `r` [1s]))");
    let panels = [
        path("query_range", &[count, ("since", "10000s"), ("step", "1s")]),
        path("query_range", &[("query", "{stream=`red`}"), ("limit", "1000")]),
        path("detected_fields", &[("query", "{stream=`red`}")]),
    ];
    for key in [RED, ROOT] {
        let mut clients: Vec<_> = (0..30).map(|_| Client::connect(node.spec.http)).collect();
        node.pause();
        clients.iter_mut().zip(panels.iter().cycle()).for_each(|(client, panel)| request(client, key, panel));
        node.go_on();
        wait_until("all panels are answered", || {
            for mut client in clients.extract_if(.., |client| has_answer(client)) {
                client.answer(false).unwrap().is(200);
            }
            clients.is_empty()
        });
    }
}

/// Downloads shared their memory with the answers of searches and with backups, and two callers could take all of it.
#[test]
fn slow_downloads_keep_out_only_further_downloads_of_their_key() {
    let (node, _home) = start(&[("NODE_MEMORY_LIMIT", "512MiB"), ("LIMITS_READ_TIMEOUT", "10m")]);
    // More than the buffers of a socket hold.
    (0..4).for_each(|_| send(&node, "red", format!("{}\n", "\u{1}".repeat(1_000)).repeat(2_000)));
    let download = |_| {
        let mut client = Client::connect(node.spec.http);
        request(&mut client, RED, "/api/v1/records?stream=red&format=ndjson");
        (client.answer(true).unwrap().status, client)
    };
    let slow = Vec::from_iter((0..12).map(download));
    assert_eq!((slow[0].0, slow[11].0), (200, 503));
    blue_is_served(&node);
    let found = data(ask(&node, RED, "query_range", &[("query", "{stream=`red`}"), ("limit", "500")]));
    assert_eq!(entries(&found["result"]).len(), 500);
}

/// Two of the largest answers took all of `exports` for as long as their client read them.
#[test]
fn a_tenant_who_reads_large_answers_slowly_stops_no_other() {
    let (node, _home) = start(&[("NODE_MEMORY_LIMIT", "512MiB"), ("LIMITS_READ_TIMEOUT", "10m")]);
    // A control character takes six bytes in JSON, so the answer is just below half of the share.
    send(&node, "red", format!("{}\n", "\u{1}".repeat(104_000)).repeat(13));
    let slow = [(); 2].map(|()| {
        let mut client = Client::connect(node.spec.http);
        request(&mut client, RED, &path("query_range", &[("query", "{stream=`red`}")]));
        (client.answer(true).unwrap().status, client)
    });
    blue_is_served(&node);
    assert_eq!(slow.map(|(status, _)| status), [200, 503]);
}
