//! Who may do what, how much, and what is recorded of it: credentials, grants, limits, audit and reload.

mod alerts;
mod audit;
mod customers;
mod forward;
mod grants;
mod host_names;
mod ledger_keys;
mod limits;
mod lost_volume;
mod parts;
mod reload;
mod removals;
mod sign_in;
mod tokens;
mod tools;
mod url_passwords;

use std::{
    fs,
    io::{BufRead, Read},
    path::Path,
};

use serde_json::Value;
use support::{
    client::{Answer, Client},
    process::{Node, Spec},
    programs::{self, exits_with},
};

/// The key of `root`, an admin of the configuration.
const ROOT: &str = "the-long-key-of-the-admin";

/// Settings of a node that asks for credentials and knows [`ROOT`].
const CLOSED: [(&str, &str); 2] =
    [("SECURITY_AUTH_ENABLED", "true"), ("SECURITY_AUTH_API_KEYS", "root:admin:the-long-key-of-the-admin")];

/// Writes the configuration file in `home`.
fn write_config(home: &Path, toml: &str) {
    fs::write(home.join("scribe.toml"), toml).unwrap();
}

/// A node with this configuration file.
fn configured(home: &Path, toml: &str) -> Spec {
    write_config(home, toml);
    Spec::new(home, 1).flags(&["--config", home.join("scribe.toml").to_str().unwrap()])
}

#[track_caller]
fn call(node: &Node, key: &str, method: &str, path: &str, body: &str) -> Answer {
    node.call(method, path, &[("Authorization", &format!("Bearer {key}"))], body.as_bytes())
}

#[track_caller]
fn me(node: &Node, key: &str) -> Answer {
    call(node, key, "GET", "/api/v1/access/me", "")
}

/// What `scribe` prints for [`ROOT`]; it has to exit with `code`.
#[track_caller]
fn scribe(node: &Node, arguments: &str, code: i32) -> String {
    let mut command = programs::scribe();
    command.env("SCRIBE_API_KEY", ROOT).args(["--server", &node.url()]).args(arguments.split(' '));
    exits_with(&command.output().unwrap(), code)
}

#[track_caller]
fn scribe_json(node: &Node, arguments: &str) -> Value {
    serde_json::from_str(&scribe(node, &format!("--format json {arguments}"), 0)).unwrap()
}

/// Somebody else's HTTP server. It runs until it is dropped.
struct Service {
    url: String,
    _runtime: tokio::runtime::Runtime,
}

impl Service {
    /// `answer` gets the server's URL, a request's path and its body.
    fn start(answer: impl Fn(&str, &str, String) -> (u16, String) + Clone + Send + Sync + 'static) -> Self {
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let socket = runtime.block_on(tokio::net::TcpListener::bind("127.0.0.1:0")).unwrap();
        let url = format!("http://{}", socket.local_addr().unwrap());
        let own = url.clone();
        let router = axum::Router::new().fallback(move |uri: hyper::Uri, body: String| {
            let (status, text) = answer(&own, uri.path(), body);
            async move { (hyper::StatusCode::from_u16(status).unwrap(), text) }
        });
        runtime.spawn(axum::serve(socket, router).into_future());
        Self { url, _runtime: runtime }
    }
}

/// A watch that has begun.
struct Watch(Client);

impl Watch {
    fn start(node: &Node, key: &str) -> Self {
        let mut client = Client::connect(node.spec.http);
        // To a client of version 1.0 the stream's end is that of the connection.
        client.send(format!("GET /api/v1/watch HTTP/1.0\r\nX-API-Key: {key}\r\n\r\n").as_bytes()).unwrap();
        assert!((&mut client.stream).lines().any(|line| line.unwrap().starts_with(": next")));
        Self(client)
    }

    /// All that is sent until the server ends it.
    fn rest(mut self) -> String {
        let mut rest = String::new();
        self.0.stream.read_to_string(&mut rest).unwrap();
        rest
    }
}
