"""Changes to JSON on which parsers are known to disagree."""

import json
from random import Random
from typing import Any, Iterator, List, Tuple

from .histories import NUMBER_MAX, PATTERNS, spelled

_VALUES = [
    *("null", "true", '""', '"1"', "[]", "{}", "[null]", '{"tick":null}', '"tick"', '{"erase":0,"cancel":0}'),
    *("0", "-0", "-1", "01", "+1", "1.0", "1.5", "1e0", "1e400", "NaN", "Infinity", "4294967296"),
    *(r'"\ud800"', r'"\udc00\ud800"', r'"\ud83d\ude00"', r'"\u0061*"', r'"\/"', r'"\u001F"', r'"\u0000"'),
    '"\ud800"',
    *map(str, (NUMBER_MAX, NUMBER_MAX + 1)),
    "9" * 5_000,
    *("[" * depth + "]" * depth for depth in (200, 100_000)),
]
_PATTERNS = [*PATTERNS, "", "**", "aud**", "a*t", "*t", "AUD*", "aud/", "é*", "audit\n", "a" * 128 + "*", "a" * 129]
#: Stands in a document for text that is no JSON, or that Python would write otherwise.
_RAW = "raw text"


def mutated(text: str, random: Random) -> str:
    """The JSON with one change, to its structure or to its text."""
    if random.random() < 0.15:
        at = random.randrange(len(text) + 1)
        inserted = random.choice(["", "", " ", "\n", ",", "0", "-", '"', "\\", "}", "\ufeff", "\0"])
        return text[:at] + inserted + text[at + (not inserted) :]
    root = [json.loads(text)]
    parent, key = random.choice(list(_places(root)))
    value = parent[key]
    raw = random.choice(_VALUES if random.random() < 0.25 else _like(value, random))
    parent[key] = _RAW
    return spelled(root[0]).replace(spelled(_RAW), raw)


def _places(parent: Any) -> Iterator[Tuple[Any, Any]]:
    for key in list(parent) if isinstance(parent, dict) else range(len(parent)):
        yield parent, key
        if isinstance(parent[key], (dict, list)):
            yield from _places(parent[key])


def _like(value: Any, random: Random) -> List[str]:
    """What could be taken for the value."""
    if isinstance(value, dict) and value:
        fields = [f"{spelled(name)}:{spelled(each)}" for name, each in value.items()]
        at = random.randrange(len(fields))
        name, own = list(value.items())[at]
        renamed = [f"{spelled(other)}:{spelled(own)}" for other in (f"+{name}", f"0{name}", random.choice(_PATTERNS))]
        swaps = [[], [fields[at]] * 2, [fields[at], f'"x":{random.choice(_VALUES)}'], *([each] for each in renamed)]
        objects = [fields[::-1], *(fields[:at] + swap + fields[at + 1 :] for swap in swaps)]
        return [spelled(list(value.values())), *("{" + ",".join(each) + "}" for each in objects)]
    if isinstance(value, list) and value:
        return [spelled(each) for each in (value[1:], value[:-1], value[::-1], value * 2, value[:1] * 257, value[0])]
    if isinstance(value, str):
        return [spelled(each) for each in (random.choice(_PATTERNS), value.upper(), value[::-1], {value: None})]
    if isinstance(value, int):
        return [
            *map(str, (value - 1, value + 1, 0, NUMBER_MAX, NUMBER_MAX // 1000)),
            f"{value}.0",
            f'"{value}"',
            "null",
        ]
    return ["0", "11", str(NUMBER_MAX), "null", "[]", "{}"]
