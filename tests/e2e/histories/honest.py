"""Left alone, no history gets exit code 1 from any verifier. At rest, and with its removals accepted, it gets 0."""

from __future__ import annotations

import json
from functools import partial
from pathlib import Path

from local_nodes import BIN

from histories import bundles
from histories.history import AUDIT, CUSTOMER, FRESH, HELD, LOGS, STREAMS, VAULT, WATCHED, History
from histories.ledger import ACCEPT, Outcome, exported, trusting
from histories.verdicts import Verdicts

VERIFIED, NOT_ACCUSED, UNDECIDED = (0,), (0, 3), (3,)
# From the best exit code to the worst.
RANKS = [0, 3, 1]


def hits(monitored: Outcome) -> list[int]:
    rows = map(json.loads, monitored.printed.splitlines())
    return [row["hit"]["seq"] for row in rows if "hit" in row]


class Auditor:
    """Has the keys of all epochs."""

    def __init__(self, history: History) -> None:
        self._history, self._ledger, self._shop = history, history.ledger, history.shop
        self._verdicts = Verdicts(self._shop)
        self._expect = partial(self._verdicts.expect, "the honest ledger")

    def _bundle(self, codes: tuple[int, ...], bundle: Path, *flags: object) -> Outcome:
        outcome = bundles.verify(self._shop, bundle, *trusting(self._history.keys), *flags)
        self._expect(codes, f"{bundle.name} with {' '.join(map(str, flags)) or 'its keys'}", outcome)
        return outcome

    def _copy(self, codes: tuple[int, ...], *arguments: object) -> None:
        """With its own keys and nothing accepted, and then with the auditor's keys and everything."""
        what = " ".join(map(str, arguments))
        self._expect(NOT_ACCUSED, what, self._shop.scribe("verify", *arguments))
        accepted = self._shop.scribe("verify", *arguments, *trusting(self._history.keys), *ACCEPT)
        self._expect(codes, f"{what}, accepted", accepted)

    def _visit(self, codes: tuple[int, ...], command: str, *flags: object, state: Path | None = None) -> Outcome:
        trust = [*trusting(self._ledger.signing_keys()), "--state", state or self._shop.path("state")]
        outcome = self._ledger.scribe(command, *trust, *flags)
        self._expect(codes, " ".join(map(str, [command, *flags])), outcome)
        return outcome

    def _follow(self) -> None:
        """These two keep their state from one look to the next, until a restore."""
        for command in ("verify", "monitor"):
            self._visit(NOT_ACCUSED, command, state=self._shop.home / f"{command}-{self._history.cluster_id}.json")

    def look_meanwhile(self) -> None:
        """Verify while records are being removed. An export may be refused then."""
        asked = [(LOGS, CUSTOMER), (LOGS, "admin"), ("app-web", "admin")]
        exports = [self._ledger.export(stream, "--since", 0, grants=grants) for stream, grants in asked]
        self._copy(NOT_ACCUSED, self._ledger.data, "--checkpoint", self._history.checkpoint)
        self._copy(NOT_ACCUSED, "--archive", self._ledger.archive)
        self._visit(NOT_ACCUSED, "verify", "--all", *ACCEPT)
        self._follow()
        for bundle, done in (export.result() for export in exports):
            if done.code == 0:
                self._bundle(NOT_ACCUSED, bundle, "--since", 0, *ACCEPT)

    def look_at_rest(self) -> None:
        history, export = self._history, self._ledger.export
        events = {stream: seqs for stream in [*STREAMS, HELD, VAULT] if (seqs := history.events[stream])}
        middles = {name: ("--since", seqs[len(seqs) // 3], "--until", seqs[-1]) for name, seqs in events.items()}
        wholes = {name: export(name, "--since", history.began, "--checkpoint", history.checkpoint) for name in events}
        parts = {name: export(name, *middle) for name, middle in middles.items()}
        own = [export(LOGS, *flags, grants=CUSTOMER) for flags in [(), ("--since", history.began)]]
        for stream, whole in wholes.items():
            has_expired = self._check_whole(stream, exported(whole))
            # A range that has expired altogether cannot be exported.
            if not has_expired or parts[stream].result()[1].code != 3:
                self._bundle(VERIFIED, exported(parts[stream]), *middles[stream], *ACCEPT)
        self._check_customer(list(map(exported, own)))
        self._check_copies()
        self._check_server()
        self._verdicts.summarize()

    def _check_whole(self, stream: str, whole: Path) -> bool:
        """Return whether events may have expired."""
        history, seqs = self._history, self._history.events[stream]
        since, kept = ("--since", history.began), ("--checkpoint", history.checkpoint)
        verdict = self._bundle(VERIFIED, whole, *since, *kept, *ACCEPT).verdict
        expired, erased = (verdict.get(field, 0) for field in ("expired_records", "erased_records"))
        if verdict.get("verified") and verdict["records"] + expired != len(seqs):
            self._shop.report.fail(f"expected that {whole.name} accounts for {len(seqs)} events; saw {verdict}")
        if verdict.get("verified"):
            self._bundle(UNDECIDED if expired or erased else VERIFIED, whole, "--since", 0)
            self._bundle(UNDECIDED if erased else VERIFIED, whole)
        if history.witness:
            self._bundle(VERIFIED, whole, *since, "--witness", history.witness, *ACCEPT)
        if history.witness and expired:
            # The time of the expired events is far longer than --within.
            self._bundle(VERIFIED, whole, "--since", "2020-01-01", "--witness", history.witness, *ACCEPT)
        # Retired keys, and those of earlier epochs, count for less or nothing.
        (keys := self._shop.path("keys.json")).write_text(json.dumps(self._ledger.call("GET", "/api/v1/keys")))
        outcome = bundles.verify(self._shop, whole, "--keys", keys, *since, *ACCEPT)
        self._expect(NOT_ACCUSED, f"{whole.name} with the present keys", outcome)
        return bool(expired or not verdict.get("verified"))

    def _check_customer(self, own: list[Path]) -> None:
        """A customer gets no retention records, so what is missing stays unproven."""
        for bundle in own:
            self._bundle(VERIFIED, bundle)
            self._bundle(UNDECIDED, bundle, "--since", self._history.began, *ACCEPT)
            self._bundle(VERIFIED, bundle, "--since", self._history.events[LOGS][-FRESH])
        marked, done = self._ledger.export(AUDIT, grants=CUSTOMER).result()
        if self._expect(VERIFIED, "the customer's export of an erasure", done):
            self._bundle(UNDECIDED, marked)
            self._bundle(UNDECIDED, marked, "--since", self._history.began, *ACCEPT)

    def _check_copies(self) -> None:
        history, ledger = self._history, self._ledger
        for backup in history.backups:
            self._copy(VERIFIED, backup)
        self._copy(VERIFIED, ledger.data, "--checkpoint", history.checkpoint)
        for archive in [*history.former_archives, ledger.archive]:
            self._copy(VERIFIED if archive == ledger.archive else NOT_ACCUSED, "--archive", archive)
            for epoch in sorted(archive.glob("epoch-*")):
                self._copy(NOT_ACCUSED, "--archive", archive, "--epoch", int(epoch.name.removeprefix("epoch-")))

    def _check_server(self) -> None:
        self._visit(NOT_ACCUSED, "verify", "--samples", 50)
        self._visit(VERIFIED, "verify", "--samples", 50, *ACCEPT)
        self._visit(UNDECIDED, "verify", "--all")
        self._visit(VERIFIED, "verify", "--all", *ACCEPT)
        self._visit(VERIFIED, "monitor", *ACCEPT)
        self._follow()
        fresh = hits(self._visit(UNDECIDED, "monitor", "--watch", WATCHED))
        missed = sorted(set(self._history.writes) - set(fresh))
        self._shop.report.check(not missed, "a monitor prints every write of a key", f"it misses {missed or 'none'}")

    def upgrade(self) -> None:
        """The last release has run so far. Its verifiers find our bundles no worse than its own, and so do ours."""
        history, shop, old = self._history, self._shop, self._ledger.programs
        asked = [*((stream, "admin") for stream in [*STREAMS, HELD, VAULT]), (LOGS, CUSTOMER)]
        keys, since = trusting(history.keys), ("--since", history.began)
        options: list[tuple[object, ...]] = [(), since, (*since, *ACCEPT)]
        options += [(*since, *ACCEPT, "--witness", history.witness)] * bool(history.witness)

        def export_all() -> list[Path]:
            return list(map(exported, [self._ledger.export(name, *since, grants=grants) for name, grants in asked]))

        earlier = export_all()
        self._ledger.kill()
        self._ledger.programs = BIN
        history.start()
        for theirs, ours in zip(earlier, export_all()):
            for flags in options:
                before = shop.scribe("verify", theirs, *keys, *flags, programs=old)
                no_worse = tuple(RANKS[: RANKS.index(before.code) + 1])
                for program, *command in (["scribe", "verify"], ["scribe-verify"]):
                    outcome = shop.run(old / program, *command, ours, *keys, *flags)
                    self._expect(no_worse, f"{ours.name} with {flags} in the old {program}", outcome)
                self._bundle(no_worse, theirs, *flags)
        shop.report.note(f"{len(asked)} bundles are compared with those of the last release")
