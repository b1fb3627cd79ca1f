"""Counts the ordered pairs of step kinds that have met, and prefers the others."""

from collections import Counter
from collections.abc import Container, Iterable
from random import Random

Pair = tuple[str, str]
# A step meets this many steps before it, and those whose condition still lasts.
RECENT_STEPS = 2


def partners(done: list[str], lasting: Iterable[str]) -> set[str]:
    return {*done[-RECENT_STEPS:], *lasting}


def choose(possible: list[str], earlier: set[str], met: set[Pair], dice: Random, elsewhere: Container[Pair]) -> str:
    """One of the kinds that form the most new pairs, and among those one that has met the fewest in this walk."""
    counts = Counter(second for _, second in met)

    def score(kind: str) -> float:
        new = sum((other, kind) not in met and (other, kind) not in elsewhere for other in earlier)
        return new - counts[kind] / 8 + dice.random()

    return max(sorted(possible), key=score)


def coverage(kinds: Iterable[str], met: set[Pair]) -> tuple[int, int]:
    """The pairs of two different kinds that have met, and all such pairs."""
    names = set(kinds)
    return sum(first != second for first, second in met if {first, second} <= names), len(names) * (len(names) - 1)
