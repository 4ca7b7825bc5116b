//! `scribe import-etcd`: copies a running etcd into an empty ledger.
//!
//! ```text
//! all keys at the oldest revision ─► every event up to the newest ─► leased keys deleted ─► both sides compared
//!   ─► leases granted, and their keys put again
//! ```

use std::{
    collections::{BTreeMap, VecDeque, btree_map::Entry},
    io::Write,
    path::PathBuf,
};

use base::{
    env::real::real_env,
    wire::grpc::etcd::{KeyValue, WatchResponse, event::EventType},
};
use bytes::Bytes;
use clap::Args;
use client::{
    BatchBody, Client, ClientError, Frames, Item, ScanQuery, TlsFiles,
    etcd::{ALL_KEYS, Etcd},
};
use serde_json::json;
use types::{RESERVED_KEY_PREFIX, plural::counted};

use super::{
    Asking, Failure, bar, certs,
    patience::{until_answered, until_written},
    print::{Format, Printer, printable},
    runtime,
};

const PASSWORD_VARIABLE: &str = "ETCDCTL_PASSWORD";
const PAGE_KEYS: i64 = 1_000;
/// A batch is sent once it has this many bytes.
const BATCH_BYTES: usize = 512 << 10;

#[derive(Debug, Args)]
pub(super) struct ImportEtcdArgs {
    /// A member of the etcd cluster, as http://HOST:2379 or https://HOST:2379.
    url: String,
    /// Copy the current values only.
    #[arg(long, conflicts_with = "since")]
    no_history: bool,
    /// Copy only changes after this revision, which an earlier run printed.
    #[arg(long, value_name = "REVISION", value_parser = clap::value_parser!(i64).range(1..))]
    since: Option<i64>,
    /// An etcd user with read access to all keys; the password is read from ETCDCTL_PASSWORD.
    #[arg(long, value_name = "NAME")]
    etcd_user: Option<String>,
    /// CA certificate for verifying etcd's certificate.
    #[arg(long, value_name = "FILE")]
    etcd_cacert: Option<PathBuf>,
    /// Client certificate for authenticating to etcd.
    #[arg(long, value_name = "FILE", requires = "etcd_key")]
    etcd_cert: Option<PathBuf>,
    /// Private key for --etcd-cert.
    #[arg(long, value_name = "FILE", requires = "etcd_cert")]
    etcd_key: Option<PathBuf>,
}

/// The client's advice names the ledger and its flags; here it has to name etcd's.
fn unread(error: ClientError) -> Failure {
    let mut detail = error.detail().replace("user name is empty", "authentication required: use --etcd-user");
    for (ours, theirs) in [
        ("scribe-node", "etcd"),
        ("--cacert or SCRIBE_CACERT", "--etcd-cacert"),
        ("--cert-key", "--etcd-key"),
        ("--cert", "--etcd-cert"),
    ] {
        detail = detail.replace(ours, theirs);
    }
    Failure::Undecided(format!("cannot read from etcd: {detail}"))
}

pub(super) fn run<W: Write>(
    args: ImportEtcdArgs,
    asking: &Asking,
    printer: &mut Printer<W>,
) -> Result<(), Failure> {
    runtime()?.block_on(async {
        let etcd = connect(&args, asking).await?;
        let mut ledger = Writer::new(asking.client()?);
        let revision = etcd.range(ALL_KEYS, 0, 1).await.map_err(unread)?.header.unwrap_or_default().revision;
        let mut copied = match args.since {
            Some(since) if since > revision => return Err(Failure::Usage(format!("--since {since}: this etcd is only at revision {revision}"))),
            Some(since) => {
                let advice = "nothing was written. --since must be the revision that the last run printed, and the ledger must \
                     be unchanged since then";
                compare(&etcd, since, &ledger.client).await.map_err(|failure| failure.and(advice))?;
                since
            }
            None => {
                let first = if args.no_history { revision } else { etcd.oldest_revision(revision).await.map_err(unread)? };
                copy_keys(&etcd, first, &mut ledger).await?;
                first
            }
        };
        let from = copied;
        let replayed = copy_events(&etcd, &mut copied, revision, &mut ledger).await;
        replayed.map_err(|failure| failure.and(&format!("resume with --since {copied} before etcd compacts that revision")))?;
        let again = |failure: Failure| failure.and(&format!("to retry the leases, use --since {revision}"));
        // A login expires during a long watch.
        let etcd = connect(&args, asking).await.map_err(again)?;
        let leased = delete_leased(&etcd, revision, &mut ledger).await.map_err(again)?;
        let keys = compare(&etcd, revision, &ledger.client).await?;
        let carried = carry_leases(&etcd, leased, &Etcd::new(asking.client()?.with_grpc()?)).await;
        let Carried { leases, keys: leased } = carried.map_err(again)?;
        let records = ledger.records + leased;
        match printer.format() {
            Format::Json => printer.document(&json!({ "from": from, "revision": revision, "records": records, "keys": keys, "leased": leased, "leases": leases }))?,
            Format::Table => printer.text(&format!(
                "{} written for revisions {from} to {revision}; {} verified against etcd\n\
                 {} copied with {}; leases expire unless clients renew them in the ledger\n\
                 to copy later changes, use --since {revision}\n",
                counted(records, "record"), counted(keys, "key"), counted(leased, "more key"), counted(leases, "lease")
            ))?,
        }
        Ok(())
    })
}

/// The ledger's key and certificates are not shown to etcd.
async fn connect(args: &ImportEtcdArgs, asking: &Asking) -> Result<Etcd, Failure> {
    let files = TlsFiles {
        cacert: args.etcd_cacert.clone(),
        cert: args.etcd_cert.clone(),
        cert_key: args.etcd_key.clone(),
    };
    let tls = files.load().map_err(certs::unusable)?;
    let mut etcd =
        Etcd::new(Client::new(&args.url)?.with_timeout(asking.timeout).with_tls(&tls)?.with_grpc()?);
    if let Some(name) = &args.etcd_user {
        let missing = |_| Failure::Usage(format!("--etcd-user needs the password in {PASSWORD_VARIABLE}"));
        etcd.log_in(name.clone(), std::env::var(PASSWORD_VARIABLE).map_err(missing)?)
            .await
            .map_err(unread)?;
    }
    Ok(etcd)
}

async fn copy_keys(etcd: &Etcd, revision: i64, ledger: &mut Writer) -> Result<(), Failure> {
    if LedgerKeys::new(&ledger.client).next().await?.is_some() {
        return Err(Failure::Usage(
            "the ledger already has keys: import into an empty ledger, or resume with --since".into(),
        ));
    }
    let mut keys = EtcdKeys::new(etcd, revision);
    while let Some(kv) = keys.next().await? {
        ledger.add(&kv.key, Some(&kv.value))?;
        ledger.flush_beyond(BATCH_BYTES).await?;
    }
    ledger.flush_beyond(0).await
}

/// `copied` follows the last revision that is durable in the ledger. Batches end between revisions only.
async fn copy_events(etcd: &Etcd, copied: &mut i64, until: i64, ledger: &mut Writer) -> Result<(), Failure> {
    let mut answers = etcd.watch(*copied + 1).await.map_err(unread)?;
    while *copied < until {
        let answer: WatchResponse = answers.next().await.map_err(unread)?;
        if answer.canceled {
            let why = if answer.compact_revision > 0 {
                "the revisions are compacted"
            } else {
                &answer.cancel_reason
            };
            return Err(Failure::Undecided(format!("cannot read etcd's history: {why}")));
        }
        let changes = answer.events.iter().filter_map(|event| Some((event.r#type(), event.kv.as_ref()?)));
        let changes: Vec<_> = changes.filter(|(_, kv)| kv.mod_revision <= until).collect();
        for revision in changes.chunk_by(|(_, a), (_, b)| a.mod_revision == b.mod_revision) {
            for (kind, kv) in revision {
                ledger.add(&kv.key, (*kind == EventType::Put).then_some(&kv.value))?;
            }
            let revision = revision[0].1.mod_revision;
            ledger.flush_beyond(if revision == until { 0 } else { BATCH_BYTES }).await?;
            if ledger.bytes == 0 {
                *copied = revision;
            }
        }
    }
    Ok(())
}

/// Batches have written these keys without their leases, so a lock among them would be held for ever.
async fn delete_leased(etcd: &Etcd, revision: i64, ledger: &mut Writer) -> Result<Vec<KeyValue>, Failure> {
    let (mut keys, mut leased) = (EtcdKeys::new(etcd, revision), Vec::new());
    while let Some(kv) = keys.next().await? {
        if kv.lease != 0 {
            ledger.add(&kv.key, None)?;
            ledger.flush_beyond(BATCH_BYTES).await?;
            // Copies, so that one key does not keep its whole page in memory.
            leased.push(KeyValue { key: kv.key.to_vec().into(), value: kv.value.to_vec().into(), ..kv });
        }
    }
    ledger.flush_beyond(0).await.map(|()| leased)
}

/// How many leases, and keys under them, have arrived in the ledger.
#[derive(Default)]
struct Carried {
    leases: u64,
    keys: u64,
}

/// Gives the ledger etcd's leases, with their ids and whole TTLs. This comes last, because their time runs from here on.
async fn carry_leases(etcd: &Etcd, mut keys: Vec<KeyValue>, ledger: &Etcd) -> Result<Carried, Failure> {
    // Locks and elections queue their clients by create revision.
    keys.sort_by_key(|kv| kv.create_revision);
    let with_keys = keys.iter().map(|kv| (kv.lease, Some(kv)));
    let listed = etcd.leases().await.map_err(unread)?.into_iter().map(|id| (id, None));
    // The keys of each lease; none for a lease that was not granted.
    let mut counts = BTreeMap::new();
    for (id, kv) in with_keys.chain(listed) {
        if let Entry::Vacant(entry) = counts.entry(id) {
            let ttl = etcd.granted_ttl(id).await.map_err(unread)?;
            let count = entry.insert(None);
            let Some(ttl) = ttl else { continue };
            until_answered(async || ledger.grant_or_renew(id, ttl).await).await?;
            *count = Some(0);
        }
        if let (Some(kv), Some(Some(count))) = (kv, counts.get_mut(&id)) {
            *count += u64::from(until_answered(async || ledger.put_leased(kv).await).await?);
        }
    }
    still_alive(counts.into_iter().filter_map(|(id, keys)| Some((id, keys?))), ledger).await
}

/// Counts the leases that have outlived the copy, and tells of the others.
async fn still_alive(leases: impl Iterator<Item = (i64, u64)>, ledger: &Etcd) -> Result<Carried, Failure> {
    let mut carried = Carried::default();
    for (id, keys) in leases {
        if until_answered(async || ledger.granted_ttl(id).await).await?.is_some() {
            carried.leases += 1;
            carried.keys += keys;
        } else {
            bar::say(&format!("lease {id:x} expired during the copy: its client has to put its keys again"));
        }
    }
    Ok(carried)
}

/// Gives the number of keys, if both sides have the same ones with the same values. Keys with a lease in etcd do not count.
async fn compare(etcd: &Etcd, revision: i64, ledger: &Client) -> Result<u64, Failure> {
    let differs = |key: &[u8]| {
        Failure::Failed(format!(
            "the ledger differs from etcd's revision {revision} at the key {}",
            printable(key, usize::MAX)
        ))
    };
    let (mut theirs, mut ours, mut count) = (EtcdKeys::new(etcd, revision), LedgerKeys::new(ledger), 0);
    while let Some(kv) = theirs.next().await? {
        if kv.lease == 0 {
            let item = ours.next().await?.ok_or_else(|| differs(&kv.key))?;
            if item.key != kv.key || item.value != Some(kv.value) {
                return Err(differs(&item.key.min(kv.key)));
            }
            count += 1;
        } else if let Some(other) = ours.next().await?.filter(|item| item.key != kv.key) {
            ours.page.push_front(other);
        }
    }
    ours.next().await?.map_or(Ok(count), |extra| Err(differs(&extra.key)))
}

/// All keys of etcd at one revision, in order.
struct EtcdKeys<'a> {
    etcd: &'a Etcd,
    revision: i64,
    page: VecDeque<KeyValue>,
    next_page: Option<Bytes>,
}

impl<'a> EtcdKeys<'a> {
    fn new(etcd: &'a Etcd, revision: i64) -> Self {
        Self { etcd, revision, page: VecDeque::new(), next_page: Some(ALL_KEYS) }
    }

    async fn next(&mut self) -> Result<Option<KeyValue>, Failure> {
        if let Some(from) = self.next_page.take_if(|_| self.page.is_empty()) {
            let page = self.etcd.range(from, self.revision, PAGE_KEYS).await.map_err(unread)?;
            self.next_page =
                page.kvs.last().filter(|_| page.more).map(|last| [&last.key[..], &[0]].concat().into());
            self.page = page.kvs.into();
        }
        Ok(self.page.pop_front())
    }
}

/// All keys that clients have written to the ledger, in order.
struct LedgerKeys {
    client: Client,
    page: VecDeque<Item>,
    next_page: Option<ScanQuery>,
}

impl LedgerKeys {
    fn new(client: &Client) -> Self {
        Self {
            client: client.in_one_history(None),
            page: VecDeque::new(),
            next_page: Some(ScanQuery::default()),
        }
    }

    async fn next(&mut self) -> Result<Option<Item>, Failure> {
        while let Some(query) = self.next_page.take_if(|_| self.page.is_empty()) {
            let page = until_answered(async || self.client.scan(&query).await).await;
            let page = page.map_err(|error| Failure::from(error).or_start_over())?;
            self.next_page = page.next_cursor.map(|cursor| ScanQuery { cursor: Some(cursor), ..query });
            self.page
                .extend(page.items.into_iter().filter(|item| !item.key.starts_with(RESERVED_KEY_PREFIX)));
        }
        Ok(self.page.pop_front())
    }
}

/// Gathers records into batches, and writes each once.
struct Writer {
    client: Client,
    frames: Frames,
    /// Of the keys and values in `frames`.
    bytes: usize,
    records: u64,
    /// Keeps this run's idempotency keys apart from those of others.
    run: u64,
}

impl Writer {
    fn new(client: Client) -> Self {
        Self { client, frames: Frames::new(), bytes: 0, records: 0, run: real_env().rng.next_u64() }
    }

    /// Adds a put, or a delete without a value.
    fn add(&mut self, key: &[u8], value: Option<&Bytes>) -> Result<(), ClientError> {
        self.bytes += key.len() + value.map_or(0, Bytes::len);
        match value {
            Some(value) => self.frames.put(key, value),
            None => self.frames.delete(key),
        }
    }

    async fn flush_beyond(&mut self, bytes: usize) -> Result<(), Failure> {
        if self.bytes > bytes {
            let body = BatchBody::Frames(std::mem::take(&mut self.frames).into_bytes());
            let name = format!("import-etcd-{:x}-{}", self.run, self.records);
            let written = until_written(async || self.client.batch(body.clone(), Some(&name)).await).await?;
            self.records += written.count;
            self.bytes = 0;
        }
        Ok(())
    }
}
