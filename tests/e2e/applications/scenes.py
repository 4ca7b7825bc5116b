"""Which scenes are played on which ledger, and by whom. The players of a ledger play side by side."""

from __future__ import annotations

import itertools
import traceback
from collections.abc import Callable, Collection, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path
from typing import Optional

from journeys.removals import RETENTION
from journeys.report import Failure, Report

from applications import consuming, producing
from applications.ledger import REQUEST_BYTES_MAX, Ledger
from applications.players import COMMAND_LINE, PLAYERS
from applications.stage import Act, Acts, Stage
from applications.upgrading import OldLedger, rolling_upgrade

Scene = Callable[[Stage], Optional[Acts]]
# So many scenes work at a time.
SIDE_BY_SIDE = 10
# The command line has no calls, no limit of its own and no consumer.
ONLY_DRIVERS = {"ended_without_close", "full_spool", "killed_consumer", "lost_cursor", "removals"}


@dataclass(frozen=True)
class Setup:
    """A ledger, and its scenes. Those of one list yield the same acts, and the lists are played in turn."""

    size: int
    scenes: Sequence[dict[str, Scene]]
    settings: dict[str, object] = field(default_factory=dict)
    is_old: bool = False


def named(*scenes: Scene) -> dict[str, Scene]:
    return {scene.__name__: scene for scene in scenes}


def going_back(way: str, acts: Callable[[Ledger], tuple[Act, Act]]) -> dict[str, Scene]:
    def bound(scene: Callable[[Stage, Act, Act], Acts]) -> Scene:
        return lambda stage: scene(stage, *acts(stage.ledger))

    scenes = (producing.lost_batches, consuming.lost_cursor, consuming.lost_tail)
    return {f"{scene.__name__} by {way}": bound(scene) for scene in scenes}


ON_A_SOUND_CLUSTER = named(
    # It mostly waits for a report, so it begins first.
    producing.replaced_api_key,
    producing.lossy_network,
    producing.killed_at_random,
    producing.killed_at_chosen_moments,
    producing.ended_without_close,
    producing.shared_spool,
    producing.adopted_by_another_language,
    producing.copied_spool,
    producing.refused_for_good,
    producing.full_spool,
    producing.torn_tail,
    producing.damage,
    producing.planted_bugs,
    consuming.killed_consumer,
)
SETTINGS: dict[str, object] = {
    "limits.max_batch_request_bytes": f"{REQUEST_BYTES_MAX}B",
    "wal.file_bytes": "4MiB",
    "wal.keep_bytes": "4MiB",
    "wal.keep_bytes_for_followers": "8MiB",
}
QUICK_REMOVALS = RETENTION | {"ledger.digest_secs": 1, "storage.tiering.archival_check_interval_secs": 1}
SETUPS = [
    Setup(3, [ON_A_SOUND_CLUSTER, named(producing.failing_leaders)]),
    Setup(
        1, [named(producing.long_outage, consuming.readers_through_an_outage)], {"limits.idempotency_window_secs": 1}
    ),
    Setup(1, [going_back("restore", lambda ledger: (ledger.back_up, ledger.restore))]),
    Setup(1, [going_back("rollback", lambda ledger: (ledger.snapshot, ledger.roll_back))]),
    Setup(1, [named(consuming.removals)], QUICK_REMOVALS),
    Setup(3, [named(rolling_upgrade)], is_old=True),
]
SCENES = list(dict.fromkeys(name.split()[0] for setup in SETUPS for scenes in setup.scenes for name in scenes))


class Director:
    """Plays one seed. All that it starts ends with the stack."""

    def __init__(self, stack: ExitStack, home: Path, report: Report) -> None:
        self._stack, self._home, self._report = stack, home, report
        self._numbers = itertools.count(1)

    def play(self, seed: int, is_short: bool, scenes: Collection[str], players: Collection[str]) -> None:
        def is_played(name: str, player: str) -> bool:
            scene = name.split()[0]
            return scene in scenes and player in players and not (player == COMMAND_LINE and scene in ONLY_DRIVERS)

        for number, setup in enumerate(SETUPS):
            casts = [
                [(name, scene, player) for name, scene in each.items() for player in PLAYERS if is_played(name, player)]
                for each in setup.scenes
            ]
            if not any(casts):
                continue
            with self._stack.enter_context(ExitStack()) as stack:
                home = self._home / f"ledger{number}"
                given = (stack, home, setup.size, SETTINGS | setup.settings)
                ledger = OldLedger(*given, seed) if setup.is_old else Ledger(*given)
                for cast in casts:
                    performances = []
                    for name, scene, player in cast:
                        place, own = home / f"s{next(self._numbers)}", stack.enter_context(ExitStack())
                        stage = Stage(own, ledger, place, player, f"{seed} {name} {player}", is_short)
                        performances.append(self._perform(f"{name}, {player}", scene, stage))
                    self._direct(performances)

    def _perform(self, title: str, scene: Scene, stage: Stage) -> Acts:
        with stage.stack:
            try:
                yield from scene(stage) or ()
            except Exception as error:
                why = str(error) if isinstance(error, Failure) else traceback.format_exc()
                self._report.fail(f"{title}, in {stage.home}: {why}")
            else:
                self._report.note(title, "ok")

    def _direct(self, performances: list[Acts]) -> None:
        """Let all go on until their next act, and then carry that out."""
        pool = ThreadPoolExecutor(SIDE_BY_SIDE)
        self._stack.callback(pool.shutdown, wait=False, cancel_futures=True)
        while acts := {act for act in pool.map(lambda performance: next(performance, None), performances) if act}:
            (act,) = acts
            act()
