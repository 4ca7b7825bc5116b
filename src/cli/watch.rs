//! `scribe watch`: prints records as they are written, and resumes after a reconnect.

use std::{ffi::OsString, io::Write, os::unix::ffi::OsStringExt, time::Duration};

use base::wire::{ERASED, EXPIRED};
use clap::Args;
use client::{Client, ClientError, RecordFilter, Watch};
use proof::stream_name::StreamName;
use types::{Op, Record};

use super::{
    Failure, bar,
    moment::Moment,
    patience::until_answered,
    positive,
    print::{Printer, stream_of},
    streams,
};

/// How long a watch waits before it connects again.
const RESUME_AFTER: Duration = Duration::from_secs(1);

#[derive(Debug, Args)]
pub(super) struct WatchArgs {
    /// Start at this position or time. By default only new writes are shown.
    #[arg(long, value_name = "SEQ|TIME")]
    from: Option<Moment>,
    /// Only keys with this prefix.
    #[arg(long)]
    prefix: Option<OsString>,
    /// Only the events of this stream, ignoring plain puts and deletes under its key prefix.
    #[arg(long, value_name = "NAME", conflicts_with = "prefix")]
    stream: Option<StreamName>,
    /// Stop after this many records.
    #[arg(long, value_parser = positive)]
    limit: Option<usize>,
}

pub(super) async fn run<W: Write>(
    client: &Client,
    printer: &mut Printer<W>,
    args: WatchArgs,
) -> Result<(), Failure> {
    print_records(client, printer, args).await.map_err(|failure| {
        failure.if_history_lost(|lost| {
            format!("to go on from there, run the command with --from {}", lost.parts_at)
        })
    })
}

async fn print_records<W: Write>(
    client: &Client,
    printer: &mut Printer<W>,
    args: WatchArgs,
) -> Result<(), Failure> {
    let prefix = match &args.stream {
        Some(stream) => stream.prefix().to_vec(),
        None => args.prefix.map(OsString::into_vec).unwrap_or_default(),
    };
    let from = match args.from {
        None => None,
        Some(moment) => Some(moment.first_from(client, &prefix).await?),
    };
    let mut watch = client.watch(from, &prefix).await?;
    printer.begin_records()?;
    match &args.stream {
        Some(stream) => streams::warn_if_missing(client, stream.as_str()).await,
        None => warn_if_near_a_stream(client, &prefix).await,
    }
    let (mut left, mut has_warned) = (args.limit.unwrap_or(usize::MAX), false);
    while left > 0 {
        match watch.next().await {
            Ok(record) => {
                if args.stream.is_none() || stream_of(&record).is_some() {
                    has_warned = has_warned || warn_if_like_an_event(&record);
                    printer.record(&record, args.stream.is_some())?;
                    left -= 1;
                }
                // The reader must not wait for a buffer to fill.
                if !watch.has_more() {
                    printer.flush()?;
                }
            }
            Err(error) if error.is_retryable() => {
                printer.flush()?;
                bar::say(&format!("{error}; reconnecting"));
                resume(&mut watch).await?;
            }
            Err(error)
                if error.slug() == ERASED && until_answered(async || watch.pass_erased().await).await? =>
            {
                printer.flush()?;
                bar::say(&format!("warning: {error}"));
                if watch.resume().await.is_err() {
                    resume(&mut watch).await?;
                }
            }
            Err(error) if error.slug() == EXPIRED => {
                return Err(with_way_on(client, &prefix, error).await.into());
            }
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

/// A follower must learn of a gap, so expired events end a watch. Adds where they end.
async fn with_way_on(client: &Client, prefix: &[u8], refusal: ClientError) -> ClientError {
    let filter = match StreamName::of_prefix(prefix) {
        None => RecordFilter { prefix: prefix.to_vec(), ..RecordFilter::default() },
        stream => RecordFilter { stream, ..RecordFilter::default() },
    };
    match client.expired_before(&filter).await {
        Ok(end) if end.0 > 0 => refusal.with_advice(&format!(
            "resume with --from {end}. To get the remaining earlier records, use scribe export --records"
        )),
        _ => refusal,
    }
}

/// A prefix need not be a stream's, so only a name that resembles one is worth a warning.
async fn warn_if_near_a_stream(client: &Client, prefix: &[u8]) {
    let Some(stream) = StreamName::of_prefix(prefix) else { return };
    let streams = streams::known(client).await.unwrap_or_default();
    if let Some(nearest) =
        streams::nearest_name(stream.as_str(), &streams).filter(|name| *name != stream.as_str())
    {
        bar::say(&format!("warning: stream {stream} not found; did you mean --stream {nearest}?"));
    }
}

/// Warns of a plain put to a key of the form that events have; whether it did.
fn warn_if_like_an_event(record: &Record) -> bool {
    let named =
        StreamName::of_key(&record.key).filter(|_| record.op == Op::Put && stream_of(record).is_none());
    if let Some(stream) = &named {
        bar::say(&format!(
            "warning: record {} is a plain put, not an event, and others may follow; --stream {stream} shows only events",
            record.seq
        ));
    }
    named.is_some()
}

/// Connects until it works, or never will.
async fn resume(watch: &mut Watch) -> Result<(), ClientError> {
    loop {
        tokio::time::sleep(RESUME_AFTER).await;
        match watch.resume().await {
            Err(error) if error.is_retryable() => {}
            ended => return ended,
        }
    }
}
