//! Which ledger each server showed. State files are named after origins, so without this a new origin would be a first visit.
//!
//! ```text
//! HOST%3APORT.origin     the origin that names the server's state file, as plain text
//! ```
//!
//! The clients in Python and JavaScript share these files. Removing one accepts another ledger, and keeps the old
//! ledger's checkpoint.

use std::{
    io::{self, ErrorKind},
    path::{Path, PathBuf},
};

use base::env::{Env, read_small, replace_small};
use bytes::Bytes;
use serde_json::Value as Json;
use url::Url;
use verify::file_stem;

use crate::Failure;

const ORIGIN_BYTES_MAX: u64 = 1 << 20;

/// The servers of one command. By default there are none, as for a state file that the user names.
#[derive(Default)]
pub(crate) struct Servers(Vec<Server>);

struct Server {
    address: String,
    path: PathBuf,
    origin: Option<String>,
}

impl Server {
    fn load(env: &Env, address: String, path: PathBuf) -> Result<Self, Failure> {
        let origin = match read_small(&*env.io, &path, ORIGIN_BYTES_MAX) {
            Ok(origin) => Some(String::from_utf8_lossy(&origin).into_owned()),
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            Err(error) => return Err(unusable(&path, &error)),
        };
        Ok(Self { address, path, origin })
    }
}

impl Servers {
    /// Reads what `directory` has about `urls`, which have commas between them.
    pub fn load(env: &Env, directory: &Path, urls: &str) -> Result<Self, Failure> {
        let mut addresses = urls.split(',').map(address_of).collect::<Result<Vec<_>, _>>()?;
        addresses.sort();
        addresses.dedup();
        let load = |address: String| {
            let path = directory.join(file_stem(&address) + ".origin");
            Server::load(env, address, path)
        };
        Ok(Self(addresses.into_iter().map(load).collect::<Result<_, _>>()?))
    }

    /// Adds a file that stands for all the servers, if it exists.
    pub fn add_shared(&mut self, env: &Env, path: PathBuf) -> Result<(), Failure> {
        let shared = Server::load(env, "the server".to_owned(), path)?;
        self.0.extend(shared.origin.is_some().then_some(shared));
        Ok(())
    }

    fn changed(&self, origin: &str) -> Vec<(&Server, &str)> {
        let known = self.0.iter().filter_map(|server| Some((server, server.origin.as_deref()?)));
        known.filter(|(_, before)| *before != origin).collect()
    }

    /// What the servers showed instead of `origin`.
    pub fn earlier_origins(&self, origin: &str) -> Vec<&str> {
        let mut origins = Vec::from_iter(self.changed(origin).into_iter().map(|(_, before)| before));
        origins.sort_unstable();
        origins.dedup();
        origins
    }

    /// Fails if `origin` has replaced another ledger. A restored ledger passes: the caller compares its history.
    pub fn check(&self, origin: &str) -> Result<(), Failure> {
        if is_restored(origin) { Ok(()) } else { self.check_unchanged(origin) }
    }

    /// For a restored ledger that does not continue the remembered checkpoint: fails if it is a restore of some other
    /// ledger, which contradicts nothing. `listed` asks for `/api/v1/keys`, where a restore keeps its predecessors' keys.
    ///
    /// That list is unproven, and only chooses between two failures.
    pub async fn check_descent(
        &self,
        origin: &str,
        listed: impl AsyncFnOnce() -> Option<Bytes>,
    ) -> Result<(), Failure> {
        let earlier = self.earlier_origins(origin);
        if earlier.is_empty() {
            return Ok(());
        }
        let Some(listed) = listed().await else { return Ok(()) };
        let listed: Json = serde_json::from_slice(&listed).unwrap_or_default();
        let mut keys = listed["keys"].as_array().into_iter().flatten().filter_map(Json::as_str);
        let descends = keys.any(|key| key.split_once('+').is_some_and(|(name, _)| earlier.contains(&name)));
        if descends { Ok(()) } else { self.check_unchanged(origin) }
    }

    /// Fails if a server showed anything but `origin`.
    pub fn check_unchanged(&self, origin: &str) -> Result<(), Failure> {
        let Some(&(server, before)) = self.changed(origin).first() else { return Ok(()) };
        Err(Failure::Undecided(format!(
            "cannot tell: {} now shows another ledger: {before:?} was replaced by {origin:?}. If this is expected, {}",
            server.address,
            self.how_to_accept(origin)
        )))
    }

    /// The step after which `origin` is a first visit.
    pub fn how_to_accept(&self, origin: &str) -> String {
        let quoted = |path: &Path| format!("'{}'", path.display().to_string().replace('\'', r"'\''"));
        let files = Vec::from_iter(self.changed(origin).iter().map(|(server, _)| quoted(&server.path)));
        match files.is_empty() {
            true => "use a new state file".to_owned(),
            false => format!("accept the new ledger with `rm {}`", files.join(" ")),
        }
    }

    /// Stores that all servers show `origin`. Call it only for a verified checkpoint.
    pub fn remember(&self, env: &Env, origin: &str) -> Result<(), Failure> {
        for Server { path, .. } in self.0.iter().filter(|server| server.origin.as_deref() != Some(origin)) {
            replace_small(&*env.io, &*env.rng, path, origin.as_bytes())
                .map_err(|error| unusable(path, &error))?;
        }
        Ok(())
    }
}

/// `HOST:PORT[/PATH]`, the same for all spellings of a URL, and without its credentials or query.
fn address_of(url: &str) -> Result<String, Failure> {
    let url = Url::parse(url).map_err(|error| Failure::Usage(format!("invalid server URL: {error}")))?;
    let host = match url.host_str().unwrap_or_default().trim_end_matches('.') {
        "localhost" | "[::1]" => "127.0.0.1",
        host => host,
    };
    let port = url.port_or_known_default().unwrap_or_default();
    Ok(format!("{host}:{port}{}", url.path().trim_end_matches('/')))
}

/// Whether an origin is `scribe/ID/EPOCH` with an epoch after the first.
fn is_restored(origin: &str) -> bool {
    let epoch = origin.strip_prefix("scribe/").and_then(|rest| rest.split_once('/'));
    epoch.is_some_and(|(id, epoch)| {
        id.len() == 32
            && id.bytes().all(|digit| matches!(digit, b'0'..=b'9' | b'a'..=b'f'))
            && epoch.parse::<u32>().is_ok_and(|epoch| epoch > 1)
    })
}

fn unusable(path: &Path, error: &io::Error) -> Failure {
    Failure::Undecided(format!("{}: {error}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_spellings_of_a_url_name_the_file_that_the_clients_use() {
        let vectors = include_str!("../../../../clients/vectors/servers.json");
        let vectors: serde_json::Map<_, _> = serde_json::from_str(vectors).unwrap();
        for (file, urls) in vectors {
            for url in urls.as_array().unwrap() {
                assert_eq!(file_stem(&address_of(url.as_str().unwrap()).unwrap()) + ".origin", file, "{url}");
            }
        }
    }

    #[test]
    fn an_address_keeps_the_path_and_no_secret() {
        assert_eq!(
            address_of("https://me:secret@logs.example/a/?token=secret").unwrap(),
            "logs.example:443/a"
        );
    }
}
