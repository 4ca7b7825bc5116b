"""What members say of their archive, and what a new ledger does before its archive has answered."""

from __future__ import annotations

import time

from journeys.cluster import Cluster, Member, Run
from journeys.report import expect

EVENTS = "/api/v1/events/ops-logs"
# Longer than a leader needs to give up on its bucket, and to hand over.
OUTAGE_SECS = 12


def start_without_bucket(cluster: Cluster, member: Member) -> None:
    shared = cluster.settings
    cluster.settings = {name: value for name, value in shared.items() if name not in cluster.bucket.settings}
    member.start(cluster.members)
    cluster.settings = shared


def lost_volumes(run: Run) -> None:
    """All volumes are lost while the bucket is away, and one member starts without the setting."""
    cluster = Cluster(run, 3, {})
    cluster.call(EVENTS, b"first ledger").json()
    cluster.archive_all()
    cluster.lose_volumes()
    cluster.bucket.is_away = True
    odd, *others = cluster.members
    start_without_bucket(cluster, odd)
    for member in others:
        member.start(cluster.members)

    def check_refused(why: str) -> None:
        def details() -> list[str]:
            return [member.status().get("writes", {}).get("detail") or "" for member in cluster.members]

        cluster.wait(f"all members say `{why}`", lambda: all(why in detail for detail in details()), details)
        for member in cluster.members:
            answers = [member.door().call(EVENTS, b"second ledger"), member.door().call("/some-key")]
            is_refused = all(answer.status == 503 for answer in answers)
            run.report.check(is_refused, f"{member} refuses a write and a read", ", ".join(map(str, answers)))

    check_refused("has answered")
    probes = [member.readiness().status for member in cluster.members]
    run.report.check(probes == [503] * 3, "no member is ready", probes)
    cluster.bucket.is_away = False
    check_refused("scribe restore")


def odd_member(run: Run) -> None:
    cluster = Cluster(run, 3, {})
    odd, *sharing = cluster.by_role()
    odd.kill()
    start_without_bucket(cluster, odd)
    odd.await_ready()

    def named() -> list[object]:
        return [member.status().get("archive", {}).get("differing_members") for member in cluster.members]

    cluster.wait(f"all members name {odd}", lambda: named() == [[odd.id]] * 3, named)
    cluster.bucket.is_away = True
    cluster.call(EVENTS, b"during the outage").json()
    sealed, until = cluster.seal(), time.monotonic() + OUTAGE_SECS
    while time.monotonic() < until:
        expect(odd.status().get("role") != "leader", "that the outage does not make the odd member the leader", odd)
        time.sleep(0.2)
    for member in sharing:
        archived = member.status()["records"]["archived"]
        run.report.check(archived < sealed, f"{member} does not count what its bucket lacks", archived)
    health = sharing[0].scribe("health", exits=0).stdout
    run.report.check("serving, but the archive" in health, "scribe health names the archive", health)
    cluster.bucket.is_away = False
    term = odd.status()["term"]
    cluster.leader().scribe("member", "transfer", odd.id)

    def has_handed_over() -> bool:
        status = odd.status()
        return status.get("term", 0) >= term + 2 and status.get("leader_id") in [member.id for member in sharing]

    cluster.wait(f"{odd} hands the lead over", has_handed_over, odd.status)
    cluster.archive_all()
