//! Answers, their order, cursors, warnings and errors are the same with one lane and with many.

use scribe_ledger::{
    raft::Sabotage,
    sim::{self, SimRng},
};
use serde_json::{Value, json};
use support::sim::for_all_seeds;

use super::{
    Answers,
    events::{FIRST_SECOND, NS_PER_SECOND, send_batch, set_streams},
    site::{ACME, ROOT, Site},
};

fn lanes() -> Sabotage {
    Sabotage { tiny_lanes: true, eager_tables: true, ..Sabotage::default() }
}

#[test]
fn generated_questions_get_the_same_answers_with_lanes() {
    for_all_seeds(1, |seed| {
        let played = sim::runtime(seed).block_on(async {
            let (rng, mut site) = (SimRng::new(seed).fork(), Site::start(seed, Sabotage::default()).await);
            set_streams(&site, &rng).await;
            for is_sealed in [true, true, false] {
                send_batch(&site, &rng, 300).await;
                if is_sealed {
                    site.seal().await;
                }
            }
            let answers = Answers::draw(&site, &rng).await;
            site = site.restart_with(lanes()).await;
            answers.compare(&site, "with lanes").await?;
            site.go_cold().await;
            answers.compare(&site, "cold, with lanes").await?;
            site.stop().await;
            Ok::<_, String>(())
        });
        played.unwrap_or_else(|difference| panic!("{difference}"));
    });
}

/// Whole answers without their statistics, to questions that fail, warn or end on a full page.
async fn hard_answers(site: &Site) -> Vec<String> {
    let mut answers = Vec::new();
    let mut ask = async |key, path: &str, params: &[(&str, &str)]| {
        let params = Vec::from_iter(params.iter().map(|(name, value)| (*name, (*value).to_owned())));
        let answer = site.try_get(key, path, &params).await;
        let mut body = serde_json::from_str(&answer.body).unwrap_or(Value::from(answer.body));
        body.pointer_mut("/data/stats").map(Value::take);
        answers.push(format!("{} {body}", answer.status));
    };
    let time = ((FIRST_SECOND + 20_000) * NS_PER_SECOND).to_string();
    for key in [ROOT, ACME] {
        for log in [
            r#"{stream="acme-app"} | json"#,
            r#"{stream="acme-app"} | json | at<5"#,
            r#"{stream="acme-wide"} | json"#,
        ] {
            for count in ["sum by (id) (%)", "topk(3, sum by (id) (%))", "sum by (kind) (%)", "%"] {
                let query = count.replace('%', &format!("count_over_time({log} [1d])"));
                ask(key, "/api/loki/api/v1/query", &[("query", &query), ("time", &time)]).await;
            }
        }
        for (order, by) in [("asc", "arrival"), ("desc", "arrival"), ("asc", "time"), ("desc", "time")] {
            let queries =
                [r#"{stream="acme-app"} |~ "r.re""#, r#"{stream="acme-app"} | json | kind="rare" or at<5"#];
            for (limit, query) in
                ["3", "100"].into_iter().flat_map(|limit| queries.map(|query| (limit, query)))
            {
                let params = [("query", query), ("order", order), ("by", by), ("limit", limit)];
                ask(key, "/api/v1/records", &params).await;
            }
        }
    }
    answers
}

/// The answers with one lane, and those of a node with these switches.
async fn play_hard(sabotage: Sabotage) -> [Vec<String>; 2] {
    let mut site = Site::start(0, Sabotage::default()).await;
    site.set("acme-*", &json!({"time_field": "at"})).await;
    let event = |n: u64| {
        let at = if n % 5_000 == 4_000 { json!(format!("day {n}")) } else { json!(FIRST_SECOND + n) };
        json!({"at": at, "id": n, "kind": if n.is_multiple_of(700) { "rare" } else { "usual" }}).to_string()
    };
    let fields = Vec::from_iter((0..30_000).map(|n| format!(r#""{n}":1"#))).join(",");
    let wide = format!(r#"{{"at":{FIRST_SECOND},"{}":{{{fields}}}}}"#, "n".repeat(240));
    for part in 0..6 {
        site.send("acme-app", (2_000 * part..2_000 * (part + 1)).map(event)).await;
        site.send("acme-wide", [event(part)].into_iter().chain((part >= 2).then(|| wide.clone()))).await;
        if part < 5 {
            site.seal().await;
        }
    }
    let alone = hard_answers(&site).await;
    site = site.restart_with(sabotage).await;
    let with_lanes = hard_answers(&site).await;
    site.stop().await;
    [alone, with_lanes]
}

#[test]
fn errors_warnings_and_cursors_are_the_same_with_lanes() {
    let [alone, with_lanes] = sim::runtime(0).block_on(play_hard(lanes()));
    for words in
        ["more than 10000 series", "take too much memory", "day 4000", "unreadable number", r#""cursor":""#]
    {
        assert!(alone.iter().any(|answer| answer.contains(words)), "{words}: {alone:#?}");
    }
    alone.iter().zip(with_lanes).for_each(|(alone, with_lanes)| assert_eq!(*alone, with_lanes));
}

#[test]
fn a_lane_whose_rest_is_skipped_is_found() {
    let [alone, with_lanes] =
        sim::runtime(0).block_on(play_hard(Sabotage { skip_rest_of_lane: true, ..lanes() }));
    assert_ne!(alone, with_lanes);
}
