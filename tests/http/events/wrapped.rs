//! Bodies and files that are compressed, archived or binary.

#[path = "../../../src/input/events/container/testing.rs"]
mod wrappings;

use std::io::{self, Cursor, Read};

use input::files::for_each_member;
use proptest::{prelude::*, sample::Index, test_runner::TestRunner};
use scribe_ledger::events::split::{Layout, Splitter};
use support::{Server, process::Node, programs};

use self::wrappings::{gzip, lz4, noise, tar, utf16, zstd};
use super::{STREAM, lines, start, values};

/// One log record with the body "hi", from the resource `a="b"`.
const OTLP: &[u8] = b"\x0a\x16\x0a\x0a\x0a\x08\x0a\x01a\x12\x03\x0a\x01b\x12\x08\x12\x06\x2a\x04\x0a\x02hi";

#[test]
fn undeclared_wrapping_is_undone() {
    let (_home, node) = start(&[]);
    let archive =
        tar(&[("._a", b"\0\x05\x16\x07\0\x02"), ("a", b"5"), ("b.gz", &gzip(br#"{"Records":[6]}"#))]);
    for (headers, body) in [
        (&[][..], gzip(b"1")),
        (&[("Content-Type", "application/x-www-form-urlencoded")], zstd(b"2")),
        (&[("Content-Type", "application/x-ndjson")], lz4(b"3\n")),
        (&[("Content-Encoding", "gzip")], gzip(&gzip(b"4"))),
        (&[("Content-Type", "application/gzip")], gzip(&archive)),
    ] {
        node.call("POST", STREAM, headers, &body).is(200);
    }
    node.call("POST", &format!("{STREAM}/_bulk"), &[], &gzip(b"{\"index\":{}}\n7\n")).is(200);
    assert_eq!(values(&node), ["1", "2", "3", "4", "5", "6", "7"]);
    let answer = node.call("POST", &format!("{STREAM}/v1/logs"), &[], &gzip(OTLP)).is(200);
    assert!(values(&node)[7].contains(r#""body":{"stringValue":"hi"}"#), "{:?}", answer.body);
}

#[test]
fn hidden_files_of_an_archive_are_skipped_and_counted() {
    let (_home, node) = start(&[]);
    let inner = tar(&[(".env", b"SECRET=2"), ("b", b"2")]);
    let archive = tar(&[
        ("./.env", b"SECRET=1"),
        ("./a", b"1"),
        ("app/.git/index", &noise(1, 5_000)),
        ("._a", b"\0\x05\x16\x07\0\x02"),
        ("inner.tar", &inner),
    ]);
    assert_eq!(node.call("POST", STREAM, &[], &gzip(&archive)).is(200).json()["hidden_files"], 3);
    assert_eq!(values(&node), ["1", "2"]);
    assert_eq!(node.call("POST", STREAM, &[], b"3").is(200).json().get("hidden_files"), None);
    // The end of a later file once reset the count.
    let hidden_first = tar(&[("t/.env", b"SECRET=3"), ("t/a.log", b"a line\n"), ("t/b.log", b"another\n")]);
    assert_eq!(node.call("POST", STREAM, &[], &hidden_first).is(200).json()["hidden_files"], 1);
}

#[test]
fn binary_bodies_are_refused_whole_and_text_never() {
    let (_home, node) = start(&[("LIMITS_MAX_BATCH_REQUEST_BYTES", "1048576")]);
    let zeros = gzip(&vec![0; 600_000]);
    let packed = gzip(b"a\nb\n");
    for (content_type, body, status, words) in [
        ("application/x-protobuf", &b"\x08\x01\n"[..], 415, "/v1/logs"),
        ("application/x-www-form-urlencoded", OTLP, 415, "/v1/logs"),
        ("application/msgpack", b"\x81\xa1a\n", 415, "application/msgpack"),
        ("text/plain", b"ElfFile\0\n\n", 415, "evtx"),
        ("application/gzip", &noise(1, 5_000), 415, "binary data"),
        ("", &tar(&[("a", b"1\n"), ("wtmp", &noise(1, 5_000))]), 415, "wtmp"),
        ("", &(0..7).fold(b"x".to_vec(), |bytes, _| gzip(&bytes)), 415, "6 times"),
        ("", &packed[..packed.len() - 1], 400, "truncated"),
        ("", &tar(&[("a", b"1\n")])[..1_024], 400, "truncated"),
        ("", &tar(&[("a", &zeros), ("b", &zeros)]), 413, "1048576"),
    ] {
        let problem = node.call("POST", STREAM, &[("Content-Type", content_type)], body).is(status).json();
        assert!(problem["detail"].as_str().unwrap().contains(words), "{problem}");
    }
    assert!(values(&node).is_empty());
    let octets = [("Content-Type", "application/octet-stream")];
    for text in ["PK", "%PDF-1.7 was uploaded", "BZh9 began", "\x1f"] {
        node.call("POST", STREAM, &octets, text.as_bytes()).is(200);
        assert_eq!(values(&node).last().unwrap(), text);
    }
    node.call("POST", STREAM, &octets, &noise(1, 5_000)).is(200);
    let cloud_event = [("ce-id", "1"), ("Content-Type", "application/protobuf")];
    node.call("POST", "/api/v1/events/c", &cloud_event, &packed).is(200);
    assert!(lines(&node, "stream=c")[0]["value"].as_str().unwrap().contains(r#""data_base64":"H4sI"#));
}

#[test]
fn import_reads_an_archive_and_refuses_a_binary_file() {
    let (home, node) = start(&[]);
    let import = |name: &str, bytes: &[u8], succeeds| {
        let path = home.path().join(name);
        std::fs::write(&path, bytes).unwrap();
        let mut command = programs::scribe();
        command.args(["import", "--stream", "s", "--server", &node.url()]).arg(path).env("HOME", home.path());
        let output = command.output().unwrap();
        assert_eq!(output.status.success(), succeeds, "{output:?}");
        String::from_utf8(output.stderr).unwrap()
    };
    import("logs.tar.gz", &gzip(&tar(&[("a.log", b"1"), ("b.log.gz", &gzip(&gzip(b"2\n")))])), true);
    assert!(import("Security.evtx", b"ElfFile\0\n\n", false).contains("Windows event log"));
    assert!(import("unknown", &noise(1, 5_000), false).contains("binary data"));
    assert_eq!(values(&node), ["1", "2"]);
}

/// A file with these objects, in one of the JSON forms and encodings.
fn text(objects: &[String], form: u8, encoding: u8) -> Vec<u8> {
    let text = match form {
        0 => objects.join("\n"),
        1 => objects.join("\r\n") + "\r\n",
        2 => objects.concat(),
        3 => format!("[{}]", objects.join(",\n")),
        _ => format!(r#"{{"Records":[{}]}}"#, objects.join(",")),
    };
    let marked = format!("\u{feff}{text}");
    match encoding {
        0 => text.into_bytes(),
        1 => marked.into_bytes(),
        2 => utf16(&marked, u16::to_le_bytes),
        _ => utf16(&marked, u16::to_be_bytes),
    }
}

/// Events, and a file that has them.
fn any_file() -> impl Strategy<Value = (Vec<String>, Vec<u8>)> {
    let objects = prop::collection::vec("\\{\"a\":\"[a-z é登😀]{0,20}\"\\}", 1..20);
    let plain = (objects, 0..5_u8, 0..4_u8)
        .prop_map(|(objects, form, encoding)| (objects.clone(), text(&objects, form, encoding)));
    plain.prop_recursive(4, 8, 3, |inner| {
        let compressed =
            (inner.clone(), 0..3_usize, any::<Index>()).prop_map(|((events, file), coding, cut)| {
                let (first, second) = file.split_at(cut.index(file.len()));
                (events, [first, second].map([gzip, zstd, lz4][coding]).concat())
            });
        let archived = prop::collection::vec(("[a-z]{1,150}", inner), 1..4).prop_map(|files| {
            let members: Vec<_> = files.iter().map(|(name, (_, file))| (&name[..], &file[..])).collect();
            (files.iter().flat_map(|(_, (events, _))| events.clone()).collect(), tar(&members))
        });
        prop_oneof![compressed, archived]
    })
}

fn read_as_file(chunks: &[&[u8]]) -> Vec<String> {
    let chain = |source: Box<dyn Read + Send>, chunk: &&[u8]| -> Box<dyn Read + Send> {
        Box::new(source.chain(Cursor::new(chunk.to_vec())))
    };
    let mut events = Vec::new();
    let mut emit = |event: &[u8], _| {
        events.push(String::from_utf8_lossy(event).into_owned());
        Ok(())
    };
    for_each_member(
        chunks.iter().fold(Box::new(io::empty()) as Box<dyn Read + Send>, chain),
        &mut |_, text| {
            let mut splitter = Splitter::new(Layout::Detect);
            while let piece @ [_, ..] = text.fill_buf()? {
                let count = piece.len();
                splitter.push(piece, &mut emit).unwrap();
                text.consume(count);
            }
            splitter.finish(&mut emit).map_err(io::Error::other)
        },
    )
    .unwrap();
    events
}

fn send_as_body(node: &Node, chunks: &[&[u8]]) -> Vec<String> {
    let mut request =
        format!("POST {STREAM} HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n")
            .into_bytes();
    for chunk in chunks.iter().chain([&&b""[..]]) {
        request.extend([format!("{:x}\r\n", chunk.len()).as_bytes(), chunk, b"\r\n"].concat());
    }
    let mut client = node.client();
    client.send(&request).unwrap();
    let first = client.answer(false).unwrap().is(200).json()["first_seq"].clone();
    let events = lines(node, &format!("stream=s&from={first}"));
    events.iter().map(|line| line["value"].as_str().unwrap().to_owned()).collect()
}

#[test]
fn any_wrapping_encoding_and_chunks_give_the_same_events() {
    let (_home, node) = start(&[]);
    let sizes = prop::collection::vec(prop_oneof![1..4_usize, 1..700_usize], 0..30);
    let config = ProptestConfig { cases: 128, failure_persistence: None, ..ProptestConfig::default() };
    let outcome = TestRunner::new(config).run(&(any_file(), sizes), |((events, file), sizes)| {
        let mut rest = &file[..];
        let mut chunks: Vec<_> = sizes.iter().filter_map(|size| rest.split_off(..*size)).collect();
        chunks.extend([rest].into_iter().filter(|rest| !rest.is_empty()));
        prop_assert_eq!(&read_as_file(&chunks), &events);
        prop_assert_eq!(&send_as_body(&node, &chunks), &events);
        Ok(())
    });
    outcome.unwrap();
}
