"""Counts events by a LogQL metric query, through Loki's ``query`` and ``query_range``. Counts are never verified."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Any, Dict, Iterable, List, Optional, Tuple, TypeVar

from .advice import By, View, check_choices, read_warnings, warn
from .errors import ScribeError
from .records import read_json, with_query
from .stream_reads import Call
from .times import EPOCH, MILLISECOND, Duration, Time, duration_ms, format_just_before, format_time, parse_time
from .transport import Request

T = TypeVar("T")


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


class Results(List[T]):
    """The list of a metric query's groups."""

    def __init__(self, groups: Iterable[T] = (), warnings: Iterable[str] = ()) -> None:
        super().__init__(groups)
        #: Advice, such as on values that a sum has left out. Each is also a ``QueryWarning``.
        self.warnings = list(warnings)


@dataclass(frozen=True)
class Metric:
    """A metric query, with what it sees and the time that it counts by."""

    query: str
    view: Optional[View]
    by: Optional[By]
    time_field: Optional[str]
    time_zone: Optional[str]

    def __post_init__(self) -> None:
        check_choices(self.by, self.view, self.time_field, self.time_zone)

    def window_end(self, time: Optional[Time]) -> Optional[str]:
        """Own times are often whole seconds, and an event at midnight belongs to the day that begins then. So their
        window excludes its end, as in ``scribe search``. With ``by="arrival"`` it includes it, as in Loki."""
        return format_just_before(time) if self.by != "arrival" and time is not None else format_time(time)


async def read_counts(call: Call, metric: Metric, time: Optional[Time]) -> Results[Count]:
    """See :meth:`AsyncClient.count`."""
    result = await _result(call, metric, "query", time=metric.window_end(time))
    try:
        return Results((Count(dict(item["metric"]), _sample(*item["value"])[1]) for item in result), result.warnings)
    except (KeyError, TypeError, ValueError, OverflowError) as error:
        raise ScribeError(f"the response has an invalid count: {error!r}") from error


async def read_series(
    call: Call, metric: Metric, since: Time, until: Optional[Time], step: Optional[Duration]
) -> Results[Series]:
    """See :meth:`AsyncClient.count_range`."""
    every = None if step is None else f"{duration_ms(step)}ms"
    first, last = parse_time(since), parse_time("now" if until is None else until)
    if step is not None and (length := duration_ms(step) * MILLISECOND) and first < last:
        # The last step may end later, or its events would be in no sample.
        last += (first - last) % length
    start, end = metric.window_end(first), metric.window_end(None if until is None and step is None else last)
    result = await _result(call, metric, "query_range", start=start, end=end, step=every)
    try:
        series = [Series(dict(item["metric"]), [_sample(*each) for each in item["values"]]) for item in result]
    except (KeyError, TypeError, ValueError, OverflowError) as error:
        raise ScribeError(f"the response has an invalid series: {error!r}") from error
    return Results(series, result.warnings)


async def _result(call: Call, metric: Metric, route: str, **times: Optional[str]) -> Results[Any]:
    reading = {"view": metric.view or "line", "by": metric.by or "time"}
    field = {"time_field": metric.time_field or None, "time_zone": metric.time_zone or None}
    path = with_query(f"/api/loki/api/v1/{route}", query=metric.query, **reading, **field, **times)
    document = read_json((await call(Request("GET", path))).body)
    data = document.get("data")
    if not (isinstance(data, dict) and isinstance(data.get("result"), list)):
        raise ScribeError("the response has no result")
    if data.get("resultType") == "streams":
        raise ValueError("this query selects events: pass it to search(), or count with count_over_time(QUERY [1h])")
    result = Results(data["result"], read_warnings(document))
    warn(result.warnings)
    return result


def _sample(seconds: float, value: str) -> Tuple[datetime, float]:
    return EPOCH + timedelta(seconds=seconds), float(value)
