"""The three verifiers of bundles, which have to agree."""

from __future__ import annotations

import io
from contextlib import redirect_stderr, redirect_stdout
from pathlib import Path
from typing import Any

from local_nodes import BIN

from histories.ledger import Outcome, Workshop
from scribe_ledger.verify.command import main


def in_python(*arguments: object) -> Outcome:
    """In this process, which saves most of the time."""
    with redirect_stdout(io.StringIO()) as printed, redirect_stderr(io.StringIO()) as said:
        code = main(list(map(str, arguments)))
    return Outcome(code, printed.getvalue(), said.getvalue())


def comparable(outcome: Outcome) -> dict[str, Any]:
    """Each verifier has its own words for a problem, and for what is not covered."""
    verdict = outcome.verdict
    return verdict | {
        "code": outcome.code,
        "problem": "problem" in verdict,
        "not_covered": len(verdict.get("not_covered", [])),
    }


def verify(shop: Workshop, bundle: Path, *flags: object) -> Outcome:
    """Return the outcome of `scribe verify`, and report where another verifier differs from it."""
    first = shop.scribe("verify", bundle, *flags)
    others = {"scribe-verify": shop.run(BIN / "scribe-verify", bundle, "--format=json", *flags)}
    # Python's command does not read receipts.
    if bundle.is_dir():
        others["Python"] = in_python(bundle, "--format=json", *flags)
    for name, other in others.items():
        ours, theirs = comparable(first), comparable(other)
        fields = [field for field in ours | theirs if ours.get(field, ...) != theirs.get(field, ...)]
        if fields:
            seen = {field: (ours.get(field, ...), theirs.get(field, ...)) for field in fields}
            shop.report.fail(f"expected that scribe and {name} agree on {bundle.name}; saw {seen}")
    return first
