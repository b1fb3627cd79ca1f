"""Compares backups, restores, search and diff with an earlier release. Both read the same database, in turn."""

from corpus import LIVE
from figures import Figure, ratio_to_best_peer
from ours import Backup, Strongroom, WrongResult
from search import count_in_database
from workbench import Workbench, restore

RELEASE = "release"
FULL_FIGURES = (
    Figure("release-first-wall", "first backup, wall, to the release", "s", 1.05, None, ratio_to_best_peer),
    Figure("release-restore-wall", "verified restore, wall, to the release", "s", 1.05, None, ratio_to_best_peer),
)


def _back_up(bench: Workbench, figure: str, room: Strongroom, peer: str | None) -> Backup:
    server = bench.corpus.cluster
    before = server.cpu_seconds()
    backup = room.back_up()
    bench.add(f"{figure}-cpu", backup.cost.cpu_seconds + server.cpu_seconds() - before, peer)
    bench.add(f"{figure}-wall", backup.cost.wall_seconds, peer)
    return backup


def compare(bench: Workbench) -> None:
    """Each run has a 1 % day, its diff, a search, and a backup without changes."""
    corpus, server = bench.corpus, bench.corpus.cluster
    earlier = Strongroom(server, bench.scratch(RELEASE), binary=bench.options.release.resolve())
    earlier.create()
    rooms = [(None, bench.room), (RELEASE, earlier)]
    newest = {None: bench.first_backup().snapshot, RELEASE: earlier.back_up().snapshot}
    name = server.query(LIVE, "SELECT name FROM ci ORDER BY id LIMIT 1")
    matches = count_in_database(server, name)
    for run in bench.runs:
        edits = corpus.live_through(run + 1, 0.01)
        for peer, room in rooms:
            day = _back_up(bench, "day", room, peer)
            bench.add("day-stored", day.stored_bytes, peer)
            bench.add("day-memory", day.cost.peak_bytes, peer)
            bench.add("diff-wall", room.diff(newest[peer], day.snapshot, edits).wall_seconds, peer)
            cost, found = room.search(name)
            if found["total"] != matches:
                raise WrongResult(f"the search found {found['total']} records instead of {matches}")
            bench.add("search-wall", cost.wall_seconds, peer)
            # On a server without any transaction since the last backup, no table would be read at all.
            server.query("postgres", "SELECT pg_current_xact_id()")
            newest[peer] = _back_up(bench, "no-change", room, peer).snapshot
        rooms.reverse()
    corpus.reset()


def compare_full(bench: Workbench) -> None:
    """Each run has a first backup into an empty room, and its verified restore."""
    server = bench.corpus.cluster
    earlier = Strongroom(server, bench.scratch(RELEASE), binary=bench.options.release.resolve())
    rooms = [(None, bench.room), (RELEASE, earlier)]
    # The first read of a new corpus is slower, whichever program does it.
    bench.first_backup()
    for _ in bench.runs:
        for peer, room in rooms:
            room.create()
            backup = room.back_up()
            bench.add("release-first-wall", backup.cost.wall_seconds, peer)
            bench.add("release-restore-wall", restore(room, server, backup).wall_seconds, peer)
        rooms.reverse()
