"""Measures what detection adds to an increment, and the revert of one field in a sixth of the items.

PostgreSQL is the oracle: a revert must leave only the later edits, and its undo must bring the damage back. The exit
code is 1 if a limit is exceeded.
"""

import statistics
import sys
import tempfile
from pathlib import Path

from backed_up import BackedUp, backed_up_corpus
from corpus import LIVE
from measure import Cost
from ours import Strongroom, WrongResult

SECONDS_MAX = 60.0
PEAK_BYTES_MAX = 512 << 20
DETECTION_RATIO_MAX = 1.1
DIGEST = "SELECT sum(hashtextextended(ci::text, 0)) FROM ci"


def report(what: str, costs: list[Cost]) -> tuple[float, int]:
    """Prints and returns the median time and the peak memory."""
    median, peak = statistics.median(it.wall_seconds for it in costs), max(it.peak_bytes for it in costs)
    cpu = statistics.median(it.user_seconds + it.system_seconds for it in costs)
    samples = " ".join(f"{it.wall_seconds:.2f}" for it in costs)
    print(f"{what}: median {median:.2f} s ({samples}), CPU {cpu:.2f} s, peak {peak >> 20} MiB", flush=True)
    return median, peak


def measure_detection(bench: BackedUp) -> bool:
    """Backs up the same 1 % days into two rooms, which take turns to go first."""
    with tempfile.TemporaryDirectory(prefix="strongroom-bench-") as directory:
        baseline = Strongroom(bench.cluster, Path(directory))
        baseline.create()
        baseline.disable_detection()
        baseline.back_up()
        costs: dict[Strongroom, list[Cost]] = {baseline: [], bench.room: []}
        for day in range(1, bench.runs + 2):
            bench.corpus.live_through(day, 0.01)
            # Otherwise the first reader would pay for pruning the old row versions.
            bench.cluster.query(LIVE, "VACUUM")
            for room in costs if day % 2 else reversed(costs):
                costs[room].append(room.back_up().cost)
    without, _ = report("increment without detection", costs[baseline])
    detected, _ = report("increment with detection", costs[bench.room])
    print(f"detection adds {detected / without - 1:.1%}")
    return detected / without <= DETECTION_RATIO_MAX


def measure_revert(bench: BackedUp) -> bool:
    """Overwrites the owners of items all over the table, and later edits another field of 1 % of those."""
    count = bench.corpus.cis // 6

    def update(assignment: str, items: int) -> str:
        ids = f"SELECT md5('ci ' || 6 * n)::uuid FROM generate_series(1, {items}) AS n"
        return f"UPDATE ci SET {assignment} WHERE id IN ({ids})"

    def require(digest: str, step: str) -> None:
        if bench.cluster.query(LIVE, DIGEST) != digest:
            raise WrongResult(f"the items differ after the {step}")

    later_edits = update("description = 'edited later'", count // 100)
    expected = bench.cluster.query(LIVE, f"BEGIN; {later_edits}; {DIGEST}; ROLLBACK")
    bench.cluster.query(LIVE, update("owner = 'nobody'", count))
    backup = bench.room.back_up()
    report("increment that contains the accident", [backup.cost])
    damaged = bench.cluster.query(LIVE, f"{later_edits}; {DIGEST}")
    reverts, undos = [], []
    for _ in range(min(bench.runs, 3)):
        bench.cluster.query(LIVE, "VACUUM")
        cost, restore = bench.room.revert(backup.snapshot, "ci.owner", count)
        reverts.append(cost)
        require(expected, "revert")
        undos.append(bench.room.undo(restore))
        require(damaged, "undo")
    figures = [report(f"revert of {count} items", reverts), report("its undo", undos)]
    return all(seconds <= SECONDS_MAX and peak <= PEAK_BYTES_MAX for seconds, peak in figures)


def main() -> int:
    """Runs both measurements in a temporary directory."""
    with backed_up_corpus(__doc__) as bench:
        results = [measure_detection(bench), measure_revert(bench)]
    return 0 if all(results) or bench.is_quick else 1


if __name__ == "__main__":
    sys.exit(main())
