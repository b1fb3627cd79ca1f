"""Tests the installed provider with real Airflow and real Strongroom programs. test.sh prepares the environment."""

import fcntl
import json
import os
import re
import shutil
import socket
import sqlite3
import subprocess
import tempfile
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from datetime import UTC, datetime
from pathlib import Path
from unittest import mock

import psutil
from airflow.sdk.exceptions import AirflowTaskTimeout
from airflow.sdk.execution_time.timeout import timeout
from strongroom_provider import CONNECTION_FIELDS
from strongroom_provider.exceptions import StrongroomPermanentError, StrongroomTransientError, is_transient
from strongroom_provider.operators import StrongroomBackupOperator, StrongroomDrillOperator, StrongroomVerifyOperator
from strongroom_provider.sensors import StrongroomProtectedSensor

ROOT = Path(__file__).resolve().parents[3]
PAGE = (ROOT / "docs/integrations/airflow.md").read_text()
TIMEOUT_S = 180


def run(*command, exit_code=0, **options):
    done = subprocess.run(
        command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=TIMEOUT_S, **options
    )
    assert done.returncode == exit_code, f"{command} exited with {done.returncode}\n{done.stdout}\n{done.stderr}"
    return done.stdout


def wait_until(condition, what):
    deadline = time.monotonic() + TIMEOUT_S
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(0.1)


def sql(database, statement, *parameters):
    with closing(sqlite3.connect(database)) as connection, connection:
        return connection.execute(statement, parameters).fetchall()


def last_dag_run():
    """Returns each task's state and number of attempts, and the XCom values by task and key."""
    database = Path(os.environ["AIRFLOW_HOME"]) / "airflow.db"
    last = "run_id = (SELECT run_id FROM dag_run ORDER BY id DESC LIMIT 1)"
    tasks = sql(database, f"SELECT task_id, state, try_number FROM task_instance WHERE {last}")
    values = "xcom_v2 JOIN task_instance ON task_instance.id = task_instance_id"
    xcoms = sql(database, f"SELECT task_id, key, value FROM {values} WHERE {last}")
    states = {task: (state, attempts) for task, state, attempts in tasks}
    return states, {(task, key): json.loads(value) for task, key, value in xcoms}


def page_example(text):
    (block,) = [block for block in re.findall(r"```\w+\n(.*?)```", PAGE, re.DOTALL) if text in block]
    return block


def execute(operator, **arguments):
    return operator(task_id="task", do_xcom_push=False, **arguments).execute({})


def poke(**arguments):
    """Returns the id of the snapshot that the sensor accepts, or None while it waits."""
    result = StrongroomProtectedSensor(task_id="task", **{"source": "cmdb", **arguments}).poke({})
    return result.xcom_value["snapshot"] if result.is_done else None


def free_addresses():
    with socket.create_server(("127.0.0.1", 0)) as first, socket.create_server(("127.0.0.1", 0)) as second:
        return [f"127.0.0.1:{listener.getsockname()[1]}" for listener in (first, second)]


class Installation(unittest.TestCase):
    """Gives each test a new room with the SQLite source `cmdb`."""

    def setUp(self):
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.room = self.directory / "room"
        self.enterContext(mock.patch.dict(os.environ))
        self.strongroom("init")
        self.database = self.add_source("cmdb")
        self.connect(room=str(self.room))

    def strongroom(self, *arguments):
        return run("strongroom", "--room", self.room, *arguments)

    def add_source(self, name):
        database = self.directory / f"{name}.db"
        sql(database, "CREATE TABLE device (id INTEGER PRIMARY KEY, parent INTEGER REFERENCES device)")
        sql(database, "INSERT INTO device VALUES (1, NULL), (2, 1)")
        self.strongroom("source", "add", name, f"sqlite:{database}")
        return database

    def connect(self, **extra):
        os.environ["AIRFLOW_CONN_STRONGROOM_DEFAULT"] = json.dumps({"conn_type": "strongroom", "extra": extra})

    def backup(self, **arguments):
        return execute(StrongroomBackupOperator, source="cmdb", **arguments)

    def run_page_example(self, text, replacements):
        script = page_example(text)
        for documented, actual in replacements.items():
            script = script.replace(documented, str(actual))
        run("bash", "-ec", script, cwd=self.directory, env={**os.environ, "STRONGROOM_ROOM": str(self.room)})

    def check_example_dag(self, connection_example, replacements):
        del os.environ["AIRFLOW_CONN_STRONGROOM_DEFAULT"]
        self.addCleanup(sql, Path(os.environ["AIRFLOW_HOME"]) / "airflow.db", "DELETE FROM connection")
        self.run_page_example(connection_example, replacements)
        run("bash", "-ec", page_example("airflow dags test"))

        states, xcoms = last_dag_run()
        self.assertEqual(states, dict.fromkeys(["backup", "protected", "verify", "drill"], ("success", 1)))
        snapshot = xcoms["backup", "snapshot"]
        self.assertEqual(xcoms["backup", "return_value"]["records"], 2)
        self.assertEqual(xcoms["protected", "return_value"]["snapshot"], snapshot)
        self.assertEqual(xcoms["verify", "return_value"]["references"][0]["of"], snapshot)
        self.assertGreater(xcoms["verify", "return_value"]["plain_bytes"], 0)
        self.assertEqual(xcoms["drill", "return_value"]["sources"][0]["snapshot"], snapshot)
        self.assertIn('"airflow"', self.strongroom("show", snapshot, "--json"))

    def check_waiting_for_copies(self):
        old = self.backup()["snapshot"]
        self.strongroom("schedule", "set", "cmdb", "--copies", "2")
        with self.assertRaisesRegex(StrongroomTransientError, "code 4\n.*SR0077"):
            self.backup()
        result = self.backup(require_protected=False)
        self.assertFalse(result["protected"])
        self.assertIsNone(poke(snapshot=result["snapshot"]))
        self.assertIsNone(poke())

        self.strongroom("schedule", "set", "cmdb", "--copies", "1")
        # A room that is not `up` re-evaluates the protection of its snapshots only during a backup.
        self.backup()
        wait_until(lambda: poke(snapshot=result["snapshot"]) == result["snapshot"], "the snapshot to be protected")
        self.assertEqual(poke(snapshot=old[:12].upper()), old)


class Package(unittest.TestCase):
    def test_airflow_discovers_the_provider_and_its_connection_form(self):
        self.assertIn("airflow-provider-strongroom", run("airflow", "providers", "list", "--output", "json"))
        widgets = run("airflow", "providers", "widgets", "--output", "json")
        self.assertEqual(set(re.findall(r"extra__strongroom__(\w+)", widgets)), set(CONNECTION_FIELDS))

    def test_the_page_shows_the_example_dag(self):
        self.assertEqual(page_example("with DAG("), (ROOT / "deploy/airflow/example_dags/cmdb_backup.py").read_text())

    def test_the_page_lists_exactly_the_errors_that_are_retried(self):
        errors = re.findall(r"\[(SR\d+)\]\S+ \| (\d+) \|", (ROOT / "docs/errors/README.md").read_text())
        rows = " ".join(re.findall(r"^\| ([^|]+) \|.*\| is retried \|$", PAGE, re.MULTILINE))
        codes, exit_codes = set(re.findall(r"SR\d+", rows)), set(re.findall(r"\b\d+\b", rows)) - {"1"}
        failures = [{"code": code, "exit_code": 1} for code, exit_code in errors if exit_code == "1"]
        self.assertEqual(codes, {failure["code"] for failure in failures if is_transient(1, [failure])})
        self.assertEqual(exit_codes, {str(code) for code in range(1, 256) if is_transient(code, [])})

    def test_conflicting_arguments_fail_when_the_dag_is_parsed(self):
        for operator, arguments in [
            (StrongroomBackupOperator, {}),
            (StrongroomDrillOperator, {"source": "cmdb", "playbook": "weekly.toml"}),
            (StrongroomProtectedSensor, {"source": "cmdb", "snapshot": "ab", "started_after": "2026-11-20T18:30Z"}),
        ]:
            with self.subTest(operator), self.assertRaisesRegex(ValueError, "one of"):
                operator(task_id="task", **arguments)


class Room(Installation):
    def test_example_dag(self):
        self.check_example_dag('"room"', {"/var/lib/strongroom": self.room})

    def test_airflow_retries_an_outage_and_fails_other_errors_at_once(self):
        self.database.rename(self.database.with_suffix(".offline"))
        os.environ["TEST_DATABASE"] = str(self.database)
        playbook = self.directory / "weekly.toml"
        playbook.write_text('source = "cmdb"\n[[query]]\nname = "n"\nsql = "SELECT count(*) FROM device"\nmin = 3\n')
        log = run("airflow", "dags", "test", "outcomes", "--conf", json.dumps({"playbook": str(playbook)}), exit_code=1)

        expected = {
            "outage": ("success", 2),
            "fresh": ("success", 1),
            "failed_drill": ("failed", 1),
            "unknown_source": ("failed", 1),
        }
        self.assertEqual(last_dag_run()[0], expected, log)
        for text in ["SR0030", "SR0018", "SR0118", "it returned 2, expected at least 3"]:
            self.assertIn(text, log)

    def test_waiting_for_copies(self):
        self.check_waiting_for_copies()

    def test_sensor_selects_by_time_and_rejects_bad_input(self):
        self.assertIsNone(poke())
        self.backup()
        between = datetime.now(UTC)
        self.assertIsNone(poke(started_after=between))
        snapshot = self.backup()["snapshot"]
        self.assertEqual(poke(started_after=between), snapshot)
        self.assertEqual(poke(), snapshot)
        for arguments, message in [
            ({"source": "missing"}, "SR0018"),
            ({"snapshot": ""}, "expected a hexadecimal id"),
            ({"snapshot": "latest"}, "expected a hexadecimal id"),
            ({"started_after": "2026-11-20 18:30"}, "expected a time with a zone"),
        ]:
            with self.subTest(arguments), self.assertRaisesRegex(StrongroomPermanentError, message):
                poke(**arguments)

    def test_an_incomplete_snapshot_fails_the_backup_and_the_sensor(self):
        with closing(sqlite3.connect(self.database)) as connection:
            connection.executescript(
                "PRAGMA writable_schema = ON; INSERT INTO sqlite_master VALUES "
                "('table', 'remote', 'remote', 0, 'CREATE VIRTUAL TABLE remote USING absent(a)')"
            )
        self.strongroom("schedule", "set", "cmdb", "--copies", "2")
        with self.assertRaisesRegex(StrongroomPermanentError, "code 3\n"):
            self.backup(require_protected=False)
        self.strongroom("schedule", "set", "cmdb", "--copies", "1")
        (snapshot,) = json.loads(self.strongroom("snapshots", "--json"))
        self.assertIsNone(poke())
        with self.assertRaisesRegex(StrongroomPermanentError, "is incomplete"):
            poke(snapshot=snapshot["snapshot"])

    def test_verify_fails_on_a_new_broken_reference(self):
        baseline = self.backup()["snapshot"]
        sql(self.database, "DELETE FROM device WHERE id = 1")
        self.backup()
        self.assertEqual(execute(StrongroomVerifyOperator)["snapshots"], 2)
        with self.assertRaisesRegex(StrongroomPermanentError, "code 26\n"):
            execute(StrongroomVerifyOperator, snapshot="cmdb@latest", against=baseline)

    def test_recovery_set(self):
        wiki = self.add_source("wiki")
        self.strongroom("set", "add", "catalog", "cmdb", "wiki")
        result = execute(StrongroomBackupOperator, recovery_set="catalog")
        self.assertEqual([member["source"] for member in result["members"]], ["cmdb", "wiki"])
        drill = execute(StrongroomDrillOperator, recovery_set="catalog", kind="records", drill_name="sample")
        self.assertEqual((drill["drill"], drill["kind"], len(drill["sources"])), ("sample", "records", 2))

        # One member's missing copies must not hide the failure of another.
        self.strongroom("schedule", "set", "cmdb", "--copies", "2")
        wiki.unlink()
        with self.assertRaisesRegex(StrongroomTransientError, "(?s)code 3\n.*SR0030"):
            execute(StrongroomBackupOperator, recovery_set="catalog", require_protected=False)
        wiki.write_text("This is not a database. " * 100)
        with self.assertRaisesRegex(StrongroomPermanentError, "code 3\n"):
            execute(StrongroomBackupOperator, recovery_set="catalog", require_protected=False)

    def test_a_full_backup_stores_everything_again(self):
        self.backup()
        incremental = self.backup()
        self.assertGreater(self.backup(full=True)["bytes_stored"], incremental["bytes_stored"])

    def test_text_stays_text_and_strongroom_variables_are_ignored(self):
        with self.assertRaisesRegex(StrongroomPermanentError, "SR0018.*--help"):
            execute(StrongroomBackupOperator, source="--help")
        snapshot = self.backup(tags="--full")["snapshot"]
        self.assertIn('"--full"', self.strongroom("show", snapshot, "--json"))
        os.environ["STRONGROOM_PLAN"] = "true"
        self.assertTrue(execute(StrongroomDrillOperator, source="cmdb")["recorded"])

    def test_a_url_is_rejected_without_showing_its_password(self):
        with self.assertRaisesRegex(StrongroomPermanentError, "found a URL") as raised:
            execute(StrongroomBackupOperator, source="postgres://backup:hunter2@127.0.0.1:1/netbox")
        self.assertNotIn("hunter2", str(raised.exception))

    def test_bad_connections_and_a_missing_program_fail_at_once(self):
        room = str(self.room)
        for extra, message in [
            ({}, "needs either room"),
            ({"endpoint": "127.0.0.1:1"}, "needs either room"),
            ({"room": room, "endpoint": "127.0.0.1:1", "identity": room}, "needs either room"),
            ({"room": room, "passphrase": "hunter2"}, r"unsupported fields: passphrase\. "),
        ]:
            self.connect(**extra)
            with self.subTest(extra), self.assertRaisesRegex(StrongroomPermanentError, message):
                self.backup()
        self.connect(room=room, endpoint="", key=None)
        self.assertTrue(self.backup()["protected"])
        os.environ["PATH"] = room
        with self.assertRaisesRegex(StrongroomPermanentError, "failed to start strongroom"):
            self.backup()

    def test_passphrase_file(self):
        passphrase = self.directory / "passphrase"
        passphrase.write_text("correct horse\n")
        self.room = self.directory / "locked"
        self.strongroom("init", "--passphrase-file", passphrase)
        self.add_source("wiki")
        self.connect(room=str(self.room))
        execute(StrongroomBackupOperator, source="wiki")
        with self.assertRaisesRegex(StrongroomPermanentError, "code 12\n"):
            execute(StrongroomVerifyOperator)
        self.connect(room=str(self.room), passphrase_file=str(passphrase))
        self.assertTrue(execute(StrongroomVerifyOperator)["ok"])

    def blocked_drill(self):
        """Returns a drill whose playbook command creates the file `started`, then waits until the test ends."""
        self.backup()
        lock = self.enterContext((self.directory / "lock").open("w"))
        fcntl.flock(lock, fcntl.LOCK_EX)
        playbook = self.directory / "blocked.toml"
        playbook.write_text(
            'source = "cmdb"\n[[command]]\nname = "wait"\nrun = ["sh", "-c", "touch started; flock lock true"]\n'
        )
        return StrongroomDrillOperator(task_id="task", playbook=str(playbook))

    def test_on_kill_stops_the_command(self):
        operator = self.blocked_drill()
        with ThreadPoolExecutor() as pool:
            task = pool.submit(operator.execute, {})
            wait_until((self.directory / "started").exists, "the playbook's command")
            operator.on_kill()
            self.assertIsInstance(task.exception(TIMEOUT_S), StrongroomTransientError)

    def test_execution_timeout_stops_the_command(self):
        operator = self.blocked_drill()
        with self.assertRaises(AirflowTaskTimeout), timeout(2):
            operator.execute({})
        self.assertEqual(psutil.Process().children(), [])


class Cluster(Installation):
    """Runs `up`, and reaches it as a remote operator does: by address, with an identity and a copy of the key."""

    def setUp(self):
        super().setUp()
        self.endpoint, depot = free_addresses()
        self.key = shutil.copy(self.room / "keys/room.key", self.directory / "DE.key")
        log = self.directory / "up.log"
        self.up = subprocess.Popen(
            ["strongroom", "--room", self.room, "up", "--listen", self.endpoint, "--depot-listen", depot],
            stdin=subprocess.DEVNULL,
            stdout=self.enterContext(log.open("w")),
            stderr=subprocess.STDOUT,
        )
        self.addCleanup(self.stop)
        self.cluster = {
            "endpoint": self.endpoint,
            "identity": str(self.room / "up/coordinator/operator"),
            "key": str(self.key),
        }
        self.connect(**self.cluster)

        def is_ready():
            assert self.up.poll() is None, log.read_text()
            return "coordinator is listening" in log.read_text() and poke()

        wait_until(is_ready, "the first scheduled backup")

    def stop(self):
        self.up.kill()
        self.up.wait()

    def test_example_dag(self):
        self.check_example_dag('"endpoint"', {"/etc/airflow": self.directory, "m1.acme.example:7411": self.endpoint})

    def test_waiting_for_copies(self):
        self.connect(**self.cluster, timeout="10s")
        self.check_waiting_for_copies()

    def test_reader_site_and_outage(self):
        self.connect(**self.cluster, reader_site="nowhere")
        with self.assertRaisesRegex(StrongroomPermanentError, "--reader-site nowhere"):
            execute(StrongroomDrillOperator, source="cmdb")

        self.stop()
        self.connect(**self.cluster, timeout="1s")
        with self.assertRaisesRegex(StrongroomTransientError, "code 27\n.*SR0069"):
            self.backup()
        self.assertIsNone(poke())


if __name__ == "__main__":
    unittest.main(buffer=True)
