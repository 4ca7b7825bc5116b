//! Members inside this program: among themselves, with `scribe-node`, and as guests of the process.

mod tiering;

use std::{cell::Cell, collections::BTreeSet, fs, path::Path, process::Command, time::Duration};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use scribe_ledger::{
    Ledger, Member, Result,
    client::{Client, ReadOptions},
    config::{Config, NodeArgs},
    error::{Advice, Code},
    member::{Batch, Consistency, Keys, Options, Role},
    types::{Op, Seq},
};
use support::{
    process::{self, Spec},
    trio::{common_leader, specs, wait_voters},
    wait::{PATIENCE, wait_until, wait_until_async},
};
use tokio::time::{sleep, timeout};

#[path = "../examples/embedded_cluster.rs"]
#[allow(dead_code, reason = "nobody calls its main here")]
mod embedded_cluster;

const FRESH: Consistency = Consistency::Linearizable;

async fn start_ready(options: impl Into<Options>) -> Member {
    let member = Member::start(options).await.unwrap();
    timeout(PATIENCE, member.ready()).await.unwrap().unwrap();
    member
}

/// Repeats a call for as long as its error advises that.
async fn retried<T>(call: impl AsyncFn() -> Result<T>) -> T {
    let attempts = async {
        loop {
            match call().await {
                Err(error) if error.advice() == Advice::Retry => sleep(Duration::from_millis(20)).await,
                outcome => return outcome.unwrap(),
            }
        }
    };
    timeout(PATIENCE, attempts).await.unwrap()
}

fn batch_of(key: &str, value: &str) -> Batch {
    let mut batch = Batch::new();
    batch.put(key, value).unwrap();
    batch
}

#[tokio::test]
async fn the_example_goes_on_without_its_leader() {
    let mut said = Vec::new();
    timeout(2 * PATIENCE, embedded_cluster::run(&mut said)).await.unwrap().unwrap();
    let expected = r#"member 3 has written position 0
without the first leader, plan is pro
event 1: {"action":"login"}
event 2: {"action":"logout"}
"#;
    assert_eq!(String::from_utf8(said).unwrap(), expected);
}

#[tokio::test]
async fn a_member_among_nodes_keeps_every_answered_write_when_the_leader_is_killed() {
    let home = tempfile::tempdir().unwrap();
    let specs = specs(home.path(), &[]);
    let mut nodes = [specs[0].start(), specs[1].start()];
    let member = start_ready(specs[2].member_options()).await;
    wait_until("a process leads", || {
        if member.role() == Role::Leader {
            nodes[0].post("/api/v1/cluster/transfer-leader", &serde_json::json!({"to": 1}));
        }
        member.leader().is_some_and(|leader| leader != member.id())
    });
    let leader = common_leader(&[&nodes[0], &nodes[1]]) as usize - 1;
    assert_eq!((member.role(), member.http_addr()), (Role::Follower, None));
    assert!(std::net::TcpStream::connect(specs[2].http).is_err(), "it serves no HTTP");

    let write = async |writer: u64, n: u64| {
        let key = format!("key/{writer}/{n:03}");
        (retried(async || member.apply_batch(batch_of(&key, &key), Some(&key)).await).await.first_seq, key)
    };
    let writer = async |writer| {
        let mut written = Vec::new();
        for n in 0..50 {
            written.push(write(writer, n).await);
        }
        written
    };
    let kill = async {
        retried(async || member.get("key/0/010", FRESH).await?.ok_or_else(not_yet)).await;
        nodes[leader].kill();
    };
    let (one, two, ()) = tokio::join!(writer(0), writer(1), kill);
    let stored = member.scan(.., FRESH).collect().await.unwrap();
    let stored = Vec::from_iter(
        stored.iter().map(|record| (record.seq, String::from_utf8_lossy(&record.value).into())),
    );
    assert_eq!(stored, [one, two].concat());
    assert_eq!(member.put("last", "1").await.unwrap(), Seq(100), "no retry was stored twice");
    assert_eq!(nodes[1 - leader].get("/last").is(200).body, b"1");

    // Without a leader, the error says that nothing was written.
    nodes[1 - leader].kill();
    wait_until_async("the member knows no leader", || member.leader().is_none()).await;
    assert_eq!(member.put("refused", "1").await.unwrap_err().code(), Code::NoQuorum);
    assert_eq!(member.get("last", FRESH).await.unwrap_err().code(), Code::NoQuorum);
    assert_eq!(member.get("last", Consistency::Stale).await.unwrap().unwrap(), "1");

    // The directory is that of an ordinary node.
    member.shutdown().await.unwrap();
    let successor = specs[2].start();
    nodes[0].restart();
    successor.wait_ready();
    assert_eq!(successor.get("/last").is(200).body, b"1");
    successor.get("/refused").is_problem(404, "not-found");
}

fn not_yet() -> scribe_ledger::Error {
    scribe_ledger::Error::new(Code::Unavailable, "not yet")
}

#[tokio::test]
async fn a_member_that_is_removed_ends_with_that_error() {
    let home = tempfile::tempdir().unwrap();
    let specs = specs(home.path(), &[]);
    let nodes = [specs[0].start(), specs[1].start()];
    let member = start_ready(specs[2].member_options()).await;
    wait_voters(&nodes[0], &[1, 2, 3]);
    wait_until("the member is removed", || {
        nodes[0].call("DELETE", "/api/v1/cluster/nodes/3", &[], b"").status < 300
    });
    let why = timeout(PATIENCE, member.stopped()).await.unwrap().unwrap_err();
    assert_eq!(why.code(), Code::Conflict, "{why}");
    assert_eq!(member.put("key", "value").await.unwrap_err(), why);
    assert_eq!(member.get("key", Consistency::Stale).await.unwrap_err(), why);
    assert_eq!(
        (member.role(), member.ready().await, member.shutdown().await),
        (Role::Stopped, Err(why.clone()), Err(why))
    );
}

#[tokio::test]
async fn reads_go_through_many_pages_and_survive_a_restart() {
    let home = tempfile::tempdir().unwrap();
    let spec = Spec::new(home.path(), 1);
    let mut options = spec.member_options();
    options.serves_http = true;
    let member = start_ready(options.clone()).await;
    assert_eq!(Member::start(options.clone()).await.unwrap_err().code(), Code::Io, "the directory is locked");
    let mut batch = Batch::new();
    for n in 0..2_500 {
        batch.put(format!("key/{n:04}"), "value").unwrap().put("counter", n.to_string()).unwrap();
    }
    member.apply_batch(batch, None).await.unwrap();
    member.delete("counter").await.unwrap();

    let mut scan = member.scan(Keys::with_prefix("key/"), FRESH);
    assert_eq!(scan.next().await.unwrap().unwrap().key, "key/0000");
    member.put("key/9999", "later").await.unwrap();
    assert_eq!(scan.collect().await.unwrap().len(), 2_499, "a scan is as of its first page");
    let events = member.append_events("audit", ["one", "two"], Some("once")).await.unwrap();
    member.shutdown().await.unwrap();
    assert_ne!(member.put("key", "value").await.unwrap_err().advice(), Advice::Retry);

    let member = start_ready(options).await;
    assert_eq!(member.append_events("audit", ["one", "two"], Some("once")).await.unwrap(), events);
    let history = member.history("counter", FRESH).collect().await.unwrap();
    assert_eq!((history.len(), history[0].op, &history[1].value[..]), (2_501, Op::Delete, &b"2499"[..]));
    assert_eq!(member.get("counter", FRESH).await.unwrap(), None);
    assert!(member.history("never", FRESH).collect().await.unwrap().is_empty());
    assert_eq!(member.scan("key/2498".."key/9999", FRESH).collect().await.unwrap().len(), 2);
    for (refused, code) in [
        (member.apply_batch(Batch::new(), None).await, Code::Malformed),
        (member.apply_batch(batch_of("a", "b"), Some("")).await, Code::Malformed),
        (member.apply_batch(batch_of("a", "b"), Some("once")).await, Code::IdempotencyMismatch),
        (member.append_events("audit", [""; 0], None).await, Code::Malformed),
        (member.append_events("no/name", ["one"], None).await, Code::InvalidKey),
    ] {
        assert_eq!(refused.unwrap_err().code(), code);
    }
    let mut client = process::connect(member.http_addr().unwrap(), PATIENCE).unwrap();
    assert_eq!(client.get("/key%2F9999").is(200).body, b"later");
    client.call("GET", "/key%2F9999", &[("Host", "elsewhere.example")], b"").is_problem(403, "forbidden");
    client.post("/api/v1/config/reload", "application/json", "").is_problem(400, "invalid-config");
    member.shutdown().await.unwrap();
}

#[tokio::test]
async fn wrong_settings_are_refused_before_the_disk_is_touched() {
    let home = tempfile::tempdir().unwrap();
    let refusal = async |change: fn(&mut Config)| {
        let mut config = Config::default();
        config.node.data_dir = home.path().join("data");
        change(&mut config);
        let error = Member::start(config).await.unwrap_err();
        assert_eq!(error.code(), Code::InvalidConfig);
        error.message().to_owned()
    };
    assert!(refusal(|config| config.node.id = 0).await.contains("node.id"));
    assert!(refusal(|config| config.cluster.peers = vec!["no port".into()]).await.contains("cluster.peers"));
    assert!(
        refusal(|config| config.consensus.heartbeat_interval_ms = 900).await.contains("(set by the program)")
    );
    assert!(refusal(|config| config.profile = "absent.toml".into()).await.contains("absent.toml not found"));
    assert!(!home.path().join("data").exists());
}

#[tokio::test]
async fn a_member_and_a_ledger_run_with_what_a_node_prints() {
    let home = tempfile::tempdir().unwrap();
    let mut config = Config::default();
    (config.profile, config.ledger.key_proofs) = ("low-disk".into(), true);
    (config.node.data_dir, config.node.memory_limit) = (home.path().join("data"), 512 << 20);
    (config.network.raft_tcp_port, config.wal.file_bytes) = (0, 1 << 20);
    let same = [
        ("PROFILE", "low-disk"),
        ("LEDGER_KEY_PROOFS", "true"),
        ("NODE_MEMORY_LIMIT", "512MiB"),
        ("NETWORK_RAFT_TCP_PORT", "0"),
        ("WAL_FILE_BYTES", "1MiB"),
    ];
    let mut node = Command::new(env!("CARGO_BIN_EXE_scribe-node"));
    node.args(["--print-config", "--data-dir"]).arg(&config.node.data_dir).env_clear();
    let printed = node.envs(same.map(|(name, value)| (format!("SCRIBE_{name}"), value))).output().unwrap();
    let file = home.path().join("printed.toml");
    fs::write(&file, printed.stdout).unwrap();
    let args = NodeArgs { config: Some(file), ..NodeArgs::default() };
    let printed = Config::load(&args, std::iter::empty()).unwrap();
    assert_eq!(printed.storage.segment_size, 16 << 20);

    let member = start_ready(config.clone()).await;
    assert_eq!(member.config(), &printed);
    member.shutdown().await.unwrap();
    fs::remove_dir_all(&config.node.data_dir).unwrap();
    assert_eq!(Ledger::open_with(&config).unwrap().config(), &printed);
}

#[tokio::test]
async fn a_history_passes_erased_versions_and_names_them() {
    let home = tempfile::tempdir().unwrap();
    let mut options = Spec::new(home.path(), 1).member_options();
    let ledger = &mut options.config.ledger;
    (ledger.retention, ledger.retention_notice_secs, ledger.retention_check_secs) = (true, 0, 1);
    options.serves_http = true;
    let member = start_ready(options).await;
    for n in 0..6 {
        assert_eq!(member.put("key", n.to_string()).await.unwrap(), Seq(n));
    }
    let mut client = process::connect(member.http_addr().unwrap(), PATIENCE).unwrap();
    client.post("/api/v1/erasures", "application/json", r#"{"seqs":[0,2,3],"reason":"test"}"#).is(202);
    wait_until("they are erased", || client.get("/api/v1/records/3").status == 403);

    let (mut history, mut values) = (member.history("key", FRESH), Vec::new());
    while let Some(version) = history.next().await.unwrap() {
        values.push(version.value);
    }
    assert_eq!(values, ["5", "4", "1"]);
    assert_eq!(history.removed(), [3, 2, 0].map(Seq));

    let seq = member.append_events("audit", ["secret"], None).await.unwrap().first_seq;
    client
        .post("/api/v1/erasures", "application/json", format!(r#"{{"seqs":[{seq}],"reason":"test"}}"#))
        .is(202);
    wait_until("the event is erased", || client.get(&format!("/api/v1/records/{seq}")).status == 403);
    let key = format!("audit/{:016x}", seq.0);
    assert_eq!(member.get(&key, FRESH).await.unwrap_err().code(), Code::Erased);
    let http = Client::new(&format!("http://{}", member.http_addr().unwrap())).unwrap();
    for client in [http.clone(), http.with_grpc().unwrap()] {
        let error = client.get(key.as_bytes(), &ReadOptions::default()).await.unwrap_err();
        assert_eq!((error.status(), error.code()), (Some(410), Some(Code::Erased)));
    }
    member.shutdown().await.unwrap();
    assert_eq!(member.get(&key, FRESH).await.unwrap_err().code(), Code::Conflict);
}

#[tokio::test]
async fn events_that_are_too_large_are_refused_at_the_first_that_does_not_fit() {
    let home = tempfile::tempdir().unwrap();
    let member = start_ready(Spec::new(home.path(), 1).member_options()).await;
    let ledger = Ledger::temp().unwrap();
    let (zeros, asked) = (vec![0; (64 << 20) + 1], Cell::new(0));
    for (bytes, asked_max) in [(zeros.len(), 1), (1 << 20, 256)] {
        let endless = || std::iter::repeat(&zeros[..bytes]).inspect(|_| asked.set(asked.get() + 1));
        assert_eq!(member.append_events("s", endless(), None).await.unwrap_err().code(), Code::TooLarge);
        assert!(asked.take() <= asked_max);
        assert_eq!(ledger.append_events("s", endless()).unwrap_err().code(), Code::TooLarge);
        assert!(asked.take() <= asked_max);
    }
    assert_eq!(member.append_events("s", ["fits"], None).await.unwrap().first_seq, Seq(0));
    member.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_put_that_names_the_next_position_is_no_event_on_any_member() {
    let home = tempfile::tempdir().unwrap();
    let specs = specs(home.path(), &[]);
    let nodes = [specs[0].start(), specs[1].start()];
    let member = start_ready(specs[2].member_options()).await;
    let batch = || batch_of("block/0000000000000000", "value");
    assert_eq!(retried(async || member.apply_batch(batch(), Some("once")).await).await.first_seq, Seq(1));
    for node in &nodes {
        node.wait_ready();
        assert_eq!(node.get("/block/0000000000000000").is(200).header("scribe-seq"), Some("1"));
    }
    member.shutdown().await.unwrap();
}

/// Runs itself in a process of its own, because the working directory belongs to all threads.
#[test]
fn relative_paths_stay_where_they_were_when_the_program_changes_its_directory() {
    if std::env::var_os("MEMBER_TEST_HOME").is_none() {
        let home = tempfile::tempdir().unwrap();
        return run_alone(
            "relative_paths_stay_where_they_were_when_the_program_changes_its_directory",
            home.path(),
        );
    }
    let home = std::env::current_dir().unwrap();
    let small = [("STORAGE_SEGMENT_SIZE", "32KiB"), ("STORAGE_ARCHIVE_DIR", "archive")];
    let options = Spec::new("".as_ref(), 1).with(&small).member_options();
    let mut config = Config::default();
    (config.node.data_dir, config.storage.segment_size) = ("ledger".into(), 32 << 10);
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let (member, ledger) = (start_ready(options).await, Ledger::open_with(&config).unwrap());
        fs::create_dir("elsewhere").unwrap();
        std::env::set_current_dir("elsewhere").unwrap();
        for _ in 0..4 {
            member.put("key", [7; 40_000]).await.unwrap();
            ledger.put("key", [7; 40_000]).unwrap();
        }
        for dir in ["node1", "ledger"] {
            let third = home.join(dir).join("segments/segment-00000000000000000002.seg");
            wait_until_async("the segments are sealed", || third.exists()).await;
        }
        wait_until_async("the archive is in use", || home.join("archive").exists()).await;
        assert_eq!(member.history("key", FRESH).collect().await.unwrap().len(), 4);
        member.shutdown().await.unwrap();
        ledger.close().unwrap();
    });
    assert_eq!(fs::read_dir(".").unwrap().count(), 0);
}

/// Runs a test of this module in a process of its own, in `home`. A service manager would listen at `notify` there.
fn run_alone(test: &str, home: &Path) {
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args(["--exact", &format!("member::{test}"), "--nocapture"]).current_dir(home);
    command.env("MEMBER_TEST_HOME", home).env("NOTIFY_SOCKET", home.join("notify"));
    let output = command.output().unwrap();
    let said = String::from_utf8_lossy(&output.stdout);
    // The members have a port for clients in their settings and serve none, and the process has no subscriber.
    let warned = String::from_utf8_lossy(&output.stderr);
    let is_of_port = |line: &str| line.starts_with("scribe-ledger: a member ignores network.client_port: ");
    assert!(
        said.contains("1 passed") && !warned.is_empty() && warned.lines().all(is_of_port),
        "{said}{warned}"
    );
}

/// The caught signals, the limits and the names of the threads.
fn process_state() -> (String, String, BTreeSet<String>) {
    let read = |path: &Path| fs::read_to_string(path).unwrap_or_default();
    let caught = read("/proc/self/status".as_ref())
        .lines()
        .find(|line| line.starts_with("SigCgt"))
        .unwrap()
        .to_owned();
    let threads =
        fs::read_dir("/proc/self/task").unwrap().map(|task| read(&task.unwrap().path().join("comm")));
    (caught, read("/proc/self/limits".as_ref()), threads.filter(|name| !name.is_empty()).collect())
}

/// Runs itself in a process of its own, where no other test has changed anything.
#[test]
fn a_member_leaves_its_process_as_it_was() {
    let Some(home) = std::env::var_os("MEMBER_TEST_HOME") else {
        let home = tempfile::tempdir().unwrap();
        let manager = std::os::unix::net::UnixDatagram::bind(home.path().join("notify")).unwrap();
        run_alone("a_member_leaves_its_process_as_it_was", home.path());
        manager.set_nonblocking(true).unwrap();
        assert!(manager.recv(&mut [0; 64]).is_err(), "the service manager was notified");
        return;
    };
    setrlimit(Resource::Nofile, Rlimit { current: Some(1_000), ..getrlimit(Resource::Nofile) }).unwrap();
    let (caught, limits, threads) = process_state();
    // A runtime of one thread, without timers or sockets.
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    runtime.block_on(async {
        let spec = Spec::new(home.as_ref(), 1);
        for round in 0..3 {
            let member = Member::start(spec.member_options()).await.unwrap();
            // The first round shuts down a member that is still starting.
            if round > 0 {
                member.ready().await.unwrap();
                assert_eq!(member.put("key", "value").await.unwrap(), Seq(round - 1));
            }
            member.shutdown().await.unwrap();
        }
        let waiting =
            Member::start(specs(&Path::new(&home).join("trio"), &[])[0].member_options()).await.unwrap();
        assert_eq!(waiting.role(), Role::Starting);
        assert_eq!(waiting.put("key", "value").await.unwrap_err().code(), Code::Unavailable);
        waiting.shutdown().await.unwrap();
    });
    let after = process_state();
    assert_eq!((after.0, after.1), (caught, limits));
    assert!(!tracing::dispatcher::has_been_set());
    // Only the pools stay that all members of a process share, and those are idle.
    let is_pool = |name: &String| ["parallel", "search", "digests"].iter().any(|pool| name.starts_with(pool));
    wait_until("the threads have ended", || process_state().2.difference(&threads).all(is_pool));
}
