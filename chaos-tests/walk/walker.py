"""Runs one walk inside its namespaces. Reads an `Order` on standard input, and writes a `Report` to standard output."""

import json
import sys
import time
import traceback
from dataclasses import asdict, dataclass, field
from pathlib import Path
from random import Random

from . import commands, mishaps, moves, pairs
from .checks import check_all
from .cluster import RefusedError
from .healing import heal
from .model import ViolationError
from .pairs import Pair
from .steps import KINDS
from .world import World

__all__ = ["KINDS", "Order", "Report", "commands", "mishaps", "moves"]


@dataclass
class Order:
    program: str
    postgresql: str
    directory: str
    seed: int
    length: int
    # The steps to repeat, each as KIND:NUMBER. The number makes the step's own choices.
    replay: list[str] | None = None
    # The pairs that have met in the walks that ended before this one.
    met: list[Pair] = field(default_factory=list)

    @property
    def name(self) -> str:
        return f"seed {self.seed}" if self.replay is None else f"'{' '.join(self.replay)}'"


@dataclass
class Report:
    steps: list[str] = field(default_factory=list)
    # The kinds of the steps that did their work, and the pairs that they formed.
    done: list[str] = field(default_factory=list)
    pairs: list[Pair] = field(default_factory=list)
    refusals: list[str] = field(default_factory=list)
    transcript: list[str] = field(default_factory=list)
    # The rule that was broken; `walk` if the walk itself has failed.
    rule: str | None = None
    message: str = ""


def take(world: World, step: str, report: Report) -> None:
    world.kind, _, number = step.partition(":")
    kind = KINDS[world.kind]
    if not kind.is_possible(world):
        return
    earlier, start = pairs.partners(report.done, world.conditions.values()), time.monotonic()
    report.steps.append(step)
    world.cluster.note(f"## {step}")
    try:
        kind.run(world, Random(number))
        report.done.append(world.kind)
        report.pairs += [(other, world.kind) for other in sorted(earlier)]
    except RefusedError as refusal:
        report.refusals.append(f"{step}: {refusal}")
        world.cluster.note(f"# refused: {refusal}")
    ran = time.monotonic()
    check_all(world, Random(number))
    print(f"{step}: {ran - start:.0f} s, checks {time.monotonic() - ran:.0f} s", file=sys.stderr, flush=True)


def walk(world: World, order: Order, report: Report) -> None:
    world.set_up()
    heal(world)
    world.cluster.take_transcript()
    dice, elsewhere = Random(order.seed), {(first, second) for first, second in order.met}
    tried: set[Pair] = set()
    for step in order.replay or []:
        take(world, step, report)
    while order.replay is None and len(report.steps) < order.length:
        possible = [name for name, kind in KINDS.items() if kind.is_possible(world)]
        earlier = pairs.partners(report.done, world.conditions.values())
        name = pairs.choose(possible, earlier, tried, dice, elsewhere)
        # If the step is refused, its pairs have had their turn too.
        tried |= {(other, name) for other in earlier}
        take(world, f"{name}:{dice.randrange(1000)}", report)
    heal(world)
    world.model.summary = None
    check_all(world, dice)


def main() -> None:
    order, report = Order(**json.load(sys.stdin)), Report()
    world = World(Path(order.program), Path(order.postgresql), Path(order.directory))
    try:
        walk(world, order, report)
    except ViolationError as violation:
        report.rule, report.message = violation.rule, str(violation)
    except RefusedError, RuntimeError, OSError, LookupError:
        report.rule, report.message = "walk", traceback.format_exc()
    if not world.application.thread.is_alive():
        report.rule, report.message = "walk", "the application has failed"
    report.transcript = world.cluster.take_transcript()
    json.dump(asdict(report), sys.stdout)


if __name__ == "__main__":
    main()
