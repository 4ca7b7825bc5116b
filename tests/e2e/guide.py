"""Runs the commands of the guide, page after page in README's order, with the programs in BIN (default target/debug).

All `sh` blocks run in one shell, on free ports and with shorter loads. A command has to exit with 0, unless it ends in
`# exit code N`. The comment lines of a block are what it has to print, with `…` for any text.
"""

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
from typing import NamedTuple

ROOT = Path(__file__).resolve().parents[2]
TIMEOUT_SECS = 300
SEPARATOR = "== next block"
NODES = range(1, 6)
# The words after `sh` that keep a block from running here.
NOT_RUN = {
    "build",  # The programs are built already.
    "hosts",  # It needs other machines.
    "questions",  # tests/system/search/manual.rs runs these, on the events that they assume.
    "slow",  # It measures for minutes. Its flags are still checked.
}
# Loads that unoptimized programs carry on a busy machine.
SHORTER = {
    "--duration 5": "--duration 1",
    "--count 20000": "--count 2000",
    "--batch 500 --events-per-sec 20000": "--batch 10 --events-per-sec 100 --duration 2s",
    "--p99-max 1s": "--p99-max 20s",
}


class Block(NamedTuple):
    """A fenced block of shell commands, and the word after `sh` in its fence."""

    page: str
    mark: str
    text: str


def blocks() -> list[Block]:
    """The shell blocks of the pages that README lists under "Guide"."""
    section = (ROOT / "README.md").read_text(encoding="utf-8").split("\n## Guide\n")[1].split("\n## ")[0]
    found = []
    for page in re.findall(r"^\d+\. \[.*?\]\((.*?)\)", section, re.MULTILINE):
        text = (ROOT / page).read_text(encoding="utf-8")
        fenced = re.findall(r"^```sh ?(.*?)\n(.*?)^```$", text, re.MULTILINE | re.DOTALL)
        if not any(mark == "" for mark, _ in fenced) or any(mark and mark not in NOT_RUN for mark, _ in fenced):
            sys.exit(f"{page} needs a block that runs, and may mark the others only with {sorted(NOT_RUN)}")
        found += [Block(page, mark, commands) for mark, commands in fenced]
    return found


def free_port_prefixes() -> tuple[int, int]:
    """Stand-ins for the guide's 800 and 900, below the ephemeral range: each is free with a node's id appended."""
    for _ in range(100):
        http, raft = random.sample(range(1100, 3200), 2)
        with suppress(OSError), ExitStack() as sockets:
            for port in (prefix * 10 + node for prefix in (http, raft) for node in NODES):
                sockets.enter_context(socket.socket()).bind(("127.0.0.1", port))
            return http, raft
    sys.exit("found no free ports")


def commands(block: Block) -> str:
    """What the shell runs for a block."""
    if block.mark == "slow":
        # An unknown flag or a malformed value before `--help` is an error.
        return re.sub(r"^scribe-loadgen .*", r"\g<0> --help > /dev/null", block.text, flags=re.MULTILINE)
    if block.mark:
        return ""
    # What `curl` and `scribe get` print has no final line break.
    text = re.sub(r"^# .*", "echo", block.text, flags=re.MULTILINE)
    expect_code = r'status=0; \1 || status=$?; [ "$status" = \2 ]'
    return re.sub(r"^(.*?) +# exit code (\d+)$", expect_code, text, flags=re.MULTILINE)


def script(all_blocks: list[Block]) -> str:
    """The blocks as one script, which prints a separator before each."""
    # The first node and `scribe` use the default ports, which have to move with the others.
    text = (
        "export SCRIBE_SERVER=http://127.0.0.1:8001\n"
        "export SCRIBE_NETWORK_CLIENT_PORT=8001 SCRIBE_NETWORK_RAFT_TCP_PORT=9001\n"
    )
    text += "".join(f"echo; echo '{SEPARATOR}'\n{commands(block)}" for block in all_blocks)
    for long, short in SHORTER.items():
        if long not in text:
            sys.exit(f"the guide no longer has {long!r}: see that its loads are still shortened")
        text = text.replace(long, short)
    http, raft = free_port_prefixes()
    return re.sub(r"\b([89])00(?=[1-5]\b|\$[n1])", lambda port: str(http if port[1] == "8" else raft), text)


def run(script: str, home: Path) -> tuple[bool, str]:
    """Whether every command succeeded, and what they printed. No node outlives the call."""
    programs = (ROOT / os.environ.get("BIN", "target/debug")).resolve()
    env = {name: value for name, value in os.environ.items() if not name.startswith("SCRIBE_")}
    env.update(PATH=f"{programs}{os.pathsep}{env['PATH']}", no_proxy="localhost,127.0.0.1")
    env.update(HOME=str(home), XDG_CONFIG_HOME=str(home / ".config"))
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


def is_printed(comment: str, output: str) -> bool:
    """Whether a line of the output is the comment, apart from its gaps and white space."""
    pattern = ".*".join(re.escape(part.strip()) for part in " ".join(comment[2:].split()).split("…"))
    return any(re.fullmatch(pattern, " ".join(line.split())) for line in output.splitlines())


def not_printed(block: Block, output: str) -> list[str]:
    """The comment lines of a block that its output lacks. A comment that stands twice has to be printed twice."""
    lines, missing = output.splitlines(), []
    for comment in re.findall(r"^# .*", block.text, re.MULTILINE):
        line = next((line for line in lines if is_printed(comment, line)), None)
        if line is None:
            missing.append(f"{block.page}: not printed: {comment}")
        else:
            lines.remove(line)
    return missing


def main() -> None:
    """Fails with the nodes' logs unless the commands succeed and print what the guide says."""
    all_blocks = blocks()
    with tempfile.TemporaryDirectory() as home:
        succeeded, output = run(script(all_blocks), Path(home))
        print(output)
        reached = list(zip(all_blocks, output.split(SEPARATOR)[1:]))
        problems = [each for block, printed in reached if not block.mark for each in not_printed(block, printed)]
        if not succeeded:
            last = reached[-1][0]
            problems.append(f"{last.page}: a command failed or timed out in:\n{last.text}")
        if problems:
            for log in sorted(Path(home).glob("scribe-guide/node*.log")) or Path(home).glob("scribe-guide/single.log"):
                print(f"== {log.name}\n{log.read_text(encoding='utf-8')}")
            sys.exit("\n".join(problems))


if __name__ == "__main__":
    main()
