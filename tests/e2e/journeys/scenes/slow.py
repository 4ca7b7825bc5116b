"""Parts that are neither fast nor dead: a narrow link, and a slow disk under shippers that retry."""

from __future__ import annotations

import json
import random
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial

from journeys.cluster import Cluster, Member, Run
from journeys.crew import Crew
from journeys.protocols import JSON
from journeys.report import Failure, expect, wait_for
from journeys.shippers import TEXT, Shippers, random_text
from journeys.web import Answer

KIB, MIB = 1 << 10, 1 << 20
# A follower is to catch up from the log, not from segments.
LONG_LOG: dict[str, object] = {"wal.keep_bytes": "256MiB", "wal.keep_bytes_for_followers": "512MiB"}
SENT_PER_BACKLOG_MAX = 1.25
OVERLOAD_SECS = 40
ACKNOWLEDGED_SHARE_MIN = 0.9
BUSY_SHARE_MIN = 0.8
# From the first read that fails, until the member has to say that it is not ready.
GRACE_SECS = 10


def write(member: Member, text: bytes) -> Answer:
    return member.door().call("/api/v1/events/backlog", text, TEXT)


def write_backlog(leader: Member, mebibytes: int, text_of: Callable[[int], bytes]) -> int:
    """Return the position of the last event."""
    return max(int(write(leader, text_of(MIB)).json()["last_seq"]) for _ in range(mebibytes))


def check_served(run: Run, what: str, writes: list[Answer], secs: float) -> None:
    failed, slowest = [str(each) for each in writes if not each.is_ok], max(each.secs for each in writes)
    seen = f"{len(failed)} of {len(writes)} failed, and the slowest took {slowest:.2f} s {''.join(failed[:1])}"
    run.report.check(not failed and slowest < secs, f"{what} within {secs:g} s", seen)


def has_applied(member: Member, seq: int) -> bool:
    return bool(member.status().get("records", {}).get("applied", 0) > seq)


def converges(run: Run) -> None:
    cluster, draw = Cluster(run, 3, LONG_LOG), random.Random(0)

    def events(size: int) -> bytes:
        mean = sum(map(len, run.samples)) // len(run.samples)
        return "\n".join(draw.choices(run.samples, k=max(1, size // mean))).encode()

    catch_up(cluster, "events", events, 60, 2 * MIB)
    catch_up(cluster, "random text", partial(random_text, draw), 40, 2 * MIB)
    catch_up(cluster, "random text", partial(random_text, draw), 6, 256 * KIB)
    cluster.check_memory()


def catch_up(cluster: Cluster, what: str, text_of: Callable[[int], bytes], mebibytes: int, rate: int) -> None:
    """The backlog is what the same writes cost on the other follower's link, whether or not they are compressed."""
    network, report, heal = cluster.network, cluster.run.report, cluster.run.bounds.heal
    leader, sound, slow = cluster.by_role()
    slow.kill()
    before = network.bytes_to(sound.id)
    last = write_backlog(leader, mebibytes, text_of)
    backlog = network.bytes_to(sound.id) - before
    network.narrow(slow.id, rate)
    before, began = network.bytes_to(slow.id), time.monotonic()
    slow.start(cluster.members)

    def sent() -> float:
        return (network.bytes_to(slow.id) - before) / backlog

    patience = 1.5 * backlog / rate + heal
    with suppress(Failure):
        wait_for(patience, "the outcome is clear", lambda: has_applied(slow, last) or sent() > 1.5)
    share, is_there = sent(), has_applied(slow, last)
    report.check(
        is_there and share <= SENT_PER_BACKLOG_MAX,
        f"{slow} catches up on {mebibytes} MiB of {what} at {rate // KIB} KiB/s, "
        f"with at most {SENT_PER_BACKLOG_MAX} times the backlog sent",
        f"{'caught up' if is_there else 'still behind'} after {time.monotonic() - began:.1f} s "
        f"and {share:.2f} times {backlog / MIB:.1f} MiB",
    )
    network.widen(slow.id)
    wait_for(heal, f"{slow} has caught up", partial(has_applied, slow, last), slow.status)
    slow.await_ready()


def overload(run: Run, size: int) -> None:
    cluster, report = Cluster(run, size, {}, has_slow_disks=True), run.report
    disks = [member.slow_disk for member in cluster.members if member.slow_disk]
    shippers = Shippers(cluster, "shipped", request_bytes=MIB, pause_secs=0)
    for disk in disks:
        disk.limit(MIB)
    before, began = [disk.written() for disk in disks], time.monotonic()
    shippers.start(48, cluster.members)
    time.sleep(OVERLOAD_SECS)
    capacity = (time.monotonic() - began) * MIB
    busy = [round((disk.written() - earlier) / capacity, 2) for disk, earlier in zip(disks, before)]
    shippers.finish()

    # Whatever is still queued gets its chance to be stored.
    for disk in disks:
        disk.limit(None)
    for member in cluster.members:
        wait_for(run.bounds.heal, f"{member} takes a write", partial(lambda at: write(at, b"last").is_ok, member))
    acknowledged, stored = shippers.check()
    report.check(
        acknowledged >= ACKNOWLEDGED_SHARE_MIN * stored > 0,
        f"at least {ACKNOWLEDGED_SHARE_MIN} of what is stored was acknowledged",
        f"{acknowledged} of {stored} requests of 1 MiB",
    )
    report.check(min(busy) >= BUSY_SHARE_MIN, f"each disk is busy for at least {BUSY_SHARE_MIN} of the time", busy)
    cluster.check_memory()


def ready_means_answering(run: Run) -> None:
    cluster, report = Cluster(run, 3, LONG_LOG), run.report
    leader, sound, slow = cluster.by_role()
    # Three minutes behind.
    cluster.network.narrow(slow.id, 256 * KIB)
    last = write_backlog(leader, 48, partial(random_text, random.Random(0)))
    writes: list[Answer] = []
    writer = Crew(report)
    writer.repeat("the writer", lambda: writes.append(write(leader, b"meanwhile")), 0.2)

    check_not_ready(cluster, slow)
    contact = next(row["last_contact_ms"] for row in leader.status()["members"] if row["node_id"] == slow.id)
    report.note(f"{slow} last answered the leader {contact} ms ago")
    transfer = leader.door().call("/api/v1/cluster/transfer-leader", json.dumps({"to": slow.id}).encode(), JSON)
    check_refused(run, f"a transfer of leadership to {slow}", transfer, slow)
    removal = leader.door().line().call(f"/api/v1/cluster/nodes/{sound.id}", method="DELETE")
    check_refused(run, f"the removal of the sound {sound}", removal, slow)
    writer.finish()
    writes.append(write(leader, b"afterwards"))
    check_served(run, "writes go on, each", writes, run.bounds.settle)
    expect(not has_applied(slow, last), f"that {slow} was behind all the while", "that it has caught up")

    cluster.network.widen(slow.id)
    slow.await_ready()
    answer = read(slow)
    report.check(answer.is_ok, f"once its link is wide and it is ready, {slow} answers a read", answer.status)


def read(member: Member) -> Answer:
    return member.door().call("/api/v1/records?stream=backlog&limit=1&consistency=linearizable")


def check_not_ready(cluster: Cluster, slow: Member) -> None:
    report, reads = cluster.run.report, [read(slow)]
    expect(reads[0].status == 503, f"that {slow} is too far behind for a linearizable read", reads[0])
    reader = Crew(report)
    reader.repeat("the reader", lambda: reads.append(read(slow)), 0.5)
    with suppress(Failure):
        wait_for(GRACE_SECS, f"{slow} is not ready", lambda: slow.readiness().status == 503)
    probes = []
    for _ in range(10):
        time.sleep(0.5)
        probes.append(slow.readiness())
    health = slow.scribe("health")
    reader.finish()
    expect(not any(each.is_ok for each in reads), f"that all reads at {slow} fail", list(map(str, reads)))
    report.check(
        all(probe.status == 503 for probe in probes),
        f"{GRACE_SECS} s after its reads began to fail, /readyz of {slow} stays 503",
        f"{[probe.status for probe in probes]} beside {len(reads)} failed reads; {probes[-1].body.decode()!r}",
    )
    said = " ".join((health.stdout + health.stderr).split())
    report.check(health.returncode > 0, "scribe health fails", f"exit code {health.returncode}: {said}")


def check_refused(run: Run, what: str, answer: Answer, slow: Member) -> None:
    """A change that is tried and then times out is no refusal."""
    is_named = any(f"{noun} {slow.id}".encode() in answer.body for noun in ("member", "node"))
    is_refused = answer.status in (409, 503) and answer.secs < run.bounds.settle
    run.report.check(is_refused and is_named, f"{what} is refused at once, naming {slow}", answer)
