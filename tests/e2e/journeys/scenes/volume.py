"""A cold ledger on a small volume."""

from __future__ import annotations

import shutil
from functools import partial
from typing import Any

from local_nodes import bytes_in

from journeys.cluster import Member, Run
from journeys.events import new_id
from journeys.removals import DONE_SECS, RETENTION
from journeys.report import expect, wait_for
from journeys.scenes.cold import ColdLedger
from journeys.scenes.scrub import check_exit, with_bucket
from journeys.senders import store

DISK_MIB = 64
SMALL_SEGMENTS: dict[str, object] = {"storage.segment_size": "2MiB"}
ALL_COLD = SMALL_SEGMENTS | {"storage.tiering.local_bytes_max": 1}


def cache_gives_way(run: Run) -> None:
    ledger = ColdLedger(run, ALL_COLD, DISK_MIB)
    # Compressed, these still take more than the volume has free.
    ledger.add_segments(50, 1_800)
    ledger.await_cold()
    ledger.export()
    run.report.note(f"after an export, the cache has {ledger.node.status()['archive']['cache_bytes'] >> 20} MiB")
    slowest = max(store(ledger.node, ledger.stream, ledger.events(500)).secs for _ in range(40))
    run.report.check(slowest < run.bounds.write, "20 MB more are written", f"the slowest write took {slowest:.2f} s")
    ledger.cluster.check_memory()


def archive_outage(run: Run) -> None:
    ledger = ColdLedger(run, ALL_COLD | {"storage.tiering.archival_check_interval_secs": 1}, DISK_MIB)
    node, body = ledger.node, "\n".join(event.text for event in ledger.events(1_800)).encode()

    def append() -> bool:
        return node.door().call("/api/v1/events/more?dedup=off", body, {"Content-Type": "text/plain"}).is_ok

    ledger.add_segments(3, 1_000)
    ledger.cluster.archive_all()
    ledger.bucket.is_away = True
    wait_for(300, "the disk fills while the archive is away", lambda: not append())
    run.report.within(10, "writes are refused as disk-full", lambda: node.status()["writes"]["reason"] == "disk-full")
    ledger.bucket.is_away = False
    run.report.within(60, "the archive is back, and writes resume", append)
    ledger.cluster.archive_all()
    ledger.export()


def write_once(run: Run) -> None:
    settings = SMALL_SEGMENTS | RETENTION | {"storage.tiering.local_bytes_max": "8MiB", "ledger.digest_secs": 1}
    ledger = ColdLedger(run, settings, DISK_MIB)
    cluster, node, bucket = ledger.cluster, ledger.node, ledger.bucket
    bucket.is_write_once = True
    cluster.restart()
    erased, _ = (node.door().call(f"/api/v1/events/{name}", b"secret").json()["first_seq"] for name in ("kept", "logs"))
    cluster.archive_all()
    for change in (["erase", erased], ["retention", "set", "logs", "1s"]):
        done = node.scribe(*change, "--reason", "journey")
        check_exit(cluster, done, 0, "write-once", f"scribe {change[0]}")

    def retention() -> Any:
        return node.door().call("/api/v1/retention").json()

    wait_for(DONE_SECS, "events expire", lambda: retention()["expired"], retention)
    while sum(len(content) for content, _ in list(bucket.objects.values())) < 3 * DISK_MIB << 20:
        node.door().call("/api/v1/events/logs", b"expires")
        ledger.add_segments(5, 1_800)
        cluster.archive_all()
    editions = [name.rpartition("-")[0] for name in list(bucket.objects) if name.endswith(".seg")]
    run.report.check(len(editions) == len(set(editions)) + 1, "three disks later, one edition waits", len(editions))
    answer = node.door().call(f"/api/v1/records/{erased}")
    run.report.check(b"was erased" in answer.body, "the erased value is not served", answer.status)
    ledger.export()
    bucket.is_write_once = False
    run.report.within(DONE_SECS, "the locks end, and the removals", lambda: retention()["state"] == "done", retention)


def outgrown(run: Run) -> None:
    ledger = ColdLedger(run, ALL_COLD, DISK_MIB)
    cluster, first = ledger.cluster, ledger.node
    ledger.add_segments(80, 1_800)
    ledger.await_cold()

    def check_serves(member: Member) -> None:
        ledger.node = member
        ledger.export()
        verify = ["verify", "--url", f"https://{member.address}", "--samples", 200, "--state", run.home / "state.json"]
        check_exit(cluster, member.scribe(*verify), 0, "", f"scribe verify of {member}")
        cold = member.status()["archive"]["cold_segments"]
        run.report.check(cold >= ledger.segments, f"{member} keeps stubs", cold)
        store(member, ledger.stream, ledger.events(1))
        cluster.archive_all()

    check_serves(first)
    check_serves(second := ledger.join(DISK_MIB))
    first.kill()
    cluster.members.pop().kill()
    check_exit(cluster, with_bucket(cluster, "verify", second.disk / "data"), 0, "", "scribe verify of its directory")
    shutil.rmtree(data := first.disk / "data")
    restore = ["restore", "--from", cluster.archive, "--data-dir", data]
    check_exit(cluster, with_bucket(cluster, *restore), 3, "--local-bytes-max", "a restore of all files")
    expect(not any(data.glob("segments/*")), "a refusal before the first download", "files")
    check_exit(cluster, with_bucket(cluster, *restore, "--local-bytes-max", 1), 0, "", "a restore of stubs")
    # The witness and the state file do not know the new epoch's key.
    cluster.settings["ledger.witnesses"] = []
    (run.home / "state.json").unlink()
    first.run()
    check_serves(first)


def filters_return(run: Run) -> None:
    # Room for all filters, and for few segments beside them.
    ledger = ColdLedger(run, SMALL_SEGMENTS | {"storage.tiering.local_bytes_max": "4MiB"}, DISK_MIB)
    ledger.add_segments(20, 1_000)
    ledger.await_quiet()

    def filter_bytes() -> int:
        return bytes_in(ledger.node.disk, "data/search/segment-*[0-9]")

    def absent_id() -> int:
        return ledger.measure(partial(ledger.find, new_id(ledger.draw))).requests

    whole, before = filter_bytes(), absent_id()
    expect(before < ledger.segments, "that the filters are on the node at first", f"{before} requests for an id")
    ledger.node.fill_disk()
    wait_for(run.bounds.heal, "filters are cut to their heads", lambda: filter_bytes() < whole / 4, filter_bytes)
    ledger.node.free_disk()
    run.report.within(
        run.bounds.heal, f"{whole:,} bytes of filters return", lambda: filter_bytes() >= whole, filter_bytes
    )
    ledger.restart(0)
    after = absent_id()
    run.report.check(
        after < ledger.segments, "an id needs no filter from the bucket", f"{after} requests, {before} before"
    )
