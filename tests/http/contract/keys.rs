//! Keys and their paths: what is stored under which name, and which names are refused.

use std::{io::BufRead, time::Duration};

use serde_json::json;
use support::{Server, client::Client};

use super::b64;

contract! {
    raw_keys;
    raw_keys_are_not_normalised;
    bad_paths_are_refused;
    reserved_names;
    json_kv;
    other_names;
}

fn raw_keys(server: &mut dyn Server) {
    let mut client = server.client();
    let put = client.put("/greeting", "hello").is(201);
    assert_eq!(put.json(), json!({"key": "greeting", "seq": 0}));
    assert_eq!((put.header("scribe-seq"), put.header("etag")), (Some("0"), Some("\"0\"")));
    assert_eq!(put.header("content-type"), Some("application/json"));
    let get = client.get("/greeting").is(200);
    assert_eq!(get.body, b"hello");
    for (name, value) in [
        ("scribe-seq", "0"),
        ("etag", "\"0\""),
        ("content-type", "application/octet-stream"),
        ("x-content-type-options", "nosniff"),
        ("content-security-policy", "sandbox"),
        ("accept-ranges", "bytes"),
        ("content-length", "5"),
    ] {
        assert_eq!(get.header(name), Some(value), "{name}");
    }
    assert!(get.header("last-modified").unwrap().ends_with("GMT"));
    let head = client.call("HEAD", "/greeting", &[], b"").is(200);
    assert_eq!((head.header("content-length"), head.header("etag")), (Some("5"), Some("\"0\"")));
    let delete = client.delete("/greeting").is(200);
    assert_eq!(delete.json(), json!({"key": "greeting", "seq": 1}));
    client.get("/greeting").is_problem(404, "not-found");
    assert_eq!(client.call("HEAD", "/greeting", &[], b"").status, 404);
    assert_eq!(client.delete("/never").is(200).json(), json!({"key": "never", "seq": 2}));
    client.get("/never").is_problem(404, "not-found");
    // An empty value is a value.
    client.put("/empty", "").is(201);
    assert_eq!(client.get("/empty").is(200).body, b"");
}

fn raw_keys_are_not_normalised(server: &mut dyn Server) {
    let mut client = server.client();
    let spellings: [(&str, &[u8]); 12] = [
        ("/a/b/c", b"a/b/c"),
        ("/a//b", b"a//b"),
        ("//a", b"/a"),
        ("/a/", b"a/"),
        ("/a/../b", b"a/../b"),
        ("/.", b"."),
        ("/..", b".."),
        ("/a+b", b"a+b"),
        ("/a%20b", b"a b"),
        ("/%FF%00", b"\xff\0"),
        ("/caf%C3%A9", "caf\u{e9}".as_bytes()),
        ("/a%3Fb%23c%25", b"a?b#c%"),
    ];
    for (n, (path, key)) in spellings.iter().enumerate() {
        let put = client.put(path, path).is(201).json();
        match std::str::from_utf8(key) {
            Ok(text) => assert_eq!(put, json!({"key": text, "seq": n})),
            Err(_) => assert_eq!(put, json!({"key_b64": b64(key), "seq": n})),
        }
    }
    for (path, key) in spellings {
        assert_eq!(client.get(path).is(200).body, path.as_bytes());
        // The same key under its other address.
        let escaped: String = key.iter().map(|byte| format!("%{byte:02x}")).collect();
        let other = client.get(&format!("/api/v1/kv/{escaped}")).is(200).json();
        assert_eq!(other["value"], b64(path.as_bytes()));
    }
    let longest = format!("/{}", "k".repeat(1_024));
    client.put(&longest, "v").is(201);
    assert_eq!(client.get(&longest).is(200).body, b"v");
}

fn bad_paths_are_refused(server: &mut dyn Server) {
    let mut client = server.client();
    for path in ["/%", "/%4", "/%zz", "/a%2", "/a%+1"] {
        client.put(path, "v").is_problem(400, "malformed");
        client.get(path).is_problem(400, "malformed");
    }
    client.put("/", "v").is_problem(400, "invalid-key");
    client.get("/").is_problem(400, "invalid-key");
    client.put(&format!("/{}", "k".repeat(1_025)), "v").is_problem(400, "invalid-key");
    client.put(&format!("/{}", "%6b".repeat(1_025)), "v").is_problem(400, "invalid-key");
    client.put("/%00scribe%00x", "v").is_problem(400, "invalid-key");
    client.call("PUT", "/api/v1/kv/", &[], b"{\"value\":\"\"}").is_problem(400, "invalid-key");
    let unknown = client.get("/k?consistancy=stale").is_problem(400, "malformed");
    assert!(unknown["detail"].as_str().unwrap().contains("consistancy"));
    client.get("/k?consistency=eventual").is_problem(400, "malformed");
    client.put("/k?at=1", "v").is_problem(400, "malformed");
    let post = client.post("/k", "text/plain", "v");
    post.is_problem(405, "method-not-allowed");
    assert_eq!(post.header("allow"), Some("GET, HEAD, PUT, DELETE"));
    client.call("PUT", "/k", &[("Content-Encoding", "gzip")], b"v").is_problem(415, "unsupported-media-type");
    client.get("/k").is_problem(404, "not-found");
}

fn reserved_names(server: &mut dyn Server) {
    let mut client = server.client();
    for name in [
        "api",
        "put/x",
        "init",
        "verify",
        "tile",
        "ui/x",
        "v1",
        "v1/x",
        "v3/x/y",
        "admin",
        "debug/pprof",
        "internal",
        "docs/x",
        "metrics/x",
        "%61dmin",
        "admin%2Fx",
        "health/x",
        "leader/x",
    ] {
        let answer = client.put(&format!("/{name}"), "v");
        assert!(matches!(answer.status, 400 | 404 | 405), "{name}: {}", answer.status);
        assert!(!answer.json()["detail"].as_str().unwrap().is_empty());
    }
    for name in ["admin", "debug/x", "internal/x", "v1/x", "%61dmin", "health/x", "metrics/x"] {
        let problem = client.put(&format!("/{name}"), "v").is_problem(400, "invalid-key");
        assert!(problem["detail"].as_str().unwrap().contains("/api/v1/kv/"), "{problem}");
    }
    // A body that comes after the refusal was clear does not end the connection under the next request.
    let mut slow = server.client();
    for _ in 0..3 {
        slow.send(b"PUT /health HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1\r\n\r\n").unwrap();
        slow.patience(Duration::from_millis(20));
        assert!(slow.stream.fill_buf().is_err(), "it is answered when the body has come");
        slow.patience(Duration::from_secs(60));
        slow.send(b"v").unwrap();
        slow.answer(false).unwrap().is_problem(405, "method-not-allowed");
    }
    let wrong = client.call("DELETE", "/health", &[], b"");
    wrong.is_problem(405, "method-not-allowed");
    assert!(wrong.header("allow").unwrap().contains("GET"), "{wrong:?}");
    client.get("/api/v1/nonsense").is_problem(404, "no-such-route");
    // They are keys like any other where the key is one segment.
    client.put("/api/v1/kv/health", json!({"value": b64(b"v")}).to_string()).is(200);
    client.put("/api/v1/kv/api%2Fx", json!({"value": b64(b"v")}).to_string()).is(200);
    assert_eq!(client.get("/api/v1/kv/health").is(200).json()["value"], b64(b"v"));
    // And names that only look similar are not reserved.
    client.put("/apis", "v").is(201);
    client.put("/API", "v").is(201);
}

fn json_kv(server: &mut dyn Server) {
    let mut client = server.client();
    let put = client.put("/api/v1/kv/a%2Fb", json!({"value": b64(b"\xff\0")}).to_string()).is(200);
    assert_eq!(put.json(), json!({"key": "a/b", "seq": 0, "value_bytes": 2}));
    let get = client.get("/api/v1/kv/a%2Fb").is(200).json();
    assert_eq!((&get["key"], &get["value"], &get["seq"]), (&json!("a/b"), &json!(b64(b"\xff\0")), &json!(0)));
    assert!(get["timestamp_ms"].as_u64().unwrap() > 1_600_000_000_000);
    assert_eq!(client.get("/a/b").is(200).body, b"\xff\0");
    let spelt = json!({"key": "a/b", "key_b64": b64(b"a/b"), "value_b64": b64(b"x")});
    client.put("/api/v1/kv/a%2Fb", spelt.to_string()).is(200);
    client.put("/api/v1/kv/%FF", json!({"value": ""}).to_string()).is(200);
    assert_eq!(client.get("/api/v1/kv/%FF").is(200).json()["key_b64"], b64(b"\xff"));
    for (body, says) in [
        (r#"{"value":"a*b"}"#, "value"),
        (r#"{"value_b64":"a*b"}"#, "value_b64"),
        (r#"{"key":"other","value":""}"#, "key"),
        (r#"{"key_b64":"*","value":""}"#, "key_b64"),
        (r#"{"valve":""}"#, "valve"),
        ("{}", "value"),
        ("{", "JSON"),
        ("", "JSON"),
        ("\u{0}", "JSON"),
    ] {
        let problem = client.put("/api/v1/kv/k", body).is_problem(400, "malformed");
        assert!(problem["detail"].as_str().unwrap().contains(says), "{problem}");
    }
    client.put("/api/v1/kv/k", b"{\"value\":\"\xff\"}").is_problem(400, "malformed");
    client.get("/api/v1/kv/k").is_problem(404, "not-found");
    client.get("/api/v1/kv/a/b").is_problem(404, "no-such-route");
    assert_eq!(client.delete("/api/v1/kv/a%2Fb").is(200).json(), json!({"key": "a/b", "seq": 3}));
    client.get("/api/v1/kv/a%2Fb").is_problem(404, "not-found");
    assert_eq!(client.get("/api/v1/kv/a%2Fb?at=0").is(200).json()["seq"], 0);
    let create = [("If-None-Match", "*")];
    client.call("PUT", "/api/v1/kv/new", &create, b"{\"value\":\"\"}").is(200);
    client.call("PUT", "/api/v1/kv/new", &create, b"{\"value\":\"\"}").is_problem(412, "precondition-failed");
}

fn other_names(server: &mut dyn Server) {
    let mut client = server.client();
    assert_eq!(
        client.put("/put", r#"{"key":"a/b","value":"v"}"#).is(200).json(),
        json!({"key": "a/b", "seq": 0})
    );
    assert_eq!(client.get("/get/a/b").is(200).body, b"v");
    assert_eq!(client.get("/get/a%2Fb").is(200).body, b"v");
    assert_eq!(client.call("HEAD", "/get/a/b", &[], b"").is(200).header("content-length"), Some("1"));
    client.get("/get/").is_problem(400, "invalid-key");
    client.get("/get/none").is_problem(404, "not-found");
    let write = |client: &mut Client, body: &str| client.post("/write", "application/json", body);
    assert_eq!(
        write(&mut client, r#"{"Set":{"key":"k","value":"w"}}"#).is(200).json(),
        json!({"key": "k", "seq": 1})
    );
    let read = |client: &mut Client, body: &str| client.post("/read", "application/json", body);
    assert_eq!(
        read(&mut client, r#"{"key":"k"}"#).is(200).json(),
        json!({"key": "k", "value": "w", "seq": 1})
    );
    assert_eq!(write(&mut client, r#"{"Delete":{"key":"k"}}"#).is(200).json(), json!({"key": "k", "seq": 2}));
    read(&mut client, r#"{"key":"k"}"#).is_problem(404, "not-found");
    client.put("/bin", b"\xff").is(201);
    assert_eq!(read(&mut client, r#"{"key":"bin"}"#).is(200).json()["value_b64"], "/w==");
    for bad in ["{}", "{\"Set\":{\"key\":\"k\"}}", "{\"Get\":{\"key\":\"k\"}}", "x"] {
        write(&mut client, bad).is_problem(400, "malformed");
    }
    read(&mut client, r#"{"key":""}"#).is_problem(400, "invalid-key");
    client.call("GET", "/put", &[], b"").is_problem(405, "method-not-allowed");
}
