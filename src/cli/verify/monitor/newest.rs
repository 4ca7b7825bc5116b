//! Chooses the checkpoint that a look goes by: not behind the remembered one, signed by a trusted key, covered by witnesses.

use proof::{checkpoint::Checkpoint, note::Note};
use tokio::time::{Instant, sleep};
use verify::{Remembered, Tiles, Visit};

use super::{ASK_EVERY, Monitor, Trouble};
use crate::{
    Failure, lag,
    verify::visitor::keyring::{Keyring, SIGNER_ASK_EVERY, Served},
};

/// The checkpoints so far that were not enough by themselves.
#[derive(Default)]
struct Candidates {
    /// The first that lacks only cosignatures. Witnesses may catch up with it.
    unwitnessed: Option<Visit>,
    /// The first that lacks a trusted signature: its size, and the failure to report.
    unsigned: Option<(u64, Failure)>,
}

impl Monitor<'_> {
    /// The keys whose signatures count for the log that has served the checkpoint `first`.
    pub(super) async fn keyring(
        &self,
        first: &[u8],
        remembered: Option<&Remembered>,
    ) -> Result<Keyring, Trouble> {
        let origin = Visit::origin_of(first)?;
        let listed = async || self.listed_keys(&origin).await;
        let keyring = Keyring::new(&self.pinned, self.args.origin.as_deref(), remembered, listed).await?;
        if self.args.origin.is_none()
            && keyring.keys().iter().all(|key| key.name() != origin)
            && Note::parse(first)?.verify(keyring.keys()).is_ok()
        {
            return Err(Trouble::Failure(Failure::Usage(format!(
                "the log's origin differs from the name of its key. If this is the intended log, pass --origin {origin:?}"
            ))));
        }
        Ok(keyring)
    }

    async fn listed_keys(&self, origin: &str) -> Result<serde_json::Value, Trouble> {
        match self.source.get("/api/v1/keys").await {
            Ok(named) => Ok(serde_json::from_slice(&named).unwrap_or_default()),
            Err(error) if error.status() == Some(404) => {
                let what = format!("cannot get the verifier keys of {origin} from the server: pass --key");
                Err(Failure::Usage(what).into())
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Asks all servers until one has such a checkpoint, and proves that it continues the remembered one. `evidence`
    /// gets the note that a contradiction is about.
    pub(super) async fn newest(
        &self,
        keyring: &Keyring,
        remembered: Option<&Remembered>,
        evidence: &mut String,
        tiles: &mut Tiles,
    ) -> Result<Visit, Trouble> {
        let size_min = remembered.map_or(0, |remembered| remembered.checkpoint().size());
        let deadline = Instant::now() + self.patience;
        let (mut found, mut too_few) = (Candidates::default(), String::new());
        loop {
            let (mut behind, mut size_max) = (None, 0);
            for _ in 0..self.source.count() {
                for note in self.notes().await? {
                    *evidence = String::from_utf8_lossy(&note).into_owned();
                    let served = keyring.read(&note)?;
                    size_max = size_max.max(served.checkpoint.size());
                    let lacking =
                        self.pinned.quorum.as_ref().and_then(|quorum| quorum.check(&served.note).err());
                    if let Some(why) = &lacking {
                        too_few = format!(": {why}");
                    }
                    let is_witnessed = lacking.is_none();
                    if served.checkpoint.size() < size_min {
                        behind = behind.or(Some(served));
                    } else if served.signers.is_ok() && is_witnessed {
                        return self.check_continues(keyring, &served, remembered, tiles).await;
                    } else if served.signers.is_ok() {
                        if found.unwitnessed.is_none() {
                            found.unwitnessed =
                                Some(self.check_continues(keyring, &served, remembered, tiles).await?);
                        }
                    } else if let Some(signed) = &found.unwitnessed
                        && is_witnessed
                        && may_extend(&served.checkpoint, signed.checkpoint())
                    {
                        // A new leader has witnesses cosign before a known member has signed.
                        let earlier = keyring.remember(signed);
                        self.check_continues(keyring, &served, Some(&earlier), tiles).await?;
                        earlier.note().clone_into(evidence);
                        return Ok(signed.clone());
                    } else if found.unsigned.is_none() {
                        self.check_continues(keyring, &served, remembered, &mut Tiles::default()).await?;
                        found.unsigned = served.signers.err().map(|why| (served.checkpoint.size(), why));
                    }
                }
                self.source.turn();
            }
            let grows_unsigned = found.unsigned.as_ref().is_some_and(|(size, _)| *size < size_max)
                && found.unwitnessed.is_none();
            if Instant::now() <= deadline {
                sleep(if grows_unsigned { SIGNER_ASK_EVERY } else { ASK_EVERY }).await;
                continue;
            }
            // The log has not shrunk if only its known members or its witnesses are behind.
            return match (found.unwitnessed, found.unsigned, behind) {
                (None, Some((_, unsigned)), _) => Err(unsigned.into()),
                (None, None, Some(behind)) => {
                    *evidence = behind.note.to_string();
                    self.check_continues(keyring, &behind, remembered, tiles).await
                }
                _ => Err(Failure::Undecided(format!("cannot tell whether others see the same log{too_few}"))
                    .into()),
            };
        }
    }

    /// Proves that `served` continues the `earlier` checkpoint, whoever has signed it.
    async fn check_continues(
        &self,
        keyring: &Keyring,
        served: &Served<'_>,
        earlier: Option<&Remembered>,
        tiles: &mut Tiles,
    ) -> Result<Visit, Trouble> {
        if let Some(earlier) = earlier {
            let get = async |path: &str| self.source.get(path).await;
            lag::rule_out(served, keyring.keys(), earlier, get).await?;
        }
        let visit = keyring.compare(served, earlier)?;
        if let Some(((from, _), earlier)) = visit.growth().zip(visit.earlier()) {
            self.check_growth((from, earlier.root()), visit.checkpoint(), tiles).await?;
        }
        Ok(visit)
    }

    /// The checkpoints that a server shows, the newest first.
    async fn notes(&self) -> Result<Vec<Vec<u8>>, Trouble> {
        let newest = self.source.get("/checkpoint").await?.to_vec();
        let mut notes = vec![newest];
        if self.pinned.quorum.is_some()
            && let Ok(cosigned) = self.source.get("/api/v1/checkpoints/cosigned").await
        {
            // A Scribe ledger: its newest one is hardly ever cosigned yet.
            let document: serde_json::Value = serde_json::from_slice(&cosigned).unwrap_or_default();
            let cosigned =
                document["checkpoints"].as_array().into_iter().flatten().filter_map(|note| note.as_str());
            notes.extend(cosigned.map(|note| note.as_bytes().to_vec()));
        }
        Ok(notes)
    }
}

fn may_extend(later: &Checkpoint, earlier: &Checkpoint) -> bool {
    later.origin() == earlier.origin() && later.size() >= earlier.size()
}
