"""Scenes for producers. Each event whose `send` has returned is stored once, in the order of its process."""

from __future__ import annotations

import random
import shutil
import stat
import struct
import threading
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

from journeys.report import Failure, expect, same

from applications.consuming import Table
from applications.ledger import REQUEST_BYTES_MAX
from applications.players import COMMAND_LINE, DRIVERS, Producer
from applications.proxy import Answer, Proxy, Request, Rule, deliver, hold_answer, hold_closing, hold_request
from applications.stage import ALARMS, Act, Acts, Stage, Wrong


@contextmanager
def feeding(producers: Sequence[Producer], rounds: int = 300, pause_secs: float = 0.01) -> Iterator[None]:
    """Keep offering events. The limit spares a machine on which the rest of the scene is slow."""
    is_over = threading.Event()

    def feed() -> None:
        for _ in range(rounds):
            for producer in producers:
                producer.offer(3)
            if is_over.wait(pause_secs):
                return

    thread = threading.Thread(target=feed)
    thread.start()
    try:
        yield
    finally:
        is_over.set()
        thread.join()


def stuck(stage: Stage, rule: Rule, api_key: str = "") -> tuple[Producer, Proxy]:
    """Start an application whose first batch the proxy holds, and which has sent more events since."""
    proxy = stage.proxy(rule)
    producer = stage.producer(proxy, api_key=api_key)
    producer.send(5)
    proxy.await_held()
    producer.send(5)
    return producer, proxy


def finish(stage: Stage, proxy: Proxy | None = None) -> None:
    """Start the application once more, and close it."""
    producer = stage.producer(proxy)
    producer.send(3)
    producer.close()


def killed_at_random(stage: Stage) -> None:
    for _ in range(3 if stage.is_short else 12):
        producer = stage.producer()
        producer.send(1)
        with feeding([producer]):
            time.sleep(stage.draw.uniform(0, 0.25))
        # Together these fill more than one batch.
        count, padding = stage.draw.choice([(200, 0), (200, 0), (30, 50_000)])
        producer.offer(count, padding)
        time.sleep(stage.draw.uniform(0, 0.01))
        producer.kill()
    finish(stage)
    stage.check()


def killed_at_chosen_moments(stage: Stage) -> None:
    """Each application adopts what the one before has left. Copies of all requests arrive late, also after `close`."""
    for rule in stage.draw.sample([hold_request, hold_answer, hold_closing], 3):
        if rule is hold_closing:
            producer = stage.producer(proxy := stage.proxy(rule))
            producer.send(5)
            producer.begin_to_close()
            # On a busy machine, the producer may give up its one short try before it has sent anything.
            proxy.await_held(unless=producer.program.has_ended)
        else:
            producer, _ = stuck(stage, rule)
        producer.program.kill()
        if stage.draw.random() < 0.5:
            stage.deliver_copies()
    finish(stage, stage.proxy(deliver))
    stage.deliver_copies()
    stage.check()


def ended_without_close(stage: Stage) -> None:
    """A program that just ends neither hangs nor loses anything."""
    stuck(stage, hold_answer)[0].end()
    in_memory = stage.producer(is_in_memory=True)
    in_memory.send(5)
    in_memory.end()
    finish(stage)
    stage.check()


def lossy_network(stage: Stage) -> None:
    """Every other try of a write fails in another way, and older copies overtake it."""
    # A proxy's own 400 or 413 says nothing about the batch.
    faults = [
        (True, None),
        (False, None),
        (True, 504),
        (True, 502),
        (False, 503),
        (False, 429),
        (False, 400),
        (False, 413),
    ]

    def lossy(draw: random.Random) -> Rule:
        turns = [turn for fault in draw.sample(faults, len(faults)) for turn in (fault, None)]

        def rule(proxy: Proxy, request: Request) -> Answer | None:
            if older := [write for write in proxy.writes if write.body != request.body]:
                deliver(proxy, draw.choice(older))
            if not turns or not (fault := turns.pop(0)):
                return deliver(proxy, request)
            is_delivered, status = fault
            if is_delivered:
                deliver(proxy, request)
            return Answer(status, b"<html>a proxy's page</html>", {"content-type": "text/html"}) if status else None

        return rule

    for is_in_memory in (False,) if stage.player == COMMAND_LINE else (False, True):
        producer = stage.producer(stage.proxy(lossy(random.Random(stage.draw.random()))), is_in_memory=is_in_memory)
        for _ in faults:
            producer.offer(5)
            producer.flush()
        producer.close()
    stage.deliver_copies()
    stage.check()


def shared_spool(stage: Stage) -> None:
    """Three processes share a spool, as a server's workers do. Each in turn is killed, and the last adopts the rest."""
    workers = [stage.producer() for _ in range(3)]
    for replacements_left in reversed(range(2 if stage.is_short else 10)):
        for worker in workers:
            worker.send(1)
        with feeding(workers):
            time.sleep(stage.draw.uniform(0, 0.2))
        workers.pop(stage.draw.randrange(len(workers))).kill()
        if replacements_left:
            workers.append(stage.producer())
    workers[0].offer(20)
    workers[0].kill()
    workers[1].close()
    stage.check()


def adopted_by_another_language(stage: Stage) -> None:
    """Another language leaves a living application's part alone, and finishes a dead one's."""
    first, _ = stuck(stage, hold_answer)
    parts = stage.spooled("v1@*")
    others = {name: stage.producer(player=name) for name in DRIVERS if name != stage.player}
    for other in others.values():
        other.send(3)
        other.flush()
    expect(all(part.exists() for part in parts), f"that {first.name} keeps {parts}", stage.spooled("v1@*"))
    first.kill()
    # Node.js cannot tell whether the holder of a file lock lives, so it has to leave that part to the others.
    for name in sorted(others, key=lambda name: (name != "javascript", stage.draw.random())):
        others[name].close()
    stage.check()


def copied_spool(stage: Stage) -> None:
    """Two copies of a spool run beside the original. Events are doubled, but none is lost, and it is reported."""
    original, proxy = stuck(stage, hold_answer)
    copies = [stage.home / name for name in ("first", "second")]
    for copy in copies:
        shutil.copytree(stage.spool, copy, ignore=shutil.ignore_patterns("*.lock"))
    for copy in copies:
        (adopter := stage.producer(spool=copy)).close()
    stage.await_report(adopter, ALARMS["doubled"])
    proxy.release()
    original.send(5)
    original.close()
    stage.await_report(original, ALARMS["doubled"])
    stage.check("doubled")


def replaced_api_key(stage: Stage) -> None:
    """A batch is stored under one key, refused with 401 for a time, and recognised under another identity."""
    old, new = (stage.ledger.create_key(f"{stage.stream}-{name}") for name in ("old", "new"))
    producer, proxy = stuck(stage, hold_answer, old["key"])
    stage.ledger.call("DELETE", f"/api/v1/access/keys/{old['id']}")
    proxy.release()
    stage.await_report(producer, r"\b401\b|unauthorized")
    producer.send(5)
    producer.kill()
    stage.producer(api_key=new["key"]).close()
    stage.check()


def refused_for_good(stage: Stage) -> None:
    """The ledger refuses one batch as too large. It is kept and reported, and the later events go on."""
    producer = stage.producer()
    producer.send(5)
    producer.offer(1, REQUEST_BYTES_MAX)
    producer.send(5)
    refused = producer.events.pop(5).encode()
    producer.returned -= 1
    stage.await_report(producer, ALARMS["refused"])
    if stage.player != COMMAND_LINE:
        answer = producer.program.attempt("flush", secs=60)
        expect("error" in answer, "that flush tells of the refusal", answer)
    producer.close(has_lost_events=True)
    kept = [file.read_bytes() for file in stage.spooled("refused/*")]
    expect(kept == [struct.pack("<BBHI", 1, 0, 0, len(refused)) + refused], "the request's body in refused/", kept)
    check_modes(stage.spool)
    stage.check("refused")


def full_spool(stage: Stage) -> None:
    """`send` raises at the limit, stores nothing of that event, and works again once there is room."""
    for is_in_memory in (False, True):
        proxy = stage.proxy(hold_request)
        producer = stage.producer(proxy, is_in_memory=is_in_memory, max_bytes=20_000)
        producer.send(15, 1_000)
        answer = producer.program.attempt("send", event=producer.make_event(5_000))
        same(answer.get("error"), "SpoolFull", f"the error in {answer}")
        answer = producer.program.attempt("flush", secs=0.1)
        expect("error" in answer, "that flush fails while nothing is acknowledged", answer)
        proxy.release()
        producer.flush()
        producer.send(15, 1_000)
        producer.close()
    stage.check()


def torn_tail(stage: Stage) -> None:
    """A power cut leaves half of the last event, or zeros in its place. The rest is stored without a report."""
    producer, _ = stuck(stage, hold_answer)
    producer.kill()
    check_modes(stage.spool)
    last = producer.events.pop().encode()
    producer.returned -= 1
    file, content = holder(stage, last)
    frame_bytes = 12 + len(last)
    torn = content[: -stage.draw.randrange(1, frame_bytes)], content[:-frame_bytes] + bytes(frame_bytes)
    file.write_bytes(stage.draw.choice(torn))
    finish(stage)
    stage.check()


def damage(stage: Stage) -> None:
    """One bit of a frame flips, in a batch with or without a number. The other events are stored, and it is kept."""
    producer, _ = stuck(stage, hold_request)
    producer.kill()
    victim = producer.events.pop(stage.draw.choice([0, 2, 6, 8])).encode()
    producer.returned -= 1
    file, content = holder(stage, victim)
    damaged = bytearray(content)
    damaged[content.index(victim) + stage.draw.randrange(-12, 12)] ^= 1 << stage.draw.randrange(8)
    file.write_bytes(damaged)
    stage.producer().close(has_lost_events=True)
    same([copy.read_bytes() for copy in stage.spooled("refused/*.damaged")], [bytes(damaged)], "the copies in refused/")
    check_modes(stage.spool)
    stage.check("damaged")


def holder(stage: Stage, event: bytes) -> tuple[Path, bytes]:
    """Return the spool's file that has the event, and its content."""
    return next((file, content) for file in stage.spooled() if event in (content := file.read_bytes()))


def check_modes(spool: Path) -> None:
    for path in (spool, *spool.rglob("*")):
        same(oct(stat.S_IMODE(path.stat().st_mode)), oct(0o700 if path.is_dir() else 0o600), f"the mode of {path}")


def failing_leaders(stage: Stage) -> Acts:
    """The leader is killed, and then another hangs. Producers and a consumer go on before it is back."""
    table = Table()
    for fault in (stage.ledger.kill_leader, stage.ledger.pause_leader):
        producers = [stage.producer()]
        if stage.player != COMMAND_LINE:
            producers.append(stage.producer(is_in_memory=True))
            table.resume(consumer := stage.reader(), limit=1_000)
        for producer in producers:
            producer.send(1)
        yield stage.ledger.leader
        with feeding(producers):
            time.sleep(0.2)
            yield fault
        for producer in producers:
            producer.offer(5)
            producer.close()
        if stage.player != COMMAND_LINE:
            table.read_until(consumer, stage.ledger.events(stream=stage.stream))
        # The paused leader now reads the requests that it was sent.
        yield stage.ledger.heal
    stage.ledger.end()
    stage.check()


def long_outage(stage: Stage) -> Acts:
    """Two batches are stored unanswered, and repeated after the idempotency window: one of them by an adopter."""
    (survivor, proxy), (victim, _) = stuck(stage, hold_answer), stuck(stage, hold_answer)
    yield stage.ledger.kill
    survivor.send(20)
    victim.send(20)
    victim.kill()
    yield stage.ledger.outlast_window
    proxy.release()
    survivor.close()
    stage.check()


def lost_batches(stage: Stage, keep: Act, go_back: Act) -> Acts:
    """Two producers report acknowledged batches as lost. The ledger still knows only one of their writers."""

    def send_batch(producer: Producer) -> None:
        producer.offer(5)
        producer.flush()

    send_batch(known := stage.producer())
    yield keep
    for producer in (known, unknown := stage.producer()):
        send_batch(producer)
        del producer.events[-5:]
        producer.returned -= 5
    yield go_back
    for producer in (known, unknown):
        producer.offer(5)
        producer.close(has_lost_events=True)
        stage.await_report(producer, ALARMS["lost"])
    # A try on a connection to the old process has an unknown outcome.
    stage.check("lost", tolerated="doubled")


def planted_bugs(stage: Stage) -> None:
    """The check finds what a faulty proxy does: it strips the idempotency key, or sends batches astray."""
    answers: list[Answer | None] = []

    def strip_key(proxy: Proxy, request: Request) -> Answer | None:
        headers = {name: text for name, text in request.headers.items() if name != "idempotency-key"}
        answers.append(deliver(proxy, replace(request, headers=headers)))
        return answers[-1] if any(answer and answer.status == 200 for answer in answers[:-1]) else None

    def misdirect(proxy: Proxy, request: Request) -> Answer | None:
        # A pipe's events count as taken once they are seen in the spool or in their stream, where these never arrive.
        stage.ledger.wait("send has returned", lambda: all(each.returned for each in stage.producers))
        return deliver(proxy, replace(request, path=request.path.replace(stage.stream, "elsewhere")))

    for rule, finding in (strip_key, "twice"), (misdirect, "missing"):
        stage.stream += "x"
        stage.producers.clear()
        finish(stage, stage.proxy(rule))
        try:
            stage.check_stream()
        except Wrong as wrong:
            expect(finding in str(wrong), f"the finding {finding!r}", wrong)
        else:
            raise Failure(f"the check has not found the bug {rule.__name__}")
