//! An answer and its warnings are the same whether the events are unsealed, sealed, converted or cold, and whether filters exist or not.
//!
//! A seed draws the events, the settings of their streams and the questions. `cases.rs` has what the answers must be,
//! `costs.rs` what they may cost, and `lanes.rs` asks with several lanes.

mod cases;
mod costs;
mod events;
mod lanes;
mod questions;
mod site;

use std::time::Duration;

use scribe_ledger::{
    raft::Sabotage,
    sim::{self, SimRng},
};
use support::sim::for_all_seeds;
use tokio::time::sleep;

use self::{
    events::{send_batch, set_streams},
    questions::Question,
    site::{Hidden, ROOT, Site},
};

const QUESTIONS: usize = 30;

/// The real events of each batch. The first makes a segment of more than one zone.
const BATCHES: [usize; 2] = [2_400, 300];

/// Characters that are shown on each side of a difference.
const CONTEXT: usize = 200;

/// Questions with the answers that they got first.
struct Answers(Vec<(Question, String)>);

impl Answers {
    async fn draw(site: &Site, rng: &SimRng) -> Self {
        let mut answers = Vec::new();
        for _ in 0..QUESTIONS {
            let question = Question::draw(rng, site.now_ms());
            let answer = question.ask(site).await;
            answers.push((question, answer));
        }
        Self(answers)
    }

    async fn compare(&self, site: &Site, state: &str) -> Result<(), String> {
        for (question, first) in &self.0 {
            let answer = question.ask(site).await;
            if answer != *first {
                let same = answer.chars().zip(first.chars()).take_while(|(a, b)| a == b).count();
                let [first, answer] = [first, &answer].map(|text| -> String {
                    text.chars().skip(same.saturating_sub(CONTEXT)).take(2 * CONTEXT).collect()
                });
                return Err(format!("{question:?}\nat first: {first}\n{state}: {answer}"));
            }
        }
        Ok(())
    }
}

async fn play(seed: u64, sabotage: Sabotage) -> Result<(), String> {
    let sabotage = Sabotage { eager_tables: true, ..sabotage };
    let (rng, mut site) = (SimRng::new(seed).fork(), Site::start(seed, sabotage).await);
    let mut answers = Answers(Vec::new());
    for real_events in BATCHES {
        // The second time, the filter of the first batch has to be built again.
        set_streams(&site, &rng).await;
        send_batch(&site, &rng, real_events).await;
        answers = Answers::draw(&site, &rng).await;
        let average = Question::average(site.now_ms());
        let answer = average.ask(&site).await;
        answers.0.push((average, answer));
        site.seal().await;
        answers.compare(&site, "sealed").await?;
        site.await_tables().await;
        answers.compare(&site, "as tables").await?;
        assert!(site.get(ROOT, "/metrics", &[]).await["search"]["table_events_total"].as_u64() > Some(1_000));
    }
    site = site.restart(Hidden::Filters).await;
    answers.compare(&site, "sealed, without filters").await?;
    site = site.restart(Hidden::Nothing).await;
    site.go_cold().await;
    answers.compare(&site, "cold").await?;
    site = site.restart(Hidden::Filters).await;
    answers.compare(&site, "cold, without filters").await?;
    // The cold filters lack the times of these settings, until the node has built them again.
    set_streams(&site, &rng).await;
    answers = Answers::draw(&site, &rng).await;
    site = site.restart(Hidden::Nothing).await;
    sleep(Duration::from_secs(20)).await;
    answers.compare(&site, "cold, with rebuilt filters").await?;
    site.stop().await;
    Ok(())
}

#[test]
fn answers_and_warnings_do_not_depend_on_where_the_events_are() {
    for_all_seeds(1, |seed| {
        let played = sim::runtime(seed).block_on(play(seed, Sabotage::default()));
        played.unwrap_or_else(|difference| panic!("{difference}"));
    });
}

#[test]
fn a_warning_that_ends_with_the_seal_is_found() {
    let sabotage = Sabotage { forget_sealed_unreadable: true, ..Sabotage::default() };
    let found = (0..20).find_map(|seed| sim::runtime(seed).block_on(play(seed, sabotage)).err());
    assert!(found.as_ref().is_some_and(|difference| difference.contains("readable time")), "{found:?}");
}

#[test]
fn a_search_that_skips_by_own_times_alone_is_found() {
    let sabotage = Sabotage { skip_by_own_times_alone: true, ..Sabotage::default() };
    let found = (0..20).find_map(|seed| sim::runtime(seed).block_on(play(seed, sabotage)).err());
    // It can show at any step from the first seal on.
    assert!(found.as_ref().is_some_and(|difference| difference.contains(r#"("by", "time")"#)), "{found:?}");
}

#[test]
fn slim_events_without_their_times_are_found() {
    let sabotage = Sabotage { slim_without_times: true, ..Sabotage::default() };
    let found = (0..20).find_map(|seed| sim::runtime(seed).block_on(play(seed, sabotage)).err());
    assert!(found.as_ref().is_some_and(|difference| difference.contains("\nas tables")), "{found:?}");
}
