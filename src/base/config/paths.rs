//! Where configuration files are looked for, and what the paths in a configuration mean.

use std::path::{Path, PathBuf};

use types::error::Result;

use super::{Config, layers::invalid};

/// The directories that a bare name is looked for in, first match wins.
pub const SEARCH_PATHS: [&str; 3] = [".", "configs/", "/etc/scribe/"];

/// The file that `--config` means: a path as it is, a bare name in [`SEARCH_PATHS`]. A bare name may
/// leave out `.toml`.
///
/// # Errors
/// `InvalidConfig`: a bare name is in none of them.
pub fn resolve(asked: &Path) -> Result<PathBuf> {
    let bare = asked.parent().is_some_and(|parent| parent.as_os_str().is_empty());
    if !bare {
        return Ok(asked.into());
    }
    let with_ending = asked.with_extension("toml");
    let names = if asked.extension().is_none() { vec![asked, &with_ending] } else { vec![asked] };
    SEARCH_PATHS
        .iter()
        .flat_map(|directory| names.iter().map(|name| Path::new(directory).join(name)))
        .find(|path| path.is_file())
        .ok_or_else(|| {
            invalid(format!(
                "configuration file {} not found in {}",
                asked.display(),
                SEARCH_PATHS.join(", ")
            ))
        })
}

impl Config {
    /// Resolves every relative path from the present working directory, which the program around a ledger may change later.
    pub(super) fn make_paths_absolute(&mut self) {
        // An empty path, which means that the setting is off, has no absolute form.
        for path in [&mut self.node.data_dir, &mut self.storage.archive_dir] {
            if let Ok(absolute) = std::path::absolute(&*path) {
                *path = absolute;
            }
        }
        let (tls, auth) = (&mut self.security.tls, &mut self.security.auth);
        for path in [
            &mut tls.cert_path,
            &mut tls.key_path,
            &mut tls.ca_cert_path,
            &mut tls.crl_path,
            &mut auth.api_keys_path,
            &mut auth.jwks_path,
        ] {
            if let Ok(Ok(absolute)) = std::path::absolute(&*path).map(|it| it.into_os_string().into_string())
            {
                *path = absolute;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::config::{NodeArgs, Settings, schema::all_keys};

    #[test]
    fn every_setting_that_names_a_file_becomes_absolute_unless_it_is_off() {
        let mut settings = Settings::load(&NodeArgs::default(), std::iter::empty()).unwrap();
        settings.config.make_paths_absolute();
        let (storage, security) = (&mut settings.config.storage, &mut settings.config.security);
        assert!(storage.archive_dir.as_os_str().is_empty() && security.tls.cert_path.is_empty());
        storage.archive_dir = "archive".into();
        let (tls, auth) = (&mut security.tls, &mut security.auth);
        [tls.cert_path, tls.key_path, tls.ca_cert_path, tls.crl_path] = ["file"; 4].map(String::from);
        [auth.api_keys_path, auth.jwks_path] = ["file"; 2].map(String::from);
        settings.config.make_paths_absolute();
        for key in all_keys().filter(|key| key.is_path() || key.name.ends_with("_path")) {
            let written = key.kind.write(&settings.value_of(key));
            assert!(written.starts_with("\"/"), "{} = {written}", key.name);
        }
    }
}
