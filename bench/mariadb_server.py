"""A MariaDB server for the benchmark, and the corpus in it. Its rows are copied from the PostgreSQL corpus."""

import os
import subprocess
from pathlib import Path

from corpus import LIVE, SQL, TABLES, Corpus

# Durability keeps the server's defaults.
SETTINGS = ["--innodb-buffer-pool-size=2G", "--innodb-log-file-size=1G", "--skip-networking"]


class MariaDb:
    """A new server in `directory`, which listens only on a Unix socket."""

    def __init__(self, directory: Path, *options: str) -> None:
        directory.mkdir()
        self._socket = directory / "socket"
        self._rows = directory / "rows.tsv"
        self.login = ["--no-defaults", "--user=root", f"--socket={self._socket}"]
        common = ["--no-defaults", f"--datadir={directory}/data", *(["--user=root"] if os.geteuid() == 0 else [])]
        install = ["mariadb-install-db", *common, "--auth-root-authentication-method=normal", "--skip-test-db"]
        subprocess.run(install, check=True, capture_output=True)
        command = ["/usr/sbin/mariadbd", *common, f"--socket={self._socket}", *SETTINGS, *options]
        self._process = subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        subprocess.run(["mariadb-admin", *self.login, "--wait=12", "ping"], check=True, capture_output=True)

    def stop(self) -> None:
        """Kills the server."""
        self._process.kill()
        self._process.wait()

    def url(self, database: str) -> str:
        """The URL of a database."""
        return f"mariadb://root@localhost/{database}?socket={self._socket}"

    def query(self, database: str, sql: str) -> str:
        """Runs statements and returns their rows."""
        command = ["mariadb", *self.login, "--batch", "--skip-column-names", "--local-infile", database]
        return subprocess.run(command, input=sql, stdout=subprocess.PIPE, text=True, check=True).stdout.strip()

    def create(self, database: str) -> None:
        """Replaces a database by an empty one."""
        self.query("mysql", f"DROP DATABASE IF EXISTS {database}; CREATE DATABASE {database} CHARACTER SET utf8mb4")

    def load(self, corpus: Corpus) -> None:
        """Copies the corpus."""
        self.create(LIVE)
        self.query(LIVE, (SQL / "mariadb.sql").read_text(encoding="utf-8"))
        for table in TABLES:
            self._copy(corpus, table, "true")
            self.query(LIVE, f"ANALYZE TABLE {table}")

    def live_through(self, corpus: Corpus, day: int) -> int:
        """Lets a 1 % day pass in the corpus, copies the rows that it changed, and returns the number of edits."""
        edits = corpus.live_through(day, 0.01)
        start = f"timestamptz '2026-01-01 08:00:00+00' + interval '{day} days'"
        self._copy(corpus, "ci", f"last_updated > {start}")
        self._copy(corpus, "ci_history", f"changed > {start}")
        return edits

    def _copy(self, corpus: Corpus, table: str, condition: str) -> None:
        catalog = f"SELECT attname, atttypid::regtype FROM pg_attribute WHERE attrelid = '{table}'::regclass"
        rows = corpus.cluster.query(LIVE, f"{catalog} AND attnum > 0 ORDER BY attnum").splitlines()
        columns = [row.split("|")[0] + (" AT TIME ZONE 'UTC'" if "timestamp" in row else "") for row in rows]
        select = f"SELECT {', '.join(columns)} FROM {table} WHERE {condition} ORDER BY id"
        corpus.cluster.query(LIVE, f"\\copy ({select}) TO '{self._rows}'")
        self.query(
            LIVE, f"SET foreign_key_checks = 0; LOAD DATA LOCAL INFILE '{self._rows}' REPLACE INTO TABLE {table}"
        )
        self._rows.unlink()
