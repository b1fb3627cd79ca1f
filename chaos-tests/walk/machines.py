"""The walk's machines: a network namespace for each on one bridge, and a wall clock that all of them share.

The walk itself runs in new user, network and process namespaces. So it needs no privileges, reaches no other network,
and leaves no process behind.
"""

import os
import subprocess
import time
from pathlib import Path

# PostgreSQL refuses to run as root, and needs a user with a name. On Linux, number 1 is `daemon` or `bin`.
ISOLATE = ["unshare", "--map-user=1", "--map-group=1", "--keep-caps", "--net", "--pid", "--fork", "--kill-child"]
ISOLATE += ["--mount-proc"]
BRIDGE_ADDRESS = "10.0.0.1"
# Packets for this hardware address vanish without an error, as they do in a real partition.
NOBODY = "02:00:00:00:00:ff"
SHARED_MEMORY = Path("/dev/shm")


def call(*command: str) -> None:
    subprocess.run(command, check=True, stdin=subprocess.DEVNULL)


def isolate_shared_memory(*needed: Path) -> None:
    """libfaketime leaves files in /dev/shm that are named by process ids, and would break its other users.

    Its directories that hold a needed path stay visible, because /dev/shm may be the `TMPDIR`.
    """
    kept = {it for path in needed for it in (path, *path.parents) if it.parent == SHARED_MEMORY and it.is_dir()}
    descriptors = {directory: os.open(directory, os.O_PATH) for directory in kept}
    call("mount", "--types", "tmpfs", "tmpfs", str(SHARED_MEMORY))
    for directory, descriptor in descriptors.items():
        directory.mkdir()
        call("mount", "--no-canonicalize", "--bind", f"/proc/{os.getpid()}/fd/{descriptor}", str(directory))
        os.close(descriptor)


def create_bridge() -> None:
    call("ip", "link", "set", "lo", "up")
    call("ip", "link", "add", "bridge0", "type", "bridge")
    call("ip", "address", "add", f"{BRIDGE_ADDRESS}/24", "dev", "bridge0")
    call("ip", "link", "set", "bridge0", "up")


class Machine:
    """A network namespace with one address."""

    def __init__(self, address: str) -> None:
        self.address = address
        holder = ["unshare", "--net", "sh", "-c", "echo; exec cat"]
        self.holder = subprocess.Popen(holder, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        assert self.holder.stdout is not None
        self.holder.stdout.readline()
        pid = str(self.holder.pid)
        self.prefix = ["nsenter", "--target", pid, "--net", "--preserve-credentials"]
        call("ip", "link", "add", f"port{pid}", "type", "veth", "peer", "name", "eth0", "netns", pid)
        call("ip", "link", "set", f"port{pid}", "master", "bridge0", "up")
        self.ip("address", "add", f"{address}/24", "dev", "eth0")
        self.ip("link", "set", "eth0", "up")
        self.ip("link", "set", "lo", "up")

    def ip(self, *arguments: str) -> None:
        call(*self.prefix, "ip", *arguments)

    def change_address(self, address: str) -> None:
        self.ip("address", "del", f"{self.address}/24", "dev", "eth0")
        self.ip("address", "add", f"{address}/24", "dev", "eth0")
        self.address = address

    def remove(self) -> None:
        self.holder.communicate()

    def block(self, other: Machine) -> None:
        self.ip("neighbour", "replace", other.address, "lladdr", NOBODY, "dev", "eth0", "nud", "permanent")

    def unblock(self) -> None:
        self.ip("neighbour", "flush", "dev", "eth0", "nud", "permanent")


class Clock:
    """The wall clock of the hosts and the database. Their monotonic clocks are real."""

    def __init__(self, directory: Path) -> None:
        self.file = directory / "clock"
        self.offset = 0
        self.file.write_text("+0")
        library = next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"))
        inherited = {name: value for name, value in os.environ.items() if not name.startswith(("STRONGROOM_", "PG"))}
        self.environment = inherited | {
            "LD_PRELOAD": str(library),
            "FAKETIME_TIMESTAMP_FILE": str(self.file),
            "FAKETIME_CACHE_DURATION": "1",
            "FAKETIME_DONT_FAKE_MONOTONIC": "1",
            "HOME": str(directory),
            "TMPDIR": str(directory),
            "TZ": "UTC",
            # Many hosts share the processors, so each gets one, whatever the machine has.
            "TOKIO_WORKER_THREADS": "1",
        }

    def now(self) -> float:
        return time.time() + self.offset

    def advance(self, seconds: int) -> None:
        self.offset += seconds
        draft = self.file.with_suffix(".new")
        draft.write_text(f"+{self.offset}")
        draft.replace(self.file)
        # Each process reads the file again once its cache has expired.
        time.sleep(2.1)
