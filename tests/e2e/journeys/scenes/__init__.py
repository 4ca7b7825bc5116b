"""Scenes: one known way in which two features can fail each other, played without a seed."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import NamedTuple

from journeys.cluster import Run
from journeys.scenes import (
    age,
    archive,
    archive_truth,
    bulk,
    clocks,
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
    stalls,
    tenants,
    volume,
)


class Scene(NamedTuple):
    """One row of the table."""

    play: Callable[[Run], None]
    about: str


IN_SHORT = {
    "slow-to-parse": Scene(queries.slow_to_parse, "a pattern that is slow to parse is refused at once"),
    "search-for-id": Scene(archive.many_search_an_id, "searches finish although the filters are far away"),
    "losses-stay-local": Scene(losses.stay_local, "a lost block or object costs no other stream anything"),
    "invented-names": Scene(tenants.invented_names, "invented names of streams do not switch the audit off"),
    "remove-and-prove": Scene(retention.remove_and_prove, "expiry, a hold and an erasure, with a member away"),
    "kill-at-each-step": Scene(retention.kill_at_each_step, "an erasure is completed after kill -9 at each step"),
    "hold-outlives-volume": Scene(removal_faults.hold_outlives_volume, "a hold outlives the loss of the volume"),
    "former-archive": Scene(removal_faults.default_archive, "an erasure reaches the former default archive"),
    "erase-by-query": Scene(removal_readers.after_removals, "erase --query, then import, export and a report"),
    "customer-verifies": Scene(removal_readers.customer_verifies, "a customer verifies a stream that expires"),
    "column-counts": Scene(columns.in_every_state, "counts from columns, from arrival to expiry and erasure"),
    "hold-on-part": Scene(removal_faults.hold_on_part, "a hold on part of a request, with retention off"),
    "floods": Scene(partial(floods.each_route, processors=2), "one key floods, another is served"),
    "floods-128": Scene(partial(floods.each_route, processors=128), "floods on a host with 128 processors"),
    "honest": Scene(honest.is_served, "a dashboard, a third key and a backup are never refused"),
    "forward": Scene(forward.keeps_promise, "a forwarder through kills, refusals and removals"),
}
PLAIN = {
    "large-in-memory": Scene(queries.large_in_memory, "fields and compiled patterns stay within the memory limit"),
    "slow-to-match": Scene(queries.slow_to_match, "costly searches delay nobody else, and end with their caller"),
    "scrub-repairs": Scene(scrub.finds_and_repairs, "with no reader, damage is repaired or alerted within two passes"),
    "scrub-cannot-tell": Scene(
        scrub.cannot_tell, "a store that refuses, throttles or hides an object is not called damaged"
    ),
    "idle-streams": Scene(losses.idle_streams, "thousands of idle streams delay no other stream's digests"),
    "tenant-learns-nothing": Scene(tenants.learns_nothing, "statistics, times and erasures tell nothing of others"),
    "many-counts": Scene(tenants.many_counts, "400 counts of 11,000 steps stay within the memory limit"),
    "slow-downloads": Scene(tenants.slow_downloads, "two slow downloads block nobody else's reads"),
    "rehearsed-restore": Scene(removal_faults.rehearsal, "a rehearsed restore deletes nothing that production reads"),
    "lost-volumes": Scene(archive_truth.lost_volumes, "empty disks beside a failing bucket begin no second ledger"),
    "odd-member": Scene(archive_truth.odd_member, "a member without the archive setting is named, and does not lead"),
    "hold-without-archive": Scene(removal_faults.hold_without_archive, "a hold is in time while the archive is away"),
    "one-bad-bit": Scene(removal_faults.one_bad_bit, "a damaged object holds up no other, and is alerted"),
    "erasure-after-restore": Scene(
        removal_faults.erasure_after_restore, "a restored ledger lists its old segments in bulk"
    ),
    "slow-uploads": Scene(fleet.slow_uploads, "40 slow uploads keep no other sender waiting"),
    "floods-8": Scene(partial(floods.each_route, processors=8), "floods on a host with 8 processors"),
    "retry-keys": Scene(age.retry_keys, "stubs drop old retry keys, and a new member takes the leader's stubs"),
    "ordinary-logs": Scene(ordinary_logs.count_as_listed, "a user's day in text, dotted JSON and OTLP, in each state"),
    "forward-rate": Scene(forward.catches_up, "a forwarder has half an export's rate, in bounded memory"),
    "costs": Scene(archive.costs, "the requests to the bucket for an id, a histogram and a new member"),
    "killed-load": Scene(bulk.killed_load, "scribe-loadgen load resumes after kill -9 of the node"),
    "hung-leader": Scene(stalls.hung_leader, "a leader whose disk hangs hands over, says why and recovers"),
    "hung-segments": Scene(partial(stalls.hung_leader, below="segments"), "the same if only its segments hang"),
    "hung-single": Scene(stalls.hung_single, "a single node whose disk hangs still answers probes and stale reads"),
    "distant": Scene(stalls.distant, "members 250 ms apart keep their leader, and replace a dead one"),
}
WITH_NAMESPACES = {
    "archive-outage": Scene(volume.archive_outage, "a disk fills without the archive, and writes resume with it"),
    "write-once": Scene(volume.write_once, "tiering goes on while a write-once bucket holds up removals"),
    "outgrown": Scene(volume.outgrown, "a ledger that is larger than its disks is joined and restored"),
    "cut-off-tails": Scene(cut_off.tails_end, "a member that is cut off ends its tails"),
    "cache-gives-way": Scene(volume.cache_gives_way, "the cache of cold blocks gives way to writes"),
    "filters-return": Scene(volume.filters_return, "filters return to a disk that was full"),
    "hold-on-full-disk": Scene(removal_faults.full_disk, "a node on a full disk takes a hold, and frees itself"),
    "bulk": Scene(bulk.survive_faults, "bulk loads outlive a full disk and a kill of all"),
}
WITH_SLOW_PARTS = {
    "narrow-link": Scene(slow.converges, "a follower catches up over a narrow link"),
    "slow-disk": Scene(partial(slow.overload, size=1), "a slow disk works for shippers that still wait"),
    "slow-disks": Scene(partial(slow.overload, size=3), "three slow disks work for shippers that still wait"),
    "far-behind": Scene(slow.ready_means_answering, "a member far behind is not ready, nor relied on"),
    "slow-leader": Scene(fleet.slow_leader, "a fleet outlasts its leader's slow disk and a kill"),
    "wrong-mtu": Scene(fleet.wrong_mtu, "a leader whose large packets vanish is not healthy"),
}
WITH_WRONG_CLOCKS = {
    "wrong-clock": Scene(clocks.alone, "a node whose clock was wrong or jumps takes writes, and warns"),
    "member-ahead": Scene(partial(clocks.one_of_three, clock="+2h"), "a member two hours ahead stops no write"),
    "member-behind": Scene(partial(clocks.one_of_three, clock="-1h"), "a member one hour behind stops no write"),
    "clock-ahead": Scene(removal_faults.start_ahead, "events that a wrong clock keeps are alerted"),
}
SCENES = IN_SHORT | PLAIN | WITH_NAMESPACES | WITH_SLOW_PARTS | WITH_WRONG_CLOCKS
