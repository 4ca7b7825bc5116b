//! Replaces the zones that a page by time is about to read by their slices, from the times in a local filter's columns.
//!
//! Slices only spare reading. Where the columns cannot tell, a zone stays whole.

use std::{slice, sync::Arc};

use search::{piece_filter::Zone, query::SettingsTable};
use types::error::Result;

use crate::read::search::{Order, Searcher, Source, plan::shared::Unfiltered};

/// A page that reads more zones at once gains little at their ends.
const ZONES_MAX: usize = 4;

impl Searcher {
    /// The same runs of zones, with slices in place of zones where there are any. Each run is in the order of the scan.
    pub(super) async fn sliced(
        &self,
        runs: Vec<Vec<Zone>>,
        (source, settings): (&Source, &Arc<SettingsTable>),
        order: Order,
    ) -> Result<Vec<Vec<Zone>>> {
        let zones = || runs.iter().flatten();
        if zones().count() > ZONES_MAX || !zones().any(|zone| self.may_have_slices(zone)) {
            return Ok(runs);
        }
        let (searcher, source, settings) = (self.clone(), source.clone(), Arc::clone(settings));
        let slice_all = move || {
            let slices_of = |zone: Zone| {
                let mut slices = searcher.slices_of(&zone, &source, &settings).unwrap_or_else(|| vec![zone]);
                if order == Order::Descending {
                    slices.reverse();
                }
                slices
            };
            let runs = runs.into_iter().map(|run| Vec::from_iter(run.into_iter().flat_map(slices_of)));
            let runs = Vec::from_iter(runs);
            source.end_step();
            runs
        };
        self.caller.run(slice_all).await
    }

    fn may_have_slices(&self, Zone { positions, .. }: &Zone) -> bool {
        positions.end.0 - positions.start.0 > Zone::SLICE_POSITIONS_MIN
            && positions.end <= self.reader.state.sealed().end_seq()
    }

    /// Blocks.
    fn slices_of(&self, zone: &Zone, source: &Source, settings: &SettingsTable) -> Option<Vec<Zone>> {
        let sealed = self.reader.state.sealed();
        let listed = sealed.segment_of(zone.positions.start).filter(|_| self.may_have_slices(zone))?;
        // Other streams can take a zone's room for columns, and must not decide whether a search fails.
        if !listed.flags().has_streams || listed.flags().is_salvaged || Unfiltered::of(self).has(&listed) {
            return None;
        }
        let head = sealed.search_filters().head(&listed).filter(|head| head.has_columns())?;
        let outline = head.outline()?;
        let stored = head.column_zones(&outline).into_iter().find(|stored| {
            stored.positions.start <= zone.positions.start && zone.positions.end <= stored.positions.end
        })?;
        let columns = sealed.search_filters().read_columns(&listed, slice::from_ref(&stored))?;
        outline.slices((zone, &columns[..]), &source.names_in(&listed).ok()?, settings)
    }
}
