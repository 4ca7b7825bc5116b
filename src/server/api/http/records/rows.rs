//! Pages that have rows of JSON with types in place of records: `format=rows`, and a consumer with `columns`. Each row has a line of its own.

use std::{collections::VecDeque, ops::Range};

use ::search::query::{Clock, Columns};
use bytes::{Buf, Bytes};
use engine::read::search::{Filter, Hit};

use crate::api::{
    ops::page::{PAGE_BYTES_MAX, PageSize, page_limit},
    request::query::Query,
    response::problem::Problem,
};

/// Without a limit, a page ends with the read that brings it to this size, or with so many hits.
const PAGE_BYTES: usize = 640 << 10;
const PAGE_HITS: usize = 10_000;

/// So much of a hit is written at a time.
const STEP_BYTES: usize = 16 << 10;

/// A hit of these sizes is sent as it is. A larger one could stay in the connection's buffer after its page has given its memory back.
const READY_BYTES: Range<usize> = 2 << 10..160 << 10;

/// Reads `limit`.
pub fn page_size(query: &Query<'_>) -> Result<PageSize, Problem> {
    Ok(match query.number("limit")? {
        None => PageSize { limit: PAGE_HITS, bytes_max: PAGE_BYTES },
        asked => PageSize { limit: page_limit(asked)?, bytes_max: PAGE_BYTES_MAX },
    })
}

/// Gives a filter's hits rows. See [`Columns::into_rows`].
pub fn add_to(filter: Filter, columns: Columns, clock: Option<Clock>, query: &Query<'_>) -> Filter {
    let filter = filter.with_columns(columns.into_rows(clock));
    if query.bytes("limit").is_none() { filter.with_joined_rows() } else { filter }
}

/// The rows of a page that are still to be written.
pub struct Rows {
    left: VecDeque<Bytes>,
}

impl Rows {
    /// Takes the rows out of their hits.
    pub fn take(hits: &mut [Hit]) -> Self {
        let mut left = VecDeque::from_iter(hits.iter_mut().map(Hit::take_rows));
        // Each row begins with a comma.
        left.front_mut().into_iter().for_each(|first| first.advance(1));
        left.push_front(Bytes::from_static(br#"{"records":[],"rows":["#));
        left.push_back(Bytes::from_static(b"\n"));
        Self { left }
    }

    /// See [`Document::take_ready`](crate::api::response::document::Document::take_ready).
    pub fn take_ready(&mut self) -> Option<Bytes> {
        READY_BYTES.contains(&self.left.front()?.len()).then(|| self.left.pop_front())?
    }

    /// Writes the next part of the page, up to the end of its last row. False if nothing was left.
    pub fn write(&mut self, out: &mut Vec<u8>) -> bool {
        let Some(first) = self.left.front_mut() else { return false };
        let bytes = first.len().min(STEP_BYTES);
        out.extend_from_slice(&first[..bytes]);
        first.advance(bytes);
        if first.is_empty() {
            self.left.pop_front();
        }
        true
    }
}
