"""Runs the commands of docs/getting-started.md in one shell, with the programs in BIN (default target/debug).

By default the nodes get free ports, and the step that installs from pip is left out. --as-written changes nothing.
"""

import argparse
import os
import random
import re
import signal
import socket
import subprocess
import sys
import tempfile
from contextlib import ExitStack, suppress
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
TIMEOUT_SECS = 180


def free_port_prefixes() -> tuple[int, int]:
    """Stand-ins for the page's 800 and 900, below the ephemeral range: each is free with 1, 2 and 3 appended."""
    for _ in range(100):
        http, raft = random.sample(range(1100, 3200), 2)
        with suppress(OSError), ExitStack() as sockets:
            for port in (prefix * 10 + node for prefix in (http, raft) for node in (1, 2, 3)):
                sockets.enter_context(socket.socket()).bind(("127.0.0.1", port))
            return http, raft
    sys.exit("found no free ports")


def commands(as_written: bool) -> str:
    """The page's shell blocks as one script."""
    page = (ROOT / "docs/getting-started.md").read_text(encoding="utf-8")
    blocks: list[str] = re.findall(r"^```sh\n(.*?)^```$", page, re.MULTILINE | re.DOTALL)
    if as_written:
        return "".join(blocks)
    http, raft = free_port_prefixes()
    script = "".join(block for block in blocks if "pip install" not in block)
    return re.sub(r"\b([89])00(?=[123]\b|\$n)", lambda port: str(http if port[1] == "8" else raft), script)


def run(script: str, home: Path) -> tuple[bool, str]:
    """Whether every command succeeded, and what they printed. No node outlives the call."""
    programs = (ROOT / os.environ.get("BIN", "target/debug")).resolve()
    env = {name: value for name, value in os.environ.items() if not name.startswith("SCRIBE_")}
    env.update(PATH=f"{programs}{os.pathsep}{env['PATH']}", XDG_CONFIG_HOME=str(home), no_proxy="localhost,127.0.0.1")
    output = home / "output"
    with output.open("wb") as file:
        shell = subprocess.Popen(
            ["bash", "-euo", "pipefail", "-c", script],
            cwd=home,
            env=env,
            stdin=subprocess.DEVNULL,
            stdout=file,
            stderr=file,
            start_new_session=True,
        )
    try:
        with suppress(subprocess.TimeoutExpired):
            shell.wait(TIMEOUT_SECS)
    finally:
        with suppress(ProcessLookupError):
            os.killpg(shell.pid, signal.SIGKILL)
    return shell.wait() == 0, output.read_text(encoding="utf-8")


def main() -> None:
    """Fails with the nodes' logs unless the commands succeed and print what the page says."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--as-written", action="store_true")
    as_written = parser.parse_args().as_written
    expected = ["leader", '{"user":"u17","action":"login"}', "verified ", "expired  debug before position"]
    if as_written:
        expected.append('{"user":"u17","action":"export"}')
    with tempfile.TemporaryDirectory() as home:
        succeeded, output = run(commands(as_written), Path(home))
        print(output)
        missing = [text for text in expected if text not in output]
        if not succeeded or missing:
            for log in sorted(Path(home).glob("ledger/*.log")):
                print(f"== {log.name}\n{log.read_text(encoding='utf-8')}")
            sys.exit(f"the commands did not print {missing}" if succeeded else "a command failed or timed out")


if __name__ == "__main__":
    main()
