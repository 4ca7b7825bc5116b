//! A store that takes connections and says nothing, and one that loses its tongue in the middle of an audit: it is away, which
//! is known after one time-out, and nothing is lost.

use hyper::Method;
use support::wait::wait_until;

use super::{
    asked::{ALL_LEAVES, ALL_STAYS, RECORDS, all_is_right, expected, is_right, wait_cold, write},
    real::{wait_archived, wait_state},
    s3::{runtime, spec},
};
use crate::s3_server::{Fault, Server};

const METHODS: [Method; 3] = [Method::GET, Method::HEAD, Method::PUT];

#[test]
fn while_a_store_says_nothing_cold_reads_are_refused_at_once() {
    let (runtime, home) = (runtime(), tempfile::tempdir().unwrap());
    let server = runtime.block_on(Server::start());
    let spec = spec(home.path(), &server).with(&ALL_LEAVES);
    let mut node = spec.clone().with(&ALL_STAYS).start_ready();
    write(&node, 0..RECORDS);
    wait_archived(&node, RECORDS);
    let expected = expected(&node);
    node.stop();
    node.spec = spec;
    node.restart();
    wait_cold(&node);

    METHODS.into_iter().for_each(|method| server.arm(method, Fault::Hang, u64::MAX));
    let why = wait_state(&node, "away");
    assert!(why.contains("no response from the object store"), "{why}");
    // Each that waited for a time-out would ask the store; now and then one does.
    let before = server.requests();
    for (path, body) in
        expected.iter().filter(|(path, _)| path.starts_with("/api/v1/records/")).cycle().take(200)
    {
        let why = is_right(&node, path, body).unwrap_err();
        assert!(why.contains("no response from the object store"), "{why}");
    }
    let asked = server.requests() - before;
    assert!(asked < 20, "{asked} requests for 200 reads");
    node.put("hot", "written");

    server.revive();
    wait_state(&node, "ok");
    let (path, body) = expected.first_key_value().unwrap();
    wait_until("cold records are read again", || is_right(&node, path, body).is_ok());
    all_is_right(&node, &expected);
    node.stop();
}

#[test]
fn objects_that_cannot_be_looked_for_are_not_lost() {
    let (runtime, home) = (runtime(), tempfile::tempdir().unwrap());
    let server = runtime.block_on(Server::start());
    let audits = [("STORAGE_TIERING_AUDIT_INTERVAL_SECS", "1")];
    let node = spec(home.path(), &server).with(&audits).start_ready();
    write(&node, 0..RECORDS);
    wait_archived(&node, RECORDS);
    server.arm(Method::HEAD, Fault::LostRequest, u64::MAX);
    assert!(wait_state(&node, "away").contains("looking for"));
    let before = server.fired(Fault::LostRequest);
    wait_until("they are looked for again", || server.fired(Fault::LostRequest) > before + 30);
    server.revive();
    wait_state(&node, "ok");
    node.stop();
    let said = node.said();
    assert!(!said.contains("archive object is missing or incomplete") && !said.contains("ERROR"), "{said}");
    assert_eq!(said.matches("cannot check an object of the archive").count(), 1, "{said}");
}
