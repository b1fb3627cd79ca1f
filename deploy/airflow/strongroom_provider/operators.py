"""Operators for `strongroom backup`, `verify` and `drill run`. Each returns the command's JSON result."""

from collections.abc import Sequence
from functools import cached_property
from typing import Any

from airflow.sdk import BaseOperator, Context

from .exceptions import EXIT_NOT_PROTECTED
from .hooks import StrongroomHook, options, source_name

# The connection fields of the commands that decrypt snapshots.
READER_FIELDS = ("key", "reader_site")


def _require_one(**arguments: object) -> None:
    if sum(value is not None for value in arguments.values()) != 1:
        raise ValueError(f"give exactly one of: {', '.join(arguments)}")


class StrongroomBaseOperator(BaseOperator):
    """Holds the connection, and stops the command when Airflow stops the task.

    :param strongroom_conn_id: a connection of the type `strongroom`
    """

    template_fields: Sequence[str] = ("strongroom_conn_id",)

    def __init__(self, *, strongroom_conn_id: str = StrongroomHook.default_conn_name, **kwargs: Any) -> None:
        super().__init__(**kwargs)
        self.strongroom_conn_id = strongroom_conn_id

    @cached_property
    def hook(self) -> StrongroomHook:
        return StrongroomHook(self.strongroom_conn_id)

    def on_kill(self) -> None:
        self.hook.terminate()


class StrongroomBackupOperator(StrongroomBaseOperator):
    """Takes a snapshot. For a source, it also pushes the snapshot's id to the XCom `snapshot`.

    :param source: the name of a registered source
    :param recovery_set: the name of a recovery set, instead of `source`
    :param tags: tags for the snapshot
    :param full: store everything again, which starts a new chain
    :param require_protected: if false, the task succeeds although the snapshot still lacks copies
    """

    template_fields = (*StrongroomBaseOperator.template_fields, "source", "recovery_set", "tags")

    def __init__(
        self,
        *,
        source: str | None = None,
        recovery_set: str | None = None,
        tags: str | Sequence[str] = (),
        full: bool = False,
        require_protected: bool = True,
        **kwargs: Any,
    ) -> None:
        super().__init__(**kwargs)
        _require_one(source=source, recovery_set=recovery_set)
        self.source = source
        self.recovery_set = recovery_set
        self.tags = tags
        self.full = full
        self.require_protected = require_protected

    def execute(self, context: Context) -> Any:
        tags = [self.tags] if isinstance(self.tags, str) else self.tags
        result = self.hook.run(
            ["backup", *options(set=self.recovery_set, full=self.full), *(f"--tag={tag}" for tag in tags)],
            source_name(self.source),
            schema="strongroom.backup" if self.recovery_set is None else "strongroom.set-backup",
            fields=("key",),
            accepted_exit_codes=() if self.require_protected else (EXIT_NOT_PROTECTED,),
        )
        if self.do_xcom_push and self.recovery_set is None:
            context["ti"].xcom_push(key="snapshot", value=result["snapshot"])
        return result


class StrongroomVerifyOperator(StrongroomBaseOperator):
    """Verifies stored snapshots and their references.

    :param snapshot: a snapshot selector; by default, all snapshots are verified
    :param against: a baseline snapshot; reference errors that are new since then fail the task
    :param read_data: also read every byte of every pack
    """

    template_fields = (*StrongroomBaseOperator.template_fields, "snapshot", "against")

    def __init__(
        self, *, snapshot: str | None = None, against: str | None = None, read_data: bool = False, **kwargs: Any
    ) -> None:
        super().__init__(**kwargs)
        self.snapshot = snapshot
        self.against = against
        self.read_data = read_data

    def execute(self, context: Context) -> Any:
        return self.hook.run(
            ["verify", *options(against=self.against, read_data=self.read_data)],
            self.snapshot,
            schema="strongroom.verify",
            fields=READER_FIELDS,
        )


class StrongroomDrillOperator(StrongroomBaseOperator):
    """Restores into a sandbox on the worker, checks the result, and removes the sandbox.

    :param source: the name of a registered source
    :param recovery_set: the name of a recovery set, instead of `source`
    :param playbook: the path of a playbook on the worker, instead of `source`
    :param kind: `full`, `records` or `region-loss`
    :param drill_name: the name under which the result is recorded
    :param snapshot: the snapshot to restore; by default, the newest
    """

    template_fields = (
        *StrongroomBaseOperator.template_fields,
        "source",
        "recovery_set",
        "playbook",
        "kind",
        "drill_name",
        "snapshot",
    )

    def __init__(
        self,
        *,
        source: str | None = None,
        recovery_set: str | None = None,
        playbook: str | None = None,
        kind: str | None = None,
        drill_name: str | None = None,
        snapshot: str | None = None,
        **kwargs: Any,
    ) -> None:
        super().__init__(**kwargs)
        _require_one(source=source, recovery_set=recovery_set, playbook=playbook)
        self.source = source
        self.recovery_set = recovery_set
        self.playbook = playbook
        self.kind = kind
        self.drill_name = drill_name
        self.snapshot = snapshot

    def execute(self, context: Context) -> Any:
        selection = options(set=self.recovery_set, kind=self.kind, name=self.drill_name, snapshot=self.snapshot)
        return self.hook.run(
            ["drill", "run", *selection],
            source_name(self.source) if self.playbook is None else self.playbook,
            schema="strongroom.drill",
            fields=READER_FIELDS,
        )
