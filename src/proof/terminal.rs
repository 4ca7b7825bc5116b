//! Keeps stored text from controlling a terminal or reordering what it shows. Pipes and files get exact bytes.

use std::io::{self, Write};

/// The codes of the command line's colours, without their escape character.
const COLOURS: [&str; 5] = ["[0m", "[1m", "[31m", "[32m", "[33m"];

/// Standard output. On a terminal, everything that is written passes [`escape`], except for the program's own colours.
#[derive(Debug)]
pub struct Guarded<W> {
    pub out: W,
    pub is_terminal: bool,
}

impl<W: Write> Write for Guarded<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if !self.is_terminal {
            return self.out.write(bytes);
        }
        self.out.write_all(escape_except(bytes, &COLOURS).as_bytes()).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

/// The text as one argument of a shell's command.
#[must_use]
pub fn shell_word(text: &str) -> String {
    let text = printable(text.as_bytes(), usize::MAX);
    let is_plain =
        !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || "+-./:=_@".contains(c));
    if is_plain { text } else { format!("'{}'", text.replace('\'', r"'\''")) }
}

/// Text for a terminal. Control characters other than newline and tab, and bidirectional controls, become `\u001b`,
/// which means the same within JSON. Bytes that are not UTF-8 become `\xff`.
#[must_use]
pub fn escape(bytes: &[u8]) -> String {
    escape_except(bytes, &[])
}

/// Text as it is; control characters and bytes that are no text as `\n`, `\u{1b}`, `\xff`.
#[must_use]
pub fn printable(bytes: &[u8], chars_max: usize) -> String {
    let mut out = String::with_capacity(bytes.len().min(chars_max));
    let mut chars = 0;
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            if chars == chars_max {
                out.push('…');
                return out;
            }
            chars += 1;
            if character.is_control() { out.extend(character.escape_default()) } else { out.push(character) }
        }
        for byte in chunk.invalid() {
            if chars == chars_max {
                out.push('…');
                return out;
            }
            chars += 1;
            out.push_str(&format!("\\x{byte:02x}"));
        }
    }
    out
}

fn escape_except(bytes: &[u8], codes: &[&str]) -> String {
    let mut out = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        let text = chunk.valid();
        for (at, character) in text.char_indices() {
            let is_code = character == '\x1b' && codes.iter().any(|code| text[at + 1..].starts_with(code));
            match is_unsafe(character) && !is_code {
                true => out.push_str(&format!("\\u{:04x}", u32::from(character))),
                false => out.push(character),
            }
        }
        out.extend(chunk.invalid().iter().map(|byte| format!("\\x{byte:02x}")));
    }
    out
}

fn is_unsafe(character: char) -> bool {
    match character {
        '\n' | '\t' => false,
        // Unicode's Bidi_Control, and the separators of lines and paragraphs.
        '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => true,
        _ => character.is_control(),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn only_the_programs_colours_pass() {
        let written = |is_terminal, text: &str| {
            let mut guarded = Guarded { out: Vec::new(), is_terminal };
            guarded.write_all(text.as_bytes()).unwrap();
            String::from_utf8(guarded.out).unwrap()
        };
        let text = "\x1b[31mé\x1b[0m\t\x1b[2J\u{202e}\u{9b}\r\n";
        assert_eq!(written(true, text), "\x1b[31mé\x1b[0m\t\\u001b[2J\\u202e\\u009b\\u000d\n");
        assert_eq!(written(false, text), text);
        assert_eq!(escape(b"\x1b[31m\xff"), "\\u001b[31m\\xff");
    }

    proptest! {
        #[test]
        fn escaped_json_means_the_same(text in "[\\x00-\\xa0\u{2020}-\u{2070}]{0,40}") {
            let escaped = escape(serde_json::to_string(&text).unwrap().as_bytes());
            prop_assert!(!escaped.chars().any(is_unsafe));
            prop_assert_eq!(serde_json::from_str::<String>(&escaped).unwrap(), text);
        }
    }
}
