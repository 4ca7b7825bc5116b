//! Where peers say that they are reached: for callers who know an older address.
//!
//! Every connection tells it, whichever end has made it. A member that has moved is known by its id, its incarnation
//! and the secret, so nothing else has to be believed.

use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
};

use base::config::value::{format_host_port, is_loopback, parse_host_port};
use parking_lot::Mutex;
use types::NodeId;

/// Peers whose word is kept; strangers are none.
const PEERS_MAX: usize = 1_024;

/// The newest word of each peer.
#[derive(Debug, Default)]
pub(super) struct Whereabouts(Mutex<BTreeMap<NodeId, String>>);

impl Whereabouts {
    /// A peer at the other end of a connection, `remote`, says that it is reached at `told`.
    pub fn note(&self, peer: NodeId, told: &str, remote: SocketAddr) {
        let Some(address) = seen_from_here(told, remote) else { return };
        let mut places = self.0.lock();
        if places.len() < PEERS_MAX || places.contains_key(&peer) {
            places.insert(peer, address);
        }
    }

    /// Where a peer is, if that is not the address that the caller knows.
    pub fn other_than(&self, known: &str, peer: NodeId) -> Option<String> {
        self.0.lock().get(&peer).filter(|address| *address != known).cloned()
    }
}

/// An address that a peer gives, as it is from here; nothing for what is none. One that listens everywhere, or only on its
/// own machine, is where its connection comes from.
fn seen_from_here(told: &str, remote: SocketAddr) -> Option<String> {
    let (host, port) = parse_host_port(told)?;
    let remote = remote.ip().to_canonical();
    let is_everywhere = host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified());
    let is_elsewhere = is_everywhere || is_loopback(&host) && !remote.is_loopback();
    Some(if is_elsewhere { format_host_port(&remote.to_string(), port) } else { told.to_owned() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_word_counts() {
        let (places, from) = (Whereabouts::default(), SocketAddr::from(([127, 0, 0, 1], 40_000)));
        assert_eq!(places.other_than("old:1", 2), None);
        for told in ["new:1", "newer:1"] {
            places.note(2, told, from);
            places.note(2, "no address", from);
            assert_eq!(places.other_than("old:1", 2).as_deref(), Some(told));
            assert_eq!((places.other_than(told, 2), places.other_than("old:1", 3)), (None, None));
        }
    }

    #[test]
    fn what_only_the_peer_can_use_is_where_it_comes_from() {
        let seen = |told, from: [u8; 4]| seen_from_here(told, SocketAddr::from((from, 40_000)));
        let (here, there) = ([127, 0, 0, 1], [10, 0, 0, 7]);
        assert_eq!(seen("0.0.0.0:9001", there).unwrap(), "10.0.0.7:9001");
        assert_eq!(seen("[::]:9001", here).unwrap(), "127.0.0.1:9001");
        assert_eq!(seen("127.0.0.1:9001", there).unwrap(), "10.0.0.7:9001");
        assert_eq!(seen("127.0.0.1:9001", here).unwrap(), "127.0.0.1:9001");
        assert_eq!(seen("db2.internal:9001", there).unwrap(), "db2.internal:9001");
        assert_eq!((seen("", here), seen("nowhere", here)), (None, None));
    }
}
