//! Compresses a streamed answer as `Accept-Encoding` allows (RFC 9110, section 12.5.3), at the fastest levels.

use std::io::{self, Write};

use flate2::{Compression, write::GzEncoder};
use hyper::{HeaderMap, header::ACCEPT_ENCODING};

pub enum Compressor {
    Identity,
    Gzip(Box<GzEncoder<Vec<u8>>>),
    Zstd(zstd::Encoder<'static, Vec<u8>>),
}

impl Compressor {
    /// The coding that a request prefers; zstd among equals.
    pub fn accepted_by(request: &HeaderMap) -> io::Result<Self> {
        let [zstd, gzip] = ["zstd", "gzip"].map(|coding| weight(request, coding));
        Ok(if zstd > 0.0 && zstd >= gzip {
            Self::Zstd(zstd::Encoder::new(Vec::new(), 1)?)
        } else if gzip > 0.0 {
            // Level 1 of zlib-rs builds no Huffman tables.
            Self::Gzip(Box::new(GzEncoder::new(Vec::new(), Compression::new(2))))
        } else {
            Self::Identity
        })
    }

    /// About the memory of the compressor for a request.
    pub fn memory_bytes(request: &HeaderMap) -> usize {
        match ["zstd", "gzip"].map(|coding| weight(request, coding) > 0.0) {
            [true, _] => 1_280 << 10,
            [_, true] => 384 << 10,
            _ => 0,
        }
    }

    /// The value of `Content-Encoding`.
    pub const fn name(&self) -> Option<&'static str> {
        match self {
            Self::Identity => None,
            Self::Gzip(_) => Some("gzip"),
            Self::Zstd(_) => Some("zstd"),
        }
    }

    /// The next chunk, flushed: a client sees rare matches when they are found.
    pub fn compress(&mut self, bytes: Vec<u8>) -> io::Result<Vec<u8>> {
        let flushed = |encoder: &mut dyn Write| encoder.write_all(&bytes).and_then(|()| encoder.flush());
        match self {
            Self::Identity => Ok(bytes),
            Self::Gzip(gzip) => flushed(gzip).map(|()| std::mem::take(gzip.get_mut())),
            Self::Zstd(zstd) => flushed(zstd).map(|()| std::mem::take(zstd.get_mut())),
        }
    }

    /// The last chunk.
    pub fn finish(self) -> io::Result<Vec<u8>> {
        match self {
            Self::Identity => Ok(Vec::new()),
            Self::Gzip(gzip) => gzip.finish(),
            Self::Zstd(zstd) => zstd.finish(),
        }
    }
}

/// The `q` of a coding; 0 if the request does not name the coding.
fn weight(request: &HeaderMap, coding: &str) -> f32 {
    let lists = request.get_all(ACCEPT_ENCODING).iter().filter_map(|list| list.to_str().ok());
    let mut items =
        lists.flat_map(|list| list.split(',')).map(|item| item.split_once(';').unwrap_or((item, "q=1")));
    let named = items.find(|(name, _)| name.trim().eq_ignore_ascii_case(coding));
    named.and_then(|(_, weight)| weight.split_once('=')?.1.trim().parse().ok()).unwrap_or(0.0)
}
