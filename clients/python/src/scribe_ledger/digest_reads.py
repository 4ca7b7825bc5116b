"""Reads a range of a stream for ``digests=True``: the proof comes first, then events, each yielded once its page holds.

Only the last digest of a proof is proven to be in the ledger. Without a proof there is no answer. The grant
``evidence`` suffices.
"""

from __future__ import annotations

from collections import deque
from contextlib import suppress
from dataclasses import replace
from typing import Any, AsyncGenerator, Deque, Dict, Optional, Tuple

from .completeness import report_open
from .erasures import prove_versions
from .errors import Expired, HistoryLost, ServerError, Undecided, VerificationError
from .proof.stream import StreamProof
from .proof.stream_range import Bounds, StreamRange
from .records import Record, leaf_of, may_contain, read_json, vouch_for_sender, with_query
from .removals import RETENTION_KEY, marked
from .stream_reads import Call, Options, fetch_page, read_pages
from .streams import Selection
from .times import format_ms
from .transport import Request
from .verifying import DigestNotSigned, Verifier


async def read_by_digests(
    call: Call, verifier: Verifier, wanted: Selection, options: Options
) -> AsyncGenerator[Record, None]:
    """See :meth:`AsyncClient.events`."""
    events = _read_range(call, verifier, wanted, options)
    try:
        async for event in events:
            yield event
    except Expired as error:
        judged = None
        with suppress(ServerError):
            judged = await _judge_expiry(call, verifier, wanted, options.max_age)
        if judged:
            raise judged from error
        raise
    finally:
        await events.aclose()


async def _judge_expiry(
    call: Call, verifier: Verifier, wanted: Selection, max_age: Optional[float]
) -> Optional[Expired]:
    """The error of a read that has met its stream's expired events. It says whether retention records excuse them."""
    stream = wanted.stream
    before = (await fetch_page(call, Selection(stream), 1)).expired_before
    if before <= wanted.start:
        return None
    size = await verifier.size_for_digest(max_age)
    empty = Selection(stream, before, before)
    document, proof, check = await _prove(call, verifier, empty, Bounds(before, before), size)
    try:
        check.finish()
    except VerificationError as error:
        await verifier.reject(error.why, {"stream_proof": document})
    if verifier.lacks_proofs:
        doubt: Optional[str] = "an API key without the proofs grant gets no retention records"
    else:
        versions = await prove_versions(verifier, list(_retention_of(proof).values()))
        is_covered = check.before and versions.rule.expiry(stream, check.before)
        doubt = versions.doubt() if is_covered else "it shows no retention records that cover them"
    what = f"events of stream {stream} before position {before} have expired"
    what = f"only the server says that {what} ({doubt})" if doubt else what
    expired = Expired(410, "expired", f"{what}: read the rest with start={before}")
    expired.before, expired.is_proven = before, not doubt
    return expired


def _retention_of(proof: StreamProof) -> Dict[int, Record]:
    """An API key with a prefix cannot read retention records in any other way."""
    return {
        receipt.leaf.seq: Record(receipt.leaf.seq, RETENTION_KEY, value, receipt.leaf.timestamp_ms)
        for value, receipt in proof.retention
    }


async def _read_range(
    call: Call, verifier: Verifier, wanted: Selection, options: Options
) -> AsyncGenerator[Record, None]:
    bounds = Bounds(wanted.start, wanted.end, wanted.since_ms, wanted.until_ms)
    size = await verifier.size_for_digest(options.max_age)
    document, proof, check = await _prove(call, verifier, wanted, bounds, size)
    digest, versions = proof.digests[-1], _retention_of(proof)
    if digest.start and not check.before and not bounds.begins_after(digest.start - 1, digest.start_ms - 1):
        raise Undecided(f"digests count events only from position {digest.start} on: read without digests=True")
    if not bounds.ends_by(digest.size, digest.time_ms):
        report_open(wanted, options.closed)

    end = digest.size if wanted.end is None else min(wanted.end, digest.size)
    unproven: Deque[Record] = deque()

    async def given() -> AsyncGenerator[Optional[Record], None]:
        if wanted.start < end:
            first = await fetch_page(call, replace(wanted, end=end), options.page)
            async for page in read_pages(call, wanted.stream, first, options.page):
                # The events may have expired since the proof was made.
                if any(link and link.last_seq < page.expired_before for link in proof.links[1:2]):
                    raise wanted.expired(page.expired_before)
                for event in wanted.events_among(page.records):
                    yield event
        yield None

    events = given()
    try:
        async for event in events:
            try:
                if event:
                    unproven.append(event)
                    check.push(leaf_of(event), event.claimed_sender or "")
                else:
                    check.finish()
            except VerificationError as error:
                await verifier.reject_records(error.why, {"stream_proof": document}, unproven)
            while len(unproven) > check.pending:
                proven = unproven.popleft()
                if proven.erased:
                    await verifier.check_erasures([proven], versions)
                if may_contain(proven, options.contains):
                    yield vouch_for_sender(proven)
    finally:
        await events.aclose()


async def _prove(
    call: Call, verifier: Verifier, wanted: Selection, bounds: Bounds, size: int
) -> Tuple[Dict[str, Any], StreamProof, StreamRange]:
    """A proof whose last digest closes the range or covers ``size`` records. Has one written if there is none."""
    route = f"/api/v1/proofs/streams/{wanted.stream}"
    times = {"since": format_ms(wanted.since_ms), "until": format_ms(wanted.until_ms)}
    path = with_query(route, **times, to=wanted.end, **{"from": wanted.start or None})
    wait = None
    if not wanted.has_end:
        await _ask(call, Request("POST", route))
        wait = verifier.patience()
    while True:
        try:
            # Without the grant `proofs`, a range with an erased event is proven only on request.
            document = await _ask(call, Request("GET", marked(path)))
        except ServerError as error:
            if error.type != "not-found" or (wait and not await wait()):
                raise
        else:
            try:
                proof = StreamProof.parse(document)
                digest = proof.digests[-1]
                check = StreamRange(replace(proof, digests=[digest]), wanted.stream, bounds)
            except VerificationError as error:
                await verifier.reject(error.why, {path: document})
            if digest.size >= size or bounds.ends_by(digest.size, digest.time_ms):
                leaf = digest.receipt.leaf
                record = Record(leaf.seq, digest.key, digest.value, leaf.timestamp_ms)
                try:
                    await verifier.check_digest(record, digest.receipt)
                    return document, proof, check
                except DigestNotSigned:
                    if await (wait := wait or verifier.patience())():
                        continue
                    raise
            if wait and not await wait():
                why = f"the digest is old: it covers {digest.size} records, and the ledger has {size}"
                await verifier.reject(why, {path: document})
        if not wait:
            await _ask(call, Request("POST", route))
            wait = verifier.patience()


async def _ask(call: Call, request: Request) -> Dict[str, Any]:
    try:
        return read_json((await call(request)).body)
    except ServerError as error:
        if error.status in (400, 404, 405, 409) and not isinstance(error, HistoryLost):
            detail = f"digests=True needs stream digests, which the server lacks for this range: {error.detail}"
            raise ServerError(error.status, error.type, detail) from error
        raise
