"""Pushed entries and OTLP logs with the labels, metadata and levels of many shippers. Each entry has its own second."""

from __future__ import annotations

import itertools
import json
from collections.abc import Iterator
from typing import Any

from logql.store import LONG_AGO, SECOND_NS

# A `detected_level` that a shipper sends, and that no rule gives.
SENT_LEVEL = "chosen"
# The entries after this second have a field that only Loki gives.
ODD_SECOND = LONG_AGO + 400
LEVELS = ["trace", "DBG", "Information", "wrn", "WARNING", "Err", "error", "critical", "FATAL", "notice", ""]
LINES = [
    *(json.dumps({"level": level, "user": "ann"}) for level in LEVELS),
    *(f"user=bob level={level}" for level in LEVELS),
    *(json.dumps({name: "fatal"}) for name in ("LEVEL", "Severity", "lvl", "severity_text", "lEvel", "log.level")),
    *["sEverity=fatal", "lvl=debug severity=fatal", 'level="warn" msg="more info"', "level=odd msg=[error]"],
    *['{"lvl":"debug","level":"error"}', '{"a":{"level":"warn"}}', '{"a":{"b":{"level":"warn"}}}', '{"level":50}'],
    *[' {"level":"error"} ', 'x {"level":"error"}', '{"service_name":"own","app":"own"}', "service_name=own"],
    *["[ERROR] failed", "ERROR failed", "error: failed", "err: no info", "ERR: x", "[warn] x", "a warning", "WARN x"],
    *["CRITICAL: x", "[critical] debug", "debugging", "Info", "[FATAL] x", "nothing"],
]
LABEL_SETS = [
    {"job": "lines"},
    {"service_name": "shop", "app": "web"},
    {"app": "web", "job": "cron"},
    {"service": "pay", "app": "api", "container": "main"},
    {"k8s_job_name": "nightly", "host": "a"},
    {"app": "", "component": "queue"},
    {"host": "b"},
    {"job": "levels", "level": "WARN"},
    {"job": "levels", "severity": "crit", "lvl": "debug"},
]
METADATA = [
    {},
    {"trace_id": "abc", "user": "eve"},
    {"level": "Error"},
    {"severity_text": "Notice", "severity_number": "17"},
    *({"severity_number": number} for number in ("0", "13", "25", "high")),
    {"detected_level": SENT_LEVEL},
    {"service_name": "meta"},
]
OTHER_LABELS = ["service.namespace", "service.instance.id", "deployment.environment", "deployment.environment.name"]
OTHER_LABELS += ["cloud.region", "cloud.availability_zone"]
OTHER_LABELS += [f"k8s.{kind}.name" for kind in ("cluster", "replicaset", "deployment", "statefulset", "daemonset")]
RESOURCES: list[dict[str, object]] = [
    {"service.name": "otel"},
    {"service.name": "shop", "k8s.namespace.name": "prod", "k8s.pod.name": "shop-1", "host.name": "a", "pid": 7},
    {name: f"v{number}" for number, name in enumerate([*OTHER_LABELS, "k8s.cronjob.name"])},
    # Here the order of the attributes decides which one names the service, and only labels can.
    {"app": "no-label", "k8s.job.name": "backup", "container.name": "box", "k8s.container.name": "side"},
    {"k8s.container.name": "side", "k8s.namespace.name": "test", "os": {"type": "linux"}},
    {"service.instance.id": 12, "k8s_pod_name": "no-label", "severity": "low"},
    {},
]
SCOPES: list[dict[str, Any]] = [
    {},
    {"name": "lib", "version": "1.2", "attributes": {"lib.mode": "fast"}, "droppedAttributesCount": 2},
    {"name": "other", "version": "", "droppedAttributesCount": 0},
]
RECORDS: list[dict[str, Any]] = [
    {"severityNumber": 0, "severityText": "", "flags": 0, "droppedAttributesCount": 0},
    {"severityNumber": 17, "severityText": "ERROR", "traceId": "5b" * 16, "spanId": "e1" * 8, "flags": 1},
    {"severityText": "Warning", "droppedAttributesCount": 3},
    {"attributes": {"http.status": 503, "ok": False, "ratio": 0.5, "peer": {"ip": "::1", "geo": {"city": "Köln"}}}},
    {"severityNumber": 9, "attributes": {"level": "audit", "user": "eve"}},
    {"attributes": {"detected_level": SENT_LEVEL}},
    *({"severityNumber": number} for number in (1, 4, 5, 8, 12, 13, 16, 20, 21, 24)),
]


def any_value(value: object) -> dict[str, object]:
    if isinstance(value, dict):
        return {"kvlistValue": {"values": pairs(value)}}
    if isinstance(value, list):
        return {"arrayValue": {"values": list(map(any_value, value))}}
    key = {str: "stringValue", bool: "boolValue", int: "intValue", float: "doubleValue"}[type(value)]
    return {key: str(value) if key == "intValue" else value}


def pairs(attributes: dict[str, object]) -> list[object]:
    return [{"key": name, "value": any_value(value)} for name, value in attributes.items()]


def requests() -> Iterator[tuple[bool, str]]:
    """Yield whether a request is OTLP, and its body."""
    times = (str(second * SECOND_NS) for second in itertools.count(LONG_AGO + 1))
    lines = itertools.cycle(LINES)

    def push(labels: dict[str, str], metadata: list[dict[str, str]]) -> tuple[bool, str]:
        values = [[next(times), next(lines), *([each] if each else [])] for each in metadata]
        return False, json.dumps({"streams": [{"stream": labels, "values": values}]})

    def otlp(resource: dict[str, object], scope: dict[str, Any], records: list[dict[str, Any]]) -> tuple[bool, str]:
        def encoded(part: dict[str, Any]) -> dict[str, Any]:
            return part | {"attributes": pairs(part.get("attributes", {}))}

        logs = [{"timeUnixNano": next(times), "body": any_value(next(lines))} | encoded(each) for each in records]
        scopes = [{"scope": encoded(scope), "logRecords": logs}]
        return True, json.dumps({"resourceLogs": [{"resource": {"attributes": pairs(resource)}, "scopeLogs": scopes}]})

    # In a segment of its own, no other line lends the search filter the word for a level.
    for _ in LINES:
        yield push(LABEL_SETS[0], [{}])
    for labels in LABEL_SETS[1:]:
        yield push(labels, METADATA)
    yield otlp({"service.name": "wrapped", "host.name": "c"}, SCOPES[1], [{}] * len(LINES))
    for record in RECORDS:
        yield otlp(RESOURCES[0], {}, [record])
    for resource, scope in zip(RESOURCES[1:], itertools.cycle(SCOPES)):
        yield otlp(resource, scope, RECORDS[:7])
    times = (str(second * SECOND_NS) for second in itertools.count(ODD_SECOND + 1))
    yield otlp(RESOURCES[0], {}, [{"observedTimeUnixNano": str(SECOND_NS)}, {"attributes": {"array": ["a", "b"]}}])
    yield otlp(RESOURCES[0], {"attributes": {"level": "of-scope"}}, [{}])
