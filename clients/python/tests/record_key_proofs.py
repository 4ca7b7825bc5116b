"""Makes the vectors of key proofs, from a model that shares no code with the server or a client.

    python3 clients/python/tests/record_key_proofs.py

Needs no node, and makes the same file each time. clients/vectors/README.md says what the vectors mean.
"""

from __future__ import annotations

import json
import struct
from base64 import b64decode, b64encode
from bisect import bisect_left
from copy import deepcopy
from hashlib import sha256
from itertools import groupby
from pathlib import Path
from typing import Any, Dict, Iterator, List, Optional, Set, Tuple

Case = Dict[str, Any]


def digest(data: bytes) -> bytes:
    return sha256(data).digest()


def row(key_hash: bytes, seq: int) -> bytes:
    return key_hash[:10] + seq.to_bytes(6, "big")


def cover(size: int) -> List[int]:
    """The length of each run."""
    runs: List[int] = []
    while size:
        runs.append(next((n for n in (2**27, 2**24, 2**21, 2**18) if n + n // 4 <= size), min(size, 2**15)))
        size -= runs[-1]
    return runs


class Run:
    def __init__(self, start: int, rows: List[bytes]) -> None:
        self.start, self.end, self.rows = start, start + len(rows), rows
        self.levels = [[digest(b"\0" + b"".join(rows[at : at + 32])) for at in range(0, len(rows), 32)]]
        while len(below := self.levels[-1]) > 1:
            pairs = [below[at : at + 2] for at in range(0, len(below), 2)]
            self.levels.append([digest(b"\1" + b"".join(pair)) if pair[1:] else pair[0] for pair in pairs])
        self.root = below[0]

    def page(self, index: int) -> Case:
        beside = [(level, (index >> height) ^ 1) for height, level in enumerate(self.levels)]
        rows = b64encode(b"".join(self.rows[32 * index : 32 * index + 32])).decode()
        return {"index": index, "rows": rows, "siblings": [level[at].hex() for level, at in beside if at < len(level)]}

    def show(self, key_hash: bytes, start: int, end: int) -> Case:
        if max(start, self.start) >= min(end, self.end):
            return {"root": self.root.hex()}
        first = max(bisect_left(self.rows, row(key_hash, start)) - 1, 0)
        last = min(bisect_left(self.rows, row(key_hash, end)), len(self.rows) - 1)
        return {"root": self.root.hex(), "pages": [self.page(index) for index in range(first // 32, last // 32 + 1)]}


class Ledger:
    """Record ``n`` puts an empty value to ``key-%012d``, unless it is changed."""

    def __init__(self, name: str, size: int) -> None:
        self.name = name
        self.keys = [digest(b"key-%012d" % seq) for seq in range(size)]
        self.values: Dict[int, Optional[bytes]] = {}
        self.heads: Dict[int, List[Run]] = {}
        #: The leaves that go into the file.
        self.needed: Set[int] = set()

    def write(self, seq: int, key_hash: bytes, value: Optional[bytes] = b"") -> int:
        self.keys[seq], self.values[seq] = key_hash, value
        self.needed.add(seq)
        return seq

    def runs(self, size: int) -> List[Run]:
        runs, at = [], 0
        for length in cover(size):
            runs.append(Run(at, sorted(row(self.keys[seq], seq) for seq in range(at, at + length))))
            at += length
        return runs

    def write_head(self, seq: int, runs: List[Run], key: bytes = b"\0scribe\0keymap/1") -> int:
        self.heads[seq] = runs
        value = {"size": runs[-1].end, "map": digest(b"".join(run.root for run in runs)).hex()}
        return self.write(seq, digest(key), json.dumps(value, separators=(",", ":")).encode())

    def leaf(self, seq: int) -> str:
        value = self.values.get(seq, b"")
        op, commit = (2, bytes(32)) if value is None else (1, digest(value))
        return (struct.pack(">BBBQQQ", 1, op, 0, seq, 1_760_000_000_000, 0) + self.keys[seq] + commit).hex()

    def case(self, name: str, key_hash: bytes, head: Optional[int], to: int, start: int = 0, **query: Any) -> Case:
        """The answer for ``start..to``. The query is for the ledger's end from 0 on, unless ``query`` says else."""
        runs = [] if head is None else self.heads[head]
        size = runs[-1].end if runs else 0
        rows = [seq for seq in range(start, to) if self.keys[seq][:10] == key_hash[:10]]
        positions = sorted({*rows, *range(max(start, size), to), *([] if head is None else [head])})
        self.needed.update(positions)
        at = None if head is None else {"seq": head, "size": size}
        return {
            "name": name,
            "refused": None,
            "ledger": self.name,
            "query": {"key_hash": key_hash.hex(), "from": 0, "to": None, "known_size": to, **query},
            "positions": positions,
            "records": [seq for seq in reversed(rows) if self.keys[seq] == key_hash],
            "proof": {"from": start, "to": to, "head": at, "runs": [run.show(key_hash, start, to) for run in runs]},
        }


def altered(case: Case, name: str, *changes: Tuple[str, Any]) -> Case:
    """A case that is refused. A change has a path like ``proof.runs.0.root``, and a value, or ``...`` to remove it."""
    case = deepcopy(case)
    for path, value in changes:
        *steps, last = (int(step) if step.isdigit() else step for step in path.split("."))
        parent: Any = case
        for step in steps:
            parent = parent[step]
        if value is ...:
            del parent[last]
        else:
            parent[last] = value
    return {"name": name, "refused": name, **{field: case[field] for field in ("ledger", "query", "proof")}}


DOOR, GONE, BUSY, NOBODY = (digest(key) for key in (b"a door", b"gone", b"busy", b"nobody"))
#: No such keys are known: a verifier sees only their hashes.
TWIN, OTHER_TWIN = DOOR[:10] + bytes(22), DOOR[:10] + bytes([1] * 22)
ONE_RUN, TWO_RUNS = 514, 33_281


def small_ledger() -> Ledger:
    ledger = Ledger("small", 33_300)
    for key_hash, seqs in [(DOOR, (3, 100, 513, 33_000)), (TWIN, (200, 515)), (GONE, (10,)), (BUSY, range(400, 464))]:
        for seq in seqs:
            ledger.write(seq, key_hash, b"%d" % seq)
    ledger.write(20, GONE, None)
    ledger.write_head(ONE_RUN, ledger.runs(512))
    ledger.write_head(TWO_RUNS, ledger.runs(33_280))
    return ledger


def honest(ledger: Ledger) -> Iterator[Case]:
    case = ledger.case
    yield case("an empty ledger", DOOR, None, 0)
    yield case("no head yet", DOOR, None, 5)
    yield case("no tail", DOOR, ONE_RUN, 512)
    yield case("a history, with a tail and a twin in 10 bytes", DOOR, ONE_RUN, 516)
    yield case("the twin's history", TWIN, ONE_RUN, 516)
    yield case("an absent key with twins", OTHER_TWIN, ONE_RUN, 516)
    yield case("an absent key", NOBODY, ONE_RUN, 516)
    yield case("an absent key before all rows", bytes(32), ONE_RUN, 516)
    yield case("an absent key behind all rows", bytes([255] * 32), ONE_RUN, 516)
    yield case("a deleted key", GONE, ONE_RUN, 516)
    yield case("versions on three pages", BUSY, ONE_RUN, 516)
    yield at_row(ledger, "a row that ends a page", 31)
    yield at_row(ledger, "a row that begins a page", 32)
    yield case("more records than were known", DOOR, ONE_RUN, 516, known_size=4)
    yield case("a limit, and the newest is in the tail", DOOR, ONE_RUN, 515, 513)
    yield case("a limit, and the newest is a twin's", DOOR, ONE_RUN, 516, 515)
    yield case("a limit, and the newest is in a run", BUSY, ONE_RUN, 516, 463)
    yield asked(case("as of a record", DOOR, ONE_RUN, 101))
    yield asked(case("as of the record before", DOOR, ONE_RUN, 100))
    yield case("from a position", DOOR, ONE_RUN, 516, 4, **{"from": 4})
    yield asked(case("an empty range", DOOR, ONE_RUN, 100, 100, **{"from": 100}))
    yield case("two runs", DOOR, TWO_RUNS, 33_283)
    yield case("a run before the range", DOOR, TWO_RUNS, 33_283, 33_000)
    yield asked(case("a run behind the range", DOOR, TWO_RUNS, 32_768))


def at_row(ledger: Ledger, name: str, index: int) -> Case:
    seq = int.from_bytes(ledger.heads[ONE_RUN][0].rows[index][10:], "big")
    return ledger.case(name, ledger.keys[seq], ONE_RUN, 516)


def asked(case: Case) -> Case:
    """The same, with its ``to`` in the query."""
    return {**case, "query": {**case["query"], "to": case["proof"]["to"]}}


def forged(ledger: Ledger) -> Iterator[Case]:
    door, busy = (ledger.case("", key_hash, ONE_RUN, 516) for key_hash in (DOOR, BUSY))
    two = ledger.case("", DOOR, TWO_RUNS, 33_283)
    yield altered(door, "an old proof", ("query.known_size", 517))
    yield altered(door, "another end than was asked for", ("query.to", 515))
    yield altered(door, "an earlier end than was asked for", ("query.to", 517))
    yield altered(door, "from is lowered", ("query.from", 1))
    yield altered(ledger.case("", NOBODY, ONE_RUN, 516, 100), "from is raised, and there is no record")
    yield altered(ledger.case("", DOOR, ONE_RUN, 516, 516), "from is raised to the end")
    yield altered(ledger.case("", DOOR, None, 5), "from is behind to", ("proof.from", 6), ("query.from", 6))
    yield altered(ledger.case("", DOOR, None, 5), "no head for 256 records", ("proof.to", 256))
    yield altered(door, "the head is 256 records old", ("proof.to", 768))
    yield altered(door, "the head is another record", ("proof.head.seq", 513))
    yield altered(door, "the head is another head", ("proof.head.seq", TWO_RUNS))
    yield altered(door, "the head's size is no multiple of 256", ("proof.head.size", 513))
    yield altered(door, "a huge head", ("proof.head", {"seq": 2**47, "size": 2**47}))
    yield altered(door, "a position is text", ("proof.to", "516"))
    yield altered(door, "no runs", ("proof.runs", []))
    yield altered(door, "a run too many", ("proof.runs", [*door["proof"]["runs"], {"root": "00" * 32}]))
    yield altered(two, "a run is dropped", ("proof.runs.1", ...))
    yield altered(two, "a run has only its root", ("proof.runs.1.pages", ...))
    yield altered(two, "a run outside the range has pages", ("proof.from", 33_000))
    unopened = ledger.case("", DOOR, TWO_RUNS, 33_283, 33_000)
    yield altered(unopened, "an unopened run has another root", ("proof.runs.0.root", "00" * 32))
    for at, which in enumerate(("first", "middle", "last")):
        assert len(busy["proof"]["runs"][0]["pages"]) == 3
        yield altered(busy, f"the {which} page is dropped", (f"proof.runs.0.pages.{at}", ...))
    yield altered(at_row(ledger, "", 31), "the next row is not shown", ("proof.runs.0.pages.1", ...))
    yield altered(at_row(ledger, "", 32), "the row before is not shown", ("proof.runs.0.pages.0", ...))
    yield altered(door, "the pages of another key", ("query.key_hash", BUSY.hex()))
    page = door["proof"]["runs"][0]["pages"][0]
    rows, path = b64decode(page["rows"]), "proof.runs.0.pages.0"
    yield altered(door, "a row is changed", (f"{path}.rows", b64encode(rows[:-1] + bytes([rows[-1] ^ 1])).decode()))
    yield altered(door, "a page is short", (f"{path}.rows", b64encode(rows[:-16]).decode()))
    yield altered(door, "a page has another index", (f"{path}.index", page["index"] ^ 1))
    yield altered(door, "a page is behind the run", (f"{path}.index", page["index"] + 16))
    yield altered(door, "a sibling is dropped", (f"{path}.siblings.0", ...))
    yield altered(door, "a page twice", ("proof.runs.0.pages", [page, page]))


def false_heads(ledger: Ledger) -> Iterator[Case]:
    """Records of the ledger that a verifier can tell from a true head."""
    rows = ledger.heads[ONE_RUN][0].rows
    at = rows.index(row(DOOR, 100))
    ledger.needed.add(101)
    maps = {
        "rows are not sorted": [*rows[: at - 1], rows[at], rows[at - 1], *rows[at + 1 :]],
        "a row is of another key": [*rows[:at], row(DOOR, 101), *rows[at + 1 :]],
        "a row is of another run": [*rows[: at + 1], row(DOOR, 513), *rows[at + 2 :]],
    }
    for seq, (name, changed) in enumerate(maps.items(), 33_290):
        yield altered(ledger.case("", DOOR, ledger.write_head(seq, [Run(0, changed)]), 516), f"a false head: {name}")
    clients = ledger.write_head(33_298, ledger.heads[ONE_RUN], b"keymap/1")
    yield altered(ledger.case("", DOOR, clients, 516), "the head is a client's record")
    deleted = ledger.write(33_299, ledger.keys[ONE_RUN], None)
    yield altered(ledger.case("", DOOR, ONE_RUN, 516), "the head is a delete", ("proof.head.seq", deleted))


def main() -> None:
    small, large, early = small_ledger(), Ledger("large", 2_999_809), Ledger("early", 256)
    head = large.write_head(2_999_808, large.runs(2_999_808))
    assert b"31f4edc9dd86c0c5e8f3b07a4268ddc794bf1cffa91f7e34feaa3094771a5bf5" in (large.values[head] or b"")
    proofs = [*honest(small), large.case("eight runs", large.keys[1_234], head, 2_999_809)]
    proofs += [*forged(small), *false_heads(small)]
    proofs.append(altered(early.case("", DOOR, early.write_head(255, early.runs(256)), 256), "a head maps itself"))
    edges = [n + n // 4 + step for n in (2**18, 2**21, 2**24, 2**27) for step in (-256, 0)]
    sizes = sorted([0, 256, 2**15, 2**15 + 256, 2**18, *edges, 2_999_808, 10**9, 2**33 + 256])
    lists: Dict[str, List[Any]] = {
        "covers": [
            {"size": size, "runs": [[n, len(list(same))] for n, same in groupby(cover(size))]} for size in sizes
        ],
        "proofs": proofs,
        "leaves": [[each.name, each.leaf(seq)] for each in (small, large, early) for seq in sorted(each.needed)],
    }
    parts = [
        f'"{name}": [\n' + ",\n".join(json.dumps(item, separators=(",", ":")) for item in items) + "\n]"
        for name, items in lists.items()
    ]
    (Path(__file__).parents[2] / "vectors" / "key_proofs.json").write_text("{\n" + ",\n".join(parts) + "\n}\n")


if __name__ == "__main__":
    main()
