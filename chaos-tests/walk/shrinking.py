"""Reduces a failing list of steps."""

from collections.abc import Callable


def shrink(steps: list[str], first_failing: Callable[[list[list[str]]], list[str] | None]) -> list[str]:
    """Drops ever smaller runs of steps for as long as the rest fails.

    `first_failing` tries several candidates, and returns the steps that one of them ran until it failed.
    """
    size = max(len(steps) // 2, 1)
    while len(steps) > 1:
        candidates = [steps[:at] + steps[at + size :] for at in range(0, len(steps), size)]
        if (failing := first_failing([it for it in candidates if it])) is not None:
            steps, size = failing, min(size, max(len(failing) // 2, 1))
        elif size > 1:
            size //= 2
        else:
            break
    return steps
