//! Recognises by its first bytes what a body or a file is: text, compressed data, a tar archive or a binary format. The events
//! route, `scribe import` and the load generator all ask here, and do the unwrapping themselves.

mod binary;
pub mod tar;
#[cfg(test)]
pub(crate) mod testing;

use types::VALUE_BYTES_MAX;

/// The most compressions and archives around one text. A compressed file can contain itself.
pub const DEPTH_MAX: usize = 6;

/// What to do with a [`Kind::Batch`].
pub const BATCH_ADVICE: &str = "send it with `curl --data-binary @FILE -H 'Content-Type: application/vnd.scribe.batch' URL/api/v1/events/STREAM`";
/// What to do with a [`Kind::Spool`].
pub const SPOOL_ADVICE: &str =
    "only a producer on its spool can send it, and has already taken the intact events of a .damaged file";

/// What some bytes are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Text,
    Gzip,
    Zstd,
    Lz4,
    Tar,
    /// An OTLP request in protobuf.
    Otlp,
    /// `._NAME` or `.DS_Store`, which macOS puts into archives.
    MacMetadata,
    /// Events in the frames of `application/vnd.scribe.batch`, as a producer keeps a batch that the ledger has refused.
    Batch,
    /// Events in the frames of a producer's spool.
    Spool,
    /// Another format, with its name.
    Binary(&'static str),
}

impl Kind {
    /// What follows "looks like" in a message.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Text => "text",
            Self::Gzip => "gzip",
            Self::Zstd => "zstd",
            Self::Lz4 => "lz4",
            Self::Tar => "a tar archive",
            Self::Otlp => "OTLP protobuf",
            Self::MacMetadata => "macOS metadata",
            Self::Batch => "a batch of events in binary frames",
            Self::Spool => "a file of a producer's spool",
            Self::Binary(name) => name,
        }
    }
}

/// `?` is any byte, and `~` a control character. A magic number of letters goes on until no line of text matches it.
const MAGIC_NUMBERS: &[(Kind, &[&[u8]])] = &[
    (Kind::Gzip, &[b"\x1f\x8b\x08"]),
    // pzstd begins with a skippable frame.
    (Kind::Zstd, &[b"\x28\xb5\x2f\xfd", b"\x50\x2a\x4d\x18"]),
    (Kind::Lz4, &[b"\x04\x22\x4d\x18"]),
    (Kind::MacMetadata, &[b"\0\x05\x16\x07", b"\0\0\0\x01Bud1"]),
    // A put without a key, and the length of its value.
    (Kind::Batch, &[b"\x01\0\0\0???~"]),
    (Kind::Binary("a Windows event log (evtx)"), &[b"ElfFile\0", b"0\0\0\0LfLe"]),
    (Kind::Binary("a systemd journal"), &[b"LPKSHHRH?\0\0\0"]),
    (Kind::Binary("a ZIP archive or a spreadsheet"), &[b"PK\x03\x04", b"PK\x05\x06"]),
    (Kind::Binary("an Office document"), &[b"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1"]),
    (Kind::Binary("Parquet"), &[b"PAR1\x15"]),
    (Kind::Binary("Avro"), &[b"Obj\x01~", b"Obj\x01??avro."]),
    (Kind::Binary("Arrow"), &[b"ARROW1\0\0"]),
    (Kind::Binary("xz"), &[b"\xfd7zXZ\0"]),
    (Kind::Binary("bzip2"), &[b"BZh?1AY&SY", b"BZh?\x17\x72\x45\x38\x50\x90"]),
    (Kind::Binary("Snappy"), &[b"\xff\x06\0\0sNaPpY"]),
    (Kind::Binary("the output of compress (.Z)"), &[b"\x1f\x9d\x90"]),
    (Kind::Binary("a 7z archive"), &[b"7z\xbc\xaf\x27\x1c"]),
    (Kind::Binary("a RAR archive"), &[b"Rar!\x1a\x07"]),
    (Kind::Binary("an SQLite database"), &[b"SQLite format 3\0"]),
    (Kind::Binary("a MySQL binary log"), &[b"\xfebin????\x0f"]),
    (Kind::Binary("a PDF document"), &[b"%PDF-?.??%", b"%PDF-?.??\n%", b"%PDF-?.?\n? 0 obj"]),
    (Kind::Binary("a PNG image"), &[b"\x89PNG\r\n\x1a\n"]),
    (Kind::Binary("a JPEG image"), &[b"\xff\xd8\xff?~", b"\xff\xd8\xff???Exif"]),
    (Kind::Binary("a GIF image"), &[b"GIF8?a??????\0"]),
    (Kind::Binary("a TIFF image"), &[b"II*\0", b"MM\0*"]),
    (Kind::Binary("a WebP image"), &[b"RIFF???~WEBP"]),
    (Kind::Binary("an ELF program or core dump"), &[b"\x7fELF~"]),
    (Kind::Binary("a Windows program"), &[b"MZ\x90\0"]),
    (
        Kind::Binary("a packet capture (pcap)"),
        &[
            b"\xd4\xc3\xb2\xa1\x02\0",
            b"\xa1\xb2\xc3\xd4\0\x02",
            b"\x4d\x3c\xb2\xa1\x02\0",
            b"\xa1\xb2\x3c\x4d\0\x02",
            b"\n\r\r\n????\x4d\x3c\x2b\x1a",
        ],
    ),
];

/// Recognises magic numbers; all else is text. None if `start` is too short to tell and more can come. A first line of
/// text is enough, because a pipe may pause after it.
pub fn recognise(start: &[u8], is_whole: bool) -> Option<Kind> {
    // A length can look like the start of any other kind.
    if is_spool(start) {
        return Some(Kind::Spool);
    }
    if start.starts_with(b"{\"") {
        return Some(Kind::Text);
    }
    let magic_numbers = MAGIC_NUMBERS
        .iter()
        .flat_map(|(kind, patterns)| patterns.iter().map(|pattern| (*kind, matches(pattern, start))));
    let mut is_open = false;
    for (kind, answer) in magic_numbers.chain([(Kind::Tar, tar::begins(start)), (Kind::Otlp, is_otlp(start))])
    {
        match answer {
            Some(true) => return Some(kind),
            Some(false) => {}
            None => is_open = true,
        }
    }
    (is_whole || !is_open).then_some(Kind::Text)
}

/// As [`recognise`], and tells binary data without a known magic number from text.
pub fn recognise_strictly(start: &[u8], is_whole: bool) -> Option<Kind> {
    match recognise(start, is_whole)? {
        Kind::Text if binary::is_binary(start, is_whole)? => Some(Kind::Binary("binary data")),
        kind => Some(kind),
    }
}

fn matches(pattern: &[u8], start: &[u8]) -> Option<bool> {
    let agrees = pattern.iter().zip(start).all(|(expected, byte)| match expected {
        b'?' => true,
        b'~' => binary::is_control(*byte),
        _ => expected == byte,
    });
    (!agrees || start.len() >= pattern.len()).then_some(agrees)
}

/// A spool's frame begins with a length and its inverse. These eight bytes are not awaited, because a line can be shorter.
fn is_spool(start: &[u8]) -> bool {
    let word = |at: usize| start.get(at..)?.first_chunk().copied().map(u32::from_le_bytes);
    word(0).is_some_and(|length| length as usize <= VALUE_BYTES_MAX && word(4) == Some(!length))
}

/// OTLP has no magic number, but begins with messages inside each other: the request's first entry, its resource, an
/// attribute, and its key. One of them is followed by a field 2, whose tag is a control character.
fn is_otlp(start: &[u8]) -> Option<bool> {
    const FIELD_1: u8 = 0x0a;
    const FIELD_2: u8 = 0x12;
    const KEY_BYTES_MAX: usize = 127;
    let (mut at, mut room) = (0, usize::MAX);
    for depth in 0..4 {
        match *start.get(at)? {
            FIELD_1 => at += 1,
            FIELD_2 if (depth == 1 && room > 0) || (depth == 2 && room == 0) => {
                // The resource is missing or empty. The next tag follows a length of up to four bytes.
                return Some(start.get(at + 2..at + 6)?.iter().any(|tag| matches!(*tag, FIELD_1 | FIELD_2)));
            }
            _ => return Some(false),
        }
        let mut length = 0;
        for shift in [0, 7, 14, 21] {
            let byte = *start.get(at)?;
            at += 1;
            length |= usize::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                break;
            }
        }
        if length >= room {
            return Some(false);
        }
        room = length;
    }
    Some(room <= KEY_BYTES_MAX && *start.get(at + room)? == FIELD_2)
}

/// What a media type in lower case declares: [`Kind::Binary`] for what cannot be read as events. Senders declare
/// `application/octet-stream` and forms for text, too.
pub fn declared(media_type: &str) -> Kind {
    let (group, subtype) = media_type.split_once('/').unwrap_or_default();
    if group == "text" || subtype.ends_with("json") || subtype.ends_with("xml") {
        return Kind::Text;
    }
    if matches!(group, "image" | "audio" | "video" | "font") {
        return Kind::Binary("media");
    }
    let of_word = |word| match word {
        "gzip" | "tgz" => Some(Kind::Gzip),
        "zstd" => Some(Kind::Zstd),
        "lz4" => Some(Kind::Lz4),
        "tar" | "gtar" => Some(Kind::Tar),
        "protobuf" | "proto" | "grpc" => Some(Kind::Otlp),
        "msgpack" | "cbor" | "bson" | "smile" | "avro" | "thrift" | "parquet" | "arrow" | "zip" | "7z"
        | "rar" | "xz" | "bzip2" | "snappy" | "pdf" | "openxmlformats" | "sqlite3" | "pcap" | "pcapng"
        | "evtx" => Some(Kind::Binary("binary data")),
        _ => None,
    };
    subtype.split(['.', '-', '+']).find_map(of_word).unwrap_or(Kind::Text)
}

#[cfg(test)]
mod tests;
