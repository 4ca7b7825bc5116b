//! Finds several fields in one walk of a line: each at its path, and by the name that `| json` gives it.
//!
//! The seal does this for every event of a stream with settings. The walk knows only ordinary JSON. For a flaw, a key with escapes,
//! JSON in a string, a path that goes on behind a flat key, or OpenTelemetry's arrays it gives up, and the parsers decide.

use std::borrow::Cow;

use smallvec::{SmallVec, smallvec};

use super::{
    Path, Raw,
    cursor::Cursor,
    path::{Step, flat_steps, indices},
};

/// A line that sets names more often has so many duplicate keys that a query may lack the memory for them.
const SETS_MAX: usize = 256;

/// What a walk looks for. A set of targets is a `u64`.
#[derive(Clone, Debug)]
pub(in crate::query) struct Targets {
    paths: Vec<Path>,
    /// Empty for a target that has only a path.
    names: Vec<Vec<u8>>,
    named: u64,
    /// The targets for which a key may matter at any depth, by its first byte and by its last.
    by_edge: Box<[[u64; 256]; 2]>,
}

/// The JSON texts that a line has for one target.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::query) struct Found<'a> {
    pub by_name: Option<&'a [u8]>,
    pub by_path: Option<&'a [u8]>,
}

/// What a walk has found.
#[derive(Debug)]
pub(in crate::query) struct Walked<'a> {
    pub found: SmallVec<[Found<'a>; 8]>,
    /// False for a line that does not even begin like JSON.
    pub is_json: bool,
}

/// A JSON text as the value of a field; empty for `null` or none.
#[inline]
pub(in crate::query) fn value_of(text: Option<&[u8]>) -> Cow<'_, [u8]> {
    let Some(value) = text.and_then(Raw::of_json) else { return Cow::Borrowed(&[]) };
    if value.bytes().iter().fold(true, |is_plain, byte| is_plain & byte.is_ascii() & (*byte != b'\\')) {
        return Cow::Borrowed(value.bytes());
    }
    let mut decoded = Vec::with_capacity(value.bytes().len());
    value.push_to(&mut decoded);
    Cow::Owned(decoded)
}

impl Targets {
    /// Takes up to 64 paths without `[*]`, each perhaps with a name.
    pub fn new<'a>(targets: impl Iterator<Item = (&'a Path, Option<&'a str>)>) -> Self {
        let (paths, names): (Vec<_>, Vec<_>) =
            targets.map(|(path, name)| (path.clone(), name.unwrap_or("").as_bytes().to_vec())).unzip();
        // Only a letter is sure to stand in the name as it does in the key.
        let all = (0..paths.len()).fold(0, |set, at| set | 1 << at);
        let of_no_letter =
            std::array::from_fn(|byte| if (byte as u8).is_ascii_alphabetic() { 0 } else { all });
        let (mut named, mut by_edge) = (0, Box::new([of_no_letter; 2]));
        for (at, (path, name)) in paths.iter().zip(&names).enumerate() {
            named |= u64::from(!name.is_empty()) << at;
            let keys = path
                .steps()
                .iter()
                .filter_map(|step| if let Step::Key(key) = step { Some(&key[..]) } else { None });
            for key in keys.chain(name.split(|byte| *byte == b'_')) {
                for (targets, byte) in by_edge.iter_mut().zip(edges(key)) {
                    targets[byte] |= 1 << at;
                }
            }
        }
        Self { paths, names, named, by_edge }
    }

    #[inline(always)]
    fn concerned_by(&self, key: &[u8]) -> u64 {
        let [first, last] = edges(key);
        self.by_edge[0][first] & self.by_edge[1][last]
    }

    /// Whether a line only begins like a string or an array, as `[INFO] ready` does. The parsers find as little in it as in an empty one.
    pub fn is_text(&self, line: &[u8]) -> bool {
        let mut cursor = Cursor::new(line);
        match cursor.peek() {
            Some(b'"') => true,
            Some(b'[') => {
                self.paths.iter().all(|path| matches!(path.steps(), [Step::Key(_), ..]))
                    && (cursor.skip().is_none() || cursor.end().is_none())
            }
            _ => false,
        }
    }

    /// None if the line is not ordinary.
    pub fn walk<'a>(&self, line: &'a [u8]) -> Option<Walked<'a>> {
        let (mut cursor, found) = (Cursor::new(line), smallvec![Found::default(); self.paths.len()]);
        match cursor.peek() {
            Some(b'{') => {}
            Some(b'[' | b'"') => return None,
            _ => return Some(Walked { found, is_json: false }),
        }
        let mut walk = Walk { targets: self, found, flat: SmallVec::new(), sets: 0 };
        walk.members(&mut cursor, Place { depth: 0, pathed: u64::MAX, offset: 0, named: self.named })?;
        cursor.end()?;
        for (set, text) in walk.flat.iter().rev() {
            for at in indices(*set) {
                let nested = &mut walk.found[at].by_path;
                *nested = nested.filter(|nested| *nested != b"null").or(Some(*text));
            }
        }
        (walk.sets <= SETS_MAX).then_some(Walked { found: walk.found, is_json: true })
    }
}

/// The first and the last byte of a key; 0 for the empty one.
#[inline(always)]
fn edges(key: &[u8]) -> [usize; 2] {
    [key.first(), key.last()].map(|byte| byte.copied().unwrap_or(0).into())
}

/// Where a walk is.
#[derive(Clone, Copy)]
struct Place {
    /// The steps so far, and the targets whose paths begin with them.
    depth: usize,
    pathed: u64,
    /// The bytes of a name so far, and the targets whose names begin with them.
    offset: usize,
    named: u64,
}

struct Walk<'a, 'b> {
    targets: &'b Targets,
    found: SmallVec<[Found<'a>; 8]>,
    /// The texts at flat keys, each with the targets whose paths end there.
    flat: SmallVec<[(u64, &'a [u8]); 4]>,
    sets: usize,
}

impl<'a> Walk<'a, '_> {
    /// Takes an object.
    fn members(&mut self, cursor: &mut Cursor<'a>, place: Place) -> Option<()> {
        cursor.members(|cursor, key| {
            let Raw::Plain(key) = key else { return None };
            (place.depth > 0 || key != b"resourceLogs").then_some(())?;
            let set = self.targets.concerned_by(key);
            let place = Place { pathed: place.pathed & set, named: place.named & set, ..place };
            if place.pathed | place.named == 0 { cursor.skip() } else { self.member(cursor, key, place) }
        })
    }

    /// Takes the value of a key. Each level makes the path or the name longer, which bounds the recursion.
    fn member(&mut self, cursor: &mut Cursor<'a>, key: &[u8], outer: Place) -> Option<()> {
        let pathed = self.taking(outer, |step| matches!(step, Step::Key(own) if own == key));
        let (mut inner, mut ending) = (Place { depth: outer.depth + 1, pathed, offset: 0, named: 0 }, 0);
        for at in indices(outer.named) {
            let name = &self.targets.names[at];
            let end = match name.get(outer.offset..) {
                Some(rest) if rest.starts_with(key) => outer.offset + key.len(),
                _ => match end_of_key(name, outer.offset, str::from_utf8(key).ok()?) {
                    Some(end) => end,
                    None => continue,
                },
            };
            match name.get(end) {
                None => ending |= 1 << at,
                Some(b'_') => (inner.offset, inner.named) = (end + 1, inner.named | 1 << at),
                Some(_) => {}
            }
        }
        let mut flat = 0;
        for at in indices(if outer.pathed != pathed && key.contains(&b'.') { outer.pathed } else { 0 }) {
            let path = &self.targets.paths[at];
            if let Some(steps) = flat_steps(key, path.keys_from(outer.depth)) {
                (outer.depth + steps == path.steps().len() && self.flat.len() < SETS_MAX).then_some(())?;
                flat |= 1 << at;
            }
        }
        if inner.pathed | inner.named | ending | flat == 0 {
            return cursor.skip();
        }
        let text = self.value(cursor, inner)?;
        self.flat.extend((flat != 0 && text != b"null").then_some((flat, text)));
        if !matches!(text, [b'{' | b'[', ..] | b"null") {
            for at in indices(ending) {
                (self.found[at].by_name, self.sets) = (Some(text), self.sets + 1);
            }
        }
        Some(())
    }

    /// Takes a value, and gives its text.
    fn value(&mut self, cursor: &mut Cursor<'a>, place: Place) -> Option<&'a [u8]> {
        let deeper = self.taking(place, |_| true);
        // Of duplicate keys the last one counts, with all that it holds.
        indices(deeper).for_each(|at| self.found[at].by_path = None);
        let text = cursor.text_of(|cursor| match cursor.peek()? {
            b'{' if deeper | place.named != 0 => self.members(cursor, place),
            b'[' if deeper != 0 => self.elements(cursor, place),
            _ => cursor.skip(),
        })?;
        if deeper != 0 && text.starts_with(b"\"") && memchr::memchr3(b'{', b'[', b'\\', text).is_some() {
            return None;
        }
        indices(place.pathed & !deeper).for_each(|at| self.found[at].by_path = Some(text));
        Some(text)
    }

    fn elements(&mut self, cursor: &mut Cursor<'a>, outer: Place) -> Option<()> {
        let mut index = 0;
        cursor.elements(|cursor| {
            let pathed = self.taking(outer, |step| *step == Step::Index(index));
            index += 1;
            self.value(cursor, Place { depth: outer.depth + 1, pathed, offset: 0, named: 0 }).map(drop)
        })
    }

    /// The targets whose paths go on from a place with a step that `is_taken`.
    #[inline]
    fn taking(&self, place: Place, is_taken: impl Fn(&Step) -> bool) -> u64 {
        indices(place.pathed)
            .filter(|at| self.targets.paths[*at].steps().get(place.depth).is_some_and(&is_taken))
            .fold(0, |set, at| set | 1 << at)
    }
}

/// Where a key ends in a name, if the name has it at this offset, as `Fields::extend_name` spells it.
fn end_of_key(name: &[u8], mut offset: usize, key: &str) -> Option<usize> {
    let key = key.as_bytes();
    if offset == 0 && key.first().is_some_and(u8::is_ascii_digit) {
        offset = name.starts_with(b"_").then_some(1)?;
    }
    for byte in key.iter().filter(|byte| !matches!(byte, 0x80..0xc0)) {
        (*name.get(offset)? == if byte.is_ascii_alphanumeric() { *byte } else { b'_' }).then_some(())?;
        offset += 1;
    }
    Some(offset)
}

impl Path {
    /// Whether the path has at most one value.
    pub(in crate::query) fn is_single(&self) -> bool {
        !self.steps().contains(&Step::Each)
    }

    /// Whether the stored form of a push can have a value at the path.
    pub(in crate::query) fn is_of_envelope(&self) -> bool {
        matches!(self.steps(), [Step::Key(key), ..] if matches!(&key[..], b"time" | b"labels" | b"line" | b"metadata"))
    }

    /// The name that `| json` gives the value at the path; none within an array.
    pub(in crate::query) fn name(&self) -> Option<String> {
        let mut fields = super::Fields::default();
        for step in self.steps() {
            let Step::Key(key) = step else { return None };
            fields.extend_name(Raw::Plain(key));
            fields.name.push(b'_');
        }
        fields.name.pop();
        String::from_utf8(fields.name).ok().filter(|name| super::is_name(name))
    }
}
