//! Names the columns that would have spared a slow count its reading.

use std::collections::{BTreeMap, BTreeSet};

use super::{Judge, USUAL_COLUMNS, columns_of};
use crate::query::{Field, FieldSample, LINE, LogQuery, SettingsTable, StreamSettings, View, quote};

/// Above this many series, a field has too many values for its column to be of use.
pub(in crate::query) const SERIES_MAX: usize = 200;

/// So has a field whose sampled values are more than these, or larger together. A zone has ten times the events of a sample.
const VALUES_MAX: usize = 100;
const VALUES_BYTES_MAX: usize = 2_500;

/// The most commands of one warning.
const COMMANDS_MAX: usize = 4;

/// A count that columns could serve, to be compared with a sample of its events.
#[derive(Debug)]
pub struct ColumnAdvisor {
    pub(in crate::query) judge: Judge,
    /// The streams whose events it has read.
    pub(in crate::query) streams: BTreeSet<String>,
}

impl ColumnAdvisor {
    /// The patterns that a command would name, each with one of its streams and its settings.
    fn patterns(&self, settings: &SettingsTable) -> BTreeMap<String, (&String, StreamSettings)> {
        // A new pattern would take a stream away from the settings that it has.
        let (mut patterns, mut plain) = (BTreeMap::new(), Vec::new());
        for stream in &self.streams {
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
        patterns
    }

    /// The events to sample: those of one stream for each of the first few patterns.
    #[must_use]
    pub fn events(&self, settings: &SettingsTable) -> Vec<LogQuery> {
        let streams = self.patterns(settings).into_values().take(COMMANDS_MAX);
        streams
            .filter_map(|(stream, _)| LogQuery::parse(&format!("{{stream={}}}", quote(stream))).ok())
            .collect()
    }

    /// An empty sample.
    #[must_use]
    pub fn sample(&self) -> FieldSample {
        FieldSample::new(&self.judge.query.on_same_lines(Vec::new()))
    }

    /// A warning with the commands that declare the missing columns. None if none is missing, or if they would not help.
    #[must_use]
    pub fn warning(&self, sample: &FieldSample, settings: &SettingsTable) -> Option<String> {
        if sample.has_pushed && self.judge.query.view != View::Line {
            return None;
        }
        let command = |(pattern, (stream, own)): (String, (&String, StreamSettings))| {
            let wider = StreamSettings { columns: self.columns(sample, &own)?, ..own };
            self.judge.agrees_with(stream, &wider).then_some(())?;
            let list =
                wider.columns.iter().all(|path| !path.contains(',')).then(|| wider.columns.join(","))?;
            settings.clone().with(&pattern, wider).ok()?;
            Some(format!("`scribe streams set {} --columns {}`", shell_word(&pattern)?, shell_word(&list)?))
        };
        let commands: Vec<_> =
            self.patterns(settings).into_iter().filter_map(command).take(COMMANDS_MAX).collect();
        (!commands.is_empty()).then(|| {
            format!(
                "this count is slow because its fields are not columns. An admin can declare them with {}; that speeds up \
                 new events and those that are still on the node's disk",
                commands.join(" and ")
            )
        })
    }

    /// The present columns, and those that the count lacks.
    fn columns(&self, sample: &FieldSample, own: &StreamSettings) -> Option<Vec<String>> {
        let (judge, mut missing) = (&self.judge, BTreeSet::new());
        let present = if own.has_columns() { columns_of(&own.columns) } else { Vec::new() };
        let is_label = |name: &str| sample.fields.get(name).is_some_and(|field| field.is_label);
        // A name that no event has is more likely misspelt.
        let is_of_use = |name: &str| {
            sample.fields.get(name).map_or(USUAL_COLUMNS.contains(&name), |Field { values, .. }| {
                values.len() <= VALUES_MAX
                    && values.iter().map(String::len).sum::<usize>() <= VALUES_BYTES_MAX
            })
        };
        for (_, path) in judge.paths().filter(|(_, path)| present.iter().all(|column| column.path != **path))
        {
            path.name().is_none_or(|name| is_of_use(&name)).then_some(())?;
            missing.insert(path.to_string());
        }
        for name in &judge.names {
            let is_served = is_label(name)
                || judge.paths().any(|(own, _)| own == name)
                || present.iter().any(|column| column.name.as_ref() == Some(name));
            // Without a parser, only a shipper's metadata has values.
            let is_read =
                judge.parses_json() || sample.fields.get(name).is_some_and(|field| field.is_metadata);
            if !is_served && is_read {
                is_of_use(name).then_some(())?;
                missing.insert(sample.paths.get(name).unwrap_or(name).clone());
            }
        }
        // Any column brings the usual ones along.
        if missing.iter().any(|path| !USUAL_COLUMNS.contains(&&path[..])) {
            missing.retain(|path| !USUAL_COLUMNS.contains(&&path[..]));
        }
        let mut all = own.columns.clone();
        // A stream's columns are also the dashboard's table, which shows the event itself only with this one.
        let has_whole_event = all.is_empty() || all.pop_if(|last| last == LINE).is_some();
        all.extend(missing.iter().cloned().chain(has_whole_event.then(|| LINE.to_owned())));
        (!missing.is_empty() && judge.bind(&all, is_label).is_some()).then_some(all)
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
