"""Measures failover on four hosts of this machine, and the simulator. The exit code is 1 if a limit is exceeded.

The source is a PostgreSQL database with NetBox's demo data, whose SQL dump is the argument.
"""

import argparse
import json
import os
import shutil
import signal
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from cluster import Cluster
from measure import run
from ours import BINARY, ROOT, WrongResult

LIMITS_S = {"depot reported": 60, "protected elsewhere": 120, "failover run": 60, "large scenario": 300}
LARGE_BYTES_MAX = 2 << 30
# Each site is its own region. Lyon and Nice have only a depot, so that killing one changes no leader.
SITES = {
    "paris": ("FR", "coordinator,depot,agent"),
    "ohio": ("US", "coordinator,depot"),
    "lyon": ("FR", "depot"),
    "nice": ("FR", "depot"),
}


def free_address() -> str:
    """A loopback address that nothing listens on."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        return f"127.0.0.1:{server.getsockname()[1]}"


def wait_for(what: str, holds: Callable[[], bool]) -> None:
    """Polls for up to three minutes."""
    deadline = time.monotonic() + 180
    while not holds():
        if time.monotonic() > deadline:
            raise WrongResult(f"timed out waiting for {what}")
        time.sleep(0.2)


class Hosts:
    """Berlin and the other sites, each a `strongroom up` in its own directory."""

    def __init__(self, directory: Path, environment: dict[str, str]) -> None:
        self.directory = directory
        self._environment = environment
        self._processes: dict[str, subprocess.Popen[bytes]] = {}

    def create(self) -> None:
        """Starts all hosts, and gives Paris an operator."""
        self.ask("berlin", "init", "--site", "berlin", "--region", "berlin", "--jurisdiction", "DE")
        for site, (country, _) in SITES.items():
            self.ask("berlin", "site", "add", site, "--region", site, "--jurisdiction", country)
        endpoint = free_address()
        self._start("berlin", "--listen", endpoint, "--depot-listen", free_address())
        wait_for(
            "a leader",
            lambda: '"planned":true' in "".join(self.call("berlin", "schedule", "next", "--json").stdout.split()),
        )
        for site, (_, roles) in SITES.items():
            token = self.ask("berlin", "token", "--site", site, "--roles", roles)["token"]
            listen = ["--listen", free_address()] if "coordinator" in roles else []
            self.ask(site, "join", token, "--depot-listen", free_address(), *listen)
            self._start(site)
        self.ask("berlin", "operator", "add", "bob", "--role", "operator")
        (self.directory / "token").write_text(self.call("berlin", "operator", "token", "bob", "--quiet").stdout)
        self.call(
            "paris", "operator", "enrol", "bob", "--token-file", "token", "--endpoint", endpoint
        ).check_returncode()
        wait_for(
            "three voters", lambda: self.call("berlin", "coordinator", "members", "--json").stdout.count('"voter"') == 3
        )

    def call(self, site: str, *arguments: str) -> subprocess.CompletedProcess[str]:
        """Runs a command on a host."""
        command = [str(BINARY), "--room", site, *arguments]
        return subprocess.run(
            command, cwd=self.directory, env=self._environment, capture_output=True, text=True, check=False
        )

    def ask(self, site: str, *arguments: str) -> Any:
        """Runs a command that must succeed, and returns its JSON document or its last line."""
        result = self.call(site, *arguments, "--json")
        if result.returncode != 0:
            raise WrongResult(f"{arguments[0]} failed in {site}: {result.stdout}{result.stderr}")
        return json.loads(result.stdout.splitlines()[-1] if '"message_type"' in result.stdout else result.stdout)

    def kill(self, *sites: str) -> None:
        """Kills these hosts, or all."""
        for site in sites or list(self._processes):
            process = self._processes.pop(site)
            process.kill()
            process.wait()

    def _start(self, site: str, *options: str) -> None:
        with (self.directory / f"{site}.log").open("wb") as log:
            command = [str(BINARY), "--room", site, "up", *options]
            self._processes[site] = subprocess.Popen(
                command, cwd=self.directory, env=self._environment, stdout=log, stderr=log
            )


def lose_depot(hosts: Hosts, cluster: Cluster) -> dict[str, float]:
    """Kills Lyon's depot, which holds a copy, at the moment when a backup starts."""
    cluster.query("netbox", "UPDATE dcim_device SET comments = md5(random()::text) WHERE id % 10 = 0")
    hosts.kill("lyon")
    killed = time.monotonic()

    def back_up() -> float:
        hosts.ask("berlin", "backup", "netbox", "--timeout", "3m")
        if sorted(hosts.ask("berlin", "snapshots", "netbox")[-1]["places"]) != ["berlin", "nice", "paris"]:
            raise WrongResult("the snapshot is not in the substitute")
        return time.monotonic() - killed

    with ThreadPoolExecutor() as pool:
        backup = pool.submit(back_up)
        wait_for("a finding", lambda: "depot lyon: it is" in hosts.call("berlin", "status").stdout)
        return {"depot reported": time.monotonic() - killed, "protected elsewhere": backup.result()}


def lose_region(hosts: Hosts, cluster: Cluster) -> dict[str, float]:
    """Simulates the loss of Berlin from an export, and then does it."""
    fault = '\n[[faults]]\nregion = "berlin"\nis = "gone"\nat = "02:00"\n'
    (hosts.directory / "scenario.toml").write_text(hosts.ask("berlin", "simulate", "export")["toml"] + fault)
    simulated = json.loads(hosts.call("berlin", "simulate", "scenario.toml", "--json").stdout)["sources"][0]
    hosts.kill("berlin")
    wait_for("a region that is down", lambda: "region berlin: it is down" in hosts.call("paris", "status").stdout)
    started = time.monotonic()
    options = ["--region", "berlin", "--identity", "bob", "--key", "berlin/keys/room.key", "--yes"]
    moved = hosts.ask("paris", "failover", "run", *options)["sources"][0]
    seconds = time.monotonic() - started
    devices = "SELECT md5(string_agg(d::text, '' ORDER BY id)) FROM dcim_device d"
    if not moved["next_snapshot"] or cluster.query("standby", devices) != cluster.query("netbox", devices):
        raise WrongResult(f"the failover is incomplete: {moved}")
    return {
        "failover run": seconds,
        "simulated to first backup": simulated["first_backup_ms"]["median"] / 1000,
        "measured RTO": moved["rto_ms"] / 1000,
        "simulated RTO": simulated["restore_ms"]["median"] / 1000,
    }


def one_round(cluster: Cluster, directory: Path) -> dict[str, float]:
    """Both losses, in a new cluster."""
    directory.mkdir()
    hosts = Hosts(directory, cluster.environment())
    try:
        hosts.create()
        hosts.ask("berlin", "depot", "drain", "nice")
        policy = ["--jurisdictions", "DE,FR", "--copies", "3", "--standby", "paris"]
        hosts.ask("berlin", "source", "add", "netbox", cluster.url("netbox"), *policy)
        hosts.ask("paris", "source", "set", "netbox", "--standby-url", cluster.url("standby"))
        hosts.ask("berlin", "backup", "netbox", "--timeout", "3m")
        hosts.ask("berlin", "depot", "activate", "nice")
        return lose_depot(hosts, cluster) | lose_region(hosts, cluster)
    finally:
        hosts.kill()
        cluster.drop_database("standby")


def main() -> int:
    """Prints the median and the samples of each figure."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("dump", type=Path, help="the SQL dump of NetBox's demo data")
    parser.add_argument("--runs", type=int, default=3, help="rounds, each in a new cluster")
    options = parser.parse_args()
    directory = Path(tempfile.mkdtemp(prefix="strongroom-bench-"))
    cluster = Cluster(directory)
    try:
        cluster.start()
        cluster.query("postgres", "CREATE ROLE netbox")
        cluster.create_database("netbox")
        cluster.run_script("netbox", options.dump.resolve())
        rounds = [one_round(cluster, directory / f"round-{number}") for number in range(options.runs)]
    finally:
        cluster.stop()
        shutil.rmtree(directory, ignore_errors=True)
    large = run([str(BINARY), "simulate", str(ROOT / "docs/scenarios/large.toml")], dict(os.environ))
    figures = {name: [it[name] for it in rounds] for name in rounds[0]} | {"large scenario": [large.wall_seconds]}
    for name, samples in figures.items():
        print(f"{name}: median {statistics.median(samples):.1f} s ({' '.join(f'{it:.1f}' for it in samples)})")
    print(f"large scenario: peak {large.peak_bytes >> 20} MiB")
    return int(large.peak_bytes > LARGE_BYTES_MAX or any(max(figures[name]) > it for name, it in LIMITS_S.items()))


if __name__ == "__main__":
    sys.exit(main())
