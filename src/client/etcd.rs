//! etcd's API for `scribe import-etcd`: reads a real etcd, and makes leases in the ledger.

use base::wire::grpc::{
    Message, SCRIBE_STATUS,
    etcd::{self as pb, watch_request::RequestUnion},
    frame, take_message,
};
use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt;
use hyper::{HeaderMap, Method, body::Incoming, header::HeaderValue};
use tonic::{Code, Status};

use super::{
    Client, ClientError,
    error::{BAD_ANSWER, BROKEN},
    grpc,
};

/// Slug: etcd has refused the call.
const REFUSED: &str = "etcd-refused";
/// etcd's spelling of the first key, and of a range without an end.
pub const ALL_KEYS: Bytes = Bytes::from_static(b"\0");

/// One member of an etcd cluster, or a node of the ledger.
pub struct Etcd {
    client: Client,
    token: Option<HeaderValue>,
}

/// The answers of one call.
pub struct Answers<'a> {
    client: &'a Client,
    body: Incoming,
    received: BytesMut,
}

fn check(trailers: &HeaderMap) -> Result<(), ClientError> {
    if trailers.contains_key(SCRIBE_STATUS) {
        return ClientError::from_trailers(trailers).map_or(Ok(()), Err);
    }
    let refusal = Status::from_header_map(trailers).filter(|status| status.code() != Code::Ok);
    refusal.map_or(Ok(()), |status| Err(ClientError::local(REFUSED, status.message())))
}

impl Etcd {
    /// `client` has to speak gRPC.
    pub fn new(client: Client) -> Self {
        Self { client, token: None }
    }

    pub async fn log_in(&mut self, name: String, password: String) -> Result<(), ClientError> {
        let request = pb::AuthenticateRequest { name, password };
        let answer: pb::AuthenticateResponse =
            self.call("/etcdserverpb.Auth/Authenticate", &request).await?.next().await?;
        self.token = HeaderValue::from_bytes(answer.token.as_bytes()).ok();
        Ok(())
    }

    /// Up to `limit` keys from `key` on, at a revision; 0 is the newest.
    pub async fn range(
        &self,
        key: Bytes,
        revision: i64,
        limit: i64,
    ) -> Result<pb::RangeResponse, ClientError> {
        let request = pb::RangeRequest { key, range_end: ALL_KEYS, revision, limit, ..Default::default() };
        self.call("/etcdserverpb.KV/Range", &request).await?.next().await
    }

    /// The first revision that is not compacted, by bisection.
    pub async fn oldest_revision(&self, newest: i64) -> Result<i64, ClientError> {
        let (mut low, mut high) = (1, newest);
        while low < high {
            let middle = low.midpoint(high);
            match self.range(Bytes::from_static(b"\xff"), middle, 1).await {
                Ok(_) => high = middle,
                Err(error) if error.detail().ends_with("has been compacted") => low = middle + 1,
                Err(error) => return Err(error),
            }
        }
        Ok(low)
    }

    /// Watches all keys; the answers are `WatchResponse`s.
    pub async fn watch(&self, start_revision: i64) -> Result<Answers<'_>, ClientError> {
        let create = pb::WatchCreateRequest {
            key: ALL_KEYS,
            range_end: ALL_KEYS,
            start_revision,
            ..Default::default()
        };
        let request = pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        self.call("/etcdserverpb.Watch/Watch", &request).await
    }

    /// The ids of all leases.
    pub async fn leases(&self) -> Result<Vec<i64>, ClientError> {
        let answer: pb::LeaseLeasesResponse =
            self.call("/etcdserverpb.Lease/LeaseLeases", &()).await?.next().await?;
        Ok(answer.leases.iter().map(|lease| lease.id).collect())
    }

    /// The seconds that a lease was granted for; none once it has ended.
    pub async fn granted_ttl(&self, id: i64) -> Result<Option<i64>, ClientError> {
        let request = pb::LeaseTimeToLiveRequest { id, keys: false };
        let answer: pb::LeaseTimeToLiveResponse =
            self.call("/etcdserverpb.Lease/LeaseTimeToLive", &request).await?.next().await?;
        Ok((answer.ttl >= 0).then_some(answer.granted_ttl))
    }

    /// Grants a lease, or renews the one that has this id.
    pub async fn grant_or_renew(&self, id: i64, ttl: i64) -> Result<(), ClientError> {
        let mut granted =
            self.command("/etcdserverpb.Lease/LeaseGrant", &pb::LeaseGrantRequest { ttl, id }).await;
        if granted.as_ref().is_err_and(|error| error.detail().ends_with("lease already exists")) {
            granted =
                self.command("/etcdserverpb.Lease/LeaseKeepAlive", &pb::LeaseKeepAliveRequest { id }).await;
        }
        granted
    }

    /// Puts a key under its lease; false if the lease has ended.
    pub async fn put_leased(&self, kv: &pb::KeyValue) -> Result<bool, ClientError> {
        let pb::KeyValue { key, value, lease, .. } = kv.clone();
        match self
            .command("/etcdserverpb.KV/Put", &pb::PutRequest { key, value, lease, ..Default::default() })
            .await
        {
            Err(error) if error.detail().ends_with("lease not found") => Ok(false),
            put => put.map(|()| true),
        }
    }

    /// A call of which only success counts.
    async fn command(&self, path: &str, request: &impl Message) -> Result<(), ClientError> {
        self.call(path, request).await?.next().await
    }

    async fn call(&self, path: &str, request: &impl Message) -> Result<Answers<'_>, ClientError> {
        let (client, mut headers) = (&self.client, grpc::headers());
        if let Some(token) = &self.token {
            headers.insert("token", token.clone());
        }
        let request = client.request(Method::POST, path, headers, frame(request))?;
        let answer = client.exchange(client.dispatch(request), false).await?;
        let answer = answer.map_err(|error| client.no_answer(&error, false))?;
        check(answer.headers())?;
        Ok(Answers { client, body: answer.into_body(), received: BytesMut::new() })
    }
}

impl Answers<'_> {
    pub async fn next<M: Message + Default>(&mut self) -> Result<M, ClientError> {
        loop {
            if let Some(message) = take_message(&mut self.received) {
                return grpc::decode(message);
            }
            let frame = self.client.exchange(self.body.frame(), false).await?;
            let frame = frame
                .ok_or_else(|| ClientError::local(BAD_ANSWER, "the response contains no gRPC message"))?;
            let frame = frame.map_err(|error| {
                ClientError::local(BROKEN, format!("the response was interrupted: {error}"))
            })?;
            frame.trailers_ref().map_or(Ok(()), check)?;
            self.received.extend_from_slice(&frame.into_data().unwrap_or_default());
        }
    }
}
