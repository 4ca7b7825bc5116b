//! A majority that is lost for good: what one member has becomes a cluster of its own, and nobody makes one of a cluster
//! that lives.

use std::{fs, path::Path, process::Output};

use serde_json::Value;
use support::{
    process::{Node, Spec},
    programs,
    trio::{Trio, wait_members, wait_same_trees},
    wait::wait_until,
};

fn recover(dir: &Path, arguments: &[&str]) -> Output {
    let mut command = programs::scribe();
    command.args(["recover", "--format", "json", "--data-dir"]).arg(dir).args(arguments).output().unwrap()
}

/// Ends with this code, and says this.
#[track_caller]
fn refused(output: &Output, code: i32, says: &str) {
    let text = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(code), "{text}");
    let problem: Value = serde_json::from_str(&text).unwrap();
    assert!(problem["detail"].as_str().unwrap().contains(says), "{text}");
}

#[track_caller]
fn recovered(output: &Output) -> Value {
    assert_eq!(output.status.code(), Some(0), "{}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).unwrap()
}

#[test]
fn what_one_member_has_goes_on_without_the_others_and_they_do_not_mix_in() {
    let mut trio = Trio::start(&[]);
    for n in 0..100 {
        trio.nodes[n % 3].put(&format!("key{n}"), &format!("value{n}"));
    }
    trio.wait_same_trees();
    let [left, lost] = trio.followers();
    let away = 3 - left - lost;
    let dir = trio.nodes[left].spec.dir.clone();

    // While it runs, and while two others do.
    refused(&recover(&dir, &[]), 1, "uses the data directory");
    trio.nodes[left].stop();
    refused(&recover(&dir, &[]), 1, "form a majority");
    let looked = recovered(&recover(&dir, &["--dry-run"]));
    assert_eq!((&looked["recovered"], &looked["records"]), (&false.into(), &100.into()), "{looked}");
    // Nothing was changed by that.
    trio.nodes[left].restart();
    trio.nodes[left].get("/key7").is(200);

    trio.nodes[left].kill();
    trio.nodes[lost].kill();
    trio.nodes[away].kill();
    fs::remove_dir_all(&trio.nodes[lost].spec.dir).unwrap();
    let told = recovered(&recover(&dir, &[]));
    assert_eq!((&told["records"], &told["epoch"]), (&100.into(), &2.into()), "{told}");
    // It needs nobody any more.
    refused(&recover(&dir, &[]), 2, "start a node on it");

    let node = trio.nodes[left].spec.start_ready();
    for n in 0..100 {
        assert_eq!(node.get(&format!("/key{n}")).is(200).body, format!("value{n}").as_bytes());
    }
    node.put("after", "value");

    // One of the old ones comes back: it is another cluster's, and neither leads nor follows here.
    let old = trio.nodes[away].spec.start();
    old.wait_says("belongs to cluster");
    wait_members(&[&node], &[node.id()]);
    assert_ne!(old.get("/after?consistency=stale").status, 200);
    drop(old);

    // The others come with empty directories, also under the ids that they had.
    let joins = |id: u64| -> Node {
        let spec = Spec::new(&trio.home.path().join("new"), id);
        spec.flags(&["--peers", &node.spec.raft]).start_ready()
    };
    let others = [lost, away].map(|at| joins(trio.nodes[at].id()));
    let all = [&node, &others[0], &others[1]];
    wait_members(&all, &[1, 2, 3]);
    assert_eq!(wait_same_trees(&all), 102, "the link and what was written since");
    wait_until("all vote", || node.members().iter().all(|(_, role)| role != "learner"));

    // What was made a cluster of its own did not say where it is. Now it does, so that it is asked, too.
    wait_until("its address is written down", || {
        let members = others[1].look("/cluster/members").unwrap_or_default()["members"].clone();
        let addresses = members.as_array().into_iter().flatten().map(|member| member["raft_addr"].clone());
        addresses.into_iter().any(|address| address == node.spec.raft)
    });
    others[1].stop();
    refused(&recover(&others[1].spec.dir, &[]), 1, "form a majority");
}

#[test]
fn where_nothing_can_be_told_of_the_others_somebody_has_to_say_that_they_are_lost() {
    let mut trio = Trio::start(&[("CLUSTER_SECRET", "a secret that all members of it know")]);
    trio.nodes[0].put("key", "value");
    trio.wait_same_trees();
    trio.nodes[0].stop();
    let dir = trio.nodes[0].spec.dir.clone();
    // They answer, and tell nothing to whoever does not know the secret.
    refused(&recover(&dir, &[]), 3, "--others-are-lost");
    let config = trio.home.path().join("node.toml");
    fs::write(&config, "[cluster]\nsecret = \"a secret that all members of it know\"\n").unwrap();
    let config = config.to_str().unwrap();
    refused(&recover(&dir, &["--config", config, "--others-are-lost"]), 1, "form a majority");
    trio.nodes[0].restart();
    trio.nodes[0].get("/key").is(200);
    trio.nodes[0].stop();
    trio.nodes[1].kill();
    trio.nodes[2].pause();
    refused(&recover(&dir, &["--config", config]), 3, "--others-are-lost");
    let told = recovered(&recover(&dir, &["--config", config, "--others-are-lost"]));
    assert_eq!(told["records"], 1, "{told}");
}
