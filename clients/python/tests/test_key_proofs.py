"""``complete=True`` against honest nodes. What it refuses is in the table of lies."""

import random
from pathlib import Path
from typing import Any, Dict, Iterator, List, Optional, Tuple

import pytest
from conftest import Connect
from nodes import Node

from scribe_ledger import AsyncClient, ServerError

ADMIN, TENANT = "a" * 40, "t" * 40


@pytest.fixture(scope="module")
def mapped(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    environment = {
        "SCRIBE_LEDGER_KEY_PROOFS": "true",
        "SCRIBE_SECURITY_AUTH_ENABLED": "true",
        "SCRIBE_SECURITY_AUTH_API_KEYS": f"ops:admin:{ADMIN},app:read-only@mine/+proofs:{TENANT}",
    }
    node = Node(tmp_path_factory.mktemp("mapped"), environment=environment)
    yield node.ready()
    node.stop()


def test_reads_agree_with_a_model_from_an_empty_ledger_on(connect: Connect, tmp_path: Path) -> None:
    node = Node(tmp_path, environment={"SCRIBE_LEDGER_KEY_PROOFS": "true"}).ready()
    try:
        writer, ledger = connect(node.url), connect(node.url, verify=True, complete=True)
        chance, keys = random.Random(1), [f"key/{n}" for n in range(40)]
        model: Dict[str, List[Tuple[int, Optional[bytes]]]] = {key: [] for key in [*keys, "never"]}
        size = 0
        for count in (0, 1, 254, 1, 1, 400):
            operations = [(chance.choice(keys), chance.choice([None, b"", b"%d" % n])) for n in range(count)]
            if operations:
                size = writer.batch(operations).seq + count
            for seq, (key, value) in enumerate(operations, size - count):
                model[key].insert(0, (seq, value))
            for key in [*chance.sample(keys, 3), "never"]:
                assert [(each.seq, each.value) for each in ledger.history(key)] == model[key]
                for at in (None, chance.randrange(size)) if size else (None,):
                    newest = next((each for each in model[key] if at is None or each[0] <= at), (0, None))
                    record = ledger.get(key, at=at)
                    assert (record and (record.seq, record.value)) == (None if newest[1] is None else newest)
        with pytest.raises(ServerError, match="400"):
            ledger.get("never", at=10_000)
    finally:
        node.stop()


def test_a_tenant_reads_a_long_history_with_few_requests(
    mapped: Node, connect: Connect, monkeypatch: pytest.MonkeyPatch
) -> None:
    connect(mapped.url, api_key=ADMIN).batch([("mine/long", str(n)) for n in range(2_300)])
    paths, get = [], AsyncClient._get

    def counted(client: AsyncClient, path: str, *headers: Any) -> Any:
        paths.append(path)
        return get(client, path, *headers)

    monkeypatch.setattr(AsyncClient, "_get", counted)
    tenant = connect(mapped.url, api_key=TENANT, verify=True, complete=True)
    assert [each.text for each in tenant.history("mine/long")][:2_300] == [str(n) for n in reversed(range(2_300))]
    assert len(paths) < 80
    record = tenant.get("mine/long", consistency="stale")
    assert record
    assert record.text == "2299"
    assert tenant.get("mine/never") is None


def test_a_history_of_large_values_is_whole(mapped: Node, connect: Connect, tmp_path: Path) -> None:
    ledger = connect(mapped.url, api_key=ADMIN, verify=True, complete=True)
    # Together they are more than a page of a history may have.
    seqs = [ledger.put(tmp_path.name, bytes([n]) * (3 << 20)).seq for n in range(3)]
    assert [each.seq for each in ledger.history(tmp_path.name)] == seqs[::-1]


def test_options_that_cannot_be_meant_are_refused(connect: Connect, nobody: str) -> None:
    with pytest.raises(ValueError, match="needs verify"):
        connect(nobody, complete=True)
    with pytest.raises(ValueError, match="max_age"):
        connect(nobody, verify=True, complete=True, max_age=60)
    with pytest.raises(ValueError, match="position"):
        connect(nobody, verify=True, complete=True).get("key", at=-1)
