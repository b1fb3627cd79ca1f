"""Compares this build with an earlier release: first backup, increment and restore in a room.

Both programs work on the same database in alternating runs. The exit code is 1 if a limit is exceeded.
"""

import argparse
import shutil
import signal
import statistics
import sys
import tempfile
from collections import defaultdict
from pathlib import Path

from cluster import Cluster
from corpus import Corpus
from measure import Cost
from options import BINDING_RUNS, FULL_CIS, QUICK_CIS
from ours import BINARY, Strongroom

THIS = "this build"
RELEASE = "release"
RESTORED = "cmdb_restored"
TIME_RATIO_MAX = 1.1
DAY_BYTES_MAX = 700_000
PEAK_BYTES_MAX = 256 << 20

Costs = dict[str, dict[str, list[Cost]]]


def in_turn(rooms: dict[str, Strongroom], run: int) -> list[tuple[str, Strongroom]]:
    """Reverses the order in every second run, so that neither program always runs first."""
    return list(reversed(rooms.items()) if run % 2 else rooms.items())


def measure(corpus: Corpus, rooms: dict[str, Strongroom], runs: int) -> tuple[Costs, list[int]]:
    """Returns the costs by operation and program, and the bytes that this build stored for each 1 % day."""
    costs: Costs = defaultdict(lambda: defaultdict(list))
    stored: list[int] = []
    newest: dict[str, str] = {}
    for run in range(runs):
        for name, room in in_turn(rooms, run):
            room.create()
            costs["first backup"][name].append(room.back_up().cost)
    for day in range(1, runs + 1):
        corpus.live_through(day, 0.01)
        for name, room in in_turn(rooms, day):
            backup = room.back_up()
            costs["increment"][name].append(backup.cost)
            newest[name] = backup.snapshot
            if name == THIS:
                stored.append(backup.stored_bytes)
    for run in range(runs):
        for name, room in in_turn(rooms, run):
            corpus.cluster.create_database(RESTORED)
            corpus.cluster.query("postgres", "CHECKPOINT")
            costs["restore"][name].append(room.restore(newest[name], RESTORED))
    return costs, stored


def report(costs: Costs, stored: list[int]) -> bool:
    """Prints the figures, and returns whether all are within their limits."""
    holds = statistics.median(stored) <= DAY_BYTES_MAX
    for operation, by_program in costs.items():
        seconds = {name: [cost.wall_seconds for cost in runs] for name, runs in by_program.items()}
        peaks = {name: max(cost.peak_bytes for cost in runs) for name, runs in by_program.items()}
        ratio = statistics.median(seconds[THIS]) / statistics.median(seconds[RELEASE])
        holds = holds and ratio <= TIME_RATIO_MAX and peaks[THIS] <= PEAK_BYTES_MAX
        print(f"{operation}: {ratio:.2f} times the release's time")
        for name, samples in seconds.items():
            listed = " ".join(f"{sample:.2f}" for sample in samples)
            print(f"  {name}: median {statistics.median(samples):.2f} s ({listed}), peak {peaks[name] >> 20} MiB")
            processor = statistics.median(cost.user_seconds + cost.system_seconds for cost in by_program[name])
            print(f"    processor time of the command: median {processor:.2f} s")
    print(f"stored after a 1 % day: {statistics.median(stored) / 1e6:.2f} MB")
    return holds


def main() -> int:
    """Runs the comparison in a temporary directory."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("release", type=Path, help="the `strongroom` program of the earlier release")
    parser.add_argument("--quick", action="store_true", help="a twentieth of the corpus, one run, no limits")
    options = parser.parse_args()
    directory = Path(tempfile.mkdtemp(prefix="strongroom-bench-"))
    cluster = Cluster(directory)
    try:
        cluster.start()
        corpus = Corpus(cluster, QUICK_CIS if options.quick else FULL_CIS)
        corpus.load()
        rooms = {
            THIS: Strongroom(cluster, directory / "this", binary=BINARY),
            RELEASE: Strongroom(cluster, directory / "release", binary=options.release.resolve()),
        }
        holds = report(*measure(corpus, rooms, 1 if options.quick else BINDING_RUNS))
    finally:
        cluster.stop()
        shutil.rmtree(directory, ignore_errors=True)
    return 0 if holds or options.quick else 1


if __name__ == "__main__":
    sys.exit(main())
