"""The recipe "Follow a file" of docs/importing.md stores each line once and in order, through restarts and rotation."""

import gzip
import json
import re
import shlex
import shutil
import subprocess

from cluster import PATIENCE_SECONDS, ROOT, wait_for
from secure_cluster import BIN, ENVIRONMENT, SecureCluster

RECIPES: dict[str, str] = dict(
    re.findall(r"^```\w+ (\S+)\n(.*?)^```", (ROOT / "docs" / "importing.md").read_text("utf-8"), re.M | re.S)
)


class FollowedLog:
    """An application's log, and the recipe's cron job."""

    def __init__(self, cluster: SecureCluster) -> None:
        self.cluster = cluster
        self.file, self.state = cluster.home / "log/app/app.log", cluster.home / "lib/scribe-import/app"
        self.file.parent.mkdir(parents=True)
        self.expected: list[str] = []
        cluster.scribe(*shlex.split(self.recipe("follow.key"))[1:])

    def recipe(self, name: str) -> str:
        """A recipe with the address and the paths filled in, and no other change."""
        text = RECIPES[name].replace("db1.example:8001", self.cluster.followers[0])
        return re.sub(
            "/etc/scribe|/var", lambda at: str(self.cluster.home if at[0] == "/var" else self.cluster.ca.parent), text
        )

    def write(self, suffix: str = "") -> None:
        """Appends more than 20 lines: the page warns that `copytruncate` can repeat a shorter log."""
        lines = [json.dumps({"number": len(self.expected) + each}) for each in range(30)]
        self.append("".join(f"{line}\n" for line in lines), suffix)
        self.expected += lines

    def append(self, text: str, suffix: str = "") -> None:
        with open(f"{self.file}{suffix}", "a") as file:
            file.write(text)

    def rotate(self, copytruncate: bool = False) -> None:
        """As logrotate does with `compress` and `delaycompress`."""
        folder, previous = self.file.parent, self.file.with_name("app.log.1")
        for number in range(len(list(folder.glob("*.gz"))) + 1, 1, -1):
            (folder / f"app.log.{number}.gz").rename(folder / f"app.log.{number + 1}.gz")
        if previous.exists():
            (folder / "app.log.2.gz").write_bytes(gzip.compress(previous.read_bytes()))
            previous.unlink()
        (shutil.copy if copytruncate else shutil.move)(self.file, previous)
        self.file.write_bytes(b"")

    def start_import(self) -> "subprocess.Popen[bytes]":
        *settings, job = self.recipe("follow.cron").splitlines()
        environment = dict(line.split("=", 1) for line in settings) | {"PATH": f"{BIN}:{ENVIRONMENT['PATH']}"}
        # The command follows five fields of time, and the user.
        return self.cluster.spawn("follow-file", "/bin/sh", "-c", f"exec {job.split(maxsplit=6)[6]}", **environment)

    def check(self, after: str) -> None:
        """Runs the job, and compares the whole stream."""
        assert self.start_import().wait(PATIENCE_SECONDS) == 0, f"the import failed after {after}"
        found = self.cluster.scribe("search", "--stream=app", "--format=json")
        stored = [json.loads(line)["value"] for line in found.splitlines()]
        assert stored == self.expected, f"after {after}, the stream has {stored}, not {self.expected}"


def follow_file(cluster: SecureCluster) -> None:
    log, node = FollowedLog(cluster), cluster.followers[0]
    log.write()
    log.check("the first lines")

    log.write()
    log.rotate()
    log.write(".1")
    log.write()
    log.check("a rename, with lines that were written before the application reopened its log")

    log.write()
    log.rotate(copytruncate=True)
    log.write()
    log.check("copytruncate and compression")

    # The state file as an import leaves it that is killed just before the answer to its last request.
    *earlier, answer = log.state.read_text().splitlines(keepends=True)
    assert "stored" in json.loads(answer), f"the state file ends with {answer}"
    log.state.write_text("".join(earlier))
    cluster.at[node].kill()
    log.write()
    waiting = log.start_import()
    wait_for(lambda: "retrying" in (cluster.home / "follow-file.log").read_text())
    waiting.kill()
    waiting.wait()
    for copytruncate in (False, True):
        log.rotate(copytruncate)
        log.write()
    cluster.at[node].spawn()
    log.check("a lost answer, kills of the node and the import, and two rotations meanwhile")

    # An unfinished last line waits for its rest.
    log.append('{"half":')
    log.check("half a line")
    log.append('"written"}\n')
    log.expected.append('{"half":"written"}')
    log.rotate()
    log.write()
    log.check("the rest of the line, and a rename")
    print(f"{'follow-file':22} all {len(log.expected)} events found once and in order, through restarts and rotation")
