"""The examples print what the manual says."""

import re
import sqlite3
import subprocess
import sys
from contextlib import closing
from pathlib import Path

from nodes import ROOT, Node


def test_a_hidden_revocation_fools_verify_and_is_caught_by_complete(tmp_path: Path) -> None:
    node = Node(tmp_path, environment={"SCRIBE_LEDGER_KEY_PROOFS": "true"})
    try:
        example = ROOT / "clients/python/examples/revocation_list.py"
        printed = subprocess.check_output([sys.executable, example, node.ready().url], text=True, timeout=60)
    finally:
        node.stop()
    assert "serial-0042: the server is caught" in printed
    assert f"```text\n{printed}```" in (ROOT / "docs/key-proofs.md").read_text()


def test_the_guides_consumer_keeps_each_event_of_its_producer_once(tmp_path: Path) -> None:
    page = (ROOT / "docs/events.md").read_text("utf-8")
    examples = dict(re.findall(r"^```python (\S+)\n(.*?)^```", page, re.M | re.S))
    node = Node(tmp_path / "node")
    try:
        url = node.ready().url
        for name in ["producer.py", "consumer.py"] * 2:
            program = examples[name].replace("http://127.0.0.1:8001", url)
            subprocess.run([sys.executable, "-c", program], cwd=tmp_path, check=True, timeout=90)
    finally:
        node.stop()
    with closing(sqlite3.connect(tmp_path / "refunds.db")) as database:
        assert database.execute("SELECT event FROM refunds").fetchall() == [('{"order":4711,"action":"refund"}',)] * 2
