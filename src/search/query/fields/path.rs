//! Paths into JSON: `resources[0].ARN`, `targets[*].id`, `annotations["authorization.k8s.io/decision"]`.

use smallvec::{SmallVec, smallvec};

use super::{Fields, Raw, Wanted, cursor::Cursor};

/// The most paths of one stage: a set of them is a `u64`.
pub(in crate::query) const PATHS_MAX: usize = 64;
const STEPS_MAX: usize = 32;

/// Where a value lies in a JSON document.
#[derive(Clone, Debug)]
pub struct Path(Vec<Step>);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Step {
    Key(Vec<u8>),
    Index(usize),
    Each,
}

impl Path {
    /// What a user is told about a path that does not parse.
    pub const SYNTAX: &str = r#"write up to 32 steps, as in items[0].user["first name"]"#;

    /// None for an invalid path.
    pub fn parse(text: &str) -> Option<Self> {
        let (mut rest, mut steps) = (text.trim(), Vec::new());
        while !rest.is_empty() {
            let (step, after) = if let Some(quoted) = rest.strip_prefix("[\"") {
                let (key, after) = quoted.split_once("\"]")?;
                (Step::Key(key.into()), after)
            } else if let Some(bracketed) = rest.strip_prefix('[') {
                let (index, after) = bracketed.split_once(']')?;
                (if index == "*" { Step::Each } else { Step::Index(index.parse().ok()?) }, after)
            } else {
                let name = if steps.is_empty() { rest } else { rest.strip_prefix('.')? };
                let is_end = |c: char| !c.is_alphanumeric() && !"_-@".contains(c);
                let (key, after) = name.split_at(name.find(is_end).unwrap_or(name.len()));
                ((!key.is_empty()).then(|| Step::Key(key.into()))?, after)
            };
            steps.push(step);
            rest = after;
        }
        (1..=STEPS_MAX).contains(&steps.len()).then_some(Self(steps))
    }

    /// The work for two bytes of a line, which can be a whole element.
    pub fn half_byte_work(&self) -> usize {
        if self.0.contains(&Step::Each) { 10 + self.0.len() } else { 1 }
    }

    /// Whether the path is this one key.
    pub fn is_key(&self, key: &[u8]) -> bool {
        matches!(&self.0[..], [Step::Key(own)] if own == key)
    }

    /// Replaces `out` with the first value at the path, if there is one.
    pub fn read(&self, line: &[u8], out: &mut Vec<u8>) -> Option<()> {
        let value = match &self.0[..] {
            [Step::Key(key)] => last_member(line, key, out)?,
            _ => *find(line, std::slice::from_ref(self), 1, out).found[0].first()?,
        };
        out.clear();
        value.push_to(out);
        Some(())
    }
}

/// Sets the fields of a line, and says whether it is JSON. What the line lacks is looked for in its `envelope`.
pub(super) fn extract(
    line: &[u8],
    envelope: Option<&[u8]>,
    (names, paths): (&[String], &[Path]),
    fields: &mut Fields,
) -> Option<()> {
    let (all, values_max) = (u64::MAX >> (PATHS_MAX - paths.len()), fields.values_left() + 1);
    let Walk { mut found, is_json, .. } = find(line, paths, values_max, &mut fields.name);
    if let Some(envelope) = envelope {
        let outer = taking(
            paths,
            all,
            0,
            |step| matches!(step, Step::Key(key) if matches!(&key[..], b"time" | b"labels" | b"line" | b"metadata")),
        );
        if indices(outer).any(|path| found[path].is_empty()) {
            let outer = find(envelope, paths, values_max, &mut fields.name).found;
            found
                .iter_mut()
                .zip(outer)
                .filter(|(own, _)| own.is_empty())
                .for_each(|(own, outer)| *own = outer);
        }
    }
    fields.name.clear();
    for (name, values) in names.iter().zip(found) {
        if let Some((first, more)) = values.split_first() {
            fields.set_key(Raw::Plain(name.as_bytes()), *first, &Wanted::All);
            more.iter().for_each(|value| fields.add_element(*value));
        }
    }
    is_json.then_some(())
}

/// As [`find`] for a path of one key, which most time fields are. The seal does this for each event.
fn last_member<'a>(line: &'a [u8], wanted: &[u8], decoded: &mut Vec<u8>) -> Option<Raw<'a>> {
    let mut found = None;
    Cursor::new(line).members(|cursor, key| {
        if unescaped(key, decoded) != wanted {
            return cursor.skip();
        }
        found = cursor.text_of(Cursor::skip);
        found.map(drop)
    });
    Raw::of_json(found?)
}

#[inline(always)]
fn unescaped<'a>(key: Raw<'a>, decoded: &'a mut Vec<u8>) -> &'a [u8] {
    if let Raw::Plain(key) = key {
        return key;
    }
    decoded.clear();
    key.push_to(decoded);
    decoded
}

/// For each path, its values. Only `[*]` gives several.
type Found<'a> = SmallVec<[SmallVec<[Raw<'a>; 1]>; 4]>;

/// The values of all paths in one pass, up to the first flaw.
fn find<'a, 'b>(
    line: &'a [u8],
    paths: &'b [Path],
    elements_left: usize,
    key: &'b mut Vec<u8>,
) -> Walk<'a, 'b> {
    let mut cursor = Cursor::new(line);
    let mut walk =
        Walk { paths, found: smallvec![SmallVec::new(); paths.len()], elements_left, is_json: false, key };
    walk.is_json = matches!(cursor.peek(), Some(b'{' | b'['))
        && walk.value(&mut cursor, 0, u64::MAX >> (PATHS_MAX - paths.len())).is_some()
        && cursor.end().is_some();
    walk
}

struct Walk<'a, 'b> {
    paths: &'b [Path],
    found: Found<'a>,
    /// How many more values are kept, beyond the first of each path.
    elements_left: usize,
    is_json: bool,
    /// Holds a key that had escapes.
    key: &'b mut Vec<u8>,
}

impl<'a> Walk<'a, '_> {
    /// Takes a value that the paths in `set` reach after `depth` steps.
    fn value(&mut self, cursor: &mut Cursor<'a>, depth: usize, set: u64) -> Option<()> {
        // Of duplicate keys the last one counts, with all that it holds.
        indices(set)
            .filter(|path| !self.paths[*path].0[..depth].contains(&Step::Each))
            .for_each(|path| self.found[path].clear());
        let text = cursor.text_of(|cursor| self.children(cursor, depth, set))?;
        for path in indices(set).filter(|path| self.paths[*path].0.len() == depth) {
            let found = &mut self.found[path];
            if let Some(value) = Raw::of_json(text)
                && let Some(left) = self.elements_left.checked_sub(usize::from(!found.is_empty()))
            {
                found.push(value);
                self.elements_left = left;
            }
        }
        Some(())
    }

    fn children(&mut self, cursor: &mut Cursor<'a>, depth: usize, set: u64) -> Option<()> {
        let paths = self.paths;
        if cursor.peek()? == b'[' {
            let mut index = 0;
            return cursor.elements(|cursor| {
                let inner =
                    taking(paths, set, depth, |step| *step == Step::Index(index) || *step == Step::Each);
                index += 1;
                if inner == 0 { cursor.skip() } else { self.value(cursor, depth + 1, inner) }
            });
        }
        cursor.members(|cursor, key| {
            let key = unescaped(key, self.key);
            let inner = taking(paths, set, depth, |step| matches!(step, Step::Key(own) if own == key));
            if inner == 0 { cursor.skip() } else { self.value(cursor, depth + 1, inner) }
        })
    }
}

/// The paths of a set whose step at this depth is taken.
#[inline]
fn taking(paths: &[Path], set: u64, depth: usize, is_taken: impl Fn(&Step) -> bool) -> u64 {
    indices(set)
        .filter(|path| paths[*path].0.get(depth).is_some_and(&is_taken))
        .fold(0, |set, path| set | 1 << path)
}

fn indices(mut set: u64) -> impl Iterator<Item = usize> {
    std::iter::from_fn(move || {
        let lowest = (set != 0).then(|| set.trailing_zeros() as usize)?;
        set &= set - 1;
        Some(lowest)
    })
}
