//! Regular expressions. LogQL has Go's syntax (RE2), which is translated here where the `regex` crate reads it differently.

use std::fmt::Write;

use regex::{Regex, RegexBuilder};

use super::needs::Required;

const COMPILED_BYTES_MAX: usize = 1 << 20;
const NESTING_MAX: u32 = 64;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Extent {
    /// Any part of a line.
    Part,
    /// A whole value, in which `.` also matches a line break.
    Whole,
}

#[derive(Clone, Debug)]
pub(super) struct Pattern {
    regex: Regex,
    pub required: Required,
}

impl Pattern {
    /// The error is the reason alone.
    pub fn new(source: &str, extent: Extent) -> Result<Self, String> {
        let source = translate(source);
        // Parsed before it is anchored, so that `a)|(b` cannot close the group around it.
        let parsed = regex_syntax::ParserBuilder::new().nest_limit(NESTING_MAX).build().parse(&source);
        let tree = parsed.map_err(|error| match error {
            regex_syntax::Error::Parse(error) => error.kind().to_string(),
            regex_syntax::Error::Translate(error) => error.kind().to_string(),
            _ => "invalid syntax".to_owned(),
        })?;
        let source = if extent == Extent::Whole { format!("^(?s:{source})$") } else { source };
        let built = RegexBuilder::new(&source)
            .size_limit(COMPILED_BYTES_MAX)
            .dfa_size_limit(COMPILED_BYTES_MAX)
            .build();
        let regex = built.map_err(|error| match error {
            regex::Error::CompiledTooBig(_) => "it is too large; use smaller repetition counts",
            _ => "invalid syntax",
        })?;
        Ok(Self { regex, required: Required::of_pattern(&tree, extent) })
    }

    /// Bytes that are not UTF-8 count as U+FFFD, so `.*` passes over them.
    pub fn is_match(&self, text: &[u8]) -> bool {
        match str::from_utf8(text) {
            Ok(text) => self.regex.is_match(text),
            Err(_) => self.regex.is_match(&String::from_utf8_lossy(text)),
        }
    }
}

/// Invalid syntax is passed on, for the parser of `regex` to name.
fn translate(mut rest: &str) -> String {
    let mut out = String::with_capacity(rest.len());
    while let Some(character) = take(&mut rest) {
        match character {
            '\\' if rest.starts_with('Q') => {
                let (literal, after) = rest[1..].split_once("\\E").unwrap_or((&rest[1..], ""));
                regex_syntax::escape_into(literal, &mut out);
                rest = after;
            }
            '\\' => drop(escape(&mut rest, &mut out)),
            '[' => class(&mut rest, &mut out),
            // Go takes a brace literally unless it begins a count, as in `{"verb":`.
            '{' if !is_count(rest) => out.push_str("\\{"),
            _ => out.push(character),
        }
    }
    out
}

fn take(rest: &mut &str) -> Option<char> {
    let character = rest.chars().next()?;
    *rest = &rest[character.len_utf8()..];
    Some(character)
}

fn is_count(after_brace: &str) -> bool {
    let is_digit = |character: char| character.is_ascii_digit();
    let rest = after_brace.trim_start_matches(is_digit);
    after_brace.starts_with(is_digit)
        && rest.strip_prefix(',').unwrap_or(rest).trim_start_matches(is_digit).starts_with('}')
}

/// Translates what follows a backslash, and says whether it is one character.
fn escape(rest: &mut &str, out: &mut String) -> bool {
    let Some(letter) = take(rest) else {
        out.push('\\');
        return false;
    };
    let is_octal = |character: char| character.is_digit(8);
    match letter {
        'd' => out.push_str("[0-9]"),
        'D' => out.push_str("[^0-9]"),
        'w' => out.push_str("[0-9A-Za-z_]"),
        'W' => out.push_str("[^0-9A-Za-z_]"),
        's' => out.push_str(r"[\t\n\f\r ]"),
        'S' => out.push_str(r"[^\t\n\f\r ]"),
        'b' => out.push_str(r"(?-u:\b)"),
        'B' => out.push_str(r"(?-u:\B)"),
        '<' | '>' => out.push(letter),
        '0'..='7' if letter == '0' || rest.starts_with(is_octal) => {
            let (digits, after) = rest.split_at(rest.chars().take(2).take_while(|c| is_octal(*c)).count());
            let code = u32::from_str_radix(&format!("{letter}{digits}"), 8).unwrap_or_default();
            let _ = write!(out, "\\x{{{code:x}}}");
            *rest = after;
        }
        'p' | 'P' | 'x' if rest.starts_with('{') => {
            let (name, after) = rest[1..].split_once('}').unwrap_or((&rest[1..], ""));
            let _ = match (letter, name.strip_prefix('^')) {
                ('p', Some(name)) => write!(out, "\\P{{{name}}}"),
                ('P', Some(name)) => write!(out, "\\p{{{name}}}"),
                _ => write!(out, "\\{letter}{{{name}}}"),
            };
            *rest = after;
        }
        _ => {
            out.extend(['\\', letter]);
            let operands = usize::from(matches!(letter, 'p' | 'P')) + 2 * usize::from(letter == 'x');
            out.extend((0..operands).filter_map(|_| take(rest)));
        }
    }
    !matches!(letter, 'd' | 'D' | 'w' | 'W' | 's' | 'S' | 'p' | 'P')
}

/// Translates what follows `[`. Go has no nested classes, and no `&&`, `--` or `~~`.
fn class(rest: &mut &str, out: &mut String) {
    out.push('[');
    if let Some(after) = rest.strip_prefix('^') {
        out.push('^');
        *rest = after;
    }
    while !rest.is_empty() {
        if class_item(rest, out) && rest.starts_with('-') && !rest.starts_with("-]") {
            out.extend(take(rest));
            class_item(rest, out);
        }
        if rest.starts_with(']') {
            return out.extend(take(rest));
        }
    }
}

/// Translates one member of a class, and says whether it is one character.
fn class_item(rest: &mut &str, out: &mut String) -> bool {
    let after_name =
        rest.strip_prefix("[:").map(|name| name.trim_start_matches(|c: char| c.is_alphabetic() || c == '^'));
    if let Some(after) = after_name.and_then(|after| after.strip_prefix(":]")) {
        out.push_str(&rest[..rest.len() - after.len()]);
        *rest = after;
        return false;
    }
    match take(rest) {
        Some('\\') => return escape(rest, out),
        Some(character) => regex_syntax::escape_into(character.encode_utf8(&mut [0; 4]), out),
        None => {}
    }
    true
}
