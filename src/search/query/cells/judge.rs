//! Takes the cells of an event through the selector and the stages of a count, as `run` takes its bytes.
//!
//! A name whose value the cells do not tell is unknown until a stage gives it one. If a filter or the grouping reads such a name, the
//! event has to be read.

use std::collections::BTreeSet;

use super::{
    Column, ERROR_CELL, FIRST_COLUMN, LABELS, NAMES, PLAIN, PUSHED, Parts, columns_of, gaps::Gaps, known,
};
use crate::query::{
    Event, LogQuery, Matcher, StreamSettings, View,
    fields::{EXTRACTED, Fields, Path, is_of_envelope},
    log::{ERROR, Format, Stage, has, is_reserved},
    metric::{Function, Grouping, LogRange},
    pattern::Pattern,
    plan::Plan,
    run::{Outcome, judge_filter},
    work::Work,
};

/// The work that the rows of one zone may take together. A costlier query is left to the scan, whose steps end in time.
const ZONE_WORK: u64 = 20_000_000;
/// The work of a stage for each name that is followed, and of a byte that is kept as a series.
const NAME_WORK: usize = 50;
const KEY_BYTE_WORK: usize = 16;

/// A query that reads more names is scanned.
const NAMES_MAX: usize = 64;

/// What the cells of an event say.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// It counts for the series with these labels.
    Series(Vec<u8>),
    NoMatch,
    /// It has to be read.
    Doubtful,
}

/// Judges events for one range of a metric query.
#[derive(Debug)]
pub(crate) struct Judge {
    /// Without the parsers whose fields nothing reads.
    pub(super) query: LogQuery,
    pub(super) grouping: Grouping,
    named: Vec<String>,
    /// See [`Plan::unparsed_names`].
    pub(super) unparsed_names: Vec<String>,
    /// All names that are followed, sorted. The ledger's own are always known.
    pub(super) names: Vec<String>,
    /// Runs the selector on a stand-in that has an event's labels.
    selector: Matcher,
    stand_in: Vec<u8>,
    work: Work,
}

/// Where the columns of a stream have what a [`Judge`] asks for.
#[derive(Debug)]
pub(crate) struct Binding {
    /// The cells that are read, in ascending order.
    pub cells: Vec<usize>,
    /// For each name of the judge, its column's cell.
    of_names: Vec<Option<usize>>,
    /// For each path of the query, in order, its column's cell.
    of_paths: Vec<usize>,
    gaps: Gaps,
}

/// The names that an event has before any parser.
#[derive(Clone, Copy)]
pub(super) struct Names<'a> {
    pub kind: u8,
    pub labels: &'a [u8],
    others: &'a [u8],
}

impl<'a> Names<'a> {
    fn of(cell: &'a [u8]) -> Option<Self> {
        let (kind, lists) = cell.split_first()?;
        let mut lists = lists.split(|byte| *byte == b'|');
        Some(Self { kind: *kind, labels: lists.next()?, others: lists.next()? })
    }

    pub fn has(self, name: &str) -> bool {
        lists(self.labels, name) || lists(self.others, name)
    }
}

fn lists(names: &[u8], name: &str) -> bool {
    names.split(|byte| *byte == b',').any(|own| own == name.as_bytes())
}

impl Judge {
    /// None for a range that needs more of events than cells have.
    pub(in crate::query) fn new(
        range: &LogRange,
        plan: &Plan,
        grouping: &Grouping,
        named: &[String],
    ) -> Option<Self> {
        let mut query = range.log.clone();
        if !matches!(range.function, Function::Count | Function::Absent)
            || range.unwrap.is_some()
            || !query.line_filters.is_empty()
            || query.selector.uses_sender()
            || plan.reads_sender
            || plan.reads_seq
            || plan.detects_level && query.view == View::Line
        {
            return None;
        }
        // Only the first `| json` gives the fields of an envelope, and a cell does not tell those from the line's.
        if query.stages.iter().filter(|stage| matches!(stage, Stage::Extract(Format::Json))).count() > 1 {
            return None;
        }
        let mut wanted = plan.wanted.iter();
        query.stages.retain(|stage| {
            wanted.next().is_some_and(Option::is_some) || !matches!(stage, Stage::Extract(_))
        });
        let by = if let Grouping::By(names) = grouping { &names[..] } else { named };
        let mut names: BTreeSet<_> = by.iter().map(String::as_str).collect();
        for stage in &query.stages {
            match stage {
                Stage::Filter(filter) => names.extend(filter.names()),
                Stage::Extract(Format::JsonPaths { names: own, .. }) | Stage::Keep(own) => {
                    names.extend(own.iter().map(String::as_str));
                }
                Stage::Extract(Format::Json) | Stage::Drop(_) => {}
                _ => return None,
            }
        }
        // Any field can become such a name.
        if names.len() > NAMES_MAX || names.iter().any(|name| name.ends_with(EXTRACTED)) {
            return None;
        }
        Some(Self {
            names: names
                .into_iter()
                .filter(|name| !is_reserved(name.as_bytes()))
                .map(str::to_owned)
                .collect(),
            selector: LogQuery::new(query.selector.clone()).with_view(query.view).matcher(),
            grouping: grouping.clone(),
            named: named.to_vec(),
            unparsed_names: plan.unparsed_names.clone(),
            stand_in: Vec::new(),
            work: Work::new(0),
            query,
        })
    }

    /// Whether cells that were made under these settings say what the query sees of a stream.
    pub fn agrees_with(&self, stream: &str, then: &StreamSettings) -> bool {
        let now = self.query.line_settings().and_then(|settings| settings.of(stream));
        match now.filter(|(_, now)| now.line_field.is_some()) {
            // The time field is none of the fields beside the line.
            Some((_, now)) => (&now.line_field, &now.time_field) == (&then.line_field, &then.time_field),
            None => then.line_field.is_none() || self.query.view != View::Line,
        }
    }

    /// For a stream with these columns in its settings. None if a parser has to give a field that is neither a column nor, for all that
    /// is known, a label: the cells would settle little.
    pub(super) fn bind(&self, paths: &[String], may_be_label: impl Fn(&str) -> bool) -> Option<Binding> {
        let columns = columns_of(paths);
        let cell =
            |is_it: &dyn Fn(&Column) -> bool| columns.iter().position(is_it).map(|at| FIRST_COLUMN + at);
        let of_names: Vec<_> =
            self.names.iter().map(|name| cell(&|column| column.name.as_ref() == Some(name))).collect();
        let of_paths: Vec<_> =
            self.paths().map(|(_, path)| cell(&|column| column.path == *path)).collect::<Option<_>>()?;
        let mut loose =
            self.names.iter().zip(&of_names).filter(|(_, cell)| cell.is_none()).map(|(name, _)| name);
        let (is_listing, has_loose) =
            (matches!(self.grouping, Grouping::Without(_)), loose.clone().next().is_some());
        let has_stage = |is_it: fn(&Stage) -> bool| self.query.stages.iter().any(is_it);
        if self.parses_json()
            && (is_listing && !has_stage(|stage| matches!(stage, Stage::Keep(_)))
                || loose.any(|name| self.paths().all(|(own, _)| own != name) && !may_be_label(name)))
        {
            return None;
        }
        let extracts = has_stage(|stage| matches!(stage, Stage::Extract(_)));
        let mut cells: BTreeSet<_> = of_names.iter().flatten().chain(&of_paths).copied().collect();
        cells.extend((is_listing || has_loose || extracts).then_some(NAMES));
        cells.extend((is_listing || has_loose || self.query.selector.has_labels()).then_some(LABELS));
        cells.extend(extracts.then_some(ERROR_CELL));
        Some(Binding { cells: cells.into_iter().collect(), of_names, of_paths, gaps: Gaps::default() })
    }

    /// As [`Judge::bind`], for cells that were made under these settings, in this version of the filters.
    pub fn bind_stored(
        &self,
        then: &StreamSettings,
        version: u32,
        may_be_label: impl Fn(&str) -> bool,
    ) -> Option<Binding> {
        let gaps = Gaps::new(self, then, version);
        let mut binding = Binding { gaps, ..self.bind(&then.columns, may_be_label)? };
        if binding.gaps.are_any() && !binding.cells.contains(&NAMES) {
            binding.cells.insert(0, NAMES);
        }
        Some(binding)
    }

    /// Whether a `| json` without paths gives a field that the count reads.
    pub(super) fn parses_json(&self) -> bool {
        self.query.stages.iter().any(|stage| matches!(stage, Stage::Extract(Format::Json)))
    }

    pub(super) fn paths(&self) -> impl Iterator<Item = (&String, &Path)> {
        let stages = self.query.stages.iter().filter_map(|stage| match stage {
            Stage::Extract(Format::JsonPaths { names, paths }) => Some(names.iter().zip(paths)),
            _ => None,
        });
        stages.flatten()
    }

    /// Allows the work for the rows of the next zone.
    pub const fn begin_zone(&mut self) {
        self.work = Work::new(ZONE_WORK);
    }

    /// The work since the zone began.
    pub const fn zone_work(&self) -> u64 {
        self.work.spent()
    }

    /// See [`Matcher::end_step`].
    pub fn end_step(&mut self) {
        self.query.patterns().for_each(Pattern::end_step);
        self.selector.end_step();
    }

    /// Judges an event of a chosen stream. `cells` are those that the binding names, each unless its column was left out. None if the
    /// zone has taken too much work.
    pub fn judge(&mut self, stream: &str, binding: &Binding, cells: &[Option<&[u8]>]) -> Option<Verdict> {
        let (cell, began) =
            (|at: usize| *cells.get(binding.cells.binary_search(&at).ok()?)?, self.selector.work());
        let verdict =
            self.decide(stream, binding, &|at| cell(at).and_then(known)).unwrap_or(Verdict::Doubtful);
        let key_bytes = if let Verdict::Series(key) = &verdict { key.len() } else { 0 };
        let stages_work = NAME_WORK * (self.names.len() + 1) * (self.query.stages.len() + 1);
        self.work
            .spend((self.selector.work() - began) as usize + stages_work + KEY_BYTE_WORK * key_bytes)
            .ok()?;
        Some(verdict)
    }

    /// None for a doubtful event.
    fn decide<'a>(
        &mut self,
        stream: &str,
        binding: &Binding,
        cell: &dyn Fn(usize) -> Option<&'a [u8]>,
    ) -> Option<Verdict> {
        let Self { query, grouping, named, unparsed_names, names, selector, stand_in, work } = self;
        let (labels, bare) = (cell(LABELS), cell(NAMES).and_then(Names::of));
        (!binding.gaps.are_any() || !binding.gaps.concern(bare?, unparsed_names)).then_some(())?;
        (labels.is_some() || !query.selector.has_labels()).then_some(())?;
        write_stand_in(labels.unwrap_or_default(), stand_in);
        let Some((fields, _)) =
            selector.fields(&Event { stream, seq: 0, sender: b"", line: stand_in }).ok()?
        else {
            return Some(Verdict::NoMatch);
        };
        let is_line = query.view == View::Line;
        let mut row = Row { fields, names, unknown: 0, is_whole: true, cell, binding };
        if is_line {
            row.set_bare(bare, labels.is_some());
        }
        let (was_whole, mut of_paths) = (row.is_whole, binding.of_paths.iter());
        for stage in &query.stages {
            match stage {
                Stage::Filter(filter) => {
                    filter.names().into_iter().all(|name| row.is_known(name)).then_some(())?;
                    match judge_filter(filter, row.fields, work).ok()? {
                        Outcome::Passes => {}
                        Outcome::Fails => return Some(Verdict::NoMatch),
                        // The scan warns of it.
                        Outcome::Unreadable(..) => return None,
                    }
                }
                Stage::Drop(listed) => row.retain(|name| !has(listed, name)),
                Stage::Keep(listed) => {
                    row.retain(|name| has(listed, name) || name == ERROR.as_bytes());
                    // The fields of a push's stored form can be read, but are not listed.
                    row.is_whole |= was_whole && !listed.iter().any(|name| is_of_envelope(name));
                }
                Stage::Extract(format) => {
                    let (bare, error) =
                        (bare.filter(|bare| is_line || bare.kind == PLAIN)?, cell(ERROR_CELL)?);
                    if let Format::JsonPaths { names, paths } = format {
                        for ((name, path), at) in names.iter().zip(paths).zip(&mut of_paths) {
                            row.set_path(
                                name,
                                (*at, binding.gaps.lacks_flat_keys && path.has_flat_form()),
                                bare,
                            )?;
                        }
                    } else {
                        row.set_json(bare);
                    }
                    if !error.is_empty() {
                        row.fields.set(ERROR, error);
                    }
                }
                _ => return None,
            }
        }
        let is_known = match grouping {
            Grouping::By(by) => by.iter().all(|name| row.is_known(name)),
            Grouping::Without(_) => row.is_whole && row.unknown == 0,
        };
        let mut key = Vec::new();
        grouping.write_key(row.fields, named, "", &mut key);
        is_known.then_some(Verdict::Series(key))
    }
}

/// Replaces `out` with an event that has the labels of a cell, and nothing else.
fn write_stand_in(labels: &[u8], out: &mut Vec<u8>) {
    out.clear();
    if let Some((_, set)) = labels.split_first() {
        for part in [br#"{"time":"1970-01-01T00:00:00.000000000Z","labels":{"#, set, br#"},"line":""}"#] {
            out.extend_from_slice(part);
        }
    }
}

/// An event on its way through the stages.
struct Row<'a, 'b> {
    fields: &'b mut Fields,
    names: &'b [String],
    /// A bit for each of `names` whose value in `fields` may be wrong.
    unknown: u64,
    /// Whether the event has no field beside those in `fields` and the unknown ones.
    is_whole: bool,
    cell: &'b dyn Fn(usize) -> Option<&'a [u8]>,
    binding: &'b Binding,
}

impl<'a> Row<'a, '_> {
    fn place_of(&self, name: &str) -> Option<usize> {
        self.names.binary_search_by(|own| own.as_str().cmp(name)).ok()
    }

    fn is_known(&self, name: &str) -> bool {
        self.place_of(name).is_none_or(|at| self.unknown >> at & 1 == 0)
    }

    fn get(&self, at: usize) -> Option<&[u8]> {
        (self.unknown >> at & 1 == 0).then(|| self.fields.get(&self.names[at]))
    }

    fn set(&mut self, at: usize, value: Option<&[u8]>) {
        self.unknown = self.unknown & !(1 << at) | u64::from(value.is_none()) << at;
        if let Some(value) = value {
            self.fields.set(&self.names[at], value);
        }
    }

    fn parts(&self, cell: usize) -> Parts<'a> {
        (self.cell)(cell).map(Parts::of).unwrap_or_default()
    }

    fn retain(&mut self, keeps: impl Fn(&[u8]) -> bool) {
        self.fields.retain(&keeps);
        for (at, name) in self.names.iter().enumerate() {
            self.unknown &= !(u64::from(!keeps(name.as_bytes())) << at);
        }
    }

    /// Sets what the view `line` shows before any parser. The labels are set already, if the event `has_labels` in a cell.
    fn set_bare(&mut self, bare: Option<Names<'_>>, has_labels: bool) {
        self.is_whole = has_labels && bare.is_some_and(|bare| bare.others.is_empty());
        for (at, name) in self.names.iter().enumerate() {
            let is_set =
                |bare: Names<'_>| !lists(bare.others, name) && (has_labels || !lists(bare.labels, name));
            match self.binding.of_names[at].and_then(|cell| self.parts(cell).bare) {
                None if bare.is_some_and(is_set) => {}
                value => self.set(at, value),
            }
        }
    }

    /// `| json`.
    fn set_json(&mut self, bare: Names<'_>) {
        self.is_whole = false;
        for (at, name) in self.names.iter().enumerate() {
            if bare.kind == PUSHED && bare.has(name) {
                continue;
            }
            // A cell does not say whether the parser has set the value or left it. That is the same unless a stage has changed it.
            let parts = self.binding.of_names[at].map(|cell| self.parts(cell)).unwrap_or_default();
            let is_unchanged =
                self.get(at).is_some_and(|now| [parts.bare, parts.by_name].contains(&Some(now)));
            self.set(at, parts.by_name.filter(|_| is_unchanged));
        }
    }

    /// `| json name="path"`, given the path's cell and whether that may lack a value. None if the value may get another name.
    fn set_path(&mut self, name: &str, (cell, may_lack): (usize, bool), bare: Names<'_>) -> Option<()> {
        let at = self.place_of(name).filter(|_| !bare.has(name))?;
        // An empty value replaces an earlier one, and a missing value does not.
        let was_empty = self.get(at).is_some_and(<[u8]>::is_empty);
        self.set(at, self.parts(cell).by_path.filter(|value| was_empty && !may_lack || !value.is_empty()));
        Some(())
    }
}
