//! One simulated node, whose events can be put into each state.

use std::{
    collections::BTreeSet,
    io,
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
    time::Duration,
};

use scribe_ledger::{
    config::{NodeArgs, Settings},
    env::{Clock, Env, Io},
    raft::Sabotage,
    segment::{BlockCache, Segment},
    sim::{SimIo, sim_env},
};
use serde_json::{Value, json};
use support::{
    sim::MemberClock,
    wait::holds_within,
    way::{self, Behind, Way},
};
use tokio::time::{Instant, sleep};

use crate::simulation::tenants::{
    ledger::{Answer, Ledger},
    script::Call,
};

pub const ROOT: &str = "the-long-key-of-the-admin";

/// May read the streams that begin with `acme-`.
pub const ACME: &str = "the-long-key-of-the-tenant";

/// In simulated time.
const PATIENCE: Duration = Duration::from_mins(5);
const STEP: Duration = Duration::from_millis(200);

const ENVIRONMENT: [(&str, &str); 11] = [
    ("SECURITY_AUTH_ENABLED", "true"),
    ("NODE_DATA_DIR", "/ledger"),
    ("WAL_FILE_BYTES", "1MiB"),
    ("WAL_GROUP_BYTES_MAX", "256KiB"),
    ("WAL_DISK_FREE_BYTES_MIN", "0"),
    ("CONSENSUS_HEARTBEAT_INTERVAL_MS", "500"),
    ("CONSENSUS_ELECTION_TIMEOUT_MS", "2000"),
    ("STORAGE_SEGMENT_AGE_MAX", "700h"),
    ("STORAGE_TIERING_LOCAL_BYTES_MAX", "1"),
    ("STORAGE_TIERING_AGE_THRESHOLD_SECS", "7200"),
    ("STORAGE_TIERING_CACHE_DISK_SIZE", "0"),
];

/// The files that a node cannot open.
#[derive(Clone, Copy, Debug)]
pub enum Hidden {
    Nothing,
    /// Also those in the archive.
    Filters,
    Archive,
}

fn is_in(path: &Path, dir: &str) -> bool {
    path.iter().any(|part| part == dir)
}

/// What a node has read since its start.
#[derive(Debug, Default)]
struct Reads {
    count: u64,
    /// The archive's objects of segments.
    objects: BTreeSet<PathBuf>,
}

#[derive(Debug)]
struct Hiding(SimIo, Hidden, Arc<Mutex<Reads>>);

impl Way for Hiding {
    fn disk(&self, _: &Path) -> &dyn Io {
        &self.0
    }

    fn pass<T>(&self, call: way::Call, path: &Path, make: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        match (call, self.1) {
            (way::Call::Open(_), Hidden::Filters) if is_in(path, "search") => {
                Err(io::ErrorKind::NotFound.into())
            }
            (way::Call::Open(_), Hidden::Archive) if is_in(path, "archive") => {
                Err(io::Error::other("the archive is away"))
            }
            (way::Call::Read, _) => {
                let mut reads = self.2.lock().unwrap();
                reads.count += 1;
                reads
                    .objects
                    .extend((is_in(path, "archive") && is_in(path, "segments")).then(|| path.to_owned()));
                make()
            }
            _ => make(),
        }
    }
}

pub struct Site {
    disk: SimIo,
    clock: Arc<MemberClock>,
    sabotage: Sabotage,
    ledger: Ledger,
    reads: Arc<Mutex<Reads>>,
}

impl Site {
    pub async fn start(seed: u64, sabotage: Sabotage) -> Self {
        Self::open(SimIo::new(seed), Arc::default(), sabotage, Hidden::Nothing).await
    }

    async fn open(disk: SimIo, clock: Arc<MemberClock>, sabotage: Sabotage, hidden: Hidden) -> Self {
        let keys = format!("root:admin:{ROOT},acme:read-only@acme-:{ACME}");
        let environment = ENVIRONMENT.into_iter().chain([("SECURITY_AUTH_API_KEYS", keys.as_str())]);
        let environment = environment.map(|(name, value)| (format!("SCRIBE_{name}"), value.to_owned()));
        let settings = Settings::load(&NodeArgs::default(), environment).unwrap();
        let reads = Arc::<Mutex<Reads>>::default();
        let io = Arc::new(Behind::new(Hiding(disk.clone(), hidden, reads.clone())));
        let env = Env { io, clock: clock.clone(), ..sim_env(&disk, clock.now_ms()) };
        let ledger = Ledger::start(env, &settings, sabotage).await;
        // The node takes its feature level, and examines its filters.
        sleep(Duration::from_secs(10)).await;
        Self { disk, clock, sabotage, ledger, reads }
    }

    pub async fn restart(self, hidden: Hidden) -> Self {
        self.ledger.stop().await;
        Self::open(self.disk, self.clock, self.sabotage, hidden).await
    }

    pub async fn restart_with(self, sabotage: Sabotage) -> Self {
        Self { sabotage, ..self }.restart(Hidden::Nothing).await
    }

    pub async fn stop(self) {
        self.ledger.stop().await;
    }

    pub fn now_ms(&self) -> u64 {
        self.clock.now_ms()
    }

    /// The reads of files since the start, those in the archive among them.
    pub fn reads(&self) -> u64 {
        self.reads.lock().unwrap().count
    }

    /// How many of the archive's segments were read since the last call.
    pub fn take_downloaded(&self) -> usize {
        std::mem::take(&mut self.reads.lock().unwrap().objects).len()
    }

    /// The files outside the archive whose paths have this text.
    fn files(&self, text: &str) -> Vec<PathBuf> {
        let mut paths = self.disk.paths();
        paths.retain(|path| !is_in(path, "archive") && path.to_string_lossy().contains(text));
        paths
    }

    /// Seals the unsealed events, and waits for their filter.
    pub async fn seal(&self) {
        let filters = self.files("search/segment-").len();
        self.write("POST", "/api/v1/seal", "application/json", "{}".into()).await;
        assert!(holds_within(PATIENCE, STEP, || self.files("search/segment-").len() > filters).await);
    }

    /// Waits until the sealed events are converted, and some of them to tables.
    pub async fn await_tables(&self) {
        let give_up = Instant::now() + PATIENCE;
        while self.get(ROOT, "/metrics", &[]).await["search"]["unconverted_segments"] != 0 {
            assert!(Instant::now() < give_up, "segments still wait for their conversion");
            sleep(STEP).await;
        }
        let open = |path: &PathBuf| Segment::open(&self.disk, path, BlockCache::scratch()).unwrap();
        assert!(self.files(".seg").iter().any(|path| open(path).has_tables()));
    }

    /// Has all sealed events leave the node.
    pub async fn go_cold(&self) {
        let segments = self.files(".seg");
        assert!(!segments.is_empty());
        // The newest segment stays.
        self.write("PUT", "/key", "text/plain", "value".into()).await;
        self.write("POST", "/api/v1/seal", "application/json", "{}".into()).await;
        self.clock.set_ahead_ms(12_000_000);
        let have_left = || self.files(".seg").iter().all(|path| !segments.contains(path));
        assert!(holds_within(PATIENCE, STEP, have_left).await, "{:?}", self.disk.paths());
        // The filters are cut to their heads.
        sleep(Duration::from_secs(20)).await;
    }

    async fn write(&self, method: &str, path: &str, content_type: &str, body: String) {
        let mut call = Call::parse(&format!("{method} {path}\nContent-Type: {content_type}"));
        call.body = body;
        let (answer, _) = self.ledger.call(&call, ROOT, Instant::now() + PATIENCE).await;
        assert!(answer.is_success(), "{method} {path}: {answer}");
    }

    pub async fn set(&self, pattern: &str, settings: &Value) {
        self.write("PUT", &format!("/api/v1/streams/{pattern}"), "application/json", settings.to_string())
            .await;
    }

    pub async fn send(&self, stream: &str, lines: impl IntoIterator<Item = String>) {
        let body = Vec::from_iter(lines).join("\n");
        self.write("POST", &format!("/api/v1/events/{stream}"), "text/plain", body).await;
    }

    /// Pushes entries as Loki's shippers do: each has labels, nanoseconds and a line.
    pub async fn push(&self, stream: &str, entries: impl IntoIterator<Item = (Value, u64, String)>) {
        let entry = |(labels, ns, line): (Value, u64, String)| json!({"stream": labels, "values": [[ns.to_string(), line]]});
        let body = json!({"streams": Value::from_iter(entries.into_iter().map(entry))});
        self.post_json(&format!("{stream}/loki/api/v1/push"), &body).await;
    }

    /// Posts to a route below `/api/v1/events`.
    pub async fn post_json(&self, route: &str, body: &Value) {
        self.write("POST", &format!("/api/v1/events/{route}"), "application/json", body.to_string()).await;
    }

    pub async fn try_get(&self, key: &str, path: &str, params: &[(&str, String)]) -> Answer {
        let mut call = Call::parse(&format!("GET {path}"));
        call.query = format!(
            "?{}",
            url::form_urlencoded::Serializer::new(String::new()).extend_pairs(params).finish()
        );
        self.ledger.call(&call, key, Instant::now() + PATIENCE).await.0
    }

    pub async fn get(&self, key: &str, path: &str, params: &[(&str, String)]) -> Value {
        let answer = self.try_get(key, path, params).await;
        assert!(answer.status == 200, "{path} {params:?}: {answer}");
        serde_json::from_str(&answer.body).unwrap()
    }

    pub async fn loki(&self, key: &str, route: &str, params: &[(&str, String)]) -> Value {
        self.get(key, &format!("/api/loki/api/v1/{route}"), params).await
    }
}

/// The nanoseconds and lines of one of Loki's answers, oldest first.
pub fn entries(answer: &Value) -> Vec<(u64, String)> {
    let streams = answer["data"]["result"].as_array().unwrap();
    let values = streams.iter().flat_map(|stream| stream["values"].as_array().unwrap());
    let entry =
        |entry: &Value| (entry[0].as_str().unwrap().parse().unwrap(), entry[1].as_str().unwrap().into());
    let mut entries = Vec::from_iter(values.map(entry));
    entries.sort();
    entries
}
