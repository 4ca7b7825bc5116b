"""Holds what a server answers against its signed checkpoints, and those against the one that is remembered.

::

    write ─► receipts ─────────────┐                                     ┌─► Memory: the newest checkpoint that held
    read ──► records ─► leaves ────┼─► signed checkpoint ─► consistency ─┘
                       (tiles, inclusion proofs)

Roots and sizes are taken from signed checkpoints only. A server that lags behind is no liar: others are asked for a
while.
"""

from __future__ import annotations

from base64 import b64encode
from collections import defaultdict
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from time import monotonic, time
from typing import (
    Any,
    Awaitable,
    Callable,
    Dict,
    Iterable,
    Iterator,
    List,
    Mapping,
    NoReturn,
    Optional,
    Sequence,
    Set,
    Tuple,
    Type,
    TypeVar,
)

from .erasures import Erasures, Given
from .errors import Expired, Removed, ScribeError, ServerError, Undecided, UnknownSigner, VerificationError
from .foreign import is_foreign_body, is_foreign_error
from .memory import Memory, Remembered, earlier_origins
from .proof import Checkpoint, Leaf, Quorum, Receipt, VerifierKey, verify_consistency, verify_inclusion, verify_run
from .proof.cosignature import TooFewWitnesses
from .proof.key_map import Claim, KeyQuery, check_key_proof
from .proof.leaf import LEAF_BYTES, hash_leaves
from .proof.note import parse_note
from .proof.tree import leaf_hash
from .records import Record, leaf_of, read_json, read_record
from .servers import KnownServers
from .transport import Server

#: Leaves that are proven together.
_TILE = 256
_TILES_KEPT = 64

#: How long a server may not yet have what another one has signed.
_LAG_SECONDS = 5.0
_PAUSE_SECONDS = 0.05

#: How long witnesses may take to cosign what was written.
_WITNESSES_SECONDS = 15.0

Operation = Tuple[bytes, Optional[bytes]]
T = TypeVar("T")


class DigestNotSigned(UnknownSigner):
    """Only an unknown key has signed a digest's receipt. Another member may sign it with a known one."""


class _NotShown(VerificationError):
    """No server has what a checkpoint covers, even after a wait."""


class Verifier:
    """Checks for one client. ``get`` asks a server for a path with headers, ``pause`` waits and turns to another."""

    def __init__(
        self,
        get: Callable[[str, Optional[Mapping[str, str]]], Awaitable[bytes]],
        pause: Callable[[float], Awaitable[None]],
        work: Callable[[Callable[[], Any]], Awaitable[Any]],
        keys: Sequence[VerifierKey],
        quorum: Optional[Quorum],
        state: Optional[Path],
        servers: Sequence[Server],
        trusts_erasures: bool = False,
    ) -> None:
        self._get = get
        self._pause = pause
        self._work = work
        self._given = tuple(keys)
        self._quorum = quorum
        self._lag = _WITNESSES_SECONDS if quorum else _LAG_SECONDS
        # Records are proven against this checkpoint only: it has the signatures that this client requires. The
        # remembered one may come from a client with other keys, so it can refute a history but not vouch for one.
        self._trusted: Optional[Checkpoint] = None
        # The origin that the default state file is named after, then the pinned ones from before a restore.
        self._origins: List[str] = []
        self._is_ready = False
        self._state = state
        # A state file that the user names stands for one ledger, wherever that is served.
        self._servers = KnownServers(servers if state is None else ())
        self._are_servers_known = False
        self._memory: Optional[Memory] = None
        self._keys: Tuple[VerifierKey, ...] = ()
        self._newest: Optional[Checkpoint] = None
        self._tiles: Dict[int, List[bytes]] = {}
        self._erasures = Erasures(self, trusts_erasures)
        #: Whether the API key lacks the grant ``proofs``. With ``evidence`` it still gets digests, and proofs between
        #: their checkpoints.
        self.lacks_proofs = False

    async def known_size(self) -> int:
        """The position below which no new record can be.

        The first call, and the first after a failure, verifies a checkpoint, so that a wrong ledger, a missing grant
        or an unusable state file shows before a write is sent.
        """
        if not (self._is_ready and self._memory):
            return await self.size()
        return self._size_in(self._memory)

    async def check_growth(self) -> Checkpoint:
        """Checks that the log has only grown, and gives its newest checkpoint."""
        with self._evidence() as answers:
            return await self._look(answers, 0)

    async def check_write(
        self, operations: Sequence[Operation], seq: int, receipts: Sequence[str], seq_min: int
    ) -> Sequence[str]:
        """Checks that these operations are the records from ``seq`` on, and returns receipts that verify."""
        with self._evidence() as answers:
            memory = await self._begin(answers)
            answers["receipts"] = list(receipts)
            if seq < seq_min:
                raise VerificationError(f"the receipt is replayed: record {seq} predates this write")
            if len(receipts) > 2:
                raise VerificationError(f"a write has at most 2 receipts, not {len(receipts)}")
            last = seq + len(operations) - 1
            ends = [operations[0], operations[-1]][: len(receipts)]
            read = [Receipt.parse(receipt) for receipt in receipts]
            try:
                signed = [receipt.verify(self._keys, *end, self._quorum) for receipt, end in zip(read, ends)]
            except (UnknownSigner, TooFewWitnesses):
                # A new member has signed it first, or other witnesses: what the others sign has to do.
                read, signed = [], []
            if not read:
                await self._check_leaves(answers, memory, seq, operations)
                tree = await self._cover(answers, memory, last + 1)
                return [await self._receipt(answers, at, tree) for at in sorted({seq, last})]
            if (read[0].leaf.seq, read[-1].leaf.seq) != (seq, last):
                raise VerificationError(f"the receipts do not match records {seq} to {last}")
            for checkpoint in {(each.size, each.root): each for each in signed}.values():
                await self._believe(answers, memory, checkpoint)
            if len(operations) > 2:
                # One request has one time, so that its leaves can be told from its operations.
                tree = signed[0]
                leaves = hash_leaves(seq, read[0].leaf.timestamp_ms, operations)
                verify_run(seq, leaves, tree.size, [(seq, read[0].hashes), (last, read[-1].hashes)], tree.root)
            return receipts

    async def check_records(self, records: Sequence[Record], are_asked_for: bool) -> None:
        """Checks that the ledger has these records, each at its position."""
        if are_asked_for and not records:
            return
        with self._evidence() as answers:
            memory = await self._begin(answers)
            if not are_asked_for:
                answers["records"] = [_shown(record) for record in records]
                raise VerificationError("the server returned different records than requested")
            leaves = await self._leaves(answers, memory, [record.seq for record in records])
            for record in records:
                leaf = leaves[record.seq]
                if leaf != leaf_of(record):
                    answers["record"] = _shown(record)
                    raise VerificationError(f"record {record.seq} in the ledger does not match the server's response")
        await self.check_erasures(records)

    async def check_digest(self, record: Record, receipt: Receipt) -> None:
        """Checks that the ledger has the record of a digest.

        The receipt counts only without the grant ``proofs``, or if no trusted checkpoint covers the record: it may
        lack the signatures that this client requires.
        """

        async def by_receipt() -> None:
            with self._evidence() as answers:
                memory = await self._begin(answers)
                answers.update(record=_shown(record), receipt=receipt.note)
                try:
                    signed = receipt.verify(self._keys, record.key, record.value)
                except UnknownSigner as error:
                    await self._check_unsigned(answers, memory, receipt.note)
                    if await self._is_continued(answers, memory, Checkpoint.hearsay(receipt.note)):
                        return
                    unsigned = DigestNotSigned(error.why)
                    unsigned.signers = error.signers
                    raise unsigned from error
                if self._quorum:
                    await self._check_line(answers, signed, await self._cover(answers, memory, signed.size))
                else:
                    await self._believe(answers, memory, signed)

        async def by_inclusion() -> None:
            try:
                await self.check_records([record], True)
            except Undecided as error:
                if self._quorum or isinstance(error, UnknownSigner):
                    raise
                await by_receipt()

        await self._by_grant(by_inclusion, by_receipt)

    async def check_erasures(self, records: Sequence[Record], given: Optional[Given] = None) -> None:
        """Checks the mark of each erased record: see :meth:`Erasures.check`."""
        for record in records:
            if record.erased:
                await self._erasures.check(record, given)

    async def size(self) -> int:
        """How many records the ledger provably has by now."""
        with self._evidence() as answers:
            memory = await self._begin(answers)
            # Witnesses may not have cosigned anything yet, which must not block the first append.
            if not self._quorum or await self._notes(answers):
                await self._look(answers, 0)
            self._is_ready = True
            return self._size_in(memory)

    async def fresh_size(self, max_age: Optional[float]) -> int:
        """As :meth:`size`, and never without a newly fetched checkpoint that has the required signatures."""
        with self._evidence() as answers:
            await self._look(answers, 0, max_age)
            self._is_ready = True
        return await self.known_size()

    async def size_for_digest(self, max_age: Optional[float]) -> int:
        """How many records a new digest has to cover.

        An API key without ``proofs`` sees no checkpoint but those of digests and witnesses.
        """
        with self._evidence() as answers:
            memory = await self._begin(answers)

        async def remembered() -> int:
            return self._size_in(memory)

        fresh = partial(self.fresh_size, max_age)
        return await (fresh() if self._quorum else self._by_grant(fresh, remembered))

    async def start_of_now(self, max_age: Optional[float]) -> int:
        """Where a watch from now starts. An empty ledger may have no cosignatures yet, and 0 omits nothing."""
        if self._quorum and max_age is None:
            with self._evidence() as answers:
                memory = await self._begin(answers)
                newest = Checkpoint.hearsay(_text(await self._show(answers, "/checkpoint")))
                if newest.size == self._size_in(memory) == 0:
                    return 0
        return await self.fresh_size(max_age)

    async def signed_size(self, max_age: Optional[float]) -> int:
        """As :meth:`known_size`, and never without a checkpoint that has the required signatures.

        With ``max_age``, witnesses have cosigned that checkpoint at most so many seconds ago.
        """
        if max_age is not None or self._trusted is None:
            return await self.fresh_size(max_age)
        return await self.known_size()

    async def check_key(self, proof: Dict[str, Any], query: KeyQuery) -> Tuple[Claim, List[Leaf]]:
        """Checks a key proof, and returns the key's leaves in its range, newest first."""
        with self._evidence() as answers:
            memory = await self._begin(answers)
            answers.update(key_hash=query.key_hash.hex(), key_proof=proof)
            claim = check_key_proof(proof, query)
            positions = claim.positions()
            return claim, claim.records(await self._leaves(answers, memory, positions) if positions else {})

    async def fetch(self, path: str) -> Dict[str, Any]:
        """What the server says about records that it has signed. The caller verifies it."""
        with self._evidence() as answers:
            return await self._document(answers, path)

    async def fetch_record(self, seq: int) -> Record:
        """What the server says is at this position. The caller verifies it."""
        return read_record(await self.fetch(f"/api/v1/records/{seq}"), value_is_text=True)

    def patience(self) -> Callable[[], Awaitable[bool]]:
        """A wait for a server that lags: each call pauses and turns to another one, or says that time is up."""
        deadline = monotonic() + _LAG_SECONDS

        async def wait() -> bool:
            if monotonic() > deadline:
                return False
            await self._pause(_PAUSE_SECONDS)
            return True

        return wait

    async def check_range(
        self, start: int, end: int, fault: Callable[[Leaf], Optional[str]], records: Sequence[Record] = ()
    ) -> None:
        """Proves the leaves ``[start, end)`` tile by tile, and fails at the first for which ``fault`` gives a reason.

        ``records`` is what the server returned for the range, and goes into the evidence.
        """
        while start < end:
            stop = min(start - start % _TILE + _TILE, end)
            with self._evidence() as answers:
                leaves = await self._leaves(answers, await self._begin(answers), range(start, stop))
                for leaf in leaves.values():
                    if why := fault(leaf):
                        answers["records"] = [_shown(record) for record in records if start <= record.seq < stop]
                        raise VerificationError(why)
            start = stop

    async def reject(self, why: str, evidence: Dict[str, Any]) -> NoReturn:
        """Keeps the evidence and raises :class:`VerificationError`."""
        with self._evidence() as answers:
            await self._begin(answers)
            answers.update(evidence)
            raise VerificationError(why)

    async def reject_records(self, why: str, evidence: Dict[str, Any], records: Iterable[Record]) -> NoReturn:
        """As :meth:`reject`, with these records and their senders in the evidence."""
        shown = [{**_shown(record), "sender": record.claimed_sender} for record in records]
        await self.reject(why, {**evidence, "records": shown})

    def _size_in(self, memory: Memory) -> int:
        known = memory.newest()
        return max(known.checkpoint.size if known else 0, self._newest.size if self._newest else 0)

    def _is_signed(self, checkpoint: Checkpoint) -> bool:
        """Whether one of this client's keys has signed a remembered checkpoint."""
        try:
            return checkpoint == self._trusted or bool(Checkpoint.open(checkpoint.note, self._keys))
        except VerificationError:
            return False

    async def _inclusion(self, answers: Dict[str, Any], seq: int, tree: Checkpoint) -> Tuple[bytes, List[bytes]]:
        """A proven leaf and its inclusion proof."""
        proof = await self._document(answers, f"/api/v1/proofs/inclusion/{seq}?size={tree.size}")
        leaf, siblings = b"".join(_hex(proof, "leaf")), _hex(proof, "siblings")
        verify_inclusion(leaf_hash(leaf), seq, tree.size, siblings, tree.root)
        return leaf, siblings

    async def _receipt(self, answers: Dict[str, Any], seq: int, tree: Checkpoint) -> str:
        """Builds a receipt, where the server's is missing or lacks the required signatures."""
        leaf, siblings = await self._inclusion(answers, seq, tree)
        head = ["c2sp.org/tlog-proof@v1", f"extra {_base64(leaf)}", f"index {seq}"]
        return "\n".join([*head, *map(_base64, siblings), "", tree.note])

    async def _check_leaves(
        self, answers: Dict[str, Any], memory: Memory, seq: int, operations: Sequence[Operation]
    ) -> None:
        leaves = await self._leaves(answers, memory, range(seq, seq + len(operations)))
        for at, (key, value) in enumerate(operations, seq):
            if not leaves[at].commits_to(key, value):
                raise VerificationError(f"record {at} does not match what was written")

    async def _leaves(self, answers: Dict[str, Any], memory: Memory, seqs: Iterable[int]) -> Dict[int, Leaf]:
        """The leaves at these positions, all of them proven."""
        wanted: Dict[int, List[int]] = defaultdict(list)
        for seq in seqs:
            wanted[seq // _TILE].append(seq)
        tree = await self._cover(answers, memory, max(map(max, wanted.values())) + 1)
        try:
            return await self._leaves_in(answers, tree, wanted)
        except _NotShown:
            # The server's own checkpoint says whether it only lags.
            await self._look(answers, 0)
            raise

    async def _leaves_in(
        self, answers: Dict[str, Any], tree: Checkpoint, wanted: Dict[int, List[int]]
    ) -> Dict[int, Leaf]:
        """``wanted`` has the positions by tile."""
        leaves = {}
        for tile, positions in wanted.items():
            bytes_of: Dict[int, bytes] = {}
            if len(positions) > 1 or tile in self._tiles:
                # A tile with an expired event is gone, but each of its other records has a proof.
                with suppress(Expired):
                    bytes_of = dict(enumerate(await self._tile(answers, tile, tree), tile * _TILE))
            for seq in positions:
                if seq not in bytes_of:
                    bytes_of[seq], _ = await self._inclusion(answers, seq, tree)
                leaves[seq] = Leaf.decode(bytes_of[seq])
                if leaves[seq].seq != seq:
                    raise VerificationError(f"leaf {seq} belongs to record {leaves[seq].seq}")
        return leaves

    async def _tile(self, answers: Dict[str, Any], tile: int, tree: Checkpoint) -> List[bytes]:
        """The leaves beside a tile: all that the tree has of it."""
        if tile in self._tiles:
            return self._tiles[tile]
        first = tile * _TILE
        width = min(_TILE, tree.size - first)
        bundle = await self._show(answers, f"/tile/entries/{_tile_path(tile, width)}")
        length = LEAF_BYTES.to_bytes(2, "big")
        entries = [bundle[at : at + 2 + LEAF_BYTES] for at in range(0, len(bundle), 2 + LEAF_BYTES)]
        if len(entries) != width or any(entry[:2] != length for entry in entries):
            raise VerificationError(f"invalid tile at leaf {first}: expected {width} leaves of {LEAF_BYTES} bytes")
        leaves = [entry[2:] for entry in entries]
        proof = await self._document(answers, f"/api/v1/proofs/inclusion/{first}?size={tree.size}")
        hashes = [leaf_hash(leaf) for leaf in leaves]
        verify_run(first, hashes, tree.size, [(first, _hex(proof, "siblings"))], tree.root)
        if width == _TILE:
            # It will be the same for ever.
            while len(self._tiles) >= _TILES_KEPT:
                self._tiles.pop(next(iter(self._tiles)), None)
            self._tiles[tile] = leaves
        return leaves

    async def _cover(self, answers: Dict[str, Any], memory: Memory, size: int) -> Checkpoint:
        """A checkpoint that held and covers so many records."""
        known, trusted = memory.newest(), self._trusted
        if known and known.checkpoint == self._newest and trusted and trusted.size >= size:
            return trusted
        return await self._look(answers, size)

    async def _look(self, answers: Dict[str, Any], size: int, max_age: Optional[float] = None) -> Checkpoint:
        """Asks for the newest checkpoint, until one holds that covers so many records and is fresh enough."""
        memory = await self._begin(answers)
        deadline = monotonic() + self._lag
        unknown: Optional[UnknownSigner] = None
        compared: Optional[str] = None
        while True:
            why = "witnesses have cosigned no checkpoint of this server"
            for at, note in enumerate(await self._notes(answers)):
                try:
                    signed = Checkpoint.open(note, self._keys)
                    if self._quorum:
                        self._quorum.check(note, since=None if max_age is None else time() - max_age)
                    newest = await self._believe(answers, memory, signed)
                    if newest.size >= size:
                        return newest
                    why = f"no acceptable checkpoint covers {size} records: the newest has {newest.size}"
                    break
                except UnknownSigner as error:
                    if at == 0 and note != compared:
                        await self._check_unsigned(answers, memory, note)
                        unknown, compared = error, note
                except TooFewWitnesses as error:
                    why = error.why
            if monotonic() > deadline:
                raise unknown or Undecided(why)
            await self._pause(_PAUSE_SECONDS)

    async def _check_unsigned(self, answers: Dict[str, Any], memory: Memory, note: str) -> None:
        """Fails if an unknown signer's checkpoint contradicts the remembered one: a new key must not hide that."""
        seen, known = Checkpoint.hearsay(note), memory.newest()
        # A missing proof contradicts nothing: a new member may lag.
        passing = (_NotShown, ServerError, Undecided)
        await self._check_restore(answers, seen, *passing)
        for kept in filter(None, {known.checkpoint if known else None, self._newest}):
            with suppress(*passing):
                await self._check_kept(answers, kept, seen)

    async def _check_restore(self, answers: Dict[str, Any], seen: Checkpoint, *passing: Type[Exception]) -> bool:
        """Compares ``seen`` with what the servers showed under another origin, and says whether it covers all that."""
        before = [each.checkpoint for each in self._servers.before_restore(seen.origin)]
        try:
            for kept in before:
                with suppress(*passing):
                    await self._check_kept(answers, kept, seen)
        except VerificationError:
            self._servers.check_descent(seen.origin, (await self._document(answers, "/api/v1/keys")).get("keys"))
            raise
        return all(kept.size <= seen.size for kept in before)

    async def _is_continued(self, answers: Dict[str, Any], memory: Memory, old: Checkpoint) -> bool:
        """Whether a trusted checkpoint continues one that the ledger has kept for its cosignatures.

        The key that signed such a checkpoint may be retired by now.
        """
        if all(name == old.origin for name, _, _ in parse_note(old.note)[1]):
            return False
        for note in await self._cosigned_notes(answers):
            with suppress(UnknownSigner, TooFewWitnesses):
                signed = Checkpoint.open(note, self._keys)
                if self._quorum:
                    self._quorum.check(note)
                if signed.size >= old.size:
                    await self._check_line(answers, old, await self._believe(answers, memory, signed))
                    return True
        return False

    async def _notes(self, answers: Dict[str, Any]) -> List[str]:
        """The checkpoints to choose from, the newest first."""
        if not self._quorum:
            return [_text(await self._show(answers, "/checkpoint"))]
        return await self._cosigned_notes(answers)

    async def _cosigned_notes(self, answers: Dict[str, Any]) -> List[str]:
        notes = (await self._document(answers, "/api/v1/checkpoints/cosigned")).get("checkpoints")
        return [str(note) for note in notes] if isinstance(notes, list) else []

    async def _believe(self, answers: Dict[str, Any], memory: Memory, seen: Checkpoint) -> Checkpoint:
        """Checks that a signed checkpoint and what is remembered are of one log that only grew.

        Returns the newest checkpoint that has the required signatures.
        """
        if self._origins and seen.origin not in self._origins:
            raise VerificationError(f"log mismatch: got {seen.origin}, expected {self._origins[0]}")
        # The servers keep their earlier origin until the new state file covers all that they showed under it.
        is_covered = not self._are_servers_known and await self._check_restore(answers, seen)
        while True:
            known = memory.newest()
            newest = seen
            # Another process may have remembered something else than this one.
            for other in {known.checkpoint if known else None, self._newest} - {None, seen}:
                assert other is not None
                await self._check_kept(answers, other, newest)
                newest = max(other, newest, key=lambda each: each.size)
            is_signed = newest == seen or self._is_signed(newest)
            is_news = is_signed and not (known and known.checkpoint == newest)
            if is_news and not await self._work(partial(memory.replace, known, Remembered(self._keys, newest))):
                continue
            if is_covered and self._origins[:1] == [seen.origin]:
                await self._work(partial(self._servers.remember, seen.origin))
                self._are_servers_known = True
            # What is remembered need not be cosigned.
            trusted = newest if is_signed and not self._quorum else seen
            trusted = max(trusted, self._trusted or trusted, key=lambda each: each.size)
            self._newest, self._trusted = newest, trusted
            return trusted

    async def _check_kept(self, answers: Dict[str, Any], kept: Checkpoint, seen: Checkpoint) -> None:
        """Checks that one tree extends the other. The origins may differ, since a restore continues the tree."""
        try:
            await self._check_line(answers, *sorted((kept, seen), key=lambda each: each.size))
        except _NotShown as error:
            if seen.size > kept.size:
                raise
            if seen.origin == kept.origin:
                # A member that signed the kept checkpoint had its records. Any other member may lag.
                if _signer_ids(seen) <= _signer_ids(kept):
                    raise
                raise Undecided(
                    f"this member is behind, with {seen.size} of the {kept.size} records seen before: retry, or ask "
                    "the leader. If no member catches up, records were lost"
                ) from error
            answers["signed"] = [kept.note, seen.note]
            raise VerificationError(
                f"the log {seen.origin} has {seen.size} records, and {kept.origin} had {kept.size}: "
                "a restore has lost records, or this is another ledger"
            ) from error

    async def _check_line(self, answers: Dict[str, Any], before: Checkpoint, now: Checkpoint) -> None:
        hashes: List[bytes] = []
        if 0 < before.size < now.size:
            path = f"/api/v1/proofs/consistency?from={before.size}&to={now.size}"
            # Without the grant proofs, a caller has to show that both sizes were signed.
            signed = {"Scribe-Checkpoints": ",".join(_base64(each.note.encode()) for each in (before, now))}
            fetch = partial(self._document, answers, path)
            try:
                hashes = _hex(await self._by_grant(fetch, partial(fetch, signed)), "hashes")
            except Expired as error:
                why = f"the checkpoint of {before.size} records ends among expired events, so it cannot be checked"
                advice = "check the ledger in another way, then use a new state file"
                raise Expired(error.status, error.type, f"{why}: {advice}") from error
        try:
            verify_consistency(before.size, now.size, before.root, now.root, hashes)
        except VerificationError as error:
            answers["signed"] = [before.note, now.note]
            between = "" if before.origin == now.origin else f" between {before.origin} and {now.origin}"
            raise VerificationError(f"the log's history has changed{between}: {error.why}") from error

    async def _begin(self, answers: Dict[str, Any]) -> Memory:
        """Finds what is remembered of the log, and whose signatures are believed."""
        if self._memory is None:
            origins, path, before = [], self._state, []
            if path is None:
                origin = await self._claimed_origin(answers)
                before = self._servers.before_restore(origin)
                # An unsigned name must not lead away from what is remembered of the pinned ledger.
                if self._given and all(key.name != origin for key in self._given):
                    origin = self._given[0].name
                origins, path = [origin, *earlier_origins(origin, self._given)], Memory.default_path(origin)
            memory = Memory(path)
            remembered = memory.newest()
            for earlier in origins[1:]:
                remembered = remembered or Memory(Memory.default_path(earlier)).newest()
            known = remembered or next(iter(before), None)
            keys = self._given or (known.keys if known else ())
            if not (keys or known):
                keys = _current_keys(await self._document(answers, "/api/v1/keys"))
            are_servers_known = not origins or self._servers.all_show(origins[0])
            # Another call may have begun meanwhile.
            if self._memory is None:
                self._are_servers_known = are_servers_known
                self._newest = remembered.checkpoint if remembered else None
                self._keys, self._origins, self._memory = keys, origins, memory
                if remembered and are_servers_known and not self._quorum and self._is_signed(remembered.checkpoint):
                    self._trusted = remembered.checkpoint
        return self._memory

    async def _claimed_origin(self, answers: Dict[str, Any]) -> str:
        async def of_checkpoint() -> str:
            return Checkpoint.hearsay(_text(await self._show(answers, "/checkpoint"))).origin

        async def of_keys() -> str:
            return str((await self._document(answers, "/api/v1/keys")).get("origin"))

        return await self._by_grant(of_checkpoint, of_keys)

    async def _by_grant(self, by_proofs: Callable[[], Awaitable[T]], by_evidence: Callable[[], Awaitable[T]]) -> T:
        """Takes the first way, unless the server refuses it for lack of the grant ``proofs``.

        Refusals are audited, so one has to do.
        """
        try:
            if not self.lacks_proofs:
                return await by_proofs()
        except ServerError as error:
            if error.status != 403 or isinstance(error, Removed):
                raise
            self.lacks_proofs = True
        return await by_evidence()

    async def _document(
        self, answers: Dict[str, Any], path: str, headers: Optional[Mapping[str, str]] = None
    ) -> Dict[str, Any]:
        return read_json(await self._show(answers, path, headers))

    async def _show(self, answers: Dict[str, Any], path: str, headers: Optional[Mapping[str, str]] = None) -> bytes:
        """What a server shows of what was signed."""
        wait = self.patience()
        while True:
            try:
                body = await self._get(path, headers)
                answers[path] = _base64(body) if path.startswith("/tile/") else body.decode(errors="replace")
                if not is_foreign_body(path, body):
                    return body
                failure: VerificationError = _not_from_node(path, repr(body[:60]))
            except ServerError as error:
                if is_foreign_error(error):
                    failure = _not_from_node(path, f"status {error.status}")
                elif error.status in (400, 404):
                    failure = _NotShown(f"the server did not return data that it signed: {error}")
                else:
                    raise
                answers[path] = str(error)
            if not await wait():
                raise failure

    @contextmanager
    def _evidence(self) -> Iterator[Dict[str, Any]]:
        """Gathers what is answered, and keeps it if it does not hold."""
        answers: Dict[str, Any] = {}
        try:
            yield answers
        except ScribeError as error:
            self._is_ready = False
            if self._memory is None or not isinstance(error, VerificationError) or isinstance(error, Undecided):
                raise
            evidence = None
            # A full disk must not hide the verdict.
            with suppress(ScribeError):
                evidence = self._memory.keep_evidence(error.why, answers)
            raise VerificationError(error.why, evidence) from error


def _not_from_node(path: str, what: str) -> Undecided:
    return Undecided(f"the response to {path} is not from a node, and may be a proxy's page: {what}")


def _current_keys(listed: Dict[str, Any]) -> Tuple[VerifierKey, ...]:
    """The keys to trust on first use. Whoever has a retired one can still sign."""
    keys, retired = (each if isinstance(each, list) else [] for each in map(listed.get, ("keys", "retired")))
    return tuple(VerifierKey.parse(str(key)) for key in keys if key not in retired)


def _signer_ids(checkpoint: Checkpoint) -> Set[bytes]:
    return {key_id for name, key_id, _ in parse_note(checkpoint.note)[1] if name == checkpoint.origin}


def _base64(data: bytes) -> str:
    return b64encode(data).decode()


def _shown(record: Record) -> Dict[str, Any]:
    """A record as evidence has it."""
    value = None if record.value is None else _base64(record.value)
    shown = {"seq": record.seq, "key_b64": _base64(record.key), "value_b64": value, "timestamp_ms": record.timestamp_ms}
    mark = record.erased
    return {**shown, "erased": {"request": mark.request, "value_sha256": mark.value_sha256.hex()}} if mark else shown


def _text(body: bytes) -> str:
    try:
        return body.decode()
    except UnicodeDecodeError as error:
        raise VerificationError("the checkpoint is not text") from error


def _hex(document: Dict[str, Any], field: str) -> List[bytes]:
    """The bytes of a field in hex, or of a list of them."""
    value: Any = document.get(field)
    try:
        return [bytes.fromhex(text) for text in (value if isinstance(value, list) else [value])]
    except (TypeError, ValueError) as error:
        raise VerificationError(f"the proof has no {field} in hex") from error


def _tile_path(tile: int, width: int) -> str:
    """The place of a tile in C2SP's paths: ``x001/x234/067``, and how wide a partial one is."""
    parts = [f"{tile % 1000:03}"]
    while tile := tile // 1000:
        parts.insert(0, f"x{tile % 1000:03}")
    return "/".join(parts) + (f".p/{width}" if width < _TILE else "")
