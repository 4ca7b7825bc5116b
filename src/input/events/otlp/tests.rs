use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::Index;
use prost::encoding::encode_varint;
use serde_json::{Value, json};
use types::error::{Code, Error, Result};

use super::{event_bytes_max, json::RECORD_ENDS_MAX, protobuf::VALUE_DEPTH_MAX, split_json, split_protobuf};

type Events = Vec<(Vec<u8>, bool)>;

fn from_protobuf(body: &[u8]) -> Result<Events> {
    let mut events = Vec::new();
    split_protobuf(body, &mut |event, is_json| {
        events.push((event.to_vec(), is_json));
        Ok(())
    })?;
    Ok(events)
}

fn from_json(body: &[u8]) -> Option<Events> {
    let mut events = Vec::new();
    let is_otlp = split_json(body, &mut |event, is_json| {
        events.push((event.to_vec(), is_json));
        Ok(())
    })
    .unwrap();
    assert!(is_otlp || events.is_empty());
    is_otlp.then_some(events)
}

fn field(number: u8, bytes: impl AsRef<[u8]>) -> Vec<u8> {
    let mut encoded = vec![(number << 3) | 2];
    encode_varint(bytes.as_ref().len() as u64, &mut encoded);
    encoded.extend_from_slice(bytes.as_ref());
    encoded
}

fn request_with_body(value: &[u8]) -> Vec<u8> {
    field(1, field(2, field(2, field(5, value))))
}

fn decoded_body(value: &[u8]) -> Value {
    let events = from_protobuf(&request_with_body(value)).unwrap();
    let event: Value = serde_json::from_slice(&events[0].0).unwrap();
    event["resourceLogs"][0]["scopeLogs"][0]["logRecords"][0]["body"].clone()
}

fn json_request(records: &[u8]) -> Vec<u8> {
    [br#"{"resourceLogs":[{"scopeLogs":[{"logRecords":["#.as_slice(), records, b"]}]}]}"].concat()
}

/// Two records, with fields out of order and one that is unknown.
fn sample() -> Vec<u8> {
    let pair = |key: &str| [field(1, key), field(2, field(1, "v"))].concat();
    let (time, severity) = ([vec![0x09], vec![0xff; 8]].concat(), vec![0x10, 9]);
    let record =
        [field(6, pair("a")), time, severity, field(9, [0xab, 1]), field(15, "?"), field(6, pair("b"))];
    let scope = [field(2, record.concat()), field(2, ""), field(1, field(1, "app")), field(3, "s")];
    field(1, [field(2, scope.concat()), field(1, field(1, pair("host"))), field(3, "r")].concat())
}

#[test]
fn each_record_has_its_resource_and_scope() {
    let pair = |key: &str| json!({"key": key, "value": {"stringValue": "v"}});
    let first = json!({
        "timeUnixNano": u64::MAX.to_string(), "severityNumber": 9,
        "attributes": [pair("a"), pair("b")], "traceId": "ab01",
    });
    let expected = [first, json!({})].map(|record| {
        let event = json!({"resourceLogs": [{
            "resource": {"attributes": [pair("host")]}, "schemaUrl": "r",
            "scopeLogs": [{"scope": {"name": "app"}, "schemaUrl": "s", "logRecords": [record]}],
        }]});
        (event.to_string().into_bytes(), true)
    });
    assert_eq!(from_protobuf(&sample()).unwrap(), expected);
}

#[test]
fn values_follow_the_json_mapping() {
    let double = |value: f64| [vec![0x21], value.to_le_bytes().to_vec()].concat();
    for (value, expected) in [
        (double(1.5), json!({"doubleValue": 1.5})),
        (double(f64::NAN), json!({"doubleValue": "NaN"})),
        (double(f64::NEG_INFINITY), json!({"doubleValue": "-Infinity"})),
        ([vec![0x18], vec![0xff; 9], vec![1]].concat(), json!({"intValue": "-1"})),
        ([field(1, "replaced"), vec![0x10, 0]].concat(), json!({"boolValue": false})),
        (field(7, [0xff]), json!({"bytesValue": "/w=="})),
        (field(5, field(1, "").repeat(2)), json!({"arrayValue": {"values": [{}, {}]}})),
    ] {
        assert_eq!(decoded_body(&value), expected);
    }
}

#[test]
fn deep_values_are_kept_as_bytes() {
    let value = (0..2_000).fold(field(1, "x"), |inner, _| field(6, field(1, field(2, inner))));
    let path = "/kvlistValue/values/0/value".repeat(VALUE_DEPTH_MAX) + "/bytesValue";
    assert!(decoded_body(&value).pointer(&path).unwrap().as_str().unwrap().len() > value.len());
}

#[test]
fn bad_text_is_kept_and_marks_only_its_own_event() {
    let body = [request_with_body(&field(1, [0xff])), field(1, field(2, field(2, "")))].concat();
    let bad = b"{\"body\":{\"stringValue\":\"\xff\"}}".as_slice();
    assert_eq!(from_protobuf(&body).unwrap(), [(json_request(bad), false), (json_request(b"{}"), true)]);

    let good = br#"{"a":"\ud83d\ude00 \\ud83d"}"#.as_slice();
    for bad in [bad, br#"{"a":"\ud83d"}"#] {
        let events = from_json(&json_request(&[bad, good].join(&b','))).unwrap();
        assert_eq!(events, [(json_request(bad), false), (json_request(good), true)]);
    }
}

#[test]
fn truncated_protobuf_is_malformed() {
    let body = sample();
    for len in 1..body.len() {
        assert_eq!(from_protobuf(&body[..len]).unwrap_err().code(), Code::Malformed);
    }
}

#[test]
fn json_keeps_the_senders_bytes_on_one_line() {
    let body = "{\"resource_logs\": [{\"scopeLogs\":[{\"logRecords\":[{\r\n\"n\": 1.50}],\"x\":1}],\"resource\":{ }}]}\n";
    let event = br#"{"resourceLogs":[{"resource":{ },"scopeLogs":[{"x":1,"logRecords":[{"n": 1.50}]}]}]}"#;
    assert_eq!(from_json(body.as_bytes()).unwrap(), [(event.to_vec(), true)]);
    let deep = json_request(["[".repeat(50_000), "]".repeat(50_000)].concat().as_bytes());
    assert_eq!(from_json(&deep).unwrap()[0].0, deep);
}

/// Such an event had no `service_name`, because a search took it for plain JSON.
#[test]
fn an_unknown_field_of_the_request_does_not_begin_the_event() {
    let body = b"{\"a\":[\n1],\"resourceLogs\":[{\"scopeLogs\":[{\"logRecords\":[{},{}]}]}],\"b\":2}";
    let event = br#"{"resourceLogs":[{"scopeLogs":[{"logRecords":[{}]}]}],"a":[1],"b":2}"#;
    assert_eq!(from_json(body).unwrap(), [(event.to_vec(), true), (event.to_vec(), true)]);
}

#[test]
fn records_are_the_same_whether_or_not_their_ends_are_kept() {
    let records: Vec<_> = (0..RECORD_ENDS_MAX + 9).map(|number| format!(r#"{{"n":{number}}}"#)).collect();
    // A field after a list defers that list.
    let scope = |records: &[String]| format!(r#"{{"logRecords":[ {} ],"x":1}}"#, records.join(" ,\n\t"));
    let scopes: Vec<_> = records.chunks(7).map(scope).collect();
    let body = format!(r#"{{"resourceLogs":[{{"scopeLogs":[{}],"y":2}}]}}"#, scopes.join(","));
    let events = from_json(body.as_bytes()).unwrap();
    assert_eq!(events.len(), records.len());
    for (event, record) in events.into_iter().zip(records) {
        let scope = format!(r#"{{"x":1,"logRecords":[{record}]}}"#);
        let expected = format!(r#"{{"resourceLogs":[{{"y":2,"scopeLogs":[{scope}]}}]}}"#);
        assert_eq!(event, (expected.into_bytes(), true));
    }
}

#[test]
fn other_json_is_left_to_the_caller() {
    let late = r#"{"resourceLogs":[{"scopeLogs":[{"logRecords":[{}]}]},7]}"#;
    for body in ["text", "[]", "{}{}", r#"{"message":"hi"}"#, r#"{"resourceLogs":{}}"#, late] {
        assert_eq!(from_json(body.as_bytes()), None, "{body}");
    }
    for body in ["{}", r#"{"resourceLogs":null}"#, r#"{"resourceLogs":[{"resource":{}}]}"#] {
        assert_eq!(from_json(body.as_bytes()), Some(Vec::new()), "{body}");
    }
}

#[test]
fn a_refusal_ends_the_split() {
    let mut calls = 0;
    let mut refuse = |_: &[u8], _: bool| -> Result<()> {
        calls += 1;
        Err(Error::new(Code::Malformed, "full"))
    };
    assert_eq!(split_protobuf(&sample(), &mut refuse).unwrap_err().message(), "full");
    assert_eq!(split_json(&json_request(b"{},{}"), &mut refuse).unwrap_err().message(), "full");
    assert_eq!(calls, 2);
}

proptest! {
    #[test]
    fn any_text_survives(text in "(?s).*") {
        let expected = json!({"stringValue": text});
        prop_assert_eq!(decoded_body(&field(1, &text)), expected);
    }

    #[test]
    fn any_input_gives_only_events_that_are_requests(
        noise in vec(any::<u8>(), 1..40),
        at in any::<Index>(),
        byte in any::<u8>(),
    ) {
        let json = from_protobuf(&sample()).unwrap().remove(0).0;
        for mut body in [sample(), json, request_with_body(&noise), noise] {
            let at = at.index(body.len());
            body[at] = byte;
            let events = from_protobuf(&body).ok().into_iter().chain(from_json(&body)).flatten();
            for (event, is_json) in events {
                prop_assert!(!event.contains(&b'\n'));
                prop_assert_eq!(serde_json::from_slice::<Value>(&event).is_ok(), is_json);
                prop_assert_eq!(from_json(&event), Some(vec![(event.clone(), is_json)]));
            }
        }
    }
}

#[test]
fn the_memory_of_an_event_is_known_before_it_is_built() {
    let request = request_with_body(&field(1, [0; 10_000]));
    let event_bytes = from_protobuf(&request).unwrap()[0].0.len();
    assert!((event_bytes..2 * event_bytes).contains(&event_bytes_max(&request.repeat(10))));
}

#[test]
fn only_a_records_own_fine_time_is_precise() {
    for (record, is_precise) in [
        (r#"{"timeUnixNano":"1767225600123456789"}"#, true),
        (r#"{"timeUnixNano":"1767225600123000000","observedTimeUnixNano" : 1767225600123456789}"#, true),
        (r#"{"time_unix_nano":"1767225600123456000"}"#, true),
        (r#"{"timeUnixNano":1767225600123000100}"#, false),
        (r#"{"timeUnixNano":176722.5600123e13}"#, false),
        (
            r#"{"timeUnixNano":"0","body":{"stringValue":"{\"timeUnixNano\":\"1767225600123456789\"}"}}"#,
            false,
        ),
        (r#"{"attributes":[{"key":"timeUnixNano","value":{"intValue":"1767225600123456789"}}]}"#, false),
        (r#"{"timeUnixNano":"#, false),
    ] {
        assert_eq!(super::times_of(record.as_bytes()).is_precise, is_precise, "{record}");
    }
}

#[test]
fn the_two_times_of_a_record_are_kept_apart() {
    for (record, fields) in [
        (r#"{"observedTimeUnixNano":"2","timeUnixNano":"1"}"#, [Some(1), Some(2)]),
        (r#"{"time_unix_nano":1,"observed_time_unix_nano":2}"#, [Some(1), Some(2)]),
        (r#"{"timeUnixNano":"0","observedTimeUnixNano":"2"}"#, [None, Some(2)]),
    ] {
        assert_eq!(super::times_of(record.as_bytes()).fields, fields, "{record}");
    }
}
