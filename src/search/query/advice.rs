//! What a valid query probably does not mean, judged by the fields that a sample of its streams really has.

use base::spelling::nearest;

use super::{
    FieldSample, Query, Selector, View,
    fields::{DETECTED_LEVEL, EXTRACTED, LEVEL, is_of_envelope},
    log::{ERROR, Expected, Format, LogQuery, Needle, SENDER, STREAM, Stage, TextTest, is_reserved},
    sample::Field,
};

/// Names that are looked at, and warnings that are given.
const USES_MAX: usize = 32;
const WARNINGS_MAX: usize = 3;

/// Grafana groups by these on its own.
const OPTIONAL: [&str; 3] = [LEVEL, DETECTED_LEVEL, "__error_details__"];

/// A place where a query names a field.
#[derive(Clone, Debug)]
struct Use {
    name: String,
    test: Option<TextTest>,
    is_in_selector: bool,
    /// Whether a stage before it can make fields.
    is_parsed: bool,
    /// Whether the result leaves open that the events have the field.
    is_doubtful: bool,
}

/// The fields that a query names, to be compared with a sample.
#[derive(Clone, Debug)]
pub struct Advisor {
    log: LogQuery,
    uses: Vec<Use>,
    is_empty: bool,
    /// Whether the reader names the line field by a flag, as for evidence, and not in a stream's settings.
    has_line_flag: bool,
}

impl Query {
    /// None if a sample could say nothing about the result, which `is_empty` or not.
    #[must_use]
    pub fn advisor(&self, is_empty: bool) -> Option<Advisor> {
        let (log, mut uses) = (self.log()?, Vec::new());
        let mut add = |name: &str, test: Option<&TextTest>, is_in_selector, is_parsed, has_to_match: bool| {
            // A result shows that the fields which have to match exist. It does not show that they are the line's own.
            let is_doubtful = is_empty || !has_to_match;
            let may_be_hidden = is_parsed && log.line_settings().is_some() && !is_reserved(name.as_bytes());
            // Most queries name the ledger's labels and mean them. Those are not worth a sample.
            let may_clash = if is_in_selector {
                is_empty && (name != STREAM || log.selector.has_labels())
            } else {
                name != ERROR && (is_parsed || log.selector.has_labels() || is_empty && test.is_some())
            };
            // `| json` writes `_` for each letter outside ASCII, so such a name may stand for several fields.
            let may_collide = is_parsed && name.contains("__") && !name.starts_with("__error");
            let is_worth_a_look =
                may_be_hidden || may_collide || is_doubtful && (may_clash || !is_reserved(name.as_bytes()));
            if is_worth_a_look && uses.len() < USES_MAX {
                let (name, test) = (name.to_owned(), test.cloned());
                uses.push(Use { name, test, is_in_selector, is_parsed, is_doubtful });
            }
        };
        log.selector.tests().for_each(|(name, test)| add(name, Some(test), true, false, !test.is_negated));
        let mut is_parsed = false;
        for stage in &log.stages {
            match stage {
                Stage::Filter(filter) => filter.conditions().into_iter().for_each(|(name, test)| {
                    let has_to_match = test.map_or(!is_reserved(name.as_bytes()), |test| !test.is_negated);
                    add(name, test, false, is_parsed, has_to_match);
                }),
                Stage::Drop(_) | Stage::Keep(_) | Stage::Line(_) | Stage::Decolorize => {}
                _ => {
                    stage.reads().into_iter().for_each(|name| add(name, None, false, is_parsed, false));
                    is_parsed = true;
                }
            }
        }
        if let Self::Metric(metric) = self
            && let Some(part) = metric.parts().into_iter().find(|part| part.range().is_some())
        {
            let names = part.named_labels();
            let is_histogram = names.iter().any(|name| name == DETECTED_LEVEL);
            for name in names.iter().filter(|name| !is_histogram || !OPTIONAL.contains(&name.as_str())) {
                add(name, None, false, is_parsed, OPTIONAL.contains(&name.as_str()));
            }
            if let Some((name, _)) = part.range().and_then(|range| range.unwrap.as_ref()) {
                add(name, None, false, is_parsed, !is_reserved(name.as_bytes()));
            }
        }
        (!uses.is_empty() || log.may_lack_line_field(is_empty)).then(|| Advisor {
            log: log.clone(),
            uses,
            is_empty,
            has_line_flag: false,
        })
    }

    /// Names a sender that the query may fail to exclude.
    #[must_use]
    pub fn warning(&self) -> Option<String> {
        let name = self.log()?.conditions().find_map(|condition| match condition {
            (SENDER, Some(TextTest { expected: Expected::Text(name), is_negated: true }))
                if !name.is_empty() && !name.contains('#') =>
            {
                Some(name)
            }
            _ => None,
        })?;
        Some(format!(
            "sender!={name:?} does not exclude API keys from `scribe access create`, because their names end in #ID; \
             use a pattern such as sender!~\"ann(#.*)?\""
        ))
    }
}

impl LogQuery {
    /// Whether the query would probably miss its aim on OpenTelemetry's events. `| json` knows them, so a result excuses it.
    fn may_lack_line_field(&self, is_empty: bool) -> bool {
        let mut stages = self.stages.iter().take_while(|stage| !stage.changes_line());
        let parses = stages.any(|stage| match stage {
            Stage::Extract(Format::Json | Format::JsonPaths { .. }) => is_empty,
            _ => matches!(stage, Stage::Extract(_)),
        });
        let has_it = self.settings.is_some() && self.selector.only_stream().is_some();
        self.view == View::Line && !has_it && (parses || !self.line_filters.is_empty())
    }

    /// Whether a filter asks for text that could stand in another case.
    #[must_use]
    pub fn looks_for_letters(&self) -> bool {
        let has_letters =
            |text: &str| text.chars().any(|letter| letter.is_lowercase() || letter.is_uppercase());
        let (mut lines, mut tests) = (Vec::from_iter(&self.line_filters), Vec::new());
        for stage in &self.stages {
            match stage {
                Stage::Line(filter) => lines.push(filter),
                Stage::Filter(filter) => {
                    tests.extend(filter.conditions().into_iter().filter_map(|(_, test)| test))
                }
                _ => {}
            }
        }
        let mut needles = lines.iter().filter(|filter| !filter.is_negated).flat_map(|filter| &filter.any_of);
        needles.any(|needle| match needle {
            Needle::Text(finder, _) => has_letters(&String::from_utf8_lossy(finder.needle())),
            Needle::Pattern(_) => true,
            Needle::Address(_) => false,
        }) || tests.iter().any(|test| {
            test.equal_to().is_some_and(has_letters) || test.pattern().is_some() && !test.is_negated
        })
    }

    fn conditions(&self) -> impl Iterator<Item = (&str, Option<&TextTest>)> {
        let of_stages = self.stages.iter().flat_map(|stage| {
            if let Stage::Filter(filter) = stage { filter.conditions() } else { Vec::new() }
        });
        self.selector.tests().map(|(name, test)| (name, Some(test))).chain(of_stages)
    }
}

impl Advisor {
    /// How many of the newest events make a sample.
    pub const EVENTS: usize = 200;

    /// For a command that takes `--line-field`.
    #[must_use]
    pub fn with_line_flag(self) -> Self {
        Self { has_line_flag: true, ..self }
    }

    /// The events to sample: those of the selector, and if there are none, those of its streams. The ledger's labels in
    /// it may be what is wrong: an empty result is sampled without `sender`, and last by a shipper's labels alone.
    #[must_use]
    pub fn selectors(&self) -> Vec<Selector> {
        let selector = &self.log.selector;
        let only = |keeps: &dyn Fn(&str) -> bool| {
            Selector(selector.0.iter().filter(|(name, _)| keeps(name)).cloned().collect())
        };
        let mut all = vec![only(&|name| name != SENDER || !self.is_empty)];
        if selector.has_labels() {
            let of_shipper = only(&|name| name != STREAM && name != SENDER);
            all.push(selector.of_streams());
            all.extend((self.is_empty && !all[1].0.is_empty()).then_some(of_shipper));
        }
        all
    }

    /// Whether the query names fields. If not, the newest event is sample enough.
    #[must_use]
    pub const fn names_fields(&self) -> bool {
        !self.uses.is_empty()
    }

    /// An empty sample, which runs the query's stages but removes no field.
    #[must_use]
    pub fn sample(&self) -> FieldSample {
        let mut log = self.log.clone();
        log.stages.retain(|stage| !matches!(stage, Stage::Drop(_) | Stage::Keep(_)));
        // Beside a result, a label gets no warning, and a parsed field that exists only where a label or metadata hides it.
        let is_plain =
            |used: &Use| (used.is_parsed || log.view == View::Line) && !is_reserved(used.name.as_bytes());
        if self.is_empty || !self.uses.iter().all(is_plain) {
            return FieldSample::new(&log);
        }
        FieldSample::until_given(
            &log,
            self.uses.iter().map(|used| (used.name.clone(), !used.is_parsed)).collect(),
        )
    }

    /// What the sample says about the query's fields.
    #[must_use]
    pub fn warnings(&self, sample: &FieldSample) -> Vec<String> {
        let mut warnings: Vec<_> = self
            .uses
            .iter()
            .filter(|_| sample.is_telling())
            .filter_map(|used| self.warning(used, sample))
            .collect();
        warnings.dedup();
        warnings.truncate(WARNINGS_MAX);
        if let Some(stream) =
            sample.otlp_stream.as_ref().filter(|_| self.log.may_lack_line_field(self.is_empty))
        {
            let remedy = match self.has_line_flag {
                true => "add --line-field body".to_owned(),
                false => format!(
                    "run `scribe streams set {stream} --line-field body`. To keep the JSON, use view=stored or --view stored"
                ),
            };
            warnings.push(format!(
                "{stream} has OpenTelemetry events and no line_field, so line filters and parsers see the whole JSON. \
                 To search only the body, {remedy}"
            ));
        }
        warnings
    }

    fn warning(&self, used: &Use, sample: &FieldSample) -> Option<String> {
        let Use { name, is_in_selector, is_parsed, is_doubtful, .. } = used;
        if is_reserved(name.as_bytes()) {
            return self.clash(used, sample);
        }
        let hidden = collision(name, sample).or_else(|| self.hidden(used, sample));
        if hidden.is_some() || !is_doubtful || used.test.is_none() && OPTIONAL.contains(&name.as_str()) {
            return hidden;
        }
        let is_renamed =
            self.log.stages.iter().any(|stage| matches!(stage, Stage::Rename { old, .. } if old == name));
        let is_of_push = *is_parsed
            && (sample.has_pushed && is_of_envelope(name)
                || sample.line_fields.iter().any(|field| field.owns(name)));
        let is_line = self.log.view == View::Line;
        let Some(field) = sample.fields.get(name) else {
            return (!is_renamed && !is_of_push).then(|| missing(used, sample, self.has_line_flag));
        };
        let parser = field.parsers.first().unwrap_or(&"json");
        let is_derived = name == DETECTED_LEVEL || sample.otlp_stream.is_some();
        // The sample's query has no grouping, so its result lacks the metadata that only `by` or `unwrap` names.
        let is_of_otlp = sample.otlp_stream.is_some() && used.test.is_none() && !name.starts_with("body");
        if *is_in_selector && !field.is_label {
            let stage = if field.is_metadata { String::new() } else { format!("| {parser} ") };
            Some(format!(
                "{name} is a field and not a label, so it is empty in a selector: filter by {stage}| {name}=…"
            ))
        } else if *is_in_selector
            || is_renamed
            || is_of_push
            || (*is_parsed || is_line && is_derived) && field.is_in_result
            || is_line && (field.is_label || field.is_metadata || is_of_otlp)
        {
            similar_value(used, field).filter(|_| self.is_empty)
        } else if !is_line && sample.has_pushed {
            Some(format!(
                "{name} is a field of entries pushed through the Loki API; to query it, use view=line or --view line"
            ))
        } else {
            Some(format!("the field {name} is empty in every event: add | {parser} before it"))
        }
    }

    /// Whether the query has this name anywhere, and so probably knows what it means.
    fn names(&self, name: &str) -> bool {
        self.log.conditions().any(|(other, _)| other == name)
            || self.uses.iter().any(|other| other.name == name)
    }

    /// Names the line's own field where a label or a field beside the line has taken its name.
    fn hidden(
        &self,
        Use { name, test, is_in_selector, is_parsed, .. }: &Use,
        sample: &FieldSample,
    ) -> Option<String> {
        let own = format!("{name}{EXTRACTED}");
        let (outer, inner) = (sample.fields.get(name)?, sample.fields.get(&own)?);
        let parser = inner.parsers.first().filter(|_| outer.is_label || outer.is_metadata)?;
        let is_meant = if *is_parsed { inner.is_in_result } else { self.is_empty && test.is_some() };
        let behind = if *is_parsed { String::new() } else { format!(", after | {parser}") };
        let what = if outer.is_label { "a label" } else { "a field beside the line" };
        (is_meant
            && !is_in_selector
            && self.log.view == View::Line
            && inner.values != outer.values
            && !self.names(&own))
        .then(|| format!("{name} is {what}; for the line's own field of that name, use {own}{behind}"))
    }

    /// Names the events' own field where the query may have taken one of the ledger's labels for it.
    fn clash(
        &self,
        Use { name, test, is_in_selector, is_parsed, .. }: &Use,
        sample: &FieldSample,
    ) -> Option<String> {
        let own = format!("{name}{EXTRACTED}");
        let field = sample.fields.get(&own)?;
        let is_given = field.is_label || field.is_metadata;
        let values = test.as_ref().map_or_else(Vec::new, TextTest::whole_values);
        let is_meant = if *is_in_selector && name == STREAM {
            let is_selected = |value: &String| field.is_label && Selector::is_output(value.as_bytes());
            let is_narrowed = self.log.selector.only_stream().is_some();
            values.iter().any(|value| field.values.contains(value) && (is_narrowed || !is_selected(value)))
        } else {
            is_given || *is_parsed && field.is_in_result || self.is_empty && test.is_some()
        };
        let parser = field.parsers.first().filter(|_| !is_given && !is_parsed);
        let behind = parser.map_or_else(String::new, |parser| format!(", after | {parser}"));
        (is_meant && !self.names(&own)).then(|| {
            format!("{name} is a built-in label; for the event field of that name, use {own}{behind}")
        })
    }
}

/// Names the fields that `| json` gives the same name.
fn collision(name: &str, sample: &FieldSample) -> Option<String> {
    let mut paths = sample.foreign_paths.get(name)?.iter().map(|path| super::quote(path));
    let (first, second) = (paths.next()?, paths.next()?);
    Some(format!(
        "| json calls both {first} and {second} {name}, and one hides the other: name the field yourself, as in | json field={first}"
    ))
}

/// Names a sampled value that is almost the wanted one: in another case, or with more behind it.
fn similar_value(Use { name, test, .. }: &Use, field: &Field) -> Option<String> {
    let wanted =
        test.as_ref()?.equal_to().filter(|wanted| !wanted.is_empty() && !field.values.contains(*wanted))?;
    let lower = wanted.to_lowercase();
    if let Some(other) = field.values.iter().find(|value| value.to_lowercase() == lower) {
        return Some(format!("matching is case-sensitive, and {name} has the value {other:?}"));
    }
    let is_longer = |value: &&String| {
        value.strip_prefix(wanted).is_some_and(|rest| rest.starts_with([' ', '\'', '"', ',', ';']))
    };
    let other = field.values.iter().find(is_longer)?;
    Some(format!("a field filter compares the whole value, and {name} has the value {other:?}"))
}

fn missing(
    Use { name, test, is_parsed, is_in_selector, .. }: &Use,
    sample: &FieldSample,
    has_line_flag: bool,
) -> String {
    let lower = name.to_lowercase();
    let names = || {
        sample
            .fields
            .iter()
            .filter(|(_, field)| field.is_label || !is_in_selector)
            .map(|(name, _)| name.as_str())
    };
    let is_end_of = |other: &&str| {
        other
            .to_lowercase()
            .strip_suffix(&lower)
            .is_some_and(|start| start.is_empty() || start.ends_with('_'))
    };
    let array = sample.in_arrays.get(name).or_else(|| {
        sample.in_arrays.iter().find(|(other, _)| is_end_of(&other.as_str())).map(|(_, path)| path)
    });
    let advice = if let Some(other) = names().filter(is_end_of).min_by_key(|other| other.len()) {
        format!("; did you mean {other}?")
    } else if let Some(outer) = sample.in_strings.get(name) {
        // With a `_`, the label may stand for a path.
        let flag = (has_line_flag && !outer.contains('_')).then(|| format!("add --line-field {outer}, or "));
        let flag = flag.unwrap_or_default();
        format!(
            "; it is in the JSON within {outer}: {flag}use | json | line_format \"{{{{.{outer}}}}}\" | json"
        )
    } else if let Some(path) = array {
        format!("; | json skips arrays: use | json {name}={}", super::quote(path))
    } else {
        let value = test.as_ref().and_then(TextTest::equal_to);
        let has_value =
            |other: &&str| value.is_some_and(|value| sample.fields[*other].values.contains(value));
        let with_value = || names().filter(has_value);
        match (nearest(name, with_value()), with_value().next()) {
            (None, Some(other)) => format!("; the value that you ask for is in {other}"),
            (near, _) => near
                .or_else(|| nearest(name, names()))
                .map_or_else(String::new, |other| format!("; did you mean {other}?")),
        }
    };
    let advice = if advice.is_empty() && !is_in_selector && !is_parsed {
        "; to extract fields, add | json or | logfmt before it, or for other text | pattern".to_owned()
    } else {
        advice
    };
    let what = if *is_in_selector { "label" } else { "field" };
    format!("none of the {} sampled events has the {what} {name}{advice}", sample.events)
}
