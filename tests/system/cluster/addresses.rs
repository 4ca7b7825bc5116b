//! Addresses that were chosen, and those that others are told.

use support::{process::Spec, wait::wait_until};

#[test]
fn a_port_that_somebody_has_chosen_is_that_one_or_none() {
    let home = tempfile::tempdir().unwrap();
    let first = Spec::new(home.path(), 1).start_ready();
    let mut spec = Spec::new(home.path(), 2);
    spec.raft.clone_from(&first.spec.raft);
    let second = spec.start();
    assert_eq!(second.wait_ended(), Some(1));
    let said = second.said();
    assert!(said.contains(&spec.raft) && said.contains("flag --raft-addr"), "{said}");
    // Each is alone until somebody asks for it, and says how that is done.
    first.wait_says("running as a single-node cluster");
    assert!(first.said().contains(&format!("\"address\":\"{}\"", first.spec.raft)), "{}", first.said());
}

#[test]
fn a_node_that_listens_everywhere_is_told_by_an_address_that_the_client_can_use() {
    let home = tempfile::tempdir().unwrap();
    let mut spec = Spec::new(home.path(), 1);
    spec.http.set_ip([0, 0, 0, 0].into());
    let node = spec.start();
    let port = spec.http.port();
    // The harness says "Host: localhost".
    let expected = format!("localhost:{port}");
    wait_until("the leader is told", || {
        node.look("/cluster/leader").is_some_and(|leader| leader["http_addr"] == expected)
    });
    for path in ["/cluster/members", "/cluster/status"] {
        assert_eq!(node.look(path).unwrap()["members"][0]["http_addr"], expected);
    }
}
