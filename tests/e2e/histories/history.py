"""What an honest operator does to a ledger, by a seed, and what the ledger has been given."""

from __future__ import annotations

import random
import subprocess
import time
from collections import defaultdict
from collections.abc import Callable
from functools import partial
from pathlib import Path

from journeys.events import rfc3339
from journeys.report import wait_for
from local_nodes import BIN, free_port

from histories.ledger import LONG_SECS, PATIENCE_SECS, Ledger, Workshop

CUSTOMER = "evidence@ann-"
LOGS, AUDIT = "ann-logs", "ann-audit"
STREAMS = [LOGS, AUDIT, "app-api", "app-web"]
PATTERNS = [LOGS, "app-api", "app-web", "app-*", "a*", "*"]
HELD, OPEN = "case-held", "case-open"
# The honest ledger keeps these two, and forgers remove them. The auditor has accepted a long age for SLOW.
VAULT, SLOW = "vault", "slow"
AGES = {VAULT: None, SLOW: LONG_SECS, AUDIT: None}
WATCHED = "account"
# So many of the newest events of LOGS are kept.
FRESH = 7
# By the seed's remainder.
RESTORES = [[], ["the archive"], ["an older backup"], ["a backup", "the archive"]]


class History:
    """An odd seed has a witness, and one in four has a `ledger.origin`, which a restore does not change."""

    def __init__(self, shop: Workshop, seed: int, programs: Path = BIN) -> None:
        self.shop, self._seed, self._draw = shop, seed, random.Random(seed)
        self.began = rfc3339(int(time.time() * 1000))
        # The positions of each stream's events, of the writes of WATCHED, and of all that an erasure has named.
        self.events: dict[str, list[int]] = defaultdict(list)
        self.writes: list[int] = []
        self._named: set[int] = set()
        # The keys of all epochs, and the copies that the operator has.
        self.keys: list[str] = []
        self.backups: list[Path] = []
        self.former_archives: list[Path] = []
        self.ages: dict[str, int | None] = dict(AGES)
        self._holds: set[str] = set()
        self.witness = ""
        self._witness_address = f"127.0.0.1:{free_port()}"
        self._witness_process: subprocess.Popen[bytes] | None = None
        settings: dict[str, object] = {"ledger.origin": "example.com/ledger"} if seed % 4 == 2 else {}
        if seed % 2:
            self.witness = shop.succeed("witness", "--dir=witness", "--name=example.com/w1", "--print-key").strip()
            settings["ledger.witnesses"] = [f"{self.witness} http://{self._witness_address}"]
        self.ledger = Ledger(shop, "ledger", settings, programs)
        self.start()
        for stream in (VAULT, SLOW, AUDIT, LOGS):
            self._send(stream, 10)
            self._write()
        self.ledger.seal()

    def start(self) -> None:
        """Start the node, and tell the auditor and the witness of a new key."""
        self.ledger.start()
        self.cluster_id = self.ledger.call("GET", "/api/v1/status")["cluster_id"]
        new = [key for key in self.ledger.signing_keys() if key not in self.keys]
        self.keys += new
        if self.witness and new:
            if self._witness_process:
                self._witness_process.kill()
                self._witness_process.wait()
            flags = ["--dir=witness", f"--listen={self._witness_address}", *(f"--log={key}" for key in self.keys)]
            self._witness_process = self.shop.spawn(self.shop.home / "witness.log", BIN / "scribe", "witness", *flags)
            self._await_witness()

    def _await_witness(self) -> None:
        def state() -> str:
            return str(self.ledger.call("GET", "/api/v1/status")["witnesses"][0]["state"])

        self._write()
        wait_for(PATIENCE_SECS, "the witness cosigns", lambda: state() == "ok", state)

    def play(self, count: int, meanwhile: Callable[[], None]) -> None:
        """Play so many acts, with `meanwhile` between some, and then come to rest."""
        everyday = [self._send_some] * 3 + [self._change_rule] * 3 + [self._change_hold, self._erase, self._cancel]
        acts: list[Callable[[], object]] = [*self._draw.choices(everyday, k=count), self._hold_within_wider_rule]
        acts += [self._back_up] + [self._change_key] * (self._seed % 3 > 0) + [meanwhile] * (count // 6)
        self._draw.shuffle(acts)
        restores = RESTORES[self._seed % len(RESTORES)]
        places = sorted(self._draw.randrange(len(acts) // 2, len(acts)) for _ in restores)
        for place, source in reversed(list(zip(places, restores))):
            acts.insert(place, partial(self._restore, source))
        self._set_policy()
        self._back_up()
        for act in acts:
            act()
            time.sleep(self._draw.choice([0, 0.2, 0.8]))
        self._come_to_rest()

    @property
    def checkpoint(self) -> Path:
        """The newest that the auditor has kept."""
        return self.backups[-1] / "checkpoint"

    def _note(self, text: str) -> None:
        self.shop.report.note(text)

    def _send(self, stream: str, count: int) -> None:
        self.events[stream] += self.ledger.send(stream, count)

    def _write(self) -> None:
        self.writes.append(self.ledger.call("PUT", f"/api/v1/kv/{WATCHED}", {"value_text": "a balance"})["seq"])

    def _send_some(self) -> None:
        """A tile has 256 records, and so has a page of a stream."""
        for stream in self._draw.sample(STREAMS, 3):
            self._send(stream, self._draw.choice([1, 7, 40, 300]))
            self._write()
        self.ledger.seal()

    def _set_policy(self) -> None:
        self.ledger.set_policy(self.ages, self._holds)
        ages = [f"{pattern} {secs or 'for ever'}" for pattern, secs in self.ages.items() if pattern not in AGES]
        self._note(f"ages: {', '.join(ages) or 'none'}; holds: {', '.join(sorted(self._holds)) or 'none'}")

    def _change_rule(self) -> None:
        pattern = self._draw.choice(PATTERNS)
        if pattern in self.ages and self._draw.random() < 0.4:
            del self.ages[pattern]
        else:
            self.ages[pattern] = self._draw.choice([1, 1, 2, 3, LONG_SECS, None])
        self._set_policy()

    def _change_hold(self) -> None:
        self._holds ^= {self._draw.choice([*sorted(self._holds) * 4, *PATTERNS, AUDIT])}
        self._set_policy()

    def _erase(self) -> int | None:
        """Ask to erase an event or an old value. Return the request's id, unless the record is held or gone."""
        seqs = self._draw.choice([self.events[AUDIT], self.writes[:-1], self.events[self._draw.choice(STREAMS)]])
        return self._request(self._draw.choice(seqs)) if seqs else None

    def _request(self, seq: int) -> int | None:
        done = self.ledger.scribe("erase", seq, "--reason", "a leak")
        self._note(f"erase {seq}: {done.verdict.get('id') or done}")
        self._named.add(seq)
        return done.verdict["id"] if done.code == 0 else None

    def _cancel(self) -> None:
        if request := self._erase():
            self._note(f"cancel {request}: {self.ledger.scribe('erase', '--cancel', request)}")

    def _hold_within_wider_rule(self) -> None:
        """The held stream catches up with the pattern after its release. A later expiry then joins their horizons."""
        self.ages["case-*"], self._holds = 1, {HELD}
        self._set_policy()
        self._send(HELD, 5)
        self._send(OPEN, 5)
        self.ledger.settle()
        self._holds = set()
        self._set_policy()
        self.ledger.settle()

    def _back_up(self) -> None:
        self.backups.append(self.ledger.back_up())

    def _change_key(self) -> None:
        self._note("a new signing key")
        self.ledger.kill()
        (self.ledger.data / "signing.key").unlink()
        self.start()
        # Segments name a new key only with the next record. Until then, a backup gets no checkpoint.
        self._write()

    def _restore(self, what: str) -> None:
        ledger = self.ledger
        if what == "a backup":
            self._back_up()
        ledger.archive_all()
        ledger.kill()
        source = ledger.archive
        if what != "the archive":
            source = self.backups[-1]
            self.former_archives.append(ledger.archive)
            ledger.archive = self.shop.path("archive")
        first = ledger.restore(source, self.cluster_id)
        self._note(f"{what} is restored, with {first} records")
        for seqs in (self.writes, *self.events.values()):
            seqs[:] = [seq for seq in seqs if seq < first]
        self.start()
        self._set_policy()

    def _come_to_rest(self) -> None:
        """The last epoch removes records of the first. The customer's logs have expired, but for the newest."""
        updated = self.ledger.back_up()
        self.ages[LOGS], self._holds = 1, set()
        self._set_policy()
        self._send(LOGS, 300)
        self._write()
        self._send(LOGS, 20)
        self.ledger.settle()
        self.ages[LOGS] = LONG_SECS
        self._set_policy()
        self._request(next(seq for seq in self.events[AUDIT] if seq not in self._named))
        self.ledger.settle()
        for stream in (LOGS, AUDIT):
            self._send(stream, FRESH)
        self.ledger.archive_all()
        self.backups.append(self.ledger.back_up(updated))
