"""Measures a depot's size over two years of daily backups, and the planning of a long history.

It needs PostgreSQL, `faketime`, and `cargo build --release --workspace --bins --examples`. The exit code is 1 if a
required figure is missed.
"""

import argparse
import json
import signal
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

import report
from cluster import Cluster
from corpus import LIVE, Corpus
from figures import MIB, Figure, Samples, judged, ratio_to_best_peer, worst_of_ours
from measure import Cost, run, tree_bytes
from ours import ROOT, WrongResult, last_document

CIS, DAYS, SNAPSHOTS = 20_000, 730, 100_000
KEEP, RETAINED_DAYS = "daily=14,weekly=8", 8 * 7

FIGURES = (
    Figure("size", "largest depot size, to its limit", "bytes", 1.0, None, ratio_to_best_peer),
    Figure("plan", "planning over the long history", "s", 10, None, worst_of_ours),
    Figure("memory", "peak memory of that", "bytes", 256 * MIB, None, worst_of_ours),
)
SAMPLES = {figure.name: Samples() for figure in FIGURES}


class Room:
    """A new room with one source, whose commands run on a chosen day."""

    def __init__(self, programs: Path, path: Path, cluster: Cluster) -> None:
        self._binary, self.path, self.day = programs / "strongroom", path, 0
        library = subprocess.check_output(["faketime", "-m", "-f", "+0", "printenv", "LD_PRELOAD"], text=True).strip()
        self._environment = cluster.environment()
        self._faked = self._environment | {"LD_PRELOAD": library, "FAKETIME_DONT_FAKE_MONOTONIC": "1"}
        self.run("init")
        self.run("source", "add", "cmdb", cluster.url(LIVE), "--keep", KEEP)

    def run(self, *arguments: str) -> Cost:
        """Runs a command."""
        environment = self._faked | {"FAKETIME": f"+{self.day}d"} if self.day else self._environment
        return run([str(self._binary), "--room", str(self.path), *arguments], environment, keep_output=True)

    def ask(self, *arguments: str) -> Any:
        """Runs a command, and returns its document."""
        return last_document(self.run(*arguments, "--json").output)


def measure_size(programs: Path, directory: Path, cluster: Cluster, days: int) -> None:
    """Takes a backup a day, and nothing else: retention runs by itself."""
    corpus = Corpus(cluster, CIS)
    corpus.load()
    room, sizes, stored = Room(programs, directory / "daily", cluster), [], []
    for day in range(days):
        room.day = day
        corpus.live_through(day + 1, 0.01)
        stored.append(room.ask("backup", "cmdb")["bytes_stored"])
        sizes.append(tree_bytes(room.path / "depot"))
    if not room.ask("verify", "--read-data")["ok"]:
        raise WrongResult("the retained snapshots do not verify")
    fresh = Room(programs, directory / "fresh", cluster).ask("backup", "cmdb")["bytes_stored"]
    increments = [size for size in stored if size < fresh / 2]
    limit = 3 * fresh + RETAINED_DAYS * sum(increments) // len(increments)
    SAMPLES["size"].add(max(sizes))
    SAMPLES["size"].add(limit, "limit")
    peaks = [max(sizes[days * part // 4 : days * (part + 1) // 4]) for part in range(4)]
    facts = {"full": fresh, "chains": days - len(increments), "all stored": sum(stored), "peak of each quarter": peaks}
    print(json.dumps(facts | {"manifests": tree_bytes(room.path / "depot" / "manifests")}), file=sys.stderr)


def measure_planning(programs: Path, directory: Path, cluster: Cluster, snapshots: int) -> None:
    """Times both plans as whole commands."""
    room = Room(programs, directory / "long", cluster)
    subprocess.run([programs / "examples" / "long_history", room.path, str(snapshots)], check=True)
    for command in ("gc", "forget"):
        cost = room.run(command, "cmdb", "--plan")
        SAMPLES["plan"].add(cost.wall_seconds)
        SAMPLES["memory"].add(cost.peak_bytes)
    if len(room.ask("forget", "cmdb", "--plan")["sources"][0]["snapshots"]) != snapshots:
        raise WrongResult("the plan lacks decisions")


def main() -> int:
    """Runs the benchmark in a temporary directory."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--quick", action="store_true", help="a fiftieth of the days and snapshots, no verdicts")
    parser.add_argument("--programs", type=Path, default=ROOT / "target" / "release", help="the build to measure")
    options = parser.parse_args()
    divisor = 50 if options.quick else 1
    with tempfile.TemporaryDirectory(prefix="strongroom-bench-") as name:
        cluster = Cluster(Path(name))
        try:
            cluster.start()
            measure_size(options.programs, Path(name), cluster, DAYS // divisor)
            measure_planning(options.programs, Path(name), cluster, SNAPSHOTS // divisor)
        finally:
            cluster.stop()
    result = {"figures": [judged(figure, SAMPLES[figure.name], divisor == 1) for figure in FIGURES]}
    report.show(result)
    return 1 if report.broken(result) else 0


if __name__ == "__main__":
    sys.exit(main())
