//! From an open node or cluster to a closed one, as the documents describe it.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    thread::{self, JoinHandle},
};

use parking_lot::RwLock;
use scribe_ledger::client::{Client, WriteOptions};
use support::{
    process::{Node, Spec, free_port},
    programs::exits_with,
    trio,
    wait::wait_until,
};

use crate::tls::site::{Site, https};

const KEY: &str = "correct-horse-battery-staple";

/// A writer for each node that never retries. As behind a load balancer, a node gets no requests while it restarts.
struct Load {
    shared: Arc<Shared>,
    writers: Vec<JoinHandle<()>>,
}

#[derive(Default)]
struct Shared {
    clients: [RwLock<Option<Client>>; 3],
    written: [AtomicU64; 3],
    is_over: AtomicBool,
}

impl Load {
    fn start(site: &Site, nodes: &[Node]) -> Self {
        let mut load = Self { shared: Arc::default(), writers: Vec::new() };
        for (at, node) in nodes.iter().enumerate() {
            *load.shared.clients[at].write() = Some(client(site, &node.url()));
            let shared = Arc::clone(&load.shared);
            load.writers.push(thread::spawn(move || {
                let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
                while !shared.is_over.load(Relaxed) {
                    let client = shared.clients[at].read();
                    runtime
                        .block_on(client.as_ref().unwrap().put(b"k", "v".into(), &WriteOptions::default()))
                        .unwrap();
                    shared.written[at].fetch_add(1, Relaxed);
                }
            }));
        }
        load
    }

    /// Holds one writer back until `change` has returned its next client.
    fn pause(&self, at: usize, change: impl FnOnce() -> Client) {
        let mut client = self.shared.clients[at].write();
        *client = Some(change());
        drop(client);
        self.wait_more();
    }

    fn wait_more(&self) {
        for (written, writer) in self.shared.written.iter().zip(&self.writers) {
            let goal = written.load(Relaxed) + 10;
            wait_until("more is written", || {
                assert!(!writer.is_finished(), "a request has failed");
                written.load(Relaxed) >= goal
            });
        }
    }

    fn stop(self) -> u64 {
        self.shared.is_over.store(true, Relaxed);
        self.writers.into_iter().for_each(|writer| writer.join().unwrap());
        self.shared.written.iter().map(|written| written.load(Relaxed)).sum()
    }
}

fn client(site: &Site, url: &str) -> Client {
    Client::new(url).unwrap().with_tls(&site.files(None).load().unwrap()).unwrap().with_api_key(KEY).unwrap()
}

fn start_three(site: &Site, toml: &str) -> Vec<Node> {
    let specs = trio::specs(site.home.path(), &[("CONSENSUS_ELECTION_TIMEOUT_MS", "1500")]);
    let start = |spec: &Spec| spec.clone().flags(&["--config", &site.configure(spec.id, toml)]).start();
    let nodes: Vec<Node> = specs.iter().map(start).collect();
    nodes.iter().for_each(Node::wait_ready);
    nodes
}

#[test]
fn a_cluster_gets_keys_and_tls_node_by_node_without_a_failed_request() {
    let Some(site) = Site::new() else { return };
    let open = "[cluster]\nsecret = 'of this test'\n";
    let with_keys = format!("{open}[security.auth]\nenabled = true\napi_keys = ['load:admin:{KEY}']\n");
    let closed = format!("{with_keys}{}", site.settings);
    let mut nodes = start_three(&site, open);
    let load = Load::start(&site, &nodes);
    for toml in [with_keys, format!("{closed}plain = 'allow'")] {
        for (at, node) in nodes.iter_mut().enumerate() {
            load.pause(at, || {
                site.configure(node.id(), &toml);
                node.stop();
                node.restart();
                client(&site, &node.url())
            });
        }
    }
    for (at, node) in nodes.iter().enumerate() {
        load.pause(at, || client(&site, &https(node, "")));
        site.configure(node.id(), &closed);
        node.hang_up();
        wait_until("clear text is refused", || node.get("/k").status == 400);
        assert_eq!(site.status(&https(node, "/k"), ""), 401);
    }
    load.wait_more();
    let written = load.stop();
    for node in &nodes {
        let get = format!("curl -si --cacert certs/ca.pem -H 'X-API-Key: {KEY}' {}", https(node, "/k"));
        site.says(&get, 0, &format!("scribe-seq: {}\r", written - 1));
    }
}

#[test]
fn the_cluster_secret_changes_under_load_without_a_failed_request() {
    let Some(site) = Site::new() else { return };
    let mut nodes = start_three(&site, "[cluster]\nsecret = 'old'");
    let load = Load::start(&site, &nodes);
    for step in
        ["secret = 'old'\nold_secrets = ['new']", "secret = 'new'\nold_secrets = ['old']", "secret = 'new'"]
    {
        for node in &nodes {
            site.configure(node.id(), &format!("[cluster]\n{step}"));
            node.hang_up();
            node.wait_next_line("updated cluster secrets");
            load.wait_more();
        }
    }
    let written = load.stop();
    nodes[0].stop();
    nodes[0].restart();
    assert_eq!(trio::wait_same_trees(&nodes.iter().collect::<Vec<_>>()), written);
    let late = Spec::new(site.home.path(), 4).with(&[("CLUSTER_SECRET", "old")]);
    late.flags(&["--peers", &nodes[1].spec.raft]).start().wait_says("a different cluster secret");
}

#[test]
fn the_ten_commands_of_the_security_page_close_a_node() {
    let page = include_str!("../../../docs/security-reference.md");
    let section = page.split_once("## From an open node to a closed one").unwrap().1;
    let commands = section.split_once("```sh\n").unwrap().1.split_once("```").unwrap().0;
    assert_eq!(commands.lines().count(), 10);

    let Some(site) = Site::empty() else { return };
    let open = Spec::alone(&site.path("data")).with(&[("NETWORK_RAFT_TCP_PORT", "0")]).start_ready();
    open.put("before", "written while open");
    open.stop();
    let port = free_port().to_string();
    let script = format!(
        "trap 'kill $!; wait' EXIT\n{}scribe --api-key-file app.key get before",
        commands.replace("8001", &port)
    );
    let mut shell = site.shell(&script);
    shell.env("SCRIBE_NETWORK_CLIENT_PORT", port).env("SCRIBE_NETWORK_RAFT_TCP_PORT", "0");
    let said = exits_with(&shell.env("SCRIBE_NODE_DATA_DIR", "data").output().unwrap(), 0);
    for expected in ["unauthorized", "tls-required", "written while open"] {
        assert!(said.contains(expected), "{expected}: {said}");
    }
}
