//! Credentials of roles and profiles. One mock on loopback plays STS, the container endpoint and the metadata service.

use std::{fs, sync::Arc, time::Duration};

use axum::{
    Router,
    http::{StatusCode, Uri},
};
use parking_lot::Mutex;
use rustls::ServerConfig;
use scribe_ledger::tls::{date, now_secs, pem::PemFile};
use serde_json::json;
use support::{
    process::{Node, Spec},
    programs::{exits_with, scribe},
    wait::wait_until,
};
use tokio::{
    io::copy_bidirectional,
    net::{TcpListener, TcpStream},
    runtime::Runtime,
    time::sleep,
};
use tokio_rustls::TlsAcceptor;

use crate::s3_server::{BUCKET, Server};

const ROLE: &str = "arn:aws:iam::123456789012:role/ledger";

/// What the mock hands out, and the paths that it was asked for.
struct Issuer {
    id: String,
    secret: String,
    lifetime_secs: i64,
    is_refusing: bool,
    delay: Duration,
    asked: Vec<String>,
}

impl Issuer {
    fn answer(&mut self, path: &str, body: &str) -> (StatusCode, String) {
        self.asked.push(path.into());
        let (id, secret, expiry) = (&self.id, &self.secret, date(now_secs() + self.lifetime_secs));
        let action = if body.contains("WebIdentity") { "AssumeRoleWithWebIdentity" } else { "AssumeRole" };
        let answer = match path {
            _ if self.is_refusing => return (StatusCode::FORBIDDEN, String::new()),
            "/" => format!(
                "<{action}Response><{action}Result><Credentials><AccessKeyId>{id}</AccessKeyId>\
                 <SecretAccessKey>{secret}</SecretAccessKey><SessionToken>session</SessionToken>\
                 <Expiration>{expiry}</Expiration></Credentials></{action}Result></{action}Response>"
            ),
            "/latest/api/token" | "/latest/meta-data/iam/security-credentials/" => "ledger".into(),
            _ => json!({"AccessKeyId": id, "SecretAccessKey": secret, "Token": "session", "Expiration": expiry}).to_string(),
        };
        (StatusCode::OK, answer)
    }
}

struct Cloud {
    url: String,
    issuer: Arc<Mutex<Issuer>>,
    store: Server,
    home: tempfile::TempDir,
    runtime: Runtime,
}

impl Cloud {
    fn start() -> Self {
        let runtime = Runtime::new().unwrap();
        let store = runtime.block_on(Server::start());
        let key = store.options().credentials;
        let (id, secret) = (key.access_key_id, key.secret_access_key.expose().to_owned());
        let issuer = Arc::new(Mutex::new(Issuer {
            id,
            secret,
            lifetime_secs: 3_600,
            is_refusing: false,
            delay: Duration::ZERO,
            asked: Vec::new(),
        }));
        let shared = issuer.clone();
        let router = Router::new().fallback(move |uri: Uri, body: String| {
            let (status, answer) = shared.lock().answer(uri.path(), &body);
            let delay = shared.lock().delay;
            async move {
                sleep(delay).await;
                (status, [("x-aws-ec2-metadata-token-ttl-seconds", "21600")], answer)
            }
        });
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        runtime.spawn(axum::serve(listener, router).into_future());
        Self { url, issuer, store, home: tempfile::tempdir().unwrap(), runtime }
    }

    /// Makes a CA, and puts a relay with its certificate in front of each of these URLs. The CA's file, and the new URLs.
    fn behind_tls(&self, urls: [&str; 2]) -> (String, [String; 2]) {
        let certs = self.home.path().join("certs");
        exits_with(&scribe().args(["certs", "init"]).arg(&certs).output().unwrap(), 0);
        let pem = |name| PemFile::read("a test's file", certs.join(name)).unwrap();
        #[expect(deprecated, reason = "the provider that the product uses")]
        let config = ServerConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
        let config = config.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
        let config =
            config.with_single_cert(pem("node.pem").certificates().unwrap(), pem("node.key").key().unwrap());
        let acceptor = TlsAcceptor::from(Arc::new(config.unwrap()));
        let relay = |url: &str| {
            let (acceptor, target) = (acceptor.clone(), url.trim_start_matches("http://").to_owned());
            let listener = self.runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
            let url = format!("https://{}", listener.local_addr().unwrap());
            self.runtime.spawn(async move {
                while let Ok((socket, _)) = listener.accept().await {
                    let (accept, target) = (acceptor.accept(socket), target.clone());
                    tokio::spawn(async move {
                        copy_bidirectional(&mut accept.await?, &mut TcpStream::connect(target).await?).await
                    });
                }
            });
            url
        };
        (certs.join("ca.pem").display().to_string(), urls.map(relay))
    }

    fn file(&self, text: &str) -> String {
        let path = self.home.path().join("file");
        fs::write(&path, text).unwrap();
        path.display().to_string()
    }

    /// A node with one record, without which it would wait for its bucket. The container endpoint has no default, so only tests
    /// of that provider name it.
    fn node(&self, variables: &[(&str, &str)]) -> Node {
        let spec = Spec::new(self.home.path(), 1);
        if !spec.dir.exists() {
            let founder =
                spec.clone().with(&[("STORAGE_TIERING_ENABLE_AUTO_ARCHIVAL", "false")]).start_ready();
            founder.put("k", "v");
            founder.stop();
        }
        spec.with(&[("STORAGE_S3_BUCKET", BUCKET), ("STORAGE_TIERING_ARCHIVAL_CHECK_INTERVAL_SECS", "1")])
            .with_environment(&[
                ("AWS_ENDPOINT_URL", &self.store.options().endpoint),
                ("AWS_ENDPOINT_URL_STS", &self.url),
                ("AWS_EC2_METADATA_SERVICE_ENDPOINT", &self.url),
                ("NO_PROXY", "127.0.0.1"),
            ])
            .with_environment(variables)
            .start_ready()
    }
}

fn seal_the_record(node: &Node) {
    exits_with(&scribe().args(["--server", &node.url(), "seal"]).output().unwrap(), 0);
}

fn wait_archived(node: &Node) {
    wait_until("the record is archived", || node.status().unwrap()["records"]["archived"] == 1);
}

#[test]
fn a_web_identity_is_exchanged_once_sts_accepts_it() {
    let cloud = Cloud::start();
    cloud.issuer.lock().is_refusing = true;
    let node = cloud.node(&[("AWS_WEB_IDENTITY_TOKEN_FILE", &cloud.file("token")), ("AWS_ROLE_ARN", ROLE)]);
    seal_the_record(&node);
    node.wait_says("(WebIdentity: ");
    cloud.issuer.lock().is_refusing = false;
    wait_archived(&node);
    assert!(cloud.issuer.lock().asked.iter().all(|path| path == "/"));
}

/// Each request once gave the exchange up after 4 s, and the next one began it again.
#[test]
fn an_sts_that_takes_longer_than_a_request_waits_is_asked_once() {
    let cloud = Cloud::start();
    cloud.issuer.lock().delay = Duration::from_millis(4_500);
    let node = cloud.node(&[("AWS_WEB_IDENTITY_TOKEN_FILE", &cloud.file("token")), ("AWS_ROLE_ARN", ROLE)]);
    seal_the_record(&node);
    wait_archived(&node);
    assert_eq!(cloud.issuer.lock().asked.len(), 1);
}

#[test]
fn the_store_and_sts_are_trusted_by_the_bundle_that_the_environment_names() {
    let cloud = Cloud::start();
    let (ca, [store, sts]) = cloud.behind_tls([&cloud.store.options().endpoint, &cloud.url]);
    let token = cloud.file("token");
    let start = |bundle: &str| {
        cloud.node(&[
            ("AWS_WEB_IDENTITY_TOKEN_FILE", &token),
            ("AWS_ROLE_ARN", ROLE),
            ("AWS_ENDPOINT_URL", &store),
            ("AWS_ENDPOINT_URL_STS", &sts),
            ("AWS_CA_BUNDLE", bundle),
        ])
    };
    for (bundle, says) in [("", "UnknownIssuer"), (token.as_str(), "AWS_CA_BUNDLE is set to")] {
        let node = start(bundle);
        node.wait_says(says);
        node.stop();
    }
    let node = start(&ca);
    seal_the_record(&node);
    wait_archived(&node);
}

#[test]
fn the_credentials_of_a_pod_are_renewed() {
    let cloud = Cloud::start();
    cloud.issuer.lock().lifetime_secs = 2;
    let secret = std::mem::replace(&mut cloud.issuer.lock().secret, "withdrawn".into());
    let node = cloud.node(&[("AWS_CONTAINER_CREDENTIALS_FULL_URI", &format!("{}/pod", cloud.url))]);
    seal_the_record(&node);
    node.wait_says("SignatureDoesNotMatch");
    cloud.issuer.lock().secret = secret;
    wait_archived(&node);
}

#[test]
fn a_profile_is_read_again() {
    let cloud = Cloud::start();
    let node = cloud.node(&[("AWS_SHARED_CREDENTIALS_FILE", &cloud.file("")), ("AWS_PROFILE", "ledger")]);
    seal_the_record(&node);
    node.wait_says("(Profile: ");
    let key = cloud.store.options().credentials;
    let (id, secret) = (key.access_key_id, key.secret_access_key.expose());
    cloud.file(&format!("[ledger]\naws_access_key_id = {id}\naws_secret_access_key = {secret}\n"));
    wait_archived(&node);
    assert!(cloud.issuer.lock().asked.is_empty());
}

#[test]
fn the_metadata_service_is_asked_only_where_the_setting_says_so() {
    for (through_profile, is_allowed) in [(false, false), (true, false), (false, true), (true, true)] {
        let cloud = Cloud::start();
        let profile =
            cloud.file(&format!("[default]\nrole_arn = {ROLE}\ncredential_source = Ec2InstanceMetadata\n"));
        let mut variables = Vec::new();
        variables.extend(through_profile.then_some(("AWS_CONFIG_FILE", profile.as_str())));
        variables.extend(is_allowed.then_some(("SCRIBE_STORAGE_S3_INSTANCE_METADATA", "true")));
        let node = cloud.node(&variables);
        seal_the_record(&node);
        if is_allowed {
            wait_archived(&node);
        } else {
            node.wait_says("needs storage.s3.instance_metadata");
        }
        // A session token, the role's name and its credentials; then STS for the profile's role.
        let requests = if is_allowed { 3 + usize::from(through_profile) } else { 0 };
        assert_eq!(cloud.issuer.lock().asked.len(), requests);
    }
}

/// The service goes on handing them out during its own outages, and S3 goes on accepting them.
#[test]
fn expired_credentials_of_the_metadata_service_are_not_fetched_for_each_request() {
    let cloud = Cloud::start();
    cloud.issuer.lock().lifetime_secs = -60;
    let node = cloud.node(&[("SCRIBE_STORAGE_S3_INSTANCE_METADATA", "true")]);
    seal_the_record(&node);
    wait_archived(&node);
    assert_eq!(cloud.issuer.lock().asked.len(), 3);
}
