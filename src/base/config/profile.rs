//! The profiles: sets of values for a purpose, built in from `configs/`, or in a file of the user's.
//!
//! Whatever a profile sets can be set by hand. A profile holds only [tuning keys](KEYS), so that trying one cannot move data,
//! change the members or remove records. None trades durability for speed: there is no setting that could.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    time::Duration,
};

use serde::{Deserialize, Serialize};
use types::error::Result;

use super::{
    Config, StorageConfig,
    file::{file_layer, profile_layer},
    layers::{Layer, Origin, invalid},
    paths,
    schema::all_keys,
    value::format_size,
};

/// The profile in force when none is asked for; its values are the defaults.
pub const BALANCED: &str = "balanced";

/// The names of the first four profiles; [`ALL`] has every one.
pub const NAMES: [&str; 4] = [BALANCED, "low-latency", "high-throughput", "high-durability"];

/// Every built-in profile's name.
pub const ALL: &[&str] = &[
    BALANCED,
    "low-latency",
    "high-throughput",
    "high-durability",
    "low-disk",
    "small-machine",
    "fast-failover",
    "multi-region",
];

/// The settings that a profile may hold. A name that ends with a dot is a whole section.
pub const KEYS: &[&str] = &[
    "pipeline.",
    "wal.",
    "consensus.",
    "node.worker_threads",
    "storage.segment_size",
    "storage.segment_age_max",
    "storage.max_cache_size",
    "storage.unsealed_bytes_max",
    "storage.compression",
    "storage.tiering.max_lag_secs",
    "storage.tiering.cache_disk_size",
    "cluster.catch_up_bytes_per_sec",
    "limits.max_batch_request_bytes",
];

/// The limits that follow the disk and the processors while no layer sets them.
pub(super) const ADAPTING: [&str; 3] =
    ["pipeline.batch_bytes_max", "pipeline.batch_ops_max", "pipeline.inflight_entries_max"];

/// The file of a built-in profile.
#[must_use]
pub fn text(name: &str) -> Option<&'static str> {
    match name {
        BALANCED => Some(include_str!("../configs/balanced.toml")),
        "low-latency" => Some(include_str!("../configs/low-latency.toml")),
        "high-throughput" => Some(include_str!("../configs/high-throughput.toml")),
        "high-durability" => Some(include_str!("../configs/high-durability.toml")),
        "low-disk" => Some(include_str!("../configs/low-disk.toml")),
        "small-machine" => Some(include_str!("../configs/small-machine.toml")),
        "fast-failover" => Some(include_str!("../configs/fast-failover.toml")),
        "multi-region" => Some(include_str!("../configs/multi-region.toml")),
        _ => None,
    }
}

/// Whether a profile may hold this setting.
#[must_use]
pub fn is_tuning_key(name: &str) -> bool {
    KEYS.iter().any(|key| if key.ends_with('.') { name.starts_with(key) } else { name == *key })
}

/// Whether the text names a profile's file, and no built-in profile.
#[doc(hidden)]
#[must_use]
pub fn is_file(asked: &str) -> bool {
    asked.to_ascii_lowercase().ends_with(".toml") || asked.contains('/')
}

/// A profile that was read.
#[doc(hidden)]
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Profile {
    /// The built-in profile, or the one that the file starts from.
    pub base: String,
    /// The user's file.
    pub path: Option<PathBuf>,
    /// Those of the base and of the file.
    pub layers: [Layer; 2],
}

impl Profile {
    /// Reads a built-in profile or a file. A relative path is first looked for beside the configuration file that names it.
    pub fn load(asked: &str, named_in: Option<&Path>) -> Result<Self> {
        if !is_file(asked) {
            let layers = [profile_layer(asked)?.of_profile(), Layer::default()];
            return Ok(Self { base: asked.into(), path: None, layers });
        }
        let beside = named_in.and_then(Path::parent).map(|directory| directory.join(asked));
        let path = match beside.filter(|path| path.is_file()) {
            Some(path) => path,
            None => paths::resolve(asked.as_ref())?,
        };
        let own = file_layer(&path)?;
        if let Some((name, origin)) = own.first_name(|key| key != "profile" && !is_tuning_key(key)) {
            let keys =
                KEYS.iter().map(|key| key.strip_suffix('.').map_or((*key).into(), |all| format!("[{all}]")));
            return Err(invalid(format!(
                "{name} ({origin}) is not a tuning setting: move it to the configuration file, and use --config for that. \
                 A profile may set {}",
                keys.collect::<Vec<_>>().join(", ")
            )));
        }
        if let Some((_, origin)) =
            own.first_name(|key| key == "profile" && own.profile().is_some_and(is_file))
        {
            return Err(invalid(format!(
                "profile ({origin}) names a file, but a profile can start only from a built-in one: {}",
                ALL.join(", ")
            )));
        }
        let base = own.profile().unwrap_or(BALANCED).to_owned();
        Ok(Self { layers: [profile_layer(&base)?.of_profile(), own.of_profile()], base, path: Some(path) })
    }
}

/// A note for whoever has edited the file of a built-in profile, which has no effect on its name.
fn note_on_edited(name: &str, config_file: Option<&Path>) -> Option<String> {
    let (built_in, path) = (text(name)?, paths::resolve(format!("{name}.toml").as_ref()).ok()?);
    let is_edited = !std::fs::read_to_string(&path).is_ok_and(|found| found.lines().eq(built_in.lines()));
    (is_edited && config_file != Some(&path)).then(|| {
        let path = path.display();
        format!("the profile {name} is built in, and {path} differs from it: to use that file, pass --profile {path}")
    })
}

/// Says that members are too far apart for their election timeout, and what to set. A round trip may take half of it.
#[doc(hidden)]
#[must_use]
pub fn election_advice(round_trip: Duration, election_timeout_ms: u64) -> Option<String> {
    let needed_ms = round_trip.as_millis() * 2;
    (needed_ms > election_timeout_ms.into()).then(|| {
        let needed_ms = needed_ms.next_multiple_of(100);
        let or_profile = if needed_ms <= 1_000 { ", as the profile multi-region does" } else { "" };
        format!("set consensus.election_timeout_ms to {needed_ms} or more on all members{or_profile}")
    })
}

/// The same with its reason, for a node's log and readiness.
#[doc(hidden)]
#[must_use]
pub fn distance_warning(round_trip: Duration, election_timeout_ms: u64) -> Option<String> {
    Some(format!(
        "a round trip between members takes {} ms, too long for an election timeout of {election_timeout_ms} ms: {}",
        round_trip.as_millis(),
        election_advice(round_trip, election_timeout_ms)?
    ))
}

/// How a node is tuned.
#[doc(hidden)]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Tuning {
    /// The profile's name, or its file.
    pub profile: String,
    /// The tuning settings that differ from their defaults, with their values as an environment variable takes them.
    pub settings: BTreeMap<String, String>,
}

impl Tuning {
    /// A limit that is set to its default counts, since it no longer adapts.
    #[must_use]
    pub fn of(config: &Config) -> Self {
        let defaults = Config::default();
        let settings = all_keys()
            .filter(|key| is_tuning_key(key.name))
            .filter(|key| {
                key.value_in(config) != key.value_in(&defaults)
                    || ADAPTING.contains(&key.name) && config.is_set(key.name)
            })
            .map(|key| (key.name.into(), key.kind.write(&key.value_in(config)).trim_matches('"').into()));
        Self { profile: config.profile.clone(), settings: settings.collect() }
    }

    /// With the segment size that the ledger has, whatever the node's configuration asks for.
    #[must_use]
    pub fn with_segment_size(mut self, bytes: u64) -> Self {
        const KEY: &str = "storage.segment_size";
        self.settings.remove(KEY);
        if bytes != StorageConfig::default().segment_size {
            self.settings.insert(KEY.into(), format_size(bytes));
        }
        self
    }
}

/// The profile that the uppermost layer asks for, and a note if its built-in file was edited.
pub(super) fn asked_by(layers: &[&Layer], config_file: Option<&Path>) -> Result<Profile> {
    let Some((layer, asked)) = layers.iter().find_map(|layer| Some((layer, layer.profile()?))) else {
        return Profile::load(BALANCED, None);
    };
    let is_in_file = matches!(layer.first_name(|key| key == "profile"), Some((_, Origin::File { .. })));
    let mut profile = Profile::load(asked, config_file.filter(|_| is_in_file))?;
    if let Some(note) = note_on_edited(asked, config_file) {
        profile.layers[0].note(note);
    }
    Ok(profile)
}
