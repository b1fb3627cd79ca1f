"""Measures an agent at its daily work: what a distant depot costs, what memory it takes, and what is sent again after a kill."""

import argparse
import json
import shutil
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from pathlib import Path

from cluster import Cluster
from corpus import LIVE, Corpus
from installation import Installation, installed
from link import Link, link
from measure import tree_bytes
from options import FULL_CIS

SMALL_CIS = 20_000
"""So few that a run takes little longer than its way to the depot."""
AWAY_S = 0.1
DAYS = 10
LARGE_DAYS = 6
ONE_PER_MILLE = 0.001
PACK_BYTES = 64 << 20
CLOCKS_ASKED = 100
BANDWIDTH = 8_000_000
"""Bytes a second: a first backup is on its way for long enough to be interrupted."""
REST_S = 15
"""After so long an agent has closed its connections."""


@contextmanager
def _at_work(cis: int) -> Iterator[tuple[Corpus, Link, Installation]]:
    """An installation that is yet to protect a corpus of this size."""
    folder = Path(tempfile.mkdtemp(prefix="strongroom-bench-"))
    folder.chmod(0o755)  # The server is another user's.
    cluster = Cluster(folder / "server")
    try:
        cluster.start()
        corpus = Corpus(cluster, cis)
        corpus.load()
        with link(round_trip_s=0, loss=0) as way, installed(folder / "site", cluster) as site:
            yield corpus, way, site
    finally:
        cluster.stop()
        shutil.rmtree(folder)


def clock_width_ms(site: Installation) -> float:
    """The width that 99 of 100 intervals of true time stay below. All clocks here are one, which each must hold."""
    widths = []
    for _ in range(CLOCKS_ASKED):
        before = datetime.now(UTC)
        interval = site.ask("status", "clocks")["interval"]
        after = datetime.now(UTC)
        low, high = (datetime.fromisoformat(interval[end]) for end in ("lo", "hi"))
        if low > after or high < before:
            raise RuntimeError(f"the true time, from {before} to {after}, is not in {interval}")
        widths.append((high - low).total_seconds() * 1000)
    return sorted(widths)[CLOCKS_ASKED * 99 // 100 - 1]


def round_trips() -> tuple[list[float], float]:
    """Days with the depot near and far in turn: by how many round trips each far one took longer than the near one before it.

    Also how closely the installation knows the time.
    """
    more = []
    with _at_work(SMALL_CIS) as (corpus, way, site):
        site.protect(corpus.cluster.url(LIVE))
        site.wait_until_protected()
        for number in range(DAYS):
            took = []
            for way.round_trip_s in (0, AWAY_S):
                corpus.live_through(2 * number + len(took), ONE_PER_MILLE)
                took.append(site.back_up())
            more.append((took[1] - took[0]) / AWAY_S)
            print(f"day {number + 1}: {took[0]:.2f} s near, {took[1]:.2f} s far", flush=True)
        way.round_trip_s = 0
        width_ms = clock_width_ms(site)
        print(f"the time is known within {width_ms:.1f} ms")
    return more, width_ms


def memory_and_kills() -> dict[str, list[float]]:
    """Two first backups, in the course of which the agent is killed, then the depot; and days after them."""
    with _at_work(FULL_CIS) as (corpus, _, site):
        url, packs = corpus.cluster.url(LIVE), site.folder / "depot" / "data"
        site.limit_bandwidth(BANDWIDTH)
        site.protect(url)
        # What is sent before a snapshot is whole is sent in vain if its agent dies: the next one is another snapshot.
        site.wait("a snapshot in the spool", lambda: site.metric("agent", "strongroom_spool_snapshots") > 0)
        site.kill("agent")
        site.start("agent", "agent")
        site.wait_until_protected()
        resent = [site.metric("depot", "strongroom_depot_bytes_received_total") - tree_bytes(packs)]

        stored, sent = tree_bytes(packs), site.metric("agent", "strongroom_agent_bytes_sent_total")
        site.protect(url, "again")
        site.wait("an upload under way", lambda: tree_bytes(packs) - stored > PACK_BYTES * 3 / 2)
        site.kill("depot")
        site.start("depot", "depot")
        site.wait_until_protected("again")
        resent.append(site.metric("agent", "strongroom_agent_bytes_sent_total") - sent - (tree_bytes(packs) - stored))
        print(f"sent again: {resent[0] / 1e6:.1f} MB after the agent's death, {resent[1] / 1e6:.1f} after the depot's")

        for number in range(LARGE_DAYS):
            corpus.live_through(number, ONE_PER_MILLE)
            site.back_up()
        time.sleep(REST_S)
        idle, peak = (site.memory("agent", key) for key in ("VmRSS", "VmHWM"))
        print(f"memory: {peak / 1e6:.0f} MB at work, {idle / 1e6:.0f} MB at rest")
        return {"idle_bytes": [idle], "peak_bytes": [peak], "packs_resent": [it / PACK_BYTES for it in resent]}


def main() -> None:
    """Writes what it finds to the file that `--json` names."""
    parser = argparse.ArgumentParser()
    parser.add_argument("--json", type=Path, required=True)
    target = parser.parse_args().json
    more, width_ms = round_trips()
    written = {"round_trips": more, "clock_width_ms": width_ms, **memory_and_kills()}
    target.write_text(json.dumps(written), encoding="utf-8")


if __name__ == "__main__":
    main()
