"""Maps Strongroom's exit codes and error codes to Airflow's two kinds of failure: retry, or fail at once."""

from collections.abc import Mapping, Sequence
from typing import Any

from airflow.sdk.exceptions import AirflowException, AirflowFailException

EXIT_FAILURE = 1
EXIT_INCOMPLETE = 3
EXIT_NOT_PROTECTED = 4

# Not protected yet, locked by another process, no coordinator leader, interrupted.
TRANSIENT_EXIT_CODES = frozenset({EXIT_NOT_PROTECTED, 11, 27, 130})

# Exit code 1 covers both outages and mistakes, so the error code decides.
TRANSIENT_ERROR_CODES = frozenset(
    {
        "SR0025",  # The object store is unreachable.
        "SR0030",  # The source is unreachable.
        "SR0035",  # The source's schema changed during the backup.
        "SR0036",  # The connection to the source was lost.
        "SR0041",  # The standby lags.
        "SR0070",  # The coordinator's response did not arrive.
        "SR0074",  # The agent restarted.
        "SR0093",  # The spool is full.
        "SR0094",  # A hook failed.
        "SR0100",  # The agent is not connected.
        "SR0110",  # A key provider is unreachable.
    }
)


class StrongroomTransientError(AirflowException):
    """A failure that can end without intervention. Airflow retries the task if it has retries left."""


class StrongroomPermanentError(AirflowFailException):
    """A failure that a person must correct. Airflow fails the task without a retry."""


def is_transient(exit_code: int, errors: Sequence[Mapping[str, Any]]) -> bool:
    """Whether a later attempt can succeed.

    :param exit_code: negative if a signal ended the process
    :param errors: the `strongroom.error` documents; a recovery set's backup prints one for each member that failed
    """
    if exit_code in (EXIT_FAILURE, EXIT_INCOMPLETE):
        return bool(errors) and all(
            error["code"] in TRANSIENT_ERROR_CODES or error["exit_code"] in TRANSIENT_EXIT_CODES for error in errors
        )
    return exit_code < 0 or exit_code in TRANSIENT_EXIT_CODES
