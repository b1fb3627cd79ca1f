"""Measures how cost grows with the number of backups, tables, sources and items."""

import contextlib
import resource
import shutil
import sqlite3
import time
from pathlib import Path

from keys import FIRST_BACKUPS_SECONDS, Host, free_address
from link import HERE, THERE, link
from measure import tree_bytes, tree_cpu_seconds
from ours import Strongroom, WrongResult, last_document
from workbench import Workbench, restore

ROUND_TRIP_SECONDS = 0.04
TENTH = "a tenth"
SMALL_TABLE = """CREATE TABLE {name} (id INTEGER PRIMARY KEY, name TEXT);
    WITH n(i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM n WHERE i < 49)
    INSERT INTO {name} SELECT i, 'ci ' || i FROM n;"""


def _execute(path: Path, script: str) -> None:
    with contextlib.closing(sqlite3.connect(path)) as database:
        database.executescript(f"PRAGMA synchronous = OFF; {script}")


def _create_room(host: Host, database: Path, tables: list[str]) -> None:
    _execute(database, "".join(SMALL_TABLE.format(name=name) for name in tables))
    host.run("init")
    host.run("source", "add", "cmdb", f"sqlite:{database}")


def unchanged(bench: Workbench) -> None:
    """The growth of the depot when nothing has changed."""
    directory = bench.scratch("unchanged")
    host, depot = Host(bench.program, directory, "room"), directory / "room" / "depot"
    _create_room(host, directory / "cmdb.db", [f"kind_{number}" for number in range(bench.options.tables)])
    host.run("backup", "cmdb")
    for _ in bench.runs:
        before = tree_bytes(depot)
        host.run("backup", "cmdb")
        bench.add("unchanged-stored", tree_bytes(depot) - before)


def history(bench: Workbench) -> None:
    """Restores from a distant depot after many backups, each with one changed row. Earlier runs' backups are reused."""
    directory = bench.directory / f"history-{bench.options.backups}"
    host, database, taken = Host(bench.program, directory, "room"), directory / "cmdb.db", 0
    if not directory.exists():
        directory.mkdir()
        _create_room(host, database, ["ci"])
    while taken < bench.options.backups:
        _execute(database, f"UPDATE ci SET name = name || '+' WHERE id = {taken % 50}")
        began = time.monotonic()
        taken = last_document(host.run("backup", "cmdb", "--json"))["sequence"]
        if taken % 500 == 0:
            print(f"backup {taken} took {time.monotonic() - began:.2f} s", flush=True)
    copy, port = bench.scratch("history"), free_address().rpartition(":")[2]
    shutil.copytree(directory / "room", copy / "room")
    host = Host(bench.program, copy, "room")
    host.run("backup", "cmdb", "--full")
    host.run("schedule", "pause", "cmdb")
    depot = ("--depot-listen", f"{HERE}:{port}", "--depot-advertise", f"{THERE}:{port}")
    with link(ROUND_TRIP_SECONDS, 0), host.up("--listen", free_address(), *depot):
        time.sleep(5)
        for run in bench.runs:
            for kind, selector in (("increment", "latest~1"), ("full", "latest")):
                began = time.monotonic()
                host.run("restore", f"cmdb@{selector}", "--to", f"sqlite:{kind}-{run}.db")
                bench.add(f"history-{kind}", time.monotonic() - began)


def _cpu_seconds(daemons: list[int]) -> float:
    """Of the commands that have ended, and of running daemons."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime + sum(map(tree_cpu_seconds, daemons))


def _wait_for_manifests(depots: list[Path], count: int) -> None:
    """Watches the files, because polling the coordinator would add to its CPU time."""
    deadline = time.monotonic() + FIRST_BACKUPS_SECONDS
    while any(len(list(depot.rglob("*.manifest"))) < count for depot in depots):
        if time.monotonic() > deadline:
            raise WrongResult("the scheduled first backups did not all arrive")
        time.sleep(max(0.5, count / 500))


def _first_backups(bench: Workbench, mode: str, count: int) -> float:
    """The CPU time of `apply` and one backup of each source. In a cluster, a second host has the agent and a depot."""
    directory = bench.scratch("sources")
    berlin, bonn = (Host(bench.program, directory, name) for name in ("berlin", "bonn"))
    policy = 'agent = "bonn"\ncopies = 2\n' if mode == "cluster" else ""
    for number in range(count):
        _execute(directory / f"{number}.db", SMALL_TABLE.format(name="ci"))
    entries = (f'[sources.s{number}]\nurl = "sqlite:{number}.db"\n{policy}' for number in range(count))
    (directory / "sources.toml").write_text("".join(entries))
    berlin.run("init", "--site", "berlin", "--jurisdiction", "DE")
    with contextlib.ExitStack() as running:
        hosts, daemons = {"berlin": berlin}, []
        if mode != "stopped":
            addresses = ("--listen", free_address(), "--depot-listen", free_address())
            daemons.append(running.enter_context(berlin.up(*addresses)))
        if mode == "cluster":
            berlin.run("site", "add", "bonn", "--region", "bonn", "--jurisdiction", "DE")
            token = berlin.run("token", "--site", "bonn", "--roles", "agent,depot").strip()
            bonn.run("join", token, "--depot-listen", free_address(), "--capacity", "1TB")
            daemons.append(running.enter_context(bonn.up()))
            hosts = {"bonn": bonn, **hosts}
        before = _cpu_seconds(daemons)
        for host in hosts.values():
            host.run("apply", "sources.toml", "--yes")
        print(f"{count} sources applied after {_cpu_seconds(daemons) - before:.2f} s of CPU time", flush=True)
        if mode == "stopped":
            for number in range(count):
                berlin.run("backup", f"s{number}")
        _wait_for_manifests([directory / name / "depot" for name in hosts], count)
        return _cpu_seconds(daemons) - before


def sources(bench: Workbench, mode: str) -> None:
    """Many sources against a tenth of them, once."""
    for count, peer in ((bench.options.sources // 10, TENTH), (bench.options.sources, None)):
        bench.add(f"sources-{mode}", _first_backups(bench, mode, count), peer)


def large(bench: Workbench) -> None:
    """Ten times the corpus against the corpus, once."""
    for peer in (TENTH, None):
        corpus = bench.corpus if peer else bench.load(10 * bench.options.cis)
        room = Strongroom(corpus.cluster, bench.scratch("large"), binary=bench.program)
        room.create()
        backup = room.back_up()
        corpus.live_through(1, 0.01)
        costs = {"backup": backup.cost, "day": room.back_up().cost}
        if not bench.options.no_large_restore:
            costs["restore"] = restore(room, corpus.cluster, backup)
        for name, cost in costs.items():
            bench.add(f"large-{name}", cost.wall_seconds, peer)
            bench.add(f"large-{name}-memory", cost.peak_bytes, peer)
    bench.corpus.reset()
