"""What the tests of all applications share: private servers on loopback, a room, and the comparison of tables.

Each server takes an `ExitStack`, which stops it and removes its files. Only the standard library is used.
"""

import json
import os
import re
import shlex
import shutil
import signal
import socket
import subprocess
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import ExitStack, closing
from datetime import UTC, datetime
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "strongroom"
HOOKS = Path(__file__).resolve().parent.parent / "hooks"
START_TIMEOUT_SECONDS = 180

Row = dict[str, Any]
Tables = dict[str, list[Row]]


def run(*command: str | Path, check: bool = True, **options: Any) -> subprocess.CompletedProcess[str]:
    """Runs a program. With `check`, a failure raises an AssertionError that contains its output."""
    options.setdefault("input", "")
    result = subprocess.run(command, capture_output=True, text=True, check=False, **options)
    if check and result.returncode != 0:
        line = shlex.join(map(str, command))
        raise AssertionError(f"{line} exited with {result.returncode}:\n{result.stdout}{result.stderr}")
    return result


def temporary_directory(stack: ExitStack) -> Path:
    return Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="strongroom-")))


def free_port() -> int:
    with socket.socket() as listener:
        listener.bind(("127.0.0.1", 0))
        return int(listener.getsockname()[1])


def is_listening(port: int) -> bool:
    with socket.socket() as client:
        return client.connect_ex(("127.0.0.1", port)) == 0


def request_json(port: int, method: str, path: str, body: object = None) -> Any:
    """Calls an API on loopback, and returns the decoded answer. An HTTP error raises an AssertionError."""
    with closing(HTTPConnection("127.0.0.1", port, timeout=START_TIMEOUT_SECONDS)) as client:
        client.request(method, path, None if body is None else json.dumps(body), {"Content-Type": "application/json"})
        response = client.getresponse()
        answer = response.read().decode()
    assert response.status < 300, f"{method} {path}: HTTP {response.status}: {answer[:500]}"
    return json.loads(answer or "null")


def start_server(stack: ExitStack, command: Sequence[str | Path], is_ready: Callable[[], bool], **options: Any) -> None:
    """Starts a server and waits until it is ready."""
    log = temporary_directory(stack) / "log"
    with log.open("w") as output:
        process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output, **options)
    stack.callback(process.wait)
    # After SIGTERM, PostgreSQL waits for its clients.
    stack.callback(process.send_signal, signal.SIGQUIT if Path(command[0]).name == "postgres" else signal.SIGTERM)
    deadline = time.monotonic() + START_TIMEOUT_SECONDS
    while not is_ready():
        if process.poll() is not None or time.monotonic() > deadline:
            raise AssertionError(f"{command[0]} did not start:\n{log.read_text()}")
        time.sleep(0.1)


class Redis:
    """A Redis server that stores nothing on disk."""

    def __init__(self, stack: ExitStack) -> None:
        self.port = free_port()
        self.url = f"redis://127.0.0.1:{self.port}"
        command = ["redis-server", "--bind", "127.0.0.1", "--port", str(self.port), "--save", ""]
        start_server(stack, command, lambda: is_listening(self.port), cwd=temporary_directory(stack))


class Postgres:
    """A PostgreSQL server that trusts every login. Its superuser is `postgres`."""

    def __init__(self, stack: ExitStack) -> None:
        self.port = free_port()
        initdb = shutil.which("initdb") or max(Path("/usr/lib/postgresql").glob("*/bin/initdb"))
        self.programs = Path(initdb).resolve().parent
        data = temporary_directory(stack)
        options: dict[str, Any] = {"cwd": data}
        if os.geteuid() == 0:
            options["user"] = "nobody"
            shutil.chown(data, "nobody")
        run(initdb, "--no-sync", "--auth=trust", "--username=postgres", "--locale=C.UTF-8", data, **options)
        command: list[str | Path] = [self.programs / "postgres", "-D", data, "-k", data, "-h", "127.0.0.1"]
        command += [f"--port={self.port}", "--fsync=off", "--jit=off", "--autovacuum=off"]
        command += ["--wal-level=logical", "--max-slot-wal-keep-size=1GB"]
        start_server(stack, command, self._is_ready, **options)

    def _is_ready(self) -> bool:
        return run(self.programs / "pg_isready", "--dbname", self.url("postgres"), check=False).returncode == 0

    def url(self, database: str, login: str = "postgres") -> str:
        return f"postgresql://{login}@127.0.0.1:{self.port}/{database}"

    def sql(self, database: str, script: str, login: str = "postgres") -> str:
        """Runs a script with psql, and returns its rows, one on each line."""
        url = self.url(database, login)
        return run(self.programs / "psql", "-XqAt", "--set=ON_ERROR_STOP=1", url, input=script).stdout.strip()

    def create_database(self, name: str, owner: str = "postgres", template: str = "template0") -> None:
        """Creates or replaces a database. A missing owner is created, as a login that is no superuser."""
        script = f"""
            SELECT 'CREATE ROLE {owner} LOGIN' WHERE to_regrole('{owner}') IS NULL \\gexec
            DROP DATABASE IF EXISTS {name} WITH (FORCE);
            CREATE DATABASE {name} OWNER {owner} TEMPLATE {template};
        """
        self.sql("postgres", script)

    def dump_lines_with(self, database: str, pattern: str) -> list[str]:
        """The lines of a dump in which a regular expression matches, in any case."""
        dump = run(self.programs / "pg_dump", self.url(database)).stdout
        return [line for line in dump.splitlines() if re.search(pattern, line, re.IGNORECASE)]

    def tables(self, database: str) -> Tables:
        """The rows of all tables in the schema `public`."""
        script = """
            SELECT format('SELECT jsonb_build_array(%L, coalesce(jsonb_agg(t.*), ''[]'')) FROM %1$I t', tablename)
            FROM pg_tables WHERE schemaname = 'public' \\gexec
        """
        return dict(json.loads(line) for line in self.sql(database, script).split("\n"))


def differences(before: Tables, after: Tables, is_ignored: Callable[[str, str], bool]) -> list[str]:
    """Describes each table that differs. A table is left out if `is_ignored(table, column)` holds for every column."""
    found = []
    for table in sorted(before.keys() | after.keys()):
        old_rows, new_rows = before.get(table, []), after.get(table, [])
        if old_rows == new_rows:
            continue
        columns = [column for column in (old_rows or new_rows)[0] if not is_ignored(table, column)]
        old, new = (
            Counter(json.dumps({it: row[it] for it in columns}) for row in rows) for rows in (old_rows, new_rows)
        )
        if columns and old != new:
            missing, extra = ([json.loads(row) for row in rows.elements()] for rows in (old - new, new - old))
            found.append(f"{table}: {len(missing)} rows missing, {len(extra)} unexpected; {_example(missing, extra)}")
    return found


def _example(missing: list[Row], extra: list[Row]) -> str:
    if not missing or not extra:
        return f"for example {(missing or extra)[0]}"[:300]
    old = missing[0]
    new = min(extra, key=lambda row: sum(row[column] != value for column, value in old.items()))
    return ", ".join(f"{it} was {old[it]!r} and is {new[it]!r}" for it in old if old[it] != new[it])[:300]


class Room:
    """A new room, and the program in STRONGROOM_PROGRAMS. Hooks inherit `environment`."""

    def __init__(self, stack: ExitStack, *init_options: str) -> None:
        self.program = Path(os.environ["STRONGROOM_PROGRAMS"]).resolve() / "strongroom"
        self.directory = temporary_directory(stack) / "room"
        self.environment = {name: value for name, value in os.environ.items() if not name.startswith("STRONGROOM_")}
        self.environment |= {
            "STRONGROOM_ROOM": str(self.directory),
            "STRONGROOM_PASSPHRASE": "only-for-this-test",
            "XDG_CONFIG_HOME": str(self.directory.parent),
        }
        self.run("init", *init_options)

    def run(self, *arguments: str | Path, check: bool = True) -> subprocess.CompletedProcess[str]:
        return run(self.program, *arguments, check=check, env=self.environment)

    def summary(self, *arguments: str | Path) -> Row:
        """Runs a command such as `backup` or `restore` with --json, and returns its last message."""
        return dict(json.loads(self.run(*arguments, "--json").stdout.splitlines()[-1]))

    def add_source(self, source: str, url: str, *options: str | Path) -> None:
        """Registers a source. STRONGROOM_TEST_PROFILE names a profile file to use instead of the built-in one."""
        profile = os.environ.get("STRONGROOM_TEST_PROFILE", "auto")
        self.run("source", "add", source, url, "--profile", profile, *options)

    def backup(self, source: str) -> str:
        """Takes a snapshot and returns its id."""
        return str(self.summary("backup", source)["snapshot"])

    def follow(self, stack: ExitStack, source: str) -> None:
        """Makes the only source continuous, and runs the room until `stack` closes."""
        # The default schedule would take a snapshot in any test that runs across a full hour.
        self.run("source", "set", source, "--continuous", "--at", f"{(datetime.now(UTC).hour + 11) % 24:02}:00")
        stack.callback(self.run, "source", "set", source, "--no-continuous")
        port = free_port()
        addresses = [f"--listen=127.0.0.1:{port}", f"--depot-listen=127.0.0.1:{free_port()}"]
        start_server(stack, [self.program, "up", *addresses], lambda: is_listening(port), env=self.environment)
        self.wait_for_journal()

    def wait_for_journal(self) -> None:
        """Waits until everything that has been committed is recoverable."""
        now, deadline = datetime.now(UTC), time.monotonic() + START_TIMEOUT_SECONDS
        while True:
            status = self.run("status", "--json", check=False).stdout
            until = re.search(r'"recoverable_until":"(.*?)"', status)
            if until and datetime.fromisoformat(until[1]) >= now:
                return
            assert time.monotonic() < deadline, f"the journal did not catch up:\n{status}"
            time.sleep(0.5)

    def printed_restore(self, source: str, text: str, *search_options: str) -> list[str]:
        """The arguments of the restore command that `search --deleted` prints."""
        output = self.run("search", f"{source}@latest", text, "--deleted", *search_options).stdout
        _, marker, command = output.partition("strongroom restore ")
        assert marker, f"search printed no restore command:\n{output}"
        return ["restore", *shlex.split(command.splitlines()[0])]

    def printed_revert(self) -> list[str]:
        """The arguments of the one revert command that `status` prints."""
        status = self.run("status", check=False)
        commands = re.findall(r"strongroom (revert .*?--to \w+)", status.stdout)
        assert status.returncode == 1 and len(commands) == 1, f"expected one suspect snapshot:\n{status.stdout}"
        return shlex.split(commands[0])

    def restore_deleted(self, source: str, text: str, *search_options: str) -> str:
        """Takes a snapshot, runs the command that `search --deleted` prints, and returns its output."""
        self.backup(source)
        result = self.run(*self.printed_restore(source, text, *search_options))
        return result.stdout + result.stderr
