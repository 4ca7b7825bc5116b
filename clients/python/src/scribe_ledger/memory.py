"""What is remembered of a log: its keys, and the newest checkpoint that held.

::

    { "format": 1, "origin": "scribe/…/1", "keys": [vkey, …], "checkpoint": the signed note }
    FILE.evidence-<16 hex digits>.json     what did not fit together, once something did not

``scribe verify`` reads and writes the same file. Whoever can write it can make this client believe another log, so that
it belongs to the one who verifies.
"""

from __future__ import annotations

import json
import os
import re
import secrets
from contextlib import contextmanager
from dataclasses import dataclass
from hashlib import sha256
from pathlib import Path
from threading import Lock
from typing import Any, Dict, Iterator, List, Optional, Sequence, Tuple

from .errors import ScribeError, Undecided, VerificationError
from .forks import PerProcess
from .proof import Checkpoint, VerifierKey

try:
    import fcntl
except ImportError:  # Where there is no such lock, only one process at a time should remember a log in a file.
    fcntl = None  # type: ignore[assignment]

_FORMAT = 1
_NAME_BYTES_MAX = 120


@dataclass(frozen=True)
class Remembered:
    """The keys that are believed, and a checkpoint that one of them has signed."""

    keys: Tuple[VerifierKey, ...]
    checkpoint: Checkpoint


class Memory:
    """The file that remembers one log. What it has only ever grows."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self._lock = PerProcess(Lock)
        self._stamp: Optional[Tuple[int, int, int]] = None
        self._remembered: Optional[Remembered] = None

    @staticmethod
    def default_path(origin: str) -> Path:
        """Where the checkpoint of a log is remembered unless the user says otherwise."""
        plain = b"-_0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"
        name = "".join(
            chr(byte) if byte in plain or (byte == ord(".") and at > 0) else f"%{byte:02X}"
            for at, byte in enumerate(origin.encode())
        )
        if len(name) > _NAME_BYTES_MAX:
            name = f"%{sha256(origin.encode()).hexdigest()}"
        config = os.environ.get("XDG_CONFIG_HOME", "")
        directory = Path(config) if os.path.isabs(config) else Path.home() / ".config"
        return directory / "scribe" / "checkpoints" / f"{name}.json"

    def newest(self) -> Optional[Remembered]:
        """What is remembered now, by whichever process."""
        with self._access():
            return self._load()

    def replace(self, known: Optional[Remembered], newer: Remembered) -> bool:
        """Remembers ``newer`` in the place of ``known``; not if something else is remembered meanwhile."""
        with self._access():
            self.path.parent.mkdir(parents=True, exist_ok=True)
            with _locked(self.path):
                if self._load() != known:
                    return False
                stored = {
                    "format": _FORMAT,
                    "origin": newer.checkpoint.origin,
                    "keys": [str(key) for key in newer.keys],
                    "checkpoint": newer.checkpoint.note,
                }
                write_whole(self.path, json.dumps(stored, ensure_ascii=False) + "\n")
                self._stamp, self._remembered = _stamp_of(self.path), newer
                return True

    def keep_evidence(self, found: str, answers: Dict[str, Any]) -> Path:
        """Keeps what a server has answered beside what is remembered; the same evidence is kept once."""
        with self._access():
            remembered = self._remembered.checkpoint.note if self._remembered else None
            evidence = {"found": found, "remembered": remembered, "answers": answers}
            text = json.dumps(evidence, indent=2)
            path = self.path.with_name(f"{self.path.name}.evidence-{sha256(text.encode()).hexdigest()[:16]}.json")
            path.parent.mkdir(parents=True, exist_ok=True)
            write_whole(path, f"{text}\n")
            return path

    @contextmanager
    def _access(self) -> Iterator[None]:
        try:
            with self._lock.get():
                yield
        except OSError as error:
            raise ScribeError(
                f"cannot use the state file {self.path} ({error}): set state to a writable path"
            ) from error

    def _load(self) -> Optional[Remembered]:
        try:
            stamp = _stamp_of(self.path)
        except FileNotFoundError:
            # A file that was removed on purpose begins anew with the next client, not in the middle of this one.
            return self._remembered
        if stamp != self._stamp:
            self._remembered = self._read()
            self._stamp = stamp
        return self._remembered

    def _read(self) -> Remembered:
        try:
            stored = json.loads(self.path.read_text(encoding="utf-8"))
            if stored["format"] != _FORMAT:
                raise ValueError(f"unsupported format {stored['format']}, expected {_FORMAT}")
            keys = tuple(VerifierKey.parse(key) for key in stored["keys"])
            # ``scribe`` lists retired keys if only those have signed this checkpoint. They verify no other.
            retired = tuple(VerifierKey.parse(key) for key in stored.get("retired", ()))
            return Remembered(keys, Checkpoint.open(stored["checkpoint"], keys + retired))
        except (VerificationError, ValueError, KeyError, TypeError, AttributeError) as error:
            raise Undecided(
                f"{self.path} is not a valid state file ({error}): restore it, or remove it "
                "to trust the server as on first use"
            ) from error


def epoch_of(origin: str) -> int:
    """The epoch in ``scribe/ID/EPOCH``, which a restore raises; 0 for any other origin."""
    found = re.fullmatch(r"scribe/[0-9a-f]{32}/([0-9]{1,10})", origin)
    return int(found[1]) if found else 0


def earlier_origins(origin: str, keys: Sequence[VerifierKey]) -> List[str]:
    """The origins that the ledger of these keys had before it was restored as ``origin``, the newest first."""
    names = dict.fromkeys(key.name for key in keys)
    return sorted((name for name in names if 0 < epoch_of(name) < epoch_of(origin)), key=epoch_of, reverse=True)


def _stamp_of(path: Path) -> Tuple[int, int, int]:
    status = path.stat()
    return status.st_ino, status.st_size, status.st_mtime_ns


@contextmanager
def _locked(path: Path) -> Iterator[None]:
    with path.with_name(f"{path.name}.lock").open("ab") as lock:
        if fcntl:
            fcntl.flock(lock, fcntl.LOCK_EX)
        try:
            yield
        finally:
            # Closing is not enough: a child that was forked meanwhile has the file open, too.
            if fcntl:
                fcntl.flock(lock, fcntl.LOCK_UN)


def write_whole(path: Path, text: str) -> None:
    """Puts a whole file in the place of another, or leaves that."""
    draft = path.with_name(f"{path.name}.{secrets.token_hex(8)}.tmp")
    try:
        with draft.open("x", encoding="utf-8", newline="") as file:
            file.write(text)
            file.flush()
            os.fsync(file.fileno())
        draft.replace(path)
    except BaseException:
        draft.unlink(missing_ok=True)
        raise
