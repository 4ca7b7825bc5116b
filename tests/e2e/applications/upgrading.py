"""A rolling upgrade of three tiered members from the release in OLD_BIN, while applications write and read."""

from __future__ import annotations

import json
import random
from collections.abc import Mapping
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from cold_ledger import TIERED
from journeys.report import same
from journeys.web import RECORDS, url
from local_nodes import BIN, old_programs, scribe

from applications.consuming import Table
from applications.ledger import PATIENCE_SECS, Ledger, Member
from applications.players import COMMAND_LINE
from applications.producing import feeding, stuck
from applications.proxy import deliver, hold_answer
from applications.stage import Act, Acts, Stage


class OldLedger(Ledger):
    """Its members begin with the older programs. The seed decides the order of their upgrades, and who leads."""

    def __init__(self, stack: ExitStack, home: Path, size: int, settings: Mapping[str, object], seed: int) -> None:
        self._draw, self._archive, self._verified = random.Random(seed), home / "archive", home / "verified.json"
        tiered = TIERED | {"storage.archive_dir": str(self._archive), "storage.tiering.archival_check_interval_secs": 1}
        super().__init__(stack, home, size, {**settings, **tiered}, old_programs())
        self._verify(self.members[0])

    def _verify(self, member: Member) -> None:
        """The member has to continue the checkpoint that the last call has seen."""
        member.scribe("verify", "--url", member.url, "--state", self._verified, programs=member.programs)

    def _choose(self, is_upgraded: bool) -> Member:
        return self._draw.choice([member for member in self.members if (member.programs == BIN) == is_upgraded])

    def upgrade_one(self) -> None:
        member = self._choose(is_upgraded=False)
        member.programs = BIN
        member.restart()
        if all(member.programs == BIN for member in self.members):
            self.wait("the feature level rises", lambda: all(map(has_highest_level, self.members)))

    def _kill_as_leader(self, member: Member) -> None:
        member.scribe("--timeout", PATIENCE_SECS, "member", "transfer", member.id)
        self.cool()
        member.kill()
        self.leader()
        self.heal()

    def kill_old_leader(self) -> None:
        self._kill_as_leader(self._choose(is_upgraded=False))

    def kill_new_leader(self) -> None:
        self._kill_as_leader(self._choose(is_upgraded=True))

    def cool(self) -> None:
        """End a segment, and wait until all earlier ones have left every member. The newest always stays."""
        self.end()
        self.call("POST", "/api/v1/seal", {})
        count = len(json.loads(self.call("GET", "/api/v1/segments"))) - 1

        def are_cold(member: Member) -> bool:
            return [segment["state"] for segment in segments_of(member)[:count]] == ["archived"] * count

        self.wait(f"{count} segments are cold", lambda: all(map(are_cold, self.members)))

    def verify(self) -> None:
        """All members have the same segments and records. They, their directories and the archive verify."""
        self.cool()

        def digests() -> set[tuple[str, ...]]:
            return {tuple(segment["digest"] for segment in segments_of(member)) for member in self.members}

        self.wait("the members have the same segments", lambda: len(digests()) == 1)
        path = url(RECORDS, format="ndjson", to=self.end())
        answers = {member.ask(path, timeout=PATIENCE_SECS) for member in self.members}
        same([status for status, _ in answers], [200], "the statuses of the members' different answers")
        for member in self.members:
            self._verify(member)
        for member in self.members:
            same(member.stop(), 0, f"the exit code of node {member.id}")
        for member in self.members:
            scribe("verify", member.data)
        scribe("verify", "--archive", self._archive)
        self.start()


def segments_of(member: Member) -> list[dict[str, Any]]:
    status, answer = member.ask("/api/v1/segments")
    return list(json.loads(answer)) if status == 200 else []


def has_highest_level(member: Member) -> bool:
    status = member.status()
    return {each["feature_level_max"] for each in status.get("members", ())} == {status.get("feature_level")}


def rolling_upgrade(stage: Stage) -> Acts:
    """Producers write through every step. Each step also lies between a batch that is stored and its repetition."""
    ledger = stage.ledger
    assert isinstance(ledger, OldLedger)
    producers, table = [stage.producer()], Table()
    if has_consumer := stage.player != COMMAND_LINE:
        producers.append(stage.producer(is_in_memory=True))
        table.resume(consumer := stage.reader(), limit=1_000)
    mixed: list[Act] = [ledger.upgrade_one, ledger.kill_old_leader, ledger.kill_new_leader]
    for act in [ledger.cool, ledger.cool, *mixed, *mixed, ledger.upgrade_one, ledger.kill_new_leader]:
        unanswered, proxy = stuck(stage, hold_answer)
        # This batch is repeated only after the step, by the producer or by an adopter.
        proxy.rule = lambda proxy, _: proxy.hold()
        with feeding(producers, rounds=3_000, pause_secs=0.05):
            yield act
        if stage.draw.random() < 0.5:
            unanswered.kill()
            unanswered = stage.producer()
        proxy.release(deliver)
        unanswered.close()
        for producer in producers:
            producer.flush()
        if has_consumer and act != ledger.cool:
            table.read_until(consumer, ledger.events(stream=stage.stream))
    for producer in producers:
        producer.close()
    yield ledger.verify
    stage.check()
