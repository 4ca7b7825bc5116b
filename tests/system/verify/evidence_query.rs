//! `scribe verify BUNDLE --query`: the server's answers, and none from a bundle that was changed.

use std::{collections::BTreeMap, fs, io};

use flate2::read::MultiGzDecoder;
use scribe_ledger::{env::Rng, sim::SimRng, wire::time::Iso};
use serde_json::{Value, json};
use support::{
    process::Node,
    programs::{exits_with, scribe},
    wait::wait_until,
};

use super::site::{Site, erase, says, send, wait_until_gone};

const SAMPLE: &[u8] = include_bytes!("../../../clients/js/test/kubernetes-audit.ndjson.gz");
const AT: &str = "2040-01-01T00:00Z";

fn export(site: &Site, node: &Node, flags: &str) {
    fs::write(site.home().join("keys.json"), node.get("/api/v1/keys").body).unwrap();
    site.ask(node, &format!("export {flags}"));
}

#[track_caller]
fn verify(site: &Site, arguments: &str, query: &str, code: i32) -> String {
    let mut command = scribe();
    command.current_dir(site.home()).args(["verify", "--keys", "keys.json", "--query", query]);
    exits_with(&command.args(arguments.split_whitespace()).output().unwrap(), code)
}

/// A log query with values from the events, and a metric query around it.
fn generate(rng: &SimRng, events: &[Value]) -> [String; 2] {
    let draw = |count: usize| (rng.next_u64() % count as u64) as usize;
    let field =
        || ["/verb", "/user/username", "/objectRef/resource", "/objectRef/namespace", "/stage"][draw(5)];
    let label = |field: &str| field[1..].replace('/', "_");
    let value = |field: &str| {
        json!(events[draw(events.len())].pointer(field).and_then(Value::as_str).unwrap_or("none"))
    };
    let mut log = r#"{stream="k8s"} | json"#.to_owned();
    for _ in 0..=draw(2) {
        let field = field();
        log += &match draw(4) {
            0 => format!(" {} {}", ["|=", "!=", "|~"][draw(3)], value(field)),
            1 => format!(" | responseStatus_code {} {}", ["<", ">="][draw(2)], [201, 400][draw(2)]),
            _ => format!(" | {}{}{}", label(field), ["=", "!=", "=~"][draw(3)], value(field)),
        };
    }
    let by = label(field());
    let metric = match draw(4) {
        0 => format!("sum by ({by}) (bytes_over_time({log} [9000d]))"),
        1 => format!("max by ({by}) (max_over_time({log} | unwrap responseStatus_code [9000d]))"),
        2 => {
            format!(r#"sum(count_over_time({log} [9000d])) / sum(count_over_time({{stream="k8s"}} [9000d]))"#)
        }
        _ => format!("sum by ({by}) (count_over_time({log} [9000d]))"),
    };
    [log, metric]
}

/// Flags that select by own times, by positions or by both. A metric query takes only times.
fn generate_range(rng: &SimRng, events: &[Value], is_metric: bool) -> String {
    let draw = |count: usize| (rng.next_u64() % count as u64) as usize;
    let (from, to) = (draw(events.len() / 3), events.len() - 1 - draw(events.len() / 3));
    let [since, until] = [from, to].map(|at| events[at]["stageTimestamp"].as_str().unwrap());
    match draw(if is_metric { 3 } else { 6 }) {
        0 => String::new(),
        1 => format!("--time-field stageTimestamp --since {since} --until {until}"),
        2 => format!("--time-field stageTimestamp --until {until}"),
        3 => format!("--time-field stageTimestamp --since {since}"),
        4 => format!("--time-field stageTimestamp --since {since} --until {to}"),
        _ => format!("--since {from} --until {to}"),
    }
}

#[test]
fn generated_queries_get_the_servers_answers_and_a_changed_bundle_gets_none() {
    let (site, rng) = (Site::new(), SimRng::new(103));
    let (node, is_long) = (site.spec("node").start_ready(), std::env::var_os("ALL_SEEDS").is_some());
    let whole =
        is_long.then(|| fs::read(support::checkout().join("tests/data/kubernetes-audit.ndjson.gz")).unwrap());
    let sample = io::read_to_string(MultiGzDecoder::new(whole.as_deref().unwrap_or(SAMPLE))).unwrap();
    node.call("POST", "/api/v1/events/k8s", &[], sample.as_bytes()).is(200);
    send(&node, "other", 3);
    export(&site, &node, "--stream k8s --digests --evidence digests");
    export(&site, &node, "--records --evidence leaves");
    let events = Vec::from_iter(sample.lines().map(|line| line.parse::<Value>().unwrap()));
    let search = |query: &str, flags: &str| -> Vec<Value> {
        let output = scribe()
            .args(["--server", &node.url(), "--format", "json", "search", query])
            .args(flags.split_whitespace())
            .output()
            .unwrap();
        assert!(matches!(output.status.code(), Some(0 | 1)), "{output:?}");
        serde_json::Deserializer::from_slice(&output.stdout).into_iter().map(Result::unwrap).collect()
    };
    let positions =
        |events: &[Value]| Vec::from_iter(events.iter().filter_map(|event| event["seq"].as_u64()));
    let values = |series: &Value, at: &str| {
        BTreeMap::from_iter(
            series
                .as_array()
                .into_iter()
                .flatten()
                .map(|series| (series["labels"].to_string(), series.pointer(at).cloned())),
        )
    };
    let (rounds, mut found) = (if is_long { 100 } else { 16 }, 0);
    for round in 0..rounds {
        let ([log, metric], bundle) = (generate(&rng, &events), ["digests", "leaves"][round % 2]);
        // Only the bundle of the whole ledger can answer for other streams.
        let wider = [r#"{stream=~"k8s|other"}"#, r#"{stream!="none"}"#, r#"{stream=~".+"}"#][round % 3];
        let [wide_log, wide_metric] = [&log, &metric].map(|query| query.replace(r#"{stream="k8s"}"#, wider));
        let [log, metric] = if bundle == "leaves" {
            [wide_log, wide_metric]
        } else {
            says(&verify(&site, bundle, [&wide_log, &wide_metric][round / 2 % 2], 3), "add --stream k8s");
            [log, metric]
        };
        let range = generate_range(&rng, &events, false);
        let listed: Value =
            verify(&site, &format!("{bundle} --format json {range}"), &log, 0).parse().unwrap();
        assert_eq!(
            positions(listed["matches"].as_array().unwrap()),
            positions(&search(&log, &range)),
            "{log} {range}"
        );
        found += usize::from(listed["answer"]["count"] != 0);
        let when = generate_range(&rng, &events, true);
        let counted: Value =
            verify(&site, &format!("{bundle} --format json {when}"), &metric, 0).parse().unwrap();
        let served = search(&metric, &if when.is_empty() { format!("--until {AT}") } else { when.clone() })
            .pop()
            .unwrap_or_default();
        assert_eq!(
            values(&counted["answer"]["series"], "/value"),
            values(&served["series"], "/samples/0/value"),
            "{metric} {when}"
        );

        let path = site.home().join(bundle).join("records.ndjson");
        let honest = fs::read_to_string(&path).unwrap();
        let line = honest.split_inclusive('\n').nth(rng.next_u64() as usize % events.len()).unwrap();
        let forged =
            if round % 4 < 2 { String::new() } else { line.replacen(r#""value":""#, r#""value":" "#, 1) };
        fs::write(&path, honest.replacen(line, &forged, 1)).unwrap();
        let said = verify(&site, &format!("{bundle} --csv none.csv --report none.html"), &log, 1);
        assert!(!(said + &fs::read_to_string(site.home().join("none.html")).unwrap()).contains("Answer"));
        assert!(!site.home().join("none.csv").exists());
        fs::write(&path, honest).unwrap();
    }
    assert!(2 * found >= rounds, "only {found} queries match anything");
    says(&verify(&site, "digests", r#"{stream="other"}"#, 2), "the evidence is of k8s");
    let all = verify(&site, "digests --stream k8s", r#"{stream=~".+"}"#, 0);
    says(&all, &format!("{0} of {0} events matched", events.len()));
    for flags in ["--until 999999", "--time-field stageTimestamp --until 2040-01-01"] {
        says(&verify(&site, &format!("leaves {flags}"), r#"{stream="k8s"}"#, 3), "complete until");
    }
    says(&verify(&site, "leaves", r#"{stream="k8s"} | sender="ops""#, 2), "--digests");
}

#[test]
fn an_answer_names_its_range_and_what_could_not_be_judged() {
    let site = Site::new();
    let node = site.spec("node").start_ready();
    let old = send(&node, "audit", 4);
    site.ask(&node, "seal");
    site.ask(&node, "retention set audit 1s --reason test");
    wait_until_gone(&node, old);
    site.ask(&node, "retention set audit 1d --reason test");
    let events = r#"{"log":"user=<u17> action=refund"}"#.to_owned() + "\n";
    let first =
        node.call("POST", "/api/v1/events/audit", &[], events.repeat(3).as_bytes()).json()["first_seq"]
            .as_u64()
            .unwrap();
    erase(&node, first);
    export(&site, &node, "--stream audit --digests --evidence bundle");

    let refunds = r#"{stream="audit"} | logfmt | user="<u17>""#;
    assert!(!verify(&site, "bundle --line-field log", refunds, 3).contains("Answer"));
    let accepted = "bundle --line-field log --accept-removals 9999";
    let said = verify(&site, &format!("{accepted} --since 0 --report a.html --csv a.csv"), refunds, 0);
    let [page, sheet] = ["a.html", "a.csv"].map(|name| fs::read_to_string(site.home().join(name)).unwrap());
    for text in [&said, &page, &sheet] {
        for part in [
            "| logfmt |",
            "2 of 2 events matched",
            "stream audit that arrived from position 0",
            "1 erased event could",
            "4 expired events could",
            "action=refund",
        ] {
            says(text, part);
        }
    }
    assert!(said.starts_with("verified") && !page.contains("<u17>"));
    let said = verify(&site, &format!("{accepted} --since {}", first + 2), refunds, 0);
    says(&said, "1 of 1 event matched");
    says(&said, "2 more events in the evidence, outside --since and --until");
    let count = format!("sum by (user) (count_over_time({refunds} [1h]))");
    says(&verify(&site, accepted, &count, 3), "the evidence lacks what arrived up to");
    says(&verify(&site, &format!("{accepted} --since 0"), &count, 0), "  2  user=\"<u17>\"");
    let said = verify(&site, &format!("{accepted} --since 0 --at 2020-01-01"), &count, 0);
    says(said.lines().next().unwrap(), "nor 2 events of the range outside the query's window");
    says(
        &verify(&site, &format!("{accepted} --time-field at"), &count, 3),
        "no event has a readable time in at",
    );
}

/// Each of these used to be "0 of 3 events matched", and nothing else.
#[test]
fn an_answer_has_the_servers_warnings_and_a_true_zero_has_none() {
    let site = Site::new();
    let node = site.spec("node").start_ready();
    let event = r#"{"message":"{\"user\":\"ann\"}","verb":"get","items":[{"sku":"x"}]}"#.to_owned() + "\n";
    node.call("POST", "/api/v1/events/audit", &[], event.repeat(3).as_bytes()).is(200);
    export(&site, &node, "--stream audit --digests --evidence bundle");
    for (stages, advice) in [
        (r#"} | json | user="ann""#, "add --line-field message"),
        (r#"} | json | vreb="get""#, "did you mean verb?"),
        (r#"} | verb="get""#, "json before it"),
        (r#", verb="get"}"#, "is a field and not a label"),
        (r#"} | json | items_sku="x""#, "json skips arrays"),
    ] {
        let log = format!(r#"{{stream="audit"{stages}"#);
        let said = verify(&site, "bundle --report a.html --csv a.csv", &log, 0);
        let [page, sheet] = ["a.html", "a.csv"].map(|name| {
            let (path, text) = (site.home().join(name), fs::read_to_string(site.home().join(name)).unwrap());
            fs::remove_file(path).unwrap();
            text
        });
        let counted: Value =
            verify(&site, "bundle --format json", &format!("sum(count_over_time({log} [1h]))"), 0)
                .parse()
                .unwrap();
        [said, page, sheet, counted["answer"]["warnings"].to_string()]
            .iter()
            .for_each(|text| says(text, advice));
    }
    let warnings = |flags: &str, query: &str| {
        let said: Value = verify(&site, &format!("bundle --format json {flags}"), query, 0).parse().unwrap();
        said["answer"]["warnings"].to_string()
    };
    assert_eq!(warnings("", r#"{stream="audit"} | json | verb="put""#), "[]");
    assert_eq!(warnings("--line-field message", r#"{stream="audit"} | json | user="ann""#), "[]");

    let day = r#"sum(count_over_time({stream="audit"} [1d]))"#;
    assert_eq!(warnings("", day), "[]", "the window begins before the ledger");
    follow_advice(&site, &format!("bundle --at {AT}"), day, "--until");
    let dated = br#"{"at":"2020-01-01T00:00:00Z"}"#;
    let next = node.call("POST", "/api/v1/events/audit", &[], dated).json()["first_seq"].clone();
    fs::remove_dir_all(site.home().join("bundle")).unwrap();
    export(&site, &node, &format!("--records --since {next} --evidence bundle"));
    follow_advice(&site, "bundle", day, "--since");
    assert_eq!(warnings("--time-field at", day), "[]");
}

/// A window beyond the evidence gets no answer, until the range is limited as the refusal says.
#[track_caller]
fn follow_advice(site: &Site, arguments: &str, query: &str, flag: &str) {
    let refusal = verify(site, arguments, query, 3);
    let advice = refusal.rsplit_once("only what it has with ").unwrap().1;
    assert!(advice.starts_with(flag), "{refusal}");
    verify(site, &format!("{arguments} {advice}"), query, 0);
}

/// Refunds that were dated in a period, and arrived after it, used to be a certified zero.
#[test]
fn late_events_are_found_or_named_in_the_first_line() {
    let site = Site::new();
    let node = site.spec("node").start_ready();
    let append = |action: &str, time: &str, count: usize| {
        let event = format!("{}\n", json!({ "time": time, "action": action })).repeat(count);
        let seq =
            node.call("POST", "/api/v1/events/audit", &[], event.as_bytes()).json()["first_seq"].clone();
        node.get(&format!("/api/v1/records/{seq}")).json()["timestamp_ms"].as_u64().unwrap()
    };
    let since_ms = append("login", "2020-01-01T00:00:00Z", 1);
    let (since, mut until_ms) = (Iso(since_ms).to_string(), since_ms);
    wait_until("the period is over", || {
        until_ms = append("login", &since, 1);
        since_ms < until_ms
    });
    append("refund", &since, 40);
    let period = format!("--since {since} --until {}", Iso(until_ms));
    export(&site, &node, "--stream audit --digests --evidence whole");
    export(&site, &node, &format!("--stream audit --digests {period} --evidence period"));

    let (log, own) = (r#"{stream="audit"} |= "refund""#, format!("{period} --time-field time"));
    let first_line = |said: &str| said.lines().next().unwrap().to_owned();
    for (query, found) in [(log, "40 of "), (&format!("sum(count_over_time({log} [1h]))"), "Values:\n  40\n")]
    {
        let said = verify(&site, &format!("whole {own}"), query, 0);
        assert!(said.contains(found) && !first_line(&said).contains("arrived up to"), "{said}");
        // More can arrive after any export.
        says(&first_line(&said), "but not events dated in this period that arrived from");
        says(
            &first_line(&verify(&site, &format!("period {own}"), query, 0)),
            "which this evidence cannot have",
        );
        // The stream may have a time field.
        says(
            &first_line(&verify(&site, &format!("whole {period}"), query, 0)),
            "but not 40 events that the query",
        );
        let said = verify(&site, &format!("whole {period} --arrival"), query, 0);
        assert!(!first_line(&said).contains("but not"), "{said}");
    }
    let said = verify(&site, &format!("whole {period} --time-field tiem"), log, 3);
    assert!(said.contains("no event has a readable time in tiem") && !said.contains("complete"), "{said}");
    says(&verify(&site, "whole --time-field time --until 2019-01-01", log, 3), "this ledger began at");
    let later = "period --time-field time --since 2020-01-01 --until 2040-01-01";
    says(&verify(&site, later, log, 1), "ends before");

    append("refund", "never", 2);
    export(&site, &node, "--stream audit --digests --evidence whole");
    says(
        &first_line(&verify(&site, &format!("whole {own}"), log, 0)),
        "nor 2 events without a readable time",
    );
}

/// The advice used to be that the window goes by arrival.
#[test]
fn the_advice_on_a_window_of_own_times_counts_all_events() {
    let site = Site::new();
    let node = site.spec("node").start_ready();
    let events =
        ["2020-01-01T00:00:00Z", "2020-03-02T00:00:00.0005Z", "2020-03-20T00:00:00Z", "2090-01-01T00:00:00Z"];
    let events = events.map(|time| json!({ "time": time }).to_string()).join("\n");
    node.call("POST", "/api/v1/events/audit", &[], events.as_bytes()).is(200);
    export(&site, &node, "--stream audit --evidence bundle");
    let count = |flags: &str, range: &str| {
        let query = format!(r#"sum(count_over_time({{stream="audit"}} {range}))"#);
        verify(&site, &format!("bundle --time-field time --since 2020-03-01 {flags}"), &query, 0)
    };
    let said = count("", "[31d]");
    says(&said, "the window ends with the evidence");
    let advice = said.split_once("all events of the range, use ").unwrap().1.lines().next().unwrap();
    let (at, range) = advice.split_once(" and ").unwrap();
    says(&count(at, range), "Values:\n  3\n");
    says(&count("--until 2020-04-01", "[31d]"), "Values:\n  2\n");
    assert!(!count("", "[31d] offset 1d").contains("all events of the range"));
}

#[test]
fn the_advice_of_an_export_that_finds_only_own_times_works() {
    let site = Site::new();
    let node = site.spec("node").start_ready();
    node.call("POST", "/api/v1/events/audit", &[], br#"{"time":"2020-03-05T09:00:00Z"}"#).is(200);
    let (flags, period) =
        ("--stream audit --digests --evidence march", "--since 2020-03-01 --until 2020-04-01");
    let mut command = scribe();
    command.current_dir(site.home()).args(["--server", &node.url(), "export"]);
    let output = command.args(flags.split(' ')).args(period.split(' ')).output().unwrap();
    let said = String::from_utf8(output.stderr).unwrap();
    let advice = "export without --since and --until, and pass them to scribe verify with --query and ";
    let options = said.split_once(advice).expect(&said).1;
    export(&site, &node, flags);
    says(
        &verify(&site, &format!("march {period} {options}"), r#"{stream="audit"}"#, 0),
        "1 of 1 event matched",
    );
}
