"""The retention records of a stream proof: whether they are the ledger's, of its history, and of their time."""

from __future__ import annotations

from dataclasses import dataclass
from enum import Enum, auto
from typing import List, NamedTuple, Optional, Sequence, Tuple

from ..errors import VerificationError
from ..proof import Checkpoint, Leaf, Quorum, Receipt, VerifierKey, WitnessKey, verify_consistency
from ..proof.cosignature import TooFewWitnesses
from ..proof.stream import StreamProof
from ..removals import RETENTION_KEY
from .clock import AHEAD_MS_MAX, format_time
from .retention import Version
from .signers import describe_unknown, open_receipt, signers_of

#: How soon witnesses must have seen a record, unless the auditor says otherwise.
WITHIN_MS = 2 * 86_400_000


@dataclass(frozen=True)
class Trust:
    """The verifier's clock, and what it demands beside a trusted key's signature."""

    now_ms: int
    retired: Sequence[VerifierKey] = ()
    quorum: Optional[Quorum] = None
    within_ms: int = WITHIN_MS

    def cosigned(self, checkpoint: Checkpoint) -> Tuple[List[WitnessKey], Optional[int]]:
        """Who has cosigned a checkpoint, and when the quorum was reached, if it was. Fails for a forged cosignature."""
        if not self.quorum:
            return [], None
        try:
            times = Quorum(self.quorum.witnesses, 1).check(checkpoint.note)
        except TooFewWitnesses:
            return [], None
        except VerificationError as error:
            raise VerificationError(f"the checkpoint of {checkpoint.size} records: {error.why}") from error
        if len(times) < self.quorum.count:
            return list(times), None
        return list(times), min(sorted(times.values())[self.quorum.count - 1] * 1000, 2**64 - 1)

    def is_retired(self, signers: Sequence[VerifierKey]) -> bool:
        """A removed member can still sign anything, so its signature counts only beside those of witnesses."""
        return not self.quorum and all(key in self.retired for key in signers)


class _Tie(Enum):
    """What shows that a version is of the same history as the digests."""

    PROVEN = auto()
    #: The same log has signed both. Release 0.1.2 exports nothing better.
    SAME_LOG = auto()
    NOTHING = auto()
    OUT_OF_ORDER = auto()


class _Opened(NamedTuple):
    version: Version
    checkpoint: Checkpoint
    #: The trusted keys that signed; there may be none.
    signers: List[VerifierKey]


class Versions:
    """Opens ``proof.retention``. ``proof.digests`` are those that count, and the caller has verified their receipts."""

    def __init__(self, proof: StreamProof, keys: Sequence[VerifierKey]) -> None:
        self._opened = sorted((_open(*given, keys) for given in proof.retention), key=lambda each: each.version.seq)
        #: By position.
        self.all = [opened.version for opened in self._opened]
        self.checkpoints = [opened.checkpoint for opened in self._opened]
        for one, other in zip(self.all, self.all[1:]):
            if one.seq == other.seq:
                raise VerificationError(f"retention record {one.seq} appears twice")
        self._ties = _ties(self._opened, proof, keys) if self._opened else []

    def trusts_history(self, trust: Trust) -> bool:
        """Whether only the operator's word ties a version to the digests. Witnesses cosign one history of a log."""
        return not trust.quorum and _Tie.SAME_LOG in self._ties

    def doubt(self, trust: Trust) -> Optional[str]:
        """Why a version may not be the ledger's, or not of its time. Fails for a forged cosignature."""
        doubt = None
        for (version, checkpoint, signers), tie in zip(self._opened, self._ties):
            record, time = f"retention record {version.seq}", format_time(version.time_ms)
            witnessed_ms = trust.cosigned(checkpoint)[1]
            clock_ms = trust.now_ms if witnessed_ms is None else min(trust.now_ms, witnessed_ms)
            if not signers:
                doubt = f"no trusted key has signed {record}, only {describe_unknown(checkpoint)}"
            elif version.time_ms > clock_ms + AHEAD_MS_MAX:
                doubt = f"{record} is dated in the future, at {time}"
            elif tie is _Tie.OUT_OF_ORDER:
                doubt = f"{record}, dated {time}, is out of order with the digests"
            elif tie is _Tie.NOTHING:
                doubt = f"nothing proves that {record} belongs to the same history as the events. Ask for new evidence"
            elif trust.quorum and (witnessed_ms is None or witnessed_ms - version.time_ms > trust.within_ms):
                doubt = f"witnesses did not cosign {record} within the time that --within allows"
            elif trust.is_retired(signers):
                doubt = f"only retired keys signed {record}: use --witness, or pin the key with --key instead of --keys"
        return doubt


def _open(value: bytes, receipt: Receipt, keys: Sequence[VerifierKey]) -> _Opened:
    leaf = receipt.leaf
    checkpoint, signers = open_receipt(receipt, keys)
    if not leaf.commits_to(RETENTION_KEY, value):
        raise VerificationError(
            "invalid proof: a retention record does not match its receipt, so one of the two was changed"
        )
    return _Opened(Version.parse(leaf.seq, leaf.timestamp_ms, value), checkpoint, signers)


def _ties(versions: Sequence[_Opened], proof: StreamProof, keys: Sequence[VerifierKey]) -> List[_Tie]:
    """All checkpoints are of one history if each is the beginning of the largest."""
    last = Checkpoint.hearsay(proof.digests[-1].receipt.note)
    largest = max([last, *(opened.checkpoint for opened in versions)], key=lambda each: each.size)
    last_signers = signers_of(last.note, keys)

    def is_joined(old: Checkpoint) -> bool:
        hashes = [] if old.size == largest.size else (proof.history or {}).get((old.size, largest.size))
        try:
            if hashes is not None:
                verify_consistency(old.size, largest.size, old.root, largest.root, hashes)
        except VerificationError as error:
            raise VerificationError(f"the retention records contradict the digests' history: {error.why}") from error
        return hashes is not None

    def tie(version: Version, checkpoint: Checkpoint, signers: Sequence[VerifierKey]) -> _Tie:
        is_proven = is_joined(checkpoint) and is_last_joined
        if not all(_is_in_order(version, digest.receipt.leaf) for digest in proof.digests):
            return _Tie.OUT_OF_ORDER
        if is_proven:
            return _Tie.PROVEN
        # A restore begins another history. It changes the origin, unless the operator has set one, and always the keys.
        restores = (digest.restored_ms for digest in proof.digests if digest.restored_ms is not None)
        is_same_epoch = all(ms < version.time_ms for ms in restores) or any(key in last_signers for key in signers)
        is_same_log = checkpoint.origin == last.origin and is_same_epoch
        return _Tie.SAME_LOG if proof.history is None and is_same_log else _Tie.NOTHING

    is_last_joined = is_joined(last)
    return [tie(*opened) for opened in versions]


def _is_in_order(version: Version, leaf: Leaf) -> bool:
    first, second = sorted([(version.seq, version.time_ms), (leaf.seq, leaf.timestamp_ms)])
    return first[0] < second[0] and first[1] <= second[1]
