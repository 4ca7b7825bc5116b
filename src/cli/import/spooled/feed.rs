//! Splits standard input into events, and hands each to the producer as soon as it is complete.

use std::{
    io::{self, BufRead},
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use base::wire::text::UTF_8;
use client::{ClientError, Producer, error::SPOOL_FULL};
use input::{
    events::split::Options,
    files::{Choice, for_each_chosen},
};
use memchr::{memchr, memrchr};
use store::state::batch::Draft;
use types::{
    error::{Code, Error},
    plural::counted,
};

use super::pipe::{Pipe, Waiting};
use crate::{
    Failure, bar,
    import::{
        args::{ImportArgs, member_name},
        backfill::Warnings,
        chunks::is_refused,
        decoder::{Decoder, Findings, Form},
    },
};

/// An unfinished event of this size is not scanned again for each read, and may turn out to be too large.
const LONG_BYTES: usize = 1 << 20;

/// Reads to the end of the input, or until a signal.
///
/// # Errors
/// Not all of the input is in the spool.
pub(super) fn run(
    args: &ImportArgs,
    producer: &Arc<Producer>,
    stop: &Arc<AtomicBool>,
) -> Result<(), Failure> {
    let mut feed = Feed {
        args,
        producer,
        stop,
        name: String::new(),
        warnings: Warnings::default(),
        has_told_title: false,
        waiting: Waiting::new(),
        sent: 0,
        left_out: 0,
    };
    let mut warnings = Warnings::default();
    let mut choice =
        Choice { excluded: &[], warn: &mut |member: &str, warning: &str| warnings.add(member, warning) };
    let read = Pipe::new(Arc::clone(producer), args.spool_limit, Arc::clone(stop))
        .and_then(|pipe| for_each_chosen(pipe, &mut choice, &mut |member, text| feed.read(member, text)));
    let left_out =
        (feed.left_out > 0).then(|| format!("{} left out", counted(feed.left_out, "over-long line")));
    let failure = match read {
        Err(error) if feed.is_stopped() => Failure::Undecided(format!("interrupted by a signal: {error}")),
        Ok(()) if feed.is_stopped() => Failure::Undecided("interrupted by a signal".to_owned()),
        Ok(()) => return left_out.map_or(Ok(()), |why| Err(Failure::Undecided(why))),
        Err(error) if error.get_ref().is_some_and(|error| error.is::<ClientError>()) => {
            Failure::Undecided(format!("{error}; the rest of the input is not stored"))
        }
        Err(error) => args.unreadable(&error).and("the rest of the input is not stored"),
    };
    Err(left_out.iter().fold(failure, |failure, why| failure.and(why)))
}

struct Feed<'a> {
    args: &'a ImportArgs,
    producer: &'a Producer,
    stop: &'a AtomicBool,
    /// The text that is being read, for messages.
    name: String,
    warnings: Warnings,
    has_told_title: bool,
    waiting: Waiting,
    sent: u64,
    /// Lines that were too long for an event.
    left_out: u64,
}

/// The input, or one member of an archive.
struct Text {
    form: Form,
    decoder: Decoder,
    /// How much of the current line the decoder has got.
    line_bytes: usize,
    /// Whether the rest of that line is passed over.
    is_skipping: bool,
}

impl Feed<'_> {
    fn is_stopped(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }

    fn read(&mut self, member: Option<&str>, source: &mut dyn BufRead) -> io::Result<()> {
        let first = source.fill_buf()?;
        if first.is_empty() {
            return Ok(());
        }
        // The decoder would hold a short line back, since a next byte could make it UTF-16. No program writes half a character.
        let is_plain = first.ends_with(b"\n") && first.iter().all(|byte| (1..0x80).contains(byte));
        let encoding = self.args.encoding.or(is_plain.then_some(UTF_8));
        let form = self.args.form(Path::new("-"), member, self.args.rules);
        let is_multiline = matches!(form, Form::Events(Options { multiline: Some(_), .. }, _));
        let decoder = Decoder::new(form.clone(), encoding);
        let mut text = Text { form, decoder, line_bytes: 0, is_skipping: false };
        self.name = member_name(Path::new("-"), member);
        // An event of several lines can only be ended after a signal if the decoder has no part of a further line.
        let mut unfinished = Vec::new();
        while let piece @ [_, ..] = source.fill_buf()? {
            let (whole, bytes) = (memrchr(b'\n', piece).map(|end| end + 1), piece.len());
            let (lines, rest) = match whole {
                _ if !is_multiline || unfinished.len() > LONG_BYTES => (piece, &[][..]),
                whole => piece.split_at(whole.unwrap_or(0)),
            };
            if !lines.is_empty() {
                self.push(&mut text, &std::mem::take(&mut unfinished))?;
                self.push(&mut text, lines)?;
            }
            unfinished.extend_from_slice(rest);
            source.consume(bytes);
        }
        let is_cut = self.is_stopped();
        if !is_cut {
            self.push(&mut text, &std::mem::take(&mut unfinished))?;
        }
        self.end(text, is_cut, !unfinished.is_empty())
    }

    fn push(&mut self, text: &mut Text, piece: &[u8]) -> io::Result<()> {
        let is_long = text.line_bytes > LONG_BYTES;
        // A long line is decoded apart from the next, so that it alone is lost if it is too long.
        let first_end = memchr(b'\n', piece).filter(|_| is_long).map_or(piece.len(), |end| end + 1);
        let (first, rest) = piece.split_at(first_end);
        if first.is_empty() {
            return Ok(());
        }
        let (mut draft, line_end) = (Draft::new(), memrchr(b'\n', first));
        let decoded = if text.is_skipping {
            Ok(())
        } else {
            decode(&mut text.decoder, first, line_end.is_some(), &mut draft)
        };
        self.check(text.decoder.title(), text.decoder.findings())?;
        self.spool(&draft)?;
        if let Err(error) = decoded {
            self.skip_line(text, is_long, &error)?;
        }
        text.line_bytes = line_end.map_or(text.line_bytes + first.len(), |end| first.len() - end - 1);
        text.is_skipping &= line_end.is_none();
        self.push(text, rest)
    }

    /// Goes on after a line that is too long, where no event depends on earlier lines. Ending would break the program's pipe.
    fn skip_line(&mut self, text: &mut Text, is_long: bool, error: &Error) -> io::Result<()> {
        let has_own_lines = matches!(text.form, Form::Events(Options { multiline: None, .. }, _));
        if !(is_long && has_own_lines && error.code() == Code::TooLarge) {
            return Err(io::Error::other(error.message().to_owned()));
        }
        bar::say(&format!(
            "warning: {}: the line after event {} is left out: {}",
            self.name,
            self.sent,
            error.message()
        ));
        (text.decoder, text.is_skipping) = (Decoder::new(text.form.clone(), self.args.encoding), true);
        self.left_out += 1;
        Ok(())
    }

    /// A signal also ends the writer of a pipe, perhaps in the middle of a line, which is then no event.
    fn end(&mut self, text: Text, is_cut: bool, has_unfinished: bool) -> io::Result<()> {
        let mut draft = Draft::new();
        let ended = if is_cut && text.line_bytes > 0 {
            text.decoder.pause(&mut draft)
        } else {
            text.decoder.finish(&mut draft)
        };
        let (mut findings, error) =
            ended.map_or_else(|error| (Findings::default(), Some(error)), |findings| (findings, None));
        let is_unfinished = has_unfinished || findings.is_waiting;
        self.check(findings.title.take(), findings)?;
        self.spool(&draft)?;
        match error {
            Some(error) => Err(io::Error::other(error.message().to_owned())),
            None if is_unfinished => Err(io::Error::other("the unfinished last event is not stored")),
            None => Ok(()),
        }
    }

    /// Refuses what an import without a spool refuses, but only before the first event.
    fn check(&mut self, title: Option<String>, findings: Findings) -> io::Result<()> {
        let has_title = title.is_some();
        let doubt = findings.doubt.as_ref().filter(|doubt| is_refused(doubt, Path::new("-")));
        if self.sent == 0
            && let Some(why) = title.clone().or_else(|| doubt.map(|doubt| doubt.advice()))
        {
            return Err(io::Error::other(why));
        }
        for warning in findings.into_warnings().into_iter().chain(title.filter(|_| !self.has_told_title)) {
            self.warnings.add(&self.name, &warning);
        }
        self.has_told_title |= has_title;
        Ok(())
    }

    /// Waits while the spool's disk is full.
    fn spool(&mut self, draft: &Draft) -> io::Result<()> {
        for (_, _, event) in draft.operations() {
            while let Err(error) = self.producer.send(event) {
                if error.slug() != SPOOL_FULL || self.is_stopped() {
                    return Err(io::Error::other(error.with_advice("events that were read are lost")));
                }
                self.waiting.wait("the spool's disk is full");
            }
            self.sent += 1;
        }
        Ok(())
    }
}

fn decode(decoder: &mut Decoder, piece: &[u8], has_line_end: bool, draft: &mut Draft) -> Result<(), Error> {
    decoder.push(piece, draft)?;
    if has_line_end || decoder.held_bytes() <= LONG_BYTES { decoder.flush(draft) } else { Ok(()) }
}
