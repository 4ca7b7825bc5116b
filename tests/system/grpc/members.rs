//! The client URLs of etcd's `MemberList`.

use serde_json::Value;
use support::{
    process::{Node, call, free_port},
    trio::specs,
    wait::{PATIENCE, wait_until},
};

use crate::grpc::start;

fn client_urls(port: u16) -> Vec<Value> {
    let answer = call(([127, 0, 0, 1], port).into(), PATIENCE, "POST", "/v3/cluster/member/list", &[], b"{}");
    let list = answer.unwrap().is(200).json();
    list["members"].as_array().unwrap().iter().map(|member| member["clientURLs"][0].clone()).collect()
}

/// Waits until the first of the ports lists all of them.
fn wait_listed(ports: [u16; 3]) {
    let urls = ports.map(|port| format!("http://127.0.0.1:{port}"));
    wait_until(&format!("{urls:?} are listed"), || client_urls(ports[0]) == urls);
}

#[test]
fn the_second_port_lists_the_second_ports_that_members_named_last() {
    let home = tempfile::tempdir().unwrap();
    let specs = specs(home.path(), &[]);
    let start_with =
        |place: usize, port: u16| specs[place].clone().flags(&["--grpc-port", &port.to_string()]).start();
    let [first, second, moved] = [free_port(), free_port(), free_port()];
    let mut nodes = [start_with(0, first), start_with(1, second), specs[2].start()];
    nodes.iter().for_each(Node::wait_ready);
    let http = nodes.each_ref().map(|node| node.spec.http.port());
    wait_listed([first, second, http[2]]);
    wait_listed(http);

    nodes[1].kill();
    wait_until("node 2 is missed", || {
        nodes[0].get("/cluster/members").json()["members"][1]["healthy"] == false
    });
    wait_listed([first, second, http[2]]);
    nodes[1] = start_with(1, moved);
    wait_listed([first, moved, http[2]]);
}

#[test]
fn a_member_behind_a_port_mapping_is_listed_by_its_advertised_address() {
    let port = free_port();
    for (advertised, listed) in [("db.example", port), ("db.example:80", 80)] {
        let (_home, _node) =
            start(&[("NETWORK_GRPC_PORT", &port.to_string()), ("NETWORK_ADVERTISE_HTTP_ADDR", advertised)]);
        assert_eq!(client_urls(port), [format!("http://db.example:{listed}")]);
    }
}
