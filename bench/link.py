"""A link between two hosts that takes its time and loses packets, on one machine.

There is one device (TUN) with one end. What is sent to the other end comes back to this machine as if from there: sender and
receiver change places, which leaves all checksums as they are. So a server that listens on `HERE` is reached at `THERE`,
and each packet has passed the link once, whatever it carries. Making the device takes root.
"""

import fcntl
import heapq
import os
import random
import select
import struct
import subprocess
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from namespace import private_network

HERE = "10.88.0.1"
THERE = "10.88.0.2"

_DEVICE = "strongroom-link"
_TUNSETIFF = 0x400454CA
_TUN_WITHOUT_HEADER = 0x1001
_QUEUED_MAX = 1_000
"""Packets on their way in one direction, as many as a device of the kernel queues."""


@dataclass
class Link:
    """A link that is up. What it is like may be changed while it carries."""

    round_trip_s: float
    """A packet takes half of it."""
    loss: float
    """With which probability a packet is lost, each way."""


@contextmanager
def link(round_trip_s: float, loss: float, seed: int = 1) -> Iterator[Link]:
    """Keeps the link up, in a network namespace that only the processes started meanwhile share."""
    with private_network(), _device(Link(round_trip_s, loss), seed) as way:
        yield way


@contextmanager
def _device(way: Link, seed: int) -> Iterator[Link]:
    device = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
    over = threading.Event()
    try:
        fcntl.ioctl(device, _TUNSETIFF, struct.pack("16sH", _DEVICE.encode(), _TUN_WITHOUT_HEADER))
        for words in (
            ["address", "add", f"{HERE}/32", "dev", _DEVICE],
            ["link", "set", _DEVICE, "up"],
            # The kernel's own choice differs from machine to machine.
            ["route", "add", THERE, "dev", _DEVICE, "src", HERE, "congctl", "cubic"],
        ):
            subprocess.run(["ip", *words], check=True)
        carrying = threading.Thread(target=_carry, args=(device, way, random.Random(seed), over))
        carrying.start()
        try:
            yield way
        finally:
            over.set()
            carrying.join()
    finally:
        os.close(device)


def _carry(device: int, way: Link, dice: random.Random, over: threading.Event) -> None:
    on_the_way: list[tuple[float, int, bytes]] = []
    number = 0
    while not over.is_set():
        now = time.monotonic()
        while on_the_way and on_the_way[0][0] <= now:
            os.write(device, heapq.heappop(on_the_way)[2])
        wait_s = min(on_the_way[0][0] - now, 0.1) if on_the_way else 0.1
        if not select.select([device], [], [], max(wait_s, 0))[0]:
            continue
        packet = os.read(device, 65_536)
        is_ours = packet[0] >> 4 == 4
        if is_ours and len(on_the_way) < 2 * _QUEUED_MAX and dice.random() >= way.loss:
            turned = packet[:12] + packet[16:20] + packet[12:16] + packet[20:]
            number += 1
            heapq.heappush(on_the_way, (time.monotonic() + way.round_trip_s / 2, number, turned))
