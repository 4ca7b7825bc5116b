"""Every call against a real node, with and without verification."""

import itertools
from typing import Any, Callable, Dict

import pytest
from conftest import Connect
from nodes import Node

from scribe_ledger import Client, NoAnswer, PreconditionFailed, Receipt, ServerError, VerifierKey

_NUMBERS = itertools.count()


@pytest.fixture(params=[False, True], ids=["plain", "verified"])
def ledger(request: pytest.FixtureRequest, connect: Connect, node: Node) -> Client:
    return connect(node.url, verify=request.param)


@pytest.fixture
def name() -> str:
    """A prefix that no other test writes to."""
    return f"test{next(_NUMBERS)}/"


def test_values_are_written_read_and_deleted(ledger: Client, name: str) -> None:
    first = ledger.put(name, "hello")
    record = ledger.get(name)
    assert record is not None
    assert (record.seq, record.key, record.text) == (first.seq, name.encode(), "hello")
    second = ledger.put(name, b"\0\xff")
    ledger.delete(name)
    assert ledger.get(name) is None
    as_of_second = ledger.get(name, at=second.seq)
    assert as_of_second is not None
    assert as_of_second.value == b"\0\xff"
    assert [version.value for version in ledger.history(name)] == [None, b"\0\xff", b"hello"]
    assert list(ledger.history(f"{name}never written")) == []


@pytest.mark.parametrize("key", ["api/v1/kv", ".", "..", "a//b", "/", "%2F", "größe", b"\xff\0", "x" * 1024, " ?#&+"])
def test_any_key_is_a_key(ledger: Client, key: Any) -> None:
    for value in (b"", b"value"):
        seq = ledger.put(key, value).seq
        record = ledger.get(key)
        assert record is not None
        assert (record.seq, record.value) == (seq, value)
        assert next(ledger.history(key)).seq == seq


def test_large_values_travel(ledger: Client, name: str) -> None:
    value = bytes(range(256)) * 4 * 1024 * 8
    start = ledger.put(name, value).seq
    record = ledger.get(name)
    assert record is not None
    assert record.value == value
    assert next(iter(ledger.watch(name, start=start))).value == value


def test_a_write_may_demand_what_the_key_is(ledger: Client, name: str) -> None:
    with pytest.raises(PreconditionFailed):
        ledger.put(name, "1", expect="present")
    seq = ledger.put(name, "1", expect="absent").seq
    with pytest.raises(PreconditionFailed):
        ledger.put(name, "2", expect="absent")
    with pytest.raises(PreconditionFailed):
        ledger.delete(name, expect=seq + 1_000_000)
    ledger.delete(name, expect=seq)


def test_a_repeated_write_happens_once(ledger: Client, name: str) -> None:
    first = ledger.put(name, "paid", idempotency_key=name)
    again = ledger.put(name, "paid", idempotency_key=name)
    assert (again.seq, first.replayed, again.replayed) == (first.seq, False, True)
    with pytest.raises(ServerError) as refusal:
        ledger.put(name, "other", idempotency_key=name)
    assert refusal.value.status == 422


def test_a_batch_is_read_back_in_order(ledger: Client, name: str) -> None:
    pairs = [(f"{name}{n:04}", str(n)) for n in range(700)]
    written = ledger.batch([*pairs, (f"{name}0005", None)])
    assert written.count == 701
    expected = [(key.encode(), value.encode()) for key, value in pairs if value != "5"]
    assert [(record.key, record.value) for record in ledger.scan(name, page=300)] == expected
    some = ledger.scan(name, start=f"{name}0010", end=f"{name}0013")
    assert [record.text for record in some] == ["10", "11", "12"]
    watched = itertools.islice(ledger.watch(name, start=written.seq), 701)
    assert [record.seq for record in watched] == list(range(written.seq, written.seq + 701))


def test_a_watch_sees_what_is_written_later(ledger: Client, connect: Connect, node: Node, name: str) -> None:
    start = ledger.put(f"{name}before", "0").seq
    watch = ledger.watch(name, start=start)
    assert next(watch).text == "0"
    other = connect(node.url)
    for n in range(3):
        other.put(f"{name}{n}", str(n))
        other.put("elsewhere", "unseen")
        assert next(watch).text == str(n)
    other.delete(f"{name}0")
    assert next(watch).value is None


def test_receipts_hold_offline(connect: Connect, node: Node, name: str) -> None:
    keys = node.json("/api/v1/keys")["keys"]
    ledger = connect(node.url, verify=True, keys=keys)
    written = ledger.batch([(name, "first"), (name, "last")])
    first, last = (Receipt.parse(receipt) for receipt in written.receipts)
    known = [VerifierKey.parse(key) for key in keys]
    assert first.verify(known, name.encode(), b"first").size > written.seq + 1
    assert last.verify(known, name.encode(), b"last").size > written.seq + 1


@pytest.mark.parametrize(
    "call",
    [
        lambda ledger: ledger.put("", "value"),
        lambda ledger: ledger.put("x" * 1025, "value"),
        lambda ledger: ledger.put("key", "value", expect="maybe"),
        lambda ledger: ledger.put("key", "value", idempotency_key=""),
        lambda ledger: ledger.put("key", "value", idempotency_key="line\nend"),
        lambda ledger: ledger.put("key", 5),
        lambda ledger: ledger.put("key", [1, 2]),
        lambda ledger: ledger.batch({"de": "Germany"}),
        lambda ledger: ledger.batch([]),
        lambda ledger: ledger.batch([("key", "value"), ("", "value")]),
        lambda ledger: ledger.checkpoint(),
    ],
)
def test_calls_that_make_no_sense_send_nothing(connect: Connect, nobody: str, call: Callable[[Client], Any]) -> None:
    with pytest.raises(ValueError, match=r"."):
        call(connect(nobody))


@pytest.mark.parametrize(
    ("servers", "options"),
    [
        ([], {}),
        ("127.0.0.1:8001", {}),
        ("ftp://127.0.0.1", {}),
        ("http://127.0.0.1:8001/path", {}),
        ("http://127.0.0.1:8001", {"api_key": "line\nend"}),
        ("http://127.0.0.1:8001", {"keys": ["key"]}),
    ],
)
def test_settings_that_make_no_sense_are_refused(connect: Connect, servers: Any, options: Dict[str, Any]) -> None:
    with pytest.raises(ValueError, match=r"."):
        connect(servers, **options)


def test_an_api_key_may_end_as_its_file_does(connect: Connect, nobody: str) -> None:
    with pytest.raises(NoAnswer):
        connect(nobody, api_key="secret\r\n", timeout=0.1).get("key")


def test_a_server_that_is_not_there_is_told_in_time(connect: Connect, nobody: str) -> None:
    with pytest.raises(NoAnswer):
        connect(nobody, timeout=0.3).put("key", "value")
