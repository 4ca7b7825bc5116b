"""Known ways in which one tenant could observe or crowd out another."""

from __future__ import annotations

import json
import random
import re
from collections import Counter
from typing import Any

from journeys.cluster import Key, Member, Run
from journeys.events import new_id
from journeys.flood import call_all, flooding
from journeys.flood_cases import APP, EVENTS, get, many_steps
from journeys.neighbour import Neighbour
from journeys.protocols import JSON, NDJSON
from journeys.removals import DONE_SECS, RETENTION
from journeys.report import expect, wait_for
from journeys.web import CATEGORIZED, LOKI, RECORDS, url
from journeys.wires import Caller

QUERY_RANGE = f"{LOKI}/query_range"


def append(node: Member, key: Key, stream: str, lines: list[str]) -> int:
    """Return the position of the first."""
    return int(node.door(key).call(f"{EVENTS}/{stream}", "\n".join(lines).encode(), NDJSON).json()["first_seq"])


def learns_nothing(run: Run) -> None:
    ann, draw = Neighbour(run, RETENTION), random.Random(0)
    node, bob = ann.node, ann.cluster.create_key("bob", "read-write@bob-")
    guesses = [f"{new_id(draw)[:12]}@example.com" for _ in range(200)]
    rows = [json.dumps({"user": address, "at": "2020-03-01T09:00:00Z"}) for address in guesses[::40]]
    first = append(node, ann.key, "ann-users", rows)
    append(node, bob, "bob-app", [json.dumps({"user": f"user{n}@example.com"}) for n in range(50)])
    ann.cluster.archive_all()

    def search(query: str) -> str:
        said = node.door(bob).call(url(QUERY_RANGE, query=query), headers=CATEGORIZED).json()
        del said["data"]["stats"]["summary"]["execTime"]
        return json.dumps(said)

    answers = Counter(search(f'{APP} |= "{guess}"').replace(guess, "") for guess in guesses)
    seen = [(count, json.loads(answer)["data"]["stats"]) for answer, count in answers.most_common()]
    run.report.check(len(answers) == 1, "200 guesses at ann's 5 addresses get the same answer", seen)

    both = '{stream=~"bob-app|ann-users"}'
    before = search(both)
    answer = node.door().line().call("/api/v1/streams/ann-users", b'{"time_field":"at"}', JSON, "PUT")
    expect(answer.is_ok, "that ann's stream gets a time field", answer)
    after = search(both)
    run.report.check(after == before, "ann's time field changes no answer to bob", after[:250])

    node.door().call("/api/v1/erasures", json.dumps({"seqs": [first], "reason": "leak"}).encode(), JSON).json()
    wait_for(DONE_SECS, "ann's event is erased", lambda: node.door().call(f"{RECORDS}/{first}").status == 403)
    erased, kept = (
        (answer.status, re.sub(rb"\b%d\b" % seq, b"N", answer.body))
        for seq in (first, first + 1)
        for answer in [node.door(bob).call(f"{RECORDS}/{seq}")]
    )
    run.report.check(erased == kept, "to bob, ann's erased event is like her others", f"{erased} and {kept}")


def many_counts(run: Run) -> None:
    ann = Neighbour(run, {})
    ann.add_events()
    shop = ann.cluster.create_key("shop", "read-write@shop")
    append(ann.node, shop, "shop", ["one", "two", "three"])
    count = get(QUERY_RANGE, **many_steps('{stream="shop"}'))
    with flooding(ann.node, shop, [Caller([count])] * 400) as flood:
        wait_for(run.bounds.command, "all 400 are sent", lambda: flood.is_connected)
        complaints = ann.complaints()
        wait_for(run.bounds.command, "all 400 are answered", lambda: flood.is_finished, lambda: flood.tally)
    run.report.check(not complaints, "ann is served beside 400 counts of 11,000 steps", complaints or "200")
    statuses = flood.tally.statuses
    run.report.check(statuses[200] > 0 and statuses[200] + statuses[503] == 400, "each gets 200 or 503", flood.tally)
    ann.cluster.check_memory()


def slow_downloads(run: Run) -> None:
    # Below this limit, the largest answer is smaller.
    ann = Neighbour(run, {"node.memory_limit": "4GiB"})
    ann.add_events()
    node, bob = ann.node, ann.cluster.create_key("bob")
    for _ in range(4):
        append(node, bob, "bob-app", ["v" * 65_400] * 128)
    wait_for(run.bounds.heal, "ann's stream has a digest", lambda: not ann.complaints(ann.prove))
    download = get(QUERY_RANGE, query=APP, limit=1_000)
    whole = node.door(bob).call(download.path)
    expect(whole.is_ok and len(whole.body) > 31.9 * 2**20, "an answer of 32 MiB", whole)
    slowly = [Caller([download], reads_slowly=True)]
    with flooding(node, bob, slowly) as first:
        wait_for(
            run.bounds.command, "the first download begins", lambda: first.tally.statuses[200], lambda: first.tally
        )
        with flooding(node, bob, slowly) as second:
            wait_for(run.bounds.command, "the second begins or is refused", lambda: second.tally.statuses)
            complaints = ann.complaints(ann.prove)
            expect(not first.is_finished, "that the first download still runs", first.tally)
    run.report.check(not complaints, "ann is served beside two downloads of 32 MiB at 100 KB/s", complaints or "200")
    run.report.check(set(second.tally.statuses) <= {200, 503}, "the second gets 200 or 503", second.tally)


def invented_names(run: Run) -> None:
    ann = Neighbour(run, {})
    node, bob = ann.node, ann.cluster.create_key("bob")
    append(node, bob, "bob-app", ["a line"])
    for prefix, count in [("bob", 64), ("nobody", 1_000)]:
        calls = [get(QUERY_RANGE, query=f'{{stream="{prefix}-{n}"}}') for n in range(count)]
        tally = call_all(node, bob, [Caller(calls)])
        expect(set(tally.statuses) == {200}, f"that bob may name {count} streams that do not exist", tally)
    node.door(bob).call(url(QUERY_RANGE, query=APP)).json()
    refused = node.door(ann.key).call("/api/v1/access/keys")
    expect(refused.status == 403, "that ann may not list the keys", refused)

    # A node that stops writes its counts without waiting for the minute to end.
    node.process.terminate()
    node.process.wait(run.bounds.command)
    node.run()

    def trail(who: str, event: str) -> list[Any]:
        done = node.scribe("audit", "--format=json", "--who", who, "--event", event)
        expect(done.returncode in (0, 1), "that the audit trail can be read", done.stderr)
        return [json.loads(line) for line in done.stdout.splitlines()]

    named = {name for read in trail("bob", "data_read") for name in read.get("streams", {}).get("search", [])}
    run.report.check(named == {"bob-app"}, "the audit names bob's real stream, and no other", sorted(named)[:5])
    refusals = [refusal.get("resource") for refusal in trail("ann", "authz_failure")]
    run.report.check("/api/v1/access/keys" in refusals, "ann's refusal has her name", refusals)
