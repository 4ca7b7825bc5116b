//! The cells that a count reads of each event of a stream in a zone. Events that have the same cells are judged once.

use std::sync::Arc;

use hashbrown::HashMap;

use super::{Column, StreamColumns, ZONE_EVENTS_MAX, numbers::put_bytes};
use crate::query::cells::{Binding, Judge, Verdict};

/// Where the columns allow more combinations, only those that occur get a number.
const NUMBERS_MAX: u64 = 1 << 10;

/// The memory of the verdicts that are kept from zone to zone, and what one takes beside its cells and labels.
const KEPT_BYTES_MAX: usize = 128 << 10;
const VERDICT_BYTES: usize = 128;

pub(super) struct Combinations<'a> {
    columns: Vec<Option<Column<'a>>>,
    /// For each event, the number of its combination. Empty if there is only one.
    pub numbers: Vec<u16>,
    /// For each number, its codes as the digits of one integer. Empty if that is the number itself.
    digits: Vec<u64>,
    /// All numbers are below this.
    pub count: usize,
}

impl<'a> Combinations<'a> {
    /// None for malformed columns, or if their codes do not fit into one integer.
    pub fn of(stored: &StreamColumns<'a>, binding: &Binding) -> Option<Self> {
        let columns: Vec<_> =
            binding.cells.iter().map(|at| Column::decode(stored.columns.get(*at)?)).collect();
        // The first column has the lowest digit, so the others come before it.
        let mut varying = columns.iter().flatten().filter(|column| column.values.len() > 1).rev();
        let count = varying.clone().try_fold(1_u64, |count, it| count.checked_mul(it.values.len() as u64))?;
        if count <= NUMBERS_MAX {
            let mut numbers = varying.next().map_or(Some(Vec::new()), |last| last.codes(stored.events))?;
            for column in varying {
                let (base, codes) = (column.values.len() as u16, column.codes(stored.events)?);
                numbers.iter_mut().zip(codes).for_each(|(number, code)| *number = *number * base + code);
            }
            return Some(Self { columns, numbers, digits: Vec::new(), count: count as usize });
        }
        let mut of_events = vec![0; stored.events];
        for column in varying {
            let (base, codes) = (column.values.len() as u64, column.codes(stored.events)?);
            of_events.iter_mut().zip(codes).for_each(|(all, code)| *all = *all * base + u64::from(code));
        }
        const { assert!(ZONE_EVENTS_MAX <= u16::MAX as usize) };
        let (mut known, mut digits) = (HashMap::new(), Vec::new());
        let numbers = Vec::from_iter(of_events.into_iter().map(|own: u64| {
            *known.entry(own).or_insert_with(|| {
                digits.push(own);
                digits.len() as u16 - 1
            })
        }));
        Some(Self { columns, numbers, count: digits.len(), digits })
    }

    /// The cells of a combination, each unless its column was left out.
    pub fn cells(&self, number: usize) -> Vec<Option<&'a [u8]>> {
        let mut digits = self.digits.get(number).copied().unwrap_or(number as u64);
        let cell = |column: &Option<Column<'a>>| {
            let values = &column.as_ref()?.values;
            let code = digits % values.len() as u64;
            digits /= values.len() as u64;
            Some(values[code as usize])
        };
        self.columns.iter().map(cell).collect()
    }
}

/// The verdicts of earlier zones, which mostly have the same combinations.
#[derive(Debug, Default)]
pub(super) struct KeptVerdicts {
    /// By the name of the stream and the cells. A verdict holds only for the binding that it was given by.
    verdicts: HashMap<Vec<u8>, (Arc<Binding>, Verdict)>,
    bytes: usize,
    key: Vec<u8>,
}

impl KeptVerdicts {
    /// As [`Judge::judge`].
    pub fn judge(
        &mut self,
        judge: &mut Judge,
        (stream, binding): (&str, &Arc<Binding>),
        cells: &[Option<&[u8]>],
    ) -> Option<Verdict> {
        self.key.clear();
        put_bytes(&mut self.key, stream.as_bytes());
        for cell in cells {
            self.key.push(cell.is_some().into());
            put_bytes(&mut self.key, cell.unwrap_or_default());
        }
        if let Some((_, verdict)) = self.verdicts.get(&self.key).filter(|(own, _)| Arc::ptr_eq(own, binding))
        {
            return Some(verdict.clone());
        }
        let verdict = judge.judge(stream, binding, cells)?;
        if self.bytes > KEPT_BYTES_MAX {
            (self.verdicts, self.bytes) = Default::default();
        }
        let labels_bytes = if let Verdict::Series(key) = &verdict { key.len() } else { 0 };
        self.bytes += VERDICT_BYTES + self.key.len() + labels_bytes;
        self.verdicts.insert(self.key.clone(), (Arc::clone(binding), verdict.clone()));
        Some(verdict)
    }
}
