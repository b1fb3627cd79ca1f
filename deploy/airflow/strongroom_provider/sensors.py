"""A sensor that polls `strongroom snapshots` until a snapshot is complete and protected."""

import re
from collections.abc import Sequence
from datetime import datetime
from typing import Any

from airflow.sdk import BaseSensorOperator, Context, PokeReturnValue

from .exceptions import StrongroomPermanentError, StrongroomTransientError
from .hooks import StrongroomHook, source_name


class StrongroomProtectedSensor(BaseSensorOperator):
    """Waits until a snapshot is complete and has the copies that its policy requires, and returns that snapshot.

    Without `snapshot` and `started_after`, it waits for the source's newest snapshot.

    :param source: the name of a registered source
    :param snapshot: wait for the snapshot with this id, or prefix of an id
    :param started_after: wait for any snapshot that began at or after this time, which needs a time zone
    :param strongroom_conn_id: a connection of the type `strongroom`
    """

    template_fields: Sequence[str] = ("strongroom_conn_id", "source", "snapshot", "started_after")

    def __init__(
        self,
        *,
        source: str,
        snapshot: str | None = None,
        started_after: datetime | str | None = None,
        strongroom_conn_id: str = StrongroomHook.default_conn_name,
        **kwargs: Any,
    ) -> None:
        super().__init__(**kwargs)
        if snapshot is not None and started_after is not None:
            raise ValueError("give at most one of: snapshot, started_after")
        self.source = source
        self.snapshot = snapshot
        self.started_after = started_after
        self.strongroom_conn_id = strongroom_conn_id

    def poke(self, context: Context) -> PokeReturnValue:
        hook = StrongroomHook(self.strongroom_conn_id)
        try:
            snapshots = hook.run(["snapshots"], source_name(self.source), schema="strongroom.snapshot")
        except StrongroomTransientError as error:
            self.log.warning("Waiting after a transient failure: %s", error)
            return PokeReturnValue(is_done=False)
        candidates = self._candidates(sorted(snapshots, key=lambda snapshot: snapshot["sequence"], reverse=True))
        for snapshot in candidates:
            if snapshot["complete"] and snapshot["protected"]:
                self.log.info("Snapshot %s is protected in %s", snapshot["snapshot"], ", ".join(snapshot["places"]))
                return PokeReturnValue(is_done=True, xcom_value=snapshot)
        self.log.info("Matching snapshots of %s: %d. None is complete and protected.", self.source, len(candidates))
        return PokeReturnValue(is_done=False)

    def _candidates(self, newest_first: list[dict[str, Any]]) -> list[dict[str, Any]]:
        if self.snapshot is not None:
            return _with_id(newest_first, str(self.snapshot))
        if self.started_after is not None:
            earliest = _parse_time(str(self.started_after))
            return [snapshot for snapshot in newest_first if datetime.fromisoformat(snapshot["started"]) >= earliest]
        return newest_first[:1]


def _with_id(snapshots: list[dict[str, Any]], prefix: str) -> list[dict[str, Any]]:
    """Returns the snapshot with this id, or none if it is not committed yet."""
    if not re.fullmatch("[0-9a-fA-F]+", prefix):
        raise StrongroomPermanentError(f"snapshot: expected a hexadecimal id, found {prefix!r}")
    matches = [snapshot for snapshot in snapshots if snapshot["snapshot"].startswith(prefix.lower())]
    if len(matches) > 1:
        ids = ", ".join(snapshot["snapshot"] for snapshot in matches)
        raise StrongroomPermanentError(f"snapshot {prefix} is ambiguous. Give one of: {ids}")
    if matches and not matches[0]["complete"]:
        raise StrongroomPermanentError(f"snapshot {prefix} is incomplete. See why: `strongroom show {prefix}`")
    return matches


def _parse_time(text: str) -> datetime:
    try:
        time = datetime.fromisoformat(text)
    except ValueError:
        time = None
    if time is None or time.tzinfo is None:
        raise StrongroomPermanentError(
            f"started_after: expected a time with a zone, such as 2026-11-20T18:30Z, found {text!r}"
        )
    return time
