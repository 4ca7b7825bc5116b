"""``scribe-verify`` and the Python verifier give the same exit code and JSON: for the vectors, and for seeded excuses.

``EXCUSE_SEEDS`` seeds are played, from ``SIM_SEED_FIRST`` on.
"""

import json
import os
import shutil
import subprocess
from collections import Counter
from pathlib import Path
from random import Random
from typing import Any, Dict, List

import pytest
from excuses.histories import HOUR, START_MS, History, spelled
from excuses.mutations import mutated
from excuses.signing import MEMBER, RETIRED, STRANGER, WITNESS, Ledger, Signer
from nodes import PROGRAM, ROOT

from scribe_ledger.proof import Leaf, Receipt
from scribe_ledger.removals import RETENTION_KEY
from scribe_ledger.verify.command import main

VECTORS = ROOT / "clients/vectors/evidence"
TEMPLATE = VECTORS / "v3-tied"
VERIFIER = str(PROGRAM.with_name("scribe-verify").resolve())
FIRST_SEED = int(os.environ.get("SIM_SEED_FIRST", "0"))
SEEDS = range(FIRST_SEED, FIRST_SEED + int(os.environ.get("EXCUSE_SEEDS", "150")))
#: What is damaged, and how often.
FAULTS = {"none": 8, "value": 16, "time": 4, "signer": 4, "selection": 4, "history": 4, "expired": 4, "retention": 1}
OTHER_LEDGER = Signer("example.com/other", 4)


def _agreed(arguments: List[str], capsys: Any) -> int:
    """The exit code of both. Only the words of a problem may differ."""
    arguments = [*arguments, "--format", "json"]
    rust = subprocess.run([VERIFIER, *arguments], capture_output=True, check=False)
    code = main(arguments)
    own, theirs = json.loads(capsys.readouterr().out), json.loads(rust.stdout)
    problems = [verdict.pop("problem", None) for verdict in (own, theirs)]
    assert (code, own) == (rust.returncode, theirs), (arguments, problems)
    return code


def test_both_say_the_same_of_every_vector(capsys: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(VECTORS)
    for case in json.loads(Path("index.json").read_text(encoding="utf-8"))["cases"]:
        # The others have no verdict to compare but their exit code.
        if case["exit"] == 0 or case["verdict"].keys() & {"removals", "undeleted"}:
            _agreed(case["args"], capsys)


def test_a_strangers_key_verifies_no_vector_and_accuses_no_honest_one(
    capsys: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(VECTORS)
    cases = json.loads(Path("index.json").read_text(encoding="utf-8"))["cases"]
    honest = {case["args"][0] for case in cases if case["exit"] == 0}
    for bundle in sorted(path.parent.name for path in VECTORS.glob("*/evidence.json")):
        code = _agreed([bundle, "--key", OTHER_LEDGER.key], capsys)
        assert code in ((3,) if bundle in honest else (1, 3)), bundle


def test_both_say_the_same_of_every_excuse(tmp_path: Path, capsys: Any) -> None:
    keys = tmp_path / "keys.json"
    keys.write_text(spelled({"keys": [MEMBER.key, RETIRED.key, OTHER_LEDGER.key], "retired": [RETIRED.key]}))
    codes: Counter[int] = Counter()
    for seed in SEEDS:
        random, bundle = Random(seed), tmp_path / f"seed-{seed}"
        _forge(bundle, random)
        codes[_agreed([str(bundle), "--keys", str(keys), *_flags(random)], capsys)] += 1
        shutil.rmtree(bundle)
    # A generator that makes only nonsense would prove little.
    assert len(SEEDS) < 150 or codes.keys() == {0, 1, 3}, codes


def _flags(random: Random) -> List[str]:
    chances = [
        (0.8, ["--since", random.choice(["0", "2025-03-01T01:00:00Z", "2025-03-01T03:00:00Z"])]),
        (0.9, ["--accept-removals", random.choice(["12", "99", "99", "99"])]),
        (0.2, ["--witness", WITNESS.key, "--within", random.choice(["28h", "29h", "2d"])]),
        (0.05, ["--after", "0" * 64]),
    ]
    return [flag for chance, flags in chances if random.random() < chance for flag in flags]


def _forge(bundle: Path, random: Random) -> None:
    """Writes the template with other retention records. At most one kind of fault is added, so that none hides it."""
    fault = random.choices(list(FAULTS), list(FAULTS.values()))[0]
    history = History(random)
    records = history.records
    if random.random() < 0.6:
        records = [each for each in records if not each.value.endswith('"tick"}')]
    at = random.randrange(len(records))
    if fault == "value":
        records[at] = records[at]._replace(value=mutated(records[at].value, random))
    elif fault == "time":
        shift_ms = random.choice([-1, 1, -HOUR, 10**14, 2**63])
        records[at:] = [each._replace(time_ms=each.time_ms + shift_ms) for each in records[at:]]
    elif fault == "selection":
        records[at : at + 1] = random.choice([[], [], [records[at]] * 2])
    elif fault == "expired":
        records = [each for each in records if '"change":{"expire"' not in each.value]
    random.shuffle(records)

    proof = json.loads((TEMPLATE / "proof.json").read_text(encoding="utf-8"))
    digest = Receipt.parse(proof["digests"][0]["receipt"]).leaf
    leaves = [Leaf.of(seq, ms, RETENTION_KEY, value.encode(errors="surrogatepass")) for seq, ms, value in records]
    ledger, sizes = Ledger([digest, *leaves]), set()

    def receipt(leaf: Leaf, signer: Signer, delay_ms: Any) -> str:
        size = random.choice([leaf.seq + 1, ledger.size])
        sizes.add(size)
        return ledger.receipt(leaf, size, signer, None if delay_ms is None else leaf.timestamp_ms + delay_ms)

    proof["digests"][0]["receipt"] = receipt(digest, MEMBER, 2_000)
    odd = random.choice([MEMBER, RETIRED, STRANGER, OTHER_LEDGER]), random.choice([None, 0, -HOUR, 49 * HOUR])
    retention = [
        {"value": record.value, "receipt": receipt(leaf, *(odd if fault == "signer" and not n else (MEMBER, 0)))}
        for n, (record, leaf) in enumerate(zip(records, leaves))
    ]
    fields: Dict[str, Any] = {"retention": retention, "expired": {"before": 2, "time_ms": START_MS + 2 * HOUR}}
    if fault != "expired" and random.random() < 0.8:
        del fields["expired"]
    if fault == "history" or random.random() < 0.7:
        fields["history"] = [ledger.consistency(size, max(sizes)) for size in sorted(sizes)[:-1]]
    texts = {name: spelled(value) for name, value in {**_without_removals(proof), **fields}.items()}
    if fault == "retention":
        texts[fault] = spelled([list(each.values()) for each in retention] if random.random() < 0.5 else None)
    elif fault in fields:
        texts[fault] = mutated(texts[fault], random)

    shutil.copytree(TEMPLATE, bundle)
    lines = (TEMPLATE / "records.ndjson").read_text(encoding="utf-8")
    for name, text in [
        ("proof.json", "{" + ",".join(f'"{name}":{text}' for name, text in texts.items()) + "}"),
        ("checkpoint", proof["digests"][0]["receipt"].partition("\n\n")[2]),
        ("records.ndjson", lines.replace('"request":5', f'"request":{history.request}')),
    ]:
        (bundle / name).write_bytes(text.encode(errors="backslashreplace"))


def _without_removals(proof: Dict[str, Any]) -> Dict[str, Any]:
    return {name: value for name, value in proof.items() if name not in ("retention", "history")}
