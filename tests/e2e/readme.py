"""Runs the quick start of README.md on free ports, with the programs in BIN (default target/debug).

A command has to exit with 0, unless it ends in `# exit code N`. Comment lines after it are what it has to print, with
`…` for any text. The programs are built already, so the commands of cargo are left to scripts/verify.
"""

import re
import shlex
import sys
import tempfile
from pathlib import Path

from cluster import free_ports
from guide import ROOT, is_printed, run

START, TEST = "cargo run --release\n", "cargo test --workspace\n"
BUILD = 'cargo build --release && export PATH="$PWD/target/release:$PATH"\n'
SEPARATOR = "== next command"
# A command, which may go on after a pipe, and the comment lines that follow it.
STEP = re.compile(r"^((?:.*\|\n)*[^#\n].*)\n((?:# .*\n)*)", re.MULTILINE)


def steps() -> list[tuple[str, str]]:
    """The commands of the quick start that use the node, each with its comment lines."""
    page = (ROOT / "README.md").read_text(encoding="utf-8")
    blocks: list[str] = re.findall(r"^```sh\n(.*?)^```$", page, re.MULTILINE | re.DOTALL)
    if blocks[:3] != [START, TEST, BUILD]:
        sys.exit(f"the commands have to begin with {START!r}, {TEST!r} and {BUILD!r}")
    return STEP.findall("".join(blocks[3:]))


def script(commands: list[str]) -> str:
    """Starts a node, and runs the commands until one has an unexpected exit code."""
    base = free_ports()
    http, raft = base + 1, base + 1001
    lines = [
        f"ln -s {shlex.quote(str(ROOT / 'scripts'))} scripts",
        f'export PORT_BASE={base} CLUSTER_DIR="$PWD" BIN="$(dirname "$(command -v scribe)")" WAIT_SECS=30',
        "trap scripts/stop-cluster.sh EXIT",
        f"scribe-node --http-port {http} --raft-addr 127.0.0.1:{raft} > node.log 2>&1 &",
        f"export SCRIBE_SERVER=http://127.0.0.1:{http}",
        "until scribe health > /dev/null 2>&1; do kill -0 $!; sleep 0.1; done",
    ]
    for command in commands:
        expected = re.search(r"# exit code (\d+)$", command)
        if command == "scripts/start-cluster.sh":
            lines.append("kill $!; wait $!")
        lines += [
            f"echo; echo '{SEPARATOR}'; set +e",
            re.sub(r":800(\d)", lambda port: f":{base + int(port[1])}", command),
            f"status=$?; set -e; [ $status = {expected[1] if expected else 0} ]",
        ]
    return "\n".join(lines)


def main() -> None:
    """Fails with the node's log unless the commands do what the page says."""
    all_steps = steps()
    if not any("# exit code 1" in command for command, _ in all_steps):
        sys.exit("the quick start shows no failed verification")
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


if __name__ == "__main__":
    main()
