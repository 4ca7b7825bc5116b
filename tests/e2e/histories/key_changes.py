"""While keys change, an auditor with all keys gets 0. One with the first three gets 0 or 3, by who has signed."""

from __future__ import annotations

import json
from concurrent.futures import Future

from histories import bundles
from histories.history import AUDIT, CUSTOMER
from histories.ledger import ACCEPT, Ledger, Outcome, trusting
from histories.members import STREAM, Members, writing
from histories.verdicts import SHORT_TIMEOUT, Copy, Verdicts, copies_of, key_names

COMMANDS = ("verify", "monitor")


class KeyAuditors:
    """Each auditor keeps its state files through the whole history, and asks the member with the newest key."""

    def __init__(self, members: Members, verdicts: Verdicts) -> None:
        self._members, self._shop, self._verdicts = members, members.shop, verdicts
        self._old_keys = list(members.keys)

    def look(self) -> None:
        members = self._members
        members.lead_with_newest()
        self._check_unnamed_key()
        self._check_server()
        if self._present_signers() & key_names(self._old_keys):
            with writing(members.newest):
                for _ in range(3):
                    self._check_server()
        members.newest.send(STREAM, members.draw.choice([1, 40, 300]))
        copies = copies_of(members.newest)
        members.archive_all()
        copies += [Copy(self._shop, "data directory", member.data) for member in members.others(members.newest)]
        for copy in copies:
            self._check_copy(copy)
        self._check_backup_command()

    def _expect_for_old_keys(self, kind: str, signers: set[str], what: str, outcome: Outcome) -> None:
        if signers & key_names(self._old_keys):
            self._verdicts.expect(f"honest {kind}, old keys", (0,), what, outcome)
        else:
            self._verdicts.expect_unknown(f"honest {kind}, old keys", signers, what, outcome)

    def _visit(self, auditor: str, command: str, *flags: object) -> Future[Outcome]:
        state = self._shop.home / f"{auditor}-{command}.json"
        arguments = [command, "--url"] if command == "verify" else [command]
        member = self._members.newest
        return self._shop.pool.submit(member.scribe, *arguments, member.url, "--state", state, *flags)

    def _check_unnamed_key(self) -> None:
        """Files may end unsigned until a segment names the new key. A fetched checkpoint removes that doubt."""
        members, kind = self._members, "honest copy before the next write"
        members.archive_all()
        copies = [Copy(self._shop, "archive", members.archive), Copy(self._shop, "data directory", members.newest.data)]
        for copy in copies:
            for flags in ([], trusting(members.keys), trusting(self._old_keys)):
                self._verdicts.expect(kind, (0, 3), f"the {copy.kind} with {len(flags)} keys", copy.verify(*flags))
        last = members.newest.call("GET", "/api/v1/segments")[-1]["id"]
        (fetched := self._shop.path("checkpoint")).write_bytes(
            members.newest.fetch("GET", f"/api/v1/segments/{last}/checkpoint")
        )
        for copy in copies:
            outcome = copy.verify(*trusting(members.keys), "--checkpoint", fetched)
            self._verdicts.expect(kind, (0,), f"the {copy.kind} with {fetched.name}", outcome)

    def _present_signers(self) -> set[str]:
        listed = self._members.newest.call("GET", "/api/v1/keys")
        return key_names(listed["keys"]) - key_names(listed["retired"])

    def _check_server(self) -> None:
        signers = self._present_signers()
        timeout = () if signers & key_names(self._old_keys) else SHORT_TIMEOUT
        outdated = {
            (auditor, command): self._visit(auditor, command, *trusting(keys), *timeout)
            for auditor, keys in {"pinned": self._old_keys, "first-use": []}.items()
            for command in COMMANDS
        }
        self._visit_with_all_keys("current", 0, "honest server, all keys")
        for (auditor, command), visit in outdated.items():
            self._expect_for_old_keys("server", signers, f"{command} with {auditor} keys", visit.result())

    def _visit_with_all_keys(self, auditor: str, code: int, kind: str) -> None:
        visits = {command: self._visit(auditor, command, *trusting(self._members.keys)) for command in COMMANDS}
        for command, visit in visits.items():
            self._verdicts.expect(kind, (code,), f"{command} with the {auditor} state file", visit.result())

    def _check_copy(self, copy: Copy) -> None:
        members, verdicts, name = self._members, self._verdicts, str(copy.path.relative_to(self._shop.home))
        kind, signers = f"honest {copy.kind}, all keys", copy.newest_signers()
        (listed := self._shop.path("keys.json")).write_text(json.dumps(members.newest.call("GET", "/api/v1/keys")))
        verdicts.expect(kind, (0,), name, copy.verify(*trusting(members.keys)))
        verdicts.expect(kind, (0,), f"{name} with --keys", copy.verify("--keys", listed))
        outcome = copy.verify(*trusting(self._old_keys))
        self._expect_for_old_keys(copy.kind, signers, name, outcome)
        if copy.is_evidence:
            return
        if outcome.code == 3:
            self._check_unsigned_fields(name, signers, outcome)
        kept = ("--checkpoint", members.first_backup / "checkpoint")
        verdicts.expect(kind, (0,), f"{name} with the first checkpoint", copy.verify(*trusting(members.keys), *kept))
        verdicts.expect(f"honest {copy.kind}, no keys", (0,), name, copy.verify())
        if copy.kind in ("archive", "backup"):
            _, outcome = copy.restore(members.cluster_id, *trusting(members.keys))
            verdicts.expect("honest restore, all keys", (0,), name, outcome)
            _, outcome = copy.restore(members.cluster_id, *trusting(self._old_keys))
            self._expect_for_old_keys("restore", signers, name, outcome)

    def _check_unsigned_fields(self, name: str, signers: set[str], outcome: Outcome) -> None:
        verdict = outcome.verdict
        unsigned = verdict.get("not_covered", {}).get("unsigned")
        holds = bool(unsigned) and unsigned["from"] < unsigned["end"] == verdict["records"]
        if not holds or not signers & set(verdict.get("unknown_keys", [])):
            self._shop.report.fail(f"expected the unsigned range and the unknown keys of {name}; saw {verdict}")

    def _check_backup_command(self) -> None:
        """A member signs its backup's checkpoint alone."""
        member, shop = self._members.newest, self._shop
        backup = Copy(shop, "backup", shop.path("backup"))
        outcome = member.scribe("backup", "--to", backup.path, *trusting(self._members.keys))
        self._verdicts.expect("honest backup --key, all keys", (0,), member.name, outcome)
        outcome = member.scribe("backup", "--to", shop.path("backup"), *trusting(self._old_keys))
        self._expect_for_old_keys("backup --key", backup.newest_signers(), member.name, outcome)

    def look_at_lost_records(self) -> None:
        """A restore contradicts a state file that has seen the records which the restore lost."""
        members = self._members
        backup = members.newest.back_up()
        members.newest.send(STREAM, 5)
        # The receipt waits for a checkpoint over those events.
        members.newest.receipt()
        self._visit_with_all_keys("earlier", 0, "honest server, all keys")
        members.restore(backup)
        members.newest.send(STREAM, 40)
        members.newest.receipt()
        self._visit_with_all_keys("earlier", 1, "restore that lost records")
        self._visit_with_all_keys("new", 0, "honest server, all keys")


def check_customer_marks(ledger: Ledger, verdicts: Verdicts) -> None:
    """A customer gets one bundle with marks for its erased values. Anybody can make a mark, so it never gets 0."""
    ledger.start()
    seqs, kind = ledger.send(AUDIT, 200), "customer's bundle with marks"
    ledger.call("POST", "/api/v1/erasures", {"seqs": list(seqs[5::10]), "reason": "a leak"})
    ledger.settle()
    bundle, done = ledger.export(AUDIT, grants=CUSTOMER).result()
    if verdicts.expect(kind, (0,), "the export", done):
        lines = list(map(json.loads, (bundle / "records.ndjson").read_text().splitlines()))
        marked = [line["seq"] for line in lines if "erased" in line]
        verdicts.check(kind, len(lines) == len(seqs) and marked == list(seqs[5::10]), "200 events, 20 marked", done)
        for flags in [(), ACCEPT]:
            outcome = bundles.verify(ledger.shop, bundle, *trusting(ledger.signing_keys()), *flags)
            verdicts.expect(kind, (3,), bundle.name, outcome)
