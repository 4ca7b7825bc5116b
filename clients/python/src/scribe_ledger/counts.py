"""Counts events by a LogQL metric query, through Loki's ``query`` and ``query_range``. Counts are never verified."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Any, Dict, List, Optional, Tuple

from .errors import ScribeError
from .records import read_json, with_query
from .search import View, check_view
from .stream_reads import Call
from .times import EPOCH, MILLISECOND, Duration, Time, duration_ms, format_time, parse_time
from .transport import Request


@dataclass(frozen=True)
class Count:
    """The value of one group at one time."""

    labels: Dict[str, str]
    value: float


@dataclass(frozen=True)
class Series:
    """The values of one group over time, oldest first. A window without events has no sample."""

    labels: Dict[str, str]
    samples: List[Tuple[datetime, float]]


async def read_counts(call: Call, query: str, time: Optional[Time], view: View) -> List[Count]:
    """See :meth:`AsyncClient.count`."""
    result = await _result(call, "query", view, query=query, time=format_time(time))
    try:
        return [Count(dict(item["metric"]), _sample(*item["value"])[1]) for item in result]
    except (KeyError, TypeError, ValueError, OverflowError) as error:
        raise ScribeError(f"the response has an invalid count: {error!r}") from error


async def read_series(
    call: Call, query: str, since: Time, until: Optional[Time], step: Optional[Duration], view: View
) -> List[Series]:
    """See :meth:`AsyncClient.count_range`."""
    every = None if step is None else f"{duration_ms(step)}ms"
    first, last = parse_time(since), parse_time("now" if until is None else until)
    if step is not None and (length := duration_ms(step) * MILLISECOND) and first < last:
        # The last step may end later, or its events would be in no sample.
        last += (first - last) % length
    start, end = format_time(first), format_time(None if until is None and step is None else last)
    result = await _result(call, "query_range", view, query=query, start=start, end=end, step=every)
    try:
        return [Series(dict(item["metric"]), [_sample(*each) for each in item["values"]]) for item in result]
    except (KeyError, TypeError, ValueError, OverflowError) as error:
        raise ScribeError(f"the response has an invalid series: {error!r}") from error


async def _result(call: Call, route: str, view: View, **parameters: Optional[str]) -> List[Any]:
    check_view(view)
    # Loki's routes have other defaults than a search, and a count has to agree with the search.
    path = with_query(f"/api/loki/api/v1/{route}", view=view, by="arrival", **parameters)
    data = read_json((await call(Request("GET", path))).body).get("data")
    if not (isinstance(data, dict) and isinstance(data.get("result"), list)):
        raise ScribeError("the response has no result")
    if data.get("resultType") == "streams":
        raise ValueError("this query selects events: pass it to search(), or count with count_over_time(QUERY [1h])")
    return list(data["result"])


def _sample(seconds: float, value: str) -> Tuple[datetime, float]:
    return EPOCH + timedelta(seconds=seconds), float(value)
