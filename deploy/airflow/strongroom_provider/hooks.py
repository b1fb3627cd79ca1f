"""Runs the `strongroom` program for the room or cluster of an Airflow connection, and parses its JSON output."""

import json
import os
import shlex
import subprocess
from collections.abc import Collection, Sequence
from typing import Any

from airflow.sdk import BaseHook

from . import CONNECTION_FIELDS, UNUSED_CONNECTION_FIELDS
from .exceptions import StrongroomPermanentError, StrongroomTransientError, is_transient

PROGRAM = "strongroom"
SCHEMA_VERSION = 1
# Time between SIGTERM and SIGKILL, in which a command cancels its run or removes its sandbox.
STOP_TIMEOUT_S = 60
# The connection fields that every command accepts.
COMMON_FIELDS = ("room", "endpoint", "identity", "timeout", "passphrase_file")


def options(**values: object) -> list[str]:
    """Formats command-line options, omitting `None` and `False`. `--name=value` keeps a value from being an option."""
    return [
        f"--{name.replace('_', '-')}" + ("" if value is True else f"={value}")
        for name, value in values.items()
        if value is not None and value is not False
    ]


def source_name(source: str | None) -> str | None:
    """Rejects a URL in place of a name, because its password would appear in the log and the process list."""
    if source is not None and ":" in str(source):
        raise StrongroomPermanentError(
            "expected the name of a source, found a URL. Register it first: `strongroom source add NAME URL`"
        )
    return source


class StrongroomHook(BaseHook):
    """Runs Strongroom commands, without a shell.

    :param strongroom_conn_id: a connection of the type `strongroom`
    """

    conn_name_attr = "strongroom_conn_id"
    default_conn_name = "strongroom_default"
    conn_type = "strongroom"
    hook_name = "Strongroom"

    def __init__(self, strongroom_conn_id: str = default_conn_name) -> None:
        super().__init__()
        self.strongroom_conn_id = strongroom_conn_id
        self._process: subprocess.Popen[str] | None = None

    def run(
        self,
        command: Sequence[str],
        operand: str | None,
        *,
        schema: str,
        fields: Sequence[str] = (),
        accepted_exit_codes: Collection[int] = (),
    ) -> Any:
        """Runs a command and returns its result: a document, or a list of documents.

        :param command: the command and its options
        :param operand: its positional argument
        :param schema: the schema of the result, such as `strongroom.backup`
        :param fields: connection fields that the command accepts in addition to `COMMON_FIELDS`
        :param accepted_exit_codes: exit codes other than 0 that count as success if there is a result
        """
        settings = self._settings()
        arguments = [PROGRAM, *command, "--json"]
        arguments += options(**{name: settings.get(name) for name in (*COMMON_FIELDS, *fields)})
        if operand is not None:
            arguments += ["--", str(operand)]
        process = self._execute(arguments)
        result, errors = _parse(process.stdout, schema)
        if isinstance(result, dict):
            self.log.info("Result: %s", json.dumps(result))

        exit_code, stderr = process.returncode, process.stderr.strip()
        if exit_code != 0 and (result is None or exit_code not in accepted_exit_codes):
            error = StrongroomTransientError if is_transient(exit_code, errors) else StrongroomPermanentError
            status = f"exited with code {exit_code}" if exit_code > 0 else f"was ended by signal {-exit_code}"
            raise error(f"{PROGRAM} {command[0]} {status}\n{stderr}".strip())
        if stderr:
            self.log.warning("%s", stderr)
        if result is None:
            raise StrongroomPermanentError(
                f"{PROGRAM} {command[0]} printed no result with version {SCHEMA_VERSION} of the schema {schema}. "
                "Install the provider of the same release as the program."
            )
        return result

    def terminate(self) -> None:
        """Asks the running command, if there is one, to stop."""
        if self._process is not None:
            self._process.terminate()

    def _settings(self) -> dict[str, Any]:
        connection = self.get_connection(self.strongroom_conn_id)
        # Airflow's connection form saves the fields that were left empty, too.
        settings = {name: value for name, value in connection.extra_dejson.items() if value not in (None, "")}
        unsupported = [name for name in UNUSED_CONNECTION_FIELDS if getattr(connection, name)]
        unsupported += [name for name in settings if name not in CONNECTION_FIELDS]
        if unsupported:
            raise StrongroomPermanentError(
                f"the connection {self.strongroom_conn_id} has unsupported fields: {', '.join(unsupported)}. "
                f"Its extra may have: {', '.join(CONNECTION_FIELDS)}"
            )
        if settings.keys() & {"room", "endpoint", "identity"} not in ({"room"}, {"endpoint", "identity"}):
            raise StrongroomPermanentError(
                f"the connection {self.strongroom_conn_id} needs either room, or endpoint and identity, in its extra"
            )
        return settings

    def _execute(self, arguments: list[str]) -> subprocess.CompletedProcess[str]:
        self.log.info("Running %s", shlex.join(arguments))
        # Every option has a variable, so an inherited one could redirect the task or reduce it to a plan.
        environment = {name: value for name, value in os.environ.items() if not name.startswith("STRONGROOM_")}
        try:
            self._process = process = subprocess.Popen(
                arguments,
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=subprocess.PIPE,
                env=environment,
                encoding="utf-8",
                errors="replace",
            )
        except (FileNotFoundError, PermissionError) as error:
            raise StrongroomPermanentError(
                f"failed to start {PROGRAM}: {error.strerror}. Install it on the PATH of the Airflow worker."
            ) from error
        try:
            stdout, stderr = process.communicate()
        except BaseException:
            # Airflow enforces `execution_timeout` with an exception. The command must end before a retry starts.
            _stop(process)
            raise
        finally:
            self._process = None
        return subprocess.CompletedProcess(arguments, process.returncode, stdout, stderr)


def _stop(process: subprocess.Popen[str]) -> None:
    with process:
        process.terminate()
        try:
            process.communicate(timeout=STOP_TIMEOUT_S)
        except subprocess.TimeoutExpired:
            process.kill()


def _parse(stdout: str, schema: str) -> tuple[Any, list[dict[str, Any]]]:
    """Returns the result in a command's output, or None, and the errors."""
    result = None
    errors = []
    # Not `splitlines`, which also splits at Unicode line separators inside JSON strings.
    for line in stdout.split("\n"):
        try:
            document = json.loads(line)
        except json.JSONDecodeError:
            # The last line is empty, or truncated if the process was killed.
            continue
        if isinstance(document, list):
            if all(_has_schema(element, schema) for element in document):
                result = document
        elif _has_schema(document, "strongroom.error"):
            errors.append(document)
        elif _has_schema(document, schema) and document.get("message_type", "summary") == "summary":
            result = document
    return result, errors


def _has_schema(document: object, schema: str) -> bool:
    return (
        isinstance(document, dict)
        and document.get("schema") == schema
        and document.get("schema_version") == SCHEMA_VERSION
    )
