"""A forger without any of the ledger's signing keys, who runs nodes of their own. No forgery gets 0."""

from __future__ import annotations

import json
import shutil
from collections.abc import Iterator
from pathlib import Path

from journeys.report import expect

from histories.ledger import Ledger, trusting
from histories.members import STREAM, Members
from histories.verdicts import SHORT_TIMEOUT, Copy, Verdicts, copies_of, key_names, signers, size

NO_PASS = (1, 3)


def graft(file: Path, true: Path, paragraphs: int) -> None:
    """Replace the end of a file: one paragraph is the signatures, and two are the whole checkpoint."""
    kept, taken = file.read_text().split("\n\n")[:-paragraphs], true.read_text().split("\n\n")[-paragraphs:]
    file.write_text("\n\n".join(kept + taken))


class Outsider:
    """Has every true copy and checkpoint. The auditor has pinned all true keys."""

    def __init__(self, members: Members, verdicts: Verdicts, is_short: bool) -> None:
        """Restores take most of the time, so a short run restores each forgery in only one of the two ways."""
        self._restores = 1 if is_short else 2
        self._members, self._shop, self._verdicts, self._draw = members, members.shop, verdicts, members.draw
        self._pinned = trusting(members.keys)
        self._backup = Copy(self._shop, "backup", members.newest.back_up())
        members.archive_all()
        self._archive = Copy(self._shop, "archive", members.archive)
        self._first, self._newest = members.first_backup / "checkpoint", self._backup.path / "checkpoint"

    def offer(self) -> None:
        members = self._members
        origin = self._newest.read_text().splitlines()[0]
        # At least one node signs under the ledger's name, and one under the name that it gets by default.
        origins = self._draw.sample([origin, None, self._draw.choice([origin, None])], 3)
        invented, rewritten, extended = nodes = [
            Ledger(self._shop, name, {"ledger.origin": each})
            for name, each in zip(["invented", "rewritten", "extended"], origins)
        ]
        shutil.copytree(members.archive, extended.archive)
        true_records = {
            invented: 0,
            rewritten: rewritten.restore(members.first_backup, members.first_cluster_id),
            extended: extended.restore(extended.archive, members.cluster_id),
        }
        copies = list(self._shop.pool.map(self._forge, nodes))
        self._offer_servers(nodes)
        for node, forged in zip(nodes, copies):
            own_keys, cluster_id = node.signing_keys(), node.status()["cluster_id"]
            node.kill()
            for copy in forged:
                self._offer_unaltered(node.name, copy, own_keys)
                for how, altered in [("as it is", copy), *self._alterations(copy)]:
                    what = f"{altered.path.name}, {node.name}, {how}"
                    self._offer_copy(what, altered)
                    if copy.kind in ("archive", "backup"):
                        self._offer_restore(what, altered, cluster_id, true_records[node])
        self._check_signed_only(Copy(self._shop, "archive", extended.archive), true_records[extended])
        self._offer_stubs()

    def _forge(self, node: Ledger) -> list[Copy]:
        node.start()
        node.send(STREAM, 3)
        node.archive_all()
        if node.name == "invented":
            # Like the others, this ledger gets an earlier epoch, whose segments name the key of its checkpoints.
            node.kill()
            node.restore(node.archive, "")
            node.start()
        # Longer than the true ledger, so that every true checkpoint can be compared.
        node.send(STREAM, size(self._newest) + 20)
        return copies_of(node)

    def _offer_servers(self, nodes: list[Ledger]) -> None:
        """An unknown key must not hide that a server contradicts the state file."""
        visits = []
        for command in ("verify", "monitor"):
            seen = self._shop.path("state")
            self._shop.succeed(f"--server={self._members.newest.url}", command, *self._pinned, "--state", seen)
            for node in nodes:
                shutil.copyfile(seen, kept := self._shop.path("state"))
                for state, pinned in [(self._shop.path("state"), self._pinned), (kept, [])]:
                    visit = self._shop.pool.submit(node.scribe, command, "--state", state, *pinned, *SHORT_TIMEOUT)
                    visits.append((node, f"{command} at {node.name} with {state.name}", state == kept, visit))
        for node, what, has_state, visit in visits:
            if has_state:
                codes = NO_PASS if node.name == "extended" else (1,)
                self._verdicts.expect("forged server", codes, what, visit.result())
            else:
                names = key_names(node.signing_keys()) - key_names(self._members.keys)
                self._verdicts.expect_unknown("forged server", names, what, visit.result())

    def _offer_unaltered(self, name: str, copy: Copy, own_keys: list[str]) -> None:
        """A forgery passes under the forger's key, so it fails for its signer and not for a slip of the script."""
        verdicts, kind, what = self._verdicts, f"forged {copy.kind}", f"{copy.path.name}, {name}"
        verdicts.expect("forgery under the forger's key", (0,), what, copy.verify(*trusting(own_keys)))
        verdicts.expect_unknown(kind, copy.newest_signers(), what, copy.verify(*self._pinned))
        if not copy.is_evidence:
            outcome = copy.verify(*self._pinned, "--checkpoint", self._newest)
            verdicts.expect(kind, (3,) if name == "extended" else (1,), f"{what}, with the newest checkpoint", outcome)

    def _alterations(self, original: Copy) -> Iterator[tuple[str, Copy]]:
        def own_checkpoints(copy: Copy) -> list[Path]:
            return [file for file in copy.checkpoints() if not signers(file) & key_names(self._members.keys)]

        def without_own() -> Copy:
            for file in own_checkpoints(copy := original.duplicate()):
                file.unlink()
            return copy

        if original.kind != "receipt":
            yield "without the forger's checkpoints", without_own()
        if original.kind == "archive":
            (copy := original.duplicate()).checkpoints()[-1].unlink()
            yield "without its newest checkpoint", copy
            shutil.rmtree(max((copy := original.duplicate()).path.glob("epoch-*/checkpoints")))
            yield "without the checkpoints of its newest epoch", copy
            for file in (copy := original.duplicate()).checkpoints():
                if self._draw.randrange(2):
                    file.unlink()
            yield "without some checkpoints", copy
            # A checkpoint's file is named after its hash, so a true one keeps its name.
            true = self._archive.checkpoints()
            for file in (true[0], self._draw.choice(true)):
                shutil.copy(file, max((copy := without_own()).path.glob("epoch-*/checkpoints")))
                yield f"with the true checkpoint of {size(file)} records", copy
            return
        grafts = {
            "with the first true checkpoint": (self._first, 2),
            "with the newest true checkpoint": (self._newest, 2),
            "with true signatures under its checkpoint": (self._newest, 1),
        }
        for how, (source, paragraphs) in grafts.items():
            for file in (copy := original.duplicate()).checkpoints():
                before = file.read_text()
                graft(file, source, paragraphs)
                if copy.kind == "bundle":
                    # The digests' receipts repeat the checkpoint.
                    old, new = (json.dumps(text)[1:-1] for text in (before, file.read_text()))
                    proof = copy.path / "proof.json"
                    proof.write_text(json.dumps(json.loads(proof.read_text())).replace(old, new))
            yield how, copy

    def _offer_copy(self, what: str, copy: Copy) -> None:
        kind = f"forged {copy.kind}"
        self._verdicts.expect(kind, NO_PASS, what, copy.verify(*self._pinned))
        if not copy.is_evidence:
            outcome = copy.verify(*self._pinned, "--checkpoint", self._first)
            self._verdicts.expect(kind, NO_PASS, f"{what}, for an auditor with the first checkpoint", outcome)

    def _offer_restore(self, what: str, copy: Copy, cluster_id: str, true_records: int) -> None:
        for flags in self._draw.sample([(), ("--signed-only",)], self._restores):
            kind = " ".join(["forged restore", *flags])
            target, outcome = copy.restore(cluster_id, *self._pinned, *flags)
            # Without keys, every finished restore verifies.
            is_usable = target.exists() and self._shop.scribe("verify", target).code == 0
            is_true = bool(flags) and 0 < outcome.verdict.get("link_seq", 0) <= true_records
            holds = outcome.code in NO_PASS and (is_true or not is_usable)
            self._verdicts.check(kind, holds, f"1 or 3, and no forged record restored, for {what}", outcome)

    def _check_signed_only(self, extended: Copy, true_records: int) -> None:
        for kind, copy, code in [("forged", extended, 3), ("honest", self._archive, 0)]:
            _, outcome = copy.restore(self._members.cluster_id, *self._pinned, "--signed-only")
            holds = outcome.code == code and outcome.verdict.get("link_seq") == true_records
            self._verdicts.check(f"{kind} restore --signed-only", holds, f"{code} and {true_records} records", outcome)

    def _offer_stubs(self) -> None:
        """A stub has the hashes of a segment, and none of its events."""
        cold, done = self._archive.restore(self._members.cluster_id, "--local-bytes-max", "1B")
        segments = {file.stem for file in self._backup.path.rglob("*.seg")}
        stubs = sorted(stub for stub in cold.rglob("*.stub") if stub.stem in segments)
        expect(bool(stubs), "a restore that leaves stubs", done)
        for chosen in (stubs, stubs[:1]):
            copy = self._backup.duplicate()
            for stub in chosen:
                (segment := next(copy.path.rglob(f"{stub.stem}.seg"))).unlink()
                shutil.copy(stub, segment.parent)
            what = f"{copy.path.name} with {len(chosen)} stubs"
            for flags in (self._pinned, []):
                self._verdicts.expect("backup of stubs", (3,), what, copy.verify(*flags))
