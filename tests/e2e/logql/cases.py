"""Seeded log lines of several kinds, and pipelines of LogQL that fit each kind."""

from __future__ import annotations

import json
import random
import re

VALUES = {
    "user": ["ann", "Ann", "annabel", "bob", "José", "日本", "o'neil", 'say "hi"', "corp\\eve", "a/b&c", ""],
    "level": ["info", "warn", "error"],
    "status": ["200", "201", "404", "500", "1.5", "-1", "none"],
    "took": ["250ms", "1.5s", "2m", "1h30m", "900us", "0", "soon"],
    "size": ["512B", "2KB", "2KiB", "1.5MB", "3 MiB", "100", "big"],
    "addr": ["10.1.2.3", "10.1.2.30", "10.200.0.1", "192.168.0.7", "2001:db8::1", "::1", "unknown"],
    "path": ["/", "/api/v1/users", "/etc/shadow", "/a?b=c"],
}
BOUNDS = {"status": ["200", "404", "1.5"], "took": ["250ms", "1s", "1h30m"], "size": ["512B", "2KB", "2KiB", "1MB"]}
NETWORKS = ["10.1.2.3", "10.0.0.0/8", "10.1.2.1-10.1.2.9", "192.168.0.0/24", "2001:db8::/32", "::1"]
ACCESS = '{addr} - {user} [{level}] "GET {path}" {status} {took} id{id} {size}'
ACCESS_PARSERS = [
    ['| pattern `<addr> - <user> [<level>] "GET <path>" <status> <took> <_> <size>`'],
    ["| pattern `<addr> - <user> [<_>`"],
    ['| pattern `<_>" <status> <took> <path>`'],
    ["| pattern `10.<addr> - a<user> [<level>]`"],
    [r'| regexp `^(?P<addr>\S+) - (?P<user>.*?) \[(?P<level>\w+)\] "GET (?P<path>[^"]*)" (?P<status>\S+)`'],
    [r"| regexp `(?P<took>\S+) id\d+ (?P<size>.+)$`"],
    [r"| regexp `(?i)(?P<user>ann|bob)(?P<level>abel)?`"],
]
JSON_PARSERS = [
    ["| json"],
    ["| json"],
    ["| json user, status, took, size, addr"],
    ['| json user="request.user", level="targets[1].level", path="request"'],
]
# For each kind of line, the stages that give it fields.
PARSERS = {
    "json": JSON_PARSERS,
    "flawed": JSON_PARSERS[:3],
    "logfmt": [["| logfmt"]],
    "access": ACCESS_PARSERS,
    "colored": [["| decolorize", *stages] for stages in ACCESS_PARSERS],
    "docker": [["| json", '| line_format "{{.log}}"', *stages] for stages in JSON_PARSERS],
    "packed": [["| unpack"], ["| unpack", "| logfmt"]],
    "quoting": [[r'!= "\"level\":\"warn\""', "| json"], [r'!~ `"user":"(ann|bob)"`', "| json"]],
}
# Always asked: pipelines whose counts can come from columns, and those that an event's author could fool.
ALWAYS = [
    (kind, stages)
    for kind in ("json", "flawed", "logfmt")
    for stages in ([], ["| json"], ["| json", '| user="ann"'], ["| json", '| level!="info"', '| __error__=""'])
] + [("quoting", stages) for stages in PARSERS["quoting"]]
# Not generated: under two parsers, what logcli makes of a line can depend on the lines before it.
ALWAYS += [("quoting", ["| json", "| logfmt"]), ("quoting", ["| json", "| logfmt", '| user="ann"'])]


def quoted(text: str) -> str:
    return json.dumps(text, ensure_ascii=False)


def line(draw: random.Random, kind: str, number: int) -> str:
    """No two numbers give the same line."""
    fields = {"id": str(number)} | {name: draw.choice(values) for name, values in VALUES.items()}
    if kind in ("access", "colored"):
        colors = {"level": f"\x1b[1;31m{fields['level']}\x1b[0m", "user": fields["user"].replace("n", "\x1b[4mn", 1)}
        return ACCESS.format_map(fields | colors if kind == "colored" else fields)
    if draw.random() < 0.3 and kind != "quoting":
        del fields[draw.choice(list(VALUES))]
    pairs = [f"{name}={quoted(value) if re.search(r'[^a-z0-9./]', value) else value}" for name, value in fields.items()]
    if kind == "logfmt":
        return " ".join(pairs) + draw.choice(["", "", " flag", " x-y.z=1", " level=again", ' cut="short'])
    if kind == "packed":
        return json.dumps({**dict(list(fields.items())[:3]), "count": 1, "_entry": " ".join(pairs[3:])})
    if kind == "quoting":
        quote = f'got "level":"warn","user":"bob" from user=bob level={draw.choice(VALUES["level"])} x'
        return json.dumps(fields | {"error": quote}, separators=(",", ":"), ensure_ascii=False)
    event: dict[str, object] = {name: int(value) if value.isdigit() else value for name, value in fields.items()}
    event["request"] = {"user": draw.choice(VALUES["user"]), "x-ok": True, "none": None}
    event["targets"] = [{"level": level} for level in draw.sample(VALUES["level"], draw.randrange(4))]
    text = json.dumps(event, ensure_ascii=draw.random() < 0.5, separators=draw.choice([(",", ":"), (", ", ": ")]))
    if kind == "docker":
        return json.dumps({"log": text + "\n", "output": "stdout"})
    if kind == "flawed":
        flaws = [text.replace('"request"', f'"x":{flaw},"request"') for flaw in ("NaN", '"a\tb"', '"C:\\dir"')]
        return draw.choice([*flaws, text[: draw.randrange(12, len(text))].rstrip(), f"{text} more", f"text {text}"])
    return text


def line_filter(draw: random.Random) -> str:
    text, other = (draw.choice(VALUES[draw.choice(["user", *VALUES])]) or "is" for _ in range(2))
    has, matches = draw.choice([("|=", "|~"), ("|=", "|~"), ("!=", "!~")])
    return draw.choice(
        [
            f"{has} {quoted(text)}",
            f"{has} {quoted(text)} or {quoted(other)}",
            f'{has} ip("{draw.choice(NETWORKS)}")',
            f"{matches} `{draw.choice(['(?i)ANN', '^10[.]', '[45]0[04]', 'B$', 'warn|error', '^[a-z]+ is'])}`",
        ]
    )


def condition(draw: random.Random) -> str:
    name, number = draw.choice(["user", "user", *VALUES]), draw.choice(list(BOUNDS))
    equals = draw.choice(["=", "=", "!="])
    conditions = [
        f"{name}{equals}{quoted(draw.choice(VALUES[name]))}",
        f"{number} {draw.choice(['==', '!=', '<', '<=', '>', '>='])} {draw.choice(BOUNDS[number])}",
        f'addr{equals}ip("{draw.choice(NETWORKS)}")',
        # With anchors, which logcli 3.5 does not add.
        f"{name}{draw.choice(['=~', '!~'])}`^(?:{draw.choice(['a.*', '(?i)ann|info', '[0-9]+', '.+s'])})$`",
        f'__error__{equals}""',
    ]
    return draw.choices(conditions, [5, 5, 2, 2, 1])[0]


def stage(draw: random.Random) -> str:
    one, two = draw.sample(list(VALUES), 2)
    template = draw.choice(["{{.ONE}}", "{{.ONE}} is {{ .TWO }}", "{{.ONE}}{{.missing}}abel", "x {{- .ONE -}} y"])
    template = template.replace("ONE", one).replace("TWO", two)
    stages = [
        f"| {condition(draw)}",
        f"| {condition(draw)}{draw.choice([' and', ' or', ' or', ','])} {condition(draw)}",
        line_filter(draw),
        f"| line_format `{template}`",
        f"| label_format {draw.choice([two, 'new'])}={draw.choice([one, f'`{template}`'])}",
        f"| {draw.choice(['drop', 'keep'])} {one}, {two}",
    ]
    return draw.choices(stages, [5, 2, 2, 2, 2, 1])[0]


def pipeline(draw: random.Random, kind: str) -> list[str]:
    """One in ten has the parser for any kind of line."""
    first = [line_filter(draw)] if draw.random() < 0.2 else []
    parser = draw.choice(PARSERS[kind if draw.random() < 0.9 else draw.choice(list(PARSERS))])
    while True:
        rest = [stage(draw) for _ in range(draw.randint(1, 3))]
        # After drop or keep, a negated line filter would be read as a condition on the last name.
        if not re.search(r"(drop|keep) \w+, \w+ !", " ".join(rest)):
            return [*first, *parser, *rest]
