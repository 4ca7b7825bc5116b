"""Writes events to a stream, and tells the oracle."""

from __future__ import annotations

import itertools
import json
import random
import time
import uuid
from collections.abc import Sequence
from dataclasses import replace

from journeys.cluster import Member, Run
from journeys.events import Event, draw_events
from journeys.excuses import Call, Excuses
from journeys.oracle import Stream, Tenant
from journeys.protocols import PROTOCOLS, Protocol, Request, plain_text
from journeys.report import expect
from journeys.web import Answer

# Below limits.idempotency_window_secs, after which a retry would be stored again.
RETRY_SECS = 120


def offer(stream: Stream, protocol: Protocol, events: Sequence[Event]) -> Request:
    request = protocol(events)

    def stored_as(event: Event, text: str) -> Event:
        line = event.text if request.batch else None
        # Any other envelope hides the time field.
        own_time = event.own_time if stream.has_time_field and event.text in (text, line) else None
        if stream.has_line_field and request.is_otlp:
            line = event.text
        return replace(event, text=text, own_time=own_time, line=line, batch=request.batch)

    stream.offer(map(stored_as, events, request.stored))
    return request


def acknowledge(stream: Stream, request: Request, answer: Answer) -> None:
    said = json.loads(answer.body or b"{}")
    expect(not said.get("errors") and said.get("count") in (None, len(request.stored)), "that all is stored", answer)
    stream.acknowledge(said.get("first_seq"))


def store(member: Member, stream: Stream, events: Sequence[Event], protocol: Protocol = plain_text) -> Answer:
    """Write events where no fault excuses a refusal."""
    request = offer(stream, protocol, events)
    answer = request.send(member.door(stream.key), stream.name, uuid.uuid4().hex)
    expect(answer.is_ok, f"that a write to {stream.name} succeeds", answer)
    acknowledge(stream, request, answer)
    return answer


class Sender:
    """Uses each protocol in turn. It drops what is refused, and repeats a request whose outcome is unknown."""

    def __init__(self, run: Run, excuses: Excuses, tenant: Tenant, stream: Stream, seed: int, is_careful: bool) -> None:
        self._samples, self._excuses, self._tenant, self._stream = run.samples, excuses, tenant, stream
        self._draw, self._is_careful = random.Random(f"{seed} {stream.name}"), is_careful
        self._protocols = itertools.cycle(self._draw.sample(PROTOCOLS, len(PROTOCOLS)))

    def send(self) -> None:
        protocol, stream = next(self._protocols), self._stream
        request = offer(stream, protocol, draw_events(self._samples, self._draw, self._draw.randint(1, 20)))
        idempotency_key, may_be_stored, began = uuid.uuid4().hex, False, time.monotonic()
        while True:
            member = self._excuses.choose(self._draw, self._is_careful)
            answer = request.send(member.door(stream.key), stream.name, idempotency_key)
            call = Call(
                protocol.__name__, self._tenant.name, member, is_write=True, may_break=request.suffix == "/_bulk"
            )
            if self._excuses.judge(call, answer):
                return acknowledge(stream, request, answer)
            may_be_stored |= answer.status != 503
            if not may_be_stored:
                return stream.withdraw()
            expect(answer.ended < began + RETRY_SECS, f"the outcome of a write within {RETRY_SECS} s", answer)
            time.sleep(0.2)
