"""``python -m scribe_ledger.verify``, on the shared vectors and on what ``scribe export`` writes."""

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any, Dict, Iterator, List, Tuple

import pytest
from nodes import PROGRAM, ROOT, Node

from scribe_ledger import Client
from scribe_ledger.verify.clock import format_time, parse_time
from scribe_ledger.verify.command import main

VECTORS = ROOT / "clients/vectors/evidence"
CASES = json.loads((VECTORS / "index.json").read_text(encoding="utf-8"))["cases"]
SCRIBE = str(PROGRAM.with_name("scribe").resolve())
VALUES = [b"", b"\xff\x00", 'é/"\\\b\f\n\r\t\x1f\x7f\u2028😀'.encode(), *(b"%d" % n for n in range(600))]


def _verify(capsys: Any, *arguments: str) -> Tuple[Any, Dict[str, Any]]:
    try:
        code: Any = main([*arguments, "--format", "json"])
    except SystemExit as exit:
        code = exit.code
    return code, json.loads(capsys.readouterr().out or "{}")


@pytest.mark.parametrize("case", CASES, ids=[case["name"] for case in CASES])
def test_vector(case: Dict[str, Any], capsys: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(VECTORS)
    code, verdict = _verify(capsys, *case["args"])
    assert code == case["exit"], verdict
    assert {name: verdict[name] for name in case.get("verdict", {})} == case.get("verdict", {})


@pytest.fixture(scope="module")
def ledger(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Tuple[Node, str]]:
    """A node of its own, because digests add records, and its key."""
    node = Node(tmp_path_factory.mktemp("evidence")).ready()
    with Client(node.url) as client:
        client.batch([("key", "value"), ("key", None)])
        for stream in ("audit", "other", "audit"):
            client.append(stream, VALUES)
    yield node, node.json("/api/v1/keys")["keys"][0]
    node.stop()


def _export(node: Node, bundle: Path, flags: List[str]) -> None:
    command = [SCRIBE, "export", "--server", node.url, "--records", "--evidence", str(bundle), *flags]
    subprocess.run(command, check=True, capture_output=True)


@pytest.mark.parametrize(
    "flags",
    [
        "",
        "--stream audit --since 300 --until 1500",
        "--stream audit --digests",
        "--stream audit --digests --since 300 --until 1500",
        "--stream none --digests --until 1500",
    ],
)
def test_an_export_gets_the_verdict_of_scribe(
    ledger: Tuple[Node, str], flags: str, tmp_path: Path, capsys: Any
) -> None:
    node, key = ledger
    arguments = [str(tmp_path / "bundle"), "--key", key]
    _export(node, tmp_path / "bundle", flags.split())
    code, verdict = _verify(capsys, *arguments)
    expected = json.loads(subprocess.check_output([SCRIBE, "verify", *arguments, "--format", "json"]))
    assert code == 0
    assert verdict == expected


@pytest.mark.parametrize("flags", ["", "--digests"])
def test_damaged_files_get_a_verdict(ledger: Tuple[Node, str], flags: str, tmp_path: Path, capsys: Any) -> None:
    node, key = ledger
    _export(node, tmp_path / "true", ["--stream", "audit", "--since", "1", "--until", "9", *flags.split()])
    bundle = shutil.copytree(tmp_path / "true", tmp_path / "bundle")
    (bundle / "README.txt").unlink()  # The proof does not cover it.
    for path in bundle.iterdir():
        data = path.read_bytes()
        for damaged in (b"", b"[" * 100_000, data[: len(data) // 2], data + b"\xff\n"):
            path.write_bytes(damaged)
            assert _verify(capsys, str(bundle), "--key", key)[0] == 1, path.name
        path.write_bytes(data)


@pytest.mark.parametrize("flags", ["", "--digests"])
def test_a_new_signing_key_is_named_and_can_be_pinned(flags: str, tmp_path: Path, capsys: Any) -> None:
    node = Node(tmp_path / "node").ready()
    selection, kept = ["--stream", "audit", *flags.split()], ["--checkpoint", str(tmp_path / "old/checkpoint")]
    try:
        with Client(node.url) as client:
            client.append("audit", [b"event"])
        (old_key,) = node.json("/api/v1/keys")["keys"]
        _export(node, tmp_path / "old", selection)
        node.stop()
        (node.data / "signing.key").unlink()
        node.start()
        _export(node.ready(), tmp_path / "new", [*selection, *kept])
        (new_key,) = set(node.json("/api/v1/keys")["keys"]) - {old_key}
    finally:
        node.stop()
    arguments = [str(tmp_path / "new"), "--key", old_key, *kept]
    code, verdict = _verify(capsys, *arguments)
    assert code == 3
    assert f"the unknown key {'+'.join(new_key.split('+')[:2])}." in verdict["problem"]
    assert _verify(capsys, *arguments, "--key", new_key)[0] == 0


def test_a_file_name_cannot_add_a_line_to_the_verdict(ledger: Tuple[Node, str], tmp_path: Path) -> None:
    node, key = ledger
    _export(node, tmp_path / "bundle", ["--stream", "audit", "--until", "9"])
    (tmp_path / "bundle" / "é\n  cosigned by\x1b[2J").touch()
    command = [sys.executable, "-m", "scribe_ledger.verify", str(tmp_path / "bundle"), "--key", key]
    output = subprocess.check_output(command, env={**os.environ, "PYTHONIOENCODING": "ascii"}, text=True)
    assert output.startswith(
        "verified 7 events of stream audit from the start of the ledger to position 9 (exclusive)\n"
    )
    assert "\n  the file \\xe9\\n  cosigned by\\x1b[2J\n" in output.partition("Details:")[0]


def test_a_plain_verdict_has_the_five_lines_of_scribe(capsys: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(VECTORS)
    arguments = ["v2-readme", "--keys", "keys.json"]
    assert main(arguments) == 0
    assert capsys.readouterr().out == subprocess.check_output([SCRIBE, "verify", *arguments], text=True)


def test_times_past_the_year_9999_read_back() -> None:
    for ms, text in [(0, "1970-01-01T00:00:00.000Z"), (253_402_300_800_001, "+10000-01-01T00:00:00.001Z")]:
        assert (format_time(ms), parse_time(text)) == (text, ms)
