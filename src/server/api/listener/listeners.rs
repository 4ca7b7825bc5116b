//! The sockets that clients connect to: one for each address that the configured name has.

use std::{collections::BTreeSet, future::poll_fn, io, net::SocketAddr, task::Poll};

use tokio::net::{TcpListener, TcpSocket, TcpStream, lookup_host};

use crate::api::extensions::Port;

/// Connections that the system holds for us between two accepts. With the usual 128, a burst of clients
/// fills it and each one over waits a second for its next try.
const BACKLOG: u32 = 4_096;

/// At least one socket of the client port, then those of the other ports.
#[derive(Debug)]
pub struct Listeners(Vec<Listener>);

#[derive(Debug)]
struct Listener {
    socket: TcpListener,
    port: Port,
}

/// A new connection.
pub(crate) struct Accepted {
    pub socket: TcpStream,
    pub peer: SocketAddr,
    pub port: Port,
}

impl From<TcpListener> for Listeners {
    fn from(listener: TcpListener) -> Self {
        Self(vec![Listener { socket: listener, port: Port::Client }])
    }
}

impl Listeners {
    /// Binds every address of `HOST:PORT`: clients may take any of them. One that cannot be used here, as on a machine
    /// without IPv6, is left out where there is another.
    ///
    /// # Errors
    /// As bind and listen, and of a name that is not found.
    pub async fn bind(address: &str) -> io::Result<Self> {
        let addresses: BTreeSet<SocketAddr> = lookup_host(address).await?.collect();
        let (mut listeners, mut port, mut missing) = (Vec::new(), 0, None);
        // IPv4 first: that is where most look.
        for mut address in addresses {
            if address.port() == 0 {
                address.set_port(port);
            }
            match listen(address) {
                Ok(listener) => {
                    port = listener.local_addr()?.port();
                    listeners.push(Listener { socket: listener, port: Port::Client });
                }
                // Somebody else would answer those who come by the other address.
                Err(error) if error.kind() == io::ErrorKind::AddrInUse => return Err(error),
                Err(error) => missing = Some(error),
            }
        }
        match (listeners.is_empty(), missing) {
            (false, _) => Ok(Self(listeners)),
            (true, Some(error)) => Err(error),
            (true, None) => Err(io::Error::other("the host name does not resolve to an address")),
        }
    }

    /// Adds sockets that serve probes and metrics only.
    pub fn add_monitor(&mut self, monitor: Self) {
        self.0.extend(monitor.0.into_iter().map(|listener| Listener { port: Port::Monitor, ..listener }));
    }

    /// Adds the sockets of `network.grpc_port`.
    pub fn add_grpc(&mut self, grpc: Self) {
        self.0.extend(grpc.0.into_iter().map(|listener| Listener { port: Port::Grpc, ..listener }));
    }

    /// The first address.
    ///
    /// # Errors
    /// What the system says.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.0
            .first()
            .map_or_else(|| Err(io::ErrorKind::NotConnected.into()), |first| first.socket.local_addr())
    }

    /// Two handles of the same sockets: what waits to be accepted is lost with neither.
    ///
    /// # Errors
    /// When there are no descriptors left.
    pub fn shared(self) -> io::Result<(Self, Self)> {
        let share = |Listener { socket, port }| -> io::Result<(Listener, Listener)> {
            let socket = socket.into_std()?;
            let handle = |socket| TcpListener::from_std(socket).map(|socket| Listener { socket, port });
            Ok((handle(socket.try_clone()?)?, handle(socket)?))
        };
        let shared = self.0.into_iter().map(share).collect::<io::Result<Vec<_>>>()?;
        let (some, others) = shared.into_iter().unzip();
        Ok((Self(some), Self(others)))
    }

    /// The next connection at any of them.
    pub(super) async fn accept(&self) -> io::Result<Accepted> {
        poll_fn(|context| {
            let poll = |&Listener { ref socket, port }| {
                socket.poll_accept(context).map_ok(|(socket, peer)| Accepted { socket, peer, port })
            };
            self.0.iter().map(poll).find(Poll::is_ready).unwrap_or(Poll::Pending)
        })
        .await
    }

    /// The connections that wait to be accepted, at most as many as can; closes the sockets.
    pub(super) fn waiting(self) -> Vec<Accepted> {
        let mut waiting = Vec::new();
        for Listener { socket, port } in self.0 {
            let Ok(listener) = socket.into_std() else { continue };
            for (socket, peer) in std::iter::from_fn(|| listener.accept().ok()).take(BACKLOG as usize) {
                let socket = socket.set_nonblocking(true).and_then(|()| TcpStream::from_std(socket));
                waiting.extend(socket.map(|socket| Accepted { socket, peer, port }));
            }
        }
        waiting
    }
}

/// Binds one address. Call it inside a runtime.
///
/// # Errors
/// As bind and listen: the address is in use or not ours.
pub fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    // A restarted node takes its port back although old connections still linger on it.
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn all_addresses_of_a_name_are_listened_at() {
        let listeners = Listeners::bind("localhost:0").await.unwrap();
        let port = listeners.local_addr().unwrap().port();
        let addresses: Vec<SocketAddr> = lookup_host(("localhost", port)).await.unwrap().collect();
        let (some, others) = listeners.shared().unwrap();
        drop(others);
        for address in addresses {
            let Ok(client) = TcpStream::connect(address).await else {
                // A machine without IPv6 may still give its name such an address.
                assert!(address.is_ipv6(), "{address}");
                continue;
            };
            let peer = some.accept().await.unwrap().peer;
            assert_eq!(peer, client.local_addr().unwrap());
        }
    }
}
