"""A service for gunicorn. GET /COUNT logs so many payments, and answers with the seconds of the slowest call."""

from __future__ import annotations

import itertools
import logging
import os
import random
import time
from collections.abc import Callable, Iterable, Iterator
from functools import cache
from typing import Any

from scribe_ledger import Client, LogHandler

# With --preload, this runs before the workers are forked.
client = Client(os.environ["SCRIBE_SERVER"].split(","), api_key=os.environ["SCRIBE_API_KEY"])
handler = LogHandler(client.producer("payments", spool="spool-python"))
handler.setFormatter(logging.Formatter('{"level":"%(levelname)s","time":%(created).3f,"pid":%(process)d,%(message)s}'))
log = logging.getLogger("payments")
log.setLevel(logging.INFO)
log.addHandler(handler)


@cache
def own_records() -> tuple[str, int, Iterator[int]]:
    """Return this worker's name, the file of its own records, and its numbers."""
    name = f"python-{os.urandom(4).hex()}"
    return name, os.open(f"records/{name}", os.O_WRONLY | os.O_CREAT), itertools.count()


def application(request: dict[str, Any], respond: Callable[[str, list[tuple[str, str]]], object]) -> Iterable[bytes]:
    (worker, records, numbers), slowest = own_records(), 0.0
    for number in itertools.islice(numbers, int(request["PATH_INFO"][1:])):
        cents, began = random.getrandbits(20), time.perf_counter()
        log.info('"worker":"%s","number":%d,"cents":%d,"msg":"paid"', worker, number, cents)
        slowest = max(slowest, time.perf_counter() - began)
        os.write(records, b"%d %d\n" % (number, cents))
    body = str(slowest).encode()
    respond("200 OK", [("Content-Length", str(len(body)))])
    return [body]
