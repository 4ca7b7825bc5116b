//! One witness as the log knows it: how it is asked, what it answers, and how it fares.
//!
//! Takes a checkpoint and proofs from this member's tree, gives the witness's line for the note, checked by its key. A
//! witness is believed in one thing only, the size it says it knows, and that only decides which proof it is sent.

use std::time::Duration;

use base::{
    config::WitnessAddress,
    runtime::{HEAVY_BYTES, without_blocking_others},
};
use bytes::Bytes;
use client::{ClientError, endpoint::Endpoint};
use parking_lot::Mutex;
use proof::{
    cosignature::WitnessKey,
    note::{Note, NoteSignature},
    submission::Submission,
};
use replication::transfer::repair::Repairs;
use store::tree::{Cosigned, Signed};
use types::{
    Seq,
    error::{Code, Error, Result},
};

use crate::read::{Proofs, retry_after_repair};

/// How long a witness has for an answer.
const ANSWER_PATIENCE: Duration = Duration::from_secs(10);

/// Most bytes of an answer: some lines, also of others than the one that is looked for.
const ANSWER_BYTES_MAX: usize = 64 << 10;

/// Questions until a witness has said which size it knows, and has got the proof from there: others may ask it, too.
const TRIES: usize = 3;

/// Why a witness does not cosign.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// The witness does not answer, or cannot do it now.
    Away,
    /// The witness refuses: it does not know this log, or its keys.
    Refused,
    /// What it answers is no cosignature of its.
    Wrong,
    /// The witness has cosigned more records than there are here.
    Ahead,
    /// The witness has cosigned another history of this log.
    Disputed,
}

impl Kind {
    const fn name(self) -> &'static str {
        match self {
            Self::Away => "away",
            Self::Refused => "refused",
            Self::Wrong => "wrong",
            Self::Ahead => "ahead",
            Self::Disputed => "disputed",
        }
    }
}

/// Why a witness has not cosigned a checkpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Trouble {
    pub kind: Kind,
    pub why: String,
}

impl Trouble {
    fn new(kind: Kind, why: impl Into<String>) -> Self {
        Self { kind, why: why.into() }
    }
}

impl From<ClientError> for Trouble {
    fn from(error: ClientError) -> Self {
        Self::new(Kind::Away, error.to_string())
    }
}

#[derive(Debug, Default)]
struct Known {
    /// Size of the checkpoint that it has cosigned last, as far as this member knows.
    size: u64,
    is_asked: bool,
    failures: u64,
    /// Failures since it has cosigned last.
    failures_in_turn: u32,
    trouble: Option<Trouble>,
}

/// A witness that is asked by this node while it leads.
#[derive(Debug)]
pub(super) struct Asked {
    address: WitnessAddress,
    endpoint: Endpoint,
    known: Mutex<Known>,
}

/// Failures in turn before it is said: one is nothing, where networks and machines start and stop.
const SAID_AFTER_FAILURES: u32 = 3;

impl Asked {
    fn new(address: WitnessAddress) -> std::result::Result<Self, ClientError> {
        let url = format!("{}/add-checkpoint", address.url.trim_end_matches('/'));
        Ok(Self { endpoint: Endpoint::new(&url, ANSWER_PATIENCE)?, address, known: Mutex::default() })
    }

    /// Has a checkpoint cosigned.
    pub async fn cosign(
        &self,
        signed: &Signed,
        proofs: &Proofs,
        repairs: &Repairs,
    ) -> std::result::Result<NoteSignature, Trouble> {
        let wrong = |why: String| Trouble::new(Kind::Wrong, why);
        let note = Note::parse(signed.note.as_bytes()).map_err(|error| wrong(error.to_string()))?;
        let size = signed.size.0;
        for _ in 0..TRIES {
            let old_size = self.known.lock().size;
            if old_size > size {
                let why = format!(
                    "the witness has cosigned {old_size} records of this ledger, but this node has only {size}. If this \
                     persists, records have been lost, or another ledger has the same name"
                );
                // Asked anew, it may say less: it was restored.
                self.known.lock().size = 0;
                return Err(Trouble::new(Kind::Ahead, why));
            }
            // A witness that was away for long may have stopped among events that are only in the archive.
            let prove =
                || without_blocking_others(HEAVY_BYTES, || proofs.consistency(Seq(old_size), signed.size));
            let proof = retry_after_repair(Some(repairs), || std::future::ready(prove())).await;
            // The tree is this member's own: whatever is wrong with it is told elsewhere.
            let proof = proof
                .map_err(|error| {
                    Trouble::new(
                        Kind::Away,
                        format!("cannot build a consistency proof for the witness: {error}"),
                    )
                })?
                .hashes;
            let submission = Submission { old_size, proof, checkpoint: note.clone() }.to_string();
            let (status, body) = self.endpoint.post(Bytes::from(submission), ANSWER_BYTES_MAX).await?;
            let text = String::from_utf8_lossy(&body);
            match status {
                200 => {
                    let line = self.line_of(&text, note.text()).ok_or_else(|| {
                        wrong(format!(
                            "the witness's response has no cosignature by {}+{}",
                            self.key().name(),
                            self.key().id()
                        ))
                    })?;
                    self.known.lock().size = size;
                    return Ok(line);
                }
                409 => match text.strip_suffix('\n').and_then(|size| size.parse::<u64>().ok()) {
                    Some(known) if known != old_size => self.known.lock().size = known,
                    _ if old_size == size => return Err(another_history(size)),
                    _ => {
                        return Err(wrong(format!(
                            "the witness rejected the tree size that it had reported: {}",
                            told(&text)
                        )));
                    }
                },
                422 => {
                    // The size that it was sent may have been an older one's.
                    self.known.lock().size = 0;
                    return Err(another_history(old_size));
                }
                408 | 429 | 500.. => {
                    return Err(Trouble::new(
                        Kind::Away,
                        format!("the witness returned {status}: {}", told(&text)),
                    ));
                }
                403 | 404 => {
                    let why = format!(
                        "the witness does not know this log or its keys ({status}: {}): check the witness's --log and \
                         its log output",
                        told(&text)
                    );
                    return Err(Trouble::new(Kind::Refused, why));
                }
                _ => {
                    return Err(Trouble::new(
                        Kind::Refused,
                        format!("the witness returned {status}: {}", told(&text)),
                    ));
                }
            }
        }
        Err(Trouble::new(Kind::Away, "conflict with concurrent requests to the witness"))
    }

    fn key(&self) -> &WitnessKey {
        &self.address.key
    }

    /// The witness's own line over this text, if its answer has one.
    fn line_of(&self, answer: &str, text: &str) -> Option<NoteSignature> {
        let lines = answer.lines().filter_map(|line| line.parse::<NoteSignature>().ok());
        lines.into_iter().find(|line| self.key().time_of(text, line).is_some())
    }

    /// Notes how it went, and says so where that is news; how often it has failed in turn.
    pub fn note(&self, outcome: std::result::Result<(), Trouble>) -> u32 {
        let mut known = self.known.lock();
        known.is_asked = true;
        let witness = self.key().name();
        let Err(trouble) = outcome else {
            if known.failures_in_turn >= SAID_AFTER_FAILURES {
                base::info!(witness, "the witness has resumed cosigning checkpoints");
            }
            (known.trouble, known.failures_in_turn) = (None, 0);
            return 0;
        };
        known.failures += 1;
        let was_disputed = known.trouble.as_ref().is_some_and(|trouble| trouble.kind == Kind::Disputed);
        let why = &trouble.why;
        // A split history is no hiccup: it is said at once, and once.
        if trouble.kind == Kind::Disputed && !was_disputed {
            base::error!(
                witness,
                why,
                "the witness has seen another history of this ledger, and does not cosign this one"
            );
        } else if trouble.kind != Kind::Disputed && known.failures_in_turn + 1 == SAID_AFTER_FAILURES {
            base::warn!(witness, why, "the witness is not cosigning checkpoints; writes are not affected");
        }
        known.trouble = Some(trouble);
        known.failures_in_turn = known.failures_in_turn.saturating_add(1);
        known.failures_in_turn
    }
}

fn another_history(size: u64) -> Trouble {
    let why = format!(
        "the witness has seen another history: the {size} records that it cosigned under this ledger's name differ from \
         the first {size} here"
    );
    Trouble::new(Kind::Disputed, why)
}

/// The beginning of what a witness says.
fn told(text: &str) -> String {
    text.trim().chars().filter(|c| !c.is_control()).take(200).collect()
}

/// How a witness fares, as status and metrics show it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Standing {
    /// The name that it signs under.
    pub name: String,
    /// Where the witness is asked.
    pub url: String,
    /// `ok`, `waiting` before it was asked, `standby` where another member leads and asks it; or what is wrong: `away`,
    /// `refused`, `wrong`, `ahead`, `disputed`.
    pub state: &'static str,
    /// What is wrong, as a sentence.
    pub error: Option<String>,
    /// Records of the newest checkpoint that it has cosigned.
    pub cosigned: Option<Seq>,
    /// When, by its own clock, in seconds since 1970.
    pub cosigned_at_secs: Option<u64>,
    /// How often it has not cosigned when this node asked it.
    pub failures: u64,
}

/// All witnesses of a node's configuration, and what they have cosigned.
#[derive(Debug, Default)]
pub struct Witnesses {
    pub(super) all: Vec<Asked>,
    /// The newest checkpoints that they have cosigned, here or for another member.
    pub cosigned: Cosigned,
}

impl Witnesses {
    /// The witnesses that a configuration names.
    ///
    /// # Errors
    /// [`Code::InvalidConfig`] for an address that cannot be called.
    pub fn new(addresses: Vec<WitnessAddress>) -> Result<Self> {
        let refuse =
            |error: ClientError| Error::new(Code::InvalidConfig, format!("ledger.witnesses: {error}"));
        let all = addresses
            .into_iter()
            .map(|address| Asked::new(address).map_err(refuse))
            .collect::<Result<_>>()?;
        Ok(Self { all, cosigned: Cosigned::default() })
    }

    /// How many there are.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.all.len()
    }

    /// Whether there are none.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// The time of the newest cosignature, in seconds since 1970.
    #[must_use]
    pub fn newest_time_secs(&self) -> Option<u64> {
        let note = Note::parse(self.cosigned.all().first()?.signed.note.as_bytes()).ok()?;
        let time_of = |line| self.all.iter().find_map(|asked| asked.key().time_of(note.text(), line));
        note.signatures().iter().filter_map(time_of).max()
    }

    /// How each of them fares; `leads` says whether this node asks them.
    #[must_use]
    pub fn standings(&self, leads: bool) -> Vec<Standing> {
        let cosigned = self.cosigned.all();
        let of = |asked: &Asked| {
            let (key, known) = (asked.key(), asked.known.lock());
            let id = format!("{}+{}", key.name(), key.id());
            let newest = cosigned.iter().find(|each| each.by.contains(&id));
            let time = newest.and_then(|newest| {
                let note = Note::parse(newest.signed.note.as_bytes()).ok()?;
                note.signatures().iter().find_map(|line| key.time_of(note.text(), line))
            });
            let trouble = known.trouble.as_ref().filter(|_| leads);
            Standing {
                name: key.name().to_owned(),
                url: asked.address.url.clone(),
                state: match trouble {
                    _ if !leads => "standby",
                    Some(trouble) => trouble.kind.name(),
                    None if known.is_asked => "ok",
                    None => "waiting",
                },
                error: trouble.map(|trouble| trouble.why.clone()),
                cosigned: newest.map(|newest| newest.signed.size),
                cosigned_at_secs: time,
                failures: known.failures,
            }
        };
        self.all.iter().map(of).collect()
    }
}
