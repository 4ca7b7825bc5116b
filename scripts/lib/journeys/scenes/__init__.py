"""Scenes: one known way in which two features can fail each other, played without a seed."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import NamedTuple

from journeys.cluster import Run
from journeys.scenes import (
    age,
    archive,
    bulk,
    columns,
    cut_off,
    fleet,
    floods,
    forward,
    honest,
    losses,
    ordinary_logs,
    queries,
    removal_faults,
    removal_readers,
    retention,
    scrub,
    slow,
    tenants,
    volume,
)


class Scene(NamedTuple):
    """One row of the table."""

    play: Callable[[Run], None]
    about: str
    is_in_short: bool = False
    needs_namespaces: bool = False
    has_slow_parts: bool = False
    has_wrong_clocks: bool = False


SCENES = {
    "A1": Scene(queries.slow_to_parse, "a pattern that is slow to parse is refused at once", is_in_short=True),
    "A2": Scene(queries.large_in_memory, "fields and compiled patterns stay within the memory limit"),
    "A3": Scene(queries.slow_to_match, "costly searches delay nobody else, and end with their caller"),
    "A6": Scene(cut_off.tails_end, "a member that is cut off ends its tails", needs_namespaces=True),
    "B1": Scene(archive.many_search_an_id, "searches finish although the filters are far away", is_in_short=True),
    "B2": Scene(volume.cache_gives_way, "the cache of cold blocks gives way to writes", needs_namespaces=True),
    "B3": Scene(volume.filters_return, "filters return to a disk that was full", needs_namespaces=True),
    "C1": Scene(scrub.finds_and_repairs, "with no reader, damage is repaired or alerted within two passes"),
    "C2": Scene(losses.stay_local, "a lost block or object costs no other stream anything", is_in_short=True),
    "C3": Scene(scrub.cannot_tell, "a store that refuses, throttles or hides an object is not called damaged"),
    "C7": Scene(losses.idle_streams, "thousands of idle streams delay no other stream's digests"),
    "E1": Scene(tenants.learns_nothing, "statistics, times and erasures tell nothing of others"),
    "E2": Scene(tenants.many_counts, "400 counts of 11,000 steps stay within the memory limit"),
    "E3": Scene(tenants.slow_downloads, "two slow downloads block nobody else's reads"),
    "E4": Scene(tenants.invented_names, "invented names of streams do not switch the audit off", is_in_short=True),
    "R1": Scene(retention.remove_and_prove, "expiry, a hold and an erasure, with a member away", is_in_short=True),
    "R2": Scene(retention.kill_at_each_step, "an erasure is completed after kill -9 at each step", is_in_short=True),
    "R3": Scene(removal_faults.hold_outlives_volume, "a hold outlives the loss of the volume", is_in_short=True),
    "R4": Scene(removal_faults.rehearsal, "a rehearsed restore deletes nothing that production reads"),
    "R5": Scene(removal_faults.hold_without_archive, "a hold is in time while the archive is away"),
    "R6": Scene(removal_faults.default_archive, "an erasure reaches the former default archive", is_in_short=True),
    "R7": Scene(
        removal_faults.full_disk, "a node on a full disk takes a hold, and frees itself", needs_namespaces=True
    ),
    "R8": Scene(removal_faults.one_bad_bit, "a damaged object holds up no other, and is alerted"),
    "R9": Scene(removal_faults.start_ahead, "events that a wrong clock keeps are alerted", has_wrong_clocks=True),
    "R10": Scene(removal_readers.after_removals, "erase --query, then import, export and a report", is_in_short=True),
    "R11": Scene(removal_readers.customer_verifies, "a customer verifies a stream that expires", is_in_short=True),
    "R12": Scene(columns.in_every_state, "counts from columns, from arrival to expiry and erasure", is_in_short=True),
    "R13": Scene(removal_faults.hold_on_part, "a hold on part of a request, with retention off", is_in_short=True),
    "R14": Scene(removal_faults.erasure_after_restore, "a restored ledger lists its old segments in bulk"),
    "S1": Scene(slow.converges, "a follower catches up over a narrow link", has_slow_parts=True),
    "S2": Scene(partial(slow.overload, size=1), "a slow disk works for shippers that still wait", has_slow_parts=True),
    "S3": Scene(partial(slow.overload, size=3), "so do the slow disks of three members", has_slow_parts=True),
    "S4": Scene(slow.ready_means_answering, "a member far behind is not ready, nor relied on", has_slow_parts=True),
    "slow-leader": Scene(fleet.slow_leader, "a fleet outlasts its leader's slow disk and a kill", has_slow_parts=True),
    "wrong-mtu": Scene(fleet.wrong_mtu, "a leader whose large packets vanish is not healthy", has_slow_parts=True),
    "slow-uploads": Scene(fleet.slow_uploads, "40 slow uploads keep no other sender waiting"),
    "bulk": Scene(bulk.survive_faults, "bulk loads outlive a full disk and a kill of all", needs_namespaces=True),
    "floods": Scene(partial(floods.each_route, processors=2), "one key floods, another is served", is_in_short=True),
    "floods-8": Scene(partial(floods.each_route, processors=8), "the same on a host with 8 processors"),
    "floods-128": Scene(partial(floods.each_route, processors=128), "the same with 128", is_in_short=True),
    "honest": Scene(honest.is_served, "a dashboard, a third key and a backup are never refused", is_in_short=True),
    "retry-keys": Scene(age.retry_keys, "stubs drop old retry keys, and a new member takes the leader's stubs"),
    "ordinary-logs": Scene(ordinary_logs.count_as_listed, "a user's day in text, dotted JSON and OTLP, in each state"),
    "forward": Scene(forward.keeps_promise, "a forwarder through kills, refusals and removals", is_in_short=True),
    "forward-rate": Scene(
        forward.catches_up, "a forwarder has half an export's rate, and the same memory for any backlog"
    ),
    "costs": Scene(archive.costs, "the requests to the bucket for an id, a histogram and a new member"),
}
