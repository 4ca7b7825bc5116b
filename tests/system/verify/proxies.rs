//! What a proxy answers in a node's place accuses nobody, and a key that the server lists as retired proves nothing.

use std::{sync::Arc, thread};

use axum::{
    Router,
    body::Body,
    http::{Response, StatusCode, Uri, header::LOCATION},
};
use serde_json::json;
use support::process::Node;
use tokio::{net::TcpListener, runtime::Runtime};

use super::site::{Site, erase, says, send};

const PAGE: &str = "<!doctype html>\n\n<h1>Back soon</h1>\n";

/// The URL of a proxy that answers itself where the path begins with `route`.
fn proxy(runtime: &Runtime, node: &Arc<Node>, route: &'static str, (status, body): (u16, &str)) -> String {
    let (node, body) = (Arc::clone(node), body.as_bytes().to_vec());
    let respond = async move |uri: Uri| {
        let (status, body) = match uri.path() {
            "/sign-in" => (200, PAGE.into()),
            path if path.starts_with(route) => (status, body),
            _ => {
                let answer = tokio::task::block_in_place(|| node.get(&uri.to_string()));
                (answer.status, answer.body)
            }
        };
        (StatusCode::from_u16(status).unwrap(), [(LOCATION, "/sign-in")], body)
    };
    serve(runtime, Router::new().fallback(respond))
}

fn serve(runtime: &Runtime, router: Router) -> String {
    let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    runtime.spawn(axum::serve(listener, router).into_future());
    url
}

#[test]
fn a_proxys_response_decides_nothing() {
    let (site, runtime) = (&Site::new(), Runtime::new().unwrap());
    let node = Arc::new(site.spec("node").start_ready());
    send(&node, "audit", 3);
    let routes = [
        ("verify --url", "/"),
        ("verify --url", "/api/v1/proofs"),
        ("verify --url", "/api/v1/records"),
        ("monitor", "/"),
        ("monitor", "/tile"),
    ];
    thread::scope(|scope| {
        for (command, route) in routes {
            for response in [(200, PAGE), (200, r#"{"status":"maintenance"}"#), (302, ""), (404, PAGE)] {
                let url = proxy(&runtime, &node, route, response);
                let state = url.rsplit(':').next().unwrap().to_owned();
                scope
                    .spawn(move || site.run(&format!("{command} {url} --timeout 5 --state {state}.json"), 3));
            }
        }
    });
    let withheld = proxy(&runtime, &node, "/api/v1/proofs", (404, r#"{"type":"not-found"}"#));
    site.run(&format!("verify --url {withheld} --state withheld.json"), 1);
    site.run(
        &format!("monitor {} {} --state second.json", proxy(&runtime, &node, "/", (200, PAGE)), node.url()),
        0,
    );

    let keys = &node.get("/api/v1/keys").json()["keys"];
    let url =
        proxy(&runtime, &node, "/api/v1/keys", (200, &json!({"keys": keys, "retired": keys}).to_string()));
    for command in ["verify --url", "monitor"] {
        says(&site.run(&format!("{command} {url} --timeout 2 --state retired.json"), 3), "only retired keys");
    }
}

#[test]
fn a_server_that_still_gives_a_value_which_retention_has_erased_is_not_verified() {
    let (site, runtime) = (Site::new(), Runtime::new().unwrap());
    let node = Arc::new(site.spec("node").start_ready());
    let seq = send(&node, "audit", 3);
    let first_line = |node: &Node| {
        let answer = node.get("/api/v1/records?format=ndjson&erased=mark");
        String::from_utf8(answer.is(200).body).unwrap().lines().next().unwrap().to_owned()
    };
    let whole = first_line(&node);
    erase(&node, seq);
    let (marked, behind) = (first_line(&node), Arc::clone(&node));
    let respond = async move |uri: Uri| {
        let answer = tokio::task::block_in_place(|| behind.get(&uri.to_string()));
        let own =
            answer.headers.iter().filter(|(name, _)| name.starts_with("scribe-") || name == "content-type");
        let response = own.fold(Response::builder(), |response, (name, value)| response.header(name, value));
        let body = String::from_utf8(answer.body).unwrap().replace(&marked, &whole);
        response.status(answer.status).body(Body::from(body)).unwrap()
    };
    let stale = serve(&runtime, Router::new().fallback(respond));
    let verify = |url: &str, code| {
        site.run(&format!("verify --url {url} --all --accept-removals 99 --state state.json"), code)
    };
    verify(&node.url(), 0);
    says(&verify(&stale, 3), &format!("the value at position {seq} of erasure request"));
}
