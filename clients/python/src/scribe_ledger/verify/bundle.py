"""The files of a bundle, its manifest, and what a check of either version yields."""

from __future__ import annotations

from contextlib import contextmanager
from dataclasses import dataclass, field
from hashlib import sha256
from pathlib import Path
from typing import Any, BinaryIO, Dict, Iterator, List, NamedTuple, Optional, Sequence, Tuple

from ..errors import Undecided, VerificationError
from ..proof import Checkpoint, Leaf, VerifierKey
from ..proof import stream as parsing
from ..proof.stream import Digest
from ..proof.stream_range import Place
from ..streams import check_name
from .clock import format_time
from .closing import End
from .deletions import Undeleted
from .removals import Removals
from .signers import signers_of

MANIFEST = "evidence.json"
CHECKPOINT = "checkpoint"
RECORDS = "records.ndjson"
LEAVES = "leaves.bin"
INTERNAL = "internal-keys.txt"
PROOF = "proof.json"
CONSISTENCY = "consistency.json"
CLOCK_WARNING = "clock-warning.txt"

_SMALL_BYTES_MAX = 1 << 20
#: A proof is held in memory. A year of a busy stream takes a few MB.
PROOF_BYTES_MAX = 256 << 20

#: Of the ``README.txt`` that an export writes, without and with its part on retention.
_README_SHA256 = (
    "3daafc82fafae827b150d2c58314044f582f3a9e3904f9e0923eaa5952c19dc7",
    "a1ef8006a1d86ae6e54349b1f106907676e02400ca27404da8b13adb04d26e76",
)

_MANIFEST_FIELDS = {"version", "stream", "since", "until", "keys", "first_proof", "last_proof"}


class Bound(NamedTuple):
    """One end of a range: a position, or a time in milliseconds."""

    value: int
    is_time: bool

    def is_reached_by(self, place: Place) -> bool:
        """Whether a record is at the bound or past it."""
        return place[self.is_time] >= self.value

    def is_at_most(self, other: Optional[Bound]) -> bool:
        """Whether this is known to be at or before ``other``. A position and a time cannot be compared."""
        return other is not None and self.is_time == other.is_time and self.value <= other.value

    def __str__(self) -> str:
        return format_time(self.value) if self.is_time else f"position {self.value}"


@dataclass(frozen=True)
class Manifest:
    """What a bundle claims to hold. Nothing signs it."""

    version: int
    stream: Optional[str]
    since: Optional[Bound]
    until: Optional[Bound]
    keys: List[VerifierKey]
    first_proof: List[bytes]
    last_proof: List[bytes]


class Anchor(NamedTuple):
    """A signed checkpoint, and the newest leaf of the bundle under it. In version 2 that leaf is a digest's."""

    checkpoint: Checkpoint
    leaf: Optional[Leaf]
    digest: Optional[Digest] = None


@dataclass
class Proven:
    """What a bundle proves, whatever the auditor has asked for."""

    manifest: Manifest
    #: Oldest first.
    anchors: List[Anchor]
    #: The records on each side of the range; in version 2, the stream's events.
    before: Optional[Place] = None
    after: Optional[Place] = None
    #: No record is left out at these positions, nor before this time.
    start: int = 0
    end: int = 0
    end_ms: Optional[int] = None
    records: int = 0
    internal_records: int = 0
    #: The first line.
    first: Optional[Place] = None
    #: In version 2, how many events of the stream precede the range.
    earlier_events: int = 0
    #: Lines that a checkpoint of the auditor's covers.
    fixed: int = 0
    ledger_start_ms: Optional[int] = None
    restored_ms: Optional[int] = None
    begins: Optional[str] = None
    ends: Optional[str] = None
    senders: Optional[Dict[str, int]] = None
    files: List[str] = field(default_factory=list)
    #: In version 2: where digests begin, if not at position 0; and the ends that are claimed and asked for.
    digests_start: Optional[Place] = None
    range_ends: List[End] = field(default_factory=list)
    removals: Optional[Removals] = None
    undeleted: Undeleted = field(default_factory=lambda: Undeleted({}, {}, []))

    def covers_until(self, until: Bound) -> bool:
        """Whether all records after the range, future ones too, reach ``until``."""
        return until.is_reached_by((self.end, -1 if self.end_ms is None else self.end_ms))


@contextmanager
def blaming(name: str) -> Iterator[None]:
    """Names the file in what is wrong."""
    try:
        yield
    except Undecided:
        raise
    except VerificationError as error:
        raise VerificationError(f"{name}: {error.why}") from error


def open_file(directory: Path, name: str) -> BinaryIO:
    """Opens a file of the bundle."""
    # Opening a named pipe would block.
    if not (directory / name).is_file():
        raise VerificationError(f"{name}: missing, or not a regular file")
    return (directory / name).open("rb", buffering=1 << 18)


def read_file(directory: Path, name: str, bytes_max: int = _SMALL_BYTES_MAX) -> bytes:
    """A whole file of the bundle."""
    with open_file(directory, name) as file:
        if (directory / name).stat().st_size > bytes_max:
            raise VerificationError(f"{name}: larger than {bytes_max} bytes")
        return file.read()


def is_own_readme(path: Path) -> bool:
    """Whether a file is the export's own instructions, word for word. Any other text could mislead the auditor."""
    try:
        return path.name == "README.txt" and sha256(read_file(path.parent, path.name)).hexdigest() in _README_SHA256
    except (VerificationError, OSError):
        return False


def read_object(directory: Path, name: str, bytes_max: int = _SMALL_BYTES_MAX) -> Dict[str, Any]:
    """A JSON file of the bundle."""
    data = read_file(directory, name, bytes_max)
    with blaming(name):
        return parsing.parse_object(data)


def read_checkpoint(directory: Path, keys: Sequence[VerifierKey]) -> Checkpoint:
    """The bundle's checkpoint, whoever has signed it. Fails for a false signature of one of these keys."""
    data = read_file(directory, CHECKPOINT)
    with blaming(CHECKPOINT):
        note = data.decode(errors="surrogateescape")
        signers_of(note, keys)
        return Checkpoint.hearsay(note)


def read_manifest(directory: Path) -> Manifest:
    """Reads the manifest. A later version, or converted line endings, are no sign of tampering."""
    document = read_object(directory, MANIFEST)
    version = document.get("version")
    if type(version) is int and version > 4:
        raise Undecided(f"cannot check evidence of version {version}: try a newer scribe-ledger")
    for name in (CHECKPOINT, RECORDS):
        if _has_crlf(directory / name):
            raise Undecided(
                f"cannot check this evidence: {name} has CR LF line endings, so something has converted it. "
                "Copy the bundle again in binary mode, for example as an archive"
            )
    with blaming(MANIFEST):
        if parsing.number(document, "version") == 0 or document.keys() - _MANIFEST_FIELDS:
            raise VerificationError("unknown version or field")
        try:
            stream = None if document.get("stream") is None else check_name(document["stream"])
        except ValueError as error:
            raise VerificationError(str(error)[:200]) from error
        return Manifest(
            document["version"],
            stream,
            _bound(document.get("since")),
            _bound(document.get("until")),
            [VerifierKey.parse(str(key)) for key in parsing.field(document, "keys", list)],
            parsing.hashes(document, "first_proof"),
            parsing.hashes(document, "last_proof"),
        )


def read_consistency(directory: Path) -> Dict[Tuple[int, int], List[bytes]]:
    """The bundle's consistency proofs by their two sizes; none if the file is missing."""
    if not (directory / CONSISTENCY).exists():
        return {}
    document = read_object(directory, CONSISTENCY, PROOF_BYTES_MAX)
    with blaming(CONSISTENCY):
        return parsing.consistency_proofs(document, "proofs")


def _bound(bound: Any) -> Optional[Bound]:
    if bound is None:
        return None
    if not isinstance(bound, dict) or list(bound) not in (["seq"], ["time_ms"]):
        raise VerificationError("a bound must be null, or have exactly one of seq and time_ms")
    return Bound(parsing.number(bound, *bound), "time_ms" in bound)


def _has_crlf(path: Path) -> bool:
    if not path.is_file():
        return False
    with path.open("rb") as file:
        tail = b""
        while not tail.endswith(b"\n") and (piece := file.readline(1 << 16)):
            tail = tail[-1:] + piece
        return tail.endswith(b"\r\n")
