"""Copies the payments into SQLite. The table has no unique key, so an event that comes twice is there twice."""

from __future__ import annotations

import json
import os
import sqlite3

from scribe_ledger import Client


def main() -> None:
    client = Client(os.environ["SCRIBE_SERVER"].split(","), api_key=os.environ["SCRIBE_API_KEY"])
    database = sqlite3.connect("accounts.db")
    database.execute("PRAGMA synchronous = NORMAL")
    (saved,) = database.execute("SELECT cursor FROM position").fetchone()
    for batch in client.consumer("payments", cursor=saved, limit=10_000):
        payments = json.loads(f"[{','.join(event.text for event in batch.events)}]")
        with database:
            database.executemany("INSERT INTO payments VALUES (:worker, :number, :cents)", payments)
            database.execute("UPDATE position SET cursor = ?", [batch.cursor])
            if batch.events:
                database.execute("UPDATE position SET seq = ?", [batch.events[-1].seq])


if __name__ == "__main__":
    main()
