"""Programs that fork, get signals, fill their disk and end, while they have a producer."""

import subprocess
import sys
from pathlib import Path
from textwrap import dedent
from typing import Callable, List

import pytest
from conftest import texts
from nodes import Node

from scribe_ledger import Client

Run = Callable[..., str]

_START = """
import asyncio, atexit, logging, multiprocessing, os, resource, signal, sys, threading, time
atexit.register(lambda: globals().get("at_exit", int)())
{before}
from scribe_ledger import Client, LogHandler, SpoolFull
url, stream, spool = sys.argv[1:]
ledger = Client(url)
producer = ledger.producer(stream, spool=spool or None)
"""

both = pytest.mark.parametrize("spool", ["spool", ""], ids=["spool", "memory"])


@pytest.fixture
def run(node: Node, stream: str, tmp_path: Path) -> Run:
    """Runs a program that has a producer, and gives its standard error."""

    def ran(program: str, spool: str = "spool", url: str = node.url, before: str = "") -> str:
        command = [sys.executable, "-Wignore", "-c", _START.format(before=before) + dedent(program), url, stream, spool]
        done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=100)
        assert done.returncode == 0, done.stderr
        return done.stderr

    return ran


def _are_warnings_of_forks(said: str, count: int) -> bool:
    return ["the events of forked process" in line for line in said.splitlines()] == [True] * count


def _of(prefix: str, stored: List[str]) -> List[str]:
    return [text.removeprefix(prefix) for text in stored if text.startswith(prefix)]


@both
@pytest.mark.parametrize("before", ["", "import random; del os.register_at_fork"], ids=["python", "as from C"])
def test_a_fork_while_other_threads_hold_the_locks_doubles_and_blocks_nothing(
    run: Run, node: Node, stream: str, tmp_path: Path, spool: str, before: str
) -> None:
    program = """
        producer.send("parent 0")
        backlog, is_held, is_forked = producer._backlog, threading.Event(), threading.Event()
        def hold():
            with backlog.lock, getattr(backlog, "_changing", backlog.lock):
                is_held.set()
                is_forked.wait()
        threading.Thread(target=hold, daemon=True).start()
        is_held.wait()
        children = []
        for child in "ab":
            if not (pid := os.fork()):
                for n in range(3):
                    producer.send(f"{child} {n}")
                    ledger.append(stream, [f"direct {child}"])
                producer.close()
                os._exit(0)
            children.append(pid)
        is_forked.set()
        producer.send("parent 1")
        assert [os.waitpid(pid, 0)[1] for pid in children] == [0, 0]
        producer.send("parent 2")
    """
    assert _are_warnings_of_forks(run(program, spool, before=before), 0 if spool else 2)
    stored = texts(node, stream)
    assert [_of(f"{name} ", stored) for name in ("parent", "a", "b")] == [list("012")] * 3
    assert sorted(_of("direct ", stored)) == list("aaabbb")
    assert list(tmp_path.glob("spool/*")) == []


def test_a_master_that_never_sends_adopts_from_its_killed_worker(run: Run, node: Node, stream: str) -> None:
    program = """
        if not os.fork():
            producer.send("left")
            os.kill(os.getpid(), signal.SIGKILL)
        os.wait()
        next(ledger.follow(stream, start=0))
        os._exit(0)
    """
    assert run(program) == ""
    assert texts(node, stream) == ["left"]


def test_a_child_that_never_sends_does_not_keep_its_dead_parent_alive(run: Run, node: Node, stream: str) -> None:
    program = """
        parent = os.getpid()
        if os.fork():
            producer.send("of the parent")
            os._exit(0)
        while os.getppid() == parent:
            time.sleep(0.01)
        producer.close()
    """
    assert run(program) == ""
    assert texts(node, stream) == ["of the parent"]


@both
def test_the_end_of_a_program_or_of_a_child_of_multiprocessing_loses_nothing(
    run: Run, node: Node, stream: str, tmp_path: Path, spool: str
) -> None:
    program = """
        import logging.handlers
        child = multiprocessing.get_context("fork").Process(target=producer.send, args=["child"])
        child.start()
        child.join()
        assert len(list(ledger.events(stream))) == 1
        logging.root.addHandler(logging.handlers.MemoryHandler(100, target=LogHandler(producer)))
        logging.warning("by logging.shutdown")
        at_exit = lambda: producer.send("by atexit")
        producer.send("last line")
    """
    assert _are_warnings_of_forks(run(program, spool), 0 if spool else 1)
    assert texts(node, stream) == ["child", "last line", "by atexit", "by logging.shutdown"]
    assert list(tmp_path.glob("spool/*")) == []


def test_a_program_that_ends_in_an_outage_says_what_is_left(
    run: Run, node: Node, nobody: str, stream: str, tmp_path: Path
) -> None:
    program = """
        sys.modules["scribe_ledger.producer.opening"]._EXIT_SECONDS = 0
        in_memory = Client(url, timeout=0).producer(stream, spool=None)
        in_memory.send("lost")
        producer.send("kept")
        at_exit = lambda: producer.send("kept, too")
    """
    lost, kept = sorted(run(program, url=nobody).splitlines(), key=lambda line: "are lost" not in line)
    assert "They are lost" in lost
    assert "They stay in the spool" in kept
    Client(node.url).producer(stream, spool=tmp_path / "spool").close()
    assert texts(node, stream) == ["kept", "kept, too"]


@both
def test_signal_handlers_send_flush_and_close_in_the_middle_of_sends(
    run: Run, node: Node, stream: str, spool: str
) -> None:
    program = """
        import itertools
        signals = itertools.count()
        def handle(*_):
            n = next(signals)
            producer.send(f"signal {n}")
            if n == 30:
                producer.close()
                os._exit(0)
            if n % 5 == 0:
                producer.flush()
            signal.setitimer(signal.ITIMER_REAL, 0.0003)
        signal.signal(signal.SIGALRM, handle)
        handle()
        for n in itertools.count():
            producer.send(f"main {n}")
    """
    assert run(program, spool) == ""
    stored = texts(node, stream)
    assert _of("signal ", stored) == [str(n) for n in range(31)]
    assert _of("main ", stored) == [str(n) for n in range(len(stored) - 31)]


def test_an_exception_of_a_signal_handler_leaves_the_producer_to_other_threads(run: Run) -> None:
    program = """
        signal.signal(signal.SIGALRM, signal.default_int_handler)
        for n in range(300):
            try:
                signal.setitimer(signal.ITIMER_REAL, (20 + n % 50) / 1e6)
                while True:
                    producer.send("event")
            except KeyboardInterrupt:
                pass
        other = threading.Thread(target=producer.send, args=["event"], daemon=True)
        other.start()
        other.join(30)
        assert not other.is_alive()
    """
    assert run(program, spool="") == ""


def test_a_full_disk_fails_the_send_and_leaves_no_trace(run: Run, node: Node, stream: str) -> None:
    program = """
        limits = resource.getrlimit(resource.RLIMIT_FSIZE)
        for size in (0, 5, 30):
            producer.send(f"before {size}")
            resource.setrlimit(resource.RLIMIT_FSIZE, (size, limits[1]))
            try:
                producer.send("does not fit" * 3)
                sys.exit("no error")
            except SpoolFull:
                resource.setrlimit(resource.RLIMIT_FSIZE, limits)
            producer.send(f"after {size}")
            producer.flush()
    """
    assert run(program) == ""
    assert texts(node, stream) == [f"{when} {size}" for size in (0, 5, 30) for when in ("before", "after")]
