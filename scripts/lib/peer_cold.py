"""The part of scripts/peers that checks a search and counts against Loki's, while half of our events are cold.

Both get the same pushes. Nothing is measured, so Loki uses its cheapest compression, and scans only twice.
"""

from __future__ import annotations

import itertools
import math
import random
import sys
import tempfile
from collections import Counter
from contextlib import ExitStack
from dataclasses import replace
from datetime import timedelta
from functools import partial
from pathlib import Path
from typing import Any

from audit_events import copies, events_in
from cold_ledger import TIERED, Ledger
from peer_log_stores import (
    HOURS,
    LINES_MAX,
    LOG_STORES,
    LOKI,
    PUSHED_SELECTOR,
    Counts,
    Loki,
    ScribeLedger,
    loki,
    push_body,
    requests_of,
)
from peer_systems import started

# With fewer events, the search might find nothing in one half.
COUNT_MIN = 2_000


def count_by(*fields: str) -> str:
    return f"sum by ({', '.join(fields)}) (count_over_time({PUSHED_SELECTOR} | json [1h]))"


def require_equal(query: str, ours: Counter[Any], theirs: Counter[Any]) -> None:
    if ours != theirs:
        here, there = list((ours - theirs).items()), list((theirs - ours).items())
        raise RuntimeError(f"the answers differ: {query}\nonly the node has: {here[:3]}\nonly Loki has: {there[:3]}")


def check_search(node: ScribeLedger, peer: Loki, id_start: str, cold_lines: set[str]) -> str:
    """No filter can skip by the first digits of an id, and the matches lie all over the ledger."""
    query = f'{PUSHED_SELECTOR} |= `"auditID":"{id_start}` | json | verb!="watch"'
    found = node.lines(query)
    require_equal(query, Counter(found), Counter(peer.lines(query)))
    cold = len(cold_lines.intersection(found))
    if not 0 < cold < len(found) < LINES_MAX:
        raise RuntimeError(f"the search shows too little, with {len(found)} lines of which {cold} are cold: {query}")
    return f"{len(found):,} lines, {cold:,} of them cold: {query}"


def check_counts(node: ScribeLedger, peer: Loki, count: int) -> list[str]:
    """The node scans for `stage`, and has `verb` as a column. One count of Loki has both answers."""
    both = peer.counts(count_by("verb", "stage"), ["verb", "stage"], hourly=True)
    verbs: Counts = Counter()
    for (end, values), events in both.items():
        verbs[end, values[:1]] += events
    if (total := sum(both.values())) != count:
        raise RuntimeError(f"Loki counts {total:,} of the {count:,} events that were sent")
    equal = []
    for fields, theirs in ((["verb", "stage"], both), (["verb"], verbs)):
        require_equal(count_by(*fields), node.counts(count_by(*fields), fields, hourly=True), theirs)
        equal.append(f"{len(theirs):,} hourly counts of all {count:,} events: {count_by(*fields)}")
    return equal


def check(loki_program: str, file: Path, count: int, data: Path) -> list[str]:
    """Returns what was equal. Raises RuntimeError at the first difference."""
    sample = events_in(file)
    texts = copies(sample, timedelta(hours=HOURS / math.ceil(count / len(sample))), random.Random(1))
    lines = itertools.chain.from_iterable(text.splitlines() for text in texts)
    # Each digit leaves a sixteenth of the events. Up to some thousands remain.
    id_start = "a" * max(1, math.ceil(math.log(count / 2_000, 16)))
    wanted = f'"auditID":"{id_start}'.encode()
    # The node's directory is a temporary one.
    tempfile.tempdir = str(data.absolute())
    with ExitStack() as stack:
        system = replace(LOG_STORES[LOKI], members=partial(loki, compression="snappy"))
        peer = Loki(*stack.enter_context(started(system, loki_program, 1, data))[0])
        ledger = Ledger(stack)

        def load(settings: dict[str, object], events: int) -> tuple[ScribeLedger, set[str]]:
            """Starts the node with these settings. Returns it, and the new lines that the search may find."""
            ledger.start(settings)
            node = ScribeLedger(
                ledger.node.url, ledger.node.process.pid, ledger.node.dir, pushed=True, has_columns=True
            )
            matches = set()
            for request in requests_of(itertools.islice(lines, events)):
                body = push_body(request)
                node.send(body)
                peer.send(body)
                matches |= {line.decode() for line in request if wanted in line}
            node.settle()
            print(f"loaded {events:,} events into both", file=sys.stderr, flush=True)
            return node, matches

        _, cold_lines = load(TIERED, count // 2)
        ledger.make_cold()
        cold = ledger.node.status()["archive"]["cold_segments"]
        # Without a limit for the local disk, the other half stays there.
        node, _ = load({}, count - count // 2)
        peer.settle()
        equal = [check_search(node, peer, id_start, cold_lines), *check_counts(node, peer, count)]
        downloaded = ledger.metric("scribe_archive_downloaded_bytes_total")
        if ledger.node.status()["archive"]["cold_segments"] != cold or not downloaded:
            raise RuntimeError("the node did not read the first half of the events from its archive")
        return [*equal, f"the node read {downloaded / 1e6:,.0f} MB from the archive, with {cold} cold segments"]
