"""A relay in front of the honest node, which withholds one record and says that retention has removed it."""

from __future__ import annotations

import http.client
import json
import re
from contextlib import closing
from hashlib import sha256
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from local_servers import Handler, Server

from histories.forged import expect_no_pass, expect_pass
from histories.history import VAULT, WATCHED, History
from histories.honest import hits
from histories.ledger import ACCEPT, PATIENCE_SECS, Ledger, Outcome, trusting
from scribe_ledger.proof.leaf import Leaf
from scribe_ledger.proof.tree import leaf_hash

TILE_WIDTH = 256


class Relay(Server):
    """It passes everything on until `withhold` is called."""

    def __init__(self, ledger: Ledger) -> None:
        super().__init__(ledger.shop.stack, RelayHandler)
        self.ledger = ledger
        self.withhold("", -1)

    def withhold(self, excuse: str, seq: int, request: int = 0) -> None:
        """The excuse is `expired`, or `erased` by that request."""
        self.excuse, self.seq, self._request, self.lies = excuse, seq, request, 0

    def refuses(self, path: str) -> bool:
        needs_leaf = rf"/api/v1/proofs/inclusion/{self.seq}|/tile/(0|entries)/{self.seq // TILE_WIDTH:03}(\.p/\d+)?"
        is_needed = self.excuse == "expired" and re.fullmatch(needs_leaf, path)
        return bool(is_needed) or path == f"/api/v1/records/{self.seq}"

    def altered(self, records: list[Any]) -> list[Any]:
        """Return a range of records without the withheld one, or with its mark."""
        for record in [record for record in records if record.get("seq") == self.seq]:
            self.lies += 1
            if self.excuse == "expired":
                records.remove(record)
            else:
                mark = {"request": self._request, "value_sha256": sha256(record["value"].encode()).hexdigest()}
                record |= {"value": None, "erased": mark}
        return records

    def with_gap(self, leaves: list[Any]) -> list[Any]:
        """Return a range of leaves, with only the hash of the withheld one, like an expired event's."""
        for index, leaf in enumerate(leaves):
            if self.excuse == "expired" and isinstance(leaf, str) and Leaf.decode(bytes.fromhex(leaf)).seq == self.seq:
                self.lies += 1
                leaves[index] = {"level": 0, "root": leaf_hash(bytes.fromhex(leaf)).hex()}
        return leaves


class RelayHandler(Handler):
    """One connection to the relay."""

    server: Relay

    def do_GET(self) -> None:
        relay, path = self.server, urlsplit(self.path).path
        if relay.refuses(path):
            relay.lies += 1
            problem = {
                "type": relay.excuse,
                "title": "Removed",
                "status": 403,
                "detail": f"{relay.seq} is {relay.excuse}",
            }
            self.answer(403, {"content-type": "application/problem+json"}, json.dumps(problem).encode())
            return
        node = relay.ledger
        asked = {name: value for name, value in self.headers.items() if name.lower() != "accept-encoding"}
        with closing(http.client.HTTPConnection(node.host, node.port, PATIENCE_SECS)) as connection:
            connection.request(
                self.command, self.path, self.rfile.read(int(self.headers["content-length"] or 0)), asked
            )
            answer = connection.getresponse()
            try:
                body, is_whole = answer.read(), True
            except http.client.IncompleteRead as broken:
                body, is_whole = broken.partial[: broken.partial.rfind(b"\n") + 1], False
        headers = {name.lower(): value for name, value in answer.getheaders()}
        headers.pop("transfer-encoding", None)
        if path == "/api/v1/records" and answer.status == 200:
            if "ndjson" in headers["content-type"]:
                records = relay.altered(list(map(json.loads, body.splitlines())))
                body = "".join(json.dumps(record, separators=(",", ":")) + "\n" for record in records).encode()
            else:
                page = json.loads(body)
                body = json.dumps(page | {"records": relay.altered(page["records"])}).encode()
        if path == "/api/v1/proofs/leaves" and answer.status == 200:
            page = json.loads(body)
            body = json.dumps(page | {"leaves": relay.with_gap(page["leaves"])}).encode()
        # An answer that the node has broken off is broken off here, too.
        self.answer(answer.status, headers, body, is_whole)

    do_POST = do_GET


def offer_lies(history: History, when: str) -> None:
    shop, ledger, relay = history.shop, history.ledger, Relay(history.ledger)
    keys, write = trusting(ledger.signing_keys()), history.writes[-2]
    erasures = [row["id"] for row in ledger.call("GET", "/api/v1/erasures")["erasures"] if row["state"] == "done"]

    def visit(state: Path, *arguments: object) -> Outcome:
        return shop.scribe(f"--server={relay.url}", *arguments, *keys, "--state", state)

    def monitor(state: Path) -> Outcome:
        return visit(state, "monitor", "--watch", WATCHED, *(ACCEPT if erasures else ()))

    def verify_all() -> Outcome:
        return visit(shop.path("state"), "verify", "--all", *ACCEPT)

    expect_pass(shop, "a monitor behind a true relay", monitor(shop.path("state")))
    expect_pass(shop, "all records through a true relay", verify_all())

    relay.withhold("expired", write)
    state = shop.path("state")
    expect_no_pass(shop, f"{when}, a monitor is told that a write has expired", monitor(state))
    expect_no_pass(shop, "and again in its next run", monitor(state))
    relay.withhold("", -1)
    later = monitor(state)
    shop.report.check(write in hits(later), "it prints that write once the relay is true", later)

    for excuse in ("erased", "expired"):
        relay.withhold(excuse, history.events[VAULT][0], erasures[0] if erasures else write)
        expect_no_pass(shop, f"{when}, verify --all is told that an event is {excuse}", verify_all())
        if not relay.lies:
            shop.report.fail("expected that verify --all asks for that event")
