//! Waits until the ledger's witnesses have cosigned a bundle's checkpoint. Lines are only counted here: verifiers check them.

use std::{collections::BTreeSet, time::Duration};

use client::Client;
use proof::{checkpoint::Checkpoint, note::Note};
use serde_json::Value as Json;
use tokio::time::{Instant, sleep_until};

use super::{get, open_checkpoint};
use crate::{Failure, bar, print::printable};

const PATH: &str = "/api/v1/checkpoints/cosigned";

/// How long an export waits for cosignatures.
const TIMEOUT: Duration = Duration::from_secs(15);

/// The pause between two looks grows from the first to the second. Witnesses are asked once a second.
const PAUSE_MIN: Duration = Duration::from_millis(200);
const PAUSE_MAX: Duration = Duration::from_millis(1_300);

/// The names of the ledger's witnesses.
pub(super) struct Witnesses(BTreeSet<String>);

/// The names in a checkpoint's signature lines other than the ledger's own.
pub(super) fn cosigners(note: &Note) -> BTreeSet<String> {
    let origin = note.text().lines().next();
    note.signatures()
        .iter()
        .map(|line| line.name())
        .filter(|name| Some(*name) != origin)
        .map(str::to_owned)
        .collect()
}

/// Of a bundle's own checkpoint, which is the last, and those of later retention records, the one with the fewest cosignatures.
pub(super) fn least_cosigned(checkpoints: &[(Note, Checkpoint)]) -> Option<&Note> {
    let size = checkpoints.last()?.1.size();
    let newest = checkpoints.iter().filter(|(_, checkpoint)| checkpoint.size() >= size);
    newest.map(|(note, _)| note).min_by_key(|note| cosigners(note).len())
}

fn strings(list: &Json) -> impl Iterator<Item = &str> {
    list.as_array().into_iter().flatten().filter_map(Json::as_str)
}

fn checkpoints_in(answer: &Json) -> impl Iterator<Item = (Note, Checkpoint)> {
    strings(&answer["checkpoints"]).flat_map(|note| Note::parse(note.as_bytes()).and_then(open_checkpoint))
}

/// The newest checkpoints that witnesses have cosigned.
pub(super) async fn newest_cosigned(client: &Client) -> Result<Vec<(Note, Checkpoint)>, Failure> {
    Ok(checkpoints_in(&get(client, PATH).await?).collect())
}

impl Witnesses {
    pub(super) async fn ask(client: &Client) -> Result<Self, Failure> {
        let answer = get(client, PATH).await?;
        let unlisted =
            || Failure::Undecided(format!("{} does not list its witnesses: upgrade it", client.authority()));
        Ok(Self(strings(answer.get("witnesses").ok_or_else(unlisted)?).map(str::to_owned).collect()))
    }

    fn missing_in(&self, note: &Note) -> Vec<String> {
        self.0.difference(&cosigners(note)).cloned().collect()
    }

    /// Fetches until all witnesses have cosigned the result's checkpoint. After [`TIMEOUT`], gives the result with the most.
    pub(super) async fn wait<T>(
        &self,
        first: T,
        mut fetch: impl AsyncFnMut() -> Result<T, Failure>,
        note_of: impl Fn(&T) -> Option<&Note>,
    ) -> Result<T, Failure> {
        let missing = |fetched: &T| note_of(fetched).map_or(0, |note| self.missing_in(note).len());
        let (deadline, mut pause, mut best) = (Instant::now() + TIMEOUT, PAUSE_MIN, first);
        while missing(&best) > 0 && Instant::now() < deadline {
            sleep_until(deadline.min(Instant::now() + pause)).await;
            pause = (pause + PAUSE_MIN).min(PAUSE_MAX);
            let next = fetch().await?;
            if missing(&next) <= missing(&best) {
                best = next;
            }
        }
        Ok(best)
    }

    pub(super) fn warn_of_missing(&self, note: &Note) {
        let missing = self.missing_in(note);
        if !missing.is_empty() {
            bar::say(&format!(
                "warning: no cosignature from {} within {} s, so `scribe verify --witness` cannot confirm this \
                 evidence. Check the witnesses with `scribe status`, then export again",
                printable(missing.join(", ").as_bytes(), usize::MAX),
                TIMEOUT.as_secs()
            ));
        }
    }
}
