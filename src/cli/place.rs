//! Where an archive is: a directory, or a bucket with what its store wants to know.
//!
//! Settings of a bucket are the node's, read as the node reads them: `[storage.s3]` of the file that `--config` names
//! (or `SCRIBE_CONFIG`), and over it the environment (`SCRIBE_STORAGE_S3_ENDPOINT` and its like); an access key and a
//! region that nobody has given there are those of `AWS_ACCESS_KEY_ID` and `AWS_REGION`. The bucket and the prefix are
//! those of the place.

use std::{
    fs,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

#[cfg(feature = "s3")]
use base::config::{S3Config, environment::process_environment};
use base::{
    config::{environment::CONFIG_FILE, paths::resolve, url_secrets::hide},
    env::real::RealIo,
    wire::text::as_utf8,
};
use clap::Args;
use serde::de::DeserializeOwned;
#[cfg(feature = "s3")]
use store::archive::s3::{S3Options, S3Store};
use store::archive::{DirectoryStore, Store};

use super::Failure;

#[derive(Debug, Args)]
pub(super) struct ConfigArgs {
    /// Node configuration file, for object store settings (storage.s3) and, in a restore, the ledger's name
    /// (ledger.origin), storage.tiering and the archive to compare a backup with. Environment variables also apply.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
}

impl ConfigArgs {
    /// The file that the flag names.
    pub(super) fn flag(&self) -> Option<&Path> {
        self.config.as_deref()
    }

    /// The file that the flag or the environment names.
    pub(super) fn file(&self) -> Option<PathBuf> {
        self.config.clone().or_else(|| std::env::var_os(CONFIG_FILE).map(PathBuf::from))
    }

    /// A part of the file that the flag or the environment names, nothing where none does; the rest is the node's to
    /// check.
    ///
    /// # Errors
    /// [`Failure::Usage`] for a file that is not found, or none.
    pub(super) fn part<Part: Default + DeserializeOwned>(&self) -> Result<Part, Failure> {
        let Some(asked) = self.file() else { return Ok(Part::default()) };
        let path = resolve(&asked).map_err(|error| Failure::Usage(error.to_string()))?;
        let wrong = |what: String| Failure::Usage(format!("{}: {what}", path.display()));
        let bytes = fs::read(&path).map_err(|error| wrong(error.to_string()))?;
        let text = as_utf8(&bytes, None).map_err(|why| wrong(why.to_string()))?;
        toml::from_slice(&text).map_err(|error| wrong(error.message().to_owned()))
    }
}

/// A directory of this machine: what else looks like a place is none.
///
/// # Errors
/// What is wrong with it.
pub(super) fn local(text: &str) -> Result<PathBuf, String> {
    match text.split_once("://") {
        Some((scheme, _)) => Err(format!("expected a local directory; {scheme}:// is not supported here")),
        None => Ok(PathBuf::from(text)),
    }
}

/// The archive at a place that is only read, each read of which is retried for `time`.
///
/// # Errors
/// [`Failure::Usage`] for a place that is none, or settings that cannot work.
pub(super) fn open(place: &str, config: &ConfigArgs, time: Duration) -> Result<Arc<dyn Store>, Failure> {
    if let Some(bucket) = place.strip_prefix("s3://") {
        if bucket.contains('@') && bucket.split('/').next().is_some_and(|name| name.contains([':', '@'])) {
            let advice = "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY instead";
            return Err(Failure::Usage(format!("{} has a user or password: {advice}", hide(place))));
        }
        return open_bucket(bucket, config, time);
    }
    let path = Path::new(place);
    if !path.is_dir() {
        let what =
            "is not a directory; a node creates its archive directory when it archives its first segment";
        return Err(Failure::Usage(format!("{} {what}", hide(place))));
    }
    // Nothing is written there: it matters not who it is.
    Ok(Arc::new(DirectoryStore::new(Arc::new(RealIo::new()), path, 0)))
}

#[cfg(not(feature = "s3"))]
fn open_bucket(_: &str, _: &ConfigArgs, _: Duration) -> Result<Arc<dyn Store>, Failure> {
    Err(Failure::Usage(
        "object stores are not supported: this program was built without the s3 feature".to_owned(),
    ))
}

#[cfg(feature = "s3")]
fn open_bucket(place: &str, config: &ConfigArgs, time: Duration) -> Result<Arc<dyn Store>, Failure> {
    let environment = process_environment().map_err(|error| Failure::Usage(error.to_string()))?;
    let variable = |name: &str| std::env::var(name).ok();
    let options = options(place, config.file().as_deref(), environment, variable);
    let store = options.and_then(|options| Ok(S3Store::new(options.within(time))?));
    Ok(Arc::new(store.map_err(|error| Failure::Usage(error.to_string()))?))
}

/// The bucket of a place, reached as the nodes of this file and environment reach theirs.
#[cfg(feature = "s3")]
fn options(
    place: &str,
    file: Option<&Path>,
    environment: Vec<(String, String)>,
    variable: impl Fn(&str) -> Option<String>,
) -> types::error::Result<S3Options> {
    let (bucket, prefix) = place.split_once('/').unwrap_or((place, ""));
    let mut config = S3Config::load(file, environment.into_iter())?;
    (config.bucket, config.prefix) = (bucket.to_owned(), prefix.trim_end_matches('/').to_owned());
    Ok(S3Options::of(config, variable)?)
}

#[cfg(all(test, feature = "s3"))]
mod tests {
    use super::*;

    const KEYS: &str = "access_key_id = \"id\"\nsecret_access_key = \"key\"\n";

    fn options_of(text: &str, environment: &[(&str, &str)]) -> types::error::Result<S3Options> {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("node.toml");
        fs::write(&path, text).unwrap();
        let environment = environment.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        options("b/some/prefix/", Some(&path), environment.collect(), |_| None)
    }

    #[test]
    fn the_environment_is_asked_before_the_file() {
        // What is not about the bucket is the node's to check.
        let text = format!(
            "[node]\nid = 3\nunheard_of = 1\n[storage.s3]\nendpoint = \"http://of.the.file\"\nregion = \"far\"\n\
             path_style = true\nbucket = \"another\"\n{KEYS}"
        );
        let options = options_of(&text, &[("SCRIBE_UNHEARD_OF", "1"), ("AWS_REGION", "elsewhere")]).unwrap();
        assert_eq!((&options.bucket[..], &options.prefix[..]), ("b", "some/prefix"));
        assert_eq!((&options.endpoint[..], &options.region[..]), ("http://of.the.file", "far"));
        assert!(options.path_style);
        assert_eq!(options.credentials.secret_access_key.expose(), "key");
        let environment =
            [("SCRIBE_STORAGE_S3_ENDPOINT", "http://here"), ("SCRIBE_STORAGE_S3_PATH_STYLE", "false")];
        let options = options_of(&text, &environment).unwrap();
        assert_eq!((&options.endpoint[..], options.path_style), ("http://here", false));
    }

    #[test]
    fn a_region_that_nobody_has_set_is_that_of_the_environment() {
        let text = format!("[storage]\ns3_endpoint = \"http://older\"\n[storage.s3]\n{KEYS}");
        let region = |environment: &[(&str, &str)]| options_of(&text, environment).unwrap().region;
        assert_eq!(options_of(&text, &[]).unwrap().endpoint, "http://older");
        assert_eq!(region(&[]), "us-east-1");
        assert_eq!(region(&[("AWS_DEFAULT_REGION", "near")]), "near");
        assert_eq!(region(&[("AWS_DEFAULT_REGION", "near"), ("AWS_REGION", "nearer")]), "nearer");
        assert_eq!(region(&[("AWS_REGION", "nearer"), ("SCRIBE_STORAGE_S3_REGION", "here")]), "here");
    }

    #[test]
    fn what_cannot_work_is_refused() {
        let error = options("b", None, Vec::new(), |_| None).unwrap_err();
        assert!(error.to_string().contains("no credentials"), "{error}");
        let error = options_of("", &[("SCRIBE_STORAGE_S3_PATH_STYLE", "maybe")]).unwrap_err();
        assert!(error.to_string().contains("SCRIBE_STORAGE_S3_PATH_STYLE"), "{error}");
        let nowhere = Path::new("/there/is/no/such.toml");
        assert!(options("b", Some(nowhere), Vec::new(), |_| None).is_err());
    }
}
