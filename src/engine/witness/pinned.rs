//! Binds a `--log URL` to one ledger, so that another ledger at that address gets no cosignature.
//!
//! ```text
//! DIR/ledgers/<address>.json     { "origin": "scribe/…/1", "keys": [vkey, …] }
//! ```

use std::path::{Path, PathBuf};

use base::env::{Env, replace_small};
use client::Client;
use proof::{checkpoint::Checkpoint, key::VerifierKey, note::Note};
use serde_json::{Value as Json, json};
use types::error::{Code, Error, Result};
use verify::{ConsistencyAnswer, file_stem, keys};

use super::{Keeper, keeper::read_optional};

/// Why a node's keys were not accepted; only logged.
type Refusal = Box<dyn std::error::Error + Send + Sync>;

/// A log's origin, and the keys that sign under that name.
#[derive(Debug, PartialEq, Eq)]
struct Pin {
    origin: String,
    keys: Vec<VerifierKey>,
}

impl Pin {
    /// Reads a pin file or the answer of `/api/v1/keys`. Keys of other origins are dropped.
    fn read(document: Json) -> Option<Self> {
        let origin = document["origin"].as_str().map(str::to_owned);
        let mut keys = keys(document).ok()?;
        let origin = origin.or_else(|| Some(keys.last()?.name().to_owned()))?;
        keys.retain(|key| key.name() == origin);
        (!keys.is_empty()).then_some(Self { origin, keys })
    }

    /// Whether the witness knows this origin by entirely different keys.
    fn is_impostor(&self, keeper: &Keeper) -> bool {
        keeper.shares_key(&self.origin, &self.keys) == Some(false)
    }
}

/// A node that tells a witness the keys of one ledger.
#[derive(Debug)]
pub struct PinnedLedger {
    env: Env,
    client: Client,
    path: PathBuf,
    /// The origin that the operator has named; overrides the stored pin.
    required: Option<String>,
    pin: Option<Pin>,
}

impl PinnedLedger {
    /// Loads the pin of the client's address from the witness's directory, and gives its keys to `keeper`.
    ///
    /// # Errors
    /// [`Code::Corrupt`] for a damaged pin file; [`Code::Io`].
    pub fn open(
        env: Env,
        dir: &Path,
        client: Client,
        required: Option<String>,
        keeper: &Keeper,
    ) -> Result<Self> {
        let path = dir.join("ledgers").join(file_stem(&client.authority().to_lowercase()) + ".json");
        let decode = |bytes: Vec<u8>| {
            serde_json::from_slice(&bytes).ok().and_then(Pin::read).ok_or_else(|| {
                let advice = "restore the file, or remove it and pass --log ORIGIN=URL";
                Error::new(Code::Corrupt, format!("{} is damaged: {advice}", path.display()))
            })
        };
        let pin = read_optional(&env, &path)?.map(decode).transpose()?;
        let pin = pin.filter(|pin| required.as_ref().is_none_or(|origin| *origin == pin.origin));
        if let Some(pin) = pin.as_ref().filter(|pin| !pin.is_impostor(keeper)) {
            keeper.believe(pin.keys.clone());
        }
        Ok(Self { env, client, path, required, pin })
    }

    /// Asks the node for its members' keys, and gives them to `keeper`.
    ///
    /// # Errors
    /// The node does not answer or serves another ledger, or the pin cannot be stored.
    pub async fn refresh(&mut self, keeper: &Keeper) -> Result<(), Refusal> {
        let named =
            Pin::read(self.client.get_json("/api/v1/keys").await?).ok_or("the node lists no valid keys")?;
        let origin = &named.origin;
        if let Some(required) = self.required.as_ref().filter(|required| *required != origin) {
            return Err(format!("the node serves {origin}, but --log requires {required}").into());
        }
        if named.is_impostor(keeper) {
            return Err(
                format!("the node claims the origin {origin}, but lists none of that log's keys").into()
            );
        }
        if let Some(Pin { origin: old, .. }) = self.pin.as_ref().filter(|pin| pin.origin != *origin) {
            self.follow_restore(keeper, old, &named).await.map_err(|why| {
                format!(
                    "the node serves {origin}, which is not proven to continue {old} ({why}); to accept the new ledger, \
                     restart with --log {origin}=URL"
                )
            })?;
        }
        if self.pin.as_ref() != Some(&named) {
            let keys: Vec<String> = named.keys.iter().map(ToString::to_string).collect();
            let text = json!({ "origin": origin, "keys": keys }).to_string();
            replace_small(&*self.env.io, &*self.env.rng, &self.path, text.as_bytes())
                .map_err(|e| Error::io(format!("writing {}", self.path.display()), &e))?;
        }
        keeper.believe(named.keys.clone());
        self.pin = Some(named);
        Ok(())
    }

    /// Uses a consistency proof, because the grant `proofs` cannot read the epoch's link record.
    async fn follow_restore(&self, keeper: &Keeper, old: &str, named: &Pin) -> Result<(), Refusal> {
        let note = Note::parse(&self.client.get_bytes("/checkpoint").await?)?;
        let (from, to) = (keeper.cosigned_size(old)?, note.text().parse::<Checkpoint>()?.size());
        if to <= from {
            return Err(format!("the node's ledger appears to have been restored or replaced, and has no more than the {from} records \
                 already cosigned; this witness accepts the new keys only if the ledger extends those records").into());
        }
        let proof = self.client.get_json(&format!("/api/v1/proofs/consistency?from={from}&to={to}")).await?;
        Ok(keeper.succeed(old, &note, &named.keys, &ConsistencyAnswer::read(proof)?.hashes)?)
    }
}
