"""The faults that a seed chooses from. Each yields once it is there, and is undone when it is resumed."""

from __future__ import annotations

import random
from collections.abc import Callable, Iterator
from dataclasses import dataclass

from journeys.cluster import Cluster, Member
from journeys.costly import SLOW_TO_PARSE, Greed, costly_calls
from journeys.excuses import Excuses, Spell
from journeys.oracle import Stream, Tenant
from journeys.shippers import Shippers
from journeys.web import RECORDS, url

MEMBER_AWAY = frozenset({"no-quorum", "unavailable", "outcome-unknown"})
TOO_SLOW = MEMBER_AWAY | {"overloaded"}
# Around what the ordinary callers need, and below what the shippers add.
SLOW_KIB_PER_SEC = [256, 512, 1024]


@dataclass(frozen=True)
class Target:
    """What a fault may act on."""

    cluster: Cluster
    excuses: Excuses
    member: Member
    greedy: Tenant
    noise: Stream
    draw: random.Random
    shippers: Shippers

    def excuse(self, spell: Spell) -> None:
        """Call this before the fault acts."""
        self.excuses.spells.append(spell)

    def slow_down(self, part: str) -> int:
        """Choose and excuse the bytes a second of a part. A slow follower must not delay calls to the others."""
        kib, leads = self.draw.choice(SLOW_KIB_PER_SEC), self.member.status().get("role") != "follower"
        self.excuse(Spell(f"the {part} of {self.member} carries {kib} KiB/s", TOO_SLOW, self.member, slows_all=leads))
        return kib << 10


def kill(target: Target) -> Iterator[None]:
    target.excuse(Spell(f"{target.member} is killed", MEMBER_AWAY, target.member, is_mute=True))
    target.member.kill()
    yield
    target.member.start(target.cluster.members)


def pause(target: Target) -> Iterator[None]:
    target.excuse(Spell(f"{target.member} is paused", MEMBER_AWAY, target.member, is_mute=True))
    target.member.pause()
    yield
    target.member.resume()


def partition(target: Target) -> Iterator[None]:
    target.excuse(Spell(f"{target.member} is cut off", MEMBER_AWAY, target.member, ends_tails=True))
    target.cluster.network.cut(target.member.id)
    yield
    target.cluster.network.mend(target.member.id)


def full_disk(target: Target) -> Iterator[None]:
    target.excuse(Spell(f"the disk of {target.member} is full", MEMBER_AWAY | {"disk-full"}, target.member))
    target.member.fill_disk()
    yield
    target.member.free_disk()


def absent_archive(target: Target) -> Iterator[None]:
    target.excuse(Spell("the archive is away", frozenset({"unavailable"}), stops_reads=True))
    target.cluster.bucket.is_away = True
    yield
    target.cluster.bucket.is_away = False


def costly_queries(target: Target) -> Iterator[None]:
    name, cluster = target.greedy.name, target.cluster
    target.excuse(Spell(f"{name} sends the costliest queries", frozenset({"overloaded"}), tenant=name))
    refused = url(RECORDS, query=f"{target.noise.selector} |~ `{SLOW_TO_PARSE}`")
    calls = [refused] * len(cluster.members) + target.draw.sample(costly_calls(target.noise), 9)
    greed = Greed(cluster.members, target.noise, calls)
    try:
        yield
    finally:
        greed.leave()


def narrow_link(target: Target) -> Iterator[None]:
    target.cluster.network.narrow(target.member.id, target.slow_down("link"))
    yield
    target.cluster.network.widen(target.member.id)


def slow_disk(target: Target) -> Iterator[None]:
    assert target.member.slow_disk is not None
    target.member.slow_disk.limit(target.slow_down("disk"))
    yield
    target.member.slow_disk.limit(None)


def retrying_shippers(target: Target) -> Iterator[None]:
    count = target.draw.choice([12, 24, 48])
    target.excuse(Spell(f"{count} shippers send and retry", frozenset({"overloaded"})))
    target.shippers.start(count, target.cluster.members)
    yield
    target.shippers.finish()


Fault = Callable[[Target], Iterator[None]]
# Of a pair, the earlier one comes first.
FAULTS: list[Fault] = [partition, kill, pause, full_disk, absent_archive, costly_queries]
NEED_NAMESPACES: list[Fault] = [partition, full_disk]
SLOW_PARTS: list[Fault] = [narrow_link, slow_disk]
