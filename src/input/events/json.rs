//! Finds where a JSON value ends, without building it.
//!
//! Unlike a parser, the scanner goes on after a bad string (no UTF-8, a control character, half a surrogate pair): senders
//! pass such strings on, and the events beside one must still be told apart.

#[cfg(target_arch = "x86_64")]
mod avx2;

use base::wire::json::plain_bytes;
use smallvec::SmallVec;

/// A value that is nested deeper counts as broken. Go's decoder, and so Kubernetes, stops at 10,000.
pub const DEPTH_MAX: usize = 16_384;

/// Text is escaped in steps of this size, so that an event is refused soon after it gets too large.
pub(super) const ESCAPE_STEP_BYTES: usize = 16 << 10;

/// Why a text does not begin with a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stop {
    /// The text ends first.
    Cut,
    Broken,
}

/// Whether these bytes are one valid JSON value (RFC 8259) whose strings are Unicode.
#[must_use]
pub fn is_json(text: &[u8]) -> bool {
    let mut scanner = Scanner::new(text, true);
    matches!(scanner.value(), Ok((_, true))) && scanner.peek().is_err()
}

/// The names, with their quotes, and the values of an object that was scanned before.
pub(super) fn members(object: &[u8]) -> impl Iterator<Item = (&[u8], &[u8])> {
    let mut parts = parts(object).map(|(part, _)| part);
    std::iter::from_fn(move || parts.next().zip(parts.next()))
}

/// Whether an event is an object with the id of a CloudEvent or of a Kubernetes audit event.
#[must_use]
pub fn has_event_id(event: &[u8]) -> bool {
    event.trim_ascii_start().starts_with(b"{")
        && members(event).any(|member| matches!(member, (b"\"id\"" | b"\"auditID\"", [b'"', _, _, ..])))
}

/// The elements of an array that was scanned before, each with whether it is valid.
pub(super) fn parts(container: &[u8]) -> impl Iterator<Item = (&[u8], bool)> {
    let mut scanner = Scanner::new(container, true);
    std::iter::from_fn(move || scanner.token().and_then(|_| scanner.value()).ok())
}

/// A position in a text.
#[derive(Clone)]
pub(super) struct Scanner<'a> {
    text: &'a [u8],
    pub at: usize,
    pub depth_max: usize,
    /// No more text follows, so a number may end with the text.
    is_whole: bool,
    has_bad_string: bool,
}

impl<'a> Scanner<'a> {
    pub fn new(text: &'a [u8], is_whole: bool) -> Self {
        Self { text, at: 0, depth_max: DEPTH_MAX, is_whole, has_bad_string: false }
    }

    /// The text from here on.
    pub fn rest(&self) -> &'a [u8] {
        &self.text[self.at..]
    }

    /// Skips white space and looks at the next byte.
    #[inline]
    pub fn peek(&mut self) -> Result<u8, Stop> {
        loop {
            match self.byte()? {
                b' ' | b'\n' | b'\r' | b'\t' => self.at += 1,
                byte => return Ok(byte),
            }
        }
    }

    /// Skips white space and takes the next byte.
    #[inline]
    pub fn token(&mut self) -> Result<u8, Stop> {
        self.peek().inspect(|_| self.at += 1)
    }

    /// Takes the next value: its bytes, and whether its strings are valid.
    pub fn value(&mut self) -> Result<(&'a [u8], bool), Stop> {
        self.peek()?;
        #[cfg(target_arch = "x86_64")]
        if let Some(len) = avx2::valid_container(&self.text[self.at..]) {
            self.at += len;
            return Ok((&self.text[self.at - len..self.at], true));
        }
        self.value_by_bytes()
    }

    fn value_by_bytes(&mut self) -> Result<(&'a [u8], bool), Stop> {
        self.has_bad_string = false;
        let start = self.at;
        let mut closers = SmallVec::<[u8; 32]>::new();
        loop {
            if closers.last() == Some(&b'}') {
                self.expect(b'"')?;
                self.string()?;
                self.expect(b':')?;
            }
            match self.token()? {
                b'"' => self.string()?,
                opener @ (b'{' | b'[') if closers.len() < self.depth_max => {
                    let closer = if opener == b'{' { b'}' } else { b']' };
                    if self.peek()? != closer {
                        closers.push(closer);
                        continue;
                    }
                    self.at += 1;
                }
                first => self.scalar(first)?,
            }
            loop {
                let Some(&closer) = closers.last() else {
                    let value = &self.text[start..self.at];
                    return Ok((
                        value,
                        !self.has_bad_string && (value.is_ascii() || str::from_utf8(value).is_ok()),
                    ));
                };
                match self.token()? {
                    b',' => break,
                    token if token == closer => closers.pop(),
                    _ => return Err(Stop::Broken),
                };
            }
        }
    }

    #[inline]
    fn byte(&self) -> Result<u8, Stop> {
        self.text.get(self.at).copied().ok_or(Stop::Cut)
    }

    #[inline]
    fn expect(&mut self, token: u8) -> Result<(), Stop> {
        if self.token()? == token { Ok(()) } else { Err(Stop::Broken) }
    }

    /// Takes a number, `true`, `false` or `null` whose first byte is taken.
    #[inline]
    fn scalar(&mut self, first: u8) -> Result<(), Stop> {
        match first {
            b'-' | b'0'..=b'9' => self.number(first),
            b't' => self.word(b"rue"),
            b'f' => self.word(b"alse"),
            b'n' => self.word(b"ull"),
            _ => Err(Stop::Broken),
        }
    }

    fn word(&mut self, rest: &[u8]) -> Result<(), Stop> {
        for expected in rest {
            if self.byte()? != *expected {
                return Err(Stop::Broken);
            }
            self.at += 1;
        }
        Ok(())
    }

    /// Takes a string whose opening quote is taken.
    #[inline(always)]
    fn string(&mut self) -> Result<(), Stop> {
        loop {
            self.at += plain_bytes(&self.text[self.at..]);
            let byte = self.byte()?;
            self.at += 1;
            match byte {
                b'"' => return Ok(()),
                b'\\' => self.escape()?,
                // A truncated line must not swallow the lines after it.
                b'\n' => return Err(Stop::Broken),
                _ => self.has_bad_string = true,
            }
        }
    }

    #[inline]
    fn escape(&mut self) -> Result<(), Stop> {
        if matches!(self.byte()?, b'"' | b'\\' | b'/' | b'b' | b'f' | b'n' | b'r' | b't') {
            self.at += 1;
            return Ok(());
        }
        match self.code_unit(self.at - 1) {
            Some(0xd800..0xdc00) if matches!(self.code_unit(self.at + 5), Some(0xdc00..0xe000)) => {
                self.at += 11
            }
            Some(0xd800..0xe000) | None => self.has_bad_string = true,
            Some(_) => self.at += 5,
        }
        Ok(())
    }

    /// The `\uXXXX` at an offset.
    fn code_unit(&self, at: usize) -> Option<u32> {
        let digits = self.text.get(at..at + 6)?.strip_prefix(b"\\u")?;
        digits.iter().try_fold(0, |unit, digit| Some(unit << 4 | char::from(*digit).to_digit(16)?))
    }

    #[inline]
    fn number(&mut self, first: u8) -> Result<(), Stop> {
        self.at -= usize::from(first != b'-');
        if self.byte()? == b'0' {
            self.at += 1
        } else {
            self.digits()?
        }
        if self.byte() == Ok(b'.') {
            self.at += 1;
            self.digits()?;
        }
        if matches!(self.byte(), Ok(b'e' | b'E')) {
            self.at += 1;
            self.at += usize::from(matches!(self.byte()?, b'+' | b'-'));
            self.digits()?;
        }
        if self.is_whole { Ok(()) } else { self.byte().map(drop) }
    }

    #[inline]
    fn digits(&mut self) -> Result<(), Stop> {
        if !self.byte()?.is_ascii_digit() {
            return Err(Stop::Broken);
        }
        while self.byte().is_ok_and(|byte| byte.is_ascii_digit()) {
            self.at += 1;
        }
        Ok(())
    }
}
