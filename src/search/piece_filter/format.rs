//! The filter file of a segment.
//!
//! ```text
//! head   | magic 8 | version 4 | rows 4 | keyless spans 4 | keyed spans 4 | first position 8 | segment's digest 32 |
//!        | size of the outline 4 | size of the columns 4 | outline | start 4, end 4 of each span | hash 16 of each page |
//!        | hash 16 of the columns | hash 16 of the head |
//! pages  | row 0: word 0 of each span's filter, 8 bytes each | row 1 | …
//! columns  of zone 0 | of zone 1 | …
//! ```
//!
//! Numbers are little-endian, and hashes are the first half of a BLAKE3. A piece lies in the same row of every filter, so one
//! page answers for the whole segment. The head alone is enough to check pages and columns that come from the archive.

use std::ops::Range;

use types::Seq;

use super::{Candidates, ColumnZone, Outline, build::Span, outline_v2, pieces::ROWS_MAX};

/// The version of the file, of the rules for pieces, spans and cells, and of `query::unescape_line`.
///
/// Version 1 has no outline, and decodes the escapes of a pushed line only once. Version 2 has no columns, nor their size and hash.
/// Versions 3 and 4 have the layout of this one, but other times and fewer fields: see `Outline::of_version`.
pub const VERSION: u32 = 5;

/// The versions that are read, newest first.
pub const VERSIONS: [u32; 5] = [VERSION, 4, 3, 2, 1];

/// The start of a head, which says how long it is.
pub const HEAD_PREFIX_BYTES: usize = 72;

/// What the heads of all versions begin with.
const FIXED_BYTES: usize = 64;

const OUTLINE_BYTES_MAX: usize = 16 << 20;

/// Later zones of a segment have no columns.
pub(super) const COLUMNS_BYTES_MAX: usize = 32 << 20;

/// The fewest rows of a file, and of a page.
pub(super) const ROWS_MIN: usize = 16;

const MAGIC: &[u8; 8] = b"SCRBPIEC";
const HASH_BYTES: usize = 16;
const SPAN_BYTES: usize = 8;
const WORD_BYTES: usize = 8;

/// With few spans a page has more rows, up to about this size.
const SMALL_PAGE_BYTES: usize = 4 << 10;

/// More spans than the largest segment can have. Bounds what a damaged head makes a reader allocate.
const SPANS_MAX: usize = 1 << 18;

pub(super) type Hash = [u8; HASH_BYTES];

pub(super) fn hash(bytes: &[u8]) -> Hash {
    *blake3::hash(bytes).as_bytes().first_chunk().unwrap_or(&[0; HASH_BYTES])
}

fn u32_at(bytes: &[u8], at: usize) -> Option<u32> {
    bytes.get(at..)?.first_chunk().copied().map(u32::from_le_bytes)
}

/// The sizes of a file.
#[derive(Clone, Copy, Debug)]
struct Shape {
    version: u32,
    outline_bytes: usize,
    columns_bytes: usize,
    rows: usize,
    keyless: usize,
    spans: usize,
}

impl Shape {
    fn read(prefix: &[u8]) -> Option<Self> {
        let number = |at| u32_at(prefix, at).map(|number| number as usize);
        let (rows, keyless) = (number(12)?, number(16)?);
        let spans = keyless.checked_add(number(20)?)?;
        let version = u32_at(prefix, 8)?;
        let outline_bytes = if version < 2 { 0 } else { number(FIXED_BYTES)? };
        let columns_bytes = if version < 3 { 0 } else { number(FIXED_BYTES + size_of::<u32>())? };
        let is_ours = prefix.starts_with(MAGIC)
            && VERSIONS.contains(&version)
            && outline_bytes <= OUTLINE_BYTES_MAX
            && columns_bytes <= COLUMNS_BYTES_MAX;
        let fits = rows.is_power_of_two() && (ROWS_MIN..=ROWS_MAX).contains(&rows) && spans <= SPANS_MAX;
        (is_ours && fits).then_some(Self { version, outline_bytes, columns_bytes, rows, keyless, spans })
    }

    const fn row_bytes(self) -> usize {
        self.spans * WORD_BYTES
    }

    fn page_rows(self) -> usize {
        (SMALL_PAGE_BYTES / self.row_bytes().max(1).next_power_of_two()).clamp(ROWS_MIN, self.rows)
    }

    fn page_bytes(self) -> usize {
        self.page_rows() * self.row_bytes()
    }

    fn pages(self) -> usize {
        if self.spans == 0 { 0 } else { self.rows / self.page_rows() }
    }

    /// Versions 2 and 3 have each added a size.
    const fn outline_start(self) -> usize {
        FIXED_BYTES + (if self.version < 3 { self.version as usize - 1 } else { 2 }) * size_of::<u32>()
    }

    fn head_bytes(self) -> usize {
        let hashes = self.pages() + usize::from(self.version >= 3) + 1;
        self.outline_start() + self.outline_bytes + self.spans * SPAN_BYTES + hashes * HASH_BYTES
    }

    fn file_bytes(self) -> usize {
        self.head_bytes() + self.rows * self.row_bytes() + self.columns_bytes
    }
}

/// The file of these spans. With fewer `rows` than the filters have, several of theirs share one.
pub(super) fn encode(
    digest: &[u8; 32],
    first_seq: Seq,
    rows: usize,
    keyless: &[Span],
    keyed: &[Span],
    outline: &Outline,
) -> Vec<u8> {
    let (columns, outline) = (&outline.columns, outline.encode());
    let shape = Shape {
        version: VERSION,
        outline_bytes: outline.len(),
        columns_bytes: columns.len(),
        rows,
        keyless: keyless.len(),
        spans: keyless.len() + keyed.len(),
    };
    let spans = || keyless.iter().chain(keyed);
    let mut file = Vec::with_capacity(shape.file_bytes());
    file.resize(shape.head_bytes(), 0);
    for row in 0..rows {
        for span in spans() {
            let word = span.filter[row..].iter().step_by(rows).fold(0, |word, more| word | more);
            file.extend_from_slice(&word.to_le_bytes());
        }
    }
    let mut head = MAGIC.to_vec();
    head.extend(
        [VERSION, rows as u32, keyless.len() as u32, keyed.len() as u32].map(u32::to_le_bytes).concat(),
    );
    head.extend(first_seq.0.to_le_bytes());
    head.extend(digest);
    head.extend((outline.len() as u32).to_le_bytes());
    head.extend((columns.len() as u32).to_le_bytes());
    head.extend(outline);
    head.extend(spans().flat_map(|span| [span.events.start, span.events.end]).flat_map(u32::to_le_bytes));
    head.extend(file[shape.head_bytes()..].chunks(shape.page_bytes().max(1)).flat_map(hash));
    head.extend(hash(columns));
    head.extend(hash(&head));
    file[..head.len()].copy_from_slice(&head);
    file.extend_from_slice(columns);
    file
}

/// The head of a filter file, checked.
#[derive(Debug)]
pub struct Head {
    shape: Shape,
    first_seq: Seq,
    outline: Vec<u8>,
    spans: Vec<Range<u32>>,
    page_hashes: Vec<Hash>,
    columns_hash: Hash,
}

impl Head {
    /// The size of the head that starts with these [`HEAD_PREFIX_BYTES`] bytes; `None` if none of a known version does.
    #[must_use]
    pub fn bytes_of(prefix: &[u8]) -> Option<usize> {
        Shape::read(prefix).map(Shape::head_bytes)
    }

    /// As [`Head::bytes_of`], for the whole file.
    #[must_use]
    pub fn file_bytes_of(prefix: &[u8]) -> Option<usize> {
        Shape::read(prefix).map(Shape::file_bytes)
    }

    /// Reads the head that `bytes` start with; `None` if it is damaged, or of another version or segment.
    #[must_use]
    pub fn decode(bytes: &[u8], digest: &[u8; 32]) -> Option<Self> {
        let shape = Shape::read(bytes)?;
        let (head, head_hash) = bytes.get(..shape.head_bytes())?.split_last_chunk()?;
        let prefix = &head[..FIXED_BYTES];
        let (outline, rest) = head[shape.outline_start()..].split_at(shape.outline_bytes);
        if hash(head) != *head_hash || !prefix.ends_with(digest) {
            return None;
        }
        let first_seq = u64::from_le_bytes(*prefix[24..].first_chunk()?);
        first_seq.checked_add(u32::MAX.into())?;
        let (spans, hashes) = rest.split_at(shape.spans * SPAN_BYTES);
        let span = |bytes| Some(u32_at(bytes, 0)?..u32_at(bytes, 4)?);
        let spans: Vec<_> = spans.chunks(SPAN_BYTES).map(span).collect::<Option<_>>()?;
        let ascend = |spans: &[Range<u32>]| spans.iter().flat_map(|span| [span.start, span.end]).is_sorted();
        let (keyless, keyed) = spans.split_at(shape.keyless);
        let (page_hashes, columns_hash) = hashes.as_chunks().0.split_at(shape.pages());
        (ascend(keyless) && ascend(keyed)).then_some(Self {
            shape,
            first_seq: Seq(first_seq),
            outline: outline.to_vec(),
            spans,
            page_hashes: page_hashes.to_vec(),
            columns_hash: columns_hash.first().copied().unwrap_or_else(|| hash(&[])),
        })
    }

    /// As [`Head::decode`], of whichever segment.
    #[cfg(test)]
    pub(super) fn decode_any(bytes: &[u8]) -> Option<Self> {
        Self::decode(bytes, bytes.get(..FIXED_BYTES)?.last_chunk()?)
    }

    /// One of [`VERSIONS`].
    #[must_use]
    pub const fn version(&self) -> u32 {
        self.shape.version
    }

    /// The labels and times of the segment. Version 1 has none, and version 2 only the labels.
    #[must_use]
    pub fn outline(&self) -> Option<Outline> {
        let outline = match self.version() {
            VERSION => Outline::decode(&self.outline),
            version @ ..3 => outline_v2::decode(&self.outline).map(|outline| outline.of_version(version)),
            version => Outline::decode(&self.outline).map(|outline| outline.of_version(version)),
        };
        outline.map(Outline::without_stale_times)
    }

    /// Gives a file of this version the number of one with the same layout. Most events give the same file in both.
    pub fn renumber(file: &mut [u8], version: u32) {
        let head = Self::bytes_of(file).and_then(|end| file.get_mut(..end)?.split_last_chunk_mut());
        if let Some((head, head_hash)) = head {
            head[MAGIC.len()..][..size_of::<u32>()].copy_from_slice(&version.to_le_bytes());
            *head_hash = hash(head);
        }
    }

    /// The size of the head.
    #[must_use]
    pub fn head_bytes(&self) -> u64 {
        self.shape.head_bytes() as u64
    }

    /// The size of the whole file.
    #[must_use]
    pub fn file_bytes(&self) -> u64 {
        self.shape.file_bytes() as u64
    }

    /// Whether any stream has columns.
    #[must_use]
    pub const fn has_columns(&self) -> bool {
        self.shape.columns_bytes > 0
    }

    /// Where the columns lie in the file: behind the pages, up to its end.
    #[must_use]
    pub fn columns_range(&self) -> Range<u64> {
        self.file_bytes() - self.shape.columns_bytes as u64..self.file_bytes()
    }

    /// Whether these are the bytes at [`Head::columns_range`].
    #[must_use]
    pub fn are_columns(&self, bytes: &[u8]) -> bool {
        bytes.len() == self.shape.columns_bytes && hash(bytes) == self.columns_hash
    }

    /// The zones that have columns, in order, by this head's outline.
    #[must_use]
    pub fn column_zones(&self, outline: &Outline) -> Vec<ColumnZone> {
        let Range { mut start, end } = self.columns_range();
        let zones = outline.zones.iter().filter(|zone| zone.columns_bytes > 0).map(|zone| {
            let bytes = start..start + u64::from(zone.columns_bytes);
            start = bytes.end;
            let positions = Seq(zone.positions.start)..Seq(zone.positions.end);
            ColumnZone { positions, bytes, version: self.version(), hash: zone.columns_hash }
        });
        zones.take_while(|zone| zone.bytes.end <= end).collect()
    }

    /// How many spans there are: none in a segment without events.
    #[must_use]
    pub const fn spans(&self) -> usize {
        self.shape.spans
    }

    /// Where a page lies in the file.
    #[must_use]
    pub fn page_range(&self, page: usize) -> Range<u64> {
        let bytes = self.shape.page_bytes() as u64;
        let start = self.head_bytes() + page as u64 * bytes;
        start..start + bytes
    }

    /// Whether these are the bytes of a page.
    #[must_use]
    pub fn is_page(&self, page: usize, bytes: &[u8]) -> bool {
        bytes.len() == self.shape.page_bytes() && self.page_hashes.get(page) == Some(&hash(bytes))
    }

    /// Whether a file that starts with this head has all of its pages and columns, undamaged.
    #[must_use]
    pub fn is_whole(&self, file: &[u8]) -> bool {
        let is_page = |page| {
            let Range { start, end } = self.page_range(page);
            self.is_page(page, &file[start as usize..end as usize])
        };
        file.len() as u64 == self.file_bytes()
            && (0..self.shape.pages()).all(is_page)
            && self.are_columns(&file[self.columns_range().start as usize..])
    }

    /// The page that has a row of a full-sized filter, and the row's offset in that page.
    pub(super) fn find_row(&self, row: usize) -> (usize, usize) {
        let (row, page_rows) = (row % self.shape.rows, self.shape.page_rows());
        (row / page_rows, row % page_rows * self.shape.row_bytes())
    }

    /// The events of these spans, which ascend.
    pub(super) fn events_of(&self, spans: &[usize]) -> Candidates {
        let (mut keyless, mut keyed) = (Vec::new(), Vec::new());
        for &at in spans {
            let ranges: &mut Vec<Range<u32>> =
                if at < self.shape.keyless { &mut keyless } else { &mut keyed };
            match (ranges.last_mut(), &self.spans[at]) {
                (Some(last), span) if last.end == span.start => last.end = span.end,
                (_, span) => ranges.push(span.clone()),
            }
        }
        let seq = |number: u32| self.first_seq.plus(number.into());
        Candidates { keyless, keyed: keyed.iter().map(|range| seq(range.start)..seq(range.end)).collect() }
    }
}
