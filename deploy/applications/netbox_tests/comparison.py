"""Compares two states of NetBox. The exceptions come from NetBox's models, independently of Strongroom's profile.

Most derived columns are compared too, because the hook has to rebuild them.
"""

from typing import Any

from harness import Tables, differences

HISTORY_TABLES = {"core_job", "core_objectchange", "extras_notification"}
# NetBox sets these whenever it saves an object or accepts a token.
HISTORY_COLUMNS = {"last_updated", "last_used"}
# A rebuild numbers these again.
RENUMBERED = {("dcim_cablepath", "id"), ("extras_cachedvalue", "id"), ("extras_cachedvalue", "timestamp")}
# The API's view has the path's far end and the rendered context instead.
CACHE_COLUMNS = {"_path_id", "_config_context_data", "_config_context_generation"}


def _is_ignored(table: str, column: str) -> bool:
    return table in HISTORY_TABLES or column in HISTORY_COLUMNS | CACHE_COLUMNS or (table, column) in RENUMBERED


def table_differences(before: Tables, after: Tables) -> list[str]:
    return differences(before, after, _is_ignored)


def view_differences(before: Any, after: Any, path: str = "API") -> list[str]:
    if path.endswith("/object_types"):  # NetBox returns these in no particular order.
        before, after = sorted(before), sorted(after)
    if isinstance(before, list) and isinstance(after, list) and len(before) == len(after):
        before, after = dict(enumerate(before)), dict(enumerate(after))
    if isinstance(before, dict) and isinstance(after, dict):
        keys = [key for key in before | after if key not in HISTORY_COLUMNS]
        return [it for key in keys for it in view_differences(before.get(key), after.get(key), f"{path}/{key}")]
    return [] if before == after else [f"{path} was {before!r:.80} and is {after!r:.80}"]


def without_empty_strings(tables: Tables) -> Tables:
    """NetBox 4.2 replaced the empty string with NULL in optional choices. It reads both as no choice."""
    return {
        table: [{column: None if value == "" else value for column, value in row.items()} for row in rows]
        for table, rows in tables.items()
    }
