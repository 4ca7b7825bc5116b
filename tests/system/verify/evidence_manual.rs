//! The commands of `docs/evidence-recipe.md`, run by a shell against a busy, witnessed ledger of three nodes. Seconds stand for months.

use std::{
    fs,
    net::SocketAddr,
    path::Path,
    process::{Child, Command, Stdio},
    sync::mpsc::{self, RecvTimeoutError},
    thread,
    time::Duration,
};

use axum::Router;
use bytes::Bytes;
use scribe_ledger::wire::time::Iso;
use serde_json::Value as Json;
use support::{
    process::{Node, ask, connect, free_port},
    programs::{self, exits_with},
    skip,
    trio::Trio,
    wait::{PATIENCE, wait_for},
};
use tokio::{net::TcpListener, runtime::Runtime};

const ROOT: &str = "the-long-key-of-the-admin";
const MONTHS: [&str; 3] = ["2026-02-01T00:00Z", "2026-03-01T00:00Z", "2026-04-01T00:00Z"];

const NEW_AUTHORITY: &str = r"
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout tsa.key -out tsa.pem -subj /CN=tsa.example \
        -addext extendedKeyUsage=critical,timeStamping
    printf '%s\n' [tsa] serial=tsa.serial signer_digest=sha256 digests=sha256 default_policy=1.2.3.4 > tsa.cnf";

struct Witness(Child);

impl Drop for Witness {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

/// Runs the page's blocks in one directory.
struct Manual<'a> {
    home: &'a Path,
    trio: &'a Trio,
    witness: &'a str,
    /// The times that stand for [`MONTHS`], as far as they have begun.
    months: Vec<String>,
}

impl Manual<'_> {
    #[track_caller]
    fn run(&self, commands: &str, code: i32) -> String {
        let script = MONTHS
            .iter()
            .zip(&self.months)
            .fold(commands.to_owned(), |script, (month, time)| script.replace(month, time));
        let programs = programs::path("scribe").parent().unwrap().to_owned();
        let urls: Vec<_> = self.trio.nodes.iter().map(Node::url).collect();
        let mut shell = Command::new("sh");
        shell.args(["-ec", &script]).current_dir(self.home);
        shell.env("PATH", format!("{}:{}", programs.display(), std::env::var("PATH").unwrap()));
        shell.env("PYTHONPATH", support::checkout().join("clients/python/src"));
        shell.envs([("SCRIBE_SERVER", &*urls.join(",")), ("URL", &urls[0]), ("WITNESS", self.witness)]);
        shell.envs([("SCRIBE_API_KEY", ROOT), ("PYTHONDONTWRITEBYTECODE", "1"), ("no_proxy", "127.0.0.1")]);
        exits_with(&shell.output().unwrap(), code)
    }

    /// Runs a block against a time-stamping authority that OpenSSL stands in for.
    fn stamp(&self, block: &str) {
        if !skip::require("openssl") {
            return;
        }
        self.run(NEW_AUTHORITY, 0);
        let home = self.home.to_owned();
        let reply = async move |query: Bytes| {
            fs::write(home.join("received.tsq"), query).unwrap();
            let arguments = "ts -reply -config tsa.cnf -section tsa -queryfile received.tsq -signer tsa.pem -inkey tsa.key";
            Command::new("openssl").args(arguments.split(' ')).current_dir(home).output().unwrap().stdout
        };
        let runtime = Runtime::new().unwrap();
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
        let block = format!("TSA=http://{}\n{block}", listener.local_addr().unwrap());
        runtime.spawn(axum::serve(listener, Router::new().fallback(reply)).into_future());
        assert!(self.run(&block, 0).contains("Verification: OK"));
        self.run(&block.replace("-verify -data march", "-verify -data february"), 1);
    }

    /// Begins the next month once the stream has 20 more events.
    fn next_month(&mut self) {
        let read = || {
            self.trio.nodes[0]
                .call("GET", "/api/v1/records?stream=audit&format=ndjson", &[("X-API-Key", ROOT)], b"")
                .is(200)
        };
        let before = read().body.len();
        let now = wait_for("events arrive", || {
            let answer = read();
            let now = answer.header("scribe-time-ms")?.parse().ok();
            now.filter(|_| answer.body[before..].iter().filter(|byte| **byte == b'\n').count() >= 20)
        });
        self.months.push(Iso(now).to_string());
    }
}

/// Appends to `audit` and to another stream until `stop` is dropped.
fn keep_busy(node: SocketAddr, shipper: &str, stop: &mpsc::Receiver<()>) {
    let mut client = connect(node, PATIENCE).unwrap();
    while stop.recv_timeout(Duration::from_millis(10)) == Err(RecvTimeoutError::Timeout) {
        for (key, path) in [(shipper, "/api/v1/events/audit"), (ROOT, "/api/v1/events/payroll")] {
            ask(&mut client, "POST", path, &[("X-API-Key", key)], b"login\nlogout").unwrap();
        }
    }
}

#[test]
fn an_operator_and_an_auditor_get_through_two_months() {
    if !skip::require("curl") {
        return;
    }
    let page = include_str!("../../../docs/evidence-recipe.md");
    let blocks: Vec<_> =
        page.split("```sh\n").skip(1).map(|rest| rest.split_once("```").unwrap().0).collect();
    let [
        setup,
        export_february,
        verify_february,
        export_march,
        verify_march,
        alone,
        in_python,
        questions,
        time_stamp,
        version_1,
    ] = blocks[..]
    else {
        panic!("the page has {} blocks", blocks.len());
    };
    let home = tempfile::tempdir().unwrap();
    let witness_command = || {
        let mut command = programs::scribe();
        command.current_dir(home.path()).args(["witness", "--dir", "witness"]);
        command
    };
    let printed = witness_command().args(["--name", "notary.example/w1", "--print-key"]).output().unwrap();
    let (witness, address) = (exits_with(&printed, 0), format!("127.0.0.1:{}", free_port()));
    let trio = Trio::start(&[
        ("SECURITY_AUTH_ENABLED", "true"),
        ("SECURITY_AUTH_API_KEYS", &format!("root:admin:{ROOT}")),
        ("LEDGER_WITNESSES", &format!("{} http://{address}", witness.trim())),
        ("LEDGER_DIGEST_SECS", "1"),
        ("STORAGE_SEGMENT_SIZE", "16KiB"),
    ]);
    wait_for("the ledger has the keys of all members", || {
        let keys = trio.nodes[0].call("GET", "/api/v1/keys", &[("X-API-Key", ROOT)], b"").json();
        keys["keys"].as_array().map(Vec::len).filter(|count| *count == 3)
    });
    let mut command = witness_command();
    command.args(["--listen", &address, "--log", &trio.nodes[0].url()]).env("SCRIBE_API_KEY", ROOT);
    let _witness = Witness(command.stdout(Stdio::null()).spawn().unwrap());

    let mut manual = Manual { home: home.path(), trio: &trio, witness: witness.trim(), months: Vec::new() };
    let read = |name: &str| fs::read_to_string(home.path().join(name)).unwrap();
    manual.run(setup, 0);
    let (shipper, node) = (read("shipper.key"), trio.nodes[1].spec.http);
    let (stop, stopped) = mpsc::channel();
    let busy = thread::spawn(move || keep_busy(node, shipper.trim(), &stopped));

    manual.next_month();
    manual.next_month();
    assert!(!manual.run(export_february, 0).contains("warning"));
    manual.run(verify_february, 0);
    let february: Json = read("february.json").parse().unwrap();
    let senders = february["senders"].as_object().unwrap();
    assert!(senders.keys().all(|name| name.starts_with("shipper#")), "{february}");
    assert!(february["records"].as_u64() >= Some(10) && february["witnessed"].is_string(), "{february}");

    manual.next_month();
    manual.run(export_march, 0);
    let alone = format!("{}\n{alone}", verify_march.lines().next().unwrap());
    assert_eq!(manual.run(verify_march, 0), manual.run(&alone, 0));
    let answers = manual.run(questions, 0);
    assert!(answers.contains("  sender=\"shipper#") && !answers.contains("outside the window"), "{answers}");
    assert_eq!(
        read("logins.csv").matches(",\"login\",").count(),
        read("march/records.ndjson").matches("login").count()
    );
    manual.stamp(time_stamp);
    manual.run(version_1, 0);
    manual.run(version_1, 0);
    let export_again = export_march.replace("--evidence march", "--evidence again");
    manual.run(&export_again, 0);
    manual.run(&export_again, 0);
    let up_to_now = r#"for version in "" --digests; do
        scribe export --stream audit --evidence now $version --replace
        scribe export --stream audit --evidence now $version
        scribe verify now --keys keys.json --witness "$WITNESS" --since 2026-02-01T00:00Z
    done"#;
    assert!(manual.run(up_to_now, 0).contains("and pass --since as a time"));
    manual.run(r#"scribe verify now --keys keys.json --witness "$WITNESS""#, 3);
    drop(stop);
    busy.join().unwrap();

    let exported =
        manual.run("scribe export --stream audit --since 2026-02-01T00:00Z --until 2026-04-01T00:00Z", 0);
    assert_eq!(read("february/records.ndjson") + &read("march/records.ndjson"), exported);
    assert!(!read("march/proof.json").contains("payroll"));
    let has_python = Command::new("python3")
        .args(["-c", "import cryptography"])
        .output()
        .is_ok_and(|done| done.status.success());
    let in_python = format!("{}\n{in_python}", verify_march.lines().next().unwrap());
    if has_python {
        manual.run(&in_python, 0);
    } else {
        skip::missing("Python with the package cryptography");
    }
    fs::write(
        home.path().join("march/records.ndjson"),
        read("march/records.ndjson").split_once('\n').unwrap().1,
    )
    .unwrap();
    manual.run(verify_march, 1);
    if has_python {
        manual.run(&in_python, 1);
    }
}
