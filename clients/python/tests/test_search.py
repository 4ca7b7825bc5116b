"""Searches, counts and the times that they take, against a real node."""

import json
import math
from datetime import date, datetime, timedelta, timezone
from secrets import token_hex
from typing import Any, Callable, Dict, List
from urllib import request as http

import pytest
from conftest import Connect
from nodes import Node

from scribe_ledger import AsyncClient, Count, ScribeError, Search, ServerError, VerificationError, quote
from scribe_ledger.blocking import BlockingTransport, run
from scribe_ledger.times import EPOCH, Time, parse_time
from scribe_ledger.transport import Answer, Request, Server


@pytest.fixture
def stream() -> str:
    return f"search-{token_hex(4)}"


@pytest.mark.parametrize("verify", [False, True])
def test_a_search_pages_in_both_directions(connect: Connect, node: Node, stream: str, verify: bool) -> None:
    ledger = connect(node.url, verify=verify)
    first = ledger.append(stream, [json.dumps({"n": n, "user": "José" if n % 3 else "ann"}) for n in range(60)]).seq
    ledger.append(f"{stream}.other", ['{"user":"José"}'])
    query = f'{{stream="{stream}"}} | json | user="José"'
    expected = [event for event in ledger.events(stream) if (event.seq - first) % 3]

    assert list(ledger.search(query, page=7)) == expected
    assert list(ledger.search(query, order="desc", since="1h", page=7)) == expected[::-1]
    assert list(ledger.search(query, order="desc", limit=10, page=7)) == expected[:-11:-1]
    assert list(ledger.search(query, start=first + 2, end=first + 5, order="desc", page=1)) == expected[2:0:-1]
    assert list(ledger.search(query, until="1h")) == []
    assert list(ledger.search(query, since="2200-01-01", order="desc")) == []
    assert list(ledger.search(query, limit=0)) == []


def _send(method: str, url: str, document: object) -> None:
    request = http.Request(url, json.dumps(document).encode(), {"Content-Type": "application/json"}, method=method)
    http.urlopen(request).close()


def test_searches_and_counts_share_a_view_and_go_by_arrival(connect: Connect, node: Node, stream: str) -> None:
    ledger = connect(node.url, verify=True)
    entries = {"stream": {"app": "api"}, "values": [["1600000000000000000", '{"user":"ann"}']]}
    _send("PUT", f"{node.url}/api/v1/streams/{stream}", {"time_field": "time"})
    _send("POST", f"{node.url}/api/v1/events/{stream}/loki/api/v1/push", {"streams": [entries]})

    def matches(stages: str, **options: Any) -> List[int]:
        query = f'{{stream="{stream}", app="api"}} {stages}'
        metric = f"sum(count_over_time({query} [1h]))"
        events = list(ledger.search(query, since="1h", **options))
        return [
            len(events),
            len(ledger.count(metric, **options)),
            len(ledger.count_range(metric, step="7m", **options)),
        ]

    assert matches('|= "api"') == matches('| json | user="ann"', view="line") == [1, 1, 1]
    assert matches('|= "api"', view="line") == matches('| json | user="ann"') == [0, 0, 0]


def test_a_search_takes_a_time_zone_and_keeps_warnings(connect: Connect, node: Node, stream: str) -> None:
    ledger, selector = connect(node.url), f'{{stream="{stream}"}}'
    ledger.append(stream, ['{"at":"2024-07-29 14:30:00","user":{"name":"ann"}}'] * 2)
    zoned = ledger.search(selector, until="2024-07-29T13:00Z", time_field="at", time_zone="Europe/Berlin", page=1)
    assert (len(list(zoned)), zoned.warnings) == (2, [])
    misspelled = ledger.search(selector + ' | json | name!="ann"', page=1)
    assert len(list(misspelled)) == 2
    assert ["user_name" in warning for warning in misspelled.warnings] == [True]


def test_a_count_need_not_be_finite(connect: Connect, node: Node) -> None:
    queries = ["vector(10) ^ 999", "0 - vector(10) ^ 999", "vector(0) / 0"]
    high, low, undefined = (connect(node.url).count(query)[0].value for query in queries)
    assert (high, low, math.isnan(undefined)) == (math.inf, -math.inf, True)


def test_quoted_text_finds_itself_however_it_is_escaped(connect: Connect, node: Node, stream: str) -> None:
    ledger = connect(node.url)
    texts = ['" or "', "back\\slash`", "line\nfeed\x00\x7f", "\u202e😀 &+%"]
    ledger.append(stream, [json.dumps({"text": text}) for text in texts])
    for text in texts:
        for stage in ("|= ", "| json | text="):
            (found,) = ledger.search(f'{{stream="{stream}"}} {stage}{quote(text)}')
            assert json.loads(found.text) == {"text": text}


@pytest.mark.parametrize("order", ["asc", "desc"])
def test_events_without_the_time_field_are_counted(connect: Connect, node: Node, stream: str, order: Any) -> None:
    ledger = connect(node.url, verify=True)
    days = [f'{{"at":"2020-01-{day:02}T00:00:00.000500Z"}}' for day in range(1, 10)]
    ledger.append(stream, [event for day in days for event in (day, "{}")])
    since, until = "2020-01-03T00:00:00.0004Z", "2020-01-07"
    search = ledger.search(f'{{stream="{stream}"}}', time_field="at", since=since, until=until, order=order, page=1)
    assert sorted(event.text for event in search) == days[2:6]
    assert search.without_time == len(days)


def test_counts_by_group_and_over_time(connect: Connect, node: Node, stream: str) -> None:
    ledger = connect(node.url)
    ledger.append(stream, ['{"verb":"get"}'] * 3 + ['{"verb":"list"}'])
    query = f'sum by (verb) (count_over_time({{stream="{stream}"}} | json [1m]))'
    arrival = EPOCH + timedelta(milliseconds=next(ledger.events(stream)).timestamp_ms)
    half = timedelta(seconds=30)

    counts = sorted(ledger.count(query, time=arrival + half), key=lambda count: count.value)
    assert counts == [Count({"verb": "list"}, 1), Count({"verb": "get"}, 3)]
    assert ledger.count(query, time="1h") == []
    (series,) = ledger.count_range(f"{query} > 1", since=arrival - half, until=arrival + 5 * half, step="1m")
    assert (series.labels, series.samples) == ({"verb": "get"}, [(arrival + half, 3)])
    assert len(ledger.count_range(query, since="30s", step="1m")) == 2, "the last step is not left out"
    with pytest.raises(ValueError, match="search"):
        ledger.count_range(f'{{stream="{stream}"}}')


def test_a_bad_query_raises_the_message_of_the_server(connect: Connect, node: Node) -> None:
    ledger = connect(node.url)
    query = '{stream="a"} | line_format "{{ upper .a }}"'
    with pytest.raises(ServerError, match=r"upper") as searched:
        next(ledger.search(query))
    with pytest.raises(ServerError, match=r"upper") as counted:
        ledger.count(f"count_over_time({query} [1m])")
    assert (searched.value.status, counted.value.status) == (400, 400)


Lie = Callable[[Dict[str, Any]], None]


class _Lying(BlockingTransport):
    """Changes the next page of a search for each of ``lies``."""

    def __init__(self, lies: List[Lie]) -> None:
        super().__init__()
        self._lies = lies

    async def exchange(self, server: Server, request: Request, timeout: float) -> Answer:
        answer = await super().exchange(server, request, timeout)
        if "query=" not in request.path or not self._lies:
            return answer
        page = json.loads(answer.body)
        self._lies.pop()(page)
        return Answer(answer.status, answer.headers, json.dumps(page).encode())


@pytest.mark.parametrize("order", ["asc", "desc"])
def test_a_changed_page_is_refused_and_can_be_fetched_again(node: Node, stream: str, tmp_path: Any, order: Any) -> None:
    lies: List[Lie] = []
    ledger = AsyncClient(node.url, verify=True, state=tmp_path / "state.json", transport=_Lying(lies))
    run(ledger.append(stream, list("abcdef")))
    search = Search(ledger.search(f'{{stream="{stream}"}}', order=order, page=2))
    found = [next(search), next(search)]
    refused: List[Lie] = [
        lambda page: page["records"][0].update(value="forged"),
        lambda page: page["records"].reverse(),
        lambda page: page.update(records=page["records"][:1] * 2),
    ]
    for lie in refused:
        lies.append(lie)
        with pytest.raises(VerificationError):
            next(search)
    lies.append(lambda page: page.update(records=[], next=page["next"] + (-2 if order == "asc" else 2)))
    with pytest.raises(ScribeError, match="cannot resume"):
        next(search)
    assert "".join(event.text for event in [*found, *search]) == ("abcdef" if order == "asc" else "fedcba")
    run(ledger.close())


def test_times_may_be_short_or_relative() -> None:
    midnight = datetime(2026, 1, 1, tzinfo=timezone.utc)
    same: List[Time] = ["2026-01-01", "2026-01-01T00:00Z", "2026-01-01 02:00+02:00", "2026-01-01t00:00:00.0z"]
    assert {parse_time(time) for time in [*same, date(2026, 1, 1)]} == {midnight}
    ago = timedelta(minutes=90)
    before = datetime.now(timezone.utc)
    assert before - ago <= parse_time("1h30m") <= parse_time(ago) <= parse_time("now") - ago
    assert parse_time("999999999y").year == 1970
    for wrong in ("2026-01-01T14:00", "2026-02-30", "1700000000", "-1h", "1 hour", "", -ago):
        with pytest.raises(ValueError, match=r"time|day|duration"):
            parse_time(wrong)


@pytest.mark.parametrize(
    "wrong",
    [{"order": "up"}, {"limit": -1}, {"page": 0}, {"start": "1h"}, {"since": 5}, {"view": "raw"}, {"time_zone": "UTC"}],
)
def test_bad_arguments_are_refused_before_any_request(connect: Connect, nobody: str, wrong: Dict[str, Any]) -> None:
    with pytest.raises(ValueError, match=next(iter(wrong)).replace("since", "time")):
        connect(nobody).search('{stream="a"}', **wrong)
