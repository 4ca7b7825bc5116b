"""Shippers as they come: each gives up on a request after a time, and sends it again without an idempotency key."""

from __future__ import annotations

import base64
import itertools
import random
from collections import Counter
from collections.abc import Sequence
from functools import partial

from journeys.cluster import Cluster, Member
from journeys.crew import Crew
from journeys.web import Answer

TIMEOUT_SECS = 15
LINE_BYTES = 1 << 10
TEXT = {"Content-Type": "text/plain"}


def random_text(draw: random.Random, size: int) -> bytes:
    """Return lines in which nothing repeats, and which the ledger therefore does not compress."""
    text = base64.b64encode(draw.randbytes(size * 3 // 4))
    return b"".join(text[at : at + LINE_BYTES - 1] + b"\n" for at in range(0, len(text), LINE_BYTES))


class Shippers:
    """The first line of a request numbers the attempt, so that each stored copy can be traced to its answer."""

    def __init__(self, cluster: Cluster, stream: str, request_bytes: int, pause_secs: float) -> None:
        """A shipper pauses after a success as told, and for 1 to 2 s after anything else."""
        self._cluster, self._report, self._stream = cluster, cluster.run.report, stream
        self._request_bytes, self._pause_secs = request_bytes, pause_secs
        self._crew, self._attempts = Crew(self._report), itertools.count()
        self._answers: dict[int, Answer] = {}
        cluster.run.stack.callback(self._crew.is_over.set)

    def start(self, count: int, members: Sequence[Member]) -> None:
        for number, member in zip(range(count), itertools.cycle(members)):
            self._crew.once(f"shipper {number}", partial(self._ship, member, random.Random(number)))

    def _ship(self, member: Member, draw: random.Random) -> None:
        text, is_over = b"", self._crew.is_over
        while not is_over.is_set():
            text, attempt = text or random_text(draw, self._request_bytes), next(self._attempts)
            line, body = member.door().line(TIMEOUT_SECS), f"shipment {attempt}\n".encode() + text
            self._answers[attempt] = answer = line.call(f"/api/v1/events/{self._stream}", body, TEXT)
            if answer.is_ok:
                text = b""
            is_over.wait(self._pause_secs if answer.is_ok else 1 + draw.random())

    def finish(self) -> None:
        """Wait until each shipper has its last answer, or has given up on it."""
        self._crew.finish()

    def check(self) -> tuple[int, int]:
        """Compare the stream with the answers. Return how many requests were acknowledged, and how many are stored."""
        rows = self._cluster.leader().door().records(query=f'{{stream="{self._stream}"}} |= "shipment "')
        stored = Counter(int(row["value"].split()[1]) for row in rows)
        answers, check = self._answers, self._report.check
        statuses = Counter(answer.status for answer in answers.values())
        seen = {status or "none": count for status, count in sorted(statuses.items())}
        check(set(statuses) <= {0, 200, 503, 504}, "shippers get 200, 503, 504 or no answer", seen)
        acknowledged = [attempt for attempt, answer in answers.items() if answer.is_ok]
        wrong = {attempt for attempt in [*acknowledged, *stored] if stored[attempt] != 1}
        check(not wrong, "what was acknowledged is stored, and no attempt twice", wrong or len(acknowledged))
        refused = [str(answers[attempt]) for attempt in stored if answers[attempt].status == 503]
        check(not refused, "nothing that got 503 is stored", refused or f"none of {statuses[503]}")
        return len(acknowledged), len(stored)
