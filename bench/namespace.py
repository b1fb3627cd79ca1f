"""Keeps a benchmark's devices, addresses and routes away from those of the machine."""

import ctypes
import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

_CLONE_NEWNET = 0x40000000


def _check(result: int) -> None:
    if result != 0:
        error = ctypes.get_errno()
        raise OSError(error, f"can't change the network namespace, which needs root: {os.strerror(error)}")


@contextmanager
def private_network() -> Iterator[None]:
    """Moves this thread, and the processes that it starts meanwhile, into a namespace with only a loopback device."""
    libc = ctypes.CDLL(None, use_errno=True)
    with Path("/proc/thread-self/ns/net").open("rb") as original:
        _check(libc.unshare(_CLONE_NEWNET))
        try:
            subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
            yield
        finally:
            _check(libc.setns(original.fileno(), _CLONE_NEWNET))
