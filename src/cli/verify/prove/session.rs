//! Proves the versions of keys, with the trust of `scribe verify`.
//!
//! ```text
//! checkpoint (cosigned) ─► key proof ─► a checkpoint that covers it ─► head, matching rows, tail ─► values
//! the least `to`                                                       as proven leaves             by position
//! ```

use std::time::Duration;

use client::{Client, ClientError, Version};
use proof::{
    Hash,
    cosignature::Quorum,
    key_map::{KeyProof, KeyQuery, LIMIT_MAX},
    leaf::Leaf,
};
use scribe_verify::{quorum_of, trust_of};
use serde_json::{Value as Json, json};
use tokio::time::{Instant, sleep};
use types::{Seq, TimestampMs};
use verify::{Distrust, Visit};

use super::{ProofArgs, leaves, values};
use crate::{
    Asking, Failure, bar,
    moment::{Iso, Moment},
    patience::within_rate_limit,
    records::ConsistencyArg,
    verify::visitor::{
        LOOK_EVERY, Trouble, Visitor, check_growth, checkpoint,
        foreign::is_foreign,
        keyring::{Keyring, SIGNER_ASK_EVERY, SIGNER_PATIENCE},
        look_for_cosigned, no_verdict,
    },
};

/// How long a member may take to map its records, or to sign what it has mapped.
const CATCH_UP_PATIENCE: Duration = Duration::from_secs(5);

/// Where the range of a question ends.
#[derive(Clone, Copy, Debug)]
pub(super) enum Until {
    /// At the ledger's end.
    Newest,
    /// Before this position, which the ledger has to have reached.
    Exactly(u64),
    /// Before this position, or at the ledger's end if that comes first.
    AtMost(u64),
}

/// Questions to one server.
pub(super) struct Session<'a> {
    client: &'a Client,
    keyring: &'a Keyring,
    quorum: Option<&'a Quorum>,
    patience: Duration,
    /// Whether the user accepts the answer of a member that lags.
    is_stale: bool,
    /// The newest checkpoint that held, covered by witnesses if there are any.
    visit: Visit,
    /// The size of the newest checkpoint seen before the first question.
    known: u64,
    /// The last key proof, as evidence.
    answers: Json,
}

/// Runs `read` in a session, and remembers the checkpoint. With `is_told`, trust on first use is said on standard error.
pub(super) async fn run<T>(
    asking: &Asking,
    consistency: &ConsistencyArg,
    args: &ProofArgs,
    is_told: bool,
    read: impl AsyncFnOnce(&mut Session<'_>) -> Result<T, Trouble>,
) -> Result<T, Failure> {
    let quorum = quorum_of(&args.witness, args.quorum)?;
    let (client, patience) = (consistency.of(&asking.client()?), asking.timeout);
    let trust = trust_of(&args.verifier_keys, args.saved_keys.as_deref(), quorum)?;
    let mut visitor =
        Visitor::begin(&client, &asking.server, &trust, args.state.as_deref(), patience).await?;
    let mut answers = Json::Null;
    let proven = async {
        let keyring = &visitor.keyring().await?;
        let visit = visitor.visit(keyring).await?;
        visitor.check_signer(keyring)?;
        let is_first_use = trust.keys.is_empty() && visit.earlier().is_none();
        let mut known = visit.checkpoint().size();
        if let Some(quorum) = &trust.quorum {
            known =
                look_for_cosigned(&client, &visit, quorum, args.max_age, patience).await?.checkpoint.size();
        }
        let (quorum, is_stale) = (trust.quorum.as_ref(), consistency.is_stale());
        let mut session = Session {
            client: &client,
            keyring,
            quorum,
            patience,
            is_stale,
            visit,
            known,
            answers: Json::Null,
        };
        let found = read(&mut session).await;
        answers = session.answers;
        visitor.served(&session.visit);
        let found = found?;
        visitor.remember(keyring, &session.visit).await?;
        if is_first_use && is_told {
            bar::say(
                "first visit: trusting the server's verifier keys on first use; compare them, or pin them with --key",
            );
        }
        Ok(found)
    };
    let proven = proven.await;
    proven.map_err(|trouble| visitor.verdict(trouble, answers))
}

impl Session<'_> {
    /// The range of `--at`, which includes its moment. `key` is any that the caller may read.
    pub(super) async fn until_after(&mut self, moment: Moment, key: &[u8]) -> Result<Until, Trouble> {
        moment.refuse_future()?;
        Ok(Until::Exactly(match moment {
            Moment::Seq(seq) => seq.0.saturating_add(1),
            Moment::Time(time) => self.first_from(time + 1, key).await?,
        }))
    }

    /// The range of `--before`.
    pub(super) async fn until_before(&mut self, moment: Moment, key: &[u8]) -> Result<Until, Trouble> {
        Ok(match moment {
            Moment::Seq(seq) => Until::AtMost(seq.0),
            Moment::Time(time) => Until::Exactly(self.first_from(time, key).await?),
        })
    }

    /// The newest `limit` versions of a key, newest first, and the end of the range that they are the newest of.
    pub(super) async fn versions(
        &mut self,
        key: &[u8],
        until: Until,
        limit: usize,
    ) -> Result<(Vec<Version>, u64), Trouble> {
        let (leaves, to) = self.leaves(key, until, limit).await?;
        Ok((values::versions(self.client, key, &leaves, self.is_stale).await?, to))
    }

    /// As [`Session::versions`], and whether the key has older ones.
    pub(super) async fn history(
        &mut self,
        key: &[u8],
        until: Until,
        limit: usize,
    ) -> Result<(Vec<Version>, u64, bool), Trouble> {
        let (leaves, to) = self.leaves(key, until, limit.saturating_add(1)).await?;
        let (shown, older) = leaves.split_at(limit.min(leaves.len()));
        Ok((values::versions(self.client, key, shown, self.is_stale).await?, to, !older.is_empty()))
    }

    async fn leaves(&mut self, key: &[u8], until: Until, limit: usize) -> Result<(Vec<Leaf>, u64), Trouble> {
        let key_hash = Hash::of(key);
        let end = match until {
            Until::Exactly(to) => Some(to),
            Until::AtMost(to) if to <= self.known => Some(to),
            Until::AtMost(_) | Until::Newest => None,
        };
        let (mut leaves, mut from, mut to) = self.page(&key_hash, end, limit).await?;
        if let Until::AtMost(end) = until
            && end < to
        {
            (leaves, from, to) = self.page(&key_hash, Some(end), limit).await?;
        }
        // A page whose rows are all of other keys with the same first bytes of hash is empty, and not the last.
        while leaves.len() < limit && from > 0 {
            let (older, older_from, _) = self.page(&key_hash, Some(from), limit - leaves.len()).await?;
            leaves.extend(older);
            from = older_from;
        }
        leaves.truncate(limit);
        Ok((leaves, to))
    }

    /// All of a key's leaves in a range that ends at `to`, newest first, and that range's ends.
    async fn page(
        &mut self,
        key_hash: &Hash,
        to: Option<u64>,
        limit: usize,
    ) -> Result<(Vec<Leaf>, u64, u64), Trouble> {
        if to == Some(0) {
            return Ok((Vec::new(), 0, 0));
        }
        let proof = self.ask(key_hash, to, limit.min(LIMIT_MAX)).await?;
        self.answers = json!({ format!("/api/v1/proofs/key/{key_hash}"): proof });
        let query = match to {
            Some(to) => KeyQuery::before(*key_hash, to),
            None if proof.to < self.known && self.is_stale => return Err(self.behind(proof.to)),
            None => KeyQuery::newest(*key_hash, self.known),
        };
        let claim = proof.check(&query)?;
        let positions = claim.positions();
        self.cover(positions.last().map_or(0, |last| last.saturating_add(1)).max(proof.to)).await?;
        let proven = leaves::proven(self.client, self.visit.checkpoint(), &positions).await?;
        Ok((claim.records(|seq| proven.get(&seq).copied())?, proof.from, proof.to))
    }

    /// Asks for a key proof, and again for a while where the member has to catch up.
    async fn ask(&self, key_hash: &Hash, to: Option<u64>, limit: usize) -> Result<KeyProof, Trouble> {
        let deadline = Instant::now() + CATCH_UP_PATIENCE.min(self.patience);
        let is_beyond = to.is_some_and(|to| to > self.known);
        loop {
            let answer = within_rate_limit(|| self.client.key_proof(key_hash, 0, to, limit)).await;
            let may_lag = match &answer {
                Ok(proof) => to.is_none() && proof.to < self.known,
                Err(error) => error.status() == Some(503) || (error.status() == Some(400) && !is_beyond),
            };
            if !may_lag || Instant::now() > deadline {
                return answer.map_err(|error| refusal(error, is_beyond));
            }
            sleep(LOOK_EVERY).await;
        }
    }

    /// Goes on to a checkpoint of at least `size` records.
    async fn cover(&mut self, size: u64) -> Result<(), Trouble> {
        if self.visit.checkpoint().size() >= size {
            return Ok(());
        }
        let began = Instant::now();
        let is_past = |patience: Duration| began.elapsed() > patience.min(self.patience);
        let served = loop {
            let served = self.keyring.read(&checkpoint(self.client).await?)?;
            let signed = served.checkpoint.size();
            if signed >= size && (served.signers.is_ok() || is_past(SIGNER_PATIENCE)) {
                break served;
            }
            if signed < size && is_past(CATCH_UP_PATIENCE) {
                let what = format!(
                    "cannot tell: the response depends on {size} records, but the server has signed only {signed}"
                );
                return Err(Failure::Undecided(what).into());
            }
            sleep(SIGNER_ASK_EVERY).await;
        };
        let before = self.visit.clone().remember();
        let visit = self.keyring.compare(&served, Some(&before))?;
        check_growth(self.client, &visit).await?;
        served.signers?;
        if let Some(quorum) = self.quorum {
            look_for_cosigned(self.client, &visit, quorum, None, self.patience).await?;
        }
        self.visit = visit;
        Ok(())
    }

    /// The first position at or after `time`. The server names it, and the leaves on both sides have to bear it out.
    async fn first_from(&mut self, time: TimestampMs, key: &[u8]) -> Result<u64, Trouble> {
        let Seq(first) =
            Moment::Time(time).first_from(self.client, key).await.map_err(|failure| match failure {
                Failure::Call(error) => no_verdict(error),
                other => other,
            })?;
        // The ledger may end there, but not below what is known of it.
        let end = if first < self.known { first + 1 } else { first };
        self.cover(end).await?;
        let positions: Vec<u64> = (first.saturating_sub(1)..end).collect();
        let proven = leaves::proven(self.client, self.visit.checkpoint(), &positions).await?;
        match proven.iter().find(|(seq, leaf)| (**seq < first) != (leaf.timestamp_ms < time)) {
            None => Ok(first),
            Some((seq, _)) if *seq == first && self.is_stale => Err(self.behind(first)),
            Some((seq, leaf)) => Err(Distrust(format!(
                "the server claims that records since {} start at position {first}, but record {seq} has the timestamp {}",
                Iso(time),
                Iso(leaf.timestamp_ms)
            ))
            .into()),
        }
    }

    fn behind(&self, size: u64) -> Trouble {
        Trouble::Failure(Failure::Undecided(format!(
            "cannot tell: this member has only {size} of the {} records seen before; retry, or omit --consistency stale",
            self.known
        )))
    }
}

/// Why there is no key proof. `is_beyond`: the user has asked for a position that is not known to exist.
fn refusal(error: ClientError, is_beyond: bool) -> Trouble {
    match error.status() {
        _ if is_foreign(&error) => no_verdict(error).into(),
        Some(400) if is_beyond => Failure::Call(error).into(),
        _ => no_verdict(error).into(),
    }
}
