//! Joins the parts into which a container runtime has cut one line of a program's output.
//!
//! ```text
//! TIME stdout P first      {"log":"16 KiB","stream":"stdout",…}
//! TIME stderr F other      {"log":"other\n","stream":"stderr",…}
//! TIME stdout F rest       {"log":"rest\n","stream":"stdout",…}
//! ```
//!
//! The runtime marks each part, so this is no guess. The whole line has the time of its first part and the place of its last, so
//! the events of a file stay the same when it grows.

use input::events::split::Emit;
use memchr::{memchr, memmem};
use types::{VALUE_BYTES_MAX, error::Result};

/// Docker cuts a line after exactly this many bytes. Shippers write whole lines in its form, without their line ends.
const DOCKER_PART_BYTES: usize = 16 << 10;
const DOCKER_HEAD: &[u8] = br#"{"log":""#;

#[derive(Default)]
pub(super) struct Parts {
    /// At most one for each output.
    open: Vec<Line>,
    has_joined: bool,
    /// Whether a line was given out without its last part.
    pub(super) has_unfinished: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
struct Output {
    is_docker: bool,
    is_stderr: bool,
}

struct Part<'a> {
    output: Output,
    head: &'a [u8],
    text: &'a [u8],
    tail: &'a [u8],
    is_last: bool,
}

/// A line whose last part has not come.
struct Line {
    output: Output,
    /// The head of its first part, and its text so far.
    bytes: Vec<u8>,
    head_bytes: usize,
    tail: Vec<u8>,
}

impl Parts {
    /// Takes an event of the splitter.
    #[inline]
    pub(super) fn add(&mut self, event: &[u8], is_json: bool, emit: &mut Emit<'_>) -> Result<()> {
        let part = match is_json {
            true if self.open.is_empty() && event.len() < DOCKER_PART_BYTES => None,
            true => Part::of_docker(event),
            false => Part::of_cri(event),
        };
        match part {
            Some(part) if !(part.is_last && self.open.is_empty()) => self.join(event, &part, emit),
            _ => emit(event, is_json),
        }
    }

    fn join(&mut self, event: &[u8], part: &Part<'_>, emit: &mut Emit<'_>) -> Result<()> {
        let open = self.open.iter().position(|line| line.output == part.output);
        let mut line = match open.map(|at| self.open.remove(at)) {
            Some(line) if line.bytes.len() + line.tail.len() + part.text.len() > VALUE_BYTES_MAX => {
                self.has_unfinished = true;
                line.emit(emit)?;
                return self.join(event, part, emit);
            }
            Some(line) => {
                self.has_joined = true;
                line
            }
            None if part.is_last => return emit(event, part.output.is_docker),
            None => {
                let Part { output, head, tail, .. } = *part;
                Line { output, bytes: head.to_vec(), head_bytes: head.len(), tail: tail.to_vec() }
            }
        };
        line.bytes.extend_from_slice(part.text);
        if !part.is_last {
            self.open.push(line);
            return Ok(());
        }
        if !line.output.is_docker {
            line.bytes[line.head_bytes - 2] = b'F';
        }
        line.emit(emit)
    }

    /// Whether the events may differ from those of the splitter.
    pub(super) fn has_parts(&self) -> bool {
        self.has_joined || self.has_unfinished || self.is_open()
    }

    pub(super) fn is_open(&self) -> bool {
        !self.open.is_empty()
    }

    /// Gives out the lines that the input ends in the middle of.
    pub(super) fn end(&mut self, emit: &mut Emit<'_>) -> Result<()> {
        self.has_unfinished |= self.is_open();
        self.open.drain(..).try_for_each(|line| line.emit(emit))
    }
}

impl Line {
    fn emit(mut self, emit: &mut Emit<'_>) -> Result<()> {
        self.bytes.append(&mut self.tail);
        emit(&self.bytes, self.output.is_docker)
    }
}

impl<'a> Part<'a> {
    /// A line of containerd or CRI-O.
    fn of_cri(line: &'a [u8]) -> Option<Self> {
        let [b'0'..=b'9', _, _, _, b'-', _, _, b'-', _, _, b'T', ..] = line else { return None };
        let after_time = &line[memchr(b' ', line)?..];
        let (name, rest) = after_time.strip_prefix(b" std")?.split_first_chunk::<4>()?;
        let (is_full, text) = match rest {
            [b'F'] => (true, &rest[1..]),
            [tag @ (b'F' | b'P'), b' ', text @ ..] => (*tag == b'F', text),
            _ => return None,
        };
        matches!(name, b"out " | b"err ").then(|| Self {
            output: Output { is_docker: false, is_stderr: name == b"err " },
            head: &line[..line.len() - text.len()],
            text,
            tail: &[],
            // `--multiline` has joined the lines behind this part.
            is_last: is_full || memchr(b'\n', text).is_some(),
        })
    }

    /// An object of Docker's driver `json-file`.
    fn of_docker(object: &'a [u8]) -> Option<Self> {
        const STREAM: &[u8] = br#"","stream":"std"#;
        let rest = object.strip_prefix(DOCKER_HEAD)?;
        let (text, tail) = rest.split_at(memmem::find(rest, STREAM)?);
        let decoded: String =
            serde_json::from_slice(&object[DOCKER_HEAD.len() - 1..][..text.len() + 2]).ok()?;
        // Docker replaces each byte of a cut character by three.
        let least = decoded.len() - 2 * decoded.matches(char::REPLACEMENT_CHARACTER).count();
        Some(Self {
            output: Output { is_docker: true, is_stderr: tail[STREAM.len()..].starts_with(b"err") },
            head: DOCKER_HEAD,
            text,
            tail,
            is_last: decoded.ends_with('\n') || !(least..=decoded.len()).contains(&DOCKER_PART_BYTES),
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    fn read(lines: &[String]) -> Vec<String> {
        let (mut parts, mut events) = (Parts::default(), Vec::new());
        let emit = &mut |event: &[u8], _| {
            events.push(String::from_utf8_lossy(event).into_owned());
            Ok(())
        };
        lines.iter().for_each(|line| parts.add(line.as_bytes(), line.starts_with('{'), emit).unwrap());
        parts.end(emit).unwrap();
        events
    }

    fn record(is_docker: bool, output: &str, second: usize, text: &str, is_last: bool) -> String {
        let time = format!("2026-03-05T15:04:{second:02}.1Z");
        if is_docker {
            let log = serde_json::to_string(&format!("{text}{}", if is_last { "\n" } else { "" })).unwrap();
            return format!(r#"{{"log":{log},"stream":"{output}","time":"{time}"}}"#);
        }
        format!("{time} {output} {} {text}", if is_last { 'F' } else { 'P' })
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]
        #[test]
        fn each_line_of_a_program_is_one_event(is_docker: bool, writes in vec(any::<(bool, bool)>(), 0..10)) {
            let (mut lines, mut events, mut open) = (Vec::new(), Vec::new(), [None, None]);
            for (second, (is_stderr, is_last)) in writes.into_iter().chain([(false, true), (true, true)]).enumerate() {
                let (output, at) = if is_stderr { ("stderr", 1) } else { ("stdout", 0) };
                let mut text = format!(r#"{second} ","stream":"stdout" \n"#);
                text += &"x".repeat(if is_last { 0 } else { DOCKER_PART_BYTES - text.len() });
                lines.push(record(is_docker, output, second, &text, is_last));
                let (first, whole) = open[at].get_or_insert((second, String::new()));
                *whole += &text;
                if is_last {
                    events.push(record(is_docker, output, *first, whole, true));
                    open[at] = None;
                }
            }
            prop_assert!(read(&lines) == events);
        }
    }

    #[test]
    fn whole_lines_without_their_ends_and_a_last_part_stay_as_they_are() {
        let shipped = [9, 20_000, 9].map(|bytes| record(true, "stdout", 0, &"x".repeat(bytes), false));
        assert!(read(&shipped) == shipped);
        let cut = [record(false, "stdout", 0, "a", true), record(false, "stdout", 1, "b", false)];
        assert_eq!(read(&cut), cut);
    }
}
