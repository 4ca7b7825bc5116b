"""The events that are sent: samples from a file or made up, each with an id, a shade and an own time."""

from __future__ import annotations

import json
import random
import uuid
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime, timezone
from pathlib import Path

from cold_ledger import lines_of

SHADES = [f"shade-{name}" for name in ("amber", "blue", "coral", "green", "ivory", "olive", "plum", "teal")]
TIME_FIELD = "happened"
# Own times are Unix seconds long before any arrival, and so few that many events share one.
OWN_TIMES = range(1_709_283_600, 1_709_283_900)


@dataclass(frozen=True)
class Event:
    """`text` is what is sent, or what the ledger has to store."""

    text: str
    id: str = ""
    shade: str = ""
    # None if the time field does not reach it.
    own_time: int | None = None
    # Its line, if that is not all of it, and the label `batch` of an entry of Loki's push.
    line: str | None = None
    batch: str = ""

    def seen_in(self, view: str) -> str:
        return self.line if view == "line" and self.line is not None else self.text


def rfc3339(ms: int) -> str:
    return f"{datetime.fromtimestamp(ms // 1000, timezone.utc):%Y-%m-%dT%H:%M:%S}.{ms % 1000:03}Z"


def read_samples(file: Path) -> list[str]:
    samples = [line.decode().strip() for line in lines_of(file) if line.strip()]
    if not samples or not all(sample.startswith('{"') and sample.endswith("}") for sample in samples):
        raise ValueError(f"{file} needs a JSON object on each line")
    return samples


def made_up_samples() -> list[str]:
    """Return events like those of a Kubernetes audit log."""
    draw = random.Random(0)

    def sample() -> str:
        resource, name = draw.choice(["pods", "leases", "secrets", "configmaps"]), f"web-{draw.getrandbits(24):06x}"
        event = {
            "kind": "Event",
            "apiVersion": "audit.k8s.io/v1",
            "auditID": str(uuid.UUID(int=draw.getrandbits(128))),
            "stage": "ResponseComplete",
            "requestURI": f"/api/v1/namespaces/default/{resource}?fieldSelector=metadata.name%3D{name}&limit=500",
            "verb": draw.choice(["get", "list", "watch", "update", "delete"]),
            "user": {"username": draw.choice(["admin", "system:apiserver", "zoë"]), "groups": ["system:authenticated"]},
            "userAgent": "kubectl/v1.31.1 (linux/amd64) kubernetes/078d609",
            "objectRef": {"resource": resource, "namespace": "default", "name": name, "apiVersion": "v1"},
            "responseStatus": {"metadata": {}, "code": draw.choice([200, 200, 201, 403, 404])},
            "annotations": {"authorization.k8s.io/reason": f'RBAC: allowed by ClusterRoleBinding "{resource}-reader"'},
        }
        return json.dumps(event, separators=(",", ":"), ensure_ascii=False).replace("&", "\\u0026")

    return [sample() for _ in range(2_000)]


def new_id(draw: random.Random) -> str:
    return f"{draw.getrandbits(128):032x}"


def draw_events(samples: Sequence[str], draw: random.Random, count: int) -> list[Event]:
    marks = [(new_id(draw), draw.choice(SHADES)) for _ in range(count)]
    events = []
    for id, shade in marks:
        own_time = OWN_TIMES[int(id, 16) % len(OWN_TIMES)]
        head = f'"trace":"{id}","shade":"{shade}","{TIME_FIELD}":"{rfc3339(own_time * 1000)}"'
        events.append(Event(f"{{{head},{draw.choice(samples)[1:]}", id, shade, own_time))
    return events
