//! Reads of one key or one record.

use std::sync::Arc;

use base::{access::Scope, memory::Meter, quota::Holder, sender::SenderRuns};
use bytes::Bytes;
use engine::read::{Consistency, OnErased, Record, ScopedReader, Values};
use types::{
    Op, Seq,
    error::{Code, Error},
};

use super::{
    blocking::in_place,
    page::PageSize,
    reserve::{reserved, reserved_page},
};
use crate::api::{app::App, response::problem::Problem};

async fn one_record(
    app: &App,
    holder: Holder,
    read: impl Fn(Meter<'_>) -> Result<Option<Record>, Error>,
) -> Result<Option<Record>, Error> {
    reserved(app, holder, Option::as_mut_slice, || in_place(app, holder, &read)).await
}

/// The version of a key that a read asks for, if it is a value.
///
/// # Errors
/// 404 for a key that is absent there, 400 for a position that is not written yet.
pub async fn find(
    app: &App,
    scope: &Scope,
    key: &[u8],
    consistency: Consistency,
    at: Option<Seq>,
) -> Result<Record, Problem> {
    app.backend.barrier(consistency).await?;
    at.map_or(Ok(()), |at| check_position(app, at))?;
    let read = |meter: Meter<'_>| match at {
        None => app.backend.newest(scope, key, meter),
        Some(at) => app.backend.as_of(scope, key, at, meter),
    };
    let record = one_record(app, scope.holder(), read).await?;
    match record {
        Some(record) if record.op == Op::Put => Ok(record),
        _ => Err(Problem::new(Code::NotFound, "key not found")),
    }
}

/// The record at a position.
pub async fn record_at(
    app: &App,
    scope: &Scope,
    seq: Seq,
    consistency: Consistency,
) -> Result<Record, Problem> {
    app.backend.barrier(consistency).await?;
    let record = one_record(app, scope.holder(), |meter| app.backend.record(scope, seq, meter))
        .await
        .map_err(Error::for_verifiers)?;
    record.ok_or_else(|| no_record(seq))
}

/// As [`record_at`], with the record's sender.
pub async fn sent_record_at(
    app: &App,
    scope: &Scope,
    seq: Seq,
    consistency: Consistency,
) -> Result<(Record, SenderRuns), Problem> {
    let Ok(reader) = app.backend.live().map(|live| live.reader(scope)) else {
        return Ok((record_at(app, scope, seq, consistency).await?, SenderRuns::default()));
    };
    app.backend.barrier(consistency).await?;
    let read = |meter: Meter<'_>| {
        let record = app
            .backend
            .record(scope, seq, meter)
            .map_err(|error| reader.with_cold_senders(seq, error).for_verifiers())?;
        let senders = record.as_ref().map(|record| reader.sender_of(record)).transpose()?;
        Ok((record, senders.unwrap_or_default()))
    };
    let (record, senders) = reserved(
        app,
        scope.holder(),
        |found: &mut (Option<Record>, SenderRuns)| found.0.as_mut_slice(),
        || in_place(app, scope.holder(), &read),
    )
    .await?;
    Ok((record.ok_or_else(|| no_record(seq))?, senders))
}

fn no_record(seq: Seq) -> Problem {
    Problem::new(Code::NotFound, format!("record {seq} not found"))
}

/// A page of a key's versions, newest first, and the `before` of the next page.
pub async fn history(
    app: &Arc<App>,
    scope: Scope,
    key: Bytes,
    before: Option<Seq>,
    PageSize { limit, bytes_max }: PageSize,
    on_erased: OnErased,
    consistency: Consistency,
) -> Result<(Vec<Record>, Option<Seq>), Problem> {
    app.backend.barrier(consistency).await?;
    let (reading, holder) = (Arc::clone(app), scope.holder());
    let read = move |meter: Meter<'_>| {
        let mut versions = match reading.backend.history(&scope, &key, before, limit, bytes_max, meter) {
            Err(error) if error.is_removed() => {
                let reader = reading.backend.live()?.reader(&scope);
                return history_with_removed(
                    &reader,
                    (&key, before),
                    PageSize { limit, bytes_max },
                    on_erased,
                    meter,
                );
            }
            versions => versions?,
        };
        let bytes: usize = versions.iter().map(|version| version.value.len()).sum();
        let is_full = versions.len() == limit || bytes >= bytes_max;
        if bytes > bytes_max && versions.len() > 1 {
            versions.pop();
        }
        Ok((versions, is_full))
    };
    let (versions, is_full) =
        reserved_page(app, holder, limit, |page: &mut (Vec<Record>, bool)| &mut page.0, read).await?;
    if versions.is_empty() && before.is_none() {
        return Err(Problem::new(Code::NotFound, "key not found: the key was never written"));
    }
    let next_before = versions.last().filter(|_| is_full).map(|last| last.seq);
    Ok((versions, next_before))
}

/// A page of a history, one version at a time. It ends before a removed version that is not to be marked, and says whether more follow.
fn history_with_removed(
    reader: &ScopedReader,
    (key, before): (&[u8], Option<Seq>),
    size: PageSize,
    on_erased: OnErased,
    meter: Meter<'_>,
) -> Result<(Vec<Record>, bool), Error> {
    let (mut versions, mut before, mut bytes) = (Vec::new(), before.unwrap_or(Seq(u64::MAX)), 0);
    while let Some(at) = before.0.checked_sub(1)
        && let Some(Record { seq, .. }) = reader.with(Values::Skip).as_of(key, Seq(at), meter)?
    {
        if versions.len() == size.limit || bytes >= size.bytes_max {
            return Ok((versions, true));
        }
        let version = match reader.record(seq, meter) {
            Err(error) if error.code() == Code::Erased && on_erased == OnErased::Mark => {
                reader.remains_of(seq, meter)?
            }
            Err(error) if error.is_removed() && !versions.is_empty() => return Ok((versions, true)),
            version => version?,
        };
        (before, bytes) = (seq, bytes + version.as_ref().map_or(0, |version| version.value.len()));
        versions.extend(version);
    }
    Ok((versions, false))
}

/// The position of a key's newest version below `before`, also if its value was removed.
pub async fn version_before(app: &App, scope: &Scope, key: &[u8], before: Seq) -> Result<Option<Seq>, Error> {
    let Some(at) = before.0.checked_sub(1) else { return Ok(None) };
    let reader = app.backend.live()?.reader(scope);
    let read = |meter: Meter<'_>| reader.with(Values::Skip).as_of(key, Seq(at), meter);
    Ok(in_place(app, scope.holder(), read).await?.map(|version| version.seq))
}

/// Whether a position has been written.
///
/// # Errors
/// 400 when it has not.
pub fn check_position(app: &App, at: Seq) -> Result<(), Problem> {
    let next = app.backend.next_seq();
    if at < next {
        return Ok(());
    }
    let newest = next
        .0
        .checked_sub(1)
        .map_or("the ledger is empty".to_owned(), |seq| format!("the newest seq is {seq}"));
    Err(Problem::new(Code::Malformed, format!("position {at} is not written yet: {newest}")))
}

/// The newest record of a key, also a tombstone.
pub(crate) async fn newest(
    app: &App,
    scope: &Scope,
    key: &[u8],
    consistency: Consistency,
) -> Result<Record, Problem> {
    app.backend.barrier(consistency).await?;
    let newest = one_record(app, scope.holder(), |meter| app.backend.newest(scope, key, meter)).await?;
    newest.ok_or_else(|| Problem::new(Code::NotFound, "key not found: the key was never written"))
}
