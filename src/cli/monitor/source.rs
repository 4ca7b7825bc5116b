//! Where a log's checkpoints, tiles and entries come from: one server of several that show the same log.

use std::{cell::Cell, time::Duration};

use bytes::Bytes;
use tokio::time::{Instant, sleep};

use super::ASK_EVERY;
use crate::{
    cli::{Asking, Failure, patience::within_rate_limit},
    client::{Client, ClientError, split_url},
    proof::tile::{TILE_WIDTH, Tile, TilePath},
};

/// Most bytes of an answer: a bundle of the longest entries.
const ANSWER_BYTES_MAX: usize = 256 * (2 + 65_535);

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
}

impl Source {
    pub fn new(urls: &[&str], asking: &Asking) -> Result<Self, Failure> {
        let server = |url: &&str| {
            let (server, prefix) = split_url(url);
            Ok(Server { url: (*url).to_owned(), client: asking.client_of_log(&server)?, prefix })
        };
        Ok(Self { servers: urls.iter().map(server).collect::<Result<_, Failure>>()?, at: Cell::new(0) })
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
            let path = format!("{}{path}", server.prefix);
            let answer = within_rate_limit(|| server.client.fetch(&path, ANSWER_BYTES_MAX)).await;
            match answer {
                Err(error) if error.is_retryable() && asked < self.count() => {
                    self.turn();
                    asked += 1;
                }
                answer => return answer,
            }
        }
    }

    /// Whether a server has the hashes of some entries, and not the entries.
    pub async fn has_hashes_alone(&self, tile: Tile) -> bool {
        let entries = self.get(&format!("/tile/{}", TilePath::Entries(tile))).await;
        entries.is_err_and(|error| error.is_not_found())
            && self.get(&format!("/tile/{}", TilePath::Hashes(tile))).await.is_ok()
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
                Some(why) if Instant::now() > deadline || !(why.is_not_found() || why.is_retryable()) => {
                    return Err(
                        why.with_advice(&format!("the log has signed for {size} leaves, which need it"))
                    );
                }
                _ => sleep(ASK_EVERY).await,
            }
        }
    }
}
