//! A table taken apart, by the format in `docs/internals/segments.md`.

use prost::encoding::{decode_varint, encode_varint};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The start of the checksum behind a block.
const CHECKSUM_HEAD: [u8; 8] = [0x50, 0x2a, 0x4d, 0x18, 8, 0, 0, 0];

#[derive(Clone)]
pub struct Table {
    pub rows: u64,
    pub head: Text,
    pub columns: Vec<Column>,
    pub frames: Vec<Vec<u8>>,
    pub replaced_checksum: [u8; 8],
}

#[derive(Clone, Copy, Default)]
pub struct Text {
    pub frame: u64,
    pub bytes: u64,
}

#[derive(Clone, Default)]
pub struct Column {
    pub parent: u8,
    pub kind: u8,
    pub prefix: Vec<u8>,
    pub text: Text,
    pub values: u64,
    pub guess: u64,
    pub codes: Vec<u8>,
}

fn take(rest: &mut &[u8]) -> u64 {
    decode_varint(rest).unwrap()
}

fn take_bytes(rest: &mut &[u8]) -> Vec<u8> {
    let bytes = take(rest) as usize;
    rest.split_off(..bytes).unwrap().to_vec()
}

fn put(out: &mut Vec<u8>, numbers: &[u64], bytes: Option<&Vec<u8>>) {
    numbers.iter().copied().chain(bytes.map(|it| it.len() as u64)).for_each(|it| encode_varint(it, out));
    out.extend(bytes.into_iter().flatten());
}

impl Table {
    pub fn read(stored: &[u8]) -> Self {
        let (mut body, end) = stored.split_at(stored.len() - 24);
        let rest = &mut body;
        let (rows, count, head) = (take(rest), take(rest), Text { frame: take(rest), bytes: take(rest) });
        let column = |_| {
            let (parent, kind, prefix) =
                (*rest.split_off_first().unwrap(), take(rest) as u8, take_bytes(rest));
            let mut column = Column { parent, kind, prefix, ..Column::default() };
            if kind == 0 {
                column.text = Text { frame: take(rest), bytes: take(rest) };
                (column.values, column.guess, column.codes) = (take(rest), take(rest), take_bytes(rest));
            }
            column
        };
        let columns = (0..count).map(column).collect();
        let frames = std::iter::from_fn(|| (!rest.is_empty()).then(|| take_bytes(rest))).collect();
        Self { rows, head, columns, frames, replaced_checksum: *end.first_chunk().unwrap() }
    }

    /// With a right checksum for the block with this hash.
    pub fn encode(&self, hash: &[u8; 32]) -> Vec<u8> {
        let mut out = Vec::new();
        put(&mut out, &[self.rows, self.columns.len() as u64, self.head.frame, self.head.bytes], None);
        for Column { parent, kind, prefix, text, values, guess, codes } in &self.columns {
            out.push(*parent);
            put(&mut out, &[(*kind).into()], Some(prefix));
            if *kind == 0 {
                put(&mut out, &[text.frame, text.bytes, *values, *guess], Some(codes));
            }
        }
        self.frames.iter().for_each(|frame| put(&mut out, &[], Some(frame)));
        out.extend(self.replaced_checksum);
        let checksum = xxh3_64_with_seed(&out, u64::from_le_bytes(*hash.first_chunk().unwrap()));
        [&out[..], &CHECKSUM_HEAD, &checksum.to_le_bytes()].concat()
    }

    /// The column with this key.
    pub fn column(&mut self, key: &str) -> &mut Column {
        let has_key = |column: &&mut Column| column.prefix.ends_with(format!("\"{key}\":").as_bytes());
        self.columns.iter_mut().find(has_key).unwrap()
    }

    /// Replaces a text in the plain frame.
    pub fn replace(&mut self, old: &[u8], new: &[u8]) {
        let at = self.frames[0].windows(old.len()).position(|text| text == old).unwrap();
        self.frames[0].splice(at..at + old.len(), new.iter().copied());
    }
}
