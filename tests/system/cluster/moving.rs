//! Members that come back at other addresses: they are found, and everybody is told where they are, without a call.

use serde_json::json;
use support::{
    process::{Node, Spec, free_port},
    trio::{Trio, common_leader, wait_members},
    wait::wait_until,
};

/// The same node, elsewhere.
fn moved(spec: &Spec) -> Spec {
    let mut spec = spec.clone();
    spec.raft = format!("127.0.0.1:{}", free_port());
    spec.http.set_port(free_port());
    spec
}

/// Waits until every node gives this member the addresses that it has.
#[track_caller]
fn wait_known(nodes: &[&Node], member: &Node) {
    for node in nodes {
        wait_until(&format!("node {} knows where node {} is", node.id(), member.id()), || {
            let document = node.look("/cluster/members").unwrap_or_default();
            let members = document["members"].as_array().cloned().unwrap_or_default();
            members.iter().any(|known| {
                known["node_id"] == member.id()
                    && known["http_addr"] == member.spec.http.to_string()
                    && known["raft_addr"] == member.spec.raft
                    && known["healthy"] == true
            })
        });
    }
}

#[test]
fn a_member_that_comes_back_elsewhere_says_so_and_is_written_to() {
    let mut trio = Trio::start(&[]);
    trio.nodes[0].put("before", "value");
    for at in [trio.followers()[0], trio.leader()] {
        trio.nodes[at].stop();
        trio.nodes[at] = moved(&trio.nodes[at].spec).start_ready();
        trio.nodes[at].put(&format!("at-{at}"), "value");
        wait_known(&trio.nodes.iter().collect::<Vec<_>>(), &trio.nodes[at]);
        trio.wait_same_trees();
    }
    // Whoever says the same by a call is told that it is so already.
    let at = trio.leader();
    let node = &trio.nodes[(at + 1) % 3];
    let body = json!({ "node_id": node.id(), "address": node.spec.raft });
    assert_eq!(trio.nodes[at].post("/api/v1/cluster/nodes", &body).is(200).json()["changed"], false);
    // It leads, and clients are sent to where it is.
    trio.nodes[at].post("/api/v1/cluster/transfer-leader", &json!({ "to": node.id() })).is(200);
    for other in &trio.nodes {
        wait_until("its new address is told", || {
            other
                .look("/cluster/leader")
                .is_some_and(|leader| leader["http_addr"] == node.spec.http.to_string())
        });
    }
}

#[test]
fn three_members_that_all_come_back_elsewhere_find_each_other_by_their_peers() {
    let mut trio = Trio::start(&[("CLUSTER_SECRET", "the members' secret")]);
    trio.nodes[0].put("key", "value");
    trio.wait_same_trees();
    trio.nodes.iter().for_each(Node::stop);
    let mut specs: Vec<Spec> = trio.nodes.iter().map(|node| moved(&node.spec)).collect();
    // Two have changed places: where one was, another is.
    specs[1].raft.clone_from(&trio.nodes[0].spec.raft);
    // Names as well as numbers.
    let named = |spec: &Spec| spec.raft.replace("127.0.0.1", "localhost");
    let peers = specs.iter().map(named).collect::<Vec<_>>().join(",");
    trio.nodes = specs.into_iter().map(|spec| spec.with_peers(&peers).start()).collect();
    trio.nodes.iter().for_each(Node::wait_ready);
    let all: Vec<&Node> = trio.nodes.iter().collect();
    common_leader(&all);
    wait_members(&all, &[1, 2, 3]);
    all.iter().for_each(|member| wait_known(&all, member));
    assert_eq!(all[0].get("/key").is(200).body, b"value");
    all[0].put("after", "value");
    trio.wait_same_trees();
}
