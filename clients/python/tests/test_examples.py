"""The examples print what the manual says."""

import subprocess
import sys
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
