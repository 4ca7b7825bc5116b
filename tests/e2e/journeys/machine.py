"""What faults need of Linux: a network for each member, small disks, wrong clocks and control groups."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from pathlib import Path

IS_ISOLATED = "JOURNEY_IN_OWN_NAMESPACES" in os.environ
CLIENTS, MEMBERS = "10.1.0", "10.2.0"
FAKETIME = next(
    (
        path
        for dirs in ("lib*", "lib/*", "local/lib")
        for path in Path("/usr").glob(f"{dirs}/faketime/libfaketimeMT.so.1")
    ),
    None,
)


def isolate() -> None:
    """Run this program again with a network and mounts of its own, if the system allows that."""
    if IS_ISOLATED:
        ip("link set lo up")
    elif all(map(shutil.which, ["unshare", "nsenter", "ip"])):
        trial = "ip link add name b0 type bridge && ip link add name v0 type veth && mount -t tmpfs none /mnt"
        if subprocess.run(["unshare", "-rmn", "sh", "-c", trial], capture_output=True).returncode == 0:
            environment = os.environ | {"JOURNEY_IN_OWN_NAMESPACES": "1"}
            os.execvpe("unshare", ["unshare", "-rmn", sys.executable, *sys.argv], environment)


def ip(*commands: str, launcher: tuple[str, ...] = ()) -> None:
    subprocess.run([*launcher, "ip", "-batch", "-"], input="\n".join(commands).encode(), check=True)


@dataclass(frozen=True)
class Host:
    """The addresses of a member, and the command that runs a program there."""

    for_clients: str = "127.0.0.1"
    for_members: str = "127.0.0.1"
    launcher: tuple[str, ...] = ()


def tc(command: str, launcher: tuple[str, ...] = ()) -> None:
    subprocess.run([*launcher, "tc", *command.split()], check=True)


def can_be_slow() -> bool:
    """Whether this machine has what narrow links and slow disks need."""
    trial = ["unshare", "-n", "tc", *f"qdisc add dev lo root {token_bucket(1 << 20)}".split()]
    return IS_ISOLATED and bool(shutil.which("cc")) and subprocess.run(trial, capture_output=True).returncode == 0


def token_bucket(bytes_per_sec: int) -> str:
    """Like a router, it queues packets for 100 ms and drops the rest. The rate counts their headers."""
    return f"tbf rate {bytes_per_sec}bps burst {max(bytes_per_sec // 100, 16 << 10)} latency 100ms"


class Network:
    """One bridge between this process and the members, and another among them. Without namespaces, loopback."""

    def __init__(self, stack: ExitStack, is_loopback: bool = False) -> None:
        self._has_bridges = IS_ISOLATED and not is_loopback
        self._stack, self.own_address = stack, f"{CLIENTS}.254" if self._has_bridges else "127.0.0.1"
        self._launchers: dict[int, tuple[str, ...]] = {}
        if self._has_bridges:
            # A bridge without an address of its own takes that of a port, and changes it as ports come.
            ip("link add name clients address 02:00:00:00:00:01 up type bridge", "link add name members up type bridge")
            stack.callback(ip, "link del clients", "link del members")
            ip(f"addr add {self.own_address}/24 dev clients")

    def add_host(self, number: int) -> Host:
        if not self._has_bridges:
            return Host()
        # The namespace lasts until the input of this process is closed.
        command = ["unshare", "-n", "sh", "-c", "echo && exec cat"]
        holder = self._stack.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        assert holder.stdout is not None
        holder.stdout.readline()
        launcher = self._launchers[number] = ("nsenter", f"--net=/proc/{holder.pid}/ns/net")
        for bridge, net in [("clients", CLIENTS), ("members", MEMBERS)]:
            port = f"{bridge}{number}"
            ip(f"link add name {port} up master {bridge} type veth peer name {bridge} netns {holder.pid}")
            self._stack.callback(ip, f"link del {port}")
            ip("link set lo up", f"addr add {net}.{number}/24 dev {bridge}", f"link set {bridge} up", launcher=launcher)
        ip(f"link set clients{number} type bridge_slave isolated on")
        return Host(f"{CLIENTS}.{number}", f"{MEMBERS}.{number}", launcher)

    def cut(self, number: int) -> None:
        """Drop all packets between this member and the others. Clients and the bucket still reach it."""
        ip(f"link set members{number} nomaster")

    def mend(self, number: int) -> None:
        ip(f"link set members{number} master members")

    def narrow(self, number: int, bytes_per_sec: int) -> None:
        """Limit what this member sends to all others, and what it gets from them. Clients and the bucket stay fast."""
        tc(f"qdisc add dev members{number} root {token_bucket(bytes_per_sec)}")
        tc(f"qdisc add dev members root {token_bucket(bytes_per_sec)}", self._launchers[number])

    def drop_large_packets(self, number: int) -> None:
        """Lose what this member sends in packets of over 1,400 bytes, as a wrong MTU does, until it is widened."""
        tc(f"qdisc add dev members{number} root {token_bucket(1 << 30)}")
        tc("qdisc add dev members root tbf rate 10mbit burst 1400 limit 1mb", self._launchers[number])

    def widen(self, number: int) -> None:
        tc(f"qdisc del dev members{number} root")
        tc("qdisc del dev members root", self._launchers[number])

    def bytes_to(self, number: int) -> int:
        """Return what the other members have sent over this member's link, with the packets' headers."""
        return self._counters(number)[8]

    def _counters(self, number: int) -> list[int]:
        rows = (line.partition(":") for line in Path("/proc/net/dev").read_text().splitlines())
        return next(
            list(map(int, counters.split())) for name, _, counters in rows if name.strip() == f"members{number}"
        )


def mount_disk(stack: ExitStack, path: Path, mebibytes: int, inodes: int = 100_000) -> None:
    path.mkdir(parents=True, exist_ok=True)
    subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={mebibytes}m,nr_inodes={inodes}", "disk", path], check=True)
    stack.callback(subprocess.call, ["umount", "--lazy", path])


def fill_disk(path: Path) -> Path:
    """Leave no byte free, and return the file that takes the room."""
    filler = path / "filler"
    with suppress(OSError), filler.open("wb", buffering=0) as file:
        while True:
            file.write(bytes(1 << 20))
    return filler


class Clock:
    """`launcher` is a command that runs a program by this wall clock. Needs libfaketime."""

    def __init__(self, file: Path) -> None:
        self._file = file
        reading = [f"FAKETIME_TIMESTAMP_FILE={file}", "FAKETIME_CACHE_DURATION=1", "FAKETIME_DONT_FAKE_MONOTONIC=1"]
        self.launcher = ("env", f"LD_PRELOAD={FAKETIME}", *reading)
        self.set(0)

    def set(self, days_ahead: int) -> None:
        """The program follows within two seconds."""
        new = self._file.with_suffix(".new")
        new.write_text(f"{days_ahead:+}d\n")
        new.replace(self._file)


def control_group(stack: ExitStack, name: str, mebibytes: int) -> tuple[str, ...]:
    """Return a command that runs another under this limit of memory; an empty one if no group may be made."""
    with suppress(OSError):
        own = dict(line.split(":", 2)[1:] for line in Path("/proc/self/cgroup").read_text().splitlines())
        parent, limits = f"/sys/fs/cgroup{own.get('')}", {"memory.max": mebibytes << 20, "memory.swap.max": 0}
        if "memory" in own:
            parent = f"/sys/fs/cgroup/memory{own['memory']}"
            limits = {"memory.limit_in_bytes": mebibytes << 20, "memory.swappiness": 0}
        group = Path(parent) / f"journey-{os.getpid()}-{name}"
        group.mkdir()
        stack.callback(group.rmdir)
        for file, value in limits.items():
            with (group / file).open("r+") as setting:
                setting.write(str(value))
        return ("/bin/sh", "-c", 'echo $$ >"$0/cgroup.procs" && exec "$@"', str(group))
    return ()
