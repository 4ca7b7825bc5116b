//! Where a log's checkpoints, tiles and entries come from: one server of several that show the same log.

use std::{
    cell::{Cell, RefCell},
    time::Duration,
};

use bytes::Bytes;
use client::{Client, ClientError, Fetched, TlsFiles, error::BAD_ANSWER, is_https, split_url};
use proof::tile::{TILE_WIDTH, Tile, TilePath};
use tokio::time::{Instant, sleep};
use url::{Position, Url};

use super::ASK_EVERY;
use crate::{Asking, Failure, Protocol, patience::within_rate_limit, verify::visitor::foreign};

/// Most bytes of an answer: a bundle of the longest entries.
const ANSWER_BYTES_MAX: usize = 256 * (2 + 65_535);

const REDIRECTS_MAX: usize = 10;

struct Server {
    url: String,
    client: Client,
    /// What the log's paths begin with.
    prefix: String,
}

/// Fetches a log's checkpoints and tiles.
pub(super) struct Source {
    servers: Vec<Server>,
    at: Cell<usize>,
    /// The options for redirect targets, without the client certificate.
    anonymous: Asking,
    /// The last redirect target and its connections.
    redirected: RefCell<Option<(String, Client)>>,
}

impl Source {
    pub fn new(urls: &[&str], asking: &Asking) -> Result<Self, Failure> {
        let server = |url: &&str| {
            let (server, prefix) = split_url(url);
            Ok(Server { url: (*url).to_owned(), client: asking.client_of_log(&server)?, prefix })
        };
        let tls = TlsFiles { cert: None, cert_key: None, ..asking.tls.clone() };
        let anonymous = Asking { tls, protocol: Protocol::Http, ..asking.clone() };
        Ok(Self {
            servers: urls.iter().map(server).collect::<Result<_, Failure>>()?,
            at: Cell::new(0),
            anonymous,
            redirected: RefCell::default(),
        })
    }

    /// How many servers there are.
    pub const fn count(&self) -> usize {
        self.servers.len()
    }

    fn server(&self) -> &Server {
        &self.servers[self.at.get() % self.servers.len()]
    }

    /// The one that is asked now.
    pub fn url(&self) -> &str {
        &self.server().url
    }

    /// From now on the next one is asked.
    pub fn turn(&self) {
        self.at.set(self.at.get().wrapping_add(1));
    }

    /// What a server has at a path; the next ones are asked where one does not answer.
    pub async fn get(&self, path: &str) -> Result<Bytes, ClientError> {
        let mut asked = 1;
        loop {
            let server = self.server();
            let whole_path = format!("{}{path}", server.prefix);
            let answer = within_rate_limit(|| self.fetch(server, &whole_path)).await;
            // A static log has no problem documents, so only the checkpoint is certain to exist.
            let is_away = |error: &ClientError| {
                error.is_retryable()
                    || error.slug() == BAD_ANSWER
                    || path == "/checkpoint" && foreign::is_foreign(error)
            };
            match answer.and_then(|body| foreign::check(path, body)) {
                Err(error) if is_away(&error) && asked < self.count() => {
                    self.turn();
                    asked += 1;
                }
                answer => return answer,
            }
        }
    }

    /// Fetches a path, and follows redirects without credentials.
    async fn fetch(&self, server: &Server, path: &str) -> Result<Bytes, ClientError> {
        let refused = |why: &str| ClientError::local(BAD_ANSWER, format!("{path} is redirected {why}"));
        let mut url = split_url(&server.url).0 + path;
        let mut fetched = server.client.fetch_or_redirect(path, ANSWER_BYTES_MAX).await?;
        for _ in 0..=REDIRECTS_MAX {
            let location = match fetched {
                Fetched::Body(body) => return Ok(body),
                Fetched::Redirect(location) => location,
            };
            let target = Url::parse(&url).and_then(|url| url.join(&location));
            let target = target.map_err(|_| refused("to an invalid URL"))?;
            if is_https(&url) && target.scheme() != "https" {
                return Err(refused("from https to an unencrypted URL"));
            }
            let client = self.anonymous_client(target.origin().ascii_serialization());
            let client = client.map_err(|why| {
                refused(&format!("to an unusable URL: {}", why.message().unwrap_or_default()))
            })?;
            fetched = client
                .fetch_or_redirect(&target[Position::BeforePath..Position::AfterQuery], ANSWER_BYTES_MAX)
                .await?;
            url = target.into();
        }
        Err(refused(&format!("more than {REDIRECTS_MAX} times")))
    }

    fn anonymous_client(&self, server: String) -> Result<Client, Failure> {
        let client = match self.redirected.take() {
            Some((last, client)) if last == server => client,
            _ => self.anonymous.client_without_key(&server)?,
        };
        self.redirected.replace(Some((server, client.clone())));
        Ok(client)
    }

    /// What a signed tree of `size` leaves needs: servers that do not have it yet, or are away, are asked for a while. A full
    /// tile may have taken a partial one's place.
    pub async fn signed(&self, path: &TilePath, size: u64, patience: Duration) -> Result<Bytes, ClientError> {
        let (TilePath::Hashes(tile) | TilePath::Entries(tile)) = *path;
        let full = Tile::new(tile.level(), tile.index(), TILE_WIDTH).ok().filter(|_| !tile.is_full());
        let full = full.map(|full| match path {
            TilePath::Hashes(_) => TilePath::Hashes(full),
            TilePath::Entries(_) => TilePath::Entries(full),
        });
        let deadline = Instant::now() + patience;
        loop {
            let mut why = None;
            for _ in 0..self.count() {
                for path in [Some(*path), full].into_iter().flatten() {
                    match self.get(&format!("/tile/{path}")).await {
                        Ok(bytes) => return Ok(bytes),
                        Err(error) => why = why.or(Some(error)),
                    }
                }
                self.turn();
            }
            match why {
                Some(why)
                    if Instant::now() > deadline || !(why.status() == Some(404) || why.is_retryable()) =>
                {
                    return Err(why.with_advice(&format!(
                        "/tile/{path} is required to check the {size} entries that the log has signed"
                    )));
                }
                _ => sleep(ASK_EVERY).await,
            }
        }
    }
}
