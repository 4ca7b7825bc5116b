"""The ledgers that the table is played on, and what the verifiers remember of them."""

import json
import shutil
import subprocess
from contextlib import ExitStack
from datetime import datetime, timedelta, timezone
from hashlib import sha256
from pathlib import Path
from string import Template
from typing import Any, Dict

from nodes import PROGRAM, ROOT, Node, wait_for

from scribe_ledger import Checkpoint, Client, Receipt, VerifierKey
from scribe_ledger.proof import verify_inclusion
from scribe_ledger.proof.key_map import HEAD_KEY, HEAD_STEP

from .answers import map_leaves
from .players import Call, Outcome, Player, python, scribe
from .relay import Relay, Script
from .scripts import Playback, Tape
from .signing import WITNESS_KEY, key_named

TABLE = json.loads((ROOT / "clients/vectors/lies.json").read_text())


class World:
    """
    ::

        true      ──┬── round 1 ── the older responses, remembered ── round 2 ── a head ── …
        past        ├── (nothing more)
        fork        └── other records, more of them
        stranger  another ledger
    """

    def __init__(self, directory: Path, stack: ExitStack) -> None:
        self._directory, self._stack = directory, stack
        self.home = directory / "home"
        self.relay = stack.enter_context(Relay())
        stack.callback(self.relay.shutdown)
        self.nodes: Dict[str, Node] = {}
        self._start("stranger", is_open=True)
        self.node = self._start("true").ready()
        named = {"admin": self.node.admin_key(), "home": str(self.home)}
        #: What ``$name`` stands for in the table.
        self.names: Dict[str, Any] = named
        self._ledger = stack.enter_context(
            Client(self.node.url, api_key=named["admin"], verify=True, state=directory / "state.json")
        )
        self._begin()
        self._branch()
        self._write_round(1)
        self._create_key("customer", "evidence@audit/+evidence@other/")
        self.home.mkdir()
        self._remember()
        self._ledger.put("noise", "so that the older responses have a consistency proof")
        self.older = {name: self.record(call) for name, call in TABLE["calls"].items()}
        self._remember()
        self._write_round(2)
        self._reach_a_head()

    def play(self, player: Player, call: Call, script: Script, patient: bool = False) -> Outcome:
        """Makes a call through the relay, and checks what holds for every outcome."""
        client = {"verify": True, "keys": ["$key"], "api_key": "$user", **call.get("client", {})}
        call = self.resolve({**call, "client": client, "url": self.relay.url, "home": "$home", "patient": patient})
        self.relay.script = script
        outcome = player(call)
        assert not self.relay.has_failed
        assert outcome.error != "crash", outcome.message
        if outcome.evidence:
            assert json.loads(Path(outcome.evidence).read_text())["found"] in outcome.message
        for receipt in map(Receipt.parse, outcome.receipts):
            assert receipt.leaf.seq in (outcome.items[0], outcome.items[0] + outcome.items[1] - 1)
            tree = Checkpoint.open(receipt.note, [VerifierKey.parse(key) for key in call["client"]["keys"]])
            verify_inclusion(receipt.leaf.hash(), receipt.leaf.seq, tree.size, receipt.hashes, tree.root)
        return outcome

    def record(self, call: Call) -> Tape:
        """The honest responses to a call."""
        tape: Tape = {}
        self.reset(call)
        outcome = self.play(scribe if "commands" in call else python, call, Playback(self.node, tape), patient=True)
        assert not outcome.error, outcome.message
        return tape

    def reset(self, row: Dict[str, Any]) -> None:
        """Gives verifiers the state that a call or a situation starts with."""
        shutil.rmtree(self.home)
        self.home.mkdir()
        for path, data in ({} if row.get("first_contact") else self._remembered).items():
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(data)

    def resolve(self, tree: Any) -> Any:
        def resolved(text: Any) -> Any:
            if not (isinstance(text, str) and "$" in text):
                return text
            return self.names[text[1:]] if text[1:] in self.names else Template(text).substitute(self.names)

        return map_leaves(tree, resolved)

    def _start(self, name: str, is_open: bool = False) -> Node:
        environment = {} if is_open else {"SCRIBE_SECURITY_AUTH_ENABLED": "true"}
        if name in ("true", "past"):
            environment["SCRIBE_LEDGER_KEY_PROOFS"] = "true"
        node = self.nodes[name] = Node(self._directory / name, environment=environment)
        self._stack.callback(node.kill)
        return node

    def _begin(self) -> None:
        """Positions 0, 2 and 3 are hidden records: API keys. Position 4 is a tombstone."""
        self._ledger.put("door", "new")
        self._create_key("user", "read-write+delete")
        self._create_key("tenant", "read-write@w")
        deleted = Receipt.parse(self._ledger.delete("door").receipts[0]).leaf
        assert deleted.seq == 4
        state = json.loads((self._directory / "state.json").read_text())
        self.names.update(key=state["keys"][0], foreign_key=key_named(state["origin"]))
        (self._directory / "empty").touch()
        self.names.update(
            witness=WITNESS_KEY, deleted_ms=deleted.timestamp_ms, empty_file=str(self._directory / "empty")
        )

    def _create_key(self, name: str, grants: str) -> None:
        file = self._directory / f"{name}.key"
        command = [str(PROGRAM.with_name("scribe")), "access", "create", name, grants, "--key-file", str(file)]
        environment = {"SCRIBE_SERVER": self.node.url, "SCRIBE_API_KEY": self.names["admin"]}
        subprocess.run(command, env=environment, check=True, capture_output=True)
        self.names[name] = file.read_text().strip()

    def _branch(self) -> None:
        self.node.stop()
        for name in ("past", "fork"):
            shutil.copytree(self.node.data, self._directory / name / "data")
            self._start(name)
        self.node.start()
        for name, node in self.nodes.items():
            state = self._directory / f"{name}.json"
            with Client(node.ready().url, api_key=self.names["admin"], verify=True, state=state) as ledger:
                if name in ("fork", "stranger"):
                    ledger.batch([("door", "forged")] * 1000)
                assert ledger.get("no such key") is None

    def _write_round(self, number: int) -> None:
        keys = ["door", "gate", "room/a", "room/b", "room/c", "yard/a", "yard/b", "yard/c", "busy", "gone"]
        self._ledger.batch([(key, f"{key} {number}") for key in keys])
        for stream in ("audit", "other"):
            written = self._ledger.append(stream, [f"{stream} {number}.{n}" for n in range(3)])
            time_ms = Receipt.parse(written.receipts[0]).leaf.timestamp_ms
            time = datetime.fromtimestamp(0, timezone.utc) + timedelta(milliseconds=time_ms)
            self.names.update({f"{stream}{number}": written.seq, f"{stream}{number}_time": time.isoformat()})
            self.names[f"{stream}{number}_ms"] = time_ms
        self.names["false_key"] = f"audit/{self.names['other1']:016x}"
        self.names["value_sha256"] = sha256(b"audit 1.0").hexdigest()
        self.names["sender"] = next(self._ledger.events("audit")).claimed_sender

    def _reach_a_head(self) -> None:
        """``busy`` gets rows on three pages and a record in the tail. A client copies the head's value."""
        seq = self._ledger.batch([("gone", None), *(("busy", f"busy {n}") for n in range(64))]).seq + 65
        self._ledger.batch([(f"pad/{n}", "") for n in range(seq, HEAD_STEP)])
        head = wait_for(lambda: self._ledger.get(HEAD_KEY))
        self.names["false_head"] = self._ledger.put("keymap/1", head.value).seq
        self._ledger.put("busy", "in the tail")

    def _remember(self) -> None:
        for name in ("verify", "monitor"):
            outcome = self.play(scribe, TABLE["calls"][name], Playback(self.node, {}))
            assert not outcome.error, outcome.message
        self._remembered = {path: path.read_bytes() for path in (self.home / "scribe").rglob("*") if path.is_file()}
