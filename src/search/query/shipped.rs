//! Sets the fields that a shipper has put around a line. Events in a row mostly share them, so they are kept while their bytes repeat.
//!
//! The fields are exactly those of an event that is read by itself.

use super::{
    Pushed,
    fields::{Fields, LineField, OtlpHead},
    label_set::set_labels,
    pushed::Pairs,
};

/// Labels, or a head, that are larger are read again for each event.
const KEPT_BYTES_MAX: usize = 8 << 10;

/// What the last events had in common.
#[derive(Clone, Debug, Default)]
pub(super) struct Shipped {
    /// The labels of the last push, which need not be checked again.
    checked: Vec<u8>,
    /// The last label set, and its fields. Empty if it is not kept.
    labels: Vec<u8>,
    of_labels: Fields,
    /// The head of the last OpenTelemetry event with those labels, the line field that it was read under, and whether it is ordinary.
    head: Option<(OtlpHead, LineField, bool)>,
    /// The fields of the labels, and then of an ordinary head.
    of_head: Fields,
}

impl Shipped {
    /// As [`Pushed::of`].
    #[inline]
    pub fn pushed<'a>(&mut self, event: &'a [u8]) -> Option<Pushed<'a>> {
        let pushed = Pushed::of_similar(event, Pairs(&self.checked))?;
        if pushed.labels.0 != self.checked && pushed.labels.0.len() <= KEPT_BYTES_MAX {
            pushed.labels.0.clone_into(&mut self.checked);
        }
        Some(pushed)
    }

    /// As [`set_labels`], for fields that have just begun.
    pub fn set_labels(&mut self, labels: Pairs<'_>, fields: &mut Fields) {
        if !(1..=KEPT_BYTES_MAX).contains(&labels.0.len()) {
            self.labels.clear();
            return set_labels(fields, labels);
        }
        if labels.0 != self.labels {
            labels.0.clone_into(&mut self.labels);
            self.head = None;
            self.of_labels.begin(usize::MAX);
            set_labels(&mut self.of_labels, labels);
            self.of_labels.reserve_names();
        }
        fields.restore(&self.of_labels);
    }

    /// Sets the metadata of the push whose labels were set last.
    pub fn set_metadata(&self, metadata: Pairs<'_>, fields: &mut Fields) {
        if !self.labels.is_empty() {
            fields.reserve_names_of(&self.of_labels);
        }
        fields.set_metadata(metadata);
    }

    /// As [`LineField::read`] and [`LineField::set_others`], for an OpenTelemetry event whose labels were set last. Walks only its
    /// record. False for an event that is not ordinary, whose `fields` are then as they were.
    pub fn read_record(
        &mut self,
        field: &LineField,
        event: &[u8],
        line: &mut Vec<u8>,
        fields: &mut Fields,
    ) -> bool {
        if !field.is_otlp_body() || self.labels.is_empty() {
            return false;
        }
        if !self.head.as_ref().is_some_and(|(head, own, _)| head.begins(event) && own == field) {
            self.of_head.begin(usize::MAX);
            self.of_head.restore(&self.of_labels);
            self.head = OtlpHead::of(event, KEPT_BYTES_MAX).map(|head| {
                let is_ordinary = field.set_head(&head, &mut self.of_head);
                (head, field.clone(), is_ordinary)
            });
        }
        let Some((head, _, true)) = &self.head else { return false };
        fields.restore(&self.of_head);
        if field.read_record(head, event, line, fields).is_none() {
            fields.restore(&self.of_labels);
            return false;
        }
        fields.reserve_names_of(&self.of_head);
        fields.reserve_names();
        true
    }

    pub const fn capacity_bytes(&self) -> usize {
        let head_bytes = if let Some((head, ..)) = &self.head { head.capacity_bytes() } else { 0 };
        self.checked.capacity()
            + self.labels.capacity()
            + self.of_labels.capacity_bytes()
            + self.of_head.capacity_bytes()
            + head_bytes
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use proptest::{collection::vec, prelude::*, sample::select};
    use serde_json::json;

    use super::*;
    use crate::query::{
        Event, LabelReader, LogQuery, Matcher, Origin, SettingsTable, StreamSettings, View,
        cells::tests::{event, pairs_of, record, value},
    };

    const STAGES: [&str; 4] = ["", "| json", "| logfmt", "| json x=`a.b` | a=`x` or user!=`y`"];

    fn matcher(stages: &str) -> Matcher {
        let own = json!({"line_field": "body", "time_field": "t"});
        let settings: SettingsTable =
            serde_json::from_value(json!({"s": own, "t": {"line_field": "body"}})).unwrap();
        let query = LogQuery::parse(&format!("{{stream=~`.+`}} {stages}")).unwrap();
        query.with_view(View::Line).with_settings(&Arc::new(settings)).matcher()
    }

    type Outcome = (bool, Vec<(Origin, (String, String))>, Vec<u8>);

    fn outcome(matcher: &mut Matcher, stream: &str, line: &str) -> Outcome {
        let event = Event { stream, seq: 0, sender: b"", line: line.as_bytes() };
        let (is_match, labels) =
            (matcher.matches(&event).unwrap(), matcher.labels_by_origin(&event).unwrap());
        (is_match, labels, matcher.line(&event).trim_ascii_end().to_vec())
    }

    fn pairs() -> impl Strategy<Value = String> {
        let pair =
            (select(vec!["a", "a.b", "a_b", "app", "stream", "user"]), select(vec!["", "x", "y", r#"\"}"#]));
        vec(pair.prop_map(|(name, value)| format!(r#""{name}":"{value}""#)), 0..4)
            .prop_map(|all| all.join(","))
    }

    proptest! {
        #[test]
        fn a_record_behind_a_kept_head_has_the_fields_of_the_whole_event(
            stages in select(&STAGES[..]),
            requests in vec((pairs_of(value()), pairs_of(value()), vec((record(), select(vec!["s", "s", "t"])), 1..4)), 1..3),
        ) {
            let mut keeping = matcher(stages);
            for (resource, scope, records) in &requests {
                for (record, stream) in records {
                    let line = event(resource, scope, record);
                    // No head is used for an event that ends with a space.
                    let whole = outcome(&mut matcher(stages), stream, &format!("{line} "));
                    prop_assert_eq!(outcome(&mut keeping, stream, &line), whole, "{}", line);
                }
            }
        }

        #[test]
        fn a_push_has_the_same_fields_after_any_other(
            stages in select(&STAGES[..]),
            sets in vec((pairs(), vec(pairs(), 1..3)), 1..4),
        ) {
            let mut keeping = matcher(stages);
            for (labels, entries) in &sets {
                for metadata in entries {
                    let rest = format!(r#""labels":{{{labels}}},"line":"a=1 app=2 user=3","metadata":{{{metadata}}}"#);
                    let line = format!(r#"{{"time":"2026-01-02T03:04:05.000000006Z",{rest}}}"#);
                    prop_assert_eq!(outcome(&mut keeping, "s", &line), outcome(&mut matcher(stages), "s", &line));
                }
            }
        }
    }

    #[test]
    fn of_a_usual_event_only_the_record_is_walked() {
        let settings = StreamSettings { line_field: Some("body".into()), ..StreamSettings::default() };
        let (field, mut shipped) = (LineField::of(&settings).unwrap(), Shipped::default());
        let resource = r#"[{"key":"service.name","value":{"stringValue":"a"}},{"key":"os","value":{"stringValue":"b"}}]"#;
        let (mut fields, mut line) = (Fields::default(), Vec::new());
        for text in ["one", "two"] {
            let event = event(
                resource,
                "[]",
                &json!({"severityText": text, "body": {"stringValue": text}}).to_string(),
            );
            fields.begin(usize::MAX);
            shipped.set_labels(LabelReader::default().of_otlp(event.as_bytes()).unwrap(), &mut fields);
            assert!(shipped.read_record(&field, event.as_bytes(), &mut line, &mut fields));
            let found =
                [fields.get("service_name"), fields.get("os"), fields.get("severity_text"), &line[..]];
            assert_eq!(found, ["a", "b", text, text].map(str::as_bytes));
        }
    }
}
