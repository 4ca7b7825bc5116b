"""Both clients after a lost signing key, after a restore and behind a proxy, against real nodes."""

import json
import shutil
import subprocess
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path
from typing import Callable, Dict, Iterator, List
from urllib.request import Request, urlopen

import pytest
from lies.answers import Answer
from lies.players import JavaScript, Outcome, Player, python
from lies.relay import Relay
from nodes import PROGRAM, Node, free_ports, wait_for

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


@pytest.fixture
def at_one_url(ledgers: Ledgers, player: Player, tmp_path: Path) -> Iterator[Visit]:
    """Asks one URL, behind which the named ledger has replaced the original."""
    with Relay() as relay:

        def visited(name: str, keys: List[str]) -> Outcome:
            relay.script = lambda request: request.send(ledgers[name])
            call = {"url": relay.url, "home": str(tmp_path / "the user's"), "patient": False, "method": "checkpoint"}
            return player({**call, "client": {"verify": True, "keys": keys}})

        try:
            assert not visited("original", []).error
            yield visited
        finally:
            relay.shutdown()


def test_another_ledger_is_undecided_until_it_is_accepted(ledgers: Ledgers, at_one_url: Visit) -> None:
    for keys in ([], _keys(ledgers["unrelated"]), []):
        outcome = at_one_url("unrelated", keys)
        assert outcome.error == "Undecided", outcome.message
    subprocess.run(["sh", "-c", outcome.message.split("`")[1]], check=True)
    assert not at_one_url("unrelated", []).error
    for name in ("original", "restored", "shorter"):
        outcome = at_one_url(name, [])
        assert (outcome.error, "now shows another ledger" in outcome.message) == ("Undecided", True), outcome.message


def test_a_restore_is_compared_with_what_its_url_showed(ledgers: Ledgers, at_one_url: Visit) -> None:
    for name in ("shorter", "regrown"):
        for keys in ([], list(set(_keys(ledgers[name])) - set(_keys(ledgers["original"])))):
            assert at_one_url(name, keys).error == "VerificationError"
    assert "unknown key" in at_one_url("restored", []).message
    new = set(_keys(ledgers["restored"])) - set(_keys(ledgers["original"]))
    assert not at_one_url("restored", list(new)).error
    assert not at_one_url("restored", []).error
    assert at_one_url("original", []).error == "Undecided"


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


def _read_through(player: Player, node: Node, route: str, answer: Answer, home: Path) -> Outcome:
    """Reads a history through a proxy that answers one route itself."""
    with Relay() as relay:
        relay.script = lambda request: answer if request.path.startswith(route) else request.send(node)
        call = {"url": relay.url, "home": str(home), "patient": False, "client": {"verify": True}}
        outcome = player({**call, "method": "history", "args": ["key"]})
        relay.shutdown()
        return outcome


@pytest.mark.parametrize("route", ["/checkpoint", "/api/v1/keys", "/api/v1/proofs", "/tile"])
def test_a_proxys_response_decides_nothing(ledgers: Ledgers, player: Player, tmp_path: Path, route: str) -> None:
    for status, body in [(200, "<h1>Back soon</h1>"), (200, '{"status":"maintenance"}'), (302, ""), (404, "<h1>404")]:
        page = Answer(status, "text/html", {"headers": {}, "body": body})
        outcome = _read_through(player, ledgers["original"], route, page, tmp_path)
        assert (outcome.error, outcome.evidence, outcome.items) == ("Undecided", None, []), outcome.message


def test_first_use_trusts_no_retired_key(ledgers: Ledgers, player: Player, tmp_path: Path) -> None:
    listed = Answer(200, "application/json", {"headers": {}, "body": ledgers["rekeyed"].json("/api/v1/keys")})
    assert _read_through(player, ledgers["original"], "/api/v1/keys", listed, tmp_path).error == "Undecided"
    assert not _read_through(player, ledgers["rekeyed"], "/api/v1/keys", listed, tmp_path).error


def test_a_new_customer_reads_by_a_receipt_that_a_retired_key_has_signed(player: Player, tmp_path: Path) -> None:
    admin, customer, (port,) = "the-long-key-of-the-admin", "the-long-key-of-the-customer", free_ports(1)
    witness = [str(PROGRAM.with_name("scribe")), "witness", "--dir", str(tmp_path / "witness")]
    key = subprocess.check_output([*witness, "--name", "example.com/w", "--print-key"], text=True).strip()
    environment = {
        "SCRIBE_LEDGER_WITNESSES": f"{key} http://127.0.0.1:{port}",
        "SCRIBE_LEDGER_DIGEST_SECS": "1",
        "SCRIBE_SECURITY_AUTH_ENABLED": "true",
        "SCRIBE_SECURITY_AUTH_API_KEYS": f"ops:admin:{admin},customer:evidence@audit/:{customer}",
    }

    def text(path: str) -> str:
        with urlopen(Request(node.url + path, headers={"X-API-Key": admin}), timeout=10) as response:
            return str(response.read().decode())

    with ExitStack() as stack:
        node = Node(tmp_path, environment=environment)
        stack.callback(node.kill)
        witness += ["--listen", f"127.0.0.1:{port}", "--log", node.ready().url]
        stack.callback(stack.enter_context(subprocess.Popen(witness, env={"SCRIBE_API_KEY": admin})).kill)
        ledger = stack.enter_context(Client(node.url, api_key=admin))
        end = ledger.append("audit", ["one", "two"]).seq + 1
        proof = f"/api/v1/proofs/streams/audit?to={end}"
        # The receipt stops changing once the ledger has kept a cosigned checkpoint for it.
        wait_for(lambda: int(text("/checkpoint").split()[1]) > end + 9)
        kept = text(proof)
        node.stop()
        (node.data / "signing.key").unlink()
        node.start()
        node.ready()
        wait_for(lambda: json.loads(text("/api/v1/keys"))["retired"])
        wait_for(lambda: json.loads(text("/api/v1/checkpoints/cosigned"))["checkpoints"])
        assert text(proof) == kept
        call = {"url": node.url, "home": str(tmp_path), "patient": True, "method": "events", "args": ["audit"]}
        client = {"verify": True, "digests": True, "api_key": customer}
        outcome = player({**call, "client": client, "options": {"end": end}})
        assert (outcome.error, len(outcome.items)) == (None, 1), outcome.message
