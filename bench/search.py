"""Measures `strongroom search` on the corpus. The exit code is 1 if a limit is exceeded.

PostgreSQL is the oracle: each search must count as many matches as the same query there.
"""

import statistics
import sys

from backed_up import backed_up_corpus
from cluster import Cluster
from corpus import LIVE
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
    with backed_up_corpus(__doc__) as bench:
        cluster, room = bench.cluster, bench.room
        bench.corpus.live_through(1, 0.01)
        deleted, kept = cluster.query(LIVE, "SELECT name FROM ci ORDER BY id LIMIT 2").split()
        cluster.query(LIVE, f"DELETE FROM ci WHERE name = '{deleted}'")
        room.back_up()
        searches = [
            ("one name", [kept], count_in_database(cluster, kept)),
            ("a common text", ["0"], count_in_database(cluster, "0")),
            ("a deleted item", [deleted, "--deleted"], 1),
        ]
        results = [measure(room, *search, runs=bench.runs) for search in searches]
    return 0 if all(results) or bench.is_quick else 1


if __name__ == "__main__":
    sys.exit(main())
