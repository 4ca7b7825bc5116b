//! Readers that go on by position, across a restore: each stops if the ledger has lost what it has seen, and else goes on.

use std::{
    fs,
    io::{self, Read},
    path::PathBuf,
    process::{Child, Command, Stdio},
};

use scribe_ledger::{
    client::{Client, Consumer, LossReason, SearchQuery},
    types::Seq,
};
use support::{
    process::{Node, Spec},
    programs::{self, exits_with},
    wait::{wait_for, wait_until},
};
use tempfile::TempDir;

/// What becomes of the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mishap {
    Restore,
    /// Its volume goes back to a snapshot, which keeps the cluster's id.
    Rollback,
    OtherLedger,
}

/// One node, whose ledger is replaced behind the same address.
struct Site {
    node: Node,
    home: TempDir,
}

impl Site {
    fn start() -> Self {
        let home = tempfile::tempdir().unwrap();
        Self {
            node: Spec::new(home.path(), 1).with(&[("SECURITY_AUDIT_LEDGER", "true")]).start_ready(),
            home,
        }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    fn scribe(&self, arguments: &str) -> Command {
        let mut command = programs::scribe();
        command
            .env("SCRIBE_SERVER", self.node.url())
            .current_dir(self.home.path())
            .args(arguments.split(' '));
        command
    }

    #[track_caller]
    fn run(&self, arguments: &str, code: i32) -> String {
        exits_with(&self.scribe(arguments).output().unwrap(), code)
    }

    /// Appends the events `NAME-0` and so on to the stream `app`. Returns the first position.
    fn send(&self, name: &str, count: usize) -> u64 {
        let event = |number| format!("{{\"at\":\"2026-03-01T00:00:00Z\",\"n\":\"{name}-{number}\"}}\n");
        let events = String::from_iter((0..count).map(event));
        let answer = self.node.call("POST", "/api/v1/events/app", &[], events.as_bytes());
        answer.is(200).json()["first_seq"].as_u64().unwrap()
    }

    /// Keeps the present ledger as `copy`.
    fn keep(&mut self, mishap: Mishap, copy: &str) {
        match mishap {
            Mishap::Restore => drop(self.run(&format!("backup --to {copy}"), 0)),
            Mishap::Rollback => {
                self.node.stop();
                let mut cp = Command::new("cp");
                assert!(
                    cp.arg("-a").arg(&self.node.spec.dir).arg(self.path(copy)).status().unwrap().success()
                );
                self.node.restart();
            }
            Mishap::OtherLedger => {}
        }
    }

    fn go_back(&mut self, mishap: Mishap, copy: &str) {
        self.node.kill();
        fs::remove_dir_all(&self.node.spec.dir).unwrap();
        match mishap {
            Mishap::Restore => drop(self.run(&format!("restore --from {copy} --data-dir node1"), 0)),
            Mishap::Rollback => fs::rename(self.path(copy), &self.node.spec.dir).unwrap(),
            Mishap::OtherLedger => {}
        }
        self.node.restart();
    }

    fn follow(&self, arguments: &str) -> Follower {
        let [out, err] =
            [(); 2].map(|()| tempfile::NamedTempFile::new_in(self.home.path()).unwrap().keep().unwrap());
        let child = self.scribe(arguments).stdout(out.0).stderr(err.0).spawn().unwrap();
        Follower { child, arguments: arguments.to_owned(), out: out.1, err: err.1 }
    }
}

/// A command that runs until it is dropped.
struct Follower {
    child: Child,
    arguments: String,
    out: PathBuf,
    err: PathBuf,
}

impl Follower {
    /// How many events of this name it has printed.
    fn count(&self, name: &str) -> usize {
        fs::read_to_string(&self.out).unwrap().matches(&format!("{name}-")).count()
    }

    fn said(&self) -> String {
        fs::read_to_string(&self.err).unwrap()
    }

    #[track_caller]
    fn wait_prints(&mut self, name: &str, count: usize) {
        wait_until(&format!("{} prints {count} events {name}", self.arguments), || {
            assert_eq!(self.child.try_wait().unwrap(), None, "{}: {}", self.arguments, self.said());
            self.count(name) == count
        });
    }

    /// Waits for exit code 3, and gives the advice that follows `words`.
    #[track_caller]
    fn advice(&mut self, words: &str) -> String {
        let status = wait_for(&format!("{} exits", self.arguments), || self.child.try_wait().unwrap());
        let said = self.said();
        assert_eq!(status.code(), Some(3), "{}: {said}", self.arguments);
        assert!(said.contains("the histories part at position "), "{said}");
        said.split_once(words).expect(&said).1.split_once(" (409").unwrap().0.to_owned()
    }
}

impl Drop for Follower {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Each command, and where it starts. The last one starts now.
const FOLLOWERS: [(&str, &str); 6] = [
    ("watch --stream app", " --from 0"),
    ("watch --protocol grpc", " --from 0"),
    ("search --follow --stream app", " --since 1h"),
    ("search --follow {stream=~\"a.+\"}|json|n!=\"\" --columns n", " --since 0"),
    ("search --follow --stream app", " --time-field at --since 2026-01-01"),
    ("search --follow --stream app", ""),
];

fn start_followers(site: &Site) -> [Follower; 6] {
    let followers = FOLLOWERS.map(|(command, start)| site.follow(&format!("{command}{start}")));
    wait_until("the last follower has begun", || followers[5].said().contains("following from"));
    followers
}

fn signal(followers: &[Follower], name: &str) {
    followers.iter().for_each(|follower| programs::signal(follower.child.id(), name));
}

/// They used to go on at their old positions, and so skip new events in silence.
#[test]
fn followers_stop_at_a_lost_history_and_their_advice_skips_nothing() {
    for mishap in [Mishap::Restore, Mishap::Rollback, Mishap::OtherLedger] {
        let mut site = Site::start();
        site.send("kept", 5);
        site.keep(mishap, "copy");
        let mut followers = start_followers(&site);
        site.send("lost", 20);
        followers.iter_mut().for_each(|follower| follower.wait_prints("lost", 20));
        signal(&followers, "STOP");
        site.go_back(mishap, "copy");
        site.send("new", 80);
        signal(&followers, "CONT");
        for (follower, (command, start)) in followers.iter_mut().zip(FOLLOWERS) {
            let advice = follower.advice("run the command with ");
            assert_eq!(follower.count("new"), 0, "{mishap:?}: {command}");
            assert_eq!(follower.said().contains("another ledger"), mishap == Mishap::OtherLedger);
            assert_eq!(advice.contains("without --time-field"), start.contains("--time-field"));
            let mut again = site.follow(&format!("{command} {}", advice.split(',').next().unwrap()));
            again.wait_prints("new", 80);
            assert!(mishap == Mishap::Rollback || again.count("kept") == 0, "{mishap:?}: {command}");
        }
    }
}

#[test]
fn followers_go_on_after_a_restore_that_has_kept_what_they_have_seen() {
    let mut site = Site::start();
    let mut followers = start_followers(&site);
    site.send("seen", 5);
    followers.iter_mut().for_each(|follower| follower.wait_prints("seen", 5));
    signal(&followers, "STOP");
    // An open watch would get the later events in its socket.
    site.node.kill();
    site.node.restart();
    site.send("kept", 5);
    site.keep(Mishap::Restore, "copy");
    site.send("lost", 5);
    site.go_back(Mishap::Restore, "copy");
    site.send("new", 20);
    signal(&followers, "CONT");
    for follower in &mut followers {
        follower.wait_prints("new", 20);
        assert_eq!(["seen", "kept", "lost"].map(|name| follower.count(name)), [5, 5, 0]);
        assert!(!follower.said().contains("restore"), "{}", follower.said());
    }
}

#[test]
fn a_follower_of_the_audit_log_stops_at_a_lost_history() {
    let mut site = Site::start();
    let mut follower = [site.follow("audit --follow")];
    let starts = || fs::read_to_string(&follower[0].out).unwrap().matches("start: version").count();
    wait_until("the first start is printed", || starts() == 1);
    site.keep(Mishap::Restore, "copy");
    site.node.stop();
    site.node.restart();
    wait_until("the second start is printed", || starts() == 2);
    signal(&follower, "STOP");
    site.go_back(Mishap::Restore, "copy");
    site.send("new", 80);
    signal(&follower, "CONT");
    assert_eq!(follower[0].advice("has now, "), "run the command again");
}

#[test]
fn a_folder_by_day_stops_at_a_lost_history() {
    const EXPORT: &str = "export --stream app --columns n --partition day folder";
    for mishap in [Mishap::Restore, Mishap::Rollback, Mishap::OtherLedger] {
        let mut site = Site::start();
        site.send("kept", 5);
        site.keep(mishap, "copy");
        site.send("lost", 20);
        site.run(EXPORT, 0);
        let state = fs::read(site.path("folder/_state.json")).unwrap();
        site.go_back(mishap, "copy");
        site.send("new", 80);
        assert!(site.run(EXPORT, 3).contains("export to a new folder"), "{mishap:?}");
        assert_eq!(fs::read(site.path("folder/_state.json")).unwrap(), state);
    }
}

/// Each of these used to join the start of one history to the end of another.
#[test]
fn long_reads_and_resumed_exports_stop_at_a_lost_history() {
    const EXPORTS: [&str; 3] = [
        "export --records records.ndjson",
        "export --query {stream=\"app\"} query.ndjson",
        "export keys.ndjson",
    ];
    const READS: [&str; 9] = [
        "search --stream app",
        "search --stream app --newest-first",
        "search --stream app --follow --since 0",
        "list --all --format json",
        "list --all --format json --protocol grpc",
        "export --records",
        "export --query {stream=\"app\"}",
        "export --stream app --by time --time-field __line__",
        "export",
    ];
    let mut site = Site::start();
    site.send("kept", 5);
    site.keep(Mishap::Restore, "early");
    // An export saves its progress after 64 MiB.
    let event = format!("2026-03-01T00:00:00Z {}", "x".repeat(900_000));
    for _ in 0..110 {
        site.node.call("POST", "/api/v1/events/app", &[], event.as_bytes()).is(200);
    }
    let interrupt = |site: &Site, arguments: &str| {
        let mut limited = Command::new("sh");
        limited
            .args(["-c", r#"trap "" XFSZ; ulimit -f 170000; exec "$0" "$@""#])
            .arg(programs::path("scribe"));
        limited.args(["--server", &site.node.url()]).args(arguments.split(' ')).current_dir(site.home.path());
        assert!(exits_with(&limited.output().unwrap(), 3).contains("run the same command again to resume"));
    };
    let lines = |site: &Site, name: &str| {
        let text = fs::read_to_string(site.path(name)).unwrap();
        ["Z xxx", "new-"].map(|part| text.matches(part).count())
    };

    interrupt(&site, EXPORTS[0]);
    site.keep(Mishap::Restore, "whole");
    site.go_back(Mishap::Restore, "whole");
    site.send("new", 1);
    site.run(EXPORTS[0], 0);
    assert_eq!(lines(&site, "records.ndjson"), [110, 0], "the export keeps the range of its first run");

    EXPORTS.iter().for_each(|arguments| interrupt(&site, arguments));
    let reads = READS.map(|arguments| {
        let mut read = site.scribe(arguments).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        // Past the first small events. The full pipe then holds the command back.
        read.stdout.as_mut().unwrap().read_exact(&mut [0; 10_000]).unwrap();
        (read, arguments)
    });
    site.go_back(Mishap::Restore, "early");
    site.send("new", 300);
    for (mut read, arguments) in reads {
        io::copy(&mut read.stdout.take().unwrap(), &mut io::sink()).unwrap();
        let said = exits_with(&read.wait_with_output().unwrap(), 3);
        assert!(
            said.contains("the histories part at") && said.contains("run the command"),
            "{arguments}: {said}"
        );
    }
    for arguments in EXPORTS {
        let (said, name) = (site.run(arguments, 3), arguments.rsplit(' ').next().unwrap());
        let part = said.split_once("cannot be resumed: move ").expect(&said).1.split_once(" away").unwrap().0;
        assert!(site.path(part).metadata().unwrap().len() >= 64 << 20);
        fs::remove_file(site.path(part)).unwrap();
        site.run(arguments, 0);
        assert_eq!(lines(&site, name), [0, 300]);
    }
}

/// The positions of the next `count` events.
async fn take(consumer: &mut Consumer, count: usize) -> Vec<u64> {
    let mut positions = Vec::new();
    while positions.len() < count {
        positions.extend(consumer.next().await.unwrap().events.iter().map(|event| event.seq.0));
    }
    positions
}

#[tokio::test]
async fn a_consumer_and_a_search_go_on_only_from_what_a_restore_has_kept() {
    let mut site = Site::start();
    let (client, app) = (Client::new(&site.node.url()).unwrap(), "app".parse().unwrap());
    let kept = site.send("kept", 5);
    site.keep(Mishap::Restore, "copy");
    let lost = site.send("lost", 5);
    let mut consumer = client.consumer(&app).with_limit(3);
    let first = consumer.next().await.unwrap();
    assert!(first.events.len() == 3 && first.lag >= 7, "{first:?}");
    assert_eq!(take(&mut consumer, 7).await, Vec::from_iter((kept + 3..kept + 5).chain(lost..lost + 5)));
    let [mut early, mut late] = [(); 2].map(|()| client.search(SearchQuery::new(r#"{stream="app"}"#)));
    early.next(3).await.unwrap();
    late.next(7).await.unwrap();

    site.go_back(Mishap::Restore, "copy");
    // The ledger is shorter than the range of the search now. The first call may meet a connection to the old node.
    let rest = match early.next(100).await {
        Err(error) if error.is_retryable() => early.next(100).await,
        rest => rest,
    };
    assert_eq!((rest.unwrap().unwrap().len(), early.next(100).await.unwrap()), (2, None));
    let new = site.send("new", 30);
    let refusal = consumer.next().await.unwrap_err();
    let history = refusal.history_lost().unwrap().clone();
    assert_eq!(history.reason, LossReason::Restored);
    assert!((Seq(kept + 5)..=Seq(lost)).contains(&history.parts_at), "{history:?}");
    assert_eq!(late.next(100).await.unwrap_err().history_lost().unwrap().parts_at, history.parts_at);
    let mut consumer = consumer.with_cursor(Some(history.cursor));
    assert_eq!(take(&mut consumer, 30).await, Vec::from_iter(new..new + 30));
    let mut fourth =
        client.consumer(&app).with_cursor(Some(first.cursor)).with_query(r#"| json | n=~".*-3""#);
    assert_eq!(take(&mut fourth, 2).await, [kept + 3, new + 3]);
}
