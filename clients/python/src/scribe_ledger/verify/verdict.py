"""Compares what a bundle proves with what the auditor asks for.

Whatever is wrong raises :class:`VerificationError` before anything that is merely unknown raises :class:`Undecided`.
"""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path
from typing import Any, Dict, Iterator, List, NamedTuple, Optional, Sequence, Tuple

from ..errors import Undecided, VerificationError
from ..proof import Checkpoint, Quorum, VerifierKey, verify_consistency
from . import bundle, version1, version2
from .bundle import Bound, Manifest, Proven, blaming
from .clock import AHEAD_MS_MAX, counted, format_time, spell_distance
from .excuses import Excused
from .removals import Judged
from .signers import describe_unknown, signers_of
from .versions import Trust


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


class Verdict(NamedTuple):
    """The verdict on a bundle that holds."""

    #: As JSON. Its ``verified`` is None if only removals leave it open.
    document: Dict[str, Any]
    #: What is verified, and what of that is not.
    headline: str
    #: The gaps, and all that is taken on trust.
    not_proven: List[str]
    #: A line for each policy and request.
    removals: List[str]
    #: The few lines behind the headline that say all of a bundle without surprises; else None.
    in_brief: Optional[List[List[str]]]


def judge(directory: Path, manifest: Manifest, asked: Asked) -> Verdict:
    """Checks a bundle."""
    # The bundle's own keys can show it wrong, but never right.
    keys = asked.keys or manifest.keys
    if manifest.version == 1:
        proven = version1.check(directory, manifest, keys, asked.kept_size)
    else:
        proven = version2.check(directory, manifest, keys, asked.kept_size, asked.until)
    verdict = _Verdict(directory, proven, asked, keys)
    verdict.check_range()
    if doubts := [*verdict.doubts_of_signer(), *verdict.check_kept(), *verdict.doubts()]:
        raise Undecided(f"cannot tell {doubts[0]}. The evidence contains {claim(proven)}")
    document, (excused, gaps, _) = verdict.document(), verdict.removed
    undeleted = proven.undeleted.problem()
    if undeleted:
        document.update({"expired_before": None, **excused.fields(), **verdict.removed.fields})
        document["undeleted"] = proven.undeleted.as_json()
    if problem := ". Also, ".join(filter(None, [undeleted, excused.problem(asked.accept_removals)])):
        # No flag leads to a full verdict on such a bundle, so this message has to give the range and its hash.
        if proven.removals and proven.removals.claimed_erasures:
            continues = ", and continues the earlier evidence" if asked.after else ""
            problem += f". The evidence has {claim(proven)}{continues}"
            problem += f". Verify the next range with --after {proven.ends}"
        lacks = "" if undeleted else f"lacks {', and '.join(gaps)}: "
        document.update(verified=None, problem=f"the evidence is intact, but {lacks}{problem}")
    exceptions = f", but not {', nor '.join(document['exceptions'])}" if document["exceptions"] else ""
    not_proven = [*document["not_covered"], *verdict.assumptions(), *sorted(excused.unchecked)]
    headline = f"verified {claim(proven)}{exceptions}"
    return Verdict(document, headline, not_proven, list(excused.lines()), verdict.in_brief(document))


def claim(proven: Proven) -> str:
    """What the bundle holds. An end that it does not prove is not repeated."""
    manifest, plural = proven.manifest, "" if proven.records == 1 else "s"
    what = f"event{plural} of stream {manifest.stream}" if manifest.stream else f"record{plural}"
    if manifest.until and proven.covers_until(manifest.until):
        until = f"{manifest.until} (exclusive)"
    elif proven.end_ms is None:
        until = "a checkpoint of the empty ledger"
    else:
        last = "checkpoint's last record" if manifest.version == 1 else "last digest"
        until = f"the {last} ({format_time(proven.end_ms)})"
    return f"{proven.records} {what} from {manifest.since or 'the start of the ledger'} to {until}"


class _Verdict:
    def __init__(self, directory: Path, proven: Proven, asked: Asked, keys: Sequence[VerifierKey]) -> None:
        self.directory, self.proven, self.asked = directory, proven, asked
        self.checkpoint, self.digest = proven.anchors[-1].checkpoint, proven.anchors[-1].digest
        self.signers = signers_of(self.checkpoint.note, keys)
        self.trust = Trust(asked.now_ms, asked.retired or (), asked.quorum, asked.within_ms)
        cosigned = [self.trust.cosigned(anchor.checkpoint) for anchor in proven.anchors]
        self.cosigners = cosigned[-1][0]
        #: For each anchor, by when the quorum had cosigned it.
        self.witnessed_ms = [witnessed_ms for _, witnessed_ms in cosigned]
        self.is_asked_earlier = bool(asked.since and proven.before and asked.since.is_reached_by(proven.before))
        self.expiry, self.removed = None, Judged(Excused(""), [], {})
        if proven.removals:
            self.expiry = proven.removals.expiry
            self.removed = proven.removals.judge(self.trust, self.is_asked_earlier, proven.first)
        self.since_ms = [bound.value for bound in (proven.manifest.since, asked.since) if bound and bound.is_time]

    def check_range(self) -> None:
        """Fails if the bundle is of another stream or range than was asked for."""
        proven, asked = self.proven, self.asked
        if asked.stream and asked.stream != proven.manifest.stream:
            why = f"is not for stream {asked.stream}"
        elif self.is_asked_earlier and not self.expiry:
            why = f"begins after {asked.since}"
        elif asked.until and proven.after and not proven.covers_until(asked.until):
            why = f"ends before {asked.until}"
        elif asked.since and self._ends_before(asked.since):
            why = f"ends before {asked.since}"
        elif asked.after and asked.after != proven.begins and not self._is_after_expired():
            why = f"does not continue from --after {asked.after}, but from {proven.begins}"
        else:
            return
        raise VerificationError(f"the evidence {why}: it contains {claim(proven)}")

    def check_kept(self) -> Iterator[str]:
        """Fails if a checkpoint of the auditor's is of another history. Yields where there is no proof."""
        proofs = bundle.read_consistency(self.directory) if self.asked.checkpoints else {}
        given = [anchor.checkpoint for anchor in self.proven.anchors]
        given += self.proven.removals.versions.checkpoints if self.proven.removals else []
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
                with blaming(f"the evidence is inconsistent with the checkpoint of {kept.size} records"):
                    verify_consistency(old.size, new.size, old.root, new.root, hashes)
            if any(end.precedes(kept) and not end.is_closed_under(kept.size) for end in self.proven.range_ends):
                yield (
                    f"whether the events were rewritten after the checkpoint of {kept.size} records: it is newer than "
                    "the events but covers no digest that closes the range. If the ledger had no such digest then, "
                    "export without --digests"
                )

    def doubts_of_signer(self) -> Iterator[str]:
        """Yields unless a trusted key has signed the bundle's checkpoint."""
        if not self.signers:
            yield f"who made this evidence: its checkpoint is signed only by {describe_unknown(self.checkpoint)}"
        elif not self.asked.keys:
            signers = ", ".join(map(str, self.signers))
            yield (
                f"who made this evidence: its key {signers} comes from the evidence itself. Get the ledger's keys "
                "from a source you trust, and pass them with --key or --keys"
            )

    def doubts(self) -> Iterator[str]:
        """What else cannot be told, although nothing is wrong."""
        proven, asked, digest = self.proven, self.asked, self.digest
        if self._is_after_expired():
            state = "have" if self.expiry and self.expiry.policies else "are said to have"
            yield f"whether the evidence continues from --after {asked.after}: events in between {state} expired"
        for until in (asked.until, proven.manifest.until if digest else None, asked.since):
            if until and not proven.covers_until(until):
                yield f"whether the evidence is complete until {until}: nothing closes the range. Export it again later"
        until, start_ms = asked.until or proven.manifest.until, proven.ledger_start_ms
        if until and until.is_time and start_ms is not None and until.value <= start_ms:
            yield (
                f"what happened before {until}: this ledger began at {_time(start_ms)}. Evidence selects events by "
                "time of arrival, not by their own timestamps. For imported events, request evidence for the time of "
                "the import"
            )
        if start := proven.digests_start:
            for since in [proven.manifest.since, *([asked.since] if asked.since else [])]:
                if not since or since.value < start[since.is_time]:
                    yield f"what came before position {start[0]}, where digests begin. Export without --digests"
        if self.trust.is_retired(self.signers):
            yield (
                "who made this evidence: only retired keys have signed it. Export it again, or pass --witness. "
                "If you still trust that key, pin it with --key instead of --keys"
            )
        # Without the records of an expiry, it would look like a time in which no witness saw the stream.
        if not (self.is_asked_earlier and self.expiry and not self.expiry.policies):
            yield from self._doubts_of_times()

    def _doubts_of_times(self) -> Iterator[str]:
        proven, asked, digest = self.proven, self.asked, self.digest
        since, stretch_ms = asked.since or proven.manifest.since, self._stretch_ms() or 0
        if asked.quorum and self.witnessed_ms[-1] is None:
            yield "whether witnesses have seen this history: too few have cosigned it. Export it again later"
        elif asked.quorum and digest and not (since and since.is_time):
            # A false digest can give a position any time, and so can the claim if the auditor asks for a position.
            yield "how soon the events were witnessed: the range has no start time. Pass --since as a time"
        elif asked.quorum and digest and stretch_ms > asked.within_ms:
            yield (
                f"whether the history was rewritten: witnesses saw some of it only after {stretch_ms // 1000} "
                f"s, and --within allows {asked.within_ms // 1000} s"
            )
        bounds = (proven.manifest.since, proven.manifest.until, asked.since, asked.until)
        if any(bound and bound.is_time for bound in bounds) or (digest and asked.quorum):
            for why in (*self._ahead(), *self._clock_warning()):
                yield f"whether the evidence is complete for its time range: {why}. Use a range of positions"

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
            "stretch_secs": self._stretch_secs(),
            "fixed": proven.fixed if asked.checkpoints else None,
            "ledger_start": _time(proven.ledger_start_ms),
            "restored": _time(self._restored_ms()),
            "closed_by_checkpoint": self._is_closed_by_kept(),
            "trusted": self._trusted(),
            "not_covered": list(self._not_covered()),
            "exceptions": list(self._exceptions()),
            **self.removed.fields,
        }

    def _is_after_expired(self) -> bool:
        """Whether expired events may lie between the evidence that ``--after`` names and this one."""
        asked = self.asked
        is_unexplained = not asked.since and self.expiry is not None and asked.after != self.proven.begins
        return bool(asked.after) and (is_unexplained or self.is_asked_earlier)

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

    def assumptions(self) -> Iterator[str]:
        """What the field ``trusted`` says, as one phrase for each party. The removals add their own."""
        has_witnesses, when = self._operator_trust()
        yield f"that the operator did not change or drop records {when}"
        yield "that the senders reported the truth"
        yield "that the public keys you used belong to this ledger"
        if has_witnesses:
            yield "that the witnesses are honest"
        yield "that the ledger's clock, which records each arrival time, never went back"

    def in_brief(self, document: Dict[str, Any]) -> Optional[List[List[str]]]:
        """Two sections, if nothing is left out and only the keys vouch for it. The headline names an open end."""
        proven, asked = self.proven, self.asked
        has_gaps = document["exceptions"] or len(document["not_covered"]) != int(not proven.manifest.until)
        if has_gaps or self.cosigners or asked.checkpoints or asked.after or document["retired"]:
            return None
        standing = (
            "that the senders reported the truth, that your keys are this ledger's, and that its clock never went back"
        )
        following = f". To verify the next range, add --after {proven.ends}" if proven.ends else ""
        return [["Not proven:", next(self.assumptions()), standing], [f"Details: see --format json{following}"]]

    def _operator_trust(self) -> Tuple[bool, str]:
        """Whether witnesses limit the time in which the operator could change records, and that time."""
        if self._is_closed_by_kept():
            return False, "before you saved the checkpoint"
        if self.witnessed_ms[-1] is None:
            return False, "before you got this evidence"
        if self.digest and self.since_ms:
            secs, since = self._stretch_secs(), _time(min(self.since_ms))
            return True, f"within {secs} s of their arrival (or at any time, for records before {since})"
        return True, f"before {_time(self.witnessed_ms[-1])}"

    def _trusted(self) -> str:
        has_witnesses, when = self._operator_trust()
        witnesses = " the witnesses," if has_witnesses else ""
        clock = "" if self.digest else ", and never to turn the ledger's clock back"
        holds = ", and to have left no hold or later policy out of the retention records"
        return (
            f"the senders, the source of your keys,{witnesses} and the operator. "
            "The operator is trusted not to have changed or dropped records "
            f"{when}{clock}{holds if self.removed.excused.removals else ''}"
        )

    def _stretch_secs(self) -> Optional[int]:
        stretch_ms = self._stretch_ms()
        return None if stretch_ms is None else -(-stretch_ms // 1000)

    def _restored_ms(self) -> Optional[int]:
        """The newest restore, unless it is known to precede the range."""
        proven = self.proven
        floor_ms = min(self.since_ms, default=proven.before[1] if proven.before else 0)
        return None if self.digest and (proven.restored_ms or 0) < floor_ms else proven.restored_ms

    def _stretch_ms(self) -> Optional[int]:
        """The longest time for which a part of the range was written and not yet witnessed."""
        proven = self.proven
        # Nothing is left to change of events that have expired. The auditor has to accept that expiry.
        floor_ms = self.expiry.horizon.time_ms if self.expiry and self.is_asked_earlier else 0
        starts = [*(max(since, floor_ms) for since in self.since_ms), *([proven.first[1]] if proven.first else [])]
        if proven.before and self.asked.after and not self.asked.since:
            # The range begins where the earlier one ended, however late the claim begins.
            starts.append(proven.before[1])
        covered = min(starts, default=self.digest.time_ms if self.digest else proven.end_ms)
        stretch = None
        for anchor, witnessed_ms in zip(proven.anchors, self.witnessed_ms):
            if witnessed_ms is not None:
                stretch = max(stretch or 0, 0 if covered is None else witnessed_ms - covered)
                covered = max(covered or 0, anchor.digest.time_ms if anchor.digest else 0)
        return stretch

    def _ahead(self) -> Iterator[str]:
        """Names the newest record that is dated too late, if any is."""
        for anchor, witnessed_ms in reversed(list(zip(self.proven.anchors, self.witnessed_ms))):
            for whose, clock_ms in (("this machine's clock", self.asked.now_ms), ("its cosignature", witnessed_ms)):
                if anchor.leaf and clock_ms is not None and anchor.leaf.timestamp_ms > clock_ms + AHEAD_MS_MAX:
                    distance = spell_distance(anchor.leaf.timestamp_ms - clock_ms)
                    yield f"the time of record {anchor.leaf.seq} is {distance} ahead of {whose}"
                    return

    def _clock_warning(self) -> Iterator[str]:
        if (self.directory / bundle.CLOCK_WARNING).exists():
            warning = bundle.read_file(self.directory, bundle.CLOCK_WARNING).decode(errors="replace")
            yield f"its export noted that {warning.strip()[:200]}"

    def _exceptions(self) -> Iterator[str]:
        """The gaps that lie within the range as a reader understands it."""
        proven, since = self.proven, self.proven.manifest.since
        yield from self._gaps_in_range()
        # A position tells a reader nothing of what is left out, and nobody has stated where the range has to begin.
        is_explained = self.asked.since or self.asked.after or self.expiry
        if since and not since.is_time and proven.earlier_events and not is_explained:
            yield f"the stream's {counted(proven.earlier_events, 'event')} before position {since.value}"
        if not proven.records and self.since_ms:
            yield "events dated in this range that arrived outside it, such as imported events"

    def _gaps_in_range(self) -> Iterator[str]:
        proven, until = self.proven, self.proven.manifest.until
        if until and not proven.covers_until(until):
            yield f"records written between {self._end()} and {until}"
        if proven.ledger_start_ms is not None and any(since < proven.ledger_start_ms for since in self.since_ms):
            yield f"the time before {_time(proven.ledger_start_ms)}, when this ledger did not exist"
        if self._restored_ms() is not None:
            yield f"that no records were lost in the restore at {_time(self._restored_ms())}"
        yield from (f"the records' times: {why}" for why in self._ahead())
        if proven.digests_start and not proven.before:
            yield f"events before position {proven.digests_start[0]}, where the stream's digests begin"
        yield from self.removed.gaps

    def _end(self) -> str:
        return "the last digest" if self.digest else "the checkpoint"

    def _not_covered(self) -> Iterator[str]:
        proven = self.proven
        if not proven.manifest.until:
            yield f"records written after {self._end()}"
        yield from self._gaps_in_range()
        if self.asked.quorum and not self.digest:
            witnessed = _time(self.witnessed_ms[-1])
            yield f"that the records were not backdated: they could have been written as late as {witnessed}"
        if proven.internal_records:
            yield f"the contents of {counted(proven.internal_records, 'internal record')} (API keys, audit)"
        for request in proven.undeleted.pending:
            yield f"that erasure request {request} was completed: the evidence still has values that it names"
        checked = {bundle.MANIFEST, bundle.CHECKPOINT, bundle.RECORDS, *proven.files}
        if self.asked.checkpoints:
            checked.add(bundle.CONSISTENCY)
        for name in sorted({path.name for path in self.directory.iterdir()} - checked):
            if not bundle.is_own_readme(self.directory / name):
                yield f"the file {name}"


def _time(ms: Optional[int]) -> Optional[str]:
    return None if ms is None else format_time(ms)
