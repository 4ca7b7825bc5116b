//! Goes through the live keys of a range a page at a time, so that the work ends when a client hangs up.

use base::{access::ReadKind, memory::Meter};
use engine::read::{Page, Scan, ScopedReader, Values};
use types::{Op, Seq, error};

use super::{
    key_value,
    keys::{Keys, is_reserved, successor},
    pb, read,
};
use crate::api::grpc::{Call, Result};

const PAGE_KEYS: usize = 2_000;
const PAGE_BYTES: usize = 1 << 20;

pub struct Pages<'a> {
    call: &'a Call,
    position: Seq,
    pub values: Values,
    /// The keys that are not read yet; none at the end.
    rest: Option<Keys>,
}

impl<'a> Pages<'a> {
    pub fn new(call: &'a Call, keys: Keys, position: Seq) -> Self {
        let rest = (!keys.is_empty() && position > Seq(0)).then_some(keys);
        Self { call, position, values: Values::Read, rest }
    }

    pub fn has_more(&self) -> bool {
        self.rest.is_some()
    }

    /// Up to `limit` more keys; none at the end.
    pub async fn next(&mut self, limit: usize) -> Result<Option<Vec<pb::KeyValue>>> {
        let Some(keys) = self.rest.take() else { return Ok(None) };
        keys.allow_reading(&self.call.scope)?;
        self.call.scope.count_read(if keys.is_single() { ReadKind::Get } else { ReadKind::Scan });
        let (position, values, end) = (self.position, self.values, keys.end.clone());
        let page = read(self.call, move |reader, meter| {
            let page = first_page(&reader.with(values), &keys, position, limit.min(PAGE_KEYS), meter)?;
            let live = page.records.into_iter().filter(|record| !is_reserved(&record.key));
            Ok((live.map(|put| key_value(reader, put)).collect::<Result<Vec<_>, _>>()?, page.next))
        });
        let (kvs, last) = page.await?;
        self.rest =
            last.map(|last| Keys { start: successor(&last).into(), end }).filter(|rest| !rest.is_empty());
        Ok(Some(kvs))
    }
}

fn first_page(
    reader: &ScopedReader,
    keys: &Keys,
    position: Seq,
    limit: usize,
    meter: Meter<'_>,
) -> error::Result<Page> {
    if keys.is_single() {
        let put =
            reader.as_of(&keys.start, Seq(position.0 - 1), meter)?.filter(|record| record.op == Op::Put);
        return Ok(Page { records: put.into_iter().collect(), position, ..Page::default() });
    }
    reader.scan(
        &Scan {
            prefix: keys.prefix(),
            start: Some(keys.start.clone()),
            end: keys.end.clone(),
            after: None,
            position: Some(position),
            limit,
            bytes_max: PAGE_BYTES,
        },
        meter,
    )
}
