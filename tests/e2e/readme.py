"""Runs the quick start of README.md on free ports, with the programs in BIN (default target/debug).

A command has to exit with 0, unless it ends in `# exit code N`. Comment lines after it are what it has to print, with
`…` for any text. `cargo run` becomes the node that is built already, and `cargo test` is left to scripts/verify.
"""

import re
import sys
import tempfile
from pathlib import Path

from getting_started import ROOT, free_port_prefixes, run

START, TEST = "cargo run --release\n", "cargo test --workspace\n"
SEPARATOR = "== next command"
# A command, which may go on after a pipe, and the comment lines that follow it.
STEP = re.compile(r"^((?:.*\|\n)*[^#\n].*)\n((?:# .*\n)*)", re.MULTILINE)


def steps() -> list[tuple[str, str]]:
    """The commands of the quick start that use the node, each with its comment lines."""
    page = (ROOT / "README.md").read_text(encoding="utf-8")
    section = page.partition("\n## Quick start\n")[2].partition("\n## ")[0]
    blocks: list[str] = re.findall(r"^```sh\n(.*?)^```$", section, re.MULTILINE | re.DOTALL)
    if blocks[:1] != [START] or blocks[-1:] != [TEST]:
        sys.exit(f"the quick start has to begin with {START!r} and end with {TEST!r}")
    return STEP.findall("".join(blocks[1:-1]))


def script(commands: list[str]) -> str:
    """Starts a node, and runs the commands until one has an unexpected exit code."""
    http, raft = (f"{prefix}1" for prefix in free_port_prefixes())
    lines = [
        f"scribe-node --http-port {http} --raft-addr 127.0.0.1:{raft} > node.log 2>&1 &",
        f"export SCRIBE_SERVER=http://127.0.0.1:{http}",
        "until scribe health > /dev/null 2>&1; do kill -0 $!; sleep 0.1; done",
    ]
    for command in commands:
        expected = re.search(r"# exit code (\d+)$", command)
        lines += [
            f"echo; echo '{SEPARATOR}'; set +e",
            command.replace("127.0.0.1:8001", f"127.0.0.1:{http}"),
            f"status=$?; set -e; [ $status = {expected[1] if expected else 0} ]",
        ]
    return "\n".join(lines)


def is_printed(comment: str, output: str) -> bool:
    """Whether a line of the output is the comment, apart from its gaps and white space."""
    pattern = ".*".join(re.escape(part.strip()) for part in comment[2:].split("…"))
    return any(re.fullmatch(pattern, " ".join(line.split())) for line in output.splitlines())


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
