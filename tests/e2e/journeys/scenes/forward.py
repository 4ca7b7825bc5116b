"""`scribe forward`: its promise against one mishap at a time, and what it costs to catch up."""

from __future__ import annotations

import itertools
import json
import signal
import struct
import subprocess
import time
from collections.abc import Callable, Sequence
from functools import partial
from statistics import median

from local_nodes import kernel_figure
from rounds import in_turn, medians, ratios

from journeys.cluster import Cluster, Run
from journeys.forwarding import Forwarder, Mishap, Owed, Receiver, breaches
from journeys.promises import Promises, with_notice
from journeys.report import expect, wait_for
from journeys.seeded_removals import COLD

APP, LOGS, SENT, DEBUG, RIVALS = "ann-app", "ann-logs", "ann-sent", "ann-debug", "bob-logs"
QUERY = f'{{stream=~".+", stream!="{DEBUG}"}} != "chatter"'
AWKWARD = [
    b'{\r\n  "pretty": "a\\nb",\n  "price": 1.50, "id": 12345678901234567890123\n}\n',
    b'{"a":1},"stream":"bob-logs","event":{"a":2}',
    b'{"a":1}}\n{"id":"forged","stream":"ann-app","seq":0,"event":{"a":2}',
    b'{"broken":"a\nb"}',
    b"[1,2]",
    'text with "quotes", \\, \0 and zoë'.encode(),
    b'{"bytes":"\xff\xfe"}',
    b'{"large":"%s"}' % (b"x" * (600 << 10)),
]
ROUNDS, RATIO_MIN, GROWTH_MAX = 5, 0.5, 1.25
# More events than the forwarder reads ahead: three pages of up to 10,000.
BACKLOG = 50_000


class Story(Promises):
    """Three members, and the forwarder of a tenant who may only read."""

    def __init__(self, run: Run) -> None:
        super().__init__(cluster := Cluster(run, 3, with_notice(1) | COLD))
        self.forwarder = Forwarder(cluster, "forward", cluster.create_key("ann", "read-only@ann-"), QUERY)
        self.receiver = self.forwarder.receiver
        self.owed: dict[int, Owed] = {}

    def post(self, stream: str, values: Sequence[bytes] = (b'{"n":1}', b'{"n":2}')) -> int:
        """Store any bytes, and return the first position."""
        body = b"".join(struct.pack("<BBHI", 1, 0, 0, len(value)) + value for value in values)
        headers = {"Content-Type": "application/vnd.scribe.batch"}
        first = int(self.cluster.call(f"/api/v1/events/{stream}", body, headers).json()["first_seq"])
        for seq, value in enumerate(values, first):
            if stream not in (DEBUG, RIVALS) and b"chatter" not in value:
                self.owed[seq] = Owed(stream, value, "ops", "expires" if stream == LOGS else "kept")
        return first

    def check(self, expected: str) -> None:
        self.forwarder.check(expected, self.owed)

    def strike(self, mishap: Mishap) -> None:
        self.receiver.mishaps.put(mishap)
        self.post(APP)
        self.cluster.wait("the receiver gets a request", mishap.is_over.is_set)

    def check_exit(self, code: int, when: str, says: str = "") -> None:
        process = self.forwarder.process
        self.cluster.wait(f"the forwarder exits {when}", lambda: process.poll() is not None)
        said = (self.run.home / "forward.log").read_text().strip().rpartition("\n")[2]
        self.report.check(
            process.returncode == code and says in said, f"exit code {code} {when}", (process.poll(), said)
        )


def keeps_promise(run: Run) -> None:
    story = Story(run)
    for chapter in (backlog, kills, refusals, removals, planted_bugs, restore):
        chapter(story)


def backlog(story: Story) -> None:
    for stream in (SENT, RIVALS, DEBUG):
        story.post(stream)
    story.post(APP, [*AWKWARD, b"chatter", *(sample.encode() for sample in story.run.samples[:20])])
    # More than one request may hold, by their number and by their bytes.
    story.post(APP, [b"small"] * 1_010 + [b"x" * (200 << 10)] * 3)
    story.forwarder.start()
    story.check("a backlog arrives unchanged, and no event forges an envelope")


def kills(story: Story) -> None:
    forwarder, lines = story.forwarder, story.receiver.lines
    for mishap in forwarder.all_mishaps():
        story.strike(mishap)
    story.check("nothing is lost when the forwarder or the receiver dies during a request")

    leader = story.cluster.leader()
    story.strike(Mishap(leader.kill, 200, is_stored=True))
    story.post(APP)
    story.check("the forwarder outlasts the leader")
    leader.run(story.cluster.members)

    before = len(lines)
    story.strike(Mishap(forwarder.process.terminate, 200, is_stored=True))
    story.check_exit(0, "after SIGTERM")
    story.post(APP)
    forwarder.start()
    story.check("the forwarder goes on after SIGTERM")
    expect(len(set(lines[before:])) == len(lines[before:]), "no repeat after SIGTERM", lines[before:])


def refusals(story: Story) -> None:
    poisons = {b"poison-%d" % status: status for status in (400, 403, 500)}
    story.receiver.answer = lambda body: next((status for word, status in poisons.items() if word in body), 200)
    first = story.post(APP, [value for poison in poisons for value in (b"before", poison, b"after")])
    for seq in range(first + 1, first + 9, 3):
        story.owed[seq].fate = "refused"
    story.check("an event that is refused arrives as a notice, and its neighbours whole")
    statuses = [envelope["refused"] for envelope in map(json.loads, story.receiver.lines) if "refused" in envelope]
    expect(statuses == list(poisons.values()), "that each notice has the receiver's status", statuses)

    # Both events, 20 attempts of the first alone, and 20 of its notice; then a redirect.
    answers = iter([400] * 41 + [307])
    story.receiver.answer = lambda _: next(answers, 200)
    story.post(APP)
    story.check("a receiver that refuses everything for a while loses nothing")

    in_turn = itertools.cycle([400, 200])
    story.receiver.answer = lambda _: next(in_turn)
    for _ in range(3):
        story.post(APP, [b"alone"])
        story.check("a sick collector beside a healthy one loses nothing")
    story.receiver.answer = lambda _: 200


def removals(story: Story) -> None:
    """The forwarder is paused meanwhile, since it would read ahead of a receiver that is away."""
    story.forwarder.process.send_signal(signal.SIGSTOP)
    for stream in (RIVALS, DEBUG, LOGS, RIVALS, LOGS):
        story.post(stream)
    secret = story.post(APP, [b"secret", b"kept"])
    story.scribe("erase", secret, "--reason", "leak")
    del story.owed[secret]
    cold = story.send(APP, 20)
    story.owed |= {seq: Owed(APP, value.encode(), "ops") for seq, value in enumerate(cold.values, cold.first)}
    for stream in (LOGS, SENT, DEBUG, RIVALS):
        story.expire(stream)
    story.cluster.archive_all()
    story.wait("all is removed", lambda: len(story.status().get("expired", ())) == 4 and story.is_done())
    story.await_cold(cold)
    story.forwarder.process.send_signal(signal.SIGCONT)
    story.check("cold events arrive, an erased one does not, and only the stream that has lost events has a gap")


def planted_bugs(story: Story) -> None:
    """Show that the oracle finds each kind of breach."""
    forwarder, lines = story.forwarder, list(dict.fromkeys(story.receiver.lines))
    gap = next(line for line in lines if '"gap"' in line)
    foreign = json.dumps({"id": "another", "stream": RIVALS, "seq": max(story.owed) + 1})
    bugs = {
        "a dropped gap": ("missing", [line for line in lines if '"gap"' not in line]),
        "a dropped notice": ("missing", [line for line in lines if '"refused":403' not in line]),
        "another tenant's gap": ("a gap", [*lines, json.dumps(json.loads(gap) | {"id": "a", "stream": RIVALS})]),
        "another tenant's event": ("not owed", [*lines, foreign]),
        "two swapped events": ("out of order", [lines[1], lines[0], *lines[2:]]),
        "a rewritten number": ("changed", [line.replace('"price": 1.50', '"price": 1.5') for line in lines]),
    }
    forwarder.kill()
    skipped = story.post(APP)
    forwarder.state.write_text(json.dumps(json.loads(forwarder.state.read_text()) | {"next": skipped + 1}))
    forwarder.start("--once")
    story.check_exit(0, "with --once")
    found = breaches(story.receiver.lines, story.owed)
    story.report.check(
        f"missing: 1, from {skipped} " in str(found), "the oracle finds a state that was moved ahead", found
    )
    del story.owed[skipped], story.owed[skipped + 1]
    for bug, (breach, planted) in bugs.items():
        found = breaches(planted, story.owed)
        story.report.check(len(found) == 1 and found[0].startswith(breach), f"the oracle finds {bug}", found)


def restore(story: Story) -> None:
    """The restored ledger lacks the last events that were forwarded, and gives their positions to others."""
    cluster, forwarder, lines = story.cluster, story.forwarder, story.receiver.lines
    forwarder.start()
    cluster.lose_volumes()
    del cluster.members[1:]
    story.restore(cluster.archive, cluster.members[0])
    known, story.owed = {json.loads(line)["id"] for line in lines}, {}
    lines.clear()
    first = story.post(APP, [b"restored"] * 20)
    story.check_exit(2, "after a restore, with advice", "--since")
    expect(not lines, "that nothing of the restored ledger is sent", lines)
    forwarder.state.unlink()
    forwarder.start("--since", first)
    story.check("a new state with --since goes on")
    expect(known.isdisjoint(json.loads(line)["id"] for line in lines), "that no id is used again", lines)
    story.scribe("access", "revoke", "ann")
    story.check_exit(5, "once its key is revoked")


class Counter(Receiver):
    """Answers at once."""

    events = 0

    def take(self, body: bytes) -> int:
        self.events += body.count(b"\n")
        return 200


def catches_up(run: Run) -> None:
    cluster, receiver = Cluster(run, 1, {}), Counter(run.stack)
    backlogs, samples = {"ops-small": BACKLOG, "ops-large": 8 * BACKLOG}, itertools.cycle(run.samples)
    for stream, count in backlogs.items():
        for _ in range(count // 1_000):
            body = "\n".join(itertools.islice(samples, 1_000)).encode()
            cluster.call(f"/api/v1/events/{stream}", body).json()
    cluster.archive_all()

    def forward(stream: str, *flags: str) -> subprocess.Popen[bytes]:
        forwarder.state.unlink(missing_ok=True)
        forwarder.query, receiver.events = f'{{stream="{stream}"}}', 0
        forwarder.start(*flags)
        return forwarder.process

    def rate(start: Callable[[], subprocess.Popen[bytes]]) -> float:
        began = time.monotonic()
        expect((code := start().wait()) == 0, "the exit code 0", code)
        return backlogs["ops-large"] / (time.monotonic() - began)

    def peak_mib(stream: str) -> float:
        process = forward(stream)
        wait_for(run.bounds.command, "the backlog arrives", lambda: receiver.events == backlogs[stream])
        peak_kib = kernel_figure(process.pid, "status", "VmHWM")
        forwarder.kill()
        return peak_kib / 1024

    forwarder = Forwarder(cluster, "forward", cluster.admin, "", receiver)
    command = cluster.command(cluster.members, "export", "--stream", "ops-large")
    export = partial(cluster.spawn, "export", command, cluster.admin, subprocess.DEVNULL)
    rounds = list(in_turn([partial(forward, "ops-large", "--once"), export], ROUNDS, rate))
    expect(receiver.events == backlogs["ops-large"], "that --once sends the whole backlog", receiver.events)
    each, (forwarded, exported) = ratios(rounds), medians(rounds)
    seen = f"{median(each):.2f} ({each[0]:.2f} to {each[-1]:.2f}): {forwarded:,.0f} and {exported:,.0f} events/s"
    run.report.check(median(each) >= RATIO_MIN, f"forward has at least {RATIO_MIN} of export's rate", seen)
    low, high = medians(in_turn(list(backlogs), 3, peak_mib))
    seen = f"{low:.1f} MiB for {BACKLOG:,} events, {high:.1f} MiB for {8 * BACKLOG:,}"
    run.report.check(high <= GROWTH_MAX * low, "the forwarder's memory does not grow with the backlog", seen)
