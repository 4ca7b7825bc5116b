//! From flags and environment to a checked configuration, and the flags that only show it.

use std::{
    fs::OpenOptions,
    io::Write,
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
};

use proof::error::{Error, Result};

use super::{
    Config, ExtraConfig, Given, S3Config, SetLimits, StorageConfig, TieringConfig,
    args::NodeArgs,
    check::{check, reconcile},
    environment::{environment_layer, is_of_bucket, is_of_storage, is_of_tiering},
    file::{file_layer, file_part_layer},
    layers::{Layer, Origin, Settings, invalid},
    paths, profile, render,
    schema::all_keys,
};

impl Config {
    /// As [`Settings::load`], but **without the settings of [`ExtraConfig`]**, such as
    /// `ledger.key_proofs` and `storage.compression`. Those are accepted and have no effect; each one that differs from its
    /// default is logged as a warning. To apply them, call [`Settings::load`] and
    /// `Ledger::open_with_extra`.
    ///
    /// # Errors
    /// As [`Settings::load`].
    pub fn load(args: &NodeArgs, environment: impl Iterator<Item = (String, String)>) -> Result<Self> {
        Ok(without_extra(Settings::load(args, environment)?, "Config::load"))
    }
}

/// Drops the settings that [`Config`] has no field for, with a warning for each that would have had an effect.
fn without_extra(settings: Settings, caller: &str) -> Config {
    for key in all_keys().filter(|key| settings.value_of(key) != key.value_in(&settings.config)) {
        let (name, origin) = (key.name, settings.origin(key.name));
        crate::warn!("{name} ({origin}) is ignored: {caller} cannot return it; use Settings::load");
    }
    settings.config
}

impl Settings {
    /// All settings of this command line and environment, and where each came from; reads the configuration and the profile, and writes nothing.
    ///
    /// # Errors
    /// `InvalidConfig`, with one message that names the key, the bad value, where it came from and what
    /// is accepted.
    pub fn load(args: &NodeArgs, environment: impl Iterator<Item = (String, String)>) -> Result<Self> {
        Self::load_within(args, environment, None)
    }

    /// As [`Settings::load`], for a process that may have `memory_limit` bytes: defaults that do not fit are lowered.
    ///
    /// # Errors
    /// As [`Settings::load`].
    pub fn load_within(
        args: &NodeArgs,
        environment: impl Iterator<Item = (String, String)>,
        memory_limit: Option<u64>,
    ) -> Result<Self> {
        let flags = args.layer()?;
        let environment = environment_layer(environment)?;
        let asked = args.config.clone().or_else(|| environment.config_file.map(PathBuf::from));
        let path = asked.as_deref().map(paths::resolve).transpose()?;
        let file = path.as_deref().map(file_layer).transpose()?.unwrap_or_default();
        let [base, own] = profile::asked_by([&flags, &environment.layer, &file], path.as_deref())?.layers;
        let mut settings = Self::merge(&[base, own, environment.usual, file, environment.layer, flags]);
        settings.fit_into(memory_limit);
        reconcile(&mut settings);
        settings.config.network.raft_port_given_by = match settings.origin("network.raft_tcp_port") {
            Origin::Default | Origin::Profile(_) => Given::default(),
            given => Given(given.to_string()),
        };
        let is_set = |name| *settings.origin(name) != Origin::Default;
        settings.extra.set_limits = SetLimits {
            batch_bytes: is_set("pipeline.batch_bytes_max"),
            batch_ops: is_set("pipeline.batch_ops_max"),
            inflight_entries: is_set("pipeline.inflight_entries_max"),
            segment_size: is_set("storage.segment_size")
                && !settings.of_profile.contains(&"storage.segment_size"),
            idempotency_keys: is_set("limits.idempotency_keys_max"),
        };
        check(&settings)?;
        Ok(settings)
    }

    /// Checks the values that a program has put together, by the rules for a file, and resolves their paths.
    ///
    /// # Errors
    /// As [`Settings::load`].
    #[doc(hidden)]
    pub fn of_program(config: Config, extra: ExtraConfig) -> Result<Self> {
        let mut settings = Self::of_values(config, extra);
        let is_set = |name| *settings.origin(name) != Origin::Default;
        let has_profile_file = profile::is_file(&settings.config.profile);
        let mut set =
            all_keys().filter(|key| is_set(key.name) && !(has_profile_file && key.name == "profile"));
        if let Some(key) = set.find(|key| !key.kind.admits(&settings.value_of(key))) {
            return Err(invalid(format!("invalid value for {}: expected {}", key.name, key.kind.accepts())));
        }
        drop(set);
        // A size that a profile or a memory limit may have chosen is not known to be the program's own.
        let is_own = |name| is_set(name) && !is_set("profile") && settings.extra.memory_limit == 0;
        let (segment_size, idempotency_keys) =
            (is_own("storage.segment_size"), is_own("limits.idempotency_keys_max"));
        if is_set("network.raft_tcp_port") {
            settings.config.network.raft_port_given_by = Given("network.raft_tcp_port".into());
        }
        settings.extra.set_limits.segment_size |= segment_size;
        settings.extra.set_limits.idempotency_keys |= idempotency_keys;
        reconcile(&mut settings);
        check(&settings)?;
        settings.config.make_paths_absolute();
        Ok(settings)
    }
}

impl S3Config {
    /// `[storage.s3]` as a node with this file and environment has it, for programs that reach its bucket and are none:
    /// all other settings are the node's to check. **It cannot return `storage.s3.instance_metadata`, `sse` and
    /// `kms_key_id`**, and logs a warning if one is set: use [`Settings::load`] for them.
    ///
    /// # Errors
    /// `InvalidConfig`, as [`Settings::load`].
    pub fn load(file: Option<&Path>, environment: impl Iterator<Item = (String, String)>) -> Result<Self> {
        Ok(without_extra(Self::load_settings(file, environment)?, "S3Config::load").storage.s3)
    }

    /// As [`S3Config::load`]; settings of other sections have their defaults.
    #[doc(hidden)]
    pub fn load_settings(
        file: Option<&Path>,
        environment: impl Iterator<Item = (String, String)>,
    ) -> Result<Settings> {
        let environment = environment_layer(environment.filter(|(name, _)| is_of_bucket(name)))?;
        let file = match file {
            Some(file) => file_part_layer(&paths::resolve(file)?, "storage.s3")?,
            None => Layer::default(),
        };
        Ok(Settings::merge(&[environment.usual, file, environment.layer]))
    }
}

impl StorageConfig {
    /// `[storage]` as a node with this file and environment has it, for a restore.
    #[doc(hidden)]
    pub fn load(file: Option<&Path>, environment: impl Iterator<Item = (String, String)>) -> Result<Self> {
        let environment = environment_layer(environment.filter(|(name, _)| is_of_storage(name)))?;
        let file = match file {
            Some(file) => file_part_layer(&paths::resolve(file)?, "storage")?,
            None => Layer::default(),
        };
        Ok(Settings::merge(&[file, environment.layer]).config.storage)
    }
}

impl TieringConfig {
    /// `[storage.tiering]` as a node with this file and environment has it, for a restore.
    #[doc(hidden)]
    pub fn load(file: Option<&Path>, environment: impl Iterator<Item = (String, String)>) -> Result<Self> {
        let environment = environment_layer(environment.filter(|(name, _)| is_of_tiering(name)))?;
        let file = match file {
            Some(file) => file_part_layer(&paths::resolve(file)?, "storage.tiering")?,
            None => Layer::default(),
        };
        Ok(Settings::merge(&[file, environment.layer]).config.storage.tiering)
    }
}

/// Serves `--generate-config`, `--validate-config`, `--list-config-paths` and `--print-config`; true
/// when one of them was given, so that the node has nothing more to do.
///
/// # Errors
/// `InvalidConfig` when the configuration is wrong or the file to generate exists already; `Io` when
/// the answer cannot be written.
pub fn run_config_command(
    args: &NodeArgs,
    environment: impl Iterator<Item = (String, String)>,
    out: &mut impl Write,
) -> Result<bool> {
    run_config_command_within(args, environment, None, out)
}

/// As [`run_config_command`], with the defaults of [`Settings::load_within`].
///
/// # Errors
/// As [`run_config_command`].
pub fn run_config_command_within(
    args: &NodeArgs,
    environment: impl Iterator<Item = (String, String)>,
    memory_limit: Option<u64>,
    out: &mut impl Write,
) -> Result<bool> {
    let answer = if args.generate_config.as_deref() == Some(Path::new("-")) {
        render::defaults(true)
    } else if let Some(path) = &args.generate_config {
        generate(path)?;
        format!("wrote {}, which only you can read; every setting in it is commented out\n", path.display())
    } else if args.list_config_paths {
        list_paths(args.config.as_deref())
    } else if args.print_config {
        render::in_force(&Settings::load_within(args, environment, memory_limit)?)
    } else if args.validate_config {
        let notes = Settings::load_within(args, environment, memory_limit)?.notes;
        notes.into_iter().map(|note| format!("note: {note}\n")).collect::<String>()
            + "configuration is valid\n"
    } else {
        return Ok(false);
    };
    out.write_all(answer.as_bytes())
        .and_then(|()| out.flush())
        .map_err(|error| Error::io("writing the output", &error))?;
    Ok(true)
}

/// Writes a new file that only its owner can read, since secrets go into it; what is there already is never touched.
fn generate(path: &Path) -> Result<()> {
    let refused = |error: std::io::Error| {
        let why = match error.kind() {
            std::io::ErrorKind::AlreadyExists => "the file already exists".into(),
            _ => error.to_string(),
        };
        invalid(format!("--generate-config {}: {why}; expected the name of a new file", path.display()))
    };
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path).map_err(refused)?;
    file.write_all(render::defaults(true).as_bytes()).map_err(|error| {
        // Half a file would look like a whole one; the error that counts is the first.
        let _ = std::fs::remove_file(path);
        refused(error)
    })
}

fn list_paths(asked: Option<&Path>) -> String {
    let mut list = paths::SEARCH_PATHS.join("\n") + "\n";
    if let Some(asked) = asked {
        list += &match paths::resolve(asked) {
            Ok(path) if path.is_file() => format!("{} is {}\n", asked.display(), path.display()),
            _ => format!("{} is not found\n", asked.display()),
        };
    }
    list
}

#[cfg(test)]
mod tests {
    use std::fs;

    use tempfile::NamedTempFile;

    use super::*;

    fn logged<T>(load: impl FnOnce() -> Result<T>) -> Vec<String> {
        let log = NamedTempFile::new().unwrap();
        let subscriber = tracing_subscriber::fmt().with_ansi(false).with_writer(log.reopen().unwrap());
        tracing::subscriber::with_default(subscriber.finish(), load).unwrap();
        fs::read_to_string(log.path()).unwrap().lines().map(String::from).collect()
    }

    #[test]
    fn each_setting_that_cannot_be_returned_is_accepted_with_a_warning() {
        let file = NamedTempFile::new().unwrap();
        fs::write(file.path(), "profile = 'low-disk'\n[ledger]\nkey_proofs = true\n").unwrap();
        let args = NodeArgs { config: Some(file.path().into()), ..NodeArgs::default() };
        let metadata =
            |is_on: bool| std::iter::once(("SCRIBE_STORAGE_S3_INSTANCE_METADATA".into(), is_on.to_string()));

        let lines = logged(|| Config::load(&args, metadata(true)));
        let ignored = [
            format!("ledger.key_proofs ({} line 3)", file.path().display()),
            "storage.compression (profile low-disk)".into(),
            "storage.s3.instance_metadata (environment SCRIBE_STORAGE_S3_INSTANCE_METADATA)".into(),
        ];
        assert_eq!(lines.len(), ignored.len(), "{lines:?}");
        for (line, setting) in lines.iter().zip(&ignored) {
            assert!(["WARN", setting, "Settings::load"].iter().all(|part| line.contains(part)), "{line}");
        }
        let lines = logged(|| S3Config::load(Some(file.path()), metadata(true)));
        assert!(matches!(&lines[..], [line] if line.contains(&ignored[2])), "{lines:?}");

        assert!(logged(|| Settings::load(&args, metadata(true))).is_empty(), "the node loads this way");
        assert!(logged(|| Config::load(&NodeArgs::default(), metadata(false))).is_empty(), "a default");
    }

    #[test]
    fn sizes_that_a_program_has_set_count_as_set_and_those_of_a_profile_do_not() {
        let set = |config| {
            let limits = Settings::of_program(config, ExtraConfig::default()).unwrap().extra.set_limits;
            (limits.segment_size, limits.idempotency_keys)
        };
        let mut config = Config::default();
        assert_eq!(set(config.clone()), (false, false));
        config.storage.segment_size /= 2;
        config.limits.idempotency_keys_max *= 2;
        assert_eq!(set(config.clone()), (true, true));
        config.profile = "low-latency".into();
        assert_eq!(set(config), (false, false));
    }

    #[test]
    fn a_limit_of_entries_counts_as_set_even_at_its_default() {
        let set = |variables: &[(&str, &str)]| {
            let variables = variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
            let limits = Settings::load(&NodeArgs::default(), variables).unwrap().extra.set_limits;
            (limits.batch_bytes, limits.batch_ops)
        };
        assert_eq!(set(&[]), (false, false));
        assert_eq!(set(&[("SCRIBE_PIPELINE_BATCH_BYTES_MAX", "512KiB")]), (true, false));
        assert_eq!(set(&[("SCRIBE_PROFILE", "low-latency")]), (true, true));
    }
}
