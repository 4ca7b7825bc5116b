//! Readers of compressed data and of a file in an archive. None of them takes data that is cut short for its end.

use std::io::{self, BufRead, Cursor, ErrorKind, Read};

use bytes::Bytes;
use flate2::bufread::GzDecoder;
use types::error::Error;

use crate::{
    decode::coding::{Coding, Decoder},
    events::container::{Kind, tar},
};

/// An error that names its cause already.
#[derive(Debug)]
struct Cause(String);

impl std::fmt::Display for Cause {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Cause {}

pub fn invalid(error: Error) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, Cause(error.message().to_owned()))
}

/// Says in a decoder's errors what is damaged. The errors of its source pass unchanged.
pub struct Explained<R>(pub Kind, pub R);

impl<R: Read> Read for Explained<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        self.1.read(out).map_err(|error| {
            if error.raw_os_error().is_some() || error.get_ref().is_some_and(|inner| inner.is::<Cause>()) {
                return error;
            }
            let why = match error.kind() {
                ErrorKind::UnexpectedEof => format!("the {} data is truncated", self.0.name()),
                _ => format!("the {} data cannot be decoded: {error}", self.0.name()),
            };
            io::Error::new(error.kind(), Cause(why))
        })
    }
}

/// Gzip members one behind the other, and the NULs with which BSD tar pads what it writes to a pipe.
pub struct Gzip<R>(Option<GzDecoder<R>>);

impl<R: BufRead> Gzip<R> {
    pub fn new(source: R) -> Self {
        Self(Some(GzDecoder::new(source)))
    }
}

impl<R: BufRead> Read for Gzip<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while let Some(member) = &mut self.0 {
            let count = member.read(out)?;
            if count > 0 || out.is_empty() {
                return Ok(count);
            }
            match member.get_mut().fill_buf()? {
                [] => self.0 = None,
                rest @ [0, ..] => {
                    let nuls = rest.iter().take_while(|byte| **byte == 0).count();
                    member.get_mut().consume(nuls);
                }
                _ => self.0 = self.0.take().map(|member| GzDecoder::new(member.into_inner())),
            }
        }
        Ok(0)
    }
}

/// Lz4 frames, through the decoder of request bodies, which notices a missing end.
pub struct Lz4<R> {
    source: R,
    decoder: Decoder,
    piece: Cursor<Vec<u8>>,
}

impl<R> Lz4<R> {
    pub fn new(source: R) -> io::Result<Self> {
        Ok(Self { source, decoder: Decoder::new(Coding::Lz4).map_err(invalid)?, piece: Cursor::default() })
    }
}

impl<R: BufRead> Read for Lz4<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while self.piece.fill_buf()?.is_empty() {
            if let Some(piece) =
                self.decoder.next_piece().map_err(|error| io::Error::other(error.message()))?
            {
                self.piece = Cursor::new(piece.to_vec());
                continue;
            }
            let chunk = Bytes::copy_from_slice(self.source.fill_buf()?);
            if chunk.is_empty() {
                return self.decoder.finish().map(|()| 0).map_err(|_| ErrorKind::UnexpectedEof.into());
            }
            self.source.consume(chunk.len());
            self.decoder.feed(chunk);
        }
        self.piece.read(out)
    }
}

/// The content of a file in a tar archive.
pub struct Content<R>(io::Take<R>);

impl<R: BufRead> Content<R> {
    pub fn new(archive: R, bytes: u64) -> Self {
        Self(archive.take(bytes))
    }
}

impl<R: BufRead> BufRead for Content<R> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        let has_more = self.0.limit() > 0;
        match self.0.fill_buf()? {
            [] if has_more => Err(invalid(tar::cut_short())),
            bytes => Ok(bytes),
        }
    }

    fn consume(&mut self, count: usize) {
        self.0.consume(count);
    }
}

impl<R: BufRead> Read for Content<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let count = self.fill_buf()?.read(out)?;
        self.consume(count);
        Ok(count)
    }
}
