//! One short test of a real cluster. The long ones are in `system/cluster/`.

use support::{
    trio::Trio,
    writers::{Writers, check_has},
};

#[test]
fn three_nodes_keep_every_answered_write_when_the_leader_is_killed() {
    let mut trio = Trio::start(&[]);
    let leader = trio.leader();
    let writers = Writers::start("quick", &trio.nodes.iter().collect::<Vec<_>>());
    writers.wait_more(20);
    trio.nodes[leader].kill();
    writers.wait_more(20);
    trio.nodes[leader].restart();
    let heard = writers.stop();
    assert!(heard.wrong.is_empty(), "{:?}", heard.wrong);
    assert!(trio.wait_same_trees() >= heard.written.len() as u64);
    trio.nodes.iter().for_each(|node| check_has(node, &heard));
}
