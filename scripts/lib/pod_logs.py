"""Small JSON log lines, and the requests in which OpenTelemetry's Python SDK sends them from Kubernetes pods."""

from __future__ import annotations

import importlib
import json
import random
import uuid
from collections.abc import Iterator
from datetime import timedelta
from typing import Any

from audit_events import START

SERVICES, USERS = 20, 50_000
STEP_MICROS = 1_003
# The default of the SDK's batch processor.
REQUEST_RECORDS = 512


def small_lines(count: int) -> list[bytes]:
    """Events of about 200 bytes, whose times begin at START."""
    chance = random.Random(1)

    def line(number: int) -> bytes:
        event = {
            "time": f"{START + timedelta(microseconds=(number + 1) * STEP_MICROS):%Y-%m-%dT%H:%M:%S.%f}Z",
            "level": chance.choices(["info", "warn", "error"], [20, 3, 1])[0],
            "service": f"service-{chance.randrange(SERVICES)}",
            "method": chance.choice(["GET", "GET", "GET", "POST", "PUT", "DELETE"]),
            "user": f"user-{chance.randrange(USERS)}",
            "path": f"/api/{chance.choice(['orders', 'carts', 'items', 'users'])}/{chance.randrange(100_000)}",
            "took": round(chance.lognormvariate(3, 1), 2),
            "trace_id": f"{chance.getrandbits(128):032x}",
        }
        return json.dumps(event, separators=(",", ":")).encode()

    return [line(number) for number in range(count)]


def pod_attributes(number: int, count: int) -> dict[str, object]:
    """Up to 24 resource attributes of a service's pod, the most common first."""
    chance, service = random.Random(number), f"service-{number}"
    replica_set, node = (
        f"{service}-{chance.getrandbits(40):010x}",
        f"ip-10-0-{number % 5}-17.eu-west-1.compute.internal",
    )
    pod = f"{replica_set}-{chance.getrandbits(20):05x}"
    attributes = {
        "telemetry.sdk.language": "python",
        "telemetry.sdk.name": "opentelemetry",
        "telemetry.sdk.version": importlib.import_module("opentelemetry.sdk.version").__version__,
        "service.name": service,
        "k8s.namespace.name": "shop",
        "k8s.pod.name": pod,
        "k8s.node.name": node,
        "k8s.container.name": "app",
        "service.version": f"1.{number}.0",
        "service.namespace": "shop",
        "service.instance.id": f"shop.{pod}.app",
        "deployment.environment.name": "production",
        "k8s.cluster.name": "production-eu",
        "k8s.deployment.name": service,
        "k8s.replicaset.name": replica_set,
        "k8s.pod.uid": str(uuid.UUID(int=chance.getrandbits(128), version=4)),
        "k8s.pod.start_time": "2025-12-30T09:41:07Z",
        "container.id": f"{chance.getrandbits(256):064x}",
        "container.image.name": f"registry.example/shop/{service}",
        "host.arch": "amd64",
        "os.type": "linux",
        "process.pid": 1,
        "cloud.provider": "aws",
        "cloud.region": "eu-west-1",
    }
    return dict(list(attributes.items())[:count])


def otlp_requests(lines: list[bytes], attributes: int) -> Iterator[bytes]:
    """The bodies that the SDK's exporter posts for these lines. The pods take turns."""
    logs, export, resources, encoder = (
        importlib.import_module(f"opentelemetry.{name}")
        for name in ("sdk.logs", "sdk.logs.export", "sdk.resources", "exporter.otlp.proto.common.log_encoder")
    )
    exported = export.InMemoryLogRecordExporter()

    def logger_of(pod: int) -> Any:
        provider = logs.LoggerProvider(resources.Resource(pod_attributes(pod, attributes)), shutdown_on_exit=False)
        provider.add_log_record_processor(export.SimpleLogRecordProcessor(exported))
        return provider.get_logger("app")

    loggers, start_ns = [logger_of(pod) for pod in range(SERVICES)], int(START.timestamp()) * 10**9
    chance = random.Random(1)
    for first in range(0, len(lines), REQUEST_RECORDS):
        logger = loggers[first // REQUEST_RECORDS % SERVICES]
        for number, line in enumerate(lines[first : first + REQUEST_RECORDS], first + 1):
            time_ns = start_ns + number * STEP_MICROS * 1_000 + chance.randrange(1_000)
            logger.emit(
                timestamp=time_ns,
                observed_timestamp=time_ns + chance.randrange(20_000, 60_000),
                severity_text=json.loads(line)["level"].upper(),
                body=line.decode(),
            )
        yield encoder.encode_logs(exported.get_finished_logs()).SerializeToString()
        exported.clear()
