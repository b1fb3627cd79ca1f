"""Sets up the corpus and a room with one snapshot of it, for the benchmarks of single commands."""

import argparse
import shutil
import signal
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from cluster import Cluster
from corpus import Corpus
from options import BINDING_RUNS, FULL_CIS, QUICK_CIS
from ours import Strongroom


@dataclass(frozen=True)
class BackedUp:
    """A running server with the corpus, and its room."""

    cluster: Cluster
    corpus: Corpus
    room: Strongroom
    runs: int
    is_quick: bool


@contextmanager
def backed_up_corpus(description: str | None) -> Iterator[BackedUp]:
    """Parses the command line, and provides the set-up in a temporary directory."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    parser = argparse.ArgumentParser(description=description)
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
        yield BackedUp(cluster, corpus, room, 1 if options.quick else BINDING_RUNS, options.quick)
    finally:
        cluster.stop()
        shutil.rmtree(directory, ignore_errors=True)
