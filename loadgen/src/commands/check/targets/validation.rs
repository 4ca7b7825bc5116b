//! Refuses a target whose bounds and workload do not belong together, and names the key.

use super::{Kind, Target};
use crate::commands::check::bounds::What;

/// What a target may wait for.
const NEEDS: [&str; 2] = ["cluster", "embedded"];

/// A load that fits beside most workloads.
const LOAD: &str = "bulk --connections 4";

impl Target {
    pub(super) fn check(&self) -> Result<(), String> {
        let bounds = self.bounds();
        if bounds.is_empty() && self.promises().next().is_none() {
            return Err("expected a bound, such as records_per_sec_min or p99_ms_max".to_owned());
        }
        let now = bounds.iter().map(|(what, bound, _)| (what.key().to_owned(), *bound));
        let then = [
            (What::RecordsPerSec, self.and_then.records_per_sec_min),
            (What::P99Ms, self.and_then.p99_ms_max),
        ];
        let then =
            then.into_iter().filter_map(|(what, bound)| Some((format!("and_then.{}", what.key()), bound?)));
        let goals = self.goal.iter().map(|(name, goal)| (format!("goal.{name}"), *goal));
        let promises = self.promises().map(|(what, bound)| (format!("promise.{}", what.key()), bound));
        if let Some((name, bound)) = now
            .chain(then)
            .chain(goals)
            .chain(promises)
            .find(|(_, bound)| !(bound.is_finite() && *bound > 0.0))
        {
            return Err(format!("{name} = {bound}: expected more than 0"));
        }
        if let Some(name) = self.goal.keys().find(|name| bounds.iter().all(|(what, ..)| what.key() != *name))
        {
            return Err(format!("goal.{name}: expected the name of one of this target's floors"));
        }
        self.check_own_workload(Kind::Age, "age", "aged_*", &What::OF_AGE)?;
        self.check_own_workload(Kind::Search, "search", "search_*", &What::OF_SEARCH)?;
        if self.needs_storage() && !matches!(self.kind, Kind::Events | Kind::Bulk) {
            return Err(
                "CPU time and bytes kept and written are measured only for kind = \"events\" and \"bulk\""
                    .to_owned(),
            );
        }
        if self.lasting_records_per_sec_min.is_some()
            && (self.fleet || !matches!(self.kind, Kind::Events | Kind::Bulk))
        {
            return Err("lasting_records_per_sec_min: expected kind = \"events\" or \"bulk\", without fleet"
                .to_owned());
        }
        if self.quiet_p99_ms_max.is_some() && !self.fleet {
            return Err("quiet_p99_ms_max: expected kind = \"events\" and fleet = true".to_owned());
        }
        self.check_growth()?;
        self.check_beside()?;
        if let Some(needs) = self.needs.as_deref().filter(|needs| !NEEDS.contains(needs)) {
            return Err(format!("needs = {needs:?}: expected one of {}", NEEDS.join(", ")));
        }
        if self.kind == Kind::Embedded {
            let of_nodes = [
                ("nodes", self.nodes != 1),
                ("fresh", !self.fresh),
                ("connections", self.connections.is_some()),
                ("consistency", self.consistency.is_some()),
                ("rate", self.rate.is_some()),
                ("records_per_sync_min", self.records_per_sync_min.is_some()),
                ("peak_rss_mib_max", self.peak_rss_mib_max.is_some()),
            ];
            if let Some((name, _)) = of_nodes.iter().find(|(_, set)| *set) {
                return Err(format!("{name}: kind = \"embedded\" has no node and no connections"));
            }
        }
        match self.nodes {
            3 if self.kind == Kind::Age => Err("nodes = 3: kind = \"age\" runs on one node".to_owned()),
            1 | 3 => Ok(()),
            nodes => Err(format!("nodes = {nodes}: expected 1 or 3")),
        }
    }

    /// Checks a kind that is no command, and has bounds of its own.
    fn check_own_workload(&self, kind: Kind, name: &str, keys: &str, own: &[What]) -> Result<(), String> {
        let is_kind = self.kind == kind;
        if let Some((what, ..)) = self.bounds().iter().find(|(what, ..)| own.contains(what) != is_kind) {
            return Err(format!(
                "{}: kind = \"{name}\" takes only the bounds {keys}, which no other kind accepts",
                what.key()
            ));
        }
        // The command line of a workload with nothing but a count: its kind, `--url URL`, `--count N`.
        let words = Self { nodes: 1, ..self.clone() }.arguments("", false).len();
        let is_plain = self.count.is_some() && words == 5 && self.batch.is_none();
        if is_kind && !(is_plain && self.fresh && self.beside.is_none()) {
            return Err(format!("kind = \"{name}\" takes a count and nothing else, on a fresh node"));
        }
        Ok(())
    }

    fn check_growth(&self) -> Result<(), String> {
        let Some(what) = self.grows().map(What::key) else { return Ok(()) };
        if self.kind != Kind::Bulk || self.nodes != 1 || self.count.is_none() {
            return Err(format!(
                "{what}: only kind = \"bulk\" with a count, on one node, is measured by tenths"
            ));
        }
        if self.warmup.is_some() {
            return Err(format!("warmup: with {what}, the load is measured from its first record on"));
        }
        Ok(())
    }

    fn check_beside(&self) -> Result<(), String> {
        let of_beside =
            [What::BesideRate, What::BesideP99Ms, What::AfterRate, What::AfterP99Ms, What::LoadRate];
        let bound = self.bounds().into_iter().map(|(what, ..)| what).find(|what| of_beside.contains(what));
        match (&self.beside, bound) {
            (None, Some(what)) => {
                Err(format!("{}: needs a background load, such as beside = \"{LOAD}\"", what.key()))
            }
            (Some(load), _) if load.split_whitespace().next() != Some("bulk") => {
                Err(format!("beside = {load:?}: expected a bulk load, such as \"{LOAD}\""))
            }
            (Some(_), _)
                if matches!(self.kind, Kind::Bulk | Kind::Events | Kind::Embedded)
                    || self.count.is_some() =>
            {
                Err("beside: expected single requests to a node (put, get, mixed or cas) for a duration"
                    .to_owned())
            }
            _ => Ok(()),
        }
    }
}
