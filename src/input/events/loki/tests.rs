use std::collections::BTreeMap;

use proptest::prelude::*;
use prost::encoding::{bytes, int64};
use serde_json::{Value, json};

use super::*;
use crate::events::json::is_json;

fn events(encoding: Encoding, body: impl AsRef<[u8]>) -> Result<Vec<Vec<u8>>> {
    let (body, mut events) = (body.as_ref(), Vec::new());
    let bytes_max = encoding.event_bytes_max(body)?;
    encoding.split(body, &mut |event, says_json| {
        assert_eq!(says_json, is_json(event), "{}", event.escape_ascii());
        assert!(event.len() <= bytes_max + 100);
        assert!(
            search::query::Pushed::of(event).is_some(),
            "a search takes this for plain: {}",
            event.escape_ascii()
        );
        events.push(event.to_vec());
        Ok(())
    })?;
    Ok(events)
}

fn field(number: u32, value: impl AsRef<[u8]>) -> Vec<u8> {
    let mut out = Vec::new();
    bytes::encode(number, &value.as_ref().to_vec(), &mut out);
    out
}

fn time(seconds: i64, nanos: i64) -> Vec<u8> {
    let mut out = Vec::new();
    int64::encode(1, &seconds, &mut out);
    int64::encode(2, &nanos, &mut out);
    field(1, out)
}

/// A request of one stream, whose labels come after its only entry.
fn request(labels: impl AsRef<[u8]>, entry: &[Vec<u8>]) -> Vec<u8> {
    field(1, [field(2, entry.concat()), field(1, labels)].concat())
}

/// Go's `strconv.QuoteToASCII`, with the long forms only.
fn go_quoted(text: &str) -> String {
    let letter = |letter: char| match u32::from(letter) {
        _ if letter.is_ascii_alphanumeric() || "{},= ".contains(letter) => letter.to_string(),
        code @ ..0x80 => format!("\\x{code:02x}"),
        code @ ..0x10000 => format!("\\u{code:04x}"),
        code => format!("\\U{code:08x}"),
    };
    format!("\"{}\"", text.chars().map(letter).collect::<String>())
}

#[test]
fn each_entry_has_the_labels_of_its_own_stream() {
    let body = r#"{"streams":[
        {"values":[["1767323045000000006","a\ud83d\ude00\/",{"z":"1","t":2,"z":"0"}],[-1,{"b": 1},{}]],"stream":{"job":"b","app":"a"}},
        {"stream":{"unused":"x"},"values":null},
        {"stream":null,"values":[["0",""]]}]}"#;
    let expected = [
        r#"{"time":"2026-01-02T03:04:05.000000006Z","labels":{"app":"a","job":"b"},"line":"a😀/","metadata":{"t":"2","z":"1","z":"0"}}"#,
        r#"{"time":"1969-12-31T23:59:59.999999999Z","labels":{"app":"a","job":"b"},"line":"{\"b\": 1}"}"#,
        r#"{"time":"1970-01-01T00:00:00.000000000Z","labels":{},"line":""}"#,
    ];
    assert_eq!(events(Encoding::Json, body).unwrap(), expected.map(str::as_bytes));
}

#[test]
fn bytes_that_are_not_utf8_are_kept() {
    let expected = b"{\"time\":\"1970-01-01T00:00:00.000000000Z\",\"labels\":{\"a\":\"\xfe\"},\"line\":\"\xff\xed\xa0\x80\\\\q\"}";
    let json = b"{\"streams\":[{\"stream\":{\"a\":\"\xfe\"},\"values\":[[\"0\",\"\xff\\ud800\\q\"]]}]}";
    assert_eq!(events(Encoding::Json, json).unwrap(), [expected]);
    let protobuf = request(r#"{a="\xfe"}"#, &[field(2, b"\xff\xed\xa0\x80\\q")]);
    assert_eq!(events(Encoding::Protobuf, protobuf).unwrap(), [expected]);
}

#[test]
fn labels_have_the_quotes_and_escapes_of_promql() {
    let labels = r#" { a.b = "\a\b\t\n\v\f\r\"\\\101\d", 'c d'='\'',e=`\n`, } "#;
    let event: Value =
        serde_json::from_slice(&events(Encoding::Protobuf, request(labels, &[])).unwrap()[0]).unwrap();
    assert_eq!(event["labels"], json!({ "a.b": "\x07\x08\t\n\x0b\x0c\r\"\\A\\d", "c d": "'", "e": "\\n" }));
}

#[test]
fn what_would_be_misread_is_refused() {
    let of_entry = |entry: &str| format!(r#"{{"streams":[{{"stream":{{}},"values":[{entry}]}}]}}"#);
    let entries =
        [r#"["1"]"#, r#"["1.5","a"]"#, r#"["1","a",{},{}]"#, r#"["1","a","b"]"#, r#"{"1":"a"}"#, "null"];
    let bodies = [
        r#"{"message":"a"}"#,
        r#"["streams",[]]"#,
        r#"{"streams":[]}{"streams":[]}"#,
        r#"{"streams":[{"labels":"{}","entries":[]}]}"#,
        r#"{"streams":[{"stream":{},"values":[],"values":[]}]}"#,
    ];
    for body in entries.map(of_entry).into_iter().chain(bodies.map(String::from)) {
        assert_eq!(events(Encoding::Json, &body).unwrap_err().code(), Code::Malformed, "{body}");
    }
    let labels =
        ["a", "{a}", r#"{a!="b"}"#, r#"{a="b" c="d"}"#, r#"{a="b}"#].map(|labels| request(labels, &[]));
    let times = [time(0, 1_000_000_000), time(0, -1), time(253_402_300_800, 0), time(i64::MIN, 0)];
    for body in labels.into_iter().chain(times.map(|time| request("{}", &[time]))) {
        assert_eq!(events(Encoding::Protobuf, &body).unwrap_err().code(), Code::Malformed, "{body:?}");
    }
}

#[test]
fn neither_labels_nor_a_snappy_length_take_memory_without_bound() {
    let labels = format!("{{{}}}", "a=\"\",".repeat(PAIRS_MAX + 1));
    assert_eq!(events(Encoding::Protobuf, request(labels, &[])).unwrap_err().code(), Code::TooLarge);
    assert_eq!(decompressed_len(b"\xff\xff\xff\x0f\x00a").unwrap_err().code(), Code::Malformed);
    let zeros = vec![0; 1 << 20];
    assert!(decompress(&snap::raw::Encoder::new().compress_vec(&zeros).unwrap()).unwrap() == zeros);
}

fn any_pairs() -> impl Strategy<Value = BTreeMap<String, String>> {
    prop::collection::btree_map("(?s).{0,4}", "(?s).{0,8}", 0..4)
}

/// The same entry in JSON and in protobuf, where its pairs come in reverse order.
fn both(
    nanos: i64,
    labels: &BTreeMap<String, String>,
    line: &str,
    metadata: &BTreeMap<String, String>,
) -> [Vec<u8>; 2] {
    let json = json!({ "streams": [{ "stream": labels, "values": [[nanos.to_string(), line, metadata]] }] });
    let labels = labels.iter().rev().map(|(name, value)| format!("{}={}", go_quoted(name), go_quoted(value)));
    let mut entry =
        vec![time(nanos.div_euclid(1_000_000_000), nanos.rem_euclid(1_000_000_000)), field(2, line)];
    entry.extend(
        metadata.iter().rev().map(|(name, value)| field(3, [field(1, name), field(2, value)].concat())),
    );
    [json.to_string().into(), request(format!("{{{}}}", labels.collect::<Vec<_>>().join(", ")), &entry)]
}

proptest! {
    #[test]
    fn both_encodings_give_the_same_event(nanos: i64, labels in any_pairs(), line in "(?s).{0,40}", metadata in any_pairs()) {
        let [json, protobuf] = both(nanos, &labels, &line, &metadata);
        let stored = events(Encoding::Json, json).unwrap();
        prop_assert_eq!(&stored, &events(Encoding::Protobuf, protobuf).unwrap());
        let event: Value = serde_json::from_slice(&stored[0]).unwrap();
        let time = DateTime::parse_from_rfc3339(event["time"].as_str().unwrap()).unwrap();
        prop_assert_eq!(time.timestamp_nanos_opt(), Some(nanos));
        prop_assert_eq!((&event["labels"], &event["line"]), (&json!(labels), &json!(line)));
        prop_assert_eq!(&event["metadata"], &json!(Some(metadata).filter(|metadata| !metadata.is_empty())));
    }

    #[test]
    fn no_bytes_panic(
        noise in prop::collection::vec(prop_oneof![any::<u8>(), prop::sample::select(&b"\\\"uUxd80{}[],=`"[..])], 0..24),
        at: prop::sample::Index,
        labels in any_pairs(),
        line in "(?s).{0,20}",
    ) {
        let mut bodies = both(1, &labels, &line, &labels).to_vec();
        for body in &mut bodies {
            let at = at.index(body.len());
            body[at..].iter_mut().zip(noise.iter().take(3)).for_each(|(byte, noise)| *byte = *noise);
        }
        bodies.push(request([&b"{a=\""[..], &noise, b"\"}"].concat(), &[field(2, &noise)]));
        bodies.push([&br#"{"streams":[{"stream":{},"values":[["1",""#[..], &noise, br#""]]}]}"#].concat());
        bodies.push(noise);
        for body in bodies {
            for error in [events(Encoding::Json, &body).err(), events(Encoding::Protobuf, &body).err(), decompress(&body).err()] {
                prop_assert!(error.is_none_or(|error| error.code() == Code::Malformed));
            }
        }
    }
}
