//! Names the columns that would have spared a slow count its reading.

use std::collections::{BTreeMap, BTreeSet};

use super::{Judge, USUAL_COLUMNS, columns_of};
use crate::query::{FieldSample, LogQuery, SettingsTable, StreamSettings, View};

/// Above this many series, a field has too many values for its column to be of use.
pub(in crate::query) const SERIES_MAX: usize = 200;

/// So has a field with more values among the sampled events.
const VALUES_MAX: usize = 100;

/// A stream's columns are also the dashboard's table, which shows the event itself only with this one.
const WHOLE_EVENT: &str = "__line__";

/// The most commands of one warning.
const COMMANDS_MAX: usize = 3;

/// A count that columns could serve, to be compared with a sample of its events.
#[derive(Debug)]
pub struct ColumnAdvisor(pub(in crate::query) Judge);

impl ColumnAdvisor {
    /// The events to sample.
    #[must_use]
    pub fn events(&self) -> LogQuery {
        LogQuery::new(self.0.query.selector.clone())
    }

    /// An empty sample.
    #[must_use]
    pub fn sample(&self) -> FieldSample {
        FieldSample::new(&self.0.query.on_same_lines(Vec::new()))
    }

    /// A warning with the commands that declare the missing columns. None if none is missing, or if they would not help.
    #[must_use]
    pub fn warning(&self, sample: &FieldSample, settings: &SettingsTable) -> Option<String> {
        if sample.has_pushed && self.0.query.view != View::Line {
            return None;
        }
        // A new pattern would take a stream away from the settings that it has.
        let (mut patterns, mut plain) = (BTreeMap::new(), Vec::new());
        for stream in &sample.streams {
            match settings.of(stream) {
                Some((pattern, own)) => drop(patterns.insert(pattern.clone(), (stream, own.clone()))),
                None => plain.push(stream),
            }
        }
        if let (Some(first), Some(last)) = (plain.first(), plain.last()) {
            let common: String =
                first.chars().zip(last.chars()).map_while(|(a, b)| (a == b).then_some(a)).collect();
            let pattern = if first == last { common } else { common + "*" };
            patterns.insert(pattern, (*first, StreamSettings::default()));
        }
        let command = |(pattern, (stream, own)): (String, (&String, StreamSettings))| {
            let wider = StreamSettings { columns: self.columns(sample, &own)?, ..own };
            self.0.agrees_with(stream, &wider).then_some(())?;
            let list =
                wider.columns.iter().all(|path| !path.contains(',')).then(|| wider.columns.join(","))?;
            settings.clone().with(&pattern, wider).ok()?;
            Some(format!("`scribe streams set {} --columns {}`", shell_word(&pattern)?, shell_word(&list)?))
        };
        let commands: Vec<_> = patterns.into_iter().filter_map(command).take(COMMANDS_MAX).collect();
        (!commands.is_empty()).then(|| {
            format!(
                "this count is slow because its fields are not columns. An admin can declare them with {}; that speeds up \
                 new events and those that are still on the node's disk",
                commands.join(" and ")
            )
        })
    }

    /// The present columns, and then those that the count lacks.
    fn columns(&self, sample: &FieldSample, own: &StreamSettings) -> Option<Vec<String>> {
        let present = if own.has_columns() { columns_of(&own.columns) } else { Vec::new() };
        let is_label = |name: &str| sample.fields.get(name).is_some_and(|field| field.is_label);
        let has_few_values =
            |name: &str| sample.fields.get(name).is_none_or(|field| field.values.len() <= VALUES_MAX);
        let mut missing = BTreeSet::new();
        for (_, path) in self.0.paths().filter(|(_, path)| present.iter().all(|column| column.path != **path))
        {
            path.name().is_none_or(|name| has_few_values(&name)).then_some(())?;
            missing.insert(path.to_string());
        }
        for name in &self.0.names {
            let is_served = is_label(name)
                || self.0.paths().any(|(own, _)| own == name)
                || present.iter().any(|column| column.name.as_ref() == Some(name));
            // Without a parser, only a shipper's metadata has values.
            let is_read =
                self.0.parses_json() || sample.fields.get(name).is_some_and(|field| field.is_metadata);
            if !is_served && is_read {
                has_few_values(name).then_some(())?;
                missing.insert(sample.paths.get(name).unwrap_or(name).clone());
            }
        }
        // Any column brings the usual ones along.
        if missing.iter().any(|path| !USUAL_COLUMNS.contains(&&path[..])) {
            missing.retain(|path| !USUAL_COLUMNS.contains(&&path[..]));
        }
        let mut all: Vec<_> = own.columns.iter().chain(&missing).cloned().collect();
        all.extend(own.columns.is_empty().then(|| WHOLE_EVENT.to_owned()));
        (!missing.is_empty() && self.0.bind(&all, is_label).is_some()).then_some(all)
    }
}

/// The text as one argument of a shell's command; none where quotes would not do.
fn shell_word(text: &str) -> Option<String> {
    if text.starts_with('-') || text.contains(|c: char| c.is_control() || "'`".contains(c)) {
        return None;
    }
    let is_plain = text.chars().all(|c| c.is_ascii_alphanumeric() || "_-.,@".contains(c));
    Some(if is_plain { text.to_owned() } else { format!("'{text}'") })
}
