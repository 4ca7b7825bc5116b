//! `--spawn` and `--fault`: a cluster that lives as long as one workload, and the drill on it.
//!
//! Nothing here catches signals. During the run the engine does, and reports what it has; before that, a signal ends the program,
//! and the nodes' janitors remove them.

use std::{panic::resume_unwind, sync::Arc, thread};

use types::plural::counted;

use crate::{
    Failure,
    args::spawn::Spawn,
    engine::{drill::DrillWatch, http::Target, observe::Observer, phases, plan::Task},
    measure::{drill::Drill, measured::Measured, scratch},
    nodes::{
        self, Node, Nodes,
        faults::{self, Fault, TimedFault},
    },
    note, report,
};

/// Running members, the first leader first. They are removed when this is dropped.
pub struct Throwaway {
    nodes: Nodes,
    group: Vec<Node>,
    /// In the order of the members' ids, which count from 1.
    urls: Vec<String>,
}

impl Throwaway {
    /// Starts the members, and makes them the task's servers.
    pub fn start(spawn: &Spawn, members: u16, task: &mut Task) -> Result<Self, Failure> {
        let nodes = nodes::unsupervised(spawn.node_binary.as_deref(), spawn.profile.as_deref())?;
        note(&format!("starting {} in {}", counted(members, "member"), scratch::dir().display()));
        let group =
            nodes.start_cluster(members, None, spawn.rtt.unwrap_or_default()).map_err(Failure::Failed)?;
        let urls = group.iter().map(|node| node.url.clone()).collect();
        let mut cluster = Self { nodes, group, urls };
        let leader = faults::leader(&cluster.group).map_err(Failure::Failed)?.pid;
        // The lasting rate and the storage are those of the first server.
        cluster.group.sort_by_key(|node| node.pid != leader);
        let urls = Vec::from_iter(cluster.group.iter().map(|node| node.url.as_str()));
        let targets: Result<Vec<_>, _> = urls.iter().map(|url| Target::resolve(url)).collect();
        task.plan.targets = targets.map_err(Failure::Failed)?;
        if let Some(quiet) = &mut task.quiet_senders {
            quiet.plan.targets.clone_from(&task.plan.targets);
        }
        task.about.insert("url".to_owned(), urls.join(",").into());
        Ok(cluster)
    }

    /// As [`phases::carry_out`], with a fault in the middle. A drill that shows no recovery is a failure.
    pub fn drill(
        &self,
        fault: TimedFault,
        task: &Task,
        observer: &mut dyn Observer,
    ) -> Result<(Measured, Option<Failure>), Failure> {
        let (watch, mut task) = (Arc::new(DrillWatch::new(task.plan.workload.only_reads())), task.clone());
        task.plan.drill = Some(Arc::clone(&watch));
        let (ran, injected) = thread::scope(|scope| {
            let injector = scope.spawn(|| self.inject(fault, &watch));
            let ran = phases::carry_out(&task, observer);
            watch.end();
            (ran, injector.join().unwrap_or_else(|panic| resume_unwind(panic)))
        });
        let (mut measured, failure) = ran?;
        for server in &mut measured.servers {
            server.node_id = self.urls.iter().position(|url| *url == server.url).map(|at| at as u64 + 1);
        }
        let why = match injected {
            Ok(drill) => {
                let (outage, drain) =
                    watch.with_recovery(|recovery, _| (recovery.outage(), recovery.drain()));
                report::drill::why_failed(measured.drill.insert(Drill { outage, drain, ..drill }))
            }
            Err(why) => Some(why),
        };
        // An interrupted run has promised nothing.
        if !matches!(failure, Some(Failure::Interrupted(..))) {
            measured.missed.extend(why);
        }
        Ok((measured, failure))
    }

    /// Makes the leader fail when that is due, and waits for the next one.
    fn inject(&self, timed: TimedFault, watch: &DrillWatch) -> Result<Drill, String> {
        let fault = timed.fault;
        watch.wait_until(timed.at);
        let (leader, leader_id) = faults::leader_while(&self.group, || watch.is_running())
            .ok_or_else(|| format!("the run ended before --fault {timed}: raise --count or --duration"))?;
        let at = watch.with_recovery(|recovery, now| {
            recovery.fault(now);
            now
        });
        fault.inject(leader)?;
        if fault == Fault::Kill {
            self.nodes.expect_exit(leader);
        }
        let others = Vec::from_iter(self.group.iter().filter(|node| node.pid != leader.pid).cloned());
        let new_leader_id = faults::leader_while(&others, || watch.is_running()).map(|(_, id)| id);
        if new_leader_id.is_some() {
            watch.with_recovery(|recovery, now| recovery.elected(now));
        }
        fault.lift(leader)?;
        let watched = if watch.follows_reads { "reads" } else { "writes" };
        Ok(Drill {
            fault: fault.participle(),
            at,
            leader_id,
            new_leader_id,
            watched,
            outage: None,
            drain: None,
        })
    }

    /// Removes the members.
    ///
    /// # Errors
    /// One has exited by itself. The message ends with its log, which is gone afterwards.
    pub fn remove(&self) -> Result<(), String> {
        self.nodes.discard(&self.group)
    }
}

impl Drop for Throwaway {
    fn drop(&mut self) {
        let _ = self.remove();
    }
}
