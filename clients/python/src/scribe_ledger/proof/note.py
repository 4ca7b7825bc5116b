"""Signed checkpoints: C2SP's signed-note and tlog-checkpoint.

::

    <origin>                                   the log's identity, and the name that its members sign under
    <size>
    <base64 root>
    (an empty line)
    — <name> <base64 of key id ‖ signature>    a line for each member that agrees

Everything is read as strictly as it is written, so that a note with a flipped bit is never the same note.
"""

from __future__ import annotations

import binascii
from base64 import b64decode, b64encode
from dataclasses import dataclass
from hashlib import sha256
from typing import List, Sequence, Tuple

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey

from ..errors import UnknownSigner as UnknownSigner
from ..errors import VerificationError
from .tree import SIZE_MAX

_NOTE_BYTES_MAX = 1 << 20
_SIGNATURES_MAX = 100
_NAMED_SIGNERS_MAX = 7
_ED25519 = b"\1"

#: Points of small order: under such a key anyone can sign, and a signature that begins with one may hold for several
#: texts. Verifiers that refuse them agree with each other.
_SMALL_ORDER = frozenset(
    bytes.fromhex(start + middle * 30 + end)
    for start, middle, end in [
        ("00", "00", "00"),
        ("00", "00", "80"),
        ("01", "00", "00"),
        ("01", "00", "80"),
        ("ec", "ff", "7f"),
        ("ec", "ff", "ff"),
        ("ed", "ff", "7f"),
        ("ed", "ff", "ff"),
        ("ee", "ff", "7f"),
        ("ee", "ff", "ff"),
        ("26e8958fc2b227b045c3f489f2ef98f0d5dfac05d3c63339b13802886d53fc", "", "05"),
        ("26e8958fc2b227b045c3f489f2ef98f0d5dfac05d3c63339b13802886d53fc", "", "85"),
        ("c7176a703d4dd84fba3c0b760d10670f2a2053fa2c39ccc64ec7fd7792ac03", "", "7a"),
        ("c7176a703d4dd84fba3c0b760d10670f2a2053fa2c39ccc64ec7fd7792ac03", "", "fa"),
    ]
)


def _unknown_signer(origin: str, signatures: Sequence[Tuple[str, bytes, bytes]]) -> UnknownSigner:
    """Leaves out the lines of witnesses, unless there are no others."""
    lines = [line for line in signatures if line[0] == origin] or signatures
    signers = tuple(f"{name}+{key_id.hex()}" for name, key_id, _ in lines[:_NAMED_SIGNERS_MAX])
    named = ", ".join("".join(c if c.isprintable() else "?" for c in signer[-200:]) for signer in signers)
    error = UnknownSigner(
        f"no known key has signed the checkpoint, only the unknown key{'s' if len(signers) > 1 else ''} {named}. "
        "A ledger gets a new key when a member is replaced, a signing key is lost, or the ledger is restored, but a "
        "forger's key looks the same. GET /api/v1/keys lists the ledger's keys: confirm the new key with a source you "
        "trust, then pass it in keys beside your other keys"
    )
    error.signers = signers
    return error


def from_base64(text: str) -> bytes:
    """Reads base64 in its one spelling."""
    try:
        decoded = b64decode(text.encode("ascii"), validate=True)
    except (binascii.Error, ValueError):
        decoded = b""
    if b64encode(decoded).decode() != text:
        raise VerificationError(f"{text[:64]!r} is not base64")
    return decoded


def from_decimal(text: str) -> int:
    """Reads a whole number in its one spelling."""
    if not (text.isascii() and text.isdigit() and len(text) < 20) or str(int(text)) != text:
        raise VerificationError(f"{text[:64]!r} is not a decimal number")
    return int(text)


def from_hash(text: str) -> bytes:
    """Reads a hash in base64."""
    decoded = from_base64(text)
    if len(decoded) != 32:
        raise VerificationError(f"a hash must be 32 bytes, not {len(decoded)}")
    return decoded


def _check_name(name: str) -> None:
    if not name or any(c.isspace() or c < " " or c == "+" or "\ud800" <= c <= "\udfff" for c in name):
        raise VerificationError(f"{name[:64]!r} is not the name of a key")


def parse_key(text: str, signature_type: bytes, kind: str) -> Tuple[str, bytes, bytes]:
    """Reads ``name+id+base64``: the name, the id and the key for signatures of this type."""
    parts = text.split("+", 2)
    typed = from_base64(parts[2]) if len(parts) == 3 else b""
    if len(typed) != 33 or typed[:1] != signature_type or typed[1:] in _SMALL_ORDER:
        raise VerificationError(f"{text[:64]!r} is not {kind}, name+id+base64")
    _check_name(parts[0])
    key_id = sha256(parts[0].encode() + b"\n" + typed).digest()[:4]
    if key_id.hex() != parts[1]:
        raise VerificationError(f"the id of the key {text[:64]!r} should be {key_id.hex()}")
    return parts[0], key_id, typed[1:]


def has_signed(public: bytes, text: str, signature: bytes) -> bool:
    """Whether an Ed25519 key has signed a text."""
    if signature[:32] in _SMALL_ORDER:
        return False
    try:
        Ed25519PublicKey.from_public_bytes(public).verify(signature, text.encode())
    except (InvalidSignature, ValueError):
        return False
    return True


@dataclass(frozen=True)
class VerifierKey:
    """A public key under a name: ``name+id+base64``."""

    name: str
    id: bytes
    public: bytes

    @staticmethod
    def parse(text: str) -> VerifierKey:
        """Reads a key as ``GET /api/v1/keys`` gives it."""
        return VerifierKey(*parse_key(text, _ED25519, "the Ed25519 key of a log"))

    def __str__(self) -> str:
        return f"{self.name}+{self.id.hex()}+{b64encode(_ED25519 + self.public).decode()}"

    def accepts(self, text: str, signature: bytes) -> bool:
        """Whether this key has signed the text."""
        return has_signed(self.public, text, signature)


@dataclass(frozen=True)
class Checkpoint:
    """The tree that a log vouches for. ``note`` is the signed text."""

    origin: str
    size: int
    root: bytes
    note: str

    @staticmethod
    def open(note: str, keys: Sequence[VerifierKey]) -> Checkpoint:
        """Reads a note that one of these keys has signed, under the log's own name."""
        text, signatures = parse_note(note)
        signers: List[VerifierKey] = []
        for name, key_id, signature in signatures:
            named = [key for key in keys if (key.name, key.id) == (name, key_id)]
            signer = next((key for key in named if key.accepts(text, signature)), None)
            if signer:
                signers.append(signer)
            elif named:
                raise VerificationError(f"the signature of {name}+{key_id.hex()} does not match the signed text")
        checkpoint = Checkpoint._read(text, note)
        if all(key.name != checkpoint.origin for key in signers):
            raise _unknown_signer(checkpoint.origin, signatures)
        return checkpoint

    @staticmethod
    def hearsay(note: str) -> Checkpoint:
        """What a note says, whoever signed it."""
        return Checkpoint._read(parse_note(note)[0], note)

    @staticmethod
    def _read(text: str, note: str) -> Checkpoint:
        lines = text.split("\n")[:-1]
        if len(lines) < 3 or not all(lines):
            raise VerificationError("invalid checkpoint: expected an origin, a size and a root")
        size, root = from_decimal(lines[1]), from_hash(lines[2])
        if size > SIZE_MAX:
            raise VerificationError(f"invalid tree size {size}")
        return Checkpoint(lines[0], size, root, note)


def parse_note(note: str) -> Tuple[str, List[Tuple[str, bytes, bytes]]]:
    """The text of a note, and its signatures: name, key id and signature."""

    def refuse(what: str) -> VerificationError:
        return VerificationError(f"not a signed note: {what}")

    try:
        length = len(note.encode())
    except UnicodeEncodeError:
        raise refuse("it is not text") from None
    if length > _NOTE_BYTES_MAX:
        raise refuse(f"it is longer than {_NOTE_BYTES_MAX} bytes")
    if any(c < " " and c != "\n" for c in note):
        raise refuse("it has control characters")
    text, separator, lines = note.rpartition("\n\n")
    if not separator or not lines.endswith("\n"):
        raise refuse("it has no signatures after an empty line")
    signatures = []
    for line in lines[:-1].split("\n"):
        mark, name, signature = [*line.split(" ", 2), "", ""][:3]
        decoded = from_base64(signature)
        if mark != "—" or len(decoded) < 5:
            raise refuse(f"{line[:64]!r} is not a signature")
        _check_name(name)
        signatures.append((name, decoded[:4], decoded[4:]))
    if len(signatures) > _SIGNATURES_MAX:
        raise refuse(f"it has more than {_SIGNATURES_MAX} signatures")
    return text + "\n", signatures
