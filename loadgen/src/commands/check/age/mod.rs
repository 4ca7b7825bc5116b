//! What age costs: a ledger is written to a tenth of its size and then to all of it. At both sizes the node is
//! restarted and read, so that a cost that grows with the ledger shows as a ratio near ten.

mod history;
mod reads;

use std::time::{Duration, Instant};

use client::Client;
use serde_json::{Map, Value as Json, json};

use self::{history::History, reads::Read};
use super::bounds::What;
use crate::{
    engine::credentials,
    measure::{process::Process, storage::settle},
    nodes::{Node, Nodes},
    report::{Grid, units},
};

/// Small segments make years of them in a minute, and small caches are full at both sizes.
pub const CONFIG: &str = "[storage]\nsegment_size = \"256KiB\"\nmax_cache_size = \"16MiB\"\n";
const STALL: Duration = Duration::from_secs(60);

/// The costs at a tenth of the size and at all of it.
pub struct Aged([Costs; 2]);

struct Costs {
    records: u64,
    segments: u64,
    start_secs: f64,
    /// Memory and descriptors are taken after the start and the reads.
    rss_bytes: u64,
    descriptors: u64,
    /// Medians, in the order of [`Read::ALL`].
    read_secs: Vec<f64>,
}

/// A line of the table.
struct Row {
    name: &'static str,
    /// The bound that it is held to.
    what: Option<What>,
    values: [f64; 2],
    show: fn(f64) -> String,
}

impl Row {
    fn ratio(&self) -> f64 {
        self.values[1] / self.values[0]
    }
}

impl Aged {
    /// Ages the empty ledger of a node with [`CONFIG`] to about `records` records.
    ///
    /// # Errors
    /// When a request fails, an answer is wrong, or the node does not start again.
    pub fn run(nodes: &Nodes, node: &mut Node, records: u64, quick: bool) -> Result<Self, String> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(|error| format!("failed to start the async runtime: {error}"))?;
        let mut history = History::new(if quick { 20 } else { 500 });
        let rounds = if quick { 2 } else { (records / 10 / history.records_per_round()).max(2) };
        let mut costs_at = |rounds: u64| -> Result<Costs, String> {
            let writer = client(node)?;
            runtime.block_on(history.extend_to(&writer, rounds)).map_err(|error| error.to_string())?;
            let records = runtime.block_on(settle(&writer, STALL))?;
            drop(writer);
            let starts =
                (0..if quick { 1 } else { 3 }).map(|_| nodes.restart(node).map(|time| time.as_secs_f64()));
            let start_secs = median(starts.collect::<Result<_, _>>()?);
            let reader = client(node)?;
            let time = |read| runtime.block_on(time_of(read, &reader, &history, if quick { 5 } else { 300 }));
            let read_secs = Read::ALL.into_iter().map(time).collect::<Result<_, _>>()?;
            let metrics = runtime.block_on(reader.get_json("/metrics")).map_err(|error| error.to_string())?;
            let (process, unknown) =
                (Process { pid: node.pid }, "cannot read the node's resource usage from /proc");
            Ok(Costs {
                records,
                segments: metrics["storage"]["segments"]
                    .as_u64()
                    .ok_or("segment count not found in /metrics")?,
                start_secs,
                rss_bytes: process.rss_bytes().ok_or(unknown)?,
                descriptors: process.descriptors().ok_or(unknown)?,
                read_secs,
            })
        };
        Ok(Self([costs_at(rounds)?, costs_at(rounds * 10)?]))
    }

    /// How many records were written.
    pub const fn records(&self) -> u64 {
        self.0[1].records
    }

    /// How many times a cost has grown; of the reads, that of the one that has grown most.
    pub fn ratio(&self, what: What) -> Option<f64> {
        self.rows().iter().filter(|row| row.what == Some(what)).map(Row::ratio).reduce(f64::max)
    }

    fn rows(&self) -> Vec<Row> {
        let row = |name, what, show: fn(f64) -> String, value: &dyn Fn(&Costs) -> f64| Row {
            name,
            what,
            values: self.0.each_ref().map(value),
            show,
        };
        let count: fn(f64) -> String = |count| units::count(count as u64);
        let bytes: fn(f64) -> String = |bytes| units::bytes(bytes as u64);
        let mut rows = vec![
            row("records", None, count, &|costs| costs.records as f64),
            row("segments", None, count, &|costs| costs.segments as f64),
            row("start", Some(What::AgedStart), units::seconds, &|costs| costs.start_secs),
            row("memory", Some(What::AgedMemory), bytes, &|costs| costs.rss_bytes as f64),
            row("descriptors", Some(What::AgedDescriptors), count, &|costs| costs.descriptors as f64),
        ];
        for (at, read) in Read::ALL.into_iter().enumerate() {
            // A whole history asks the filter of every older segment, and must not hide other reads that grow.
            let what = if matches!(read, Read::History) { What::AgedHistory } else { What::AgedRead };
            rows.push(row(read.name(), Some(what), units::seconds, &|costs| costs.read_secs[at]));
        }
        rows
    }

    /// Both sizes side by side.
    pub fn table(&self) -> Grid {
        let cells = |row: &Row| {
            let [young, old] = row.values.map(row.show);
            vec![row.name.to_owned(), young, old, format!("{:.1}", row.ratio())]
        };
        let head = ["", "a tenth", "all", "times"].map(str::to_owned).into();
        Grid { title: String::new(), head, rows: self.rows().iter().map(cells).collect() }
    }

    /// The same for scripts, in seconds and bytes.
    pub fn json(&self) -> Json {
        let entry = |row: &Row| {
            (
                row.name.replace(' ', "_"),
                json!({ "tenth": row.values[0], "all": row.values[1], "ratio": row.ratio() }),
            )
        };
        self.rows().iter().map(entry).collect::<Map<_, _>>().into()
    }
}

fn client(node: &Node) -> Result<Client, String> {
    Ok(credentials::client(&node.url)?.with_timeout(STALL))
}

/// The median time of `count` reads, or of fewer where they are slow.
async fn time_of(read: Read, client: &Client, history: &History, count: u64) -> Result<f64, String> {
    const TIME_MAX: Duration = Duration::from_secs(2);
    const COUNT_MIN: u64 = 5;
    let (began, mut times) = (Instant::now(), Vec::new());
    for number in 0..count {
        if number >= COUNT_MIN && began.elapsed() > TIME_MAX {
            break;
        }
        let time = read.time(client, history, number).await;
        times.push(time.map_err(|why| format!("{}: {why}", read.name()))?.as_secs_f64());
    }
    Ok(median(times))
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_read_that_has_grown_most_is_judged() {
        let costs = |times: u64, last_read_secs| {
            let mut read_secs = vec![0.25; Read::ALL.len() - 1];
            read_secs.push(last_read_secs);
            Costs {
                records: times,
                segments: times,
                start_secs: 1.0,
                rss_bytes: 9,
                descriptors: times,
                read_secs,
            }
        };
        let aged = Aged([costs(1, 0.125), costs(10, 0.5)]);
        let ratios = [What::AgedStart, What::AgedDescriptors, What::AgedRead, What::P99Ms]
            .map(|what| aged.ratio(what));
        assert_eq!(ratios, [Some(1.0), Some(10.0), Some(4.0), None]);
        assert_eq!(aged.json()["inclusion_proof"]["ratio"], 4.0);
    }
}
