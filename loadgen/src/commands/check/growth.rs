//! Watches a node that grows with a long load: what it costs and how far it is, again and again until the load is over.
//!
//! Takes samples in a thread of its own; `tenths` makes of them what is shown.

use std::{
    collections::BTreeMap,
    sync::mpsc::{self, RecvTimeoutError, Sender},
    thread::{self, JoinHandle},
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use serde_json::Value as Json;

use super::tenths::{Sample, tenths};
use crate::{
    measure::{
        measured::{Measured, Tenth},
        process::{Process, Thread},
        server,
        storage::bytes_in,
    },
    nodes::Node,
};

/// Between two samples: so long, and longer in a load that has gone on for longer.
const EVERY_MIN: Duration = Duration::from_millis(100);
const SAMPLES: u32 = 150;
/// How long the node may take to say how far it is: it has much to do.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(10);

/// A node that is being watched.
pub struct Growth {
    over: Sender<()>,
    watching: JoinHandle<Result<Vec<Sample>, String>>,
}

impl Growth {
    /// Begins to watch.
    ///
    /// # Errors
    /// When the node does not say how far it is, or this system not what it costs.
    pub fn watch(node: &Node) -> Result<Self, String> {
        let mut watch = Watch { node: node.clone(), threads: Threads::default() };
        let mut samples = vec![watch.sample()?];
        let (over, is_over) = mpsc::channel();
        let watching = thread::spawn(move || {
            let began = Instant::now();
            loop {
                let wait = EVERY_MIN.max(began.elapsed() / SAMPLES);
                let over = is_over.recv_timeout(wait) != Err(RecvTimeoutError::Timeout);
                match watch.sample() {
                    Ok(sample) => samples.push(sample),
                    Err(why) if over => return Err(why),
                    // A node that was too busy is asked again.
                    Err(_) => {}
                }
                if over {
                    return Ok(samples);
                }
            }
        });
        Ok(Self { over, watching })
    }

    /// The load is over, and this is what was measured of it.
    ///
    /// # Errors
    /// When the node does not answer any more.
    pub fn finish(self, load: &Measured) -> Result<Vec<Tenth>, String> {
        drop(self.over);
        let samples = self.watching.join().map_err(|_| "the thread that watched the node panicked")??;
        let began = load.began_unix_ms as f64 / 1e3;
        Ok(tenths(samples, began, began + load.elapsed.as_secs_f64()))
    }
}

struct Watch {
    node: Node,
    threads: Threads,
}

impl Watch {
    fn sample(&mut self) -> Result<Sample, String> {
        let Node { url, pid, dir, .. } = &self.node;
        let status = server::status(url, ANSWER_TIME_MAX).unwrap_or_default();
        let at = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64();
        let position = |name: &str| {
            let position = status.pointer(&format!("/records/{name}")).and_then(Json::as_u64);
            position.ok_or_else(|| format!("{name} count not found in the node's /api/v1/status"))
        };
        let (applied, archived) = (position("applied")?, position("archived")?);
        let process = Process { pid: *pid };
        let unknown = || "cannot read the node's resource usage from /proc".to_owned();
        let cpu_secs = process.cpu_secs().ok_or_else(unknown)?;
        Ok(Sample {
            at,
            applied,
            archived,
            cpu_secs: self.threads.add_up(*pid, process.threads(), cpu_secs),
            rss_bytes: process.rss_bytes().ok_or_else(unknown)?,
            peak_rss_bytes: process.peak_rss_bytes().ok_or_else(unknown)?,
            disk_bytes: bytes_in(dir),
            written_bytes: process.disk_bytes().ok_or_else(unknown)?,
        })
    }
}

/// What threads have cost by name, those that have ended included.
#[derive(Default)]
struct Threads {
    seen: BTreeMap<u32, Thread>,
    ended: BTreeMap<String, f64>,
    others_secs: f64,
}

/// What cannot be said of any thread by its name.
pub const OTHERS: &str = "others";

impl Threads {
    /// `all_secs` is what the kernel says of the process: it knows also what threads cost between the last look and
    /// their end.
    fn add_up(&mut self, pid: u32, now: Vec<Thread>, all_secs: f64) -> BTreeMap<String, f64> {
        let now: BTreeMap<u32, Thread> = now.into_iter().map(|thread| (thread.id, thread)).collect();
        for (id, thread) in std::mem::take(&mut self.seen) {
            // Another thread may have got its number.
            let goes_on = now.get(&id).is_some_and(|now| now.cpu_secs >= thread.cpu_secs);
            if !goes_on {
                *self.ended.entry(group(pid, &thread)).or_default() += thread.cpu_secs;
            }
        }
        let mut sums = self.ended.clone();
        for thread in now.values() {
            *sums.entry(group(pid, thread)).or_default() += thread.cpu_secs;
        }
        self.seen = now;
        let known: f64 = sums.values().sum();
        // The kernel counts the whole process more roughly than its threads: what was left over once is not taken back.
        self.others_secs = self.others_secs.max(all_secs - known);
        *sums.entry(OTHERS.to_owned()).or_default() += self.others_secs;
        sums
    }
}

/// Threads that do the same have the same name, but for a number. The runtime's have that of their library, and the
/// first one that of the program.
fn group(pid: u32, thread: &Thread) -> String {
    if thread.id == pid || thread.name.starts_with("tokio-") {
        return "runtime".to_owned();
    }
    let name = thread.name.trim_end_matches(|c: char| c.is_ascii_digit() || "-:# ".contains(c));
    if name.is_empty() { OTHERS } else { name }.to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn thread(id: u32, name: &str, cpu_secs: f64) -> Thread {
        Thread { id, name: name.to_owned(), cpu_secs }
    }

    #[test]
    fn threads_are_added_up_also_when_they_have_ended() {
        let mut threads = Threads::default();
        let first = vec![
            thread(9, "scribe-node", 0.5),
            thread(10, "tokio-rt-worker", 1.0),
            thread(11, "merge-1", 2.0),
            thread(12, "merge-2", 3.0),
            thread(13, "count", 4.0),
        ];
        let sums = threads.add_up(9, first, 10.5);
        let expected = [("count", 4.0), ("merge", 5.0), (OTHERS, 0.0), ("runtime", 1.5)];
        assert!(sums.iter().map(|(name, secs)| (name.as_str(), *secs)).eq(expected), "{sums:?}");
        // One has ended, and another one has its number.
        let later = vec![thread(9, "scribe-node", 0.5), thread(12, "merge-2", 3.5), thread(13, "count", 0.5)];
        let sums = threads.add_up(9, later, 12.0);
        let expected = [("count", 4.5), ("merge", 5.5), (OTHERS, 0.5), ("runtime", 1.5)];
        assert!(sums.iter().map(|(name, secs)| (name.as_str(), *secs)).eq(expected), "{sums:?}");
        assert_eq!(threads.add_up(9, Vec::new(), 11.0)[OTHERS], 0.5);
    }
}
