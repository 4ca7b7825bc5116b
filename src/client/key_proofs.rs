//! The routes of key proofs. Their answers are claims: [`KeyProof::check`] is the first step of verifying one.

use proof::{
    Hash,
    key_map::{HeadAt, KeyProof},
};
use serde::Deserialize;

use super::{Client, ClientError, PathWithQuery, answers};

impl Client {
    /// The proof of which records a key has at the positions `from..to`; `key_hash` is the key's SHA-256. Without `to`, up to
    /// the ledger's end. For more than `limit` records (1 to 1,000) the server raises `from`.
    ///
    /// # Errors
    /// 409 unless `ledger.key_proofs` is set; 503 while the server's key map is behind; otherwise as [`ClientError`] says.
    pub async fn key_proof(
        &self,
        key_hash: &Hash,
        from: u64,
        to: Option<u64>,
        limit: usize,
    ) -> Result<KeyProof, ClientError> {
        let mut path = self.read_of(&format!("/api/v1/proofs/key/{key_hash}"));
        path.add("from", from.to_string().as_bytes());
        if let Some(to) = to {
            path.add("to", to.to_string().as_bytes());
        }
        path.add("limit", limit.to_string().as_bytes());
        answers::parse("a key proof request", &self.get_bytes(&path.text).await?)
    }

    /// The heads of the key map at positions from `from` on, ascending: at most `limit` (1 to 1,000). A shorter page is the
    /// last one.
    ///
    /// # Errors
    /// As [`ClientError`] says.
    pub async fn key_map_heads(&self, from: u64, limit: usize) -> Result<Vec<HeadAt>, ClientError> {
        read_heads(&self.get_bytes(&heads_path(from, limit)).await?)
    }
}

/// The path of a page of the list of heads.
#[doc(hidden)]
pub fn heads_path(from: u64, limit: usize) -> String {
    let mut path = PathWithQuery::new("/api/v1/proofs/heads");
    path.add("from", from.to_string().as_bytes());
    path.add("limit", limit.to_string().as_bytes());
    path.text
}

/// Parses a page of the list of heads.
#[doc(hidden)]
pub fn read_heads(body: &[u8]) -> Result<Vec<HeadAt>, ClientError> {
    #[derive(Deserialize)]
    struct Page {
        heads: Vec<HeadAt>,
    }
    answers::parse::<Page>("a request for key map heads", body).map(|page| page.heads)
}
