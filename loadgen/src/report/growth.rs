//! How a node grew with a long load: two tables and the plots that go with them, by tenths of the load.

use super::{
    charts::Chart,
    grid::Grid,
    plot::Plot,
    scale::{Axis, Scale},
    units,
};
use crate::measure::measured::Tenth;

const LEFT: f64 = 52.0;
const HEIGHT: f64 = 250.0;
/// Classes of the page's style sheet for threads; the last is for those that are not told apart.
const COLOURS: [&str; 9] = ["t1", "t2", "t3", "t4", "t5", "t6", "t7", "t8", "t9"];
const MIB: f64 = (1 << 20) as f64;

/// What each tenth was like, and where its processor time went; nothing for a load that was not watched.
pub fn tables(tenths: &[Tenth]) -> Vec<Grid> {
    let Some(first) = tenths.first() else { return Vec::new() };
    let words = |words: &[&str]| words.iter().map(|&word| word.to_owned()).collect::<Vec<_>>();
    let until = |tenth: &Tenth| units::short(tenth.records as f64);
    let of_node = |tenth: &Tenth| {
        vec![
            until(tenth),
            units::rate(tenth.records_per_sec),
            units::three_digits(tenth.all_cpu_us()),
            units::bytes(tenth.rss_bytes),
            units::bytes(tenth.peak_rss_bytes),
            units::short(tenth.archive_behind_records as f64),
            units::seconds(tenth.archive_behind_secs),
            units::rate(tenth.disk_bytes_per_record()),
            units::rate(tenth.written_bytes_per_record),
        ]
    };
    let of_threads = |tenth: &Tenth| {
        let each = tenth.cpu_us.iter().map(|(_, us)| units::three_digits(*us));
        [until(tenth), units::three_digits(tenth.all_cpu_us())].into_iter().chain(each).collect()
    };
    let threads = first.cpu_us.iter().map(|(name, _)| name.clone());
    vec![
        Grid {
            title: "The node at each tenth of the load".to_owned(),
            head: words(&[
                "records",
                "records/s",
                "CPU µs",
                "memory",
                "peak",
                "not archived",
                "behind",
                "disk B",
                "written B",
            ]),
            rows: tenths.iter().map(of_node).collect(),
        },
        Grid {
            title: "CPU of the node's threads, µs a record".to_owned(),
            head: words(&["records", "all"]).into_iter().chain(threads).collect(),
            rows: tenths.iter().map(of_threads).collect(),
        },
    ]
}

/// Rate, processor time, memory, archive and disk over the number of records.
pub fn charts(tenths: &[Tenth]) -> Vec<Chart> {
    if tenths.is_empty() {
        return Vec::new();
    }
    let behind = |tenth: &Tenth| tenth.archive_behind_secs;
    let memory: [Line<'_>; 2] = [
        ("c1", "at the end of each tenth", &|tenth| tenth.rss_bytes as f64 / MIB),
        ("c2", "peak so far", &|tenth| tenth.peak_rss_bytes as f64 / MIB),
    ];
    let disk: [Line<'_>; 2] = [
        ("c1", "taken by all files", &Tenth::disk_bytes_per_record),
        ("c2", "written in each tenth", &|tenth| tenth.written_bytes_per_record),
    ];
    vec![
        lines(tenths, "Rate as the ledger grows", &[("c1", "records/s", &|tenth| tenth.records_per_sec)]),
        threads(tenths),
        lines(tenths, "Memory of the node, MiB", &memory),
        lines(tenths, "How far the archive is behind", &[("c1", "seconds of the load", &behind)]),
        lines(tenths, "Disk, bytes a record", &disk),
    ]
}

/// A colour, what is drawn with it, and its values.
type Line<'a> = (&'static str, &'a str, &'a dyn Fn(&Tenth) -> f64);

/// Each tenth with the records that the ledger had at its begin and its end.
fn stretches(tenths: &[Tenth]) -> impl Iterator<Item = (f64, f64, &Tenth)> {
    let ends = || tenths.iter().map(|tenth| tenth.records as f64);
    // All tenths are as long as the last one, which has one before it.
    let first = match tenths {
        [.., before, last] => tenths[0].records.saturating_sub(last.records - before.records) as f64,
        _ => 0.0,
    };
    std::iter::once(first).chain(ends()).zip(ends()).zip(tenths).map(|((from, to), tenth)| (from, to, tenth))
}

fn records_axis(tenths: &[Tenth]) -> Axis {
    let end = tenths.last().map_or(0.0, |tenth| tenth.records as f64);
    let round = Axis::counts(end);
    // Up to the end and not beyond it.
    Axis {
        scale: Scale::Linear { min: 0.0, max: end.max(1.0) },
        marks: round.marks.into_iter().filter(|mark| mark.value <= end).collect(),
    }
}

fn lines(tenths: &[Tenth], title: &str, lines: &[Line<'_>]) -> Chart {
    let top = tenths.iter().flat_map(|tenth| lines.iter().map(move |(.., of)| of(tenth))).fold(0.0, f64::max);
    let mut plot = Plot::new(title, LEFT, HEIGHT, records_axis(tenths), Axis::counts(top));
    for (class, _, of) in lines {
        plot.steps(class, stretches(tenths).map(|(from, to, tenth)| (from, to, of(tenth))));
    }
    for (from, to, tenth) in stretches(tenths) {
        let said = lines.iter().map(|(_, name, of)| format!("{} {name}", units::rate(of(tenth))));
        plot.stretch(from, to, &format!("{}: {}", span(from, to), said.collect::<Vec<_>>().join(", ")));
    }
    chart(title, lines.iter().map(|(class, name, _)| (*class, (*name).to_owned())).collect(), plot)
}

/// Bars with a part for each thread.
fn threads(tenths: &[Tenth]) -> Chart {
    const TITLE: &str = "CPU of the node's threads, µs a record";
    let top = tenths.iter().map(Tenth::all_cpu_us).fold(0.0, f64::max);
    let mut plot = Plot::new(TITLE, LEFT, HEIGHT, records_axis(tenths), Axis::counts(top));
    let colour = |nth: usize| COLOURS[nth.min(COLOURS.len() - 1)];
    for (from, to, tenth) in stretches(tenths) {
        let mut floor = 0.0;
        for (nth, (name, us)) in tenth.cpu_us.iter().enumerate() {
            let text = format!("{}: {name} {} µs a record", span(from, to), units::three_digits(*us));
            plot.bar(colour(nth), (from, to), (floor, floor + us), &text);
            floor += us;
        }
    }
    let names = tenths.first().into_iter().flat_map(|tenth| &tenth.cpu_us).enumerate();
    chart(TITLE, names.map(|(nth, (name, _))| (colour(nth), name.clone())).collect(), plot)
}

fn chart(title: &str, legend: Vec<(&'static str, String)>, plot: Plot) -> Chart {
    Chart { title: title.to_owned(), note: String::new(), legend, svg: plot.finish() }
}

fn span(from: f64, to: f64) -> String {
    format!("{} to {} records", units::short(from), units::short(to))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::tests::tenth;

    #[test]
    fn a_load_has_a_line_for_each_tenth() {
        let tenths = [tenth(1), tenth(2)];
        let text: String = tables(&tenths).iter().map(|table| table.text("")).collect();
        let expected = "\
The node at each tenth of the load
  records   records/s   CPU µs    memory      peak   not archived   behind   disk B   written B
  1M          500,000     1.25   101 MiB   201 MiB           200k   1.00 s      300         400
  2M          250,000     1.25   102 MiB   202 MiB           200k   2.00 s      300         400
CPU of the node's threads, µs a record
  records    all   seal   others
  1M        1.25   1.00     0.25
  2M        1.25   1.00     0.25
";
        assert_eq!(text, expected);
    }

    #[test]
    fn every_tenth_is_drawn() {
        let all = charts(&[tenth(1), tenth(2)]);
        assert_eq!(all.len(), 5);
        assert!(all[0].svg.contains("1M to 2M records: 250,000 records/s"), "{}", all[0].svg);
        assert_eq!(all[1].svg.matches("class=\"bar").count(), 4);
        assert!(all[1].svg.contains("0 to 1M records: seal 1.00 µs a record"), "{}", all[1].svg);
        assert!(charts(&[]).is_empty() && tables(&[]).is_empty());
    }
}
