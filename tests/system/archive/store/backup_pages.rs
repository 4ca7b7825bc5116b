//! `scribe backup` reads the list of segments in pages, through a relay that stands for other servers and larger ledgers.

use std::{
    io::{BufRead, BufReader, Read, Write},
    net::TcpListener,
    path::Path,
    sync::{Arc, Mutex, Once},
    thread,
};

use serde_json::{Value, json};
use support::{
    client::Answer,
    process::{Node, Spec},
    programs::exits_with,
    wait::wait_until,
};

use super::scribe;

const LIST: &str = "/api/v1/segments";

/// A node with ten segments, each of one event.
fn node_with_segments(home: &Path) -> Arc<Node> {
    let settings = [
        ("LEDGER_RETENTION", "true"),
        ("LEDGER_RETENTION_NOTICE_SECS", "0"),
        ("LEDGER_RETENTION_CHECK_SECS", "1"),
    ];
    let node = Spec::new(home, 1).with(&settings).start_ready();
    (0..10).for_each(|n| add_segment(&node, &format!("event-{n}")));
    Arc::new(node)
}

fn add_segment(node: &Node, event: &str) {
    node.call("POST", "/api/v1/events/audit", &[], event.as_bytes()).is(200);
    node.call("POST", "/api/v1/seal", &[], b"").is(200);
}

/// Backs the node up through a relay, where `list` answers the requests for the list by their `from`. Gives those.
fn back_up(
    node: &Arc<Node>,
    to: &Path,
    list: impl Fn(&Node, Option<u64>) -> Answer + Send + 'static,
) -> Vec<Option<u64>> {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let asked = Arc::new(Mutex::new(Vec::new()));
    let (behind, noted) = (Arc::downgrade(node), asked.clone());
    thread::spawn(move || {
        for mut socket in listener.incoming().map_while(Result::ok) {
            let mut reader = BufReader::new(&socket);
            let head: Vec<_> =
                (&mut reader).lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
            let (Some(node), Some(request)) = (behind.upgrade(), head.first()) else { continue };
            let header =
                |name: &str| head.iter().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "));
            let mut body = vec![0; header("content-length").map_or(0, |bytes| bytes.parse().unwrap())];
            reader.read_exact(&mut body).unwrap();
            let [method, target, _] = request.split(' ').collect::<Vec<_>>()[..] else { continue };
            let answer = match target.split_once('?').unwrap_or((target, "")) {
                (LIST, query) => {
                    let from = query.split('&').find_map(|pair| pair.strip_prefix("from=")?.parse().ok());
                    assert_eq!(from.is_some(), query.contains("limit="));
                    noted.lock().unwrap().push(from);
                    list(&node, from)
                }
                _ => {
                    let headers =
                        ["range", "content-type"].into_iter().filter_map(|name| Some((name, header(name)?)));
                    node.call(method, target, &headers.collect::<Vec<_>>(), &body)
                }
            };
            drop(node);
            let mut head = format!(
                "HTTP/1.1 {} \r\nconnection: close\r\ncontent-length: {}\r\n",
                answer.status,
                answer.body.len()
            );
            for name in ["content-type", "content-range"] {
                head.extend(answer.header(name).map(|value| format!("{name}: {value}\r\n")));
            }
            let _ = socket.write_all(&[head.as_bytes(), b"\r\n", &answer.body].concat());
        }
    });
    exits_with(&scribe(&["backup", "--server", &url, "--to", to.to_str().unwrap()], &[]), 0);
    asked.lock().unwrap().clone()
}

/// A page of three rows, however many were asked for.
fn page(node: &Node, from: Option<u64>) -> Answer {
    node.get(&format!("{LIST}?from={}&limit=3", from.unwrap()))
}

fn verified(copy: &Path, flags: &[&str]) -> Value {
    let arguments = [&["verify", copy.to_str().unwrap(), "--format", "json"], flags].concat();
    serde_json::from_str(&exits_with(&scribe(&arguments, &[]), 0)).unwrap()
}

#[test]
fn the_list_is_read_in_pages() {
    let home = tempfile::tempdir().unwrap();
    let node = node_with_segments(home.path());
    let copy = home.path().join("paged");
    assert_eq!(back_up(&node, &copy, page), [0, 3, 6, 9].map(Some));
    assert_eq!(verified(&copy, &[])["segments"], 10);
}

/// One of the rewritten segments is listed before the erasure, and one after it.
#[test]
fn segments_that_are_sealed_and_rewritten_between_two_pages_make_one_backup() {
    let home = tempfile::tempdir().unwrap();
    let node = node_with_segments(home.path());
    let (copy, erasure) = (home.path().join("copy"), Once::new());
    back_up(&node, &copy, move |node, from| {
        if from == Some(3) {
            erasure.call_once(|| {
                let rows = || node.get(LIST).is(200).json();
                let seqs = [1, 7].map(|id: usize| rows()[id]["first_seq"].clone());
                let request = json!({ "seqs": seqs, "reason": "test" });
                wait_until("the request is taken", || node.post("/api/v1/erasures", &request).status == 202);
                wait_until("both are rewritten", || {
                    [1, 7].into_iter().all(|id: usize| rows()[id]["edition"].as_u64() > Some(0))
                });
            });
        }
        page(node, from)
    });
    let end = node.get(LIST).is(200).json().as_array().unwrap().last().unwrap()["end_seq"].to_string();
    let report = verified(&copy, &["--accept-removals", &end]);
    assert!(report["segments"].as_u64() > Some(10), "{report}");
}
