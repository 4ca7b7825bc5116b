"""Callers tail a member that loses the others."""

from __future__ import annotations

import random
import time
from functools import partial

from journeys.cluster import Cluster, Run
from journeys.crew import Crew
from journeys.events import draw_events
from journeys.oracle import Stream
from journeys.report import wait_for
from journeys.senders import store
from journeys.tails import COMMANDS, CONNECTED, Command, Watch

# For `scribe` to find that its member does not serve, and to ask another.
FAILOVER_SECS = 10


def tails_end(run: Run) -> None:
    cluster, report, draw = Cluster(run, 3, {}), run.report, random.Random(0)
    stream, leader = Stream("ann-audit", cluster.create_key("ann")), cluster.leader()
    servers = sorted(cluster.members, key=lambda member: member is leader)
    lonely, crew = servers[0], Crew(report)
    store(leader, stream, draw_events(run.samples, draw, 100))
    ending, stale = [kind(stream) for kind in CONNECTED], Watch(stream, "stale")
    commands = [Command(cluster, servers, stream, *arguments) for arguments in COMMANDS]
    commands.append(Command(cluster, servers, stream, "watch", "--from=0", "--protocol=grpc"))
    for tail in [*ending, stale]:
        run.stack.callback(tail.stop)
        crew.once(tail.name, partial(tail.follow, lonely))
    for command in commands:
        run.stack.callback(command.stop)
        crew.once(command.name, command.follow)
    everyone = [*ending, stale, *commands]
    wait_for(run.bounds.answer, "all tails have caught up", lambda: all(tail.is_complete() for tail in everyone))
    # `search --follow` waits in a watch only once the stream has been idle for a moment.
    time.sleep(1)

    cluster.network.cut(lonely.id)
    cut = time.monotonic()
    store(leader, stream, draw_events(run.samples, draw, 100))
    waits = Crew(report)
    for tail in ending:
        has_ended = partial(lambda tail: tail.has_ended_cleanly, tail)
        waits.once(tail.name, partial(report.within, run.bounds.silence, f"{tail.name} is ended", has_ended))
    for command in commands:
        goes_on = (run.bounds.silence + FAILOVER_SECS, f"{command.name} goes on", command.is_complete, command.progress)
        waits.once(command.name, partial(report.within, *goes_on))
    waits.finish()
    time.sleep(max(0, cut + run.bounds.silence - time.monotonic()))
    report.check(stale.open_at is not None, f"{stale.name} stays open", stale.progress())

    cluster.network.mend(lonely.id)
    lonely.await_ready()
    for tail in ending:
        if tail.has_ended_cleanly:
            crew.once(tail.name, partial(tail.follow, lonely))
    store(lonely, stream, draw_events(run.samples, draw, 100))
    report.within(
        run.bounds.heal,
        "once the member is back, all have every event",
        lambda: all(tail.is_complete() for tail in everyone),
        lambda: {tail.name: tail.progress() for tail in everyone},
    )
