"""Repairs accidents that were made through the API and the retention command of a running Marquez."""

import json
import unittest
from collections.abc import Callable
from contextlib import ExitStack
from datetime import UTC, datetime, timedelta
from typing import Any
from uuid import uuid4

from harness import CACHE, Postgres, Row, free_port, is_listening, request_json, run, start_server, temporary_directory
from trials import ACCIDENTS_MIN, Action, Application, Driver, Trial

TABLES = [f"sales_{number:02}" for number in range(20)]
PRODUCER = "https://scheduler.invalid/"
# The raw events and the history of runs. A run that did damage has still taken place.
LOGS = ["lineage_events", "runs", "run_args", "run_facets", "run_states", "runs_input_mapping"]


def facet(**values: Any) -> Row:
    return {"_producer": PRODUCER, "_schemaURL": PRODUCER} | values


def dataset(namespace: str, name: str, columns: tuple[str, ...] = ("id", "amount")) -> Row:
    fields = [{"name": it, "type": "INTEGER", "description": f"The {it} in {name}"} for it in columns]
    facets = {
        "schema": facet(fields=fields),
        "documentation": facet(description=f"Rows of {name}"),
        "dataSource": facet(name=namespace, uri=f"postgresql://{namespace}.invalid/"),
    }
    return {"namespace": namespace, "name": name, "facets": facets}


class Marquez:
    """The server with sample data: the monthly jobs of `warehouse`, and the daily ones of `marketing`."""

    def __init__(self, stack: ExitStack, postgres: Postgres) -> None:
        postgres.create_database("marquez")
        self.port = free_port()
        connector = {"type": "http", "bindHost": "127.0.0.1"}
        settings = {
            "server": {
                "applicationConnectors": [connector | {"port": self.port}],
                "adminConnectors": [connector | {"port": 0}],
            },
            "db": {
                "driverClass": "org.postgresql.Driver",
                "url": f"jdbc:postgresql://127.0.0.1:{postgres.port}/marquez",
                "user": "postgres",
                "password": "unused",
                "initialSize": 1,
                "minSize": 1,
            },
            "migrateOnStartup": True,
            "search": {"enabled": False},
            "graphql": {"enabled": False},
            "sentry": {"dsn": ""},
            "logging": {"level": "WARN"},
        }
        self.settings = temporary_directory(stack) / "marquez.yml"
        self.settings.write_text(json.dumps(settings))
        (jar,) = (CACHE / "marquez").glob("*.jar")
        self.java = [
            CACHE / "applications-tools/bin/java",
            "-Xmx384m",
            "-XX:TieredStopAtLevel=1",
            "-XX:+UseSerialGC",
            "-jar",
            jar,
        ]
        start_server(stack, [*self.java, "server", self.settings], lambda: is_listening(self.port))
        for name in TABLES:
            self.report_run("warehouse", name, days_ago=20)
        for name in ("clicks", "leads", "fax_campaigns"):
            self.report_run("marketing", name, days_ago=1)
        for name in TABLES:
            self.call("POST", f"namespaces/warehouse/datasets/{name}/fields/id/tags/PII")

    def call(self, method: str, path: str, body: object = None) -> Any:
        return request_json(self.port, method, f"/api/v1/{path}", body)

    def report_run(self, namespace: str, table: str, days_ago: int = 0, **overrides: Any) -> None:
        facets = {
            "sql": facet(query=f"INSERT INTO {table} TABLE raw"),
            "documentation": facet(description=f"Fills {table}"),
        }
        event = {
            "eventType": "COMPLETE",
            "eventTime": (datetime.now(UTC) - timedelta(days=days_ago)).isoformat(),
            "producer": PRODUCER,
            "run": {"runId": str(uuid4())},
            "job": {"namespace": namespace, "name": f"load_{table}", "facets": facets},
            "inputs": [dataset(namespace, "raw")],
            "outputs": [dataset(namespace, table)],
        }
        self.call("POST", "lineage", event | overrides)

    def check(self) -> None:
        for path in ("namespaces/warehouse/datasets", "namespaces/warehouse/jobs"):
            self.call("GET", f"{path}?limit=3")
        self.report_run("warehouse", TABLES[0])
        assert self.call("GET", f"lineage?nodeId=job:warehouse:load_{TABLES[0]}&depth=1")["graph"], (
            "the lineage is empty"
        )

    def application(self) -> Application:
        good_work = {
            "new job": lambda: self.report_run("marketing", "newsletters"),
            "routine run": lambda: self.report_run("marketing", "clicks"),
            "new tag": lambda: self.call("POST", "namespaces/marketing/datasets/leads/fields/id/tags/PII"),
            "retired job": lambda: self.call("DELETE", "namespaces/marketing/jobs/load_fax_campaigns"),
        }
        return Application(
            "marquez", "auto", good_work, self.check, logs=LOGS, ignored=["*.updated_at", "datasets.last_modified_at"]
        )

    def accidents(self) -> list[Trial]:
        def each(change: Callable[[str], object]) -> Action:
            return lambda: [change(name) for name in TABLES]

        def delete(path: str) -> Action:
            return each(lambda name: self.call("DELETE", f"namespaces/warehouse/{path.format(name)}"))

        def report_wrong_schema(name: str) -> None:
            self.report_run("warehouse", name, outputs=[dataset("warehouse", name, ("_c0", "_c1"))])

        def report_wrong_input(name: str) -> None:
            self.report_run("warehouse", name, inputs=[dataset("warehouse", "test_fixture")])

        def import_without_descriptions(name: str) -> None:
            fields = [{"name": it, "type": "INTEGER"} for it in ("id", "amount")]
            values = {"type": "DB_TABLE", "physicalName": name, "sourceName": "warehouse", "fields": fields}
            self.call("PUT", f"namespaces/warehouse/datasets/{name}", values)

        def redefine_job(name: str) -> None:
            self.call(
                "PUT",
                f"namespaces/warehouse/jobs/load_{name}",
                {"type": "BATCH", "inputs": [], "outputs": [], "description": "unknown"},
            )

        def report_temporary_tables() -> None:
            self.report_run("warehouse", "scratch", outputs=[dataset("warehouse", f"tmp_{it}") for it in range(60)])

        return [
            Trial("accident.namespace-deleted", lambda: self.call("DELETE", "namespaces/warehouse")),
            Trial("accident.datasets-deleted", delete("datasets/{}")),
            Trial("accident.jobs-deleted", delete("jobs/load_{}"), without="retired job"),
            Trial("accident.tags-removed", delete("datasets/{}/fields/id/tags/PII")),
            Trial(
                "accident.retention-too-short",
                lambda: run(*self.java, "db-retention", "--retention-days", "7", self.settings),
            ),
            Trial("accident.wrong-schemas", each(report_wrong_schema), without="routine run"),
            Trial("accident.wrong-lineage", each(report_wrong_input), without="routine run"),
            Trial("accident.import-blanks-descriptions", each(import_without_descriptions)),
            Trial("accident.jobs-redefined", each(redefine_job)),
            Trial("accident.temporary-tables-reported", report_temporary_tables, without="new job"),
        ]


class Repairs(unittest.TestCase):
    def test_the_printed_revert_repairs_accidents(self) -> None:
        stack = self.enterContext(ExitStack())
        postgres = Postgres(stack)
        marquez = Marquez(stack, postgres)
        driver = Driver(stack, postgres, marquez.application())
        driver.require(marquez.accidents(), count_min=ACCIDENTS_MIN, whole_percent_min=90)
