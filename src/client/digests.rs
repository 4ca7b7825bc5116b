//! The calls of `/api/v1/proofs/streams/{stream}`.

use bytes::Bytes;
use hyper::{HeaderMap, Method};
use proof::{evidence::Bound, stream::Digest, stream_name::StreamName};
use serde::Deserialize;

use super::{Client, ClientError, PathWithQuery, answers};

/// The range of a stream that is to be proven, and which older digests come with the proof.
#[derive(Clone, Copy, Debug)]
#[doc(hidden)]
pub struct ProofQuery {
    pub since: Option<Bound>,
    pub until: Option<Bound>,
    pub every_secs: Option<u64>,
    /// Adds the newest digest below this size.
    pub under: Option<u64>,
    /// Asks for marks in place of erased events, without the retention records of those erasures.
    pub marks_erased: bool,
}

fn path_of(stream: &StreamName) -> String {
    format!("/api/v1/proofs/streams/{stream}")
}

impl Client {
    /// Has the ledger write a digest of all that the stream has now.
    #[doc(hidden)]
    pub async fn write_digest(&self, stream: &StreamName) -> Result<Digest, ClientError> {
        #[derive(Deserialize)]
        struct Written {
            digest: Digest,
        }
        let answer = self.send(Method::POST, &path_of(stream), HeaderMap::new(), Bytes::new()).await?;
        Ok(answers::parse::<Written>("a request for a digest", &answer.body)?.digest)
    }

    /// The JSON of a [`StreamProof`](proof::stream::StreamProof), as the server has sent it.
    #[doc(hidden)]
    pub async fn stream_proof(&self, stream: &StreamName, query: ProofQuery) -> Result<Bytes, ClientError> {
        let mut path = PathWithQuery::new(&path_of(stream));
        path.add_bounds(query.since, query.until);
        for (name, number) in [("every", query.every_secs), ("under", query.under)] {
            if let Some(number) = number {
                path.add(name, number.to_string().as_bytes());
            }
        }
        if query.marks_erased {
            path.add("erased", b"mark");
        }
        Ok(self.get_slow(&path.text).await?.body)
    }
}
