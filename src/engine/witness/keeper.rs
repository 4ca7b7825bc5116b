//! The witness itself: which checkpoint of each log it has cosigned last, and whether the next one goes on from there.
//!
//! ```text
//! DIR/LOCK                            held while a process uses the directory
//! DIR/witness.key                     see `key_file`
//! DIR/ledgers/<address>.json          see `pinned`
//! DIR/logs/<origin>.successor         the origin that continues this log, which is no longer cosigned
//! DIR/logs/<origin>.checkpoint        the newest checkpoint, with the log's verified lines and this witness's own
//! DIR/logs/<origin>.two-histories     two checkpoints of one size with different roots: the log's own signatures convict it
//! DIR/logs/<origin>.unproven          the last checkpoint that did not go on from the first one here, by the proof that came
//!                                     with it; whoever has a checkpoint can send it with a wrong proof, so that it proves nothing
//! ```
//!
//! What it has cosigned is on disk before it answers, so that it never goes back, whatever it dies of.

use std::{
    collections::BTreeMap,
    io::ErrorKind,
    path::{Path, PathBuf},
    sync::Arc,
};

use base::env::{Env, read_small, replace_small};
use parking_lot::{Mutex, RwLock};
use proof::{
    Hash,
    checkpoint::Checkpoint,
    consistency::verify_consistency,
    cosignature::{WitnessKey, WitnessSigner},
    key::VerifierKey,
    note::{NOTE_BYTES_MAX, Note, NoteSignature, SIGNATURES_MAX},
    submission::Submission,
};
use types::error::{Code, Error, Result};
use verify::file_stem;

use super::key_file;

/// The answer to a submission.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The witness's line for the checkpoint.
    Cosigned(NoteSignature),
    /// Another size is the newest that it has cosigned.
    Conflict(u64),
    /// Why it does not cosign, with the status of HTTP that the protocol has for it.
    Refused(u16, String),
}

/// The tree of a log that was cosigned last.
#[derive(Clone, Debug, Default)]
struct Newest {
    size: u64,
    root: Hash,
    /// None before the first.
    note: Option<String>,
    /// The origin that continues this log after a restore.
    successor: Option<String>,
}

/// What is known of a log. Taken by one submission at a time.
type Log = Arc<Mutex<Newest>>;

/// A witness's state: the newest checkpoint that it has cosigned of each log.
pub struct Keeper {
    env: Env,
    dir: PathBuf,
    cosigner: WitnessSigner,
    /// Whose signatures are believed, by origin.
    keys: RwLock<BTreeMap<String, Vec<VerifierKey>>>,
    /// The logs that were asked for since the start.
    logs: Mutex<BTreeMap<String, Log>>,
    _lock: Box<dyn Send + Sync>,
}

impl std::fmt::Debug for Keeper {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Keeper({:?})", self.cosigner)
    }
}

impl Keeper {
    /// The witness in a directory; a new one under `name` where there is none.
    ///
    /// # Errors
    /// [`Code::Io`] when another process has the directory, or the disk fails; as `key_file` says of its key.
    pub fn open(env: Env, dir: &Path, name: Option<&str>) -> Result<Self> {
        let creating = |e| Error::io(format!("creating {}", dir.display()), &e);
        env.io.create_dir_all(&dir.join("logs")).map_err(creating)?;
        let lock = env.io.lock(&dir.join("LOCK")).map_err(|e| match e.kind() {
            ErrorKind::WouldBlock => Error::new(
                Code::Io,
                format!("another witness uses {}: stop it, or choose another directory", dir.display()),
            ),
            _ => Error::io(format!("locking {}", dir.display()), &e),
        })?;
        let cosigner = key_file::open(&env, dir, name)?;
        let dir = dir.join("logs");
        Ok(Self { env, dir, cosigner, keys: RwLock::default(), logs: Mutex::default(), _lock: lock })
    }

    /// What the witness signs with.
    #[must_use]
    pub const fn key(&self) -> &WitnessKey {
        self.cosigner.key()
    }

    /// Believes these keys of the logs that they name, beside those that it believes already.
    pub fn believe(&self, keys: impl IntoIterator<Item = VerifierKey>) {
        let mut known = self.keys.write();
        for key in keys {
            let of_log = known.entry(key.name().to_owned()).or_default();
            if !of_log.contains(&key) {
                base::info!(log = key.name(), %key, "trusting a verifier key for this log");
                of_log.push(key);
            }
        }
    }

    /// Whether `named` includes a trusted key of the log; `None` if the log is unknown.
    pub(super) fn shares_key(&self, origin: &str, named: &[VerifierKey]) -> Option<bool> {
        self.keys.read().get(origin).map(|known| known.iter().any(|key| named.contains(key)))
    }

    /// The size of the log's newest cosigned checkpoint.
    pub(super) fn cosigned_size(&self, origin: &str) -> Result<u64> {
        Ok(self.log(origin)?.lock().size)
    }

    /// Moves from the log `old` to the log of `note`, which `proof` must show to contain all cosigned records. `old` is
    /// not cosigned afterwards: the two logs would be two histories.
    pub(super) fn succeed(&self, old: &str, note: &Note, keys: &[VerifierKey], proof: &[Hash]) -> Result<()> {
        let (checkpoint, signers) = Checkpoint::open(note, keys)?;
        let origin = checkpoint.origin();
        let (old_log, new_log) = (self.log(old)?, self.log(origin)?);
        let mut before = old_log.lock();
        let refused = |why: String| Err(Error::new(Code::Forbidden, why));
        match &before.successor {
            Some(successor) if successor == origin => return Ok(()),
            Some(successor) => return refused(format!("{successor} already continues {old}")),
            None if before.size == 0 => return refused(format!("no record of {old} was cosigned")),
            None => {}
        }
        verify_consistency(before.size, checkpoint.size(), &before.root, checkpoint.root(), proof)?;
        let is_new = |after: &Newest| after.note.is_none() || after.root == *checkpoint.root();
        let Some(mut after) = new_log.try_lock().filter(|after| is_new(after)) else {
            return refused(format!("{origin} is already cosigned as a separate log"));
        };
        self.cosign(&mut after, &checkpoint, verified_lines(note, &signers)?)?;
        self.write(old, "successor", origin)?;
        before.successor = Some(origin.to_owned());
        Ok(())
    }

    /// Cosigns a checkpoint if it goes on from the last one of its log.
    pub fn add_checkpoint(&self, submission: &[u8]) -> Answer {
        self.try_add(submission).unwrap_or_else(|refused| refused)
    }

    fn try_add(&self, submission: &[u8]) -> std::result::Result<Answer, Answer> {
        let refused = |status, why: &dyn std::fmt::Display| Answer::Refused(status, why.to_string());
        let submission = Submission::parse(submission).map_err(|error| refused(400, &error))?;
        let hearsay: Checkpoint =
            submission.checkpoint.text().parse().map_err(|error| refused(400, &error))?;
        let keys = self.keys.read().get(hearsay.origin()).cloned();
        let keys = keys.ok_or_else(|| refused(404, &"this witness does not know the log"))?;
        let (checkpoint, signers) =
            Checkpoint::open(&submission.checkpoint, &keys).map_err(|error| refused(403, &error))?;
        let note = verified_lines(&submission.checkpoint, &signers).map_err(|error| refused(400, &error))?;
        let (origin, size) = (checkpoint.origin(), checkpoint.size());
        if submission.old_size > size {
            return Err(refused(400, &"the old size exceeds the checkpoint's size"));
        }

        let failed = |error: Error| {
            base::error!(log = origin, %error, "failed to cosign a checkpoint");
            refused(500, &error.message())
        };
        let log = self.log(origin).map_err(failed)?;
        let mut newest = log.lock();
        if let Some(successor) = &newest.successor {
            return Err(refused(403, &format!("this log has ended: {successor} continues it")));
        }
        if submission.old_size != newest.size {
            return Err(Answer::Conflict(newest.size));
        }
        if size == newest.size && *checkpoint.root() != newest.root {
            self.keep(origin, "two-histories", &newest, &note);
            base::error!(
                log = origin,
                size,
                "the log has signed two histories; saving both conflicting checkpoints in the witness's directory"
            );
            return Err(Answer::Conflict(size));
        }
        let proven =
            verify_consistency(newest.size, size, &newest.root, checkpoint.root(), &submission.proof);
        if let Err(error) = proven {
            self.keep(origin, "unproven", &newest, &note);
            base::warn!(log = origin, %error, "refused to cosign a checkpoint that does not extend the previous one");
            return Err(refused(422, &error));
        }

        self.cosign(&mut newest, &checkpoint, note).map(Answer::Cosigned).map_err(failed)
    }

    /// Cosigns a checkpoint and stores it as its log's newest.
    fn cosign(&self, newest: &mut Newest, checkpoint: &Checkpoint, mut note: Note) -> Result<NoteSignature> {
        let line = self.cosigner.cosign(note.text(), self.env.clock.now_ms() / 1_000);
        note.add(line.clone());
        let note = note.to_string();
        // Never store a note that the next start cannot read.
        Note::parse(note.as_bytes())?;
        self.write(checkpoint.origin(), "checkpoint", &note)?;
        // From here on the log cannot have another history with this witness, whether or not it gets the line.
        (newest.size, newest.root, newest.note) = (checkpoint.size(), *checkpoint.root(), Some(note));
        Ok(line)
    }

    fn write(&self, origin: &str, what: &str, text: &str) -> Result<()> {
        let path = self.path(origin, what);
        replace_small(&*self.env.io, &*self.env.rng, &path, text.as_bytes())
            .map_err(|e| Error::io(format!("writing {}", path.display()), &e))
    }

    /// What is known of a log: from memory, or from disk when it is asked for the first time.
    fn log(&self, origin: &str) -> Result<Log> {
        let mut logs = self.logs.lock();
        if let Some(log) = logs.get(origin) {
            return Ok(log.clone());
        }
        let log = Arc::new(Mutex::new(self.read(origin)?));
        logs.insert(origin.to_owned(), log.clone());
        Ok(log)
    }

    fn read(&self, origin: &str) -> Result<Newest> {
        let path = self.path(origin, "checkpoint");
        let Some(bytes) = read_optional(&self.env, &path)? else {
            return Ok(Newest { root: Hash::EMPTY_ROOT, ..Newest::default() });
        };
        let own = |note: &Note| {
            note.signatures().iter().any(|line| self.key().time_of(note.text(), line).is_some())
        };
        let note = Note::parse(&bytes).ok().or_else(|| with_last_line(&bytes)).filter(own);
        let checkpoint = note.as_ref().and_then(|note| note.text().parse::<Checkpoint>().ok());
        let (note, checkpoint) = note.zip(checkpoint.filter(|checkpoint| checkpoint.origin() == origin)).ok_or_else(|| {
            let what = format!(
                "{} is damaged or belongs to another witness: restore it, because without it this witness could cosign \
                 a second history",
                path.display()
            );
            Error::new(Code::Corrupt, what)
        })?;
        let successor = read_optional(&self.env, &self.path(origin, "successor"))?;
        let successor = successor.map(|name| String::from_utf8_lossy(&name).into_owned());
        Ok(Newest {
            size: checkpoint.size(),
            root: *checkpoint.root(),
            note: Some(note.to_string()),
            successor,
        })
    }

    fn path(&self, origin: &str, what: &str) -> PathBuf {
        self.dir.join(format!("{}.{what}", file_stem(origin)))
    }

    /// Keeps a checkpoint that does not fit the newest one, and that one. The first proof of two histories is enough.
    fn keep(&self, origin: &str, what: &str, newest: &Newest, other: &Note) {
        let path = self.path(origin, what);
        let there = read_small(&*self.env.io, &path, 8 * NOTE_BYTES_MAX as u64).is_ok();
        if there && what == "two-histories" {
            return;
        }
        let both = format!("{}\n{other}", newest.note.as_deref().unwrap_or_default());
        if let Err(error) = replace_small(&*self.env.io, &*self.env.rng, &path, both.as_bytes()) {
            base::error!(%error, path = %path.display(), "failed to save a log's signed checkpoint");
        }
    }
}

/// Reads one of the witness's files; `None` if the file does not exist.
pub(super) fn read_optional(env: &Env, path: &Path) -> Result<Option<Vec<u8>>> {
    match read_small(&*env.io, path, 2 * NOTE_BYTES_MAX as u64) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(Error::io(format!("reading {}", path.display()), &error)),
    }
}

/// The note with one line for each signer and room for a cosignature. Anybody can add other lines to a public checkpoint.
fn verified_lines(note: &Note, signers: &[&VerifierKey]) -> Result<Note> {
    let mut text = format!("{}\n", note.text());
    for key in signers.iter().take(SIGNATURES_MAX - 1) {
        let line =
            note.signatures().iter().find(|line| line.name() == key.name() && line.key_id() == key.id());
        text.extend(line.map(|line| format!("{line}\n")));
    }
    Ok(Note::parse(text.as_bytes())?)
}

/// Earlier releases could store more lines than a note may have. The witness's own line is the last.
fn with_last_line(bytes: &[u8]) -> Option<Note> {
    let (text, lines) = std::str::from_utf8(bytes).ok()?.rsplit_once("\n\n")?;
    Note::parse(format!("{text}\n\n{}", lines.split_inclusive('\n').next_back()?).as_bytes()).ok()
}

#[cfg(test)]
mod tests {
    use base::sim::{SimIo, sim_env};
    use proof::{
        consistency::consistency_proof, cosignature::Quorum, hash::leaf_hash, key::Signer,
        memory::MemoryTree, tree::root,
    };

    use super::*;

    const DIR: &str = "/witness";

    /// A log that can tell another history from record `fork` on.
    struct SomeLog {
        signer: Signer,
        tree: MemoryTree,
    }

    impl SomeLog {
        fn forked_at(fork: u64) -> Self {
            let leaf = |n: u64| leaf_hash(&[&n.to_be_bytes()[..], &[u8::from(n >= fork)]].concat());
            Self { signer: Signer::from_seed("log", &[1; 32]).unwrap(), tree: (0..50).map(leaf).collect() }
        }

        fn checkpoint(&self, size: u64) -> Note {
            Checkpoint::new("log", size, root(&self.tree, size).unwrap()).unwrap().sign(&self.signer).unwrap()
        }

        fn submission(&self, old_size: u64, size: u64) -> Submission {
            let proof = consistency_proof(&self.tree, old_size, size).unwrap();
            Submission { old_size, proof, checkpoint: self.checkpoint(size) }
        }
    }

    fn keeper(io: &SimIo) -> Keeper {
        let keeper = Keeper::open(sim_env(io, 3), Path::new(DIR), Some("w")).unwrap();
        keeper.believe([SomeLog::forked_at(50).signer.verifier_key().clone()]);
        keeper
    }

    fn add(keeper: &Keeper, submission: &Submission) -> Answer {
        keeper.add_checkpoint(submission.to_string().as_bytes())
    }

    #[test]
    fn a_witness_follows_one_history_and_no_other_also_after_a_restart() {
        let (io, log, other) = (SimIo::new(1), SomeLog::forked_at(50), SomeLog::forked_at(20));
        let mut witness = keeper(&io);
        for (old, size) in [(0, 0), (0, 7), (7, 7), (7, 30)] {
            let submission = log.submission(old, size);
            let Answer::Cosigned(line) = add(&witness, &submission) else { panic!("from {old} to {size}") };
            let mut note = submission.checkpoint;
            note.add(line);
            Quorum::new(vec![witness.key().clone()], None).unwrap().check(&note).unwrap();
            drop(witness);
            witness = keeper(&io);
        }
        assert_eq!(add(&witness, &log.submission(7, 40)), Answer::Conflict(30));
        assert_eq!(add(&witness, &log.submission(0, 40)), Answer::Conflict(30));
        assert_eq!(add(&witness, &log.submission(7, 20)), Answer::Conflict(30), "it does not go back");
        // The same log, as it tells its records to others.
        assert_eq!(add(&witness, &other.submission(30, 30)), Answer::Conflict(30));
        assert!(matches!(add(&witness, &other.submission(30, 40)), Answer::Refused(422, _)));
        let kept = witness.env.io.list(Path::new("/witness/logs")).unwrap();
        assert_eq!(kept, ["log.checkpoint", "log.two-histories", "log.unproven"]);
        let evidence = read_small(&io, Path::new("/witness/logs/log.two-histories"), 9_999).unwrap();
        assert_eq!(String::from_utf8(evidence).unwrap().matches("\n\n— ").count(), 2, "both notes");
        assert!(
            matches!(add(&witness, &log.submission(30, 50)), Answer::Cosigned(_)),
            "the first one goes on"
        );
    }

    #[test]
    fn a_witness_answers_with_the_statuses_of_the_protocol() {
        let (io, log) = (SimIo::new(1), SomeLog::forked_at(50));
        let witness = keeper(&io);
        let status = |submission: &str| match witness.add_checkpoint(submission.as_bytes()) {
            Answer::Refused(status, _) => status,
            other => panic!("{other:?}"),
        };
        let good = log.submission(0, 7).to_string();
        assert_eq!(status(""), 400);
        assert_eq!(status(&good.replace("log\n7", "other\n7")), 404);
        assert_eq!(status(&good.replace("log\n7", "log\n8")), 403);
        assert_eq!(status(&good.replace("old 0", "old 8")), 400);
        let mut with_proof = log.submission(0, 7);
        with_proof.proof = vec![Hash::of(b"x")];
        assert_eq!(status(&with_proof.to_string()), 422, "there is nothing to prove");
    }

    #[test]
    fn a_damaged_memory_is_no_fresh_start() {
        let (io, log) = (SimIo::new(1), SomeLog::forked_at(50));
        assert!(matches!(add(&keeper(&io), &log.submission(0, 7)), Answer::Cosigned(_)));
        let path = Path::new("/witness/logs/log.checkpoint");
        let bytes = read_small(&io, path, 9_999).unwrap();
        let mut changed = bytes.clone();
        changed[4] = b'3';
        for damaged in [&bytes[..0], &bytes[1..], &bytes[..bytes.len() - 9], &changed] {
            replace_small(&io, &base::env::real::OsRng, path, damaged).unwrap();
            assert!(matches!(add(&keeper(&io), &log.submission(0, 7)), Answer::Refused(500, _)));
        }
    }

    #[test]
    fn a_directory_is_one_witness() {
        let io = SimIo::new(1);
        let open = |name| Keeper::open(sim_env(&io, 3), Path::new(DIR), name);
        assert_eq!(open(None).unwrap_err().code(), Code::InvalidConfig);
        let key = open(Some("w")).unwrap().key().clone();
        assert_eq!(open(None).unwrap().key(), &key);
        assert_eq!(open(Some("v")).unwrap_err().code(), Code::InvalidConfig);
        assert_eq!(open(Some("a b")).unwrap_err().code(), Code::InvalidConfig);
    }

    #[test]
    fn unknown_signature_lines_are_not_stored_and_do_not_block_a_restart() {
        let (io, log) = (SimIo::new(1), SomeLog::forked_at(50));
        let unknown = "— stranger AAAAAAAA\n".repeat(99);
        let padded = format!("{}{unknown}", log.submission(0, 7));
        assert!(matches!(keeper(&io).add_checkpoint(padded.as_bytes()), Answer::Cosigned(_)));
        let path = Path::new("/witness/logs/log.checkpoint");
        let stored = Note::parse(&read_small(&io, path, 9_999).unwrap()).unwrap();
        assert_eq!(stored.signatures().len(), 2);

        let of_earlier_release = stored.to_string().replace("\n\n", &format!("\n\n{unknown}"));
        replace_small(&io, &base::env::real::OsRng, path, of_earlier_release.as_bytes()).unwrap();
        assert!(matches!(add(&keeper(&io), &log.submission(7, 9)), Answer::Cosigned(_)));
    }

    #[test]
    fn a_successor_must_contain_all_cosigned_records_and_ends_the_old_log() {
        let (io, log) = (SimIo::new(1), SomeLog::forked_at(50));
        assert!(matches!(add(&keeper(&io), &log.submission(0, 30)), Answer::Cosigned(_)));
        for (origin, fork, is_accepted) in [("a", 20, false), ("b", 30, true), ("c", 30, false)] {
            let (tree, signer) =
                (SomeLog::forked_at(fork).tree, Signer::from_seed(origin, &[2; 32]).unwrap());
            let note = Checkpoint::new(origin, 40, root(&tree, 40).unwrap()).unwrap().sign(&signer).unwrap();
            let (keys, proof) = ([signer.verifier_key().clone()], consistency_proof(&tree, 30, 40).unwrap());
            assert_eq!(keeper(&io).succeed("log", &note, &keys, &proof).is_ok(), is_accepted, "{origin}");
        }
        assert_eq!(keeper(&io).cosigned_size("b").unwrap(), 40);
        assert!(matches!(add(&keeper(&io), &log.submission(30, 40)), Answer::Refused(403, _)));
    }
}
