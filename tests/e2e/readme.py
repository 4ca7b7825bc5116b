"""Runs the quick start of README.md on free ports, with the programs in BIN (default target/debug).

A command has to exit with 0, unless it ends in `# exit code N`. Comment lines after it are what it has to print, with
`…` for any text. The programs are built already, so the commands of cargo are left to scripts/verify. Afterwards the
ledger has to hold the events that the reader has sent, and no other record.
"""

import json
import re
import sys
import tempfile
from pathlib import Path

from cluster import free_ports
from guide import ROOT, is_printed, run

START, TEST = "cargo run --release\n", "cargo test --workspace\n"
BUILD = 'cargo build --release && export PATH="$PWD/target/release:$PATH"\n'
EVENTS = 3
# The drill's load, and one that unoptimized programs carry on a busy machine.
LOAD, LIGHT_LOAD = "--rate 100 --batch 100", "--rate 20 --batch 10"
SEPARATOR = "== next command"
# A command, which may go on after a pipe, and the comment lines that follow it.
STEP = re.compile(r"^((?:.*\|\n)*[^#\n].*)\n((?:# .*\n)*)", re.MULTILINE)


def steps() -> list[tuple[str, str]]:
    """The commands of the quick start that use the node, each with its comment lines."""
    page = (ROOT / "README.md").read_text(encoding="utf-8")
    blocks: list[str] = re.findall(r"^```sh\n(.*?)^```$", page, re.MULTILINE | re.DOTALL)
    commands = "".join(blocks)
    if not commands.startswith(START + TEST + BUILD):
        sys.exit(f"the commands have to begin with {START!r}, {TEST!r} and {BUILD!r}")
    return STEP.findall(commands.removeprefix(START + TEST + BUILD))


def script(commands: list[str]) -> str:
    """Starts a node, and runs the commands until one has an unexpected exit code."""
    base = free_ports()
    http, raft = base + 1, base + 1001
    lines = [
        f"scribe-node --http-port {http} --raft-addr 127.0.0.1:{raft} > node.log 2>&1 &",
        f"export SCRIBE_SERVER=http://127.0.0.1:{http}",
        "until scribe health > /dev/null 2>&1; do kill -0 $!; sleep 0.1; done",
    ]
    for command in commands:
        expected = re.search(r"# exit code (\d+)$", command)
        lines += [
            f"echo; echo '{SEPARATOR}'; set +e",
            command.replace(":8001", f":{http}").replace(LOAD, LIGHT_LOAD),
            f"status=$?; set -e; [ $status = {expected[1] if expected else 0} ]",
        ]
    lines.append("scribe --format json status > status.json")
    return "\n".join(lines)


def main() -> None:
    """Fails with the node's log unless the commands do what the page says."""
    all_steps = steps()
    if not any("# exit code 1" in command for command, _ in all_steps):
        sys.exit("the quick start shows no failed verification")
    if not any(LOAD in command for command, _ in all_steps):
        sys.exit(f"the drill no longer has {LOAD!r}: see that its load is still lightened")
    with tempfile.TemporaryDirectory() as home:
        succeeded, output = run(script([command for command, _ in all_steps]), Path(home))
        print(output)
        missing = [
            comment
            for (_, comments), printed in zip(all_steps, output.split(SEPARATOR)[1:])
            for comment in comments.splitlines()
            if not is_printed(comment, printed)
        ]
        if not succeeded or missing:
            print((Path(home) / "node.log").read_text(encoding="utf-8"))
            sys.exit(f"the commands did not print {missing}" if succeeded else "a command had another exit code")
        records = json.loads((Path(home) / "status.json").read_bytes())["records"]["applied"]
        if records != EVENTS:
            sys.exit(f"the ledger has {records} records instead of only the reader's {EVENTS} events")


if __name__ == "__main__":
    main()
