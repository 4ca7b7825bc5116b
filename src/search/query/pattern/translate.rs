//! LogQL has Go's syntax (RE2), which is translated here where `regex-syntax` reads it differently.

use std::fmt::Write;

/// Invalid syntax is passed on, for `regex-syntax` to name.
pub(super) fn translate(mut rest: &str) -> String {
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
