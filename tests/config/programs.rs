//! A `Member` or `Ledger` has the values that a node has, however its program came by the `Config`.

use scribe_ledger::config::{
    Embedded,
    kind::Value,
    profile,
    schema::{Key, all_keys, find},
};

use super::{
    every_key::{other_value, start_beside, toml_line},
    *,
};

const MIB: u64 = 1 << 20;
const SMALL: Option<u64> = Some(512 * MIB);

/// Asserts that both have the node's values, and count the same settings as set: only those raise a ledger's sizes.
#[track_caller]
fn assert_same(program: &Config, node: &Start, limit: Option<u64>, case: &str) {
    let node = node.load_within(limit).unwrap().config;
    for embedded in [Embedded::Ledger, Embedded::Member { serves_http: false }] {
        let own = Settings::of_program(program, embedded, limit).unwrap().config;
        for key in all_keys() {
            let (mut expected, name) = (key.value_in(&node), key.name);
            if let Value::Text(path) = &mut expected
                && (key.is_path() || name.ends_with("_path"))
                && !path.is_empty()
            {
                *path = std::path::absolute(&*path).unwrap().display().to_string();
            }
            assert_eq!(key.value_in(&own), expected, "{name} with {case} in {limit:?}");
            assert_eq!(own.is_set_by_user(name), node.is_set_by_user(name), "{name} with {case}");
        }
    }
}

/// Assigns to the key's field what `from` has there.
fn assign(config: &mut Config, key: &Key, from: &Config) {
    (key.set)(config, &key.value_in(from));
}

#[test]
fn whatever_a_file_sets_is_in_force_in_a_node_a_member_and_a_ledger() {
    for key in all_keys() {
        for (profile, limit) in [("balanced", SMALL), ("high-throughput", Some(3_072 * MIB))] {
            let head = if key.name == "profile" { String::new() } else { format!("profile = '{profile}'\n") };
            let node = start_beside(key).file(head + &toml_line(key, &other_value(key).1));
            if node.load().is_err() {
                // The value does not suit the profile, such as too little free space for its log files.
                assert_ne!(profile, "balanced", "{}", key.name);
                continue;
            }
            let loaded = node.config();
            assert_same(&loaded, &node, limit, key.name);

            let mut built = Config::default();
            for each in all_keys().filter(|each| loaded.is_set_by_user(each.name)) {
                assign(&mut built, each, &loaded);
            }
            if built.profile == profile::BALANCED {
                built.set("profile", profile::BALANCED).unwrap();
            }
            assert_same(&built, &node, limit, key.name);
        }
    }
}

#[test]
fn a_loaded_profile_and_limit_leave_nothing_behind_when_the_program_changes_them() {
    let file = |profile: &str, mib: u64| {
        start().file(format!("profile = '{profile}'\nnode.memory_limit = {}\nwal.keep_bytes = 7", mib * MIB))
    };
    for (&before, &after) in profile::ALL.iter().zip(profile::ALL.iter().rev()) {
        for (mib_before, mib_after) in [(512, 4_096), (4_096, 384)] {
            let mut config = file(before, mib_before).config();
            (config.profile, config.node.memory_limit) = (after.into(), mib_after * MIB);
            assert_same(&config, &file(after, mib_after), None, after);
        }
    }
}

#[test]
fn a_default_that_a_program_has_chosen_wins_over_profile_and_limit() {
    let defaults = Config::default();
    for name in ["storage.segment_size", "storage.max_cache_size", "wal.tail_bytes_max", "wal.file_bytes"] {
        let key = find(name).unwrap().0;
        let value = key.kind.write(&key.value_in(&defaults));
        let node = start().file(format!("profile = 'small-machine'\n{name} = {value}"));

        let mut loaded = start().args(&["--profile", "small-machine"]).config();
        assign(&mut loaded, key, &defaults);
        assert_same(&loaded, &node, SMALL, name);

        let mut built = Config::default();
        built.set(name, value.trim_matches('"')).unwrap();
        built.profile = "small-machine".into();
        assert_same(&built, &node, SMALL, name);
    }
}

#[test]
fn a_limit_that_was_loaded_within_holds_on_a_larger_machine() {
    let config = start().load_within(SMALL).unwrap().config;
    let own = Settings::of_program(&config, Embedded::Ledger, Some(8_192 * MIB)).unwrap().config;
    assert_eq!((own.node.memory_limit, own.storage.segment_size), (512 * MIB, 16 * MIB));
}

#[test]
fn a_profiles_file_is_read_once_and_a_path_need_not_be_text() {
    use std::{ffi::OsStr, os::unix::ffi::OsStrExt};
    let home = tempfile::tempdir().unwrap();
    let (profile, data_dir) = (home.path().join("mine.toml"), home.path().join(OsStr::from_bytes(b"\xff")));
    fs::write(&profile, "wal.keep_bytes = 7").unwrap();
    let mut config = Config::default();
    config.node.data_dir.clone_from(&data_dir);
    config.set("profile", profile.to_str().unwrap()).unwrap();
    fs::remove_file(profile).unwrap();
    let own = Settings::of_program(&config, Embedded::Ledger, None).unwrap().config;
    assert_eq!((own.wal.keep_bytes, own.node.data_dir), (7, data_dir));
}

#[test]
fn a_wrong_name_or_value_is_refused_and_changes_nothing() {
    let mut config = Config::default();
    for (name, value, says) in
        [("wal.file_byte", "1MiB", "did you mean"), ("profile", "fast", "expected one of")]
    {
        let error = config.set(name, value).unwrap_err();
        assert!(error.message().contains(says), "{error}");
    }
    assert_eq!(config, Config::default());
    config.storage.segment_size = 0;
    let error = Settings::of_program(&config, Embedded::Ledger, None).unwrap_err();
    assert!(error.message().starts_with("storage.segment_size is 0 (set by the program)"), "{error}");
}
