//! A public log as C2SP's tlog-tiles describes one: signed checkpoints, tiles and bundles of entries, and nothing else. Or one
//! that lies in one way at a time, or a ledger with its list of heads.

use std::{
    io::{BufRead, BufReader, Write},
    net::{Shutdown, SocketAddr, TcpListener, TcpStream},
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    thread,
};

use flate2::{Compression, write::GzEncoder};
use scribe_ledger::proof::{
    Hash,
    checkpoint::Checkpoint,
    hash::{leaf_hash, node_hash},
    key::Signer,
    key_map::HeadAt,
    leaf::Leaf,
    note::Note,
};

pub const ORIGIN: &str = "logs.example/mock";

/// What is not as it should be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lie {
    Nothing,
    /// Every entry from this one on is another than it was, and the tree with them.
    Fork(u64),
    /// This entry is not the one that its tree has.
    Entry(u64),
    /// Somebody else signs.
    Key,
    /// It has no entries, only tiles: many logs are so.
    NoEntries,
    /// It does not have what it has signed for.
    NoTiles,
    /// No lie: the key has another name than the origin.
    KeyName,
}

/// The leaves of a Scribe ledger, and the heads that its server lists.
#[derive(Debug)]
pub struct Ledger {
    pub leaves: Vec<Leaf>,
    pub heads: Vec<HeadAt>,
}

#[derive(Clone, Debug)]
struct Shown {
    size: u64,
    lie: Lie,
    ledger: Option<Arc<Ledger>>,
    bundles_served: Arc<AtomicU64>,
}

/// Serves below `/mock` until it is dropped. `/moved` redirects there, and other paths to themselves.
pub struct TileLog {
    shown: Arc<Mutex<Shown>>,
    ends: Arc<AtomicBool>,
    addr: SocketAddr,
}

impl TileLog {
    pub fn start(size: u64) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let addr = listener.local_addr().unwrap();
        let shown = Arc::new(Mutex::new(Shown {
            size,
            lie: Lie::Nothing,
            ledger: None,
            bundles_served: Arc::default(),
        }));
        let ends = Arc::new(AtomicBool::new(false));
        let (log, ending) = (shown.clone(), ends.clone());
        thread::spawn(move || {
            for stream in listener.incoming() {
                if ending.load(Ordering::Acquire) {
                    return;
                }
                let shown = log.lock().unwrap().clone();
                // A client that goes away is no concern of the log's.
                let _ = stream.and_then(|stream| answer(&stream, &shown));
            }
        });
        Self { shown, ends, addr }
    }

    pub fn url(&self) -> String {
        format!("http://{}/mock/", self.addr)
    }

    pub fn show(&self, size: u64, lie: Lie) {
        let mut shown = self.shown.lock().unwrap();
        (shown.size, shown.lie) = (size, lie);
    }

    pub fn show_ledger(&self, ledger: Ledger) {
        let mut shown = self.shown.lock().unwrap();
        (shown.size, shown.ledger) = (ledger.leaves.len() as u64, Some(Arc::new(ledger)));
    }

    pub fn bundles_served(&self) -> u64 {
        self.shown.lock().unwrap().bundles_served.load(Ordering::Relaxed)
    }
}

impl Drop for TileLog {
    fn drop(&mut self) {
        self.ends.store(true, Ordering::Release);
        // Wakes the thread that waits for a connection.
        let _ = TcpStream::connect(self.addr);
    }
}

pub fn signer() -> Signer {
    Signer::from_seed(ORIGIN, &[7; 32]).unwrap()
}

pub fn renamed_signer() -> Signer {
    Signer::from_seed("logs.example", &[7; 32]).unwrap()
}

fn answer(stream: &TcpStream, shown: &Shown) -> std::io::Result<()> {
    let mut reader = BufReader::new(stream);
    let mut first = String::new();
    reader.read_line(&mut first)?;
    let mut headers = String::new();
    while reader.read_line(&mut headers)? > 2 {}
    let path = first.split(' ').nth(1).unwrap_or_default();
    let location = format!("Location: {}\r\n", path.replace("/moved/", "/mock/"));
    let is_redirected = !path.starts_with("/mock/");
    let path = path.trim_start_matches("/mock/");
    let (status, coding, body) = match shown.resource(path) {
        _ if is_redirected => ("302 Found", location.as_str(), Vec::new()),
        _ if headers.contains("authorization:") => ("400 Bad Request", "", Vec::new()),
        // The specification lets logs compress entries without being asked.
        Some(body) if path.contains("entries") => {
            let mut gzip = GzEncoder::new(Vec::new(), Compression::fast());
            gzip.write_all(&body)?;
            ("200 OK", "Content-Encoding: gzip\r\n", gzip.finish()?)
        }
        Some(body) => ("200 OK", "", body),
        None => ("404 Not Found", "", Vec::new()),
    };
    let length = body.len();
    let head = format!("HTTP/1.1 {status}\r\nConnection: close\r\n{coding}Content-Length: {length}\r\n\r\n");
    (&*stream).write_all(&[head.as_bytes(), &body].concat())?;
    stream.shutdown(Shutdown::Write)
}

impl Shown {
    fn entry(&self, index: u64) -> Vec<u8> {
        if let Some(ledger) = &self.ledger {
            return ledger.leaves[index as usize].encode().to_vec();
        }
        let history = if matches!(self.lie, Lie::Fork(from) if index >= from) { "other" } else { "module" };
        format!("example.com/{history}/{index} v1.0.{index}").into_bytes()
    }

    /// The Merkle tree hash of some entries, as RFC 6962 defines it.
    fn root(&self, from: u64, to: u64) -> Hash {
        match to - from {
            0 => Hash::EMPTY_ROOT,
            1 => leaf_hash(&self.entry(from)),
            count => {
                let middle = from + (1 << (count - 1).ilog2());
                node_hash(&self.root(from, middle), &self.root(middle, to))
            }
        }
    }

    fn resource(&self, path: &str) -> Option<Vec<u8>> {
        if path == "checkpoint" {
            let signer = match self.lie {
                Lie::Key => Signer::from_seed(ORIGIN, &[8; 32]).unwrap(),
                Lie::KeyName => renamed_signer(),
                _ => signer(),
            };
            let checkpoint = Checkpoint::new(ORIGIN, self.size, self.root(0, self.size)).unwrap();
            return Some(Note::sign(checkpoint.to_string(), &signer).unwrap().to_string().into_bytes());
        }
        if let Some(query) = path.strip_prefix("api/v1/proofs/heads?from=") {
            let listed = query.split('&').next()?.parse().ok()?..self.size;
            let heads = self.ledger.as_ref()?.heads.iter().filter(|head| listed.contains(&head.seq));
            return Some(serde_json::json!({ "heads": heads.collect::<Vec<_>>() }).to_string().into_bytes());
        }
        let (level, place) = path.strip_prefix("tile/")?.split_once('/')?;
        let (index, width) = match place.split_once(".p/") {
            Some((index, width)) => (index, width.parse().ok()?),
            None => (place, 256),
        };
        let index = index.replace(['x', '/'], "").parse::<u64>().ok()?;
        let is_entries = level == "entries";
        let span = 256u64.pow(if is_entries { 0 } else { level.parse().ok()? });
        let first = index * 256;
        // A partial tile is gone as soon as there is a full one.
        let is_there =
            (first + width) * span <= self.size && (width == 256 || (first + 256) * span > self.size);
        if !is_there || self.lie == Lie::NoTiles || (is_entries && self.lie == Lie::NoEntries) {
            return None;
        }
        self.bundles_served.fetch_add(is_entries.into(), Ordering::Relaxed);
        let mut out = Vec::new();
        for n in first..first + width {
            if is_entries {
                let entry =
                    if self.lie == Lie::Entry(n) { b"example.com/planted".to_vec() } else { self.entry(n) };
                out.extend((entry.len() as u16).to_be_bytes());
                out.extend(entry);
            } else {
                out.extend(self.root(n * span, (n + 1) * span).0);
            }
        }
        Some(out)
    }
}
