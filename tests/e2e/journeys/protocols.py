"""Every sender's protocol: the request that carries some events, and what the ledger has to store for each."""

from __future__ import annotations

import gzip
import json
import re
import struct
import subprocess
import time
import zlib
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

from journeys.events import Event
from journeys.web import Answer, Door

JSON = {"Content-Type": "application/json"}
NDJSON = {"Content-Type": "application/x-ndjson"}
PROTOBUF = {"Content-Type": "application/x-protobuf"}
GRPC_PATH = "/opentelemetry.proto.collector.logs.v1.LogsService/Export"
# What `| json` calls an event's shade, by the form in which it is stored.
SHADE_FIELDS = ["shade", "event_shade", "metadata_shade", "data_shade"]
SHADE_PATHS = ["shade", "event.shade", "data.shade"]
# Of all forms, only OTLP's has this field.
LINE_FIELD = "body"
BATCHES = ["even", "odd"]

Events = Sequence[Event]


@dataclass(frozen=True)
class Request:
    """`suffix` follows the stream's URL. `batch` is a label of Loki's push."""

    body: bytes
    stored: list[str]
    suffix: str = ""
    headers: dict[str, str] = field(default_factory=dict)
    batch: str = ""

    @property
    def is_otlp(self) -> bool:
        return self.suffix in ("/v1/logs", GRPC_PATH)

    def send(self, door: Door, stream: str, idempotency_key: str) -> Answer:
        headers = self.headers | {"Idempotency-Key": idempotency_key}
        if self.suffix == GRPC_PATH:
            return call_grpc(door, GRPC_PATH, self.body, headers | {"Scribe-Stream": stream})
        return door.call(f"/api/v1/events/{stream}{self.suffix}", self.body, headers)


def call_grpc(door: Door, path: str, message: bytes, headers: dict[str, str]) -> Answer:
    """Call through curl, since Python has no HTTP/2. The status is that of HTTP, from the trailers."""
    headers = headers | {"Authorization": f"Bearer {door.key}", "Content-Type": "application/grpc", "TE": "trailers"}
    command = ["curl", "--disable", "--silent", "--show-error", "--http2", "--noproxy", "*", "--cacert", str(door.ca)]
    command += ["--max-time", str(door.timeout), "--dump-header", "-", "--output", "/dev/null", "--data-binary", "@-"]
    command += [f"-H{name}: {value}" for name, value in headers.items()]
    began, frame = time.monotonic(), struct.pack(">BI", 0, len(message)) + message
    done = subprocess.run([*command, f"https://{door.address}{path}"], input=frame, capture_output=True)
    said = dict(re.findall(r"^([a-z-]+): (.*?)\r?$", done.stdout.decode(), re.MULTILINE))
    if "grpc-status" not in said:
        return Answer(0, done.stderr, began)
    problem = {"type": said.get("scribe-problem"), "detail": said.get("grpc-message")}
    status = 200 if said["grpc-status"] == "0" else int(said.get("scribe-status", 500))
    return Answer(status, compact(problem).encode(), began)


def compact(document: object) -> str:
    return json.dumps(document, separators=(",", ":"), ensure_ascii=False)


def varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def nested(number: int, *parts: bytes | str) -> bytes:
    """Return a protobuf field of bytes, text or a message."""
    content = b"".join(part.encode() if isinstance(part, str) else part for part in parts)
    return varint(number << 3 | 2) + varint(len(content)) + content


def texts(events: Events) -> list[str]:
    return [event.text for event in events]


def lines(events: Events) -> bytes:
    return "".join(f"{event.text}\n" for event in events).encode()


def ndjson(events: Events) -> Request:
    return Request(lines(events), texts(events), headers=NDJSON)


def plain_text(events: Events) -> Request:
    return Request(lines(events), texts(events), headers={"Content-Type": "text/plain"})


def gzipped(events: Events) -> Request:
    return Request(gzip.compress(lines(events), 1), texts(events), headers=NDJSON | {"Content-Encoding": "gzip"})


def deflated_array(events: Events) -> Request:
    body = zlib.compress(f"[{','.join(texts(events))}]".encode(), 1)
    return Request(body, texts(events), headers=JSON | {"Content-Encoding": "deflate"})


def kubernetes(events: Events) -> Request:
    body = f'{{"kind":"EventList","apiVersion":"audit.k8s.io/v1","metadata":{{}},"items":[{",".join(texts(events))}]}}'
    return Request(body.encode(), texts(events), headers=JSON)


def cloud_trail(events: Events) -> Request:
    return Request(f'{{"Records":[{",".join(texts(events))}]}}'.encode(), texts(events), headers=JSON)


def cloud_event(events: Events) -> Request:
    """Takes only the first."""
    attributes = {"id": events[0].id, "source": "journey", "specversion": "1.0", "type": "sample"}
    stored = f'{{"datacontenttype":"application/json",{compact(attributes)[1:-1]},"data":{events[0].text}}}'
    headers = JSON | {f"ce-{name}": value for name, value in attributes.items()}
    return Request(events[0].text.encode(), [stored], headers=headers)


def frames(events: Events) -> Request:
    body = b"".join(struct.pack("<BBHI", 1, 0, 0, len(value)) + value for value in map(str.encode, texts(events)))
    return Request(body, texts(events), headers={"Content-Type": "application/vnd.scribe.batch"})


def elasticsearch(events: Events) -> Request:
    body = "".join(f'{{"index":{{"_index":"logs"}}}}\n{event.text}\n' for event in events)
    return Request(body.encode(), texts(events), "/_bulk", NDJSON)


def splunk(events: Events) -> Request:
    stored = [f'{{"sourcetype":"_json","event":{event.text}}}' for event in events]
    return Request("".join(stored).encode(), stored, "/services/collector/event", JSON)


def batch_of(events: Events) -> str:
    return BATCHES[len(events) % len(BATCHES)]


def loki_entries(events: Events) -> list[str]:
    entry = {"time": "1970-01-01T00:00:01.000000000Z", "labels": {"app": "journey", "batch": batch_of(events)}}
    return [compact(entry | {"line": event.text, "metadata": {"shade": event.shade}}) for event in events]


def loki_json(events: Events) -> Request:
    values = [["1000000000", event.text, {"shade": event.shade}] for event in events]
    body = compact({"streams": [{"stream": {"app": "journey", "batch": batch_of(events)}, "values": values}]})
    return Request(body.encode(), loki_entries(events), "/loki/api/v1/push", JSON, batch_of(events))


def loki_protobuf(events: Events) -> Request:
    entries = [
        nested(2, nested(1, b"\x08\x01"), nested(2, event.text), nested(3, nested(1, "shade"), nested(2, event.shade)))
        for event in events
    ]
    push = nested(1, nested(1, f'{{app="journey", batch="{batch_of(events)}"}}'), *entries)
    one_snappy_literal = varint(len(push)) + struct.pack("<BI", 63 << 2, len(push) - 1) + push
    return Request(one_snappy_literal, loki_entries(events), "/loki/api/v1/push", PROTOBUF, batch_of(events))


def otlp_document(events: Events) -> str:
    records = [
        {"body": {"stringValue": event.text}, "attributes": [{"key": "shade", "value": {"stringValue": event.shade}}]}
        for event in events
    ]
    return compact({"resourceLogs": [{"scopeLogs": [{"logRecords": records}]}]})


def otlp_message(events: Events) -> bytes:
    records = [
        nested(2, nested(5, nested(1, event.text)), nested(6, nested(1, "shade"), nested(2, nested(1, event.shade))))
        for event in events
    ]
    return nested(1, nested(2, *records))


def otlp_json(events: Events) -> Request:
    return Request(otlp_document(events).encode(), [otlp_document([event]) for event in events], "/v1/logs", JSON)


def otlp_protobuf(events: Events) -> Request:
    return Request(otlp_message(events), [otlp_document([event]) for event in events], "/v1/logs", PROTOBUF)


def otlp_grpc(events: Events) -> Request:
    return Request(otlp_message(events), [otlp_document([event]) for event in events], GRPC_PATH)


Protocol = Callable[[Events], Request]
PROTOCOLS: list[Protocol] = [
    ndjson,
    plain_text,
    gzipped,
    deflated_array,
    kubernetes,
    cloud_trail,
    cloud_event,
    frames,
    elasticsearch,
    splunk,
    loki_json,
    loki_protobuf,
    otlp_json,
    otlp_protobuf,
    otlp_grpc,
]
