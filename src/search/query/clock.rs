//! The time by which a search selects, orders and counts an event: its own where its stream has a time field, else its arrival.

use std::sync::Arc;

use types::{TimestampMs, error::Result};

use super::{DateOrders, Event, OwnTime, SettingsTable, StreamSettings, TimeField, time_text::Flaw};

/// The time by which a search selects, orders and counts events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum By {
    /// When an event arrived, which is the order of positions.
    Arrival,
    /// An event's own time, in the time field of its stream. A stream without one goes by arrival.
    Time,
}

/// Events whose own time could not be read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Unreadable {
    example: Option<Box<Example>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Example {
    seq: u64,
    stream: String,
    field: String,
    /// What the event has in the field, and why that is no time.
    value: String,
    flaw: Flaw,
}

impl Unreadable {
    /// The event that `field` has just failed to read.
    #[must_use]
    pub fn of(seq: u64, stream: &str, field: &TimeField) -> Self {
        let (stream, value, flaw) = (stream.to_owned(), field.last_value(), field.last_flaw());
        // Only the advice on settings names the field.
        let field = if matches!(flaw, Flaw::Needs(_)) { field.name() } else { String::new() };
        Self { example: Some(Box::new(Example { seq, stream, field, value, flaw })) }
    }

    /// Keeps the better example: one that has the field, and then the older. So the order of a scan does not show.
    pub fn merge(&mut self, other: Self) {
        let both = self.example.take().into_iter().chain(other.example);
        self.example = both.min_by_key(|example| (example.value.is_empty(), example.seq));
    }

    /// The stream and the field, if the example's date is ambiguous. Other events there may show its order.
    #[must_use]
    pub fn ambiguous_field(&self) -> Option<(&str, TimeField)> {
        let Example { stream, field, flaw: Flaw::Needs(needed), .. } = self.example.as_deref()? else {
            return None;
        };
        Some((&**stream, TimeField::parse(field).ok().filter(|_| needed.date_order)?))
    }

    /// Makes the advice fit the stream's other dates.
    #[must_use]
    pub fn among(mut self, orders: DateOrders) -> Self {
        if let Some(Example { flaw: Flaw::Needs(needed), .. }) = self.example.as_deref_mut() {
            *needed = needed.among(orders);
        }
        self
    }

    /// A warning that shows one of them.
    #[must_use]
    pub fn warning(&self, are_left_out: bool) -> Option<String> {
        let Example { seq, stream, field, value, flaw } = self.example.as_deref()?;
        let fate = if are_left_out { "are left out" } else { "take their time of arrival" };
        let cause = flaw.describe(value, stream, are_left_out.then_some(field));
        Some(format!("events without a readable time {fate}: the event at position {seq} {cause}"))
    }
}

/// Tells the times of events.
#[derive(Clone, Debug, Default)]
pub struct Clock {
    settings: Arc<SettingsTable>,
    /// Whether an event without a readable time has none, instead of its arrival.
    leaves_out: bool,
    is_numbered: bool,
    /// The last stream, and its field.
    last: (String, Option<TimeField>),
    unreadable: Unreadable,
}

impl Clock {
    /// By the streams' settings.
    #[must_use]
    pub fn new(settings: Arc<SettingsTable>) -> Self {
        Self { settings, ..Self::default() }
    }

    /// By one field of all streams. An event without a readable time is left out.
    ///
    /// # Errors
    /// [`Code::Malformed`](types::error::Code::Malformed) for an invalid path or zone.
    pub fn of_field(path: &str, zone: Option<&str>) -> Result<Self> {
        let settings = StreamSettings {
            time_field: Some(path.into()),
            time_zone: zone.map(Into::into),
            ..StreamSettings::default()
        };
        Ok(Self { leaves_out: true, ..Self::new(Arc::new(SettingsTable::default().with("*", settings)?)) })
    }

    /// Asks a search by this clock to give hits with equal times a nanosecond each: Loki's clients page by time.
    #[must_use]
    pub fn numbered(self) -> Self {
        Self { is_numbered: true, ..self }
    }

    /// See [`Clock::numbered`].
    #[must_use]
    pub const fn is_numbered(&self) -> bool {
        self.is_numbered
    }

    /// Whether an event without a readable time has none, instead of its arrival.
    pub(crate) const fn leaves_out(&self) -> bool {
        self.leaves_out
    }

    /// Which stream has which field.
    #[must_use]
    pub const fn settings(&self) -> &Arc<SettingsTable> {
        &self.settings
    }

    /// The time of an event that arrived at `arrival_ns`. If its own is unreadable, the error has the one that it takes instead.
    pub fn time_ns(&mut self, event: &Event<'_>, arrival_ns: i64) -> Result<i64, Option<i64>> {
        self.turn_to(event.stream);
        let Some(field) = &mut self.last.1 else { return Ok(arrival_ns) };
        let time = field.read(event.line, arrival_ns.unsigned_abs() / 1_000_000).and_then(OwnTime::usable_ns);
        time.ok_or((!self.leaves_out).then_some(arrival_ns))
    }

    /// The own time of an event in microseconds since 1970, as exports have it. None without a time field or a readable time.
    pub fn own_us(&mut self, event: &Event<'_>, arrival_ms: u64) -> Option<i64> {
        self.turn_to(event.stream);
        Some(self.last.1.as_mut()?.read(event.line, arrival_ms)?.usable_ns()? / 1_000)
    }

    /// Whether a stream's events go by their own times.
    pub fn has_field(&mut self, stream: &str) -> bool {
        self.turn_to(stream);
        self.last.1.is_some()
    }

    /// The text that an event has in its time field. None unless a time is the whole value of that field.
    pub(super) fn text_of(&mut self, event: &Event<'_>) -> Option<String> {
        self.turn_to(event.stream);
        self.last.1.as_mut()?.text_of(event.line)
    }

    /// The time of an event that has such a text, in the stream that the clock has [turned to](Self::turn_to). None where only
    /// [`time_ns`](Self::time_ns) can tell.
    #[inline]
    pub(crate) fn time_in(&mut self, text: &[u8], arrival_ms: TimestampMs) -> Option<i64> {
        self.last.1.as_mut()?.time_in(text, arrival_ms)
    }

    pub(crate) fn turn_to(&mut self, stream: &str) {
        if self.last.0 != stream {
            self.last = (stream.to_owned(), self.field_of(stream));
        }
    }

    pub(super) fn field_of(&self, stream: &str) -> Option<TimeField> {
        self.settings.of(stream)?.1.reader().ok()?
    }

    /// The last event, which had no readable time.
    #[must_use]
    pub fn last_unreadable(&self, seq: u64) -> Unreadable {
        self.last.1.as_ref().map(|field| Unreadable::of(seq, &self.last.0, field)).unwrap_or_default()
    }

    /// Notes that such an event matters to the result.
    pub fn note_unreadable(&mut self, unreadable: Unreadable) {
        self.unreadable.merge(unreadable);
    }

    /// See [`Unreadable::warning`].
    #[must_use]
    pub fn warning(&self) -> Option<String> {
        self.unreadable.warning(self.leaves_out)
    }
}
