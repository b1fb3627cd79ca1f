"""Runs random walks over a real three-host cluster, and shrinks those that fail."""

import argparse
import json
import os
import shutil
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict, replace
from pathlib import Path

from . import pairs
from .machines import ISOLATE
from .shrinking import shrink
from .walker import KINDS, Order, Report


def seeds(text: str) -> list[int]:
    ranges = [it.partition("-") for it in text.split(",")]
    return [seed for first, _, last in ranges for seed in range(int(first), int(last or first) + 1)]


def steps(text: str) -> list[str]:
    for step in text.split():
        if step.partition(":")[0] not in KINDS:
            raise argparse.ArgumentTypeError(f"{step} is no step. The kinds are: {' '.join(KINDS)}")
    return text.split()


def newest_postgresql() -> Path | None:
    if given := os.environ.get("STRONGROOM_PG_BIN"):
        return Path(given)
    return max(Path("/usr/lib/postgresql").glob("*/bin"), key=lambda it: float(it.parent.name), default=None)


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="walk", description=__doc__)
    parser.add_argument("--program", type=Path, default=shutil.which("strongroom"), help="default: the one in PATH")
    parser.add_argument("--postgresql", type=Path, default=newest_postgresql(), help="the directory with initdb")
    parser.add_argument("--seeds", type=seeds, help="seeds and ranges, such as 7,20-50 (default: 1)")
    parser.add_argument("--steps", type=int, default=30, help="the length of each walk (default: 30)")
    parser.add_argument("--replay", type=steps, action="append", default=[], help="repeat these steps")
    parser.add_argument("--jobs", type=int, default=os.cpu_count(), help="walks at a time (default: one for each core)")
    parser.add_argument("--no-shrink", action="store_true", help="report a failure with all its steps")
    options = parser.parse_args()
    if options.program is None or not os.access(options.program, os.X_OK):
        parser.error("the program strongroom was not found: give its path with --program")
    if options.postgresql is None or not (options.postgresql / "initdb").exists():
        parser.error("PostgreSQL's initdb was not found: install the server, or give its directory with --postgresql")
    if not any(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1")) or not shutil.which("ip"):
        parser.error("install the packages faketime and iproute2")
    if subprocess.run([*ISOLATE, "ip", "link", "add", "bridge0", "type", "bridge"], check=False).returncode:
        parser.error("this host allows no user namespace with a network: use one that does, and util-linux 2.38")
    return options


def run(order: Order, keeps_failure: bool = True) -> tuple[Report, Path]:
    directory = Path(tempfile.mkdtemp(prefix=f"walk-{order.seed}-"))
    command = [*ISOLATE, sys.executable, "-B", "-m", "walk.walker"]
    text = json.dumps(asdict(replace(order, directory=str(directory))))
    with (directory / "walk.log").open("w") as log:
        package = Path(__file__).parent.parent
        ran = subprocess.run(
            command, input=text, cwd=package, stdout=subprocess.PIPE, stderr=log, text=True, check=False
        )
    report = Report(rule="walk", message=(directory / "walk.log").read_text()[-2000:])
    if ran.returncode == 0:
        report = Report(**json.loads(ran.stdout))
    if report.rule is None or not keeps_failure:
        shutil.rmtree(directory, ignore_errors=True)
    return report, directory


def shrunk(order: Order, failure: Report, jobs: int) -> Report:
    """The shortest walk that is found to break the same rule."""
    found = [failure]

    def first_failing(candidates: list[list[str]]) -> list[str] | None:
        with ThreadPoolExecutor(jobs) as pool:
            for at in range(0, len(candidates), jobs):
                orders = [replace(order, replay=it) for it in candidates[at : at + jobs]]
                for report, _ in pool.map(lambda it: run(it, keeps_failure=False), orders):
                    if report.rule == failure.rule:
                        found.append(report)
                        return report.steps
        return None

    shrink(failure.steps, first_failing)
    return found[-1]


def main() -> int:
    options = parse_arguments()
    program, postgresql = str(options.program.resolve()), str(options.postgresql.resolve())
    chosen = options.seeds or ([] if options.replay else [1])
    orders = [Order(program, postgresql, "", seed, options.steps) for seed in chosen]
    orders += [Order(program, postgresql, "", 0, len(it), it) for it in options.replay]

    met: set[pairs.Pair] = set()

    def run_and_print(order: Order) -> Report:
        report, directory = run(replace(order, met=list(met)))
        met.update({(first, second) for first, second in report.pairs})
        verdict = f"FAILED, see {directory}\n{report.message}" if report.rule else "passed"
        lines = [f"{order.name}: {len(report.done)} of {len(report.steps)} steps done: {verdict}"]
        print(*lines, *(f"  refused: {it[:300]!r}" for it in report.refusals), sep="\n", flush=True)
        return report

    with ThreadPoolExecutor(options.jobs) as pool:
        reports = list(pool.map(run_and_print, orders))
    covered, possible = pairs.coverage(KINDS, met)
    kinds = {kind for it in reports for kind in it.done}
    print(f"{sum(len(it.done) for it in reports)} steps of {len(kinds)} of {len(KINDS)} kinds were done.")
    print(f"{covered} of {possible} ordered pairs have met ({covered / possible:.0%}).", flush=True)
    for order, report in zip(orders, reports, strict=True):
        if report.rule not in (None, "walk"):
            report = report if options.no_shrink or order.replay else shrunk(order, report, options.jobs)
            print(f"\n{order.name}, after the set-up:", *report.transcript[-200:], report.message, sep="\n")
            print(f"To repeat it: just walk --replay '{' '.join(report.steps)}'", flush=True)
    return int(any(it.rule for it in reports))


sys.exit(main())
