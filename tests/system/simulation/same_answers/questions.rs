//! Generated searches, counts and lists, and what of their answers has to stay the same.

use std::fmt::Write;

use scribe_ledger::sim::SimRng;
use serde_json::Value;

use super::{
    events::{FIRST_SECOND, NS_PER_SECOND, SECONDS, pick, rfc_3339},
    site::{ACME, ROOT, Site, entries},
};

/// The pages that are followed.
const PAGES: usize = 3;

const SELECTORS: [&str; 11] = [
    r#"{stream="acme-audit"}"#,
    r#"{stream="acme-audit"}"#,
    r#"{stream="acme-pushed"}"#,
    r#"{stream="acme-otlp"}"#,
    r#"{stream="acme-docker"}"#,
    r#"{stream=~".+"}"#,
    r#"{stream=~"acme-(pushed|docker)|other"}"#,
    r#"{app="api"}"#,
    r#"{stream="acme-pushed", app!="api"}"#,
    r#"{service_name="cart"}"#,
    r#"{stream=~"acme-.+", pod=~".+[12]"}"#,
];

/// The first ones can be counted from columns.
const STAGES: [&str; 16] = [
    "",
    "",
    "",
    "| drop __error__",
    "| json",
    "| json",
    r#"| json | verb="get""#,
    r#"| json | verb=~"create|patch" | __error__="""#,
    r#"| json | user_username="system:kube-scheduler""#,
    r#"| json | level!="info""#,
    "| json | responseStatus_code>=201 or took>40",
    r#"| logfmt | level="error""#,
    r#"|= "system:kube-scheduler""#,
    r#"|= "José" != "error""#,
    r#"|~ "(?i)TIMEOUT|b=1&c""#,
    r#"|= "a-text-that-no-event-has""#,
];

const GROUPS: [&str; 7] =
    ["", "verb", "level, detected_level", "stream, app", "user_username", "service_name", "__error__"];

#[derive(Debug)]
enum Kind {
    /// Loki's entries, paged by their times.
    Entries { is_forward: bool },
    /// Pages of `/api/v1/records`.
    Records { is_forward: bool },
    /// One answer of this route of Loki's.
    Single(&'static str),
}

#[derive(Debug)]
pub struct Question {
    key: &'static str,
    kind: Kind,
    params: Vec<(&'static str, String)>,
}

/// A time among the own times or the arrivals, or outside of both.
fn time_ns(rng: &SimRng, now_ms: u64) -> u64 {
    match rng.below(6) {
        0 => (FIRST_SECOND - 100) * NS_PER_SECOND,
        1 => (now_ms + 60_000) * 1_000_000,
        2 => (now_ms - rng.below(20_000)) * 1_000_000 + rng.below(2) * rng.below(300),
        _ => (FIRST_SECOND + rng.below(SECONDS)) * NS_PER_SECOND + rng.below(2) * rng.below(30),
    }
}

fn metric(rng: &SimRng, log: &str, range_secs: u64) -> String {
    let (group, range) = (pick(rng, &GROUPS), format!("[{range_secs}s]"));
    match rng.below(8) {
        0 => format!("sum by ({group}) (bytes_over_time({log} {range}))"),
        1 => format!("topk(3, sum by ({group}) (count_over_time({log} {range})))"),
        2 => format!("sum by ({group}) (sum_over_time({log} | json | unwrap took {range}))"),
        4 => {
            let function = pick(rng, &["avg_over_time(", "quantile_over_time(0.99, ", "last_over_time("]);
            let field = pick(rng, &["took", "responseStatus_code"]);
            format!("{function}{log} | json | unwrap {field} {range}) by ({group})")
        }
        3 => format!("absent_over_time({log} {range})"),
        _ => format!("sum by ({group}) (count_over_time({log} {range}))"),
    }
}

impl Question {
    /// One that tables answer by the codes of their columns, whatever the settings are.
    pub fn average(now_ms: u64) -> Self {
        let query = r#"avg_over_time({stream=~".+"} | json | unwrap responseStatus_code [1d]) by (verb)"#;
        let time = ((now_ms + 60_000) * 1_000_000).to_string();
        let params = vec![("query", query.into()), ("time", time), ("by", "arrival".into())];
        Self { key: ROOT, kind: Kind::Single("query"), params }
    }

    pub fn draw(rng: &SimRng, now_ms: u64) -> Self {
        let selector = pick(rng, &SELECTORS);
        let stages = &STAGES[..pick(rng, &[10, STAGES.len()])];
        let log = format!("{selector} {}", pick(rng, stages));
        let [a, b] = [(); 2].map(|()| time_ns(rng, now_ms));
        let (start, end, is_forward) = (a.min(b), a.max(b) + NS_PER_SECOND, rng.one_in(2));
        let mut params = vec![("view", pick(rng, &["line", "line", "stored"]).to_owned())];
        let mut add = |name, value: &dyn ToString| params.push((name, value.to_string()));
        let by = pick(rng, &["time", "time", "time", "arrival"]);
        add("by", &by);
        let field = rng.one_in(8).then(|| pick(rng, &["at", "requestReceivedTimestamp"]));
        let (kind, limit) = (rng.below(10), pick(rng, &[2, 7, 60]));
        if let Some(field) = field.filter(|_| by == "time" || kind < 2) {
            add("time_field", &field);
        }
        let kind = match kind {
            0 | 1 => {
                add("query", &log);
                add("limit", &limit);
                add("order", &if is_forward { "asc" } else { "desc" });
                add("since", &rfc_3339(start - start % 1_000_000));
                add("until", &rfc_3339(end - end % 1_000_000));
                Kind::Records { is_forward }
            }
            2..=4 => {
                add("query", &log);
                add("limit", &limit);
                add("direction", &if is_forward { "forward" } else { "backward" });
                add("start", &start);
                add("end", &end);
                Kind::Entries { is_forward }
            }
            5 | 6 => {
                let step_secs = ((end - start) / NS_PER_SECOND).div_ceil(1 + rng.below(40));
                add("query", &metric(rng, &log, step_secs * (1 + rng.below(2))));
                add("start", &start);
                add("end", &end);
                add("step", &step_secs);
                Kind::Single("query_range")
            }
            7 => {
                add("query", &metric(rng, &log, (end - start) / NS_PER_SECOND));
                add("time", &end);
                Kind::Single("query")
            }
            _ => {
                let route = pick(rng, &["labels", "label/pod/values", "label/service_name/values", "series"]);
                add(
                    if route == "series" { "match[]" } else { "query" },
                    &pick(rng, &[selector, SELECTORS[5]]),
                );
                add("start", &pick(rng, &[start, (now_ms - rng.below(10_000)) * 1_000_000]));
                Kind::Single(route)
            }
        };
        Self { key: pick(rng, &[ROOT, ROOT, ACME]), kind, params }
    }

    /// The results and the warnings of its pages, without statistics and without where a page ends behind its last result.
    pub async fn ask(&self, site: &Site) -> String {
        let (mut params, mut all) = (self.params.clone(), String::new());
        for _ in 0..PAGES {
            let next = match self.kind {
                Kind::Single(route) => {
                    note_loki(&mut all, site.loki(self.key, route, &params).await);
                    Vec::new()
                }
                Kind::Entries { is_forward } => {
                    let page = site.loki(self.key, "query_range", &params).await;
                    let next = match (&entries(&page)[..], is_forward) {
                        ([.., (last_ns, _)], true) => vec![("start", (last_ns + 1).to_string())],
                        ([(last_ns, _), ..], false) => vec![("end", last_ns.to_string())],
                        ([], _) => Vec::new(),
                    };
                    note_loki(&mut all, page);
                    next
                }
                Kind::Records { is_forward } => {
                    let page = site.get(self.key, "/api/v1/records", &params).await;
                    let lists = ["warnings", "records"].map(|name| page[name].as_array());
                    for item in lists.into_iter().flatten().flatten() {
                        writeln!(all, "{item}").unwrap();
                    }
                    if let Some(count) = page["without_time"].as_u64().filter(|count| *count > 0) {
                        writeln!(all, "{count} without a time").unwrap();
                    }
                    next_records(&page, is_forward)
                }
            };
            if next.is_empty() {
                break;
            }
            params.retain(|(name, _)| next.iter().all(|(changed, _)| changed != name));
            params.extend(next);
        }
        all
    }
}

fn note_loki(all: &mut String, mut page: Value) {
    page["data"].as_object_mut().map(|data| data.remove("stats"));
    writeln!(all, "{} {}", page["warnings"], page["data"]).unwrap();
}

/// The parameters that lead to the next page; none at the end.
fn next_records(page: &Value, is_forward: bool) -> Vec<(&'static str, String)> {
    let (next, end) = (page["next"].to_string(), page["end"].to_string());
    match page.get("cursor") {
        Some(cursor) => Vec::from_iter(cursor.as_str().map(|cursor| ("cursor", cursor.to_owned()))),
        None if next == end => Vec::new(),
        None if is_forward => vec![("from", next), ("to", end)],
        None => vec![("from", end), ("to", next)],
    }
}
