"""Compares what a bundle proves with what the auditor asks for.

Whatever is wrong raises :class:`VerificationError` before anything that is merely unknown raises :class:`Undecided`.
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from itertools import islice
from pathlib import Path
from typing import Any, Dict, Iterator, List, Optional, Sequence

from ..errors import Undecided, VerificationError
from ..proof import Checkpoint, Quorum, VerifierKey, WitnessKey, verify_consistency
from ..proof.cosignature import TooFewWitnesses
from ..proof.note import parse_note
from . import bundle, version1, version2
from .bundle import Bound, Manifest, Proven, blaming
from .clock import format_time

#: How far a leaf may be ahead of the verifier's clock, or of its cosignatures.
_AHEAD_MS_MAX = 300_000


@dataclass(frozen=True)
class Asked:
    """The flags."""

    keys: Sequence[VerifierKey]
    #: None if no list of keys says which are retired.
    retired: Optional[Sequence[VerifierKey]]
    stream: Optional[str]
    since: Optional[Bound]
    until: Optional[Bound]
    after: Optional[str]
    checkpoints: Sequence[Checkpoint]
    quorum: Optional[Quorum]
    within_ms: int
    now_ms: int
    accept_removals: Optional[int] = None

    @property
    def kept_size(self) -> int:
        """The size of the largest kept checkpoint."""
        return max((kept.size for kept in self.checkpoints), default=0)


def judge(directory: Path, manifest: Manifest, asked: Asked) -> Dict[str, Any]:
    """The JSON verdict on a bundle that holds. Its ``verified`` is None if only removals leave it open."""
    later_origin = _later_origin(directory, asked.keys)
    # The bundle's own keys can show it wrong, but never right.
    keys = asked.keys if asked.keys and not later_origin else manifest.keys
    if manifest.version == 1:
        proven = version1.check(directory, manifest, keys, asked.kept_size)
    else:
        proven = version2.check(directory, manifest, keys, asked.kept_size, asked.until)
    verdict = _Verdict(directory, proven, asked, keys)
    verdict.check_range()
    if doubts := [*verdict.check_kept(), *verdict.doubts(later_origin)]:
        raise Undecided(f"cannot tell {doubts[0]}. The evidence holds {claim(proven)}")
    document = verdict.document()
    for doubt in verdict.doubts_of_removals():
        lacks = ", and ".join(proven.removals.gaps(verdict.is_asked_earlier))
        return {**document, "verified": None, "problem": f"the evidence holds, but lacks {lacks}: {doubt}"}
    return document


def _later_origin(directory: Path, keys: Sequence[VerifierKey]) -> Optional[str]:
    """The checkpoint's origin, if it is of a later epoch than all keys. Otherwise fails if it names none of them."""
    data = bundle.read_file(directory, bundle.CHECKPOINT)
    with blaming(bundle.CHECKPOINT):
        text, signatures = parse_note(data.decode(errors="surrogateescape"))
    if not keys or any((key.name, key.id) == line[:2] for key in keys for line in signatures):
        return None
    origin, names = text.partition("\n")[0], [key.name for key in keys]
    newest = max(names, key=_epoch)
    # A restore draws a new cluster id, so only the epochs can be compared.
    if 0 <= _epoch(newest) < _epoch(origin):
        return origin
    why = "from before a change of members or a restore" if origin in names else f"the wrong ones, of {newest}"
    raise VerificationError(
        f"{bundle.CHECKPOINT}: no known key has signed this checkpoint of {origin[:200]}. Either the evidence is "
        f"forged, or your keys are {why}: get the ledger's current keys from a source you trust"
    )


def _epoch(origin: str) -> int:
    """The epoch in a default origin, or -1."""
    match = re.fullmatch("scribe/[0-9a-fA-F]{32}/([0-9]{1,9})", origin)
    return int(match[1]) if match else -1


def claim(proven: Proven) -> str:
    """What the bundle holds. An end that it does not prove is not repeated."""
    manifest, plural = proven.manifest, "" if proven.records == 1 else "s"
    what = f"event{plural} of stream {manifest.stream}" if manifest.stream else f"record{plural}"
    if manifest.until and proven.covers_until(manifest.until):
        until = f"before {manifest.until}"
    else:
        until = "a checkpoint of the empty ledger" if proven.end_ms is None else format_time(proven.end_ms)
    return f"{proven.records} {what} from {manifest.since or 'the start of the ledger'} to {until}"


def _signers(checkpoint: Checkpoint, keys: Sequence[VerifierKey]) -> List[VerifierKey]:
    text, signatures = parse_note(checkpoint.note)
    signers = (
        key
        for name, key_id, signature in signatures
        for key in keys
        if (key.name, key.id) == (name, key_id) and key.accepts(text, signature)
    )
    return list(dict.fromkeys(signers))


class _Verdict:
    def __init__(self, directory: Path, proven: Proven, asked: Asked, keys: Sequence[VerifierKey]) -> None:
        self.directory, self.proven, self.asked = directory, proven, asked
        self.checkpoint, self.digest = proven.anchors[-1].checkpoint, proven.anchors[-1].digest
        self.keys, self.signers = keys, _signers(self.checkpoint, keys)
        self.cosigners: List[WitnessKey] = []
        #: For each retention record, by when the quorum had cosigned it.
        self.versions_witnessed_ms = {seq: self._witnessed_ms(of) for seq, of in proven.removals.checkpoints.items()}
        self.is_asked_earlier = bool(asked.since and proven.before and asked.since.is_reached_by(proven.before))
        #: For each anchor, by when the quorum had cosigned it.
        self.witnessed_ms = [self._witnessed_ms(anchor.checkpoint) for anchor in proven.anchors]
        self.since_ms = [bound.value for bound in (proven.manifest.since, asked.since) if bound and bound.is_time]

    def check_range(self) -> None:
        """Fails if the bundle is of another stream or range than was asked for."""
        proven, asked = self.proven, self.asked
        if asked.stream and asked.stream != proven.manifest.stream:
            why = f"is not of stream {asked.stream}"
        elif self.is_asked_earlier and not proven.removals.expiry:
            why = f"begins after {asked.since}"
        elif asked.until and proven.after and not proven.covers_until(asked.until):
            why = f"ends before {asked.until}"
        elif asked.since and self._ends_before(asked.since):
            why = f"ends before {asked.since}"
        elif asked.after and asked.after != proven.begins and not self.is_asked_earlier:
            why = f"does not continue {asked.after}, but {proven.begins}"
        else:
            return
        raise VerificationError(f"the evidence {why}: it holds {claim(proven)}")

    def check_kept(self) -> Iterator[str]:
        """Fails if a checkpoint of the auditor's is of another history. Yields where there is no proof."""
        proofs = bundle.read_consistency(self.directory) if self.asked.checkpoints else {}
        given = [*(anchor.checkpoint for anchor in self.proven.anchors), *self.proven.removals.checkpoints.values()]
        for kept in self.asked.checkpoints:
            for checkpoint in given:
                old, new = sorted((kept, checkpoint), key=lambda each: each.size)
                hashes = proofs.get((old.size, new.size)) if 0 < old.size < new.size else []
                if hashes is None:
                    yield (
                        f"whether the evidence agrees with the checkpoint of {kept.size} records: it has no proof "
                        f"from {old.size} to {new.size}. Export it again with --checkpoint"
                    )
                    continue
                with blaming(f"the evidence is of another history than the checkpoint of {kept.size} records"):
                    verify_consistency(old.size, new.size, old.root, new.root, hashes)
            if any(end.precedes(kept) and not end.is_closed_under(kept.size) for end in self.proven.range_ends):
                yield (
                    f"whether the events were rewritten after the checkpoint of {kept.size} records: it is later than "
                    "the events, but no digest under it closes the range. If the ledger had no such digest then, "
                    "export without --digests"
                )

    def doubts(self, later_origin: Optional[str]) -> Iterator[str]:
        """What cannot be told, although nothing is wrong."""
        proven, asked, digest = self.proven, self.asked, self.digest
        if later_origin:
            yield (
                f"who made this evidence: it is signed as {later_origin}, a later epoch than that of your keys. If "
                "the ledger was restored, get its new keys from a source you trust"
            )
        if not asked.keys:
            signers = ", ".join(map(str, self.signers))
            yield (
                f"who made this evidence: only the evidence itself names its key, {signers}. Get the ledger's keys "
                "from a source you trust, and pass them with --key or --keys"
            )
        if asked.after and self.is_asked_earlier:
            yield f"whether the evidence continues {asked.after}: events in between have expired"
        for until in (asked.until, proven.manifest.until if digest else None, asked.since):
            if until and not proven.covers_until(until):
                yield f"whether the evidence is complete until {until}: nothing closes the range. Export it again later"
        if start := proven.digests_start:
            for since in [proven.manifest.since, *([asked.since] if asked.since else [])]:
                if not since or since.value < start[since.is_time]:
                    yield f"what came before position {start[0]}, where digests begin. Export without --digests"
        since = asked.since or proven.manifest.since
        if asked.quorum and self.witnessed_ms[-1] is None:
            yield "whether witnesses have seen this history: too few have cosigned it. Export it again later"
        elif asked.quorum and digest and not (since and since.is_time):
            # A false digest can give a position any time, and so can the claim if the auditor asks for a position.
            yield "how soon the events were witnessed: the range does not begin at a time. Give --since as a time"
        elif asked.quorum and digest and self._stretch_ms() > asked.within_ms:
            yield (
                f"whether the history was rewritten: witnesses saw some of it only after {self._stretch_ms() // 1000} "
                f"s, and --within allows {asked.within_ms // 1000} s"
            )
        bounds = (proven.manifest.since, proven.manifest.until, asked.since, asked.until)
        if any(bound and bound.is_time for bound in bounds) or (digest and asked.quorum):
            for why in self._clock_faults():
                yield f"whether the evidence is complete for its range of time: {why}. Use a range of positions"
        if asked.retired and not asked.quorum and all(key in asked.retired for key in self.signers):
            yield "who made this evidence: only retired keys have signed it. Export it again, or pass --witness"

    def doubts_of_removals(self) -> Iterator[str]:
        """Why the policies and requests that have removed a part of the range do not count yet."""
        asked, removals = self.asked, self.proven.removals
        applied = removals.applied(self.is_asked_earlier)
        if not applied:
            return
        for seq, version in removals.versions.items():
            witnessed_ms = self.versions_witnessed_ms[seq]
            if asked.quorum and (witnessed_ms is None or witnessed_ms - version.time_ms > asked.within_ms):
                yield f"witnesses did not cosign retention record {seq} in its time"
            if (
                version.time_ms
                > min(asked.now_ms, asked.now_ms if witnessed_ms is None else witnessed_ms) + _AHEAD_MS_MAX
            ):
                yield f"retention record {seq} is dated ahead, at {format_time(version.time_ms)}"
            signers = _signers(removals.checkpoints[seq], self.keys)
            if asked.retired and not asked.quorum and all(key in asked.retired for key in signers):
                yield f"only retired keys signed retention record {seq}: require a cosignature with --witness"
        if new := [each for each in applied if asked.accept_removals is None or each.seq > asked.accept_removals]:
            names = "; ".join(map(str, new))
            yield f"records were removed under {names}. If that is as intended, give --accept-removals {new[-1].seq}"

    def document(self) -> Dict[str, Any]:
        """The keys are those of ``scribe verify --format json``."""
        proven, asked = self.proven, self.asked
        return {
            "verified": True,
            "version": proven.manifest.version,
            "records": proven.records,
            "stream": proven.manifest.stream,
            "start": proven.start,
            "end": proven.end,
            "complete_after": _time(proven.before[1] if proven.before else None),
            "complete_before": _time(proven.end_ms),
            "begins": proven.begins,
            "ends": proven.ends,
            "senders": proven.senders,
            "origin": self.checkpoint.origin,
            "size": self.checkpoint.size,
            "root": self.checkpoint.root.hex(),
            "signers": [str(key) for key in self.signers],
            "retired": None if asked.retired is None else [str(key) for key in self.signers if key in asked.retired],
            "cosigners": [witness.name for witness in self.cosigners],
            "witnessed": _time(self.witnessed_ms[-1]),
            "stretch_secs": self._stretch_secs() if asked.quorum else None,
            "fixed": proven.fixed if asked.checkpoints else None,
            "ledger_start": _time(proven.ledger_start_ms),
            "restored": _time(self._restored_ms()),
            "closed_by_checkpoint": self._is_closed_by_kept(),
            "trusted": self._trusted(),
            "not_covered": [*self._not_covered(), *proven.removals.gaps(self.is_asked_earlier)],
            **proven.removals.fields(self.is_asked_earlier),
        }

    def _ends_before(self, since: Bound) -> bool:
        manifest = self.proven.manifest
        has_ended = not self.asked.until and manifest.until is not None and manifest.until.is_at_most(since)
        return not since.is_at_most(manifest.since) and (has_ended or not self.proven.covers_until(since))

    def _is_closed_by_kept(self) -> Optional[bool]:
        size, leaf = self.asked.kept_size, self.proven.anchors[-1].leaf
        if not self.asked.checkpoints:
            return None
        if self.digest:
            return all(end.is_closed_under(size) for end in self.proven.range_ends)
        return leaf is None or leaf.seq < size

    def _trusted(self) -> str:
        witnesses = " the witnesses,"
        if self._is_closed_by_kept():
            witnesses, when = "", "before you kept the checkpoint"
        elif not self.asked.quorum:
            witnesses, when = "", "before you got this evidence"
        elif self.digest:
            when = f"in their first {self._stretch_secs()} s (or ever, those before {_time(min(self.since_ms))})"
        else:
            when = f"before {_time(self.witnessed_ms[-1])}"
        clock = "" if self.digest else ", and never to turn the ledger's clock back"
        return (
            f"the senders, the source of your keys,{witnesses} and the operator not to have changed or dropped records "
            f"{when}{clock}"
        )

    def _stretch_secs(self) -> int:
        return -(-self._stretch_ms() // 1000)

    def _witnessed_ms(self, checkpoint: Checkpoint) -> Optional[int]:
        quorum = self.asked.quorum
        if not quorum:
            return None
        try:
            with blaming(f"the checkpoint of {checkpoint.size} records"):
                times = quorum.check(checkpoint.note)
        except TooFewWitnesses:
            return None
        self.cosigners = list(times)
        return sorted(times.values())[quorum.count - 1] * 1000

    def _restored_ms(self) -> Optional[int]:
        """The newest restore, unless it is known to precede the range."""
        proven = self.proven
        floor_ms = min(self.since_ms, default=proven.before[1] if proven.before else 0)
        return None if self.digest and (proven.restored_ms or 0) < floor_ms else proven.restored_ms

    def _stretch_ms(self) -> int:
        """The longest time for which a part of the range was written and not yet witnessed."""
        proven = self.proven
        starts = [*self.since_ms, *([] if proven.first_ms is None else [proven.first_ms])]
        if proven.before and self.asked.after and not self.asked.since:
            # The range begins where the earlier one ended, however late the claim begins.
            starts.append(proven.before[1])
        covered = min(starts, default=self.digest.time_ms if self.digest else proven.end_ms)
        stretch = 0
        for anchor, witnessed_ms in zip(proven.anchors, self.witnessed_ms):
            if witnessed_ms is not None and covered is not None:
                stretch = max(stretch, witnessed_ms - covered)
                covered = max(covered, anchor.digest.time_ms if anchor.digest else 0)
        return stretch

    def _clock_faults(self) -> Iterator[str]:
        for anchor, witnessed_ms in zip(self.proven.anchors, self.witnessed_ms):
            for whose, clock_ms in (("this machine's clock", self.asked.now_ms), ("its cosignatures", witnessed_ms)):
                if anchor.leaf and clock_ms is not None and anchor.leaf.timestamp_ms > clock_ms + _AHEAD_MS_MAX:
                    secs = (anchor.leaf.timestamp_ms - clock_ms) // 1000
                    yield f"record {anchor.leaf.seq} is {secs} s ahead of {whose}"
        if (self.directory / bundle.CLOCK_WARNING).exists():
            warning = bundle.read_file(self.directory, bundle.CLOCK_WARNING).decode(errors="replace")
            yield f"its export noted that {warning.strip()[:200]}"

    def _not_covered(self) -> Iterator[str]:
        proven, until = self.proven, self.proven.manifest.until
        if not (until and proven.covers_until(until)):
            last = "last digest" if self.digest else "checkpoint"
            yield f"records written after the {last}" + (f", even before {until}" if until else "")
        if proven.ledger_start_ms is not None and any(since < proven.ledger_start_ms for since in self.since_ms):
            yield f"the time before {_time(proven.ledger_start_ms)}, when this ledger did not exist"
        if self._restored_ms() is not None:
            yield f"records that were lost in the restore at {_time(self._restored_ms())}"
        for why in islice(self._clock_faults(), 1):
            yield f"the records' times: {why}"
        if self.asked.quorum and not self.digest:
            yield f"whether the records were written, backdated, as late as {_time(self.witnessed_ms[-1])}"
        if proven.digests_start and not proven.before:
            yield f"events before position {proven.digests_start[0]}, where the stream's digests begin"
        if proven.internal_records:
            yield f"the values of {proven.internal_records} internal records (API keys, audit)"
        checked = {bundle.MANIFEST, bundle.CHECKPOINT, bundle.RECORDS, bundle.CLOCK_WARNING, *proven.files}
        if self.asked.checkpoints:
            checked.add(bundle.CONSISTENCY)
        for name in sorted({path.name for path in self.directory.iterdir()} - checked):
            yield f"the file {name}"


def _time(ms: Optional[int]) -> Optional[str]:
    return None if ms is None else format_time(ms)
