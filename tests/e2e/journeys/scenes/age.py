"""What an older ledger must not make dearer: stubs with retry keys, a restart, and a new member."""

from __future__ import annotations

import time
import uuid

from journeys.cluster import Member, Run
from journeys.protocols import plain_text
from journeys.scenes.cold import ColdLedger
from journeys.senders import acknowledge, offer

WINDOW_SECS = 20
SEGMENTS = 40
KEYS = 200
SETTINGS: dict[str, object] = {"storage.tiering.local_bytes_max": 1, "limits.idempotency_window_secs": WINDOW_SECS}


def retry_keys(run: Run) -> None:
    ledger, report = ColdLedger(run, SETTINGS), run.report
    ledger.add_segments(1, KEYS, requests=KEYS)
    ledger.add_segments(SEGMENTS - 1, 20)
    ledger.await_cold()

    def first_stub_bytes() -> int:
        return int(ledger.node.door().call("/api/v1/segments?limit=1").json()[0]["local_bytes"])

    def has_shrunk() -> bool:
        time.sleep(1)
        ledger.add_segments(1, 1)
        return first_stub_bytes() < with_keys - 30 * KEYS

    with_keys = first_stub_bytes()
    report.within(WINDOW_SECS + run.bounds.heal, "a stub drops its expired retry keys", has_shrunk, first_stub_bytes)

    request, key = offer(ledger.stream, plain_text, ledger.events(1)), uuid.uuid4().hex
    first = request.send(ledger.node.door(ledger.stream.key), ledger.stream.name, key)
    acknowledge(ledger.stream, request, first)

    def check_retry(member: Member, when: str) -> None:
        again = request.send(member.door(ledger.stream.key), ledger.stream.name, key)
        if again.ended - first.ended < WINDOW_SECS - 1:
            report.check(again.body == first.body, f"a retry gets the first answer {when}", again)

    ledger.cluster.seal()
    ledger.await_cold()
    ledger.restart(0)
    check_retry(ledger.node, "after an eviction and a restart")

    objects: set[str] = set()
    ledger.bucket.refuse = lambda name: objects.add(name) if name.endswith(".seg") else None
    member = ledger.join()
    asked = len(objects)
    report.check(asked <= ledger.segments / 4, "a new member takes the leader's stubs", f"it asked for {asked} objects")
    check_retry(member, "at a new member")
    ledger.find(ledger.some_id(), member)
    member.scribe("verify", member.disk / "data", exits=0)
