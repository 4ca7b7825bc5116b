//! Requests as people and their programs make them: files as editors save them, headers and forms that would store
//! something else than was meant.

use base64::{Engine, prelude::BASE64_STANDARD};
use scribe_ledger::wire::{FRAMES, NDJSON};
use serde_json::json;
use support::{
    Server,
    sse::{Sent, Watcher},
};

contract! {
    lines_as_people_save_them;
    what_would_store_something_else;
    text_is_spelt_the_same_everywhere;
    caches_ask_before_they_answer;
    a_watch_has_a_place_before_its_first_event;
    pages_of_other_sites_write_nothing;
}

fn lines_as_people_save_them(server: &mut dyn Server) {
    let mut client = server.client();
    let text =
        "\u{feff}{\"key\":\"caf\u{e9}\",\"value\":\"1\"}\r\n\r\n{\"key\":\"b\",\"value_text\":\"2\"}\r\n";
    let in_order = |order: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(order).collect::<Vec<u8>>();
    for body in [text.as_bytes(), &in_order(u16::to_le_bytes), &in_order(u16::to_be_bytes)] {
        assert_eq!(client.post("/api/v1/batch", NDJSON, body).is(200).json()["count"], 2);
        assert_eq!(client.get("/caf%C3%A9").is(200).body, b"1");
        client.delete("/caf%C3%A9").is(200);
    }
    // JSON that is one document, too.
    let put = "\u{feff}{\"value_text\":\"3\"}";
    client.put("/api/v1/kv/c", put).is(200);
    client.put("/api/v1/kv/c", put.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>()).is(200);
    assert_eq!(client.get("/c").is(200).body, b"3");
    for (body, line) in [
        ("key,value\na,1\n", "line 1"),
        ("[{\"key\":\"a\",\"value\":\"1\"}]", "line 1"),
        ("```json\n{\"key\":\"a\",\"value\":\"1\"}\n```", "line 1"),
        ("{\"key\":\"a\",\"value\":\"1\"}\n{\n  \"key\": \"b\"\n}\n", "line 2"),
    ] {
        let problem = client.post("/api/v1/batch", NDJSON, body).is_problem(400, "malformed");
        let detail = problem["detail"].as_str().unwrap();
        assert!(detail.contains(line) && detail.contains("object per line"), "{detail}");
    }
    client.get("/a").is_problem(404, "not-found");
}

/// `curl -C 5 -T FILE` and `curl -F f=@FILE` were answered 201.
fn what_would_store_something_else(server: &mut dyn Server) {
    let mut client = server.client();
    client.put("/k", "0123456789").is(201);
    let date = "Wed, 21 Oct 2015 07:28:00 GMT";
    for (name, value) in
        [("Content-Range", "bytes 5-9/10"), ("If-Unmodified-Since", date), ("If", "(<urn:uuid:1>)")]
    {
        for (method, path, body) in [
            ("PUT", "/k", "56789"),
            ("DELETE", "/k", ""),
            ("PUT", "/api/v1/kv/k", "{\"value_text\":\"x\"}"),
            ("PUT", "/put", "{\"key\":\"k\",\"value\":\"x\"}"),
        ] {
            let problem =
                client.call(method, path, &[(name, value)], body.as_bytes()).is_problem(400, "malformed");
            let detail = problem["detail"].as_str().unwrap().to_lowercase();
            assert!(detail.starts_with(&name.to_lowercase()), "{detail}");
        }
    }
    let form = [("Content-Type", "multipart/form-data; boundary=x")];
    let refused = client.call("PUT", "/k", &form, b"--x\r\n\r\nfile\r\n--x--\r\n");
    let problem = refused.is_problem(415, "unsupported-media-type");
    assert!(problem["detail"].as_str().unwrap().contains("curl -T"), "{problem}");
    assert!(refused.header("accept").is_some());
    // What `curl -d` says of anything is no form.
    let plain = [("Content-Type", "application/x-www-form-urlencoded")];
    client.call("PUT", "/other", &plain, b"a=b").is(201);
    // A refusal says what is taken.
    let coded = client.call("PUT", "/k", &[("Content-Encoding", "gzip")], b"v");
    assert_eq!(coded.is(415).header("accept-encoding"), Some("identity"));
    let coded =
        client.call("POST", "/api/v1/batch", &[("Content-Encoding", "br"), ("Content-Type", FRAMES)], b"v");
    assert_eq!(coded.is(415).header("accept-encoding"), Some("lz4, gzip, zstd, identity"));
    assert_eq!(client.get("/k").is(200).body, b"0123456789");
}

fn text_is_spelt_the_same_everywhere(server: &mut dyn Server) {
    let mut client = server.client();
    let put = client.put("/api/v1/kv/a", "{\"value_text\":\"caf\u{e9}\"}").is(200).json();
    assert_eq!(put, json!({"key": "a", "seq": 0, "value_bytes": 5}));
    // Base64 by chance: the answer shows that it was not taken for text.
    let put = client.put("/api/v1/kv/b", "{\"value\":\"test\"}").is(200).json();
    assert_eq!(put["value_bytes"], 3);
    client.put("/put", "{\"key\":\"c\",\"value_text\":\"caf\u{e9}\"}").is(200);
    let set = "{\"Set\":{\"key\":\"d\",\"value_text\":\"caf\u{e9}\"}}";
    client.post("/write", "application/json", set).is(200);
    client.post("/api/v1/batch", NDJSON, "{\"key\":\"e\",\"value_text\":\"caf\u{e9}\"}").is(200);
    for key in ["a", "c", "d", "e"] {
        assert_eq!(client.get(&format!("/{key}")).is(200).body, "caf\u{e9}".as_bytes(), "{key}");
    }
    let both = json!({"value_text": "x", "value_b64": BASE64_STANDARD.encode("x")});
    client.put("/api/v1/kv/a", both.to_string()).is_problem(400, "malformed");
    let problem = client.put("/api/v1/kv/a", "{\"value\":\"hello world\"}").is_problem(400, "malformed");
    assert!(problem["detail"].as_str().unwrap().contains("value_text"), "{problem}");
}

/// A cache gave old values for as long as a tenth of the time since they were written.
fn caches_ask_before_they_answer(server: &mut dyn Server) {
    let mut client = server.client();
    let cached = |answer: support::client::Answer| answer.header("cache-control").map(str::to_owned);
    let no_cache = Some("no-cache".to_owned());
    assert_eq!(cached(client.get("/k").is(404)), no_cache);
    client.put("/k", "0123456789").is(201);
    assert_eq!(cached(client.get("/k").is(200)), no_cache);
    assert_eq!(cached(client.call("GET", "/k", &[("If-None-Match", "\"0\"")], b"").is(304)), no_cache);
    assert_eq!(cached(client.get("/api/v1/kv/k").is(200)), no_cache);
    // Ranges are for GET alone.
    let head = client.call("HEAD", "/k", &[("Range", "bytes=0-3")], b"").is(200);
    assert_eq!((head.header("content-length"), head.header("content-range")), (Some("10"), None));
    client.call("HEAD", "/k", &[("Range", "bytes=10-")], b"").is(200);
}

/// A browser that was cut off before its first event came back without a place, and missed what came meanwhile.
fn a_watch_has_a_place_before_its_first_event(server: &mut dyn Server) {
    let mut client = server.client();
    for (path, first) in [("/api/v1/watch", 0), ("/api/v1/watch?prefix=a", 1), ("/api/v1/watch?from=1", 1)] {
        let mut cut = Watcher::start(server.addr(), path, &[]).unwrap();
        let Sent::Comment(opening) = cut.next() else { panic!("it begins with a comment") };
        let id = opening.split("\nid: ").nth(1).unwrap_or_else(|| panic!("{opening:?} has no id"));
        drop(cut);
        client.put("/a", "meanwhile").is(201);
        let mut back = Watcher::start(server.addr(), path, &[("Last-Event-ID", id)]).unwrap();
        assert_eq!(back.event().0, first, "{path}");
    }
}

/// Any page that somebody visits could write to a server on their own machine.
fn pages_of_other_sites_write_nothing(server: &mut dyn Server) {
    let mut client = server.client();
    client.put("/k", "v").is(201);
    let write = "{\"Set\":{\"key\":\"k\",\"value\":\"x\"}}";
    for foreign in
        [("Sec-Fetch-Site", "cross-site"), ("Origin", "http://elsewhere.example"), ("Origin", "null")]
    {
        for (method, path, body) in [
            ("POST", "/write", write),
            ("PUT", "/k", "x"),
            ("DELETE", "/k", ""),
            ("POST", "/api/v1/cluster/transfer-leader", "{\"to\":2}"),
        ] {
            client.call(method, path, &[foreign], body.as_bytes()).is_problem(403, "forbidden");
        }
        assert_eq!(client.call("GET", "/k", &[foreign], b"").is(200).body, b"v");
    }
    // DNS rebinding: `Host` has the same name.
    client
        .call("PUT", "/k", &[("Host", "test:8001"), ("Origin", "http://test:8001")], b"x")
        .is_problem(403, "forbidden");
    for own in [("Sec-Fetch-Site", "same-origin"), ("Sec-Fetch-Site", "none")] {
        client.call("POST", "/write", &[own], write.as_bytes()).is(200);
    }
}
