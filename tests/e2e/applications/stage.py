"""What one scene has for one player, and the check of the producers' property."""

from __future__ import annotations

import json
import random
import re
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack
from pathlib import Path

from journeys.report import Failure, expect
from local_nodes import BIN

from applications.ledger import PATIENCE_SECS, Event, Ledger
from applications.players import COMMAND_LINE, DRIVERS, Follower, FollowingCommand, Pipe, Producer, Program
from applications.proxy import Proxy, Rule, deliver

# A scene yields what is done to the ledger. That happens once, when all scenes on that ledger have come so far.
Act = Callable[[], object]
Acts = Iterator[Act]

# A producer makes these reports only if they are true.
ALARMS = {
    "doubled": "may be doubled",
    "lost": "has lost|does not know a writer",
    "damaged": "damaged",
    "refused": r"refused/\S+\.batch",
}
# A reader leaves a hung member after a third of this.
READ_TIMEOUT_SECS = 30


class Wrong(Failure):
    """The stream is not what the applications have sent."""


class Stage:
    """A stream and a spool of its own. Its programs and proxies end with the stack."""

    def __init__(self, stack: ExitStack, ledger: Ledger, home: Path, player: str, seed: str, is_short: bool) -> None:
        home.mkdir()
        self.stack, self.ledger, self.home, self.player = stack, ledger, home, player
        self.draw, self.is_short = random.Random(seed), is_short
        self.stream, self.spool = home.name, home / "spool"
        self.producers: list[Producer] = []
        self._proxies: list[Proxy] = []
        self._programs, self._appended = 0, 0

    def _start(self, player: str, command: Sequence[object], api_key: str = "") -> Program:
        self._programs += 1
        program = Program(command, self.home / f"{player}-{self._programs}.log", api_key or self.ledger.key)
        self.stack.callback(program.kill)
        return program

    def proxy(self, rule: Rule) -> Proxy:
        self._proxies.append(proxy := Proxy(self.draw.choice(self.ledger.members), rule))
        self.stack.callback(proxy.close)
        return proxy

    def producer(
        self,
        proxy: Proxy | None = None,
        *,
        player: str = "",
        spool: Path | None = None,
        is_in_memory: bool = False,
        api_key: str = "",
        max_bytes: int | None = None,
    ) -> Producer:
        """Start an application. Without a proxy it has all members, with the leader first."""
        player, spool = player or self.player, spool or self.spool
        servers, draw = proxy.url if proxy else ",".join(self.ledger.urls()), random.Random(self.draw.random())
        timeout = PATIENCE_SECS - 10
        if player == COMMAND_LINE:
            command = [BIN / "scribe", "--server", servers, "--timeout", timeout, "import", "--stream", self.stream]
            program = self._start(player, [*command, "--spool", spool, "-"], api_key)
            self.producers.append(Pipe(program, draw, self.ledger, self.stream, spool))
        else:
            program = self._start(player, [*DRIVERS[player], servers, self.stream, timeout], api_key)
            program.call("producer", spool=None if is_in_memory else str(spool), max_bytes=max_bytes)
            self.producers.append(Producer(program, draw))
        return self.producers[-1]

    def reader(self, stream: str = "") -> Program:
        """Start a driver for consumers."""
        servers = ",".join(self.ledger.urls())
        return self._start(self.player, [*DRIVERS[self.player], servers, stream or self.stream, READ_TIMEOUT_SECS])

    def followers(self) -> list[Follower]:
        """Start one that follows the stream from its first event, and one that watches it."""
        if self.player == COMMAND_LINE:
            command = [BIN / "scribe", "--server", ",".join(self.ledger.urls()), "--format=json"]
            ways = [["search", "--follow", "--since=0"], ["watch", "--from=0"]]
            return [FollowingCommand(self._start(way[0], [*command, *way, "--stream", self.stream])) for way in ways]
        followers = []
        for call in ("watch",) if self.player == "rust" else ("follow", "watch"):
            followers.append(Follower(self.reader()))
            followers[-1].program.call(call, start=0)
        return followers

    def append(self, count: int, stream: str = "") -> list[Event]:
        """Write events without a producer. About a third are refunds."""
        numbers = range(self._appended, self._appended + count)
        self._appended += count
        texts = [json.dumps({"order": each, "action": self.draw.choice(["pay", "pay", "refund"])}) for each in numbers]
        return self.ledger.append(stream or self.stream, texts)

    def deliver_copies(self) -> None:
        """Deliver each write that a proxy has seen once more, in any order."""
        copies = [(proxy, request) for proxy in self._proxies for request in list(proxy.writes)]
        for proxy, request in self.draw.sample(copies, len(copies)):
            deliver(proxy, request)

    def spooled(self, pattern: str = "v1@*/*") -> list[Path]:
        return sorted(self.spool.glob(pattern))

    def await_report(self, producer: Producer, pattern: str) -> None:
        program, expected = producer.program, f"{producer.name} reports {pattern}"
        self.ledger.wait(expected, lambda: program.has_ended() or re.search(pattern, program.said))
        expect(bool(re.search(pattern, program.said)), f"that {expected}", repr(program.said))

    def check(self, *alarms: str, tolerated: str = "") -> None:
        """Check the end of a scene: the stream, an empty spool, and that just these alarms were raised."""
        self.check_stream(may_repeat="doubled" in alarms)
        left = [path for path in self.spooled("**/*") if "refused" not in path.relative_to(self.spool).parts]
        expect(not left, "an empty spool after close", left)
        said = "".join(producer.program.said for producer in self.producers)
        raised = {name for name, pattern in ALARMS.items() if name != tolerated and re.search(pattern, said)}
        expect(raised == set(alarms), f"the reports {sorted(alarms)}", f"{sorted(raised)}: {said}")

    def check_stream(self, may_repeat: bool = False) -> None:
        """Each event whose `send` has returned is stored once, in the order of its process."""
        stored: dict[str, list[str]] = defaultdict(list)
        for event in self.ledger.events(stream=self.stream):
            stored[json.loads(event.text)["process"]].append(event.text)
        for producer in self.producers:
            texts = stored.pop(producer.name, [])
            texts = list(dict.fromkeys(texts)) if may_repeat else texts
            if len(texts) < producer.returned or texts != producer.events[: len(texts)]:
                raise Wrong(f"{self.stream} has the events of {producer.name} wrong: {difference(producer, texts)}")
        expect(not stored, "only events of the scene's applications", list(stored))


def difference(producer: Producer, stored: list[str]) -> str:
    counts = Counter(stored)
    kinds = {
        "twice": [text for text, count in counts.items() if count > 1],
        "missing": [text for text in producer.events[: producer.returned] if text not in counts],
        "never sent": sorted(counts.keys() - set(producer.events)),
    }
    found = [f"{len(texts)} {kind}, such as {texts[0]:.50}" for kind, texts in kinds.items() if texts]
    return "; ".join(found) or "they are out of order"
