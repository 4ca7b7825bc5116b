//! How the findings of `--key-map` look.

use serde_json::{Value as Json, json};
use types::plural::counted;
use verify::heads::Tally;

use super::verdict::Sections;

impl Sections {
    /// The lines of a verdict about the key map's heads.
    pub(super) fn heads(&mut self, tally: &Tally) {
        match &tally.newest {
            Some(newest) => self.detail(format!(
                "key map: {} checked; the newest, at position {}, covers {} records",
                counted(tally.checked, "head"),
                newest.seq,
                newest.size
            )),
            None if tally.accepted.is_empty() => self.detail(
                "key map: no heads in the checked records (in files, only sealed records are checked); heads are written only \
                 with ledger.key_proofs",
            ),
            None => self.detail("key map: 0 heads checked"),
        }
        for seq in &tally.accepted {
            self.not_proven(format!("the key map's head at position {seq}, accepted by --accept-head"));
        }
    }
}

pub(super) fn heads_json(tally: &Tally) -> Json {
    json!({ "heads_checked": tally.checked, "newest_head": tally.newest, "accepted_heads": tally.accepted })
}
