//! `scribe monitor`: follows a log, looks at every entry once, and says when something does not hold.
//!
//! ```text
//! /checkpoint ─► grown? (tiles) ─► signer ─► entries, a stretch at a time ─► root? (tiles) ─► hits, state file
//! ```
//!
//! What is asked and printed is here, how servers are asked in `source`, which checkpoint is followed in `newest`,
//! `--every` in `follow`, `--key-map` in `heads`; the judgement is `verify`'s.

mod expired;
mod follow;
mod heads;
mod last_entry;
mod newest;
mod source;
mod state;

use std::{
    io::{self, Write},
    path::PathBuf,
    time::Duration,
};

use base::env::{Env, real::real_env};
use base64::{Engine, prelude::BASE64_STANDARD};
use bytes::Bytes;
use clap::Args;
use client::ClientError;
use futures_util::{StreamExt, stream};
use proof::{
    Hash, ProofError,
    bundle::decode_entries,
    checkpoint::Checkpoint,
    cosignature::WitnessKey,
    evidence::Trust,
    frontier::Frontier,
    hash::leaf_hash,
    key::VerifierKey,
    leaf::Leaf,
    retention::Excused,
    stream::check::Place,
    tile::{TILE_WIDTH, Tile, TilePath},
};
use scribe_verify::{quorum_of, trust_of};
use serde_json::json;
use verify::{Distrust, Evidence, Followed, Tiles, Visit, Wanting, keep_evidence};

use self::{expired::is_removed, heads::Heads, source::Source, state::StateFile};
use super::visitor::{
    foreign::{cannot_tell, is_foreign},
    keyring::{SIGNER_PATIENCE, name_new_origin},
    servers::Servers,
};
use crate::{
    Asking, Failure,
    print::{Hit, Monitored, Printer},
    runtime, seconds,
};

/// Entries that are fetched, checked and remembered at a time: bundles of 256.
const STRETCH: u64 = 64 * TILE_WIDTH as u64;

/// Entries after which the hash tiles so far are dropped, so that memory does not grow with the log.
const TILES_KEPT_FOR: u64 = 256 * STRETCH;

/// Bundles that are fetched at a time.
const FETCHED_AT_ONCE: usize = 8;

/// How long servers may be behind what was seen before, or lack what one of them has signed: one leader follows another.
const LAG_MAX: Duration = SIGNER_PATIENCE;

/// How often they are asked again.
const ASK_EVERY: Duration = Duration::from_millis(200);

/// What scripts go by.
const EXIT_CODES: &str = "\
Exit codes:
  0  verified; any --watch matches were printed
  1  failed: the log's history changed, its data does not match what it signed, or a key map head is invalid.
     The evidence is saved.
  2  invalid arguments
  3  inconclusive or incomplete. Only unknown or retired keys have signed, or cosignatures or signed data are unavailable.
     Also used when a URL shows another ledger than before, and when events expired before they were checked, unless
     --accept-removals covers them.
  4  no server answered in time
  5  refused: invalid credentials, missing permission, or a limit exceeded

With --every, codes 1, 2 and 5 (except rate limits) stop the monitor immediately. Other failures are retried. After ten minutes \
without a success, the monitor exits with the code of the last failure.";

#[derive(Debug, Args)]
#[command(after_help = EXIT_CODES)]
pub(crate) struct MonitorArgs {
    /// Base URL of the log's /checkpoint and /tile; defaults to --server. With several URLs, fails over when one is
    /// unreachable or lagging.
    #[arg(value_name = "URL")]
    url: Vec<String>,
    /// Trusted verifier key, name+id+base64; repeatable. By default a Scribe ledger's keys are pinned on first use.
    #[arg(long, value_name = "VKEY", help_heading = "Trust options")]
    key: Vec<VerifierKey>,
    /// File of trusted verifier keys, saved from /api/v1/keys. Retired keys are trusted only with --witness.
    #[arg(long, value_name = "FILE", help_heading = "Trust options")]
    keys: Option<PathBuf>,
    /// Expected name of the log (the first line of its checkpoints); required if it differs from the key's name.
    #[arg(long, help_heading = "Trust options")]
    origin: Option<String>,
    /// Check signatures and growth only, for a log that serves no entries.
    #[arg(long, conflicts_with = "watch")]
    hashes_only: bool,
    /// Public key of a witness whose cosignature is required on checkpoints; repeatable.
    #[arg(long, value_name = "VKEY", help_heading = "Trust options")]
    witness: Vec<WitnessKey>,
    /// Number of witness cosignatures required; defaults to all.
    #[arg(long, value_name = "N", requires = "witness", help_heading = "Trust options")]
    quorum: Option<usize>,
    /// Print each entry that writes or deletes this key; repeatable. For non-Scribe logs, print entries containing this text.
    #[arg(long, value_name = "KEY")]
    watch: Vec<String>,
    /// On the first run, skip existing entries.
    #[arg(long)]
    from_now: bool,
    /// Also check the key map, the index behind `get --prove`, by recomputing each of its published root hashes (heads).
    /// The map is stored next to the state file.
    #[arg(long, conflicts_with_all = ["from_now", "hashes_only"], help_heading = "Key map options")]
    key_map: bool,
    /// Skip the key map head at this position, to continue after it was reported as invalid; repeatable.
    #[arg(long, value_name = "SEQ", requires = "key_map", help_heading = "Key map options")]
    accept_head: Vec<u64>,
    /// Accept events that expired before the monitor saw them, if their retention policy is at or before this position.
    #[arg(long, value_name = "SEQ", help_heading = "Trust options")]
    accept_removals: Option<u64>,
    /// Run continuously, polling at this interval in seconds.
    #[arg(long, value_name = "SECS", value_parser = seconds)]
    every: Option<Duration>,
    /// Print only --watch matches.
    #[arg(long)]
    quiet: bool,
    /// State file for progress; defaults to one per log and watch list in the user's configuration directory.
    #[arg(long, value_name = "FILE")]
    state: Option<PathBuf>,
}

/// Why a look ended early.
enum Trouble {
    /// The log cannot be believed, and what shows it.
    Distrust(Distrust, serde_json::Value),
    Failure(Failure),
}

impl From<Distrust> for Trouble {
    fn from(why: Distrust) -> Self {
        Self::Distrust(why, serde_json::Value::Null)
    }
}

impl From<ProofError> for Trouble {
    fn from(error: ProofError) -> Self {
        Distrust::from(error).into()
    }
}

impl From<ClientError> for Trouble {
    fn from(error: ClientError) -> Self {
        // Exit code 1 accuses the log, and an HTTP status is no evidence.
        let undecided = Failure::Undecided(cannot_tell(&error));
        let (is_foreign, failure) = (is_foreign(&error), Failure::from(error));
        Self::Failure(if is_foreign && failure.exit_code() != 4 || failure.exit_code() == 1 {
            undecided
        } else {
            failure
        })
    }
}

impl From<Failure> for Trouble {
    fn from(failure: Failure) -> Self {
        Self::Failure(failure)
    }
}

impl From<io::Error> for Trouble {
    fn from(error: io::Error) -> Self {
        Self::Failure(error.into())
    }
}

impl From<types::error::Error> for Trouble {
    fn from(error: types::error::Error) -> Self {
        Self::Failure(Failure::Undecided(error.to_string()))
    }
}

pub(crate) fn run<W: Write>(
    args: &MonitorArgs,
    asking: &Asking,
    printer: &mut Printer<W>,
) -> Result<(), Failure> {
    let quorum = quorum_of(&args.witness, args.quorum)?;
    let named = if args.url.is_empty() { std::slice::from_ref(&asking.server) } else { &args.url };
    let urls: Vec<&str> = named.iter().flat_map(|urls| urls.split(',')).collect();
    let monitor = Monitor {
        args,
        urls: named,
        pinned: trust_of(&args.key, args.keys.as_deref(), quorum)?,
        source: Source::new(&urls, asking)?,
        env: real_env(),
        patience: LAG_MAX.min(asking.timeout),
    };
    runtime()?.block_on(monitor.follow(printer))
}

struct Monitor<'a> {
    args: &'a MonitorArgs,
    urls: &'a [String],
    /// The keys and witnesses that the user has named.
    pinned: Trust,
    source: Source,
    env: Env,
    /// How long a server may lag.
    patience: Duration,
}

impl Monitor<'_> {
    /// Looks once: everything that is new since the last time. `held` keeps the check of heads between looks.
    async fn look<W: Write>(
        &self,
        held: &mut Option<Heads>,
        printer: &mut Printer<W>,
    ) -> Result<(), Failure> {
        let mut seen = Seen::default();
        match self.try_look(&mut seen, held, printer).await {
            Ok(()) => Ok(()),
            Err(Trouble::Failure(failure)) => {
                let failure = match failure {
                    Failure::Call(error) if error.is_removed() => {
                        Failure::Undecided(format!("cannot tell: {error}"))
                    }
                    failure => failure,
                };
                // The next run begins behind the expired events, and would not tell of them.
                let passed = seen.excused.problem(self.args.accept_removals);
                Err(match passed.filter(|_| !matches!(failure, Failure::Doubted(_))) {
                    Some(passed) => failure.and(&format!("earlier in this run, {passed}")),
                    None => failure,
                })
            }
            Err(Trouble::Distrust(why, answers)) => {
                let url = self.source.url();
                let Some(path) = &seen.path else {
                    return Err(Failure::Failed(format!("verification of {url} failed: {why}")));
                };
                let remembered = seen.followed.as_ref().map(Followed::remembered);
                let why = name_new_origin(why, seen.note.as_bytes(), remembered, &seen.servers);
                let evidence =
                    Evidence { server: url, found: &why.0, remembered, served: &seen.note, answers };
                let kept = keep_evidence(&*self.env.io, &*self.env.rng, path, &evidence);
                let kept = kept.map_or_else(
                    |error| error.to_string(),
                    |kept| format!("the evidence is kept in {}", kept.display()),
                );
                Err(Failure::Failed(format!("verification of {url} failed: {why}; {kept}")))
            }
        }
    }

    async fn try_look<W: Write>(
        &self,
        seen: &mut Seen,
        held: &mut Option<Heads>,
        printer: &mut Printer<W>,
    ) -> Result<(), Trouble> {
        let first = self.source.get("/checkpoint").await?;
        let origin = self.args.origin.clone().map_or_else(|| Visit::origin_of(&first), Ok)?;
        seen.servers = state::servers(self)?;
        let file = StateFile::lock(self, &seen.servers, &origin)?;
        let path = file.path.clone();
        seen.followed = Followed::load(&*self.env.io, &path)?;
        let checked = seen.followed.as_ref().map(|followed| followed.checked().clone());
        if let (None, Some(unwatched)) = (&checked, &file.unwatched) {
            seen.followed = Followed::load(&*self.env.io, unwatched)?;
        }
        seen.path = Some(path.clone());
        let remembered = seen.followed.as_ref().map(Followed::remembered);
        if remembered.is_none() && self.pinned.keys.is_empty() {
            // A restored log is not trusted on first use, even if there is no checkpoint to compare.
            seen.servers.check_unchanged(&origin)?;
        }

        let keyring = self.keyring(&first, remembered).await?;
        let mut tiles = Tiles::default();
        let visit = self.newest(&keyring, remembered, &mut seen.note, &mut tiles).await;
        if matches!(visit, Err(Trouble::Distrust(..)))
            && remembered.is_some_and(|remembered| remembered.checkpoint().origin() != origin)
        {
            seen.servers.check_descent(&origin, async || self.source.get("/api/v1/keys").await.ok()).await?;
        }
        let visit = visit?;
        seen.servers.remember(&self.env, &file.name)?;
        let (now, verified) = (visit.checkpoint(), keyring.remember(&visit));
        let mut edge = match checked {
            Some(checked) => checked,
            None if self.args.from_now => self.edge(now, &mut tiles).await?,
            None => Frontier::default(),
        };
        let has_entries = !self.args.hashes_only;
        // Without entries the edge stays, so that a later run can still check them.
        let began =
            if has_entries { edge.size() } else { visit.earlier().map_or(edge.size(), Checkpoint::size) };
        // A look that fails drops the check, and the next one resumes from its files.
        let mut heads = match self.args.key_map {
            true => Some(Heads::open(self, held.take(), &path, now).await?),
            false => None,
        };
        let mut last = last_entry::load(&self.env, &path, &edge);
        while has_entries && edge.size() < now.size() {
            let (entries, hits) = match self.check_stretch(now, &mut tiles, &mut edge).await {
                // A key map needs every leaf.
                Err(trouble) if is_removed(&trouble) && !self.args.key_map => {
                    let (hits, excused) = Box::pin(self.pass_expired(now, &mut edge, &mut last)).await?;
                    seen.excused.merge(excused);
                    (Vec::new(), hits)
                }
                entries => {
                    let entries = entries?;
                    let leaf = entries.last().and_then(|(_, entry)| Leaf::decode(entry).ok());
                    last = leaf.as_ref().map(Place::of);
                    let hits = entries.iter().flat_map(|(index, entry)| self.hits(*index, entry)).collect();
                    (entries, hits)
                }
            };
            hits.iter().try_for_each(|hit| printer.hit(hit))?;
            // Only what was printed is never printed again.
            printer.flush()?;
            Followed::new(verified.clone(), edge.clone()).store(&*self.env.io, &*self.env.rng, &path)?;
            last.map_or(Ok(()), |last| last_entry::store(&self.env, &path, &edge, last))?;
            if let Some(heads) = &mut heads {
                heads.follow(self, now, &mut tiles, &entries, edge.size()).await?;
            }
        }
        if !has_entries || edge.size() == began {
            Followed::new(verified, edge).store(&*self.env.io, &*self.env.rng, &path)?;
        }
        if let Some(heads) = &mut heads {
            heads.follow(self, now, &mut tiles, &[], now.size()).await?;
        }
        let tally = heads.as_mut().map(Heads::save).transpose()?;
        *held = heads;
        let problem = seen.excused.problem(self.args.accept_removals).map(|why| {
            let (count, size) = (seen.excused.expired_records, now.size());
            format!("{count} events expired before the monitor saw them (the next run resumes at position {size}): {why}")
        });
        if !self.args.quiet && (self.args.every.is_none() || now.size() > began) {
            printer.monitored(&Monitored {
                origin: now.origin(),
                size: now.size(),
                root: now.root(),
                signers: visit.signers(),
                new: now.size() - began,
                has_entries,
                heads: tally.as_ref(),
                excused: &seen.excused,
                problem: problem.as_deref(),
                state: &path,
            })?;
            printer.flush()?;
        }
        problem.map_or(Ok(()), |problem| Err(Trouble::Failure(Failure::Doubted(problem))))
    }

    /// What an entry says of the watched keys.
    fn hits(&self, index: u64, entry: &[u8]) -> impl Iterator<Item = Hit> {
        self.args.watch.iter().filter_map(move |key| hit(index, entry, key))
    }

    /// Asks something of the log's tiles, and fetches those that it takes.
    async fn prove<T>(
        &self,
        now: &Checkpoint,
        tiles: &mut Tiles,
        ask: impl Fn(&Tiles) -> Result<T, Wanting>,
    ) -> Result<T, Trouble> {
        loop {
            match ask(tiles) {
                Ok(proven) => return Ok(proven),
                Err(Wanting::Proof(why)) => return Err(why.into()),
                Err(Wanting::Tile(tile)) => tiles.add(tile, &self.tile(now, tile).await?)?,
            }
        }
    }

    async fn tile(&self, now: &Checkpoint, tile: Tile) -> Result<Vec<u8>, Trouble> {
        let bytes = self.source.signed(&TilePath::Hashes(tile), now.size(), self.patience).await?;
        // Of a full one that has taken the partial one's place, its beginning.
        Ok(bytes[..bytes.len().min(usize::from(tile.width()) * 32)].to_vec())
    }

    /// Proves the entries from the edge to the end of its stretch, and moves the edge there; those entries, by position. It ends early
    /// where the log says that events have expired, and fails if it begins there.
    async fn check_stretch(
        &self,
        now: &Checkpoint,
        tiles: &mut Tiles,
        edge: &mut Frontier,
    ) -> Result<Vec<(u64, Bytes)>, Trouble> {
        let (width, size) = (u64::from(TILE_WIDTH), now.size());
        let end = (edge.size() / STRETCH + 1).saturating_mul(STRETCH).min(size);
        if end.is_multiple_of(TILES_KEPT_FOR) {
            *tiles = Tiles::default();
        }
        let places: Vec<Tile> = (edge.size() / width..end.div_ceil(width))
            .filter_map(|index| Tile::of_tree(0, index, size))
            .collect();
        let fetch = |tile: Tile| async move {
            let bundle = self.source.signed(&TilePath::Entries(tile), size, self.patience).await;
            bundle.map(|bundle| (tile, bundle)).map_err(|error| match error.status() == Some(404) {
                true => error
                    .with_advice("the next run will retry. If this log serves no entries, use --hashes-only"),
                false => error,
            })
        };
        let (mut fetched, mut bundles) =
            (stream::iter(places).map(fetch).buffered(FETCHED_AT_ONCE), Vec::new());
        while let Some(bundle) = fetched.next().await {
            match bundle {
                Err(error) if error.is_removed() => break,
                bundle => bundles.push(bundle?),
            }
        }
        drop(fetched);
        let (mut new, mut grown) = (Vec::new(), edge.clone());
        if bundles.is_empty() {
            new = self.kept_entries(now, edge.size()).await?;
            new.iter().for_each(|(_, entry)| grown.append(leaf_hash(entry)));
        }
        for (tile, bundle) in &bundles {
            let entries =
                entries_of(*tile, bundle).map_err(|error| wrong_bundle(error.into(), *tile, bundle, None))?;
            for (index, entry) in (tile.index() * width..).zip(entries) {
                if index >= grown.size() {
                    grown.append(leaf_hash(entry));
                    new.push((index, bundle.slice_ref(entry)));
                }
            }
        }
        let root = grown.root();
        let proven = match grown.size() == now.size() {
            true if root == *now.root() => Ok(()),
            true => {
                Err(Trouble::from(Distrust("the log's entries do not match its signed root hash".to_owned())))
            }
            false => self.check_growth((grown.size(), &root), now, tiles).await,
        };
        match proven {
            Ok(()) => {
                *edge = grown;
                Ok(new)
            }
            Err(Trouble::Distrust(why, _)) => Err(self.culprit(now, &bundles, why).await),
            Err(failure) => Err(failure),
        }
    }

    /// Finds the entry that is not the one in the log's tree.
    async fn culprit(&self, now: &Checkpoint, bundles: &[(Tile, Bytes)], why: Distrust) -> Trouble {
        for (tile, bundle) in bundles {
            let Ok(bytes) = self.tile(now, *tile).await else { break };
            let (Ok(hashes), Ok(entries)) = (tile.decode(&bytes), entries_of(*tile, bundle)) else { break };
            let is_other = |(hash, entry): (&Hash, &&[u8])| *hash != leaf_hash(entry);
            if let Some(at) = hashes.iter().zip(&entries).position(is_other) {
                let entry = tile.index() * u64::from(TILE_WIDTH) + at as u64;
                let why = Distrust(format!("entry {entry} does not match its hash in the log's tree"));
                return wrong_bundle(why, *tile, bundle, Some(&bytes));
            }
        }
        why.into()
    }
}

/// What a look has come to, in case that it ends badly.
#[derive(Default)]
struct Seen {
    servers: Servers,
    path: Option<PathBuf>,
    followed: Option<Followed>,
    note: String,
    /// The expired events that it has passed.
    excused: Excused,
}

/// The entries of a bundle; of a full one that has taken a partial one's place, those that the partial one had.
fn entries_of(tile: Tile, bundle: &[u8]) -> Result<Vec<&[u8]>, ProofError> {
    decode_entries(tile, bundle).or_else(|error| {
        let full = Tile::new(0, tile.index(), TILE_WIDTH)?;
        let mut entries = decode_entries(full, bundle).map_err(|_| error)?;
        entries.truncate(tile.width().into());
        Ok(entries)
    })
}

fn wrong_bundle(why: Distrust, tile: Tile, bundle: &[u8], hashes: Option<&[u8]>) -> Trouble {
    let hashes = hashes.map(|hashes| BASE64_STANDARD.encode(hashes));
    let path = |path: TilePath| format!("/tile/{path}");
    let answers = json!({
        path(TilePath::Entries(tile)): BASE64_STANDARD.encode(bundle),
        path(TilePath::Hashes(tile)): hashes,
    });
    Trouble::Distrust(why, answers)
}

/// What an entry says of a watched key, if anything.
fn hit(index: u64, entry: &[u8], key: &str) -> Option<Hit> {
    let hit = |record| Some(Hit { index, key: key.to_owned(), record });
    match Leaf::decode(entry).ok().filter(|leaf| leaf.seq.0 == index) {
        Some(leaf) => {
            (leaf.key_commit == Hash::of(key.as_bytes())).then(|| hit(Some((leaf.op, leaf.timestamp_ms))))?
        }
        None => memchr::memmem::find(entry, key.as_bytes()).and_then(|_| hit(None)),
    }
}
