//! What one tenant's queries may cost a real node. `scripts/journey` has the times, with everything else switched on.

use crate::search::{
    loki::{BLUE, RED, ask, data, entries, metric, refusal, send, start},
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
