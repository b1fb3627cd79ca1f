"""Ends every mishap, and requires that the cluster heals: by itself, or by doing what `status` says."""

import re
import time
from contextlib import suppress
from pathlib import Path
from typing import Any

from . import runbooks
from .checks import ask, ask_status, check_expiry, data_files, is_reported_clear
from .cluster import Host, RefusedError, parse_time
from .model import SOURCES, ViolationError
from .world import World

HEALING_SECONDS = 300
# How long a finding may heal by itself before the operator acts, and how long an action may take to work.
REMEDY_SECONDS = 12
# These findings report a past event, and end after an hour or a day of running time.
REPORTS = ("commits_lost", "depot_flapping", "uploads_refused")
# The commands in a finding's next step that change something. The others only show details.
REMEDY = re.compile(r"strongroom ((?:forget|accept|backup|failover discard|schedule run) [^`.,;:()]*)")
# Findings with these remedies wait for a person's decision, and never heal by themselves.
DECISION = re.compile(r"strongroom (forget|accept|failover discard)")


def afflict(world: World, host: Host) -> Host:
    """Makes a host the only one with mishaps."""
    if world.victim not in (None, host):
        heal(world)
    world.victim = host
    return host


def heal(world: World) -> None:
    cluster, victim = world.cluster, world.victim
    cluster.note("# every mishap ends, and the cluster heals")
    for host in cluster.hosts:
        cluster.bring_back(host)
    try:
        if victim is not None and world.has("inactive depot"):
            cluster.persist(f"depot activate {victim.name} --yes")
        if world.has("paused"):
            for source in SOURCES:
                cluster.persist(f"schedule resume {source}")
        if victim is not None and world.has("damage"):
            # Otherwise the depot reads its files within 30 days of running time.
            cluster.local(victim, f"depot scrub {victim.name}")
        if victim is world.agent and world.has("image"):
            # Only a backup shows whether the agent lacks snapshots, and the next one may be an hour away.
            for source in SOURCES:
                cluster.attempt(f"backup {source} --timeout 40s")
        await_health(world)
    except RefusedError as refusal:
        raise ViolationError("remedy", str(refusal)) from None
    world.victim = None
    world.corrupted.clear()
    world.end("outage", "inactive depot", "paused", "damage", "image", "earlier member")
    check_expiry(world)
    if "state" not in world.saved:
        runbooks.back_up_state(world)


def lacks_repair(world: World, file: Path, corrupted: bytes | None) -> bool:
    """Whether a file is still damaged, although it is needed: neither a surplus copy nor an absorbed segment."""
    hosts, source = world.cluster.hosts, file.parent.name
    manifests = [it.stem for host in hosts for it in host.stored(f"manifests/{source}/*.manifest")]
    if file.suffix == ".segment" and not file.name.startswith(max(manifests, default="")):
        return False
    with suppress(FileNotFoundError):
        copies = [it for host in hosts for it in host.stored("/".join(file.parts[-3:])) if it != file]
        return (file.read_bytes() if file.exists() else None) == corrupted and len(copies) == 1
    return False


def unhealthy(world: World, status: Any) -> list[Any]:
    """The findings, and what else must be true before the next host may fail."""
    problems = [it for it in status["findings"] if it["kind"] not in REPORTS]
    # An agent without sources is no finding, but the next move needs it.
    absent = [it["name"] for it in status["agents"] if it["liveness"] != "up" and not it["sources"]]
    problems += [{"kind": "agent_down", "about": it, "message": "it is not up", "next": ""} for it in absent]
    texts = [f"{it['name']} is {it['part']}" for it in status["members"] if it["part"] != "voter"]
    texts += [
        f"depot {it['name']} is not ready" for it in status["depots"] if it["liveness"] != "up" or it["verifying"]
    ]
    for source in status["sources"]:
        if (journal := source.get("journal")) and journal["state"] != "following":
            texts.append(f"the journal of {source['name']} is {journal['state']}: {journal['reason']}")
    texts += [f"{file} is still damaged" for file, it in world.corrupted.items() if lacks_repair(world, file, it)]
    if not problems and not texts:
        snapshots = [it for it in ask(world, "snapshots") if it["snapshot"] not in world.model.discarded]
        lacking = [it for it in snapshots if not it["protected"]]
        texts += [f"snapshot {it['sequence']} of {it['source']} lacks copies" for it in lacking]
        for host in (it for it in world.cluster.hosts if it.country == world.model.forbidden):
            if not is_reported_clear(world) or any(it.is_file() for it in data_files(host)):
                texts.append(f"the forbidden host {host.name} has data")
    return problems + [{"kind": "unreported", "about": "", "message": it, "next": ""} for it in texts]


def await_health(world: World) -> None:
    start = time.monotonic()
    due: dict[tuple[str, str], float] = {}
    while problems := unhealthy(world, ask_status(world, world.key)):
        now = time.monotonic()
        if now - start > HEALING_SECONDS:
            lines = [f"{it['kind']}: {it['about']}: {it['message']} ({it['next']})" for it in problems]
            raise ViolationError("healing", "\n".join([f"after {HEALING_SECONDS} s:", *lines]))
        for finding in problems:
            key = (finding["kind"], finding["about"])
            if now >= due.setdefault(key, now + (0 if DECISION.search(finding["next"]) else REMEDY_SECONDS)):
                act(world, finding)
                # Other findings may have had the same cause.
                due = {other: max(it, time.monotonic() + 4) for other, it in due.items()}
                due[key] = time.monotonic() + 3 * REMEDY_SECONDS
        time.sleep(2)


def were_deleted(world: World, source: str) -> bool:
    """Whether the damaged snapshots are only in a recovered catalog, and were deleted after its backup."""
    damaged = [it for it in ask(world, f"snapshots {source}") if it["damaged"]]
    return bool(damaged) and all(world.model.was_deleted(it["snapshot"], parse_time(it["started"])) for it in damaged)


def note_unsent_snapshots(world: World, source: str) -> None:
    """The catalog still lists a snapshot whose agent was lost between its commit and the manifest's upload."""
    snapshots = ask(world, f"snapshots {source if source in SOURCES else ''}")
    world.model.discarded |= {it["snapshot"] for it in snapshots if not it["places"]}


def act(world: World, finding: Any) -> None:
    """Follows a finding's next step. None that gives up a stored snapshot is followed."""
    cluster, name, text = world.cluster, finding["about"].split(" ")[-1], finding["message"] + finding["next"]
    host = next((it for it in cluster.hosts if it.name == name), None)
    # Any other member that is running must rejoin by itself.
    was_put_back = finding["kind"] == "member_down" and world.has("earlier member")
    if host is not None and host is world.victim and ("Replace a member" in text or was_put_back):
        runbooks.replace_member(world, host)
    elif host is not None and finding["kind"] in ("agent_down", "depot_down"):
        runbooks.renew_if_locked_out(world, host)
    elif finding["kind"] == "drill_failed":
        with suppress(RefusedError):
            runbooks.drill(world, name)
    elif "source readopt" in text:
        note_unsent_snapshots(world, name)
        runbooks.readopt(world, name)
    elif (command := REMEDY.search(finding["next"])) and ("--damaged" not in command[1] or were_deleted(world, name)):
        line = command[1].strip()
        if line.startswith("failover"):
            note_unsent_snapshots(world, name)
            cluster.attempt(f"{line} {world.at_standby} --yes", world.standby)
        else:
            cluster.attempt(line if line.startswith(("backup", "schedule")) else f"{line} --yes")
