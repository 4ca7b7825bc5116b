//! Tells whoever started the process as a service that the node is ready, or about to stop: the protocol of systemd's
//! `sd_notify(3)`, for units of `Type=notify`.

use std::{
    ffi::OsStr,
    io,
    os::unix::net::{SocketAddr, UnixDatagram},
    time::Duration,
};

use engine::{node::NodeInfo, read::Consistency};
use tokio::time::sleep;
use types::error::Result;

/// The variable that says where the service manager listens.
const SOCKET_VARIABLE: &str = "NOTIFY_SOCKET";

/// Between two checks whether the node is ready.
const PAUSE: Duration = Duration::from_millis(50);

/// How long a service manager that does not read may hold up the node.
const PATIENCE: Duration = Duration::from_secs(1);

/// What a service manager is told.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// Clients are served.
    Ready,
    /// The node finishes what it has begun, and ends.
    Stopping,
}

/// Reports [`State::Ready`] once `/readyz` would answer 200 and the node has caught up with the leader: a rolling restart
/// then stops the next member.
pub async fn notify_when_ready(node: NodeInfo) {
    if std::env::var_os(SOCKET_VARIABLE).is_none() {
        return;
    }
    let mut last_code = None;
    while let Err(error) = check_ready(&node).await {
        if last_code.replace(error.code()) != Some(error.code()) {
            base::info!(why = error.message(), "delaying readiness notification to the service manager");
        }
        sleep(PAUSE).await;
    }
    notify(State::Ready);
}

async fn check_ready(node: &NodeInfo) -> Result<()> {
    node.healthy()?;
    node.consensus().read_barrier(Consistency::Linearizable).await.map(drop)
}

/// Tells the service manager, if there is one: the environment's `NOTIFY_SOCKET` is where it listens.
pub fn notify(state: State) {
    let Some(socket) = std::env::var_os(SOCKET_VARIABLE) else { return };
    if let Err(error) = send(&socket, state) {
        base::warn!(%error, ?socket, ?state, "failed to notify the service manager");
    }
}

fn send(socket: &OsStr, state: State) -> io::Result<()> {
    let message = match state {
        State::Ready => "READY=1",
        State::Stopping => "STOPPING=1",
    };
    let sender = UnixDatagram::unbound()?;
    sender.set_write_timeout(Some(PATIENCE))?;
    sender.connect_addr(&address(socket)?)?;
    sender.send(message.as_bytes()).map(drop)
}

/// A path, or a name that is in no file system and begins with `@`.
fn address(socket: &OsStr) -> io::Result<SocketAddr> {
    #[cfg(target_os = "linux")]
    {
        use std::os::{linux::net::SocketAddrExt, unix::ffi::OsStrExt};
        if let Some(name) = socket.as_bytes().strip_prefix(b"@") {
            return SocketAddr::from_abstract_name(name);
        }
    }
    SocketAddr::from_pathname(socket)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn assert_told(socket: &OsStr) {
        let manager = UnixDatagram::bind_addr(&address(socket).unwrap()).unwrap();
        manager.set_read_timeout(Some(Duration::from_secs(10))).unwrap();
        for (state, expected) in [(State::Ready, "READY=1"), (State::Stopping, "STOPPING=1")] {
            send(socket, state).unwrap();
            let mut message = [0; 64];
            let length = manager.recv(&mut message).unwrap();
            assert_eq!(&message[..length], expected.as_bytes());
        }
    }

    #[test]
    fn the_service_manager_is_told_at_a_path() {
        let dir = tempfile::tempdir().unwrap();
        assert_told(dir.path().join("notify").as_os_str());
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn the_service_manager_is_told_at_an_abstract_name() {
        assert_told(OsStr::new(&format!("@scribe-test/{}", std::process::id())));
    }

    #[test]
    fn a_missing_service_manager_is_an_error_and_no_panic() {
        let dir = tempfile::tempdir().unwrap();
        for socket in [dir.path().join("nobody").as_os_str(), OsStr::new(""), OsStr::new(&"x".repeat(200))] {
            assert!(send(socket, State::Ready).is_err(), "{socket:?}");
        }
    }
}
