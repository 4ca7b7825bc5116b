//! The commands that write, read and delete keys.

use std::{
    ffi::OsString,
    fs,
    io::{self, IsTerminal, Read, Write},
    os::unix::ffi::OsStringExt,
    path::{Path, PathBuf},
    time::Duration,
};

use bytes::Bytes;
use clap::{Args, ValueEnum};
use client::{BatchBody, Client, Frames, ReadOptions, WriteOptions};
use engine::read::Consistency;
use futures_util::{StreamExt, stream};
use proof::{stream_name::StreamName, terminal};
use scribe_verify::replace;
use store::state::batch::Condition;
use tokio::time::timeout;
use types::VALUE_BYTES_MAX;

use super::{
    bar,
    failure::Failure,
    guard, idempotency_key,
    moment::Moment,
    print::{Format, Printer, printable, printable_lines},
};
use crate::verify::prove::ProofArgs;

/// Keys that one `get` asks for at a time.
const READS_AT_ONCE: usize = 16;

/// How long `delete` waits for the list of streams.
const STREAMS_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Freshness {
    /// Sees every acknowledged write.
    Linearizable,
    /// Linearizable as long as the members' clocks run at the same speed.
    Lease,
    /// Reads local state, which may lag; works without a quorum.
    Stale,
}

#[derive(Debug, Args)]
pub(super) struct ConsistencyArg {
    /// Read consistency level.
    #[arg(long, value_enum)]
    consistency: Option<Freshness>,
}

impl ConsistencyArg {
    pub const fn is_stale(&self) -> bool {
        matches!(self.consistency, Some(Freshness::Stale))
    }

    /// The client as it has to ask.
    pub fn of(&self, client: &Client) -> Client {
        client.clone().with_consistency(self.consistency.map(|freshness| match freshness {
            Freshness::Linearizable => Consistency::Linearizable,
            Freshness::Lease => Consistency::Lease,
            Freshness::Stale => Consistency::Stale,
        }))
    }
}

#[derive(Debug, Args)]
pub(super) struct PutArgs {
    /// The key to write.
    key: OsString,
    /// The value; `-` reads standard input. Put `--` before a value that begins with a dash.
    #[arg(required_unless_present = "file", conflicts_with = "file", allow_negative_numbers = true)]
    value: Option<OsString>,
    /// More key-value pairs; all are written atomically.
    #[arg(value_name = "KEY VALUE", allow_negative_numbers = true, conflicts_with = "condition")]
    more: Vec<OsString>,
    /// Read the value from a file.
    #[arg(long, value_name = "FILE")]
    file: Option<PathBuf>,
    /// Only if the key has no value.
    #[arg(long, group = "condition")]
    if_absent: bool,
    /// Only if the key has a value.
    #[arg(long, group = "condition")]
    if_present: bool,
    /// Compare-and-swap: only if the key's newest version is at this position.
    #[arg(long, group = "condition", value_name = "SEQ")]
    if_seq: Option<u64>,
    /// Idempotency key: a retry with the same content returns the original result.
    #[arg(long, value_name = "TEXT", value_parser = idempotency_key)]
    idempotency_key: Option<String>,
}

#[derive(Debug, Args)]
pub(super) struct GetArgs {
    /// Keys to read. A single key prints its raw value, with control characters escaped on a terminal. Several keys print a
    /// table.
    #[arg(required = true)]
    pub key: Vec<OsString>,
    /// Point-in-time read at this position or time, inclusive.
    #[arg(long, value_name = "SEQ|TIME")]
    pub at: Option<Moment>,
    #[command(flatten)]
    pub consistency: ConsistencyArg,
    /// Write the value to a file instead of standard output.
    #[arg(long, value_name = "FILE")]
    pub output: Option<PathBuf>,
    /// With --prove: exit with 0 only if every key is proven absent.
    #[arg(long, requires = "prove", conflicts_with = "output")]
    pub absent: bool,
    #[command(flatten)]
    pub proof: ProofArgs,
}

impl GetArgs {
    pub fn check_output(&self) -> Result<(), Failure> {
        match self.output.is_some() && self.key.len() > 1 {
            true => Err(Failure::Usage("--output requires a single key".to_owned())),
            false => self.output.as_deref().map_or(Ok(()), guard::check_output),
        }
    }
}

#[derive(Debug, Args)]
pub(super) struct DeleteArgs {
    /// Keys to delete, atomically.
    #[arg(required = true)]
    key: Vec<OsString>,
    /// Only if the key has a value.
    #[arg(long, group = "condition")]
    if_present: bool,
    /// Compare-and-swap: only if the key's newest version is at this position.
    #[arg(long, group = "condition", value_name = "SEQ")]
    if_seq: Option<u64>,
    /// Idempotency key: a retry with the same content returns the original result.
    #[arg(long, value_name = "TEXT", value_parser = idempotency_key)]
    idempotency_key: Option<String>,
}

pub(super) async fn put<W: Write>(
    client: &Client,
    printer: &mut Printer<W>,
    args: PutArgs,
) -> Result<(), Failure> {
    if !args.more.is_empty() {
        return put_many(client, printer, args).await;
    }
    let value = match (args.file, args.value) {
        (Some(path), _) => {
            let file = fs::File::open(&path)
                .map_err(|error| Failure::Usage(format!("cannot open {}: {error}", path.display())))?;
            read_value(file, &path.display().to_string())?
        }
        (None, Some(value)) if value == "-" => read_value(io::stdin().lock(), "standard input")?,
        (None, value) => Bytes::from(value.unwrap_or_default().into_vec()),
    };
    let condition = match (args.if_absent, args.if_present, args.if_seq) {
        (true, ..) => Some(Condition::Absent),
        (_, true, _) => Some(Condition::Present),
        (_, _, seq) => seq.map(Condition::At),
    };
    let options = WriteOptions { condition, idempotency_key: args.idempotency_key };
    let key = args.key.into_vec();
    let written = client.put(&key, value, &options).await?;
    Ok(printer.written(&key, written)?)
}

async fn put_many<W: Write>(client: &Client, printer: &mut Printer<W>, args: PutArgs) -> Result<(), Failure> {
    let all: Vec<OsString> = [args.key].into_iter().chain(args.value).chain(args.more).collect();
    let mut frames = Frames::new();
    for pair in all.chunks(2) {
        match pair {
            [key, value] if value == "-" => {
                let what = "standard input can supply the value of a single key only: for many keys, use scribe import";
                return Err(Failure::Usage(format!("{what} ({})", key.to_string_lossy())));
            }
            [key, value] => frames.put(key.as_encoded_bytes(), value.as_encoded_bytes())?,
            key => {
                return Err(Failure::Usage(format!(
                    "the last key, {}, has no value",
                    key[0].to_string_lossy()
                )));
            }
        }
    }
    let written =
        client.batch(BatchBody::Frames(frames.into_bytes()), args.idempotency_key.as_deref()).await?;
    Ok(printer.batch(written)?)
}

/// Reads a whole value, but never more than a value may have.
fn read_value(source: impl Read, name: &str) -> Result<Bytes, Failure> {
    let mut value = Vec::new();
    source
        .take(VALUE_BYTES_MAX as u64 + 1)
        .read_to_end(&mut value)
        .map_err(|error| Failure::Undecided(format!("cannot read {name}: {error}; nothing was sent")))?;
    if value.len() > VALUE_BYTES_MAX {
        return Err(Failure::Usage(format!(
            "{name} exceeds the maximum value size ({VALUE_BYTES_MAX} bytes)"
        )));
    }
    Ok(Bytes::from(value))
}

pub(super) async fn get<W: Write>(
    client: &Client,
    printer: &mut Printer<W>,
    args: GetArgs,
) -> Result<(), Failure> {
    args.check_output()?;
    let client = args.consistency.of(client);
    let at = match args.at {
        None => None,
        Some(moment) => {
            Some(moment.last_by(&client, args.key.first().map_or(&[], |key| key.as_encoded_bytes())).await?)
        }
    };
    let options = ReadOptions { consistency: None, at };
    let keys: Vec<Vec<u8>> = args.key.into_iter().map(OsString::into_vec).collect();
    let [key] = &keys[..] else { return get_many(&client, printer, &keys, &options).await };
    match (args.output, printer.format()) {
        (None, Format::Json) => Ok(printer.item(&client.get_item(key, &options).await?)?),
        (output, _) => show_value(printer, output.as_deref(), &client.get(key, &options).await?.bytes),
    }
}

/// Writes a bare value to `output`, or else to standard output.
pub(super) fn show_value<W: Write>(
    printer: &mut Printer<W>,
    output: Option<&Path>,
    value: &[u8],
) -> Result<(), Failure> {
    let path = match output {
        Some(path) => path,
        // Not `Looks`: CLICOLOR_FORCE must not change the bytes that a pipe gets.
        None if io::stdout().is_terminal() => return Ok(printer.text(&printable_lines(value))?),
        None => return Ok(printer.raw(value)?),
    };
    replace::write(path, replace::PRIVATE, |mut file| match file.is_terminal() {
        true => file.write_all(terminal::escape(value).as_bytes()),
        false => file.write_all(value),
    })
    .map_err(|error| Failure::Undecided(format!("cannot write {}: {error}", path.display())))
}

/// Shows the keys that have a value, in the order in which they were asked for, and fails for the others.
async fn get_many<W: Write>(
    client: &Client,
    printer: &mut Printer<W>,
    keys: &[Vec<u8>],
    options: &ReadOptions,
) -> Result<(), Failure> {
    let mut without = Vec::new();
    let mut items = stream::iter(keys)
        .map(|key| async move { (key, client.get_item(key, options).await) })
        .buffered(READS_AT_ONCE);
    printer.begin_items(false)?;
    while let Some((key, item)) = items.next().await {
        match item {
            Ok(item) => printer.list_item(&item)?,
            Err(error) if error.is_not_found() => without.push(printable(key, usize::MAX)),
            Err(error) => return Err(error.into()),
        }
    }
    printer.end_items(None)?;
    match &without[..] {
        [] => Ok(()),
        without => Err(Failure::Failed(format!("key not found: {}", without.join(", ")))),
    }
}

pub(super) async fn delete<W: Write>(
    client: &Client,
    printer: &mut Printer<W>,
    args: DeleteArgs,
) -> Result<(), Failure> {
    let condition = if args.if_present { Some(Condition::Present) } else { args.if_seq.map(Condition::At) };
    if let [key] = &args.key[..] {
        let options = WriteOptions { condition, idempotency_key: args.idempotency_key };
        let written = client.delete(key.as_encoded_bytes(), &options).await?;
        printer.written(key.as_encoded_bytes(), written)?;
        return warn_of_streams(client, printer, &args.key).await;
    }
    if condition.is_some() {
        return Err(Failure::Usage("--if-present and --if-seq require a single key".to_owned()));
    }
    let mut frames = Frames::new();
    for key in &args.key {
        frames.delete(key.as_encoded_bytes())?;
    }
    let written =
        client.batch(BatchBody::Frames(frames.into_bytes()), args.idempotency_key.as_deref()).await?;
    printer.batch(written)?;
    warn_of_streams(client, printer, &args.key).await
}

/// Says so where a deleted key has the name of a stream. A server that cannot tell costs only the warning.
async fn warn_of_streams<W: Write>(
    client: &Client,
    printer: &mut Printer<W>,
    keys: &[OsString],
) -> Result<(), Failure> {
    printer.flush()?;
    let names: Vec<StreamName> =
        keys.iter().filter_map(|key| key.to_str()?.trim_end_matches(['/', '*']).parse().ok()).collect();
    if names.is_empty() {
        return Ok(());
    }
    let Ok(Ok(streams)) = timeout(STREAMS_TIMEOUT, client.streams()).await else { return Ok(()) };
    for name in streams.iter().map(|info| &info.stream).filter(|name| names.contains(name)) {
        bar::say(&format!(
            "warning: the stream {name} keeps its events, because delete applies only to keys. To remove events, see \
             scribe retention and scribe erase"
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_read_up_to_its_bound() {
        assert!(read_value(io::repeat(1), "endless").is_err());
        assert_eq!(read_value(&b"x"[..], "one").ok().as_deref(), Some(&b"x"[..]));
    }
}
