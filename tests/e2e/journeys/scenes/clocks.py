"""What an operator sees of wrong clocks. tests/system/cluster/clocks.rs checks the records' times and the evidence."""

from __future__ import annotations

from alerting.nodes import Node, Site

from journeys.cluster import Run

DAY_SECS = 86_400


def check_says(run: Run, node: Node, words: str) -> None:
    run.report.within(10, f"/readyz says {words}", lambda: words in node.ask("/readyz?verbose")[1])


def check_write(run: Run, node: Node, when: str) -> None:
    run.report.check((status := node.put()) == 201, f"node {node.id} takes a write {when}", status)


def check_offset(run: Run, node: Node, gauge: str, secs: int, advice: str) -> None:
    check_write(run, node, f"with ledger time {secs} s off")
    found = float(node.ask("/metrics/prometheus")[1].split(f"\nscribe_clock_ledger_{gauge}_seconds ")[1].split()[0])
    run.report.check(abs(found - secs) < 100, f"the gauge {gauge} is near {secs}", found)
    run.report.check(advice in (health := node.scribe("health")), "scribe health warns", " ".join(health.split()))


def alone(run: Run) -> None:
    for clock, gauge, secs in [("+8h", "ahead", 8 * 3_600), ("+365d", "offset", 365 * DAY_SECS)]:
        node = Site(run.stack, run.home / gauge).single()
        node.restart(clock)
        check_write(run, node, f"at {clock}")
        node.restart()
        check_offset(run, node, gauge, secs, "ahead of this node's clock")
        check_says(run, node, "ahead of this node's clock")
    (node,) = Site(run.stack, run.home / "behind").plan()
    node.launch("-2d")
    node.wait_ready()
    check_write(run, node, "at -2d")
    node.set_clock("+0")
    check_write(run, node, "once its clock is corrected")
    check_says(run, node, '"clock":"ok"')
    node.set_clock("+30d")
    check_offset(run, node, "offset", -30 * DAY_SECS, "restart the node")
    node.restart("+30d")
    check_says(run, node, '"clock":"ok"')


def one_of_three(run: Run, clock: str) -> None:
    """Node 1 has the wrong clock from the founding on."""
    wrong, second, third = nodes = Site(run.stack, run.home / "site").plan(3)
    for node in nodes:
        node.launch(clock if node is wrong else "")
    for node in nodes:
        node.wait_ready()
    for leader in (wrong, second, wrong):
        leader.scribe("member", "transfer", leader.id)
        for node in nodes:
            check_write(run, node, f"after a transfer to node {leader.id}")
    for node in (second, third, wrong):
        node.restart(clock if node is wrong else "")
        check_write(run, node, "after a restart")
    run.report.within(10, "a node whose clock is right leads", lambda: wrong.status()["leader_id"] in (2, 3))
    check_says(run, wrong, "the clocks of the majority")
