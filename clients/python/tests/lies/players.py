"""The verifiers under test. Each makes one call of the table, with a new client, and reports what its user got."""

import json
import os
import subprocess
import warnings
from contextlib import ExitStack
from dataclasses import astuple, dataclass, field
from itertools import islice
from pathlib import Path
from typing import Any, Callable, Dict, Iterator, List, Optional
from unittest.mock import patch

from conftest import Looped
from nodes import PROGRAM, ROOT

from scribe_ledger import Checkpoint, Client, OpenRangeWarning, ScribeError, Undecided, Written

from .relay import WATCHED

#: A call of the table, with ``url``, ``home`` for remembered state, and ``patient``: whether to wait out a lag.
Call = Dict[str, Any]


@dataclass
class Outcome:
    #: What the user was handed, also before an error.
    items: List[Any] = field(default_factory=list)
    receipts: List[str] = field(default_factory=list)
    #: Of each item of a loop.
    senders: List[Optional[str]] = field(default_factory=list)
    claimed_senders: List[Optional[str]] = field(default_factory=list)
    #: Whether the user was warned that nothing closes the range.
    warned: bool = False
    #: Whether a mark or the error calls a removal proven.
    is_proven: bool = False
    #: The class of a ``ScribeError``, ``exit N``, or ``crash``.
    error: Optional[str] = None
    message: str = ""
    evidence: Optional[str] = None
    idempotency_key: Optional[str] = None


Player = Callable[[Call], Outcome]


def python(call: Call, kind: Any = Client) -> Outcome:
    outcome = Outcome()
    with ExitStack() as stack:
        stack.enter_context(patch.dict(os.environ, XDG_CONFIG_HOME=call["home"]))
        if not call["patient"]:
            stack.enter_context(patch.multiple("scribe_ledger.verifying", _LAG_SECONDS=0, _WITNESSES_SECONDS=0))
        caught = stack.enter_context(warnings.catch_warnings(record=True))
        warnings.simplefilter("always")
        ledger = kind(call["url"], **call["client"])
        stack.callback(ledger.close if kind is Client else ledger.end)
        try:
            result = getattr(ledger, call["method"])(*call.get("args", []), **call.get("options", {}))
            if isinstance(result, Written):
                outcome.items, outcome.receipts = [result.seq, result.count, result.replayed], list(result.receipts)
            elif isinstance(result, Checkpoint):
                outcome.items = [result.origin, result.size, result.root]
            elif isinstance(result, Iterator):
                stack.callback(result.close)  # type: ignore[attr-defined]
                for item in islice(result, WATCHED if call["method"] in ("watch", "follow") else 100):
                    outcome.items.append(astuple(item))
                    outcome.is_proven |= bool(getattr(item, "erased", None) and item.erased.is_proven)
                    outcome.senders.append(getattr(item, "sender", None))
                    outcome.claimed_senders.append(getattr(item, "claimed_sender", None))
            elif result:
                outcome.items = [astuple(result)]
        except ScribeError as error:
            outcome.error = "Undecided" if isinstance(error, Undecided) else type(error).__name__
            outcome.message = str(error)
            outcome.is_proven = getattr(error, "is_proven", False)
            outcome.evidence = getattr(error, "evidence", None)
            outcome.idempotency_key = getattr(error, "idempotency_key", None)
        outcome.warned = any(each.category is OpenRangeWarning for each in caught)
    return outcome


def python_asyncio(call: Call) -> Outcome:
    return python(call, Looped)


class JavaScript:
    """One Node.js process, which takes a call on each line."""

    def __init__(self) -> None:
        command = ["node", str(ROOT / "clients/js/test/player.js"), str(WATCHED)]
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def __call__(self, call: Call) -> Outcome:
        assert self.process.stdout
        print(json.dumps(call), file=self.process.stdin, flush=True)
        return Outcome(**json.loads(self.process.stdout.readline()))


def scribe(call: Call) -> Outcome:
    client = call["client"]
    environment = {"XDG_CONFIG_HOME": call["home"], "SCRIBE_SERVER": call["url"], "SCRIBE_API_KEY": client["api_key"]}
    for line in call["commands"]:
        command = [os.path.abspath(PROGRAM.with_name("scribe")), *line.split(), "--format", "json"]
        if command[1] != "export":
            command += [f"--key={key}" for key in client["keys"]]
        done = subprocess.run(command, cwd=call["home"], env=environment, capture_output=True, text=True, timeout=30)
        if done.returncode:
            error = f"exit {done.returncode}" if 0 < done.returncode <= 5 else "crash"
            return Outcome(error=error, message=done.stderr)
    if "result" in call:
        return Outcome(Path(call["home"], call["result"]).read_text().splitlines())
    return Outcome([json.loads(line) for line in done.stdout.splitlines()])
