"""The second part of a seed: removals fall due amid two faults, on a cluster of its own."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager

from journeys.cluster import ARCHIVE_DIR, Cluster, Run
from journeys.damage import SCRUB, damage_object
from journeys.machine import FAKETIME, IS_ISOLATED
from journeys.promises import Batch, Promises, with_notice
from journeys.report import DEBUG_BOUNDS

# Long enough for the operator to save events, and for both faults to begin.
NOTICE_SECS, DEBUG_NOTICE_SECS = 8, 16
# A full disk is below the mark, and has the one log file and 8 MiB that a restart needs.
DISK_MIB, FREE_MIB_MIN, FULL_MIB = 96, 32, 28
SMALL_DISK: dict[str, object] = {"wal.disk_free_bytes_min": f"{FREE_MIB_MIN}MiB"}
COLD: dict[str, object] = {"storage.tiering.local_bytes_max": "1B"}
# What `waiting_for` says of a fault that may hold removals up.
DAMAGED, AWAY = "is damaged", "archive is|not archived|s3://ledger failed"


class Story(Promises):
    """A ledger that has removed something before. More is about to go, and the operator has just saved some of it."""

    def __init__(self, cluster: Cluster, seed: int, is_cold: bool) -> None:
        super().__init__(cluster, seed)
        self.backup = self.run.home / "backup"
        self.send("ops-kept")
        self.send("ops-old")
        self.erase(self.send("ops-vault", 2))
        self.expire("ops-old")
        cluster.archive_all()
        self.check_ends()

        self.logs, self.held, self.longer = (self.send(f"ops-{name}") for name in ("logs", "held", "longer"))
        self.send("ops-kept")
        cluster.archive_all()
        self.send("ops-logs")
        secret, self.mistake, self.late = self.send("ops-vault", 2), self.send("ops-vault", 2), self.send("ops-late")
        cluster.archive_all()
        if is_cold:
            self.await_cold(self.late)
        for batch in (self.logs, self.held, self.longer):
            self.expire(batch.stream)
        self.expire(self.late.stream, 2 * self.notice_secs)
        self.erase(secret)
        self.erase(self.mistake)
        self.due_at = time.monotonic() + self.notice_secs
        self.scribe("backup", "--to", self.backup)
        cluster.archive_all()
        self.backed_up = self.archived_names()
        self.save()

    def save(self) -> None:
        self.hold(self.held)
        self.lengthen(self.longer)
        self.cancel(self.mistake)
        self.await_no_warning()


def old_backup(story: Story) -> Iterator[None]:
    """The backup lacks what the operator has saved since. The notice gives the time to do it again."""
    story.cluster.lose_volumes()
    story.out_of_reach |= story.archived_names() - story.backed_up
    story.restore(story.backup, first := story.cluster.members[0])
    story.due_at = time.monotonic() + story.notice_secs

    def refusal() -> str:
        return str(first.status().get("archive", {}).get("error"))

    story.cluster.wait("the node leaves the newer archive alone", lambda: "is behind the archive" in refusal(), refusal)
    # The operator gives the newer records up, so that the backup may take the archive over.
    segments = len(list(story.backup.glob("segment-*")))
    story.delete_from(segments, "epoch-0000000001", next(iter(story.copies), None), refusal())
    story.save()
    story.rejoin()
    yield


def lost_volumes(story: Story) -> Iterator[None]:
    story.cluster.lose_volumes()
    story.restore(story.cluster.archive, story.cluster.members[0])
    story.due_at = time.monotonic() + story.notice_secs
    story.rejoin()
    yield


def new_archive(story: Story) -> Iterator[None]:
    story.cluster.move_to_bucket()
    story.cluster.archive_all()
    yield


@contextmanager
def flipped_bit(story: Promises, batch: Batch) -> Iterator[None]:
    """Damage the object with this batch, and bring it back from a copy in the end."""
    bucket = story.cluster.bucket
    story.cluster.wait("the object is there", lambda: story.segment_of(batch)["object"] in bucket.objects)
    name = story.segment_of(batch)["object"]
    whole = bucket.objects[name]
    story.report.note(damage_object(bucket, name, len(whole.content) // 4).what)
    yield
    with bucket.lock:
        if name in bucket.objects:
            bucket.objects[name] = whole


def damage(story: Story) -> Iterator[None]:
    with flipped_bit(story, story.logs):
        yield


def wrong_clock(story: Story) -> Iterator[None]:
    """By the leader's clock, the longer age of 30 days is over."""
    wrong = story.cluster.leader()
    assert wrong.clock is not None
    wrong.clock.set(days_ahead=40)
    story.cluster.wait("another member leads", lambda: story.cluster.leader() is not wrong)
    yield
    wrong.clock.set(days_ahead=0)


def full_disks(story: Story) -> Iterator[None]:
    story.fill_disks(FULL_MIB)
    yield
    for member in story.cluster.members:
        member.free_disk()


def absent_archive(story: Story) -> Iterator[None]:
    story.cluster.bucket.is_away = True
    yield
    story.cluster.bucket.is_away = False


def new_leader(story: Story) -> Iterator[None]:
    """The leader is killed once it has recorded a removal, or should have."""
    while story.status().get("state") != "pending" and time.monotonic() < story.due_at + 2:
        time.sleep(0.05)
    (leader := story.cluster.leader()).kill()
    story.cluster.leader()
    leader.start([])
    yield


Fault = Callable[[Story], Iterator[None]]
# Of a pair, the earlier one comes first.
FAULTS: list[Fault] = [
    old_backup,
    lost_volumes,
    new_archive,
    damage,
    wrong_clock,
    full_disks,
    absent_archive,
    new_leader,
]
CAUSES: dict[Fault, str] = {damage: DAMAGED, absent_archive: AWAY}


def pair_of(seed: int) -> list[Fault]:
    """The seeds 1 to 8 have each fault twice, and 1 to 28 each pair."""
    count = len(FAULTS)
    pairs = [sorted([first, (first + gap) % count]) for gap in (3, 2, 1, 4) for first in range(count)]
    return [FAULTS[index] for index in pairs[(seed - 1) % (count * (count - 1) // 2)]]


def play(run: Run, seed: int) -> None:
    is_possible: dict[Fault, bool] = {full_disks: IS_ISOLATED, wrong_clock: bool(FAKETIME)}
    pair = [fault for fault in pair_of(seed) if is_possible.get(fault, True)]
    # A new archive is filled from the members' files.
    archive = {ARCHIVE_DIR: str(run.home / "former")} if new_archive in pair else COLD
    notice_secs = DEBUG_NOTICE_SECS if run.bounds == DEBUG_BOUNDS else NOTICE_SECS
    settings = with_notice(notice_secs) | SCRUB | SMALL_DISK | archive
    cluster = Cluster(run, 3, settings, DISK_MIB, has_wrong_clocks=wrong_clock in pair)
    story = Story(cluster, seed, is_cold=new_archive not in pair)
    with ExitStack() as faults:
        for fault in pair:
            run.report.note(f"the fault: {fault.__name__.replace('_', ' ')}")
            faults.enter_context(contextmanager(fault)(story))
        story.hold(story.late)
        if causes := [CAUSES[fault] for fault in pair if fault in CAUSES]:
            story.check_ends_or_alerts("|".join(causes))
        else:
            story.check_ends()
    run.report.note("both are undone")
    cluster.await_ready()
    story.check_ends()
    story.check_nothing_kept_is_lost()
