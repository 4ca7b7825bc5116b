//! What the cells of a stream lack for one count. The events that this concerns are read.
//!
//! Cells of version 3 know neither flat keys nor a derived `service_name`. Of an OpenTelemetry event they have one label and no scope,
//! and they take such an event for a plain one if it has no `service.name`. Cells of version 4 lack such an event's name and
//! arrays, and the fields that stand in for its paths.

use super::{Judge, PUSHED, USUAL_COLUMNS, columns_of, judge::Names};
use crate::query::{
    StreamSettings, View,
    fields::{Path, is_new_in_version_4, is_otlp_label, is_same_in_version_4},
    label_set::SERVICE_NAME,
    log::Stage,
    metric::Grouping,
};

#[derive(Debug, Default)]
pub(super) struct Gaps {
    /// Whether the count looks for metadata in OpenTelemetry's events, of which cells have none without a line field.
    lacks_metadata: bool,
    /// In earlier versions, whether the cells of all such events fall short.
    of_pushed: bool,
    of_otlp: bool,
    of_unlabelled: bool,
    /// Whether an empty value at a path may stand for a flat key.
    pub lacks_flat_keys: bool,
}

impl Gaps {
    pub fn new(judge: &Judge, then: &StreamSettings, version: u32) -> Self {
        let lacks_metadata =
            then.line_field.is_none() && judge.query.view == View::Line && !judge.unparsed_names.is_empty();
        let lacks_fields = version < 5
            && (matches!(judge.grouping, Grouping::Without(_))
                || judge.paths().next().is_some()
                || !judge.names.iter().all(|name| is_same_in_version_4(name)));
        if version > 3 {
            return Self { lacks_metadata, of_otlp: lacks_fields, ..Self::default() };
        }
        let (names, selector) = (|| judge.names.iter().map(String::as_str), &judge.query.selector);
        let extracts = judge.query.stages.iter().any(|stage| matches!(stage, Stage::Extract(_)));
        let has_column =
            columns_of(&then.columns).iter().any(|own| own.name.as_deref() == Some(SERVICE_NAME));
        let of_pushed = names().any(|name| name == SERVICE_NAME) && (extracts || has_column);
        let reads_any = matches!(judge.grouping, Grouping::Without(_))
            || names().any(|name| name != SERVICE_NAME && !USUAL_COLUMNS.contains(&name));
        let has_flat_line =
            then.line_field.as_deref().and_then(Path::parse).is_some_and(|path| path.has_flat_form());
        Self {
            lacks_metadata,
            of_pushed,
            of_otlp: of_pushed
                || reads_any
                || lacks_fields
                || selector.tests().any(|(name, _)| name != SERVICE_NAME && is_otlp_label(name)),
            of_unlabelled: lacks_metadata
                || selector.has_otlp_labels()
                || names().any(is_new_in_version_4)
                || names().any(|name| name == "event_name")
                || then.suggests_otlp() && (reads_any || lacks_fields)
                || has_flat_line && (reads_any || extracts),
            lacks_flat_keys: true,
        }
    }

    pub const fn are_any(&self) -> bool {
        self.lacks_metadata || self.of_pushed || self.of_otlp || self.of_unlabelled
    }

    /// Whether they concern an event with these names, if a count reads `unparsed_names` before any parser.
    pub fn concern(&self, names: Names<'_>, unparsed_names: &[String]) -> bool {
        match names.kind {
            PUSHED => self.of_pushed,
            _ if names.labels.is_empty() => self.of_unlabelled,
            _ => self.of_otlp || self.lacks_metadata && unparsed_names.iter().any(|name| !names.has(name)),
        }
    }
}
