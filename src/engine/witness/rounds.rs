//! When witnesses are asked: once a second at most, all about the same checkpoint, each at its own pace.
//!
//! ```text
//! checkpoints  │ │││││││││││││││││││││││     twenty a second while records flow, none while they do not
//! rounds       ▼         ▼         ▼         one of them each second
//! witness a    ──        ──        ──
//! witness b    ───────────────     ─────     slow: it skips what others have had meanwhile
//! ```
//!
//! That all are asked about the same checkpoint is what gives one note many lines. Takes checkpoints that this member
//! has signed while it leads; adds lines to them and to [`Cosigned`](store::tree::Cosigned). Nothing waits for this.

use std::{sync::Arc, time::Duration};

use base::backoff::Backoff;
use futures_util::future::{join, join_all};
use proof::note::{Note, NoteSignature};
use replication::{raft::Consensus, transfer::repair::Repairs};
use store::tree::{ShowCheckpoint, Signed};
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};

use super::asked::{Asked, Witnesses};
use crate::read::Proofs;

/// The least time between two rounds.
const ROUND_EVERY: Duration = Duration::from_secs(1);

/// Between two rounds about the same checkpoint, where verifiers need to see that it is still the newest.
const RENEW_EVERY: Duration = Duration::from_secs(10);

/// How long a round waits for the lines of the other members: a witness, or a verifier, may know one of them only.
const MEMBERS_PATIENCE: Duration = Duration::from_millis(150);

/// How often it is looked whether this member leads, where nothing else happens.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// The longest time that a witness which does not cosign is left in peace.
const REST_MAX: Duration = Duration::from_secs(60);

/// The checkpoint that witnesses are asked about; none before the first, and while another member leads.
type Round = Option<Arc<Signed>>;

/// Has checkpoints cosigned while this member leads, until the task is ended. With `renews`, also those of an idle ledger again.
pub async fn have_cosigned(
    witnesses: Arc<Witnesses>,
    consensus: Consensus,
    proofs: Proofs,
    repairs: Repairs,
    shown: ShowCheckpoint,
    renews: bool,
) {
    let begun = watch::Sender::new(None);
    let ask = witnesses.all.iter().map(|witness| {
        let (rounds, proofs, shown) = (begun.subscribe(), &proofs, &shown);
        let add = |signed: &Signed, line| add_line(&witnesses, shown, signed, line);
        ask(witness, rounds, proofs, &repairs, add)
    });
    join(begin_rounds(&consensus, &shown, &begun, renews), join_all(ask)).await;
}

async fn begin_rounds(
    consensus: &Consensus,
    shown: &ShowCheckpoint,
    begun: &watch::Sender<Round>,
    renews: bool,
) {
    let (mut checkpoints, mut began) = (shown.subscribe(), Instant::now());
    loop {
        let newest = checkpoints.borrow_and_update().as_ref().map(|signed| (signed.size, signed.root));
        let last = begun.borrow().as_ref().map(|signed| (signed.size, signed.root));
        if !consensus.is_leader() {
            // The next leader submits whatever is newest then.
            begun.send_if_modified(|round| round.take().is_some());
        } else if newest != last || (renews && began.elapsed() >= RENEW_EVERY) {
            let others = consensus.positions().members.len().saturating_sub(1);
            let has_all =
                |signed: &Round| signed.as_ref().is_some_and(|signed| signed.cosigners.len() >= others);
            let _ = timeout(MEMBERS_PATIENCE, checkpoints.wait_for(has_all)).await;
            begun.send_replace(shown.borrow().clone());
            began = Instant::now();
            sleep(ROUND_EVERY).await;
            continue;
        }
        // The channel stays open, because this task holds its sender.
        let _ = timeout(LOOK_EVERY, checkpoints.changed()).await;
    }
}

/// Asks one witness about the newest round, again and again.
async fn ask(
    witness: &Asked,
    mut rounds: watch::Receiver<Round>,
    proofs: &Proofs,
    repairs: &Repairs,
    add: impl Fn(&Signed, NoteSignature),
) {
    let mut backoff = Backoff::new(ROUND_EVERY, REST_MAX);
    loop {
        let Some(signed) = rounds.borrow_and_update().clone() else {
            if rounds.changed().await.is_err() {
                return;
            }
            continue;
        };
        let outcome = witness.cosign(&signed, proofs, repairs).await.map(|line| add(&signed, line));
        match witness.note(outcome) {
            0 if rounds.changed().await.is_err() => return,
            0 => backoff.reset(),
            _ => backoff.wait().await,
        }
    }
}

/// Shows a witness's line, which holds, with the checkpoint it was made for.
fn add_line(witnesses: &Witnesses, shown: &ShowCheckpoint, signed: &Signed, line: NoteSignature) {
    let with_line = |note: &str| {
        let mut note = Note::parse(note.as_bytes()).ok()?;
        note.add(line.clone());
        Some(note)
    };
    if let Some(mut note) = with_line(&signed.note) {
        // The other witnesses' lines are from an earlier round, and would replace their newer ones.
        let origin = note.text().lines().next().unwrap_or_default().to_owned();
        note.retain(|other| other.name() == origin || *other == line);
        // The note has been parsed before, so this cannot fail.
        let _ = witnesses.cosigned.add(&note);
    }
    shown.send_if_modified(|newest| {
        let same = newest.as_ref().filter(|newest| (newest.size, newest.root) == (signed.size, signed.root));
        let longer = same.and_then(|newest| {
            let note = with_line(&newest.note)?.to_string();
            Some(Arc::new(Signed { note, ..(**newest).clone() }))
        });
        let is_longer = longer.is_some();
        if is_longer {
            *newest = longer;
        }
        is_longer
    });
}
