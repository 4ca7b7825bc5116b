//! From flags and environment to a checked configuration, and the flags that only show it.

use std::{
    fs::OpenOptions,
    io::Write,
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
};

use types::error::{Error, Result};

use super::{
    Config, S3Config, StorageConfig, TieringConfig,
    args::NodeArgs,
    check::check,
    environment::{environment_layer, is_of_bucket, is_of_storage, is_of_tiering},
    file::{file_layer, file_part_layer},
    layers::{Layer, Settings, invalid},
    paths, profile, render,
    sources::Sources,
};

impl Config {
    /// The values of [`Settings::load`].
    ///
    /// # Errors
    /// As [`Settings::load`].
    pub fn load(args: &NodeArgs, environment: impl Iterator<Item = (String, String)>) -> Result<Self> {
        Ok(Settings::load(args, environment)?.config)
    }
}

impl Settings {
    /// All settings of this command line and environment, and where each came from; reads the configuration and the profile, and writes nothing.
    /// It does not look for the container's memory limit: a `Member` or `Ledger` applies that when it starts.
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
        let profile = profile::asked_by(&[&flags, &environment.layer, &file], path.as_deref())?.layers;
        let given = vec![environment.usual, file, environment.layer, flags];
        let settings = Sources { profile, given, memory_limit, values: Vec::new() }.resolve();
        check(&settings)?;
        Ok(settings)
    }
}

impl S3Config {
    /// `[storage.s3]` as a node with this file and environment has it, for programs that reach its bucket and are none:
    /// all other settings are the node's to check.
    ///
    /// # Errors
    /// `InvalidConfig`, as [`Settings::load`].
    pub fn load(file: Option<&Path>, environment: impl Iterator<Item = (String, String)>) -> Result<Self> {
        let environment = environment_layer(environment.filter(|(name, _)| is_of_bucket(name)))?;
        let file = match file {
            Some(file) => file_part_layer(&paths::resolve(file)?, "storage.s3")?,
            None => Layer::default(),
        };
        Ok(Settings::merge(&[environment.usual, file, environment.layer]).config.storage.s3)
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
/// when one of them was given, so that the node has nothing more to do. `memory_limit` as in [`Settings::load_within`].
///
/// # Errors
/// `InvalidConfig` when the configuration is wrong or the file to generate exists already; `Io` when
/// the answer cannot be written.
pub fn run_config_command(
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
        let settings = Settings::load_within(args, environment, memory_limit)?;
        let overrides = settings.profile_overrides();
        settings.notes.into_iter().chain(overrides).map(|note| format!("note: {note}\n")).collect::<String>()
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
