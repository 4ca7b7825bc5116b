//! Open connections by address. The table has no more rows than there are connections.

use std::{collections::BTreeMap, net::IpAddr, sync::Arc};

use parking_lot::Mutex;

use super::host_of;

/// How many connections each host has open.
#[derive(Debug, Default)]
pub struct Connections(Mutex<BTreeMap<IpAddr, u32>>);

/// One connection in the count, until it is dropped.
#[derive(Debug)]
pub struct ConnectionPermit {
    all: Arc<Connections>,
    host: IpAddr,
}

impl Connections {
    /// Counts a connection, unless its host has `max` already.
    pub fn open(self: &Arc<Self>, address: IpAddr, max: u32) -> Option<ConnectionPermit> {
        let host = host_of(address);
        let mut hosts = self.0.lock();
        let open = hosts.get(&host).copied().unwrap_or(0);
        (open < max).then(|| {
            hosts.insert(host, open + 1);
            ConnectionPermit { all: Arc::clone(self), host }
        })
    }
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        let mut hosts = self.all.0.lock();
        if let Some(open @ 2..) = hosts.remove(&self.host) {
            hosts.insert(self.host, open - 1);
        }
    }
}
