//! `--columns`; files for spreadsheets; and where an export differs from a search.

use serde_json::{Value as Json, json};
use support::programs;

use super::command_line::{Running, Site, append, take};

fn push(site: &Site, stream: &str, labels: &Json, line: &str) {
    let body = json!({"streams": [{"stream": labels, "values": [["1700000000000000001", line]]}]});
    let (path, headers) =
        (format!("/api/v1/events/{stream}/loki/api/v1/push"), [("Content-Type", "application/json")]);
    site.node.call("POST", &path, &headers, body.to_string().as_bytes()).is(204);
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
    let arguments = ["search", "--stream", "s", "--follow", "--columns", "a", "--server", &site.node.url()];
    let running = Running::start(programs::scribe().args(arguments));
    assert!(take(&running.errors, 1).contains("following"));
    for text in ["first", "second"] {
        append(&site.node, "s", &json!({"a": text}).to_string());
        assert!(take(&running.out, 1).ends_with(&format!("\t{text}\n")));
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
