"""An honest cluster of three whose signing keys change, by a seed."""

from __future__ import annotations

import itertools
import random
import shutil
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from journeys.crew import Crew
from journeys.report import Failure, wait_for
from local_nodes import Cluster, leader_first

from histories.ledger import PATIENCE_SECS, Ledger, Workshop

STREAM = "audit"


@contextmanager
def writing(member: Ledger) -> Iterator[None]:
    """Under writes, a member's newest checkpoint often has only its own signature."""

    def write() -> None:
        # A write may fail with its leader.
        with suppress(Failure, OSError):
            member.send(STREAM, 1)

    writer = Crew(member.shop.report)
    writer.repeat("the writer", write, 0.01)
    try:
        yield
    finally:
        writer.finish()


class Members(Cluster[Ledger]):
    """One seed in four has a `ledger.origin`, which a restore does not change."""

    def __init__(self, shop: Workshop, seed: int) -> None:
        self.shop, self.draw, self._ids = shop, random.Random(seed), itertools.count(1)
        settings: dict[str, object] = {"ledger.origin": "example.com/ledger"} if seed % 4 == 2 else {}
        super().__init__(shop.stack, [Ledger(shop, f"host-{name}", settings) for name in "abc"])
        # The member with the newest key, and every key that the ledger has had.
        self.newest = self.members[0]
        self.keys: list[str] = []
        self.archive = shop.path("archive")
        for member in self.members:
            member.id, member.archive = next(self._ids), self.archive
        self.launch()
        # Only the founders' files name peers.
        for member in self.members:
            member.peers = ()
        self._await_keys(3)
        self.newest.send(STREAM, 1)
        self.first_backup, self.first_cluster_id = self.newest.back_up(), self.cluster_id

    @property
    def cluster_id(self) -> str:
        return str(self.newest.status()["cluster_id"])

    def others(self, member: Ledger) -> list[Ledger]:
        return [other for other in self.members if other is not member]

    def _peers(self, members: list[Ledger]) -> str:
        return f"--peers={','.join(member.raft_address for member in members)}"

    def _await_keys(self, count: int) -> None:
        """Wait until the three members vote, and each lists so many new keys."""
        ids = {member.id for member in self.members}

        def is_complete(member: Ledger) -> bool:
            rows = member.status()["members"]
            all_vote = all(row["role"] in ("leader", "follower") for row in rows)
            return all_vote and len(rows) == len(ids) and len(set(member.signing_keys()) - set(self.keys)) == count

        for member in self.members:
            member.wait_ready()
        wait_for(
            PATIENCE_SECS,
            f"three members vote and list {count} new keys",
            lambda: all(map(is_complete, self.members)),
            lambda: self.newest.status()["members"],
        )
        self.keys += [key for key in self.newest.signing_keys() if key not in self.keys]

    def pick(self) -> Ledger:
        """Return the leader or a follower, with equal chances."""
        return leader_first(self.members)[self.draw.randrange(2)]

    def draw_changes(self, extra: int) -> list[Callable[[], None]]:
        changes: list[Callable[[], None]] = [self._lose_key, self._restore_all]
        changes += self.draw.choices([*changes, *[lambda: self.replace(self.pick())] * 2], k=extra)
        self.draw.shuffle(changes)
        return changes

    def replace(self, member: Ledger) -> None:
        """As in docs/cluster.md: a new id and an empty directory, at the old addresses."""
        self.shop.report.note(f"member {member.id}, a {member.status()['role']}, is replaced")
        member.kill()
        shutil.rmtree(member.data)
        member.id, self.newest = next(self._ids), member
        member.spawn("--rejoin", f"--node-id={member.id}", self._peers(self.others(member)))
        self._await_keys(1)

    def _lose_key(self) -> None:
        member = self.newest = self.pick()
        self.shop.report.note(f"member {member.id}, a {member.status()['role']}, loses its signing key")
        member.kill()
        (member.data / "signing.key").unlink()
        member.spawn()
        self._await_keys(1)

    def _restore_all(self) -> None:
        self.archive_all()
        self.restore(self.archive if self.draw.randrange(2) else self.newest.back_up())

    def restore(self, source: Path) -> None:
        """Lose all members, restore one, and let two join. A ledger from a backup gets a new archive."""
        cluster_id, first = self.cluster_id, self.newest
        if source != self.archive:
            self.archive = self.shop.path("archive")
        self.kill()
        for member in self.members:
            shutil.rmtree(member.data)
            member.archive = self.archive
        self.shop.report.note(f"{source.name} is restored, with {first.restore(source, cluster_id)} records")
        first.start()
        for member in self.others(first):
            member.spawn(self._peers([first]))
        self._await_keys(3)

    def lead_with_newest(self) -> None:
        """The leader signs the archive's checkpoints."""

        def leads() -> bool:
            self.newest.scribe("member", "transfer", self.newest.id)
            return bool(self.newest.status()["role"] == "leader")

        wait_for(PATIENCE_SECS, "the member with the newest key leads", leads)

    def archive_all(self) -> None:
        sealed = self.newest.seal()

        def positions() -> list[int]:
            return [member.status()["records"][name] for member in self.members for name in ("sealed", "archived")]

        wait_for(PATIENCE_SECS, "all is sealed and archived", lambda: min(positions()) >= sealed, positions)
