//! `--columns`, cut by the server or by `scribe`; files for spreadsheets; and where an export differs from a search.

use std::{
    io::{self, Read, Write},
    net::{Shutdown, TcpListener, TcpStream},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    thread,
};

use proptest::{
    collection::{btree_map, vec},
    prelude::*,
    sample::select,
    test_runner::{Config, TestRunner},
};
use serde_json::{Value as Json, json};
use support::programs;

use super::command_line::{Running, Site, append, take};

/// The URL of a relay that makes the node refuse the parameter `columns`, as release 0.1.2 does, and how often it has.
fn without_columns(site: &Site) -> (String, Arc<AtomicUsize>) {
    let (listener, refused) = (TcpListener::bind("127.0.0.1:0").unwrap(), Arc::new(AtomicUsize::new(0)));
    let (url, node) =
        (format!("http://{}", listener.local_addr().unwrap()), site.node.url().replace("http://", ""));
    let count = Arc::clone(&refused);
    thread::spawn(move || {
        for mut near in listener.incoming().map_while(Result::ok) {
            let (mut far, count) = (TcpStream::connect(&node).unwrap(), Arc::clone(&count));
            let (mut answers, mut back) = (far.try_clone().unwrap(), near.try_clone().unwrap());
            thread::spawn(move || io::copy(&mut answers, &mut back));
            thread::spawn(move || {
                let (mut buffer, mut request) = ([0; 4096], String::new());
                while let Ok(len @ 1..) = near.read(&mut buffer) {
                    request += str::from_utf8(&buffer[..len]).unwrap();
                    if request.ends_with("\r\n\r\n") {
                        count.fetch_add(request.matches("&columns=").count(), Ordering::Relaxed);
                        far.write_all(request.replace("&columns=", "&unknown=").as_bytes())?;
                        request.clear();
                    }
                }
                far.shutdown(Shutdown::Both)
            });
        }
    });
    (url, refused)
}

fn push(site: &Site, stream: &str, labels: &Json, line: &str) {
    let body = json!({"streams": [{"stream": labels, "values": [["1700000000000000001", line]]}]});
    let (path, headers) =
        (format!("/api/v1/events/{stream}/loki/api/v1/push"), [("Content-Type", "application/json")]);
    site.node.call("POST", &path, &headers, body.to_string().as_bytes()).is(204);
}

fn any_line() -> impl Strategy<Value = String> {
    let texts = ["", "ann", "=1+1", "a;=1", "007", "é\"\\\n\u{1}", "2020-01-01T00:00:00Z", r#"{"a":1}"#];
    let leaf = prop_oneof![
        8 => select(texts.to_vec()).prop_map(Json::from),
        2 => any::<i64>().prop_map(Json::from),
        1 => Just(Json::Null),
        1 => Just(Json::from("é\"".repeat(20_000))),
    ];
    let object =
        |value| btree_map(select(&["a", "b", "t"][..]), value, 0..4).prop_map(|members| json!(members));
    let value = leaf.prop_recursive(2, 6, 3, move |inner| {
        prop_oneof![vec(inner.clone(), 0..3).prop_map(Json::from), object(inner)]
    });
    prop_oneof![
        6 => object(value.boxed()).prop_map(|event| event.to_string()),
        1 => select(&["a=1 b=ann", r#"{"a":1,"b":"#][..]).prop_map(str::to_owned),
    ]
}

#[test]
fn the_server_and_the_client_cut_the_same_columns() {
    let site = Site::start();
    let (old, refused) = without_columns(&site);
    site.scribe(&["streams", "set", "*", "--time-field", "t"], 0);
    let names = [
        "a",
        "b",
        "a.b",
        "a_b",
        "b[*]",
        "t",
        "app",
        "labels.app",
        "line",
        "seq",
        "stream",
        "sender",
        "arrived",
    ];
    let commands: [&[&str]; 6] = [
        &["export", "--csv", "--query"],
        &["export", "--csv", "--spreadsheet", "--by", "time", "--query"],
        &["export", "--view", "line", "--query"],
        &["export", "--csv", "--time-field", "t", "--since", "2019-01-01", "--query"],
        &["search", "--newest-first", "--limit", "7"],
        &["search", "--arrival", "--format", "json"],
    ];
    let queries =
        [r#"{stream=~".+"}"#, r#"{stream="s"} | logfmt"#, r#"| json | label_format a=b | t!="ann""#];
    append(&site.node, "s", "{}");
    let cases = (
        vec(any_line(), 1..5),
        vec(select(names.to_vec()), 1..6),
        select(commands.to_vec()),
        select(queries.to_vec()),
    );
    let config = Config { cases: 24, max_shrink_iters: 0, failure_persistence: None, ..Config::default() };
    let outcome = TestRunner::new(config).run(&cases, |(lines, names, command, query)| {
        append(&site.node, "s", &lines.join("\n"));
        push(&site, "pushed", &json!({"app": "api"}), &lines[0]);
        if lines.len() == 4 {
            site.scribe(&["seal"], 0);
        }
        let (names, refused_before) = (names.join(","), refused.load(Ordering::Relaxed));
        let arguments = [command, &[query, "--columns", &names]].concat();
        let by_client = site.scribe(&[&arguments[..], &["--server", &old]].concat(), 0);
        prop_assert_eq!(site.scribe(&arguments, 0).0, by_client.0);
        prop_assert_eq!(refused.load(Ordering::Relaxed), refused_before + 1);
        Ok(())
    });
    outcome.unwrap();
}

#[test]
fn the_route_gives_cells_in_place_of_values() {
    let site = Site::start();
    append(&site.node, "s", "{\"a\":{\"b\":\"x\\\"\"},\"c\":1}\nplain");
    let page = site.node.get("/api/v1/records?stream=s&columns=a.b,c,stream").is(200).json();
    assert_eq!(
        [&page["records"][0]["cells"], &page["records"][1]["cells"]],
        [&json!(["x\"", "1", "s"]), &json!(["", "", "s"])]
    );
    assert!(page["records"][0].get("value").is_none());
    for wrong in [
        "columns=a",
        "stream=s&columns=",
        "stream=s&columns=a[",
        "stream=s&columns=a&format=ndjson",
        "stream=s&columns=a&keys_only=true",
    ] {
        site.node.get(&format!("/api/v1/records?{wrong}")).is(400);
    }
}

#[test]
fn a_page_ends_by_the_size_of_its_cells() {
    let site = Site::start();
    append(&site.node, "s", &format!("{{\"a\":\"{}\"}}\n", "x".repeat(4_000)).repeat(100));
    let page =
        site.node.get(&format!("/api/v1/records?stream=s&columns={}", ["a"; 64].join(","))).is(200).json();
    let count = page["records"].as_array().unwrap().len();
    assert!((1..60).contains(&count) && page["next"] == count, "{count}");
}

#[test]
fn columns_are_followed() {
    let site = Site::start();
    for server in [site.node.url(), without_columns(&site).0] {
        let arguments = ["search", "--stream", "s", "--follow", "--columns", "a", "--server", &server];
        let running = Running::start(programs::scribe().args(arguments));
        assert!(take(&running.errors, 1).contains("following"));
        for text in ["first", "second"] {
            append(&site.node, "s", &json!({"a": text}).to_string());
            assert!(take(&running.out, 1).ends_with(&format!("\t{text}\n")));
        }
    }
}

#[test]
fn files_for_spreadsheets_have_the_cells_of_the_vectors() {
    let site = Site::start();
    let cases: Vec<Json> = serde_json::from_str(include_str!("../../../clients/vectors/sheet.json")).unwrap();
    append(
        &site.node,
        "s",
        &Vec::from_iter(cases.iter().map(|case| json!({"cell": case["cell"]}).to_string())).join("\n"),
    );
    let rows =
        cases.iter().map(|case| format!("\"{}\"\n", case["csv"].as_str().unwrap().replace('"', "\"\"")));
    let (csv, _) =
        site.scribe(&["export", "--stream", "s", "--csv", "--columns", "cell", "--spreadsheet"], 0);
    assert_eq!(csv, format!("\u{feff}\"cell\"\n{}", String::from_iter(rows)));
    let (whole, _) = site.scribe(&["export", "--stream", "s", "--csv", "--spreadsheet"], 0);
    assert!(whole.contains("ann;'=1+1;") && !whole.contains(";="), "{whole}");
}

#[test]
fn an_export_names_the_flag_that_gives_the_events_of_a_search() {
    let site = Site::start();
    let line = r#"{"t":"2020-01-01T00:00:00Z","user":"ann"}"#;
    site.scribe(&["streams", "set", "timed", "--time-field", "t"], 0);
    for stream in ["timed", "plain"] {
        append(&site.node, stream, line);
    }
    push(&site, "pushed", &json!({"app": "api"}), line);
    push(&site, "service", &json!({"service_name": "api"}), line);
    site.scribe(&["streams", "set", "wrapped", "--line-field", "log"], 0);
    append(&site.node, "wrapped", &json!({"log": line, "pod": "p"}).to_string());
    let (table, _) =
        site.scribe(&["export", "--stream", "wrapped", "--csv", "--columns", "user,pod,log.user"], 0);
    assert!(table.ends_with("\n\"ann\",\"p\",\"ann\"\n"), "{table}");
    let export = |words: &[&str]| site.scribe(&[&["export", "--values"], words].concat(), 0);
    let check = || {
        for (stream, query, since, flag) in [
            ("timed", "ann", "2021-01-01", Some(["--by", "time", "arrival"])),
            ("pushed", "| json | user=`ann`", "0", Some(["--view", "line", "stored"])),
            ("wrapped", "| json | user=`ann`", "0", Some(["--view", "line", "stored"])),
            ("service", "!= `labels`", "0", Some(["--view", "line", "stored"])),
            ("timed", "ann", "0", None),
            ("plain", "| json | user=`ann`", "2021-01-01", None),
            ("pushed", "ann", "2021-01-01", None),
        ] {
            let words = ["--stream", stream, "--since", since, "--query", query];
            let ((exported, said), exit) = (export(&words), i32::from(flag.is_some() && stream == "timed"));
            let found =
                site.scribe(&["search", "--values", "--stream", stream, "--since", since, query], exit).0;
            let Some([flag, as_search, default]) = flag else {
                assert_eq!((exported, said.as_str()), (found, ""));
                continue;
            };
            assert!(
                exported != found && said.contains(&format!("{flag} {as_search} to match the search")),
                "{said}"
            );
            assert_eq!(export(&[&words[..], &[flag, as_search]].concat()).0, found);
            let (chosen, said) = export(&[&words[..], &[flag, default]].concat());
            assert!(chosen == exported && !said.contains("to match the search"), "{said}");
        }
    };
    check();
    site.scribe(&["seal"], 0);
    check();
}
