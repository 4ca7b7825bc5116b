"""The producer's files and its backlog, without a ledger."""

import os
import socket
import sys
from contextlib import suppress
from itertools import accumulate, count
from pathlib import Path
from random import Random
from typing import Any, Callable, List, Optional

import pytest

from scribe_ledger import ScribeError, SpoolFull
from scribe_ledger.producer.answers import doubts_of
from scribe_ledger.producer.backlog import BATCH_BYTES, Backlog
from scribe_ledger.producer.frames import frame_of, read_frames
from scribe_ledger.producer.spool import Spool

DAY = 86_400


def _events(seed: int) -> List[bytes]:
    random = Random(seed)
    return [random.randbytes(random.choice([0, 1, 11, 40])) + b"%d" % n for n in range(6)]


def test_a_frame_has_the_bytes_that_the_other_languages_read() -> None:
    assert frame_of(b"123456789") == bytes.fromhex("09000000 f6ffffff 2639f4cb") + b"123456789"
    assert read_frames(frame_of(b"") * 2, may_be_torn=False) == ([b"", b""], 24, False)


@pytest.mark.parametrize("seed", range(5))
def test_a_tail_that_is_torn_anywhere_is_silent_and_costs_no_whole_event(seed: int) -> None:
    events = [*_events(seed), b"holds a frame: " + frame_of(b"no event") + b"."]
    data, ends = b"".join(map(frame_of, events)), [0, *accumulate(12 + len(event) for event in events)]
    for size in range(len(data)):
        whole = sum(end <= size for end in ends) - 1
        for zeros in (0, 4_096):
            assert read_frames(data[:size] + bytes(zeros), may_be_torn=True) == (events[:whole], ends[whole], False)
        assert read_frames(data[:size], may_be_torn=False).is_damaged == (size not in ends)


@pytest.mark.parametrize("seed", range(5))
def test_damage_at_any_byte_is_noticed_and_costs_only_its_event(seed: int) -> None:
    events, random = [*_events(seed), b"ends in zeros\0\0"], Random(seed)
    data, ends = b"".join(map(frame_of, events)), list(accumulate(12 + len(event) for event in events))
    for at in range(len(data)):
        hit = sum(end <= at for end in ends)
        damaged = data[:at] + bytes([data[at] ^ 1 << random.randrange(8)]) + data[at + 1 :]
        assert read_frames(damaged, may_be_torn=True) == (events[:hit] + events[hit + 1 :], len(data), True)
        if hit < len(events) - 1:
            wiped = data[:at] + bytes(ends[hit] - at) + data[ends[hit] :]
            assert read_frames(wiped, may_be_torn=True) == (events[:hit] + events[hit + 1 :], len(data), True)


def test_zeros_are_a_torn_tail_from_a_frame_or_a_sector_on() -> None:
    data = frame_of(b"first") + frame_of(b"x" * 600)
    for size, is_damaged in (17, False), (512, False), (513, True):
        content = read_frames(data[:size].ljust(len(data), b"\0"), may_be_torn=True)
        assert (content.events, content.is_damaged) == ([b"first"], is_damaged)


def test_an_impossible_length_is_no_torn_tail() -> None:
    assert read_frames(b"\xff" * 4 + bytes(8) + frame_of(b"next"), may_be_torn=True) == ([b"next"], 28, True)


def test_a_frame_within_a_damaged_event_is_no_event() -> None:
    data = frame_of(b"x" + frame_of(b"inner")).replace(b"x", b"y", 1) + frame_of(b"next")
    assert read_frames(data, may_be_torn=True).events == [b"next"]


def _opened(path: Optional[Path], stream: str = "s", bytes_max: int = 1 << 30) -> Backlog:
    backlog = Spool(stream, bytes_max, str(path)) if path else Backlog(stream, bytes_max)
    backlog.open()
    return backlog


def _drained(backlog: Backlog) -> List[bytes]:
    """Takes the events as a sender does, and checks that whoever adopted their file would get the same."""
    events = []
    while batch := backlog.first():
        assert backlog.end(batch, 0)
        content = backlog.read(batch)
        assert content == backlog._read(batch)
        assert not content.is_damaged
        events += content.events
        backlog.remove(batch)
    return events


def _interrupted(call: Callable[[], None], step: int, handler: Callable[[], None]) -> bool:
    """Runs the handler at one of the places where Python can run that of a signal. Says whether there is that step."""
    steps = count()

    def profile(_: Any, event: str, __: Any) -> None:
        if event in ("call", "c_return") and next(steps) == step:
            handler()

    sys.setprofile(profile)
    try:
        call()
    finally:
        sys.setprofile(None)
    return next(steps) > step + 2


@pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning")
@pytest.mark.parametrize("on_disk", [False, True], ids=["memory", "spool"])
@pytest.mark.parametrize("before", [[], [b"1"], [b"1" * (BATCH_BYTES - 20)]], ids=["first", "second", "overflowing"])
@pytest.mark.parametrize("what", ["send", "flush", "close", "raise"])
def test_a_signal_handler_may_interrupt_a_send_anywhere(
    tmp_path: Path, on_disk: bool, before: List[bytes], what: str
) -> None:
    def play(step: int) -> bool:
        backlog = _opened(tmp_path / str(step) if on_disk else None)
        returned, stored = [], []

        def send(event: bytes) -> None:
            with suppress(ScribeError, KeyboardInterrupt):
                backlog.append(event)
                returned.append(event)

        def handler() -> None:
            if what == "raise":
                raise KeyboardInterrupt
            send(b"inner")
            if what == "close":
                backlog.close()
            if what != "send":
                stored.extend(_drained(backlog))

        def outer() -> None:
            with suppress(ScribeError):
                backlog.append(b"outer")
                returned.append(b"outer")

        for event in before:
            send(event)
        is_reached = True
        with suppress(KeyboardInterrupt):
            is_reached = _interrupted(outer, step, handler)
        send(b"after")
        if what != "close" or not backlog.is_closed:
            stored += _drained(backlog)
        backlog.release()
        assert len(set(stored)) == len(stored)
        assert set(returned) <= set(stored)
        assert set(stored) - set(returned) <= ({b"outer"} if what == "raise" else set())
        assert [each for each in stored if each != b"outer"] == [each for each in returned if each != b"outer"]
        assert stored[: len(before)] == before
        assert what == "close" or stored[-1] == b"after"
        return is_reached

    assert next(step for step in count() if not play(step)) > 5


@pytest.mark.parametrize("on_disk", [False, True], ids=["memory", "spool"])
def test_batches_stay_under_a_mebibyte_and_the_backlog_within_its_limit(tmp_path: Path, on_disk: bool) -> None:
    backlog, random = _opened(tmp_path if on_disk else None, bytes_max=12 << 20), Random(1)
    sent: List[bytes] = []
    with suppress(SpoolFull):
        while True:
            event = b"%d" % len(sent) * random.choice([1, 50_000, 300_000, BATCH_BYTES])
            backlog.append(event)
            sent.append(event)
    assert backlog.pending() == sum(len(each) + 12 for each in sent)
    assert backlog.pending() <= 12 << 20 < backlog.pending() + len(event) + 12
    for batch in backlog.batches.values():
        backlog.end(batch, 0)
        assert batch.size < BATCH_BYTES or len(backlog.read(batch).events) == 1
    assert _drained(backlog) == sent
    backlog.append(event)
    backlog.release()


@pytest.mark.parametrize("on_disk", [False, True], ids=["memory", "spool"])
def test_a_batch_of_tiny_events_ends_at_their_number(tmp_path: Path, on_disk: bool) -> None:
    backlog = _opened(tmp_path if on_disk else None, bytes_max=1 << 20)
    for _ in range(32_770):
        backlog.append(b"1")
    backlog.close()
    assert [len(backlog.read(batch).events) for batch in backlog.batches.values()] == [32_768, 2]
    backlog.release()


def test_only_the_dead_are_adopted_oldest_first_and_by_one_adopter(tmp_path: Path) -> None:
    living, first, second, other = (_opened(tmp_path, stream) for stream in "ssso")
    for backlog, event in (living, b"living"), (first, b"first"), (second, b"second"), (other, b"other"):
        backlog.append(event)
        living.append(b"own")
    (tmp_path / "v2@of-a-later-client").mkdir()
    for age, (backlog, created) in enumerate([(second, 2), (first, 1)]):
        assert isinstance(backlog, Spool)
        backlog.abandon()
        part = Path(backlog._own)
        part.rename(part.with_name(f"v1@{created:013}-{age:08}@{part.name.split('@', 2)[2]}"))
    other.abandon()
    rival = _opened(tmp_path)
    assert living.adopt() == rival.adopt() == []
    assert _drained(rival) == []
    assert _drained(living) == [b"first", b"second", b"living", *[b"own"] * 4]
    reports = [str(report).rpartition(", and ")[2] for report in living.adopt(is_last=True)]
    assert reports == ["waits for a producer of stream o", "waits for a newer client"]
    assert living.adopt(is_last=True) == []
    living.release()
    rival.release()
    assert len(list(tmp_path.glob("*.lock"))) == len(list(tmp_path.glob("v1@*"))) == 1


@pytest.mark.skipif(sys.platform != "linux", reason="a long path of a socket needs /proc")
def test_an_owner_in_node_lives_while_its_socket_listens(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    spool, owner = tmp_path / ("long" * 30), "0123456789abcdef"
    part = spool / f"v1@{1:013}-00000000@{owner}@s"
    part.mkdir(parents=True)
    (part / f"{0:012}.events").write_bytes(frame_of(b"whole") + frame_of(b"torn")[:-1])
    monkeypatch.chdir(spool)
    backlog = _opened(spool)
    with socket.socket(socket.AF_UNIX) as lock:
        lock.bind(f"{owner}.lock")
        lock.listen(0)
        for _ in range(3):
            backlog.adopt()
        assert backlog.pending() == 0
    backlog.adopt()
    assert _drained(backlog) == [b"whole"]
    backlog.release()
    assert os.listdir(spool) == []


@pytest.mark.parametrize(
    ("writer", "number", "known_age", "doubt_age", "says"),
    [
        ("unknown", 1, None, None, []),
        ("unknown", 1, None, 6 * DAY, []),
        ("next", 5, 30 * DAY, 30 * DAY, []),
        ("unknown", 1, None, 8 * DAY, ["doubled"]),
        ("unknown", 5, 8 * DAY, 8 * DAY, ["doubled"]),
        ("unknown", 5, 8 * DAY, None, []),
        ("unknown", 5, 0, None, ["lost up to 4 "]),
        ("unknown", 5, 0, 0, ["doubled", "lost up to 4 "]),
        # A rest and an outage have together outlasted the writer's row.
        ("unknown", 5, 8 * DAY, 4 * DAY, []),
        # The ledger has begun to number writes.
        ("unknown", 5, None, 290, []),
        ("unknown", 5, None, 310, ["doubled"]),
        ("unseen=2", 5, 0, 0, ["lost up to 2 "]),
        (None, 1, None, 290, []),
        (None, 1, None, 310, ["doubled"]),
        (None, 1, None, None, []),
    ],
)
def test_an_acknowledgement_is_doubted_only_with_a_reason(
    writer: Optional[str], number: int, known_age: Optional[int], doubt_age: Optional[int], says: List[str]
) -> None:
    reports = doubts_of(writer, number, known_age, doubt_age, "3 events", "s")
    assert len(reports) == len(says)
    assert all(word in report for word, report in zip(says, reports))
