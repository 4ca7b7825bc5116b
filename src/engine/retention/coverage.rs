//! Which streams and how many events each rule and hold covers, so that an operator sees a mistyped one. Decides no removal.

mod tally;

use base::{
    memory::Meter,
    runtime::{HEAVY_BYTES, without_blocking_others},
    spelling::nearest,
};
use proof::{
    retention::{Change, Horizons, Policy, Retention, Version, best_match, covers},
    stream_name::StreamName,
};
use types::{TimestampMs, error::Result};

pub(super) use self::tally::Tally;
use self::tally::{name_of, parts_of, visit_unsealed};
use super::Retainer;

/// The streams that are named for one rule or hold.
const NAMES_MAX: usize = 5;

/// The most streams that are taken from the index.
const LISTED_MAX: usize = 1_000;

/// The names that the mistyped patterns of a policy are compared with, in all.
const COMPARISONS_MAX: usize = 10_000;

/// Some events.
#[derive(Clone, Copy, Debug, Default)]
pub struct Amount {
    /// How many.
    pub events: u64,
    /// Their values, uncompressed; an estimate.
    pub bytes: u64,
}

/// What one rule or hold covers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Covered {
    /// How many streams.
    pub streams: u64,
    /// The first few of them.
    pub names: Vec<String>,
    /// Their events that have not expired, sealed or not.
    pub events: u64,
}

/// What a policy covers.
#[derive(Clone, Debug, Default)]
pub struct Coverage {
    /// For each rule, the streams that no closer rule matches.
    pub rules: Vec<Covered>,
    /// For each hold.
    pub holds: Vec<Covered>,
    /// Otherwise there may be more streams and events: a segment cannot be read, or there are too many to count at once.
    pub is_complete: bool,
    /// A sentence for each rule or hold that covers nothing.
    pub warnings: Vec<String>,
}

impl Covered {
    fn of<'a>(streams: impl Iterator<Item = (&'a str, u64)>) -> Self {
        let mut covered = Self::default();
        for (name, events) in streams {
            covered.names.extend((covered.names.len() < NAMES_MAX).then(|| name.to_owned()));
            (covered.streams, covered.events) = (covered.streams + 1, covered.events + events);
        }
        covered
    }
}

impl Coverage {
    /// `uncounted` are streams that the tally lacks.
    fn of(policy: &Policy, tally: &Tally, uncounted: &[&str], is_complete: bool) -> Self {
        let matching = |pattern| {
            let more = uncounted.iter().filter(move |stream| covers(pattern, stream));
            tally.matching(pattern).chain(more.map(|stream| (*stream, 0)))
        };
        let unmatched = policy.patterns().filter(|pattern| matching(pattern).next().is_none()).count();
        let warning = |what: String, pattern: &str| match intended(
            pattern,
            tally,
            COMPARISONS_MAX / 2 / unmatched.max(1),
        ) {
            Some(intended) => format!("{what} covers no stream; did you mean {intended}?"),
            None => format!("{what} covers no stream so far; scribe streams lists them"),
        };
        let mut coverage = Self { is_complete, ..Self::default() };
        for rule in &policy.rules {
            let (pattern, all) = (&rule.streams, policy.rules.iter().map(|other| &other.streams));
            let rivals = Vec::from_iter(all.filter(|other| covers(pattern, other)));
            let is_own = |stream: &str| {
                best_match(rivals.iter().map(|rival| (*rival, *rival)), stream) == Some(pattern)
            };
            let covered = Covered::of(matching(pattern).filter(|(stream, _)| is_own(stream)));
            if matching(pattern).next().is_none() {
                coverage.warnings.push(warning(format!("the rule for {pattern}"), pattern));
            } else if covered.streams == 0 && is_complete {
                coverage
                    .warnings
                    .push(format!("the rule for {pattern} covers no stream so far: each matching stream has a more specific rule"));
            }
            coverage.rules.push(covered);
        }
        for hold in &policy.holds {
            let covered = Covered::of(matching(&hold.streams));
            // A hold on `*` also covers keyed records.
            if covered.streams == 0 && hold.streams != "*" {
                coverage
                    .warnings
                    .push(warning(format!("the hold {} on {}", hold.name, hold.streams), &hold.streams));
            }
            coverage.holds.push(covered);
        }
        coverage
    }
}

/// The pattern that was probably meant by one that matches no stream. `neighbours` bounds the search for a misspelling.
fn intended(pattern: &str, tally: &Tally, neighbours: usize) -> Option<String> {
    let (text, star) = pattern.strip_suffix('*').map_or((pattern, ""), |prefix| (prefix, "*"));
    let names = || tally.matching("*").map(|(name, _)| name);
    if let Some(name) = names().find(|name| star.is_empty() && name.eq_ignore_ascii_case(text)) {
        return Some(name.to_owned());
    }
    // A grant writes a prefix without `*`.
    if let Some(start) =
        names().filter_map(|name| name.get(..text.len())).find(|start| start.eq_ignore_ascii_case(text))
    {
        return Some(format!("{start}*"));
    }
    let lower = text.to_ascii_lowercase();
    let near = tally.around(&lower, neighbours);
    let near = near.map(|name| name.get(..text.len()).filter(|_| !star.is_empty()).unwrap_or(name));
    nearest(&lower, near).map(|name| format!("{name}{star}"))
}

impl Retainer {
    /// What a policy covers, with these events expired. Never fails, and waits for no repair and no archive.
    #[must_use]
    pub fn coverage(&self, policy: &Policy, expired: &Horizons) -> Coverage {
        if policy.patterns().next().is_none() {
            return Coverage { is_complete: true, ..Coverage::default() };
        }
        without_blocking_others(HEAVY_BYTES, || {
            let (state, mut tally) = (&self.node.state, self.shared().tally.lock());
            let is_complete = tally.update(state, expired);
            // Segments of 0.1.0 have no list of streams. The index knows those and the unread ones, but not their events.
            let has_all = is_complete
                && state.sealed().segments().first().is_none_or(|first| first.flags().has_streams);
            let unmatched = Vec::from_iter(
                policy.patterns().filter(|pattern| !has_all && tally.matching(pattern).next().is_none()),
            );
            let is_wanted =
                |stream: &StreamName| unmatched.iter().any(|pattern| covers(pattern, stream.as_str()));
            let listed = match unmatched.is_empty() {
                true => Ok(Vec::new()),
                false => self.reader.streams(None, LISTED_MAX, Meter::NONE, is_wanted),
            };
            let uncounted = Vec::from_iter(listed.iter().flatten().map(|listed| listed.stream.as_str()));
            let mut coverage = Coverage::of(
                policy,
                &tally,
                &uncounted,
                is_complete && listed.is_ok() && uncounted.is_empty(),
            );
            if listed.is_err() || uncounted.len() == LISTED_MAX {
                coverage
                    .warnings
                    .iter_mut()
                    .for_each(|warning| warning.insert_str(0, "not all streams are known, but "));
            }
            coverage
        })
    }

    /// The events that would expire once the notice of this policy is over, and when that is. An unsealed one counts by its own age.
    pub async fn dry_run(&self, policy: Policy) -> Result<(Amount, TimestampMs)> {
        policy.check()?;
        let (before, now_ms) = (Retention::clone(&*self.state().await?), self.node.ledger_now_ms());
        let state = Version { before, change: Change::Policy(policy.clone()) }.apply(0, now_ms);
        let time_ms = state.notice_until_ms().unwrap_or(now_ms);
        let is_due = |streams: &str, arrival_ms: TimestampMs| {
            policy
                .keep_secs(streams)
                .is_some_and(|secs| arrival_ms.saturating_add(secs.saturating_mul(1_000)) <= time_ms)
        };
        self.read(|| {
            let mut amount = Amount::default();
            let segments = visit_unsealed(&self.node.state, |run| {
                if is_due(run.stream, run.time_ms) {
                    amount.events += run.events;
                    amount.bytes += (run.bytes)();
                }
            });
            let patterns = Vec::from_iter(
                state.patterns().into_iter().map(|pattern| (pattern, state.expired.of(pattern).before)),
            );
            for listed in
                segments.iter().filter(|listed| listed.flags().has_streams && !listed.flags().is_salvaged)
            {
                let (end, last_ms) = (listed.summary().end_seq.0, listed.summary().last_timestamp_ms);
                if !patterns.iter().any(|(pattern, before)| *before < end && is_due(pattern, last_ms)) {
                    continue;
                }
                let segment = listed.open()?;
                let mut parts = parts_of(&segment)?;
                parts.retain(|part| {
                    let stream = name_of(&part.prefix);
                    is_due(stream, last_ms) && state.expired.of(stream).before < end
                });
                if !parts.is_empty() {
                    amount.events += parts.iter().map(|part| u64::from(part.events)).sum::<u64>();
                    amount.bytes += segment.value_bytes_of(&parts)?;
                }
            }
            Ok((amount, time_ms))
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use proof::retention::{Hold, Rule};

    use super::*;

    const STREAMS: &[(&str, u64)] =
        &[("app-a", 1), ("app-audit", 10), ("app-b", 100), ("billing", 3), ("pay-eu", 0)];

    fn coverage(rules: &[&str], holds: &[&str], streams: &[(&str, u64)]) -> Coverage {
        let policy = Policy {
            rules: rules.iter().map(|streams| Rule { streams: (*streams).into(), keep_secs: None }).collect(),
            holds: holds
                .iter()
                .map(|streams| Hold { name: "case".into(), streams: (*streams).into() })
                .collect(),
            ..Policy::default()
        };
        Coverage::of(&policy, &Tally::of(streams), &["of-0.1.0"], true)
    }

    #[test]
    fn a_stream_counts_for_its_closest_rule_and_for_every_hold() {
        let found =
            coverage(&["*", "app-*", "app-a", "app-a*"], &["app-*", "app-a", "pay-eu", "of-*"], STREAMS);
        let counts = |all: &[Covered]| Vec::from_iter(all.iter().map(|one| (one.streams, one.events)));
        assert_eq!(counts(&found.rules), [(3, 3), (1, 100), (1, 1), (1, 10)]);
        assert_eq!(counts(&found.holds), [(3, 111), (1, 1), (1, 0), (1, 0)]);
        assert_eq!(found.warnings, [""; 0]);
        let shadowed = coverage(&["bill*", "billing"], &[], STREAMS).warnings;
        assert_eq!(
            shadowed,
            ["the rule for bill* covers no stream so far: each matching stream has a more specific rule"]
        );
    }

    #[test]
    fn a_pattern_that_matches_nothing_gets_the_nearest_one_that_does() {
        for (pattern, end) in [
            ("Billing", "; did you mean billing?"),
            ("biling", "; did you mean billing?"),
            ("pay-", "; did you mean pay-*?"),
            ("PAY-*", "; did you mean pay-*?"),
            ("pya-*", "; did you mean pay-*?"),
            ("zebra", " so far; scribe streams lists them"),
        ] {
            let expected = ["the rule for", "the hold case on"]
                .map(|what| format!("{what} {pattern} covers no stream{end}"));
            assert_eq!(coverage(&[pattern], &[pattern], STREAMS).warnings, expected);
        }
    }

    #[test]
    fn only_a_few_of_many_streams_are_named() {
        let names = Vec::from_iter((0..20_000).map(|number| format!("pod-{number}")));
        let found =
            coverage(&["pod-*"], &["Pod-77"], &Vec::from_iter(names.iter().map(|name| (name.as_str(), 2))));
        let Covered { streams, names, events } = &found.rules[0];
        assert_eq!((*streams, names.len(), *events), (20_000, NAMES_MAX, 40_000));
        assert!(found.warnings[0].ends_with("did you mean pod-77?"), "{:?}", found.warnings);
    }
}
