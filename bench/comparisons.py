"""Compares first backups and restores with restic, borg and PostgreSQL's own tools."""

import shlex
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from cluster import Cluster, owner_prefix
from corpus import LIVE, TEMPLATE
from measure import run, run_pipeline, tree_bytes
from ours import Strongroom, WrongResult
from peers import Borg, DirectoryDump, Restic
from workbench import RESTORED, Workbench, empty_target, restore

BASEBACKUP_FORMATS = {
    "pg_basebackup, plain": ["-Fp"],
    "pg_basebackup, zstd": ["-Ft", "--compress=client-zstd:level=1,workers=2"],
}


def size(bench: Workbench) -> None:
    """The size of a first backup. It hardly varies, so there is one run."""
    backup, directory = bench.first_backup(), bench.scratch("size")
    bench.add("size", backup.stored_bytes)
    bench.add("size-wall", backup.cost.wall_seconds)
    bench.add("cache", bench.room.cache_bytes())
    bench.add("cache", backup.stored_bytes, "first backup")
    for peer in (Restic(bench.corpus.cluster, directory), Borg(bench.corpus.cluster, directory)):
        peer.create()
        cost, stored = peer.back_up()
        bench.add("size", stored, peer.name)
        bench.add("size-wall", cost.wall_seconds, peer.name)


def pg_dump(bench: Workbench) -> None:
    """The time of a first backup."""
    dump = DirectoryDump(bench.corpus.cluster, bench.scratch("dump"))
    for _ in bench.runs:
        cost = bench.first_backup().cost
        bench.add("first-wall-parallel", cost.wall_seconds)
        bench.add("memory-first", cost.peak_bytes)
        bench.add("first-wall-parallel", dump.back_up()[0].wall_seconds, dump.name)


def pg_restore(bench: Workbench) -> None:
    """The time of a verified restore."""
    server, backup = bench.corpus.cluster, bench.first_backup()
    dump = DirectoryDump(server, bench.scratch("dump"))
    dump.back_up()
    for _ in bench.runs:
        cost = restore(bench.room, server, backup)
        bench.add("restore-wall-parallel", cost.wall_seconds)
        bench.add("memory-restore", cost.peak_bytes)
        bench.add("restore-wall-parallel", dump.restore(empty_target(server)).wall_seconds, "pg_restore -j2")
    server.drop_database(RESTORED)


@contextmanager
def physical_copy(bench: Workbench) -> Iterator[Cluster]:
    """A server that has only the live database, because a physical backup copies all of them."""
    server = Cluster(bench.scratch("physical"))
    _base_backup(bench.corpus.cluster, server, ["-Fp", "--no-sync"])
    try:
        server.start()
        for database in (TEMPLATE, RESTORED):
            server.drop_database(database)
        yield server
    finally:
        server.stop()


def pg_basebackup(bench: Workbench) -> None:
    """Backup and recovery."""
    with physical_copy(bench) as server:
        room = Strongroom(server, bench.scratch("beside-physical"), binary=bench.program)
        for _ in bench.runs:
            server.query(LIVE, "CHECKPOINT")
            for name, options in BASEBACKUP_FORMATS.items():
                copy = Cluster(bench.scratch("base"))
                bench.add("basebackup-wall", _base_backup(server, copy, options), name)
                bench.add("basebackup-stored", tree_bytes(copy.data), name)
                bench.add("basebackup-recovery", _recover(bench, copy.data), name)
            room.create()
            backup = room.back_up()
            bench.add("basebackup-wall", backup.cost.wall_seconds)
            bench.add("basebackup-stored", backup.stored_bytes)
            bench.add("basebackup-recovery", restore(room, server, backup).wall_seconds)


def _base_backup(server: Cluster, target: Cluster, options: list[str]) -> float:
    target.create_directories()
    command = [str(server.bin / "pg_basebackup"), "-D", str(target.data), "--checkpoint=fast", "-Xfetch", *options]
    return run([*owner_prefix(), *command], server.environment()).wall_seconds


def _recover(bench: Workbench, backup: Path) -> float:
    """Copies or unpacks a base backup and starts its server. Returns the seconds until that accepts connections."""
    server = Cluster(bench.scratch("recovered"))
    server.create_directories()
    archive, began = backup / "base.tar.zst", time.monotonic()
    if archive.exists():
        run_pipeline(
            f"zstd -dc {shlex.quote(str(archive))} | tar -xC {shlex.quote(str(server.data))}", server.environment()
        )
    else:
        run(["cp", "-aT", str(backup), str(server.data)], server.environment())
    try:
        server.start()
        seconds = time.monotonic() - began
        if int(server.query(LIVE, "SELECT count(*) FROM ci")) != bench.corpus.cis:
            raise WrongResult("the recovered server lacks items")
        return seconds
    finally:
        server.stop()
