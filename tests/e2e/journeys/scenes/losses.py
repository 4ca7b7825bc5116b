"""One tenant loses records for good, or leaves streams behind, and the other keeps its answers and its evidence."""

from __future__ import annotations

import json
import random
import shutil
import tempfile
import time
from contextlib import closing
from pathlib import Path

from journeys import damage, readers
from journeys.cluster import Cluster, Run
from journeys.damage import damage_object, integrity, name_in
from journeys.events import draw_events, rfc3339
from journeys.excuses import Excuses
from journeys.oracle import Stream, Tenant, rows_of
from journeys.readers import Reader, json_lines
from journeys.report import expect
from journeys.scenes.scrub import check_exit, with_bucket
from journeys.senders import store
from journeys.web import LOKI, RECORDS, url

ALL_COLD: dict[str, object] = {"storage.tiering.local_bytes_max": 1}
IDLE_STREAMS = 3_000


def now_ms() -> int:
    """Return a time that no acknowledged event has, and no later one precedes."""
    time.sleep(0.002)
    return time.time_ns() // 1_000_000


class Ledger:
    """One node. Segments 0, 1 and 3 have events of both tenants in turn, and segment 2 has only bob's."""

    def __init__(self, run: Run) -> None:
        self.run, self.draw = run, random.Random(0)
        # No digest is written before the loss, so the first round has to go through it.
        self.cluster = cluster = Cluster(run, 1, ALL_COLD | damage.SCRUB | {"ledger.digest_secs": 0})
        self.node = cluster.members[0]
        self.ann, self.bob = (Tenant(name, cluster.create_key(name), []) for name in ("ann", "bob"))
        self.intact, self.hit = self.ann.add_stream("audit"), self.bob.add_stream("audit")
        # Times between requests, each with the number of ann's events before it.
        self.times: list[tuple[int, int]] = []
        for segment in range(5):
            for _ in range(3):
                for stream, count in [(self.intact, 0 if segment == 2 else 200), (self.hit, 600)]:
                    self.times.append((now_ms(), self.intact.acknowledged))
                    self.write(stream, count)
            cluster.archive_all()
        cluster.await_cold(4)

    def write(self, stream: Stream, count: int) -> None:
        if count:
            store(self.node, stream, draw_events(self.run.samples, self.draw, count))

    def check_times(self) -> None:
        """Search and count the intact stream from and up to each time around the loss."""
        stream, door = self.intact, self.node.door(self.intact.key)
        for time_ms, before in self.times[5:19]:
            for bound, numbers in [("since", range(before, stream.acknowledged)), ("until", range(before))]:
                for selection in ({"stream": stream.name}, {"query": stream.selector}):
                    answer = door.call(url(RECORDS, format="ndjson", **selection, **{bound: rfc3339(time_ms)}))
                    expect(answer.is_ok, f"that {selection} {bound} {time_ms} is served", answer)
                    rows = rows_of(json_lines(answer.body.decode()))
                    expect(len(rows) == len(numbers), f"{len(numbers)} events {bound} {time_ms}", len(rows))
                    for number, row in zip(numbers, rows):
                        stream.check_row(number, row)
            query = url(f"{LOKI}/query", query=f"count_over_time({stream.selector}[1h])", time=time_ms * 10**6 - 1)
            counted = door.call(query).json()["data"]["result"][0]["value"][1]
            expect(int(counted) == before, f"a count of {before} at {time_ms}", counted)
        self.run.report.note("the intact stream is searched and counted by every time around the loss", "ok")

    def check_loss_is_named(self) -> None:
        answer = list(self.node.door(self.hit.key).pages(query=self.hit.selector, limit=10_000))[-1]
        self.run.report.check(answer.status >= 500, "a search of the lost events fails", answer)

    def check_evidence(self, stream: Stream, since: tuple[int, int], *trust: object) -> None:
        cluster, (since_ms, before) = self.cluster, since
        claim = ["--stream", stream.name, "--since", rfc3339(since_ms), "--until", rfc3339(now_ms())]
        bundle = Path(tempfile.mkdtemp(prefix="evidence-", dir=self.run.home)) / "bundle"
        cluster.scribe(stream.key, [self.node], "export", "--digests", "--evidence", bundle, *claim, exits=0)
        done = cluster.scribe(stream.key, [self.node], "verify", bundle, "--keys", cluster.keys_file, *claim, *trust)
        check_exit(cluster, done, 0, f"{stream.acknowledged - before} ", f"the evidence of {stream.name}")


def stay_local(run: Run) -> None:
    ledger = Ledger(run)
    cluster, node, bucket = ledger.cluster, ledger.node, ledger.cluster.bucket
    node.kill()
    flipped, gone = name_in(bucket, "segments", 1), name_in(bucket, "segments", 2)
    whole = bucket.objects[gone]
    # Blocks are in the order of their streams, and bob has three quarters of the events.
    damage_object(bucket, flipped, len(bucket.objects[flipped].content) * 6 // 10)
    damage_object(bucket, gone, None)
    cluster.settings["ledger.digest_secs"] = 2
    node.run()
    damage.await_passes(cluster, 2)
    run.report.check(integrity(node)["archive"]["damaged"] == 2, "both are alerted", integrity(node)["summary"])
    later = now_ms(), ledger.hit.acknowledged
    for stream in (ledger.intact, ledger.hit):
        ledger.write(stream, 5)
        cluster.check_digests(stream.name)
    reader = Reader(cluster, Excuses(cluster), ledger.ann, ledger.bob, "losses")
    for kind in readers.CALLS + readers.COMMANDS:
        expect(reader.read(kind, ledger.intact, node), f"that {kind.__name__} is served", "a refusal")
    ledger.check_times()
    ledger.check_loss_is_named()
    ledger.check_evidence(ledger.intact, ledger.times[9], "--witness", cluster.witness)
    ledger.check_evidence(ledger.hit, later, "--witness", cluster.witness)

    run.report.note("the object comes back, two entries and the node are lost, and the ledger is restored")
    cluster.archive_all()
    node.kill()
    bucket.objects[gone] = whole
    damage_object(bucket, name_in(bucket, "manifest", 0), None)
    damage_object(bucket, name_in(bucket, "manifest", 3), 100)
    shutil.rmtree(node.disk / "data")
    done = with_bucket(
        cluster, "restore", "--from", cluster.archive, "--data-dir", node.disk / "data", "--skip-damaged"
    )
    check_exit(cluster, done, 3, "was reconstructed from the archived segment", "restore --skip-damaged")
    # The witness does not know the new epoch.
    cluster.settings["ledger.witnesses"] = []
    node.run()
    ledger.write(ledger.intact, 5)
    cluster.keys_file.write_bytes(node.door().call("/api/v1/keys").body)
    ledger.check_times()
    ledger.check_loss_is_named()
    ledger.check_evidence(ledger.intact, ledger.times[9])
    cluster.archive_all()


def idle_streams(run: Run) -> None:
    cluster, draw = Cluster(run, 1, {}), random.Random(0)
    node, bob = cluster.members[0], cluster.create_key("bob")
    active = Stream("ann-audit", cluster.create_key("ann"))
    store(node, active, draw_events(run.samples, draw, 1))
    with closing(node.door(bob).line().connection) as connection:
        headers = {"Authorization": f"Bearer {bob.secret}", "Content-Type": "text/plain"}
        for number in range(IDLE_STREAMS):
            connection.request("POST", f"/api/v1/events/bob-{number}", b"an event", headers)
            answer = connection.getresponse()
            expect(answer.status == 200, "that bob's event is stored", answer.read())
    for _ in range(3):
        store(node, active, draw_events(run.samples, draw, 1))
        cluster.check_digests(active.name)
    before = node.status()["records"]["applied"]
    # A stream that has only just gone quiet is not taken for one of bob's.
    cluster.check_digests(active.name)
    written = node.status()["records"]["applied"] - before
    run.report.check(written < IDLE_STREAMS, "a round leaves the idle streams out", f"{written} records")
    age = json.loads(node.door().call("/metrics").body)["digests"]["witnessed_age_seconds"]
    run.report.check(age < run.bounds.answer, "the last witnessed round is recent", f"{age} s")
