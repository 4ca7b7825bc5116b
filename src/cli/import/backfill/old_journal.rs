//! Finishes an import that an older release began. Its journal is named by the list of paths and counts events across
//! all of them, so it is resumed the old way, and its files are then entered in the state file.

use std::{
    fs::{self, File},
    io::Read,
    path::{Path, PathBuf},
    sync::atomic::{AtomicU64, Ordering},
};

use base::env::real::real_env;

use super::{
    Backfill,
    fingerprint::Digest,
    known::Known,
    scan::Scan,
    state::{Content, Mark},
    warnings::Warnings,
    writer::Writer,
};
use crate::{
    Failure, bar,
    import::{decoder::Rules, import, journal::Journal},
};

/// An old import that is now complete.
pub(super) struct Resumed {
    journal: PathBuf,
    marks: Vec<Mark>,
    last_event: Digest,
    last_seq: u64,
}

/// Resumes the old import of the same paths, if there is one.
pub(super) fn resume(backfill: &Backfill) -> Result<Option<Resumed>, Failure> {
    let mut args = backfill.args.clone();
    args.rules = Rules::Of0_1_4;
    let (args, stop) = (&args, &backfill.stop);
    let Ok(Some(path)) = args.journal() else { return Ok(None) };
    // With `--state`, the journal makes way for the state file, and waits here until that has the marks.
    let aside = path.with_added_extension("resumed");
    let Some(path) = [path, aside.clone()].into_iter().find(|path| is_journal(path)) else { return Ok(None) };
    let unusable = |error| Failure::Usage(format!("{}: {error}", path.display()));
    let (mut journal, earlier) = Journal::open(&path).map_err(unusable)?;
    journal.keep();

    let (mut last_event, mut warnings) = (Digest::default(), Warnings::default());
    let preview = &mut |_: &[u8], event: &[u8]| last_event = Digest::of(event);
    let inputs = Scan {
        args,
        known: &Known::default(),
        runs: Default::default(),
        stop,
        warnings: &mut warnings,
        preview,
    }
    .run(&args.file)?;
    let total = inputs.iter().map(|input| input.source.all.events).sum();
    let done = AtomicU64::new(0);
    let imported = bar::watched(Some(total), "events", &done, || {
        import(args, backfill.client.clone(), Some((journal, earlier)), &done, Some(stop))
    })?;
    backfill.added.fetch_add(imported.records - imported.earlier, Ordering::Relaxed);
    let Some(last_seq) = imported.last.filter(|_| imported.records == total) else {
        return Err(Failure::Undecided(format!("{} has changed during the import", args.name())));
    };

    let (mut marks, mut followed_by) = (Vec::new(), total);
    for source in inputs.into_iter().map(|input| input.source).filter(|source| source.all.events > 0) {
        followed_by -= source.all.events;
        marks.push(Mark { file: real_env().rng.next_u64(), stored: source.all, followed_by, source });
    }
    if path == backfill.state_path {
        fs::rename(&path, &aside).map_err(unusable)?;
    }
    let journal = if path == backfill.state_path { aside } else { path };
    Ok(Some(Resumed { journal, marks, last_event, last_seq: last_seq.0 }))
}

fn is_journal(path: &Path) -> bool {
    let mut start = [0; 8];
    File::open(path).and_then(|mut file| file.read_exact(&mut start)).is_ok() && &start == b"{\"done\":"
}

impl Resumed {
    pub(super) fn adopt(self, writer: &mut Writer) -> Result<(), Failure> {
        let mut last = Content::default();
        last.add(self.last_event);
        writer.adopt(self.marks, last, self.last_seq)?;
        let path = self.journal;
        fs::remove_file(&path).map_err(|error| Failure::Undecided(format!("{}: {error}", path.display())))
    }
}
