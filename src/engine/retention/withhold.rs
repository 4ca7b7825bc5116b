//! Tells the segments which erased values to [withhold](store::segment::Withheld) until they are rewritten.

use std::{collections::BTreeSet, time::Duration};

use tokio::time::timeout;
use types::{Seq, error::Error};

use super::{Retainer, records::Records};

/// How long a start waits for pending requests that are only in the archive.
const START_TIMEOUT: Duration = Duration::from_secs(5);

/// The pending requests that the segments have been told of.
pub(super) type Told = BTreeSet<u64>;

impl Retainer {
    /// Withholds the values of pending erasures. An erasure counts once its record is sealed: its values are in segments then, and
    /// a checkpoint covers the record that explains their marks.
    pub(super) fn withhold_erased(&self, Records { state, erasures, .. }: &Records) {
        let (ledger, mut told) = (&self.node.state, self.shared().withheld.lock());
        if state.pending_since_ms.is_none() {
            return told.clear();
        }
        let sealed_end = ledger.sealed().end_seq();
        let pending = state.done.map_or(0, |done| done.removal + 1)..sealed_end.0;
        for id in erasures.carried_out_within(pending) {
            if let Some(request) = erasures.carried_out(id, state)
                && told.insert(id)
            {
                let erased =
                    request.seqs.iter().flat_map(|seq| erasures.erased_in(Seq(*seq)..Seq(seq + 1), state));
                ledger.sealed().withheld().add(erased);
                ledger.forget_recent(sealed_end);
            }
        }
    }

    /// The same, before a node serves its first read. The member's task reports a failure, and tries again.
    pub(crate) async fn withhold_at_start(&self) {
        let withhold = async {
            if self.state().await?.pending_since_ms.is_some() {
                self.withhold_erased(&self.records().await?);
            }
            Ok::<_, Error>(())
        };
        let _ = timeout(START_TIMEOUT, withhold).await;
    }
}
