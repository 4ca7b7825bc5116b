//! `Content-Encoding: deflate`: zlib's format (RFC 1950), or the bare stream (RFC 1951) that some senders mean by it.

use flate2::{Decompress, FlushDecompress, Status};
use types::error::Result;

use super::malformed;

#[derive(Default)]
pub struct Deflate {
    /// None before the first byte, which tells the two formats apart.
    inflater: Option<Decompress>,
    pub at_end: bool,
}

impl Deflate {
    /// How many bytes were written to `out`; `None` when nothing can be without more input.
    pub fn step(&mut self, input: &mut &[u8], out: &mut [u8]) -> Result<Option<usize>> {
        let inflater = match (&mut self.inflater, input.first()) {
            (_, Some(_)) if self.at_end => {
                return Err(malformed("unexpected bytes after the end of the deflate data"));
            }
            (Some(inflater), _) if !self.at_end => inflater,
            (_, None) => return Ok(None),
            (none, Some(first)) => none.insert(Decompress::new(first & 0x8f == 8)),
        };
        let (read_before, written_before) = (inflater.total_in(), inflater.total_out());
        let status = inflater.decompress(input, out, FlushDecompress::None);
        self.at_end = status.map_err(|error| malformed(format!("the deflate data is corrupt: {error}")))?
            == Status::StreamEnd;
        let (read, written) = (inflater.total_in() - read_before, inflater.total_out() - written_before);
        *input = &input[read as usize..];
        Ok((read + written > 0).then_some(written as usize))
    }
}
