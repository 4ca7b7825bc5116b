//! The settings that `tune` tries: read from `--set`, checked against the baseline, and written as a profile.

use std::{fmt, str::FromStr};

use base::config::{
    NodeArgs, Settings,
    file::bytes_layer,
    layers::Origin,
    profile::{self, Profile, Tuning},
    schema::environment_name,
};
use serde_json::Value as Json;

/// Settings that only members of a cluster use.
const OF_CLUSTERS: [&str; 3] = ["consensus.", "cluster.", "wal.keep_bytes_for_followers"];

/// One line of a configuration file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Setting {
    pub key: String,
    pub value: String,
}

impl Setting {
    pub fn new(key: &str, value: impl fmt::Display) -> Self {
        Self { key: key.to_owned(), value: value.to_string() }
    }
}

impl fmt::Display for Setting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { key, value } = self;
        if value.parse::<u64>().is_ok() || value.parse::<bool>().is_ok() {
            write!(f, "{key} = {value}")
        } else {
            write!(f, "{key} = {}", Json::from(value.as_str()))
        }
    }
}

/// The candidates of one `--set`: each value of `wal.io=buffered,uring`, and each combination for several keys.
#[derive(Clone, Debug)]
pub struct Knob(pub Vec<Vec<Setting>>);

impl FromStr for Knob {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut keys: Vec<String> = Vec::new();
        for word in text.replace(" =", "=").split_whitespace() {
            match keys.last_mut().filter(|_| !word.contains('=')) {
                Some(last) => *last += word,
                None => keys.push(word.to_owned()),
            }
        }
        let expected = "expected KEY=VALUE,…, such as wal.io=buffered,uring";
        let mut candidates = vec![Vec::new()];
        for one in Some(&keys).filter(|keys| !keys.is_empty()).ok_or(expected)? {
            let (key, values) = one.split_once('=').ok_or(expected)?;
            if key == "profile" {
                return Err("choose the profile with --profile".to_owned());
            }
            let with = |others: &Vec<Setting>, value| [&others[..], &[Setting::new(key, value)]].concat();
            candidates = candidates
                .iter()
                .flat_map(|others| values.split(',').map(|value| with(others, value)))
                .collect();
        }
        for candidate in &candidates {
            bytes_layer(lines(candidate).as_bytes(), |_| Origin::Flag("--set"))
                .map_err(|error| error.message().to_owned())?;
        }
        Ok(Self(candidates))
    }
}

fn lines(settings: &[Setting]) -> String {
    settings.iter().map(|setting| format!("{setting}\n")).collect()
}

pub fn name(settings: &[Setting]) -> String {
    settings.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

/// A trial's configuration file. A profile among the settings takes the baseline's place.
pub fn config(profile: &str, settings: &[Setting]) -> String {
    let baseline =
        settings.iter().all(|setting| setting.key != "profile").then(|| Setting::new("profile", profile));
    lines(baseline.as_slice()) + &lines(settings)
}

/// What a node with this profile and these settings runs with.
pub fn loaded(profile: &str, settings: &[Setting]) -> Result<Settings, String> {
    let variables = [Setting::new("profile", profile)];
    let variables =
        variables.iter().filter(|_| settings.iter().all(|setting| setting.key != "profile")).chain(settings);
    let variables = variables.map(|setting| (environment_name(&setting.key), setting.value.clone()));
    Settings::load(&NodeArgs::default(), variables).map_err(|error| error.message().to_owned())
}

/// Whether a reload takes a node from the profile to these settings.
pub fn can_reload(profile: &str, settings: &[Setting]) -> bool {
    let (Ok(mut running), Ok(fresh)) = (loaded(profile, &[]), loaded(profile, settings)) else {
        return false;
    };
    running
        .reload_from(&fresh)
        .is_ok_and(|report| report.after_restart.is_empty() && report.fixed_by_ledger.is_empty())
}

/// Trials create their ledgers. This says so where the settings have another segment size than the baseline.
pub fn new_ledger_warning(baseline: &str, settings: &[Setting]) -> Option<String> {
    let size = |settings: &[Setting]| Some(loaded(baseline, settings).ok()?.config.storage.segment_size);
    (size(settings)? != size(&[])?).then(|| {
        format!(
            "warning: the figures for {} hold only for a new ledger, because an existing one keeps its segment size",
            name(settings)
        )
    })
}

/// Why trials of these settings would only measure the baseline again.
///
/// # Errors
/// A node would refuse the settings.
pub fn why_no_effect(profile: &str, settings: &[Setting], members: u16) -> Result<Option<String>, String> {
    let layer = bytes_layer(lines(settings).as_bytes(), |_| Origin::Flag("--set"));
    let layer = layer.map_err(|error| error.message().to_owned())?;
    let written: Vec<Setting> =
        layer.written().map(|(key, value)| Setting::new(key, value.trim_matches('"'))).collect();
    let (baseline, own) = (loaded(profile, &[])?, loaded(profile, &written)?);
    let is_same = own.config == baseline.config && Tuning::of(&own.config) == Tuning::of(&baseline.config);
    let notes = Settings::merge(&[layer])
        .notes
        .into_iter()
        .chain(own.notes)
        .filter(|note| !baseline.notes.contains(note));
    let mut notes: Vec<String> = notes.collect();
    let is_of_clusters = |setting: &Setting| OF_CLUSTERS.iter().any(|start| setting.key.starts_with(start));
    Ok(if is_same {
        Some(
            notes
                .pop()
                .filter(|_| written.is_empty())
                .unwrap_or_else(|| format!("the baseline {profile} has this value")),
        )
    } else if members == 1 && written.iter().all(is_of_clusters) {
        Some("it concerns only a cluster: add --spawn 3".to_owned())
    } else {
        notes.iter().for_each(|note| crate::note(note));
        None
    })
}

/// The baseline with these settings over it, as a file in sections; and the keys among them that a profile may not hold.
///
/// # Errors
/// The baseline's file cannot be read any more.
pub fn as_profile(baseline: &str, settings: &[Setting]) -> Result<(String, Vec<&'static str>), String> {
    let said = |error: types::error::Error| error.message().to_owned();
    let baseline =
        settings.iter().find(|setting| setting.key == "profile").map_or(baseline, |setting| &setting.value);
    let Profile { base, layers: [_, of_file], .. } = Profile::load(baseline, None).map_err(said)?;
    let own = bytes_layer(lines(settings).as_bytes(), |_| Origin::Flag("--set")).map_err(said)?;
    let all = of_file.written().filter(|(key, _)| !own.has(key)).chain(own.written());
    let mut all: Vec<_> = all.filter_map(|(key, value)| Some((key.rsplit_once('.')?, key, value))).collect();
    all.sort();
    let mut text = format!("{}\n", Setting::new("profile", base));
    for section in all.chunk_by(|((one, _), ..), ((next, _), ..)| one == next) {
        text += &format!("\n[{}]\n", section[0].0.0);
        text.extend(section.iter().map(|((_, leaf), _, value)| format!("{leaf} = {value}\n")));
    }
    Ok((text, all.into_iter().map(|(_, key, _)| key).filter(|key| !profile::is_tuning_key(key)).collect()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_advice_knows_what_a_running_ledger_takes() {
        let of = |key, value: &str| {
            let settings = [Setting::new(key, value)];
            (can_reload("balanced", &settings), new_ledger_warning("balanced", &settings).is_some())
        };
        assert_eq!(of("pipeline.batch_bytes_max", "8MiB"), (true, false));
        assert_eq!(of("wal.io", "buffered"), (false, false));
        assert_eq!(of("storage.segment_size", "16MiB"), (false, true));
        assert_eq!(of("profile", "small-machine"), (false, true));
    }

    fn candidates(text: &str) -> Vec<Vec<Setting>> {
        text.parse::<Knob>().unwrap().0
    }

    #[test]
    fn knobs_are_checked_as_the_node_checks_them() {
        assert_eq!(name(&candidates("wal.io = buffered, uring")[1]), "wal.io = \"uring\"");
        let pairs = candidates("consensus.election_timeout_ms=90,150 consensus.heartbeat_interval_ms=30");
        assert_eq!(
            name(&pairs[1]),
            "consensus.election_timeout_ms = 150, consensus.heartbeat_interval_ms = 30"
        );
        for bad in ["", "wal.io", "wal.io=fast", "wal.oi=uring", "profile=low-disk", "=1"] {
            assert!(bad.parse::<Knob>().is_err(), "{bad}");
        }
    }

    #[test]
    fn a_setting_without_an_effect_is_named() {
        let why = |text, members| why_no_effect("low-disk", &candidates(text)[0], members);
        assert!(why("storage.compression=best", 1).unwrap().unwrap().contains("has this value"));
        assert!(why("consensus.election_timeout_ms=900", 1).unwrap().unwrap().contains("--spawn 3"));
        assert_eq!(why("consensus.election_timeout_ms=900", 3), Ok(None));
        assert_eq!(why("pipeline.batch_bytes_max=512KiB", 1), Ok(None), "a size that is set does not grow");
        assert!(why("consensus.election_timeout_ms=90", 3).unwrap_err().contains("heartbeat"));
    }

    #[test]
    fn the_written_profile_keeps_what_the_baselines_file_has() {
        let file = tempfile::Builder::new().suffix(".toml").tempfile().unwrap();
        std::fs::write(&file, "profile = 'low-disk'\nwal.io = 'direct'\nwal.file_bytes = '16MiB'").unwrap();
        let winners = &candidates("wal.io=uring pipeline.batch_ops_max=9")[0];
        let (text, others) = as_profile(file.path().to_str().unwrap(), winners).unwrap();
        let sections = "[pipeline]\nbatch_ops_max = 9\n\n[wal]\nfile_bytes = \"16MiB\"\nio = \"uring\"\n";
        assert_eq!((text, others), (format!("profile = \"low-disk\"\n\n{sections}"), vec![]));
    }
}
