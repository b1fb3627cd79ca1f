"""What the parts of a benchmark share: options, samples, and a server that starts when it is first needed."""

import argparse
import json
import shutil
from collections import defaultdict
from collections.abc import Iterable
from contextlib import ExitStack
from functools import cached_property
from pathlib import Path

import report
from cluster import Cluster
from corpus import LIVE, Corpus
from figures import Figure, Samples, judged
from measure import Cost
from ours import Backup, Strongroom

RESTORED = "cmdb_restored"


class Workbench:
    """One run. `cleanup` stops its servers and removes its scratch directories."""

    def __init__(self, options: argparse.Namespace, directory: Path, cleanup: ExitStack) -> None:
        self.options, self.directory, self._cleanup = options, directory, cleanup
        self.program: Path = options.program.resolve()
        self.runs = range(options.runs)
        self.samples: dict[str, Samples] = defaultdict(Samples)

    def add(self, figure: str, value: float, peer: str | None = None) -> None:
        """Records and prints a sample."""
        self.samples[figure].add(value, peer)
        print(f"{figure:24}{peer or 'strongroom':28}{value:16,.2f}", flush=True)

    def publish(self, section: str, known: Iterable[Figure], default_sizes: dict[str, int]) -> bool:
        """Prints the measured figures and replaces them in the report. Returns whether all required ones hold."""
        sizes, out = {name: getattr(self.options, name) for name in default_sizes}, self.options.out
        figures = [judged(it, self.samples[it.name], sizes == default_sizes) for it in known if it.name in self.samples]
        document = json.loads(out.read_text()) if out.exists() else {}
        part = document.setdefault(section, {"figures": {}})
        part["machine"] = report.machine_facts()
        part["figures"] |= {figure["name"]: figure | {"sizes": sizes} for figure in figures}
        report.write(document, out)
        report.show({"figures": figures})
        return not report.broken({"figures": figures})

    def scratch(self, name: str) -> Path:
        """An empty directory, which is removed after the run."""
        path = self.directory / f"scratch-{name}"
        shutil.rmtree(path, ignore_errors=True)
        path.mkdir()
        self._cleanup.callback(shutil.rmtree, path, ignore_errors=True)
        return path

    def load(self, cis: int) -> Corpus:
        """Starts a server with a corpus in its first state. One from an earlier run is reused."""
        corpus = Corpus(Cluster(self.directory / f"pg-{cis}"), cis)
        self._cleanup.callback(corpus.cluster.stop)
        corpus.cluster.start()
        corpus.load()
        return corpus

    @cached_property
    def corpus(self) -> Corpus:
        """The corpus of the requested size."""
        return self.load(self.options.cis)

    @cached_property
    def room(self) -> Strongroom:
        """This build's room for that corpus."""
        return Strongroom(self.corpus.cluster, self.scratch("this"), binary=self.program)

    def first_backup(self) -> Backup:
        """Backs the corpus up into an empty room."""
        self.room.create()
        return self.room.back_up()


def empty_target(cluster: Cluster) -> str:
    """Creates the database for a restore, and returns its name."""
    cluster.create_database(RESTORED)
    cluster.query(LIVE, "CHECKPOINT")
    return RESTORED


def restore(room: Strongroom, cluster: Cluster, backup: Backup) -> Cost:
    """Measures a verified restore into a database that is then dropped."""
    cost = room.restore(backup.snapshot, empty_target(cluster))
    cluster.drop_database(RESTORED)
    return cost
