//! Learns from the matcher what a count does with the rows of a table, so that the matcher need not run on each.
//!
//! ```text
//! form    { "service":"␀","took":"␀"}                             a slim event with a hole for each plain value
//! probe   { "service":"0001-01-01T…0Z","took":"0001-01-01T…1Z"}   the matcher runs on this
//! plan    the label service is hole 0, and the unwrapped value is hole 1
//! ```
//!
//! The stages that slim events allow move a [plain value](is_plain) to its names without looking into it. Only filters, `unwrap`, the
//! grouping and the clock read it, and the plan says which hole each of them reads. An event could spell a marker itself, so a second
//! probe with other markers has to give the same plan. Where a field has a marker as a mere part, the form has no plan.

use std::sync::Arc;

use hashbrown::HashMap;
use memchr::memmem;

use super::{
    Clock, Event, Matcher, Part,
    fields::Fields,
    log::{LabelFilter, Stage},
    run::{Outcome, judge_filter},
    work::{Excess, Work},
};

/// Stands for a hole in a form. No value of a table has this byte.
pub(crate) const HOLE: u8 = 0;

/// How the markers of each probe begin. A marker has the form of a push's time, since any string of a push may be a hole.
const STEMS: [&str; 2] = ["0001-01-01T00:00:00.0000", "0001-01-02T00:00:00.0000"];

/// A longer value stays in its form, so that the limits on an event's fields hold.
const PLAIN_BYTES_MAX: usize = 1 << 10;

/// A table keeps a verdict for each condition and value, so a query with more conditions has no holes.
const CONDITIONS_MAX: usize = 64;

/// The memory of the plans that are kept from table to table, and what one takes beside its texts and for each condition.
const KEPT_BYTES_MAX: usize = 256 << 10;
const PLAN_BYTES: usize = 256;
const CONDITION_BYTES: usize = 64;

/// Whether the values of a column may be holes, given the part of an OpenTelemetry record that the column is.
pub(crate) fn may_have_holes(part: Option<Part>) -> bool {
    match part {
        None | Some(Part::Attribute | Part::BodyText | Part::BodyMember | Part::Time) => true,
        // The record's numbers have names, and zero is none.
        Some(Part::Field(name)) => matches!(name, "severity_text" | "trace_id" | "span_id"),
        Some(_) => false,
    }
}

/// Whether every parser treats a value as it treats a marker: a JSON scalar other than `null`, in valid UTF-8 without escapes,
/// whose `text` between any quotes passes this test. Paths and line fields look into a text that may be JSON itself.
#[inline]
pub(crate) fn is_plain(text: &[u8]) -> bool {
    !matches!(text, [] | [b'{' | b'[' | b' ', ..] | [.., b' '] | b"null") && text.len() <= PLAIN_BYTES_MAX
}

/// Whether values have only digits, points and signs, and so [are plain](is_plain). `text` has them all, each with a zero behind it.
pub(crate) fn are_plain_numbers(text: &[u8], lengths: impl Iterator<Item = usize>) -> bool {
    // Without an early end, the compiler tests many bytes at once.
    let has_digits = |some: &[u8]| some.iter().fold(true, |all, byte| all & matches!(byte, b'-'..=b'9' | 0));
    const { assert!(PLAIN_BYTES_MAX.is_power_of_two()) };
    text.chunks(256).all(has_digits)
        && lengths.map(|bytes| bytes.wrapping_sub(1)).fold(0, |all, bits| all | bits) < PLAIN_BYTES_MAX
}

/// What filters say of an event. All of several give the least of their verdicts, and any of several the greatest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Verdict {
    Fails,
    /// See [`Outcome::Unreadable`].
    Unreadable,
    Passes,
}

impl From<Outcome<'_>> for Verdict {
    fn from(outcome: Outcome<'_>) -> Self {
        match outcome {
            Outcome::Fails => Self::Fails,
            Outcome::Unreadable(..) => Self::Unreadable,
            Outcome::Passes => Self::Passes,
        }
    }
}

/// The filters of a query, for the events of one form.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Test {
    Known(Verdict),
    /// The query's conditions are numbered in the order of its text.
    Hole {
        hole: usize,
        condition: usize,
    },
    /// The parts are tested until one gives the decisive verdict: `Fails` for all of them, `Passes` for any.
    Several {
        decisive: Verdict,
        parts: Vec<Test>,
    },
}

impl Test {
    /// The number of tests within this one.
    pub fn parts(&self) -> usize {
        match self {
            Self::Several { parts, .. } => parts.iter().map(|part| 1 + part.parts()).sum(),
            _ => 0,
        }
    }

    fn of(decisive: Verdict, mut parts: Vec<Self>) -> Self {
        let neutral = Self::Known(if decisive == Verdict::Fails { Verdict::Passes } else { Verdict::Fails });
        if parts.contains(&Self::Known(decisive)) {
            return Self::Known(decisive);
        }
        parts.retain(|part| *part != neutral);
        if parts.len() > 1 { Self::Several { decisive, parts } } else { parts.pop().unwrap_or(neutral) }
    }
}

/// Where the value of a field comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    Known(Vec<u8>),
    Hole(usize),
}

/// What a count does with the events of one form.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RowPlan {
    pub test: Test,
    /// One for each name of the grouping, and then one for any unwrapped field. Empty if no event can pass.
    pub fields: Vec<Source>,
    /// The hole that has the event's own time.
    pub time: Option<usize>,
}

/// The hole that a value is the marker of.
fn hole_of(stem: &str, value: &[u8]) -> Option<usize> {
    let digits = value.strip_prefix(stem.as_bytes())?.strip_suffix(b"Z")?;
    str::from_utf8(digits).ok()?.parse().ok()
}

/// Follows the markers of a probe into the filters, which pass for now wherever they read one.
#[derive(Clone, Debug, Default)]
pub(super) struct Trace {
    stem: &'static str,
    tests: Vec<Test>,
    conditions: usize,
    /// Whether a marker was read as a part of a longer text.
    is_lost: bool,
}

impl Trace {
    /// Takes the next filter of the query. Says whether an event may pass it.
    pub fn note(&mut self, filter: &LabelFilter, fields: &Fields, work: &mut Work) -> Result<bool, Excess> {
        let test = self.test_of(filter, fields, work)?;
        let may_pass = test != Test::Known(Verdict::Fails);
        self.tests.push(test);
        Ok(may_pass)
    }

    /// Takes the text that a template has made. Later stages may look into that, so it must have no marker.
    pub fn note_formatted(&mut self, text: &[u8]) {
        self.is_lost |= memmem::find(text, self.stem.as_bytes()).is_some();
    }

    fn test_of(&mut self, filter: &LabelFilter, fields: &Fields, work: &mut Work) -> Result<Test, Excess> {
        let (decisive, parts) = match filter {
            LabelFilter::And(parts) => (Verdict::Fails, parts),
            LabelFilter::Or(parts) => (Verdict::Passes, parts),
            LabelFilter::Text(name, _) | LabelFilter::Number(name, ..) => {
                self.conditions += 1;
                return Ok(match self.hole_in(fields.get(name)) {
                    Some(hole) => Test::Hole { hole, condition: self.conditions - 1 },
                    None => Test::Known(judge_filter(filter, fields, work)?.into()),
                });
            }
        };
        let parts = parts.iter().map(|part| self.test_of(part, fields, work));
        Ok(Test::of(decisive, parts.collect::<Result<_, _>>()?))
    }

    fn hole_in(&mut self, value: &[u8]) -> Option<usize> {
        let hole = hole_of(self.stem, value);
        self.is_lost |= hole.is_none() && memmem::find(value, self.stem.as_bytes()).is_some();
        hole
    }
}

/// Makes the plans of one count, and keeps them, since most tables have the forms of earlier ones.
#[derive(Debug, Default)]
pub(super) struct RowPlans {
    /// The conditions of the query's filters.
    pub conditions: Vec<LabelFilter>,
    /// The names of [`RowPlan::fields`].
    names: Vec<String>,
    /// By stream, [`HOLE`] and form.
    kept: HashMap<Vec<u8>, Option<Arc<RowPlan>>>,
    kept_bytes: usize,
    key: Vec<u8>,
}

fn push_conditions(filter: &LabelFilter, conditions: &mut Vec<LabelFilter>) {
    match filter {
        LabelFilter::And(parts) | LabelFilter::Or(parts) => {
            parts.iter().for_each(|part| push_conditions(part, conditions));
        }
        _ => conditions.push(filter.clone()),
    }
}

impl RowPlans {
    /// For a count that reads these names of each match.
    pub fn new(stages: &[Stage], names: Vec<String>) -> Self {
        let mut conditions = Vec::new();
        for stage in stages {
            if let Stage::Filter(filter) = stage {
                push_conditions(filter, &mut conditions);
            }
        }
        Self { conditions, names, ..Self::default() }
    }

    /// For the same count, without the plans so far.
    pub fn emptied(&self) -> Self {
        Self { conditions: self.conditions.clone(), names: self.names.clone(), ..Self::default() }
    }

    pub const fn allows_holes(&self) -> bool {
        self.conditions.len() <= CONDITIONS_MAX
    }

    /// None if the events of the form have to be added one by one, or if the plan is neither kept nor `is_worth_making`.
    pub fn of(
        &mut self,
        (stream, form): (&str, &[u8]),
        is_worth_making: bool,
        matcher: &mut Matcher,
        clock: Option<&mut Clock>,
    ) -> Option<Arc<RowPlan>> {
        self.key.clear();
        [stream.as_bytes(), &[HOLE], form].into_iter().for_each(|part| self.key.extend_from_slice(part));
        if let Some(plan) = self.kept.get(&self.key) {
            return plan.clone();
        }
        is_worth_making.then_some(())?;
        let plan = self.make((stream, form), matcher, clock).map(Arc::new);
        let known = plan.iter().flat_map(|plan| &plan.fields).map(|source| match source {
            Source::Known(text) => size_of::<Source>() + text.len(),
            Source::Hole(_) => size_of::<Source>(),
        });
        let bytes =
            PLAN_BYTES + self.key.len() + known.sum::<usize>() + CONDITION_BYTES * self.conditions.len();
        if self.kept_bytes + bytes > KEPT_BYTES_MAX {
            self.kept.clear();
            self.kept_bytes = 0;
        }
        if bytes <= KEPT_BYTES_MAX {
            self.kept.insert(self.key.clone(), plan.clone());
            self.kept_bytes += bytes;
        }
        plan
    }

    fn make(
        &self,
        of: (&str, &[u8]),
        matcher: &mut Matcher,
        mut clock: Option<&mut Clock>,
    ) -> Option<RowPlan> {
        let plan = self.probe(of, STEMS[0], matcher, clock.as_deref_mut())?;
        (!of.1.contains(&HOLE) || self.probe(of, STEMS[1], matcher, clock)? == plan).then_some(plan)
    }

    fn probe(
        &self,
        (stream, form): (&str, &[u8]),
        stem: &'static str,
        matcher: &mut Matcher,
        clock: Option<&mut Clock>,
    ) -> Option<RowPlan> {
        let mut parts = form.split(|byte| *byte == HOLE);
        let mut line = parts.next()?.to_vec();
        for (hole, part) in parts.enumerate() {
            line.extend_from_slice(format!("{stem}{hole:05}Z").as_bytes());
            line.extend_from_slice(part);
        }
        let (event, has_holes) =
            (Event { stream, seq: 0, sender: b"", line: &line }, line.len() > form.len());
        let mut trace = Trace { stem, ..Trace::default() };
        // An error is left to the event that it concerns.
        let (test, fields) = match matcher.traced_fields(&event, &mut trace).ok()? {
            None => (Test::Known(Verdict::Fails), Vec::new()),
            Some(fields) => {
                let source = |name: &String| {
                    let value = fields.get(name);
                    trace.hole_in(value).map_or_else(|| Source::Known(value.to_vec()), Source::Hole)
                };
                let sources = self.names.iter().map(source).collect();
                (Test::of(Verdict::Fails, std::mem::take(&mut trace.tests)), sources)
            }
        };
        let time =
            clock.filter(|_| has_holes).and_then(|clock| hole_of(stem, clock.text_of(&event)?.as_bytes()));
        (!trace.is_lost).then_some(RowPlan { test, fields, time })
    }
}
