"""What key proofs cost a bulk load, and what a proof takes."""

from __future__ import annotations

import random
import statistics
import time
from hashlib import sha256

from cold_ledger import Ledger, new_ledger
from local_nodes import cpu_seconds

from measurements.comparing import Figures, Plan, Rounds, load


def proof_of(ledger: Ledger, key: str) -> bytes:
    status, proof = ledger.call(f"/api/v1/proofs/key/{sha256(key.encode()).hexdigest()}?limit=1")
    if status != 200:
        raise RuntimeError(f"no proof for {key}: {status} {proof.decode()}")
    return proof


def key_proofs(plan: Plan) -> Rounds:
    """A bulk load with key proofs off and on, and the size and time of a proof."""
    records = plan.count(3_000_000)

    def measure(is_on: bool) -> Figures:
        with new_ledger({"ledger.key_proofs": is_on}) as ledger:
            node = ledger.node
            before = cpu_seconds(node)
            load("bulk", "--url", node.url, "--count", records, "--lasting")
            if is_on:
                # A map that falls behind would leave its work out of the figure. A proof waits for the map.
                proof_of(ledger, "absent")
            figures = {"cpu_us": (cpu_seconds(node) - before) * 1e6 / records, "peak_mib": node.peak_mib()}
            if not is_on:
                return figures
            sizes_kb, times_ms = [], []
            for seq in random.Random(1).choices(range(records), k=plan.count(500)):
                key = node.json(f"/api/v1/records/{seq}")["key"]
                began = time.perf_counter()
                sizes_kb.append(len(proof_of(ledger, key)) / 1000)
                times_ms.append((time.perf_counter() - began) * 1000)
            return figures | {"proof_kb": statistics.median(sizes_kb), "proof_ms": statistics.median(times_ms)}

    return plan.compare({"off": False, "on": True}, measure)
