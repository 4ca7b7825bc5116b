//! The way to a bucket: through the proxy that the environment names, as AWS's own tools go.

use std::{
    io::{BufRead, BufReader},
    net::TcpListener,
    sync::Arc,
};

use support::programs::exits_with;

use super::{ledger::ledger, scribe, verifying::archive};
use crate::s3_server::{BUCKET, Server};

/// `scribe verify` of the server's archive, which is said to be at `endpoint`: its exit code has to be this one.
fn verify(server: &Server, endpoint: &str, proxy: &[(&str, &str)], code: i32) {
    let mut environment = server.environment();
    environment[0].1 = endpoint.to_owned();
    let environment: Vec<_> = environment.iter().map(|(name, value)| (*name, &**value)).collect();
    let place = format!("s3://{BUCKET}/some/prefix");
    let arguments = ["verify", "--archive", &place, "--timeout", "2"];
    exits_with(&scribe(&arguments, &[&environment[..], proxy].concat()), code);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bucket_is_reached_through_the_proxy_of_the_environment() {
    let server = Server::start().await;
    archive(Arc::new(server.store()), &ledger(&[40])).await;
    // Nobody answers where the bucket is said to be. A server takes requests that are for a proxy, too.
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoint = format!("http://{}", silent.local_addr().unwrap());
    let proxy = server.options().endpoint;
    verify(&server, &endpoint, &[("HTTP_PROXY", &proxy)], 0);
    let before = server.requests();
    for no_proxy in ["127.0.0.1", "*"] {
        verify(&server, &endpoint, &[("HTTP_PROXY", &proxy), ("NO_PROXY", no_proxy)], 3);
    }
    assert_eq!(server.requests(), before);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_proxy_is_asked_for_a_tunnel_where_the_bucket_is_reached_by_tls() {
    let (server, tunnels) = (Server::start().await, TcpListener::bind("127.0.0.1:0").unwrap());
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let at = silent.local_addr().unwrap();
    let proxy = format!("http://{}", tunnels.local_addr().unwrap());
    let asked = std::thread::spawn(move || {
        let (socket, _) = tunnels.accept().unwrap();
        let mut line = String::new();
        BufReader::new(socket).read_line(&mut line).unwrap();
        line
    });
    verify(&server, &format!("https://{at}"), &[("HTTPS_PROXY", &proxy)], 3);
    assert_eq!(asked.join().unwrap(), format!("CONNECT {at} HTTP/1.1\r\n"));
}
