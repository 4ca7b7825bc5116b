"""What the relay does during one call."""

from collections import Counter
from dataclasses import replace
from typing import Any, Dict, List, Optional, Tuple

from nodes import Node, wait_for

from .answers import MISSING, Answer, map_leaves
from .relay import Request
from .signing import key_named, resigned

#: A call's responses by kind, path, ``Accept`` header and whether the call had written by then.
Tape = Dict[Tuple[str, str, str, bool], Answer]


def first_of(tape: Tape, kind: str, accept: str = "") -> Optional[Answer]:
    """The first response of this kind. Records come in two formats."""
    is_lines = "ndjson" in accept
    return next((each for key, each in tape.items() if key[0] == kind and ("ndjson" in key[2]) == is_lines), None)


class Playback:
    """Answers from a tape, and records what the tape lacks. So a call has the same result each time, a write too."""

    def __init__(self, node: Node, tape: Tape, forged: Optional[Tape] = None) -> None:
        self._node, self._tape, self._forged = node, tape, forged or {}
        self._asked: Counter[str] = Counter()

    def __call__(self, request: Request) -> Answer:
        self._asked[request.kind] += 1
        if self._asked["watch"] > 1:
            return Answer.problem(410)
        has_written = self._asked["write"] + self._asked["digest"] > 0
        key = (request.kind, request.path, request.headers.get("accept", ""), has_written)
        self._asked[request.path] += 1
        if self._forged and self._asked[request.path] > 3:
            # The verifier has not taken the forgery, and would ask again for up to a minute.
            return Answer.problem(403)
        if key not in self._tape:
            # A tape must not keep the refusal of a second digest within a second.
            self._tape[key] = wait_for(lambda: (answer := request.send(self._node)).status != 429 and answer)
        return self._forged.get(key, self._tape[key])


class Faults:
    """Plays the ``relay`` of a situation: for each kind of response a list of actions, of which the last repeats."""

    def __init__(self, nodes: Dict[str, Node], actions: Dict[str, List[Dict[str, Any]]], older: Tape) -> None:
        self._nodes, self._actions, self._older = nodes, actions, older
        self.asked: Counter[str] = Counter()

    def __call__(self, request: Request) -> Optional[Answer]:
        actions = self._actions.get(request.kind, self._actions.get("*", [{}]))
        action = actions[min(self.asked[request.kind], len(actions) - 1)]
        self.asked[request.kind] += 1
        if "status" in action or self.asked["watch"] > 1:
            return Answer.problem(action.get("status", 410), action.get("type", "refused"))
        if "body" in action:
            old, new = action["body"]
            request = replace(request, body=request.body.replace(old.encode(), new.encode()))
        headers = {name: value for name, value in request.headers.items() if name != action.get("drop_header")}
        request = replace(request, path=action.get("path", request.path), headers=headers)
        node = self._nodes[action.get("ledger", "true")]
        answer = first_of(self._older, request.kind) if action.get("replay") else request.send(node)
        assert answer
        if action.get("resign"):
            answer = answer.set("body", map_leaves(answer.get("body"), resigned))
            if request.kind == "keys":
                answer = answer.set("body.keys", [key_named(answer.get("body.origin"))])
        for field, value in action.get("set", {}).items():
            answer = answer.set(field, value)
        if "insert" in action:
            (field, _, at), item = action["insert"][0].rpartition("."), action["insert"][1]
            answer = answer.set(field, [*answer.get(field)[: int(at)], item, *answer.get(field)[int(at) :]])
        if "move" in action:
            one, other = action["move"]
            answer = answer.set(one, answer.get(other)).set(other, answer.get(one))
        if "remove" in action:
            answer = answer.set(action["remove"], MISSING)
        return None if action.get("lose") else answer
