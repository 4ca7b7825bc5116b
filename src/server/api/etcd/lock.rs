//! The `Lock` service, and the queue that elections share with it.
//!
//! Each contender puts `NAME/LEASE` under its lease, and the key that was created first holds the lock. This is the recipe of
//! etcd's clients, so those that run it themselves contend with those that call the service.

use std::time::Duration;

use base::{
    access::Act,
    steps::waiting,
    wire::grpc::lock::{LockRequest, LockResponse, UnlockRequest, UnlockResponse},
};
use bytes::Bytes;
use engine::read::{Consistency, Record};
use tokio::time::{Instant, MissedTickBehavior, interval_at, timeout};
use types::{Op, Seq};

use super::{
    boundaries, header,
    keys::Keys,
    lease,
    pb::{
        self,
        compare::{CompareTarget, TargetUnion},
        range_request::{SortOrder, SortTarget},
        request_op::Request,
    },
    range::Snapshot,
    txn,
    watch::{Pulse, TICK},
};
use crate::api::{
    grpc::{Call, Result, messages::Room, stopped},
    ops::watch::{PrefixWait, stretch},
    timing::slow::CLIENT,
};

/// Of the lease that a contender without one gets, as in etcd.
const DEFAULT_TTL_SECS: i64 = 60;
/// For how long the node tries to remove the key of a contender that has given up. After that it stays until its lease ends.
const LEAVE_PATIENCE: Duration = Duration::from_secs(2);

pub(in crate::api) async fn lock(call: &Call, request: LockRequest) -> Result<LockResponse> {
    let Acquired { header, kv } =
        Queue::new(call, &request.name)?.acquire(request.lease, Bytes::new()).await?;
    Ok(LockResponse { header, key: kv.key })
}

pub(in crate::api) async fn unlock(call: &Call, request: UnlockRequest) -> Result<UnlockResponse> {
    Ok(UnlockResponse { header: write_if(call, Vec::new(), delete(&request.key)).await?.header })
}

pub(crate) fn created_at(key: &Bytes, revision: i64) -> pb::Compare {
    let target_union = Some(TargetUnion::CreateRevision(revision));
    pb::Compare { key: key.clone(), target: CompareTarget::Create.into(), target_union, ..Default::default() }
}

pub(crate) fn delete(key: &Bytes) -> Request {
    Request::RequestDeleteRange(pb::DeleteRangeRequest { key: key.clone(), ..Default::default() })
}

pub(crate) async fn write_if(
    call: &Call,
    compare: Vec<pb::Compare>,
    write: Request,
) -> Result<pb::TxnResponse> {
    let request = pb::TxnRequest {
        compare,
        success: vec![pb::RequestOp { request: Some(write) }],
        failure: Vec::new(),
    };
    txn::txn(call, request, Room::new(call, Duration::ZERO)).await
}

/// The contenders for one name, as one call sees them.
#[derive(Clone)]
pub(crate) struct Queue {
    pub call: Call,
    prefix: Bytes,
    end: Bytes,
}

/// A contender's key, at a revision at which it is the first.
pub(crate) struct Acquired {
    pub header: Option<pb::ResponseHeader>,
    pub kv: pb::KeyValue,
}

/// Where a contender stands.
struct Place {
    position: Seq,
    own: pb::KeyValue,
    /// The contender just before it.
    ahead: Option<pb::KeyValue>,
}

impl Queue {
    pub fn new(call: &Call, name: &[u8]) -> Result<Self> {
        let [prefix, end] = [b"/", b"0"].map(|last| Bytes::from([name, last].concat()));
        Keys::new(&prefix, &end).allow_reading(&call.scope)?;
        Ok(Self { call: call.clone(), prefix, end })
    }

    fn by_creation(&self, order: SortOrder) -> pb::RangeRequest {
        pb::RangeRequest {
            key: self.prefix.clone(),
            range_end: self.end.clone(),
            limit: 1,
            sort_order: order.into(),
            sort_target: SortTarget::Create.into(),
            ..Default::default()
        }
    }

    /// The holder as of a position.
    pub async fn first(&self, position: Seq) -> Result<Option<pb::KeyValue>> {
        let mut snapshot = Snapshot::now(&self.call);
        snapshot.position = position;
        Ok(snapshot.range(&self.by_creation(SortOrder::Ascend)).await?.kvs.pop())
    }

    /// Reads behind a barrier; none if the key is not in the queue.
    async fn place(&self, key: &[u8]) -> Result<Option<Place>> {
        self.call.app.backend.barrier(Consistency::Linearizable).await?;
        let mut snapshot = Snapshot::now(&self.call);
        let Some(own) = snapshot.get(key).await? else { return Ok(None) };
        let older = pb::RangeRequest {
            max_create_revision: own.create_revision - 1,
            ..self.by_creation(SortOrder::Descend)
        };
        let ahead = snapshot.range(&older).await?.kvs.pop();
        Ok(Some(Place { position: snapshot.position, own, ahead }))
    }

    /// Joins the queue, or finds the place that the lease has in it, and waits until that is the first.
    pub async fn acquire(mut self, mut lease: i64, value: Bytes) -> Result<Acquired> {
        self.call.scope.allow(Act::Write, &self.prefix)?;
        self.call.scope.allow(Act::Delete, &self.prefix)?;
        if lease == 0 {
            let request = pb::LeaseGrantRequest { ttl: DEFAULT_TTL_SECS, id: 0 };
            lease = lease::grant(&self.call, request, Room::new(&self.call, Duration::ZERO)).await?.id;
        }
        let id = format!("{}{:x}", if lease < 0 { "-" } else { "" }, lease.unsigned_abs());
        let key = Bytes::from([&self.prefix, id.as_bytes()].concat());
        let mut waiter = Waiter { queue: Some(self.clone()), key: key.clone() };
        let acquired = self.wait_for_turn(pb::PutRequest { key, value, lease, ..Default::default() }).await;
        if acquired.is_err() {
            self.leave(waiter.key.clone()).await;
        }
        waiter.queue = None;
        acquired
    }

    async fn wait_for_turn(&mut self, put: pb::PutRequest) -> Result<Acquired> {
        let write = || Request::RequestPut(put.clone());
        loop {
            match self.place(&put.key).await? {
                // This put fails if the key has gone with its lease.
                None => drop(write_if(&self.call, vec![created_at(&put.key, 0)], write()).await?),
                Some(Place { position, ahead: Some(ahead), .. }) => {
                    let has_left = |record: &Record| {
                        record.op == Op::Delete && (record.key == ahead.key || record.key == put.key)
                    };
                    // The time that another client holds the lock does not make this a slow request.
                    waiting(CLIENT, self.wait_for(position, has_left)).await?;
                }
                Some(Place { position, own, ahead: None }) => {
                    let unchanged = vec![created_at(&own.key, own.create_revision)];
                    if own.value == put.value || write_if(&self.call, unchanged, write()).await?.succeeded {
                        return Ok(Acquired { header: header(&self.call.app, position), kv: own });
                    }
                }
            }
        }
    }

    /// Waits for such a record of the queue from `position` on, and gives the end of its transaction.
    pub async fn wait_for(&mut self, mut position: Seq, is_wanted: impl Fn(&Record) -> bool) -> Result<Seq> {
        let (mut pulse, mut ticks) = (Pulse::default(), interval_at(Instant::now() + TICK, TICK));
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut wait = PrefixWait::new(&self.call.app, &self.prefix);
        loop {
            tokio::select! {
                biased;
                () = self.call.stopping() => return Err(stopped()),
                _ = ticks.tick() => pulse.tick(&mut self.call)?,
                () = wait.until_due(&self.call.app, &mut position) => {
                    self.call.renew();
                    let read = stretch(&self.call.app, &self.call.scope, position, &self.prefix).await?;
                    if let Some(record) = read.records.into_iter().find(&is_wanted) {
                        return Ok(boundaries(&self.call, record.seq.plus(1)).await?.end);
                    }
                    position = read.next;
                    tokio::task::yield_now().await;
                }
            }
        }
    }

    /// Removes a key, but only while another is ahead: a second call with the same lease may hold the lock by now.
    async fn leave(self, key: Bytes) {
        let leave = async {
            while let Some(Place { own, ahead: Some(ahead), .. }) = self.place(&key).await? {
                let still_waits = [own, ahead].map(|kv| created_at(&kv.key, kv.create_revision));
                if write_if(&self.call, still_waits.into(), delete(&key)).await?.succeeded {
                    break;
                }
            }
            Result::<()>::Ok(())
        };
        if !matches!(timeout(LEAVE_PATIENCE, leave).await, Ok(Ok(()))) {
            base::debug!(
                "failed to delete the key of a cancelled lock or election request; the key remains until its lease ends"
            );
        }
    }
}

/// Leaves the queue when its call is cancelled.
struct Waiter {
    queue: Option<Queue>,
    key: Bytes,
}

impl Drop for Waiter {
    fn drop(&mut self) {
        if let (Some(queue), Ok(runtime)) = (self.queue.take(), tokio::runtime::Handle::try_current()) {
            runtime.spawn(queue.leave(self.key.clone()));
        }
    }
}
