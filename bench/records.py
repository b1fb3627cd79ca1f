"""Measures the restore of one deleted item with its relations and history. The exit code is 1 if a limit is exceeded.

PostgreSQL is the oracle: the item's rows must be the same as before the deletion.
"""

import statistics
import sys

from backed_up import BackedUp, backed_up_corpus
from cluster import Cluster
from corpus import LIVE
from ours import Strongroom, WrongResult

SECONDS_MAX = 3.0
SECONDS_AFTER_A_DAY_MAX = 5.0
PEAK_BYTES_MAX = 256 << 20


def rows_of(cluster: Cluster, ci: str) -> list[str]:
    """The digests of the rows that the deletion of an item takes."""
    tables = [f"ci t WHERE id = '{ci}'", f"ci_relation t WHERE '{ci}' IN (source, target)"]
    tables.append(f"ci_history t WHERE ci = '{ci}'")
    return sorted(cluster.query(LIVE, " UNION ALL ".join(f"SELECT md5(t::text) FROM {it}" for it in tables)).split())


def measure(cluster: Cluster, room: Strongroom, column: str, runs: int) -> bool:
    """Deletes and restores items that are named by a column. Returns whether the figures are within the limits."""
    seconds: list[float] = []
    peak = records = 0
    for line in cluster.query(LIVE, f"SELECT id, name FROM ci ORDER BY md5(name) LIMIT {runs}").split():
        ci, name = line.split("|")
        before = rows_of(cluster, ci)
        cluster.query(LIVE, f"DELETE FROM ci WHERE id = '{ci}'")
        cost = room.restore_with_relations(f"ci:{ci}" if column == "id" else f"ci:name={name}", len(before))
        if rows_of(cluster, ci) != before:
            raise WrongResult(f"the rows of {name} differ after the restore")
        seconds.append(cost.wall_seconds)
        peak, records = max(peak, cost.peak_bytes), max(records, len(before))
    median, samples = statistics.median(seconds), " ".join(f"{sample:.2f}" for sample in seconds)
    print(f"by {column}, up to {records} records: median {median:.2f} s ({samples}), peak {peak >> 20} MiB")
    return median <= SECONDS_MAX and peak <= PEAK_BYTES_MAX


def measure_after_a_day(bench: BackedUp) -> bool:
    """The same for items that were deleted at the start of a 1 % day, which a backup has seen."""
    cluster = bench.cluster
    items = cluster.query(LIVE, f"SELECT id FROM ci ORDER BY md5(name) LIMIT {bench.runs}").split()
    before = {ci: rows_of(cluster, ci) for ci in items}
    for ci in items:
        cluster.query(LIVE, f"DELETE FROM ci WHERE id = '{ci}'")
    bench.corpus.live_through(1, 0.01)
    bench.room.back_up()
    costs = [bench.room.restore_with_relations(f"ci:{ci}", len(before[ci]), "latest~1") for ci in items]
    if any(rows_of(cluster, ci) != before[ci] for ci in items):
        raise WrongResult("the rows of an item differ after the restore")
    median, peak = statistics.median(it.wall_seconds for it in costs), max(it.peak_bytes for it in costs)
    print(f"after a 1 % day: median {median:.2f} s, peak {peak >> 20} MiB")
    return median <= SECONDS_AFTER_A_DAY_MAX


def main() -> int:
    """Runs the restores in a temporary directory."""
    with backed_up_corpus(__doc__) as bench:
        results = [measure(bench.cluster, bench.room, column, bench.runs) for column in ("id", "name")]
        results.append(measure_after_a_day(bench))
    return 0 if all(results) or bench.is_quick else 1


if __name__ == "__main__":
    sys.exit(main())
