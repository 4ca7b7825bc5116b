//! A TCP relay on loopback that puts a port at a distance.

use std::{
    io::{self, Read, Write},
    net::{Shutdown, SocketAddr, TcpListener, TcpStream},
    sync::{Arc, mpsc},
    thread,
    time::{Duration, Instant},
};

const PIECE_BYTES: usize = 256 << 10;
/// Pieces on their way in one direction. A sender that is further ahead waits.
const PIECES_MAX: usize = 4_096;

/// Accepts connections until it is dropped. Each connection ends with either of its ends.
#[derive(Debug)]
pub struct Relay {
    pub address: SocketAddr,
    is_open: Option<Arc<()>>,
}

impl Relay {
    /// An address at which `to` is `round_trip` away.
    ///
    /// # Errors
    /// No port is free.
    pub fn start(to: SocketAddr, round_trip: Duration) -> io::Result<Self> {
        let (listener, is_open) = (TcpListener::bind("127.0.0.1:0")?, Arc::new(()));
        let (address, owner) = (listener.local_addr()?, Arc::downgrade(&is_open));
        thread::spawn(move || {
            for near in listener.incoming().take_while(|_| owner.strong_count() > 0).flatten() {
                // A port that does not answer looks closed to the caller, too.
                let _ = TcpStream::connect(to).and_then(|far| {
                    carry(near.try_clone()?, far.try_clone()?, round_trip / 2)?;
                    carry(far, near, round_trip / 2)
                });
            }
        });
        Ok(Self { address, is_open: Some(is_open) })
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.is_open = None;
        // Wakes the thread that accepts.
        let _ = TcpStream::connect(self.address);
    }
}

fn carry(mut from: TcpStream, mut to: TcpStream, delay: Duration) -> io::Result<()> {
    to.set_nodelay(true)?;
    let (send, pieces) = mpsc::sync_channel::<(Instant, Vec<u8>)>(PIECES_MAX);
    thread::spawn(move || {
        let mut buffer = vec![0; PIECE_BYTES];
        while let Ok(length @ 1..) = from.read(&mut buffer)
            && send.send((Instant::now() + delay, buffer[..length].to_vec())).is_ok()
        {}
    });
    thread::spawn(move || {
        let _ = pieces.iter().try_for_each(|(due, piece)| {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            to.write_all(&piece)
        });
        to.shutdown(Shutdown::Both)
    });
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_comes_whole_and_no_sooner_than_a_round_trip() {
        let (listener, round_trip) = (TcpListener::bind("127.0.0.1:0").unwrap(), Duration::from_millis(40));
        let relay = Relay::start(listener.local_addr().unwrap(), round_trip).unwrap();
        let (mut near, began) = (TcpStream::connect(relay.address).unwrap(), Instant::now());
        near.write_all(b"ping").unwrap();
        let (mut far, mut message) = (listener.accept().unwrap().0, [0; 4]);
        far.read_exact(&mut message).and_then(|()| far.write_all(&message)).unwrap();
        drop(far);
        assert_eq!(io::read_to_string(near).unwrap(), "ping");
        assert!(began.elapsed() >= round_trip);
    }
}
