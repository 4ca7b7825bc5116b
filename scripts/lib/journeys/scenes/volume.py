"""A cold ledger on a small volume."""

from __future__ import annotations

from functools import partial

from journeys.cluster import Run
from journeys.events import new_id
from journeys.report import expect, wait_for
from journeys.scenes.cold import ColdLedger
from journeys.senders import store

DISK_MIB = 64
SMALL_SEGMENTS: dict[str, object] = {"storage.segment_size": "2MiB"}


def cache_gives_way(run: Run) -> None:
    ledger = ColdLedger(run, SMALL_SEGMENTS | {"storage.tiering.local_bytes_max": 1}, DISK_MIB)
    # Compressed, these still take more than the volume has free.
    ledger.add_segments(50, 1_800)
    ledger.await_cold()
    ledger.export()
    run.report.note(f"after an export, the cache has {ledger.node.status()['archive']['cache_bytes'] >> 20} MiB")
    slowest = max(store(ledger.node, ledger.stream, ledger.events(500)).secs for _ in range(40))
    run.report.check(slowest < run.bounds.write, "20 MB more are written", f"the slowest write took {slowest:.2f} s")
    ledger.cluster.check_memory()


def filters_return(run: Run) -> None:
    # Room for all filters, and for few segments beside them.
    ledger = ColdLedger(run, SMALL_SEGMENTS | {"storage.tiering.local_bytes_max": "4MiB"}, DISK_MIB)
    ledger.add_segments(20, 1_000)
    ledger.await_quiet()

    def filter_bytes() -> int:
        return sum(file.stat().st_size for file in (ledger.node.disk / "data/search").glob("segment-*[0-9]"))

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
