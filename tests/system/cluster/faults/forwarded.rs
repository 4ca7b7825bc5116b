//! Writes that other nodes have sent to a leader, which then dies or stands still: they wait, are written once and
//! answered.

use std::{
    sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    thread,
};

use support::{
    process::{ask, connect},
    trio::Trio,
    wait::{PATIENCE, wait_until},
};

/// At each of two nodes, so that some of their writes are under way at any moment.
const CLIENTS: usize = 4;

/// How many writes are answered between two events.
const WRITES: usize = 200;

#[test]
fn a_leaders_death_costs_the_clients_of_other_nodes_time_and_no_write() {
    let mut trio = Trio::start(&[]);
    let answered = AtomicUsize::new(0);
    for round in 0..6 {
        let leader = trio.leader();
        let stop = AtomicBool::new(false);
        let others: Vec<_> = trio.followers().map(|place| trio.nodes[place].spec.http).into();
        thread::scope(|scope| {
            for (node, to) in others.iter().enumerate() {
                for client in 0..CLIENTS {
                    let (answered, stop) = (&answered, &stop);
                    scope.spawn(move || {
                        let mut connection = connect(*to, PATIENCE).unwrap();
                        while !stop.load(Relaxed) {
                            // Without an idempotency key: nothing but its member's number tells a second copy.
                            let path = format!("/{round}-{node}-{client}");
                            ask(&mut connection, "PUT", &path, &[], b"value").unwrap().is(201);
                            answered.fetch_add(1, Relaxed);
                        }
                    });
                }
            }
            let wait_more = || {
                let enough = answered.load(Relaxed) + WRITES;
                wait_until("the clients go on", || answered.load(Relaxed) >= enough);
            };
            wait_more();
            match round % 2 {
                0 => trio.nodes[leader].kill(),
                _ => trio.nodes[leader].pause(),
            }
            wait_more();
            stop.store(true, Relaxed);
        });
        match round % 2 {
            0 => trio.nodes[leader].restart(),
            _ => trio.nodes[leader].go_on(),
        }
    }
    assert_eq!(trio.wait_same_trees(), answered.into_inner() as u64, "each write is one record");
}
