"""Runs `strongroom --json` for a module, and converts its errors into module failures."""

from __future__ import annotations

import json
from dataclasses import dataclass
from typing import Any

CONNECTION_OPTIONS = {
    "executable": {"type": "path", "default": "strongroom"},
    "room": {"type": "path"},
    "endpoints": {"type": "list", "elements": "str"},
    "identity": {"type": "path"},
    "timeout": {"type": "str"},
}


@dataclass
class Outcome:
    """The exit code and output of one command."""

    rc: int
    stderr: str
    # The last document that is neither progress nor an error. A failed command may have one too.
    document: Any = None
    error: dict[str, Any] | None = None

    def reason(self) -> str:
        """Why the command failed, with the error code and the next step."""
        if self.error is None:
            return f"strongroom exited with {self.rc}: {self.stderr.strip()}"
        what = ": ".join([self.error["code"], self.error["message"], *self.error["causes"]])
        return f"{what}. Next: {self.error['next']}"


def flags(values: dict[str, str | bool | None]) -> list[str]:
    """Command-line options for the values that are set."""
    return [f"--{name}" if value is True else f"--{name}={value}" for name, value in values.items() if value]


def run(module: Any, name: str, arguments: list[str], cwd: str | None = None) -> Outcome:
    """Runs the command `name` with the module's connection options."""
    connection = {key: module.params[key] for key in ("room", "identity", "timeout")}
    connection["endpoint"] = ",".join(module.params["endpoints"] or [])
    command = [module.params["executable"], *name.split(), "--json", *flags(connection), *arguments]
    # With a pipe as its input, the command never prompts, even if SSH has allocated a terminal.
    rc, stdout, stderr = module.run_command(command, cwd=cwd, data="\n", expand_user_and_vars=False)
    outcome = Outcome(rc, stderr)
    for line in stdout.split("\n"):
        if not line:
            continue
        try:
            document = json.loads(line)
        except ValueError:
            module.fail_json(msg=f"{command[0]} did not print JSON", rc=rc, stdout=stdout, stderr=stderr)
        kind = document.get("message_type") if isinstance(document, dict) else None
        if kind == "error":
            outcome.error = document
        elif kind != "status":
            outcome.document = document
    return outcome


def require_success(module: Any, outcome: Outcome, **result: Any) -> Any:
    """Passes the command's warnings on and returns its document, or fails the module with `result`."""
    for line in outcome.stderr.splitlines():
        if line.startswith("warning: "):
            module.warn(line[len("warning: ") :])
    if outcome.rc != 0:
        module.fail_json(msg=outcome.reason(), rc=outcome.rc, error=outcome.error, **result)
    return outcome.document
