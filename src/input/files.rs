//! Unwraps the files that `scribe import` and `scribe-loadgen` read. Compression and archives are recognised by content, not by
//! name.

mod choice;
mod pattern;
mod readers;
#[cfg(test)]
mod tests;

use std::{
    fs::File,
    io::{self, BufRead, BufReader, Cursor, Read},
    path::Path,
};

use self::readers::{Content, Explained, Gzip, Lz4};
pub use self::{
    choice::{Choice, age_order},
    pattern::Pattern,
};
use crate::events::{
    container::{BATCH_ADVICE, DEPTH_MAX, Kind, SPOOL_ADVICE, recognise, recognise_strictly, tar::Headers},
    split::Layout,
};

const BUFFER_BYTES: usize = 256 << 10;
/// Of the NULs at the start of a file, so many are kept and the others counted: they can be gigabytes.
const NULS_HELD_MAX: usize = 1024;

type Source<'a> = Box<dyn BufRead + Send + 'a>;
type Recognise = fn(&[u8], bool) -> Option<Kind>;

/// Takes a text, and its name if it is in a tar archive.
pub type Visit<'a> = dyn FnMut(Option<&str>, &mut dyn BufRead) -> io::Result<()> + 'a;

/// Opens a plain, gzip, zstd or lz4 file and returns its decompressed bytes.
///
/// # Errors
/// The file cannot be read, or is an archive or in a known binary format.
pub fn open(path: &Path) -> io::Result<Box<dyn BufRead + Send>> {
    decompress(File::open(path)?)
}

/// As [`open`], for any reader.
pub fn decompress(source: impl Read + Send + 'static) -> io::Result<Box<dyn BufRead + Send>> {
    match peel(buffered(source), recognise, &mut 0)? {
        (Kind::Text, text) => Ok(text),
        (kind, _) => Err(not_text(kind)),
    }
}

/// Calls `visit` once for a plain or compressed file, and once for each visible file of a tar archive, which is unwrapped
/// in turn. `visit` need not read to the end.
///
/// # Errors
/// Those of `visit`, unchanged; the source cannot be read, is damaged or cut short, or has binary data.
pub fn for_each_member(source: impl Read + Send + 'static, visit: &mut Visit<'_>) -> io::Result<()> {
    for_each_chosen(source, &mut Choice { excluded: &[], warn: &mut |_, _| {} }, visit)
}

/// As [`for_each_member`], with a say in which files of an archive are read.
pub fn for_each_chosen(
    source: impl Read + Send + 'static,
    choice: &mut Choice<'_>,
    visit: &mut Visit<'_>,
) -> io::Result<()> {
    visit_file(buffered(source), None, 0, choice, visit)
}

/// Whether the source is neither compressed nor an archive.
///
/// # Errors
/// The source cannot be read.
pub fn is_plain(source: impl Read + Send) -> io::Result<bool> {
    Ok(matches!(sniff(Box::new(BufReader::new(source)), recognise)?.0, Kind::Text))
}

/// What the name of a file of events says of its layout.
#[must_use]
pub fn layout(name: &Path) -> Layout {
    if matches!(&*extension(name, true), "ndjson" | "jsonl") { Layout::JsonLines } else { Layout::Detect }
}

/// The extension in lower case, without those of compression. Rotation appends a number or a date to the name of a log:
/// `app.csv.1`, `app.csv-20240131`.
pub fn extension(name: &Path, is_log: bool) -> String {
    let name = name.to_string_lossy().to_lowercase();
    let mut name = name.as_str();
    while let Some(inner) = [".gz", ".zst", ".zstd", ".lz4"].iter().find_map(|end| name.strip_suffix(end)) {
        name = inner;
    }
    if is_log {
        name = name.trim_end_matches(|last: char| last.is_ascii_digit() || ".-_".contains(last));
    }
    name.rsplit_once('.').map_or("", |(_, extension)| extension).to_owned()
}

fn visit_file(
    source: Source<'_>,
    name: Option<&str>,
    mut depth: usize,
    choice: &mut Choice<'_>,
    visit: &mut Visit<'_>,
) -> io::Result<()> {
    match peel(source, recognise_strictly, &mut depth).map_err(|error| in_member(name, error))? {
        (Kind::Text, mut text) => visit(name, &mut text),
        (Kind::Tar, archive) => visit_archive(archive, name, depth, choice, visit),
        (Kind::MacMetadata, _) if name.is_some() => Ok(()),
        (kind, _) => Err(in_member(name, not_text(kind))),
    }
}

fn visit_archive(
    mut archive: Source<'_>,
    name: Option<&str>,
    depth: usize,
    choice: &mut Choice<'_>,
    visit: &mut Visit<'_>,
) -> io::Result<()> {
    let (mut headers, mut seen) = (Headers::default(), choice::Seen::default());
    let damaged = |error| in_member(name, readers::invalid(error));
    loop {
        let mut rest = archive.fill_buf()?;
        let available = rest.len();
        if available == 0 {
            choice.note_links(&headers.links);
            return headers.finish().map_err(damaged);
        }
        let member = headers.next_member(&mut rest).map_err(damaged)?;
        let used = available - rest.len();
        archive.consume(used);
        if let Some(member) = member {
            let path = name.map_or_else(|| member.name.clone(), |outer| format!("{outer}/{}", member.name));
            let mut content = Content::new(&mut archive, member.bytes);
            if choice.takes(&path, &mut seen) {
                visit_file(Box::new(&mut content), Some(&path), depth, choice, visit)?;
            }
            io::copy(&mut content, &mut io::sink())?;
        }
    }
}

/// Undoes all compression, and says what is inside. `depth` counts compressions and archives.
fn peel<'a>(
    mut source: Source<'a>,
    recognise: Recognise,
    depth: &mut usize,
) -> io::Result<(Kind, Source<'a>)> {
    loop {
        let (kind, whole) = sniff(source, recognise)?;
        *depth += usize::from(matches!(kind, Kind::Gzip | Kind::Zstd | Kind::Lz4 | Kind::Tar));
        if *depth > DEPTH_MAX {
            let why =
                format!("the file is compressed or archived more than {DEPTH_MAX} times: unpack it first");
            return Err(io::Error::new(io::ErrorKind::InvalidData, why));
        }
        source = match kind {
            Kind::Gzip => buffered(Explained(kind, Gzip::new(whole))),
            Kind::Zstd => buffered(Explained(kind, zstd::Decoder::with_buffer(whole)?)),
            Kind::Lz4 => buffered(Explained(kind, Lz4::new(whole)?)),
            _ => return Ok((kind, whole)),
        };
    }
}

/// Reads no more than it takes to tell the kind, because a pipe may pause. Returns the source from its start.
fn sniff(mut source: Source<'_>, recognise: Recognise) -> io::Result<(Kind, Source<'_>)> {
    let (mut start, mut nuls) = (Vec::new(), 0);
    loop {
        let more = source.fill_buf()?;
        if start.is_empty()
            && let Some(kind) = recognise(more, more.is_empty())
        {
            return Ok((kind, source));
        }
        let count = more.len();
        start.extend_from_slice(more);
        source.consume(count);
        if let Some(kind) = recognise(&start, count == 0) {
            return Ok((
                kind,
                Box::new(BufReader::new(io::repeat(0).take(nuls)).chain(Cursor::new(start)).chain(source)),
            ));
        }
        let excess = start.iter().take_while(|byte| **byte == 0).count().saturating_sub(NULS_HELD_MAX);
        start.drain(..excess);
        nuls += excess as u64;
    }
}

fn buffered<'a>(source: impl Read + Send + 'a) -> Source<'a> {
    Box::new(BufReader::with_capacity(BUFFER_BYTES, source))
}

fn not_text(kind: Kind) -> io::Error {
    let advice = match kind {
        Kind::Tar => "unpack it, or import its events with --stream",
        Kind::Otlp => "post it to /api/v1/events/STREAM/v1/logs",
        Kind::Batch => BATCH_ADVICE,
        Kind::Spool => SPOOL_ADVICE,
        _ => "convert it to text (plain, gzip, zstd or lz4)",
    };
    io::Error::new(io::ErrorKind::InvalidData, format!("the file looks like {}: {advice}", kind.name()))
}

fn in_member(name: Option<&str>, error: io::Error) -> io::Error {
    match name {
        Some(name) => io::Error::new(error.kind(), format!("{name:?} in the archive: {error}")),
        None => error,
    }
}
