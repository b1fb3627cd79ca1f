"""Measures how long `restore --delta` takes to roll a 1 % day back, beside `pg_restore -j2` of the same state.

PostgreSQL is the oracle: after each restore, all tables must have their earlier contents. The exit code is 1 if the limit
is exceeded.
"""

import sys
import tempfile
from pathlib import Path

from backed_up import backed_up_corpus
from corpus import LIVE
from ours import SOURCE, WrongResult
from peers import DirectoryDump
from revert import report
from workbench import empty_target

RATIO_MAX = 0.45
RUNS_MAX = 3
DIGESTS = " UNION ALL ".join(
    f"SELECT sum(hashtextextended(t::text, 0)) FROM {table} t" for table in ("ci", "ci_relation", "ci_history")
)


def main() -> int:
    """Runs the measurement in a temporary directory."""
    with backed_up_corpus(__doc__) as bench, tempfile.TemporaryDirectory(prefix="strongroom-bench-") as directory:
        server, deltas, peers = bench.cluster, [], []
        dump = DirectoryDump(server, Path(directory))
        dump.back_up()
        expected = sorted(server.query(LIVE, DIGESTS).split())
        for day in range(1, min(bench.runs, RUNS_MAX) + 1):
            bench.corpus.live_through(day, 0.01)
            deltas.append(bench.room.restore(f"{SOURCE}@latest", LIVE, "--delta"))
            if sorted(server.query(LIVE, DIGESTS).split()) != expected:
                raise WrongResult("the database differs after the delta restore")
            peers.append(dump.restore(empty_target(server)))
        ratio = report("restore --delta", deltas)[0] / report("pg_restore -j2", peers)[0]
        print(f"ratio {ratio:.2f}")
        return 0 if ratio <= RATIO_MAX or bench.is_quick else 1


if __name__ == "__main__":
    sys.exit(main())
