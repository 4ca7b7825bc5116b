//! Collects the columns of one zone. What is left out depends only on the events and their order.

use std::collections::BTreeMap;

use hashbrown::HashMap;
use types::{Seq, TimestampMs};

use super::{
    Run,
    numbers::{code_bits, put, put_bytes, put_codes, zigzag},
};
use crate::query::cells::{LABELS, Rows};

/// The most bytes of a dictionary, of one of label sets, and of all dictionaries of a zone.
const DICTIONARY_BYTES_MAX: usize = 16 << 10;
const LABELS_BYTES_MAX: usize = 48 << 10;
const ZONE_DICTIONARIES_BYTES_MAX: usize = 64 << 10;

/// Further streams of a zone have no columns there.
pub(super) const STREAMS_MAX: usize = 256;

/// The columns of the zone that is growing.
#[derive(Debug, Default)]
pub(in crate::piece_filter) struct ZoneWriter {
    streams: BTreeMap<String, StreamWriter>,
    lacks_streams: bool,
}

#[derive(Debug, Default)]
struct StreamWriter {
    runs: Vec<Run>,
    times: Vec<Option<i64>>,
    /// None once a column is left out.
    columns: Vec<Option<Dictionary>>,
}

#[derive(Debug, Default)]
struct Dictionary {
    values: Vec<Box<[u8]>>,
    code_of: HashMap<Box<[u8]>, u16>,
    /// Each value counts a byte more, so the codes fit.
    bytes: usize,
    /// One for each event.
    codes: Vec<u16>,
}

impl ZoneWriter {
    /// Adds the event that `rows` have at `row`.
    pub fn add(&mut self, stream: &str, seq: Seq, arrival_ms: TimestampMs, rows: &Rows, row: usize) {
        if let Some(writer) = self.streams.get_mut(stream) {
            writer.add(seq, arrival_ms, rows, row);
        } else if self.streams.len() < STREAMS_MAX {
            let columns = rows.cells(row).map(|_| Some(Dictionary::default())).collect();
            let mut writer = StreamWriter { columns, ..StreamWriter::default() };
            writer.add(seq, arrival_ms, rows, row);
            self.streams.insert(stream.to_owned(), writer);
        } else {
            self.lacks_streams = true;
        }
    }

    /// The zone's bytes.
    pub fn finish(mut self) -> Vec<u8> {
        let mut columns: Vec<_> = self.streams.values_mut().flat_map(|stream| &mut stream.columns).collect();
        let bytes_of = |column: &Option<Dictionary>| column.as_ref().map_or(0, |dictionary| dictionary.bytes);
        columns.sort_by_key(|column| bytes_of(column));
        let mut bytes = 0;
        for column in columns {
            bytes += bytes_of(column);
            column.take_if(|_| bytes > ZONE_DICTIONARIES_BYTES_MAX);
        }
        let mut out = vec![u8::from(!self.lacks_streams)];
        for (name, stream) in &self.streams {
            put_bytes(&mut out, name.as_bytes());
            put_bytes(&mut out, &stream.encode());
        }
        out
    }
}

impl StreamWriter {
    fn add(&mut self, Seq(seq): Seq, arrival_ms: TimestampMs, rows: &Rows, row: usize) {
        match self.runs.last_mut() {
            Some(run) if (run.positions.end, run.arrival_ms) == (seq, arrival_ms) => run.positions.end += 1,
            _ => self.runs.push(Run { positions: seq..seq + 1, arrival_ms }),
        }
        self.times.extend(rows.times.get(row));
        for (at, (column, cell)) in self.columns.iter_mut().zip(rows.cells(row)).enumerate() {
            let bytes_max = if at == LABELS { LABELS_BYTES_MAX } else { DICTIONARY_BYTES_MAX };
            column.take_if(|dictionary| dictionary.add(cell) > bytes_max);
        }
    }

    fn encode(&self) -> Vec<u8> {
        let (mut out, mut runs, mut end, mut last_ms) = (Vec::new(), Vec::new(), 0, 0);
        put(&mut out, self.runs.iter().map(|run| run.positions.end - run.positions.start).sum());
        for Run { positions, arrival_ms } in &self.runs {
            put(&mut runs, positions.start - end);
            put(&mut runs, positions.end - positions.start);
            put(&mut runs, zigzag(arrival_ms.wrapping_sub(last_ms) as i64));
            (end, last_ms) = (positions.end, *arrival_ms);
        }
        put_bytes(&mut out, &runs);
        put_bytes(&mut out, &encode_times(&self.times));
        for column in &self.columns {
            put_bytes(&mut out, &column.as_ref().map(Dictionary::encode).unwrap_or_default());
        }
        out
    }
}

fn encode_times(times: &[Option<i64>]) -> Vec<u8> {
    let (mut out, own) = (Vec::new(), || times.iter().flatten().copied());
    if times.is_empty() {
        return out;
    }
    let (least_ns, mut unit_ns) = (own().min().unwrap_or(0), 1_000_000_000);
    for ns in own() {
        while ns % unit_ns != 0 {
            unit_ns /= 10;
        }
    }
    for number in [unit_ns, least_ns, own().max().unwrap_or(0) - least_ns] {
        put(&mut out, number as u64);
    }
    put(&mut out, (times.len() - own().count()) as u64);
    let mut last_ns = least_ns;
    for time in times {
        let change = time.map(|ns| (ns - std::mem::replace(&mut last_ns, ns)) / unit_ns);
        put(&mut out, change.map_or(0, |change| 1 + zigzag(change)));
    }
    out
}

impl Dictionary {
    /// Adds the cell of the next event. Returns the bytes of all values.
    #[inline]
    fn add(&mut self, cell: &[u8]) -> usize {
        // With AVX-512, `memcmp` is very slow for the dangling pointer of an empty box.
        let is_cell = |value: &[u8]| value.len() == cell.len() && (cell.is_empty() || value == cell);
        let last = self.codes.last().filter(|last| is_cell(&self.values[usize::from(**last)]));
        let code = last.or_else(|| self.code_of.get(cell)).copied().unwrap_or_else(|| {
            let code = self.values.len() as u16;
            self.values.push(cell.into());
            self.code_of.insert(cell.into(), code);
            self.bytes += cell.len() + 1;
            code
        });
        self.codes.push(code);
        self.bytes
    }

    fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        put(&mut out, self.values.len() as u64);
        self.values.iter().for_each(|value| put_bytes(&mut out, value));
        put_codes(&mut out, &self.codes, code_bits(self.values.len()));
        out
    }
}
