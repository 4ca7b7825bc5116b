//! Real nodes on directories of their own, which end with whoever started them.
//!
//! Takes a program, gives its address. Nodes are in one list that the end of the command and a signal both
//! empty: each is asked to stop by SIGTERM, waited for, and killed only if it does not. If this program is
//! killed, each node's `janitor` removes it. It does not know what nodes are used for.

pub mod faults;
mod janitor;
mod relay;

use std::{
    fs::{self, File},
    io,
    net::{Ipv4Addr, SocketAddr, TcpListener},
    os::unix::process::CommandExt,
    path::{Path, PathBuf},
    process::{Child, Command, ExitStatus, Stdio},
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU32, Ordering::Relaxed},
    },
    thread,
    time::{Duration, Instant},
};

use serde_json::Value as Json;

use self::{janitor::Janitor, relay::Relay};
use crate::{Failure, measure::scratch, note, signals::Signals};

/// How long a node may take to become ready, and to stop.
const READY_MAX: Duration = Duration::from_secs(60);
const STOP_MAX: Duration = Duration::from_secs(60);
const LOOK_EVERY: Duration = Duration::from_millis(10);
/// Of a log, what is shown when something went wrong.
const LOG_LINES: usize = 5;

/// A member's port is free between its choice and the member's start, and is sometimes given to another socket then, such as
/// another member's HTTP listener. The group then starts again on other ports.
const PORT_TRIES: usize = 4;
const PORT_IS_TAKEN: &str = "Address already in use";

/// All nodes that run.
#[derive(Clone)]
pub struct Nodes {
    program: PathBuf,
    profile: Option<String>,
    ready_max: Duration,
    running: Arc<Mutex<Vec<Running>>>,
}

/// A node that is ready.
#[derive(Clone, Debug)]
pub struct Node {
    pub url: String,
    pub pid: u32,
    /// Where all its files are.
    pub dir: PathBuf,
    /// How it was started.
    pub command: Vec<String>,
}

/// A node that is not ready yet.
struct Launched {
    pid: u32,
    dir: PathBuf,
    command: Vec<String>,
}

struct Running {
    child: Child,
    dir: Directory,
    janitor: Janitor,
    /// A fault has ended it.
    is_exit_expected: bool,
    /// The way by which the other members reach it, if they are at a distance.
    _relay: Option<Relay>,
}

/// A new directory, gone when this is dropped.
struct Directory(PathBuf);

/// Stops the nodes whatever ends the command.
pub struct StopAll(Nodes);

impl Drop for StopAll {
    fn drop(&mut self) {
        self.0.stop_all();
    }
}

/// Nodes of this program, or of `scribe-node` beside this one. They are stopped by a signal, and when the guard is
/// dropped.
///
/// # Errors
/// The program is missing, or signals cannot be caught.
pub fn supervised(program: Option<&Path>, profile: Option<&str>) -> Result<(Nodes, StopAll), Failure> {
    let nodes = unsupervised(program, profile)?;
    stop_on_signal(&nodes).map_err(Failure::Failed)?;
    Ok((nodes.clone(), StopAll(nodes)))
}

/// As [`supervised`], for a command that handles signals and stops the nodes itself.
pub fn unsupervised(program: Option<&Path>, profile: Option<&str>) -> Result<Nodes, Failure> {
    let program = program.map_or_else(beside_this, |path| Ok(path.to_owned())).map_err(Failure::Usage)?;
    let nodes = Nodes::new(&program, profile).map_err(Failure::Usage)?;
    scratch::warning().iter().for_each(|warning| note(warning));
    Ok(nodes)
}

fn beside_this() -> Result<PathBuf, String> {
    let this =
        std::env::current_exe().map_err(|error| format!("failed to find this program's path: {error}"))?;
    Ok(this.parent().unwrap_or(Path::new(".")).join("scribe-node"))
}

/// A person who presses Ctrl-C, or a build that is cancelled, leaves no nodes behind. The measuring thread
/// cannot be asked to stop, so the process ends here.
fn stop_on_signal(nodes: &Nodes) -> Result<(), String> {
    let failed = |error| format!("failed to catch signals: {error}");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(failed)?;
    let nodes = nodes.clone();
    let mut signals = {
        let _entered = runtime.enter();
        Signals::listen().map_err(failed)?
    };
    thread::spawn(move || {
        let signal = runtime.block_on(signals.next());
        note(&format!("interrupted by {signal}: stopping the nodes"));
        nodes.stop_all();
        std::process::exit(signal.exit_code().into());
    });
    Ok(())
}

impl Nodes {
    /// Nodes of this program. `profile` is one of the node's own.
    pub fn new(program: &Path, profile: Option<&str>) -> Result<Self, String> {
        // The nodes work in directories of their own, where a relative path would mean something else.
        let program = program
            .canonicalize()
            .map_err(|error| format!("{}: {error} (--node-binary PATH)", program.display()))?;
        Ok(Self {
            program,
            profile: profile.map(str::to_owned),
            ready_max: READY_MAX,
            running: Arc::default(),
        })
    }

    /// The same nodes, with another limit for a start.
    pub fn ready_within(&self, ready_max: Duration) -> Self {
        Self { ready_max, ..self.clone() }
    }

    /// Starts a node, with this text as its configuration file, and waits until it is ready.
    ///
    /// # Errors
    /// When it does not start or does not become ready; the message ends with what it said.
    pub fn start(&self, config: Option<&str>) -> Result<Node, String> {
        Ok(self.ready(vec![self.launch(&[], config, None)?])?.remove(0))
    }

    /// Starts nodes that form one ledger, and waits until all are ready.
    ///
    /// # Errors
    /// As [`Nodes::start`], for any of them.
    pub fn start_group(&self, count: u16) -> Result<Vec<Node>, String> {
        self.start_cluster(count, None, Duration::ZERO)
    }

    /// As [`Nodes::start_group`], with this configuration file, and members that are `round_trip` apart.
    pub fn start_cluster(
        &self,
        count: u16,
        config: Option<&str>,
        round_trip: Duration,
    ) -> Result<Vec<Node>, String> {
        if count <= 1 {
            return Ok(vec![self.start(config)?]);
        }
        let start = || self.ready(self.launch_group(count, config, round_trip)?);
        for _ in 1..PORT_TRIES {
            match start() {
                Err(why) if why.contains(PORT_IS_TAKEN) => {}
                outcome => return outcome,
            }
        }
        start()
    }

    fn launch_group(
        &self,
        count: u16,
        config: Option<&str>,
        round_trip: Duration,
    ) -> Result<Vec<Launched>, String> {
        let failed = |error| format!("failed to allocate ports for the nodes: {error}");
        // All ports are held until all are known, so that they differ.
        let mut places = Vec::new();
        for _ in 0..count {
            let held = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).map_err(failed)?;
            let address = held.local_addr().map_err(failed)?;
            let relay = (!round_trip.is_zero()).then(|| Relay::start(address, round_trip));
            places.push((address, relay.transpose().map_err(failed)?, held));
        }
        let places: Vec<(SocketAddr, Option<Relay>)> =
            places.into_iter().map(|(own, relay, _)| (own, relay)).collect();
        let peers =
            places.iter().map(|(own, relay)| relay.as_ref().map_or(*own, |relay| relay.address).to_string());
        let peers = peers.collect::<Vec<_>>().join(",");
        let launch = |((address, relay), id): ((SocketAddr, Option<Relay>), u16)| {
            let flags =
                ["--node-id", &id.to_string(), "--raft-addr", &address.to_string(), "--peers", &peers];
            self.launch(&flags.map(str::to_owned), config, relay)
        };
        places.into_iter().zip(1..).map(launch).collect()
    }

    fn ready(&self, group: Vec<Launched>) -> Result<Vec<Node>, String> {
        let logs = Vec::from_iter(group.iter().map(|node| (node.pid, node.dir.join("log"))));
        let urls = self.wait_until_ready(&logs)?;
        let node = |(Launched { pid, dir, command }, url)| Node { url, pid, dir, command };
        Ok(group.into_iter().zip(urls).map(node).collect())
    }

    fn launch(
        &self,
        more: &[String],
        config: Option<&str>,
        relay: Option<Relay>,
    ) -> Result<Launched, String> {
        let dir = Directory::new()
            .map_err(|error| format!("failed to create a directory for the node: {error}"))?;
        let at = dir.0.clone();
        let mut janitor = Janitor::of(&at);
        let failed = |error: io::Error| format!("failed to start {}: {error}", self.program.display());
        let mut arguments: Vec<String> =
            ["--data-dir".to_owned(), dir.0.join("data").display().to_string()].into();
        arguments
            .extend(["--http-port", "0", "--log-format", "json", "--log-level", "info"].map(str::to_owned));
        if let Some(profile) = &self.profile {
            arguments.extend(["--profile".to_owned(), profile.clone()]);
        }
        if let Some(config) = config {
            let file = at.join("config.toml");
            fs::write(&file, config).map_err(failed)?;
            arguments.extend(["--config".to_owned(), file.display().to_string()]);
        }
        arguments.extend_from_slice(more);
        let mut command = self.command(&at, &arguments).map_err(failed)?;
        // There is no flag for it.
        let founders =
            more.iter().filter(|argument| argument.contains(',')).map(|peers| peers.split(',').count());
        command.env("SCRIBE_CLUSTER_BOOTSTRAP_EXPECT", founders.max().unwrap_or(1).to_string());
        command.envs(
            relay.iter().map(|relay| ("SCRIBE_NETWORK_ADVERTISE_RAFT_ADDR", relay.address.to_string())),
        );
        let pid = {
            let mut running = lock(&self.running);
            let child = command.spawn().map_err(failed)?;
            let pid = child.id();
            janitor.watch(Some(pid));
            running.push(Running { child, dir, janitor, is_exit_expected: false, _relay: relay });
            pid
        };
        let command = std::iter::once(self.program.display().to_string()).chain(arguments).collect();
        Ok(Launched { pid, dir: at, command })
    }

    /// The node's command, with a new log in `dir`.
    fn command(&self, dir: &Path, arguments: &[String]) -> io::Result<Command> {
        let out = File::create(dir.join("log"))?;
        let mut command = Command::new(&self.program);
        command.args(arguments).current_dir(dir).stdin(Stdio::null()).stdout(out.try_clone()?).stderr(out);
        // Ctrl-C reaches only this program, which may still have to read from the node.
        command.process_group(0);
        // What this shell is set up for must not change what is measured.
        let ours = std::env::vars_os().map(|(name, _)| name);
        for name in ours.filter(|name| name.as_encoded_bytes().starts_with(b"SCRIBE_") || name == "RUST_LOG")
        {
            command.env_remove(name);
        }
        Ok(command)
    }

    /// Stops a node and starts it again on its data; gives the time from its start until it was ready.
    ///
    /// # Errors
    /// When it does not stop as it should, or as [`Nodes::start`].
    pub fn restart(&self, node: &mut Node) -> Result<Duration, String> {
        let failed = |error: io::Error| format!("failed to start {}: {error}", self.program.display());
        let log = node.dir.join("log");
        let began = {
            let mut all = lock(&self.running);
            let running = all.iter_mut().find(|running| running.child.id() == node.pid);
            let running = running.ok_or("the node has been stopped")?;
            if !running.end().is_some_and(|status| status.success()) {
                let said = fs::read_to_string(&log).unwrap_or_default();
                return Err(format!("the node did not shut down cleanly{}", last_lines(&said)));
            }
            let mut command = self.command(&node.dir, &node.command[1..]).map_err(failed)?;
            let began = Instant::now();
            running.child = command.spawn().map_err(failed)?;
            node.pid = running.child.id();
            running.janitor.watch(Some(node.pid));
            began
        };
        node.url = self.wait_until_ready(&[(node.pid, log)])?.remove(0);
        Ok(began.elapsed())
    }

    /// The URLs of the nodes with these process ids and logs. No member is ready without the others, so all are watched at once,
    /// and all are removed if one fails.
    fn wait_until_ready(&self, group: &[(u32, PathBuf)]) -> Result<Vec<String>, String> {
        let deadline = Instant::now() + self.ready_max;
        let (at, why, said) = loop {
            // The logs are read second, so that they have the last words of a node that has ended.
            let ended = group.iter().enumerate().find_map(|(at, (pid, _))| Some((at, self.ended(*pid)?)));
            let mut said =
                Vec::from_iter(group.iter().map(|(_, log)| fs::read_to_string(log).unwrap_or_default()));
            let addresses = Vec::from_iter(said.iter().map(|said| said.lines().find_map(ready_address)));
            let Some(unready) = addresses.iter().position(Option::is_none) else {
                return Ok(addresses
                    .into_iter()
                    .flatten()
                    .map(|address| format!("http://{address}"))
                    .collect());
            };
            if let Some((at, status)) = ended {
                break (at, format!("exited before it was ready ({status})"), said.remove(at));
            }
            if Instant::now() >= deadline {
                let why = format!("was not ready within {} s", self.ready_max.as_secs());
                break (unready, why, said.remove(unready));
            }
            thread::sleep(LOOK_EVERY);
        };
        group.iter().for_each(|(pid, _)| self.kill(*pid));
        let who = if group.len() > 1 { format!("member {}", at + 1) } else { "the node".to_owned() };
        Err(format!("{who} {why}{}", last_lines(&said)))
    }

    /// How a node has ended, if it has by itself.
    fn ended(&self, pid: u32) -> Option<ExitStatus> {
        let mut running = lock(&self.running);
        let running = running.iter_mut().find(|running| running.child.id() == pid)?;
        let status = running.child.try_wait().ok().flatten().filter(|_| !running.is_exit_expected)?;
        running.janitor.watch(None);
        Some(status)
    }

    /// Waits for a node that was killed on purpose. Its files stay, since removing them would load the disk.
    pub fn expect_exit(&self, node: &Node) {
        if let Some(running) = lock(&self.running).iter_mut().find(|running| running.child.id() == node.pid) {
            running.is_exit_expected = running.child.wait().is_ok();
            running.janitor.watch(None);
        }
    }

    /// Stops a node.
    ///
    /// # Errors
    /// When it had ended by itself, or did not end well; the message ends with what it said.
    pub fn stop(&self, node: &Node) -> Result<(), String> {
        let ended = self.ended(node.pid);
        let Some((status, said)) = self.stop_one(node.pid) else { return Ok(()) };
        match ended {
            Some(status) => Err(format!("the node exited unexpectedly ({status}){}", last_lines(&said))),
            None if status.is_some_and(|status| status.success()) => Ok(()),
            None => {
                let status = status.map_or_else(|| "killed".to_owned(), |status| status.to_string());
                Err(format!("the node did not shut down cleanly ({status}){}", last_lines(&said)))
            }
        }
    }

    /// Kills nodes whose data is of no more use, which on a slow disk is far quicker than a stop.
    ///
    /// # Errors
    /// When one had ended by itself; the message ends with what it said.
    pub fn discard(&self, group: &[Node]) -> Result<(), String> {
        let ended: Vec<&Node> = group.iter().filter(|node| self.ended(node.pid).is_some()).collect();
        let outcome = ended.into_iter().map(|node| self.stop(node)).fold(Ok(()), Result::and);
        group.iter().for_each(|node| self.kill(node.pid));
        outcome
    }

    fn kill(&self, pid: u32) {
        let mut running = lock(&self.running);
        for mut node in running.extract_if(.., |running| running.child.id() == pid) {
            let _ = node.child.kill();
        }
    }

    /// Takes a node out of the list and ends it. Gives how it ended, unless it had to be killed, and its log.
    fn stop_one(&self, pid: u32) -> Option<(Option<ExitStatus>, String)> {
        let mut running = lock(&self.running);
        let at = running.iter().position(|running| running.child.id() == pid)?;
        let mut node = running.remove(at);
        let status = node.end();
        let said = fs::read_to_string(node.dir.0.join("log")).unwrap_or_default();
        Some((status, said))
    }

    /// Ends all of them: at the end of a check, and when it is interrupted.
    pub fn stop_all(&self) {
        let mut running = lock(&self.running);
        // All at once, then one after the other.
        running.iter().for_each(Running::terminate);
        for mut node in running.drain(..) {
            node.end();
        }
    }
}

fn lock(running: &Mutex<Vec<Running>>) -> MutexGuard<'_, Vec<Running>> {
    running.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Running {
    /// Asks it to stop. It has not been waited for, so that its id is still its own.
    fn terminate(&self) {
        let pid = i32::try_from(self.child.id()).ok().and_then(rustix::process::Pid::from_raw);
        if let Some(pid) = pid {
            let _ = rustix::process::kill_process(pid, rustix::process::Signal::TERM);
        }
    }

    /// Asks it to stop and waits; kills it when it does not, and then gives nothing.
    fn end(&mut self) -> Option<ExitStatus> {
        if let Ok(Some(status)) = self.child.try_wait() {
            return Some(status);
        }
        self.terminate();
        let deadline = Instant::now() + STOP_MAX;
        while Instant::now() < deadline {
            match self.child.try_wait() {
                Ok(None) => thread::sleep(LOOK_EVERY),
                Ok(Some(status)) => return Some(status),
                Err(_) => break,
            }
        }
        let _ = self.child.kill();
        let _ = self.child.wait();
        None
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.end();
    }
}

impl Directory {
    fn new() -> io::Result<Self> {
        // No name is used twice, so the path of a stopped node never leads to another node's files.
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let parent = scratch::dir();
        loop {
            let number = NEXT.fetch_add(1, Relaxed);
            let path = parent.join(format!("scribe-check-{}-{number}", std::process::id()));
            match fs::create_dir(&path) {
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
                outcome => return outcome.map(|()| Self(path)),
            }
        }
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

/// Where a node that is ready says that it listens.
fn ready_address(line: &str) -> Option<String> {
    let line: Json = serde_json::from_str(line).ok()?;
    (line.get("message")? == "ready").then_some(())?;
    Some(line.get("http_addr")?.as_str()?.to_owned())
}

fn last_lines(said: &str) -> String {
    let lines: Vec<&str> = said.lines().collect();
    lines[lines.len().saturating_sub(LOG_LINES)..].iter().map(|line| format!("\n    {line}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A stand-in for the node: a shell script. Another process writes it: a program cannot be started
    /// while it is open for writing, and whatever another test forks at that moment holds our files open.
    fn program(script: &str) -> (Directory, PathBuf) {
        let dir = Directory::new().unwrap();
        let path = dir.0.join("node");
        let write = "printf '#!/bin/sh\n%s\n' \"$1\" > \"$0\" && chmod +x \"$0\"";
        let written = Command::new("sh").args(["-c", write]).arg(&path).arg(script).status();
        assert!(written.unwrap().success());
        (dir, path)
    }

    /// A script sets its traps before this: it may be stopped as soon as it has said it.
    const READY: &str = r#"echo '{"message":"ready","http_addr":"127.0.0.1:7"}'"#;

    fn alive(pid: u32) -> bool {
        Path::new(&format!("/proc/{pid}")).exists()
    }

    #[test]
    fn a_node_is_started_found_and_stopped() {
        let script = format!("echo starting; trap 'exit 0' TERM; {READY}; while :; do sleep 0.01; done");
        let (_dir, path) = program(&script);
        let nodes = Nodes::new(&path, Some("odd")).unwrap();
        let node = nodes.start(None).unwrap();
        assert_eq!(node.url, "http://127.0.0.1:7");
        assert!(node.command.ends_with(&["--profile".to_owned(), "odd".to_owned()]));
        let data = PathBuf::from(&node.command[2]);
        assert!(data.starts_with(&node.dir) && node.dir.is_dir() && alive(node.pid));
        nodes.stop(&node).unwrap();
        assert!(!node.dir.exists() && !alive(node.pid));
        assert!(nodes.stop(&node).is_ok(), "a second stop finds nothing to do");
        assert_ne!(nodes.start(None).unwrap().dir, node.dir);
    }

    #[test]
    fn a_node_that_does_not_become_ready_says_why() {
        let (_dir, path) = program("echo 'no room at the inn'; exit 3");
        let error = Nodes::new(&path, None).unwrap().start(None).unwrap_err();
        assert!(error.contains("before it was ready") && error.contains("no room at the inn"), "{error}");
        assert!(Nodes::new(Path::new("/no/such/node"), None).err().unwrap().contains("--node-binary"));
    }

    /// The first member was once waited for a whole minute, and only its log was shown.
    #[test]
    fn a_group_fails_with_the_log_of_the_member_that_has_exited() {
        let (_dir, path) =
            program(r#"case "$*" in *"--node-id 3"*) echo 'disk on fire'; exit 1;; esac; exec sleep 600"#);
        let nodes = Nodes::new(&path, None).unwrap();
        let error = nodes.start_group(3).unwrap_err();
        assert!(error.starts_with("member 3 exited") && error.contains("disk on fire"), "{error}");
        assert!(lock(&nodes.running).is_empty());
    }

    #[test]
    fn a_group_starts_again_when_a_port_was_taken() {
        let taken = "echo 'error binding the Raft listener: Address already in use (os error 98)'; exit 1";
        let start = |condition: &str| {
            let second = format!(r#"case "$*" in *"--node-id 2"*) if {condition}; then {taken}; fi;; esac"#);
            let (_dir, path) = program(&format!("{second}; {READY}; exec sleep 600"));
            let nodes = Nodes::new(&path, None).unwrap();
            let started = nodes.start_group(3).map(|group| group.len());
            let running = lock(&nodes.running).len();
            (started, running)
        };
        assert_eq!(start(r#"mkdir "$0.once""#), (Ok(3), 3));
        let (always, left) = start("true");
        assert!(always.unwrap_err().contains(PORT_IS_TAKEN) && left == 0);
    }

    #[test]
    fn a_node_that_ends_by_itself_or_badly_is_noticed() {
        let (_dir, path) = program(&format!("{READY}; echo 'disk on fire' >&2; exit 4"));
        let nodes = Nodes::new(&path, None).unwrap();
        let node = nodes.start(None).unwrap();
        let deadline = Instant::now() + READY_MAX;
        while nodes.ended(node.pid).is_none() {
            assert!(Instant::now() < deadline);
            thread::sleep(LOOK_EVERY);
        }
        let error = nodes.stop(&node).unwrap_err();
        assert!(error.contains("exited unexpectedly") && error.contains("disk on fire"), "{error}");

        let (_dir, path) = program(&format!("trap 'exit 9' TERM; {READY}; while :; do sleep 0.01; done"));
        let nodes = Nodes::new(&path, None).unwrap();
        let node = nodes.start(None).unwrap();
        assert!(nodes.stop(&node).unwrap_err().contains("did not shut down cleanly"));
    }

    #[test]
    fn all_started_nodes_end_together() {
        let (_dir, path) = program(&format!("trap 'exit 0' TERM; {READY}; while :; do sleep 0.01; done"));
        let nodes = Nodes::new(&path, None).unwrap();
        let pids = [nodes.start(None).unwrap().pid, nodes.start(None).unwrap().pid];
        nodes.clone().stop_all();
        assert!(pids.iter().all(|pid| !alive(*pid)));
    }
}
