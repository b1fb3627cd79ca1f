"""Measures OpenSearch, on a real server, and ServiceNow and Alation, on their stand-ins. No figure here is a time.

The exit code is 1 if a required figure is missed.
"""

import argparse
import json
import os
import random
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
import urllib.request
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from itertools import count, islice
from pathlib import Path
from typing import Any

import report
from figures import MIB, Figure, Samples, judged, ratio_to_best_peer, worst_of_ours
from measure import run, tree_bytes
from ours import BINARY, ROOT, WrongResult

DOCUMENTS, CIS, COLUMNS = 200_000, 100_000, 200_000
OPENSEARCH = Path(os.environ.get("XDG_CACHE_HOME", Path.home() / ".cache")) / "strongroom" / "opensearch-2.19.1"
WORDS = [f"{one}_{other}" for one in ("order", "user", "stock", "ledger") for other in ("id", "date", "sum", "state")]

FIGURES = (
    Figure("day", "OpenSearch: stored after a 1 % day, to a native snapshot", "bytes", None, 0.1, ratio_to_best_peer),
    Figure("rows", "ServiceNow: rows for a 1 % day, to a full scan", "rows", 0.2, 0.05, ratio_to_best_peer),
    Figure("missed", "records missed during concurrent inserts and deletes", "records", 0, None, worst_of_ours),
    Figure("memory", "peak memory, at up to ten times the size", "bytes", 256 * MIB, None, worst_of_ours),
)
SAMPLES = {figure.name: Samples() for figure in FIGURES}


def call(port: int, method: str, path: str, body: Any = None) -> Any:
    """Sends JSON, or a text as it is, to a server of the benchmark."""
    data = None if body is None else (body if isinstance(body, str) else json.dumps(body)).encode()
    headers = {"Content-Type": "application/json", "Authorization": "Basic YmFja3VwOnNlY3JldA==", "Token": "test"}
    request = urllib.request.Request(f"http://127.0.0.1:{port}{path}", data, headers, method=method)
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request) as response:
        return json.load(response)


class Room:
    """A new room with one source."""

    def __init__(self, directory: Path, url: str) -> None:
        self._path = Path(tempfile.mkdtemp(dir=directory)) / "room"
        self.run("init")
        self.run("source", "add", "app", url)

    def run(self, *arguments: str) -> None:
        """Runs a command, and records its peak memory."""
        cost = run([str(BINARY), "--room", str(self._path), *arguments], dict(os.environ))
        SAMPLES["memory"].add(cost.peak_bytes)
        print(f"{arguments[0]}: {cost.wall_seconds:.1f} s, {cost.peak_bytes >> 20} MiB", file=sys.stderr)

    def back_up(self) -> int:
        """Takes a snapshot, and returns the bytes that it added."""
        before = tree_bytes(self._path / "depot")
        self.run("backup", "app")
        return tree_bytes(self._path / "depot") - before

    def keys(self, only: str | None) -> set[str]:
        """The keys of the newest snapshot, or of one of its classes."""
        # Read line by line: the peak memory of this process counts towards that of the commands that it starts.
        command = [str(BINARY), "--room", str(self._path), "export", "app@latest", "--format", "jsonl"]
        with subprocess.Popen(command, stdout=subprocess.PIPE) as export:
            return {it["key"] for it in map(json.loads, export.stdout or ()) if only in (None, it["class"])}


def count_missed(
    room: Room, existing: Callable[[], set[str]], capture: Callable[[], object], only: str | None = None
) -> None:
    """Counts the records that existed before and after a capture, and are not in it."""
    before = existing()
    capture()
    after = existing()
    if before <= after or after <= before:
        raise WrongResult("nothing was inserted and deleted during the capture")
    SAMPLES["missed"].add(len((before & after) - room.keys(only)))


@contextmanager
def opensearch(directory: Path) -> Iterator[int]:
    """A server, by its port."""
    with socket.create_server(("127.0.0.1", 0)) as one, socket.create_server(("127.0.0.1", 0)) as other:
        port, transport = one.getsockname()[1], other.getsockname()[1]
    command = [str(it) for it in (ROOT / "scripts" / "opensearch.sh", OPENSEARCH, directory, port, transport)]
    environment = os.environ | {"OPENSEARCH_JAVA_OPTS": "-Xms2g -Xmx2g"}
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, env=environment) as server:
        try:
            while server.poll() is None:
                with suppress(OSError):
                    call(port, "GET", "/_cluster/health?wait_for_status=green")
                    break
                time.sleep(0.5)
            yield port
        finally:
            server.kill()


def document(number: int, revision: int) -> str:
    """The bulk lines for a catalog's entry about a table."""
    rng = random.Random(number)
    source = {
        "urn": f"urn:li:dataset:(hive,db{number % 97}.table{number},PROD)",
        "name": f"table{number}",
        "description": " ".join(rng.choices(WORDS, k=12)),
        "columns": rng.sample(WORDS, 6),
        "owner": f"user{rng.randrange(500)}",
        "checksum": f"{rng.getrandbits(128):032x}",
        "rows": rng.randrange(10**9) + revision,
    }
    return f'{{"index":{{"_id":"{number}"}}}}\n{json.dumps(source)}\n'


def deletion(number: int) -> str:
    """The bulk line that deletes a document."""
    return f'{{"delete":{{"_id":"{number}"}}}}\n'


def bulk(port: int, actions: Iterable[str]) -> None:
    """Applies actions to the index."""
    remaining = iter(actions)
    while body := "".join(islice(remaining, 5000)):
        if call(port, "POST", "/assets/_bulk?filter_path=errors", body)["errors"]:
            raise WrongResult("OpenSearch refused a document")


def measure_opensearch(directory: Path, size: int) -> None:
    """A day, a capture under load, and then ten times the size."""
    with opensearch(directory) as port:
        repository, url = directory / "run" / "repo", f"opensearch+http://127.0.0.1:{port}/assets"
        call(port, "PUT", "/_snapshot/native", {"type": "fs", "settings": {"location": str(repository)}})
        call(port, "PUT", "/assets", {"settings": {"number_of_shards": 2, "number_of_replicas": 0}})

        def native(name: str) -> int:
            before = tree_bytes(repository)
            call(port, "POST", "/assets/_refresh")
            call(port, "POST", "/assets/_forcemerge?max_num_segments=1")
            call(port, "PUT", f"/_snapshot/native/{name}?wait_for_completion=true")
            return int(tree_bytes(repository) - before)

        bulk(port, (document(number, 0) for number in range(size)))
        room = Room(directory, url)
        print(f"first: {room.back_up()} bytes, native {native('first')}", file=sys.stderr)
        changed, tenth = random.Random(1).sample(range(size), size * 9 // 1000), size // 1000
        bulk(port, [*map(deletion, changed[:tenth]), *(document(number, 1) for number in changed[tenth:])])
        bulk(port, (document(size + number, 0) for number in range(tenth)))
        SAMPLES["day"].add(native("day"), "native snapshot")
        SAMPLES["day"].add(room.back_up())

        ids, done = {str(number) for number in range(size + tenth)} - set(map(str, changed[:tenth])), threading.Event()

        def churn() -> None:
            for number in count():
                if done.wait(0.02):
                    return
                bulk(port, [deletion(number * 7), document(2 * size + number, 0)])
                ids.symmetric_difference_update({str(2 * size + number)} | ({str(number * 7)} & ids))

        def capture() -> None:
            writer = threading.Thread(target=churn)
            writer.start()
            try:
                room.back_up()
            finally:
                done.set()
                writer.join()

        count_missed(room, ids.copy, capture)
        bulk(port, (document(number, 0) for number in range(size, 10 * size)))
        room = Room(directory, url)
        room.back_up()
        bulk(port, (document(number, 2) for number in range(0, 10 * size, 100)))
        room.back_up()
        call(port, "DELETE", "/assets")
        room.run("restore", "app@latest", "--to", "app")


@contextmanager
def stand_in(product: str, size: int) -> Iterator[int]:
    """A stand-in with so many records, by its port."""
    command = [sys.executable, "-B", str(ROOT / "crates" / "testkit" / "standins" / f"{product}_standin.py")]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as server:
        assert server.stdout
        port = int(server.stdout.readline())
        call(port, "POST", "/_standin", {"seed": size})
        yield port


@contextmanager
def servicenow(cis: int) -> Iterator[tuple[int, str]]:
    """A stand-in with so many CIs: its port and its URL."""
    with stand_in("servicenow", cis) as port:
        yield port, f"servicenow+http://backup:secret@127.0.0.1:{port}?page_size=2000&full_scan=40000d"


def measure_servicenow(directory: Path, size: int) -> None:
    """A day, a capture under load, and then ten times the size."""
    with servicenow(size) as (port, url):
        room = Room(directory, url)

        def rows_of_backup(actions: dict[str, Any]) -> int:
            before = call(port, "POST", "/_standin", actions)["rows"]
            room.back_up()
            return int(call(port, "POST", "/_standin", {})["rows"] - before)

        def ids() -> set[str]:
            call(port, "POST", "/_standin", {"churn": 0, "page_cap": 2 * size})
            path = f"/api/now/table/cmdb_ci?sysparm_fields=sys_id&sysparm_limit={2 * size}"
            return {row["sys_id"] for row in call(port, "GET", path)["result"]}

        SAMPLES["rows"].add(rows_of_backup({}), "full scan")
        SAMPLES["rows"].add(rows_of_backup({"day": 0.01}))
        room = Room(directory, url)
        count_missed(room, ids, lambda: rows_of_backup({"churn": 2}))
    with servicenow(10 * size) as (port, url):
        room = Room(directory, url)
        rows_of_backup({})
        rows_of_backup({"day": 0.01})


def measure_alation(directory: Path, size: int) -> None:
    """Two captures under load. Columns are paged by id, and documents by offset."""
    with stand_in("alation", size) as port:
        room = Room(directory, f"alation+http://1:refresh@127.0.0.1:{port}")

        def ids(kind: str) -> set[str]:
            found: set[str] = set()
            path = f"/integration/v2/{kind}/?limit=1000{'&order_by=id' if kind == 'column' else ''}"
            while page := call(port, "GET", f"{path}&skip={len(found)}"):
                found.update(str(it["id"]) for it in page)
            return found

        def capture() -> None:
            call(port, "POST", "/_standin", {"churn": 3})
            room.back_up()
            call(port, "POST", "/_standin", {"churn": 0})

        for kind in ("column", "document"):
            count_missed(room, partial(ids, kind), capture, kind)


def main() -> int:
    """Runs the benchmark in a temporary directory."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--quick", action="store_true", help="a fiftieth of the sizes, no verdicts")
    systems = {
        "opensearch": (measure_opensearch, DOCUMENTS),
        "servicenow": (measure_servicenow, CIS),
        "alation": (measure_alation, COLUMNS),
    }
    parser.add_argument("--only", choices=systems, help="measure one system")
    arguments = parser.parse_args()
    divisor = 50 if arguments.quick else 1
    with tempfile.TemporaryDirectory(prefix="strongroom-bench-") as name:
        for measure, size in [systems[arguments.only]] if arguments.only else systems.values():
            measure(Path(name), size // divisor)
    measured = [figure for figure in FIGURES if SAMPLES[figure.name] != Samples()]
    result = {"figures": [judged(figure, SAMPLES[figure.name], divisor == 1) for figure in measured]}
    report.show(result)
    return 1 if report.broken(result) else 0


if __name__ == "__main__":
    sys.exit(main())
