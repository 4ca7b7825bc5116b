"""The table of lies and of awkward honest situations, played against Python, JavaScript and ``scribe``."""

import re
import shutil
from contextlib import ExitStack
from typing import Any, Dict, Iterator, List, Tuple

import pytest
from lies.answers import forgeries
from lies.players import JavaScript, Outcome, Player, python, python_asyncio, scribe
from lies.scripts import Faults, Playback, Tape, first_of
from lies.world import TABLE, World
from nodes import ROOT

CALLS, SITUATIONS = TABLE["calls"], TABLE["situations"]


@pytest.fixture(scope="module")
def world(tmp_path_factory: pytest.TempPathFactory) -> Iterator[World]:
    with ExitStack() as stack:
        yield World(tmp_path_factory.mktemp("lies"), stack)


@pytest.fixture(scope="module")
def javascript() -> Iterator[Player]:
    if not shutil.which("node"):
        pytest.skip("Node.js is not installed")
    player = JavaScript()
    with player.process:
        yield player


@pytest.fixture
def player(request: pytest.FixtureRequest) -> Any:
    players = {"python": python, "asyncio": python_asyncio, "scribe": scribe}
    return players.get(request.param) or request.getfixturevalue(request.param)


def _players(name: str, *more: str) -> List[str]:
    return ["scribe"] if "commands" in CALLS[name] else ["python", "javascript", *more]


def _is_deceived(outcome: Outcome, truth: Outcome) -> bool:
    items = truth.items[: len(outcome.items)] if outcome.error else truth.items
    return outcome.items != items or outcome.senders != truth.senders[: len(outcome.senders)]


def _lies(world: World, name: str, tape: Tape) -> Iterator[Tuple[str, Tape]]:
    """Each lie as ``KIND FIELD HOW``, with the response that it replaces."""
    call = CALLS[name]
    tapes = {"older": world.older[name], "swapped": world.record({**call, **call.get("other", {})})}
    for key, answer in list(tape.items()):
        if key[0] in call["forge"]:
            donors = {how: first_of(each, key[0], key[2]) for how, each in tapes.items()}
            for lie, forged in forgeries(answer, {how: donor for how, donor in donors.items() if donor}):
                yield f"{key[0]} {lie}", {key: forged}


@pytest.mark.parametrize(
    ("name", "player"),
    [(name, each) for name in CALLS if CALLS[name]["forge"] for each in _players(name)],
    indirect=["player"],
)
def test_only_the_listed_forgeries_are_accepted(world: World, name: str, player: Player) -> None:
    call = CALLS[name]
    tape: Tape = {}
    world.reset(call)
    truth = world.play(player, call, Playback(world.node, tape), patient=True)
    assert bool(truth.items) != call.get("is_absent", False), truth.message
    assert not truth.error, truth.message
    assert set(call["forge"]) <= {key[0] for key in tape}
    accepted = []
    for lie, forged in _lies(world, name, tape):
        world.reset(call)
        outcome = world.play(player, call, Playback(world.node, tape, forged))
        # A ServerError tells the caller that nothing was written.
        if _is_deceived(outcome, truth) or (lie.startswith("write") and outcome.error == "ServerError"):
            accepted.append(lie)
    listed = call.get("accepted", {})
    assert [lie for lie in accepted if not any(re.fullmatch(pattern, lie) for pattern in listed)] == []
    assert [pattern for pattern in listed if not any(re.fullmatch(pattern, lie) for lie in accepted)] == []


@pytest.mark.parametrize(
    ("title", "name", "player"),
    [
        (title, name, each)
        for title, row in SITUATIONS.items()
        for name in row["calls"]
        for each in _players(name, *(["asyncio"] if name == row["calls"][0] else []))
    ],
    indirect=["player"],
)
def test_situation(world: World, title: str, name: str, player: Player) -> None:
    row = SITUATIONS[title]
    world.reset(row)
    for step in row["steps"]:
        call = {**CALLS[name], **step}
        faults = Faults(world.nodes, world.resolve(step.get("relay", {})), world.older[name])
        outcome = world.play(player, call, faults, step.get("patient", False))
        world.names["idempotency_key"] = outcome.idempotency_key
        if player is scribe:
            assert (outcome.error or "exit 0") == f"exit {step.get('exit', 0)}", outcome.message
        else:
            _check_step(world.resolve(step), outcome)
        if "sent" in step:
            assert faults.asked["write"] == step["sent"]


def _check_step(step: Dict[str, Any], outcome: Outcome) -> None:
    assert outcome.error == step.get("error"), outcome.message
    assert step.get("says", "") in outcome.message
    assert bool(outcome.evidence) == (outcome.error == "VerificationError")
    if outcome.error:
        assert outcome.items == []
    # These ledgers have removed nothing.
    assert not outcome.is_proven
    assert outcome.warned == step.get("warned", False)
    if "count" in step:
        assert len(outcome.items) == step["count"]
    if "sender" in step:
        assert set(outcome.senders) == {step["sender"]}
    if "claimed_sender" in step:
        assert step["claimed_sender"] in outcome.claimed_senders
    if "replayed" in step:
        assert outcome.items[2] == step["replayed"]
    if step.get("receipts"):
        assert outcome.receipts


def test_the_manual_lists_exactly_what_is_accepted() -> None:
    section = (ROOT / "docs/clients.md").read_text().split("## What is not proven\n")[1].split("\n## ")[0]
    limits = {limit for call in CALLS.values() for limit in call.get("accepted", {}).values()}
    limits |= {row["accepted"] for row in SITUATIONS.values() if "accepted" in row}
    assert set(re.findall(r"^\| \*\*(.+?)\*\*", section, re.MULTILINE)) == limits
