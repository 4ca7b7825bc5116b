//! Cuts the elements of some names out of XML, byte for byte, as in an export of Windows Event Viewer.

pub(super) mod outline;

use base::wire::text::{Declared, ToUtf8, without_mark};
use memchr::memchr;
use quick_xml::{Reader, events::Event};
use store::state::batch::Draft;
use types::error::Result;

use super::{
    csv::malformed,
    decoder::{EVENT_KEY, Findings},
};

#[derive(Default)]
pub(super) struct Elements {
    /// Commas separate the names.
    name: String,
    /// Which of them the open element has.
    open: usize,
    text: ToUtf8,
    /// The open element, or else what is not read yet; and how much of that is read.
    held: Vec<u8>,
    read: usize,
    /// How many elements of that name are open.
    depth: usize,
    count: u64,
    has_other_content: bool,
    /// Other content has followed an element.
    omits_entries: bool,
    /// Unfinished markup is read again once this much is held, so that a long one costs linear time.
    retry_bytes: usize,
}

impl Elements {
    pub(super) fn new(name: String, encoding: Declared) -> Self {
        Self { name, text: ToUtf8::new(encoding), ..Self::default() }
    }

    pub(super) fn held_bytes(&self) -> usize {
        self.held.len()
    }

    pub(super) fn push(&mut self, piece: &[u8], draft: &mut Draft) -> Result<()> {
        self.held.extend_from_slice(self.text.push(piece, &mut Vec::new())?);
        if self.held.len() < self.retry_bytes { Ok(()) } else { self.flush(draft) }
    }

    pub(super) fn flush(&mut self, draft: &mut Draft) -> Result<()> {
        let mut start = 0;
        while let Some(at) = memchr(b'<', &self.held[self.read..]).map(|offset| self.read + offset)
            && let Some((markup, tag)) = markup(&self.held[at..])
        {
            let (is_closing, is_empty) = (matches!(tag, Event::End(_)), matches!(tag, Event::Empty(_)));
            let named = self.name.split(',').position(|name| name_of(&tag) == Some(name.as_bytes()));
            let is_named =
                named.is_some_and(|name| if self.depth > 0 { name == self.open } else { !is_closing });
            if self.depth == 0 {
                let is_other = !is_blank(&self.held[self.read..at])
                    || !is_named && is_empty
                    || markup.starts_with(b"<![");
                self.has_other_content |= is_other;
                self.omits_entries |= is_other && self.count > 0;
                self.open = named.unwrap_or_default();
                start = at;
            }
            self.read = at + markup.len();
            if is_named {
                self.depth = if is_closing { self.depth - 1 } else { self.depth + usize::from(!is_empty) };
                if self.depth == 0 {
                    draft.put(EVENT_KEY, &self.held[start..self.read])?;
                    self.count += 1;
                }
            }
        }
        self.read -= self.held.drain(..if self.depth == 0 { self.read } else { start }).len();
        self.retry_bytes = 2 * self.held.len() - self.read;
        Ok(())
    }

    pub(super) fn pause(mut self, draft: &mut Draft) -> Result<Findings> {
        self.held.extend(self.text.finish()?.0);
        self.flush(draft)?;
        // The mark itself may be cut.
        let is_waiting =
            self.depth > 0 || self.held.contains(&b'<') || self.count == 0 && self.held.len() < 4;
        if is_waiting {
            (self.held, self.read, self.depth) = (Vec::new(), 0, 0);
        }
        // The first element may be yet to come.
        self.has_other_content &= self.count > 0 || !is_waiting;
        Ok(Findings { is_waiting, ..self.finish(draft)? })
    }

    pub(super) fn finish(mut self, draft: &mut Draft) -> Result<Findings> {
        self.held.extend(self.text.finish()?.0);
        self.flush(draft)?;
        let Self { name, count, held, .. } = &self;
        let has_other_content = self.has_other_content || !is_blank(held);
        if self.depth > 0 || held.contains(&b'<') {
            return Err(malformed(format!(
                "the XML is truncated or invalid after event {count}: an element is never closed"
            )));
        }
        if *count == 0 && has_other_content {
            return Err(malformed(format!("the file has no XML element {name:?}: check --xml-element")));
        }
        let warning =
            || format!("--xml-element stores only the elements {name:?}: other content is left out");
        let warnings = Vec::from_iter(has_other_content.then(warning));
        Ok(Findings {
            omits_entries: self.omits_entries || !is_blank(held),
            ..Findings::new(format!("the XML elements {name:?}"), warnings)
        })
    }
}

/// The tag, comment or section that a text begins with; none if its end has not come.
fn markup(text: &[u8]) -> Option<(&[u8], Event<'_>)> {
    let mut reader = Reader::from_reader(text);
    reader.config_mut().allow_unmatched_ends = true;
    // Programs log text such as `<!>` without escaping it.
    let may_begin = |start: &[u8]| start.iter().zip(text).all(|(a, b)| a == b);
    if text.starts_with(b"<!") && !may_begin(b"<!--") && !may_begin(b"<![CDATA[") {
        return memchr(b'>', text).map(|last| (&text[..=last], Event::Eof));
    }
    let event = reader.read_event().ok().filter(|_| !text.is_empty())?;
    Some((&text[..reader.buffer_position() as usize], event))
}

fn name_of<'a>(tag: &'a Event<'_>) -> Option<&'a [u8]> {
    match tag {
        Event::Start(tag) | Event::Empty(tag) => Some(tag.name().into_inner()),
        Event::End(tag) => Some(tag.name().into_inner()),
        _ => None,
    }
}

fn is_blank(text: &[u8]) -> bool {
    without_mark(text.trim_ascii()).is_empty()
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*, sample::select};

    use super::*;

    fn read(text: &[u8], piece_bytes: usize) -> Result<(Vec<String>, Vec<String>)> {
        let (mut elements, mut draft) = (Elements::new("Event".into(), None), Draft::new());
        text.chunks(piece_bytes).try_for_each(|piece| elements.push(piece, &mut draft))?;
        let warnings = elements.finish(&mut draft)?.warnings;
        Ok((
            draft.operations().map(|(_, _, event)| String::from_utf8_lossy(event).into()).collect(),
            warnings,
        ))
    }

    #[test]
    fn nothing_is_left_out_in_silence() {
        assert!(read(b"<Event/><Event><System>", 9).unwrap_err().message().contains("after event 1"));
        assert!(read(b"<event>a</event>", 9).unwrap_err().message().contains("no XML element"));
        assert!(read(b"<Host>a</Host><Event/>", 9).unwrap().1[0].contains("left out"));
    }

    const CONTENTS: &[&str] = &[
        "é's\r\n",
        "<EventID>7</EventID>",
        "<Event/>",
        "<Event a='>'></Event >",
        "<!-- </Event> -->",
        "<![CDATA[<Event>]]>",
        "a & b <![if]> <!>",
    ];

    proptest! {
        #[test]
        fn elements_are_the_same_however_the_text_is_cut(contents in vec(vec(select(CONTENTS), 0..4), 0..4), piece_bytes in 1..40_usize) {
            let events = Vec::from_iter(contents.iter().map(|parts| format!("<Event xmlns=\"/>\">{}</Event>", parts.concat())));
            let text = format!("\u{feff}<?xml version='1.0'?>\r\n<Events>{}</Events>\r\n", events.concat());
            for bytes in [text.encode_utf16().flat_map(u16::to_le_bytes).collect(), text.into_bytes()] {
                prop_assert_eq!(read(&bytes, piece_bytes).unwrap(), (events.clone(), Vec::new()));
            }
        }

        #[test]
        fn any_text_gives_only_its_own_parts(text in "(<|>|/|Event|'|!--|-->|\\?| ){0,24}") {
            prop_assert!(read(text.as_bytes(), 3).unwrap_or_default().0.iter().all(|event| text.contains(event)));
        }
    }
}
