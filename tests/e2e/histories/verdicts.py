"""Copies of a ledger, the checkpoints in them, and a count of right and wrong verdicts by kind."""

from __future__ import annotations

import shutil
import subprocess
from base64 import b64decode
from collections import Counter, defaultdict
from collections.abc import Collection
from dataclasses import dataclass
from pathlib import Path

from histories import bundles
from histories.ledger import Ledger, Outcome, Workshop
from histories.members import STREAM

# Shortens the 15 s for which a verifier asks a server again for a known signature.
SHORT_TIMEOUT = ("--timeout", 4)


def key_names(keys: Collection[str]) -> set[str]:
    """Return name+id of each verifier key."""
    return {"+".join(key.split("+")[:2]) for key in keys}


def signers(checkpoint: Path) -> set[str]:
    """Return name+id of each signature."""
    lines = [line.split() for line in checkpoint.read_text().splitlines() if line.startswith("— ")]
    return {f"{name}+{b64decode(signature)[:4].hex()}" for _, name, signature in lines}


def size(checkpoint: Path) -> int:
    return int(checkpoint.read_text().split("\n\n")[-2].splitlines()[1])


@dataclass(frozen=True)
class Copy:
    """An archive, a backup, a data directory, a bundle or a receipt."""

    shop: Workshop
    kind: str
    path: Path

    @property
    def is_evidence(self) -> bool:
        return "bundle" in self.kind or self.kind == "receipt"

    def checkpoints(self) -> list[Path]:
        """Return the files that end in a signed checkpoint, the newest last."""
        if self.kind == "receipt":
            return [self.path]
        return sorted([*self.path.glob("*checkpoint"), *sorted(self.path.rglob("*.note"))], key=size)

    def newest_signers(self) -> set[str]:
        files = self.checkpoints()
        return {name for file in files if size(file) == size(files[-1]) for name in signers(file)}

    def duplicate(self) -> Copy:
        path = self.shop.path(self.kind.replace(" ", "-"))
        subprocess.run(["cp", "-a", "--sparse=always", self.path, path], check=True)
        return Copy(self.shop, self.kind, path)

    def verify(self, *flags: object) -> Outcome:
        if self.is_evidence:
            return bundles.verify(self.shop, self.path, *flags)
        return self.shop.scribe("verify", *["--archive"] * (self.kind == "archive"), self.path, *flags)

    def restore(self, cluster_id: str, *flags: object) -> tuple[Path, Outcome]:
        """Replace the directory of the last restore, since each reserves disk space for its log."""
        shutil.rmtree(target := self.shop.home / "restored", ignore_errors=True)
        named = ["--cluster-id", cluster_id] * (self.kind != "archive")
        return target, self.shop.scribe("restore", "--from", self.path, "--data-dir", target, *named, *flags)


def copies_of(node: Ledger) -> list[Copy]:
    """Return a copy of each kind. The archive and the data directory are those that the node uses."""
    shop = node.shop
    paths = {"receipt": node.receipt(), "bundle": node.bundle(STREAM), "bundle of leaves": shop.path("leaves")}
    shop.succeed(f"--server={node.url}", "export", "--evidence", paths["bundle of leaves"], "--stream", STREAM)
    paths |= {"backup": node.back_up(), "offline backup": shop.path("backup")}
    node.archive_all()
    shop.succeed("backup", "--data-dir", node.data, "--to", paths["offline backup"])
    paths |= {"archive": node.archive, "data directory": node.data}
    return [Copy(shop, kind, path) for kind, path in paths.items()]


class Verdicts:
    """Reports each wrong verdict, and only counts the right ones."""

    def __init__(self, shop: Workshop) -> None:
        self._report = shop.report
        self._right: dict[str, Counter[int]] = defaultdict(Counter)
        self._wrong: dict[str, Counter[int]] = defaultdict(Counter)

    def check(self, kind: str, holds: bool, expected: str, outcome: Outcome) -> bool:
        (self._right if holds else self._wrong)[kind][outcome.code] += 1
        if not holds:
            self._report.fail(f"{kind}: expected {expected}; saw {str(outcome)[:600]}")
        return holds

    def expect(self, kind: str, codes: tuple[int, ...], what: str, outcome: Outcome) -> bool:
        return self.check(kind, outcome.code in codes, f"{' or '.join(map(str, codes))} for {what}", outcome)

    def expect_unknown(self, kind: str, names: set[str], what: str, outcome: Outcome) -> bool:
        """Expect exit code 3, and that the verdict names one of these keys."""
        is_named = any(name in outcome.printed + outcome.said for name in names)
        holds = outcome.code == 3 and is_named and outcome.verdict.get("verified") is None
        return self.check(kind, holds, f"3 and the unknown key's name for {what}", outcome)

    def summarize(self) -> None:
        for kind in sorted(self._right | self._wrong):
            right, wrong = (dict(sorted(counts[kind].items())) for counts in (self._right, self._wrong))
            self._report.note(f"{kind}: exit codes {right}" + (f", and wrong ones {wrong}" if wrong else ""))
