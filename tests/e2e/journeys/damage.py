"""Flips bits and deletes files and objects, and watches what the scrub makes of that."""

from __future__ import annotations

import os
import random
import re
import time
from collections.abc import Callable
from datetime import datetime
from pathlib import Path
from typing import Any, NamedTuple

from journeys.bucket import Bucket
from journeys.cluster import Cluster, Member
from journeys.report import wait_for

SCRUB: dict[str, object] = {"storage.scrub_secs": 4, "storage.scrub_bucket_secs": 4}
# What a node logs only of damage.
SIGNS = re.compile(
    r".*(?:found damage|damaged|corrupt|missing manifest entry|missing or incomplete|had lost an|lacks an object"
    r"|restarting stream digests|start a new archive).*"
)
# The trailer and the end of the footer, in a segment of any size.
FOOTER_BYTES = 300


class Damage(NamedTuple):
    """What was done, and how to see that it is undone."""

    what: str
    is_repaired: Callable[[], bool]


def name_in(bucket: Bucket, kind: str, segment: int) -> str:
    """`kind` is `segments` or `manifest`."""
    return min(name for name in list(bucket.objects) if f"/{kind}/{segment:020}" in name)


def damage_object(bucket: Bucket, name: str, offset: int | None) -> Damage:
    """Flip a bit, or without an offset delete the object."""
    with bucket.lock:
        whole = bucket.objects.pop(name)
        if offset is not None:
            content = bytearray(whole.content)
            content[offset] ^= 4
            bucket.objects[name] = whole._replace(content=bytes(content))
    what = "is deleted" if offset is None else f"has a flipped bit at {offset}"
    return Damage(f"{name[:50]} {what}", lambda: bucket.objects.get(name) == whole)


def files_of(member: Member, segment: int) -> list[Path]:
    paths = [member.disk / f"data/segments/segment-{segment:020}.{kind}" for kind in ("seg", "stub")]
    return [path for path in paths if path.exists()]


def damage_file(member: Member, segment: int, share: float | None) -> Damage:
    """Flip a bit so far into the segment's file or stub, or without a share delete it."""
    path = files_of(member, segment)[0]
    # While the damaged file is open, no other file gets its inode.
    file = member.cluster.run.stack.enter_context(path.open("r+b", buffering=0))
    if share is None:
        path.unlink()
    else:
        offset = int(share * path.stat().st_size)
        os.pwrite(file.fileno(), bytes([os.pread(file.fileno(), 1, offset)[0] ^ 4]), offset)

    def is_replaced() -> bool:
        return os.fstat(file.fileno()).st_nlink == 0 and bool(files_of(member, segment))

    return Damage(f"{path.name} of {member} {'is deleted' if share is None else 'has a flipped bit'}", is_replaced)


def integrity(member: Member) -> dict[str, Any]:
    return dict(member.status()["integrity"])


def await_passes(cluster: Cluster, count: int) -> None:
    """Wait until each member has completed so many passes from now on, and the leader as many over the archive."""
    places = [*((member, "local") for member in cluster.members), (cluster.leader(), "archive")]
    began = time.time()
    ends: dict[tuple[Member, str], set[float]] = {place: set() for place in places}

    def are_completed() -> bool:
        for member, place in places:
            if last := integrity(member)[place]:
                ends[member, place].add(datetime.fromisoformat(last["completed_at"].replace("Z", "+00:00")).timestamp())
        return all(sum(end > began for end in seen) >= count for seen in ends.values())

    patience = count * cluster.run.bounds.heal
    wait_for(patience, f"{count} passes end", are_completed, lambda: [integrity(each) for each in cluster.members])


def check_no_false_alarm(cluster: Cluster) -> None:
    logs = [path.read_text(errors="replace") for path in cluster.run.home.glob("member*.log")]
    signs = [line for log in logs for line in log.split("\n") if SIGNS.match(line)]
    signs += [said["summary"] for said in map(integrity, cluster.members) if said["state"] == "damaged"]
    cluster.run.report.check(not signs, "no damage is reported where there is none", signs or "none")


def check_repairs(cluster: Cluster, damages: list[Damage]) -> None:
    """Nobody reads meanwhile."""
    report = cluster.run.report
    await_passes(cluster, 2)
    is_alerted = any(integrity(member)["state"] == "damaged" for member in cluster.members)
    unseen = [damage.what for damage in damages if not is_alerted and not damage.is_repaired()]
    report.check(not unseen, "each damage is repaired or alerted within two passes", unseen or len(damages))
    for damage in damages:
        report.within(cluster.run.bounds.heal, f"{damage.what}, and is repaired", damage.is_repaired)

    def is_verified() -> bool:
        states = [integrity(member)["state"] for member in cluster.members]
        return "damaged" not in states and integrity(cluster.leader())["state"] == "verified"

    report.within(cluster.run.bounds.heal, "all is verified", is_verified, lambda: integrity(cluster.leader()))


def strike(cluster: Cluster, draw: random.Random) -> list[Damage]:
    """Damage cold segments in ways that leave a good copy of everything."""
    bucket, cold = cluster.bucket, min(member.status()["archive"]["cold_segments"] for member in cluster.members)
    stubs = [number for number in range(cold) if all(files_of(m, number)[0].suffix == ".stub" for m in cluster.members)]
    first, second, third, *_ = draw.sample(stubs, len(stubs)) * 3
    one, other = draw.sample(cluster.members, 2)
    return [
        damage_file(one, first, draw.random()),
        damage_file(other, second, None),
        damage_object(bucket, name_in(bucket, "segments", third), -draw.randrange(1, FOOTER_BYTES)),
        damage_object(bucket, name_in(bucket, "manifest", first), draw.choice([None, draw.randrange(256)])),
    ]
