"""The application in Python. players.py describes its protocol."""

from __future__ import annotations

import json
import os
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from scribe_ledger import Client, HistoryLost, Record, ScribeError


def listed(records: list[Record], **more: object) -> dict[str, Any]:
    return {"events": [[record.seq, record.text] for record in records], **more}


def main() -> None:
    servers, stream, timeout = sys.argv[1:]
    client = Client(servers.split(","), api_key=os.environ["SCRIBE_API_KEY"], timeout=float(timeout))
    reader: Iterator[dict[str, Any]] = iter(())
    for line in sys.stdin:
        given, answer = json.loads(line), dict[str, Any]()
        call = given.pop("call")
        try:
            if call == "producer":
                producer = client.producer(stream, **given)
            elif call == "send":
                producer.send(given["event"])
            elif call == "flush":
                producer.flush(given["secs"])
            elif call == "replay":
                events = Path(given["path"]).read_text("utf-8").splitlines()
                began = time.monotonic()
                for event in events:
                    producer.send(event)
                producer.flush(given["secs"])
                answer = {"secs": time.monotonic() - began}
            elif call == "close":
                producer.close()
            elif call == "consumer":
                batches = client.consumer(stream, **given)
                reader = (listed(batch.events, cursor=batch.cursor, lag=batch.lag) for batch in batches)
            elif call == "follow":
                reader = (listed([record]) for record in client.follow(stream, **given))
            elif call == "watch":
                reader = (listed([record]) for record in client.watch(f"{stream}/", **given))
            else:
                answer = next(reader)
        except ScribeError as error:
            answer = {"error": type(error).__name__, "message": str(error)}
            if isinstance(error, HistoryLost):
                answer |= {"reason": error.reason, "parts_at": error.parts_at, "cursor": error.cursor}
        os.write(1, f"{json.dumps(answer)}\n".encode())


if __name__ == "__main__":
    main()
