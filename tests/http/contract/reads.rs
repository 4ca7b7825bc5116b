//! Versions, ranges, scans and histories.

use scribe_ledger::wire::NDJSON;
use serde_json::{Value, json};
use support::{Server, client::Client};

use super::b64;

contract! {
    reads_of_versions_and_parts;
    scans;
    lists_as_of_any_record;
    history_and_records;
    large_json_answers;
}

fn reads_of_versions_and_parts(server: &mut dyn Server) {
    let mut client = server.client();
    client.put("/k", "0123456789").is(201);
    client.put("/k", "abcdefghij").is(201);
    client.delete("/k").is(200);
    client.put("/k", "third").is(201);
    assert_eq!(client.get("/k?at=0").is(200).body, b"0123456789");
    assert_eq!(client.get("/k?at=1").is(200).body, b"abcdefghij");
    client.get("/k?at=2").is_problem(404, "not-found");
    assert_eq!(client.get("/k?at=3&consistency=stale").is(200).body, b"third");
    client.get("/k?at=4").is_problem(400, "malformed");
    client.get("/k?at=x").is_problem(400, "malformed");
    client.get("/k?at=-1").is_problem(400, "malformed");
    for consistency in ["linearizable", "lease", "stale"] {
        client.get(&format!("/k?consistency={consistency}")).is(200);
    }
    for tag in ["\"3\"", "W/\"3\"", "*", "\"0\", \"3\""] {
        let same = client.call("GET", "/k", &[("If-None-Match", tag)], b"").is(304);
        assert_eq!((same.header("etag"), same.body.len()), (Some("\"3\""), 0));
    }
    client.call("GET", "/k", &[("If-None-Match", "\"1\"")], b"").is(200);
    client.call("HEAD", "/k", &[("If-None-Match", "\"3\"")], b"").is(304);
    for (range, body, content_range) in [
        ("bytes=0-2", &b"012"[..], "bytes 0-2/10"),
        ("bytes=7-", b"789", "bytes 7-9/10"),
        ("bytes=-2", b"89", "bytes 8-9/10"),
        ("bytes=5-100", b"56789", "bytes 5-9/10"),
    ] {
        let part = client.call("GET", "/k?at=0", &[("Range", range)], b"").is(206);
        assert_eq!((&part.body[..], part.header("content-range")), (body, Some(content_range)));
    }
    let outside = client.call("GET", "/k?at=0", &[("Range", "bytes=10-")], b"");
    outside.is_problem(416, "range-not-satisfiable");
    assert_eq!(outside.header("content-range"), Some("bytes */10"));
    client.call("GET", "/k?at=0", &[("Range", "bytes=0-1,3-4")], b"").is(200);
    client.call("GET", "/k?at=0", &[("Range", "nonsense")], b"").is(200);
}

fn scans(server: &mut dyn Server) {
    let mut client = server.client();
    let body: String = (0..25)
        .map(|n| format!("{{\"key\":\"k{n:02}\",\"value\":\"v{n}\"}}\n"))
        .collect::<String>()
        + "{\"key\":\"other\",\"value\":\"\"}\n{\"op\":\"delete\",\"key\":\"k03\"}\n{\"key_b64\":\"/wE=\",\"value\":\"\"}";
    client.post("/api/v1/batch", NDJSON, body).is(200);
    let all = client.get("/api/v1/kv").is(200).json();
    assert_eq!(all["items"].as_array().unwrap().len(), 26);
    assert_eq!(all["next_cursor"], Value::Null);
    assert_eq!(all["items"][0]["value"], b64(b"v0"));
    assert_eq!(all["items"][25]["key_b64"], "/wE=");
    let range = client.get("/api/v1/kv?prefix=k&start=k05&end=k10&keys_only=true").is(200).json();
    let keys: Vec<&str> =
        range["items"].as_array().unwrap().iter().map(|item| item["key"].as_str().unwrap()).collect();
    assert_eq!(keys, ["k05", "k06", "k07", "k08", "k09"]);
    assert!(range["items"][0].get("value").is_none());
    assert_eq!(client.get("/api/v1/kv?prefix_b64=_w").is(200).json()["items"].as_array().unwrap().len(), 1);
    // Pages stay as of the first one, whatever is written in between.
    let (mut seen, mut path) = (Vec::new(), "/api/v1/kv?prefix=k&limit=10".to_owned());
    loop {
        let page = client.get(&path).is(200).json();
        for item in page["items"].as_array().unwrap() {
            seen.push(item["key"].as_str().unwrap().to_owned());
        }
        let Some(cursor) = page["next_cursor"].as_str() else { break };
        client.put("/k99", "late").is(201);
        client.delete("/k24").is(200);
        path = format!("/api/v1/kv?prefix=k&limit=10&cursor={cursor}");
        // A cursor belongs to its scan.
        client.get(&format!("/api/v1/kv?prefix=o&cursor={cursor}")).is_problem(400, "malformed");
        client.get(&format!("/api/v1/kv?prefix=k&cursor=x{cursor}")).is_problem(400, "malformed");
    }
    assert_eq!(seen.len(), 24);
    assert!(seen.is_sorted() && seen.contains(&"k24".to_owned()) && !seen.contains(&"k99".to_owned()));
    for bad in [
        "limit=0",
        "limit=10001",
        "limit=x",
        "cursor=!!",
        "prefix=a&prefix_b64=YQ",
        "end_b64=*",
        "keys_only=maybe",
        "foo=1",
    ] {
        client.get(&format!("/api/v1/kv?{bad}")).is_problem(400, "malformed");
    }
    client.get("/api/v1/kv?limit=10000").is(200);
}

fn lists_as_of_any_record(server: &mut dyn Server) {
    let mut client = server.client();
    client.get("/api/v1/kv?at=0").is_problem(400, "malformed");
    assert_eq!(client.get("/api/v1/records").is(200).json(), json!({ "records": [], "next": 0 }));
    let ops =
        [("put", "a", "1"), ("put", "b", "22"), ("delete", "a", ""), ("put", "c", "333"), ("put", "b", "")];
    for (op, key, value) in ops {
        match op {
            "put" => client.put(&format!("/{key}"), value).is(201),
            _ => client.delete(&format!("/{key}")).is(200),
        };
    }
    let keys = |client: &mut Client, query: &str| {
        let page = client.get(&format!("/api/v1/kv?keys_only=true{query}")).is(200).json();
        let item = |item: &Value| format!("{}{}", item["key"].as_str().unwrap(), item["value_bytes"]);
        page["items"].as_array().unwrap().iter().map(item).collect::<Vec<_>>().join(" ")
    };
    for (query, expected) in
        [("&at=0", "a1"), ("&at=1", "a1 b2"), ("&at=2", "b2"), ("&at=4", "b0 c3"), ("", "b0 c3")]
    {
        assert_eq!(keys(&mut client, query), expected, "{query}");
    }
    // A cursor goes on as of its own record.
    let page = client.get("/api/v1/kv?at=1&limit=1").is(200).json();
    let cursor = page["next_cursor"].as_str().unwrap();
    assert_eq!(keys(&mut client, &format!("&at=1&cursor={cursor}")), "b2");
    client.get(&format!("/api/v1/kv?at=3&cursor={cursor}")).is_problem(400, "malformed");

    let records = |client: &mut Client, query: &str| {
        let page = client.get(&format!("/api/v1/records?{query}")).is(200).json();
        let seqs = page["records"].as_array().unwrap().iter().map(|record| record["seq"].to_string());
        (seqs.collect::<Vec<_>>().join(" "), page["next"].as_u64().unwrap())
    };
    for (query, seqs, next) in [
        ("", "0 1 2 3 4", 5),
        ("limit=2", "3 4", 5),
        ("from=1&limit=2", "1 2", 3),
        ("from=1&limit=2&prefix=b", "1 4", 5),
        ("from=5", "", 5),
    ] {
        assert_eq!(records(&mut client, query), (seqs.to_owned(), next), "{query}");
    }
    client.get("/api/v1/records?from=6").is_problem(400, "malformed");
    let page = client.get("/api/v1/records?from=2&limit=2").is(200).json();
    assert_eq!((&page["records"][0]["value"], &page["records"][1]["value"]), (&Value::Null, &json!("333")));
    let page = client.get("/api/v1/records?from=2&limit=2&keys_only=true").is(200).json();
    let rows = &page["records"];
    assert_eq!((&rows[0]["op"], &rows[0]["value_bytes"]), (&json!("delete"), &Value::Null));
    assert!(rows[1]["value_bytes"] == 3 && rows[1].get("value").is_none(), "{rows}");
    let history = client.get("/api/v1/kv/b/history?keys_only=true").is(200).json();
    let sizes = history["versions"].as_array().unwrap().iter().map(|version| &version["value_bytes"]);
    assert_eq!(sizes.collect::<Vec<_>>(), [&json!(0), &json!(2)]);
}

fn history_and_records(server: &mut dyn Server) {
    let mut client = server.client();
    client.put("/k", "one").is(201);
    client.put("/k", "two").is(201);
    client.delete("/k").is(200);
    let history = client.get("/api/v1/kv/k/history").is(200).json();
    assert_eq!(history["key"], "k");
    let versions = history["versions"].as_array().unwrap();
    assert_eq!(versions.len(), 3);
    assert_eq!((&versions[0]["op"], &versions[0]["seq"]), (&json!("delete"), &json!(2)));
    assert_eq!((&versions[1]["op"], &versions[1]["value"]), (&json!("put"), &json!(b64(b"two"))));
    let page = client.get("/api/v1/kv/k/history?limit=1&before=2").is(200).json();
    assert_eq!((&page["versions"][0]["seq"], &page["next_before"]), (&json!(1), &json!(1)));
    client.get("/api/v1/kv/never/history").is_problem(404, "not-found");
    client.get("/api/v1/kv/k/history?limit=0").is_problem(400, "malformed");

    let record = client.get("/api/v1/records/1").is(200).json();
    assert_eq!(
        (&record["key"], &record["value"], &record["op"], &record["seq"]),
        (&json!("k"), &json!("two"), &json!("put"), &json!(1))
    );
    let leaf = record["leaf"].as_str().unwrap();
    assert_eq!((leaf.len(), &leaf[..6], &leaf[6..22]), (182, "010100", "0000000000000001"));
    assert_eq!(
        &leaf[118..182],
        "3fc4ccfe745870e2c0d99f71f30ff0656c8dedd41cc1d7d3d376b0dbe685e2f3",
        "SHA-256 of two"
    );
    assert_eq!(record["leaf_hash"].as_str().unwrap().len(), 64);
    let tombstone = client.get("/api/v1/records/2").is(200).json();
    assert_eq!((&tombstone["op"], &tombstone["value"]), (&json!("delete"), &Value::Null));
    assert!(tombstone["leaf"].as_str().unwrap().ends_with(&"0".repeat(64)));
    client.get("/api/v1/records/3").is_problem(404, "not-found");
    client.get("/api/v1/records/18446744073709551615").is_problem(404, "not-found");
    client.get("/api/v1/records/-1").is_problem(400, "malformed");
    client.get("/api/v1/records/18446744073709551616").is_problem(400, "malformed");
}

/// Answers that are too large to be built whole.
fn large_json_answers(server: &mut dyn Server) {
    let mut client = server.client();
    let text = "\u{e9}\"\n ".repeat(60_000).into_bytes();
    let noise: Vec<u8> = (0..3_000_001_u32).map(|n| (n.wrapping_mul(2_654_435_761) >> 24) as u8).collect();
    for (n, value) in [&text, &noise].into_iter().enumerate() {
        client.put("/k", value).is(201);
        let item = client.get("/api/v1/kv/k").is(200).json();
        assert!(item["value"] == b64(value) && item["seq"] == n && item["timestamp_ms"].is_u64());
        let read = client.post("/read", "application/json", r#"{"key":"k"}"#).is(200).json();
        let record = client.get(&format!("/api/v1/records/{n}")).is(200).json();
        for answer in [&read, &record] {
            match std::str::from_utf8(value) {
                Ok(text) => assert!(answer["value"] == text),
                Err(_) => assert!(answer["value_b64"] == b64(value)),
            }
        }
        assert_eq!(record["leaf_hash"].as_str().unwrap().len(), 64);
    }
    client.delete("/k").is(200);
    client.put("/l", &noise).is(201);
    let history = client.get("/api/v1/kv/k/history").is(200).json();
    let values: Vec<Value> =
        history["versions"].as_array().unwrap().iter().map(|v| v["value"].clone()).collect();
    assert!(values == [Value::Null, b64(&noise).into(), b64(&text).into()]);
    assert_eq!(history["next_before"], Value::Null);
    client.put("/k", &noise).is(201);
    let page = client.get("/api/v1/kv").is(200).json();
    assert!(page["items"].as_array().unwrap().iter().all(|item| item["value"] == b64(&noise)));
    assert_eq!(page["items"].as_array().unwrap().len(), 2);
    // HEAD has no body, and the connection goes on.
    client.call("HEAD", "/api/v1/kv/k", &[], b"").is(200);
    client.get("/l").is(200);
}
