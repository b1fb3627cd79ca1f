"""Compares the installation with the model after each step."""

import json
import re
import shutil
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from random import Random
from typing import Any

from .cluster import Host, RefusedError, Result, format_time, holds_within, parse_time
from .database import DIGEST, SCRATCH_PORT, url
from .model import DAY, OMITTED_SECRET, SOURCES, TIME_ERROR, WINDOW_DAYS, SetSnapshot, ViolationError, person_name
from .world import World

# How long a read may fail after a mishap, while the cluster notices it and elects a leader.
OUTAGE_SECONDS = 90
NO_SUCH_POINT = "SR0127"
DATA_SUFFIXES = (".pack", ".segment", ".manifest", ".tree")
# Whether a restore may fail. Retention can withdraw a promise between the question and the restore.
Excuse = Callable[[Result], bool]


def check_all(world: World, dice: Random) -> None:
    require_running(world)
    status = ask_status(world)
    journals = {it["name"]: it.get("journal") for it in status["sources"]}
    note_promises(world, journals)
    check_one_promise(world, journals, dice)
    check_residency(world)
    check_revoked_keys(world, status, dice)
    # The listings are read again only if the sources' sizes or windows, or the day, show that they may have changed.
    summary = [(it["retention"], (it.get("journal") or {}).get("recoverable_from")) for it in status["sources"]]
    if world.model.summary != (current := (world.clock.now() // DAY, summary)):
        world.model.summary = current
        check_retention(world)


def require_running(world: World) -> None:
    for host in world.cluster.hosts:
        if host.process is not None and host.process.poll() is not None:
            log = (world.directory / f"{host.name}.log").read_text()[-600:]
            raise ViolationError("exit", f"`up` in {host.name} has ended with {host.process.returncode}: {log}")


def ask(world: World, line: str) -> Any:
    answers: list[Any] = []

    def is_answered() -> bool:
        require_running(world)
        try:
            answers.append(world.cluster.query(line))
        except RefusedError as refusal:
            answers.append(refusal)
        return not isinstance(answers[-1], RefusedError)

    if not holds_within(OUTAGE_SECONDS, is_answered):
        raise ViolationError("answer", str(answers[-1]))
    return answers[-1]


def ask_status(world: World, options: str = "") -> Any:
    status = ask(world, f"status {options}")
    if any(it["kind"] == "clock_wrong" for it in status["findings"]):
        world.model.doubt(world.clock.now(), world.clock.now())
    return status


# ---- what is promised restores exactly ----


def is_promised(journal: Any, time: float) -> bool:
    """Whether a time is in the window of `status`, and in none of the gaps that it lists."""
    if not journal or not journal["recoverable_from"] or not journal["recoverable_until"]:
        return False
    gaps = [(parse_time(it["from"]), parse_time(it["until"]) if it["until"] else time) for it in journal["gaps"]]
    first = parse_time(journal["recoverable_from"])
    is_in_gap = any(start - TIME_ERROR <= time <= end + TIME_ERROR for start, end in gaps)
    return first + TIME_ERROR <= time <= parse_time(journal["recoverable_until"]) and not is_in_gap


def note_promises(world: World, journals: dict[str, Any]) -> None:
    model = world.model
    newest = {name: it["recoverable_until"] for name, it in journals.items() if it and it["recoverable_until"]}
    # For a few seconds after a step of all clocks, the agent dates its point by one time and the leader by the other.
    if not model.is_dated(world.clock.now()):
        return
    for source, text in newest.items():
        model.recoverable[source] = max(parse_time(text), model.recoverable.get(source, 0))
    common = min(map(parse_time, newest.values()), default=0)
    if all(is_promised(it, common) and not it["has_more_gaps"] for it in journals.values()):
        model.set_point = max(common, model.set_point or 0)


def restore(world: World, line: str, sources: tuple[str, ...], excuse: Excuse | None = None) -> Result:
    results: list[Result] = []

    def is_restored() -> bool:
        for source in sources:
            # Only after a failure does the restore create the database.
            (world.scratch.drop if results else world.scratch.empty)(f"restored_{source}")
        results.append(world.cluster.attempt(f"restore {line} {world.key} --loaders 1 --yes", is_check=True))
        if results[-1].code != 0 and excuse is not None and excuse(results[-1]):
            return True
        # After a step of the clock, even a depot that is running is out of reach until it has renewed its certificate.
        # If that hits both depots with the history, the restore warns, and sees only a substitute's part of it.
        if "has not yet copied" in results[-1].err and not world.model.is_dated(world.clock.now()):
            return False
        # A depot that was put back may need a person to renew its certificate.
        running = [it for it in world.cluster.hosts if it.is_available]
        needed = [it for it in running if it is not world.victim or not world.has("image")]
        return results[-1].code == 0 and not any(f"depot {it.name} was not read" in results[-1].err for it in needed)

    if not holds_within(OUTAGE_SECONDS, is_restored):
        raise ViolationError("restore", str(results[-1]))
    return results[-1]


def target(source: str) -> str:
    return url("restore", f"restored_{source}", SCRATCH_PORT)


def require_state(world: World, source: str, database: str, period: tuple[float, float], what: str) -> None:
    """Requires a state that the source had in a period, without erased names and without the omitted secret."""
    others = "select string_agg(name, ' ') from person; select string_agg(device::text, ' ') from device"
    server = world.scratch if database.startswith("restored_") else world.server
    digest, _, text = server.sql(database, DIGEST + others).partition("\n")
    history = world.model.histories[source]
    if digest not in history.between(*period):
        found = history.describe(digest, period[0])
        raise ViolationError("state", f"{what} gave {source} {found}, for {format_time(period[0])}")
    if OMITTED_SECRET in text:
        raise ViolationError("secret", f"{what} gave a column that the profile omits")
    if source == "busy" and any(person_name(it.person) in text for it in world.model.erasures):
        raise ViolationError("erasure", f"{what} gave an erased name")


def check_restore(
    world: World, source: str, selector: str, period: tuple[float, float], excuse: Excuse | None = None
) -> bool:
    result = restore(world, f"{selector} --to {target(source)}", (source,), excuse)
    if result.code == 0:
        require_state(world, source, f"restored_{source}", period, f"`{result.line}`")
    return result.code == 0


def check_one_promise(world: World, journals: dict[str, Any], dice: Random) -> None:
    """Restores the set's newest point, the busy source's, an earlier point, or a snapshot."""
    model, source, number = world.model, dice.choice(["busy", "busy", "idle"]), dice.random()
    # What the agent's site has not sent is lost with it, so the newest points matter most while it is away.
    if not world.agent.is_available:
        number *= 0.6
    if number < 0.25 and model.set_point is not None:
        targets = " ".join(f"--to {member}={target(member)}" for member in SOURCES)
        result = restore(world, f"--set app --at latest {targets}", SOURCES)
        for member in SOURCES:
            require_state(world, member, f"restored_{member}", (model.set_point, float("inf")), f"`{result.line}`")
    elif number < 0.5 and "busy" in model.recoverable:
        check_restore(world, "busy", "busy --at latest", (model.recoverable["busy"], float("inf")))
    elif number > 0.8 or not check_earlier_point(world, source, journals[source], dice):
        check_snapshot(world, source, dice)


def check_earlier_point(world: World, source: str, journal: Any, dice: Random) -> bool:
    times = [state.end + 0.5 for state in world.model.histories["busy"].states]
    times = [time for time in times if is_promised(journal, time) and world.model.is_dated(time)]
    if not times:
        return False
    time = Random(dice.random()).choice(times)

    def has_expired() -> bool:
        current = next(it["journal"] for it in ask_status(world)["sources"] if it["name"] == source)
        first = current and current["recoverable_from"]
        return bool(first) and time < min(parse_time(first), world.clock.now() - WINDOW_DAYS * DAY)

    def lacks_point(result: Result) -> bool:
        return NO_SUCH_POINT in result.err and (journal["has_more_gaps"] or has_expired())

    return check_restore(world, source, f"{source} --at {format_time(time)}", (time, time), lacks_point)


def list_snapshots(world: World, source: str = "") -> list[Any]:
    """The snapshots of one source, or of both."""
    snapshots = list(ask(world, f"snapshots {source}"))
    for it in snapshots:
        world.model.listed.setdefault(it["snapshot"], world.clock.now())
    return snapshots


def check_snapshot(world: World, source: str, dice: Random) -> None:
    protected = [it for it in list_snapshots(world, source) if it["protected"] and it["complete"]]
    model = world.model
    protected = [it for it in protected if model.is_dated(parse_time(it["started"]))]
    protected = [it for it in protected if model.is_dated(model.listed[it["snapshot"]])]
    if protected:
        snapshot = Random(dice.random()).choice(protected)
        # Its view opens once the other member of the set is ready.
        started = parse_time(snapshot["started"])

        def has_expired(_: Result) -> bool:
            is_old = started < world.clock.now() - WINDOW_DAYS * DAY
            return is_old and all(it["snapshot"] != snapshot["snapshot"] for it in list_snapshots(world, source))

        check_restore(world, source, snapshot["snapshot"], (started, started + 15), has_expired)


# ---- restrictions hold ----


def data_files(host: Host) -> list[Path]:
    return [it for it in host.directory.rglob("*") if it.suffix in DATA_SUFFIXES or it.parent.name == "journal"]


def is_reported_clear(world: World) -> bool:
    for source in SOURCES:
        placement = ask(world, f"placement {source}")
        places = [it for it in placement["copies"] if not it["removed"]] + placement["former_agents"]
        if placement["forbidden_depots"] or any(it["jurisdiction"] == world.model.forbidden for it in places):
            return False
    return True


def check_residency(world: World) -> None:
    model = world.model
    # A directory that was put back brings its files with it. They must be gone once the cluster has healed.
    if model.forbidden is None or world.has("image"):
        return
    model.is_cleared = model.is_cleared or is_reported_clear(world)
    host = next(it for it in world.cluster.hosts if it.country == model.forbidden)
    if model.is_cleared and (files := [it for it in data_files(host) if it.is_file()]):
        raise ViolationError("residency", f"`placement` has reported {host.name} as cleared, but it has {files[0]}")


def keyring_copy(world: World, key: str) -> Path:
    return world.directory / f"{key}.keyrings"


def repositories_of_busy(world: World, status: Any) -> list[tuple[Host, Path]]:
    source = next(it["source"] for it in status["sources"] if it["name"] == "busy")
    every = [(host, repository) for host in world.cluster.hosts for repository in host.repositories()]
    return [(host, repository) for host, repository in every if any(repository.glob(f"manifests/{source}/*"))]


def read_as_thief(world: World, key: str, host: Host, repository: Path) -> float | None:
    """The newest commit that a key and its old keyring read from a copy of a depot."""
    stolen = world.directory / "stolen"
    shutil.rmtree(stolen, ignore_errors=True)
    with suppress(shutil.Error, FileNotFoundError):
        shutil.copytree(repository, stolen, ignore=shutil.ignore_patterns("keys"))
    shutil.copytree(keyring_copy(world, key), stolen / "keys")
    line = f"rescue --depot stolen --key {key} --trust-keyring --source busy --format jsonl --class ci"
    records = re.findall(r"^{.*", world.cluster.local(host, line, is_check=True).out, re.MULTILINE)
    return max((float(json.loads(it)["fields"]["written"]) for it in records), default=None)


def check_revoked_keys(world: World, status: Any, dice: Random) -> None:
    revoked, depots = world.model.revoked, repositories_of_busy(world, status)
    is_pending = any(it["kind"] == "revocation_pending" for it in status["findings"])
    for key in list(revoked)[-1:]:
        if (since := revoked[key]) is None:
            revoked[key] = None if is_pending else world.clock.now()
        elif depots and (newest := read_as_thief(world, key, *dice.choice(depots))) is not None and newest > since:
            raise ViolationError("revocation", f"{key} reads a commit of {newest - since:.0f} s after its revocation")


# ---- dates hold ----


def check_retention(world: World) -> None:
    model = world.model
    listed = {it["snapshot"]: it for it in list_snapshots(world)}
    for hold, snapshot in model.holds.items():
        if snapshot not in listed:
            raise ViolationError("hold", f"the snapshot {snapshot} of the hold {hold} is gone")
    kept: set[int] = set()
    for it in ask(world, f"set ls app {world.key}")[0]["snapshots"]:
        if it["complete"]:
            members = tuple(member["snapshot"] for member in it["members"])
            found = SetSnapshot(members, parse_time(it["window"]["lo"]), parse_time(it["window"]["hi"]))
            if not model.is_one_capture(model.set_snapshots.setdefault(it["id"], found), found):
                raise ViolationError("set", f"the snapshot {it['id']} of the set has other members than before")
            days = found.days([parse_time(listed[member]["started"]) for member in members if member in listed])
            kept |= days
            if len(days) == 1 and all(listed.get(member, {}).get("protected") for member in members):
                model.set_days |= days
    oldest = int(world.clock.now() // DAY) - model.daily + 2
    model.set_days = {day for day in model.set_days if day >= oldest}
    # Without all hosts, the set's manifests may be out of reach.
    if (lost := model.set_days - kept) and world.victim is None:
        date = format_time(min(lost) * DAY)[:10]
        raise ViolationError("set", f"daily={model.daily} has kept no snapshot of the set for {date}")
    if any(it.promised is None for it in model.erasures):
        dates = {it["records"][0]: it["expires"] for it in ask(world, f"erasure ls busy {world.key}") if it["records"]}
        for erasure in model.erasures:
            if erasure.promised is None and (expires := dates.get(f"public.person:{erasure.person}")):
                erasure.promised = parse_time(expires)


def check_expiry(world: World) -> None:
    """In a healthy cluster, no snapshot has an erased person after the promised date."""
    now = world.clock.now()
    due = [it for it in world.model.erasures if it.promised is not None and it.promised < now]
    if not due:
        return
    world.cluster.run("forget --yes")
    times = [parse_time(it["started"]) for it in ask(world, "snapshots busy")]
    # The date assumes regular backups. After a jump of the clock, the snapshot before the recovery window is older.
    before_window = [it for it in times if it < now - (WINDOW_DAYS + 1) * DAY][:-1]
    for erasure in due:
        if any(time < erasure.deleted for time in before_window):
            raise ViolationError("date", f"person {erasure.person} is still stored after the date of `erasure ls`")
