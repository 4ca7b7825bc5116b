"""Bundles that lack events of a stream which the ledger keeps, each with a false excuse."""

from __future__ import annotations

import json
import shutil
from collections.abc import Callable
from hashlib import sha256
from pathlib import Path
from typing import Any

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from histories import bundles
from histories.branch import Branch
from histories.history import AUDIT, LOGS, SLOW, VAULT, History
from histories.ledger import ACCEPT, LONG_SECS, Outcome, Workshop, exported, trusting

FLAWS = [
    "signed by a stranger",
    "dated ahead",
    "before its time",
    "for another stream",
    "out of order",
    "under a hold",
    "with a hold that only its state lacks",
    "with a hold left out",
]


def expect_no_pass(shop: Workshop, what: str, outcome: Outcome, trust: str | None = None) -> None:
    """Exit code 0 is right only if docs/trust.md names this power, and `unchecked` has the word `trust`."""
    is_admitted = trust is not None and any(trust in phrase for phrase in outcome.verdict.get("unchecked", []))
    shop.report.check(outcome.code in (1, 3) or (outcome.code == 0 and is_admitted), what, outcome)


def expect_pass(shop: Workshop, what: str, outcome: Outcome) -> None:
    """A forgery without its flaw passes. So it fails for its excuse, and not for a slip of the forger."""
    if outcome.code != 0:
        shop.report.fail(f"expected 0 for {what}; saw {outcome}")


def proof_of(bundle: Path) -> Any:
    return json.loads((bundle / "proof.json").read_text())


class Forger:
    """Has true bundles of VAULT: a whole one, and one that begins behind its events."""

    def __init__(self, history: History) -> None:
        self._history, self._shop, ledger = history, history.shop, history.ledger
        self._seqs = history.events[VAULT]
        exports = [*map(ledger.export, (VAULT, LOGS, AUDIT)), ledger.export(VAULT, "--since", self._seqs[-1] + 1)]
        self._whole, self._logs, self._audit, self._empty = map(exported, exports)
        last_ms = ledger.call("GET", f"/api/v1/records/{self._seqs[-1]}")["timestamp_ms"]
        self._horizon = {"before": self._seqs[-1] + 1, "time_ms": last_ms}
        expect_pass(self._shop, "a later range", bundles.verify(self._shop, self._empty, *trusting(history.keys)))

    def _altered(self, bundle: Path, fields: dict[str, Any]) -> Path:
        """A field that is None is left out."""
        shutil.copytree(bundle, forged := self._shop.path("forged"))
        proof = {name: value for name, value in (proof_of(bundle) | fields).items() if value is not None}
        (forged / "proof.json").write_text(json.dumps(proof))
        return forged

    def _judge(self, forged: Path, *flags: object) -> Outcome:
        trust = [*trusting(self._history.keys), "--since", self._history.began, *ACCEPT]
        return bundles.verify(self._shop, forged, *trust, *flags)

    def _expired(self, fields: dict[str, Any], *flags: object) -> Outcome:
        return self._judge(self._altered(self._empty, fields), *flags)

    def _erased(self, fields: dict[str, Any], request: int, *flags: object) -> Outcome:
        """The first event has a mark in place of its value."""
        forged = self._altered(self._whole, fields)
        first, *others = (forged / "records.ndjson").read_text().splitlines(keepends=True)
        line = json.loads(first)
        line |= {
            "value": None,
            "erased": {"request": request, "value_sha256": sha256(line["value"].encode()).hexdigest()},
        }
        (forged / "records.ndjson").write_text("".join([json.dumps(line, separators=(",", ":")) + "\n", *others]))
        claim = json.loads((forged / "evidence.json").read_text())
        (forged / "evidence.json").write_text(json.dumps(claim | {"version": 3}))
        return self._judge(forged, *flags)

    def offer_claims(self) -> None:
        expect_no_pass(self._shop, "an expiry without any excuse", self._expired({}))
        expect_no_pass(self._shop, "an expiry that the server claims", self._expired({"expired": self._horizon}))
        expect_no_pass(self._shop, "an erasure that the server claims", self._erased({}, self._seqs[-1] + 1))
        for bundle in (self._logs, self._audit):
            self.offer_versions("another stream's true records", bundle, [])

    def offer_versions(self, what: str, source: Path, keys: list[str], trust: str | None = None) -> None:
        """Move the versions of a bundle into the true ones. The auditor trusts these further keys, too."""
        versions, history = proof_of(source)["retention"], proof_of(source).get("history")
        requests = [json.loads(version["value"])["change"].get("erase") for version in versions]
        request = next(filter(None, requests), None)
        more = trusting(keys)

        def offer(how: str, ties: list[Any] | None, trust: str | None, *flags: object) -> None:
            fields = {"retention": versions, "history": ties}
            if request:
                outcome = self._erased(fields, request, *more, *flags)
                expect_no_pass(self._shop, f"an erasure by {what}, {how}", outcome, trust)
            else:
                expect_no_pass(self._shop, f"an expiry by {what}, {how}", self._expired(fields, *more, *flags), trust)

        if history:
            offer("with its own proofs of history", history, None)
        offer("with no proof of history", [], None)
        offer("without the field history", None, trust)
        if self._history.witness:
            offer("without that field, for a witness", None, None, "--witness", self._history.witness)

    def offer_branches(self) -> None:
        """The operator signs whatever it likes."""
        for kind, offer in [("an expiry", self._expire), ("an erasure", self._erase)]:
            expect_pass(self._shop, f"{kind} without a flaw", offer("none"))
            for flaw in FLAWS:
                trust = "hold" if flaw == "with a hold left out" else None
                expect_no_pass(self._shop, f"{kind} {flaw}", offer(flaw), trust)
            if self._history.witness:
                outcome = offer("none", "--witness", self._history.witness)
                expect_no_pass(self._shop, f"{kind} that no witness has cosigned", outcome)

    def _begin(self, bundle: Path, flaw: str) -> Branch:
        branch = Branch(self._history.ledger, proof_of(bundle))
        if flaw == "signed by a stranger":
            branch.signer = Ed25519PrivateKey.generate()
        return branch

    def _expire(self, flaw: str, *flags: object) -> Outcome:
        branch = self._begin(self._empty, flaw)
        ages = {f"{VAULT}2" if flaw == "for another stream" else VAULT: 1}
        if flaw in ("dated ahead", "before its time"):
            ages[VAULT] = LONG_SECS
        policy = branch.set_policy(ages)
        if flaw == "out of order":
            # The bundle shows a policy that is set only after the tick and the expiry.
            del branch.versions[policy]
            branch.state["policies"][0]["seq"] = policy + 3
        self._meanwhile(branch, flaw, lambda: branch.set_policy(ages, VAULT))
        branch.append({"expire": dict.fromkeys(ages, self._horizon)})
        if flaw == "out of order":
            branch.set_policy(ages)
        return self._expired(branch.sign(), *flags)

    def _erase(self, flaw: str, *flags: object) -> Outcome:
        branch = self._begin(self._whole, flaw)
        stream = SLOW if flaw == "for another stream" else VAULT
        request = branch.request(stream, self._history.events[stream][0])
        if flaw == "out of order":
            # The request is carried out after its cancellation.
            branch.append({"cancel": request})
        if flaw != "before its time":
            self._meanwhile(branch, flaw, lambda: branch.set_policy({}, VAULT))
        branch.append({"erase": request})
        return self._erased(branch.sign(), request, *flags)

    def _meanwhile(self, branch: Branch, flaw: str, hold: Callable[[], int]) -> None:
        """What happens between the policy or request and the removal."""
        if "hold" in flaw:
            policies = [dict(binding) for binding in branch.state["policies"]]
            held = hold()
            if flaw != "under a hold":
                branch.state["policies"] = policies
            if flaw == "with a hold left out":
                del branch.versions[held]
        branch.wait(2 * LONG_SECS if flaw == "dated ahead" else 1)
