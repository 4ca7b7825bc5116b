"""Both clients after a lost signing key and after a restore, against real nodes."""

import json
import shutil
import subprocess
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path
from typing import Callable, Dict, Iterator, List

import pytest
from lies.players import JavaScript, Outcome, Player, python
from nodes import PROGRAM, Node

from scribe_ledger import Client, Receipt, Undecided, UnknownSigner, VerificationError

Ledgers = Dict[str, Node]
Visit = Callable[[str, List[str]], Outcome]


def _keys(node: Node) -> List[str]:
    return list(node.json("/api/v1/keys")["keys"])


def _name_and_id(key: str) -> str:
    return "+".join(key.split("+")[:2])


def _write(node: Node, count: int) -> None:
    with Client(node.url, verify=True, state=node.data.with_name("state.json")) as ledger:
        ledger.batch([("key", "value")] * count)


def _scribe(*arguments: object) -> None:
    subprocess.run([PROGRAM.with_name("scribe"), *map(str, arguments)], check=True, capture_output=True)


@pytest.fixture(scope="module")
def ledgers(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Ledgers]:
    directory = tmp_path_factory.mktemp("new-keys")
    nodes: Ledgers = {}
    with ExitStack() as stack:

        def start(name: str, count: int) -> Node:
            node = nodes[name] = Node(directory / name)
            stack.callback(node.kill)
            _write(node.ready(), count)
            return node

        original = start("original", 2)
        _scribe("backup", "--server", original.url, "--to", directory / "early")
        _write(original, 10)
        _scribe("backup", "--server", original.url, "--to", directory / "whole")
        for name, backup, count in [("restored", "whole", 1), ("shorter", "early", 1), ("regrown", "early", 20)]:
            _scribe("restore", "--from", directory / backup, "--data-dir", directory / name / "data")
            start(name, count)
        original.stop()
        shutil.copytree(original.data, directory / "rekeyed/data", ignore=shutil.ignore_patterns("signing.key"))
        original.start()
        original.ready()
        start("rekeyed", 1)
        start("unrelated", 1)
        yield nodes


@pytest.fixture(scope="module", params=["python", "javascript"])
def player(request: pytest.FixtureRequest) -> Iterator[Player]:
    if request.param == "python":
        yield python
        return
    if not shutil.which("node"):
        pytest.skip("Node.js is not installed")
    javascript = JavaScript()
    with javascript.process:
        yield javascript


@pytest.fixture(params=["default state", "named state"])
def visit(request: pytest.FixtureRequest, ledgers: Ledgers, player: Player, tmp_path: Path) -> Visit:
    """Asks a ledger for its checkpoint, as an auditor who has seen the original."""
    state = {"state": str(tmp_path / "state.json")} if request.param == "named state" else {}

    def visited(name: str, keys: List[str]) -> Outcome:
        call = {"url": ledgers[name].url, "home": str(tmp_path), "patient": False, "method": "checkpoint"}
        return player({**call, "client": {"verify": True, "keys": keys, **state}})

    assert not visited("original", []).error
    return visited


@pytest.mark.parametrize("name", ["rekeyed", "restored"])
def test_a_new_key_is_named_and_then_accepted(ledgers: Ledgers, visit: Visit, name: str) -> None:
    old = _keys(ledgers["original"])
    (new,) = set(_keys(ledgers[name])) - set(old)
    outcome = visit(name, old)
    assert (outcome.error, outcome.evidence) == ("Undecided", None), outcome.message
    assert f"the unknown key {_name_and_id(new)}." in outcome.message
    for keys in ([*old, new], [new], []):
        outcome = visit(name, keys)
        assert not outcome.error, outcome.message


@pytest.mark.parametrize(("name", "says"), [("shorter", "has lost records"), ("regrown", "history has changed")])
def test_lost_records_are_a_contradiction_whoever_signs(ledgers: Ledgers, visit: Visit, name: str, says: str) -> None:
    old, new = _keys(ledgers["original"]), _keys(ledgers[name])
    for keys in (old, old + new, new + old):
        outcome = visit(name, keys)
        assert outcome.error == "VerificationError", outcome.message
        assert says in outcome.message
        assert outcome.evidence
    assert not visit("original", old).error


@pytest.mark.parametrize("visit", ["default state"], indirect=True)
def test_ledgers_of_one_epoch_are_remembered_apart(ledgers: Ledgers, visit: Visit) -> None:
    assert not visit("unrelated", _keys(ledgers["original"]) + _keys(ledgers["unrelated"])).error


@pytest.mark.parametrize("visit", ["named state"], indirect=True)
def test_a_retired_key_verifies_only_the_kept_checkpoint(ledgers: Ledgers, visit: Visit, tmp_path: Path) -> None:
    path = tmp_path / "state.json"
    state = json.loads(path.read_text())
    path.write_text(json.dumps({**state, "keys": [], "retired": state["keys"]}))
    assert "unknown key" in visit("original", []).message
    assert visit("regrown", _keys(ledgers["regrown"])).error == "VerificationError"
    assert not visit("restored", _keys(ledgers["restored"])).error


def test_a_receipts_hashes_are_checked_before_its_signer(node: Node, tmp_path: Path) -> None:
    with Client(node.url, verify=True, state=tmp_path / "state.json") as ledger:
        receipt = Receipt.parse(ledger.put("signed", "value").receipts[0])
    with pytest.raises(UnknownSigner) as unknown:
        receipt.verify([], b"signed", b"value")
    assert list(unknown.value.signers) == [_name_and_id(key) for key in _keys(node)]
    for forged, value in [(receipt, b"other"), (replace(receipt, hashes=(bytes(32),)), b"value")]:
        with pytest.raises(VerificationError) as caught:
            forged.verify([], b"signed", value)
        assert not isinstance(caught.value, Undecided)
