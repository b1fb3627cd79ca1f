"""Damages an application next to unrelated good work, runs the command that Strongroom prints, and compares all tables.

Every trial starts from the same snapshot. The good work and the damage both happen before the next one.
"""

import os
import re
import shlex
import shutil
import time
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field
from enum import StrEnum
from fnmatch import fnmatchcase
from functools import partial
from textwrap import indent
from unittest import SkipTest

from harness import Postgres, Room

ROWS_SHOWN = 4
# Ten in each of four applications. If each has the required share, so has their total.
ACCIDENTS_MIN = 10

Action = Callable[[], object]
# Each table's rows in the text format of COPY.
Dump = dict[str, list[str]]
# A multiset of rows, each with its table and its pairs of column and value.
Rows = Counter[tuple[str, tuple[tuple[str, str], ...]]]


class Outcome(StrEnum):
    WHOLE = "whole"
    REPORTED = "incomplete and said so"
    NOT_NOTICED = "not noticed"
    SILENT = "SILENTLY INCOMPLETE"
    GOOD_WORK_REVERTED = "GOOD WORK REVERTED"
    BROKEN = "APPLICATION BROKEN"


@dataclass(frozen=True)
class Trial:
    name: str
    damage: Action
    # The table and the search text of a deleted object. Without them, `status` has to notice an accident.
    search: tuple[str, str] | None = None
    # Good work to omit, because it is the accident's own operation: one more deleted host among many, for example.
    without: str | None = None


@dataclass(frozen=True)
class Application:
    database: str
    profile: str
    good_work: Mapping[str, Action]
    # Reads and creates objects through the API, and raises an AssertionError if that fails.
    check: Action
    # Tables that may have additional rows.
    logs: Sequence[str]
    # Key counters and modification stamps, as patterns for TABLE.COLUMN.
    ignored: Sequence[str]
    # Tables that may have additional rows if Strongroom warns of them.
    queues: Sequence[str] = ()
    # Commands of the application, each of which runs only if Strongroom prints it as a next step.
    next_steps: Mapping[str, Action] = field(default_factory=dict)
    clear_cache: Action = lambda: None


class Database:
    """Reads and resets the tables, while the application stays connected."""

    def __init__(self, postgres: Postgres, application: Application) -> None:
        self._sql = partial(postgres.sql, application.database)
        catalog = """
            ANALYZE;
            SELECT relname, string_agg(attname, '|' ORDER BY attnum)
            FROM pg_class JOIN pg_attribute ON attrelid = oid AND attnum > 0 AND NOT attisdropped AND attgenerated = ''
            WHERE relkind = 'r' AND relnamespace = 'public'::regnamespace GROUP BY relname
        """
        self._compared: dict[str, list[tuple[int, str]]] = {}
        for table, *columns in (line.split("|") for line in self._sql(catalog).splitlines()):
            self._compared[table] = [
                it for it in enumerate(columns) if not matches(f"{table}.{it[1]}", application.ignored)
            ]

    def dump(self) -> Dump:
        # COPY never writes this separator, because it escapes backslashes.
        script = "".join(f"COPY \"{table}\" TO STDOUT; SELECT '\\end';" for table in self._compared)
        parts = self._sql(f"SELECT 'start'; {script}").split("\n\\end")[:-1]
        return {table: sorted(part.split("\n")[1:]) for table, part in zip(self._compared, parts, strict=True)}

    def reset(self, dump: Dump) -> None:
        lines = ["SET session_replication_role = replica;"]
        for table, rows in self.dump().items():
            if rows != dump[table]:
                lines += [f'DELETE FROM "{table}"; COPY "{table}" FROM STDIN;', *dump[table], "\\.\n"]
        self._sql("\n".join(lines))

    def only_in(self, first: Dump, second: Dump) -> Rows:
        """The rows that `first` has and `second` lacks, without the ignored columns."""
        rows: Rows = Counter()
        for table, columns in self._compared.items():
            if columns and first[table] != second[table]:
                for dump, sign in ((first, 1), (second, -1)):
                    for values in (line.split("\t") for line in dump[table]):
                        rows[table, tuple((name, values[index]) for index, name in columns)] += sign
        return +rows


def matches(name: str, patterns: Sequence[str]) -> bool:
    return any(fnmatchcase(name, it) for it in patterns)


def describe(missing: Rows, extra: Rows) -> list[str]:
    """Lists some rows of each table. Two rows with the same id, or else first column, are shown as one change."""
    lines = []
    for table in sorted({table for table, _ in missing + extra}):
        old, new = ([dict(row) for name, row in rows.elements() if name == table] for rows in (missing, extra))
        lines.append(f"{table}: {len(old)} rows missing, {len(new)} unexpected")
        columns = list((old or new)[0])
        key = "id" if "id" in columns else columns[0]
        shown = []
        for row in old:
            if other := next((it for it in new if it[key] == row[key]), None):
                new.remove(other)
                changes = (f"{it} is {other[it]!r:.90}, not {row[it]!r:.90}" for it in row if row[it] != other[it])
                shown.append(f"~ {key}={row[key]}: {'; '.join(changes)}")
            else:
                shown.append(f"- {_filled(row)}")
        lines += [f"  {it:.400}" for it in shown[:ROWS_SHOWN] + [f"+ {_filled(row)}" for row in new[:ROWS_SHOWN]]]
    return lines


def _filled(row: dict[str, str]) -> str:
    return " ".join(f"{column}={value:.60}" for column, value in row.items() if value not in ("", "\\N"))


class Driver:
    """Takes the first snapshot of an application that has its sample data, and runs trials from there."""

    def __init__(self, stack: ExitStack, postgres: Postgres, application: Application) -> None:
        self._application, self._source = application, application.database
        self._database = Database(postgres, application)
        self._initial = self._database.dump()
        self._after_good_work: dict[str | None, Dump] = {}
        self._transcript: list[str] = []
        self._room = Room(stack)
        self._room.run("source", "add", self._source, postgres.url(self._source), "--profile", application.profile)
        self._room.backup(self._source)
        self._saved_room = shutil.copytree(self._room.directory, self._room.directory.with_name("initial"))

    def require(self, trials: Sequence[Trial], count_min: int, whole_percent_min: int) -> None:
        """Runs the trials that STRONGROOM_TEST_TRIALS selects, and asserts the required figures."""
        assert len(trials) >= count_min, f"there are {len(trials)} trials, and {count_min} are required"
        chosen = [it for it in trials if matches(it.name, os.environ.get("STRONGROOM_TEST_TRIALS", "*").split(","))]
        if not chosen:
            raise SkipTest(f"STRONGROOM_TEST_TRIALS matches none of {', '.join(it.name for it in trials)}")
        counts: Counter[Outcome] = Counter()
        print()
        for trial in chosen:
            start = time.monotonic()
            outcome, faults = self._try(trial)
            counts[outcome] += 1
            print(f"{trial.name:44} {time.monotonic() - start:5.1f} s  {outcome}", flush=True)
            if outcome != Outcome.WHOLE:
                print(indent("\n".join(faults + self._transcript), "    "), flush=True)
        summary = f"{len(chosen)} trials: " + ", ".join(f"{counts[it]} {it.lower()}" for it in Outcome)
        print(summary, flush=True)
        assert not counts.keys() & {Outcome.SILENT, Outcome.GOOD_WORK_REVERTED, Outcome.BROKEN}, summary
        assert counts[Outcome.WHOLE] * 100 >= whole_percent_min * len(chosen), f"{whole_percent_min} % must be whole"

    def _prepare(self, without: str | None) -> Dump:
        """Resets the room to its first snapshot, and the database to the state after the good work."""
        self._transcript.clear()
        shutil.rmtree(self._room.directory)
        shutil.copytree(self._saved_room, self._room.directory)
        self._database.reset(self._after_good_work.get(without, self._initial))
        self._application.clear_cache()
        if without not in self._after_good_work:
            for name, work in self._application.good_work.items():
                if name != without:
                    work()
            self._after_good_work[without] = self._database.dump()
        return self._after_good_work[without]

    def _run(self, *arguments: str) -> str:
        result = self._room.run(*arguments, check=False)
        output = result.stdout + result.stderr
        self._transcript.append(f"$ strongroom {shlex.join(arguments)}\n{output}[exit {result.returncode}]")
        return output

    def _repair(self, trial: Trial) -> str | None:
        """Runs the printed command, if there is one, and returns its output."""
        self._room.backup(self._source)
        if trial.search:
            table, text = trial.search
            advice = self._run("search", f"{self._source}@latest", text, "--deleted", "--class", table)
        else:
            advice = self._run("status")
        command = re.search(rf"strongroom ((?:restore|revert) .*--to {self._source})", advice)
        if not command:
            return None
        output = self._run(*shlex.split(command[1]), "--yes")
        for text, step in self._application.next_steps.items():
            if text in output:
                step()
        return output

    def _try(self, trial: Trial) -> tuple[Outcome, list[str]]:
        application, only_in = self._application, self._database.only_in
        expected = self._prepare(trial.without)
        trial.damage()
        damaged = self._database.dump()
        grown = {table for table, _ in only_in(damaged, expected)}.difference(application.logs)
        assert grown or only_in(expected, damaged), f"the trial {trial.name} changed nothing"
        output = self._repair(trial)
        found = self._database.dump()

        may_grow = {*application.logs, *(it for it in application.queues if f"warning: public.{it}:" in (output or ""))}
        missing = only_in(expected, found)
        extra = Counter(row for row in only_in(found, expected).elements() if row[0] not in may_grow)
        faults = describe(missing, extra)
        if output is None:
            return Outcome.NOT_NOTICED, faults
        try:
            application.clear_cache()
            application.check()
        except AssertionError as error:
            return Outcome.BROKEN, [str(error), *faults]
        lost = missing & only_in(expected, self._initial) & only_in(damaged, found)
        if lost or extra & only_in(self._initial, expected):
            return Outcome.GOOD_WORK_REVERTED, faults
        if unnamed := {table for table, _ in missing + extra} - named_tables(output):
            return Outcome.SILENT, [f"not named: {', '.join(sorted(unnamed))}", *faults]
        return Outcome.REPORTED if faults else Outcome.WHOLE, faults


def named_tables(output: str) -> set[str]:
    """The tables in warnings, conflicts, errors and the list of what was left alone."""
    reports = re.findall(r"^ *(?:left alone|warning|conflict|error).*(?:\n +.*)*", output, re.IGNORECASE | re.MULTILINE)
    return set(re.findall(r"public\.(\w+)", "\n".join(reports)))
