//! Asking another member a [`Question`]; [`answer`](super::answer) is the other end.

use std::time::Duration;

use base::env::{Lane, Network};
use bytes::Bytes;
use tokio::time::timeout;
use types::{
    NodeId,
    error::{Code, Error, Result},
};

use super::message::Question;

/// How long another node has to answer a small question.
pub const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// Another member, and the way there.
#[derive(Clone, Copy, Debug)]
pub struct Peer<'a> {
    /// Carries the questions.
    pub network: &'a dyn Network,
    /// The member's id, or [`ANYBODY`](base::env::ANYBODY).
    pub id: NodeId,
    /// The member's address for node traffic.
    pub address: &'a str,
}

impl Peer<'_> {
    /// Sends the question at once; the future only waits for the answer, and its timeout begins when it is first polled.
    ///
    /// # Errors
    /// [`Code::Unavailable`] when the member is not reached, fails, or does not answer `within` that time.
    pub fn ask(
        self,
        question: &Question,
        within: Duration,
    ) -> impl Future<Output = Result<Bytes>> + Send + use<> {
        let call = self.network.call(self.id, self.address, Lane::Fetch, question.encode());
        async move {
            match timeout(within, call).await {
                Ok(answer) => answer.map_err(|error| Error::new(Code::Unavailable, error.to_string())),
                Err(_) => Err(Error::new(Code::Unavailable, "timed out")),
            }
        }
    }
}
