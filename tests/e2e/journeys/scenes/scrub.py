"""What the scrub and `scribe verify` say of damage, and of a store that only seems damaged."""

from __future__ import annotations

import itertools
import json
import random
import subprocess

from journeys import damage
from journeys.bucket import Reply, error
from journeys.cluster import Cluster, Run
from journeys.damage import damage_file, damage_object, integrity, name_in
from journeys.events import draw_events
from journeys.oracle import Stream
from journeys.senders import store


def with_bucket(cluster: Cluster, *arguments: object) -> subprocess.CompletedProcess[str]:
    """Run a command that needs the bucket's settings."""
    config = cluster.run.home / "bucket.toml"
    config.write_text("".join(f"{name} = {json.dumps(value)}\n" for name, value in cluster.bucket.settings.items()))
    return cluster.scribe(cluster.admin, cluster.members, *arguments, "--config", config)


def check_exit(cluster: Cluster, done: subprocess.CompletedProcess[str], code: int, says: str, about: str) -> None:
    said = done.stdout + done.stderr
    is_right = done.returncode == code and says in said
    seen = says if is_right else f"{done.returncode}: {said[-500:]}"
    cluster.run.report.check(is_right, f"{about} exits with {code}", seen)


def filled(run: Run, members: int) -> Cluster:
    cluster, draw = Cluster(run, members, damage.SCRUB), random.Random(0)
    stream = Stream("ann-audit", cluster.create_key("ann"))
    for _ in range(6):
        store(cluster.leader(), stream, draw_events(run.samples, draw, 1_000))
        cluster.archive_all(at_all_members=True)
    return cluster


def finds_and_repairs(run: Run) -> None:
    cluster = filled(run, 3)
    bucket, (one, two, three) = cluster.bucket, cluster.members

    def verify_all() -> subprocess.CompletedProcess[str]:
        return one.scribe("verify", "--all", "--state", run.home / "state.json")

    damage.await_passes(cluster, 1)
    damage.check_no_false_alarm(cluster)
    repairable = [
        damage_file(one, 0, 0.5),
        damage_file(two, 0, None),
        damage_object(bucket, name_in(bucket, "segments", 0), 1_000),
        *(damage_file(member, 1, 0.3) for member in cluster.members),
        damage_object(bucket, name_in(bucket, "segments", 2), None),
        damage_object(bucket, name_in(bucket, "manifest", 3), 100),
        damage_file(three, 5, 0.999),
    ]
    damage.check_repairs(cluster, repairable)
    check_exit(cluster, verify_all(), 0, "records were read", "verify --all")

    name = name_in(bucket, "segments", 4)
    whole = bucket.objects[name]
    for member in cluster.members:
        member.pause()
    everywhere = [damage_object(bucket, name, 1_000), *(damage_file(member, 4, 0.3) for member in cluster.members)]
    for member in cluster.members:
        member.resume()
    damage.await_passes(cluster, 2)
    one.kill()
    one.run(cluster.members)
    for member in cluster.members:
        is_alerted = b"scribe_storage_damaged_segments 1" in member.door().call("/metrics/prometheus").body
        run.report.check(is_alerted, f"without a good copy, {member} alerts", integrity(member)["summary"])
    check_exit(cluster, one.scribe("health"), 0, "damaged and not repaired", "health")
    check_exit(cluster, verify_all(), 1, "is damaged", "verify --all")
    bucket.objects[name] = whole
    damage.check_repairs(cluster, everywhere)


def cannot_tell(run: Run) -> None:
    cluster = filled(run, 1)
    bucket, node, draw = cluster.bucket, cluster.members[0], random.Random(0)
    hidden, verify = name_in(bucket, "segments", 2), ["verify", "--archive", cluster.archive]

    def answer_with(reply: Reply, times: int = 1_000_000) -> None:
        replies = itertools.repeat(reply, times)
        bucket.refuse = lambda name: next(replies, None) if name == hidden else None

    glacier: Reply = 200, {"x-amz-storage-class": "GLACIER"}, b""
    for reply, says, in_status in [
        (error(400, "KMS.DisabledException"), "KMS.DisabledException", "KMS.DisabledException"),
        ((400, {}, b""), "expired", "expired"),
        (error(404, "NoSuchKey"), "the store lists the object", "the store lists the object"),
        (glacier, "Glacier", "cold storage class"),
    ]:
        answer_with(reply)
        check_exit(cluster, with_bucket(cluster, *verify, "--timeout", 4), 3, says, "verify --archive")

        def is_said(wanted: str = in_status) -> bool:
            return wanted in integrity(node)["summary"]

        run.report.within(run.bounds.heal, f"the status says {in_status!r}", is_said, lambda: integrity(node))
    damage.check_no_false_alarm(cluster)
    node.kill()
    bucket.refuse = lambda _: error(503, "SlowDown") if draw.random() < 0.2 else None
    check_exit(cluster, with_bucket(cluster, *verify), 0, "verified", "with 20 % of SlowDown, verify --archive")
    answer_with(error(404, "NoSuchKey"), 3)
    done = with_bucket(
        cluster, "restore", "--from", cluster.archive, "--data-dir", run.home / "restored", "--skip-damaged"
    )
    check_exit(cluster, done, 0, "restored into", "after three 404s, restore --skip-damaged")
