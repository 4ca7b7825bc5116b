"""Where a stage may give another result than in Loki. docs/search-reference.md lists the same differences."""

from __future__ import annotations

import json
import re
from typing import NamedTuple

# What counts as a number in each field that the queries compare with one.
NUMBERS = {"status": r"-?[\d.]+", "took": r"0|([\d.]+(h|m|s|ms|us))+", "size": r"[\d.]+ ?(?i:([km]i?)?b?)"}


class Entry(NamedTuple):
    """A line and its labels."""

    text: str
    labels: dict[str, str]


class Parting(NamedTuple):
    """The first stage that treats an entry differently. None is an entry that it leaves out."""

    stage: str
    before: Entry
    ours: Entry | None
    theirs: Entry | None

    def changes(self) -> dict[str, tuple[str, str]]:
        """Return our value and Loki's for each label that differs, if both have the same line."""
        if not self.ours or not self.theirs or self.ours.text != self.theirs.text:
            return {}
        ours, theirs = self.ours.labels, self.theirs.labels
        pairs = {name: (ours.get(name, ""), theirs.get(name, "")) for name in ours | theirs}
        return {name: pair for name, pair in pairs.items() if pair[0] != pair[1]}

    def __str__(self) -> str:
        return f"  at {self.stage}\n  on {self.before}\n  ours and Loki's: {self.changes() or (self.ours, self.theirs)}"


def is_json(text: str) -> bool:
    try:
        json.loads(text.replace("NaN", "?"))
    except ValueError:
        return False
    return True


def filter_decodes_escapes(parting: Parting) -> bool:
    if not parting.stage.startswith(('|= "', '!= "')):
        return False
    decoded = parting.before.text
    forms = []
    is_negated = parting.stage.startswith("!=")

    def decode(escape: re.Match[str]) -> str:
        text = str(json.loads(f'"{escape[0]}"'))
        return escape[0] if is_negated and text == '"' else text

    for _ in range(1 if is_negated else 4):
        decoded = re.sub(r'\\(u[0-9a-f]{4}|["\\/nt])', decode, decoded)
        forms.append(decoded)
    needles = list(map(json.loads, parting.stage[3:].split(" or ")))
    is_stored = any(each in parting.before.text for each in needles)
    is_decoded = any(each in text for each in needles for text in forms)
    return is_decoded and not is_stored and bool(parting.ours) != is_negated


def text_is_no_number(parting: Parting) -> bool:
    if not parting.theirs or "__error__" not in parting.theirs.labels or parting.ours not in (None, parting.before):
        return False
    compared = re.findall(r"(\w+) [=!<>]=? \d", parting.stage)
    return any(not re.fullmatch(NUMBERS[name], parting.before.labels.get(name, "")) for name in compared)


def address_filter_needs_an_address(parting: Parting) -> bool:
    labels, is_only_theirs = parting.before.labels, not parting.ours and parting.theirs == parting.before
    is_kept_by_loki = (
        "=ip(" in parting.stage if "__error__" in labels else "!=ip(" in parting.stage and "addr" not in labels
    )
    return is_only_theirs and is_kept_by_loki


def reads_more_of_flawed_json(parting: Parting) -> bool:
    """No field that Loki finds may be missing."""
    changes = parting.changes()
    only_adds = all(not theirs for name, (_, theirs) in changes.items() if name != "__error__")
    return (
        parting.stage.startswith(("| json", "| unpack"))
        and not is_json(parting.before.text)
        and bool(changes)
        and only_adds
    )


def reads_more_of_flawed_logfmt(parting: Parting) -> bool:
    changes = parting.changes().values()
    return parting.stage == "| logfmt" and bool(changes) and all('"' in ours and not theirs for ours, theirs in changes)


def finds_short_address(parting: Parting) -> bool:
    is_field = 'ip("::1")' in parting.stage and parting.before.labels.get("addr") == "::1"
    is_line = parting.stage[3:] == 'ip("::1")' and parting.before.text.endswith("::1")
    return (is_field or is_line) and bool(parting.ours) != bool(re.search(r'!= ?ip\("::1', parting.stage))


def keeps_target_of_empty_field(parting: Parting) -> bool:
    rename, before = re.fullmatch(r"\| label_format (\w+)=(\w+)", parting.stage), parting.before
    if not rename or rename[2] in before.labels:
        return False
    return parting.ours == before and parting.changes() == {rename[1]: (before.labels.get(rename[1]), "")}


def judges_last_duplicate(parting: Parting) -> bool:
    """Loki applies a lone condition while it parses, and so to the first value, too."""
    is_lone = re.fullmatch(r'\| level(=|!=|=~|!~)("[^"]*"|`[^`]*`)', parting.stage)
    is_only_ours = parting.ours == parting.before and not parting.theirs
    return bool(is_lone) and is_only_ours and parting.before.labels.get("level") == "again"


def keeps_last_duplicate(parting: Parting) -> bool:
    """Loki keeps the first since 3.6."""
    changes = parting.changes()
    is_last = changes.pop("level", ("", ""))[0] == "again"
    return parting.stage == "| logfmt" and is_last and not changes


def compares_exact_sizes(parting: Parting) -> bool:
    """Loki's query frontend writes the bound 2KiB as 2.0kB before it passes the query on."""
    is_close = parting.before.labels.get("size") in ("2KB", "2KiB")
    is_judged = None in (parting.ours, parting.theirs)
    return bool(re.search(r"size [=!<>]=? 2KiB", parting.stage)) and is_close and is_judged


DIFFERENCES = {
    "of duplicate fields in a line, the last one wins": keeps_last_duplicate,
    "a size in a filter is not rounded": compares_exact_sizes,
    "of duplicate fields, a filter sees only the last": judges_last_duplicate,
    "label_format does not rename an empty field": keeps_target_of_empty_field,
    "the address ::1 is found at the end of a text, too": finds_short_address,
    "an address filter is not passed by an empty field, or by any line with an error": address_filter_needs_an_address,
    "flawed JSON gives more fields, and every flaw but NaN and Infinity is an error": reads_more_of_flawed_json,
    "logfmt keeps an unquoted value with a quote in it": reads_more_of_flawed_logfmt,
    "a line filter also matches the text with its JSON escapes decoded": filter_decodes_escapes,
    "text compared with a number is false, where Loki keeps the line with an error": text_is_no_number,
}


def explain(parting: Parting) -> str | None:
    return next((difference for difference, applies in DIFFERENCES.items() if applies(parting)), None)
