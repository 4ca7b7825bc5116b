//! How the findings of `--key-map` look.

use std::io::{self, Write};

use serde_json::{Value as Json, json};
use verify::heads::Tally;

use super::Printer;

impl<W: Write> Printer<W> {
    /// The lines of a verdict about the key map's heads.
    pub(super) fn heads(&mut self, tally: &Tally) -> io::Result<()> {
        match &tally.newest {
            Some(newest) => writeln!(
                self.out,
                "  key map: {} head{} checked; the newest, at position {}, covers {} records",
                tally.checked,
                if tally.checked == 1 { "" } else { "s" },
                newest.seq,
                newest.size
            )?,
            None if tally.accepted.is_empty() => writeln!(
                self.out,
                "  key map: no heads in the records that were checked (in files, only sealed ones); heads need ledger.key_proofs"
            )?,
            None => writeln!(self.out, "  key map: 0 heads checked")?,
        }
        for seq in &tally.accepted {
            writeln!(self.out, "  not covered: the head at position {seq}, accepted by --accept-head")?;
        }
        Ok(())
    }
}

pub(super) fn heads_json(tally: &Tally) -> Json {
    json!({ "heads_checked": tally.checked, "newest_head": tally.newest, "accepted_heads": tally.accepted })
}
