//! Keys and what they are good for: every call against every grant, held against a table; and the real program.

use std::{
    fmt::Write,
    fs,
    io::{BufRead, Read},
    process::{Command, Output},
};

use proptest::prelude::*;
use scribe_ledger::{
    api::{Guard, OPENAPI},
    config::Config,
    env::real::real_env,
};
use serde_json::Value;
use support::{
    Server, Setup,
    client::{Answer, Client},
    fake, node,
};

/// Whoever asks, by grants; the first two show no key and a wrong one.
const ASKING: [&str; 14] = [
    "none",
    "wrong",
    "proofs",
    "monitor",
    "read-only",
    "read-write",
    "append",
    "delete",
    "admin",
    "read-only@in/",
    "read-write@in/",
    "admin@in/",
    "admin@out/",
    "evidence@in/",
];

fn key_of(grants: &str) -> String {
    format!("the-key-that-is-good-for-{grants}")
}

fn config(grants: &[&str]) -> Config {
    let mut config = Config::default();
    let auth = &mut config.security.auth;
    auth.enabled = true;
    auth.api_keys =
        grants.iter().map(|grants| format!("ops:{grants}:{}", key_of(grants))).collect::<Vec<_>>().into();
    config
}

fn guard(config: &Config) -> Guard {
    Guard::new(config, real_env().clock).unwrap()
}

/// One call on a connection of its own; what follows its head is not waited for.
fn status(server: &impl Server, grants: &str, call: &Call) -> u16 {
    let Call { method, path, content_type, body, .. } = call;
    let mut head =
        format!("{method} {path} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {}\r\n", body.len());
    if grants != "none" {
        let _ = write!(head, "Authorization: Bearer {}\r\n", key_of(grants));
    }
    if !content_type.is_empty() {
        let _ = write!(head, "Content-Type: {content_type}\r\n");
    }
    let mut client = server.client();
    client.send(format!("{head}\r\n{body}").as_bytes()).unwrap();
    match client.answer(true) {
        // Where `_bulk` cannot write, it closes the connection.
        Err(_) if path.ends_with("/_bulk") => 503,
        answer => answer.unwrap().status,
    }
}

struct Call {
    name: String,
    method: String,
    path: String,
    content_type: &'static str,
    body: &'static str,
}

/// Every call that the server describes, with each of its bodies that needs another grant.
fn calls() -> Vec<Call> {
    const JSON: &str = "application/json";
    const NDJSON: &str = "application/x-ndjson";
    let document: Value = serde_json::from_str(OPENAPI).unwrap();
    let mut calls = Vec::new();
    let mut add = |method: &str, path: &str| {
        let bodies: &[(&str, &str, &str)] = match (method, path) {
            ("PUT", "/{key}") => &[("", "", "v")],
            ("PUT", "/api/v1/kv/{key}") => &[("", JSON, r#"{"value_text":"v"}"#)],
            ("PUT", "/put") => &[("", JSON, r#"{"key":"in/k","value":"v"}"#)],
            (_, "/read") => &[("", JSON, r#"{"key":"in/k"}"#)],
            (_, "/write") => &[
                (" Set", JSON, r#"{"Set":{"key":"in/k","value":"v"}}"#),
                (" Delete", JSON, r#"{"Delete":{"key":"in/k"}}"#),
            ],
            (_, "/api/v1/batch") => &[
                (" put", NDJSON, "{\"key\":\"in/k\",\"value\":\"v\"}\n"),
                (" delete", NDJSON, "{\"op\":\"delete\",\"key\":\"in/k\"}\n"),
            ],
            _ => &[("", "", "")],
        };
        let query = match path {
            "/api/v1/kv" | "/api/v1/records" | "/api/v1/watch" => "?prefix=in/",
            "/api/v1/consume" => "?stream=in",
            _ => "",
        };
        let at = path
            .replace("{key}", "in%2Fk")
            .replace("{path}", "0/000")
            .replace("{seq}", "0")
            .replace("{hash}", &"0".repeat(64))
            .replace("{stream}", "in")
            .replace("{name}", "stream")
            .replace("{suffix}", "services/collector/raw")
            .replace("{id}", "0");
        for (which, content_type, body) in bodies {
            let (name, path) = (format!("{method} {path}{which}"), format!("{at}{query}"));
            calls.push(Call { name, method: method.to_owned(), path, content_type, body });
        }
    };
    for (path, item) in document["paths"].as_object().unwrap() {
        for method in item.as_object().unwrap().keys().filter(|name| *name != "parameters") {
            add(&method.to_uppercase(), path);
        }
    }
    for (method, path) in [("GET", "/api/v1/nowhere"), ("PATCH", "/{key}"), ("POST", "/livez")] {
        add(method, path);
    }
    calls
}

/// What each call answers to whoever asks.
fn table_of(server: &impl Server) -> String {
    let written =
        Call { name: String::new(), method: "PUT".into(), path: "/in/k".into(), content_type: "", body: "v" };
    let calls = calls();
    let wide = calls.iter().map(|call| call.name.len()).max().unwrap();
    let mut table = format!("{:wide$}", "new: only where the key has no value");
    ASKING.iter().for_each(|grants| table += &format!("  {grants}"));
    for call in &calls {
        let _ = write!(table, "\n{:wide$}", call.name);
        for grants in ASKING {
            assert_eq!(status(server, "admin", &written), 201);
            let cell = match status(server, grants, call) {
                401 => "401",
                403 => "-",
                412 => "new",
                _ => "yes",
            };
            let _ = write!(table, "  {cell:0$}", grants.len());
        }
        table.truncate(table.trim_end().len());
    }
    table + "\n"
}

/// `tests/golden/access.txt` says who may do what. A call that it does not know, or that answers otherwise, fails here.
#[track_caller]
fn is_as_the_table_says(server: &impl Server) {
    let table = table_of(server);
    let path = support::checkout().join("tests/golden/access.txt");
    if std::env::var_os("BLESS").is_some() {
        fs::write(&path, &table).unwrap();
    }
    let golden = fs::read_to_string(path).unwrap_or_default();
    assert!(table == golden, "not what tests/golden/access.txt says (BLESS=1 rewrites it):\n{table}");
}

#[test]
fn every_call_asks_for_its_grant() {
    is_as_the_table_says(&fake::start(&Setup { guard: guard(&config(&ASKING[2..])), ..Setup::default() }));
}

/// The same calls, where reads and writes go through the pipeline and the reader.
#[test]
fn every_call_of_the_real_program_asks_for_its_grant() {
    is_as_the_table_says(&node_with(&ASKING[2..], Setup::default()));
}

/// Any spelling of a path's characters, some of them as %XX.
fn spelt(text: &'static str) -> impl Strategy<Value = String> {
    prop::collection::vec(0u8..3, text.len()).prop_map(move |how| {
        text.bytes()
            .zip(how)
            .map(|(byte, how)| match how {
                0 => format!("%{byte:02x}"),
                1 => format!("%{byte:02X}"),
                _ => char::from(byte).to_string(),
            })
            .collect()
    })
}

#[test]
fn no_spelling_of_a_path_reaches_a_key_that_its_decoded_form_may_not() {
    let server =
        fake::start(&Setup { guard: guard(&config(&["admin", "read-only@in/"])), ..Setup::default() });
    let call = |method: &str, path: String| Call {
        name: String::new(),
        method: method.into(),
        path,
        content_type: "",
        body: "",
    };
    assert_eq!(status(&server, "admin", &call("PUT", "/out/k".into())), 201);
    let doors =
        ["/", "/get/", "/verify/", "/api/v1/kv/", "//", "/in/../", "/in%2F..%2F", "/./", "/%69n/%2e%2e/"];
    let mut runner = proptest::test_runner::TestRunner::deterministic();
    runner
        .run(&(spelt("out/k"), 0..doors.len()), |(key, door)| {
            let key = if doors[door] == "/api/v1/kv/" { key.replace('/', "%2F") } else { key };
            let path = format!("{}{key}", doors[door]);
            let seen = status(&server, "read-only@in/", &call("GET", path.clone()));
            prop_assert!(matches!(seen, 403 | 404), "{path}: {seen}");
            if matches!(doors[door], "/" | "/get/" | "/api/v1/kv/") {
                prop_assert_eq!(status(&server, "admin", &call("GET", path)), 200);
            }
            Ok(())
        })
        .unwrap();
}

#[test]
fn a_server_that_is_open_to_strangers_says_so() {
    let mut config = Config::default();
    let said = |config: &Config| {
        let server = fake::start(&Setup { guard: guard(config), ..Setup::default() });
        let mut client = server.client();
        let warning = client.get("/api/v1/status").is(200).json()["security"]["warning"].clone();
        let metric = client.get("/metrics").is(200).json()["security"]["open_to_strangers"].as_f64().unwrap();
        (warning.as_str().map(str::to_owned), metric)
    };
    assert_eq!(said(&config), (None, 0.0));
    // It is only said, and not listened at.
    config.network.listen_addr = "0.0.0.0".into();
    let (warning, metric) = said(&config);
    assert!(warning.unwrap().contains("security.auth.enabled") && metric == 1.0);
}

/// A real node that asks for keys, each of which is `key_of` its grants.
fn node_with(grants: &[&str], setup: Setup) -> node::Node {
    let keys = config(grants).security.auth.api_keys.expose().join(",");
    let mut environment = setup.environment.clone();
    environment.push(("SCRIBE_SECURITY_AUTH_ENABLED", "true".into()));
    environment.push(("SCRIBE_SECURITY_AUTH_API_KEYS", keys));
    node::start(&Setup { environment, ..setup })
}

fn call(client: &mut Client, grants: &str, method: &str, path: &str, body: &str) -> Answer {
    let bearer = format!("Bearer {}", key_of(grants));
    client.call(
        method,
        path,
        &[("Authorization", &bearer), ("Content-Type", "application/x-ndjson")],
        body.as_bytes(),
    )
}

#[test]
fn a_key_is_shown_in_three_ways_and_never_in_the_url() {
    let node = node_with(&["read-write"], Setup::default());
    let mut client = node.client();
    let key = key_of("read-write");
    let basic = base64::Engine::encode(&base64::prelude::BASE64_STANDARD, format!("anybody:{key}"));
    let none = client.put("/k", "v");
    none.is_problem(401, "unauthorized");
    let challenges: Vec<&str> = none
        .headers
        .iter()
        .filter(|(name, _)| name == "www-authenticate")
        .map(|(_, value)| &value[..])
        .collect();
    assert_eq!(challenges, ["Bearer realm=\"scribe\"", "Basic realm=\"scribe\", charset=\"UTF-8\""]);
    for by_script in [("Sec-Fetch-Mode", "cors"), ("X-Requested-With", "XMLHttpRequest")] {
        let refused = client.call("GET", "/k", &[by_script], b"");
        assert!(!refused.headers.iter().any(|(_, value)| value.contains("Basic")), "{refused:?}");
    }
    for (name, value, status) in [
        ("Authorization", format!("Bearer {key}"), 201),
        ("authorization", format!("bearer  {key}"), 201),
        ("X-API-Key", key.clone(), 201),
        ("Authorization", format!("Basic {basic}"), 201),
        ("Authorization", format!("Bearer {key}x"), 401),
        ("Authorization", format!("Basic {key}"), 401),
        ("Authorization", format!("Digest {key}"), 401),
        ("Authorization", "Bearer".to_owned(), 401),
        ("X-API-Key", String::new(), 401),
    ] {
        assert_eq!(client.call("PUT", "/k", &[(name, &value)], b"v").status, status, "{name}: {value}");
    }
    for path in [format!("/k?api_key={key}"), format!("/k?access_token={key}"), format!("/{key}")] {
        client.get(&path).is_problem(401, "unauthorized");
    }
    // For a page on another port, the browser adds what its user has typed, and a sign-in proxy adds anything.
    let (as_basic, as_bearer) = (format!("Basic {basic}"), format!("Bearer {key}"));
    for shown in [("Authorization", &*as_basic), ("Authorization", &*as_bearer), ("X-API-Key", &*key)] {
        for neighbour in [("Sec-Fetch-Site", "same-site"), ("Origin", "http://localhost:3000")] {
            client.call("PUT", "/k", &[shown, neighbour], b"v").is_problem(403, "forbidden");
            client.call("GET", "/k", &[shown, neighbour], b"").is(200);
        }
        client.call("PUT", "/k", &[shown, ("Sec-Fetch-Site", "same-origin")], b"v").is(201);
    }
    let me = client.call("GET", "/api/v1/access/me", &[("X-API-Key", &key)], b"").is(200).json();
    assert_eq!(me, serde_json::json!({"authentication": true, "name": "ops", "grants": "read-write"}));
}

#[test]
fn roles_hold_and_what_is_refused_stores_nothing() {
    let node = node_with(
        &["read-only", "read-write", "admin", "monitor", "read-write@in/", "append"],
        Setup::default(),
    );
    let mut client = node.client();
    let client = &mut client;
    call(client, "read-write", "PUT", "/k", "v").is(201);
    call(client, "read-only", "GET", "/k", "").is(200);
    call(client, "read-only", "PUT", "/k", "v").is_problem(403, "forbidden");
    let refused = call(client, "read-write", "DELETE", "/k", "").is_problem(403, "forbidden");
    assert!(refused["detail"].as_str().unwrap().contains("delete or admin"), "{refused}");
    let batch = "{\"key\":\"a\",\"value\":\"1\"}\n{\"op\":\"delete\",\"key\":\"k\"}\n";
    let refused = call(client, "read-write", "POST", "/api/v1/batch", batch).is_problem(403, "forbidden");
    assert!(refused["detail"].as_str().unwrap().starts_with("operation 1"), "{refused}");
    let bearer = format!("Bearer {}", key_of("read-write"));
    let json = [("Authorization", &bearer[..]), ("Content-Type", "application/json")];
    client.call("POST", "/write", &json, br#"{"Delete":{"key":"k"}}"#).is_problem(403, "forbidden");
    let foreign = "{\"key\":\"in/a\",\"value\":\"1\"}\n{\"key\":\"out/a\",\"value\":\"1\"}\n";
    call(client, "read-write@in/", "POST", "/api/v1/batch", foreign).is_problem(403, "forbidden");
    for outside in ["/api/v1/kv", "/api/v1/kv?prefix=i", "/api/v1/kv?prefix=out/", "/api/v1/watch?from=0"] {
        call(client, "read-write@in/", "GET", outside, "").is_problem(403, "forbidden");
    }
    call(client, "read-write@in/", "GET", "/api/v1/kv?prefix=in/x", "").is(200);
    call(client, "append", "PUT", "/new", "1").is(201);
    call(client, "append", "PUT", "/new", "2").is_problem(412, "precondition-failed");
    call(client, "append", "GET", "/new", "").is_problem(403, "forbidden");
    for (grants, status) in [("monitor", 200), ("admin", 200), ("read-only", 403), ("read-write", 403)] {
        assert_eq!(call(client, grants, "GET", "/metrics", "").status, status, "{grants}");
    }
    assert_eq!(call(client, "read-only", "GET", "/api/v1/kv/a", "").status, 404);
    let records =
        call(client, "admin", "GET", "/api/v1/status", "").is(200).json()["records"]["applied"].clone();
    assert_eq!(records, 2, "what was refused is not there");
    call(client, "admin", "DELETE", "/k", "").is(200);
}

#[test]
fn two_tenants_may_use_the_same_idempotency_key() {
    let config = config(&["read-write@a/", "read-write@b/"]);
    let keys: Vec<String> = config
        .security
        .auth
        .api_keys
        .expose()
        .iter()
        .zip(["a", "b"])
        .map(|(item, name)| item.replacen("ops", name, 1))
        .collect();
    let environment = vec![
        ("SCRIBE_SECURITY_AUTH_ENABLED", "true".into()),
        ("SCRIBE_SECURITY_AUTH_API_KEYS", keys.join(",")),
    ];
    let node = node::start(&Setup { environment, ..Setup::default() });
    let mut client = node.client();
    for (grants, path) in [("read-write@a/", "/a/1"), ("read-write@b/", "/b/1"), ("read-write@a/", "/a/1")] {
        let headers = [("X-API-Key", &key_of(grants)[..]), ("Idempotency-Key", "order-7")];
        client.call("PUT", path, &headers, b"v").is(201);
    }
}

/// Orchestrators have no keys, and would kill a node that tells them so.
#[test]
fn probes_are_open_and_never_limited_and_show_details_to_monitors_only() {
    let setup = Setup { max_requests_per_client_per_sec: Some(5), ..Setup::default() };
    let node = node_with(&["monitor"], setup);
    let mut client = node.client();
    for _ in 0..20 {
        for path in ["/livez", "/readyz", "/health", "/api/v1/health"] {
            client.get(path).is(200);
        }
    }
    client.call("GET", "/livez", &[("Authorization", "Bearer wrong")], b"").is(200);
    assert_eq!(client.get("/readyz?verbose").is(200).body, b"{\"status\":\"ok\"}");
    assert!(call(&mut client, "monitor", "GET", "/readyz?verbose", "").is(200).json()["checks"].is_object());
}

/// Who may write does not depend on whether anybody can.
#[test]
fn a_full_disk_still_refuses_strangers() {
    let full = ("SCRIBE_WAL_DISK_FREE_BYTES_MIN", "16TiB".to_owned());
    let node = node_with(&["read-only", "admin"], Setup { environment: vec![full], ..Setup::default() });
    let mut client = node.client();
    client.put("/k", "v").is_problem(401, "unauthorized");
    call(&mut client, "read-only", "PUT", "/k", "v").is_problem(403, "forbidden");
    call(&mut client, "admin", "PUT", "/k", "v").is_problem(503, "disk-full");
}

fn scribe(server: &impl Server, arguments: &[&str], key: Option<&str>) -> Output {
    let mut command = Command::new(support::programs::path("scribe"));
    command.args(["--server", &format!("http://{}", server.addr())]).args(arguments);
    command.env_remove("SCRIBE_API_KEY").envs(key.map(|key| ("SCRIBE_API_KEY", key)));
    command.output().unwrap()
}

/// Watches with this key, and gives what was read when this text had come.
fn watch(server: &impl Server, key: &str, until: &str) -> (Client, String) {
    // To a client of version 1.0 the stream's end is that of the connection.
    let request = format!("GET /api/v1/watch?from=0 HTTP/1.0\r\nHost: localhost\r\nX-API-Key: {key}\r\n\r\n");
    let mut watch = server.client();
    watch.send(request.as_bytes()).unwrap();
    let mut seen = String::new();
    while !seen.contains(until) {
        assert_ne!(watch.stream.read_line(&mut seen).unwrap(), 0, "{seen}");
    }
    (watch, seen)
}

#[test]
fn a_watch_ends_with_its_key_although_nothing_is_written() {
    let guard = guard(&config(&["read-only"]));
    let server = fake::start(&Setup { guard: guard.clone(), ..Setup::default() });
    let (mut watch, mut seen) = watch(&server, &key_of("read-only"), ": next 0");
    guard.commit(guard.prepare(&config(&["monitor"])).unwrap());
    watch.stream.read_to_string(&mut seen).unwrap();
    assert!(seen.contains("event: error") && seen.contains("unknown API key"), "{seen}");
}

/// As the documentation tells it: a key is made, nodes know its hash, and it is taken away again without a restart.
#[test]
fn a_key_that_was_generated_is_known_by_its_hash_until_it_is_taken_away() {
    let home = tempfile::tempdir().unwrap();
    let path = |name: &str| home.path().join(name).to_str().unwrap().to_owned();
    let (known, key_file) = (path("api-keys"), path("ops.key"));
    let nobody = fake::start(&Setup::default());
    let generated =
        scribe(&nobody, &["access", "generate", "ops", "read-write", "--key-file", &key_file], None);
    assert!(generated.status.success(), "{generated:?}");
    fs::write(&known, &generated.stdout).unwrap();
    let key = fs::read_to_string(&key_file).unwrap();
    let key = key.trim();
    assert!(!String::from_utf8_lossy(&generated.stdout).contains(key));
    #[cfg(unix)]
    {
        use std::os::unix::fs::PermissionsExt;
        assert_eq!(fs::metadata(&key_file).unwrap().permissions().mode() & 0o777, 0o600);
    }
    let environment = vec![
        ("SCRIBE_SECURITY_AUTH_ENABLED", "true".into()),
        ("SCRIBE_SECURITY_AUTH_API_KEYS_PATH", known.clone()),
        // A shell that has one for clients may start a node.
        ("SCRIBE_API_KEY", key.to_owned()),
    ];
    let node = node::start(&Setup { environment, ..Setup::default() });
    assert_eq!(scribe(&node, &["put", "k", "v"], None).status.code(), Some(5));
    assert_eq!(scribe(&node, &["put", "k", "v"], Some("wrong")).status.code(), Some(5));
    assert_eq!(scribe(&node, &["put", "k", "v"], Some(&key[..60])).status.code(), Some(2), "it is cut");
    assert_eq!(scribe(&node, &["put", "k", "v"], Some(key)).status.code(), Some(0));
    let read = scribe(&node, &["--api-key-file", &key_file, "get", "k"], Some("wrong"));
    assert_eq!(read.stdout, b"v", "{read:?}");
    assert_eq!(scribe(&node, &["delete", "k"], Some(key)).status.code(), Some(5));

    let with_key = |node: &node::Node| node.client().call("GET", "/k", &[("X-API-Key", key)], b"").status;
    fs::write(&known, "nonsense").unwrap();
    node.hang_up();
    node.wait_next_line("reload failed");
    assert_eq!(with_key(&node), 200, "what cannot be read changes nothing");
    let (mut watch, mut seen) = watch(&node, key, "event: put");
    fs::write(&known, "other:admin:another-key-that-is-long").unwrap();
    node.hang_up();
    node.wait_next_line("reloaded");
    assert_eq!(with_key(&node), 401);
    node.client().call("PUT", "/k", &[("X-API-Key", "another-key-that-is-long")], b"unseen").is(201);
    watch.stream.read_to_string(&mut seen).unwrap();
    assert!(
        seen.contains("event: error") && seen.contains("unknown API key") && !seen.contains("unseen"),
        "{seen}"
    );
    node.stop();
}
