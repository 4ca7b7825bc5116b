//! What makes a new line or label: the templates of `line_format` and `label_format`, and `decolorize`.

use memchr::memmem;

use super::{
    fields::{Fields, is_name},
    work::{Excess, Work},
};

/// Text with `{{.field}}` and `{{__line__}}`.
#[derive(Clone, Debug)]
pub(super) struct Template(Vec<Part>);

#[derive(Clone, Debug)]
enum Part {
    Text(String),
    Field(String),
    Line,
}

impl Template {
    /// The error is the reason alone.
    pub fn parse(mut rest: &str) -> Result<Self, String> {
        let mut parts = Vec::new();
        while let Some((text, after)) = rest.split_once("{{") {
            let (action, after) = after.split_once("}}").ok_or("the template has {{ without }}")?;
            let (text, action) =
                action.strip_prefix("- ").map_or((text, action), |action| (text.trim_end(), action));
            let (action, after) =
                action.strip_suffix(" -").map_or((action, after), |action| (action, after.trim_start()));
            parts.push(Part::Text(text.to_owned()));
            parts.push(match action.trim().strip_prefix('.') {
                Some(name) if is_name(name) => Part::Field(name.to_owned()),
                None if action.trim() == "__line__" => Part::Line,
                _ => {
                    let action: String = action.trim().chars().take(40).collect();
                    return Err(format!("{action:?} is not supported in a template: use only fields, as in {{{{.user_name}}}}, and {{{{__line__}}}}"));
                }
            });
            rest = after;
        }
        parts.push(Part::Text(rest.to_owned()));
        Ok(Self(parts))
    }

    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.0.iter().filter_map(|part| if let Part::Field(name) = part { Some(name.as_str()) } else { None })
    }

    pub fn reads_line(&self) -> bool {
        self.0.iter().any(|part| matches!(part, Part::Line))
    }

    /// Replaces `out` with the result, which may take as much memory as the fields have left.
    pub fn render(
        &self,
        line: &[u8],
        fields: &Fields,
        work: &mut Work,
        out: &mut Vec<u8>,
    ) -> Result<(), Excess> {
        out.clear();
        for part in &self.0 {
            let text = match part {
                Part::Text(text) => text.as_bytes(),
                Part::Field(name) => fields.get(name),
                Part::Line => line,
            };
            work.spend(10 + 2 * fields.count() + text.len() / 4)?;
            fields.has_room(out.len() + text.len()).then_some(()).ok_or(Excess::Fields)?;
            out.extend_from_slice(text);
        }
        Ok(())
    }
}

/// Replaces `out` with the line, less the control sequences of ANSI terminals.
pub(super) fn decolorize(line: &[u8], out: &mut Vec<u8>) {
    out.clear();
    let mut copied = 0;
    for at in memmem::find_iter(line, b"\x1b[") {
        let parameters =
            line[at + 2..].iter().take_while(|byte| matches!(byte, b'0'..=b'9' | b';' | b'?')).count();
        if line.get(at + 2 + parameters).is_some_and(u8::is_ascii_alphabetic) {
            out.extend_from_slice(&line[copied..at]);
            copied = at + 3 + parameters;
        }
    }
    out.extend_from_slice(&line[copied..]);
}
