"""The three promises of retention, and an operator who knows which events have to stay and which have to go.

Nothing kept is lost. `done` is true. It ends or alerts.
"""

from __future__ import annotations

import base64
import json
import random
import re
import time
from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from journeys.cluster import ARCHIVE_DIR, Cluster, Member
from journeys.events import OWN_TIMES, TIME_FIELD, new_id, rfc3339
from journeys.removals import DONE_SECS, RETENTION, Remains
from journeys.report import expect, wait_for
from journeys.web import url

VERSIONS = "/api/v1/kv/%00scribe%00retention"
OVERDUE, PENDING = "scribe_retention_overdue_seconds", "scribe_retention_pending_seconds"
FORK = re.compile(r"from segment (\d+) on\b.*? in (epoch-\d+)/")
OBJECT = re.compile(r"(?:epoch-\d+/segments|search)/[\w.-]*\w")


def with_notice(secs: int) -> dict[str, object]:
    return RETENTION | {"ledger.retention_notice_secs": secs}


@dataclass(eq=False)
class Batch:
    """The events of one request. Only they have its word."""

    stream: str
    word: str
    first: int
    values: list[str]
    is_kept: bool = True
    # The id of the request to erase it.
    erasure: int | None = None

    def __str__(self) -> str:
        return f"{len(self.values)} of {self.stream} at {self.first}"


class Promises(Remains):
    """Every batch is kept until `expire` or `erase` dooms it."""

    def __init__(self, cluster: Cluster, seed: int = 0) -> None:
        super().__init__(cluster)
        self.run, self.report, self.draw = cluster.run, cluster.run.report, random.Random(f"{seed} promises")
        self.notice_secs = int(str(cluster.settings["ledger.retention_notice_secs"]))
        self.batches: list[Batch] = []
        # The names of objects that docs/retention.md lists as not removed.
        self.out_of_reach: set[str] = set()
        # The position of each restored epoch's first record, and the time of its first start.
        self._epochs: list[tuple[int, int]] = []
        self._searched: set[Batch] = set()
        self._began = time.monotonic()
        self.set_columns("*", "noise")

    def status(self) -> dict[str, Any]:
        """The leader's, since others may lag."""
        answer = self.cluster.call("/api/v1/retention")
        return dict(answer.json()) if answer.is_ok else {}

    def send(self, stream: str, count: int = 200, noise_bytes: int = 16) -> Batch:
        word = new_id(self.draw)
        noises = (base64.b64encode(self.draw.randbytes(noise_bytes)).decode() for _ in range(count))
        values = [
            json.dumps({TIME_FIELD: rfc3339(OWN_TIMES.start * 1000), "word": word, "noise": noise}) for noise in noises
        ]
        return self.store(stream, word, values)

    def store(self, stream: str, word: str, values: list[str], headers: Mapping[str, str] = {}) -> Batch:
        stored = self.cluster.call(f"/api/v1/events/{stream}", "\n".join(values).encode(), headers).json()
        self.batches.append(Batch(stream, word, stored["first_seq"], values))
        return self.batches[-1]

    def segment_of(self, batch: Batch) -> Any:
        rows = self.cluster.call("/api/v1/segments").json()
        return next(row for row in rows if batch.first < row["end_seq"])

    def await_cold(self, batch: Batch) -> None:
        """Add a segment, since the newest stays on the members, and wait until that of the batch has left."""
        self.send("ops-other", 1)
        self.cluster.archive_all()
        stub = f"data/segments/segment-{self.segment_of(batch)['id']:020}.stub"
        stubs = [member.disk / stub for member in self.cluster.members]
        self.cluster.wait("only the archive has the events", lambda: all(map(Path.exists, stubs)))

    def fill_disks(self, free_mib: int) -> None:
        """A member may free a file meanwhile, so the disks are filled until all refuse writes."""

        def writes() -> list[Any]:
            return [member.status().get("writes") for member in self.cluster.members]

        def are_full() -> bool:
            for member in self.cluster.members:
                member.leave_free(free_mib)
            return all(each and not each["accepted"] for each in writes())

        self.cluster.wait("all members refuse writes", are_full, writes)

    def expire(self, stream: str, age_secs: int = 1) -> None:
        self.scribe("retention", "set", stream, f"{age_secs}s", "--reason", "logs")
        for batch in self.batches:
            batch.is_kept &= batch.stream != stream

    def erase(self, batch: Batch) -> None:
        seqs = range(batch.first, batch.first + len(batch.values))
        batch.erasure = json.loads(self.scribe("--format", "json", "erase", *seqs, "--reason", "leak"))["id"]
        batch.is_kept = False

    def hold(self, batch: Batch) -> None:
        self.scribe("retention", "hold", f"case-{batch.first}", batch.stream, "--reason", "lawsuit")
        self._keep_if_in_time(batch)

    def lengthen(self, batch: Batch) -> None:
        self.scribe("retention", "set", batch.stream, "30d", "--reason", "audit")
        self._keep_if_in_time(batch)

    def _keep_if_in_time(self, batch: Batch) -> None:
        """The newest policy is in time unless the ledger's history has the expiry before it."""
        stored = self.cluster.call(url(VERSIONS, at=self.status()["policy"]["seq"])).json()
        version = json.loads(base64.b64decode(stored["value"]))
        batch.is_kept = version["before"]["expired"].get(batch.stream, {"before": 0})["before"] <= batch.first
        if not batch.is_kept:
            self.report.note(f"the new policy comes too late for {batch}")

    def cancel(self, batch: Batch) -> None:
        done = self.cluster.leader().scribe("erase", "--cancel", batch.erasure)
        batch.is_kept = done.returncode == 0
        if not batch.is_kept:
            expect(self._erasures()[batch.erasure] in ("pending", "done"), "that a request can be cancelled", done)
            self.report.note(f"the cancellation comes too late for {batch}")

    def await_no_warning(self) -> None:
        """After this, the operator takes holds, longer ages and cancellations to be in the archive."""

        def is_silent() -> bool:
            return bool(status := self.status()) and "archive" not in str(status.get("warnings"))

        self.cluster.wait("no warning is left of what is not archived", is_silent, self.status)

    def restore(self, source: object, member: Member, idle_secs: float = 0) -> None:
        """Start a member without data on a restored ledger. It must be the first of `cluster.members`."""
        flags = ["--config", member.config, "--data-dir", member.disk / "data", "--node-id", member.id]
        done = member.scribe("--format=json", "restore", "--from", source, *flags)
        expect(done.returncode == 0, f"that {source} is restored", done.stderr)
        time.sleep(idle_secs)
        began_ms = int(time.time() * 1000)
        member.run()
        first = json.loads(done.stdout)["link_seq"]
        self._epochs = [*(epoch for epoch in self._epochs if epoch[0] < first), (first, began_ms)]
        # An older copy may bring back what was done.
        self._searched.clear()
        reasons = member.door().call("/api/v1/retention").json()["waiting_for"]
        if time.time() < began_ms / 1000 + self.notice_secs:
            self.report.check("restored" in str(reasons), "the restored ledger says that it waits", reasons)

    def rejoin(self) -> None:
        first, *others = self.cluster.members
        for member in others:
            member.start([], f"--peers={first.raft_address}")

        def roles() -> list[str]:
            return [row["role"] for row in first.status().get("members", [])]

        self.cluster.wait("all members vote again", lambda: roles().count("follower") == len(others), roles)
        for member in others:
            member.await_ready()

    def archived_names(self) -> set[str]:
        return self.names_in(Path(self.cluster.archive) if ARCHIVE_DIR in self.cluster.settings else None)

    def names_in(self, place: Path | None) -> set[str]:
        """Without a directory, those in the bucket."""
        if place:
            return {str(path.relative_to(place)) for path in place.glob("*/**/*.*")}
        with self.cluster.bucket.lock:
            return {name for name, _ in self.cluster.bucket.all_versions()}

    def _follow_advice(self) -> None:
        for sentence in self.status().get("waiting_for", []):
            self._delete_fork(sentence)
            self._delete_former_files(sentence)

    def _delete_fork(self, sentence: str) -> None:
        if not (fork := FORK.search(sentence)):
            return
        place = next((place for place in self.copies if str(place) in sentence), None)
        self.delete_from(int(fork[1]), fork[2], place, sentence)

    def delete_from(self, segment: int, epoch: str, place: Path | None, sentence: str) -> None:
        bucket, kinds = self.cluster.bucket, re.compile(rf"{epoch}/(?:manifest|segments)/(\d+)")
        names = {name for name in self.names_in(place) if (of := kinds.match(name)) and int(of[1]) >= segment}
        if place:
            for name in sorted(names, reverse=True):
                (place / name).unlink()
        else:
            with bucket.lock:
                for name, version in bucket.all_versions():
                    if name in names:
                        bucket.delete(name, version)
        if names:
            self.report.note(f"the operator deletes {len(names)} names, because {sentence}")

    def _delete_former_files(self, sentence: str) -> None:
        for place in self.copies:
            files = [place / name for name in OBJECT.findall(sentence) if (place / name).exists()]
            if files and str(place) in sentence and str(place) != self.cluster.archive:
                self.report.note(f"the operator deletes {len(files)} files, because {sentence}")
                for file in files:
                    file.unlink(missing_ok=True)

    def _erasures(self) -> dict[int | None, str]:
        answer = self.cluster.call("/api/v1/erasures")
        return {row["id"]: row["state"] for row in answer.json()["erasures"]} if answer.is_ok else {}

    def removals(self) -> Iterator[tuple[int, int]]:
        """Yield the position and the time of each expiry and erasure in the ledger's history."""
        door, before = self.cluster.leader().door(), None
        while True:
            page = door.call(url(f"{VERSIONS}/history", before=before)).json()
            for version in page["versions"]:
                change = json.loads(base64.b64decode(version["value"]))["change"]
                if change != "tick" and change.keys() & {"expire", "erase"}:
                    yield version["seq"], version["timestamp_ms"]
            if (before := page["next_before"]) is None:
                return

    def check_nothing_kept_is_lost(self) -> None:
        """Each member serves what is kept, the archive verifies, and no removal came within a notice of a restore."""
        kept = [batch for batch in self.batches if batch.is_kept]
        lost = [f"{batch} at {member}" for member in self.cluster.members for batch in kept if not has(member, batch)]
        self.report.check(not lost, "nothing kept is lost", lost or summary(kept))
        removals = list(self.removals())
        for first, began_ms in self._epochs:
            after = [(time_ms - began_ms) / 1000 for seq, time_ms in removals if seq > first]
            soonest = f"the first after {min(after):.1f} s" if after else "none"
            is_late = all(secs >= self.notice_secs for secs in after)
            self.report.check(is_late, f"no removal is recorded within {self.notice_secs} s of a restore", soonest)
        accept = ["--accept-removals", self.cluster.leader().status()["records"]["applied"]]
        archive = ["--archive", self.cluster.archive, "--config", self.cluster.members[0].config]
        lists = [
            json.loads(self.cluster.keys_file.read_text()),
            self.cluster.call("/api/v1/keys").json(),
        ]
        pinned = sorted({f"--key={key}" for listed in lists for key in listed["keys"]})
        done = self.cluster.scribe(self.cluster.admin, self.cluster.members, "verify", *archive, *pinned, *accept)
        # 3 also stands for the records of an earlier epoch that a restore has left behind.
        is_whole = done.returncode in ((0, 3) if self._epochs else (0,))
        self.report.check(
            is_whole, "the archive verifies", f"{done.returncode}" if is_whole else done.stdout + done.stderr
        )

    def check_done_is_true(self) -> bool:
        """Search everywhere for what is newly called done. Return whether that is all that has to go."""
        doomed = [batch for batch in self.batches if not batch.is_kept and batch not in self._searched]
        status = self.status()
        horizons = status["expired"] if status.get("state") == "done" else {}
        erasures = self._erasures() if any(batch.erasure for batch in doomed) else {}
        done = [b for b in doomed if b.first < horizons.get(b.stream, 0) or erasures.get(b.erasure) == "done"]
        if done:
            holders = self.holders_of(*(batch.word for batch in done))
            holders = [holder for holder in holders if not any(name in holder for name in self.out_of_reach)]
            self.report.check(not holders, f"done is true of {summary(done)}", holders or "no trace")
            self._searched.update(done)
        return done == doomed

    def _late_secs(self) -> float:
        """One gauge counts until a removal is recorded, and the other from then on."""
        return max(map(self.cluster.leader().gauge, [OVERDUE, PENDING]))

    def _account(self) -> str:
        status, leader = self.status(), self.cluster.leader()
        left = summary([batch for batch in self.batches if not batch.is_kept and batch not in self._searched])
        gauges = f"overdue {leader.gauge(OVERDUE):.0f} s, pending {leader.gauge(PENDING):.0f} s"
        return f"{status.get('state')}, {gauges}, waiting for {status.get('waiting_for')}; left: {left}"

    def check_ends_or_alerts(self, cause: str) -> None:
        """While a fault lasts: all that is due goes, or a gauge counts and `waiting_for` matches `cause`."""

        def is_alerted() -> bool:
            self._follow_advice()
            status, secs = self.status(), self._late_secs()
            most = time.monotonic() - self._began
            expect(secs <= most, f"that nothing is overdue for longer than the {most:.0f} s of this run", secs)
            is_named = re.search(cause, str(status.get("waiting_for")))
            return bool(secs >= 1 and is_named and (status["state"] == "pending" or status.get("overdue_secs")))

        wait_for(DONE_SECS, "it ends or alerts", lambda: self.check_done_is_true() or is_alerted(), self._account)
        self.report.note(f"it ends or alerts: {self._account()}", "ok")

    def check_ends(self) -> None:
        """Once no fault is in the way: all that is due goes. The operator does only what `waiting_for` names."""

        def has_ended() -> bool:
            self._follow_advice()
            return self.check_done_is_true() and not self._late_secs()

        secs = wait_for(DONE_SECS, "all that is due goes, and the gauges are 0", has_ended, self._account)
        self.report.note(f"it ends: after {secs:.1f} s", "ok")


def summary(batches: list[Batch]) -> str:
    counts = Counter(batch.stream for batch in batches for _ in batch.values)
    return ", ".join(f"{count:,} of {stream}" for stream, count in counts.items()) or "nothing"


def has(member: Member, batch: Batch) -> bool:
    pages = member.door().pages(stream=batch.stream, from_=batch.first, to=batch.first + len(batch.values))
    return [row["value"] for page in pages if page.is_ok for row in page.json()["records"]] == batch.values
