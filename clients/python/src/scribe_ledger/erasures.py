"""Checks the marks of erased values by the ledger's retention records. Else a proxy could withhold any value."""

from __future__ import annotations

from dataclasses import replace
from time import time
from typing import TYPE_CHECKING, Dict, Mapping, NamedTuple, Optional, Sequence, Tuple, Union

from .errors import Erased, ServerError, VerificationError
from .records import Record, key_path, read_record, with_query
from .removals import RETENTION_KEY
from .streams import stream_of
from .verify.clock import AHEAD_MS_MAX
from .verify.excuses import RemovalCheck
from .verify.retention import Close, Request, Version

if TYPE_CHECKING:
    from .verifying import Verifier

_REQUESTS_KEPT = 16

#: The unproven retention records of a stream proof, by position.
Given = Mapping[int, Record]


class ProvenVersions(NamedTuple):
    """Retention records that are the ledger's, and the rule that says what they cover."""

    rule: RemovalCheck
    newest: Optional[Version]

    def doubt(self) -> Optional[str]:
        """Why they do not count even so."""
        if self.newest and self.newest.time_ms - time() * 1000 > AHEAD_MS_MAX:
            return f"retention record {self.newest.seq} is dated ahead of this machine's clock"
        return None


_NO_VERSIONS = ProvenVersions(RemovalCheck([]), None)


class Erasures:
    """The erasures that one verifier meets."""

    def __init__(self, verifier: Verifier, is_trusting: bool) -> None:
        self._verifier = verifier
        self._is_trusting = is_trusting
        # By the id of a request: its own record and the one that ended it, both proven.
        self._requests: Dict[int, ProvenVersions] = {}
        # Of the stream proof that was met last: the record that ends each request.
        self._ends: Tuple[Given, Dict[int, Record]] = ({}, {})

    async def check(self, record: Record, given: Optional[Given]) -> None:
        """Sets ``is_proven`` in the record's mark, or raises. Only a trusting client accepts a mere claim."""
        if not (mark := record.erased):
            return
        at = mark.request
        found = (self._requests.get(at) or await self._prove(record, at, given)) if record.seq < at else _NO_VERSIONS
        if not isinstance(found, str):
            try:
                found.rule.erasure(stream_of(record), record.seq, at)
            except VerificationError as error:
                await self._verifier.reject_records(error.why, {}, [record])
        if not (doubt := found if isinstance(found, str) else found.doubt()):
            record.__dict__["_erased"] = replace(mark, is_proven=True)
        elif not self._is_trusting:
            why = f"only the server says that the value at position {record.seq} was erased: {doubt}"
            raise Erased(410, "erased", f"{why}. To accept this without proof, pass trust_erasures=True")

    async def _prove(self, erased: Record, at: int, given: Optional[Given]) -> Union[ProvenVersions, str]:
        """The versions that opened and ended request ``at``, or why they cannot be had."""
        verifier = self._verifier
        if given is not None and verifier.lacks_proofs:
            return "retention records reveal other streams, so an API key without the proofs grant gets none"
        request = (given or {}).get(at) or await self._fetch_request(erased.seq, at)
        is_version = (request.seq, request.key) == (at, RETENTION_KEY)
        change = (await _read(verifier, request)).change if is_version else None
        if not isinstance(change, Request):
            await verifier.reject_records(f"record {at} is not an erasure request", {}, [request])
        try:
            end = (given and await self._end_among(given, at)) or await self._fetch_end(at)
        except ServerError as error:
            await verifier.check_records([request], True)
            if erased.seq not in change.seqs:
                return _NO_VERSIONS
            return f"the record that carried out request {at} cannot be read: {error.detail}"
        if not end:
            why = f"the value of record {erased.seq} is withheld: request {at} was not carried out"
            await verifier.reject_records(why, {}, [erased, request])
        versions = await prove_versions(verifier, [request, end])
        if len(self._requests) >= _REQUESTS_KEPT:
            self._requests.clear()
        self._requests[at] = versions
        return versions

    async def _fetch_request(self, erased: int, at: int) -> Record:
        try:
            return await self._verifier.fetch_record(at)
        except ServerError as error:
            if error.status != 403:
                raise
            why = f"the value at position {erased} is said to be erased by request {at}, which cannot be read"
            raise Erased(403, "erased", f"{why}: {error.detail}") from error

    async def _end_among(self, given: Given, request: int) -> Optional[Record]:
        known, ends = self._ends
        if known is not given:
            changes = [((await _read(self._verifier, record)).change, record) for record in given.values()]
            ends = {change.request: record for change, record in changes if isinstance(change, Close)}
            self._ends = given, ends
        return ends.get(request)

    async def _fetch_end(self, request: int) -> Optional[Record]:
        """The unproven record that carried out a request or cancelled it. A member that lags has time to catch up."""
        wait = self._verifier.patience()
        while True:
            end = await self._search(request)
            if end or not await wait():
                return end

    async def _search(self, request: int) -> Optional[Record]:
        """Bisects the versions: each lists the requests that are still open."""
        low, high, at = request, 2**64, None
        while True:
            path = with_query(key_path(RETENTION_KEY), at=at, consistency="stale")
            record = read_record(await self._verifier.fetch(path), RETENTION_KEY)
            version = await _read(self._verifier, record)
            if isinstance(version.change, Close) and version.change.request == request:
                return record
            if version.seq <= request or request in version.before.requests:
                low = at or high
            else:
                high = min(version.before.last_erasure or 0, (at or high) - 1)
            if high <= low:
                return None
            # Most often the request is the last that has ended.
            at = high if at is None else (low + high + 1) // 2


async def prove_versions(verifier: Verifier, records: Sequence[Record]) -> ProvenVersions:
    """Checks that these retention records are the ledger's, and keep to the rules."""
    versions = [await _read(verifier, record) for record in records]
    await verifier.check_records(records, True)
    try:
        return ProvenVersions(RemovalCheck(versions), max(versions, key=lambda each: each.seq, default=None))
    except VerificationError as error:
        await verifier.reject_records(error.why, {}, records)


async def _read(verifier: Verifier, record: Record) -> Version:
    """What a retention record says, whether or not it is the ledger's."""
    try:
        return Version.parse(record.seq, record.timestamp_ms, record.value or b"")
    except VerificationError as error:
        await verifier.reject_records(error.why, {}, [record])
