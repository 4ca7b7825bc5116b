"""Which ledger each server showed.

State files are named after origins, so without this a new origin would be a first contact. ``HOST%3APORT.origin`` lies
beside the default state files, and has the origin as plain text. ``scribe verify`` shares these files.
"""

from __future__ import annotations

from contextlib import contextmanager, suppress
from ipaddress import IPv6Address
from pathlib import Path
from shlex import quote
from typing import Dict, Iterator, List, Sequence

from .errors import ScribeError, Undecided
from .memory import Memory, Remembered, epoch_of, write_whole
from .transport import Server


def address_of(server: Server) -> str:
    """``HOST:PORT``, the same for all spellings of a URL."""
    host = server.host.rstrip(".")
    with suppress(ValueError):
        host = f"[{IPv6Address(host)}]"
    return f"{'127.0.0.1' if host in ('localhost', '[::1]') else host}:{server.port}"


class KnownServers:
    """The files of one client's servers."""

    def __init__(self, servers: Sequence[Server]) -> None:
        self._addresses = sorted(set(map(address_of, servers)))

    def before_restore(self, origin: str) -> List[Remembered]:
        """What the servers showed before they were restored as ``origin``. Fails if that is another ledger."""
        changed = self._changed(origin)
        if changed and epoch_of(origin) <= 1:
            raise _replaced(changed, origin)
        found = (Memory(Memory.default_path(shown)).newest() for shown in set(changed.values()))
        return [remembered for remembered in found if remembered]

    def check_descent(self, origin: str, listed: object) -> None:
        """Fails if ``origin`` is a restore of some other ledger, which contradicts nothing.

        A restore keeps its predecessors' keys among the ``listed`` ones. They are unproven, and only choose between two
        failures.
        """
        changed = self._changed(origin)
        names = {str(key).partition("+")[0] for key in listed} if isinstance(listed, list) else set()
        if changed and names.isdisjoint(changed.values()):
            raise _replaced(changed, origin)

    def all_show(self, origin: str) -> bool:
        """Whether ``origin`` is remembered for each server."""
        return self._origins() == dict.fromkeys(self._addresses, origin)

    def remember(self, origin: str) -> None:
        """Stores that all servers show ``origin``. Call it only for a verified checkpoint."""
        origins = self._origins()
        for address in self._addresses:
            if origins.get(address) != origin:
                with _file_of(address) as path:
                    write_whole(path, origin)

    def _changed(self, origin: str) -> Dict[str, str]:
        return {address: shown for address, shown in self._origins().items() if shown != origin}

    def _origins(self) -> Dict[str, str]:
        origins = {}
        for address in self._addresses:
            with _file_of(address) as path, suppress(FileNotFoundError):
                origins[address] = path.read_text(encoding="utf-8", errors="replace")
        return origins


def _replaced(changed: Dict[str, str], origin: str) -> Undecided:
    address, shown = next(iter(changed.items()))
    files = " ".join(quote(str(_path(each))) for each in changed)
    return Undecided(
        f"{address} now shows another ledger: {shown!r} was replaced by {origin!r}. If this is expected, "
        f"accept the new ledger with `rm {files}`, and make a new client"
    )


def _path(address: str) -> Path:
    return Memory.default_path(address).with_suffix(".origin")


@contextmanager
def _file_of(address: str) -> Iterator[Path]:
    path = _path(address)
    try:
        yield path
    except OSError as error:
        raise ScribeError(f"cannot use the state file {path} ({error}): set state to a writable path") from error
