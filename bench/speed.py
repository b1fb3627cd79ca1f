"""Measures Strongroom against its peers, an earlier release, and itself at a smaller size.

The exit code is 1 if a required figure is missed. Figures are judged only at the default sizes.
"""

import argparse
import signal
import sys
import tempfile
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from pathlib import Path

import comparisons
import pgbackrest
import release
import scaling
from cluster import ClusterError
from figures import SPEED_FIGURES
from measure import CommandFailed
from options import BINDING_RUNS, FULL_CIS
from ours import BINARY, ROOT, WrongResult
from workbench import Workbench

PARTS: dict[str, Callable[[Workbench], None]] = {
    "history": scaling.history,
    "unchanged": scaling.unchanged,
    "release": release.compare,
    "release-full": release.compare_full,
    "size": comparisons.size,
    "pg_dump": comparisons.pg_dump,
    "pg_restore": comparisons.pg_restore,
    "pg_basebackup": comparisons.pg_basebackup,
    "pgbackrest": pgbackrest.compare,
    **{f"sources-{mode}": partial(scaling.sources, mode=mode) for mode in ("up", "stopped", "cluster")},
    "large": scaling.large,
}
SIZES = {"cis": FULL_CIS, "backups": 4_000, "tables": 170, "sources": 1_000}


def parse() -> argparse.Namespace:
    """Reads the command line."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("parts", nargs="+", choices=PARTS, metavar="PART", help=", ".join(PARTS))
    parser.add_argument("--program", type=Path, default=BINARY, help="the `strongroom` to measure")
    parser.add_argument("--release", type=Path, help="the `strongroom` of the earlier release")
    parser.add_argument("--runs", type=int, default=BINDING_RUNS, help="repetitions; default: %(default)s")
    for name, default in SIZES.items():
        parser.add_argument(f"--{name}", type=int, default=default, help="default: %(default)s")
    parser.add_argument("--no-large-restore", action="store_true", help="`large` measures only backups")
    parser.add_argument("--dir", type=Path, help="keeps the corpus and the history for later runs")
    parser.add_argument("--out", type=Path, default=ROOT / "target/bench/speed.json", help="the report to update")
    options = parser.parse_args()
    if {"release", "release-full"} & set(options.parts) and options.release is None:
        parser.error("the parts `release` and `release-full` need --release PROGRAM")
    if options.runs < 1 or any(getattr(options, name) < 10 for name in SIZES):
        parser.error("--runs must be at least 1, and each size at least 10")
    return options


def main() -> int:
    """Runs the parts in the given order."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    options, holds = parse(), True
    with ExitStack() as cleanup:
        directory = options.dir or Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="strongroom-bench-")))
        directory.mkdir(parents=True, exist_ok=True)
        directory.chmod(directory.stat().st_mode | 0o011)  # PostgreSQL may run as another user.
        bench = Workbench(options, directory.resolve(), cleanup)
        for name in options.parts:
            bench.samples.clear()
            PARTS[name](bench)
            holds &= bench.publish("speed", (*SPEED_FIGURES, *release.FULL_FIGURES, *pgbackrest.FIGURES), SIZES)
    return 0 if holds else 1


if __name__ == "__main__":
    try:
        sys.exit(main())
    except (ClusterError, CommandFailed, FileNotFoundError, WrongResult) as error:
        sys.exit(f"bench: {error}")
