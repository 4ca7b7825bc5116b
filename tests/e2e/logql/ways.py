"""Asks each question in every way that the product offers. All give the server's answer and warnings, or say why not.

A way that follows the stream's settings, as the clients do by default, has to give the same events or values, and
just its warnings. A way that is left at other defaults has to give the same answer, or to name the option that would.
"""

from __future__ import annotations

import importlib.util
import json
import math
import os
import random
import re
import shutil
import subprocess
import sys
import time
import warnings
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from typing import Any, NamedTuple, Optional, Union
from urllib.parse import urlencode

from local_nodes import BIN, ROOT

from logql.questions import ORDERS, Question, order, questions
from logql.store import SECOND_NS, STREAM_SETTINGS, Store

ASKER = ROOT / "clients/js/test/asker.js"
AS_THE_SEARCH = {"by": "time", "view": "line"}
# The answer of a way at its defaults may differ if it says one of these.
NAMES_AN_OPTION = re.compile(r"""\b(by|view)(=|: | )["']?(time|line)\b|--line-field""")
# All that a way may say where the server has no warning. A bundle and a first step also read events outside the period.
BEYOND_THE_SERVER = re.compile("no events match|no result|the window ends after|unreadable number")

# The positions of the events, or the value of each set of labels. None is a refusal.
Result = Union[list[int], dict[str, float], None]


class Reply(NamedTuple):
    """An answer, and all that came with it: warnings, or the reason for a refusal."""

    result: Result
    said: list[str]


# None if the way has no such question.
Way = Callable[[Question], Optional[Reply]]


def iso(seconds: int) -> str:
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(seconds))


def groups(values: Iterable[tuple[Mapping[str, str], Any]]) -> dict[str, float]:
    """An empty label is the same as none."""
    return {str(sorted(pair for pair in labels.items() if pair[1])): float(value) for labels, value in values}


def is_same(one: Result, other: Result) -> bool:
    if isinstance(one, dict) and isinstance(other, dict):
        return one.keys() == other.keys() and all(math.isclose(one[key], other[key]) for key in one)
    return one == other


def gist(warning: str) -> str:
    """Ways look at samples of other sizes, and find other examples."""
    return re.sub(r"\d+", "N", re.split("[:;]", warning)[0])


def not_checked(what: str) -> None:
    subprocess.run([str(ROOT / "scripts/not-checked"), what], check=True)


class Ways:
    """The ways to ask one store."""

    def __init__(self, store: Store, asked: Sequence[Question]) -> None:
        """Export the evidence of each stream that is asked about."""
        self.store, self.asked, self.url = store, asked, store.node.url
        self.place = store.node.dir
        (self.place / "keys.json").write_bytes(store.call("/api/v1/keys")[1])
        # Every bundle reaches this position, whereas a question's window may end after all arrivals.
        self.bundle_end = int(store.call("/checkpoint")[1].splitlines()[1])
        for stream in {question.stream for question in asked}:
            done = self.scribe("export", "--stream", stream, "--evidence", f"bundle-{stream}")
            assert done.returncode == 0, done.stderr
        # Loki's entries have no positions, but each has a time of its own.
        self.positions: dict[str, dict[int, int]] = {}
        for selector in {question.selector for question in asked}:
            records = store.json(f"/api/v1/records?{urlencode({'query': selector, 'limit': 1_000})}")["records"]
            times = [time_ns for time_ns, _ in store.entries(selector)]
            self.positions[selector] = dict(zip(times, (record["seq"] for record in records)))

    def all(self) -> Iterator[tuple[str, Way]]:
        yield "Loki's routes", self.loki
        yield "/api/v1/records", self.records
        yield "scribe search", self.search
        yield "scribe search --count", self.search_count
        yield "scribe export", lambda question: self.export(question, "--by=time", "--view=line")
        yield "scribe export, by default", self.export
        yield "scribe export, with its view by default", lambda question: self.export(question, "--by=time")
        yield "scribe verify --query", self.verify
        yield "scribe verify --query without --line-field, by default", self.verify_without_line_field
        if importlib.util.find_spec("cryptography"):
            yield "Python", self.python
            yield "Python's count_range", lambda question: self.python(question, in_steps=True)
        else:
            not_checked("the Python client's answers, without the package cryptography")
        if not shutil.which("node"):
            not_checked("the answers of the JavaScript client and the dashboard, without Node.js")
            return
        yield "JavaScript", self.node("client")
        yield "JavaScript's countRange", self.node("steps")
        if shutil.which("chromium") and (ROOT / "clients/js/node_modules/playwright-core").exists():
            yield "the dashboard", self.node("dashboard")
        else:
            not_checked("the dashboard's answers, without chromium and `npm ci` in clients/js")

    def get(self, path: str, read: Callable[[Any], Result], **parameters: object) -> Reply:
        status, body = self.store.call(f"{path}?{urlencode(parameters)}")
        if status != 200:
            return Reply(None, [body.decode()])
        document = json.loads(body)
        return Reply(read(document), document.get("warnings", []))

    def loki(self, question: Question) -> Reply:
        since_ns, until_ns = question.since * SECOND_NS, question.until * SECOND_NS

        def values(found: Any) -> Result:
            return groups((each["metric"], each["value"][1]) for each in found["data"]["result"])

        def events(found: Any) -> Result:
            times = (int(entry[0]) for each in found["data"]["result"] for entry in each["values"])
            return sorted(self.positions[question.selector][time_ns] for time_ns in times)

        if question.is_metric:
            return self.get("/api/loki/api/v1/query", values, query=question.query, time=until_ns - 1)
        period = {"start": since_ns, "end": until_ns, "limit": 1_000}
        return self.get("/api/loki/api/v1/query_range", events, query=question.query, **period)

    def records(self, question: Question) -> Reply | None:
        def events(page: Any) -> Result:
            return [record["seq"] for record in page["records"]]

        period = {"since": iso(question.since), "until": iso(question.until), "limit": 1_000}
        if question.is_metric:
            return None
        return self.get("/api/v1/records", events, query=question.query, **period, **AS_THE_SEARCH)

    def scribe(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        env = {"SCRIBE_SERVER": self.url, "XDG_CONFIG_HOME": str(self.place)}
        command = [str(BIN / "scribe"), *arguments]
        return subprocess.run(command, cwd=self.place, env=env, capture_output=True, encoding="utf-8", timeout=120)

    def command(self, read: Callable[[list[Any]], Result], *arguments: str) -> Reply:
        """An empty answer has the exit code 1, like a failure."""
        done = self.scribe("--format=json", *arguments)
        is_answer = done.returncode == 0 or re.search('"detail":"no (events match|result)', done.stderr)
        documents = [json.loads(line) for line in done.stdout.split("\n") if line]
        return Reply(read(documents) if is_answer else None, done.stderr.splitlines())

    def search(self, question: Question) -> Reply:
        def values(documents: list[Any]) -> Result:
            series = (each for document in documents for each in document["series"])
            return groups((each["labels"], sample["value"]) for each in series for sample in each["samples"])

        return self.command(values if question.is_metric else seqs, "search", question.query, *period_flags(question))

    def search_count(self, question: Question) -> Reply | None:
        """Gives the list of that length, so that it can be compared."""

        def events(documents: list[Any]) -> Result:
            listed = self.loki(question).result
            return listed if listed is not None and len(listed) == documents[0]["count"] else groups([({}, -1)])

        if question.is_metric:
            return None
        return self.command(events, "search", "--count", question.query, *period_flags(question))

    def export(self, question: Question, *flags: str) -> Reply | None:
        if question.is_metric:
            return None
        done = self.scribe("export", "--query", question.query, *period_flags(question), *flags)
        events = seqs([json.loads(line) for line in done.stdout.split("\n") if line])
        return Reply(events if done.returncode == 0 else None, done.stderr.splitlines())

    def verify(self, question: Question, without: tuple[str, ...] = ()) -> Reply:
        """A bundle proves no settings, so they are flags. It may end before the period, which is applied here."""
        settings = STREAM_SETTINGS[re.sub("-.*", "-*", question.stream)]
        flags = [flag for flag in settings if not flag.startswith(("--columns", *without))]
        flags += [f"--stream={question.stream}", f"--until={self.bundle_end}"]
        flags += [f"--at={iso(question.until)}"] * question.is_metric
        bundle = f"bundle-{question.stream}"
        done = self.scribe("--format=json", "verify", bundle, "--keys=keys.json", "--query", question.query, *flags)
        if done.returncode != 0:
            return Reply(None, [done.stdout, done.stderr])
        verdict = json.loads(done.stdout)
        answer = verdict["answer"]
        if question.is_metric:
            return Reply(groups((each["labels"], each["value"]) for each in answer["series"]), answer["warnings"])
        period = range(question.since * SECOND_NS, question.until * SECOND_NS)
        within = {seq for time_ns, seq in self.positions[question.selector].items() if time_ns in period}
        return Reply([seq for seq in seqs(verdict["matches"]) if seq in within], answer["warnings"])

    def verify_without_line_field(self, question: Question) -> Reply | None:
        """Only a field within the line shows that the flag is missing."""
        is_telling = ORDERS in question.stream and not question.warning
        return self.verify(question, without=("--line-field",)) if is_telling else None

    def python(self, question: Question, in_steps: bool = False) -> Reply | None:
        """What counts is what the program is told without asking."""
        from scribe_ledger import Client, ServerError

        if in_steps and not question.is_metric:
            return None
        query, since, until = question.query, iso(question.since), iso(question.until)
        result: Result
        with Client(self.url) as ledger, warnings.catch_warnings(record=True) as issued:
            warnings.simplefilter("always")
            try:
                if in_steps:
                    step = f"{question.until - question.since}s"
                    series = ledger.count_range(query, since=since, until=until, step=step)
                    samples = ((each.labels, *sample) for each in series for sample in each.samples)
                    result = groups(
                        (labels, value) for labels, at, value in samples if at.timestamp() == question.until
                    )
                elif question.is_metric:
                    result = groups((each.labels, each.value) for each in ledger.count(query, time=until))
                else:
                    result = [event.seq for event in ledger.search(query, since=since, until=until, page=7)]
            except (ServerError, TypeError) as error:
                return Reply(None, [str(error)])
        return Reply(result, [str(each.message) for each in issued])

    def node(self, way: str) -> Way:
        """Ask all questions in one process."""
        text = json.dumps([question._asdict() for question in self.asked])
        command = ["node", str(ASKER), self.url, way]
        done = subprocess.run(command, input=text, stdout=subprocess.PIPE, encoding="utf-8", check=True, timeout=1_800)
        replies = dict(zip(self.asked, json.loads(done.stdout)))

        def reply(question: Question) -> Reply | None:
            if (found := replies[question]) is None:
                return None
            return Reply(groups(found["groups"]) if "groups" in found else found.get("events"), found["said"])

        return reply


def period_flags(question: Question) -> list[str]:
    return [f"--since={iso(question.since)}", f"--until={iso(question.until)}"]


def seqs(documents: list[Any]) -> list[int]:
    return [document["seq"] for document in documents]


def judge(name: str, question: Question, expected: Reply, reply: Reply) -> tuple[bool, str]:
    """Return whether the reply is right, and what it is."""
    said, has_defaults = "\n".join(reply.said), name.endswith("by default")
    if has_defaults and NAMES_AN_OPTION.search(said):
        is_needed = not is_same(reply.result, expected.result)
        return True, "differ, and name the option" if is_needed else "are equal, and name an option"
    if not is_same(reply.result, expected.result):
        return False, "another answer"
    if expected.result is None:
        has_reason = bool(said) and question.warning in said
        return has_reason, "are refused with a reason" if has_reason else f"no reason with {question.warning!r}"
    if has_defaults and expected.said and question.stream.startswith(("otlp", "docker", "pushed")):
        # The server has other advice about the stored form.
        return bool(said), "are equal, with another warning" if said else "no warning"
    if question.warning not in said:
        return False, f"no warning with {question.warning!r}"
    if any(gist(warning) not in re.sub(r"\d+", "N", said) for warning in expected.said):
        return False, "a warning is missing"
    if not (expected.said or has_defaults or all(map(BEYOND_THE_SERVER.search, reply.said))):
        return False, "a needless warning"
    return True, "are equal, with the server's warnings" if expected.said else "are equal"


def compare_ways(
    draw: random.Random, lines: dict[str, list[str]], cases: list[tuple[str, list[str]]], fail: Callable[[str], None]
) -> Counter[str]:
    """Ask the cases and the usual mistakes on a node of their own, and return the tally."""
    sys.path.insert(0, str(ROOT / "clients/python/src"))
    tally: Counter[str] = Counter()
    count = len(lines["json"])
    with ExitStack() as stack:
        began = int(time.time()) - 1
        store = Store(stack, lines | {ORDERS: [order(draw, number) for number in range(count)]}, is_sealed=False)
        ended = int(time.time()) + 2
        store.node.seal()
        asked = list(questions(draw, cases, count, (began, ended)))
        ways = Ways(store, asked)
        time.sleep(max(ended - time.time(), 0))
        expected = list(map(ways.loki, asked))
        for name, way in ways.all():
            # Python's warnings belong to the whole process.
            with ThreadPoolExecutor(1 if name.startswith("Python") else os.cpu_count()) as pool:
                replies = list(pool.map(way, asked))
            for question, right, reply in zip(asked, expected, replies):
                if reply is None:
                    continue
                is_right, what = judge(name, question, right, reply)
                if is_right:
                    tally[f"answers {what}"] += 1
                else:
                    period = " ".join(period_flags(question))
                    fail(f"{name}: {what} for {question.query!r} {period}\n  here:   {reply}\n  server: {right}")
        tally["questions"] = len(asked)
        tally["questions find something"] = sum(bool(reply.result) for reply in expected)
    return tally
