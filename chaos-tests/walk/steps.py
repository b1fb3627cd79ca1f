"""The table of steps. `commands`, `moves` and `mishaps` fill it."""

from collections.abc import Callable
from dataclasses import dataclass
from random import Random

from .world import World

Action = Callable[[World, Random], None]


@dataclass(frozen=True)
class Kind:
    run: Action
    is_possible: Callable[[World], object]


KINDS: dict[str, Kind] = {}


def step(when: Callable[[World], object] = lambda _: True) -> Callable[[Action], Action]:
    """Adds a function to the table, under its name. It raises `RefusedError` if the product declines."""

    def register(action: Action) -> Action:
        KINDS[action.__name__.replace("_", "-")] = Kind(action, when)
        return action

    return register
