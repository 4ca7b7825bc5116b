"""Histories of retention, which end with the expiry and the erasure that the vector ``v3-tied`` needs.

The Python verifier computes each state, so the other verifier refuses a history if it would compute another.
"""

import json
from random import Random
from typing import Any, Dict, List, NamedTuple

from scribe_ledger import VerificationError
from scribe_ledger.verify.retention import Policy, State, Version

HOUR = 3_600_000
NUMBER_MAX = 2**64 - 1
#: The vector's times count from here. Its second event has hour 2, and its digest hour 30.
START_MS = 1_740_787_200_000
#: The position of the erased event, and the first one behind the digest.
SECRET, FREE = 3, 10
PATTERNS = ["*", "a*", "aud*", "audit", "audit*", "other"]


class Record(NamedTuple):
    seq: int
    time_ms: int
    value: str


def spelled(document: Any) -> str:
    return json.dumps(document, ensure_ascii=False, separators=(",", ":"))


class History:
    def __init__(self, random: Random) -> None:
        self.random, self.state, self.now_ms = random, State.first(), START_MS + 30 * HOUR
        self.records: List[Record] = []
        #: What the mark of the erased event names.
        self.request = 0
        self._write({"policy": self._policy({"aud*": 86_400}, [])})
        self._digress()
        self.request = FREE + len(self.records)
        self._write(self._request([SECRET]))
        for last in (lambda: {"erase": self.request}, lambda: self._expire("aud*")):
            self._digress()
            for _ in range(2):
                self.now_ms += 2 * HOUR
                self._write("tick")
            self._write(last())
        self._digress()

    def _digress(self) -> None:
        random = self.random
        for _ in range(random.choice([0, 0, 1, 2, 5])):
            self.now_ms += random.choice([0, 1, HOUR - 1, HOUR, 48 * HOUR, 48 * HOUR + 1])
            rules = {"aud*": 86_400, random.choice(PATTERNS): self._rarely(60, None, 10**6, NUMBER_MAX)}
            other = random.choice([seq for seq in self.state.requests if seq != self.request] or [0])
            changes = [
                "tick",
                {"policy": self._policy(rules, [self._rarely("other", *PATTERNS)][: random.randrange(2)])},
                self._request([4, 9]),
                {random.choice(["erase", "cancel"]): other},
                self._expire(random.choice(PATTERNS)),
                {"done": {"removal": random.randrange(FREE + len(self.records)), "epoch": self._rarely(1, 2**32 - 1)}},
            ]
            self._write(random.choice(changes))

    def _write(self, change: Any) -> None:
        """Mostly leaves out a change that the state does not allow."""
        record = Record(
            FREE + len(self.records), self.now_ms, spelled({"before": _state(self.state), "change": change})
        )
        try:
            self.state = Version.parse(record.seq, record.time_ms, record.value.encode()).apply()
        except VerificationError:
            if self.random.random() > 0.05:
                return
        self.records.append(record)

    def _rarely(self, usual: Any, *others: Any) -> Any:
        return self.random.choice(others) if self.random.random() < 0.15 else usual

    def _origin(self) -> Dict[str, Any]:
        notice_secs = self._rarely(3_600, 0, 0, 1, 7_200, NUMBER_MAX // 1000, NUMBER_MAX)
        by, reason = self._rarely("ops", None), self._rarely("why", "", 'é/"\\\n\x1f\x7f\u2028😀')
        return {"by": by, "reason": reason, "notice_secs": notice_secs}

    def _policy(self, rules: Dict[str, Any], holds: List[str]) -> Dict[str, Any]:
        return {
            "rules": [{"streams": pattern, "keep_secs": secs} for pattern, secs in rules.items()],
            "holds": [{"name": "case", "streams": pattern} for pattern in holds],
            "origin": self._origin(),
        }

    def _request(self, seqs: List[int]) -> Dict[str, Any]:
        return {"request": {"seqs": seqs, "streams": ["", "audit"], "origin": self._origin()}}

    def _expire(self, pattern: str) -> Dict[str, Any]:
        before, time_ms = self._rarely(2, 1, 4, NUMBER_MAX), START_MS + 2 * HOUR + self._rarely(0, -1, 1, 20 * HOUR)
        horizons = {**_state(self.state)["expired"], pattern: {"before": before, "time_ms": time_ms}}
        return {"expire": dict(sorted(horizons.items()))}


def _policy(policy: Policy) -> Dict[str, Any]:
    return {
        "rules": [{"streams": pattern, "keep_secs": secs} for pattern, secs in policy.rules],
        "holds": [{"name": name, "streams": pattern} for name, pattern in policy.holds],
        "origin": policy.origin._asdict(),
    }


def _state(state: State) -> Dict[str, Any]:
    return {
        **vars(state),
        "policies": [{**binding._asdict(), "policy": _policy(binding.policy)} for binding in state.policies],
        "requests": {str(seq): request._asdict() for seq, request in state.requests.items()},
        "expired": {pattern: horizon._asdict() for pattern, horizon in state.expired.horizons.items()},
        "done": state.done._asdict() if state.done else None,
    }
