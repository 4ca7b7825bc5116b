//! `scribe export` of records: formats, ranges, parts and broken transfers.

use std::{
    fs::{self, File, Permissions},
    io::{self, Read},
    net::{Shutdown, TcpListener, TcpStream},
    os::unix::fs::PermissionsExt,
    path::PathBuf,
    process::{Command, Output},
    thread,
};

use flate2::read::MultiGzDecoder;
use parquet::{file::reader::SerializedFileReader, record::RowAccessor};
use serde_json::Value as Json;
use support::{
    process::{Node, Spec},
    programs::{self, exits_with},
};

use super::built::{stderr, stdout};

/// A node, and a directory in which `scribe` runs.
pub struct Site {
    pub node: Node,
    home: tempfile::TempDir,
}

impl Site {
    pub fn start() -> Self {
        Self::with(&[])
    }

    pub fn with(settings: &[(&str, &str)]) -> Self {
        let home = tempfile::tempdir().unwrap();
        Self { node: Spec::new(home.path(), 1).with(settings).start_ready(), home }
    }

    pub fn append(&self, stream: &str, lines: &[u8]) {
        self.node.call("POST", &format!("/api/v1/events/{stream}"), &[], lines).is(200);
    }

    pub fn command(&self, arguments: &str) -> Command {
        let mut command = programs::scribe();
        command.env("SCRIBE_SERVER", self.node.url()).current_dir(self.home.path());
        command.args(arguments.split_whitespace());
        command
    }

    #[track_caller]
    pub fn scribe(&self, arguments: &str, code: i32) -> Output {
        let output = self.command(arguments).output().unwrap();
        exits_with(&output, code);
        output
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    pub fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap()
    }

    pub fn mode(&self, name: &str) -> u32 {
        self.path(name).metadata().unwrap().permissions().mode() & 0o777
    }

    fn export(&self, options: &str, name: &str) -> File {
        self.scribe(&format!("export {options} {name}"), 0);
        File::open(self.path(name)).unwrap()
    }
}

#[test]
fn the_file_ending_picks_the_format() {
    let site = Site::start();
    site.append("audit", b"say \"hi\",\n\xff\n");
    site.node.put("k", "=1+1");
    for options in ["--stream none", "", "--records"] {
        let plain = io::read_to_string(site.export(options, "a.ndjson")).unwrap();
        assert_eq!(plain.contains(r#""value_b64":"/w==""#), options != "--stream none");
        assert_eq!(io::read_to_string(MultiGzDecoder::new(site.export(options, "a.gz"))).unwrap(), plain);
        assert_eq!(zstd::decode_all(site.export(options, "a.zst")).unwrap(), plain.as_bytes());
        let rows = SerializedFileReader::new(site.export(options, "a.parquet")).unwrap().into_iter();
        let values = rows.map(|row| Json::from(row.unwrap().get_string(5).ok().cloned()));
        assert!(values.eq(plain.lines().map(|line| line.parse::<Json>().unwrap()["value"].take())));
    }
    assert!(stderr(&site.scribe("export --records a.csv", 0)).contains("--spreadsheet"));
    let csv = site.read("a.csv");
    assert!(csv.contains(",,\"say \"\"hi\"\",\",\n") && csv.contains(",,,\"/w==\"\n"), "{csv}");
    assert!(stderr(&site.scribe("export keys.csv", 1)).contains("is binary"));
    assert!(!site.path("keys.csv.part").exists());

    site.export("--prefix k", "a.tsv");
    assert_eq!((&*site.read("a.tsv"), site.mode("a.tsv")), ("key\tvalue\nk\t=1+1\n", 0o600));
    fs::set_permissions(site.path("a.tsv"), Permissions::from_mode(0o440)).unwrap();
    site.export("--prefix k --spreadsheet", "a.tsv");
    assert_eq!(
        (&*site.read("a.tsv"), site.mode("a.tsv")),
        ("\u{feff}key\tvalue\n\"'k\"\t\"'=1+1\"\n", 0o440)
    );

    for wrong in
        ["a.xlsx", "a.parquet.gz", "--values a.csv", "--spreadsheet", "--split 1MiB", "--records --at 1"]
    {
        site.scribe(&format!("export {wrong}"), 2);
    }
}

#[test]
fn values_are_filtered_and_each_is_one_line() {
    let site = Site::start();
    site.append("audit", b"[{\n\"n\":0},{\"n\":\"a+b\"},{\"n\":2}]");
    site.append("other", b"a+b");
    let values = |options| stdout(&site.scribe(&format!("export --values {options}"), 0));
    assert_eq!(values("--until 1"), "{\"n\":0}\n");
    assert_eq!(values("--stream audit --since 2"), "{\"n\":2}\n");
    assert_eq!(values("--contains a+b"), "{\"n\":\"a+b\"}\na+b\n");
    assert_eq!(values("--since 2999-01-01T00:00Z"), "");
}

#[test]
fn parts_hold_every_record_once_and_never_mix_with_older_parts() {
    let site = Site::start();
    site.append("audit", &b"event\n".repeat(100));
    let whole = stdout(&site.scribe("export --records --csv", 0));
    let (header, rows) = whole.split_at(whole.find('\n').unwrap() + 1);
    site.scribe("export --records --split 2KiB parts/a.csv", 0);
    site.scribe("export --records --split 4KiB parts/a.csv", 2);
    let count = fs::read_dir(site.path("parts")).unwrap().count();
    let parts: Vec<_> = (0..count).map(|number| site.read(&format!("parts/a-{number:05}.csv"))).collect();
    assert!(parts.iter().all(|part| part.len() <= 2048));
    assert_eq!(parts.iter().map(|part| part.strip_prefix(header).unwrap()).collect::<String>(), rows);
    assert_eq!(site.mode("parts"), 0o700);
}

/// The URL of a proxy that cuts each connection after `bytes` of responses.
fn cutting_proxy(node: &Node, bytes: u64) -> String {
    let (listener, target) = (TcpListener::bind("127.0.0.1:0").unwrap(), node.spec.http.to_string());
    let url = format!("http://{}", listener.local_addr().unwrap());
    thread::spawn(move || {
        for mut client in listener.incoming().flatten() {
            let mut server = TcpStream::connect(&target).unwrap();
            let (mut requests, responses) = (client.try_clone().unwrap(), server.try_clone().unwrap());
            thread::spawn(move || io::copy(&mut requests, &mut server));
            thread::spawn(move || {
                io::copy(&mut responses.take(bytes), &mut client)
                    .and_then(|_| client.shutdown(Shutdown::Both))
            });
        }
    });
    url
}

#[test]
fn a_broken_transfer_resumes_at_the_same_server_or_another() {
    let site = Site::start();
    site.append("audit", &b"event\n".repeat(300));
    let whole = stdout(&site.scribe("export --records", 0));
    let proxy = cutting_proxy(&site.node, 15_000);
    for (servers, breaks) in [(format!("{proxy},{}", site.node.url()), 1..2), (proxy, 2..9)] {
        let output = site.scribe(&format!("export --records --server {servers}"), 0);
        assert_eq!(stdout(&output), whole);
        assert!(breaks.contains(&stderr(&output).matches("was interrupted").count()), "{}", stderr(&output));
    }
}
