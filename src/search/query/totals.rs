//! The series and cells of a counter, within its budget. A cell has the events of one series and interval.

use std::hash::BuildHasher;

use hashbrown::{DefaultHashBuilder, HashMap, HashTable};
use types::error::Result;

use super::{
    metric::Function,
    samples::{self, Budget},
    windows::Cell,
};

/// What a series and a cell take beside the labels, with their share of tables that have just grown.
const SERIES_BYTES: usize = 160;
const CELL_BYTES: usize = 80;

/// What an unwrapped value takes, with spare capacity and its copy in a window.
const VALUE_BYTES: usize = 32;

/// The most keys that are looked up together.
pub(super) const BATCH_KEYS: usize = 32;

/// The interval of a series that has no cell yet.
const NO_INTERVAL: u32 = u32::MAX;

/// Stands for a cell that is not known yet.
pub(crate) const NO_CELL: u32 = u32::MAX;

/// Where the key of a series ends, and the cell that the series has used last. Most events go to that cell.
#[derive(Clone, Copy, Debug)]
struct Entry {
    key_end: usize,
    interval: u32,
    cell: u32,
}

/// A series in the table of keys. With the hash at hand, the table grows without reading a key.
#[derive(Clone, Copy, Debug)]
struct Slot {
    hash: u32,
    series: u32,
}

/// The table reads both ends of a hash.
#[inline(always)]
const fn widened(hash: u32) -> u64 {
    (hash as u64) << 32 | hash as u64
}

/// The unwrapped values of a cell.
#[derive(Debug)]
struct Values {
    /// The values folded into one, or the first or the last.
    one: f64,
    /// The time and position of the first or the last.
    place: (i64, u64),
    /// Only for a quantile.
    all: Vec<f64>,
}

impl Values {
    #[inline(always)]
    fn add(&mut self, function: Function, value: f64, place: (i64, u64), budget: &mut Budget) -> Result<()> {
        match function {
            Function::Values(reducer) => self.one = reducer.fold(self.one, value),
            Function::First | Function::Last => {
                if place == self.place || (place < self.place) == (function == Function::First) {
                    (self.one, self.place) = (value, place);
                }
            }
            _ => {
                budget.spend(VALUE_BYTES)?;
                self.all.push(value);
            }
        }
        Ok(())
    }
}

/// Series and cells are numbered in the order in which they appear.
#[derive(Debug)]
pub(super) struct Totals {
    pub budget: Budget,
    series_max: usize,
    /// The keys of all series, back to back.
    keys: Vec<u8>,
    series: Vec<Entry>,
    /// The numbers of the series, by the hashes of their keys.
    numbers: HashTable<Slot>,
    hasher: DefaultHashBuilder,
    /// The cells that a series has left for another, by interval and series.
    earlier: HashMap<(u32, u32), u32>,
    /// For each cell: its interval and series, its events, and their bytes.
    places: Vec<(u32, u32)>,
    events: Vec<u64>,
    bytes: Vec<u64>,
    /// For each cell, if the query unwraps a field.
    values: Vec<Values>,
}

impl Totals {
    pub fn new(memory_max: usize, series_max: usize) -> Self {
        let (keys, series, numbers, hasher, earlier, places, events, bytes, values) = Default::default();
        let budget = Budget::new(memory_max);
        Self { budget, series_max, keys, series, numbers, hasher, earlier, places, events, bytes, values }
    }

    /// No series yet, and the same limit on their number.
    pub fn emptied(&self, memory_max: usize) -> Self {
        Self::new(memory_max, self.series_max)
    }

    /// The memory of the series, without their cells.
    pub const fn series_bytes(&self) -> usize {
        self.series.len() * SERIES_BYTES + self.keys.len()
    }

    /// The events of all cells, and their bytes.
    pub fn sums(&self) -> (u64, u64) {
        (self.events.iter().sum(), self.bytes.iter().sum())
    }

    #[inline]
    fn key(&self, series: usize) -> &[u8] {
        let start = if series == 0 { 0 } else { self.series[series - 1].key_end };
        &self.keys[start..self.series[series].key_end]
    }

    #[inline(always)]
    fn hash(&self, key: &[u8]) -> u32 {
        self.hasher.hash_one(key) as u32
    }

    #[inline]
    fn find(&self, hash: u32, key: &[u8]) -> Option<usize> {
        let is_it = |slot: &Slot| slot.hash == hash && self.key(slot.series as usize) == key;
        self.numbers.find(widened(hash), is_it).map(|slot| slot.series as usize)
    }

    /// The series with these labels, which may be new.
    #[inline]
    pub fn series_of(&mut self, key: &[u8]) -> Result<usize> {
        self.series_with(self.hash(key), key)
    }

    #[inline]
    fn series_with(&mut self, hash: u32, key: &[u8]) -> Result<usize> {
        self.find(hash, key).map_or_else(|| self.new_series(hash, key), Ok)
    }

    fn new_series(&mut self, hash: u32, key: &[u8]) -> Result<usize> {
        let number = self.series.len();
        if number == self.series_max {
            return Err(samples::too_many_series());
        }
        self.budget.spend(SERIES_BYTES + key.len())?;
        self.keys.extend_from_slice(key);
        self.series.push(Entry { key_end: self.keys.len(), interval: NO_INTERVAL, cell: 0 });
        self.numbers
            .insert_unique(widened(hash), Slot { hash, series: number as u32 }, |slot| widened(slot.hash));
        Ok(number)
    }

    /// Adds events to their cell, and gives the cell's number.
    #[inline(always)]
    pub fn add(&mut self, interval: usize, series: usize, events: u64) -> Result<usize> {
        let Entry { interval: latest, cell, .. } = self.series[series];
        let cell = if latest == interval as u32 { cell } else { self.turn_to(interval as u32, series)? };
        self.events[cell as usize] += events;
        Ok(cell as usize)
    }

    /// Adds one event to the series of each key, in order. `bounds` cut `keys` into at most [`BATCH_KEYS`] of them.
    ///
    /// With many series, a lookup waits for memory at each of its steps. So all keys take one step before any takes the next, and
    /// their waits overlap.
    pub fn add_each(&mut self, interval: usize, keys: &[u8], bounds: &[usize]) -> Result<()> {
        let each_key = || bounds.windows(2).map(|pair| &keys[pair[0]..pair[1]]);
        let (mut hashes, mut found) = ([0; BATCH_KEYS], [None; BATCH_KEYS]);
        for (hash, key) in hashes.iter_mut().zip(each_key()) {
            *hash = self.hash(key);
        }
        for (found, hash) in found.iter_mut().zip(&hashes[..bounds.len() - 1]) {
            *found =
                self.numbers.find(widened(*hash), |slot| slot.hash == *hash).map(|slot| slot.series as usize);
        }
        let (mut known, mut firsts) = ([&[][..]; BATCH_KEYS], [None; BATCH_KEYS]);
        for (known, found) in known.iter_mut().zip(&found) {
            *known = found.map(|series| self.key(series)).unwrap_or_default();
        }
        for (first, known) in firsts.iter_mut().zip(&known) {
            *first = known.first().copied();
        }
        for (at, key) in each_key().enumerate() {
            found[at] = found[at].filter(|_| firsts[at] == key.first().copied() && known[at] == key);
        }
        for (at, key) in each_key().enumerate() {
            let series = found[at].map_or_else(|| self.series_with(hashes[at], key), Ok)?;
            self.add(interval, series, 1)?;
        }
        Ok(())
    }

    fn turn_to(&mut self, interval: u32, series: usize) -> Result<u32> {
        let (entry, place) = (&mut self.series[series], (interval, series as u32));
        let mut known = None;
        if entry.interval != NO_INTERVAL {
            self.earlier.insert((entry.interval, place.1), entry.cell);
            known = self.earlier.get(&place).copied();
        }
        (entry.interval, entry.cell) = (interval, known.unwrap_or(self.places.len() as u32));
        if known.is_none() {
            self.places.push(place);
            self.events.push(0);
            self.bytes.push(0);
            self.budget.spend(CELL_BYTES)?;
        }
        Ok(entry.cell)
    }

    pub fn add_bytes(&mut self, cell: usize, bytes: u64) {
        self.bytes[cell] += bytes;
    }

    /// Takes the value of the event that was just [added](Self::add) to a cell. `place` is the event's time and position.
    #[inline(always)]
    pub fn add_value(
        &mut self,
        function: Function,
        cell: usize,
        value: f64,
        place: (i64, u64),
    ) -> Result<()> {
        match self.values.get_mut(cell) {
            Some(values) => values.add(function, value, place, &mut self.budget),
            None => self.first_value(function, value, place),
        }
    }

    /// Adds consecutive events of one time, each with its cell and its value, until a cell has no value yet or a value is NaN. Says
    /// how many it has added. `seq` is the position of the first.
    #[inline(always)]
    pub fn add_values(
        &mut self,
        function: Function,
        events: impl Iterator<Item = (u32, f64)>,
        (time_ns, seq): (i64, u64),
    ) -> Result<usize> {
        let (values, mut added) = (&mut self.values[..], 0);
        let counts = &mut self.events[..values.len()];
        for (cell, value) in events {
            let Some(own) = values.get_mut(cell as usize).filter(|_| !value.is_nan()) else { break };
            counts[cell as usize] += 1;
            own.add(function, value, (time_ns, seq + added as u64), &mut self.budget)?;
            added += 1;
        }
        Ok(added)
    }

    fn first_value(&mut self, function: Function, one: f64, place: (i64, u64)) -> Result<()> {
        let (cells, all) = match function {
            Function::Values(_) => (1, Vec::new()),
            Function::First | Function::Last => (2, Vec::new()),
            _ => (1, vec![one]),
        };
        self.values.push(Values { one, place, all });
        self.budget.spend(VALUE_BYTES + cells * CELL_BYTES)
    }

    /// Adds other totals that have no values. False, with nothing added, where that would pass a limit.
    pub fn merge(&mut self, other: &Self) -> bool {
        let known = Vec::from_iter(
            (0..other.series.len()).map(|series| self.find(self.hash(other.key(series)), other.key(series))),
        );
        let new_keys = || (0..known.len()).filter(|at| known[*at].is_none()).map(|at| other.key(at));
        let has_cell = |(interval, series): &&(u32, u32)| {
            known[*series as usize].is_some_and(|own| {
                self.series[own].interval == *interval || self.earlier.contains_key(&(*interval, own as u32))
            })
        };
        let bytes = new_keys().map(|key| SERIES_BYTES + key.len()).sum::<usize>()
            + CELL_BYTES * (other.places.len() - other.places.iter().filter(has_cell).count());
        self.series.len() + new_keys().count() <= self.series_max
            && self.budget.has_room(bytes)
            && self.add_all(other, &known).is_ok()
    }

    /// `known` has the number here of each series of `other`, unless that is new.
    fn add_all(&mut self, other: &Self, known: &[Option<usize>]) -> Result<()> {
        let mut numbers = Vec::with_capacity(known.len());
        for (series, known) in known.iter().enumerate() {
            numbers.push(known.map_or_else(|| self.series_of(other.key(series)), Ok)?);
        }
        for (at, (interval, series)) in other.places.iter().enumerate() {
            let cell = self.add(*interval as usize, numbers[*series as usize], other.events[at])?;
            self.add_bytes(cell, other.bytes[at]);
        }
        Ok(())
    }

    /// May drop the series that are not among the `count` with the most or the fewest events, but none that ties with one of those.
    /// Only for the counts of one interval.
    pub fn keep_first(&mut self, count: usize, is_descending: bool) -> Result<()> {
        let rank = |events: &u64| if is_descending { !events } else { *events };
        let mut ranks = Vec::from_iter(self.events.iter().map(rank));
        let Some(last) = count.checked_sub(1).filter(|last| *last < ranks.len()) else { return Ok(()) };
        let rank_max = *ranks.select_nth_unstable(last).1;
        if ranks.iter().filter(|rank| **rank <= rank_max).count() > ranks.len() / 2 {
            return Ok(());
        }
        let all = std::mem::replace(self, Self::new(usize::MAX, usize::MAX));
        for (&(interval, series), events) in all.places.iter().zip(&all.events) {
            if rank(events) <= rank_max {
                let series = self.series_of(all.key(series as usize))?;
                self.add(interval as usize, series, *events)?;
            }
        }
        self.budget = all.budget;
        Ok(())
    }

    /// The key of each series.
    pub fn keys(&self) -> Vec<Vec<u8>> {
        (0..self.series.len()).map(|series| self.key(series).to_vec()).collect()
    }

    /// The cells, with a new number for each series, and what is left of the budget.
    pub fn into_cells(self, numbers: &[usize]) -> (Vec<Cell>, Budget) {
        let mut values =
            self.values.into_iter().map(|it| if it.all.is_empty() { vec![it.one] } else { it.all });
        let cells = self.places.into_iter().zip(self.events).zip(self.bytes);
        let cells = cells.map(|(((interval, series), events), bytes)| Cell {
            interval: interval as usize,
            series: numbers[series as usize],
            events,
            bytes,
            values: values.next().unwrap_or_default(),
        });
        (cells.collect(), self.budget)
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    proptest! {
        #[test]
        fn the_first_series_and_their_ties_are_kept(
            counts in vec(1..12_u64, 0..60),
            count in 1..8_usize,
            is_descending: bool,
        ) {
            let mut totals = Totals::new(usize::MAX, usize::MAX);
            for (key, events) in counts.iter().enumerate() {
                let series = totals.series_of(&[key as u8]).unwrap();
                totals.add(0, series, *events).unwrap();
            }
            totals.keep_first(count, is_descending).unwrap();
            for (key, own) in counts.iter().enumerate() {
                let before = counts.iter().filter(|other| if is_descending { *other > own } else { *other < own });
                let kept = totals.keys().iter().position(|kept| *kept == [key as u8]).map(|at| totals.events[at]);
                prop_assert!(kept == Some(*own) || kept.is_none() && before.count() >= count);
            }
        }

        #[test]
        fn keys_that_are_added_together_count_as_one_by_one(
            batches in vec((0..3_usize, vec("[ab]{0,7}", 1..=BATCH_KEYS)), 1..12),
            series_max in 1..300_usize,
        ) {
            let [mut together, mut alone] = [(); 2].map(|()| Totals::new(usize::MAX, series_max));
            for (interval, keys) in batches {
                let bounds = Vec::from_iter((0..=keys.len()).map(|count| keys[..count].concat().len()));
                let expected = keys.iter().try_for_each(|key| {
                    let series = alone.series_of(key.as_bytes())?;
                    alone.add(interval, series, 1).map(drop)
                });
                prop_assert_eq!(together.add_each(interval, keys.concat().as_bytes(), &bounds).is_ok(), expected.is_ok());
            }
            prop_assert_eq!((together.keys(), together.places, together.events), (alone.keys(), alone.places, alone.events));
        }
    }
}
