//! A directory with the certificates of `scribe certs init`, and programs that run in it.

use std::{
    fs,
    io::{self, BufRead, BufReader, Write},
    net::TcpStream,
    path::PathBuf,
    process::{Command, Output, Stdio},
};

use rcgen::{CertificateParams, Issuer, KeyPair};
use scribe_ledger::tls::{TlsFiles, server_name};
use support::{
    process::{Node, Spec},
    programs::{self, exits_with},
    wait::{PATIENCE, wait_until},
};

pub const AS_CLIENT: &str = "--cert certs/client.pem --key certs/client.key";

pub struct Site {
    pub home: tempfile::TempDir,
    /// What `scribe certs init` has printed.
    pub settings: String,
}

impl Site {
    /// None on a machine without curl or openssl, where the test is skipped with a line that says so.
    pub fn empty() -> Option<Self> {
        let site = Self { home: tempfile::tempdir().unwrap(), settings: String::new() };
        ["curl", "openssl"].into_iter().all(support::require).then_some(site)
    }

    pub fn new() -> Option<Self> {
        let site = Self::empty()?;
        let settings = site.ok("scribe certs init certs");
        Some(Self { settings, ..site })
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    /// A shell in the directory that finds the built programs, with nothing else of the user's environment.
    pub fn shell(&self, script: &str) -> Command {
        let built = programs::path("scribe").with_file_name("");
        let path = format!("{}:{}", built.display(), std::env::var("PATH").unwrap());
        let mut shell = Command::new("sh");
        shell.args(["-ec", script]).current_dir(&self.home).stdin(Stdio::null());
        shell.env_clear().env("PATH", path).env("HOME", self.home.path());
        shell
    }

    pub fn run(&self, script: &str) -> Output {
        self.shell(script).output().unwrap()
    }

    #[track_caller]
    pub fn ok(&self, script: &str) -> String {
        exits_with(&self.run(script), 0)
    }

    /// Asserts a script's exit code and a part of what it prints.
    #[track_caller]
    pub fn says(&self, script: &str, code: i32, text: &str) {
        let said = exits_with(&self.run(script), code);
        assert!(said.contains(text), "{script}: {said}");
    }

    /// The status that curl gets, trusting the site's CA; 0 without an answer.
    pub fn status(&self, url: &str, options: &str) -> u16 {
        let output = self
            .run(&format!("curl -s -o /dev/null -w '%{{http_code}}' --cacert certs/ca.pem {options} {url}"));
        String::from_utf8(output.stdout).unwrap().parse().expect("curl is installed")
    }

    /// Writes the configuration file of a node.
    pub fn configure(&self, id: u64, toml: &str) -> String {
        let path = self.path(&format!("node{id}.toml"));
        fs::write(&path, toml).unwrap();
        path.display().to_string()
    }

    /// Starts node 1 with the printed settings and `more` behind them.
    pub fn start(&self, more: &str) -> Node {
        self.start_with(1, &format!("{}{more}", self.settings))
    }

    pub fn start_with(&self, id: u64, toml: &str) -> Node {
        let flags = ["--config", &self.configure(id, toml), "--log-format", "json"];
        let node = Spec::new(self.home.path(), id).flags(&flags).start();
        node.ready_field("http_addr");
        node
    }

    /// Writes `certs/NAME.pem` and its key, signed by the site's CA, with a flaw that `scribe certs` would not make.
    pub fn issue(&self, name: &str, flaw: impl FnOnce(&mut CertificateParams)) {
        let read = |file| fs::read_to_string(self.path(file)).unwrap();
        let ca = Issuer::from_ca_cert_pem(
            &read("certs/ca.pem"),
            KeyPair::from_pem(&read("certs/ca.key")).unwrap(),
        );
        let mut params = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
        flaw(&mut params);
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &ca.unwrap()).unwrap();
        fs::write(self.path(&format!("certs/{name}.pem")), certificate.pem()).unwrap();
        fs::write(self.path(&format!("certs/{name}.key")), key.serialize_pem()).unwrap();
    }

    /// Waits until new connections are shown the certificate with this common name.
    #[track_caller]
    pub fn wait_shows(&self, node: &Node, name: &str) {
        wait_until(&format!("the node shows {name}"), || {
            self.ok(&format!("scribe certs show {}", https(node, ""))).contains(&format!("CN={name}"))
        });
    }

    /// The site's CA, and the client certificate of this name.
    pub fn files(&self, client: Option<&str>) -> TlsFiles {
        let file = |ending| client.map(|name| self.path(&format!("certs/{name}.{ending}")));
        TlsFiles { cacert: Some(self.path("certs/ca.pem")), cert: file("pem"), cert_key: file("key") }
    }

    /// A connection without ALPN that stays open.
    pub fn connect(&self, node: &Node, client: Option<&str>) -> Kept {
        let config = self.files(client).load().unwrap().config(&[]).unwrap();
        let session = rustls::ClientConnection::new(config, server_name("127.0.0.1:0").unwrap()).unwrap();
        let socket = TcpStream::connect(node.spec.http).unwrap();
        socket.set_read_timeout(Some(PATIENCE)).unwrap();
        Kept(BufReader::new(rustls::StreamOwned::new(session, socket)))
    }
}

pub struct Kept(pub BufReader<rustls::StreamOwned<rustls::ClientConnection, TcpStream>>);

impl Kept {
    pub fn send(&mut self, text: &str) {
        self.0.get_mut().write_all(text.as_bytes()).unwrap();
    }

    /// Sends a request without a body and reads the answer's head, which must say 200.
    #[track_caller]
    pub fn ask(&mut self, request: &str) {
        self.send(&format!("{request} HTTP/1.1\r\nHost: localhost\r\n\r\n"));
        let head: Vec<_> =
            (&mut self.0).lines().map(Result::unwrap).take_while(|line| !line.is_empty()).collect();
        assert_eq!(head[0], "HTTP/1.1 200 OK");
    }

    /// All that still comes; an error unless the node ends with `close_notify`.
    pub fn rest(self) -> io::Result<String> {
        io::read_to_string(self.0)
    }
}

pub fn https(node: &Node, path: &str) -> String {
    format!("https://{}{path}", node.spec.http)
}

/// The command line with the node's address and the site's CA.
pub fn scribe(node: &Node, arguments: &str) -> String {
    format!("SCRIBE_CACERT=certs/ca.pem scribe --server {} {arguments}", https(node, ""))
}

pub fn postdated(params: &mut CertificateParams) {
    params.not_before = rcgen::date_time_ymd(2999, 1, 1);
    params.not_after = rcgen::date_time_ymd(3000, 1, 1);
}

pub fn expired(params: &mut CertificateParams) {
    params.not_after = rcgen::date_time_ymd(2001, 1, 1);
}
