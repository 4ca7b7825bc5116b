//! gzip (RFC 1952) as a machine that is fed: members one behind the other, and padding.
//!
//! flate2 reads each member and checks its trailer. Its readers of whole files wait for a blocking `Read`, and a thread
//! for each slow client is what a server must not give away.

use flate2::{Decompress, FlushDecompress, Status};
use types::error::Result;

use super::malformed;

/// A gzip stream, fed in pieces.
#[derive(Debug, Default)]
pub struct Gzip {
    /// None between members.
    member: Option<Decompress>,
    members: u64,
}

impl Gzip {
    /// Takes from `input`, writes to `out`, returns how many bytes were written; `None` when nothing can be
    /// without more input. Comes back at the end of every member, so that many empty ones are many steps.
    pub fn step(&mut self, input: &mut &[u8], out: &mut [u8]) -> Result<Option<usize>> {
        if self.at_end() {
            // BSD tar pads what it writes to a pipe.
            *input = &input[input.iter().take_while(|byte| **byte == 0).count()..];
        }
        let member = match (&mut self.member, input.first()) {
            (Some(member), _) => member,
            (_, None) => return Ok(None),
            (none, Some(0x1f)) => none.insert(Decompress::new_gzip(15)),
            _ if self.members == 0 => return Err(malformed("the body is not gzip")),
            _ => return Err(malformed("unexpected bytes after the end of the gzip data")),
        };
        let (read_before, written_before) = (member.total_in(), member.total_out());
        let status = member.decompress(input, out, FlushDecompress::None).map_err(|error| {
            malformed(format!("the gzip data is corrupt: {}", error.message().unwrap_or("invalid stream")))
        })?;
        let (read, written) = (member.total_in() - read_before, member.total_out() - written_before);
        *input = &input[read as usize..];
        if status == Status::StreamEnd {
            self.member = None;
            self.members += 1;
        }
        Ok((written > 0 || self.member.is_none()).then_some(written as usize))
    }

    /// How many members have ended.
    pub fn members(&self) -> u64 {
        self.members
    }

    /// Whether the stream may end here.
    pub fn at_end(&self) -> bool {
        self.member.is_none() && self.members > 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A member with a name and no content.
    const EMPTY: &[u8] = b"\x1f\x8b\x08\x08\0\0\0\0\0\xffname\0\x03\0\0\0\0\0\0\0\0\0";

    fn members(whole: &[u8], piece_bytes: usize) -> Result<u64> {
        let mut gzip = Gzip::default();
        for mut piece in whole.chunks(piece_bytes) {
            while gzip.step(&mut piece, &mut [0; 16])?.is_some() {}
            assert!(piece.is_empty());
        }
        assert!(gzip.at_end());
        Ok(gzip.members())
    }

    #[test]
    fn members_and_padding_are_read_however_they_are_cut() {
        let whole = [EMPTY, EMPTY, &[0; 5], EMPTY, &[0; 3]].concat();
        for piece_bytes in 1..=whole.len() {
            assert_eq!(members(&whole, piece_bytes).unwrap(), 3, "in pieces of {piece_bytes}");
        }
    }

    #[test]
    fn a_wrong_checksum_or_length_is_refused() {
        for from_end in 1..=8 {
            let mut damaged = EMPTY.to_vec();
            damaged[EMPTY.len() - from_end] = 1;
            assert!(members(&damaged, 1).unwrap_err().message().contains("corrupt"), "{from_end}");
        }
    }
}
