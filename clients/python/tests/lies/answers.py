"""A response as a tree of fields, whatever its format, and the ways to falsify each field. No I/O."""

import json
import re
from base64 import b64decode, b64encode
from dataclasses import dataclass
from typing import Any, Dict, Iterator, Tuple

#: Stands for a field that is not there.
MISSING = object()

_ENTRY_BYTES = 93
_KINDS = {
    r"POST /api/v1/proofs/streams/": "digest",
    r"(PUT|POST|DELETE) ": "write",
    r"GET /checkpoint": "checkpoint",
    r"GET /tile/entries/": "entries",
    r"GET /tile/": "tile",
    r"GET /api/v1/checkpoints/cosigned": "cosigned",
    r"GET /api/v1/proofs/inclusion": "inclusion",
    r"GET /api/v1/proofs/consistency": "consistency",
    r"GET /api/v1/proofs/key/": "keyproof",
    r"GET /api/v1/proofs/streams/": "streamproof",
    r"GET /api/v1/keys": "keys",
    r"GET /api/v1/kv/.*/history": "history",
    r"GET /api/v1/kv/": "value",
    r"GET /api/v1/kv": "scan",
    r"GET /api/v1/records/": "record",
    r"GET /api/v1/records": "records",
    r"GET /api/v1/events": "streams",
    r"GET /api/v1/watch": "watch",
}


def kind_of(request: str) -> str:
    """The table's name for the response to ``METHOD PATH``."""
    return next((kind for pattern, kind in _KINDS.items() if re.match(pattern, request)), request)


@dataclass(frozen=True)
class Answer:
    status: int
    content_type: str
    #: ``{"headers": …, "body": …}``
    tree: Any

    @staticmethod
    def decode(kind: str, status: int, content_type: str, headers: Dict[str, str], data: bytes) -> "Answer":
        body: Any
        if "event-stream" in content_type:
            body = [_event(event) for event in data.decode().split("\n\n")[:-1]]
        elif "ndjson" in content_type:
            body = [json.loads(line) for line in data.splitlines()]
        elif "json" in content_type:
            body = _split_notes(json.loads(data))
        elif kind == "checkpoint":
            body = _split_notes(data.decode())
        else:
            width = _ENTRY_BYTES if kind == "entries" else 32
            body = [data[at : at + width] for at in range(0, len(data), width)]
        return Answer(status, content_type, {"headers": headers, "body": body})

    @staticmethod
    def problem(status: int, type: str = "refused") -> "Answer":
        body = {"type": "not-found" if status == 404 else type, "status": status, "detail": "says the relay"}
        return Answer(status, "application/problem+json", {"headers": {}, "body": body})

    def encode(self) -> bytes:
        body = _join_notes(self.tree["body"])
        if "event-stream" in self.content_type:
            return "".join(map(_event_text, body)).encode()
        if "ndjson" in self.content_type:
            return "".join(f"{_json(line)}\n" for line in body).encode()
        if "json" in self.content_type:
            return _json(body).encode()
        return body.encode() if isinstance(body, str) else b"".join(body)

    def get(self, field: str) -> Any:
        """The value at a path like ``body.items.0.seq``."""
        value = self.tree
        for step in field.split("."):
            value = _children(value).get(step, MISSING)
        return value

    def set(self, field: str, value: Any) -> "Answer":
        return Answer(self.status, self.content_type, _replaced(self.tree, field, value))


def forgeries(answer: Answer, donors: Dict[str, Answer]) -> Iterator[Tuple[str, Answer]]:
    """Every distinct false version of a response, named ``FIELD HOW``."""
    forged = {f"all {how}": donor for how, donor in {**donors, "missing": Answer.problem(404)}.items()}
    for field in [*_fields(answer.tree["headers"], "headers"), *_fields(answer.tree["body"], "body")]:
        values = {**_changes(answer.get(field)), **{how: donor.get(field) for how, donor in donors.items()}}
        forged.update({f"{field} {how}": answer.set(field, value) for how, value in values.items()})
    seen = [answer]
    for name, each in forged.items():
        if each not in seen:
            seen.append(each)
            yield name, each


def _changes(value: Any) -> Dict[str, Any]:
    changes: Dict[str, Any] = {"missing": MISSING}
    if isinstance(value, int):
        changes.update(changed=value + 1, invalid=-1)
    elif isinstance(value, bytes):
        changes.update(changed=value[:-1] + bytes([value[-1] ^ 1]))
    elif isinstance(value, list):
        changes.update(reversed=value[::-1], repeated=value + value[-1:], emptied=[])
    elif isinstance(value, str) and value.isdecimal():
        changes.update(changed=str(int(value) + 1))
    elif isinstance(value, str):
        # The text stays valid hex or base64.
        at = max(len(value) - 8, 0)
        changes.update(changed=value[:at] + ("b" if value[at : at + 1] == "a" else "a") + value[at + 1 :])
    elif value is None:
        changes.update(changed=1)
    return changes


def _children(value: Any) -> Dict[str, Any]:
    if isinstance(value, list):
        return {str(at): each for at, each in enumerate(value)}
    return value if isinstance(value, dict) else {}


def _fields(value: Any, path: str) -> Iterator[str]:
    """The paths below a value. Of a list: its ends, and its middle item with all fields."""
    for step, child in _children(value).items():
        is_opened = isinstance(value, dict) or int(step) == len(value) // 2
        if is_opened or (isinstance(child, dict) and int(step) in (0, len(value) - 1)):
            yield f"{path}.{step}"
        if is_opened:
            yield from _fields(child, f"{path}.{step}")


def _replaced(tree: Any, field: str, value: Any) -> Any:
    step, _, rest = field.partition(".")
    children = dict(_children(tree))
    children[step] = _replaced(children[step], rest, value) if rest else value
    kept = {name: child for name, child in children.items() if child is not MISSING}
    return list(kept.values()) if isinstance(tree, list) else type(tree)(kept)


class Note(Dict[str, Any]):
    """The fields of a checkpoint, or of a receipt, which ends with one."""

    @staticmethod
    def parse(text: str) -> "Note":
        *proof, checkpoint, signatures = text[:-1].split("\n\n")
        note = Note(zip(("origin", "size", "root"), checkpoint.split("\n")))
        note["signature"], *cosignatures = signatures.split("\n")
        if cosignatures:
            note["cosignature"] = "\n".join(cosignatures)
        if proof:
            _, leaf, index, *hashes = proof[0].split("\n")
            note.update(leaf=b64decode(leaf.split()[1]), index=index.split()[1], hashes=hashes)
        return note

    def lines(self, *names: str) -> str:
        return "".join(f"{self[name]}\n" for name in names if name in self)

    def text(self) -> str:
        signed = f"{self.lines('origin', 'size', 'root')}\n{self.lines('signature', 'cosignature')}"
        if not {"leaf", "index"} & self.keys():
            return signed
        leaf, index = b64encode(self.get("leaf", b"")).decode(), self.get("index", "")
        head = ["c2sp.org/tlog-proof@v1", f"extra {leaf}", f"index {index}"]
        return "\n".join([*head, *self.get("hashes", []), "", signed])


def map_leaves(value: Any, change: Any) -> Any:
    """Applies ``change`` to each scalar and each note of a tree."""
    if isinstance(value, list):
        return [map_leaves(each, change) for each in value]
    if type(value) is dict:
        return {name: map_leaves(each, change) for name, each in value.items()}
    return change(value)


def _split_notes(body: Any) -> Any:
    return map_leaves(body, lambda each: Note.parse(each) if isinstance(each, str) and "\n\n— " in each else each)


def _join_notes(body: Any) -> Any:
    return map_leaves(body, lambda each: each.text() if isinstance(each, Note) else each)


def _event(text: str) -> Dict[str, Any]:
    fields = dict(line.split(": ", 1) for line in text.split("\n"))
    return {"next": int(fields[""].split()[1])} if "" in fields else {**fields, "data": json.loads(fields["data"])}


def _event_text(event: Dict[str, Any]) -> str:
    if "next" in event:
        return f": next {event['next']}\n\n"
    return "".join(f"{name}: {_json(value) if name == 'data' else value}\n" for name, value in event.items()) + "\n"


def _json(value: Any) -> str:
    return json.dumps(value, separators=(",", ":"))
