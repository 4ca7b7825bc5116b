"""What a client keeps between calls: the state file, and connections across a fork."""

import asyncio
import json
import multiprocessing
from pathlib import Path
from typing import Callable

import pytest
from conftest import Connect
from nodes import ROOT, Node

from scribe_ledger import AsyncClient, Client, NoAnswer, ScribeError, Undecided
from scribe_ledger.servers import _path, address_of
from scribe_ledger.transport import Server


def test_all_spellings_of_a_url_name_the_file_of_the_command_line() -> None:
    for file, urls in json.loads((ROOT / "clients/vectors/servers.json").read_text()).items():
        assert {_path(address_of(Server.parse(url, None))).name for url in urls} == {file}


def test_what_is_remembered_is_that_of_the_command_line(connect: Connect, node: Node, tmp_path: Path) -> None:
    connect(node.url, verify=True).put("key", "value")
    state = json.loads((tmp_path / "state.json").read_text())
    assert sorted(state) == ["checkpoint", "format", "keys", "origin"]
    (tmp_path / "state.json").write_text(json.dumps({**state, "origin": "another", "checkpoint": "x"}))
    with pytest.raises(Undecided, match="restore it"):
        connect(node.url, verify=True).put("key", "value")


def test_a_state_file_that_stops_working_hides_no_write(connect: Connect, node: Node, tmp_path: Path) -> None:
    ledger = connect(node.url, verify=True)
    ledger.put("unremembered", "1")
    (tmp_path / "state.json.lock").unlink()
    (tmp_path / "state.json.lock").mkdir()
    with pytest.raises(NoAnswer, match="may have happened"):
        ledger.put("unremembered", "2")
    with pytest.raises(ScribeError, match=r"^cannot use the state file"):
        ledger.put("unremembered", "3")
    assert next(connect(node.url).scan("unremembered")).text == "2"


def _in_four_children(work: Callable[[str], None]) -> None:
    children = [
        multiprocessing.get_context("fork").Process(target=work, args=(f"fork/{n}",), daemon=True) for n in range(4)
    ]
    for child in children:
        child.start()
    for child in children:
        child.join(60)
    assert [child.exitcode for child in children] == [0] * 4


@pytest.mark.parametrize("verify", [False, True])
def test_forked_children_get_their_own_responses(node: Node, tmp_path: Path, verify: bool) -> None:
    with Client(node.url, verify=verify, state=tmp_path / "state.json" if verify else None) as ledger:
        watch = ledger.watch("fork/", start=ledger.put("fork/parent", "").seq)
        next(watch)

        def work(key: str) -> None:
            ledger.put(key, key)
            for _ in range(25):
                record = ledger.get(key)
                assert record
                assert record.text == key
            assert any(record.text == key for record in watch)

        _in_four_children(work)
        assert len({next(watch).key for _ in range(4)}) == 4
        watch.close()


def test_a_forked_child_leaves_the_parents_event_loop_alone(node: Node) -> None:
    ledger, loop = AsyncClient(node.url), asyncio.new_event_loop()

    async def work(key: str) -> None:
        assert not (await ledger.put(key, key)).replayed
        await ledger.close()

    loop.run_until_complete(ledger.put("fork/parent", ""))
    _in_four_children(lambda key: asyncio.run(work(key)))
    loop.run_until_complete(work("fork/parent"))
    loop.close()
