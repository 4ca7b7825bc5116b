"""Seeded questions as users ask them: a generated pipeline or a usual mistake, in a list or a metric, over a period."""

from __future__ import annotations

import json
import random
from collections.abc import Iterator
from typing import NamedTuple

from logql.cases import VALUES
from logql.store import LONG_AGO, selectors

ORDERS = "orders"
AMOUNTS = ["900.00", "12.50", "7", "1,200.00", "1 200", "1.200,00"]
# Each has the stages after the selector, what to add to the selector, and a word that the warning has to have.
MISTAKES = {
    "a misspelt field": ('| json | usr="ann"', "", "did you mean user"),
    "a misspelt field that is negated": ('| json | usr!="ann"', "", "did you mean user"),
    "no parser": ('| user="ann"', "", "| json"),
    "a field in the selector": ("", ', user="ann"', "not a label"),
    "a value in an array": ('| json | tags="gift"', "", "tags[*]"),
    "a value in another case": ('| json | user="ANN"', "", "ann"),
    "a comparison of numbers with separators": ("| json | amount>1000", "", "amount"),
}
# Mistakes that are asked in one form each: the stages, and a word of the warning.
RARER_MISTAKES = {
    "a field of the JSON within a string": ('| json | coupon="spring"', "within note"),
    "two names outside ASCII that become one": ('| json | ___="ann"', "one hides the other"),
}
# Mistakes that make a query invalid: the stages, the metric around them, and a word that the reason has to have.
REFUSED = {
    "single quotes": ("| json | user='ann'", "", "quote"),
    "a string without its end": ('|= "ann', "", "string"),
    "a name outside ASCII": ('| json | Имя="ann"', "", "ASCII"),
    "a limit as a stage": ("| json | limit 10", "", "--limit"),
    "a count without a window": ("", "sum(count_over_time(LOG))", "[5m]"),
    "a percentile without unwrap": ("| json", "quantile_over_time(0.99, LOG [RANGE])", "unwrap"),
}
METRICS = [
    "sum(count_over_time(LOG [RANGE]))",
    "sum by (level) (count_over_time(LOG [RANGE]))",
    "sum by (level) (rate(LOG [RANGE]))",
    "100 * sum(bytes_over_time(LOG [RANGE]))",
    "sum(sum_over_time(LOG | unwrap status [RANGE]))",
    "quantile_over_time(0.99, LOG | unwrap status [RANGE]) by ()",
    "max_over_time(LOG | unwrap duration(took) [RANGE]) by (level)",
]
SUM_OF_AMOUNTS = "sum(sum_over_time(LOG | unwrap amount [RANGE]))"
COMMENTS = ["# failed logins\n", '# was: {stream="other"} |= "it\'s"\n\n', "  "]


class Question(NamedTuple):
    """A query, and a period in seconds that includes its start. A metric's window is that period."""

    query: str
    # The selector without a mistake, and its only stream.
    selector: str
    stream: str
    is_metric: bool
    since: int
    until: int
    # What a warning or a refusal has to say, unless the query is fine.
    warning: str


def order(draw: random.Random, number: int) -> str:
    """A line on which each of the mistakes can be made."""
    fields = {"id": number, "user": ("ann", "bob")[number % 2], "level": draw.choice(VALUES["level"])}
    more = {"amount": AMOUNTS[number % len(AMOUNTS)], "tags": ["gift", "new"], "note": '{"coupon":"spring"}'}
    return json.dumps(fields | more | {"Имя": "ann", "Тип": "gift"}, ensure_ascii=False)


def questions(
    draw: random.Random, cases: list[tuple[str, list[str]]], lines: int, arrivals: tuple[int, int]
) -> Iterator[Question]:
    """Yield each case in one form, and each usual mistake in all. Plain lines go by their period of `arrivals`."""

    def ask(kind: str, form: int, stages: str, metric: str, matcher: str = "", warning: str = "") -> Question:
        selector = selectors(kind)[form]
        # An event lies on each end of the period. A period with a mistake is long enough to show it.
        first, last = sorted(draw.sample(range(lines), 2)) if not warning else (draw.randrange(8), lines - 8)
        since, until = (LONG_AGO + first, LONG_AGO + last) if form else arrivals
        log = f"{selector[:-1]}{matcher}}} {stages}".strip()
        query = (metric or "LOG").replace("RANGE", f"{until - since}s").replace("LOG", log)
        if draw.random() < 0.25:
            query = draw.choice([*(comment + query for comment in COMMENTS), f"{query} # for Monday"])
        stream = selector.split('"')[1] if selector.startswith("{stream") else "pushed"
        return Question(query, selector, stream, bool(metric), since, until, warning)

    forms = range(len(selectors(ORDERS)))
    for form in forms:
        for stages, matcher, warning in MISTAKES.values():
            yield ask(ORDERS, form, stages, draw.choice(["", "", METRICS[0]]), matcher, warning)
        yield ask(ORDERS, form, "| json", SUM_OF_AMOUNTS, warning="amount")
        yield ask(ORDERS, form, '| json | user="ann"', draw.choice(["", METRICS[0]]))
    for stages, warning in RARER_MISTAKES.values():
        yield ask(ORDERS, draw.choice(forms), stages, "", warning=warning)
    for stages, metric, reason in REFUSED.values():
        yield ask(ORDERS, draw.choice(forms), stages, metric, warning=reason)
    # A true zero, about which nothing may warn.
    for metric in ("", METRICS[0]):
        yield ask(ORDERS, draw.choice(forms), '| json | user="zoe"', metric)
    for number, metric in enumerate(METRICS):
        yield ask("json", forms[-1 - number % len(forms)], "| json", metric)
    for kind, pipeline in cases:
        yield ask(kind, draw.choice(forms), " ".join(pipeline), draw.choice(["", draw.choice(METRICS)]))
