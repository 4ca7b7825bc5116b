//! What holds for every row of the table of settings.

use std::{fs, path::Path, time::Duration};

use scribe_ledger::config::{
    Config, WalIo,
    kind::{Kind, Value},
    profile, render,
    schema::{Key, all_keys, environment_name},
};

use crate::config::{API_KEYS, Start, start};

const WITNESS: &str =
    "witness.example/a+3cc0854b+BIqI4910CfGV/VLbLTy6XXLKZwm/HZQSG/N0iAG0D29c http://127.0.0.1:1";

/// A value other than the default, as a variable and as TOML, for every key that holds one.
pub(super) fn other_value(key: &Key) -> (String, String) {
    let plain = |text: &str| (text.to_owned(), text.to_owned());
    let quoted = |text: &str| (text.to_owned(), format!("\"{text}\""));
    match (key.name, key.kind) {
        ("profile", _) => quoted("low-latency"),
        // Within what the rules between keys allow.
        ("consensus.heartbeat_interval_ms", _) => plain("150"),
        ("consensus.election_timeout_ms", _) => plain("1500"),
        ("limits.max_batch_request_bytes", _) => quoted("3MiB"),
        ("pipeline.ingest_bytes_max", _) => quoted("192MiB"),
        ("wal.disk_free_bytes_min", _) => quoted("192MiB"),
        (_, Kind::Int { max, .. }) => plain(&max.to_string()),
        (_, Kind::Size { .. }) => quoted("3MiB"),
        (_, Kind::Duration { .. }) => quoted("70ms"),
        (_, Kind::OneOf { names }) => quoted(names[names.len() - 1]),
        (_, Kind::NodeId) => quoted("node7"),
        (_, Kind::Path) => quoted("/var/lib/scribe"),
        (_, Kind::Bind { .. }) => quoted("::1"),
        (_, Kind::Address) => quoted("[::1]:80"),
        (_, Kind::LogFilter) => quoted("info,scribe_ledger=debug"),
        (_, Kind::Bool) => plain(match key.value_in(&Config::default()) {
            Value::Bool(true) => "false",
            _ => "true",
        }),
        ("storage.s3.endpoint", _) => quoted("https://s3.example.com"),
        ("security.auth.api_keys_path", _) => quoted("tests/golden/api-keys"),
        ("ledger.witnesses", _) => (WITNESS.into(), format!("[{WITNESS:?}]")),
        ("tracing.endpoint", _) => quoted("http://127.0.0.1:4318"),
        ("tracing.headers", _) => ("a=1,b=2".into(), "[\"a=1\", \"b=2\"]".into()),
        ("security.auth.jwks_path", _) => quoted("tests/golden/jwks.json"),
        ("security.cors_origins", _) => ("https://a.example".into(), "[\"https://a.example\"]".into()),
        ("security.allowed_hosts", _) => ("a,b.example".into(), "[\"a\", \"b.example\"]".into()),
        ("security.auth.certificates", _) => ("CN=a:admin".into(), "[\"CN=a:admin\"]".into()),
        ("security.oidc.issuer", _) => quoted("https://idp.example"),
        ("security.auth.subjects" | "security.oidc.groups", _) => {
            ("a:b:admin".into(), "[\"a:b:admin\"]".into())
        }
        (_, Kind::Text) => quoted("something"),
        (_, Kind::Addresses) => {
            ("127.0.0.1:1,localhost:2".into(), "[\"127.0.0.1:1\", \"localhost:2\"]".into())
        }
        (_, Kind::Networks) => ("::1,10.0.0.0/8".into(), "[\"::1\", \"10.0.0.0/8\"]".into()),
        (_, Kind::SomeOf { names }) => (names.join(","), format!("{names:?}")),
        (_, Kind::Texts) => (API_KEYS.join(","), format!("{API_KEYS:?}")),
    }
}

/// A start with what the rules between keys want beside another value of this one.
pub(super) fn start_beside(key: &Key) -> Start {
    match key.name {
        "cluster.bootstrap_expect" => start().env("SCRIBE_CLUSTER_PEERS", "127.0.0.1:9001"),
        "storage.s3.endpoint" => start().env("SCRIBE_STORAGE_S3_BUCKET", "ledger"),
        "storage.s3.kms_key_id" => start().env("SCRIBE_STORAGE_S3_SSE", "aws:kms"),
        "storage.s3.access_key_id" => start().env("SCRIBE_STORAGE_S3_SECRET_ACCESS_KEY", "secret"),
        "storage.s3.secret_access_key" => start().env("SCRIBE_STORAGE_S3_ACCESS_KEY_ID", "id"),
        "cluster.old_secrets" | "cluster.encryption" => start().env("SCRIBE_CLUSTER_SECRET", "own"),
        "security.tls.enabled" => {
            start().env("SCRIBE_SECURITY_TLS_CERT_PATH", "cert").env("SCRIBE_SECURITY_TLS_KEY_PATH", "key")
        }
        "security.oidc.issuer" => start().env("SCRIBE_SECURITY_OIDC_AUDIENCE", "ledger"),
        "node.rejoin" => start().args(&["--node-id", "7"]),
        "security.auth.jwks_path" => {
            start().env("SCRIBE_SECURITY_AUTH_ISSUER", "idp").env("SCRIBE_SECURITY_AUTH_AUDIENCE", "ledger")
        }
        _ => start(),
    }
}

pub(super) fn toml_line(key: &Key, value: &str) -> String {
    if key.section().is_empty() {
        format!("{} = {value}\n", key.leaf())
    } else {
        format!("[{}]\n{} = {value}\n", key.section(), key.leaf())
    }
}

#[test]
fn every_key_is_read_from_its_variable_and_from_a_file_alike() {
    for key in all_keys() {
        let (variable, value) = other_value(key);
        let start = || start_beside(key);
        let by_environment = start().env(&environment_name(key.name), &variable);
        let by_file = start().file(toml_line(key, &value));
        let (environment, file) = (by_environment.load().unwrap(), by_file.load().unwrap());
        assert_eq!(environment.config, file.config, "{}", key.name);
        assert_ne!(file.value_of(key), key.value_in(&Config::default()), "{}", key.name);
        // The value as it is written goes back in through the environment too.
        let again = match file.value_of(key) {
            Value::Text(text) => text,
            Value::List(items) => items.join(","),
            value => key.kind.write(&value).trim_matches('"').to_owned(),
        };
        let again = start().env(&environment_name(key.name), &again).load().unwrap();
        assert_eq!(again.config, file.config, "{}", key.name);
    }
}

#[test]
fn optional_features_are_switched_on_by_their_keys() {
    assert_eq!(start().env("SCRIBE_WAL_IO", "uring").config().wal.io, WalIo::Uring);
    assert_eq!(start().args(&["--grpc-port", "9000"]).config().network.grpc_port, 9000);
    start().args(&["--peers", "", "--grpc-port", "0", "--bootstrap"]).config();
}

#[test]
fn a_kms_key_is_refused_without_kms_encryption() {
    let error = start().env("SCRIBE_STORAGE_S3_KMS_KEY_ID", "alias/ledger").load().unwrap_err();
    assert!(error.contains("needs storage.s3.sse"), "{error}");
}

#[test]
fn secrets_are_in_no_message() {
    for text in [
        "[cluster]\nsecret = \"hunter2\"",
        "[storage.s3]\nsecret_access_key = \"hunter2\"",
        "[storage.s3]\nendpoint = \"x\"\nsecret_access_key = \"hunter2\"\naccess_key_id = \"id\"",
        "[cluster]\nsecret = \"hunter2\"\npeers = [\"a\"]",
        "[cluster]\nsecret = [\"hunter2\"]",
        "[cluster]\nsecrt = \"hunter2\"",
        "[cluster]\nsecret = \"hunter2",
        "[cluster]\nsecret = hunter2",
        "[security.auth]\napi_keys = [\"ops:admin:hunter2\"]",
        "[security.auth]\napi_keys = [\"ops:hunter2:admin\"]",
        "[security.auth]\napi_keys = \"ops:admin:hunter2\"",
        "[security.auth]\napi_keys = [\"ops:admin:hunter2\", \"me:admin:hunter2\"]",
    ] {
        let message = match start().file(text).load() {
            Ok(settings) => {
                let said = [settings.config.cluster.secret.expose()].map(str::to_owned);
                let said = [&said, settings.config.security.auth.api_keys.expose()].concat();
                assert!(said.iter().any(|said| said.ends_with("hunter2")));
                format!("{settings:?} {}", render::in_force(&settings))
            }
            Err(message) => message,
        };
        assert!(!message.contains("hunter2"), "{message}");
    }
}

#[test]
fn a_generated_file_changes_nothing_and_a_printed_one_repeats_everything() {
    let generated = render::defaults(true);
    assert_eq!(start().file(&generated).config(), Config::default());
    let over_profile = start().file(&generated).args(&["--profile", "low-latency"]);
    assert_eq!(over_profile.config(), start().args(&["--profile", "low-latency"]).config());
    for key in all_keys() {
        assert!(generated.contains(&format!("\n# {} = ", key.leaf())), "{}", key.name);
    }
    for &profile in profile::ALL {
        let first = start()
            .args(&["--profile", profile, "--http-addr", "[::1]:81", "--data-dir", "a \"quoted\" dir"])
            .env("SCRIBE_LIMITS_READ_TIMEOUT", "1500ms")
            .env("SCRIBE_STORAGE_S3_INSTANCE_METADATA", "true")
            .load()
            .unwrap();
        let printed = render::in_force(&first);
        assert!(printed.contains("client_port = 81  # flag --http-addr"), "{printed}");
        assert_eq!(start().file(&printed).config(), first.config, "{printed}");
    }
}

#[test]
fn the_example_is_the_table() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("configs/example.toml");
    if std::env::var_os("BLESS").is_some() {
        fs::write(&path, render::defaults(true)).unwrap();
    }
    let example = fs::read_to_string(path).unwrap();
    let same = example == render::defaults(true);
    assert!(same, "configs/example.toml is not what the table of keys says; BLESS=1 rewrites it");
    assert_eq!(start().file(render::defaults(false)).config(), Config::default());
    for &name in profile::ALL {
        let profiled = || start().args(&["--profile", name]);
        assert_eq!(profiled().file(&example).config(), profiled().config());
    }
}

#[test]
fn sizes_and_durations_are_read_by_every_key_of_their_kind() {
    let config = start()
        .file("[wal]\nfile_bytes = \"64KiB\"\nidle_close = \"2s\"\n[pipeline]\nbatch_linger = 0\nbatch_bytes_max = 4096")
        .env("SCRIBE_WAL_TAIL_BYTES_MAX", "10MB")
        .config();
    assert_eq!(config.wal.file_bytes, 64 << 10);
    assert_eq!(config.wal.idle_close, Duration::from_secs(2));
    assert_eq!(config.wal.tail_bytes_max, 10_000_000);
    assert_eq!(config.pipeline.batch_linger, Duration::ZERO);
    assert_eq!(config.pipeline.batch_bytes_max, 4_096);
}
