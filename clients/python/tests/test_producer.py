"""Producers and the log handler against a real node, some behind a relay. scripts/applications kills them."""

import asyncio
import io
import logging
import os
import re
import shlex
import shutil
import stat
import subprocess
import time
from contextlib import suppress
from pathlib import Path
from secrets import token_hex
from threading import Event, Thread
from typing import Any, Iterator, List, Optional

import pytest
from conftest import Connect, texts
from lies.answers import Answer
from lies.relay import Relay, Request
from nodes import ROOT, Node, wait_for

from scribe_ledger import (
    AsyncClient,
    BatchRefused,
    Client,
    LogHandler,
    NoAnswer,
    ScribeError,
    SpoolFull,
)
from scribe_ledger.producer.frames import frame_of


@pytest.fixture(params=["spool", "memory"])
def spool(request: pytest.FixtureRequest, tmp_path: Path) -> Optional[Path]:
    return tmp_path / "spool" if request.param == "spool" else None


@pytest.fixture
def reports() -> Iterator[List[ScribeError]]:
    """A test takes out those that it expects."""
    reports: List[ScribeError] = []
    yield reports
    assert reports == []


@pytest.mark.parametrize("verify", [False, True], ids=["plain", "verified"])
def test_the_events_of_each_thread_are_stored_in_order(
    node: Node, stream: str, spool: Optional[Path], tmp_path: Path, verify: bool, reports: List[ScribeError]
) -> None:
    with Client(node.url, verify=verify, state=tmp_path / "state" if verify else None) as ledger:
        producer = ledger.producer(stream, spool=spool, on_error=reports.append)

        def work(name: str) -> None:
            for n in range(300):
                producer.send(f"{name}{n}" if n % 2 else f"{name}{n}".encode())
                if n % 100 == 0:
                    producer.flush()

        threads = [Thread(target=work, args=(name,)) for name in "abc"]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
    stored = texts(node, stream)
    assert sorted(stored, key=lambda text: text[0]) == [f"{name}{n}" for name in "abc" for n in range(300)]
    assert producer.pending == 0
    assert spool is None or os.listdir(spool) == []
    with pytest.raises(ScribeError, match="closed"):
        producer.send("late")


def test_asyncio_awaits_flush_and_close_without_blocking_its_loop(
    node: Node, relay: Relay, stream: str, spool: Optional[Path]
) -> None:
    is_open = Event()
    relay.script = lambda request: request.send(node) if is_open.wait(30) else None

    async def main() -> None:
        async with AsyncClient(relay.url) as ledger:
            producer = ledger.producer(stream, spool=spool)
            producer.send("")
            with pytest.raises(asyncio.TimeoutError):
                await asyncio.wait_for(producer.flush(), 0.01)
            asyncio.get_running_loop().call_soon(is_open.set)
            await producer.flush()
            assert texts(node, stream) == [""]
            producer.send("by close")

    asyncio.run(main())
    assert texts(node, stream) == ["", "by close"]


def test_what_close_cannot_send_stays_in_the_spool_or_raises(
    node: Node, nobody: str, stream: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, reports: List[ScribeError]
) -> None:
    monkeypatch.chdir(tmp_path)
    ledger = Client(nobody, timeout=0.05)
    kept, lost = (ledger.producer(stream, spool=each, max_bytes=40, on_error=reports.append) for each in ("a/b", None))
    monkeypatch.chdir(tmp_path / "a")
    for producer in kept, lost:
        producer.send("one")
        producer.send("two")
        with pytest.raises(SpoolFull, match="max_bytes"):
            producer.send("three")
        with pytest.raises(NoAnswer, match=r"30 bytes .*12 of framing"):
            producer.flush(timeout=0)
    kept.close()
    assert "stay in the spool" in str(reports.pop())
    with pytest.raises(NoAnswer, match="are lost"):
        ledger.close()
    spool = tmp_path / "a/b"
    assert {stat.S_IMODE(each.stat().st_mode) for each in (spool, *spool.rglob("*"))} == {0o700, 0o600}
    Client(node.url).producer(stream, spool=spool, on_error=reports.append).close()
    assert (texts(node, stream), os.listdir(spool)) == (["one", "two"], [])


@pytest.mark.parametrize(
    "options", [{"spool": ""}, {"spool": True}, {"max_bytes": 0}, {"on_error": asyncio.sleep}, {"stream": "a/b"}]
)
def test_a_producer_that_makes_no_sense_is_refused(connect: Connect, nobody: str, options: Any) -> None:
    with pytest.raises(ValueError, match=r"."):
        connect(nobody).producer(**{"stream": "s", "spool": None, **options})


def test_an_event_that_the_ledger_cannot_store_fails_its_own_send(nobody: str, tmp_path: Path) -> None:
    events: List[Any] = [{"a": 1}, None, "\ud800", bytes((64 << 20) + 1)]
    with Client(nobody).producer("s", spool=tmp_path) as producer:
        for event in events:
            with pytest.raises(ValueError, match=r"."):
                producer.send(event)
        with pytest.raises(ValueError, match=r"^an event must be text"):
            producer.send(events[0])
        assert producer.pending == 0
    (tmp_path / "file").touch()
    with pytest.raises(ScribeError, match="cannot use the spool"):
        Client(nobody).producer("s", spool=tmp_path / "file")


def test_a_batch_is_durable_with_its_number_before_it_is_sent(
    node: Node, relay: Relay, stream: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    steps: List[str] = []
    fsync, rename, unlink = os.fsync, os.rename, os.unlink

    def noted(step: str, result: Any) -> Any:
        steps.append(step)
        return result

    def kind_of(descriptor: int) -> str:
        status = os.fstat(descriptor)
        return "file" if stat.S_ISREG(status.st_mode) else "top" if status.st_ino == tmp_path.stat().st_ino else "part"

    monkeypatch.setattr("scribe_ledger.producer.opening._SYNC_SECONDS", 600)
    monkeypatch.setattr("scribe_ledger.producer.spool.Spool.sync", lambda *_, **__: None)
    monkeypatch.setattr(os, "fsync", lambda descriptor: noted(kind_of(descriptor), fsync(descriptor)))
    monkeypatch.setattr(os, "rename", lambda old, new: noted("rename", rename(old, new)))
    monkeypatch.setattr(os, "unlink", lambda path: noted("unlink", unlink(path)))
    relay.script = lambda request: noted(request.headers["idempotency-key"].split("/", 2)[2], request.send(node))
    with Client(relay.url).producer(stream, spool=tmp_path) as producer:
        for event in "ab":
            producer.send(event)
            producer.flush()
    first, second = "file rename (part top|top part) 1/keep unlink", "file rename part 2/keep unlink"
    assert re.fullmatch(f"{first} {second} part 3 unlink", " ".join(steps))


def test_events_are_synced_while_the_sender_waits_for_a_server(
    node: Node, relay: Relay, stream: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    is_asked, is_open, synced = Event(), Event(), []

    def script(request: Request) -> Answer:
        is_asked.set()
        is_open.wait(100)
        return request.send(node)

    relay.script = script
    with Client(relay.url).producer(stream, spool=tmp_path) as producer:
        producer.send("in flight")
        is_asked.wait(30)
        monkeypatch.setattr(os, "fsync", lambda descriptor: synced.append(os.fstat(descriptor).st_ino))
        producer.send("waits")
        (file,) = tmp_path.glob("*/*.events")
        wait_for(lambda: {file.stat().st_ino, file.parent.stat().st_ino} <= set(synced))
        is_open.set()


def test_a_refused_batch_is_kept_reported_and_raised_and_the_next_goes_on(
    node: Node, relay: Relay, stream: str, spool: Optional[Path], reports: List[Any]
) -> None:
    refusals = [Answer.problem(413, "too-large")]
    relay.script = lambda request: refusals.pop() if refusals else request.send(node)
    with Client(relay.url).producer(stream, spool=spool, on_error=reports.append) as producer:
        producer.send("refused")
        with pytest.raises(BatchRefused) as refusal:
            producer.flush()
        producer.send("stored")
    assert reports.pop() is refusal.value
    assert (refusal.value.events, texts(node, stream)) == ([b"refused"], ["stored"])
    if spool:
        assert list(spool.glob("*/*")) == [refusal.value.path]
        assert refusal.value.path.read_bytes() == b"\1\0\0\0\7\0\0\0refused"


@pytest.mark.skipif(not shutil.which("curl"), reason="needs curl")
def test_the_command_in_the_report_of_a_refused_batch_stores_it(
    node: Node, relay: Relay, stream: str, tmp_path: Path
) -> None:
    refusals = [Answer.problem(413, "too-large")]
    relay.script = lambda request: refusals.pop() if refusals else request.send(node)
    producer = Client(relay.url).producer(stream, spool=tmp_path / "ann's spool", on_error=lambda _: None)
    producer.send("refused")
    with pytest.raises(BatchRefused, match="with 1 event of") as refusal:
        producer.close()
    subprocess.run([*shlex.split(str(refusal.value).split("`")[1]), "--noproxy", "*"], check=True, capture_output=True)
    assert texts(node, stream) == ["refused"]


def test_any_other_failure_is_retried_under_the_same_number(
    node: Node, relay: Relay, stream: str, monkeypatch: pytest.MonkeyPatch, reports: List[ScribeError]
) -> None:
    monkeypatch.setattr("scribe_ledger.failover._PAUSE_SECONDS_MAX", 0)
    monkeypatch.setattr("scribe_ledger.failover._TOLD_AFTER_SECONDS", 600)
    pages = [Answer(status, "text/html", {"headers": {}, "body": "<html>"}) for status in (200, 302, 400, 413)]
    types = [(400, "tls-required"), (401, ""), (403, ""), (404, ""), (429, ""), (500, ""), (503, "idempotency-full")]
    pages += [Answer.problem(status, "of-a-gateway") for status in (400, 413, 415)]
    failures, keys = [None, *pages, *(Answer.problem(*each) for each in types * 2)], []

    def script(request: Request) -> Optional[Answer]:
        keys.append(request.headers["idempotency-key"])
        answer = request.send(node)
        return failures.pop(0) if failures else answer

    relay.script = script
    with Client(relay.url).producer(stream, spool=None, on_error=reports.append) as producer:
        producer.send("once")
        producer.flush()
        assert (len(keys), len(set(keys))) == (23, 1)
    assert "idempotency-full" in str(reports.pop())
    assert texts(node, stream) == ["once"]


def test_a_lasting_failure_is_reported_whatever_on_error_does(
    nobody: str, monkeypatch: pytest.MonkeyPatch, capfd: Any
) -> None:
    monkeypatch.setattr("scribe_ledger.failover._TOLD_AFTER_SECONDS", 0)
    monkeypatch.setattr("scribe_ledger.failover._TOLD_EVERY_SECONDS", 0)
    errors: List[ScribeError] = []

    def on_error(error: ScribeError) -> None:
        errors.append(error)
        with pytest.raises(NoAnswer):
            producer.flush(timeout=600)
        raise SystemExit

    producer = Client(nobody, timeout=0).producer("s", spool=None, on_error=on_error)
    producer.send("event")
    wait_for(lambda: len(errors) > 1)
    with pytest.raises(NoAnswer, match=nobody):
        producer.close()
    assert f"keeps its events: no answer from {nobody}" in capfd.readouterr().err


def _as_unknown(answer: Answer) -> Answer:
    answer.tree["headers"]["scribe-writer"] = "unknown"
    return answer


def test_a_ledger_that_starts_to_number_and_a_long_rest_cause_no_report(
    node: Node, relay: Relay, stream: str, monkeypatch: pytest.MonkeyPatch, reports: List[ScribeError]
) -> None:
    keys = []

    def script(request: Request) -> Answer:
        keys.append(request.headers["idempotency-key"].split("/", 2)[2])
        if len(keys) <= 2:
            request.headers["idempotency-key"] = "ordinary " + request.headers["idempotency-key"]
        if len(keys) == 5:
            return _as_unknown(request.send(node))
        return request.send(node)

    relay.script = script
    with Client(relay.url).producer(stream, spool=None, on_error=reports.append) as producer:
        for event in "abcde":
            if event == "e":
                monkeypatch.setattr("scribe_ledger.producer.sender.time", lambda: time.time() + 8 * 86_400)
            producer.send(event)
            producer.flush()
    assert keys == ["1/keep", "2/keep", "3/keep", "4/keep", "5/keep", "6"]
    assert texts(node, stream) == list("abcde")


@pytest.mark.parametrize("has_header", [False, True])
def test_an_adopter_takes_an_unknown_writer_for_a_loss_only_if_the_ledger_has_shown_that_it_keeps_it(
    node: Node, relay: Relay, stream: str, tmp_path: Path, has_header: bool
) -> None:
    def script(request: Request) -> Answer:
        if not request.headers["idempotency-key"].endswith("/1/keep"):
            return Answer.problem(503, "no-quorum")
        request.headers["idempotency-key"] = f"scribe-writer/{token_hex(16)}/1" if has_header else token_hex(16)
        return request.send(node)

    relay.script = script
    with Client(relay.url, timeout=0).producer(stream, spool=tmp_path, on_error=lambda _: None) as producer:
        producer.send("a")
        producer.flush(timeout=60)
        producer.send("b")
        wait_for(lambda: any(tmp_path.glob("*/*.batch")))
    said: List[ScribeError] = []
    Client(node.url).producer(stream, spool=tmp_path, on_error=said.append).close()
    assert texts(node, stream) == ["a", "b"]
    assert ["has lost" in str(each) for each in said] == ([False, True] if has_header else [])


def test_a_found_writer_is_closed_only_after_its_last_batch(
    node: Node, relay: Relay, stream: str, tmp_path: Path, reports: List[ScribeError]
) -> None:
    part, writer, keys = tmp_path / f"v1@{1:013}-{1:08}@{1:016}@{stream}", token_hex(16), []
    part.mkdir()
    for number in 1, 2:
        (part / f"{number:012}.{writer}.{number}.{int(time.time() * 1000)}.0.batch").write_bytes(frame_of(b"event"))

    def script(request: Request) -> Answer:
        keys.append(request.headers["idempotency-key"].split("/", 2)[2])
        return request.send(node) if request.body else _as_unknown(request.send(node))

    relay.script = script
    Client(relay.url).producer(stream, spool=tmp_path, on_error=reports.append).close()
    assert keys == ["1/keep", "2/keep", "3"]
    assert "has lost up to 2 " in str(reports.pop())


@pytest.mark.parametrize("is_refused", [False, True])
@pytest.mark.parametrize("is_restored", [False, True])
def test_a_writer_is_closed_also_after_a_refusal_and_the_answer_shows_a_restore(
    node: Node, relay: Relay, stream: str, is_refused: bool, is_restored: bool, reports: List[ScribeError]
) -> None:
    keys = []

    def script(request: Request) -> Answer:
        keys.append(request.headers["idempotency-key"].split("/", 2)[2])
        if is_refused and len(keys) == 2:
            return Answer.problem(413, "too-large")
        return _as_unknown(request.send(node)) if is_restored and not request.body else request.send(node)

    relay.script = script
    with Client(relay.url).producer(stream, spool=None, on_error=reports.append) as producer:
        for event in "ab":
            producer.send(event)
            with suppress(BatchRefused):
                producer.flush()
    assert keys == ["1/keep", "2/keep", "3"]
    assert not is_restored or f"has lost up to {2 - is_refused} " in str(reports.pop())
    assert not is_refused or isinstance(reports.pop(), BatchRefused)


@pytest.mark.parametrize("servers", [1, 3])
def test_a_restore_shows_at_close_although_it_has_broken_the_connection(
    node: Node,
    relay: Relay,
    nobody: str,
    stream: str,
    servers: int,
    reports: List[ScribeError],
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    for name in "sender.CLOSING_SECONDS", "sender._CLOSING_ATTEMPT_SECONDS", "opening.CLOSING_SECONDS":
        monkeypatch.setattr(f"scribe_ledger.producer.{name}", 60)
    monkeypatch.setattr("scribe_ledger.producer.sender.time", lambda: 86_400.0)
    relay.script = lambda request: request.send(node)
    with Client([relay.url, nobody, nobody][:servers]).producer(
        stream, spool=None, on_error=reports.append
    ) as producer:
        producer.send("lost")
        producer.flush()
        breaks = [None]
        relay.script = lambda request: breaks.pop() if breaks else _as_unknown(request.send(node))
    assert re.search(f"lost up to 1 acknowledged batch of stream {stream},.* 1970-01-02T00:00:00Z", str(reports.pop()))


def test_a_deleted_spool_comes_back_and_loses_nothing_in_silence(
    node: Node, relay: Relay, stream: str, tmp_path: Path, reports: List[ScribeError], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("scribe_ledger.producer.backlog._LISTED_BATCHES_MAX", 3)
    is_asked, is_open, spool = Event(), Event(), tmp_path / "spool"

    def script(request: Request) -> Answer:
        is_asked.set()
        is_open.wait(30)
        return request.send(node)

    relay.script = script
    with Client(relay.url).producer(stream, spool=spool, on_error=reports.append) as producer:
        producer.send("in flight")
        is_asked.wait(30)
        # The backlog has two of these in memory, too.
        large = [f"{n:600000}" for n in range(3)]
        for event in large:
            producer.send(event)
        shutil.rmtree(spool.rename(tmp_path / "deleted"))
        is_open.set()
        with pytest.raises(ScribeError, match=r"600012 bytes .* are lost"):
            producer.flush()
        producer.send("afterwards")
        assert len(list(spool.glob("*.lock"))) == 1
    assert texts(node, stream) == ["in flight", *large[:2], "afterwards"]
    assert ["vanished" in str(reports.pop(0)) for _ in range(3)] == [True, True, False]


def test_a_handler_sends_what_a_file_would_get(node: Node, stream: str) -> None:
    logger, file = logging.Logger("audit"), io.StringIO()
    with Client(node.url).producer(stream, spool=None) as producer:
        for handler in LogHandler(producer), logging.StreamHandler(file):
            handler.addFilter(lambda record: record.msg != "filtered")
            logger.addHandler(handler)
            # dictConfig does this to handlers that stay in use.
            handler.close()
        logger.info("%s paid %d €", "ann", 5)
        logger.info("filtered")
        logger.error("failed", exc_info=ValueError("why"), stack_info=True)
        logger.info("%s", os.fsdecode(b"file\xff"))
    assert "".join(f"{text}\n" for text in texts(node, stream)) == file.getvalue().replace("\udcff", "\\udcff")


def test_a_handler_counts_and_reports_what_it_drops_and_never_logs_through_itself(
    node: Node, stream: str, capfd: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("scribe_ledger.producer.handler._REPORT_SECONDS", 600)
    logger = logging.Logger("root")
    with Client(node.url).producer(stream, spool=None, max_bytes=1_000, on_error=logger.error) as producer:
        logger.addHandler(handler := LogHandler(producer))
        logger.info("%d", "no number")
        for _ in range(3):
            logger.info("large" * 200)
        logger.info("fits")
    assert (handler.dropped, texts(node, stream)) == (4, ["fits"])
    first, rest = capfd.readouterr().err.splitlines()
    assert "dropped 1 record, 1 in all: TypeError" in first
    assert re.search("dropped 3 records, 4 in all: .* max_bytes", rest)


@pytest.mark.parametrize("language", ["rust", "python", "javascript"])
def test_a_spool_that_a_producer_of_0_2_0_has_left_is_sent_whole(node: Node, tmp_path: Path, language: str) -> None:
    spool = shutil.copytree(ROOT / "tests/released/29e5048f/spools" / language, tmp_path / "spool")
    with Client(node.url) as ledger:
        # The numbered batch is so old that it is reported as possibly doubled.
        ledger.producer(language, spool=spool, on_error=lambda _: None).close()
    assert texts(node, language) == ['{"n":1}', '{"n":2}', '{"n":"drei, größer"}']
    assert os.listdir(spool) == []
