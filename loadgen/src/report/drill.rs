//! A drill in words, as JSON, and on the plots over time.

use std::time::Duration;

use serde_json::{Value as Json, json};

use super::{plot::Plot, units};
use crate::measure::drill::Drill;

fn text(time: Duration) -> String {
    units::seconds(time.as_secs_f64())
}

fn outage(drill: &Drill) -> Option<Duration> {
    drill.outage.as_ref().map(|outage| outage.end - outage.start)
}

/// Why the drill has shown no recovery, if it has not.
pub fn why_failed(drill: &Drill) -> Option<String> {
    let what = match drill.new_leader_id {
        None => "the others elected no leader".to_owned(),
        Some(_) => format!("{} did not resume", drill.watched),
    };
    let fault = drill.fault;
    drill.outage.is_none().then(|| format!("after the leader was {fault}, {what} before the run ended"))
}

/// What happened, and how long the recovery took.
pub fn lines(drill: &Drill) -> Vec<String> {
    let Drill { fault, leader_id, watched, .. } = drill;
    let heir = drill.new_leader_id.map_or_else(|| "no member".to_owned(), |id| format!("member {id}"));
    let happened =
        format!("the leader, member {leader_id}, was {fault} at {}, and {heir} took over", text(drill.at));
    let recovery = match (outage(drill).map(text), drill.drain.map(text)) {
        (Some(outage), Some(drain)) => {
            format!("{outage} without {watched}, then {drain} to drain the backlog")
        }
        (Some(outage), None) => format!("{outage} without {watched}; the backlog had not drained by the end"),
        (None, _) => format!("no {watched} until the end"),
    };
    vec![happened, recovery]
}

/// The class, figure and name of each card.
pub(super) fn cards(drill: &Drill) -> [(&'static str, String, String); 2] {
    let card = |time: Option<Duration>, name: String| match time {
        Some(time) => ("", text(time), name),
        None => ("bad", "unfinished".to_owned(), name),
    };
    [card(outage(drill), format!("without {}", drill.watched)), card(drill.drain, "to drain".to_owned())]
}

pub(super) fn json(drill: &Drill) -> Json {
    let seconds = |time: Option<Duration>| time.map(|time| time.as_secs_f64());
    json!({
        "at_seconds": drill.at.as_secs_f64(), "leader_id": drill.leader_id, "new_leader_id": drill.new_leader_id,
        "watched": drill.watched, "outage_seconds": seconds(outage(drill)), "drain_seconds": seconds(drill.drain),
    })
}

/// Marks the fault on a plot that ends at `end` seconds, and gives the entries for its legend.
pub(super) fn mark(plot: &mut Plot, drill: &Drill, end: f64) -> Vec<(&'static str, String)> {
    let at = drill.at.as_secs_f64();
    let (from, to) = drill
        .outage
        .as_ref()
        .map_or((at, end), |outage| (outage.start.as_secs_f64(), outage.end.as_secs_f64()));
    plot.band("outage", from, to);
    let mut legend = vec![("outage", format!("no {}", drill.watched))];
    if drill.outage.is_some() {
        plot.band("drain", to, drill.drain.map_or(end, |drain| to + drain.as_secs_f64()));
        legend.push(("drain", "draining".to_owned()));
    }
    plot.moment(at, &format!("leader {}", drill.fault));
    legend
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        measure::{machine::Machine, measured::Measured},
        report::{self, Page, tests::measured},
    };

    fn drill() -> Drill {
        let ms = Duration::from_millis;
        let (outage, drain) = (Some(ms(510)..ms(1_260)), Some(ms(300)));
        Drill {
            fault: "killed",
            at: ms(500),
            leader_id: 1,
            new_leader_id: Some(3),
            watched: "writes",
            outage,
            drain,
        }
    }

    #[test]
    fn every_form_shows_the_fault_and_both_times() {
        let (run, machine) = (Measured { drill: Some(drill()), ..measured() }, Machine::default());
        let page = Page::of_run(&run, &machine).html();
        for text in [&report::table(&run, &machine), &page] {
            assert!(text.contains("750 ms without writes, then 300 ms to drain the backlog"), "{text}");
        }
        assert_eq!(page.matches(">leader killed</text>").count(), 2);
        let json = &report::json(&run, &machine)["drill"];
        assert_eq!((&json["outage_seconds"], &json["drain_seconds"]), (&0.75.into(), &0.3.into()));
    }

    #[test]
    fn a_drill_without_a_recovery_has_failed() {
        assert_eq!(why_failed(&Drill { drain: None, ..drill() }), None);
        let stuck = Drill { outage: None, drain: None, ..drill() };
        assert!(why_failed(&stuck).unwrap().contains("writes did not resume"));
        assert!(why_failed(&Drill { new_leader_id: None, ..stuck }).unwrap().contains("elected no leader"));
    }
}
