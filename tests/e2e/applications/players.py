"""The applications: a driver in each language, and the command line.

A driver is started with the servers, a stream and the client's timeout in seconds. It reads one call as JSON from each
line, and answers with one line of JSON once the call has returned. Its reports go to standard error, as by default.

    call           arguments              answer
    producer       spool, max_bytes       {}
    send           event                  {}
    flush          secs                   {}
    close                                 {}
    replay         path, secs             secs: how long it took to send each line of the file, and to flush
    consumer       cursor, query, limit   {}
    follow, watch  start                  {}
    next                                  events as [seq, text]; of a consumer also cursor and lag

A failure's answer has `error` and `message`, and for HistoryLost also `reason`, `parts_at` and `cursor`. At the end of
its input, a driver ends without closing anything.
"""

from __future__ import annotations

import json
import os
import queue
import random
import signal
import subprocess
import sys
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, Optional

from journeys.report import Failure, expect
from local_nodes import BIN, ROOT, background

from applications.ledger import PATIENCE_SECS, Event, Ledger

HERE = Path(__file__).resolve().parent
DRIVERS: dict[str, list[object]] = {
    "python": [sys.executable, HERE / "drivers/driver.py"],
    "javascript": ["node", HERE / "drivers/driver.mjs"],
    "rust": [BIN / "application-driver"],
}
COMMAND_LINE = "scribe"
PLAYERS = [*DRIVERS, COMMAND_LINE]


class Program:
    """A process that is spoken to in lines. No call waits for it without a limit."""

    def __init__(self, command: Sequence[object], log: Path, api_key: str) -> None:
        self.name, self._log = log.stem, log
        environment = {"PATH": os.environ["PATH"], "HOME": str(log.parent), "SCRIBE_API_KEY": api_key}
        # Python compiles the client once for all scenes.
        environment |= {
            "PYTHONPATH": str(ROOT / "clients/python/src"),
            "PYTHONPYCACHEPREFIX": str(ROOT / "target/pycache"),
        }
        with log.open("wb") as errors:
            # With this umask, only the producer itself keeps its spool private.
            self.process = subprocess.Popen(
                list(map(str, command)),
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=errors,
                env=environment,
                umask=0,
            )
        self._input: queue.SimpleQueue[Optional[bytes]] = queue.SimpleQueue()
        self._output: queue.SimpleQueue[Optional[bytes]] = queue.SimpleQueue()
        background(self._feed)
        background(self._listen)

    def _feed(self) -> None:
        assert self.process.stdin
        with self.process.stdin as pipe:
            for lines in iter(self._input.get, None):
                pipe.write(lines)
                pipe.flush()

    def _listen(self) -> None:
        assert self.process.stdout
        with self.process.stdout as pipe:
            for line in pipe:
                if line.endswith(b"\n"):
                    self._output.put(line)
        self._output.put(None)

    def write(self, lines: Sequence[str]) -> None:
        self._input.put("".join(f"{line}\n" for line in lines).encode())

    def read(self) -> Any:
        """Return the JSON of its next line, or None once it has ended."""
        try:
            line = self._output.get(timeout=PATIENCE_SECS)
        except queue.Empty:
            raise Failure(f"expected a line from {self.name}; it says {self.said!r}") from None
        if line is None:
            self._output.put(None)
        return line and json.loads(line)

    def attempt(self, call: str, **arguments: object) -> dict[str, Any]:
        """Have a driver make a call, without the arguments that are None."""
        given = {name: value for name, value in arguments.items() if value is not None or name == "spool"}
        self.write([json.dumps({"call": call, **given})])
        answer = self.read()
        expect(answer is not None, f"that {self.name} answers {call}", f"its end: {self.said[-500:]}")
        return dict(answer)

    def call(self, call: str, **arguments: object) -> dict[str, Any]:
        answer = self.attempt(call, **arguments)
        expect("error" not in answer, f"that {call} succeeds in {self.name}", answer)
        return answer

    @property
    def said(self) -> str:
        return self._log.read_text("utf-8", "replace")

    def has_ended(self) -> bool:
        return self.process.poll() is not None

    def end_input(self) -> None:
        self._input.put(None)

    def end(self) -> int:
        """End its input, and return its exit code."""
        self.end_input()
        with suppress(subprocess.TimeoutExpired):
            return self.process.wait(PATIENCE_SECS)
        raise Failure(f"expected that {self.name} ends; it says {self.said!r}")

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()
        self.end_input()


class Producer:
    """A driver with a producer. It was given `events`, and `send` has returned for the first `returned` of them."""

    def __init__(self, program: Program, draw: random.Random) -> None:
        self.program, self.name, self._draw = program, program.name, draw
        self.events: list[str] = []
        self.returned, self._count = 0, 0

    def make_event(self, padding: int | None = None) -> str:
        self._count += 1
        note = "é" * (self._draw.choice([0, 10, 100]) if padding is None else padding // 2)
        return f'{{"process":"{self.name}","number":{self._count},"note":"{note}"}}'

    def offer(self, count: int, padding: int | None = None) -> None:
        """Do not wait for `send`."""
        events = [self.make_event(padding) for _ in range(count)]
        self.events += events
        self._write(events)

    def _write(self, events: list[str]) -> None:
        self.program.write([json.dumps({"call": "send", "event": event}, ensure_ascii=False) for event in events])

    def send(self, count: int = 0, padding: int | None = None) -> None:
        """Offer so many, and wait until `send` has returned for all that were offered."""
        self.offer(count, padding)
        self._count_answers()
        expect(self.returned == len(self.events), f"that {self.name} takes all events", self.program.said)

    def _count_answers(self) -> None:
        while self.returned < len(self.events) and (answer := self.program.read()) is not None:
            expect(answer == {}, f"that send returns in {self.name}", answer)
            self.returned += 1

    def flush(self) -> None:
        self.send()
        self.program.call("flush", secs=PATIENCE_SECS - 10)

    def begin_to_close(self) -> None:
        self.program.write([json.dumps({"call": "close"})])
        self.program.end_input()

    def close(self, has_lost_events: bool = False) -> None:
        self.send()
        self.program.call("close")
        self.end()

    def end(self, expected: int = 0) -> None:
        code = self.program.end()
        expect(code == expected, f"that {self.name} exits with {expected}", f"{code}: {self.program.said}")

    def kill(self) -> None:
        expect(not self.program.has_ended(), f"that {self.name} runs", self.program.said)
        self.program.kill()
        self._count_answers()
        # Only the call that was under way can have taken an event without saying so.
        del self.events[self.returned + 1 :]


class Pipe(Producer):
    """`scribe import --spool`. It answers nothing, so an event counts as sent once the spool or the ledger has it."""

    def __init__(self, program: Program, draw: random.Random, ledger: Ledger, stream: str, spool: Path) -> None:
        super().__init__(program, draw)
        self._ledger, self._stream, self._spool = ledger, stream, spool

    def _write(self, events: list[str]) -> None:
        self.program.write(events)

    def _is_spooled(self, text: str) -> bool:
        while True:
            # The producer renames and deletes its files meanwhile.
            with suppress(FileNotFoundError):
                return any(text.encode() in file.read_bytes() for file in self._spool.glob("v1@*/*"))

    def _count_answers(self) -> None:
        def is_taken() -> bool:
            expect(not self.program.has_ended(), f"that {self.name} runs", self.program.said)
            return self._is_spooled(last) or (
                self._is_up() and bool(self._ledger.events(stream=self._stream, contains=last))
            )

        if self.returned < len(self.events):
            last = self.events[-1].partition('"note"')[0]
            self._ledger.wait(f"{self.name} takes its input", is_taken)
            self.returned = len(self.events)

    def _is_up(self) -> bool:
        return any(member.process.poll() is None for member in self._ledger.members)

    def flush(self) -> None:
        self.send()
        self._ledger.wait(f"all of {self.name} is acknowledged", lambda: not self._is_spooled(f'"{self.name}"'))

    def begin_to_close(self) -> None:
        self.program.end_input()

    def close(self, has_lost_events: bool = False) -> None:
        self.end(3 if has_lost_events else 0)
        self.returned = len(self.events)

    def kill(self) -> None:
        expect(not self.program.has_ended(), f"that {self.name} runs", self.program.said)
        self.program.kill()


def events_in(answer: dict[str, Any]) -> list[Event]:
    return [Event(*event) for event in answer["events"]]


class Follower:
    """A driver that follows or watches a stream. It reads only when it is asked to."""

    def __init__(self, program: Program) -> None:
        self.program = program

    def take(self, count: int) -> list[Event]:
        return [event for _ in range(count) for event in events_in(self.program.call("next"))]

    def expect_loss(self) -> None:
        answer = self.program.attempt("next")
        expect(answer.get("error") == "HistoryLost", f"that {self.program.name} stops at the lost history", answer)


class FollowingCommand(Follower):
    """`scribe search --follow` or `scribe watch`. It is paused between the calls, as a driver is."""

    def take(self, count: int) -> list[Event]:
        self.program.process.send_signal(signal.SIGCONT)
        records = [self.program.read() for _ in range(count)]
        self.program.process.send_signal(signal.SIGSTOP)
        expect(all(records), f"that {self.program.name} goes on", self.program.said)
        return [Event(record["seq"], record["value"]) for record in records]

    def expect_loss(self) -> None:
        self.program.process.send_signal(signal.SIGCONT)
        printed = self.program.read()
        expect(printed is None, f"that {self.program.name} stops at the lost history", printed)
        code, said = self.program.end(), self.program.said
        expect(code == 3 and "history-lost" in said, "the exit code 3, and the reason", f"{code}: {said}")
