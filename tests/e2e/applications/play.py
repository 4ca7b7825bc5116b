"""Tests the producers and consumers of all languages with one set of scenes, and as a service under load.

    scripts/applications --seeds 1-10              or --seed 7; the default is seed 1
    scripts/applications --short                   what CI runs: fewer kills
    scripts/applications --scene NAME --player NAME    only these; both may be repeated
    scripts/applications --service [--minutes 10]  three gunicorn workers and a service with pino, through faults
    scripts/applications --speed                   the Rust producer from one thread, against the node's lasting rate

docs/internals/testing.md has the properties. BIN is the directory of the programs (default target/release). With
OLD_BIN, the last scene upgrades three members from that release. Needs Linux, Node.js and Python's `cryptography`;
--service also needs the registries of pip and npm. Exits with 1 after a failure, and keeps that run's files.
"""

from __future__ import annotations

import argparse
import os
import sys
from functools import partial

from journeys.report import play_all, seed_range
from local_nodes import BIN

from applications.players import PLAYERS
from applications.scenes import SCENES, Director
from applications.service import Service
from applications.speed import Speed


def main() -> None:
    lists = f"scenes: {', '.join(SCENES)}\nplayers: {', '.join(PLAYERS)}"
    # The usage and the temporary folders go by this name.
    sys.argv[0] = "applications"
    parser = argparse.ArgumentParser(description=__doc__, epilog=lists, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--seed", "--seeds", dest="seeds", type=seed_range, default=[1], metavar="N[-M]")
    parser.add_argument("--scene", dest="scenes", action="append", choices=SCENES, metavar="NAME")
    parser.add_argument("--player", dest="players", action="append", choices=PLAYERS, metavar="NAME")
    mode = parser.add_mutually_exclusive_group()
    for flag in ("--short", "--service", "--speed"):
        mode.add_argument(flag, action="store_true")
    parser.add_argument("--minutes", type=float, default=10, help="of --service")
    parser.add_argument("--rate", type=int, default=20_000, help="events a second in all, of --service")
    args = parser.parse_args()
    has_rust = not args.service and "rust" in (args.players or PLAYERS)
    for program in ("scribe", "scribe-node", *["application-driver"] * has_rust):
        if not (BIN / program).exists():
            parser.error(f"{BIN} has no {program}: build it, or set BIN")
    if args.service:
        run = partial(Service.play, secs=args.minutes * 60, rate=args.rate)
        play_all({f"service {seed}": partial(run, seed=seed) for seed in args.seeds}, Service)
    elif args.speed:
        play_all({"speed": Speed.play}, Speed)
    else:
        scenes = args.scenes or [name for name in SCENES if name != "rolling_upgrade" or "OLD_BIN" in os.environ]
        play = partial(Director.play, is_short=args.short, scenes=scenes, players=args.players or PLAYERS)
        play_all({f"seed {seed}": partial(play, seed=seed) for seed in args.seeds}, Director)


if __name__ == "__main__":
    main()
