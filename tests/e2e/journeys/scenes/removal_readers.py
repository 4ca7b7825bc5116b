"""An erasure by a search, and the commands that are older than retention, after an expiry and an erasure.

Also what a customer can prove of a stream that expires.
"""

from __future__ import annotations

import json
import re
import time

from journeys.cluster import Cluster, Run
from journeys.events import new_id, rfc3339
from journeys.promises import Promises, with_notice
from journeys.report import expect

USERS, LOGS = "ops-users", "ops-logs"
CUSTOMERS, RIVALS = "ann-logs", "bob-logs"
EVENTS, EVERY = 60, 10


def after_removals(run: Run) -> None:
    site = Promises(cluster := Cluster(run, 1, with_notice(1) | {"security.audit.ledger": True}))
    person, expiring = new_id(site.draw), new_id(site.draw)
    users = [json.dumps({"id": n, "user": "ann" if n % EVERY else person}) for n in range(EVENTS)]
    logs = [json.dumps({"id": n, "word": expiring}) for n in range(EVENTS)]
    # Outside the members' directories, where the search for remains does not look.
    for stream, lines in {USERS: users, LOGS: logs}.items():
        (run.home / f"{stream}.ndjson").write_text("\n".join(lines) + "\n")
        site.scribe("import", "--stream", stream, f"{stream}.ndjson")
    site.expire(LOGS)
    cluster.archive_all()
    erase_by_search(site, person)
    site.wait("all is removed", lambda: LOGS in site.status()["expired"] and site.is_done())

    for stream, left in {USERS: EVENTS, LOGS: 0}.items():
        for flags in ([], ["--id-field", "id"], ["--id-field", "id"]):
            site.scribe("import", "--stream", stream, *flags, f"{stream}.ndjson")
            expect((count := count_of(site, stream)) == left, f"that import {flags} leaves {left} in {stream}", count)
    users.append(json.dumps({"id": EVENTS, "user": "bob"}))
    (run.home / "overlap.ndjson").write_text("\n".join([users[-2], users[-1]]) + "\n")
    site.scribe("import", "--stream", USERS, "--id-field", "id", "overlap.ndjson")
    run.report.note("import, also with --id-field, takes removed events as stored", "ok")

    remaining = [None if person in line else line for line in users]
    for stream, values in {USERS: remaining, LOGS: []}.items():
        rows = [json.loads(line) for line in site.scribe("export", "--stream", stream).splitlines()]
        seen = [(row["value"], "erased" in row) for row in rows]
        expect(
            seen == [(value, value is None) for value in values], f"that the export has what remains of {stream}", seen
        )
    check_report(site, sum(value is None for value in remaining))

    # The query was the person's name. The audit's records and those of retention are in the same files as events.
    site.wait("the audit has the request", lambda: "request erasure" in site.scribe("audit"))
    cluster.archive_all()
    site.check_gone(person, expiring)
    told = site.scribe("audit", "--format=json") + (run.home / "member1.log").read_text()
    run.report.check(person not in told, "the query is neither in the ledger, nor in the audit, nor in the log", person)


def count_of(site: Promises, stream: str) -> int:
    """Erased events count."""
    return len(site.cluster.leader().door().records(stream=stream, erased="mark"))


def erase_by_search(site: Promises, person: str) -> None:
    cluster, door = site.cluster, site.cluster.leader().door()
    erase = ["erase", "--query", person, "--stream", USERS, "--reason", "asked to be forgotten"]
    shown = site.scribe(*erase, "--dry-run")
    expect(USERS in shown and str(EVENTS // EVERY) in shown, "that a dry run counts the matches", shown)
    unconfirmed = cluster.scribe(cluster.admin, cluster.members, *erase)
    filed = door.call("/api/v1/erasures").json()["erasures"]
    expect(unconfirmed.returncode != 0 and not filed, "that nothing is filed without --yes", (unconfirmed, filed))
    site.scribe(*erase, "--yes")
    filed = door.call("/api/v1/erasures").json()["erasures"]
    expect([row["records"] for row in filed] == [EVENTS // EVERY], "that one request names all matches", filed)


def check_report(site: Promises, erased: int) -> None:
    cluster, home = site.cluster, site.run.home
    for stream, word in {USERS: "erased", LOGS: "expired"}.items():
        site.scribe("export", "--evidence", stream, "--digests", "--stream", stream, "--since", 0)
        flags = ["--keys", cluster.keys_file, "--since", 0, "--report", home / "report.html"]
        done = cluster.scribe(cluster.admin, cluster.members, "--format=json", "verify", stream, *flags)
        expect(done.returncode == 3, f"that the evidence of {stream} is not simply verified", done)
        is_counted = stream == LOGS or json.loads(done.stdout)["erased_records"] == erased
        page = (home / "report.html").read_text()
        site.report.check(is_counted and word in page.lower(), f"the report of {stream} says what is {word}", len(page))


def customer_verifies(run: Run) -> None:
    """The customer has only `evidence@`, and so never gets the policy, which names another customer."""
    site, began = Promises(cluster := Cluster(run, 1, with_notice(1))), rfc3339(int(time.time() * 1000))
    ann, bundle, page = cluster.create_key("ann"), run.home / "bundle", run.home / "report.html"
    site.send(CUSTOMERS, 300)
    site.hold(site.send(RIVALS, 5))
    site.expire(CUSTOMERS)
    cluster.archive_all()
    site.wait("the old events have expired", lambda: CUSTOMERS in site.status()["expired"] and site.is_done())
    site.scribe("retention", "set", CUSTOMERS, "30d", "--reason", "logs")
    fresh = site.send(CUSTOMERS, 7)

    site.scribe("export", "--evidence", bundle, "--digests", "--stream", CUSTOMERS, "--since", began, key=ann)
    shown = [file.name for file in bundle.iterdir() if RIVALS in file.read_text()]
    run.report.check(not shown, "the bundle names no other stream", shown or "none")
    verify = ["verify", bundle, "--keys", cluster.keys_file, "--stream", CUSTOMERS, "--report", page]

    headline = site.scribe(*verify, key=ann).splitlines()[0]
    is_true = f"verified {len(fresh.values)} events" in headline and "said to have expired" in headline
    run.report.check(is_true, "the headline has what remains, and names the expiry as a claim", headline)
    expect("Verified only in part</h1>" in page.read_text(), "that the report's headline says so, too", page)

    why = site.scribe(*verify, "--since", began, "--accept-removals", fresh.first, exits=3, key=ann)
    expect("Cannot tell" in page.read_text(), "that the report of the whole range is undecided", page)
    advice = re.search(r"use --since (\S+Z)", why)
    run.report.check(bool(advice), "the whole range is undecided, with advice", why)
    if advice:
        site.scribe(*verify, "--since", advice[1], key=ann)
