"""Compares backups and restores with pgBackRest's full and incremental backup, and its full and delta restore."""

import shutil
import time
from pathlib import Path

from cluster import Cluster, owner_prefix
from comparisons import physical_copy
from corpus import LIVE, Corpus
from figures import Figure, ratio_to_best_peer
from measure import run, tree_bytes
from ours import Strongroom, WrongResult
from workbench import Workbench, restore

NAME = "pgBackRest"
FIGURES = tuple(
    Figure(f"pgbackrest-{name}", f"{title}, to pgBackRest", unit, None, None, ratio_to_best_peer)
    for name, title, unit in (
        ("full", "first backup, wall", "s"),
        ("full-stored", "first backup, stored", "bytes"),
        ("day", "1 % day, wall", "s"),
        ("day-stored", "1 % day, stored", "bytes"),
        ("delta", "delta restore, wall", "s"),
        ("restore", "full restore, wall", "s"),
    )
)
DIGEST = "SELECT sum(hashtextextended(ci::text, 0)) FROM ci"


class PgBackRest:
    """A repository for a server that archives its WAL there. It uses zstd on two processes, and no encryption."""

    def __init__(self, server: Cluster, directory: Path) -> None:
        self._server, self._backups = server, directory / "repository" / "backup"
        shutil.chown(directory, server.data.owner())
        settings = {
            "repo1-path": directory / "repository",
            "lock-path": directory / "locks",
            "spool-path": directory / "spool",
            "log-level-file": "off",
            "compress-type": "zst",
            "compress-level": 1,
            "process-max": 2,
            "start-fast": "y",
            "repo1-bundle": "y",
            "repo1-retention-full": 9,
        }
        lines = ["[global]", *(f"{key}={value}" for key, value in settings.items()), "[cmdb]"]
        lines += [f"pg1-path={server.data}", f"pg1-port={server.port}", f"pg1-socket-path={server.socket}"]
        (directory / "conf").write_text("\n".join([*lines, "pg1-user=postgres\n"]))
        self._command = ["pgbackrest", f"--config={directory / 'conf'}", "--stanza=cmdb"]
        server.query(LIVE, "ALTER SYSTEM SET archive_mode TO on")
        server.query(LIVE, f"ALTER SYSTEM SET archive_command TO '{' '.join(self._command)} archive-push %p'")
        server.stop()
        server.start()
        self._run("stanza-create")

    def back_up(self, kind: str) -> tuple[float, int]:
        """Takes a `full` or `incr` backup. Returns its seconds, and its bytes without the WAL."""
        before = tree_bytes(self._backups)
        return self._run("backup", f"--type={kind}"), tree_bytes(self._backups) - before

    def newest(self) -> str:
        """The label of the newest backup."""
        return (self._backups / "cmdb" / "latest").readlink().name

    def restore(self, label: str, is_delta: bool) -> float:
        """Stops the server and restores a backup. Returns the seconds from the restore until it accepts writes."""
        self._server.stop()
        if not is_delta:
            shutil.rmtree(self._server.data)
            self._server.create_directories()
        began, options = time.monotonic(), ["--type=immediate", "--target-action=promote"]
        self._run("restore", f"--set={label}", *options, *(["--delta"] if is_delta else []))
        self._server.start()
        while self._server.query(LIVE, "SELECT pg_is_in_recovery()") == "t":
            time.sleep(0.05)
        return time.monotonic() - began

    def _run(self, *arguments: str) -> float:
        command = [*owner_prefix(), "env", "-C", "/", *self._command, *arguments]
        return run(command, self._server.environment()).wall_seconds


def compare(bench: Workbench) -> None:
    """Each run has a first backup and a 1 % day, which is then rolled back."""
    with physical_copy(bench) as server:
        corpus, peer = Corpus(server, bench.corpus.cis), PgBackRest(server, bench.scratch("pgbackrest"))
        room = Strongroom(server, bench.scratch("beside-physical"), binary=bench.program)
        expected = server.query(LIVE, DIGEST)

        def back_up(figure: str, kind: str) -> str:
            (seconds, stored), ours = peer.back_up(kind), room.back_up()
            bench.add(f"pgbackrest-{figure}", seconds, NAME)
            bench.add(f"pgbackrest-{figure}-stored", stored, NAME)
            bench.add(f"pgbackrest-{figure}", ours.cost.wall_seconds)
            bench.add(f"pgbackrest-{figure}-stored", ours.stored_bytes)
            return ours.snapshot

        def add_restore(figure: str, seconds: float, name: str | None) -> None:
            if server.query(LIVE, DIGEST) != expected:
                raise WrongResult(f"the items differ after the {figure} restore of {name or 'Strongroom'}")
            bench.add(f"pgbackrest-{figure}", seconds, name)

        for _ in bench.runs:
            room.create()
            snapshot, label = back_up("full", "full"), peer.newest()
            corpus.live_through(1, 0.01)
            back_up("day", "incr")
            add_restore("delta", peer.restore(label, is_delta=True), NAME)
            corpus.live_through(1, 0.01)
            add_restore("delta", room.restore(snapshot, LIVE, "--delta").wall_seconds, None)
            bench.add("pgbackrest-restore", restore(room, server, room.back_up()).wall_seconds)
            add_restore("restore", peer.restore(label, is_delta=False), NAME)
