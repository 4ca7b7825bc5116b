"""Tells the caller why an answer may not be the one that was meant.

The server makes the warnings about a query. This module passes them on, and finds out whether the streams of a call
have a time field.
"""

from __future__ import annotations

import re
import sys
import warnings
from time import monotonic
from types import FrameType
from typing import Any, Awaitable, Callable, Dict, Iterable, List, Literal, Mapping, Optional, Type

from .errors import QueryWarning, ScribeError, ServerError
from .records import read_json

#: What times apply to: when an event arrived, or its own time, in the time field of its stream.
By = Literal["arrival", "time"]
#: What a query sees of a wrapped or pushed entry: the stored event, or its log line with labels and metadata.
View = Literal["stored", "line"]

#: The settings of streams, by a stream's name, or by a prefix and ``*``.
_Settings = Dict[str, Dict[str, Any]]

_SETTINGS_KEPT_SECONDS = 10.0

_STRING = r'"(?:[^"\\]|\\.)*"|`[^`]*`'
_STRING_OR_COMMENT = re.compile(rf"{_STRING}|#.*")
# The next two apply to an outline, in which each string is `"`, and its number among the strings.
_SELECTOR = re.compile(r"\{[^{}]*\}")
_STREAM_MATCHER = re.compile(r'[{,]\s*stream\s*(=~?)\s*"(\d+)')
_NAME_OR_PREFIX = re.compile(r"([\w-]*)(\.[*+])?")
#: These values of ``stream`` also select a pushed label, in any stream.
_OUTPUTS = {"stdout", "stderr"}


def check_choices(by: Optional[By], view: Optional[View], time_field: Optional[str], time_zone: Optional[str]) -> None:
    """Raises ``ValueError`` for options of a search or count that are unknown, or do not go together."""
    if view not in (None, "stored", "line"):
        raise ValueError(f'view must be "stored" or "line", not {view!r}')
    if by not in (None, "arrival", "time"):
        raise ValueError(f'by must be "arrival" or "time", not {by!r}')
    if time_zone and not time_field:
        raise ValueError("time_zone needs time_field")
    if time_field and by == "arrival":
        raise ValueError('by="arrival" cannot be combined with time_field')


def read_warnings(document: Mapping[str, Any]) -> List[str]:
    """The server's warnings in a page or a count."""
    given = document.get("warnings", [])
    if not (isinstance(given, list) and all(isinstance(warning, str) for warning in given)):
        raise ScribeError("the response has invalid warnings")
    return given


def kind_of(warning: str) -> str:
    """A warning without its example, which changes from page to page."""
    return warning.partition(":")[0]


def warn(texts: Iterable[str], category: Type[Warning] = QueryWarning) -> None:
    """Issues a warning for each, at the line of the program that has called this package."""
    frame: Optional[FrameType] = sys._getframe()
    level = 1
    while frame and frame.f_globals.get("__package__") == __package__:
        frame, level = frame.f_back, level + 1
    for text in texts:
        # A warning can quote an event, whose sender must not steer a terminal.
        warnings.warn("".join(c if c.isprintable() else ascii(c)[1:-1] for c in text), category, level)


async def find_timed_stream(get: Callable[[str], Awaitable[bytes]], query: str) -> Optional[str]:
    """A stream or pattern with a time field that the query may select. It decides an answer, so nothing is cached."""
    strings: List[str] = []

    def numbered(found: re.Match[str]) -> str:
        strings.append(found[0][1:-1])
        return " " if found[0].startswith("#") else f'"{len(strings) - 1} '

    selector = _SELECTOR.search(_STRING_OR_COMMENT.sub(numbered, query))
    settings = _read_settings(await get("/api/v1/streams?consistency=linearizable"))
    return _first_timed(settings, _streams_of(selector[0] if selector else "", strings))


class Defaults:
    """Warns of a read by arrival in a stream that has a time field. ``get`` reads a path in one short attempt."""

    def __init__(self, get: Callable[[str], Awaitable[bytes]]) -> None:
        self._get = get
        self._settings: _Settings = {}
        self._expiry = -float("inf")

    async def of_range(self, stream: str) -> List[str]:
        """The warnings for a read of a stream's events between two times."""
        if monotonic() >= self._expiry:
            await self._refresh()
        if not _first_timed(self._settings, [stream]):
            return []
        return [
            f"events() applies since and until to the arrival, but scribe search uses the time field of stream {stream}"
            '. Call search() with by="time" to match it, or pass by="arrival" to silence this warning'
        ]

    async def _refresh(self) -> None:
        """A server that cannot tell costs only the warnings."""
        expiry = monotonic() + _SETTINGS_KEPT_SECONDS
        try:
            self._settings = _read_settings(await self._get("/api/v1/streams?consistency=stale"))
        except ServerError as error:
            # Each refusal would be another record in the audit log.
            expiry = float("inf") if error.status == 403 else expiry
        except ScribeError:
            pass
        self._expiry = expiry


def _read_settings(body: bytes) -> _Settings:
    try:
        return {str(each["pattern"]): dict(each) for each in read_json(body)["settings"]}
    except (KeyError, TypeError, ValueError) as error:
        raise ScribeError(f"the response has invalid settings of streams: {error!r}") from error


def _first_timed(settings: _Settings, streams: List[str]) -> Optional[str]:
    """The first name or pattern that gives one of these streams a time field."""
    return next((name for each in streams for name, own in _settings_of(settings, each) if own.get("time_field")), None)


def _streams_of(selector: str, strings: List[str]) -> List[str]:
    """Names, and prefixes with ``*``, that cover all streams of a selector. No regular expression of a query is run."""
    matchers = sorted((operator, strings[int(number)]) for operator, number in _STREAM_MATCHER.findall(selector))
    if not matchers:
        return ["*"]
    operator, text = matchers[0]
    if "\\" in text or _OUTPUTS.intersection(text.split("|")):
        return ["*"]
    if operator == "=":
        return [text]
    choices = [_NAME_OR_PREFIX.fullmatch(choice) for choice in text.split("|")]
    return [choice[1] + ("*" if choice[2] else "") for choice in choices if choice] if all(choices) else ["*"]


def _settings_of(settings: _Settings, streams: str) -> List[tuple[str, Dict[str, Any]]]:
    """The settings that can count for a name or a prefix. A name wins over a prefix, and a longer prefix wins, too."""
    start = streams.removesuffix("*")
    around = [pattern for pattern in settings if pattern.endswith("*") and start.startswith(pattern[:-1])]
    winner = streams if streams in settings else max(around, key=len, default=None)
    within = [pattern for pattern in settings if streams != start and pattern.startswith(start)]
    found = [(pattern, settings[pattern]) for pattern in within]
    return found + ([] if winner is None else [(streams if streams == start else winner, settings[winner])])
