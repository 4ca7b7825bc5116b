"""The vectors that all verifiers share, judged by this one."""

import json
from base64 import b64decode
from typing import Any, Dict, List, Optional

import pytest
from nodes import ROOT

from scribe_ledger import Checkpoint, Quorum, Receipt, VerificationError, VerifierKey, WitnessKey
from scribe_ledger.proof import KeyQuery, Leaf, check_key_proof, verify_consistency, verify_inclusion
from scribe_ledger.proof.key_map import cover

VECTORS = json.loads((ROOT / "clients" / "vectors" / "proofs.json").read_text(encoding="utf-8"))
LISTS = ["keys", "checkpoints", "receipts", "inclusion", "consistency"]
CASES = [(kind, case) for kind in LISTS for case in VECTORS[kind]]


def _value(case: Dict[str, Any]) -> Optional[bytes]:
    return None if case["value_b64"] is None else b64decode(case["value_b64"])


def _hashes(texts: List[str]) -> List[bytes]:
    return [bytes.fromhex(text) for text in texts]


def _check(kind: str, case: Dict[str, Any]) -> None:
    keys = [VerifierKey.parse(VECTORS["key"])]
    if kind == "keys":
        assert str(VerifierKey.parse(case["key"])) == case["key"]
    elif kind == "checkpoints":
        assert Checkpoint.open(case["note"], keys).origin == VECTORS["origin"]
    elif kind == "receipts":
        Receipt.parse(case["receipt"]).verify(keys, b64decode(case["key_b64"]), _value(case))
    elif kind == "inclusion":
        leaf = Leaf.decode(bytes.fromhex(case["leaf"]))
        siblings, root = _hashes(case["siblings"]), bytes.fromhex(case["root"])
        verify_inclusion(leaf.hash(), case["seq"], case["size"], siblings, root)
        if leaf.seq != case["seq"] or not leaf.commits_to(b64decode(case["key_b64"]), _value(case)):
            raise VerificationError("it is another record")
    else:
        before, now = _hashes([case["from_root"], case["to_root"]])
        verify_consistency(case["from"], case["to"], before, now, _hashes(case["hashes"]))


@pytest.mark.parametrize(("kind", "case"), CASES, ids=[f"{kind}: {case['name']}" for kind, case in CASES])
def test_the_vectors_are_judged_as_they_say(kind: str, case: Dict[str, Any]) -> None:
    if case["refused"] is None:
        _check(kind, case)
    else:
        with pytest.raises(VerificationError):
            _check(kind, case)


COSIGNED = json.loads((ROOT / "clients" / "vectors" / "cosigned.json").read_text(encoding="utf-8"))
COSIGNED_CASES = [(kind, case) for kind in ["keys", "checkpoints", "receipts"] for case in COSIGNED[kind]]


def _check_cosigned(kind: str, case: Dict[str, Any]) -> None:
    keys = [VerifierKey.parse(COSIGNED["key"])]
    quorum = Quorum([WitnessKey.parse(key) for key in COSIGNED["witnesses"]], COSIGNED["quorum"])
    if kind == "keys":
        assert str(WitnessKey.parse(case["key"])) == case["key"]
    elif kind == "checkpoints":
        Checkpoint.open(case["note"], keys)
        quorum.check(case["note"])
    else:
        Receipt.parse(case["receipt"]).verify(keys, b64decode(case["key_b64"]), _value(case), quorum)


COSIGNED_NAMES = [f"{kind}: {case['name']}" for kind, case in COSIGNED_CASES]


@pytest.mark.parametrize(("kind", "case"), COSIGNED_CASES, ids=COSIGNED_NAMES)
def test_cosigned_vectors_are_judged_as_they_say(kind: str, case: Dict[str, Any]) -> None:
    if case["refused"] is None:
        _check_cosigned(kind, case)
    else:
        with pytest.raises(VerificationError):
            _check_cosigned(kind, case)


KEY_PROOFS = json.loads((ROOT / "clients" / "vectors" / "key_proofs.json").read_text(encoding="utf-8"))


def test_covers_are_those_of_the_vectors() -> None:
    for case in KEY_PROOFS["covers"]:
        runs = list(cover(case["size"]))
        assert [len(run) for run in runs] == [length for length, count in case["runs"] for _ in range(count)]
        assert [*(run.start for run in runs), case["size"]] == [0, *(run.stop for run in runs)]


def _check_key_proof(case: Dict[str, Any]) -> List[List[int]]:
    asked = case["query"]
    query = KeyQuery(bytes.fromhex(asked["key_hash"]), asked["from"], asked["to"], asked["known_size"])
    leaves = [Leaf.decode(bytes.fromhex(leaf)) for ledger, leaf in KEY_PROOFS["leaves"] if ledger == case["ledger"]]
    proven = {leaf.seq: leaf for leaf in leaves}
    claim = check_key_proof(case["proof"], query)
    assert set(claim.positions()) <= proven.keys(), "a missing leaf must not be why a case is refused"
    return [claim.positions(), [leaf.seq for leaf in claim.records(proven)]]


@pytest.mark.parametrize("case", KEY_PROOFS["proofs"], ids=lambda case: case["name"])
def test_key_proofs_are_judged_as_they_say(case: Dict[str, Any]) -> None:
    if case["refused"] is None:
        assert _check_key_proof(case) == [case["positions"], case["records"]]
    else:
        with pytest.raises(VerificationError):
            _check_key_proof(case)
