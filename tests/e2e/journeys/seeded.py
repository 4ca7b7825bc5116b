"""The journey of one seed: two tenants use everything, through pairs of faults, and then all has to be well."""

from __future__ import annotations

import random
import time
from contextlib import ExitStack, contextmanager
from functools import partial

from journeys import damage, readers, tails
from journeys.applications import Application
from journeys.cluster import Cluster, Member, Run
from journeys.costly import store_noise
from journeys.crew import Crew
from journeys.events import TIME_FIELD, draw_events
from journeys.excuses import Excuses
from journeys.faults import FAULTS, NEED_NAMESPACES, SLOW_PARTS, Fault, Target, partition, retrying_shippers
from journeys.forwarding import Forwarder, Owed
from journeys.machine import IS_ISOLATED, can_be_slow
from journeys.oracle import Stream, Tenant, rows_of
from journeys.protocols import LINE_FIELD, PROTOCOLS, SHADE_PATHS
from journeys.readers import Reader
from journeys.removals import LOGS, RETENTION, Operator
from journeys.report import expect
from journeys.senders import Sender, store
from journeys.shippers import Shippers

SETTINGS: dict[str, object] = {
    "storage.segment_size": "1MiB",
    "storage.max_cache_size": "8MiB",
    "storage.tiering.local_bytes_max": "256KiB",
    "storage.tiering.cache_disk_size": "1MiB",
    "storage.tiering.max_lag_secs": 3,
}
DISK_MIB = 128
BUCKET_DELAY = 0.02


Step = tuple[Fault, float]


def schedule(run: Run, draw: random.Random, has_slow_parts: bool) -> list[list[Step]]:
    """Return pairs of faults, each with the seconds until the next step."""
    faults, bounds = [fault for fault in FAULTS if IS_ISOLATED or fault not in NEED_NAMESPACES], run.bounds
    draw.shuffle(faults)
    pairs: list[list[Step]] = []
    # Every fault comes once. The first of a pair is alone until the others have to serve, since two may end the quorum.
    for index in range(0, len(faults), 2):
        first, second = sorted([faults[index], faults[(index + 1) % len(faults)]], key=FAULTS.index)
        alone = bounds.settle + 2
        # A partition outlasts the time in which calls have to be refused and tails to end.
        pairs.append([(first, alone), (second, bounds.silence + 1 - alone if first is partition else 4)])
    # Then the second strikes while the cluster still reacts to the first.
    for _ in range(0 if run.is_short else 1 if has_slow_parts else 2):
        first, second = draw.sample(faults, 2)
        pairs.append([(first, draw.random()), (second, bounds.settle + 2)])
    # One slow part meets the shippers, and the other meets any fault.
    if has_slow_parts:
        for part, second in zip(draw.sample(SLOW_PARTS, 2), [retrying_shippers, draw.choice(faults)]):
            secs = 10 if second is retrying_shippers else 4
            pairs.insert(draw.randint(0, len(pairs)), [(part, bounds.settle + 2), (second, secs)])
    return pairs


class Journey:
    """The cluster and its callers. `bob` is the tenant with the costly queries."""

    def __init__(self, run: Run, seed: int) -> None:
        self.run, self.report, self.seed, self.draw = run, run.report, seed, random.Random(seed)
        self.has_slow_parts = not run.is_short and can_be_slow()
        self.cluster = cluster = Cluster(run, 3, SETTINGS | damage.SCRUB | RETENTION, DISK_MIB, self.has_slow_parts)
        self.shippers = Shippers(cluster, "ops-shipped", request_bytes=48 << 10, pause_secs=1)
        self.excuses = Excuses(cluster)
        self.ann, self.bob = self.tenants = [Tenant(name, cluster.create_key(name), []) for name in ("ann", "bob")]
        self.streams = [tenant.add_stream(suffix) for tenant in self.tenants for suffix in ("audit", "app")]
        self.noise = self.bob.add_stream("noise")
        leader = cluster.leader()
        # One stream of each tenant, and of each kind of sender.
        for stream in (self.streams[0], self.streams[3]):
            cluster.set_stream(stream.name, "--time-field", TIME_FIELD)
            stream.has_time_field = True
        # One stream is left without settings.
        for stream in (self.streams[0], self.streams[1], self.streams[3]):
            cluster.set_stream(stream.name, "--columns", ",".join(SHADE_PATHS))
        for stream in (self.streams[1], self.streams[3]):
            cluster.set_stream(stream.name, "--line-field", LINE_FIELD)
            stream.has_line_field = True
        for stream in self.streams:
            store(leader, stream, draw_events(run.samples, self.draw, 200))
        store_noise(leader, self.noise, 200)
        self.operator = Operator(cluster, self.excuses, seed)
        self.forwarders = [
            Forwarder(cluster, "forward-ann", self.ann.key, '{stream=~".+"}'),
            Forwarder(cluster, "forward-logs", cluster.admin, f'{{stream="{LOGS}"}}'),
        ]
        self.application = Application(cluster, self.streams[1], seed)
        cluster.bucket.delay = BUCKET_DELAY
        self.callers, self.followers = Crew(self.report), Crew(self.report)
        self.connected: list[tails.Connected] = []
        self.commands: list[tails.Command] = []
        run.stack.callback(self.stop_tails)

    def reader(self, tenant: Tenant, name: str) -> Reader:
        stranger = self.bob if tenant is self.ann else self.ann
        return Reader(self.cluster, self.excuses, tenant, stranger, f"{self.seed} {tenant.name} {name}")

    def start_callers(self) -> None:
        pace = 2 if self.run.is_short else 1
        self.callers.repeat("the operator", self.operator.work, 3 * pace)
        for forwarder in self.forwarders:
            forwarder.start()
            draw = random.Random(f"{self.seed} {forwarder.name}")
            self.callers.repeat(f"the mishaps of {forwarder.name}", partial(forwarder.suffer, draw), 3 * pace)
        for tenant in self.tenants:
            for stream, is_careful in zip(tenant.streams, [True, False]):
                sender = Sender(self.run, self.excuses, tenant, stream, self.seed, is_careful)
                send = self.application.send if stream is self.application.stream else sender.send
                self.callers.repeat(f"the sender of {stream.name}", send, 0.25)
            for name, kinds, is_careful, pause in [
                ("careful reader", readers.CALLS, True, 0.25),
                ("reader", readers.CALLS, False, 0.5),
                ("command line", readers.COMMANDS, True, 1),
            ]:
                work = partial(self.reader(tenant, name).read_any, kinds, is_careful)
                self.callers.repeat(f"the {name} of {tenant.name}", work, pause * pace)

    def start_tails(self) -> None:
        """Start each kind of tail at each member."""
        members = self.cluster.members
        self.followers.once(self.application.name, self.application.follow)
        for first in range(len(members)):
            servers = members[first:] + members[:first]
            for kind in tails.CONNECTED:
                self.connected.append(tail := kind(self.draw.choice(self.streams)))
                turns = iter(servers * 1_000)
                self.followers.repeat(tail.name, partial(lambda t, at: t.follow(next(at)), tail, turns), 0.2)
            for arguments in tails.COMMANDS:
                self.commands.append(
                    command := tails.Command(self.cluster, servers, self.draw.choice(self.streams), *arguments)
                )
                self.followers.once(command.name, command.follow)

    def stop_tails(self) -> None:
        self.followers.is_over.set()
        self.application.stop()
        for tail in self.connected:
            tail.stop()
        for command in self.commands:
            command.stop()

    def hold(self, secs: float) -> None:
        """Let the callers work, and see that no tail waits in silence."""
        end, silence = time.monotonic() + secs, self.run.bounds.silence
        while (now := time.monotonic()) < end:
            cut = {spell.member: spell.began for spell in self.excuses.spells if spell.ends_tails and spell.ended > now}
            for tail in self.connected:
                if (open_at := tail.open_at) and now - max(open_at[1], cut.get(open_at[0], now)) > silence:
                    self.report.fail(f"expected that {open_at[0]} ends {tail.name} within {silence:g} s; it is open")
                    tail.open_at = None
            time.sleep(0.1)

    def suffer(self, pair: list[Step]) -> None:
        """Have two faults at once, each with a member of its own, and wait until those serve again."""
        by_role, spells = self.cluster.by_role(), self.excuses.spells
        first, members = len(spells), self.draw.sample(by_role, 2)
        # Only a slow leader makes the shippers wait and retry, so it comes more often than by chance.
        if pair[1][0] is retrying_shippers and self.draw.random() < 0.5:
            members = by_role[:2]
        with ExitStack() as faults:
            for (fault, secs), member in zip(pair, members):
                target = Target(self.cluster, self.excuses, member, self.bob, self.noise, self.draw, self.shippers)
                faults.enter_context(contextmanager(fault)(target))
                self.report.note(spells[-1].name + (", which led" if spells[-1].member is by_role[0] else ""))
                self.hold(secs)
            for spell in spells[first:]:
                spell.ends_tails = False
        waited = self.cluster.await_ready()
        for spell in spells[first:]:
            spell.ended = time.monotonic()
        self.report.note(f"both are undone, and all members are ready {waited:.1f} s later")

    def check_healing(self) -> None:
        cluster, report, heal = self.cluster, self.report, self.run.bounds.heal
        self.hold(self.run.bounds.settle)
        self.callers.finish()
        for member in cluster.members:
            for stream in self.streams:
                store(member, stream, draw_events(self.run.samples, self.draw, 1))
        all_tails = [*self.connected, *self.commands, self.application]

        def incomplete() -> dict[str, str]:
            return {tail.name: tail.progress() for tail in all_tails if not tail.is_complete()}

        report.within(heal, f"all {len(all_tails)} tails are complete", lambda: not incomplete(), incomplete)
        self.stop_tails()
        self.followers.finish()
        cluster.check_digests(self.streams[0].name)
        sealed = cluster.seal()

        def archives() -> list[tuple[int, str, int]]:
            statuses = [member.status() for member in cluster.members]
            return [(s["records"]["archived"], s["archive"]["state"], s["archive"]["cold_segments"]) for s in statuses]

        def has_caught_up() -> bool:
            return all(archived >= sealed and state == "ok" and cold for archived, state, cold in archives())

        report.within(heal, "all is archived, and each member has cold segments", has_caught_up, archives)
        cluster.await_tables()
        converted = [member.gauge("scribe_search_conversion_written_bytes_total") for member in cluster.members]
        expect(any(converted), "that members have converted segments beside the faults", converted)
        if self.has_slow_parts:
            acknowledged, stored = self.shippers.check()
            report.note(f"of the shippers' {stored} stored requests, {acknowledged} were acknowledged")
        self.operator.check()
        self.check_forwarders()
        damage.check_no_false_alarm(cluster)
        damage.check_repairs(cluster, damage.strike(cluster, self.draw))
        last_readers = Crew(report)
        for tenant in self.tenants:
            last_readers.once(f"the last reader of {tenant.name}", partial(self.read_everything, tenant))
        last_readers.finish()
        events = sum(stream.acknowledged for stream in self.streams)
        report.note(f"read {events:,} events at each member, from {archives()[0][2]} cold segments")
        cluster.check_memory()

    def check_forwarders(self) -> None:
        owed: dict[int, Owed] = {}
        door = self.cluster.leader().door()
        for stream in self.ann.streams:
            rows = rows_of(door.records(stream=stream.name))
            stream.check_rows(rows, stream.acknowledged)
            owed |= {row.seq: Owed(stream.name, row.text.encode(), stream.key.sender) for row in rows}
        logs = {seq: Owed(LOGS, text.encode(), "ops", "expires") for seq, text in self.operator.logs.items()}
        self.forwarders[0].check("ann's receiver has all of ann's events, and no others", owed)
        # The operator does not repeat a request whose outcome is unknown.
        self.forwarders[1].check(f"each event of {LOGS} is forwarded, or lies in a gap", logs, is_all_known=False)
        for forwarder in self.forwarders:
            forwarder.kill()

    def read_everything(self, tenant: Tenant) -> None:
        reader, members = self.reader(tenant, "last"), self.cluster.members
        reads: list[tuple[readers.Kind, Stream, Member]] = [
            (readers.download, stream, member) for stream in tenant.streams for member in members
        ]
        for kind in readers.CALLS + readers.COMMANDS:
            reads.append((kind, reader.draw.choice(reader.streams), reader.draw.choice(members)))
        for kind, stream, member in reads:
            expect(reader.read(kind, stream, member), f"that {kind.__name__} is served", "a refusal")

    def summarize(self) -> None:
        excuses = self.excuses
        unused = [protocol.__name__ for protocol in PROTOCOLS if not excuses.served[protocol.__name__]]
        self.report.check(
            not unused, "every protocol was served", unused or f"{sum(excuses.served.values())} calls in all"
        )
        self.report.check(len(excuses.due) == 2, "reads and writes had to succeed amid faults", dict(excuses.due))
        slowest = ", ".join(f"{kind} {secs:.2f} s" for kind, secs in sorted(excuses.slowest.items()))
        self.report.note(f"refused: {dict(excuses.refused)}; the slowest {slowest}")


def play(run: Run, seed: int) -> None:
    journey = Journey(run, seed)
    journey.start_tails()
    journey.start_callers()
    journey.hold(2)
    for pair in schedule(run, journey.draw, journey.has_slow_parts):
        journey.suffer(pair)
    journey.check_healing()
    journey.summarize()
