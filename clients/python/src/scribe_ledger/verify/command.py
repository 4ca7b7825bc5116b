"""Flags, output and exit codes."""

from __future__ import annotations

import json
import re
import sys
from argparse import ArgumentParser, ArgumentTypeError, Namespace, RawDescriptionHelpFormatter
from contextlib import suppress
from decimal import Decimal
from pathlib import Path
from time import time
from typing import Any, Callable, Dict, Iterator, List, Optional, Sequence, TextIO, Tuple, TypeVar

from ..errors import Undecided, VerificationError
from ..proof import Checkpoint, Quorum, VerifierKey, WitnessKey
from ..proof.stream import field, parse_object
from ..streams import check_name
from ..times import EPOCH, MILLISECOND, duration_ms, parse_time
from .bundle import LEAVES, MANIFEST, PROOF, Bound, read_manifest
from .clock import counted
from .verdict import Asked, judge
from .versions import WITHIN_MS

T = TypeVar("T")

_FILE_BYTES_MAX = 1 << 20
_EXIT_CODES = """exit codes:
  0  verified
  1  verification failed: data is damaged, missing, or differs from what was signed or requested
  2  invalid arguments, or no evidence in DIR
  3  cannot tell: nothing was found wrong, but the proof is incomplete"""


def main(arguments: Optional[Sequence[str]] = None) -> int:
    """Verifies a bundle, prints the verdict and returns the exit code. Wrong use raises ``SystemExit(2)``."""
    parser = _parser()
    flags = parser.parse_args(arguments)
    try:
        asked = _asked(flags)
    except ValueError as error:
        parser.error(str(error))
    try:
        if not flags.dir.is_dir():
            advice = "if it is an archive, unpack it first" if flags.dir.exists() else "it does not exist"
            parser.error(f"{_printable(str(flags.dir))} is not a directory: {advice}")
        if not any((flags.dir / name).exists() for name in (MANIFEST, LEAVES, PROOF)):
            parser.error(f"{_printable(str(flags.dir))} has no {MANIFEST}: pass an `export --evidence` directory")
        manifest = read_manifest(flags.dir)
        if manifest.version == 1 and (flags.after or flags.within is not None):
            parser.error("--after and --within need evidence of version 2: export it with --digests")
        verdict, headline, not_proven, removals, in_brief = judge(flags.dir, manifest, asked)
    except Undecided as error:
        return _refuse(flags, None, error.why)
    except VerificationError as error:
        return _refuse(flags, False, error.why)
    except OSError as error:
        return _refuse(flags, None, f"cannot read the evidence: {error}")
    if flags.format == "json":
        print(json.dumps(verdict))
    elif verdict["verified"]:
        _say(sys.stdout, [headline])
        for section in in_brief or [["Not proven:", *not_proven], ["Details:", *_details(verdict), *removals]]:
            _say(sys.stdout, section)
    if not verdict["verified"]:
        _say(sys.stderr, [verdict["problem"]])
    return 0 if verdict["verified"] else 3


def _parser() -> ArgumentParser:
    parser = ArgumentParser(
        prog="python -m scribe_ledger.verify",
        description="Verify the evidence of `scribe export --evidence`, without a server.",
        epilog=_EXIT_CODES,
        formatter_class=RawDescriptionHelpFormatter,
        allow_abbrev=False,
    )
    parser.add_argument("dir", metavar="DIR", type=Path, help="the directory of the evidence")

    def flag(name: str, metavar: str, parse: Callable[[str], Any], help: str, repeats: bool = False) -> None:
        more: Dict[str, Any] = {"action": "append", "default": []} if repeats else {}
        help += "; repeatable" if repeats else ""
        parser.add_argument(name, metavar=metavar, type=_explained(parse), help=help, **more)

    flag("--key", "VKEY", VerifierKey.parse, "a trusted key of the ledger, name+id+base64", repeats=True)
    flag("--keys", "FILE", _read_keys, "file of trusted public keys, saved from /api/v1/keys")
    flag("--stream", "NAME", check_name, "require evidence for this stream")
    flag("--since", "TIME|SEQ", _bound, "require complete evidence from this time or position (inclusive)")
    flag("--until", "TIME|SEQ", _bound, "require complete evidence up to this time or position (exclusive)")
    flag("--after", "HASH", _hash, "require the evidence to continue the earlier bundle with this `ends` hash")
    flag("--checkpoint", "FILE", _read_checkpoint, "require consistency with this saved checkpoint", repeats=True)
    flag("--witness", "VKEY", WitnessKey.parse, "the key of a witness whose cosignature is required", repeats=True)
    flag("--quorum", "N", int, "how many cosignatures are required; all by default")
    flag("--within", "DURATION", _duration_ms, "how soon witnesses must have seen each event; 2d by default")
    flag("--accept-removals", "SEQ", _position, "accept removals by policies and erasure requests up to this position")
    parser.add_argument("--format", choices=("table", "json"), default="table", help="output format")
    return parser


def _asked(flags: Namespace) -> Asked:
    if not flags.witness and (flags.quorum is not None or flags.within is not None):
        raise ValueError("--quorum and --within need --witness")
    if flags.until and flags.until != flags.since and flags.until.is_at_most(flags.since):
        raise ValueError(f"--since ({flags.since}) is after --until ({flags.until}): swap them")
    listed, retired = flags.keys or ([], None)
    return Asked(
        keys=[*flags.key, *listed],
        retired=retired,
        stream=flags.stream,
        since=flags.since,
        until=flags.until,
        after=flags.after,
        checkpoints=flags.checkpoint,
        quorum=Quorum(flags.witness, flags.quorum) if flags.witness else None,
        within_ms=WITHIN_MS if flags.within is None else flags.within,
        now_ms=int(time() * 1000),
        accept_removals=flags.accept_removals,
    )


def _explained(parse: Callable[[str], T]) -> Callable[[str], T]:
    """``argparse`` shows the reason only of its own error type."""

    def parsed(text: str) -> T:
        try:
            return parse(text)
        except (VerificationError, ValueError, OverflowError, OSError) as error:
            raise ArgumentTypeError(_printable(str(error))) from error

    return parsed


def _read(path: str) -> bytes:
    with open(path, "rb") as file:
        data = file.read(_FILE_BYTES_MAX + 1)
    if not 0 < len(data) <= _FILE_BYTES_MAX:
        raise ValueError(f"{path} is empty, or larger than {_FILE_BYTES_MAX} bytes")
    return data


def _read_keys(path: str) -> Tuple[List[VerifierKey], Optional[List[VerifierKey]]]:
    document = parse_object(_read(path))
    keys = [VerifierKey.parse(str(key)) for key in field(document, "keys", list)]
    if not keys:
        raise ValueError(f"{path} lists no keys")
    if document.get("retired") is None:
        return keys, None
    return keys, [VerifierKey.parse(str(key)) for key in field(document, "retired", list)]


def _read_checkpoint(path: str) -> Checkpoint:
    return Checkpoint.hearsay(_read(path).decode())


def _bound(text: str) -> Bound:
    text = text.strip()
    if text.isascii() and text.isdigit():
        return Bound(int(text), is_time=False)
    with suppress(ValueError):
        return Bound(max(int(time() * 1000) - _duration_ms(text.removeprefix("-").removesuffix(" ago")), 0), True)
    time_ms = (parse_time(text) - EPOCH) // MILLISECOND
    if time_ms < 0:
        raise ValueError("expected a time after 1970")
    return Bound(time_ms, is_time=True)


def _position(text: str) -> int:
    if not (re.fullmatch("[0-9]{1,20}", text) and int(text) < 2**64):
        raise ValueError("expected the position of a record")
    return int(text)


def _duration_ms(text: str) -> int:
    if match := re.fullmatch(r"(\d+(?:\.\d+)?)(ms|[smhdwy])?", text, re.ASCII):
        return int(Decimal(match[1]) * duration_ms(f"1{match[2] or 's'}"))
    return duration_ms(text)


def _hash(text: str) -> str:
    if not re.fullmatch("[0-9a-f]{64}", text):
        raise ValueError("invalid hash: expected 64 lower-case hex digits")
    return text


def _refuse(flags: Namespace, verified: Optional[bool], problem: str) -> int:
    if flags.format == "json":
        print(json.dumps({"verified": verified, "problem": problem}))
    _say(sys.stderr, [problem if verified is None else f"verification failed: {problem}"])
    return 3 if verified is None else 1


def _details(verdict: Dict[str, Any]) -> Iterator[str]:
    what = "the stream's events" if verdict["stream"] else "the records"
    lost = ", except for any lost in the restore" if verdict["restored"] else ""
    first, last = verdict["start"], verdict["end"] - 1
    if first > last:
        yield f"the range is empty, at ledger position {first}"
    else:
        yield f"{what} within ledger positions {first} to {last} are unchanged, in order and complete{lost}"
    for name, sentence in [
        ("complete_after", "complete after {}"),
        ("complete_before", "complete before {}"),
        ("ledger_start", "the ledger began at {}"),
        ("restored", "the ledger was RESTORED at {}, which may have lost earlier records"),
        ("begins", "begins {}"),
        ("ends", "ends {}: pass this as --after with the next evidence"),
        ("fixed", "records covered by your checkpoint: {}"),
        ("witnessed", "witnessed at {}"),
        ("stretch_secs", "every part of the range was cosigned within {} s"),
    ]:
        if verdict[name] is not None:
            yield sentence.format(verdict[name])
    if verdict["closed_by_checkpoint"] is not None:
        yield f"your checkpoint {'covers' if verdict['closed_by_checkpoint'] else 'does not cover'} the whole range"
    for sender, count in (verdict["senders"] or {}).items():
        yield counted(count, "event") + (f" sent by {sender!r}" if sender else " without a sender")
    yield f"checkpoint: {counted(verdict['size'], 'record')} of {verdict['origin']}, root {verdict['root']}"
    for key in verdict["signers"]:
        yield f"signed by {key}" + (", which is retired" if key in (verdict["retired"] or ()) else "")
    yield from (f"cosigned by {name}" for name in verdict["cosigners"])


def _say(out: TextIO, lines: Sequence[str]) -> None:
    # A console may lack some characters, as on Windows.
    encoding = out.encoding or "ascii"
    print("\n  ".join(map(_printable, lines)).encode(encoding, "backslashreplace").decode(encoding), file=out)


def _printable(text: str) -> str:
    """Text from a bundle must not move the cursor, or add a line to the verdict."""
    return "".join(each if each.isprintable() else each.encode("unicode_escape").decode() for each in text)
