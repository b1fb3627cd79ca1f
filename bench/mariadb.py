"""Measures backups, restores and recovery sets on the corpus in MariaDB, with the peers in the same run.

The exit code is 1 if a required figure is missed.
"""

import argparse
import os
import shlex
import shutil
import signal
import sys
import tempfile
from pathlib import Path
from typing import Any

import report
from cluster import Cluster
from corpus import LIVE, Corpus
from figures import MIB, Figure, Samples, judged, ratio_to_best_peer, worst_of_ours
from mariadb_server import MariaDb
from measure import Cost, run, run_pipeline, tree_bytes
from options import BINDING_RUNS, FULL_CIS, QUICK_CIS
from ours import BINARY, WrongResult, last_document

RESTORED = "cmdb_restored"

FIGURES = (
    Figure("day", "stored after a 1 % day", "bytes", 1.2e6, 0.6e6),
    Figure("stored", "first backup, stored", "bytes", None, None),
    Figure("backup", "first backup, to mariadb-dump | restic", "s", 1.3, 0.7, ratio_to_best_peer),
    Figure("restore", "verified restore, to mariadb < dump", "s", 1.3, 0.7, ratio_to_best_peer),
    Figure("memory", "peak memory of a backup or restore", "bytes", 256 * MIB, 192 * MIB, worst_of_ours),
    Figure("window", "window of a set of two databases", "ms", None, 100),
)


class Benchmark:
    """One run. Each step adds samples."""

    def __init__(self, server: MariaDb, directory: Path) -> None:
        self.samples = {figure.name: Samples() for figure in FIGURES}
        self._server = server
        self._room, self._restic, self._dump_file = directory / "room", directory / "restic", directory / "dump.sql"
        self._environment = os.environ | {"RESTIC_REPOSITORY": str(self._restic), "RESTIC_PASSWORD": "benchmark"}
        self._dump = shlex.join(["mariadb-dump", *server.login, "--single-transaction", "--routines", "--events", LIVE])

    def first_backup(self) -> None:
        """Backs up into an empty room and an empty restic repository."""
        for folder in (self._room, self._restic):
            shutil.rmtree(folder, ignore_errors=True)
        self._strongroom("init")
        self._strongroom("source", "add", LIVE, self._server.url(LIVE))
        run(["restic", "--no-cache", "init", "--repository-version", "2"], self._environment)
        ours, peer = self._back_up("stored")
        self.samples["backup"].add(ours.wall_seconds)
        self.samples["backup"].add(peer.wall_seconds, "mariadb-dump | restic")

    def day(self, edits: int) -> None:
        """Backs up after a day."""
        self._back_up("day")
        _, diff = self._strongroom("diff", f"{LIVE}@latest~1", f"{LIVE}@latest")
        found = {it["class"]: (it["added"], it["changed"]) for it in diff["classes"]}
        if found != {"ci": (0, edits), "ci_history": (edits, 0)}:
            raise WrongResult(f"the day has {edits} edits, but the diff has {found}")

    def restore(self) -> None:
        """Restores the newest snapshot, then loads a dump of the same state."""
        if not self._dump_file.exists():
            run_pipeline(f"{self._dump} > {shlex.quote(str(self._dump_file))}", self._environment)
        self._server.create(RESTORED)
        cost, summary = self._strongroom("restore", f"{LIVE}@latest", "--to", self._server.url(RESTORED), "--yes")
        if not summary["root_equal"]:
            raise WrongResult(f"the restored records differ: {summary}")
        self.samples["restore"].add(cost.wall_seconds)
        self._server.create(RESTORED)
        load = f"{shlex.join(['mariadb', *self._server.login, RESTORED])} < {shlex.quote(str(self._dump_file))}"
        seconds = run_pipeline(load, self._environment).wall_seconds
        self.samples["restore"].add(seconds, "mariadb < dump")
        print(f"mariadb < dump: {seconds:.1f} s", file=sys.stderr)

    def recovery_set(self, runs: int) -> None:
        """Captures the corpus and its restored copy as a set."""
        self._strongroom("source", "add", RESTORED, self._server.url(RESTORED))
        self._strongroom("set", "add", "both", LIVE, RESTORED)
        for _ in range(runs):
            command = [str(BINARY), "--room", str(self._room), "backup", "--set", "both", "--json"]
            snapshot = last_document(run(command, self._environment, keep_output=True).output)
            self.samples["window"].add(snapshot["window_ms"])

    def _back_up(self, figure: str) -> tuple[Cost, Cost]:
        before = tree_bytes(self._room / "depot"), tree_bytes(self._restic)
        ours, summary = self._strongroom("backup", LIVE)
        peer = run_pipeline(f"{self._dump} | restic --no-cache backup --quiet --stdin", self._environment)
        self.samples[figure].add(max(summary["bytes_stored"], tree_bytes(self._room / "depot") - before[0]))
        self.samples[figure].add(tree_bytes(self._restic) - before[1], "restic")
        return ours, peer

    def _strongroom(self, *arguments: str) -> tuple[Cost, dict[str, Any]]:
        cost = run([str(BINARY), "--room", str(self._room), *arguments, "--json"], self._environment, keep_output=True)
        self.samples["memory"].add(cost.peak_bytes)
        print(f"{arguments[0]}: {cost.wall_seconds:.1f} s, {cost.peak_bytes >> 20} MiB", file=sys.stderr)
        return cost, last_document(cost.output)


def measure(corpus: Corpus, server: MariaDb, directory: Path, runs: int) -> dict[str, Samples]:
    """Runs all steps."""
    corpus.load()
    server.load(corpus)
    benchmark = Benchmark(server, directory)
    for _ in range(runs):
        benchmark.first_backup()
    for day in range(1, runs + 1):
        benchmark.day(server.live_through(corpus, day))
    corpus.cluster.stop()
    for _ in range(runs):
        benchmark.restore()
    benchmark.recovery_set(runs)
    return benchmark.samples


def main() -> int:
    """Runs the benchmark in a temporary directory."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--quick", action="store_true", help="a twentieth of the corpus, one run, no verdicts")
    is_quick: bool = parser.parse_args().quick
    with tempfile.TemporaryDirectory(prefix="strongroom-bench-") as name:
        directory = Path(name)
        cluster, server = Cluster(directory), MariaDb(directory / "mariadb")
        try:
            cluster.start()
            corpus = Corpus(cluster, QUICK_CIS if is_quick else FULL_CIS)
            samples = measure(corpus, server, directory, 1 if is_quick else BINDING_RUNS)
        finally:
            server.stop()
            cluster.stop()
    result = {"figures": [judged(figure, samples[figure.name], not is_quick) for figure in FIGURES]}
    report.show(result)
    return 1 if report.broken(result) else 0


if __name__ == "__main__":
    sys.exit(main())
