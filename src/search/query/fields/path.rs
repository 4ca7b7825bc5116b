//! Paths into JSON: `resources[0].ARN`, `targets[*].id`, `annotations["authorization.k8s.io/decision"]`.
//!
//! A path that goes on at a string steps into the JSON that the string holds. Where no nested field has a value at `user.name`, the
//! path finds the flat key `"user.name"`, and in an OpenTelemetry event the field `user_name`.

use std::fmt;

use bytes::Bytes;
use smallvec::{SmallVec, smallvec};

use super::{Fields, Raw, Wanted, cursor::Cursor, otlp};
use crate::query::{
    Pushed,
    escapes::{find_pair, push_inner_unescaped, push_unescaped},
    work::{Excess, Work},
};

/// The most paths of one stage: a set of them is a `u64`.
pub(in crate::query) const PATHS_MAX: usize = 64;
const STEPS_MAX: usize = 32;

/// How many strings within each other a path steps into. Each is decoded and walked again.
const STRINGS_MAX: usize = 3;

/// The work of stepping into a string, and what each of its bytes takes beside the walk.
const STRING_WORK: usize = 100;
const STRING_BYTE_WORK: usize = 4;

/// Where a value lies in a JSON document.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Path(Vec<Step>);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Key(Vec<u8>),
    Index(usize),
    Each,
}

impl Path {
    /// What a user is told about a path that does not parse.
    pub const SYNTAX: &str =
        r#"expected a field path such as items[0].user["first name"], at most 32 levels deep"#;

    /// None for an invalid path.
    pub fn parse(text: &str) -> Option<Self> {
        // `$.a` is JSONPath.
        if text.starts_with("$.") {
            return None;
        }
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
                let (key, after) = name.split_at(name.find(ends_loose_key).unwrap_or(name.len()));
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

    /// Whether the value may lie in JSON within a string.
    pub(in crate::query) const fn may_enter_string(&self) -> bool {
        self.0.len() > 1
    }

    /// Whether a flat key can stand for several of its steps.
    pub(crate) fn has_flat_form(&self) -> bool {
        self.0.windows(2).any(|steps| matches!(steps, [Step::Key(_), Step::Key(_)]))
    }

    pub(super) fn steps(&self) -> &[Step] {
        &self.0
    }

    /// The number of its steps.
    pub(crate) const fn depth(&self) -> usize {
        self.0.len()
    }

    /// The keys from a depth on, up to the next array.
    pub(crate) fn keys_from(&self, depth: usize) -> impl Iterator<Item = &[u8]> {
        self.0
            .iter()
            .skip(depth)
            .map_while(|step| if let Step::Key(key) = step { Some(&key[..]) } else { None })
    }

    /// Whether the path is this one key.
    pub fn is_key(&self, key: &[u8]) -> bool {
        matches!(&self.0[..], [Step::Key(own)] if own == key)
    }

    /// The path's keys; none if it goes into an array.
    pub(super) fn keys(self) -> Option<Vec<Vec<u8>>> {
        self.0.into_iter().map(|step| if let Step::Key(key) = step { Some(key) } else { None }).collect()
    }

    /// Replaces `out` with the first value at the path, if there is one.
    pub fn read(&self, line: &[u8], out: &mut Vec<u8>) -> Option<()> {
        let value = match &self.0[..] {
            [Step::Key(key)] => Value::InLine(last_member(line, key, out)?),
            _ => find(line, std::slice::from_ref(self), 1, out).found.pop()?.into_iter().next()?,
        };
        out.clear();
        value.raw().push_to(out);
        Some(())
    }
}

/// How many of `keys` a flat key such as `user.name` stands for, from the first on. None for any other key.
pub(super) fn flat_steps<'a>(flat: &[u8], mut keys: impl Iterator<Item = &'a [u8]>) -> Option<usize> {
    let mut parts = flat.split(|byte| *byte == b'.');
    let steps = parts.try_fold(0, |steps, part| (keys.next()? == part).then_some(steps + 1))?;
    (steps > 1).then_some(steps)
}

/// Whether a key with this character needs brackets and quotes.
fn ends_loose_key(c: char) -> bool {
    c.is_control() || ".[]\",*:=!".contains(c)
}

/// Whether a key with this character is printed with brackets and quotes, which all releases read.
fn ends_key(c: char) -> bool {
    !c.is_alphanumeric() && !"_-@".contains(c)
}

/// As [`Path::parse`] reads it.
impl fmt::Display for Path {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().enumerate().try_for_each(|(at, step)| match step {
            Step::Index(index) => write!(f, "[{index}]"),
            Step::Each => f.write_str("[*]"),
            Step::Key(key) => match String::from_utf8_lossy(key) {
                key if key.is_empty() || key.contains(ends_key) => write!(f, "[\"{key}\"]"),
                key => write!(f, "{}{key}", if at == 0 { "" } else { "." }),
            },
        })
    }
}

/// Sets the fields of a line, and says whether it is JSON. What the line lacks is looked for in its `envelope`.
pub(super) fn extract(
    line: &[u8],
    envelope: Option<&[u8]>,
    (names, paths): (&[String], &[Path]),
    fields: &mut Fields,
    work: &mut Work,
) -> Result<bool, Excess> {
    let half_byte_work = paths.iter().map(Path::half_byte_work).sum::<usize>();
    work.spend(line.len() * half_byte_work / 2 + envelope.map_or(0, <[u8]>::len))?;
    let (all, values_max) = (u64::MAX >> (PATHS_MAX - paths.len()), fields.values_left() + 1);
    let walk = find(line, paths, values_max, &mut fields.name);
    work.spend(walk.further_work(half_byte_work))?;
    let Walk { mut found, is_json, has_flawed_string, .. } = walk;
    fields.has_other_flaw = has_flawed_string;
    if let Some(envelope) = envelope {
        let outer = taking(
            paths,
            all,
            0,
            |step| matches!(step, Step::Key(key) if matches!(&key[..], b"time" | b"labels" | b"line" | b"metadata")),
        );
        let lacks_any = |set| indices(set).any(|path| found[path].is_empty());
        if lacks_any(outer) || lacks_any(all) && Pushed::of(envelope).is_none() {
            let outer = find(envelope, paths, values_max, &mut fields.name);
            work.spend(outer.further_work(half_byte_work))?;
            fields.has_other_flaw |= !outer.is_json || outer.has_flawed_string;
            found
                .iter_mut()
                .zip(outer.found)
                .filter(|(own, _)| own.is_empty())
                .for_each(|(own, outer)| *own = outer);
        }
    }
    fields.name.clear();
    let (event, mut field_names, mut others) = (envelope.unwrap_or(line), Vec::new(), None);
    if fields.is_of_otlp {
        field_names.extend(
            paths.iter().zip(&found).map(|(path, values)| values.is_empty().then(|| otlp::field_at(path))?),
        );
        work.spend(2 * event.len() + STRING_WORK * paths.len())?;
        others = otlp::fields_of(event, field_names.iter().flatten().map(String::as_str));
        others.as_ref().map_or(Ok(()), Fields::check)?;
    }
    for (at, (name, values)) in names.iter().zip(found).enumerate() {
        if let Some((first, more)) = values.split_first() {
            let first = if paths[at].is_single() { first.raw() } else { first.raw().listed() };
            fields.set_key(Raw::Plain(name.as_bytes()), first, &Wanted::All);
            more.iter().for_each(|value| fields.add_element(value.raw()));
        } else if let Some((others, own)) = others.as_ref().zip(field_names.get(at).and_then(Option::as_ref))
            && !others.get(own).is_empty()
        {
            let is_literal = others.is_literal(own);
            let mut values = others
                .elements(own)
                .map(|text| if is_literal { Raw::Literal(text) } else { Raw::Plain(text) });
            values
                .by_ref()
                .take(1)
                .for_each(|first| fields.set_key(Raw::Plain(name.as_bytes()), first, &Wanted::All));
            values.for_each(|value| fields.add_element(value));
        }
    }
    Ok(is_json)
}

/// As [`find`] for a path of one key, which most time fields are. The seal does this for each event.
fn last_member<'a>(line: &'a [u8], wanted: &[u8], decoded: &mut Vec<u8>) -> Option<Raw<'a>> {
    let mut found = None;
    Cursor::new(line).members(|cursor, key| {
        if unescaped(key, decoded) != wanted {
            return cursor.skip();
        }
        found = cursor.text_of(Cursor::skip);
        // Ends the walk, unless a duplicate may follow.
        found.filter(|_| may_have_key(&line[line.len() - cursor.left_bytes()..], wanted)).map(drop)
    });
    Raw::of_json(found?)
}

/// False only if a text neither spells a key, nor has an escape that could.
#[inline]
fn may_have_key(mut text: &[u8], key: &[u8]) -> bool {
    // Bytes that are not UTF-8 can stand for U+FFFD.
    let (&[first, second, ..], true) = (key, key.is_ascii()) else { return true };
    while let Some(at) = find_pair(text, |a, b| (a == b'\\') | ((a == first) & (b == second))) {
        if text[at] == b'\\' || text[at..].starts_with(key) {
            return true;
        }
        text = &text[at + 1..];
    }
    false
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

/// A value that a path has found.
#[derive(Clone)]
enum Value<'a> {
    InLine(Raw<'a>),
    /// Its JSON, as a part of a decoded string. All values share that, so they take no more memory than the strings.
    InString(Bytes),
}

impl Value<'_> {
    fn raw(&self) -> Raw<'_> {
        match self {
            Self::InLine(raw) => *raw,
            Self::InString(json) => match &json[..] {
                [b'"', text @ .., b'"'] => Raw::Inner(text),
                json => Raw::unquoted(json),
            },
        }
    }
}

/// For each path, its values. Only `[*]` gives several.
type Found<'a> = SmallVec<[SmallVec<[Value<'a>; 1]>; 4]>;

/// The values of all paths, up to the first flaw. That takes one pass, and a second if the line has flat keys for some.
fn find<'a, 'b>(
    line: &'a [u8],
    paths: &'b [Path],
    elements_left: usize,
    key: &'b mut Vec<u8>,
) -> Walk<'a, 'b> {
    let (mut cursor, found) = (Cursor::new(line), smallvec![SmallVec::new(); paths.len()]);
    let (is_json, with_flat_keys, flat_keys_around, texts, texts_bytes) = Default::default();
    let mut walk = Walk {
        paths,
        found,
        elements_left,
        is_json,
        has_flawed_string: false,
        key,
        with_flat_keys,
        flat_keys_around,
        texts,
        texts_bytes,
    };
    let text = Text { strings_around: 0, keep: &|json| Raw::of_json(json).map(Value::InLine) };
    walk.is_json = matches!(cursor.peek(), Some(b'{' | b'['))
        && walk.value(&mut cursor, &text, 0, u64::MAX >> (PATHS_MAX - paths.len())).is_some()
        && cursor.end().is_some();
    // Each element of an array can have its own form.
    let again = indices(walk.with_flat_keys)
        .filter(|path| walk.found[*path].is_empty() || !paths[*path].is_single())
        .fold(0, |set, path| set | 1 << path);
    if again != 0 {
        for path in indices(again) {
            walk.elements_left += walk.found[path].drain(..).len().saturating_sub(1);
        }
        (walk.flat_keys_around, walk.texts_bytes) = (Some(0), walk.texts_bytes + line.len());
        walk.value(&mut Cursor::new(line), &text, 0, again);
    }
    walk
}

/// What a cursor is in: the line, or a decoded string.
struct Text<'a, 'c, 'k> {
    strings_around: usize,
    /// Makes a part of the text a value; none for `null`.
    keep: &'k dyn Fn(&'c [u8]) -> Option<Value<'a>>,
}

struct Walk<'a, 'b> {
    paths: &'b [Path],
    found: Found<'a>,
    /// How many more values are kept, beyond the first of each path.
    elements_left: usize,
    is_json: bool,
    /// Whether a path has stepped into a string that begins like an object, and is none.
    has_flawed_string: bool,
    /// Holds a key that had escapes.
    key: &'b mut Vec<u8>,
    /// The paths for which the line has a flat key.
    with_flat_keys: u64,
    /// In the second pass, how many flat keys lead to the current value.
    flat_keys_around: Option<usize>,
    /// The strings that were decoded, and the size of all that was walked after the line's first pass.
    texts: usize,
    texts_bytes: usize,
}

impl<'a> Walk<'a, '_> {
    const fn further_work(&self, half_byte_work: usize) -> usize {
        self.texts * STRING_WORK + self.texts_bytes * (STRING_BYTE_WORK + half_byte_work / 2)
    }

    /// Takes a value that the paths in `set` reach after `depth` steps.
    fn value<'c>(
        &mut self,
        cursor: &mut Cursor<'c>,
        text: &Text<'a, 'c, '_>,
        depth: usize,
        set: u64,
    ) -> Option<()> {
        // Of duplicate keys the last one counts, with all that it holds.
        indices(if self.flat_keys_around.is_none() { set } else { 0 })
            .filter(|path| !self.paths[*path].0[..depth].contains(&Step::Each))
            .for_each(|path| self.found[path].clear());
        let json = cursor.text_of(|cursor| self.children(cursor, text, depth, set))?;
        for path in indices(set).filter(|path| self.paths[*path].0.len() == depth) {
            let found = &mut self.found[path];
            match self.flat_keys_around.filter(|_| self.paths[path].is_single()) {
                Some(0) => continue,
                Some(_) if json != b"null" => found.clear(),
                _ => {}
            }
            if let Some(left) = self.elements_left.checked_sub(usize::from(!found.is_empty()))
                && let Some(value) = (text.keep)(json)
            {
                found.push(value);
                self.elements_left = left;
            }
        }
        if let [b'"', string @ .., b'"'] = json
            && matches!(string, [b'{' | b'[' | b' ' | b'\\', ..])
            && text.strings_around < STRINGS_MAX
            && indices(set).any(|path| self.paths[path].0.len() > depth)
        {
            self.enter(string, text.strings_around, depth, set);
        }
        Some(())
    }

    /// Walks the JSON in a string, up to its first flaw. That is no flaw of the line.
    fn enter(&mut self, string: &[u8], strings_around: usize, depth: usize, set: u64) {
        (self.texts, self.texts_bytes) = (self.texts + 1, self.texts_bytes + string.len());
        let mut decoded = Vec::with_capacity(string.len());
        if strings_around == 0 {
            push_unescaped(string, &mut decoded);
        } else {
            push_inner_unescaped(string, &mut decoded);
        }
        let decoded = Bytes::from(decoded);
        let keep = |json: &[u8]| (json != b"null").then(|| Value::InString(decoded.slice_ref(json)));
        let text = Text { strings_around: strings_around + 1, keep: &keep };
        let mut cursor = Cursor::new(&decoded);
        let is_object = cursor.peek() == Some(b'{');
        let is_whole = self.children(&mut cursor, &text, depth, set).and_then(|()| cursor.end()).is_some();
        self.has_flawed_string |= is_object && !is_whole;
    }

    fn children<'c>(
        &mut self,
        cursor: &mut Cursor<'c>,
        text: &Text<'a, 'c, '_>,
        depth: usize,
        set: u64,
    ) -> Option<()> {
        let paths = self.paths;
        if cursor.peek()? == b'[' {
            let mut index = 0;
            return cursor.elements(|cursor| {
                let inner =
                    taking(paths, set, depth, |step| *step == Step::Index(index) || *step == Step::Each);
                index += 1;
                if inner == 0 { cursor.skip() } else { self.value(cursor, text, depth + 1, inner) }
            });
        }
        // Most keys are ruled out by their length, without a look at each path.
        let mut lengths = 0;
        for path in indices(set) {
            let mut start = 0;
            for key in paths[path].keys_from(depth) {
                lengths |= length_bit(start + key.len());
                start += key.len() + 1;
            }
        }
        if lengths == 0 {
            return cursor.skip();
        }
        cursor.members(|cursor, key| {
            let key = unescaped(key, self.key);
            if lengths & length_bit(key.len()) == 0 {
                return cursor.skip();
            }
            let inner = taking(paths, set, depth, |step| matches!(step, Step::Key(own) if own == key));
            let (mut flat, mut flat_depth) = (0, depth);
            for path in indices(if key.contains(&b'.') { set } else { 0 }) {
                if let Some(steps) = flat_steps(key, paths[path].keys_from(depth)) {
                    (flat, flat_depth) = (flat | 1 << path, depth + steps);
                }
            }
            self.with_flat_keys |= flat;
            if let Some(around) = self.flat_keys_around.filter(|_| flat != 0) {
                self.flat_keys_around = Some(around + 1);
                self.value(&mut cursor.clone(), text, flat_depth, flat);
                self.flat_keys_around = Some(around);
            }
            if inner == 0 { cursor.skip() } else { self.value(cursor, text, depth + 1, inner) }
        })
    }
}

const fn length_bit(key_bytes: usize) -> u64 {
    1 << (key_bytes % 64)
}

/// The paths of a set whose step at this depth is taken.
#[inline]
fn taking(paths: &[Path], set: u64, depth: usize, is_taken: impl Fn(&Step) -> bool) -> u64 {
    indices(set)
        .filter(|path| paths[*path].0.get(depth).is_some_and(&is_taken))
        .fold(0, |set, path| set | 1 << path)
}

pub(super) fn indices(mut set: u64) -> impl Iterator<Item = usize> {
    std::iter::from_fn(move || {
        let lowest = (set != 0).then(|| set.trailing_zeros() as usize)?;
        set &= set - 1;
        Some(lowest)
    })
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*, sample::select};

    use super::*;

    proptest! {
        #[test]
        fn the_walk_for_one_key_ends_early_with_the_value_of_a_whole_walk(
            members in vec((select(vec!["time", "time", r"\u0074ime", "tip", "a"]), select(vec!["1", "2", "null", r#"{"time":3}"#])), 0..6),
            gap in 0..40usize,
        ) {
            let members = Vec::from_iter(members.iter().map(|(key, value)| format!(r#"{:gap$}"{key}":{value}"#, "")));
            let (line, path) = (format!("{{{}}}", members.join(",")), [Path::parse("time").unwrap()]);
            let mut key = Vec::new();
            let whole = find(line.as_bytes(), &path, 1, &mut key).found[0].first().map(|value| value.raw().bytes().to_vec());
            let early = last_member(line.as_bytes(), b"time", &mut key).map(|value| value.bytes().to_vec());
            prop_assert_eq!(early, whole);
        }
    }
}
