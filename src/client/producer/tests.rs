//! Producers against a model of the ledger's numbered writes, on spools as killed producers leave them.

use std::{
    collections::{BTreeMap, VecDeque},
    fs,
    io::Read,
    os::unix::{fs::PermissionsExt, net::UnixListener},
    path::Path,
};

use base::{
    env::{Clock, real::SystemClock},
    wire::SCRIBE_WRITER,
};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::{Request, Response, body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use proptest::{collection::vec, prelude::*};
use tokio::net::TcpListener;

use super::{
    frames::{events_of_body, tests::file_of},
    *,
};
use crate::error::{BATCH_REFUSED, BATCHES_LOST, MAY_BE_DOUBLED, SPOOL_DAMAGED};

const PATIENCE: Duration = Duration::from_mins(1);

#[derive(Clone, Copy, Debug)]
enum Fault {
    /// Answers with this problem, and stores nothing.
    Refuse(u16, &'static str),
    /// Stores the request, and answers 504.
    LoseAnswer,
}

#[derive(Default)]
struct Model {
    events: Vec<Bytes>,
    /// Each writer's last number and events, and whether it is to be kept.
    writers: BTreeMap<String, (u64, Vec<Bytes>, bool)>,
    /// The first answer to each writer's last request, which a retry gets again.
    standings: BTreeMap<String, String>,
    /// What becomes of the next requests.
    faults: VecDeque<Fault>,
    /// As behind a proxy that strips `Scribe-Writer`.
    hides_standing: bool,
    /// The next request meets a connection to a process that is gone.
    hangs_up: bool,
}

impl Model {
    fn answer(&mut self, key: &str, events: Vec<Bytes>) -> Response<Full<Bytes>> {
        let problem = |status: u16, slug| {
            Response::builder().status(status).body(format!(r#"{{"type":"{slug}"}}"#).into()).unwrap()
        };
        let fault = self.faults.pop_front();
        if let Some(Fault::Refuse(status, slug)) = fault {
            return problem(status, slug);
        }
        let parts = Vec::from_iter(key.split('/'));
        let (writer, number, count) = (parts[1].to_owned(), parts[2].parse::<u64>().unwrap(), events.len());
        let standing = match self.writers.get(&writer) {
            None => "unknown".to_owned(),
            Some((last, ..)) if number < *last => return problem(409, "stale-number"),
            Some((last, stored, _)) if number == *last && *stored != events => {
                return problem(422, "idempotency-mismatch");
            }
            Some((last, ..)) if number == *last => self.standings[&writer].clone(),
            Some((last, ..)) if number == last + 1 => "next".to_owned(),
            Some((last, ..)) => format!("unseen={}", number - last - 1),
        };
        self.standings.insert(writer.clone(), standing.clone());
        if self
            .writers
            .insert(writer, (number, events.clone(), key.ends_with("/keep")))
            .is_none_or(|last| last.0 < number)
        {
            self.events.extend(events);
        }
        let body = format!(r#"{{"first_seq":0,"last_seq":0,"count":{count}}}"#);
        match fault {
            Some(_) => problem(504, "timeout"),
            None if self.hides_standing => Response::new(body.into()),
            None => Response::builder().header(SCRIBE_WRITER, standing).body(body.into()).unwrap(),
        }
    }
}

struct Site {
    client: Client,
    model: Arc<Mutex<Model>>,
    reports: Arc<Mutex<Vec<ClientError>>>,
    home: tempfile::TempDir,
}

impl Site {
    async fn new() -> Self {
        let (listener, model) =
            (TcpListener::bind("127.0.0.1:0").await.unwrap(), Arc::<Mutex<Model>>::default());
        let client = Client::new(&format!("http://{}", listener.local_addr().unwrap()))
            .unwrap()
            .with_timeout(PATIENCE);
        let theirs = Arc::clone(&model);
        let service = service_fn(move |request: Request<Incoming>| {
            let model = Arc::clone(&theirs);
            async move {
                let (key, mut body) =
                    (request.headers()["idempotency-key"].to_str().unwrap().to_owned(), Vec::new());
                let compressed = request.collect().await.map(|body| body.to_bytes()).unwrap_or_default();
                lz4_flex::frame::FrameDecoder::new(&compressed[..]).read_to_end(&mut body).unwrap();
                if std::mem::take(&mut model.lock().hangs_up) {
                    return Err(io::Error::other("the server hangs up"));
                }
                Ok(model.lock().answer(&key, events_of_body(&body.into())))
            }
        });
        tokio::spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(socket), service.clone()));
            }
        });
        Self { client, model, reports: Arc::default(), home: tempfile::tempdir().unwrap() }
    }

    /// Too long for the address of a socket.
    fn path(&self) -> PathBuf {
        self.home.path().join("spool".repeat(25))
    }

    fn open(&self, client: &Client, spool: Spool, options: ProducerOptions) -> Producer {
        let reports = Arc::clone(&self.reports);
        let options = options.on_error(move |report| reports.lock().push(report.clone()));
        client.producer_with(&"app".parse().unwrap(), spool, options).unwrap()
    }

    fn producer(&self) -> Producer {
        self.open(&self.client, Spool::Directory(self.path()), ProducerOptions::default())
    }

    /// Writes a file into the part of the producer with this number, which has no lock.
    fn leave(&self, producer: usize, stream: &str, name: &str, bytes: &[u8]) {
        let part = self.path().join(format!("v1@{producer:013}-{producer:08x}@{producer:016x}@{stream}"));
        fs::create_dir_all(&part).unwrap();
        fs::write(part.join(name), bytes).unwrap();
    }

    fn slugs(&self) -> Vec<String> {
        self.reports.lock().iter().map(|report| report.slug().to_owned()).collect()
    }

    /// Whether each writer is still to be kept for seven days.
    fn kept(&self) -> Vec<bool> {
        self.model.lock().writers.values().map(|(.., is_kept)| *is_kept).collect()
    }

    fn events(&self) -> Vec<String> {
        self.model.lock().events.iter().map(|event| String::from_utf8(event.to_vec()).unwrap()).collect()
    }
}

fn entries(folder: &Path) -> Vec<PathBuf> {
    fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect()
}

fn numbered(writer: usize, number: u64) -> String {
    numbered_at(0, writer, number, SystemClock.now_ms())
}

fn numbered_at(index: u64, writer: usize, number: u64, known_ms: u64) -> String {
    format!("{index:012}.{writer:032x}.{number}.{}.{known_ms}.batch", SystemClock.now_ms())
}

async fn store(producer: &Producer, event: &str) {
    producer.send(event).unwrap();
    producer.flush(PATIENCE).await.unwrap();
}

/// Blocks the test's thread, so the model answers nothing meanwhile.
fn block_until(producer: &Producer, mut holds: impl FnMut(&queue::Queue) -> bool) {
    let mut queue = producer.shared.queue.lock();
    producer.shared.wake.wait_while_for(&mut queue, |queue| !holds(queue), PATIENCE);
    assert!(holds(&queue));
}

fn nobody() -> Client {
    // Port 1 of the loopback has no listener.
    Client::new("http://127.0.0.1:1").unwrap().with_timeout(Duration::from_millis(100))
}

/// A producer that was killed: the sizes of its batches, whether the first has a number and the ledger has stored it, and how
/// much of a last frame it has written.
type Killed = (Vec<usize>, Option<bool>, usize);

async fn adopt(killed: Vec<Killed>, faults: Vec<Fault>, adopters: usize) {
    let (site, mut expected) = (Site::new().await, Vec::new());
    for (producer, (batches, is_stored, torn)) in killed.into_iter().enumerate() {
        let mut all = Vec::new();
        for (index, &count) in batches.iter().enumerate() {
            let events = Vec::from_iter((0..count).map(|event| format!("{producer} {index} {event}")));
            let mut file = file_of(&events);
            let name = match is_stored.filter(|_| index == 0 && count > 0) {
                Some(is_stored) => {
                    let (key, mut model) =
                        (|number| format!("/{producer:032x}/{number}/keep"), site.model.lock());
                    model.answer(&key(4), Vec::new());
                    if is_stored {
                        model.answer(&key(5), events.iter().cloned().map(Bytes::from).collect());
                    }
                    numbered(producer, 5)
                }
                None => {
                    file.extend(&file_of(&["never whole"])[..torn]);
                    format!("{index:012}.events")
                }
            };
            site.leave(producer, "app", &name, &file);
            all.extend(events);
        }
        expected.push(all);
    }
    site.model.lock().faults = faults.into();
    let producers: Vec<_> = thread::scope(|scope| {
        let opening = Vec::from_iter((0..adopters).map(|_| scope.spawn(|| site.producer())));
        opening.into_iter().map(|opening| opening.join().unwrap()).collect()
    });
    for producer in &producers {
        let own = Vec::from_iter((0..3).map(|event| format!("{} {event}", expected.len())));
        own.iter().for_each(|event| producer.send(event).unwrap());
        expected.push(own);
    }
    for producer in producers {
        producer.close().await.unwrap();
    }
    let mut stored = site.events();
    // A stable sort keeps the order of each producer.
    stored.sort_by_key(|event| event.as_bytes()[0]);
    assert_eq!(stored, expected.concat());
    assert_eq!((site.slugs(), entries(&site.path())), (vec![], vec![]));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]

    #[test]
    fn what_killed_producers_have_left_is_stored_once_and_in_order(
        killed in vec((vec(0..4_usize, 1..4), any::<Option<bool>>(), 0..23_usize), 1..4),
        faults in vec(prop_oneof![Just(Fault::LoseAnswer), Just(Fault::Refuse(401, "unauthorized"))], 0..3),
        adopters in 1..4_usize,
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(adopt(killed, faults, adopters));
    }
}

#[tokio::test]
async fn the_events_of_many_threads_keep_their_order_across_batches_and_servers() {
    for is_spooled in [true, false] {
        let site = Site::new().await;
        let spool = if is_spooled { Spool::Directory(site.path()) } else { Spool::Memory };
        let producer =
            site.open(&nobody().or_any_of(vec![site.client.clone()]), spool, ProducerOptions::default());
        site.model.lock().faults.push_back(Fault::LoseAnswer);
        let of = |thread: usize| (0..100).map(move |event| format!("{thread}{event:9999}"));
        thread::scope(|scope| {
            for (thread, producer) in [&producer; 4].into_iter().enumerate() {
                scope.spawn(move || of(thread).for_each(|event| producer.send(event).unwrap()));
            }
        });
        producer.flush(PATIENCE).await.unwrap();
        let mut stored = site.events();
        stored.sort_by_key(|event| event.as_bytes()[0]);
        assert!(stored.into_iter().eq((0..4).flat_map(of)) && producer.pending() == 0);
        assert_eq!(site.model.lock().writers.len(), 1);
        producer.close().await.unwrap();
        assert_eq!(producer.send("late").unwrap_err().slug(), BAD_CALL);
    }
}

#[tokio::test]
async fn only_the_dead_of_the_same_stream_are_adopted() {
    let site = Site::new().await;
    for (producer, stream) in ["app", "app", "other"].into_iter().enumerate() {
        site.leave(producer, stream, "000000000000.events", &file_of(&[producer.to_string()]));
    }
    let lock = |owner: usize| site.path().join(format!("{owner:016x}.lock"));
    let flock = fs::File::create(lock(0)).unwrap();
    flock.lock().unwrap();
    let socket = UnixListener::bind(site.home.path().join("s")).unwrap();
    fs::rename(site.home.path().join("s"), lock(1)).unwrap();
    let producer = site.producer();
    producer.flush(PATIENCE).await.unwrap();
    assert!(site.events().is_empty());
    drop((flock, socket));
    producer.close().await.unwrap();
    assert_eq!(site.events(), ["0", "1"]);
    assert_eq!((site.slugs(), entries(&site.path()).len()), (vec![SPOOL_LEFT.to_owned()], 1));
}

#[tokio::test]
async fn damage_a_copied_spool_and_a_restore_are_reported() {
    let site = Site::new().await;
    let mut damaged = file_of(&["a", "b", "c"]);
    damaged[14] ^= 1;
    site.leave(0, "app", "000000000000.events", &damaged);
    for (writer, number, event) in [(1, 3, "overtaken"), (2, 9, "after a gap")] {
        site.model.lock().answer(&format!("/{writer:032x}/5/keep"), Vec::new());
        site.leave(writer, "app", &numbered(writer, number), &file_of(&[event]));
    }
    site.producer().close().await.unwrap();
    assert_eq!(site.events(), ["a", "c", "overtaken", "after a gap"]);
    assert_eq!(site.slugs(), [SPOOL_DAMAGED, MAY_BE_DOUBLED, BATCHES_LOST]);
    assert_eq!(fs::read(&entries(&site.path().join("refused"))[0]).unwrap(), damaged);
    assert!(
        site.model.lock().writers[&format!("{:032x}", 1)].2,
        "the writer of the copy's original stays open"
    );
}

#[tokio::test]
async fn a_refused_batch_is_kept_and_fails_one_flush() {
    for is_spooled in [true, false] {
        let site = Site::new().await;
        let spool = if is_spooled { Spool::Directory(site.path()) } else { Spool::Memory };
        let producer = site.open(&site.client, spool, ProducerOptions::default());
        site.model
            .lock()
            .faults
            .extend([Fault::Refuse(503, "idempotency-full"), Fault::Refuse(413, "too-large")]);
        producer.send("refused").unwrap();
        let error = producer.flush(PATIENCE).await.unwrap_err();
        let kept = match is_spooled {
            true => events_of_body(&fs::read(&entries(&site.path().join("refused"))[0]).unwrap().into()),
            false => error.events().to_vec(),
        };
        assert_eq!((error.slug(), kept), (BATCH_REFUSED, vec![Bytes::from("refused")]));
        let command = format!("vnd.scribe.batch' http://{}/api/v1/events/app`", site.client.authority);
        assert_eq!(error.detail().contains(&command), is_spooled, "{error}");
        producer.send("next").unwrap();
        producer.close().await.unwrap();
        assert_eq!(site.events(), ["next"]);
        assert_eq!(site.slugs(), ["idempotency-full", BATCH_REFUSED]);
    }
}

#[tokio::test]
async fn without_a_server_a_spool_keeps_what_it_has_taken_and_memory_says_what_is_lost() {
    let site = Site::new().await;
    let limited = || ProducerOptions::default().max_bytes(30);
    for spool in [Spool::Directory(site.path()), Spool::Memory] {
        let producer = site.open(&nobody(), spool.clone(), limited());
        assert_eq!(["a", "b", "c"].map(|event| producer.send(event).is_ok()), [true, true, false]);
        assert_eq!(producer.send(vec![0; VALUE_BYTES_MAX + 1]).unwrap_err().slug(), BAD_CALL);
        assert_eq!(producer.flush(Duration::from_millis(10)).await.unwrap_err().slug(), TIMED_OUT);
        assert_eq!(producer.close().await.is_ok(), spool != Spool::Memory);
    }
    assert_eq!(site.slugs(), [SPOOL_LEFT]);
    let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
    let part = &entries(&site.path())[0];
    assert_eq!([&site.path(), part, &entries(part)[0]].map(|path| mode(path)), [0o700, 0o700, 0o600]);

    let next = site.open(&nobody(), Spool::Directory(site.path()), limited());
    assert_eq!((next.pending(), next.send("c").unwrap_err().slug()), (26, SPOOL_FULL));
    next.close().await.unwrap();
    site.producer().close().await.unwrap();
    assert_eq!(site.events(), ["a", "b"]);
}

#[tokio::test]
async fn a_producer_outlives_its_directory_and_tells_of_a_restore_after_its_last_batch() {
    let site = Site::new().await;
    let producer = site.producer();
    producer.flush(PATIENCE).await.unwrap();
    fs::rename(site.path(), site.home.path().join("gone")).unwrap();
    producer.send("a").unwrap();
    producer.flush(PATIENCE).await.unwrap();
    assert_eq!((site.events(), entries(&site.path()).len()), (vec!["a".to_owned()], 2));
    site.model.lock().writers.clear();
    producer.close().await.unwrap();
    assert_eq!(site.slugs(), [BATCHES_LOST]);
    assert!(site.reports.lock()[0].detail().starts_with("the ledger has lost up to 1 batch "));
}

#[tokio::test]
async fn a_dead_connection_hides_no_restore_and_the_report_has_the_time_of_the_last_batch() {
    let site = Site::new().await;
    let (producer, before_ms) = (site.producer(), SystemClock.now_ms());
    store(&producer, "a").await;
    let stored_ms = before_ms..=SystemClock.now_ms();
    *site.model.lock() = Model { hangs_up: true, ..Model::default() };
    producer.close().await.unwrap();
    assert_eq!(site.slugs(), [BATCHES_LOST]);
    let report = site.reports.lock()[0].clone();
    let told_ms = report.detail().rsplit(' ').next().and_then(types::time::parse_time).unwrap();
    assert!(stored_ms.contains(&told_ms), "{report}");
}

#[tokio::test]
async fn a_deleted_file_takes_no_more_events_during_an_outage() {
    let site = Site::new().await;
    let producer = site.producer();
    producer.send("in flight").unwrap();
    block_until(&producer, |queue| queue.open.is_none());
    producer.send("deleted").unwrap();
    fs::remove_file(
        entries(&site.path()).iter().find(|path| path.is_dir()).unwrap().join("000000000001.events"),
    )
    .unwrap();
    block_until(&producer, |queue| queue.open.is_none());
    producer.send("later").unwrap();
    assert_eq!(producer.close().await.unwrap_err().slug(), SPOOL_DAMAGED);
    assert_eq!(site.events(), ["in flight", "later"]);
}

#[tokio::test]
async fn a_batch_whose_file_is_taken_away_after_it_was_read_may_be_doubled() {
    let site = Site::new().await;
    let producer = site.producer();
    for bytes in [600_000, 700_000, 600_000] {
        producer.send(vec![b'x'; bytes]).unwrap();
    }
    block_until(&producer, |queue| queue.packed.as_ref().is_some_and(|packed| packed.size.bytes > 700_000));
    let file = producer.shared.queue.lock().packed.as_ref().and_then(|packed| packed.file.clone());
    fs::remove_file(file.unwrap().path).unwrap();
    producer.close().await.unwrap();
    assert_eq!((site.events().len(), site.slugs()), (3, vec![MAY_BE_DOUBLED.to_owned()]));
}

#[tokio::test]
async fn a_found_writer_is_closed_only_after_its_last_batch() {
    let site = Site::new().await;
    // A power cut has brought the first batch back, beside the next one.
    site.model.lock().answer(&format!("/{:032x}/1/keep", 7), vec![Bytes::from("a")]);
    site.leave(0, "app", &numbered_at(0, 7, 1, 0), &file_of(&["a"]));
    site.leave(0, "app", &numbered_at(1, 7, 2, SystemClock.now_ms()), &file_of(&["b"]));
    site.producer().close().await.unwrap();
    assert_eq!(site.events(), ["a", "b"]);
    assert_eq!((site.slugs(), site.kept()), (vec![], vec![false]));
}

#[tokio::test]
async fn answers_without_the_header_cost_one_writer_and_no_report() {
    let site = Site::new().await;
    site.model.lock().hides_standing = true;
    let producer = site.producer();
    store(&producer, "a").await;
    store(&producer, "b").await;
    producer.close().await.unwrap();
    assert_eq!((site.slugs(), site.kept()), (vec![], vec![false]));
}

#[tokio::test]
async fn an_adopter_takes_an_unknown_writer_for_a_loss_only_if_the_ledger_has_shown_that_it_keeps_it() {
    for (hides_standing, expected) in [(true, vec![]), (false, vec![MAY_BE_DOUBLED, BATCHES_LOST])] {
        let site = Site::new().await;
        site.model.lock().hides_standing = hides_standing;
        let producer = site.producer();
        store(&producer, "a").await;
        site.model.lock().faults.extend([Fault::Refuse(503, "no-quorum"); 100]);
        producer.send("b").unwrap();
        producer.shared.until(|queue| queue.trouble().map(|_| ())).await;
        producer.end_within(Duration::ZERO).await;
        let later = Site::new().await;
        let adopter = later.open(&later.client, Spool::Directory(site.path()), ProducerOptions::default());
        adopter.close().await.unwrap();
        assert_eq!(later.events(), ["b"]);
        assert_eq!(later.slugs(), expected);
    }
}

#[tokio::test]
async fn a_refusal_closes_its_writer_and_hides_no_restore() {
    for (is_restored, expected) in [(false, vec![BATCH_REFUSED]), (true, vec![BATCH_REFUSED, BATCHES_LOST])] {
        let site = Site::new().await;
        let producer = site.producer();
        store(&producer, "a").await;
        site.model.lock().writers.retain(|_, _| !is_restored);
        site.model.lock().faults.push_back(Fault::Refuse(413, "too-large"));
        producer.send("refused").unwrap();
        assert_eq!(producer.close().await.unwrap_err().slug(), BATCH_REFUSED);
        assert_eq!(site.slugs(), expected);
        assert_eq!(site.kept(), [false]);
    }
}

#[tokio::test]
async fn a_live_producer_whose_number_a_copy_has_taken_goes_on_under_a_new_writer() {
    // The copy has got as far as the producer's next number, or beyond it.
    for taken in [2, 3] {
        let site = Site::new().await;
        let producer = site.producer();
        store(&producer, "a").await;
        site.model.lock().writers.values_mut().for_each(|(number, ..)| *number = taken);
        store(&producer, "b").await;
        producer.close().await.unwrap();
        assert_eq!(site.events(), ["a", "b"]);
        assert_eq!(site.slugs(), [MAY_BE_DOUBLED]);
    }
}
