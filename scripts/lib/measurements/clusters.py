"""A cluster whose leader fails."""

from __future__ import annotations

import random
import signal
import time

from local_nodes import Node, leader_first, new_nodes, wait_until

from measurements.comparing import Figures, Plan, Rounds


def failover(plan: Plan) -> Rounds:
    """How long a write waits when the leader dies or stands still."""

    def settled() -> list[Node]:
        def agree() -> bool:
            return all(node.serves() for node in nodes) and len({node.status()["leader_id"] for node in nodes}) == 1

        wait_until("the nodes agree on a leader", agree, 60)
        # Heartbeats and timeouts find their pace.
        time.sleep(random.uniform(1, 2))
        return leader_first(nodes)

    def measure(fault: signal.Signals) -> Figures:
        (leader, other, _), began = settled(), time.monotonic()
        leader.process.send_signal(fault)
        status, ms = other.ask("/failover", b"value", 30)[0], (time.monotonic() - began) * 1000
        if status != 201:
            raise RuntimeError(f"the write after {fault.name} gets {status}")
        if fault == signal.SIGSTOP:
            leader.process.send_signal(signal.SIGCONT)
        else:
            leader.process.wait()
            leader.spawn()
        return {"ms": ms}

    with new_nodes(3) as nodes:
        return plan.compare({"killed": signal.SIGKILL, "stopped": signal.SIGSTOP}, measure)
