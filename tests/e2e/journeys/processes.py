"""The programs that a run starts, from any thread."""

from __future__ import annotations

import os
import subprocess
import threading
from collections.abc import Sequence
from pathlib import Path
from typing import IO

from journeys.report import Failure


class Processes:
    """None outlives `end_all`, and none gets a proxy or cloud setting of the caller."""

    def __init__(self, home: Path) -> None:
        self._home, self._lock, self._has_ended = home, threading.Lock(), False
        self._started: list[subprocess.Popen[bytes]] = []

    def start(
        self, command: Sequence[str], api_key: str | None, output: int | IO[bytes], errors: int | IO[bytes]
    ) -> subprocess.Popen[bytes]:
        environment = {"PATH": os.environ["PATH"], "HOME": str(self._home)}
        if api_key:
            environment["SCRIBE_API_KEY"] = api_key
        with self._lock:
            if self._has_ended:
                raise Failure("the run is over")
            self._started.append(
                subprocess.Popen(
                    command, cwd=self._home, env=environment, stdin=subprocess.DEVNULL, stdout=output, stderr=errors
                )
            )
            return self._started[-1]

    def run(self, command: Sequence[str], api_key: str, secs: float) -> subprocess.CompletedProcess[str]:
        """The exit code is -1 if the program does not end in time."""
        with self.start(command, api_key, subprocess.PIPE, subprocess.PIPE) as process:
            try:
                printed, said = process.communicate(timeout=secs)
            except subprocess.TimeoutExpired:
                process.kill()
                return subprocess.CompletedProcess(command, -1, "", f"no end within {secs:g} s")
        return subprocess.CompletedProcess(command, process.returncode, printed.decode(), said.decode())

    def end_all(self) -> None:
        with self._lock:
            self._has_ended = True
        for process in self._started:
            process.kill()
        for process in self._started:
            process.wait()
