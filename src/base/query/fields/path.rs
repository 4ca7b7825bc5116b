//! Paths into JSON: `resources[0].ARN`, `annotations["authorization.k8s.io/decision"]`.

use smallvec::{SmallVec, smallvec};

use super::{Fields, Raw, cursor::Cursor};

/// The most paths of one stage: a set of them is a `u64`.
pub(in crate::query) const PATHS_MAX: usize = 64;
const STEPS_MAX: usize = 32;

#[derive(Clone, Debug)]
pub(in crate::query) struct Path(Vec<Step>);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Step {
    Key(Vec<u8>),
    Index(usize),
}

impl Path {
    /// What a user is told about a path that does not parse.
    pub const SYNTAX: &str = r#"write up to 32 steps, as in items[0].user["first name"]"#;

    pub fn parse(text: &str) -> Option<Self> {
        let (mut rest, mut steps) = (text.trim(), Vec::new());
        while !rest.is_empty() {
            let (step, after) = if let Some(quoted) = rest.strip_prefix("[\"") {
                let (key, after) = quoted.split_once("\"]")?;
                (Step::Key(key.into()), after)
            } else if let Some(bracketed) = rest.strip_prefix('[') {
                let (index, after) = bracketed.split_once(']')?;
                (Step::Index(index.parse().ok()?), after)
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

    /// Replaces `out` with the value at the path. None if there is none, or the line is not JSON.
    pub fn read(&self, line: &[u8], out: &mut Vec<u8>) -> Option<()> {
        let value = find(line, std::slice::from_ref(self), out)?[0]?;
        out.clear();
        value.push_to(out);
        Some(())
    }
}

pub(super) fn extract(line: &[u8], names: &[String], paths: &[Path], fields: &mut Fields) -> Option<()> {
    for (name, value) in names.iter().zip(find(line, paths, &mut fields.name)?) {
        if let Some(value) = value {
            fields.set_raw(name, value);
        }
    }
    Some(())
}

type Found<'a> = SmallVec<[Option<Raw<'a>>; 8]>;

/// The values of all paths, in one pass.
fn find<'a>(line: &'a [u8], paths: &[Path], key: &mut Vec<u8>) -> Option<Found<'a>> {
    let mut cursor = Cursor::new(line);
    matches!(cursor.peek()?, b'{' | b'[').then_some(())?;
    let mut walk = Walk { paths, found: smallvec![None; paths.len()], key };
    walk.value(&mut cursor, 0, u64::MAX >> (PATHS_MAX - paths.len()))?;
    cursor.end().map(|()| walk.found)
}

struct Walk<'a, 'b> {
    paths: &'b [Path],
    found: Found<'a>,
    /// Holds a key that had escapes.
    key: &'b mut Vec<u8>,
}

impl<'a> Walk<'a, '_> {
    /// Takes a value that the paths in `set` reach after `depth` steps.
    fn value(&mut self, cursor: &mut Cursor<'a>, depth: usize, set: u64) -> Option<()> {
        // Of duplicate keys the last one counts, with all that it holds.
        indices(set).for_each(|path| self.found[path] = None);
        let text = cursor.text_of(|cursor| self.children(cursor, depth, set))?;
        for path in indices(set).filter(|path| self.paths[*path].0.len() == depth) {
            self.found[path] = Raw::of_json(text);
        }
        Some(())
    }

    fn children(&mut self, cursor: &mut Cursor<'a>, depth: usize, set: u64) -> Option<()> {
        let paths = self.paths;
        if cursor.peek()? == b'[' {
            let mut index = 0;
            return cursor.elements(|cursor| {
                let inner = taking(paths, set, depth, |step| *step == Step::Index(index));
                index += 1;
                if inner == 0 { cursor.skip() } else { self.value(cursor, depth + 1, inner) }
            });
        }
        cursor.members(|cursor, key| {
            let key = match key {
                Raw::Plain(key) => key,
                Raw::Escaped(_) => {
                    self.key.clear();
                    key.push_to(self.key);
                    self.key.as_slice()
                }
            };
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
