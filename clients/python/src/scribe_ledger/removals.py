"""What reads need beside erased records: asking for their marks."""

from __future__ import annotations

#: The key whose versions hold the policies and the requests to erase.
RETENTION_KEY = b"\0scribe\0retention"


def marked(path: str) -> str:
    """The same request, with marks in place of erased values."""
    return f"{path}{'&' if '?' in path else '?'}erased=mark"
