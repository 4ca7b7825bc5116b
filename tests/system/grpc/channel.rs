//! A client made of tonic's, so that the server's framing is held against another implementation.

use std::net::SocketAddr;

use futures_util::stream;
use hyper_util::{
    client::legacy::{Client, connect::HttpConnector},
    rt::TokioExecutor,
};
use prost::Message;
use support::wait::PATIENCE;
use tokio::{sync::mpsc, time::timeout};
use tonic::{Request, Status, Streaming, client::Grpc, codec::CompressionEncoding};
use tonic_prost::ProstCodec;

pub trait Proto: Message + Default + 'static {}
impl<M: Message + Default + 'static> Proto for M {}

#[derive(Clone)]
pub struct Channel {
    grpc: Grpc<Client<HttpConnector, tonic::body::Body>>,
    metadata: Vec<(&'static str, String)>,
}

impl Channel {
    pub fn to(address: SocketAddr) -> Self {
        let mut connector = HttpConnector::new();
        connector.set_nodelay(true);
        let client = Client::builder(TokioExecutor::new()).http2_only(true).build(connector);
        Self {
            grpc: Grpc::with_origin(client, format!("http://{address}").parse().unwrap()),
            metadata: Vec::new(),
        }
    }

    pub fn with(&self, name: &'static str, value: &str) -> Self {
        Self { metadata: vec![(name, value.to_owned())], ..self.clone() }
    }

    pub fn gzipped(self) -> Self {
        Self { grpc: self.grpc.send_compressed(CompressionEncoding::Gzip), ..self }
    }

    fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        for (name, value) in &self.metadata {
            request.metadata_mut().insert(*name, value.parse().unwrap());
        }
        request
    }

    pub async fn call<A: Proto>(&self, path: &str, message: impl Proto) -> Result<A, Status> {
        self.send_all(path, vec![message]).await
    }

    pub async fn refusal(&self, path: &str, message: impl Proto) -> Status {
        self.call::<()>(path, message).await.unwrap_err()
    }

    pub async fn send_all<A: Proto>(&self, path: &str, messages: Vec<impl Proto>) -> Result<A, Status> {
        let (mut grpc, request) = (self.grpc.clone(), self.request(stream::iter(messages)));
        let answer = grpc.client_streaming(request, path.parse().unwrap(), ProstCodec::default());
        Ok(timeout(PATIENCE, answer).await.unwrap()?.into_inner())
    }

    /// The call's requests end when the last sender of `requests` is dropped.
    pub async fn open<A: Proto>(
        &self,
        path: &str,
        mut requests: mpsc::UnboundedReceiver<impl Proto>,
    ) -> Result<Streaming<A>, Status> {
        let request = self.request(stream::poll_fn(move |context| requests.poll_recv(context)));
        Ok(self
            .grpc
            .clone()
            .streaming(request, path.parse().unwrap(), ProstCodec::default())
            .await?
            .into_inner())
    }

    pub async fn subscribe<A: Proto>(&self, path: &str, message: impl Proto) -> Result<Streaming<A>, Status> {
        let (sender, requests) = mpsc::unbounded_channel();
        sender.send(message).unwrap();
        drop(sender);
        self.open(path, requests).await
    }
}

/// The next message of a stream that has no end of its own.
pub async fn next<A>(stream: &mut Streaming<A>) -> Result<A, Status> {
    timeout(PATIENCE, stream.message()).await.unwrap().map(Option::unwrap)
}
