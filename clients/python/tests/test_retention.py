"""Reads and evidence beside expired events and erased values, on one node that has removed both."""

import json
import shutil
import subprocess
import time
from dataclasses import dataclass, replace
from hashlib import sha256
from itertools import islice
from pathlib import Path
from typing import Any, Callable, Dict, Iterable, Iterator, List, Optional, Tuple

import pytest
from conftest import Connect
from nodes import PROGRAM, Node, wait_for

from scribe_ledger import (
    AsyncClient,
    Client,
    Erased,
    Erasure,
    Expired,
    Record,
    VerificationError,
)
from scribe_ledger.blocking import BlockingTransport, run
from scribe_ledger.transport import Answer, Request, Server
from scribe_ledger.verify.command import main

ADMIN, TENANT, CUSTOMER = "the-long-key-of-the-admin", "the-long-key-of-a-tenant", "the-long-key-of-a-customer"
SETTINGS = {
    "SCRIBE_LEDGER_RETENTION": "true",
    "SCRIBE_LEDGER_RETENTION_NOTICE_SECS": "0",
    "SCRIBE_LEDGER_RETENTION_CHECK_SECS": "1",
    "SCRIBE_SECURITY_AUTH_ENABLED": "true",
    "SCRIBE_SECURITY_AUTH_API_KEYS": (
        f"ops:admin:{ADMIN},app:read-only@audit/+proofs:{TENANT},acme:evidence@acme/:{CUSTOMER}"
    ),
}
MODES = [{}, {"verify": True}, {"verify": True, "digests": True}]


@dataclass
class Ledger:
    """``early`` has one event on each side of the expired ``logs``, and the middle one of ``audit`` is erased."""

    node: Node
    logs: int = 0
    audit: int = 0
    password: int = 0
    request: int = 0
    #: Has read ``logs`` while it was there, and keeps its tiles.
    reader: Optional[Client] = None
    #: Remembers a checkpoint that ends among the events of ``logs``.
    old_state: Optional[Path] = None

    def scribe(self, *arguments: object) -> Any:
        command = [str(PROGRAM.with_name("scribe")), *map(str, arguments), "--format", "json"]
        environment = {"SCRIBE_SERVER": self.node.url, "SCRIBE_API_KEY": ADMIN}
        return json.loads(subprocess.run(command, env=environment, stdout=subprocess.PIPE).stdout or "null")

    def erase(self, *seqs: int) -> None:
        self.request = self.scribe("erase", *seqs, "--reason", "a leak")["id"]

    def wait(self, has_expiry: bool = True) -> None:
        def is_done() -> bool:
            status = self.scribe("retention", "show")
            return bool(
                status["state"] == "done" and not status["open_erasures"] and not (has_expiry and status["next"])
            )

        wait_for(is_done)

    def mark(self, value: bytes) -> Erasure:
        return Erasure(self.request, sha256(value).digest())

    def audit_events(self) -> List[Tuple[Optional[bytes], Optional[Erasure]]]:
        return [(b"before", None), (None, self.mark(b"secret")), (b"after", None)]


@pytest.fixture(scope="module")
def ledger(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Ledger]:
    home = tmp_path_factory.mktemp("retention")
    ledger = Ledger(Node(home, environment=SETTINGS).ready())
    try:
        with Client(ledger.node.url, api_key=ADMIN, verify=True, state=home / "state.json") as client:
            client.append("early", ["first"])
            ledger.logs = client.append("logs", ["line"] * 100).seq
            ledger.old_state = shutil.copy(home / "state.json", home / "old.json")
            client.append("logs", ["line"] * 200)
            client.append("early", ["second"])
            ledger.audit = client.append("audit", ["before", "secret", "after"]).seq
            ledger.password = client.put("password", "old").seq
            client.put("password", "new")
            assert len(list(client.events("logs"))) == 300
            ledger.reader = client
            # Events expire only once a digest covers them.
            with Client(ledger.node.url, api_key=ADMIN, verify=True, digests=True, state=home / "other") as other:
                next(other.events("logs"))
            ledger.scribe("seal")
            ledger.scribe("retention", "set", "logs", "1s", "--reason", "a second is enough")
            ledger.erase(ledger.audit + 1, ledger.password)
            ledger.wait()
            yield ledger
    finally:
        ledger.node.stop()


def shown(records: Iterable[Record]) -> List[Tuple[Optional[bytes], Optional[Erasure]]]:
    return [(record.value, record.erased) for record in records]


@pytest.mark.parametrize("mode", MODES)
def test_an_erased_value_is_shown_with_its_request(ledger: Ledger, connect: Connect, mode: Dict[str, bool]) -> None:
    client, events = connect(ledger.node.url, api_key=ADMIN, **mode), ledger.audit_events()
    for page in (1, 1_000):
        assert shown(client.events("audit", start=ledger.audit, end=ledger.audit + 3, page=page)) == events
    assert shown(islice(client.follow("audit", start=ledger.audit), 3)) == events
    assert shown(islice(client.follow("audit", start=ledger.audit, contains="after"), 2)) == events[1:]
    versions = [(b"new", None), (None, ledger.mark(b"old"))]
    assert shown(client.history("password")) == versions
    assert shown(islice(client.watch("pass", start=ledger.audit), 2)) == versions[::-1]
    assert [each for each in shown(islice(client.watch(start=ledger.audit), 5)) if each[1]] == [events[1], versions[1]]
    with pytest.raises(Erased, match=f"request {ledger.request}"):
        client.get("password", at=ledger.password)
    for records in (client.events("audit", start=ledger.audit, end=ledger.audit + 3), client.history("password")):
        assert [record.erased.is_proven for record in records if record.erased] == [bool(mode)]


@pytest.mark.parametrize("mode", MODES)
def test_expired_events_raise_their_own_error(ledger: Ledger, connect: Connect, mode: Dict[str, bool]) -> None:
    client = connect(ledger.node.url, api_key=ADMIN, **mode)
    reads: List[Callable[[], object]] = [
        lambda: list(client.events("logs", start=ledger.logs + 1, end=ledger.audit)),
        lambda: next(client.follow("logs", start=ledger.logs)),
        lambda: client.get(f"logs/{ledger.logs:016x}"),
    ]
    if mode:
        reads.append(lambda: list(client.events("logs", end=ledger.audit)))
    else:
        assert list(client.events("logs")) == []
    for read in reads:
        with pytest.raises(Expired) as raised:
            read()
    assert raised.value.is_proven == ("digests" in mode)
    horizons = {stream.name: stream.expired_before for stream in client.streams()}
    assert horizons["audit"] == 0 < horizons["logs"]
    assert list(client.events("logs", start=horizons["logs"], end=ledger.request)) == []


def test_kept_records_are_proven_beside_expired_ones(ledger: Ledger, connect: Connect) -> None:
    client = connect(ledger.node.url, api_key=ADMIN, verify=True)
    assert [event.text for event in client.search('{stream=~"early|audit"}')] == ["first", "second", "before", "after"]
    with pytest.raises(Expired, match="digests=True"):
        list(client.events("early"))
    client = connect(ledger.node.url, api_key=ADMIN, verify=True, digests=True)
    assert [event.text for event in client.events("early", end=ledger.audit)] == ["first", "second"]


def test_a_tile_from_before_the_expiry_shows_no_omission(ledger: Ledger) -> None:
    assert ledger.reader
    with pytest.raises(Expired):
        list(ledger.reader.events("logs"))


def test_a_checkpoint_among_expired_events_is_no_fork(ledger: Ledger, connect: Connect) -> None:
    with pytest.raises(Expired, match="new state file"):
        connect(ledger.node.url, api_key=ADMIN, verify=True, state=ledger.old_state).checkpoint()


def test_a_key_with_a_prefix_reads_past_an_erasure_by_digests(ledger: Ledger, connect: Connect) -> None:
    bounds: Dict[str, Any] = {"start": ledger.audit, "end": ledger.audit + 3}
    with pytest.raises(Erased, match="cannot be read"):
        list(connect(ledger.node.url, api_key=TENANT, verify=True).events("audit", **bounds))
    client = connect(ledger.node.url, api_key=TENANT, verify=True, digests=True)
    assert shown(client.events("audit", **bounds)) == ledger.audit_events()


class Forging(BlockingTransport):
    """Changes the first record of each page of events, and its headers."""

    def __init__(self, fields: Dict[str, Any], headers: Optional[Dict[str, str]] = None) -> None:
        super().__init__()
        self._fields, self._headers = fields, headers or {}

    async def exchange(self, server: Server, request: Request, timeout: float) -> Answer:
        answer = await super().exchange(server, request, timeout)
        if not (request.path.startswith("/api/v1/records?") and answer.status == 200):
            return answer
        page = json.loads(answer.body)
        for record in page["records"][:1]:
            record.update(self._fields)
        return replace(answer, headers={**answer.headers, **self._headers}, body=json.dumps(page).encode())


@pytest.mark.parametrize("digests", [False, True])
def test_a_forged_mark_is_refused(ledger: Ledger, digests: bool, tmp_path: Path) -> None:
    for seq, request, value, why in [
        (ledger.audit, ledger.request, b"before", "does not list the record"),
        (ledger.audit + 1, ledger.password + 1, b"secret", "not an erasure request"),
        (ledger.audit + 1, ledger.request, b"other", "differ"),
    ]:
        forging = Forging({"value": None, "erased": {"request": request, "value_sha256": sha256(value).hexdigest()}})
        options: Dict[str, Any] = {"api_key": ADMIN, "state": tmp_path / "state.json", "transport": forging}
        client = AsyncClient(ledger.node.url, verify=True, digests=digests, **options)
        with pytest.raises(VerificationError, match=why):
            run(client.events("audit", start=seq, end=seq + 1).__anext__())
        run(client.close())


def test_a_cancelled_request_excuses_nothing(tmp_path: Path) -> None:
    ledger = Ledger(Node(tmp_path, environment={**SETTINGS, "SCRIBE_LEDGER_RETENTION_NOTICE_SECS": "3600"}).ready())
    try:
        with Client(ledger.node.url, api_key=ADMIN) as plain:
            first = plain.append("audit", ["kept"] * 3).seq
        requests = [ledger.scribe("erase", first + at, "--reason", "a mistake")["id"] for at in range(3)]
        for request in requests:
            ledger.scribe("erase", "--cancel", request)
        for at, digests in [(0, False), (1, False), (2, False), (0, True)]:
            mark = {"request": requests[at], "value_sha256": sha256(b"kept").hexdigest()}
            options: Dict[str, Any] = {"api_key": ADMIN, "transport": Forging({"value": None, "erased": mark})}
            client = AsyncClient(ledger.node.url, verify=True, digests=digests, state=tmp_path / "state", **options)
            with pytest.raises(VerificationError, match="no erasure request covers"):
                run(client.events("audit", start=first + at, end=first + at + 1).__anext__())
            run(client.close())
    finally:
        ledger.node.stop()


@pytest.fixture(scope="module")
def acme(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Ledger]:
    """The old events of a customer's stream have expired, and the middle one of the three at ``audit`` is erased."""
    ledger = Ledger(Node(tmp_path_factory.mktemp("acme"), environment=SETTINGS).ready())
    try:
        state = ledger.node.data.with_name("state.json")
        with Client(ledger.node.url, api_key=ADMIN, verify=True, digests=True, state=state) as client:
            client.append("acme", ["old", "old"])
            next(client.events("acme"))
            ledger.scribe("seal")
            ledger.scribe("retention", "set", "acme", "1s", "--reason", "a contract")
            wait_for(lambda: any(stream.expired_before for stream in client.streams()))
            ledger.scribe("retention", "set", "acme", "1d", "--reason", "another contract")
            ledger.audit = client.append("acme", ["before", "secret", "after"]).seq
        ledger.erase(ledger.audit + 1)
        ledger.wait(has_expiry=False)
        yield ledger
    finally:
        ledger.node.stop()


@pytest.mark.parametrize(("api_key", "is_proven"), [(ADMIN, True), (CUSTOMER, False)], ids=["admin", "customer"])
def test_an_expiring_stream_is_read_and_claims_are_named(
    acme: Ledger, api_key: str, is_proven: bool, tmp_path: Path
) -> None:
    options: Dict[str, Any] = {"api_key": api_key, "verify": True, "digests": True, "state": tmp_path / "state.json"}
    with Client(acme.node.url, **options) as client, pytest.raises(Expired) as raised:
        list(client.events("acme"))
    assert (raised.value.is_proven, "only the server says" in str(raised.value)) == (is_proven, not is_proven)
    # Another client has to tie the digest to the checkpoint that the first has saved.
    with Client(acme.node.url, trust_erasures=not is_proven, **options) as client:
        events = list(client.events("acme", start=raised.value.before or 0))
    assert (shown(events), {event.sender for event in events}) == (acme.audit_events(), {"ops"})
    assert [event.erased.is_proven for event in events if event.erased] == [is_proven]


def test_a_true_expiry_does_not_excuse_later_events(acme: Ledger, tmp_path: Path) -> None:
    forging = Forging({}, {"scribe-expired-before": str(acme.audit + 1)})
    options: Dict[str, Any] = {"api_key": ADMIN, "state": tmp_path / "state.json", "transport": forging}
    client = AsyncClient(acme.node.url, verify=True, digests=True, **options)
    with pytest.raises(Expired, match="only the server says") as raised:
        run(client.events("acme", end=acme.audit + 1).__anext__())
    run(client.close())
    assert (raised.value.before, raised.value.is_proven) == (acme.audit + 1, False)


def test_an_erasure_that_is_dated_ahead_is_only_claimed(
    ledger: Ledger, connect: Connect, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("scribe_ledger.erasures.time", lambda: time.time() - 3_600)
    with pytest.raises(Erased, match="dated ahead"):
        list(connect(ledger.node.url, api_key=ADMIN, verify=True).history("password"))


def test_a_complete_history_has_its_erased_versions(tmp_path: Path) -> None:
    ledger = Ledger(Node(tmp_path, environment={**SETTINGS, "SCRIBE_LEDGER_KEY_PROOFS": "true"}).ready())
    try:
        with Client(ledger.node.url, api_key=ADMIN, verify=True, complete=True, state=tmp_path / "state") as client:
            old = client.batch([("password", "old"), ("password", "new")]).seq
            ledger.erase(old)
            ledger.wait()
            assert shown(client.history("password")) == [(b"new", None), (None, ledger.mark(b"old"))]
            with pytest.raises(Erased):
                client.get("password", at=old)
    finally:
        ledger.node.stop()


@pytest.mark.parametrize("stream", ["audit", "logs"])
def test_an_export_gets_the_verdict_of_scribe(ledger: Ledger, stream: str, tmp_path: Path, capsys: Any) -> None:
    bundle, keys = tmp_path / "bundle", tmp_path / "keys.json"
    ledger.scribe("export", "--evidence", bundle, "--digests", "--stream", stream)
    keys.write_text(json.dumps({"keys": json.loads((bundle / "evidence.json").read_text())["keys"]}))
    for flags, code in [([], 3), (["--accept-removals", str(ledger.request)], 0)]:
        arguments = [str(bundle), "--keys", str(keys), "--since", "0", *flags]
        assert main([*arguments, "--format", "json"]) == code
        verdict, expected = json.loads(capsys.readouterr().out), ledger.scribe("verify", *arguments)
        assert len(verdict.pop("not_covered")) == len(expected.pop("not_covered"))
        assert verdict == expected
        assert (verdict["erased_records"], verdict["expired_records"]) == ((1, 0) if stream == "audit" else (0, 300))
