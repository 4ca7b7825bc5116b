"""What expiry leaves behind."""

from __future__ import annotations

import itertools
import json
import tempfile
import time
from functools import partial
from pathlib import Path

from cold_ledger import TIERED, lines_of
from journeys.promises import with_notice
from local_nodes import Connection, Node, running, wait_until

from measurements.comparing import Figures, Plan, Rounds

SETTINGS = with_notice(0)
# The events of a segment, its streams, and the events of a request.
SEGMENTS = {"few": (1_000, 1, 100), "full": (160_000, 1, 100), "mixed": (160_000, 50, 100)}
DONE_SECS = 120


def prepare(node: Node, connection: Connection, stream: str = "logs") -> None:
    """Make the stream's events old enough, with a digest, sealed and archived."""
    connection.json("POST", f"/api/v1/proofs/streams/{stream}", b"{}")
    node.archive_all(DONE_SECS)
    time.sleep(1)


def begin_expiry(connection: Connection, streams: str = "logs*") -> None:
    """Add a rule to the policy."""
    call = partial(connection.json, path="/api/v1/retention")
    policy = call("GET")["policy"] or {"rules": []}
    rules = [{"streams": rule["streams"], "keep_secs": 1} for rule in [*policy["rules"], {"streams": streams}]]
    call("PUT", body=json.dumps({"rules": rules, "holds": [], "reason": "measurement"}).encode())
    wait_until("events expire", lambda: streams in call("GET")["expired"], DONE_SECS, pause_secs=0.25)


def is_done(connection: Connection) -> bool:
    status = connection.json("GET", "/api/v1/retention")
    return bool(status["state"] == "done" and not status["next"])


def expire(connection: Connection, streams: str = "logs*") -> None:
    begin_expiry(connection, streams)
    wait_until(f"{streams} has expired", partial(is_done, connection), DONE_SECS, pause_secs=0.25)


def segment_sizes(events: Path, count: int, streams: int, batch: int) -> Figures:
    """Return the bytes of the first segment before expiry, and of its file, its stub and its object afterwards."""
    lines = itertools.cycle(lines_of(events))
    names = ["logs", *(f"logs-{number}" for number in range(1, streams))]
    with tempfile.TemporaryDirectory() as place:
        node = Node(Path(place), 1)
        files = node.data / "segments"
        with running(node, SETTINGS) as connection:
            for stream in itertools.islice(itertools.cycle(names), count // batch):
                connection.json("POST", f"/api/v1/events/{stream}", b"\n".join(itertools.islice(lines, batch)))
            prepare(node, connection)
        first = min(files.glob("*.seg"))
        before = first.stat().st_size
        # The other streams need their digests too.
        with running(node, SETTINGS | {"ledger.digest_secs": 1}) as connection:
            expire(connection)
            after = first.stat().st_size
            archived = min((node.data / "archive").rglob("*.seg")).stat().st_size
        with running(node, SETTINGS | TIERED):
            wait_until("the segment leaves", lambda: not first.exists(), 120)
            return {
                "before": before,
                "file": after,
                "stub": min(files.glob("*.stub")).stat().st_size,
                "object": archived,
            }


def expiry(plan: Plan) -> Rounds:
    """What is left of a segment whose small events have all expired."""

    def measure(segment: tuple[int, int, int]) -> Figures:
        count, streams, batch = segment
        return segment_sizes(plan.events("small"), max(plan.count(count), streams * batch), streams, batch)

    return plan.once(SEGMENTS, measure)
