"""Measures continuous protection: data loss, throughput, memory, restore time, and the cost of idling.

The exit code is 1 if a required figure is missed. Figures are judged only at the default sizes.
"""

import argparse
import json
import os
import re
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack
from datetime import UTC, datetime
from pathlib import Path

from cluster import Cluster, ClusterError
from corpus import LIVE
from figures import MIB, Figure, ratio_to_best_peer, worst_of_ours
from keys import Host, free_address
from mariadb_server import MariaDb
from measure import tree_bytes
from options import FULL_CIS
from ours import BINARY, ROOT, WrongResult
from workbench import RESTORED, Workbench, empty_target

SIZES = {"cis": FULL_CIS, "rows": 1_000_000, "minutes": 30}
TIMEOUT_SECONDS, IDLE_SECONDS, TRANSACTION_ROWS = 600, 30, 100
SEGMENTS_PER_HOUR, SETTLE_SECONDS = 1_200, 60
TABLE = "CREATE TABLE item (id bigint PRIMARY KEY, name text, notes text, version int)"
FIGURES = (
    Figure("loss", "lost with the first site, at 100 transactions a second", "s", 15, 6, worst_of_ours),
    Figure("rate", "row changes that become recoverable", "k rows/s", 5, 30, more_is_better=True),
    Figure("memory", "one large transaction, peak memory", "bytes", 256 * MIB, 128 * MIB, worst_of_ours),
    Figure("memory-snapshot", "the same, with the snapshot that checks it", "bytes", None, None, worst_of_ours),
    Figure("restore", "restore with the journal, to the snapshot alone", "s", 1.5, 1.1, ratio_to_best_peer),
    Figure("idle", "stored by an idle source", "bytes", 0, None, worst_of_ours),
    *(
        Figure(f"length-{host}", f"idle CPU of the {role}, seven days to one hour", "s", 1.5, None, ratio_to_best_peer)
        for host, role in (("berlin", "agent's host"), ("bonn", "second depot"))
    ),
)


def enable_decoding(server: Cluster, stack: ExitStack) -> None:
    """Restarts a server with logical decoding. Other benchmarks may reuse its directory, so `stack` undoes that."""
    stack.callback(server.query, "postgres", "ALTER SYSTEM RESET ALL")
    for setting in ("wal_level = logical", "max_slot_wal_keep_size = '8GB'"):
        server.query("postgres", f"ALTER SYSTEM SET {setting}")
    server.stop()
    server.start()


class Database:
    """A new server with the empty table `item`, and a second database that is not backed up."""

    def __init__(self, bench: Workbench, stack: ExitStack, name: str = "server") -> None:
        directory = bench.scratch(name) / "server"
        self.server: Cluster | MariaDb
        if bench.options.engine == "mariadb":
            self.server = MariaDb(directory, "--log-bin=binlog", "--binlog-format=ROW", "--server-id=1")
            stack.callback(self.server.stop)
            create: Callable[[str], None] = self.server.create
            self.client, self._series = ["mariadb", *self.server.login, LIVE], "seq_{}_to_{}"
        else:
            self.server = Cluster(directory)
            stack.callback(self.server.stop)
            self.server.start()
            enable_decoding(self.server, stack)
            create, self._series = self.server.create_database, "generate_series({}, {}) seq"
            self.client = [str(self.server.bin / "psql"), "-Xq", "--set=ON_ERROR_STOP=1", self.server.url(LIVE)]
        for database in (LIVE, "other"):
            create(database)
            self.server.query(database, TABLE)
        self.url = self.server.url(LIVE)

    def insert(self, first: int, count: int) -> str:
        """A statement that inserts rows of about 150 bytes."""
        values = "seq, concat('item ', seq), repeat(md5(concat(seq)), 4), 1"
        return f"INSERT INTO item SELECT {values} FROM {self._series.format(first, first + count - 1)};\n"


class Site(Host):
    """A running room whose source `cmdb` is continuous."""

    def __init__(
        self, bench: Workbench, stack: ExitStack, url: str, second_site: bool = False, name: str = "sites"
    ) -> None:
        self.directory = bench.scratch(name)
        super().__init__(bench.program, self.directory, "berlin")
        self.run("init", "--site", "berlin", "--jurisdiction", "DE")
        self._running = stack.enter_context(ExitStack())
        self._hosts: dict[str, tuple[Host, list[str]]] = {}
        self.pids: dict[str, int] = {}
        self._start("berlin", self, ["--listen", free_address(), "--depot-listen", free_address()])
        if second_site:
            bonn = Host(bench.program, self.directory, "bonn")
            self.run("site", "add", "bonn", "--region", "bonn", "--jurisdiction", "DE")
            token = self.run("token", "--site", "bonn", "--roles", "depot").strip()
            bonn.run("join", token, "--depot-listen", free_address(), "--capacity", "1TB")
            self._start("bonn", bonn, [])
        self.run("source", "add", "cmdb", url, "--profile", "none", "--continuous")
        self.run("schedule", "set", "cmdb", "--every", "24h", "--copies", str(1 + second_site))
        self.sync()

    def _start(self, name: str, host: Host, options: list[str]) -> None:
        self._hosts[name] = host, options
        self.pids[name] = self._running.enter_context(host.up(*options))

    def lengthen_journal(self, segments: int) -> None:
        """Extends each chain in the spool and the depots with copies of its last file, while the hosts are stopped."""
        self._running.close()
        chains = {(it.parent, it.name.rpartition("-")[0]): it for it in sorted(self.directory.rglob("*.segment"))}
        for (directory, chain), last in chains.items():
            content = last.read_bytes()
            for number in range(int(last.stem.rpartition("-")[2]) + 1, segments + 1):
                (directory / f"{chain}-{number:020}.segment").write_bytes(content)
        for name, (host, options) in self._hosts.items():
            self._start(name, host, options)
        self.sync()

    def cpu_seconds(self, host: str) -> float:
        """A host's user and system time so far."""
        fields = Path(f"/proc/{self.pids[host]}/stat").read_text().rpartition(")")[2].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    def sync(self) -> None:
        """Waits until everything that has been committed is recoverable."""
        now, command = datetime.now(UTC), [*self._command, "status", "--json"]
        while (datetime.now(UTC) - now).total_seconds() < TIMEOUT_SECONDS:
            status = subprocess.run(command, cwd=self.directory, capture_output=True, text=True, check=False).stdout
            until = re.search(r'"recoverable_until":"(.*?)"', status)
            if until and datetime.fromisoformat(until[1]) >= now:
                return
            time.sleep(0.5)
        raise WrongResult(f"the journal did not catch up: {status}")

    def journal(self, write: Callable[[], object]) -> None:
        """Runs a writer and then `sync`. A snapshot meanwhile would hide the journal's cost, and is an error."""
        before = len(json.loads(self.run("snapshots", "--json")))
        write()
        self.sync()
        if len(json.loads(self.run("snapshots", "--json"))) != before:
            raise WrongResult(f"a snapshot was taken during the measurement:\n{self.run('snapshots')}")

    def peak_bytes(self) -> int:
        """The peak resident memory so far."""
        status = Path(f"/proc/{self.pids['berlin']}/status").read_text()
        return int(status.partition("VmHWM:")[2].split()[0]) * 1024


def _lose_first_site(bench: Workbench, stack: ExitStack, seconds: float) -> float:
    """Each row's id is the time at which it was sent to the server."""
    database = Database(bench, stack)
    site = Site(bench, stack, database.url, second_site=True)
    with subprocess.Popen(database.client, stdin=subprocess.PIPE, text=True) as client:
        began = time.monotonic()
        for number in range(int(seconds * 100)):
            time.sleep(max(0, began + number / 100 - time.monotonic()))
            print(f"INSERT INTO item (id) VALUES ({time.monotonic_ns()});", file=client.stdin, flush=True)
        os.kill(site.pids["berlin"], signal.SIGKILL)
        killed = time.monotonic()
    rescued = site.run("rescue", "--depot", "bonn/depot", "--key", "berlin/keys/room.key", "--format", "jsonl")
    if not rescued:
        raise WrongResult("no transaction reached the second site")
    return killed - max(int(json.loads(line)["fields"]["id"]) for line in rescued.splitlines()) / 1e9


def loss(bench: Workbench, _stack: ExitStack) -> None:
    """The kills are spread over five seconds, so that they hit different moments between two segments."""
    for run in bench.runs:
        with ExitStack() as stack:
            bench.add("loss", _lose_first_site(bench, stack, 10 + 5 * run / len(bench.runs)))


def rate(bench: Workbench, stack: ExitStack) -> None:
    """A lower bound, measured once: the time includes the writer's, and the delay of the last segment."""
    database = Database(bench, stack)
    site, firsts = Site(bench, stack, database.url), range(0, bench.options.rows // 2, TRANSACTION_ROWS)
    update = "UPDATE item SET version = 2 WHERE id >= {};\n"
    script = "".join(database.insert(first, TRANSACTION_ROWS) + update.format(first) for first in firsts)
    began = time.monotonic()
    site.journal(lambda: subprocess.run(database.client, input=script, text=True, check=True))
    bench.add("rate", 2 * len(firsts) * TRANSACTION_ROWS / 1_000 / (time.monotonic() - began))


def memory(bench: Workbench, stack: ExitStack) -> None:
    """One transaction, once."""
    database = Database(bench, stack)
    site = Site(bench, stack, database.url)
    site.journal(lambda: database.server.query(LIVE, database.insert(0, bench.options.rows)))
    bench.add("memory", site.peak_bytes())
    site.run("backup", "cmdb")
    journal = json.loads(site.run("show", "cmdb@latest", "--json"))["journal"]
    if journal["check"] != "passed":
        raise WrongResult(f"the journal did not pass its check: {journal}")
    bench.add("memory-snapshot", site.peak_bytes())


def restore(bench: Workbench, stack: ExitStack) -> None:
    """The keys are random, so the updates touch every leaf of the class."""
    server, checksum = bench.corpus.cluster, "SELECT sum(version) FROM ci"
    enable_decoding(server, stack)
    stack.callback(bench.corpus.reset)
    site = Site(bench, stack, server.url(LIVE))
    updates = f"""DO $$ BEGIN FOR low IN 1..{bench.options.cis // 6} BY 10 LOOP
        UPDATE ci SET version = version + 1, status = 'retired'
        WHERE id = ANY (ARRAY(SELECT md5('ci ' || n)::uuid FROM generate_series(low, low + 9) n));
        COMMIT; END LOOP; END $$"""
    site.journal(lambda: server.query(LIVE, updates))
    # A time directly after the last commit would be within its error bound.
    until = datetime.now(UTC).isoformat()
    site.sync()
    for _ in bench.runs:
        for peer, point in (("the snapshot alone", ["cmdb@latest"]), (None, ["cmdb", "--at", until])):
            target, began = server.url(empty_target(server)), time.monotonic()
            printed = site.run("restore", *point, "--to", target, "--yes")
            bench.add("restore", time.monotonic() - began, peer)
            if (server.query(RESTORED, checksum) == server.query(LIVE, checksum)) != (peer is None):
                raise WrongResult(f"the restore of {point} has the wrong rows:\n{printed}")
    server.drop_database(RESTORED)


def idle(bench: Workbench, stack: ExitStack) -> None:
    """The server's log keeps growing, and the source must stay recoverable."""
    database = Database(bench, stack)
    site = Site(bench, stack, database.url)
    site.journal(lambda: database.server.query(LIVE, database.insert(0, 1)))

    def stored() -> int:
        depot = site.directory / "berlin" / "depot"
        return sum(tree_bytes(it) for name in ("packs", "manifests", "journal") for it in depot.rglob(name))

    before = stored()
    for second in range(IDLE_SECONDS):
        database.server.query("other", database.insert(second, 1))
        time.sleep(1)
    site.sync()
    bench.add("idle", stored() - before)


def _site_with_journal(bench: Workbench, stack: ExitStack, name: str, days: int, segments: int) -> Site:
    """Each day has a snapshot and a chain of segments. Snapshots have absorbed all chains but the last."""
    database = Database(bench, stack, f"{name}-server")
    site = Site(bench, stack, database.url, second_site=True, name=name)
    for day in range(days):
        if day:
            site.run("backup", "cmdb")
        database.server.query(LIVE, database.insert(day, 1))
        site.sync()
    site.lengthen_journal(segments)
    return site


def length(bench: Workbench, stack: ExitStack) -> None:
    """Two installations idle side by side. Their journals are as long as after an hour and a week of steady commits."""
    sizes = {"one hour": (1, SEGMENTS_PER_HOUR), None: (7, 24 * SEGMENTS_PER_HOUR)}
    sites = {peer: _site_with_journal(bench, stack, f"days-{size[0]}", *size) for peer, size in sizes.items()}
    time.sleep(SETTLE_SECONDS)
    before = {(peer, host): site.cpu_seconds(host) for peer, site in sites.items() for host in site.pids}
    time.sleep(60 * bench.options.minutes)
    for (peer, host), seconds in before.items():
        bench.add(f"length-{host}", (sites[peer].cpu_seconds(host) - seconds) / bench.options.minutes, peer)
    for peer, (days, segments) in sizes.items():
        sites[peer].sync()
        for host in sites[peer].pids:
            stored = sum(1 for _ in (sites[peer].directory / host / "depot").rglob("*.segment"))
            if stored != days * segments:
                raise WrongResult(f"{host} has {stored} segments instead of {days * segments}")


PARTS: dict[str, Callable[[Workbench, ExitStack], None]] = {
    "loss": loss,
    "rate": rate,
    "memory": memory,
    "restore": restore,
    "idle": idle,
    "length": length,
}


def parse() -> argparse.Namespace:
    """Reads the command line."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("parts", nargs="+", choices=PARTS, metavar="PART", help=", ".join(PARTS))
    parser.add_argument("--program", type=Path, default=BINARY, help="the `strongroom` to measure")
    parser.add_argument("--engine", choices=("postgresql", "mariadb"), default="postgresql")
    parser.add_argument("--runs", type=int, default=5, help="repetitions of `loss` and `restore`; default: %(default)s")
    for name, default in SIZES.items():
        parser.add_argument(f"--{name}", type=int, default=default, help="default: %(default)s")
    parser.add_argument("--dir", type=Path, help="keeps the corpus for later runs")
    parser.add_argument("--out", type=Path, default=ROOT / "target/bench/continuous.json", help="the report to update")
    options = parser.parse_args()
    if "restore" in options.parts and options.engine != "postgresql":
        parser.error("the part `restore` needs --engine postgresql")
    if options.runs < 1 or any(getattr(options, name) < 10 for name in SIZES):
        parser.error("--runs must be at least 1, and each size at least 10")
    return options


def main() -> int:
    """Runs the parts in the given order."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    options, holds = parse(), True
    for name in options.parts:
        with ExitStack() as stack:
            directory = options.dir or Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="strongroom-")))
            directory.mkdir(parents=True, exist_ok=True)
            directory.chmod(directory.stat().st_mode | 0o011)  # PostgreSQL may run as another user.
            bench = Workbench(options, directory.resolve(), stack)
            PARTS[name](bench, stack)
            holds &= bench.publish(f"continuous-{options.engine}", FIGURES, SIZES)
    return 0 if holds else 1


if __name__ == "__main__":
    try:
        sys.exit(main())
    except (ClusterError, FileNotFoundError, WrongResult) as error:
        sys.exit(f"bench: {error}")
