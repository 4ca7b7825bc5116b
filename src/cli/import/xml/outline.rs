//! Finds the elements that are the entries of a log in XML, and whether its lines would cut or join them.

use memchr::{memchr, memchr_iter};
use quick_xml::events::Event;
use types::VALUE_BYTES_MAX;

use super::{is_blank, markup, name_of};
use crate::import::doubt::Doubt;

/// The entries of MySQL and Percona, Oracle, Windows, log4j and java.util.logging. Other entries show by their repetition.
const KNOWN: [&str; 5] = ["AUDIT_RECORD", "AuditRecord", "Event", "log4j:event", "record"];

/// Entries lie within at most so many elements.
const DEPTH_MAX: usize = 3;
const KINDS_MAX: usize = 256;
/// More open elements show a text that only begins its lines with `<`.
const OPEN_MAX: usize = 64;
/// After so many lines, one that has a whole element is not read through.
const READ_LINES: u64 = 100;
/// Fewer elements of an unknown name on one line may be the parts of an entry.
const ON_ONE_LINE_MIN: u64 = 5;

/// Takes the lines of one input, in order.
#[derive(Default)]
pub(in crate::import) struct Outline {
    /// Unfinished markup, which is read again once `retry_bytes` are held.
    held: Vec<u8>,
    retry_bytes: usize,
    line: u64,
    /// The open elements: their kinds, and the lines on which they began.
    open: Vec<(Option<usize>, u64)>,
    /// In the order of their first elements.
    kinds: Vec<Kind>,
    /// Something that is no XML has come.
    is_over: bool,
}

/// The elements of one name within those of another kind.
#[derive(Default)]
struct Kind {
    name: String,
    parent: Option<usize>,
    depth: usize,
    count: u64,
    /// Has attributes or elements.
    is_compound: bool,
    spans_lines: bool,
    last_line: Option<u64>,
    /// How many began on the line on which the one before them ended.
    joined: u64,
}

impl Kind {
    fn is_known(&self) -> bool {
        self.depth <= 1 && self.is_compound && KNOWN.contains(&self.name.as_str())
    }
}

impl Outline {
    /// None unless an input with this first line may be XML.
    pub(in crate::import) fn of(first: &[u8]) -> Option<Self> {
        matches!(first.trim_ascii_start(), [b'<', b'?' | b'!' | b'A'..=b'Z' | b'a'..=b'z', ..])
            .then(Self::default)
    }

    pub(in crate::import) fn add(&mut self, line: &[u8]) {
        if self.is_over
            || self.line > READ_LINES && self.held.is_empty() && self.is_one_more(line.trim_ascii())
        {
            return;
        }
        self.held.extend_from_slice(line);
        self.held.push(b'\n');
        if self.held.len() >= self.retry_bytes {
            self.read();
        }
    }

    /// Whether a line is a whole element of a kind that repeats.
    fn is_one_more(&self, line: &[u8]) -> bool {
        let first = (line.starts_with(b"<") && self.open.len() <= 1).then(|| markup(line)).flatten();
        let Some((tag, event)) = first else { return false };
        let Some(name) = name_of(&event) else { return false };
        let before_name = line.strip_suffix(b">").and_then(|rest| rest.strip_suffix(name));
        (before_name.is_some_and(|rest| rest.len() > 2 && rest.ends_with(b"</"))
            || tag == line && matches!(event, Event::Empty(_)))
            && self.find(name).is_some_and(|kind| self.kinds[kind].count > 1)
    }

    fn find(&self, name: &[u8]) -> Option<usize> {
        let parent = self.open.last().and_then(|(kind, _)| *kind);
        let depth = self.open.len();
        self.kinds
            .iter()
            .position(|kind| (kind.parent, kind.depth) == (parent, depth) && kind.name.as_bytes() == name)
    }

    fn read(&mut self) {
        let mut held = std::mem::take(&mut self.held);
        let mut rest = &held[..];
        while !self.is_over {
            let text;
            (text, rest) = rest.split_at(memchr(b'<', rest).unwrap_or(rest.len()));
            self.is_over = self.open.is_empty() && !is_blank(text);
            self.line += memchr_iter(b'\n', text).count() as u64;
            let Some((tag, event)) = markup(rest).filter(|_| !self.is_over) else { break };
            let first_line = self.line;
            self.line += memchr_iter(b'\n', tag).count() as u64;
            self.is_over = self.take(&event, first_line).is_none();
            rest = &rest[tag.len()..];
        }
        let left = rest.len();
        self.is_over |= left > VALUE_BYTES_MAX;
        held.drain(..held.len() - left);
        (self.held, self.retry_bytes) = (held, 2 * left);
    }

    /// None if the markup has no place in XML.
    fn take(&mut self, tag: &Event<'_>, first_line: u64) -> Option<()> {
        match tag {
            // A program that has crashed begins its next document without closing the last.
            Event::Decl(_) => self.open.clear(),
            Event::Start(start) | Event::Empty(start) => {
                self.begin(name_of(tag)?, start.contains(&b'='), first_line)?
            }
            _ => {}
        }
        if matches!(tag, Event::End(_) | Event::Empty(_)) { self.close(name_of(tag)?) } else { Some(()) }
    }

    fn begin(&mut self, name: &[u8], has_attributes: bool, line: u64) -> Option<()> {
        let (depth, parent) = (self.open.len(), self.open.last().and_then(|(kind, _)| *kind));
        let text = str::from_utf8(name).ok().filter(|name| name.starts_with(char::is_alphabetic))?;
        let mut found = self.find(name);
        if found.is_none() && depth <= DEPTH_MAX && self.kinds.len() < KINDS_MAX {
            found = Some(self.kinds.len());
            self.kinds.push(Kind { name: text.to_owned(), parent, depth, ..Kind::default() });
        }
        if let Some(parent) = parent {
            self.kinds[parent].is_compound = true;
        }
        if let Some(kind) = found.map(|kind| &mut self.kinds[kind]) {
            kind.count += 1;
            kind.is_compound |= has_attributes;
            kind.joined += u64::from(kind.last_line == Some(line));
        }
        self.open.push((found, line));
        (depth < OPEN_MAX).then_some(())
    }

    fn close(&mut self, name: &[u8]) -> Option<()> {
        let (Some(kind), first_line) = self.open.pop()? else { return Some(()) };
        let kind = Some(&mut self.kinds[kind]).filter(|kind| kind.name.as_bytes() == name)?;
        kind.spans_lines |= first_line < self.line;
        kind.last_line = Some(self.line);
        Some(())
    }

    /// Before the end of the input, only what later lines will not change.
    pub(in crate::import) fn doubt(&mut self, is_end: bool) -> Option<Doubt> {
        self.read();
        for (kind, first_line) in &self.open {
            if let Some(kind) = kind.map(|kind| &mut self.kinds[kind]).filter(|kind| kind.is_known()) {
                kind.spans_lines |= *first_line < self.line;
            }
        }
        let kinds = &self.kinds;
        let is_root = |at| kinds.iter().any(|child| child.parent == Some(at) && child.is_known());
        let repeated =
            (0..).zip(kinds).filter(|(at, kind)| kind.is_known() || kind.count > 1 && !is_root(*at));
        // Without any, the document has one entry.
        let only = || kinds.iter().filter(|kind| is_end && kind.spans_lines).min_by_key(|kind| kind.depth);
        let first = repeated.map(|(_, kind)| kind).min_by_key(|kind| kind.depth).or_else(only)?;
        let beside = kinds.iter().filter(|kind| (kind.parent, kind.depth) == (first.parent, first.depth));
        // Oracle's `<Version>` before the first entry is none.
        let entries = Vec::from_iter(
            beside.skip_while(|kind| !kind.is_compound && kind.count == 1 && kind.name != first.name),
        );
        let names = Vec::from_iter(entries.iter().map(|kind| kind.name.as_str())).join(",");
        let are_joined =
            |kind: &&Kind| kind.is_known() && kind.joined > 0 || is_end && kind.joined + 1 >= ON_ONE_LINE_MIN;
        let what = match entries.iter().any(|kind| kind.spans_lines) {
            true => format!(
                "the XML has elements \"{names}\" of several lines, and each line would be stored by itself"
            ),
            false if entries.iter().any(are_joined) => {
                format!("the XML seems to be a batch of events, in its elements \"{names}\"")
            }
            false => return None,
        };
        let doubt = Doubt::new(what, "To store each element as one event", &["--xml-element", &names]);
        Some(Doubt { is_of_file: true, ..doubt })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn advised(text: &str) -> Option<String> {
        let mut outline = Outline::of(text.as_bytes())?;
        text.lines().for_each(|line| outline.add(line.as_bytes()));
        outline.doubt(true)?.flags.pop()
    }

    #[test]
    fn the_entries_are_found_unless_each_has_its_line() {
        let event = "<Event><EventData><Data a='1'/><Data a='2'/></EventData></Event>\n";
        for (text, names) in [
            ("<?xml version='1.0'?>\n<AUDIT>\n<AUDIT_RECORD\n  NAME=\"a>'\"\n/>\n", "AUDIT_RECORD"),
            (
                "<Audit>\n<Version>11.2</Version>\n<AuditRecord><A>1</A>\n</AuditRecord>\n</Audit>",
                "AuditRecord",
            ),
            (&"<?xml version='1.0'?>\n<log>\n<record>\n<a>1</a>\n</record>\n".repeat(2), "record"),
            ("<trail>\n<in a='1'>\n</in>\n<out>\n</out>\n<in/>\n</trail>", "in,out"),
            ("<export><rows>\n<row>\n<a/>\n</row>\n<row/>\n</rows></export>", "row"),
            ("<entry>\n<who>ann</who>\n</entry>", "entry"),
            (&format!("<all>{}</all>", "<one a='1'/>".repeat(5)), "one"),
            (&event.replace("><", ">\n<"), "Event"),
            (&format!("{}<Event>a\nb</Event>", event.repeat(200)), "Event"),
            (&format!("<?xml version='1.0'?>\n<Events>\n{}</Events>", event.repeat(200)), ""),
            (event, ""),
            ("<ann> hello\n<bob> hi\n<ann> bye", ""),
        ] {
            assert_eq!(advised(text).unwrap_or_default(), names, "{text}");
        }
    }

    proptest! {
        #[test]
        fn any_text_gives_only_its_own_names(text in "<a(<|>|/|a|b|'|!--|-->|\\?|\n| ){0,30}") {
            prop_assert!(advised(&text).unwrap_or_default().split(',').all(|name| text.contains(name)));
        }
    }
}
