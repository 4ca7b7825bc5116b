"""The costliest queries that the limits allow, and a tenant who sends them."""

from __future__ import annotations

import itertools
import random
import time
from collections import Counter
from collections.abc import Sequence
from functools import partial

from journeys.cluster import Member
from journeys.crew import Crew
from journeys.events import Event
from journeys.oracle import Stream
from journeys.report import expect
from journeys.senders import store
from journeys.web import LOKI, RECORDS, Line, url

HANDSHAKE_SECS = 3
# No automaton of a useful size exists for this, and it matches no text of a and b.
SLOW_PATTERN = "|~ `a[ab]{1000}[^ab]`"
# Each of these takes long on each event of `noise`, and matches none.
STAGES = [
    SLOW_PATTERN,
    " ".join(f"!~ `a[ab]{{{count}}}[^ab]`" for count in range(20, 28)) + " |~ `b[ab]{20}[^ab]`",
    "|= " + " or ".join(f'"{number:010b}c"'.replace("0", "a").replace("1", "b") for number in range(900)),
]
# The same for stages that capture fields and rewrite the line.
REWRITING_STAGES = [
    '| regexp `(?P<x>a[ab]{200})(?P<y>[^ab])?$` | y!=""',
    '| pattern `<x>` | line_format "' + "{{.x}}" * 8 + '" | decolorize |~ `a[ab]{30}[^ab]`',
    "| pattern `<x>ab<y>` " + '| label_format x="{{.x}}{{.y}}" ' * 20 + '| line_format "{{.x}}" |= ip("10.0.0.0/8")',
]
# Its parser would fold the case of all of Unicode 50 times.
SLOW_TO_PARSE = "(?i)" + r"\p{Any}" * 50


def noise(draw: random.Random, length: int) -> Event:
    return Event(f"{draw.getrandbits(length):0{length}b}".translate({ord("0"): "a", ord("1"): "b"}))


def store_noise(member: Member, stream: Stream, count: int) -> None:
    draw = random.Random(0)
    for _ in range(count // 50):
        store(member, stream, [noise(draw, 5_000) for _ in range(50)])


def costly_calls(stream: Stream) -> list[str]:
    """Return the queries as pages, as downloads, and as searches and counts of Loki."""
    calls = []
    for pair in zip(STAGES, REWRITING_STAGES):
        query, rewriting = (f"{stream.selector} {stages}" for stages in pair)
        calls += [url(RECORDS, query=rewriting, by="time"), url(RECORDS, query=query, format="ndjson")]
        calls += [url(f"{LOKI}/query_range", query=query), url(f"{LOKI}/query", query=f"rate({rewriting} [1h])")]
    return calls


class Greed:
    """Callers that repeat costly calls until they all leave at once."""

    def __init__(self, members: Sequence[Member], stream: Stream, calls: Sequence[str]) -> None:
        self.statuses: Counter[int] = Counter()
        run = members[0].cluster.run
        self._crew, self._stream = Crew(run.report), stream
        self._lines: list[Line] = []
        run.stack.callback(self.leave)
        for member, call in zip(itertools.cycle(members), calls):
            self._crew.repeat("a costly query", partial(self._ask, member, call), 0.5)

    def _ask(self, member: Member, call: str) -> None:
        self._lines.append(line := member.door(self._stream.key).line(timeout=3_600))
        # A handshake with a paused member cannot be hung up.
        line.connection.timeout = HANDSHAKE_SECS
        if self._crew.is_over.is_set():
            return
        answer = line.call(call)
        self.statuses[answer.status] += 1
        expect(answer.status in (0, 200, 400, 401, 503), f"no match or a refusal for {call[:100]}", answer)
        if answer.is_ok and answer.body:
            said = answer.json()
            expect(not (said["records"] if "records" in said else said["data"]["result"]), "no match", answer)

    def leave(self) -> float:
        """Return when they left."""
        self._crew.is_over.set()
        for line in self._lines:
            line.hang_up()
        left = time.monotonic()
        self._crew.finish()
        return left
