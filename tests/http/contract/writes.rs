//! Conditions, retries, batches and the sizes of values.

use std::{io::Write, time::Instant};

use scribe_ledger::{
    types::Op,
    wire::{FRAMES, NDJSON, push_frame},
};
use serde_json::json;
use support::{Server, Setup, wait::PATIENCE};

use super::{VALUE_BYTES_MAX, b64, frames_of};

contract! {
    conditions;
    idempotency;
    batches;
    bad_batches_store_nothing;
    batch_codings: Setup { max_batch_request_bytes: Some(1 << 20), ..Setup::default() };
    sizes_of_values;
}

fn conditions(server: &mut dyn Server) {
    let mut client = server.client();
    let mut put = |header: (&str, &str), value: &str| client.call("PUT", "/k", &[header], value.as_bytes());
    put(("If-Match", "*"), "no").is_problem(412, "precondition-failed");
    put(("If-None-Match", "*"), "first").is(201);
    put(("If-None-Match", "*"), "no").is_problem(412, "precondition-failed");
    put(("If-Match", "\"7\""), "no").is_problem(412, "precondition-failed");
    assert_eq!(
        put(("If-Match", "\"0\""), "second").is(201).json()["seq"],
        1,
        "a failed condition takes no seq"
    );
    put(("If-Match", "*"), "third").is(201);
    for bad in ["0", "W/\"0\"", "\"x\"", "\"0\",\"1\"", ""] {
        put(("If-Match", bad), "no").is_problem(400, "malformed");
    }
    put(("If-None-Match", "\"0\""), "no").is_problem(400, "malformed");
    client.call("DELETE", "/k", &[("If-Match", "\"0\"")], b"").is_problem(412, "precondition-failed");
    client.call("DELETE", "/k", &[("If-Match", "\"2\"")], b"").is(200);
    client.call("PUT", "/k", &[("If-Match", "\"3\"")], b"no").is_problem(412, "precondition-failed");
    client.call("PUT", "/k", &[("If-None-Match", "*")], b"again").is(201);
    let both = [("If-None-Match", "*"), ("If-Match", "*")];
    client.call("PUT", "/k", &both, b"no").is_problem(400, "malformed");
    assert_eq!(client.get("/k").is(200).body, b"again");
}

fn idempotency(server: &mut dyn Server) {
    let mut client = server.client();
    let key = [("Idempotency-Key", "retry 1")];
    let first = client.call("PUT", "/k", &key, b"v").is(201);
    assert_eq!(first.header("idempotency-replayed"), None);
    client.put("/k", "newer").is(201);
    let again = client.call("PUT", "/k", &key, b"v").is(201);
    assert_eq!(again.header("idempotency-replayed"), Some("true"));
    assert_eq!((again.json(), again.header("etag")), (first.json(), first.header("etag")));
    assert_eq!(client.get("/k").is(200).body, b"newer");
    client.call("PUT", "/k", &key, b"other").is_problem(422, "idempotency-mismatch");
    client.call("PUT", "/other", &key, b"v").is_problem(422, "idempotency-mismatch");
    let long = "x".repeat(129);
    for bad in ["", &long] {
        client.call("PUT", "/k", &[("Idempotency-Key", bad)], b"v").is_problem(400, "malformed");
    }
    client.call("PUT", "/k", &[("Idempotency-Key", &long[1..])], b"v").is(201);
    let batch = [("Idempotency-Key", "b"), ("Content-Type", NDJSON)];
    let body = b"{\"key\":\"a\",\"value\":\"1\"}\n{\"key\":\"b\",\"value\":\"2\"}";
    let first = client.call("POST", "/api/v1/batch", &batch, body).is(200);
    let again = client.call("POST", "/api/v1/batch", &batch, body).is(200);
    assert_eq!(first.json(), again.json());
    assert_eq!(again.header("idempotency-replayed"), Some("true"));
    // A condition that failed fails again, whatever is true now.
    let headers = [("Idempotency-Key", "c"), ("If-Match", "*")];
    client.call("PUT", "/later", &headers, b"v").is_problem(412, "precondition-failed");
    client.put("/later", "v").is(201);
    let again = client.call("PUT", "/later", &headers, b"v");
    again.is_problem(412, "precondition-failed");
    assert_eq!(again.header("idempotency-replayed"), Some("true"));
}

fn batches(server: &mut dyn Server) {
    let mut client = server.client();
    let lines = "{\"op\":\"put\",\"key\":\"a\",\"value\":\"1\"}\r\n\n{\"key_b64\":\"/w==\",\"value_b64\":\"AA==\"}\n{\"op\":\"delete\",\"key\":\"a\"}";
    let first = client.post("/api/v1/batch", NDJSON, lines).is(200).json();
    assert_eq!(first, json!({"first_seq": 0, "last_seq": 2, "count": 3}));
    client.get("/a").is_problem(404, "not-found");
    assert_eq!(client.get("/%FF").is(200).body, b"\0");
    let body = frames_of(&[(Op::Put, b"b", b"2"), (Op::Delete, b"\xff", b""), (Op::Put, b"b", b"3")]);
    let second = client.post("/api/v1/batch", "Application/Vnd.Scribe.Batch; v=1", &body).is(200).json();
    assert_eq!(second, json!({"first_seq": 3, "last_seq": 5, "count": 3}));
    assert_eq!(client.get("/b").is(200).body, b"3");
    assert_eq!(client.get("/b?at=3").is(200).body, b"2");
    // The same bytes in many small chunks.
    client
        .send(format!("POST /api/v1/batch HTTP/1.1\r\nHost: localhost\r\nContent-Type: {FRAMES}\r\nTransfer-Encoding: chunked\r\n\r\n").as_bytes())
        .unwrap();
    for piece in body.chunks(5) {
        client.send(format!("{:x}\r\n", piece.len()).as_bytes()).unwrap();
        client.send(piece).unwrap();
        client.send(b"\r\n").unwrap();
    }
    client.send(b"0\r\n\r\n").unwrap();
    assert_eq!(client.answer(false).unwrap().is(200).json()["count"], 3);
    // A large one: 20,000 records.
    let mut body = Vec::new();
    for n in 0..20_000 {
        push_frame(&mut body, Op::Put, format!("bulk{n:06}").as_bytes(), &[b'v'; 100]).unwrap();
    }
    assert_eq!(client.post("/api/v1/batch", FRAMES, &body).is(200).json()["count"], 20_000);
    assert_eq!(client.get("/bulk019999").is(200).body, [b'v'; 100]);
}

fn bad_batches_store_nothing(server: &mut dyn Server) {
    let mut client = server.client();
    let good = frames_of(&[(Op::Put, b"k", b"v")]);
    for (tail, slug, status) in [
        (&b"\x03\0\x01\0\0\0\0\0k"[..], "malformed", 400),
        (b"\x01\x07\x01\0\0\0\0\0k", "malformed", 400),
        (b"\x01\0\0\0\0\0\0\0", "invalid-key", 400),
        (b"\x01\0\xff\xff\0\0\0\0", "invalid-key", 400),
        (b"\x01\0\x01\0\x05\0\0\0kv", "malformed", 400),
        (b"\x01\0\x01", "malformed", 400),
        (b"\x01\0\x01\0\xff\xff\xff\xffk", "too-large", 413),
    ] {
        let body = [&good[..], tail].concat();
        let problem = client.post("/api/v1/batch", FRAMES, body).is_problem(status, slug);
        assert!(problem["detail"].as_str().unwrap().contains("record 1"), "{problem}");
    }
    for tail in [
        "{",
        "{\"key\":\"x\"}",
        "{\"key\":\"\",\"value\":\"\"}",
        "{\"key\":\"x\",\"value_b64\":\"*\"}",
        "{\"op\":\"get\",\"key\":\"x\"}",
        "[1]",
    ] {
        let body = format!("{{\"key\":\"k\",\"value\":\"v\"}}\n{tail}\n");
        let problem = client.post("/api/v1/batch", NDJSON, body).is(400).json();
        assert!(problem["detail"].as_str().unwrap().contains("line 2"), "{problem}");
    }
    client.post("/api/v1/batch", NDJSON, b"{\"key\":\"\xff\",\"value\":\"\"}").is_problem(400, "malformed");
    for content_type in [NDJSON, FRAMES] {
        client.post("/api/v1/batch", content_type, "").is_problem(400, "malformed");
    }
    client.post("/api/v1/batch", NDJSON, "\n\r\n  \n").is_problem(400, "malformed");
    client.post("/api/v1/batch", "text/csv", "{}").is_problem(415, "unsupported-media-type");
    client.call("POST", "/api/v1/batch", &[], b"{}").is_problem(415, "unsupported-media-type");
    let conditional = [("Content-Type", FRAMES), ("If-Match", "*")];
    client.call("POST", "/api/v1/batch", &conditional, &good).is_problem(400, "malformed");
    client.get("/k").is_problem(404, "not-found");
    assert_eq!(client.put("/first", "v").is(201).json()["seq"], 0, "nothing took a seq");
}

fn coded(coding: &str, plain: &[u8]) -> Vec<u8> {
    match coding {
        "gzip" => {
            let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::default());
            encoder.write_all(plain).unwrap();
            encoder.finish().unwrap()
        }
        "zstd" => zstd::encode_all(plain, 3).unwrap(),
        "lz4" => {
            let mut encoder = lz4_flex::frame::FrameEncoder::new(Vec::new());
            encoder.write_all(plain).unwrap();
            encoder.finish().unwrap()
        }
        _ => plain.to_vec(),
    }
}

fn batch_codings(server: &mut dyn Server) {
    let mut client = server.client();
    let mut plain = Vec::new();
    for n in 0..5_000 {
        push_frame(&mut plain, Op::Put, format!("key{n}").as_bytes(), format!("value{n}").as_bytes())
            .unwrap();
    }
    for coding in ["gzip", "zstd", "lz4", "identity"] {
        let headers = [("Content-Type", FRAMES), ("Content-Encoding", coding)];
        let mut post = |body: &[u8]| client.call("POST", "/api/v1/batch", &headers, body);
        let body = coded(coding, &plain);
        assert_eq!(post(&body).is(200).json()["count"], 5_000, "{coding}");
        if coding == "identity" {
            continue;
        }
        let halves = [coded(coding, &plain[..1_001]), coded(coding, &plain[1_001..])].concat();
        assert_eq!(post(&halves).is(200).json()["count"], 5_000, "{coding}, two streams");
        post(&body[..body.len() - 1]).is_problem(400, "malformed");
        post(&[&body[..], b"garbage!"].concat()).is_problem(400, "malformed");
        post(&plain).is_problem(400, "malformed");
        post(b"").is_problem(400, "malformed");
        // A bomb: 1 GiB of zeros would be; 100 MiB shows the same and builds faster. The limit is 1 MiB.
        let mut bomb = Vec::new();
        push_frame(&mut bomb, Op::Put, b"bomb", &vec![0; 50 << 20]).unwrap();
        let bomb = coded(coding, &bomb);
        let started = Instant::now();
        post(&bomb).is_problem(413, "too-large");
        assert!(started.elapsed() < PATIENCE, "{coding}");
    }
    for bad in ["br", "deflate", "gzip, gzip"] {
        let headers = [("Content-Type", FRAMES), ("Content-Encoding", bad)];
        client.call("POST", "/api/v1/batch", &headers, &plain).is_problem(415, "unsupported-media-type");
    }
    let headers = [("Content-Type", FRAMES)];
    let mut large = Vec::new();
    push_frame(&mut large, Op::Put, b"large", &vec![0; 1 << 20]).unwrap();
    client.call("POST", "/api/v1/batch", &headers, &large).is_problem(413, "too-large");
    client.get("/bomb").is_problem(404, "not-found");
    client.get("/large").is_problem(404, "not-found");
}

fn sizes_of_values(server: &mut dyn Server) {
    let mut client = server.client();
    let mut value = vec![0x5a; VALUE_BYTES_MAX];
    value[VALUE_BYTES_MAX - 1] = 1;
    client.put("/largest", &value).is(201);
    assert!(client.get("/largest").is(200).body == value);
    let part = client.call("GET", "/largest", &[("Range", "bytes=-1")], b"").is(206);
    assert_eq!(part.body, [1]);
    value.push(0);
    server.client().put("/larger", &value).is_problem(413, "too-large");
    // What another transfer coding hides is not a value.
    for coding in ["gzip, chunked", "chunked, chunked", "identity, chunked"] {
        let mut client = server.client();
        let head = format!("PUT /coded HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: {coding}\r\n\r\n");
        client.send(format!("{head}1\r\nv\r\n0\r\n\r\n").as_bytes()).unwrap();
        let answer = client.answer(false).unwrap();
        assert!(matches!(answer.status, 400 | 501), "{coding}: {answer:?}");
        assert!(client.is_closed_within(PATIENCE));
        server.client().get("/coded").is_problem(404, "not-found");
    }
    // Without a length the server finds out on the way.
    let mut client = server.client();
    client.send(b"PUT /larger HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n").unwrap();
    for piece in value.chunks(1 << 20) {
        client.send(format!("{:x}\r\n", piece.len()).as_bytes()).unwrap();
        client.send(piece).unwrap();
        client.send(b"\r\n").unwrap();
    }
    client.send(b"0\r\n\r\n").unwrap();
    client.answer(false).unwrap().is_problem(413, "too-large");
    // One that waits to be asked for its body is refused without it.
    let mut client = server.client();
    client
        .send(
            b"PUT /larger HTTP/1.1\r\nHost: localhost\r\nContent-Length: 99999999999\r\nExpect: 100-continue\r\n\r\n",
        )
        .unwrap();
    client.answer(false).unwrap().is_problem(413, "too-large");
    let mut client = server.client();
    client.put("/larger", "").is(201);
    client.get("/larger").is(200);
    value.pop();
    let json = json!({"value": b64(&value)}).to_string();
    client.put("/api/v1/kv/json", json).is(200);
}
