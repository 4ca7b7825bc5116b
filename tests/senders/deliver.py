"""Real senders deliver while the leader is killed, and no event is lost. Run by scripts/senders."""

import argparse
import importlib
import json
import shutil
import signal
import subprocess
import sys
import tempfile
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from datetime import datetime
from decimal import Decimal
from pathlib import Path
from threading import Event
from typing import Any
from urllib.parse import urlencode

from cluster import ROOT, wait_for
from follow_file import follow_file
from secure_cluster import SecureCluster
from senders import CHEAP, SENDERS, SHIPPERS, USERS, Kubernetes, Sender

SECONDS_BETWEEN_EVENTS = 0.02
# More than any recipe holds back for a batch.
EVENTS_PER_PHASE = 60
# More than the default queue and batch of an OpenTelemetry SDK hold.
EVENTS_IN_FAILOVER = 3_000
# Short enough to tell a sender's time from the arrival of its batch.
BAR_MS = 20
# Reaches back beyond the times within the lines.
ALL_TIME = "10000d"
FOLLOW_FILE = "follow-file"


def send(sender: Sender, count: int = EVENTS_PER_PHASE) -> None:
    for _ in range(count):
        sender.send(sender.line(len(sender.sent)))
        sender.sent.append(sender.message(len(sender.sent)))


def feed(sender: Sender, killed: Event, elected: Event) -> None:
    burst = EVENTS_IN_FAILOVER if sender.name.startswith("otel-") else 0
    while not elected.wait(SECONDS_BETWEEN_EVENTS):
        send(sender, 1)
        if killed.is_set():
            send(sender, burst)
            burst = 0
    send(sender)
    sender.finish()


def await_event(sender: Sender, number: int) -> None:
    path = f"/api/v1/records?stream={sender.name}&contains=event-{number}&limit=1"
    try:
        wait_for(lambda: sender.cluster.read(path)["records"], 60)
    except AssertionError as error:
        raise AssertionError(f"{sender.name}: event {number} did not arrive") from error


def deliver(cluster: SecureCluster, senders: list[Sender]) -> None:
    """Every sender delivers before the leader dies, goes on through the election, and delivers after it."""
    killed, elected = Event(), Event()
    with ThreadPoolExecutor(len(senders)) as pool:
        list(pool.map(send, senders))
        for sender in senders:
            await_event(sender, 0)
        feeds = [pool.submit(feed, sender, killed, elected) for sender in senders]
        try:
            wait_for(lambda: all(len(sender.sent) > EVENTS_PER_PHASE + 25 for sender in senders))
            cluster.kill_leader()
            killed.set()
            cluster.leader()
            print("killed the leader; another node leads", flush=True)
        finally:
            elected.set()
        for each in feeds:
            each.result()
    for sender in senders:
        await_event(sender, len(sender.sent) - 1)


def query(sql: str, *parameters: object) -> list[Any]:
    # Imported by name, because the type checker's environment has no DuckDB.
    with importlib.import_module("duckdb").connect(config={"autoinstall_known_extensions": False}) as database:
        return [row[0] for row in database.execute(sql, [str(each) for each in parameters]).fetchall()]


def check_export(sender: Sender) -> list[tuple[int, str, str]]:
    """Finds every event in the Parquet export. Returns the position, message and own time of each record."""
    export = sender.home / "events.parquet"
    sender.cluster.scribe("export", "--records", "--stream", sender.name, export)
    times = [f"$.{sender.setting('--time-field')}"] * 2
    if times[0] == "$.timeUnixNano":
        record = "$.resourceLogs[0].scopeLogs[0].logRecords[0]"
        times = [f"{record}.timeUnixNano", f"{record}.observedTimeUnixNano"]
    found = query(
        "SELECT (seq, CASE WHEN json_valid(text) THEN text ->> 'message' ELSE text END, own_time) "
        "FROM (SELECT seq, json_extract_string(value, ?) AS text, "
        "coalesce(nullif(json_extract_string(value, ?), '0'), json_extract_string(value, ?)) AS own_time "
        "FROM read_parquet(?))",
        sender.message_path,
        *times,
        export,
    )
    missing = sorted(set(sender.sent) - {message for _, message, _ in found})
    if isinstance(sender, Kubernetes):
        missing += sender.logged - set(query("SELECT value FROM read_parquet(?)", export))
    assert not missing, f"{sender.name}: {len(missing)} events are missing, such as {missing[:3]}"
    return found


def nanoseconds(time: str) -> int:
    """Reads RFC 3339, or a Unix time in seconds or nanoseconds."""
    if "T" in time:
        return round(datetime.fromisoformat(time).timestamp() * 10**6) * 1_000
    return int(time) if Decimal(time) > 10**18 else int(Decimal(time) * 10**9)


def check_search(sender: Sender, records: list[tuple[int, str, str]]) -> int:
    """The recipe's search finds one user's events, in order and in a histogram by own time. Returns their number."""
    cluster, wanted = sender.cluster, set(sender.sent[:: len(USERS)])
    expected = sorted((nanoseconds(time), seq) for seq, message, time in records if message in wanted)
    set_fields, search = sender.search_commands()
    cluster.scribe(*set_fields)
    found = [json.loads(line)["seq"] for line in cluster.scribe("--format=json", *search).splitlines()]
    assert found == [seq for _, seq in expected], f"{sender.name}: {search} finds {found}, not {expected}"

    # A slow run gets wider bars, since a query has a limited number of steps. A bar includes its end.
    step_ms = BAR_MS * (1 + (expected[-1][0] - expected[0][0]) // (60 * 10**9))
    bars = Counter(-(-time // (step_ms * 10**6)) * step_ms for time, _ in expected)
    count = f"sum(count_over_time({search[-1]} [{step_ms}ms]))"
    parameters = {"query": count, "start": min(bars) * 10**6, "end": max(bars) * 10**6, "step": f"{step_ms}ms"}
    answer = cluster.read(f"/api/loki/api/v1/query_range?{urlencode(parameters)}")
    counted = {round(end * 1_000): int(bar) for series in answer["data"]["result"] for end, bar in series["values"]}
    assert counted == bars, f"{sender.name}: {count} gives {counted}, not {bars}"
    assert not answer.get("warnings"), f"{sender.name}: {count} warns: {answer['warnings']}"
    return len(found)


def check_columns(sender: Sender) -> None:
    """Each of the recipe's columns has values, and a count by the column reads no sealed event."""
    if "--columns" not in sender.search_commands()[0]:
        return
    for column in set(sender.setting("--columns").split(",")) - {"__line__"}:
        field = column.replace(".", "_")
        count = f'sum by ({field}) (count_over_time({{stream="{sender.name}"}} | json [{ALL_TIME}]))'
        answer = sender.cluster.read(f"/api/loki/api/v1/query?{urlencode({'query': count})}")["data"]
        assert any(series["metric"] for series in answer["result"]), f"{sender.name}: no event has {column}"
        read = answer["stats"]["summary"]["totalLinesProcessed"]
        assert read == 0, f"{sender.name}: {count} reads {read} events"


def seal(cluster: SecureCluster) -> None:
    """Waits until the node that is asked has all events in sealed segments with filters."""

    def is_done() -> bool:
        records = cluster.read("/api/v1/status")["records"]
        return records["sealed"] >= applied and not cluster.read("/metrics")["search"]["unfiltered_segments"]

    applied = cluster.read("/api/v1/status")["records"]["applied"]
    cluster.scribe("seal")
    wait_for(is_done)


def check_evidence(sender: Sender, count: int) -> None:
    cluster, evidence = sender.cluster, sender.home / "evidence"
    cluster.scribe("export", "--records", "--stream", sender.name, "--evidence", evidence)
    cluster.scribe("verify", evidence, *(f"--key={key}" for key in cluster.read("/api/v1/keys")["keys"]))
    lines = len((evidence / "records.ndjson").read_bytes().splitlines())
    assert lines >= count, f"{sender.name}: the evidence has {lines} of {count} records"


def run(home: Path, names: list[str]) -> None:
    with ExitStack() as cleanup:
        cluster = SecureCluster(home, cleanup)
        if FOLLOW_FILE in names:
            follow_file(cluster)
        senders = [kind(cluster, name, path) for name, (kind, path) in SENDERS.items() if name in names]
        if not senders:
            return
        deliver(cluster, senders)
        for sender in senders:
            records = check_export(sender)
            check_evidence(sender, len(records))
            print(
                f"{sender.name:22} all {len(sender.sent)} events found in {len(records)} records; evidence verified; "
                f"{check_search(sender, records)} found by a field and counted by own time"
            )
        seal(cluster)
        for sender in senders:
            check_columns(sender)
        print("every column has values, and is counted without reading events")


def main() -> None:
    known = [FOLLOW_FILE, *SENDERS]
    parser = argparse.ArgumentParser(prog="scripts/senders", description=__doc__)
    parser.add_argument("names", nargs="*", metavar="SENDER", help=", ".join(known))
    parser.add_argument("--cheap", action="store_true", help="only follow-file, curl and the senders from pip and npm")
    parser.add_argument("--keep", type=Path, metavar="DIR", help="a new directory to leave logs and exports in")
    options = parser.parse_args()
    if not set(options.names) <= set(known):
        parser.error(f"unknown sender; accepted are {', '.join(known)}")
    if options.keep and options.keep.exists():
        parser.error(f"{options.keep} exists: name a new directory")
    names = options.names or ([FOLLOW_FILE, *CHEAP] if options.cheap else known)
    for name in SHIPPERS:
        if not options.names and name in names and not shutil.which(name):
            if subprocess.call([ROOT / "scripts" / "not-checked", f"{name}, which is not on the PATH"]):
                sys.exit(1)
            names.remove(name)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    with tempfile.TemporaryDirectory(prefix="scribe-senders-") as temporary:
        home = Path(options.keep or temporary).resolve()
        home.mkdir(parents=True, exist_ok=True)
        try:
            run(home, names)
        except Exception:
            for log in sorted(home.glob("*.log")):
                print(
                    f"--- end of {log.name}",
                    *log.read_text(errors="replace").splitlines()[-8:],
                    sep="\n",
                    file=sys.stderr,
                )
            raise


if __name__ == "__main__":
    main()
