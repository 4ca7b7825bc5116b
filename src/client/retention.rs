//! The calls of retention that are no plain JSON calls.

use hyper::{HeaderMap, Method, header::IF_MATCH};
use proof::types::Seq;
use serde_json::Value as Json;

use super::{Client, ClientError, answers, as_json, error::BAD_ANSWER, kv_path};

impl Client {
    /// The position of the erased version at which a key's history was refused.
    #[doc(hidden)]
    pub async fn erased_version(&self, key: &[u8], before: Option<Seq>) -> Result<Seq, ClientError> {
        let below = before.map(|before| format!("&before={before}")).unwrap_or_default();
        let page = self.get_json(&format!("{}/history?erased=mark&limit=1{below}", kv_path(key))).await?;
        let seq = page["versions"][0]["seq"]
            .as_u64()
            .map(Seq)
            .filter(|seq| before.is_none_or(|before| *seq < before));
        seq.ok_or_else(|| ClientError::local(BAD_ANSWER, "the history lacks its erased version"))
    }

    /// `PUT /api/v1/retention`, on the condition that the policy at position `replaces` is still the newest; 0 stands for none.
    #[doc(hidden)]
    pub async fn put_retention(
        &self,
        policy: &Json,
        replaces: u64,
        is_dry_run: bool,
    ) -> Result<Json, ClientError> {
        let (path, headers) = (
            format!("/api/v1/retention?dry_run={is_dry_run}"),
            HeaderMap::from_iter([(IF_MATCH, replaces.into())]),
        );
        answers::read_json(
            &self.send(Method::PUT, &path, as_json(headers), policy.to_string().into()).await?.body,
        )
    }
}
