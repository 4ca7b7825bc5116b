//! What the commands that verify a server share: whose signatures count, the remembered checkpoint, witnesses, evidence.
//!
//! The calls are here, the judgement is `verify`'s. What cannot be asked (no connection, an overloaded
//! server) is a failure and no verdict; what is answered and does not hold is, and both notes are kept.

pub(crate) mod foreign;
pub(crate) mod keyring;
pub(crate) mod servers;

use std::{
    io::ErrorKind,
    path::{Path, PathBuf},
    time::Duration,
};

use base::env::{Env, real::real_env};
use bytes::Bytes;
use client::{Client, ClientError};
use proof::{ProofError, cosignature::Quorum, evidence::Trust, note::Note};
use serde_json::Value as Json;
use tokio::time::{Instant, sleep};
use types::error::Error;
use verify::{ConsistencyAnswer, CosignedCheckpoint, Distrust, Evidence, Remembered, Visit, keep_evidence};

use self::{
    keyring::{Keyring, SIGNER_ASK_EVERY, SIGNER_PATIENCE, name_new_origin},
    servers::Servers,
};
use crate::{Failure, home, lag, patience::within_rate_limit};

/// How long a server has, at most, to have its newest checkpoint cosigned.
const WITNESSES_PATIENCE: Duration = Duration::from_secs(10);

/// How long a member may take to catch up, and another verifier to unlock the state file.
const LAG_PATIENCE: Duration = Duration::from_secs(2);

/// The pause between two tries.
pub(crate) const LOOK_EVERY: Duration = Duration::from_millis(200);

/// Why a visit ended early.
pub(crate) enum Trouble {
    /// The server cannot be believed.
    Distrust(Distrust),
    /// The server could not be asked.
    Failure(Failure),
}

impl From<Distrust> for Trouble {
    fn from(why: Distrust) -> Self {
        Self::Distrust(why)
    }
}

impl From<ProofError> for Trouble {
    fn from(error: ProofError) -> Self {
        Self::Distrust(error.into())
    }
}

impl From<Failure> for Trouble {
    fn from(failure: Failure) -> Self {
        Self::Failure(failure)
    }
}

impl From<ClientError> for Trouble {
    fn from(error: ClientError) -> Self {
        if error.is_removed() {
            return Self::Failure(Failure::Undecided(format!(
                "cannot tell: the server reports a removal without proof: {error}"
            )));
        }
        // The next run compares the checkpoints, which is evidence where this answer is none.
        if error.history_lost().is_some() {
            return Self::Failure(Failure::from(error).or_start_over());
        }
        // A missing key or grant says nothing about the ledger.
        let refused =
            error.status().is_some_and(|status| (400..500).contains(&status) && !matches!(status, 401 | 403));
        if refused && !error.is_retryable() && !foreign::is_foreign(&error) {
            // The server has signed for what it was asked about.
            return Self::Distrust(Distrust(format!(
                "the server failed to return data that it has signed: {error}"
            )));
        }
        Self::Failure(no_verdict(error))
    }
}

/// A server's checkpoint, and what is remembered of its log.
pub(crate) struct Visitor<'a> {
    client: &'a Client,
    url: &'a str,
    /// The keys that the user has pinned.
    pinned: &'a Trust,
    patience: Duration,
    pub env: Env,
    /// The state file.
    pub path: PathBuf,
    servers: Servers,
    /// The origin that the server claimed first, which names the default state file.
    origin: String,
    remembered: Option<Remembered>,
    /// What the servers showed before a restore, if that is not `remembered`.
    before_restore: Vec<Remembered>,
    note: Bytes,
}

impl<'a> Visitor<'a> {
    /// Fetches the checkpoint and reads the state file. Fails if the server showed another ledger before.
    pub async fn begin(
        client: &'a Client,
        url: &'a str,
        pinned: &'a Trust,
        state: Option<&Path>,
        patience: Duration,
    ) -> Result<Self, Failure> {
        let env = real_env();
        let note = checkpoint(client).await?;
        let origin = Visit::origin_of(&note)
            .map_err(|why| Failure::Failed(format!("verification of {url} failed: {why}")))?;
        let load = |path: &Path| Remembered::load(&*env.io, path).map_err(state_failure);
        let (mut servers, mut before_restore) = (Servers::default(), Vec::new());
        let path = match state {
            Some(path) => crate::guard::check_state(path).map(|()| path.to_owned())?,
            None => {
                let directory = home::directory("checkpoints")?;
                // The servers are read first, because a concurrent run writes them after the state file.
                servers = Servers::load(&env, &directory, url)?;
                servers.check(&origin)?;
                for earlier in servers.earlier_origins(&origin) {
                    before_restore.extend(load(&directory.join(Remembered::file_name(earlier)))?);
                }
                directory.join(Remembered::file_name(&origin))
            }
        };
        let remembered = load(&path)?.or_else(|| before_restore.pop());
        Ok(Self {
            client,
            url,
            pinned,
            patience,
            env,
            path,
            servers,
            origin,
            remembered,
            before_restore,
            note,
        })
    }

    /// The keys whose signatures count.
    pub async fn keyring(&self) -> Result<Keyring, Trouble> {
        let listed = async || Ok::<_, Trouble>(get(self.client, "/api/v1/keys").await?);
        Keyring::new(self.pinned, None, self.remembered.as_ref(), listed).await
    }

    /// Checks that the checkpoint continues the remembered one, and waits for one that has a trusted signature.
    ///
    /// None may come. The caller can look for more contradictions, before it calls [`Visitor::check_signer`].
    pub async fn visit(&mut self, keyring: &Keyring) -> Result<Visit, Trouble> {
        let deadline = Instant::now() + SIGNER_PATIENCE.min(self.patience);
        self.wait_for_lagging(keyring).await?;
        let visit = self.check_continues(keyring).await?;
        let mut is_signed = keyring.read(&self.note)?.signers.is_ok();
        if is_signed {
            return Ok(visit);
        }
        let (first, first_server) = (self.note.clone(), self.client.preferred_server());
        while !is_signed && Instant::now() < deadline {
            sleep(if self.note == first { LOOK_EVERY } else { SIGNER_ASK_EVERY }).await;
            self.client.prefer_server(self.client.preferred_server() + 1);
            self.note = checkpoint(self.client).await?;
            let served = keyring.read(&self.note)?;
            is_signed = served.signers.is_ok() && served.checkpoint.size() >= visit.checkpoint().size();
        }
        if is_signed {
            return self.check_continues(keyring).await;
        }
        // Another member may not have these records yet.
        self.client.prefer_server(first_server);
        self.note = first;
        Ok(visit)
    }

    /// Gives a member that is behind the remembered checkpoint a moment to catch up.
    async fn wait_for_lagging(&mut self, keyring: &Keyring) -> Result<(), Trouble> {
        let Some(remembered) = &self.remembered else { return Ok(()) };
        // Another client may have advanced the state since `note` was fetched: only a later answer counts as too small.
        let deadline = Instant::now() + LAG_PATIENCE.min(self.patience);
        while Instant::now() < deadline
            && keyring.read(&self.note)?.checkpoint.size() < remembered.checkpoint().size()
        {
            sleep(LOOK_EVERY).await;
            self.note = checkpoint(self.client).await?;
        }
        let get = async |path: &str| self.client.get_bytes(path).await;
        Ok(lag::rule_out(&keyring.read(&self.note)?, keyring.keys(), remembered, get).await?)
    }

    async fn check_continues(&mut self, keyring: &Keyring) -> Result<Visit, Trouble> {
        let compared = self.compare(keyring).await;
        if matches!(compared, Err(Trouble::Distrust(_))) {
            let listed = async || get_bytes(self.client, "/api/v1/keys").await.ok();
            self.servers.check_descent(&self.origin, listed).await?;
        }
        compared
    }

    async fn compare(&mut self, keyring: &Keyring) -> Result<Visit, Trouble> {
        let served = keyring.read(&self.note)?;
        for earlier in &self.before_restore {
            let continues =
                async { check_growth(self.client, &keyring.compare(&served, Some(earlier))?).await };
            if let Err(trouble) = continues.await {
                // The evidence needs the checkpoint that is contradicted.
                self.remembered = Some(earlier.clone());
                return Err(trouble);
            }
        }
        let visit = keyring.compare(&served, self.remembered.as_ref())?;
        check_growth(self.client, &visit).await?;
        Ok(visit)
    }

    /// Fails with "cannot tell" unless the checkpoint has a trusted signature.
    pub fn check_signer(&self, keyring: &Keyring) -> Result<(), Trouble> {
        Ok(keyring.read(&self.note)?.signers.map(drop)?)
    }

    /// Puts a later checkpoint into the evidence, in place of the first.
    pub fn served(&mut self, later: &Visit) {
        self.note = later.clone().remember().note().to_owned().into();
    }

    /// Stores the checkpoint of [`Visitor::visit`], or one that continues it. Call it once.
    pub async fn remember(&mut self, keyring: &Keyring, visit: &Visit) -> Result<(), Trouble> {
        let verified = keyring.remember(visit);
        keyring.read(verified.note().as_bytes())?.signers?;
        remember(self.client, &self.env, &self.path, &mut self.remembered, &verified).await?;
        Ok(self.servers.remember(&self.env, &self.origin)?)
    }

    /// What a command ends with. Of a lie the evidence is kept, with the server's `answers` unless they are null.
    pub fn verdict(&self, trouble: Trouble, answers: Json) -> Failure {
        let why = match trouble {
            Trouble::Failure(failure) => return failure,
            Trouble::Distrust(why) => {
                name_new_origin(why, &self.note, self.remembered.as_ref(), &self.servers)
            }
        };
        let served = String::from_utf8_lossy(&self.note);
        let remembered = self.remembered.as_ref();
        let evidence = Evidence { server: self.url, found: &why.0, remembered, served: &served, answers };
        let kept = keep_evidence(&*self.env.io, &*self.env.rng, &self.path, &evidence).map_or_else(
            |error| error.to_string(),
            |kept| format!("the evidence is kept in {}", kept.display()),
        );
        Failure::Failed(format!("verification of {} failed: {why}; {kept}", self.url))
    }
}

/// Replaces `known` with `verified` in the state file, which other verifiers share. A checkpoint that one of them has
/// stored meanwhile must be consistent with `verified`, and the larger of the two stays.
async fn remember(
    client: &Client,
    env: &Env,
    path: &Path,
    known: &mut Option<Remembered>,
    verified: &Remembered,
) -> Result<(), Trouble> {
    let open = |newer: &Remembered, older: &Remembered| {
        Visit::compare(&Note::parse(newer.note().as_bytes())?, &[], &[], Some(older))
    };
    loop {
        let lock = lock_state(env, path).await?;
        let stored = Remembered::load(&*env.io, path).map_err(state_failure)?;
        let Some(stored) = stored.filter(|stored| Some(stored) != known.as_ref()) else {
            return Ok(verified.store(&*env.io, &*env.rng, path).map_err(state_failure)?);
        };
        drop(lock);
        let stored = &*known.insert(stored);
        if stored.checkpoint().size() <= verified.checkpoint().size() {
            check_growth(client, &open(verified, stored)?).await?;
            continue;
        }
        let visit = open(stored, verified)?;
        if let Some((from, to)) = visit.growth() {
            // This member has not signed the larger checkpoint, so a missing proof is no lie.
            let answer = get(client, &consistency_path(from, to)).await.map_err(no_verdict)?;
            visit.check_growth(&ConsistencyAnswer::read(answer)?)?;
        }
        return Ok(());
    }
}

async fn lock_state(env: &Env, path: &Path) -> Result<Box<dyn Send + Sync>, Failure> {
    let failed = |error| state_failure(Error::io(format!("locking {}", path.display()), &error));
    path.parent().map_or(Ok(()), |dir| env.io.create_dir_all(dir)).map_err(failed)?;
    let deadline = Instant::now() + LAG_PATIENCE;
    loop {
        match env.io.lock(&path.with_added_extension("lock")) {
            Err(error) if error.kind() == ErrorKind::WouldBlock && Instant::now() < deadline => {
                sleep(Duration::from_millis(2)).await;
            }
            locked => return locked.map_err(failed),
        }
    }
}

/// A state file that cannot be read or written says nothing about the ledger.
fn state_failure(error: Error) -> Failure {
    Failure::Undecided(error.to_string())
}

/// Waits for a checkpoint that enough witnesses have cosigned and that covers what the server has shown. With `age_max`, older
/// cosignatures do not count.
pub(crate) async fn look_for_cosigned(
    client: &Client,
    visit: &Visit,
    quorum: &Quorum,
    age_max: Option<Duration>,
    patience: Duration,
) -> Result<CosignedCheckpoint, Trouble> {
    let (patience, clock) = (patience.min(WITNESSES_PATIENCE), real_env().clock);
    let shown = visit.checkpoint().size();
    let deadline = Instant::now() + patience;
    loop {
        let answer = get(client, "/api/v1/checkpoints/cosigned").await?;
        let notes = answer["checkpoints"].as_array().into_iter().flatten().filter_map(Json::as_str);
        // The newest one that has enough of these witnesses; those before it have others.
        let mut why = Distrust("the server has no checkpoint that witnesses have cosigned".to_owned());
        let cosigned = notes.into_iter().find_map(|note| {
            let note = Note::parse(note.as_bytes()).map_err(Distrust::from);
            let cosigned = note.and_then(|note| visit.open_cosigned(&note, quorum));
            let fresh = cosigned
                .and_then(|cosigned| check_age(cosigned, quorum.count_min(), age_max, clock.now_ms()));
            fresh.map_err(|distrust| why = distrust).ok()
        });
        if let Some(cosigned) = &cosigned {
            let size = cosigned.checkpoint.size();
            if size >= shown {
                // Every tree goes on from the empty one.
                let answer = match size > shown && shown > 0 {
                    true => {
                        let path = consistency_path(shown, size);
                        Some(ConsistencyAnswer::read(get(client, &path).await?)?)
                    }
                    false => None,
                };
                if size == shown || answer.is_some() {
                    visit.check_cosigned(cosigned, answer.as_ref())?;
                }
                return Ok(cosigned.clone());
            }
            why = Distrust(format!("witnesses have cosigned {size} of the server's {shown} records"));
        }
        if Instant::now() > deadline {
            return Err(Trouble::Failure(Failure::Undecided(format!(
                "cannot tell whether others see the same log: {why}. Timed out after {} s; see `witnesses` in the \
                 server's status for the cause",
                patience.as_secs_f64()
            ))));
        }
        sleep(LOOK_EVERY).await;
    }
}

/// Passes a checkpoint on if `count_min` of its cosignatures are at most `age_max` old.
fn check_age(
    cosigned: CosignedCheckpoint,
    count_min: usize,
    age_max: Option<Duration>,
    now_ms: u64,
) -> Result<CosignedCheckpoint, Distrust> {
    let Some(age_max) = age_max else { return Ok(cosigned) };
    // Cosignatures have whole seconds.
    let age = |secs: u64| Duration::from_secs((now_ms / 1_000).saturating_sub(secs));
    let fresh = cosigned.by.iter().filter(|(_, secs)| age(*secs) <= age_max).count();
    if fresh < count_min {
        return Err(Distrust(format!(
            "{fresh} of the {count_min} required cosignatures are within --max-age"
        )));
    }
    Ok(cosigned)
}

pub(crate) async fn check_growth(client: &Client, visit: &Visit) -> Result<(), Trouble> {
    let Some((from, to)) = visit.growth() else { return Ok(()) };
    let answer = get(client, &consistency_path(from, to)).await?;
    Ok(visit.check_growth(&ConsistencyAnswer::read(answer)?)?)
}

fn consistency_path(from: u64, to: u64) -> String {
    format!("/api/v1/proofs/consistency?from={from}&to={to}")
}

pub(crate) async fn checkpoint(client: &Client) -> Result<Bytes, Failure> {
    get_bytes(client, "/checkpoint").await.map_err(no_verdict)
}

pub(crate) async fn get(client: &Client, path: &str) -> Result<Json, ClientError> {
    let document = || async {
        let document = client.get_json(path).await?;
        foreign::check_document(path, &document).map(|()| document)
    };
    despite_lag(document).await
}

pub(crate) async fn get_bytes(client: &Client, path: &str) -> Result<Bytes, ClientError> {
    despite_lag(|| async { foreign::check(path, client.get_bytes(path).await?) }).await
}

/// Retries a refusal briefly: behind a load balancer, the member that answers may lag the one that served the checkpoint,
/// and the balancer may answer itself.
pub(crate) async fn despite_lag<T, F>(call: impl Fn() -> F) -> Result<T, ClientError>
where
    F: Future<Output = Result<T, ClientError>>,
{
    let deadline = Instant::now() + LAG_PATIENCE;
    loop {
        match within_rate_limit(&call).await {
            Err(error)
                if (matches!(error.status(), Some(400 | 404)) || foreign::is_foreign(&error))
                    && Instant::now() < deadline =>
            {
                sleep(LOOK_EVERY).await;
            }
            answer => return answer,
        }
    }
}

/// A server that does not answer is no liar.
pub(crate) fn no_verdict(error: ClientError) -> Failure {
    match error.into() {
        Failure::Call(error) => Failure::Undecided(foreign::cannot_tell(&error)),
        usage => usage,
    }
}

#[cfg(test)]
mod tests {
    use proof::{Hash, checkpoint::Checkpoint};

    use super::*;

    #[test]
    fn a_quorum_of_cosignatures_has_to_be_fresh() {
        let checkpoint = Checkpoint::new("log", 1, Hash::of(b"root")).unwrap();
        let cosigned = CosignedCheckpoint { checkpoint, by: vec![("a".into(), 940), ("b".into(), 990)] };
        let passes = |count_min, secs: Option<u64>| {
            check_age(cosigned.clone(), count_min, secs.map(Duration::from_secs), 1_000_500).is_ok()
        };
        assert!(passes(2, None) && passes(2, Some(60)) && passes(1, Some(10)));
        assert!(!passes(2, Some(59)) && !passes(1, Some(9)));
    }
}
