"""A room whose source is NetBox, with the shipped after_restore hook."""

import io
import json
import runpy
import shutil
from contextlib import ExitStack, redirect_stdout
from pathlib import Path
from typing import Any

from harness import HOOKS, Room

HOOK = HOOKS / "netbox_after_restore.py"
SOURCE = "netbox"


def rebuild(document: dict[str, Any]) -> list[str]:
    """Runs the hook in this process, which saves the seconds that NetBox takes to start. Returns its failures."""
    with redirect_stdout(io.StringIO()):
        return list(runpy.run_path(str(HOOK))["rebuild"](document))


class HookedRoom(Room):
    """It has one snapshot, and can be reset to that state."""

    def __init__(self, stack: ExitStack, url: str) -> None:
        super().__init__(stack)
        self._initial = self.directory.with_name("initial")
        self._document = self.directory.with_name("hook.json")
        self.add_source(SOURCE, url)
        self.snapshot = self.backup(SOURCE)
        self.set_hook("tee", self._document)
        shutil.copytree(self.directory, self._initial)

    def set_hook(self, *command: str | Path) -> None:
        hook = f"[hooks.{SOURCE}]\nafter_restore = {json.dumps(list(map(str, command)))}\ntimeout_s = 600\n"
        (self.directory / "agent.toml").write_text(hook)

    def reset(self) -> None:
        shutil.rmtree(self.directory)
        shutil.copytree(self._initial, self.directory)

    def finish_hook(self) -> list[str]:
        """Gives the hook the document that the last restore has sent, and returns its failures."""
        assert self._document.exists(), "the restore did not run the hook"
        document = json.loads(self._document.read_text())
        self._document.unlink()
        return rebuild(document)
