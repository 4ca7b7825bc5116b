"""Finds what retention has left behind, and an operator who expires and erases events amid the faults of a seed."""

from __future__ import annotations

import ctypes
import json
import random
import re
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any

from journeys.cluster import ARCHIVE_DIR, Cluster, Key, Member
from journeys.events import TIME_FIELD, new_id
from journeys.excuses import Call, Excuses
from journeys.report import expect, wait_for
from journeys.web import Answer

RETENTION: dict[str, object] = {
    "ledger.retention": True,
    "ledger.retention_notice_secs": 2,
    "ledger.retention_check_secs": 1,
}
DONE_SECS = 90
PIECE_BYTES = 1 << 20
# A cluster compresses the log's entries. This padding makes a request large enough for that.
PACKED_PADDING = 4 << 10
LOGS, VAULT = "ops-logs", "ops-vault"


class Buffer(ctypes.Structure):
    """Both ZSTD_inBuffer and ZSTD_outBuffer."""

    _fields_ = (("start", ctypes.c_void_p), ("size", ctypes.c_size_t), ("position", ctypes.c_size_t))


def frames_decoded(content: bytes) -> bytes:
    """Return what all zstd frames in some bytes hold, without any knowledge of the product's formats.

    A frame may have any size. Of one that a crash has cut off, the whole blocks count.
    """
    zstd, room, parts = ctypes.CDLL("libzstd.so.1"), ctypes.create_string_buffer(PIECE_BYTES), []
    zstd.ZSTD_createDStream.restype, zstd.ZSTD_decompressStream.restype = ctypes.c_void_p, ctypes.c_ssize_t
    stream = ctypes.c_void_p(zstd.ZSTD_createDStream())
    for magic in re.finditer(re.escape(b"\x28\xb5\x2f\xfd"), content):
        at, wanted = magic.start(), zstd.ZSTD_initDStream(stream)
        # Given no more than it asks for, the decoder hands out each block before it looks at the next.
        while wanted > 0 and (piece := content[at : at + wanted]):
            source = Buffer(ctypes.cast(ctypes.c_char_p(piece), ctypes.c_void_p), len(piece), 0)
            sink = Buffer(ctypes.addressof(room), len(room), 0)
            wanted = zstd.ZSTD_decompressStream(stream, ctypes.byref(sink), ctypes.byref(source))
            parts.append(ctypes.string_at(room, sink.position))
            at += source.position
    zstd.ZSTD_freeDStream(stream)
    return b"".join(parts)


class Remains:
    """The state of retention in a cluster, and what its files and objects still hold."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        # Backups, restored directories, and archives in a directory, present or former.
        self.copies = [Path(str(place))] if (place := cluster.settings.get(ARCHIVE_DIR)) else []

        def has_own_level() -> bool:
            status = cluster.leader().status()
            return all(row["feature_level_max"] == status["feature_level"] for row in status["members"])

        # The form of the log's entries depends on the level.
        cluster.wait("the ledger has its members' feature level", has_own_level)

    def scribe(self, *arguments: object, exits: int = 0, key: Key | None = None) -> str:
        """Run a command at the leader. Return what it prints, or its error if it fails and prints nothing."""
        done = self.cluster.scribe(key or self.cluster.admin, [self.cluster.leader()], *arguments, exits=exits)
        return done.stdout or (done.stderr if exits else "")

    def set_columns(self, pattern: str, line_field: str) -> None:
        """Have the words of events in the dictionaries of search filters, too."""
        self.cluster.set_stream(
            pattern, "--time-field", TIME_FIELD, "--columns", "word,user", "--line-field", line_field
        )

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
            versions = self.cluster.bucket.all_versions()
        contents = {f"{name}, version {etag}": content for (name, etag), content in versions.items()}
        for root in [member.disk for member in self.cluster.members] + self.copies:
            for path in root.rglob("*"):
                with suppress(IsADirectoryError, FileNotFoundError):
                    contents[str(path)] = path.read_bytes()
        decoded = {name: content + frames_decoded(content) for name, content in contents.items()}
        return [name for name, content in decoded.items() if any(word.encode() in content for word in words)]

    def check_in_logs(self, word: str) -> None:
        """Show that the search sees a word in each member's log, inside a zstd frame."""

        def has_word(member: Member) -> bool:
            for path in (member.disk / "data/wal").glob("wal-*"):
                with suppress(FileNotFoundError):
                    if word.encode() in frames_decoded(path.read_bytes()):
                        return True
            return False

        for member in self.cluster.members:
            expected = f"the search finds the text in a compressed entry of the log of {member}"
            self.cluster.wait(expected, partial(has_word, member))

    def check_in_dictionaries(self, word: str) -> None:
        """Show that the search sees a word in an archived filter."""

        def has_word() -> bool:
            return any(re.search(r"search/\S+\.v\d", name) for name in self.holders_of(word))

        self.cluster.wait("the search finds the text in a dictionary", has_word)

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
        # The acknowledged events of the stream that expires, by position.
        self.logs: dict[int, str] = {}
        self.set_columns(f"{LOGS},{VAULT}", "pad")
        self._post_expiring()
        self.check_in_logs(self._expiring)
        cluster.scribe(cluster.admin, cluster.members, "retention", "set", LOGS, "3s", "--reason", "logs", exits=0)

    def _post(self, path: str, *documents: object) -> Answer | None:
        member, body = self._excuses.choose(self._draw, is_careful=True), "\n".join(map(json.dumps, documents))
        answer = member.door().call(path, body.encode(), {"Content-Type": "application/json"})
        # An erasure reads its records first, perhaps from the archive.
        is_write = "/events/" in path
        # Events without an idempotency key get a closed connection where their outcome is unknown.
        call = Call("retention", "ops", member, is_write=is_write, may_break=is_write)
        return answer if self._excuses.judge(call, answer) else None

    def _post_expiring(self) -> None:
        events = [{"word": self._expiring, "line": line} for line in range(300)]
        if stored := self._post(f"/api/v1/events/{LOGS}", *events):
            self.logs.update(enumerate(map(json.dumps, events), stored.json()["first_seq"]))

    def work(self) -> None:
        secret, pad = new_id(self._draw), "x" * self._draw.choice([0, PACKED_PADDING])
        self._post_expiring()
        if stored := self._post(f"/api/v1/events/{VAULT}", {"word": "kept"}, {"word": secret, "pad": pad}):
            self._kept.add(stored.json()["first_seq"])
            if self._post("/api/v1/erasures", {"seqs": [stored.json()["last_seq"]], "reason": "leak"}):
                self._secrets[stored.json()["last_seq"]] = secret

    def check(self) -> None:
        """Call this once the work has ended, and all of it is sealed."""
        self.wait(f"{LOGS} has expired, and {len(self._secrets)} secrets are erased", self.is_done)
        expect(bool(self._secrets), "that an erasure was accepted", "none")
        self.check_gone(self._expiring, *self._secrets.values())
        for member in self.cluster.members:
            rows = member.door().records(stream=VAULT, erased="mark")
            erased, whole = ({row["seq"] for row in rows if ("erased" in row) == is_so} for is_so in (True, False))
            expect(erased >= set(self._secrets) and whole >= self._kept, f"{member} has what remains of {VAULT}", rows)
