//! `scribe-loadgen peer` against small stand-ins for the systems that it speaks to. Each keeps records in memory and
//! answers as the real one does, as far as the load generator asks.

mod etcd;
mod nats;
mod postgres;
mod redis;

use std::{
    collections::HashMap,
    io::{self, BufReader, Read},
    net::{TcpListener, TcpStream},
    sync::{Arc, Mutex},
    thread,
};

use serde_json::{Value, json};

use crate::tool::{self, loadgen, stderr, stdout};

/// What a stand-in holds.
#[derive(Clone, Default)]
struct Store {
    records: Arc<Mutex<HashMap<Vec<u8>, Vec<u8>>>>,
    /// Acknowledges the records whose keys end with this digit, and forgets them.
    forgets: Option<u8>,
}

impl Store {
    fn put(&self, key: &[u8], value: &[u8]) {
        assert_eq!((key.len(), value.len()), (16, 100));
        if key.last().copied() != self.forgets {
            self.records.lock().unwrap().insert(key.to_vec(), value.to_vec());
        }
    }

    fn get(&self, key: &[u8]) -> Option<Vec<u8>> {
        self.records.lock().unwrap().get(key).cloned()
    }

    fn count(&self) -> usize {
        self.records.lock().unwrap().len()
    }

    /// Serves each connection on a thread of its own until it ends. Gives the address.
    fn serve(&self, talk: fn(&Self, BufReader<TcpStream>) -> io::Result<()>) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let store = self.clone();
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let store = store.clone();
                thread::spawn(move || talk(&store, BufReader::new(stream)));
            }
        });
        address
    }
}

/// So many bytes.
fn take(stream: &mut impl Read, bytes: usize) -> io::Result<Vec<u8>> {
    let mut taken = vec![0; bytes];
    stream.read_exact(&mut taken).map(|()| taken)
}

async fn peer(url: &str, workload: &str, count: u32) -> Value {
    let count = count.to_string();
    let batch = ["--workload", workload, "--batch", "300", "--key-space", "700", "--count", &count, "--json"];
    tool::json(&loadgen(&[&["peer", url][..], &batch].concat()).await)
}

/// Every workload does to this system what it says.
async fn bears_all(url: &str, store: &Store) {
    for (workload, count, requests) in [("single", 500, 500), ("bulk", 1_000, 4)] {
        let before = store.count();
        let report = peer(url, workload, count).await;
        assert_eq!(
            (&report["records"], &report["requests"]),
            (&count.into(), &requests.into()),
            "{url}: {report}"
        );
        assert_eq!(report["errors"], json!({}), "{url}");
        let truth = &report["truth"];
        assert_eq!(
            (&truth["acknowledged"], &truth["good"], &truth["counted"]),
            (&count.into(), &true.into(), &true.into())
        );
        assert_eq!(store.count(), before + count as usize, "{url}");
    }
    let report = peer(url, "read", 900).await;
    assert_eq!(
        (&report["read_latency_us"]["requests"], &report["errors"]),
        (&900.into(), &json!({})),
        "{url}"
    );
    assert_eq!(store.count(), 500 + 1_000 + 700, "{url}: it writes the keys that it reads");
}

#[tokio::test]
async fn each_system_is_spoken_to_in_its_own_way() {
    let store = Store::default;
    let (redis, postgres, nats, etcd) = (store(), store(), store(), store());
    bears_all(&format!("redis://{}", redis.serve(redis::talk)), &redis).await;
    bears_all(&format!("postgres://someone@{}/some", postgres.serve(postgres::talk)), &postgres).await;
    bears_all(&format!("nats://{}", nats.serve(nats::talk)), &nats).await;
    bears_all(&format!("etcd://{}", etcd::serve(&etcd).await), &etcd).await;
}

#[tokio::test]
async fn what_was_acknowledged_and_is_not_there_is_missed() {
    let store = Store { forgets: Some(b'7'), ..Store::default() };
    let url = format!("redis://{}", store.serve(redis::talk));
    let output = loadgen(&["peer", &url, "--count", "2000"]).await;
    let lost = 2_000 - store.count();
    assert_eq!(output.status.code(), Some(1));
    assert!(
        stdout(&output).contains(&format!("BROKEN: 2,000 acknowledged, {lost} lost")),
        "{}",
        stdout(&output)
    );
}

#[tokio::test]
async fn a_system_that_refuses_is_quoted() {
    let store = Store::default();
    let postgres = store.serve(postgres::talk);
    for (url, code, part) in [
        (format!("postgres://nobody@{postgres}"), 1, "role \"nobody\" does not exist"),
        (format!("postgres://locked@{postgres}"), 1, "asks for a password"),
        ("redis://127.0.0.1:1".to_owned(), 1, "refused"),
        (format!("mysql://{postgres}"), 2, "postgres, nats, etcd"),
        (format!("postgres://a:secret@{postgres}"), 2, "passwords are not supported"),
        (format!("redis://{postgres}/1"), 2, "only PostgreSQL"),
    ] {
        let output = loadgen(&["peer", &url]).await;
        assert_eq!(output.status.code(), Some(code), "{url}");
        assert!(stderr(&output).contains(part), "{url}: {}", stderr(&output));
    }
}
