//! Which labels each stage has to produce, found by walking back from those that are read at the end.

use std::collections::BTreeSet;

use super::{
    fields::{DETECTED_LEVEL, EXTRACTED, LEVEL, LineField, Wanted, is_of_envelope, is_otlp_label},
    log::{ERROR, Format, SENDER, SEQ, STREAM, Stage, is_reserved},
    seen::reads_text,
};

/// The labels that are read after the last stage.
#[derive(Debug)]
pub(super) enum Output {
    Only(Vec<String>),
    /// All labels, but `seq` and `sender` only if they are named here.
    AllAnd(Vec<String>),
}

#[derive(Clone, Debug)]
pub(super) struct Plan {
    /// For each stage; none unless it writes what may be read.
    pub wanted: Vec<Option<Wanted>>,
    /// The first `| json`, and the names that are read after it.
    pub first_json: Option<usize>,
    after_json: Vec<String>,
    /// Those of them that a push's envelope can give.
    pub envelope: Option<Wanted>,
    /// The line field of the current stream, and those of them that stand for it.
    pub line_field: Option<(LineField, Option<Wanted>)>,
    /// The names that are read before any parser. Without a line field, an OpenTelemetry event has only these as metadata.
    pub unparsed_names: Vec<String>,
    pub unparsed: Option<Wanted>,
    /// Whether `detected_level` is derived where the shipper has sent none.
    pub detects_level: bool,
    /// Whether a shipper's label may be read.
    pub reads_labels: bool,
    /// Whether one that OpenTelemetry's events can have is read by its name.
    pub reads_otlp_labels: bool,
    /// Whether a stage reads the event's line as text, and not as JSON.
    pub reads_text: bool,
    pub reads_stream: bool,
    pub reads_seq: bool,
    pub reads_sender: bool,
}

impl Plan {
    pub fn new(stages: &[Stage], output: &Output) -> Self {
        let (Output::Only(names) | Output::AllAnd(names)) = output;
        let mut reads_all = matches!(output, Output::AllAnd(_));
        let mut read: BTreeSet<&str> = names.iter().map(String::as_str).collect();
        let mut wanted = vec![None; stages.len()];
        let (mut first_json, mut after_json, mut reads_labels) = (None, BTreeSet::new(), false);
        for (at, (stage, wanted)) in stages.iter().zip(&mut wanted).enumerate().rev() {
            if matches!(stage, Stage::Extract(Format::Json)) {
                first_json = Some(at);
                after_json.extend(read.iter().copied());
            }
            // A shipper's label renames a field even after it was dropped.
            reads_labels |= reads_all || read.iter().any(|name| !is_reserved(name.as_bytes()));
            read.extend(stage.reads());
            match stage {
                Stage::Extract(_) if reads_all => *wanted = Some(Wanted::All),
                Stage::Extract(format) => {
                    let is = |own: &str, name: &str| matches!(name.strip_prefix(own), Some("" | EXTRACTED));
                    let can_give = |name: &&str| match format {
                        Format::JsonPaths { names, .. } => {
                            *name == ERROR || names.iter().any(|own| is(own, name))
                        }
                        Format::Shape(shape) => shape.names().any(|own| is(own, name)),
                        Format::Groups(pattern) => pattern.group_names().any(|own| is(own, name)),
                        Format::Json => ![STREAM, SEQ, SENDER].contains(name),
                        Format::Logfmt => ![STREAM, SEQ, SENDER, ERROR].contains(name),
                    };
                    *wanted = Wanted::only(read.iter().copied().filter(can_give));
                }
                Stage::Unpack
                | Stage::Decolorize
                | Stage::LineFormat(_)
                | Stage::Set(..)
                | Stage::Rename { .. } => *wanted = Some(Wanted::All),
                Stage::Filter(_) | Stage::Line(_) => {}
                Stage::Drop(names) => read.retain(|name| !names.iter().any(|dropped| dropped == name)),
                Stage::Keep(names) => {
                    let kept = names.iter().map(String::as_str).chain([ERROR]);
                    let is_read =
                        |name: &&str| read.contains(name) || reads_all && ![SEQ, SENDER].contains(name);
                    read = kept.filter(is_read).collect();
                    reads_all = false;
                }
            }
        }
        // Grafana's histogram groups by both names. It takes only the levels that need no look into the events.
        let is_histogram = [LEVEL, DETECTED_LEVEL].iter().all(|level| names.iter().any(|name| name == level));
        let is_looked_for = |name: &&str| {
            let is_of_stage = || stages.iter().any(|stage| stage.reads().contains(name));
            !is_reserved(name.as_bytes())
                && (!is_histogram || ![LEVEL, DETECTED_LEVEL].contains(name) || is_of_stage())
        };
        let unparsed: BTreeSet<_> = match stages.iter().position(|stage| matches!(stage, Stage::Extract(_))) {
            Some(parser) => stages[..parser].iter().flat_map(Stage::reads).filter(is_looked_for).collect(),
            None => read.iter().copied().filter(is_looked_for).collect(),
        };
        Self {
            unparsed_names: unparsed.iter().map(|name| (*name).to_owned()).collect(),
            unparsed: Wanted::only(unparsed.into_iter()),
            detects_level: read.contains(DETECTED_LEVEL) && is_looked_for(&DETECTED_LEVEL),
            reads_otlp_labels: read.iter().any(|name| is_otlp_label(name)),
            wanted,
            first_json,
            envelope: Wanted::only(after_json.iter().copied().filter(|name| is_of_envelope(name))),
            after_json: after_json.into_iter().map(str::to_owned).collect(),
            line_field: None,
            reads_labels: reads_labels || reads_all || read.iter().any(|name| !is_reserved(name.as_bytes())),
            reads_text: reads_text(stages),
            reads_stream: reads_all || read.contains(STREAM),
            reads_seq: read.contains(SEQ),
            reads_sender: read.contains(SENDER),
        }
    }

    pub fn set_line_field(&mut self, field: Option<&LineField>) {
        let names = self.after_json.iter().map(String::as_str);
        self.line_field =
            field.map(|field| (field.clone(), Wanted::only(names.filter(|name| field.owns(name)))));
    }

    pub fn extracts(&self) -> bool {
        self.wanted.iter().any(Option::is_some)
    }
}
