//! The audit log's work beside a running node: collects counts, notes what happens to the node, writes the records.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use base::{
    audit::{Audit, AuditEvent, Event, record_key},
    env::Clock,
    tls::{NodeTls, date, now_secs},
};
use engine::node::{NodeInfo, Reason};
use replication::pipeline::ingest::Ingest;
use store::state::batch::{Condition, Draft};
use tokio::{
    sync::oneshot,
    time::{Instant, sleep, timeout},
};
use types::{
    NodeId, TimestampMs,
    error::{Code, Result},
};

const TICK: Duration = Duration::from_secs(1);

/// How often a certificate that is about to expire is recorded.
const WARN_EVERY: Duration = Duration::from_secs(86_400);

/// How long a stopping node tries to write its last events to the ledger. They are in the log in any case.
const STOP_PATIENCE: Duration = Duration::from_secs(2);

/// Runs until `stop` resolves, and writes what is left then.
pub(super) async fn run(
    audit: Arc<Audit>,
    node: NodeInfo,
    tls: NodeTls,
    ingest: Ingest,
    clock: Arc<dyn Clock>,
    stop: oneshot::Receiver<()>,
) {
    audit.record(system("start").saying(concat!("version ", env!("CARGO_PKG_VERSION"))));
    let mut writer =
        Writer { audit: &audit, ingest, clock, node_id: node.identity.node_id, time_ms: 0, pending: None };
    let write = async {
        loop {
            sleep(TICK).await;
            writer.write_waiting().await;
        }
    };
    tokio::select! {
        biased;
        _ = stop => {}
        () = observe(&audit, &node) => {}
        () = observe_certificates(&audit, &tls), if tls.server().is_some() => {}
        () = write => {}
    }
    audit.flush();
    audit.record(system("stop"));
    if timeout(STOP_PATIENCE, writer.write_waiting()).await.is_err() || writer.pending.is_some() {
        base::warn!("failed to write the last audit events to the ledger; they are in this log only");
    }
}

fn system(action: &str) -> Event {
    Event::new(AuditEvent::SystemEvent, action)
}

async fn observe(audit: &Audit, node: &NodeInfo) {
    let (mut led_in_term, mut was_full) = (None, false);
    let mut members = node.positions().members;
    loop {
        let now = node.positions();
        if node.consensus().is_leader() {
            if led_in_term.replace(now.term) != Some(now.term) {
                audit.record(system("leader").saying(format!("term {}", now.term)));
            }
            // Members also join by themselves, with the cluster's secret and without a call that would be audited.
            for (action, these, others) in
                [("joined", &now.members, &members), ("left", &members, &now.members)]
            {
                for id in these.keys().filter(|id| !others.contains_key(id)) {
                    audit.record(Event::new(AuditEvent::MemberChange, action).on(id));
                }
            }
        }
        members = now.members;
        let is_full = node.writes().is_err_and(|refused| refused.reason == Reason::DiskFull);
        if is_full && !was_full {
            audit.record(system("disk_full").failed());
        }
        was_full = is_full;
        sleep(TICK).await;
        audit.tick();
    }
}

async fn observe_certificates(audit: &Audit, tls: &NodeTls) {
    let (mut recorded, mut warn_at) = (Weak::new(), Instant::now());
    while let Some(server) = tls.server() {
        if !recorded.ptr_eq(&Arc::downgrade(&server)) {
            let expiry = format!("valid until {}", date(server.leaf.not_after));
            audit.record(system("certificate_loaded").on(&server.leaf.subject).saying(expiry));
            (recorded, warn_at) = (Arc::downgrade(&server), Instant::now());
        }
        if Instant::now() >= warn_at {
            warn_at += WARN_EVERY;
            for warning in server.warnings(now_secs()) {
                audit.record(system("certificate_warning").failed().saying(warning));
            }
        }
        sleep(TICK).await;
    }
}

struct Writer<'a> {
    audit: &'a Audit,
    ingest: Ingest,
    clock: Arc<dyn Clock>,
    node_id: NodeId,
    /// The time in the key of the newest record; it rises even if the clock falls back.
    time_ms: TimestampMs,
    /// A record that is not known to be stored. It is retried under the same key, so it is stored once.
    pending: Option<String>,
}

impl Writer<'_> {
    /// Writes one record; more only where more events wait than a record holds.
    async fn write_waiting(&mut self) {
        for _ in 0..self.audit.waiting_records() + usize::from(self.pending.is_some()) {
            if self.pending.is_none() {
                self.pending = self.audit.next_record();
                self.time_ms = self.clock.now_ms().max(self.time_ms + 1);
            }
            let Some(events) = &self.pending else { return };
            match self.put(events).await {
                Err(error) if error.code() != Code::PreconditionFailed => {
                    return base::debug!(%error, "failed to write audit events to the ledger; will retry");
                }
                _ => self.pending = None,
            }
        }
    }

    async fn put(&self, events: &str) -> Result<()> {
        let mut draft = Draft::new();
        draft.put_reserved(&record_key(self.time_ms, self.node_id), events.as_bytes())?;
        draft.set_condition(Condition::Absent);
        self.ingest.permit(draft.bytes())?.submit(draft).await.map(drop)
    }
}
