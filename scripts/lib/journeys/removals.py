"""Finds what retention has left behind, and an operator who expires and erases events amid the faults of a seed."""

from __future__ import annotations

import ctypes
import json
import random
import re
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

from journeys.cluster import Cluster
from journeys.events import new_id
from journeys.excuses import Call, Excuses
from journeys.report import expect, wait_for
from journeys.web import Answer

RETENTION: dict[str, object] = {
    "ledger.retention": True,
    "ledger.retention_notice_secs": 2,
    "ledger.retention_check_secs": 1,
}
DONE_SECS = 90
BLOCK_BYTES_MAX = 2 << 20
LOGS, VAULT = "ops-logs", "ops-vault"


def with_frames_decoded(content: bytes) -> bytes:
    """Append what all zstd frames in some bytes hold, without any knowledge of the product's formats."""
    zstd, out, parts = ctypes.CDLL("libzstd.so.1"), ctypes.create_string_buffer(BLOCK_BYTES_MAX), [content]
    for magic in re.finditer(re.escape(b"\x28\xb5\x2f\xfd"), content):
        frame = content[magic.start() :][:BLOCK_BYTES_MAX]
        size = max(zstd.ZSTD_findFrameCompressedSize(frame, ctypes.c_size_t(len(frame))), 0)
        size = zstd.ZSTD_decompress(out, ctypes.c_size_t(len(out)), frame, ctypes.c_size_t(size))
        parts.append(ctypes.string_at(out, max(size, 0)))
    return b"".join(parts)


class Remains:
    """The state of retention in a cluster, and what its files and objects still hold."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        # Backups and restored directories.
        self.copies: list[Path] = []

    def status(self) -> dict[str, Any]:
        answers = (member.door().call("/api/v1/retention") for member in self.cluster.members)
        return next((dict(answer.json()) for answer in answers if answer.is_ok), {})

    def wait(self, expected: str, holds: Callable[[], object]) -> None:
        self.cluster.run.report.note(f"{expected}: after {wait_for(DONE_SECS, expected, holds, self.status):.1f} s")

    def is_done(self) -> bool:
        status = self.status()
        return status.get("state") == "done" and not status["open_erasures"] and not status["next"]

    def holders_of(self, *words: str) -> list[str]:
        """Name the files of members and copies, and the versions of objects, that hold any of the words."""
        with self.cluster.bucket.lock:
            contents = {str(version): content for version, content in self.cluster.bucket.all_versions().items()}
        for root in [member.disk for member in self.cluster.members] + self.copies:
            for path in root.rglob("*"):
                with suppress(IsADirectoryError, FileNotFoundError):
                    contents[str(path)] = path.read_bytes()
        decoded = {name: with_frames_decoded(content) for name, content in contents.items()}
        return [name for name, content in decoded.items() if any(word.encode() in content for word in words)]

    def check_gone(self, *words: str) -> None:
        holders = self.holders_of(*words)
        expect(not holders, "no file and no version of an object holds what was removed", holders)


class Operator(Remains):
    """Lets one stream expire, and erases every other event of a stream that is kept."""

    def __init__(self, cluster: Cluster, excuses: Excuses, seed: int) -> None:
        super().__init__(cluster)
        self._excuses, self._draw = excuses, random.Random(f"{seed} operator")
        self._expiring = new_id(self._draw)
        self._kept: set[int] = set()
        self._secrets: dict[int, str] = {}
        done = cluster.scribe(cluster.admin, cluster.members, "retention", "set", LOGS, "3s", "--reason", "logs")
        expect(done.returncode == 0, "that the policy is set", done.stderr)

    def _post(self, path: str, *documents: object) -> Answer | None:
        member, body = self._excuses.choose(self._draw, is_careful=True), "\n".join(map(json.dumps, documents))
        answer = member.door().call(path, body.encode(), {"Content-Type": "application/json"})
        # An erasure reads its records first, perhaps from the archive.
        call = Call("retention", "ops", member, is_write="/events/" in path)
        return answer if self._excuses.judge(call, answer) else None

    def work(self) -> None:
        secret = new_id(self._draw)
        self._post(f"/api/v1/events/{LOGS}", *({"word": self._expiring, "line": line} for line in range(300)))
        if stored := self._post(f"/api/v1/events/{VAULT}", {"word": "kept"}, {"word": secret}):
            self._kept.add(stored.json()["first_seq"])
            if self._post("/api/v1/erasures", {"seqs": [stored.json()["last_seq"]], "reason": "leak"}):
                self._secrets[stored.json()["last_seq"]] = secret

    def check(self) -> None:
        """Call this once the work has ended, and all of it is sealed."""
        self.wait(f"{LOGS} has expired, and {len(self._secrets)} secrets are erased", self.is_done)
        expect(bool(self._secrets), "that an erasure was accepted", "none")
        self.check_gone(self._expiring, *self._secrets.values())
        for member in self.cluster.members:
            rows = [row for page in member.door().pages(stream=VAULT, erased="mark") for row in page.json()["records"]]
            erased, whole = ({row["seq"] for row in rows if ("erased" in row) == is_so} for is_so in (True, False))
            expect(erased >= set(self._secrets) and whole >= self._kept, f"{member} has what remains of {VAULT}", rows)
