"""The PostgreSQL server, and the application that writes to it."""

import shutil
import subprocess
import threading
import time
from pathlib import Path

from .machines import BRIDGE_ADDRESS, Clock
from .model import OMITTED_SECRET, PEOPLE, History, person_name

SETTINGS = f"""
listen_addresses = '{BRIDGE_ADDRESS}'
unix_socket_directories = ''
min_wal_size = 2MB
shared_buffers = 16MB
dynamic_shared_memory_type = mmap
fsync = off
jit = off
autovacuum = off
"""
PRIMARY_SETTINGS = "wal_level = logical\nmax_slot_wal_keep_size = 256MB\n"
# The checks restore into a server of their own, which the agent does not follow.
SCRATCH_SETTINGS = "wal_level = minimal\nmax_wal_senders = 0\nfull_page_writes = off\n"
PRIMARY_PORT, SCRATCH_PORT = 5432, 5433
# The logins of the manual: a read-only one for backups, and one for restores and standbys.
ROLES = """
create role app login;
create role backup login replication in role pg_read_all_data;
create role restore login createdb replication in role app, pg_read_all_data;
"""
FILL_ASSETS = "insert into asset select n, 'asset-' || n from generate_series(1, 150) n on conflict do nothing"
TABLES = f"""
create table ci (id int primary key, name text, version int, written float8);
insert into ci select n, 'host-' || n, 0, 0 from generate_series(1, 20) n;
create table asset (id int primary key, name text);
{FILL_ASSETS};
create table device (id int primary key, community text);
insert into device values (1, '{OMITTED_SECRET}');
create table person (id int primary key, name text);
insert into person values {", ".join(f"({n}, '{person_name(n)}')" for n in PEOPLE)};
"""
PROFILE = """name = "walk"
product = "Walk"
[classes.person]
personal = ["name"]
[[records]]
classes = ["device"]
omit = ["community"]
"""
DIGEST = "select md5(string_agg(ci::text, ',' order by id)) from ci;"
COMMIT_INTERVAL = 1.0


def url(login: str, database: str, port: int = PRIMARY_PORT) -> str:
    return f"postgres://{login}@{BRIDGE_ADDRESS}:{port}/{database}"


class Session:
    """A `psql` that stays connected, because a new one for each statement would take much of a walk's time."""

    END = "-- end of the answer\n"

    def __init__(self, command: list[str], environment: dict[str, str]) -> None:
        pipe = subprocess.PIPE
        self.process = subprocess.Popen(command, env=environment, stdin=pipe, stdout=pipe, stderr=pipe, text=True)

    def run(self, text: str) -> str:
        assert self.process.stdin is not None
        assert self.process.stdout is not None
        print(f"{text};\n\\echo {self.END}", end="", file=self.process.stdin, flush=True)
        answer = ""
        while (line := self.process.stdout.readline()) != self.END:
            if not line:
                raise RuntimeError(f"{text} failed: {self.close()}")
            answer += line
        return answer.strip()

    def close(self) -> str:
        return self.process.communicate()[1]


class Server:
    def __init__(self, programs: Path, directory: Path, clock: Clock, port: int) -> None:
        self.programs, self.clock, self.port = programs, clock, port
        self.sessions: dict[tuple[str, str], Session] = {}
        self.lock = threading.RLock()
        self.data, self.log = directory / f"postgresql-{port}", directory / f"postgresql-{port}.log"
        self.tool("initdb", "-D", str(self.data), "-U", "postgres", "-NA", "trust", "-E", "UTF8", "--wal-segsize=1")
        with (self.data / "postgresql.conf").open("a") as file:
            file.write(SETTINGS + (PRIMARY_SETTINGS if port == PRIMARY_PORT else SCRATCH_SETTINGS))
        (self.data / "pg_hba.conf").write_text("host all all all trust\nhost replication all all trust\n")
        self.start()
        self.sql("postgres", ROLES)

    @property
    def environment(self) -> dict[str, str]:
        settings = {"PGHOST": BRIDGE_ADDRESS, "PGPORT": str(self.port), "PGOPTIONS": "-c client_min_messages=error"}
        return self.clock.environment | settings | {"LC_ALL": "C"}

    def tool(self, name: str, *arguments: str) -> None:
        command = [str(self.programs / name), *arguments]
        ran = subprocess.run(command, input="", env=self.environment, capture_output=True, text=True, check=False)
        if ran.returncode:
            raise RuntimeError(f"{' '.join(command)} failed: {ran.stderr}")

    def sql(self, database: str, text: str, login: str = "postgres") -> str:
        with self.lock:
            if (database, login) not in self.sessions:
                command = [str(self.programs / "psql"), "-XqAt", "-v", "ON_ERROR_STOP=1", "-U", login, "-d", database]
                self.sessions[database, login] = Session(command, self.environment)
            return self.sessions[database, login].run(text)

    def disconnect(self) -> None:
        with self.lock:
            while self.sessions:
                self.sessions.popitem()[1].close()

    def start(self) -> None:
        self.tool("pg_ctl", "-D", str(self.data), "-l", str(self.log), "-w", "start")

    def stop(self, mode: str = "fast") -> None:
        self.disconnect()
        self.tool("pg_ctl", "-D", str(self.data), "-m", mode, "-w", "stop")

    def create(self, database: str) -> None:
        self.sql("postgres", f"create database {database} owner app")
        self.sql(database, TABLES, "app")

    def drop(self, database: str) -> None:
        self.disconnect()
        self.sql("postgres", f"drop database if exists {database} with (force)")

    def empty(self, database: str) -> None:
        """Makes room for the next restore, at a fraction of the cost of a new database."""
        if self.sql("postgres", f"select 1 from pg_database where datname = '{database}'"):
            self.sql(database, "drop table if exists ci, asset, device, person")

    def take_image(self, image: Path) -> None:
        self.stop()
        shutil.rmtree(image, ignore_errors=True)
        shutil.copytree(self.data, image)
        self.start()

    def put_back(self, image: Path) -> None:
        self.stop("immediate")
        shutil.rmtree(self.data)
        shutil.copytree(image, self.data)
        self.start()

    def position(self) -> str:
        return self.sql("postgres", "select pg_current_wal_lsn()")

    def write_log_beyond(self, position: str) -> None:
        switch = "perform pg_logical_emit_message(false, 'walk', ''); perform pg_switch_wal()"
        self.sql("postgres", f"do $$ begin while pg_current_wal_lsn() <= '{position}' loop {switch}; end loop; end $$")

    def switch_over(self) -> None:
        """Promotes a replica, which takes the primary's address."""
        replica = self.data.with_name("replica")
        self.tool("pg_basebackup", "-U", "postgres", "-D", str(replica), "--checkpoint=fast", "--no-sync")
        self.stop()
        shutil.rmtree(self.data)
        replica.rename(self.data)
        (self.data / "standby.signal").touch()
        self.start()
        self.tool("pg_ctl", "-D", str(self.data), "-w", "promote")


class Application:
    """Commits to the busy source every second, and records the digest of each state.

    Whoever holds `lock` has stopped the application.
    """

    def __init__(self, server: Server, histories: dict[str, History], databases: dict[str, str]) -> None:
        self.server, self.histories, self.databases = server, histories, databases
        self.lock = threading.RLock()
        self.commits = 0
        for source in histories:
            self.commit(source, "")
        self.thread = threading.Thread(target=self.keep_writing, daemon=True)
        self.thread.start()

    def commit(self, source: str, statements: str, since: float | None = None) -> None:
        """Runs one transaction. With `since`, the database was replaced at some time after that."""
        with self.lock:
            start = self.server.clock.now() if since is None else since
            digest = self.server.sql(self.databases[source], f"begin; {statements}; {DIGEST} commit;", "app")
            self.histories[source].record(start, self.server.clock.now(), digest)

    def edit(self, source: str) -> None:
        with self.lock:
            self.commits += 1
            number, now = self.commits, self.server.clock.now()
            statements = f"update ci set version = {number}, written = {now} where id = 1;"
            statements += f"delete from ci where id > 100; insert into ci values ({100 + number}, 'new', 0, {now})"
            self.commit(source, statements)

    def keep_writing(self) -> None:
        while True:
            time.sleep(COMMIT_INTERVAL)
            self.edit("busy")
