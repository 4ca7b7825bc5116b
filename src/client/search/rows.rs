//! The matches of a search as rows of a table. The server cuts the columns.

use std::mem::take;

use search::query::{Cells, Columns};
use serde::Deserialize;
use types::{Seq, TimestampMs, time::parse_time};

use super::{PAGE_EVENTS_MAX, Search};
use crate::{Answer, ClientError, answers, error::BAD_ANSWER, stream::RawPage};

/// The columns of one match.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    pub seq: Seq,
    /// When the event arrived.
    pub timestamp_ms: TimestampMs,
    pub cells: Cells,
}

#[derive(Deserialize)]
struct RawRow<'a> {
    seq: u64,
    timestamp_ms: TimestampMs,
    time: Option<&'a str>,
    cells: Cells,
}

impl Search {
    /// As [`Search::next`], with only some columns of each match. Their names have no commas.
    ///
    /// # Errors
    /// As [`Search::next`]. An event whose columns take too much work or memory ends the search.
    #[doc(hidden)]
    pub async fn next_rows(
        &mut self,
        limit: usize,
        columns: &Columns,
    ) -> Result<Option<Vec<Row>>, ClientError> {
        if self.is_done() {
            return Ok(None);
        }
        let limit = limit.clamp(1, PAGE_EVENTS_MAX);
        self.choose_clock().await?;
        let answer = self.client.get_slow(&self.path(self.positions(), Some(limit), Some(columns))).await?;
        self.read_rows(&answer, limit, columns.names().len()).map(Some)
    }

    fn read_rows(&mut self, answer: &Answer, limit: usize, width: usize) -> Result<Vec<Row>, ClientError> {
        self.check_end(answer)?;
        let mut page: RawPage<RawRow<'_>> = answers::parse("a search", &answer.body)?;
        if page.records.iter().any(|row| row.cells.count() != width) {
            return Err(ClientError::local(
                BAD_ANSWER,
                "invalid response: a search result row does not match the requested columns",
            ));
        }
        let rows = Vec::from_iter(page.records.iter_mut().map(|row| Row {
            seq: Seq(row.seq),
            timestamp_ms: row.timestamp_ms,
            cells: take(&mut row.cells),
        }));
        self.advance(
            page,
            limit,
            |row| parse_time(row.time?),
            &Vec::from_iter(rows.iter().map(|row| row.seq)),
        )?;
        Ok(rows)
    }
}
