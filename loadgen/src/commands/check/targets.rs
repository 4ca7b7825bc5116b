//! The file of targets: workloads in the words of the command line, and what they have to reach.
//!
//! Takes TOML, gives [`Target`]s; what does not belong there is refused with its name. It does not run
//! anything.

mod validation;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use serde::Deserialize;

use super::{bare::Uses, bounds::What, reference::Reference};

/// The project's own targets.
const BUILT_IN: &str = include_str!("../../../configs/targets.toml");

/// A request of so many records is limited by the disk's bytes, and not only by its syncs.
const BULK_RECORDS: u32 = 500;

/// One workload and its bounds.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Target {
    pub name: String,
    /// Other names that `--only` accepts.
    #[serde(default)]
    aliases: Vec<String>,
    /// For people.
    pub what: String,
    /// How many nodes form the ledger.
    #[serde(default = "one")]
    pub nodes: u16,
    /// Starts on a node of its own; otherwise it goes on with the one before it.
    #[serde(default = "yes")]
    pub fresh: bool,
    /// What has to exist before this can be run.
    pub needs: Option<String>,
    /// Takes minutes: it is run only when it is named.
    #[serde(default)]
    pub long: bool,
    /// A bulk load on a command line: the workload is run before, beside and after it.
    pub beside: Option<String>,

    records_per_sec_min: Option<f64>,
    lasting_records_per_sec_min: Option<f64>,
    records_per_sync_min: Option<f64>,
    p99_ms_max: Option<f64>,
    quiet_p99_ms_max: Option<f64>,
    peak_rss_mib_max: Option<f64>,
    last_tenth_rate_min: Option<f64>,
    archive_behind_secs_max: Option<f64>,
    disk_bytes_per_record_max: Option<f64>,
    kept_bytes_per_record_max: Option<f64>,
    written_bytes_per_record_max: Option<f64>,
    cpu_us_per_record_max: Option<f64>,
    beside_rate_min: Option<f64>,
    beside_p99_ms_max: Option<f64>,
    after_rate_min: Option<f64>,
    after_p99_ms_max: Option<f64>,
    load_rate_min: Option<f64>,
    aged_start_max: Option<f64>,
    aged_memory_max: Option<f64>,
    aged_descriptors_max: Option<f64>,
    aged_read_max: Option<f64>,
    aged_history_max: Option<f64>,
    search_id_ms_max: Option<f64>,
    search_user_ms_max: Option<f64>,
    search_newest_ms_max: Option<f64>,
    search_fragment_ms_max: Option<f64>,
    search_count_ms_max: Option<f64>,
    search_ingest_rate_min: Option<f64>,
    /// Goals by the names of their floors: reported, and never a failure.
    #[serde(default)]
    goal: BTreeMap<String, f64>,
    #[serde(default)]
    promise: Promise,
    /// Goals as earlier files state them.
    #[serde(default)]
    and_then: Then,

    pub kind: Kind,
    connections: Option<u16>,
    threads: Option<u16>,
    batch: Option<u32>,
    shape: Option<String>,
    form: Option<String>,
    key_bytes: Option<u32>,
    value_bytes: Option<u32>,
    keys: Option<String>,
    key_space: Option<u64>,
    read_ratio: Option<f64>,
    consistency: Option<String>,
    pub rate: Option<f64>,
    /// Records, instead of a duration.
    pub count: Option<u64>,
    duration: Option<f64>,
    warmup: Option<f64>,
    #[serde(default)]
    fill: bool,
    #[serde(default)]
    fleet: bool,
    seed: Option<u64>,
}

/// A command of the load generator.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    Put,
    Bulk,
    Events,
    Get,
    Mixed,
    /// Without a node: reads, writes or both by `read_ratio`.
    Embedded,
    Cas,
    /// No command: ages a ledger and compares its costs at two sizes.
    Age,
    /// No command: times searches, and ingestion beside them.
    Search,
}

/// The goals that `and_then` takes.
#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq)]
#[serde(deny_unknown_fields)]
struct Then {
    records_per_sec_min: Option<f64>,
    p99_ms_max: Option<f64>,
}

/// Absolute figures that the project promises.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Promise {
    records_per_sec_min: Option<f64>,
    p50_ms_max: Option<f64>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct File {
    /// Without it, every bound holds as it is written.
    pub reference: Option<Reference>,
    pub target: Vec<Target>,
}

const fn one() -> u16 {
    1
}

const fn yes() -> bool {
    true
}

/// Reads a file of targets.
///
/// # Errors
/// When it cannot be read or something in it is not a target; the message names the file and the key.
pub fn read(path: &Path) -> Result<File, String> {
    let text = std::fs::read_to_string(path)
        .map_err(|error| format!("failed to read the targets: --targets {}: {error}", path.display()))?;
    parse_file(&text).map_err(|error| format!("{}: {error}", path.display()))
}

pub fn built_in() -> Result<File, String> {
    parse_file(BUILT_IN)
}

fn parse_file(text: &str) -> Result<File, String> {
    let file: File = toml::from_str(text).map_err(|error| error.to_string().trim_end().to_owned())?;
    let mut times = file.reference.iter().flat_map(|reference| reference.bare.times());
    if let Some((name, us)) = times.find(|(_, us)| !(us.is_finite() && *us > 0.0)) {
        return Err(format!("reference.bare: {name} takes {us} µs: expected more than 0"));
    }
    let mut names = BTreeSet::new();
    for target in &file.target {
        let plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
        for name in target.names() {
            if name.is_empty() || !name.chars().all(plain) {
                return Err(format!("name = {name:?}: expected lower-case letters, digits and hyphens"));
            }
            if !names.insert(name.as_str()) {
                return Err(format!("name = {name:?} appears twice"));
            }
        }
        target.check().map_err(|error| format!("target {:?}: {error}", target.name))?;
    }
    Ok(file)
}

impl Target {
    /// The name, then the aliases.
    pub fn names(&self) -> impl Iterator<Item = &String> {
        std::iter::once(&self.name).chain(&self.aliases)
    }

    /// This target as it is reported to a caller who asked for it by `name`.
    pub fn called(&self, name: &str) -> Self {
        Self { name: name.to_owned(), ..self.clone() }
    }

    /// Each floor, and its goal.
    pub fn bounds(&self) -> Vec<(What, f64, Option<f64>)> {
        let then = self.and_then;
        let bounds = [
            (What::RecordsPerSec, self.records_per_sec_min, then.records_per_sec_min),
            (What::LastingPerSec, self.lasting_records_per_sec_min, None),
            (What::P99Ms, self.p99_ms_max, then.p99_ms_max),
            (What::QuietP99Ms, self.quiet_p99_ms_max, None),
            (What::RecordsPerSync, self.records_per_sync_min, None),
            (What::LastTenthRate, self.last_tenth_rate_min, None),
            (What::PeakRssMib, self.peak_rss_mib_max, None),
            (What::ArchiveBehindSecs, self.archive_behind_secs_max, None),
            (What::DiskBytesPerRecord, self.disk_bytes_per_record_max, None),
            (What::KeptBytesPerRecord, self.kept_bytes_per_record_max, None),
            (What::WrittenBytesPerRecord, self.written_bytes_per_record_max, None),
            (What::CpuUsPerRecord, self.cpu_us_per_record_max, None),
            (What::BesideRate, self.beside_rate_min, None),
            (What::BesideP99Ms, self.beside_p99_ms_max, None),
            (What::AfterRate, self.after_rate_min, None),
            (What::AfterP99Ms, self.after_p99_ms_max, None),
            (What::LoadRate, self.load_rate_min, None),
            (What::AgedStart, self.aged_start_max, None),
            (What::AgedMemory, self.aged_memory_max, None),
            (What::AgedDescriptors, self.aged_descriptors_max, None),
            (What::AgedRead, self.aged_read_max, None),
            (What::AgedHistory, self.aged_history_max, None),
            (What::SearchIdMs, self.search_id_ms_max, None),
            (What::SearchUserMs, self.search_user_ms_max, None),
            (What::SearchNewestMs, self.search_newest_ms_max, None),
            (What::SearchFragmentMs, self.search_fragment_ms_max, None),
            (What::SearchCountMs, self.search_count_ms_max, None),
            (What::SearchIngestRate, self.search_ingest_rate_min, None),
        ];
        let goal = |what: What| self.goal.get(what.key()).copied();
        bounds
            .into_iter()
            .filter_map(|(what, bound, then)| Some((what, bound?, goal(what).or(then))))
            .collect()
    }

    pub fn promises(&self) -> impl Iterator<Item = (What, f64)> {
        let Promise { records_per_sec_min, p50_ms_max } = self.promise;
        let all = [(What::RecordsPerSec, records_per_sec_min), (What::P50Ms, p50_ms_max)];
        all.into_iter().filter_map(|(what, bound)| Some((what, bound?)))
    }

    /// The bare work on which its rates and latencies depend.
    pub fn uses(&self) -> Uses {
        let writes = self.writes() && self.kind != Kind::Search;
        let is_batched = matches!(self.kind, Kind::Bulk | Kind::Events | Kind::Embedded);
        let is_bulk = is_batched && self.batch.is_none_or(|batch| batch >= BULK_RECORDS);
        Uses {
            hashes: writes,
            round_trips: self.kind != Kind::Embedded && !is_bulk,
            syncs: writes && !is_bulk,
            bulk_syncs: writes && (is_bulk || self.beside.is_some()),
        }
    }

    /// This target for a machine that is so many times slower: a fixed rate is lowered by as much.
    pub fn slowed(&self, slowdown: f64) -> Self {
        Self { rate: self.rate.map(|rate| (rate / slowdown.max(1.0)).ceil().min(rate)), ..self.clone() }
    }

    /// The first bound of its growth, if it has one: then the node is watched while the load makes it grow.
    pub fn grows(&self) -> Option<What> {
        let of_growth = [What::LastTenthRate, What::ArchiveBehindSecs, What::DiskBytesPerRecord];
        self.bounds().into_iter().map(|(what, ..)| what).find(|what| of_growth.contains(what))
    }

    /// Whether a bound is of what `--storage` measures.
    fn needs_storage(&self) -> bool {
        self.kept_bytes_per_record_max
            .or(self.written_bytes_per_record_max)
            .or(self.cpu_us_per_record_max)
            .is_some()
    }

    /// Whether the workload writes.
    pub fn writes(&self) -> bool {
        match self.kind {
            Kind::Get => false,
            Kind::Embedded => self.read_ratio != Some(1.0),
            Kind::Put | Kind::Bulk | Kind::Events | Kind::Mixed | Kind::Cas | Kind::Age | Kind::Search => {
                true
            }
        }
    }

    /// The workload as it is told to the load generator, in full length or only to try it.
    pub fn arguments(&self, url: &str, quick: bool) -> Vec<String> {
        let kind = match self.kind {
            Kind::Put => "put",
            Kind::Bulk => "bulk",
            Kind::Events => "events",
            Kind::Get => "get",
            Kind::Mixed => "mixed",
            Kind::Embedded => "embedded",
            Kind::Cas => "cas",
            Kind::Age => "age",
            Kind::Search => "search",
        };
        let bulk = matches!(self.kind, Kind::Bulk | Kind::Events | Kind::Embedded);
        let mut arguments: Vec<String> = vec![kind.to_owned()];
        if self.kind != Kind::Embedded {
            arguments.extend(self.way(url, self.kind != Kind::Get));
        }
        let mut flag = |name: &str, value: Option<String>| {
            if let Some(value) = value {
                arguments.extend([format!("--{name}"), value]);
            }
        };
        let quickly = |value: Option<u64>, most: u64| {
            if quick { Some(value.unwrap_or(most).min(most)) } else { value }.map(|value| value.to_string())
        };
        let text = |value: Option<u64>| value.map(|value| value.to_string());
        if self.kind != Kind::Embedded {
            flag("connections", quickly(self.connections.map(u64::from), 8));
        }
        flag("threads", text(self.threads.map(u64::from)));
        if bulk {
            flag("batch", quickly(self.batch.map(u64::from), 100));
        }
        flag("shape", self.shape.clone());
        flag("form", self.form.clone());
        flag("key-bytes", text(self.key_bytes.map(u64::from)));
        flag("value-bytes", text(self.value_bytes.map(u64::from)));
        flag("keys", self.keys.clone());
        // Without a key space, sequential writes never come back to a key.
        flag("key-space", self.key_space.and_then(|space| quickly(Some(space), QUICK_KEYS)));
        flag("read-ratio", self.read_ratio.map(|ratio| ratio.to_string()));
        flag("consistency", self.consistency.clone());
        flag("seed", text(self.seed));
        if quick {
            flag(
                "count",
                Some(
                    if bulk && self.form.is_none() { QUICK_RECORDS_BULK } else { QUICK_RECORDS }.to_string(),
                ),
            );
        } else {
            flag("rate", self.rate.map(|rate| rate.to_string()));
            flag("count", text(self.count));
            flag("duration", self.duration.map(|secs| secs.to_string()));
            flag("warmup", self.warmup.map(|secs| secs.to_string()));
        }
        if !matches!(self.kind, Kind::Events | Kind::Age | Kind::Search) {
            arguments.push(BARE_KEYS.to_owned());
        }
        if self.fill {
            arguments.push("--fill".to_owned());
        }
        if self.fleet {
            arguments.push("--fleet".to_owned());
        }
        if !quick && self.needs_storage() {
            arguments.push("--storage".to_owned());
        }
        if !quick && self.lasting_records_per_sec_min.is_some() {
            arguments.push("--lasting".to_owned());
        }
        if quick && self.writes() {
            arguments.push("--verify".to_owned());
        }
        arguments
    }

    /// Every command line that is run for this target.
    pub fn all_arguments(&self, url: &str, quick: bool) -> Vec<Vec<String>> {
        if matches!(self.kind, Kind::Age | Kind::Search) {
            return Vec::new();
        }
        let load = self.beside.iter().map(|load| self.load(load, url, quick, 1));
        std::iter::once(self.arguments(url, quick)).chain(load).collect()
    }

    /// Where requests go.
    fn way(&self, url: &str, writes: bool) -> Vec<String> {
        let mut arguments = ["--url", url].map(str::to_owned).to_vec();
        if self.nodes > 1 && writes {
            // Any node takes writes; whoever wants them fast sends them where they need no forwarding.
            arguments.push("--leader-aware".to_owned());
        }
        arguments
    }

    /// The same workload once more on the same node; `at_once`, what it does first is measured, too.
    pub fn again(&self, at_once: bool) -> Self {
        Self { fill: false, warmup: self.warmup.filter(|_| !at_once), ..self.clone() }
    }

    /// The load that this is run beside, for as long as this one.
    pub fn load(&self, load: &str, url: &str, quick: bool, seed: u64) -> Vec<String> {
        let mut arguments: Vec<String> = load.split_whitespace().map(str::to_owned).collect();
        arguments.extend((!load.contains("--prefix")).then(|| BARE_KEYS.to_owned()));
        arguments.extend(self.way(url, true));
        arguments.extend(["--seed".to_owned(), seed.to_string()]);
        if quick {
            arguments.extend(["--count", &QUICK_RECORDS_BULK.to_string(), "--verify"].map(str::to_owned));
            return arguments;
        }
        for (flag, secs) in [("--duration", self.duration), ("--warmup", self.warmup)] {
            arguments.extend(secs.iter().flat_map(|secs| [flag.to_owned(), secs.to_string()]));
        }
        arguments
    }
}

/// The targets are set for keys of `key_bytes`, and their nodes have no other data.
const BARE_KEYS: &str = "--prefix=";

/// What a quick run does: enough to find a wrong answer, in well under a second.
const QUICK_RECORDS: u64 = 1_000;
const QUICK_RECORDS_BULK: u64 = 20_000;
const QUICK_KEYS: u64 = 1_000;

#[cfg(test)]
mod tests {
    use super::*;

    const GOOD: &str = "[[target]]\nname = \"a-1\"\nwhat = \"x\"\nkind = \"bulk\"\nrecords_per_sec_min = 5\n";

    fn parse(text: &str) -> Result<Vec<Target>, String> {
        parse_file(text).map(|file| file.target)
    }

    #[test]
    fn the_projects_targets_are_targets() {
        let targets = built_in().unwrap().target;
        let runnable: Vec<&str> = targets
            .iter()
            .filter(|target| target.needs.is_none())
            .flat_map(|target| target.names().map(String::as_str))
            .collect();
        for name in [
            "events",
            "bulk",
            "put-64",
            "put-1",
            "get-64",
            "writes-batched",
            "writes-10k",
            "reads-linearizable",
            "reads-stale",
            "writes-on-3",
            "embedded-put",
            "embedded-get",
            "embedded-mixed",
            "reads-cached",
            "mixed",
            "put-64-beside",
            "mixed-beside",
            "growth",
            "fleet",
            "search",
        ] {
            assert!(runnable.contains(&name), "{name}");
        }
        for target in &targets {
            for quick in [false, true] {
                for arguments in target.all_arguments("http://127.0.0.1:1", quick) {
                    if target.needs.is_none() {
                        crate::understood(&arguments).unwrap();
                    }
                }
            }
        }
    }

    #[test]
    fn search_has_bounds_of_its_own() {
        let search =
            |more: &str| parse(&format!("[[target]]\nname = \"a\"\nwhat = \"x\"\nkind = \"search\"\n{more}"));
        assert!(search("count = 9\nsearch_id_ms_max = 2").is_ok());
        assert!(search("count = 9\nsearch_id_ms_max = 2\nnodes = 3").is_ok());
        assert!(search("count = 9\np99_ms_max = 2").unwrap_err().contains("search_*"));
        assert!(search("search_id_ms_max = 2").unwrap_err().contains("takes a count"));
        assert!(parse(&format!("{GOOD}search_id_ms_max = 2")).unwrap_err().contains("no other kind"));
    }

    #[test]
    fn age_has_bounds_of_its_own_and_only_a_count() {
        let age =
            |more: &str| parse(&format!("[[target]]\nname = \"a\"\nwhat = \"x\"\nkind = \"age\"\n{more}"));
        assert!(age("count = 9\naged_read_max = 2").is_ok());
        let bytes = GOOD.replace("bulk", "put") + "kept_bytes_per_record_max = 1";
        assert!(parse(&bytes).unwrap_err().contains("bytes kept and written"));
        assert!(age("count = 9\np99_ms_max = 2").unwrap_err().contains("p99_ms_max"));
        assert!(age("count = 9\naged_read_max = 2\nnodes = 3").unwrap_err().contains("one node"));
        assert!(age("aged_read_max = 2").unwrap_err().contains("takes a count"));
        assert!(age("count = 9\naged_read_max = 2\nconnections = 2").unwrap_err().contains("nothing else"));
        assert!(parse(&format!("{GOOD}aged_read_max = 2")).unwrap_err().contains("aged_read_max"));
    }

    #[test]
    fn a_target_is_told_in_the_words_of_the_command_line() {
        let text = format!(
            "{GOOD}connections = 64\nbatch = 4096\nrate = 2.5\nduration = 10\nfill = true\nkey_space = 1_000_000\n"
        );
        let target = &parse(&text).unwrap()[0];
        assert_eq!(
            target.arguments("http://h:1", false).join(" "),
            "bulk --url http://h:1 --connections 64 --batch 4096 --key-space 1000000 --rate 2.5 --duration 10 --prefix= --fill"
        );
        assert_eq!(
            target.arguments("http://h:1", true).join(" "),
            "bulk --url http://h:1 --connections 8 --batch 100 --key-space 1000 --count 20000 --prefix= --fill --verify"
        );
        assert!(target.fresh && target.writes() && target.nodes == 1);
        let embedded = |more: &str| {
            parse(&format!("{}threads = 2\n{more}", GOOD.replace("bulk", "embedded")))
                .map(|mut all| all.remove(0))
        };
        let target = embedded("read_ratio = 0.5\nduration = 3\nfill = true\n").unwrap();
        assert_eq!(
            target.arguments("http://h:1", false).join(" "),
            "embedded --threads 2 --read-ratio 0.5 --duration 3 --prefix= --fill"
        );
        assert_eq!(
            target.arguments("http://h:1", true).join(" "),
            "embedded --threads 2 --batch 100 --read-ratio 0.5 --count 20000 --prefix= --fill --verify"
        );
        assert!(target.writes() && !embedded("read_ratio = 1.0\n").unwrap().writes());
        assert!(embedded("connections = 4\n").unwrap_err().contains("connections"));
    }

    #[test]
    fn a_workload_is_run_again_beside_a_load_of_the_same_length() {
        let text = "[[target]]\nname = \"a\"\nwhat = \"x\"\nkind = \"mixed\"\nfill = true\nduration = 5\nwarmup = 1\n\
                    beside = \"bulk --batch 7\"\nafter_rate_min = 0.5\n";
        let target = &parse(text).unwrap()[0];
        let words = |arguments: Vec<String>| arguments.join(" ");
        assert_eq!(
            words(target.arguments("http://h:1", false)),
            "mixed --url http://h:1 --duration 5 --warmup 1 --prefix= --fill"
        );
        assert_eq!(
            words(target.again(false).arguments("http://h:1", false)),
            "mixed --url http://h:1 --duration 5 --warmup 1 --prefix="
        );
        assert_eq!(
            words(target.again(true).arguments("http://h:1", false)),
            "mixed --url http://h:1 --duration 5 --prefix="
        );
        let load = target.beside.as_deref().unwrap();
        assert_eq!(
            words(target.load(load, "http://h:1", false, 2)),
            "bulk --batch 7 --prefix= --url http://h:1 --seed 2 --duration 5 --warmup 1"
        );
        assert_eq!(
            words(target.load(load, "http://h:1", true, 3)),
            "bulk --batch 7 --prefix= --url http://h:1 --seed 3 --count 20000 --verify"
        );
    }

    #[test]
    fn goals_are_read_under_both_names() {
        for name in ["goal", "and_then"] {
            let targets = parse(&format!("{GOOD}{name} = {{ records_per_sec_min = 9 }}\n")).unwrap();
            assert_eq!(targets[0].bounds(), [(What::RecordsPerSec, 5.0, Some(9.0))]);
        }
    }

    #[test]
    fn every_workload_may_be_a_target() {
        for kind in ["put", "bulk", "get", "mixed", "cas"] {
            let target = &parse(&GOOD.replace("bulk", kind)).unwrap()[0];
            for quick in [false, true] {
                crate::understood(&target.arguments("http://127.0.0.1:1", quick)).unwrap();
            }
        }
    }

    #[test]
    fn what_does_not_belong_there_is_named() {
        for (more, part) in [
            ("conections = 3\n", "conections"),
            ("and_then = { p99 = 1 }\n", "p99"),
            ("p99_ms_max = 0\n", "p99_ms_max = 0"),
            ("p99_ms_max = nan\n", "p99_ms_max = NaN"),
            ("and_then = { p99_ms_max = -1 }\n", "and_then.p99_ms_max"),
            ("goal = { p99_ms_max = 1 }\n", "goal.p99_ms_max: expected the name"),
            ("goal = { records_per_sec_min = 0 }\n", "goal.records_per_sec_min = 0"),
            ("promise = { p50_ms_max = 0 }\n", "promise.p50_ms_max = 0"),
            ("nodes = 2\nneeds = \"cluster\"\n", "nodes = 2"),
            ("needs = \"unicorn\"\n", "unicorn"),
            ("connections = -1\n", "connections"),
            ("peak_rss_mib_max = 0\n", "peak_rss_mib_max = 0"),
            ("last_tenth_rate_min = 0.8\n", "last_tenth_rate_min: only kind = \"bulk\" with a count"),
            ("last_tenth_rate_min = 0.8\ncount = 9\nwarmup = 1\n", "warmup: with last_tenth_rate_min"),
            ("after_rate_min = 0.5\n", "after_rate_min: needs a background load"),
            ("beside = \"put\"\n", "beside = \"put\": expected a bulk load"),
            ("beside = \"bulk\"\n", "beside: expected single requests"),
            (GOOD, "appears twice"),
            ("aliases = [\"a-1\"]\n", "appears twice"),
            ("[other]\n", "other"),
        ] {
            let error = parse(&format!("{GOOD}{more}")).unwrap_err();
            assert!(error.contains(part), "{part} in {error}");
        }
        for (text, part) in [
            (GOOD.replace("a-1", "A 1"), "A 1"),
            (GOOD.replace("records_per_sec_min = 5\n", ""), "records_per_sec_min"),
            (GOOD.replace("bulk", "fly"), "fly"),
            (String::new(), "target"),
        ] {
            let error = parse(&text).unwrap_err();
            assert!(error.contains(part), "{part} in {error}");
        }
        let error = read(Path::new("/no/such/targets.toml")).unwrap_err();
        assert!(error.contains("/no/such/targets.toml"), "{error}");
    }
}
