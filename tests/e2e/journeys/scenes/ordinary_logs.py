"""What one user did on one day, in text lines, JSON with dotted keys and OTLP: at each member, in each state."""

from __future__ import annotations

import json
import time
from collections.abc import Callable
from dataclasses import dataclass

from journeys.cluster import Cluster, Member, Run
from journeys.events import new_id, rfc3339
from journeys.promises import Batch, Promises, with_notice
from journeys.report import expect

DAY_SECS = 86_400
# The day before the one that is asked for. It is recent, so that syslog's year can be inferred.
FIRST_SECOND = (int(time.time()) // DAY_SECS - 10) * DAY_SECS
THAT_DAY = ["--since", rfc3339((FIRST_SECOND + DAY_SECS) * 1000)]
THAT_DAY += ["--until", rfc3339((FIRST_SECOND + 2 * DAY_SECS) * 1000)]
USERS = ("ann", "bob", "cy")


def nginx(second: int, user: str, word: str) -> str:
    return f'::1 - {user} [{time.strftime("%d/%b/%Y:%H:%M:%S", time.gmtime(second))} +0000] "GET /{word}" 200'


def windows(second: int, user: str, word: str) -> str:
    at = time.strftime("%-m/%-d/%Y\t%-I:%M:%S %p UTC", time.gmtime(second))
    return f"{at} user={user} word={word} expires=2040-01-01T00:00:00Z"


def syslog(second: int, user: str, word: str) -> str:
    return f"{time.strftime('%b %e %H:%M:%S', time.gmtime(second))} db sudo: user={user} {word} since 2020-01-01 09:00"


def dotted(second: int, user: str, word: str) -> str:
    fields = {"event.created": rfc3339(second * 1000), "user.name": user}
    nested = {"event": {"created": fields["event.created"]}, "user": {"name": user}}
    return json.dumps({**(fields if second % 3 else nested), "word": word})


def otlp(second: int, user: str, word: str) -> str:
    resource = {"attributes": [{"key": "k8s.namespace.name", "value": {"stringValue": user}}]}
    times = {"timeUnixNano" if second % 2 else "observedTimeUnixNano": f"{second}000000000"}
    record = {**times, "eventName": "login", "severityNumber": 17, "body": {"stringValue": word}}
    logs = {"resource": resource, "scopeLogs": [{"scope": {"name": "lib"}, "logRecords": [record]}]}
    return json.dumps({"resourceLogs": [logs]}, separators=(",", ":"))


@dataclass(frozen=True)
class Form:
    """A kind of events, the settings of its stream, and the query for those of ann."""

    write: Callable[[int, str, str], str]
    settings: tuple[str, ...]
    query: str
    zone: str = ""


FORMS = {
    "web": Form(
        nginx, ("--time-field=__line__", "--line-field="), '{stream="web"} | pattern "<_> - <user> <_>" | user="ann"'
    ),
    "app": Form(
        dotted,
        ("--time-field=event.created", "--columns=user.name", "--line-field="),
        '{stream="app"} | json user="user.name" | user="ann"',
    ),
    "otel": Form(
        otlp,
        ("--time-field=timeUnixNano", "--line-field=body"),
        '{k8s_namespace_name="ann"} | severity_number>=17 | scope_name="lib" | detected_level="error"'
        ' | event_name="login"',
    ),
    "sys": Form(
        syslog,
        ("--time-field=__line__", "--infer-year", "--line-field="),
        '{stream="sys"} | logfmt | user="ann"',
        "UTC",
    ),
    "win": Form(
        windows,
        ("--time-field=__line__", "--date-order=month-first", "--line-field="),
        '{stream="win"} | logfmt | user="ann"',
    ),
}


class Site(Promises):
    """Knows how many events of each batch answer the question."""

    def __init__(self, run: Run) -> None:
        super().__init__(Cluster(run, 3, with_notice(1)))
        self.matches: dict[Batch, int] = {}
        for stream, form in FORMS.items():
            self.cluster.set_stream(stream, f"--time-zone={form.zone}", *form.settings)

    def send_days(self, stream: str, count: int) -> Batch:
        word, seconds = new_id(self.draw), range(FIRST_SECOND, FIRST_SECOND + 3 * DAY_SECS)
        # The first three lie on the edges of the day.
        drawn = [(FIRST_SECOND + second, "ann") for second in (DAY_SECS - 1, DAY_SECS, 2 * DAY_SECS)]
        drawn += [(self.draw.choice(seconds), self.draw.choice(USERS)) for _ in range(count)]
        values = [FORMS[stream].write(second, user, word) for second, user in drawn]
        batch = self.store(stream, word, values, {"Content-Type": "text/plain"})
        self.matches[batch] = sum(user == "ann" and (at - FIRST_SECOND) // DAY_SECS == 1 for at, user in drawn)
        return batch

    def ask(self, member: Member, *arguments: str) -> tuple[str, str]:
        done = member.scribe(*arguments, *THAT_DAY, exits=0)
        return done.stdout, done.stderr

    def check_answers(self, state: str) -> None:
        for member in self.cluster.members:
            for stream, form in FORMS.items():
                own = [batch for batch in self.matches if batch.stream == stream]
                right = sum(self.matches[batch] for batch in own if batch.is_kept)
                steps, _ = self.ask(member, "search", f"sum(count_over_time({form.query} [5h]))", "--format=json")
                exported, said = self.ask(member, "export", "--query", form.query, "--view=line", "--by=time")
                seen = [
                    len(self.ask(member, "search", form.query, "--values")[0].splitlines()),
                    int(self.ask(member, "search", form.query, "--count")[0]),
                    sum(sample["value"] for sample in json.loads(steps)["series"][0]["samples"]),
                    len(exported.splitlines()),
                ]
                expect(seen == [right] * 4, f"{right} events of {stream} at {member}, {state}", seen)
                # The selector of OTLP chooses among all streams.
                has_erased = any(not batch.is_kept for batch in (self.batches if stream == "otel" else own))
                expect(("erased events" in said) == has_erased, f"a warning only of erased events of {stream}", said)
        self.report.note(f"lists, counts and exports agree: {state}", "ok")


def count_as_listed(run: Run) -> None:
    site = Site(run)
    cluster, secrets = site.cluster, []
    for stream in FORMS:
        last = site.send_days(stream, 300)
        secrets.append(site.send_days(stream, 3))
    site.check_answers("unsealed")
    cluster.archive_all()
    cluster.await_tables()
    site.check_answers("sealed and converted")
    site.erase(secrets[0])
    site.check_ends()
    site.check_answers("after an erasure")

    cluster.restart_tiered()
    site.await_cold(last)
    site.check_answers("cold")
    site.erase(secrets[1])
    site.check_ends()
    site.check_answers("cold, after an erasure")
