//! A node of 0.1.5 is refused, and both sides learn the remedy. A mock sends the bytes that 0.1.5 sends without a secret.

use std::{
    io::{self, Read, Write},
    net::{TcpListener, TcpStream},
    sync::mpsc::{self, Receiver},
    thread,
    time::Duration,
};

use support::{
    process::Spec,
    programs::scribe,
    wait::{PATIENCE, wait_until},
};
use tokio::time::Instant;

const REMEDY: &str = "node 7 runs a release before 0.1.6, which is too old for node 1: upgrade node 7. A rolling upgrade has to go \
                      through 0.1.6; or stop all members, and start them with the newest release";

/// The hello of node 7 to node 1, on the control lane.
fn hello() -> Vec<u8> {
    let ids = [7u64, 1, 100, 200].map(u64::to_le_bytes).concat();
    let (level, lane, line, has_secret, no_cluster) = (13u32.to_le_bytes(), [3], [0; 4], [0], [0]);
    [&b"SCRB\x01\x00\x01\x4b\x00"[..], &[9; 32], &ids, &level, &lane, &line, &has_secret, &no_cluster]
        .concat()
}

/// The kind and the body of the next message.
fn receive(stream: &mut TcpStream) -> io::Result<(u8, Vec<u8>)> {
    let mut header = [0; 9];
    stream.read_exact(&mut header)?;
    let mut body = vec![0; u16::from_le_bytes([header[7], header[8]]).into()];
    stream.read_exact(&mut body)?;
    Ok((header[6], body))
}

/// 0.1.5 logs the words of a refusal, kind 4. By the last byte, 8, it knows that the versions differ and that it may keep running.
fn refusal() -> (u8, Vec<u8>) {
    (4, [REMEDY.as_bytes(), &[8]].concat())
}

/// The address of an old node, and what it is told after each of its hellos.
fn old_node() -> (String, Receiver<(u8, Vec<u8>)>) {
    let (listener, (tell, told)) = (TcpListener::bind("127.0.0.1:0").unwrap(), mpsc::channel());
    let address = listener.local_addr().unwrap().to_string();
    thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let answered = receive(&mut stream).and_then(|_| stream.write_all(&hello()));
            if answered.and_then(|()| receive(&mut stream)).is_ok_and(|message| tell.send(message).is_err()) {
                return;
            }
        }
    });
    (address, told)
}

#[test]
fn an_old_node_that_calls_or_is_added_is_refused_with_the_remedy() {
    let home = tempfile::tempdir().unwrap();
    let node = Spec::new(home.path(), 1).start_ready();
    let mut stream = TcpStream::connect(&node.spec.raft).unwrap();
    stream.write_all(&hello()).unwrap();
    assert_eq!(receive(&mut stream).unwrap(), refusal());
    node.wait_says(REMEDY);

    let (address, told) = old_node();
    let added = scribe().args(["--server", &node.url(), "member", "add", "7", &address]).output().unwrap();
    let said = String::from_utf8_lossy(&added.stderr);
    assert!(!added.status.success() && said.contains(REMEDY), "{said}");
    assert_eq!(told.recv_timeout(PATIENCE).unwrap(), refusal());
    assert_eq!(node.members().len(), 1);
}

/// With `--bootstrap`, a node gives a silent peer up after three seconds.
#[test]
fn a_node_whose_peers_are_too_old_says_the_remedy_and_founds_no_second_ledger() {
    let home = tempfile::tempdir().unwrap();
    let (address, told) = old_node();
    let node = Spec::new(home.path(), 1).flags(&["--bootstrap", "--peers", &address]).start();
    assert_eq!(told.recv_timeout(PATIENCE).unwrap(), refusal());
    let waits_with_remedy = || {
        let answer = node.try_call("GET", "/readyz", &[], b"");
        answer.is_ok_and(|answer| {
            answer.status == 503 && String::from_utf8_lossy(&answer.body).contains(REMEDY)
        })
    };
    let began = Instant::now();
    while began.elapsed() < Duration::from_secs(4) {
        told.recv_timeout(PATIENCE).expect("the node keeps asking");
    }
    wait_until("the probe has the remedy", waits_with_remedy);
}
