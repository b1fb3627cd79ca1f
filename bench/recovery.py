"""Measures reverts, delta restores, queries and failovers on the corpus, each beside its peer in the same run.

The server is the oracle: after each step, its tables must have the expected digest. The exit code is 1 if a required
figure is missed on PostgreSQL.
"""

import argparse
import shlex
import shutil
import signal
import statistics
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

from cluster import Cluster
from corpus import LIVE, TABLES, Corpus
from failover import Hosts, wait_for
from mariadb_server import MariaDb
from measure import run_pipeline
from options import FULL_CIS, QUICK_CIS
from ours import BINARY, SOURCE, Strongroom, WrongResult
from peers import DirectoryDump
from workbench import RESTORED, empty_target

# The largest ratio to the peer, or the most MiB.
LIMITS = {
    "1 % day, to one without detection": 1.1,
    "revert of a sixth, to the UPDATE": 3.5,
    "backup of the accident, to a first backup": 1.0,
    "delta restore, to the peer's restore": 0.45,
    "full restore, to the peer's restore": 1.1,
    "revert of all, MiB": 384,
    "query, to the release": 0.35,
    "RTO of a warm standby one day behind, to a cold one": 0.35,
}
STANDBY = "cmdb_standby"


class Bench:
    """The corpus in one engine, a room for it, and the samples."""

    def __init__(self, options: argparse.Namespace, directory: Path, cleanup: ExitStack) -> None:
        self.options, self.directory, self.runs = options, directory, range(options.runs)
        self.samples: dict[str, tuple[list[float], list[float]]] = {}
        self.cluster, self._day = Cluster(directory), 0
        cleanup.callback(self.cluster.stop)
        self.cluster.start()
        self.corpus = Corpus(self.cluster, QUICK_CIS if options.quick else FULL_CIS)
        self.corpus.load()
        self.mariadb = MariaDb(directory / "mariadb") if options.engine == "mariadb" else None
        if self.mariadb:
            cleanup.callback(self.mariadb.stop)
            self.mariadb.load(self.corpus)
        self.server: Cluster | MariaDb = self.mariadb or self.cluster
        self.room = self.new_room("this")

    def new_room(self, name: str, binary: Path = BINARY) -> Strongroom:
        """An empty room whose source is the live database."""
        room = Strongroom(self.cluster, self.directory / name, self.server.url(LIVE), binary)
        room.create()
        return room

    def add(self, figure: str, ours: float, peer: float | None = None) -> None:
        """Records and prints a sample."""
        own, others = self.samples.setdefault(figure, ([], []))
        own.append(ours)
        others.extend([] if peer is None else [peer])
        print(f"  {figure}: {ours:.2f}" + ("" if peer is None else f" to {peer:.2f}"), flush=True)

    def execute(self, sql: str) -> float:
        """Runs a statement in the live database, and returns its seconds."""
        began = time.monotonic()
        self.server.query(LIVE, sql)
        return time.monotonic() - began

    def settle(self) -> None:
        """Otherwise the first reader would pay for pruning the old row versions."""
        if not self.mariadb:
            self.execute("VACUUM")
            self.execute("CHECKPOINT")

    def live_through_a_day(self) -> None:
        """Edits 1 % of the items."""
        self._day += 1
        if self.mariadb:
            self.mariadb.live_through(self.corpus, self._day)
        else:
            self.corpus.live_through(self._day, 0.01)

    def digest(self, database: str = LIVE) -> list[str]:
        """A digest of each table."""
        sql = "CHECKSUM TABLE {}" if self.mariadb else "SELECT sum(hashtextextended(t::text, 0)) FROM {} t"
        return [self.server.query(database, sql.format(table)).split()[-1] for table in TABLES]

    def require(self, digest: list[str], step: str, database: str = LIVE) -> None:
        """Ends the run unless a database has this digest."""
        if self.digest(database) != digest:
            raise WrongResult(f"the tables differ after the {step}")

    def drop(self, database: str) -> None:
        """Drops a database, if it exists."""
        self.server.query(LIVE, f"DROP DATABASE IF EXISTS {database}")


def detection(bench: Bench) -> None:
    """Backs up the same 1 % days into two rooms, which take turns to go first."""
    rooms = [bench.new_room("this"), bench.new_room("baseline")]
    rooms[1].disable_detection()
    for room in rooms:
        room.back_up()
    for turn in range(2 * len(bench.runs)):
        bench.live_through_a_day()
        bench.settle()
        seconds = {room: room.back_up().cost.wall_seconds for room in (rooms[::-1] if turn % 2 else rooms)}
        bench.add("1 % day, to one without detection", seconds[rooms[0]], seconds[rooms[1]])


def revert(bench: Bench) -> None:
    """Overwrites the owners of a sixth of the items, all over the table, backs that up, and reverts it."""
    count = bench.corpus.cis // 6
    ids = f"SELECT md5('ci ' || 6 * n)::uuid FROM generate_series(1, {count}) AS n"
    if bench.mariadb:
        dashed = "md5(concat('ci ', 6 * seq))"
        for position in (9, 14, 19, 24):
            dashed = f"insert({dashed}, {position}, 0, '-')"
        update = f"UPDATE seq_1_to_{count} STRAIGHT_JOIN ci ON id = convert({dashed} USING ascii) SET owner = 'nobody'"
    else:
        update = f"UPDATE ci SET owner = 'nobody' WHERE id IN ({ids})"
    expected = bench.digest()
    for _ in bench.runs:
        bench.settle()
        room = bench.new_room("this")
        first = room.back_up().cost
        bench.add("first backup, MiB", first.peak_bytes >> 20)
        seconds = bench.execute(update)
        bench.settle()
        accident = room.back_up()
        bench.add("backup of the accident, to a first backup", accident.cost.wall_seconds, first.wall_seconds)
        cost, _ = room.revert(accident.snapshot, "ci.owner", count)
        bench.require(expected, "revert")
        bench.add("revert of a sixth, to the UPDATE", cost.wall_seconds, seconds)
        bench.add("revert of a sixth, MiB", cost.peak_bytes >> 20)


def revert_all(bench: Bench) -> None:
    """The same for all items, once, with an undo and a second revert."""
    room, expected = bench.new_room("this"), bench.digest()
    first = room.back_up().cost
    seconds = bench.execute("UPDATE ci SET owner = 'nobody'")
    bench.settle()
    damaged, accident = bench.digest(), room.back_up()
    bench.add("backup of all changed, to a first backup", accident.cost.wall_seconds, first.wall_seconds)
    cost, restore = room.revert(accident.snapshot, "ci.owner", bench.corpus.cis)
    bench.require(expected, "revert")
    bench.add("revert of all, to the UPDATE", cost.wall_seconds, seconds)
    bench.add("revert of all, MiB", cost.peak_bytes >> 20)
    bench.add("undo of all, MiB", room.undo(restore).peak_bytes >> 20)
    bench.require(damaged, "undo")
    room.revert(accident.snapshot, "ci.owner", bench.corpus.cis)


def _peer_restore(bench: Bench) -> Callable[[], float]:
    """Dumps the live database. The result loads the dump with `pg_restore -j2` or `mariadb`, and returns seconds."""
    server = bench.mariadb
    if server is None:
        dump = DirectoryDump(bench.cluster, bench.directory)
        dump.back_up()
        return lambda: dump.restore(empty_target(bench.cluster)).wall_seconds
    file, login, environment = bench.directory / "dump.sql", shlex.join(server.login), bench.cluster.environment()
    run_pipeline(f"mariadb-dump {login} --single-transaction {LIVE} > {shlex.quote(str(file))}", environment)

    def load() -> float:
        server.create(RESTORED)
        return run_pipeline(f"mariadb {login} {RESTORED} < {shlex.quote(str(file))}", environment).wall_seconds

    return load


def restore(bench: Bench) -> None:
    """Rolls a 1 % day back with `--delta`, and restores the same state in full."""
    room, expected, peer = bench.new_room("this"), bench.digest(), _peer_restore(bench)
    snapshot = room.back_up().snapshot
    for _ in bench.runs:
        bench.live_through_a_day()
        delta = room.restore_into(snapshot, bench.server.url(LIVE), "--delta")
        bench.require(expected, "delta restore")
        seconds = peer()
        bench.drop(RESTORED)
        bench.settle()
        full = room.restore_into(snapshot, bench.server.url(RESTORED))
        bench.drop(RESTORED)
        bench.add("delta restore, to the peer's restore", delta.wall_seconds, seconds)
        bench.add("delta restore, MiB", delta.peak_bytes >> 20)
        bench.add("full restore, to the peer's restore", full.wall_seconds, seconds)


def query(bench: Bench) -> None:
    """Counts the items of one status, with this build and with `--release`."""
    if bench.options.release is None:
        print("  skipped, because --release is not given")
        return
    sql = "SELECT count(*) FROM ci WHERE status = 'live'"
    rooms = [bench.new_room("this"), bench.new_room("release", bench.options.release.resolve())]
    for room in rooms:
        room.back_up()
    for _ in bench.runs:
        bench.add("query, to the release", *(room.query(sql, bench.server.query(LIVE, sql)) for room in rooms))


def _fail_over(bench: Bench, standby: str) -> tuple[float, float]:
    """Loses a region after a 1 % day. `standby` is cold, behind or current. Returns the RTO and the whole time."""
    directory = bench.directory / "hosts"
    directory.mkdir()
    hosts, access = Hosts(directory, bench.cluster.environment()), ["--identity", "bob", "--key"]
    try:
        hosts.create()
        policy = ["--jurisdictions", "DE,FR", "--copies", "4", "--standby", "paris"]
        hosts.ask("berlin", "source", "add", SOURCE, bench.server.url(LIVE), *policy, "--profile", "none")
        hosts.ask("paris", "source", "set", SOURCE, "--standby-url", bench.server.url(STANDBY))
        hosts.ask("berlin", "backup", SOURCE, "--timeout", "5m")
        shutil.copy(directory / "berlin/keys/room.key", directory / "standby.key")
        if standby != "cold":
            hosts.ask("paris", "source", "set", SOURCE, "--warm-standby", *access, "standby.key")
        if standby == "behind":
            (directory / "standby.key").unlink()
        bench.live_through_a_day()
        snapshot = hosts.ask("berlin", "backup", SOURCE, "--timeout", "5m")["snapshot"][:8]
        if standby == "current":
            wait_for("a refresh", lambda: snapshot in hosts.call("berlin", "status").stdout)
        hosts.kill("berlin")
        wait_for("a region that is down", lambda: "region berlin: it is down" in hosts.call("paris", "status").stdout)
        began = time.monotonic()
        moved = hosts.ask("paris", "failover", "run", "--region", "berlin", *access, "berlin/keys/room.key", "--yes")
        seconds = time.monotonic() - began
        bench.require(bench.digest(), "failover", STANDBY)
        return moved["sources"][0]["rto_ms"] / 1000, seconds
    finally:
        hosts.kill()
        shutil.rmtree(directory)
        bench.drop(STANDBY)


def failover(bench: Bench) -> None:
    """Each failover has a cluster of its own, so there is one run."""
    cold, behind, current = (_fail_over(bench, standby) for standby in ("cold", "behind", "current"))
    bench.add("RTO of a warm standby one day behind, to a cold one", behind[0], cold[0])
    bench.add("RTO of a refreshed warm standby, to a cold one", current[0], cold[0])
    bench.add("failover run with its next backup, warm to cold", behind[1], cold[1])


PARTS: dict[str, Callable[[Bench], None]] = {
    it.__name__.replace("_", "-"): it for it in (detection, revert, restore, query, failover, revert_all)
}


def summarize(bench: Bench) -> bool:
    """Prints the medians, and the worst memory. Returns whether all limits hold."""
    holds = True
    for figure, (ours, peer) in bench.samples.items():
        value = statistics.median(ours) / statistics.median(peer) if peer else max(ours)
        times = f" ({statistics.median(ours):.2f} to {statistics.median(peer):.2f} s)" if peer else ""
        is_missed = value > LIMITS.get(figure, value) and not (bench.mariadb or bench.options.quick)
        print(f"{figure}: {value:.2f}{times}" + (f", OVER {LIMITS[figure]}" if is_missed else ""))
        holds &= not is_missed
    return holds


def main() -> int:
    """Runs the parts in a temporary directory."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("parts", nargs="*", metavar="PART", help=f"any of {', '.join(PARTS)}; default: all")
    parser.add_argument("--engine", choices=["postgresql", "mariadb"], default="postgresql")
    parser.add_argument("--release", type=Path, help="the `strongroom` of the earlier release")
    parser.add_argument("--runs", type=int, default=3, help="repetitions; default: %(default)s")
    parser.add_argument("--quick", action="store_true", help="a twentieth of the corpus, no limits")
    options = parser.parse_args()
    if not set(options.parts) <= set(PARTS):
        parser.error(f"the parts are {', '.join(PARTS)}")
    with tempfile.TemporaryDirectory(prefix="strongroom-bench-") as directory, ExitStack() as cleanup:
        bench = Bench(options, Path(directory), cleanup)
        for name in options.parts or PARTS:
            print(name, flush=True)
            PARTS[name](bench)
        return 0 if summarize(bench) else 1


if __name__ == "__main__":
    sys.exit(main())
