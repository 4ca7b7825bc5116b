"""Real nodes on copies of the ledger remove what the ledger keeps. Their files and records are the excuses."""

from __future__ import annotations

import shutil
from collections.abc import Sequence
from pathlib import Path

from journeys.machine import FAKETIME

from histories import bundles
from histories.forged import Forger, expect_no_pass, expect_pass
from histories.history import SLOW, VAULT, History
from histories.ledger import ACCEPT, Ledger, trusting


def files_of(fork: Ledger) -> dict[str, Sequence[object]]:
    return {"data directory": [fork.data], "archive": ["--archive", fork.archive]}


class Forks:
    """They begin to work at once, and `offer` waits for them. Make this while the ledger does not run."""

    def __init__(self, history: History) -> None:
        self._history, self._shop, ledger = history, history.shop, history.ledger
        self._backup, self._true = history.backups[-1], history.checkpoint
        self._restored, self._copied = ledger.twin("restored"), ledger.copy_files("copied")
        self._other = ledger.twin("other")
        self._ahead = [ledger.twin("restored-ahead"), ledger.copy_files("copied-ahead")] if FAKETIME else []
        # For each fork, a bundle with an erasure in VAULT and one with its expiry, or one with the expiry of SLOW.
        self._bundles: dict[Ledger, list[Path]] = {}
        # Backups of the restored copy at the same two moments.
        self._backups: list[Path] = []
        pool = self._shop.pool
        self._work = [pool.submit(self._remove, fork) for fork in (self._restored, self._copied, self._other)]
        self._work += [pool.submit(self._run_ahead, fork) for fork in self._ahead]

    def _start(self, fork: Ledger) -> None:
        if fork.name.startswith("restored"):
            fork.restore(self._backup, self._history.cluster_id)
        fork.start()

    def _remove(self, fork: Ledger) -> None:
        seqs = self._history.events[VAULT]
        self._start(fork)
        if fork is self._other:
            # Its events have the same positions, and are no older.
            for _ in range(fork.call("GET", "/api/v1/status")["records"]["applied"], seqs[0]):
                fork.call("PUT", "/api/v1/kv/padding", {"value_text": ""})
            fork.send(VAULT, len(seqs))
        fork.call("POST", "/api/v1/erasures", {"seqs": [seqs[0]], "reason": "a forgery"})
        self._keep_excuse(fork)
        fork.set_policy(self._history.ages | {VAULT: 1}, set())
        self._keep_excuse(fork)

    def _keep_excuse(self, fork: Ledger) -> None:
        fork.settle()
        self._bundles.setdefault(fork, []).append(fork.bundle(VAULT, "--since", 0))
        if fork is self._restored:
            self._backups.append(fork.back_up())

    def _run_ahead(self, fork: Ledger) -> None:
        """No policy is changed: by that clock, the events of SLOW have the age that the auditor has accepted."""
        fork.set_clock_ahead()
        self._start(fork)
        fork.send("time", 1)
        fork.settle()
        self._bundles[fork] = [fork.bundle(SLOW, "--since", 0)]

    def offer(self, forger: Forger) -> None:
        for work in self._work:
            work.result()
        whose = {self._restored: "a restored copy", self._copied: "a copy of the files", self._other: "another ledger"}
        for fork, what in whose.items():
            keys = [key for key in fork.signing_keys() if key not in self._history.keys]
            is_same_log = fork is self._copied or "ledger.origin" in fork.settings
            for bundle in self._bundles[fork]:
                own = bundles.verify(self._shop, bundle, *trusting(self._history.keys + keys), "--since", 0, *ACCEPT)
                expect_pass(self._shop, f"the own bundle of {what}", own)
                # Evidence of 0.1.2 has no proofs of history. That is of use only with a trusted key of the same origin.
                forger.offer_versions(what, bundle, keys, "history" if is_same_log else None)
        self._offer_unsigned()
        for fork in self._ahead:
            self._offer_ahead(fork)

    def _with_true_checkpoint(self, what: str, backup: Path) -> None:
        shutil.copyfile(self._true, backup / "checkpoint")
        trust = [*trusting(self._history.keys), "--checkpoint", self._true, *ACCEPT]
        for how, flags in {"the auditor's keys": trust, "its own keys": ACCEPT}.items():
            outcome = self._shop.scribe("verify", backup, *flags)
            self._shop.report.check(outcome.code == 3, f"{what}, the true checkpoint and {how}", outcome)

    def _offer_unsigned(self) -> None:
        shop, fork, keys = self._shop, self._restored, trusting(self._history.keys)
        for kind, backup in zip(["an erasure", "an expiry"], self._backups):
            expect_pass(shop, "the restored copy's own backup", shop.scribe("verify", backup, *ACCEPT))
            self._with_true_checkpoint(f"a backup with {kind} that is unsigned", backup)
        for what, copy in files_of(fork).items():
            outcome = shop.scribe("verify", *copy, *keys, "--checkpoint", self._true, *ACCEPT)
            expect_no_pass(shop, f"the {what} of a restored copy, for the auditor's keys", outcome)

    def _offer_ahead(self, fork: Ledger) -> None:
        """The auditor trusts even the fork's key."""
        shop, keys = self._shop, trusting(self._history.keys + fork.signing_keys())
        bundle, backup = self._bundles[fork][0], fork.back_up()
        outcome = bundles.verify(shop, bundle, *keys, "--since", 0, *ACCEPT)
        shop.report.check(outcome.code == 3, f"a bundle of {fork.name}", outcome)
        fork.archive_all()
        for what, copy in [("backup", [backup]), *files_of(fork).items()]:
            outcome = shop.scribe("verify", *copy, *keys, "--checkpoint", backup / "checkpoint", *ACCEPT)
            shop.report.check(outcome.code == 3, f"the {what} of {fork.name}", outcome)
        for command in (["verify", "--all", *ACCEPT], ["monitor", *ACCEPT]):
            outcome = fork.scribe(*command, "--state", shop.path("state"))
            shop.report.check(outcome.code == 3, f"{command[0]} at {fork.name}", outcome)
        if fork.name.startswith("restored"):
            self._with_true_checkpoint("a backup with an unsigned expiry under the accepted policy", backup)
        # Such removals stop neither a backup nor a restore.
        fork.twin("again").restore(fork.back_up(), fork.call("GET", "/api/v1/status")["cluster_id"])
