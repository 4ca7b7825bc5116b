"""Lines of nginx's access log, in its format `combined`."""

from __future__ import annotations

import random
from datetime import timedelta

from audit_events import START
from pod_logs import STEP_MICROS

AGENTS = [
    "Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/131.0.0.0 Safari/537.36",
    "Mozilla/5.0 (Windows NT 10.0; Win64; x64; rv:133.0) Gecko/20100101 Firefox/133.0",
    "curl/8.5.0",
]


def nginx_lines(count: int) -> list[bytes]:
    """Their times begin at START."""
    chance = random.Random(1)

    def line(number: int) -> bytes:
        time = START + timedelta(seconds=1, microseconds=number * STEP_MICROS)
        client = f"10.{chance.randrange(4)}.{chance.randrange(256)}.{chance.randrange(256)}"
        method = chance.choice(["GET", "GET", "GET", "POST", "PUT", "DELETE"])
        path = f"/api/{chance.choice(['orders', 'carts', 'items', 'users'])}/{chance.randrange(100_000)}"
        status = chance.choices([200, 304, 404, 500], [40, 5, 3, 1])[0]
        return (
            f'{client} - - [{time:%d/%b/%Y:%H:%M:%S} +0000] "{method} {path} HTTP/1.1" {status} '
            f'{chance.randrange(20_000)} "https://shop.example/" "{chance.choice(AGENTS)}"'
        ).encode()

    return [line(number) for number in range(count)]
