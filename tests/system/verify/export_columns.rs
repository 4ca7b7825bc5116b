//! `scribe export` for analysts: columns with types, own times, and a folder by day.

use std::{
    fs,
    io::{self, Read, Write},
    net::{TcpListener, TcpStream},
    path::Path,
    process::Stdio,
    sync::{Arc, Mutex, mpsc},
    thread,
    time::Duration,
};

use parquet::{file::reader::SerializedFileReader, record::Field};
use serde_json::{Value as Json, json};
use support::{programs::exits_with, wait::wait_until};

use super::{
    built::{stderr, stdout},
    export::Site,
};

/// 2026-03-01T12:00:00Z.
const NOON_US: i64 = 1_772_366_400_000_000;

fn rows(file: &Path) -> Vec<Vec<Field>> {
    let rows = SerializedFileReader::new(fs::File::open(file).unwrap()).unwrap().into_iter();
    rows.map(|row| row.unwrap().get_column_iter().map(|(_, field)| field.clone()).collect()).collect()
}

fn text(text: &str) -> Field {
    Field::Str(text.to_owned())
}

/// The first column of all files that a reader sees, each value behind its folder's name.
fn by_day(folder: &Path) -> Vec<String> {
    let mut found = Vec::new();
    for day in fs::read_dir(folder).unwrap().map(Result::unwrap) {
        let name = day.file_name().into_string().unwrap();
        if !name.starts_with('_') {
            let rows = fs::read_dir(day.path()).unwrap().flat_map(|file| rows(&file.unwrap().path()));
            found.extend(rows.map(|row| format!("{name} {}", row[0])));
        }
    }
    found.sort();
    found
}

#[test]
fn columns_keep_their_types_and_their_values() {
    let site = Site::start();
    site.scribe("streams set s --time-field t --time-zone Europe/Berlin", 0);
    let events = [
        r#"{"t":"2026-03-01 13:00:00.000001","id":"007","n":9007199254740993,"x":1,"ok":true,"s":"+15550100"}"#,
        r#"{"id":"","n":-1,"x":0.1,"ok":null,"s":"=\ud83d"}"#,
    ];
    site.append("s", events.join("\n").as_bytes());
    let export =
        |file: &str| stderr(&site.scribe(&format!("export --stream s --columns t,id,n,x,ok,s {file}"), 0));
    let said = ["a.ndjson", "a.parquet", "a.csv"].map(export);
    assert!(
        said.iter().all(|said| said.contains("U+FFFD") && said.contains("1, the first at position")),
        "{said:?}"
    );

    let second = "{\"t\":null,\"id\":\"\",\"n\":-1,\"x\":0.1,\"ok\":null,\"s\":\"=\u{fffd}\"}";
    assert_eq!(site.read("a.ndjson"), format!("{}\n{second}\n", events[0]));
    let (time, large) = (Field::TimestampMicros(NOON_US + 1), Field::Long((1 << 53) + 1));
    assert_eq!(
        rows(&site.path("a.parquet")),
        [
            [time, text("007"), large, Field::Double(1.0), Field::Bool(true), text("+15550100")],
            [Field::Null, text(""), Field::Long(-1), Field::Double(0.1), Field::Null, text("=\u{fffd}")],
        ]
    );
    assert!(
        site.read("a.csv")
            .ends_with("\"true\",\"+15550100\"\n\"\",\"\",\"-1\",\"0.1\",\"\",\"'=\u{fffd}\"\n")
    );
    assert!(said[2].contains("as formulas: 1."), "{}", said[2]);

    for wrong in
        ["a,a a.parquet", "a --types b=text a.parquet", "a --types a=int a.parquet", "a --types a=text a.csv"]
    {
        site.scribe(&format!("export --stream s --columns {wrong}"), 2);
    }
}

#[test]
fn a_value_behind_the_first_row_group_fails_unless_it_fits() {
    let site = Site::start();
    site.append("s", "{\"n\":1}\n".repeat(1 << 17).as_bytes());
    site.append("s", br#"{"n":1.5}"#);
    let last =
        site.node.get("/api/v1/records?stream=s&order=desc&limit=1").json()["records"][0]["seq"].take();
    let said = stderr(&site.scribe("export --stream s --columns n a.parquet", 1));
    assert!(said.contains(&format!("position {last} has 1.5")) && said.contains("--types n=float"), "{said}");
    assert!(!site.path("a.parquet").exists());
    site.scribe("export --stream s --columns n --types n=float --split 1MiB parts/a.parquet", 0);
    let parts = fs::read_dir(site.path("parts")).unwrap().flat_map(|part| rows(&part.unwrap().path()));
    let sum: f64 =
        parts.map(|row| if let [Field::Double(number)] = row[..] { number } else { f64::NAN }).sum();
    assert_eq!(sum, f64::from(1 << 17) + 1.5);
}

#[test]
fn own_times_come_last() {
    let site = Site::start();
    site.scribe("streams set s --time-field t", 0);
    site.append("s", b"{\"t\":\"2026-03-01T12:00:00Z\"}\nplain");
    site.scribe("export --stream s --senders a.parquet", 0);
    let last = rows(&site.path("a.parquet")).into_iter().map(|row| row[8..].to_vec());
    assert_eq!(Vec::from_iter(last), [[Field::TimestampMicros(NOON_US)], [Field::Null]]);
    let export = |options: &str| stdout(&site.scribe(&format!("export --stream s {options}"), 0));
    assert!(export("--by time").contains(",\"own_time\":\"2026-03-01T12:00:00.000Z\"}\n"));
    let csv = export("--by time --csv");
    assert!(csv.contains(",value_b64,own_time\n") && csv.contains(",,2026-03-01T12:00:00.000Z\n"), "{csv}");
    assert!(["", "--csv", "--by time --values"].iter().all(|options| !export(options).contains("own_time")));
}

#[test]
fn tables_give_the_rows_of_their_events() {
    let site = Site::start();
    // Without the ids, the blocks would compress better than their tables, and so stay as they are.
    let event = |n: usize| match (n % 50, blake3::hash(&n.to_le_bytes()).to_string()) {
        (0, _) => "plain".to_owned(),
        (1, _) => json!({"user.name": "flat", "n": n}).to_string(),
        (_, id) => {
            json!({"n": n, "id": id, "user": {"name": format!("u\"{}", n % 7)}, "ok": n.is_multiple_of(2)})
                .to_string()
        }
    };
    for batch in 0..6 {
        let events = Vec::from_iter((batch * 150..(batch + 1) * 150).map(event)).join("\n");
        site.append(["a", "b", "a"][batch % 3], events.as_bytes());
    }
    let page = |range: &str| {
        let columns = "columns=seq,n,user.name,ok,stream,arrived";
        site.node.get(&format!("/api/v1/records?query=%7B%7D&format=rows&{columns}{range}")).is(200).json()["rows"].take()
    };
    let ranges = ["", "&from=150&to=700", "&order=desc", "&since=2020-01-01T00:00:00Z"];
    let unsealed = ranges.map(page);
    assert_eq!(unsealed[0].as_array().unwrap().len(), 900);
    assert_eq!(unsealed[0][2].as_array().unwrap()[3..7], [json!(2), json!("u\"2"), json!(true), json!("a")]);
    site.scribe("seal", 0);
    wait_until("the events are tables", || {
        site.node.get("/metrics").json()["search"]["table_event_bytes"].as_u64() > Some(0)
    });
    assert!(ranges.map(page) == unsealed);
    assert_eq!(
        unsealed[0].as_array().unwrap().iter().filter(|row| row[8] == "invalid-json").count(),
        900 / 50
    );
    assert_eq!(page("&limit=3"), Json::from(&unsealed[0].as_array().unwrap()[..3]));
    site.node.get("/api/v1/records?stream=a&format=rows").is(400);
}

#[test]
fn a_folder_gets_each_event_once_in_the_day_of_its_own_time() {
    const EXPORT: &str = "export --stream s --partition day --columns n folder";
    let site = Site::start();
    assert!(stderr(&site.scribe(EXPORT, 0)).contains("stream s not found"));
    site.scribe("streams set s --time-field t", 0);
    site.append(
        "s",
        b"{\"t\":\"2026-03-02T00:30:00+01:00\",\"n\":1}\n{\"t\":\"2026-03-02T00:00:00Z\",\"n\":2}",
    );
    site.append("other", b"{\"n\":0}");
    assert_eq!(stdout(&site.scribe(EXPORT, 0)), "2 records added to folder\n");
    assert_eq!(stdout(&site.scribe(EXPORT, 0)), "0 records added to folder\n");
    site.append("s", br#"{"t":"2026-03-01T00:00:00Z","n":3}"#);
    site.scribe(EXPORT, 0);
    let days = ["date=2026-03-01 1", "date=2026-03-01 3", "date=2026-03-02 2"];
    assert_eq!(by_day(&site.path("folder")), days);

    for other in ["--columns t", "--query x", "--types n=text", "--time-field n", "--since 1h"] {
        site.scribe(&format!("{EXPORT} {other}"), 2);
    }
    for wrong in ["--stream s --columns Date new", "new", "--stream s .", "--stream s -"] {
        site.scribe(&format!("export --partition day {wrong}"), 2);
    }
    site.append("s", br#"{"n":4.5}"#);
    assert!(stderr(&site.scribe(EXPORT, 1)).contains("to a new folder with --types n=float"));
    site.scribe("streams set s --time-field n", 0);
    assert!(stderr(&site.scribe(EXPORT, 2)).contains("the time field"));
    assert_eq!(by_day(&site.path("folder")), days);

    // A column that has had no value is not told to take numbers as text.
    site.scribe("export --stream other --partition day --columns late rare", 0);
    site.append("other", b"{\"late\":120000}");
    let refused = site.scribe("export --stream other --partition day --columns late rare", 1);
    assert!(stderr(&refused).contains("to a new folder with --types late=integer"));

    // Without a time field, the day is that of the arrival.
    let arrived = stdout(&site.scribe("export --stream other --csv --columns arrived", 0));
    site.scribe("export --stream other --partition day whole", 0);
    let whole = by_day(&site.path("whole"));
    assert!(whole.len() == 2 && arrived.contains(&whole[0]["date=".len()..][..10]), "{whole:?} {arrived}");
}

#[test]
fn every_format_counts_the_events_that_are_not_valid_json() {
    let site = Site::start();
    site.append("s", b"{\"a\":1,\"n\":1}\n{\"a\":2,\"n\":2\nplain n=3\n{\"a\":4}");
    let second = site.node.get("/api/v1/records?stream=s").json()["records"][1]["seq"].take();
    let export =
        |options: &str| stderr(&site.scribe(&format!("export --stream s --columns a,n {options}"), 0));
    for target in ["a.csv", "a.ndjson.gz", "a.parquet", "-", "--partition day folder"] {
        let said = export(target);
        assert_eq!(
            said.matches(&format!("may lack values: 2, the first at position {second}.")).count(),
            1,
            "{target}: {said}"
        );
    }
    assert_eq!(site.read("a.csv"), "\"a\",\"n\"\n\"1\",\"1\"\n\"2\",\"\"\n\"\",\"\"\n\"4\",\"\"\n");
    assert!(export("--query |logfmt").contains("may lack values: 1,"));
    let cells = site.node.get("/api/v1/records?stream=s&columns=a,n").json()["records"][1]["cells"].take();
    assert_eq!(cells, json!(["2", ""]));
}

#[test]
fn a_folder_that_another_run_holds_is_a_timeout() {
    const EXPORT: &str = "export --stream s --partition day --columns n folder";
    let site = Site::start();
    site.append("s", br#"{"n":1}"#);
    site.scribe(EXPORT, 0);
    let lock = fs::File::open(site.path("folder/_lock")).unwrap();
    lock.lock().unwrap();
    assert!(stderr(&site.scribe(&format!("{EXPORT} --timeout 2"), 4)).contains("in progress"));
}

/// The URL of a proxy that holds back all requests for rows but the first. It reports each on `paused`, and lets them pass once the
/// sender of `resume` is dropped.
fn pausing_proxy(site: &Site, paused: mpsc::Sender<()>, resume: mpsc::Receiver<()>) -> String {
    let (listener, target) = (TcpListener::bind("127.0.0.1:0").unwrap(), site.node.spec.http.to_string());
    let url = format!("http://{}", listener.local_addr().unwrap());
    thread::spawn(move || {
        let state = Arc::new(Mutex::new((false, resume)));
        for mut client in listener.incoming().flatten() {
            let mut server = TcpStream::connect(&target).unwrap();
            let (mut requests, mut responses) = (client.try_clone().unwrap(), server.try_clone().unwrap());
            let (state, paused) = (Arc::clone(&state), paused.clone());
            thread::spawn(move || io::copy(&mut responses, &mut client));
            thread::spawn(move || {
                let (mut head, mut byte) = (Vec::new(), [0]);
                while requests.read_exact(&mut byte).is_ok() {
                    head.push(byte[0]);
                    if head.ends_with(b"\r\n\r\n") {
                        let (has_asked, resume) = &mut *state.lock().unwrap();
                        if String::from_utf8_lossy(&head).contains("columns=")
                            && std::mem::replace(has_asked, true)
                        {
                            let _ = (paused.send(()), resume.recv());
                        }
                        let _ = server.write_all(&std::mem::take(&mut head));
                    }
                }
            });
        }
    });
    url
}

#[test]
fn an_export_that_expiry_overtakes_keeps_its_rows_and_says_so() {
    let site = Site::with(&[
        ("LEDGER_DIGEST_SECS", "1"),
        ("LEDGER_RETENTION", "true"),
        ("LEDGER_RETENTION_CHECK_SECS", "1"),
        ("LEDGER_RETENTION_NOTICE_SECS", "0"),
    ]);
    // A page of unsealed events has 10,000 rows.
    site.append("s", String::from_iter((0..10_050).map(|n| format!("{{\"n\":{n}}}\n"))).as_bytes());
    let runs = ["--partition day folder", "a.csv"].map(|target| {
        let (pause, resume) = (mpsc::channel(), mpsc::channel());
        let server = pausing_proxy(&site, pause.0, resume.1);
        let mut command = site.command(&format!("export --server {server} --stream s --columns n {target}"));
        let run = command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
        pause.1.recv_timeout(Duration::from_secs(120)).unwrap();
        (run, resume.0)
    });
    site.scribe("retention set s 1s --reason test", 0);
    wait_until("the events have expired", || {
        site.append("other", b"{}");
        site.scribe("seal", 0);
        site.node.get("/api/v1/records?stream=s&limit=1").json()["records"] == json!([])
    });
    let [folder, file] = runs.map(|(run, resume)| {
        drop(resume);
        run.wait_with_output().unwrap()
    });

    exits_with(&folder, 3);
    assert!(stderr(&folder).contains("have expired before they were exported"), "{}", stderr(&folder));
    let rows = by_day(&site.path("folder"));
    let mut kept =
        Vec::from_iter(rows.iter().map(|row| row.split_once(' ').unwrap().1.parse::<u32>().unwrap()));
    kept.sort_unstable();
    assert!(kept == Vec::from_iter(0..10_000), "{}", kept.len());

    exits_with(&file, 0);
    assert!(stderr(&file).contains("events of s before position"), "{}", stderr(&file));
    assert_eq!(site.read("a.csv").lines().count(), 1 + 10_000);
}
