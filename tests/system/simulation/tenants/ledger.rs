//! A node on a simulated disk with the server's handlers in front of it, and one call to them.

use std::{
    fmt,
    sync::{Arc, LazyLock},
    time::Duration,
};

use axum::body::Body;
use bytes::{Bytes, BytesMut};
use http_body_util::{BodyExt, Full};
use hyper::{HeaderMap, Request, Version};
use prost_reflect::{DescriptorPool, DynamicMessage, MessageDescriptor, MethodDescriptor, SerializeOptions};
use scribe_ledger::{
    api::{App, Guard, InProcess, Limits, Live},
    config::{Config, Settings},
    env::Env,
    membership::admin::{Admin, Stay},
    metrics::Metrics,
    node::{Bootstrap, KeyStore, Node, StartOptions},
    raft::Sabotage,
    tls::NodeTls,
    wal::{Driver, WalOptions},
    wire::grpc::{DESCRIPTORS, MEDIA_TYPE, frame, take_message},
};
use serde_json::{Deserializer, Value};
use support::sim::address;
use tokio::time::{Instant, timeout_at};

use super::script::Call;

static POOL: LazyLock<DescriptorPool> = LazyLock::new(|| DescriptorPool::decode(DESCRIPTORS).unwrap());

/// No other cluster adopts the node.
#[derive(Debug)]
struct Stays;

impl Stay for Stays {
    fn stay(&self) -> bool {
        true
    }

    fn stay_no_longer(&self) {}
}

/// The server's handlers in front of a node.
pub fn server_of(node: &Node, config: &Config, env: Env) -> InProcess {
    let (info, patience) = (node.info(), config.consensus.leader_patience);
    let admin = Admin::new(
        info.consensus().clone(),
        env.network,
        &info.identity.cluster_id,
        Arc::new(Stays),
        patience,
    );
    let guard = Guard::new(config, env.clock).unwrap();
    guard.set_key_store(Some(Arc::new(KeyStore::new(info.clone(), env.rng))));
    InProcess::new(App {
        backend: Box::new(Live::new(node, admin)),
        node: Arc::new(info),
        metrics: Arc::new(Metrics::new()),
        tls: NodeTls::default(),
        limits: Limits::default(),
        reloads: None,
        guard,
        slow_request: Duration::ZERO,
    })
}

pub struct Ledger {
    node: Node,
    pub server: InProcess,
}

impl Ledger {
    pub async fn start(env: Env, Settings { config, .. }: &Settings, sabotage: Sabotage) -> Self {
        let options = StartOptions { sabotage, ..WalOptions::new(config.wal.clone(), Driver::Task).into() };
        let node = Box::pin(Node::start(env.clone(), config, Bootstrap::alone(1, address(1)), options))
            .await
            .unwrap();
        let server = server_of(&node, config, env);
        Self { node, server }
    }

    pub async fn stop(self) {
        drop(self.server);
        self.node.stop().await.unwrap();
    }

    /// What is answered until `deadline`, and the rest of the answer if it has not ended.
    pub async fn call(&self, call: &Call, secret: &str, deadline: Instant) -> (Answer, Option<Rest>) {
        let mut request =
            Request::builder().uri([&*call.path, &call.query].concat()).header("host", "ledger");
        request = request.header("authorization", format!("Bearer {secret}"));
        for (name, value) in &call.headers {
            request = request.header(name, value);
        }
        let method = describe(&call.path);
        let (request, body) = if call.method == "GRPC" {
            let request = request.method("POST").version(Version::HTTP_2).header("content-type", MEDIA_TYPE);
            (request, encode(method.as_ref(), &call.body))
        } else {
            (
                request.method(&*call.method).header("content-length", call.body.len()),
                call.body.clone().into(),
            )
        };
        let answering = self.server.answer(request.body(Full::new(body)).unwrap());
        let Ok(response) = timeout_at(deadline, answering).await else { return (Answer::default(), None) };
        let (head, body) = response.into_parts();
        let mut answer = Answer { status: head.status.as_u16(), ..Answer::default() };
        answer.add_headers(&head.headers);
        let rest =
            Rest { body, output: method.map(|method| method.output()) }.read(&mut answer, deadline).await;
        // The body itself is compared, and a duration in it may have another length.
        answer
            .headers
            .retain(|(name, value)| name != "content-length" || *value != answer.body.len().to_string());
        (answer, rest)
    }
}

fn describe(path: &str) -> Option<MethodDescriptor> {
    let (service, name) = path.strip_prefix('/')?.split_once('/')?;
    POOL.get_service_by_name(service)?.methods().find(|method| method.name() == name)
}

/// A frame for each JSON object. The message of a method without a descriptor is given as a list of bytes.
fn encode(method: Option<&MethodDescriptor>, json: &str) -> Bytes {
    let objects = Deserializer::from_str(if json.is_empty() { "{}" } else { json }).into_iter::<Value>();
    let frames = objects.map(|object| object.expect(json)).flat_map(|object| match method {
        Some(method) => frame(&DynamicMessage::deserialize(method.input(), object).expect(json)).to_vec(),
        None => {
            let message: Vec<u8> = serde_json::from_value(object).expect(json);
            [&[0][..], &(message.len() as u32).to_be_bytes(), &message].concat()
        }
    });
    frames.collect()
}

/// An answer's body from here on.
pub struct Rest {
    body: Body,
    /// The type of its messages, if it is gRPC's.
    output: Option<MessageDescriptor>,
}

impl Rest {
    /// Adds to `answer` what comes until `deadline`. Messages of gRPC become lines of JSON.
    pub async fn read(mut self, answer: &mut Answer, deadline: Instant) -> Option<Self> {
        let (mut received, mut is_open) = (BytesMut::new(), true);
        while is_open && let Ok(frame) = timeout_at(deadline, self.body.frame()).await {
            match frame.map(|frame| frame.map(hyper::body::Frame::into_data)) {
                Some(Ok(Ok(data))) => received.extend_from_slice(&data),
                Some(Ok(Err(trailers))) => answer.add_headers(trailers.trailers_ref().unwrap()),
                Some(Err(error)) => {
                    answer.headers.push(("broken-off".into(), error.to_string()));
                    is_open = false;
                }
                None => is_open = false,
            }
        }
        while let Some(output) = &self.output
            && let Some(message) = take_message(&mut received)
        {
            let options = SerializeOptions::new().use_proto_field_name(true);
            let message = DynamicMessage::decode(output.clone(), message).unwrap();
            let json = message.serialize_with_options(serde_json::value::Serializer, &options).unwrap();
            answer.body.extend([&json.to_string(), "\n"]);
        }
        answer.body +=
            &str::from_utf8(&received).map_or_else(|_| received.escape_ascii().to_string(), String::from);
        answer.headers.extend(is_open.then(|| ("still-open".into(), String::new())));
        is_open.then_some(self)
    }
}

#[derive(Clone, Default, PartialEq, Eq)]
pub struct Answer {
    /// 0 if none came in time.
    pub status: u16,
    /// With the trailers.
    pub headers: Vec<(String, String)>,
    pub body: String,
}

impl Answer {
    fn add_headers(&mut self, headers: &HeaderMap) {
        let named = headers
            .iter()
            .map(|(name, value)| (name.to_string(), value.as_bytes().escape_ascii().to_string()));
        self.headers.extend(named);
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(other, _)| other == name).map(|(_, value)| value.as_str())
    }

    pub fn is_success(&self) -> bool {
        (100..400).contains(&self.status) && self.header("grpc-status").is_none_or(|status| status == "0")
    }

    pub fn lacks_a_grant(&self) -> bool {
        self.status == 403 || self.header("grpc-status") == Some("7")
    }

    /// A header, or the field at a JSON pointer.
    pub fn value(&self, at: &str) -> Option<String> {
        if !at.starts_with('/') {
            return self.header(at).map(String::from);
        }
        let json = Deserializer::from_str(&self.body).into_iter::<Value>().next()?.ok()?;
        json.pointer(at).map(|value| value.as_str().map_or_else(|| value.to_string(), String::from))
    }
}

impl fmt::Display for Answer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.status)?;
        self.headers.iter().try_for_each(|(name, value)| write!(f, " [{name}: {value}]"))?;
        write!(f, "\n{}", self.body)
    }
}
