//! Replaces the retention policy. All other calls of retention are plain JSON calls.

use hyper::{HeaderMap, Method, header::IF_MATCH};
use serde_json::Value as Json;

use super::{Client, ClientError, answers, as_json};

impl Client {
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
