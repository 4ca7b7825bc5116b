"""Evidence by digests: its size among many streams, and what the rounds cost ingestion."""

from __future__ import annotations

import base64
import hashlib
import json
import time
from contextlib import closing

from cold_ledger import TIERED, Ledger, new_ledger, wait_long
from local_nodes import Connection

from measurements.comparing import Figures, chosen, compare, judge, judge_rate, rate

PROOF_BYTES_MAX = 100_000
OWN_EVENTS = 1_000
SECRET = b"a one-time code of another tenant"


def fill(ledger: Ledger, events: int, streams: int) -> None:
    """Spread the audited events evenly among the others. Each has an event of another tenant on both sides."""
    with closing(Connection("127.0.0.1", ledger.node.port, 60)) as connection:

        def send(stream: str, body: bytes) -> None:
            connection.json("POST", f"/api/v1/events/{stream}", body, "text/plain")

        line = b'{"user":"u%d","action":"read","object":"invoice","note":"' + b"ordinary " * 20 + b'"}\n'
        for turn in range(OWN_EVENTS):
            send("foreign-bulk", b"".join(line % n for n in range((events - streams) // OWN_EVENTS)) + SECRET)
            send("audit", line % turn)
            for stream in range(turn * streams // OWN_EVENTS, (turn + 1) * streams // OWN_EVENTS):
                send(f"foreign-{stream}", SECRET)


def export(ledger: Ledger, where: str) -> None:
    bundle, key = ledger.node.dir / f"evidence-{where}", ledger.json("/api/v1/keys")["keys"][0]
    downloads, began = ledger.metric("scribe_archive_downloads_total"), time.monotonic()
    ledger.node.scribe("export", "--stream", "audit", "--digests", "--evidence", bundle)
    seconds, downloads = time.monotonic() - began, ledger.metric("scribe_archive_downloads_total") - downloads
    records = json.loads(ledger.node.scribe("--format=json", "verify", bundle, "--key", key))["records"]
    text = b"".join(file.read_bytes() for file in bundle.iterdir() if file.name != "records.ndjson")
    proof = json.loads((bundle / "proof.json").read_bytes())
    leaves = b"".join(base64.b64decode(leaf) for leaf, _ in proof["before"] + proof["after"])
    is_private = b"foreign" not in text and hashlib.sha256(SECRET).digest() not in leaves
    took = f"{where}: {records:,} events, {len(text):,} bytes of proof, {seconds:.1f} s, {downloads:.0f} downloads"
    judge(records == OWN_EVENTS and len(text) <= PROOF_BYTES_MAX and is_private, took)


def sizes(events: int, streams: int) -> None:
    with new_ledger() as ledger:
        fill(ledger, events, streams)
        print(f"{OWN_EVENTS:,} events among {ledger.node.status()['records']['applied']:,}, in {streams + 2:,} streams")
        export(ledger, "local")
        ledger.start(TIERED)
        ledger.make_cold()
        ledger.start(TIERED)
        export(ledger, "cold")

        before, began = ledger.node.status()["records"]["applied"], time.monotonic()
        ledger.start(TIERED | {"ledger.digest_secs": 1})
        wait_long("a round is written", lambda: ledger.node.status()["records"]["applied"] > before + streams + 2)
        print(f"the first round of all streams, from the archive: {time.monotonic() - began:.1f} s")
        export(ledger, "after-round")


def digests(
    *, only: str = "", events: int = 5_000_000, streams: int = 100_000, rounds: int = 5, seconds: int = 10
) -> None:
    """The size of evidence among many streams, and the rate of ingestion beside rounds of digests.

    A proof may have 100 KB and name no other stream. Two rounds in each run of --seconds stand for hourly ones.
    --only takes sizes or cost.
    """

    def measure(every: int) -> Figures:
        with new_ledger({"ledger.digest_secs": every}) as ledger:
            return rate("events", "--url", ledger.node.url, "--duration", f"{seconds}s")

    parts = chosen(only.split(), ["sizes", "cost"])
    if "sizes" in parts:
        sizes(events, streams)
    if "cost" in parts:
        judge_rate("beside rounds", compare({"alone": 0, "beside rounds": seconds // 2}, rounds, measure), 0.95)
