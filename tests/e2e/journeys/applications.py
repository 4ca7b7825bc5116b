"""An application that writes a stream with the Python client's producer, and reads it with the consumer."""

from __future__ import annotations

import random

from journeys.cluster import Cluster
from journeys.events import draw_events
from journeys.oracle import Row, Stream
from journeys.protocols import plain_text
from journeys.senders import RETRY_SECS, offer
from journeys.tails import Tail
from scribe_ledger import Client


class Application(Tail):
    """The stream's one sender, and a tail of it. The client has to find a sound member by itself."""

    def __init__(self, cluster: Cluster, stream: Stream, seed: int) -> None:
        super().__init__("the consumer", stream)
        run, servers = cluster.run, [f"https://{member.address}" for member in cluster.members]
        self._samples, self._draw, self._is_stopped = run.samples, random.Random(f"{seed} {stream.name}"), False
        self._client = Client(servers, api_key=stream.key.secret, cacert=cluster.ca)
        self._producer = self._client.producer(
            stream.name, spool=run.home / "spool", on_error=lambda error: run.report.note(f"the producer: {error}")
        )
        run.stack.callback(self._producer.close)

    def send(self) -> None:
        for event in draw_events(self._samples, self._draw, self._draw.randint(1, 20)):
            # A batch may end after any event.
            self._producer.send(offer(self.stream, plain_text, [event]).stored[0])
        self._producer.flush(RETRY_SECS)
        self.stream.acknowledge(None)

    def follow(self) -> None:
        for batch in self._client.consumer(self.stream.name):
            self.take([Row(event.seq, event.text, event.claimed_sender) for event in batch.events])
            if self._is_stopped:
                return

    def stop(self) -> None:
        self._is_stopped = True
