"""Measures `strongroom search` on the corpus. The exit code is 1 if a limit is exceeded.

PostgreSQL is the oracle: each search must count as many matches as the same query there.
"""

import argparse
import shutil
import signal
import statistics
import sys
import tempfile
from pathlib import Path

from cluster import Cluster
from corpus import LIVE, Corpus
from options import BINDING_RUNS, FULL_CIS, QUICK_CIS
from ours import Strongroom, WrongResult

SECONDS_MAX = 3.0
PEAK_BYTES_MAX = 256 << 20


def count_in_database(cluster: Cluster, text: str) -> int:
    """The number of items with the text in one of their name-like columns."""
    columns = "concat_ws(' ', name, serial_number, asset_tag)"
    return int(cluster.query(LIVE, f"SELECT count(*) FROM ci WHERE {columns} ILIKE '%{text}%'"))


def measure(room: Strongroom, label: str, arguments: list[str], expected: int, runs: int) -> bool:
    """Prints the figures of one search, and returns whether they are within the limits."""
    results = [room.search(*arguments) for _ in range(runs)]
    for _, document in results:
        if document["total"] != expected:
            raise WrongResult(f"{label}: {document['total']} matches instead of {expected}")
    seconds = [cost.wall_seconds for cost, _ in results]
    median, peak = statistics.median(seconds), max(cost.peak_bytes for cost, _ in results)
    samples = " ".join(f"{sample:.2f}" for sample in seconds)
    print(f"{label}, {expected} matches: median {median:.2f} s ({samples}), peak {peak >> 20} MiB")
    return median <= SECONDS_MAX and peak <= PEAK_BYTES_MAX


def main() -> int:
    """Runs the searches in a temporary directory."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--quick", action="store_true", help="a twentieth of the corpus, one run, no limits")
    options = parser.parse_args()
    directory = Path(tempfile.mkdtemp(prefix="strongroom-bench-"))
    cluster = Cluster(directory)
    try:
        cluster.start()
        corpus = Corpus(cluster, QUICK_CIS if options.quick else FULL_CIS)
        corpus.load()
        room = Strongroom(cluster, directory)
        room.create()
        room.back_up()
        corpus.live_through(1, 0.01)
        deleted, kept = cluster.query(LIVE, "SELECT name FROM ci ORDER BY id LIMIT 2").split()
        cluster.query(LIVE, f"DELETE FROM ci WHERE name = '{deleted}'")
        room.back_up()
        searches = [
            ("one name", [kept], count_in_database(cluster, kept)),
            ("a common text", ["0"], count_in_database(cluster, "0")),
            ("a deleted item", [deleted, "--deleted"], 1),
        ]
        results = [measure(room, *search, runs=1 if options.quick else BINDING_RUNS) for search in searches]
    finally:
        cluster.stop()
        shutil.rmtree(directory, ignore_errors=True)
    return 0 if all(results) or options.quick else 1


if __name__ == "__main__":
    sys.exit(main())
