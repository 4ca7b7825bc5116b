//! How much memory a configuration takes, and the smaller defaults of a node under a memory limit.

use super::{Config, Settings, layers::Origin, value::format_size};
use crate::memory::Limit;

const MIB: u64 = 1 << 20;

/// What a node takes whatever is set: the program, threads, the index's merges, connections.
const BASE_BYTES: u64 = 160 * MIB;

/// With the smallest settings a bulk load still took 271 MiB.
const NEEDED_MIN: u64 = 320 * MIB;

const LIMIT_KEY: &str = "node.memory_limit";
const SEGMENT_KEY: &str = "storage.segment_size";

/// The settings that follow the limit.
const KEYS: [&str; 6] = [
    "pipeline.ingest_bytes_max",
    "limits.max_batch_request_bytes",
    SEGMENT_KEY,
    "storage.unsealed_bytes_max",
    "storage.max_cache_size",
    "wal.tail_bytes_max",
];

/// Below a limit, the defaults of [`KEYS`]; all in MiB. Each row fits into the limit of the row before it. The largest
/// request shrinks only as far as it must, since clients rely on it.
const DEFAULTS_BELOW: [(u64, [u64; KEYS.len()]); 5] = [
    (384, [16, 16, 4, 16, 16, 1]),
    (512, [48, 24, 8, 32, 32, 4]),
    (768, [96, 96, 16, 64, 32, 4]),
    (1024, [128, 128, 32, 128, 96, 16]),
    (1536, [160, 128, 32, 128, 256, 32]),
];

impl Config {
    /// `node.memory_limit`, for the budgets that follow it.
    #[doc(hidden)]
    #[must_use]
    pub const fn memory_limit(&self) -> Limit {
        Limit(self.node.memory_limit)
    }

    /// The most memory that a node takes under writes, with full caches, in a ledger with segments of this size.
    #[doc(hidden)]
    pub fn memory_needed(&self, segment_bytes: u64) -> u64 {
        // A request is there twice while it is decoded or logged, and so are the segments being sealed and archived.
        let passing = 2 * self.pipeline.ingest_bytes_max as u64 + 2 * segment_bytes;
        (self.memory_kept(segment_bytes) + passing + BASE_BYTES).max(NEEDED_MIN)
    }

    /// The resident size above which a node returns freed memory to the system at once. Below it, the allocator's
    /// reserve makes bulk loads faster.
    #[must_use]
    pub fn memory_release_mark(&self) -> u64 {
        let segment_bytes = self.storage.segment_size;
        let usual = (self.memory_kept(segment_bytes) + 128 * MIB).max(352 * MIB);
        usual.min(self.memory_needed(segment_bytes) - 96 * MIB)
    }

    fn memory_kept(&self, segment_bytes: u64) -> u64 {
        let unsealed = self.storage.unsealed_bytes_max.max(4 * segment_bytes);
        unsealed + self.storage.max_cache_size + self.wal.tail_bytes_max as u64
    }
}

impl Settings {
    /// Lowers the defaults that do not fit into `node.memory_limit`, or else into the `found` one. Whatever a layer has set
    /// stays, but for a profile's segment size.
    pub(super) fn fit_into(&mut self, found: Option<u64>) {
        self.memory_limit = found;
        match self.config.node.memory_limit {
            0 => self.config.node.memory_limit = found.unwrap_or(0),
            set @ ..NEEDED_MIN => self.notes.push(format!(
                "{LIMIT_KEY} is {}, and a node under load needs {} or more",
                format_size(set),
                format_size(NEEDED_MIN)
            )),
            _ => {}
        }
        let row = self.limit().and_then(|limit| DEFAULTS_BELOW.iter().find(|(below, _)| limit < below * MIB));
        if let Some((_, values)) = row {
            self.fit_defaults(values);
        }
        self.fit_segments_of_profile(
            row.map_or(Config::default().storage.segment_size, |(_, values)| values[2] * MIB),
        );
    }

    /// A ledger's segment size can never be lowered. So a profile's size is halved until it fits, down to the default.
    fn fit_segments_of_profile(&mut self, default_bytes: u64) {
        let Some(limit) = self.limit().filter(|_| self.of_profile.contains(&SEGMENT_KEY)) else { return };
        let mut bytes = self.config.storage.segment_size;
        while bytes > default_bytes && self.config.memory_needed(bytes) > limit {
            bytes = (bytes / 2 / MIB * MIB).max(default_bytes);
        }
        if std::mem::replace(&mut self.config.storage.segment_size, bytes) != bytes {
            self.fitted.push(SEGMENT_KEY);
        }
    }

    fn fit_defaults(&mut self, values: &[u64; KEYS.len()]) {
        let [ingest, request, segment, unsealed, cache, tail] = std::array::from_fn(|at| {
            let is_default = *self.origin(KEYS[at]) == Origin::Default;
            self.fitted.extend(is_default.then_some(KEYS[at]));
            is_default.then_some(values[at] * MIB)
        });
        let Config { pipeline, limits, storage, wal, .. } = &mut self.config;
        // The largest request has to fit the room for requests, whichever of the two was set.
        if let Some(bytes) = request {
            limits.max_batch_request_bytes = pipeline.ingest_bytes_max.min(bytes as usize);
        }
        if let Some(bytes) = ingest {
            pipeline.ingest_bytes_max = limits.max_batch_request_bytes.max(bytes as usize);
        }
        storage.segment_size = segment.unwrap_or(storage.segment_size);
        storage.unsealed_bytes_max = unsealed.unwrap_or(storage.unsealed_bytes_max);
        storage.max_cache_size = cache.unwrap_or(storage.max_cache_size);
        wal.tail_bytes_max = tail.map_or(wal.tail_bytes_max, |bytes| bytes as usize);
    }

    fn limit(&self) -> Option<u64> {
        Some(self.config.node.memory_limit).filter(|&bytes| bytes > 0)
    }

    /// Where a key's value came from, for people.
    pub(super) fn source(&self, name: &str) -> String {
        if name == LIMIT_KEY && self.limit().is_some() && *self.origin(name) == Origin::Default {
            return "the limit of the control group or machine".into();
        }
        match self.limit().filter(|_| self.fitted.contains(&name)) {
            Some(limit) => format!("the default for a memory limit of {}", format_size(limit / MIB * MIB)),
            None => self.origin(name).to_string(),
        }
    }

    /// The settings that follow the memory limit, with their values, in one line; `None` if none does.
    #[doc(hidden)]
    pub fn fitted_defaults(&self) -> Option<String> {
        let limit = self.limit().filter(|_| !self.fitted.is_empty())?;
        let keys = super::schema::all_keys().filter(|key| self.fitted.contains(&key.name));
        let values: Vec<String> =
            keys.map(|key| format!("{} = {}", key.name, key.kind.write(&self.value_of(key)))).collect();
        Some(format!(
            "defaults adjusted to the memory limit of {}: {}",
            format_size(limit / MIB * MIB),
            values.join(", ")
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{NodeArgs, render};

    fn within(mib: u64, variables: &[(&str, &str)]) -> Settings {
        let variables = variables.iter().map(|(name, value)| (format!("SCRIBE_{name}"), (*value).to_owned()));
        Settings::load_within(&NodeArgs::default(), variables, Some(mib * MIB)).unwrap()
    }

    #[test]
    fn the_defaults_fit_every_limit() {
        for mib in (320..=2048).step_by(64) {
            let config = within(mib, &[]).config;
            let needed = config.memory_needed(config.storage.segment_size);
            assert!(config.memory_release_mark() < needed && needed <= mib * MIB, "{mib}");
        }
        let roomy = within(1536, &[]);
        assert_eq!((&roomy.config.storage, roomy.fitted_defaults()), (&Config::default().storage, None));
        assert!(roomy.config.memory_release_mark() <= 850 * MIB);
    }

    #[test]
    fn what_is_set_wins_and_what_is_derived_says_so() {
        let settings = within(512, &[("STORAGE_MAX_CACHE_SIZE", "384MiB"), ("PROFILE", "high-throughput")]);
        let storage = &settings.config.storage;
        assert_eq!((storage.max_cache_size, storage.unsealed_bytes_max), (384 * MIB, 1024 * MIB));
        let line = "segment_size = \"16MiB\"  # the default for a memory limit of 512MiB\n";
        assert!(render::in_force(&settings).contains(line));
        let said = settings.fitted_defaults().unwrap();
        assert!(said.contains("wal.tail_bytes_max = \"4MiB\"") && !said.contains("max_cache_size"), "{said}");
    }

    #[test]
    fn a_profiles_segments_shrink_to_fit_and_are_no_offer_to_an_existing_ledger() {
        let profile = ("PROFILE", "high-throughput");
        for (mib, segment_mib) in [(512, 16), (3_072, 64), (4_096, 128), (5_120, 256)] {
            let Settings { config, .. } = within(mib, &[profile]);
            assert_eq!(
                (config.storage.segment_size, config.is_set_by_user(SEGMENT_KEY)),
                (segment_mib * MIB, false)
            );
        }
        let Settings { config, .. } = within(3_072, &[profile, ("STORAGE_SEGMENT_SIZE", "256MiB")]);
        assert_eq!((config.storage.segment_size, config.is_set_by_user(SEGMENT_KEY)), (256 * MIB, true));
    }

    #[test]
    fn a_limit_that_is_set_replaces_the_one_that_was_found() {
        let (found, set) = (within(512, &[]), within(8_192, &[("NODE_MEMORY_LIMIT", "512MiB")]));
        assert_eq!(set.config, found.config);
        assert_eq!(set.config.node.memory_limit, 512 * MIB);
        assert!(
            render::in_force(&found)
                .contains("memory_limit = \"512MiB\"  # the limit of the control group or machine")
        );
        assert!(within(512, &[("NODE_MEMORY_LIMIT", "512")]).notes[0].contains("320MiB or more"));
    }

    #[test]
    fn a_derived_value_never_contradicts_one_that_is_set() {
        let large = within(512, &[("LIMITS_MAX_BATCH_REQUEST_BYTES", "128MiB")]).config;
        assert_eq!(large.pipeline.ingest_bytes_max, 128 << 20);
        let small = within(512, &[("PIPELINE_INGEST_BYTES_MAX", "8MiB")]).config;
        assert_eq!(small.limits.max_batch_request_bytes, 8 << 20);
    }

    /// With small settings and the default segments, a node took 539 MiB where 360 were predicted.
    #[test]
    fn four_segments_count_however_few_unsealed_bytes_are_set() {
        assert!(within(256, &[]).config.memory_needed(64 * MIB) > 539 * MIB);
    }
}
