"""Retention on three members with TLS, tenants, a witness, the scrub, cold segments and a versioned bucket."""

from __future__ import annotations

import hashlib
import json
import random
import time
from collections.abc import Callable
from functools import partial
from typing import Any

from journeys.cluster import Cluster, Key, Member, Run
from journeys.damage import SCRUB
from journeys.events import TIME_FIELD, new_id, rfc3339
from journeys.removals import PACKED_PADDING, RETENTION, Remains
from journeys.report import expect
from journeys.web import RECORDS, url

KEPT, LOGS, HELD = "ann-audit", "bob-logs", "bob-held"
SETTINGS = RETENTION | SCRUB


class Site(Remains):
    """A cluster, and what its operator does."""

    def __init__(self, run: Run, local_bytes_max: str) -> None:
        self.run, self.draw, self.since = run, random.Random(1), rfc3339(int(time.time() * 1000))
        super().__init__(Cluster(run, 3, SETTINGS | {"storage.tiering.local_bytes_max": local_bytes_max}))
        self.keys = {tenant: self.cluster.create_key(tenant) for tenant in ("ann", "bob")}
        self.set_columns("*", "real")

    def json(self, *arguments: object, exits: int = 0) -> Any:
        return json.loads(self.scribe("--format", "json", *arguments, exits=exits))

    def send(self, stream: str, word: str, count: int, padding: int = 0) -> int:
        """Return the position of the first event."""
        lines = [
            json.dumps(
                {TIME_FIELD: self.since, "word": word, "pad": "x" * padding, "real": self.draw.choice(self.run.samples)}
            )
            for _ in range(count)
        ]
        answer = (
            self.cluster.leader()
            .door(self.keys[stream[:3]])
            .call(f"/api/v1/events/{stream}", "\n".join(lines).encode())
        )
        expect(answer.is_ok, "events are stored", answer)
        return int(answer.json()["first_seq"])

    def waits_for(self, reason: str) -> bool:
        status = self.status()
        return status.get("state") == "pending" and reason in str(status["waiting_for"])

    def export(self, name: str, stream: str, *flags: object, key: Key | None = None, exits: int = 0) -> str:
        bundle = self.run.home / name
        return self.scribe(
            "export", "--evidence", bundle, "--digests", "--stream", stream, *flags, key=key, exits=exits
        )

    def verify(self, name: str, *flags: object, exits: int = 0) -> Any:
        trust = ["--keys", self.cluster.keys_file, "--witness", self.cluster.witness]
        return self.json("verify", self.run.home / name, *trust, *flags, exits=exits)

    def check_no_damage(self) -> None:
        for member in self.cluster.members:
            integrity = member.status()["integrity"]
            expect(integrity["state"] != "damaged", f"{member} takes no edition for damage", integrity)


def remove_and_prove(run: Run) -> None:
    site, backup = Site(run, "1B"), run.home / "backup"
    cluster, (secret, expiring, label) = site.cluster, (new_id(site.draw) for _ in range(3))
    push = json.dumps({"streams": [{"stream": {"app": label}, "values": [["1", expiring]]}]}).encode()
    cluster.call(f"/api/v1/events/{LOGS}/loki/api/v1/push", push, {"Content-Type": "application/json"})
    for _ in range(3):
        site.send(LOGS, expiring, 1, padding=20_000)
        site.send(KEPT, "kept", 5)
        held, expired = site.send(HELD, "held", 3), site.send(LOGS, expiring, 600)
        cluster.seal()
    cut = rfc3339(int(time.time() * 1000))
    site.export("first", KEPT, "--since", site.since, "--until", cut, key=site.keys["ann"])
    ends = site.verify("first", "--since", site.since)["ends"]
    site.send(LOGS, expiring, 300)
    erased = site.send(KEPT, secret, 1, PACKED_PADDING)
    site.check_in_logs(expiring)
    site.check_in_logs(secret)
    value = cluster.call(url(RECORDS, from_=erased, limit=1)).json()["records"][0]["value"]
    site.scribe("put", "password", secret)
    old = cluster.call("/api/v1/kv/password/history").json()["versions"][0]["seq"]
    expect("current value" in site.scribe("erase", old, "--reason", "leak", exits=1), "a current value stays", old)
    site.scribe("put", "password", "new")
    site.scribe("backup", "--to", backup)
    expect(any("epoch-" in name for name in site.holders_of(expiring)), "the search sees into objects", None)
    site.check_in_dictionaries(expiring)
    site.check_in_dictionaries(secret)

    site.scribe("retention", "hold", "case-17", HELD, "--reason", "lawsuit")
    site.scribe("erase", held, "--reason", "leak", exits=1)
    planned = site.json("retention", "set", "bob-*", "1s", "--dry-run")
    away = next(member for member in cluster.members if member is not cluster.leader())
    away.kill()
    cluster.bucket.is_locked = True
    site.scribe("retention", "set", "bob-*", "1s", "--reason", "logs")
    request = site.json("erase", erased, old, "--reason", "leak")["id"]
    site.wait("retention names the member that is away", partial(site.waits_for, f"member {away.id} does not answer"))
    away.start(cluster.members)
    site.wait("retention names Object Lock", partial(site.waits_for, "Object Lock"))
    cluster.bucket.is_locked = False
    site.wait("all is removed", site.is_done)
    site.check_gone(secret, expiring, label)
    log = (run.home / f"member{away.id}.log").read_text()
    expect("too far behind" not in log, "the member that was away catches up from the log", log)

    joiner = Member(cluster, 4, None)
    joiner.start([], f"--peers={cluster.leader().raft_address}")
    cluster.members.append(joiner)
    joiner.await_ready()
    mark = {"request": request, "value_sha256": hashlib.sha256(value.encode()).hexdigest()}
    for member in cluster.members:
        check_reads(member, expired, erased, old, mark)

    site.scribe("backup", "--to", backup)
    site.scribe("restore", "--from", backup, "--data-dir", run.home / "restored")
    site.copies += [backup, run.home / "restored"]
    site.check_gone(secret, expiring, label)
    verdict = site.json("verify", backup, exits=3)
    counts = verdict["expired_records"], verdict["erased_records"], [row["kind"] for row in verdict["removals"]]
    expect(counts == (planned["events"], 2, ["policy", "erasure"]), f"the verdict agrees with {planned}", verdict)
    site.scribe("verify", backup, "--accept-removals", request)
    check_evidence(site, cut, ends, request)
    site.check_no_damage()


def check_reads(member: Member, expired: int, erased: int, old: int, mark: object) -> None:
    door = member.door()
    for path, refusal in {
        f"{RECORDS}/{expired}": (403, "expired"),
        f"{RECORDS}/{erased}": (403, "erased"),
        "/tile/0/001": (403, "expired"),
        f"/api/v1/proofs/inclusion/{expired}": (403, "expired"),
        url(RECORDS, stream=LOGS, from_=expired): (410, "expired"),
        url(RECORDS, stream=KEPT, from_=erased): (410, "erased"),
        url("/api/v1/kv/password", at=old): (410, "erased"),
    }.items():
        answer = door.call(path)
        expect(
            (answer.status, json.loads(answer.body).get("type")) == refusal,
            f"{path} at {member} gets {refusal}",
            answer,
        )
    for stream, marks in {LOGS: [], HELD: [None] * 9, KEPT: [None] * 15 + [mark]}.items():
        seen = [row.get("erased") for row in door.records(stream=stream, erased="mark")]
        expect(seen == marks, f"{member} has what remains of {stream}", seen)
    history = door.call("/api/v1/kv/password/history?erased=mark").json()["versions"]
    expect(["erased" in version for version in history] == [False, True], "a history shows the erasure", history)
    for stage in ("", '|= "{"'):
        query = f'sum by (stream) (count_over_time({{stream=~".+"}} {stage} [1h]))'
        rows = door.call(url("/api/loki/api/v1/query", query=query)).json()["data"]["result"]
        counts = {row["metric"]["stream"]: row["value"][1] for row in rows}
        expect(counts == {KEPT: "15", HELD: "9"}, f"{member} counts what remains", counts)


def check_evidence(site: Site, cut: str, ends: str, request: int) -> None:
    home, accept = site.run.home, ("--accept-removals", request)
    site.export("again", KEPT, "--since", site.since, "--until", cut, key=site.keys["ann"])
    expect(site.verify("again", "--since", site.since)["ends"] == ends, "kept events have the same evidence", None)
    later = ("--since", cut, "--checkpoint", home / "first/checkpoint")
    site.export("marked", KEPT, *later, key=site.keys["ann"])
    site.verify("marked", "--since", cut, "--after", ends, "--accept-removals", request, exits=3)
    site.export("second", KEPT, *later)
    expect(site.verify("second", *later, "--after", ends, exits=3)["erased_records"] == 1, "one is erased", None)
    site.verify("second", *later, "--after", ends, *accept)
    site.export("logs", LOGS, "--since", site.since)
    expect(site.verify("logs", "--since", site.since, exits=3)["expired_before"], "logs have expired", None)
    for name, since in {"second": cut, "logs": site.since}.items():
        proof = home / name / "proof.json"
        proof.write_text(json.dumps(json.loads(proof.read_text()) | {"retention": []}))
        site.verify(name, "--since", since, *accept, exits=1)
    site.scribe("monitor", "--state", home / "monitor", exits=3)
    site.send(KEPT, "later", 2)
    site.scribe("monitor", "--state", home / "monitor")
    site.scribe("verify", "--state", home / "visitor", *accept)


def kill_at_each_step(run: Run) -> None:
    site = Site(run, "300KiB")
    cluster, bucket = site.cluster, site.cluster.bucket
    site.scribe("retention", "set", LOGS, "1s", "--reason", "logs")

    def objects_of(segment: int) -> int:
        with bucket.lock:
            return sum(f"segments/{segment:020}" in name for name in bucket.objects)

    def has_edition(segment: int) -> bool:
        rows = cluster.call(url("/api/v1/segments", from_=segment, limit=1))
        return rows.is_ok and rows.json()[0]["edition"] > 0

    steps: dict[str, Callable[[int], bool]] = {
        "the request": lambda _: True,
        "the record of the removal": lambda _: site.waits_for(""),
        "the rewrite": has_edition,
        "the upload": lambda segment: objects_of(segment) > 1,
        "the members' reports": lambda _: site.waits_for("Object Lock"),
    }
    for number, (step, is_reached) in enumerate(steps.items()):
        secret, bucket.is_locked = new_id(site.draw), True
        site.send(KEPT, "kept", 1_000)
        seq = site.send(KEPT, secret, 1, PACKED_PADDING)
        site.check_in_logs(secret)
        site.send(LOGS, secret, 300)
        cluster.seal()
        segment = next(row["id"] for row in cluster.call("/api/v1/segments").json() if seq < row["end_seq"])
        site.scribe("erase", seq, "--reason", "leak")
        site.wait(f"{step} is reached", partial(is_reached, segment))
        victims = cluster.members if number % 2 else [cluster.leader()]
        for member in victims:
            member.kill()
        bucket.is_locked = False
        for member in victims:
            member.start(cluster.members)
        site.wait(f"done despite kill -9 of {len(victims)}", site.is_done)
        site.check_gone(secret)
    site.export("all", KEPT, "--since", site.since)
    verdict = site.verify("all", "--since", site.since, exits=3)
    expect((verdict["records"], verdict["erased_records"]) == (5_005, 5), "all other events are proven", verdict)
    site.check_no_damage()
