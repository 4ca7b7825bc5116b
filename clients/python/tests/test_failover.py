"""Three nodes whose leader is killed while clients write, read and watch."""

import socket
from itertools import islice
from pathlib import Path
from threading import Thread
from typing import Iterator, List

import pytest
from conftest import Connect
from nodes import Node, cluster, leader_of

from scribe_ledger import ServerError

_WRITES = 120


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[List[Node]]:
    nodes = cluster(tmp_path_factory.mktemp("cluster"))
    yield nodes
    for node in nodes:
        node.stop()


@pytest.mark.parametrize("verify", [False, True], ids=["plain", "verified"])
def test_each_write_happens_once_though_the_leader_dies(
    connect: Connect, nodes: List[Node], tmp_path: Path, verify: bool
) -> None:
    leader = leader_of(nodes)
    ledger = connect([leader.url, *(node.url for node in nodes if node is not leader)], verify=verify)
    prefix = f"{tmp_path.name}/"
    first = ledger.put(prefix, "before").seq
    watch = ledger.watch(prefix, start=first)
    assert next(watch).text == "before"
    killing = Thread(target=leader.kill)
    for n in range(_WRITES):
        if n == _WRITES // 3:
            killing.start()
        if n % 2:
            ledger.put(f"{prefix}{n:03}", str(n))
        else:
            ledger.batch([(f"{prefix}{n:03}", str(n)), (f"{prefix}gone", None)])
    killing.join()
    try:
        puts = (record for record in watch if record.value is not None)
        assert [record.text for record in islice(puts, _WRITES)] == [str(n) for n in range(_WRITES)]
        assert len(list(ledger.history(f"{prefix}gone"))) == _WRITES // 2
        assert [record.text for record in ledger.scan(prefix)][1:] == [str(n) for n in range(_WRITES)]
    finally:
        watch.close()
        leader.start()
        leader.ready()


def test_a_search_goes_on_at_another_member(connect: Connect, nodes: List[Node], tmp_path: Path) -> None:
    leader = leader_of(nodes)
    follower = next(node for node in nodes if node is not leader)
    ledger = connect([follower.url, leader.url])
    values = [str(n) for n in range(50)]
    ledger.append(tmp_path.name, values)
    query = f'{{stream="{tmp_path.name}"}}'
    oldest, newest = ledger.search(query, page=7), ledger.search(query, order="desc", page=7)
    found = [[next(search).text] for search in (oldest, newest)]
    follower.kill()
    try:
        ledger.append(tmp_path.name, ["after the searches began"])
        assert found[0] + [event.text for event in oldest] == values
        assert found[1] + [event.text for event in newest] == values[::-1]
    finally:
        follower.start()
        follower.ready()


def test_a_retry_that_runs_out_of_time_keeps_the_reason_of_the_refusal_before_it(connect: Connect) -> None:
    body = b'{"type":"unavailable","detail":"the disk is full"}'

    def refuse_once() -> None:
        with server.accept()[0] as connection:
            connection.recv(65536)
            connection.sendall(b"HTTP/1.1 503 \r\nConnection: close\r\nContent-Length: %d\r\n\r\n" % len(body) + body)

    with socket.create_server(("127.0.0.1", 0)) as server:
        Thread(target=refuse_once).start()
        ledger = connect(f"http://127.0.0.1:{server.getsockname()[1]}", timeout=1.5)
        with pytest.raises(ServerError, match="the disk is full"):
            ledger.get("door")
