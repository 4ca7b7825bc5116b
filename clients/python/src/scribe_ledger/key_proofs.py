"""Reads of one key for ``complete=True``: the newest version, none, or all of them, each with a key proof.

The proof comes first, and says which records the key has. Their values are then read by key and position: read first,
a value may honestly be overtaken. Without a proof there is no answer.
"""

from __future__ import annotations

from dataclasses import dataclass
from hashlib import sha256
from typing import Any, AsyncGenerator, Awaitable, Callable, Dict, List, Optional, Sequence

from .errors import Erased, ServerError
from .proof import KeyQuery, Leaf
from .records import Record, key_path, leaf_of, read_json, read_record, with_query
from .removals import marked
from .verifying import Verifier

#: Versions that are proven at a time: few at first, because a caller may want no more.
_FIRST_PAGE, _PAGE = 100, 1_000


@dataclass(frozen=True)
class ProvenKeys:
    """Reads for one client. ``ask`` asks a server for a path; ``max_age`` is in seconds."""

    ask: Callable[[str], Awaitable[bytes]]
    verifier: Verifier
    max_age: Optional[float]

    async def get(self, key: bytes, at: Optional[int], consistency: Optional[str]) -> Optional[Record]:
        """The newest version of a key, or the one as of record ``at``; None where it has no value."""
        path = key_path(key)
        if at is not None and (type(at) is not int or at < 0):
            raise ValueError(f"at must be a record position, not {at!r}")
        pages = self._pages(key, None if at is None else at + 1, 1, 1, consistency)
        try:
            async for leaf, *_ in pages:
                if leaf.value_commit is None:
                    break
                # The leaf says what is right, so the read needs no barrier.
                document = await self.verifier.fetch(with_query(path, at=leaf.seq, consistency="stale"))
                record = read_record(document, key)
                if record.erased:
                    raise Erased(410, "erased", f"the value at position {leaf.seq} was erased")
                await self._compare([record], [leaf], document)
                return record
            return None
        finally:
            await pages.aclose()

    async def history(self, key: bytes) -> AsyncGenerator[Record, None]:
        """All versions of a key, newest first."""
        path = f"{key_path(key)}/history"
        pages = self._pages(key, None, _FIRST_PAGE, _PAGE, None)
        try:
            async for leaves in pages:
                # A page of large values ends early.
                while leaves:
                    limit = min(len(leaves), _PAGE)
                    page = with_query(path, before=leaves[0].seq + 1, limit=limit)
                    document = await self.verifier.fetch(marked(page))
                    items = document.get("versions")
                    versions = [read_record(item, key) for item in items] if isinstance(items, list) else []
                    await self._compare(versions, leaves, document)
                    for version in versions:
                        yield version
                    del leaves[: len(versions)]
        finally:
            await pages.aclose()

    async def _pages(
        self, key: bytes, end: Optional[int], limit: int, next_limit: int, consistency: Optional[str]
    ) -> AsyncGenerator[List[Leaf], None]:
        """The key's proven leaves before ``end``, newest first. No page is empty."""
        known_size = await self.verifier.signed_size(self.max_age if end is None else None)
        while end != 0:
            query = KeyQuery(sha256(key).digest(), end=end, known_size=known_size)
            claim, leaves = await self.verifier.check_key(await self._proof(query, limit, consistency), query)
            if leaves:
                yield leaves
            end, limit, known_size = claim.start, next_limit, max(known_size, claim.end)

    async def _proof(self, query: KeyQuery, limit: int, consistency: Optional[str]) -> Dict[str, Any]:
        """A response that is yet to be checked. A member that lags has some time to catch up."""
        route = f"/api/v1/proofs/key/{query.key_hash.hex()}"
        path = with_query(route, to=query.end, limit=limit, consistency=consistency)
        wait = self.verifier.patience()
        while True:
            try:
                proof = read_json(await self.ask(path))
                end = proof.get("to")
                lags = query.end is None and isinstance(end, int) and end < query.known_size
                if not (lags and await wait()):
                    return proof
            except ServerError as error:
                if error.status in (404, 409):
                    need = "complete=True needs key proofs (ledger.key_proofs = true on all members)"
                    raise ServerError(error.status, error.type, f"{need}: {error.detail}") from error
                lags = error.status == 400 and query.end is not None and query.end <= query.known_size
                if not (lags and await wait()):
                    raise

    async def _compare(self, records: Sequence[Record], leaves: Sequence[Leaf], response: Dict[str, Any]) -> None:
        """Checks that the records are those of the first leaves, and of one at least."""
        given = [leaf_of(record) for record in records]
        for at, leaf in enumerate(leaves[: max(len(given), 1)]):
            if given[at : at + 1] != [leaf]:
                why = f"the key has record {leaf.seq}, and the server omits it or returns another one"
                await self.verifier.reject(why, {"leaf": leaf.encode().hex(), "response": response})
        if len(given) > len(leaves):
            await self.verifier.reject("the server returned more versions than requested", {"response": response})
        await self.verifier.check_erasures(records)
