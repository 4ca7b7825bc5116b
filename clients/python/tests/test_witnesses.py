"""A ledger whose checkpoints a witness cosigns."""

import subprocess
import urllib.request
from pathlib import Path
from typing import Iterator, Tuple

import pytest
from conftest import Connect
from nodes import PROGRAM, Node, free_ports, wait_for

from scribe_ledger import Quorum, Receipt, Undecided, VerificationError, VerifierKey, WitnessKey

SCRIBE = PROGRAM.with_name("scribe")


@pytest.fixture(scope="module")
def witnessed(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Tuple[Node, str]]:
    """A node, and the key of its witness."""
    directory: Path = tmp_path_factory.mktemp("witnessed")
    witness = [str(SCRIBE), "witness", "--dir", str(directory / "witness")]
    key = subprocess.check_output([*witness, "--name", "example.com/w", "--print-key"], text=True).strip()
    (port,) = free_ports(1)
    address = f"http://127.0.0.1:{port}"
    environment = {"SCRIBE_LEDGER_WITNESSES": f"{key} {address}", "SCRIBE_LEDGER_KEY_PROOFS": "true"}
    node = Node(directory, environment=environment).ready()
    witness += ["--listen", f"127.0.0.1:{port}", "--log", node.url]
    process = subprocess.Popen(witness, stderr=subprocess.DEVNULL)
    wait_for(lambda: urllib.request.urlopen(address, timeout=5).status == 200)
    yield node, key
    process.kill()
    process.wait()
    node.stop()


def test_what_is_written_and_read_is_cosigned(witnessed: Tuple[Node, str], connect: Connect) -> None:
    node, key = witnessed
    ledger = connect(node.url, verify=True, witnesses=[key])
    written = ledger.put("k", "v")
    record = ledger.get("k")
    assert record is not None
    assert record.text == "v"
    quorum = Quorum([WitnessKey.parse(key)])
    keys = [VerifierKey.parse(each) for each in node.json("/api/v1/keys")["keys"]]
    checkpoint = Receipt.parse(written.receipts[0]).verify(keys, b"k", b"v", quorum)
    assert len(quorum.check(ledger.checkpoint().note)) == 1
    assert checkpoint.size > written.seq


def test_the_newest_value_is_proven_under_fresh_cosignatures(witnessed: Tuple[Node, str], connect: Connect) -> None:
    node, key = witnessed
    connect(node.url).batch([("fresh", str(n)) for n in range(300)])
    record = connect(node.url, verify=True, complete=True, witnesses=[key], max_age=60).get("fresh")
    assert record is not None
    assert record.text == "299"


def test_a_stream_is_read_by_digests_under_fresh_cosignatures(witnessed: Tuple[Node, str], connect: Connect) -> None:
    node, key = witnessed
    values = [b"%d" % n for n in range(600)]
    start = connect(node.url).append("audit", values).seq
    ledger = connect(node.url, verify=True, digests=True, witnesses=[key], max_age=60)
    events = ledger.events("audit", start=start + 1, end=start + 600, contains="9", page=100, closed=True)
    assert [event.value for event in events] == [value for value in values if b"9" in value]


def test_cosignatures_of_others_do_not_do(
    witnessed: Tuple[Node, str], connect: Connect, monkeypatch: pytest.MonkeyPatch
) -> None:
    node, key = witnessed
    monkeypatch.setattr("scribe_ledger.verifying._WITNESSES_SECONDS", 0.5)
    stranger = "witness.example/a+3cc0854b+BIqI4910CfGV/VLbLTy6XXLKZwm/HZQSG/N0iAG0D29c"
    either = connect(node.url, verify=True, witnesses=[key, stranger], quorum=1)
    assert either.checkpoint().size >= 0
    both = connect(node.url, verify=True, witnesses=[key, stranger])
    with pytest.raises(Undecided, match="1 of 2 witnesses"):
        both.checkpoint()
    assert issubclass(Undecided, VerificationError)


def test_policies_that_cannot_be_meant_are_refused(connect: Connect) -> None:
    for options in ({"witnesses": ["x"]}, {"verify": True, "quorum": 1}):
        with pytest.raises(ValueError, match="witnesses"):
            connect("http://127.0.0.1:1", **options)
