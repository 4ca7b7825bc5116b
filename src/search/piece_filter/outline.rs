//! What the head of a filter says about a segment's labels, own times and columns. It is stored as an rkyv archive.

use std::{collections::BTreeSet, ops::Range};

use rkyv::{Archive, Deserialize, Serialize, rancor, with::Skip};
use types::Seq;

use super::format::{Hash, VERSION, hash};
use crate::query::{LabelSet, SettingsTable, StreamSettings, TimeField};

/// The labels and own times of one segment. The default says nothing.
#[derive(Archive, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
pub struct Outline {
    /// The streams that have events with labels or metadata, sorted by name.
    pub streams: Vec<StreamLabels>,
    /// Whether all other streams have only plain events.
    pub has_all_streams: bool,
    /// The settings that counted for the segment's streams.
    pub(super) rules: Vec<Rule>,
    /// None unless a rule has columns.
    pub(super) zones: Vec<StoredZone>,
    /// The [`name_hash`] of each stream that has an unreadable time, sorted. A zone tells that only by rule.
    pub(super) unreadable_streams: Vec<u16>,
    /// The columns of all zones, on their way to the end of the file. The outline of a head lacks them.
    #[rkyv(with = Skip)]
    pub(super) columns: Vec<u8>,
    /// See [`Outline::of_version`].
    #[rkyv(with = Skip)]
    pub(super) earlier_version: Option<u32>,
}

/// Twelve bits of a stream's name, so that any number of streams take 8 KiB at most.
pub(super) fn name_hash(stream: &str) -> u16 {
    let [first, second, ..] = hash(stream.as_bytes());
    u16::from_le_bytes([first, second]) >> 4
}

/// The label sets of one stream in one segment.
#[derive(Archive, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
pub struct StreamLabels {
    /// The stream's name.
    pub name: String,
    pub(super) sets: Vec<Vec<u8>>,
    /// Whether all sets had room.
    pub is_complete: bool,
}

impl StreamLabels {
    /// An empty set stands for the events without labels.
    pub fn sets(&self) -> impl Iterator<Item = LabelSet<'_>> {
        self.sets.iter().map(|set| LabelSet(set.into()))
    }
}

#[derive(Archive, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
pub(super) struct Rule {
    pub pattern: String,
    pub time_field: Option<String>,
    pub time_zone: Option<String>,
    /// The [rules](TimeField::rules_of) that the times were read by. Empty if none were, or if this version would read others.
    pub time_rules: String,
    pub columns: Vec<String>,
    pub line_field: Option<String>,
}

impl Rule {
    pub fn new(pattern: &str, settings: &StreamSettings) -> Self {
        let StreamSettings { time_field, time_zone, columns, line_field, .. } = settings.clone();
        Self {
            pattern: pattern.to_owned(),
            time_field,
            time_zone,
            time_rules: String::new(),
            columns,
            line_field,
        }
    }

    fn settings(&self) -> StreamSettings {
        let Self { time_field, time_zone, columns, line_field, .. } = self.clone();
        let (date_order, infer_year) = TimeField::dates_of(&self.time_rules);
        StreamSettings { time_field, time_zone, columns, line_field, date_order, infer_year }
    }

    /// Whether this version would read the same times.
    fn has_current_times(&self) -> bool {
        matches!(self.settings().reader(), Ok(Some(_))) != self.time_rules.is_empty()
    }
}

/// Consecutive positions with about a stripe of events.
#[derive(Archive, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct StoredZone {
    pub positions: Range<u64>,
    pub arrival_ns: Range<i64>,
    pub times: Vec<RuleTimes>,
    /// Zero if the file had no room for the zone's columns.
    pub columns_bytes: u32,
    pub columns_hash: Hash,
}

/// The own times of the events of one rule in one zone.
#[derive(Archive, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
pub(super) struct RuleTimes {
    pub rule: u16,
    pub own_ns: Option<Range<i64>>,
    pub has_unreadable: bool,
}

/// Positions whose wanted events have their times within a range.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Zone {
    /// The positions.
    pub positions: Range<Seq>,
    /// The times, in nanoseconds since 1970.
    pub times: Range<i64>,
    /// Whether every event of the wanted streams there has a readable time within `times`. Otherwise that holds only for
    /// those with a wanted time.
    pub is_certain: bool,
}

impl Zone {
    /// The zone with the times that both `all` and `wanted` have, if there are any. It is certain if `all` lie inside
    /// `wanted` without touching its ends.
    pub fn within(
        positions: Range<Seq>,
        all: impl IntoIterator<Item = Range<i64>>,
        wanted: &Range<i64>,
    ) -> Option<Self> {
        let mut is_certain = true;
        let shared = all
            .into_iter()
            .inspect(|times| is_certain &= wanted.start < times.start && times.end < wanted.end)
            .map(|times| times.start.max(wanted.start)..times.end.min(wanted.end))
            .filter(|times| !times.is_empty());
        let times = shared.reduce(|a, b| a.start.min(b.start)..a.end.max(b.end))?;
        Some(Self { positions, times, is_certain })
    }

    /// The same zone, which is not certain if it `has_unknown` times.
    #[must_use]
    pub fn doubted_if(self, has_unknown: bool) -> Self {
        Self { is_certain: self.is_certain && !has_unknown, ..self }
    }

    /// The nanoseconds from the start of one millisecond to the end of another.
    #[must_use]
    pub fn arrival_ns(first_ms: u64, last_ms: u64) -> Range<i64> {
        let ns = |ms: u64| i64::try_from(ms.saturating_mul(1_000_000)).unwrap_or(i64::MAX);
        ns(first_ms)..ns(last_ms.saturating_add(1))
    }
}

impl Outline {
    pub(super) fn encode(&self) -> Vec<u8> {
        rkyv::to_bytes::<rancor::Failure>(self).map(|bytes| bytes.to_vec()).unwrap_or_default()
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        rkyv::from_bytes::<Self, rancor::Failure>(bytes).ok()
    }

    /// Loses the times that this version's parser or zone rules would read otherwise.
    pub(super) fn without_stale_times(mut self) -> Self {
        for (at, rule) in self.rules.iter_mut().enumerate() {
            let times =
                self.zones.iter().flat_map(|zone| &zone.times).filter(|times| usize::from(times.rule) == at);
            let own_ns = times
                .flat_map(|times| [times.own_ns.clone().map(Some), times.has_unreadable.then_some(None)]);
            let field = rule.time_field.as_deref().and_then(|path| TimeField::parse(path).ok());
            if !field.is_some_and(|field| field.agrees_with(&rule.time_rules, own_ns.flatten())) {
                rule.time_rules.clear();
            }
        }
        self
    }

    /// Names the rules of times as `earlier` does, which has the same [settings](Outline::settings). Another release names equal
    /// rules otherwise, and the two files could not be compared.
    pub fn name_rules_as(&mut self, earlier: &Self) {
        for (rule, earlier) in self.rules.iter_mut().zip(&earlier.rules) {
            rule.time_rules.clone_from(&earlier.time_rules);
        }
    }

    /// What still holds of an outline of an earlier version. It loses the times that this version may read otherwise. Of an
    /// OpenTelemetry event, one before version 4 has only `service_name`, and takes an event without that for a plain one.
    pub(super) fn of_version(mut self, version: u32) -> Self {
        for times in self.zones.iter().flat_map(|zone| &zone.times) {
            if let Some(rule) = self.rules.get_mut(usize::from(times.rule))
                && let Ok(Some(field)) = rule.settings().reader()
                && !field.agrees_with_version(version, times.own_ns.as_ref(), times.has_unreadable)
            {
                rule.time_rules.clear();
            }
        }
        Self { earlier_version: Some(version), ..self }
    }

    pub(super) fn version(&self) -> u32 {
        self.earlier_version.unwrap_or(VERSION)
    }

    /// The outline for who needs all labels of OpenTelemetry's events. One before version 4 then tells nothing for certain.
    #[must_use]
    pub fn for_otlp_labels(mut self) -> Self {
        self.has_all_streams &= self.version() >= 4;
        self
    }

    /// Whether its labels or its settings show OpenTelemetry's events, as far as one before version 4 can.
    #[must_use]
    pub fn suggests_otlp(&self) -> bool {
        self.streams.iter().flat_map(StreamLabels::sets).any(|set| set.may_be_of_otlp())
            || self.rules.iter().any(|rule| rule.settings().suggests_otlp())
    }

    /// Whether the events that give this outline may have given another file in an earlier version.
    #[must_use]
    pub fn may_differ_in(&self, version: u32) -> bool {
        if version > 3 {
            let has_otlp = |stream: &StreamLabels| {
                !stream.is_complete || stream.sets().any(|set| set.has_only_otlp_labels())
            };
            return version < VERSION && (!self.has_all_streams || self.streams.iter().any(has_otlp));
        }
        !self.has_all_streams
            || !self.streams.is_empty()
            || self.rules.iter().any(|rule| rule.settings().has_flat_forms())
    }

    /// Whether it has the times and the columns that `settings` ask for, of one of the segment's streams.
    #[must_use]
    pub fn is_current_for(&self, stream: &str, settings: &SettingsTable) -> bool {
        let Some((_, now)) = settings.of(stream).filter(|(_, now)| now.has_columns()) else { return true };
        self.columns_of(stream).is_some_and(|(at, then)| then == *now && self.rules[at].has_current_times())
    }

    /// Settings that give the same file again. None if this version would read other times.
    #[must_use]
    pub fn settings(&self) -> Option<SettingsTable> {
        let entry = |rule: &Rule| rule.has_current_times().then(|| (rule.pattern.clone(), rule.settings()));
        self.rules.iter().map(entry).collect::<Option<_>>().map(SettingsTable)
    }

    /// From the segment's first event to its last; none without zones.
    #[must_use]
    pub fn event_positions(&self) -> Option<Range<Seq>> {
        Some(Seq(self.zones.first()?.positions.start)..Seq(self.zones.last()?.positions.end))
    }

    /// About how much memory its label sets take.
    #[must_use]
    pub fn labels_bytes(&self) -> usize {
        self.streams.iter().flat_map(|stream| &stream.sets).map(|set| size_of_val(set) + set.len()).sum()
    }

    /// Whether one of the segment's streams may have events with labels or metadata.
    #[must_use]
    pub fn may_have_labels(&self, stream: &str) -> bool {
        self.labels_of(stream).is_none_or(|sets| !sets.is_empty())
    }

    /// All label sets of one of the segment's streams, which are none if it has only plain events. `None` if it cannot tell.
    pub(super) fn labels_of(&self, stream: &str) -> Option<&[Vec<u8>]> {
        match self.streams.binary_search_by(|own| own.name.as_str().cmp(stream)) {
            Ok(at) => self.streams[at].is_complete.then_some(&self.streams[at].sets[..]),
            Err(_) => self.has_all_streams.then_some(&[][..]),
        }
    }

    /// The rule and the settings that a stream's columns were made under; none if it has no columns.
    pub(super) fn columns_of(&self, stream: &str) -> Option<(usize, StreamSettings)> {
        let at = self.rule_then(stream)?;
        Some((at, self.rules[at].settings())).filter(|(_, then)| then.has_columns())
    }

    /// The zones in which these streams of the segment may have `wanted` times; none if the outline cannot tell.
    pub fn zones<'a>(
        &self,
        streams: impl Iterator<Item = &'a str>,
        settings: &SettingsTable,
        wanted: &Range<i64>,
    ) -> Option<Vec<Zone>> {
        let rules: BTreeSet<_> =
            streams.map(|stream| self.rule_of(stream, settings)).collect::<Option<_>>()?;
        let zone = |zone: &StoredZone| {
            let times = || zone.times.iter().filter(|times| rules.contains(&Some(times.rule.into())));
            let own = times().filter_map(|times| times.own_ns.clone());
            let has_unreadable = times().any(|times| times.has_unreadable);
            let arrival = (rules.contains(&None) || has_unreadable).then(|| zone.arrival_ns.clone());
            Zone::within(Seq(zone.positions.start)..Seq(zone.positions.end), own.chain(arrival), wanted)
                .map(|zone| zone.doubted_if(has_unreadable))
        };
        (!self.zones.is_empty()).then(|| self.zones.iter().filter_map(zone).collect())
    }

    /// The zones in which these streams of the segment may have events without a readable time that arrived at or after
    /// `since_ns`; none if the outline cannot tell.
    pub fn unreadable<'a>(
        &self,
        streams: impl Iterator<Item = &'a str>,
        settings: &SettingsTable,
        since_ns: i64,
    ) -> Option<Vec<Range<Seq>>> {
        let mut rules = BTreeSet::new();
        for stream in streams {
            let rule = self.rule_of(stream, settings)?;
            rules.extend(self.unreadable_streams.binary_search(&name_hash(stream)).is_ok().then_some(rule));
        }
        let is_flagged = |times: &RuleTimes| times.has_unreadable && rules.contains(&Some(times.rule.into()));
        let zones = self
            .zones
            .iter()
            .filter(|zone| zone.arrival_ns.end > since_ns && zone.times.iter().any(is_flagged));
        Some(zones.map(|zone| Seq(zone.positions.start)..Seq(zone.positions.end)).collect())
    }

    /// The rule that has a stream's times, or `Some(None)` if the stream goes by arrival.
    pub(super) fn rule_of(&self, stream: &str, settings: &SettingsTable) -> Option<Option<usize>> {
        let now = settings.of(stream).filter(|(_, now)| matches!(now.reader(), Ok(Some(_))));
        let Some((_, now)) = now else { return Some(None) };
        let at = self.rule_then(stream)?;
        let then = &self.rules[at];
        let is_same = then.time_field == now.time_field
            && then.time_zone == now.time_zone
            && TimeField::dates_of(&then.time_rules) == (now.date_order, now.infer_year);
        (is_same && !then.time_rules.is_empty()).then_some(Some(at))
    }

    /// The rule that counted for one of the segment's streams.
    fn rule_then(&self, stream: &str) -> Option<usize> {
        let ranked = |(at, rule): (usize, &Rule)| Some((SettingsTable::rank(&rule.pattern, stream)?, at));
        self.rules.iter().enumerate().filter_map(ranked).max().map(|(_, at)| at)
    }
}
