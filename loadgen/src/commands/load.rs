//! Loads an NDJSON file through `POST /api/v1/batch`, or as the events of a stream, each record exactly once.
//!
//! The whole file is read before anything is sent, so that a line which is no record is named while nothing is written.
//! Then every chunk carries an idempotency key made of what is in it. So a chunk whose answer was lost, to a crash on
//! either side, is simply sent again: the server gives the first answer if it has the chunk and stores it if it has not.
//! A second run does the same, also of a file that was changed behind the chunks that are in. That holds within the
//! server's idempotency window; who goes on later than that says from which line.

use std::{
    collections::{BTreeMap, hash_map::DefaultHasher},
    hash::{Hash, Hasher},
    ops::RangeInclusive,
    path::PathBuf,
    sync::Arc,
    time::{Duration, Instant},
};

use client::ClientError;
use input::{
    decode::{lines::LineError, ndjson::Ndjson},
    events::StreamName,
};
use serde::Deserialize;
use store::state::batch::Draft;
use tokio::sync::{Mutex, mpsc};

use crate::{
    engine::{
        credentials::head_line,
        http::{Connection, Target},
        lines::{Chunk, Chunks},
        workload::requests::batch_path,
    },
    measure::measured::Latencies,
};

/// Chunks read ahead, so that reading and unpacking overlap with the server's work.
const CHUNKS_AHEAD: usize = 4;
const BACKOFF_MIN: Duration = Duration::from_millis(50);
const BACKOFF_MAX: Duration = Duration::from_secs(1);
/// The longest that `Retry-After` is heeded.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(10);
/// Bad lines that are named; the first with what is wrong.
const BAD_LINES_MAX: usize = 10;

/// What to load, and how.
#[derive(Clone, Debug)]
pub struct LoadPlan {
    pub target: Target,
    pub file: PathBuf,
    /// Each line is an event of this stream.
    pub stream: Option<StreamName>,
    pub chunk_records: u64,
    /// More than one gives up the order of the file.
    pub connections: usize,
    /// The first line that is sent, from 1.
    pub from_line: u64,
    /// Keys are this and the chunk's number; made of what is in the chunk when absent.
    pub key_prefix: Option<String>,
    /// How long a chunk may fail before the load does.
    pub give_up: Duration,
    /// How long one request may take.
    pub timeout: Duration,
}

/// What a load has done.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Loaded {
    pub records: u64,
    pub chunks: u64,
    /// Bytes of NDJSON, unpacked.
    pub bytes: u64,
    pub seconds: f64,
    /// Of each chunk, with its retries.
    pub latencies: Latencies,
    /// Requests sent again.
    pub retries: u64,
    /// Chunks that the server had already.
    pub replays: u64,
    /// Lowest and highest position given out.
    pub seqs: Option<(u64, u64)>,
    /// Lines of the file that are in the ledger, in order and as few stretches as there are.
    pub lines: Vec<RangeInclusive<u64>>,
    /// Every chunk's first position followed the last one of the chunk before.
    pub in_file_order: bool,
}

#[derive(Deserialize)]
struct Answer {
    first_seq: u64,
    last_seq: u64,
    count: u64,
}

/// Loads the whole file.
///
/// # Errors
/// Lines that are no records, while nothing is sent yet; a chunk that the server refuses for good, or that it did not
/// take within `give_up`: the message names lines, and says what is in the ledger.
pub async fn load(plan: LoadPlan) -> Result<Loaded, String> {
    check(&plan)?;
    let mut chunks = Chunks::open(&plan.file, plan.chunk_records)?;
    chunks.skip_to(plan.from_line)?;
    let (full, queue) = mpsc::channel(CHUNKS_AHEAD);
    let mut names = Names::new(&plan);
    std::thread::spawn(move || {
        for chunk in chunks {
            let failed = chunk.is_err();
            let named = chunk.map(|chunk| (names.name(&chunk), chunk));
            if full.blocking_send(named).is_err() || failed {
                break;
            }
        }
    });

    let begun = Instant::now();
    let connections = plan.connections.max(1);
    let shared = Arc::new(Sender { plan, queue: Mutex::new(queue), total: Mutex::new(Loaded::default()) });
    let mut senders = tokio::task::JoinSet::new();
    for _ in 0..connections {
        let shared = Arc::clone(&shared);
        senders.spawn(async move { shared.run().await });
    }
    let mut in_file_order = connections == 1;
    while let Some(outcome) = senders.join_next().await {
        match outcome.unwrap_or_else(|error| Err(format!("a sender task failed: {error}"))) {
            Ok(contiguous) => in_file_order &= contiguous,
            // The first failure drops the other senders: what they have in flight stays safe to send again.
            Err(why) => {
                let loaded = shared.total.lock().await;
                return Err(format!("{why}. {}", loaded.what_is_in(shared.plan.from_line)));
            }
        }
    }
    let mut loaded = shared.total.lock().await.clone();
    loaded.seconds = begun.elapsed().as_secs_f64();
    loaded.in_file_order = in_file_order;
    Ok(loaded)
}

/// Reads the file as the server will. What can be read only once, as a pipe, the server checks alone.
fn check(plan: &LoadPlan) -> Result<(), String> {
    let file = plan.file.display();
    let about = std::fs::metadata(&plan.file).map_err(|error| format!("failed to open {file}: {error}"))?;
    if !about.is_file() {
        return Ok(());
    }
    let mut chunks = Chunks::open(&plan.file, plan.chunk_records)?;
    chunks.skip_to(plan.from_line)?;
    let mut bad = Vec::new();
    for chunk in chunks {
        let chunk = chunk?;
        // Any line is an event.
        if plan.stream.is_none() {
            bad.extend(bad_lines(&chunk));
        }
        if bad.len() >= BAD_LINES_MAX {
            break;
        }
    }
    let Some(((line, why), others)) = bad.split_first() else { return Ok(()) };
    let others: Vec<String> = others.iter().map(|(line, _)| line.to_string()).collect();
    let others = match &others[..] {
        [] => String::new(),
        others if bad.len() < BAD_LINES_MAX => format!("; other bad lines: {}", others.join(", ")),
        others => format!("; other bad lines: {} and perhaps more", others.join(", ")),
    };
    Err(format!("{file}, line {line}: {why}{others}. Nothing was sent"))
}

/// The lines of a chunk that are no records, each with what is wrong.
fn bad_lines(chunk: &Chunk) -> Vec<(u64, String)> {
    let (mut rest, mut passed, mut bad) = (&chunk.bytes[..], 0, Vec::new());
    while bad.len() < BAD_LINES_MAX
        && let Err(LineError { line: nth, error, .. }) =
            Ndjson::default().in_encoding(Some(base::wire::text::UTF_8)).push(rest, &mut Draft::new())
    {
        passed += nth;
        bad.push((chunk.line_of(passed), error.message().to_owned()));
        let ends = memchr::memchr_iter(b'\n', rest);
        rest = ends.take(nth as usize).last().map_or(&[], |end| &rest[end + 1..]);
    }
    bad
}

/// Gives chunks their idempotency keys: the same ones in every run, whatever has become of the file behind them.
struct Names {
    prefix: Option<String>,
    file: Option<std::ffi::OsString>,
    /// How many chunks had the same in them.
    seen: BTreeMap<u64, u64>,
}

impl Names {
    fn new(plan: &LoadPlan) -> Self {
        let mut file = plan.file.file_name().map(ToOwned::to_owned);
        // The same file for another stream is another load.
        if let Some(stream) = &plan.stream {
            file.get_or_insert_default().push(format!("/{stream}"));
        }
        Self { prefix: plan.key_prefix.clone(), file, seen: BTreeMap::new() }
    }

    fn name(&mut self, chunk: &Chunk) -> String {
        if let Some(prefix) = &self.prefix {
            return format!("{prefix}-{}", chunk.number);
        }
        let mut hasher = DefaultHasher::new();
        (&self.file, &chunk.bytes).hash(&mut hasher);
        let content = hasher.finish();
        let seen = self.seen.entry(content).or_default();
        *seen += 1;
        format!("load-{content:016x}-{seen}")
    }
}

impl Loaded {
    /// Notes that the lines of a chunk are in the ledger.
    fn add_lines(&mut self, lines: RangeInclusive<u64>) {
        let at = self.lines.partition_point(|before| before.start() < lines.start());
        self.lines.insert(at, lines);
        self.lines.dedup_by(|next, before| {
            let follows = *next.start() == before.end() + 1;
            if follows {
                *before = *before.start()..=*next.end();
            }
            follows
        });
    }

    /// What somebody needs to know who has to go on with a load that has failed, and had begun with line `from`.
    fn what_is_in(&self, from: u64) -> String {
        if self.lines.is_empty() {
            return "No lines are confirmed as stored. Run the same command to start again".to_owned();
        }
        let lines: Vec<String> =
            self.lines.iter().map(|lines| format!("{} to {}", lines.start(), lines.end())).collect();
        // Lines before or between those that are in would be left out.
        let later = match &self.lines[..] {
            [all] if *all.start() == from => {
                format!(
                    ". After that, resume with --from-line {}, but first check whether more lines were stored without \
                     an acknowledgement",
                    all.end() + 1
                )
            }
            _ => String::new(),
        };
        format!(
            "Lines {} are stored. To write only the rest, run the same command again within \
             limits.idempotency_window_secs (default 300){later}",
            lines.join(", ")
        )
    }
}

struct Sender {
    plan: LoadPlan,
    queue: Mutex<mpsc::Receiver<Result<(String, Chunk), String>>>,
    total: Mutex<Loaded>,
}

/// What became of one attempt.
enum Attempt {
    Done { answer: Answer, replayed: bool },
    Again { after: Option<Duration>, why: String },
    Refused(ClientError),
    Unreadable(serde_json::Error),
}

impl Sender {
    /// Sends chunks until there are none left. Gives whether their positions followed each other.
    async fn run(&self) -> Result<bool, String> {
        let mut connection = None;
        let mut contiguous = true;
        let mut next_seq = None;
        loop {
            let Some(chunk) = self.queue.lock().await.recv().await else { return Ok(contiguous) };
            let (name, chunk) = chunk?;
            let sent = Instant::now();
            let answer = self.send(&mut connection, &name, &chunk).await?;
            contiguous &= next_seq.is_none_or(|next| next == answer.first_seq);
            next_seq = Some(answer.last_seq + 1);
            let mut total = self.total.lock().await;
            total.records += chunk.records;
            total.chunks += 1;
            total.latencies.record(sent.elapsed());
            total.bytes += chunk.bytes.len() as u64;
            total.add_lines(chunk.first_line..=chunk.last_line);
            let (low, high) = total.seqs.unwrap_or((answer.first_seq, answer.last_seq));
            total.seqs = Some((low.min(answer.first_seq), high.max(answer.last_seq)));
        }
    }

    /// Sends one chunk until the server has it.
    async fn send(
        &self,
        connection: &mut Option<Connection>,
        name: &str,
        chunk: &Chunk,
    ) -> Result<Answer, String> {
        let request = self.request(name, chunk);
        let lines =
            format!("lines {} to {} of {}", chunk.first_line, chunk.last_line, self.plan.file.display());
        let mut failing_since = None;
        let mut backoff = BACKOFF_MIN;
        loop {
            let (after, why) = match self.attempt(connection, &request).await {
                Attempt::Done { answer, replayed } => {
                    self.total.lock().await.replays += u64::from(replayed);
                    let span = answer.last_seq.checked_sub(answer.first_seq).map(|gap| gap + 1);
                    if answer.count != chunk.records || span != Some(chunk.records) {
                        return Err(format!(
                            "{lines}: {} records were sent and the server numbered {} ({}..{})",
                            chunk.records, answer.count, answer.first_seq, answer.last_seq
                        ));
                    }
                    if failing_since.is_some() {
                        crate::note("the server is accepting records again");
                    }
                    return Ok(answer);
                }
                Attempt::Refused(error) => {
                    return Err(match self.refused_line(chunk, &error) {
                        Some((line, why)) => format!("{}, line {line}: {why}", self.plan.file.display()),
                        None => format!("{lines} were refused: {error}"),
                    });
                }
                Attempt::Unreadable(error) => {
                    return Err(format!("{lines}: unexpected response: {error}"));
                }
                Attempt::Again { after, why } => (after, why),
            };
            let since = *failing_since.get_or_insert_with(|| {
                crate::note(&format!("{why}; trying again for up to {} s", self.plan.give_up.as_secs_f64()));
                Instant::now()
            });
            if since.elapsed() >= self.plan.give_up {
                return Err(format!("{lines}: gave up after {} s: {why}", self.plan.give_up.as_secs_f64()));
            }
            self.total.lock().await.retries += 1;
            tokio::time::sleep(after.map_or(backoff, |after| after.min(RETRY_AFTER_MAX))).await;
            backoff = (backoff * 2).min(BACKOFF_MAX);
        }
    }

    /// The line to blame when the server refuses a chunk's content. A pipe's lines were not checked before the load.
    fn refused_line(&self, chunk: &Chunk, error: &ClientError) -> Option<(u64, String)> {
        if self.plan.stream.is_some() || !matches!(error.status(), Some(400 | 413)) {
            return None;
        }
        bad_lines(chunk).into_iter().next()
    }

    async fn attempt(&self, connection: &mut Option<Connection>, request: &[u8]) -> Attempt {
        let again = |why| Attempt::Again { after: None, why };
        let mut live = match connection.take() {
            Some(live) => live,
            None => match self.plan.target.connect(self.plan.timeout).await {
                Ok(live) => live,
                Err(error) => return again(self.plan.target.unreachable(&error)),
            },
        };
        let mut body = Vec::new();
        let head = match live.exchange(request, &mut body).await {
            Ok(head) => head,
            Err(broken) => return again(broken.to_string()),
        };
        if !head.close {
            *connection = Some(live);
        }
        if head.is_success() {
            return match serde_json::from_slice(&body) {
                Ok(answer) => Attempt::Done { answer, replayed: head.replayed },
                Err(error) => Attempt::Unreadable(error),
            };
        }
        let error = ClientError::from_answer(head.status, None, &body);
        if error.is_retryable() {
            let after = error.retry_after().or(head.retry_after_secs.map(Duration::from_secs));
            return Attempt::Again { after, why: error.to_string() };
        }
        Attempt::Refused(error)
    }

    fn request(&self, name: &str, chunk: &Chunk) -> Vec<u8> {
        // In NDJSON, the server would split a line of two objects, and join an object of several lines.
        let media_type = if self.plan.stream.is_some() { "text/plain" } else { base::wire::NDJSON };
        let head = format!(
            "POST {} HTTP/1.1\r\nHost: {}\r\nContent-Type: {media_type}\r\n\
             Idempotency-Key: {name}\r\nContent-Length: {}\r\n{}\r\n",
            batch_path(self.plan.stream.as_ref()),
            self.plan.target.authority,
            chunk.bytes.len(),
            head_line()
        );
        let mut request = Vec::with_capacity(head.len() + chunk.bytes.len());
        request.extend_from_slice(head.as_bytes());
        request.extend_from_slice(&chunk.bytes);
        request
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn chunk(text: &str) -> Chunk {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("f");
        std::fs::write(&path, text).unwrap();
        Chunks::open(&path, 1_000).unwrap().next().unwrap().unwrap()
    }

    #[test]
    fn bad_lines_are_named_as_the_file_counts_them() {
        let good = "{\"key\":\"a\",\"value\":\"1\"}\n";
        let lines = bad_lines(&chunk(&format!("\n{good}x\n\n{good}{{\"key\":\"a\"}}\n{good}")));
        assert_eq!(lines.iter().map(|(line, _)| *line).collect::<Vec<_>>(), [3, 6]);
        assert!(lines[0].1.contains("not a JSON object") && lines[1].1.contains("\"value\""), "{lines:?}");
        assert!(bad_lines(&chunk(good)).is_empty());
        assert_eq!(bad_lines(&chunk(&"x\n".repeat(99))).len(), BAD_LINES_MAX);
    }

    #[test]
    fn a_load_resumed_by_line_leaves_no_line_out() {
        let mut loaded = Loaded::default();
        loaded.add_lines(2_001..=4_000);
        loaded.add_lines(4_001..=8_000);
        assert!(loaded.what_is_in(2_001).contains("--from-line 8001"), "{}", loaded.what_is_in(2_001));
        // Lines before them are not in.
        assert!(!loaded.what_is_in(1).contains("--from-line"), "{}", loaded.what_is_in(1));
    }

    #[test]
    fn chunks_are_named_by_what_is_in_them() {
        let names = || Names { prefix: None, file: Some("f".into()), seen: BTreeMap::new() };
        let (one, other) = (chunk("{1}\n"), chunk("{2}\n"));
        let mut first = names();
        let firsts = [first.name(&one), first.name(&other), first.name(&one)];
        assert!(firsts[0] != firsts[1] && firsts[0] != firsts[2], "equal chunks are two chunks: {firsts:?}");
        assert_eq!(names().name(&other), firsts[1], "whatever stands before it");
        let mut given = Names { prefix: Some("p".into()), ..names() };
        assert_eq!(given.name(&one), "p-0");
    }

    proptest! {
        #[test]
        fn lines_that_are_in_are_told_in_stretches(order in Just((0_u64..20).collect::<Vec<_>>()).prop_shuffle(), count in 0_usize..=20) {
            let mut loaded = Loaded::default();
            order[..count].iter().for_each(|n| loaded.add_lines(n * 10 + 1..=n * 10 + 10));
            let told: Vec<u64> = loaded.lines.iter().cloned().flatten().collect();
            let mut expected: Vec<u64> = order[..count].iter().flat_map(|n| n * 10 + 1..=n * 10 + 10).collect();
            expected.sort_unstable();
            prop_assert_eq!(told, expected);
            prop_assert!(loaded.lines.windows(2).all(|pair| pair[0].end() + 1 < *pair[1].start()));
        }
    }
}
