//! Tells a voter that is absent from one whose metrics only this program cannot read.

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use serde_json::Value as Json;

use super::{ANSWER_TIME_MAX, INTERVAL_MIN, Member, Members, Reading};
use crate::measure::{
    measured::server_name,
    server::{all_at_once, status},
};

/// The members ask each other once a second, and call one healthy for three seconds after its last answer.
const NEWS_TIME_MAX: Duration = Duration::from_secs(5);

impl Members {
    /// The id and name of each voter that gave no metrics.
    fn silent_voters(&self, readings: &[Option<Reading>]) -> Vec<(u64, String)> {
        let silent =
            self.all.iter().zip(readings).filter(|(member, own)| own.is_none() && !member.is_learner);
        let named =
            silent.filter_map(|(Member { id, url, .. }, _)| id.map(|id| (id, server_name(Some(id), url))));
        named.chain(self.without_address.iter().map(|id| (*id, format!("member {id}")))).collect()
    }

    /// The voters that gave no metrics, and that no other member finds healthy. A firewall in front of one is no absence.
    /// The others take some seconds to miss a member, which only [`Members::roll_call`] waits for.
    pub(super) fn absent(&self, readings: &[Option<Reading>]) -> BTreeSet<String> {
        let absent = self.silent_voters(readings).into_iter().filter_map(|(id, name)| {
            let (id, mut others) = (id.to_string(), readings.iter().flatten().peekable());
            others.peek()?;
            let is_healthy = |Reading(_, scrape): &Reading| {
                scrape.value("scribe_members_healthy", Some(("member", &id))) == Some(1.0)
            };
            (!others.any(is_healthy)).then_some(name)
        });
        absent.collect()
    }

    /// The voters that are absent now. Where a voter gives no metrics, this waits until another member has
    /// heard from it since, or all have missed it.
    pub fn roll_call(&self) -> BTreeSet<String> {
        let (called, readings) = (Instant::now(), self.read());
        let answering =
            self.all.iter().zip(&readings).filter_map(|(member, own)| own.as_ref().map(|_| member));
        let (answering, give_up) = (Vec::from_iter(answering), Instant::now() + NEWS_TIME_MAX);
        let (mut doubtful, mut absent) = (self.silent_voters(&readings), self.absent(&readings));
        doubtful.retain(|(_, name)| !absent.contains(name));
        while !doubtful.is_empty() && !answering.is_empty() && Instant::now() < give_up {
            std::thread::sleep(INTERVAL_MIN / 4);
            let silence = called.elapsed();
            let statuses = all_at_once(answering.clone(), |member| status(&member.url, ANSWER_TIME_MAX));
            let statuses = Vec::from_iter(statuses.into_iter().flatten());
            doubtful.retain(|(id, name)| {
                let is_present = is_present(*id, silence, &statuses);
                if is_present == Some(false) {
                    absent.insert(name.clone());
                }
                is_present.is_none()
            });
        }
        absent
    }
}

/// What the others' statuses say of a member that has been silent for so long. `None` while their good news is older than that.
fn is_present(id: u64, silence: Duration, statuses: &[Json]) -> Option<bool> {
    let views = statuses.iter().filter_map(|status| status["members"].as_array()).flatten();
    let healthy = Vec::from_iter(views.filter(|view| view["node_id"] == id && view["healthy"] == true));
    if healthy.is_empty() {
        return (!statuses.is_empty()).then_some(false);
    }
    let mut ages = healthy.iter().filter_map(|view| view["last_contact_ms"].as_u64());
    ages.any(|ms| Duration::from_millis(ms) < silence).then_some(true)
}

/// Names the absent members, if there are any.
pub fn absence(absent: &BTreeSet<String>) -> Option<String> {
    let (names, verb) =
        (Vec::from_iter(absent.iter().map(String::as_str)), if absent.len() > 1 { "were" } else { "was" });
    (!names.is_empty()).then(|| format!("{} {verb} absent", names.join(" and ")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::measure::scrape::Scrape;

    #[test]
    fn a_silent_voter_is_absent_unless_another_member_finds_it_healthy() {
        let member = |id| Member {
            id: Some(id),
            url: format!("http://db{id}"),
            is_learner: id == 3,
            takes_load: id == 1,
        };
        let members = Members {
            all: [1, 2, 3].map(member).into(),
            without_address: [].into(),
            free_bytes: None,
            is_rate_limited: false.into(),
        };
        let absent = |metrics: Option<&str>| {
            let first = metrics.map(|text| Reading(Instant::now(), Scrape::parse(text)));
            absence(&members.absent(&[first, None, None]))
        };
        for metrics in ["scribe_members_healthy{member=\"2\"} 0\n", ""] {
            assert_eq!(absent(Some(metrics)).unwrap(), "member 2 (http://db2) was absent");
        }
        assert_eq!((absent(Some("scribe_members_healthy{member=\"2\"} 1\n")), absent(None)), (None, None));
        let members = Members { without_address: [4].into(), ..members };
        assert_eq!(members.silent_voters(&[]), [(4, "member 4".to_owned())]);
    }

    /// A voter that had died in the last three seconds of a check once passed it.
    #[test]
    fn only_news_from_after_its_silence_makes_a_member_present() {
        let is_present = |views: &[(bool, u64)]| {
            let status = |(healthy, ms): &(bool, u64)| {
                serde_json::json!({"members": [
                    {"node_id": 1, "healthy": true, "last_contact_ms": 0},
                    {"node_id": 2, "healthy": healthy, "last_contact_ms": ms},
                ]})
            };
            is_present(2, Duration::from_millis(500), &Vec::from_iter(views.iter().map(status)))
        };
        assert_eq!(is_present(&[(true, 2_900), (true, 501), (false, 3_100)]), None);
        assert_eq!(is_present(&[(false, 9_000), (true, 499)]), Some(true));
        assert_eq!(is_present(&[(false, 3_100), (false, 10)]), Some(false));
        assert_eq!(is_present(&[]), None);
    }
}
