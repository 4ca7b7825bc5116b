//! Tells the events whose cells may lack a value because no parser could read all of them, so that an export can say so.

use types::error::Result;

use super::Columns;
use crate::query::{
    Event,
    fields::is_cut_logfmt,
    log::{ERROR, Format, Stage},
};

/// What the paths of some columns have met in an event.
#[derive(Clone, Copy, Debug)]
pub(super) struct Reading {
    /// Whether the stored event was read, without a matcher.
    pub is_walked: bool,
    /// Whether the line is no valid object or array.
    pub is_invalid: bool,
    /// Whether the line's envelope has a flaw, or the JSON in a string that a path steps into.
    pub has_other_flaw: bool,
    pub lacks_value: bool,
    /// Whether a `pattern` or `regexp` has not filled a column that it names.
    pub lacks_capture: bool,
}

pub(super) fn parses_text(stages: &[Stage]) -> bool {
    stages
        .iter()
        .any(|stage| matches!(stage, Stage::Extract(Format::Logfmt | Format::Shape(_) | Format::Groups(_))))
}

pub(super) fn captures(stages: &[Stage], name: &str) -> bool {
    stages.iter().any(|stage| match stage {
        Stage::Extract(Format::Shape(shape)) => shape.names().any(|own| own == name),
        Stage::Extract(Format::Groups(pattern)) => pattern.group_names().any(|own| own == name),
        _ => false,
    })
}

pub(super) fn parses_made_line(stages: &[Stage]) -> bool {
    let mut later = stages.iter().skip_while(|stage| !stage.changes_line());
    later.any(|stage| matches!(stage, Stage::Extract(Format::Json | Format::JsonPaths { .. })))
}

impl Columns {
    /// Whether the event that was just read may have a value that its cells lack.
    ///
    /// Flawed JSON always may, since a list can be cut short, and the last of duplicate keys counts. Text may if a path has found
    /// nothing, unless a column has the text, or the query parses it to its end.
    pub(super) fn may_lack_values(&mut self, event: &Event<'_>, reading: Reading) -> Result<bool> {
        let line = if reading.is_walked { event.line } else { self.by_path.line(event) };
        let first = if reading.is_invalid { line.trim_ascii_start().first().copied() } else { None };
        let is_flawed = match first {
            Some(b'{') => true,
            // For any other path, `[INFO] ready` is text.
            Some(b'[') => self.paths.iter().any(|path| path.keys_from(0).next().is_none()),
            _ => false,
        };
        let is_cut = first.is_some() && reading.lacks_value && self.parses_logfmt && is_cut_logfmt(line);
        Ok(match &mut self.of_made_line {
            _ if is_flawed || is_cut || reading.has_other_flaw => true,
            _ if reading.lacks_capture && self.of_line.is_none() => true,
            _ if !reading.lacks_value => false,
            Some(matcher) => matcher.fields_of_match(event)?.has(ERROR),
            None => first.is_some() && !self.reads_text,
        })
    }
}
