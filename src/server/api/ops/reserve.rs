//! Keeps the records of answers within the node's memory budget.
//!
//! The size of a page is known only once it is read. So few pages are read at a time, and one for which there is no room is
//! dropped, waited for and read again. Reserving the largest size first would make small pages wait behind large ones.

use std::{mem::take, sync::Arc};

use axum::response::Response;
use base::{
    memory::{FREE_BYTES, LARGE_VALUE_BYTES, Meter, Reservation, Share, attach},
    quota::Holder,
};
use bytes::Bytes;
use engine::read::Record;
use hyper::StatusCode;
use types::error::Result;

use super::blocking::blocking;
use crate::api::{app::App, response::json};

/// What a connection buffers of a large value while it is sent as JSON.
const SENDING_BYTES: usize = 256 << 10;

/// A page of up to this many records does not queue behind longer ones.
pub(super) const SHORT_PAGE_RECORDS: usize = 100;

/// What has to be reserved for records.
pub(crate) fn memory_of(app: &App, records: &[Record]) -> usize {
    let value_bytes = |record: &Record| match record.value.len() {
        bytes @ ..LARGE_VALUE_BYTES => bytes,
        _ if app.memory().shared_value(record.seq).is_some() => SENDING_BYTES,
        bytes => SENDING_BYTES + bytes,
    };
    size_of_val(records) + records.iter().map(|record| record.key.len() + value_bytes(record)).sum::<usize>()
}

/// Ties a reservation to the last of the records that it covers, which is sent last.
pub(crate) fn hold(app: &App, records: &mut [Record], mut reservation: Reservation) {
    for record in records.iter_mut().filter(|record| record.value.len() >= LARGE_VALUE_BYTES) {
        record.value = app.memory().share_value(record.seq, take(&mut record.value), &mut reservation);
    }
    let bytes = memory_of(app, records);
    if let Some(last) = records.last_mut().filter(|_| bytes > FREE_BYTES) {
        let reservation = Arc::new(reservation.split(bytes));
        last.key = attach(take(&mut last.key), Arc::clone(&reservation));
        last.value = attach(take(&mut last.value), reservation);
    }
}

/// The result of a read, with memory reserved for its `records` until they are dropped.
pub(crate) async fn reserved<T, F>(
    app: &App,
    holder: Holder,
    records: fn(&mut T) -> &mut [Record],
    read: impl Fn() -> F,
) -> Result<T>
where
    F: Future<Output = Result<T>>,
{
    let mut waited_for = None;
    loop {
        let mut found = read().await?;
        let bytes = memory_of(app, records(&mut found));
        if bytes <= FREE_BYTES {
            return Ok(found);
        }
        let mut reservation =
            waited_for.take().unwrap_or_else(|| app.memory().reservation(holder, Share::Records));
        if reservation.try_cover(bytes) {
            hold(app, records(&mut found), reservation);
            return Ok(found);
        }
        drop(found);
        // The answer may grow meanwhile.
        reservation.wait_for(bytes + bytes / 4).await?;
        waited_for = Some(reservation);
    }
}

/// As [`reserved`], for a blocking read of up to `limit` records.
pub(crate) async fn reserved_page<T: Send + 'static>(
    app: &App,
    holder: Holder,
    limit: usize,
    records: fn(&mut T) -> &mut [Record],
    read: impl Fn(Meter<'_>) -> Result<T> + Clone + Send + Sync + 'static,
) -> Result<T> {
    let read = || async {
        let _turn = if limit > SHORT_PAGE_RECORDS {
            Some(app.memory().long_page_turns.take(holder, 1).await)
        } else {
            None
        };
        blocking(app, holder, read.clone()).await
    };
    reserved(app, holder, records, read).await
}

/// 200 with a list as JSON, whose memory is reserved until the client has read it.
///
/// # Errors
/// [`Overloaded`](types::error::Code::Overloaded) at once, for a key with a part: an answer that waited would keep its memory.
pub(crate) fn reserved_list(app: &App, holder: Holder, list: &serde_json::Value) -> Result<Response> {
    Ok(json::reply(StatusCode::OK, reserved_text(app, holder, list.to_string())?))
}

/// A body whose memory is reserved until the client has read it.
///
/// # Errors
/// As [`reserved_list`].
pub(crate) fn reserved_text(app: &App, holder: Holder, body: String) -> Result<Bytes> {
    let mut reservation = app.memory().reservation(holder, Share::Exports);
    if !reservation.try_cover(body.capacity()) && holder.is_limited() {
        return Err(reservation.refuse());
    }
    Ok(attach(body.into(), reservation))
}
