"""The steps that are an operator's commands.

A restriction enters the model once its command has succeeded. It leaves the model before the command that lifts it,
which may take effect although it fails.
"""

import shutil
from pathlib import Path
from random import Random

from . import runbooks
from .checks import ask, keyring_copy, read_as_thief, repositories_of_busy
from .cluster import FAULTS_FOUND, Host, RefusedError, required
from .healing import afflict, heal
from .model import PEOPLE, SOURCES, WINDOW_DAYS, Erasure
from .steps import step
from .world import World

# Erasures and key changes wait for every host's confirmation. The next steps should also meet unconfirmed ones.
SHORT_WAIT = "--timeout 8s"


def can_back_up(world: World) -> bool:
    return world.agent.is_available


def available(world: World, dice: Random) -> Host:
    return dice.choice([it for it in world.cluster.hosts if it.is_available])


def back_up(world: World, arguments: str) -> None:
    world.cluster.run(f"backup {arguments} --timeout 40s")


@step(can_back_up)
def backup(world: World, dice: Random) -> None:
    back_up(world, dice.choice(SOURCES))


@step(can_back_up)
def backup_full(world: World, dice: Random) -> None:
    back_up(world, f"{dice.choice(SOURCES)} --full")


@step(can_back_up)
def backup_set(world: World, _: Random) -> None:
    back_up(world, "--set app")


@step()
def verify(world: World, dice: Random) -> None:
    result = world.cluster.attempt(f"verify {dice.choice(SOURCES)}@latest --read-data {world.key}")
    if result.code != FAULTS_FOUND or not world.has("damage"):
        required(result)


@step()
def drill(world: World, dice: Random) -> None:
    runbooks.drill(world, dice.choice(SOURCES))


@step()
def bundle(world: World, _: Random) -> None:
    shutil.rmtree(world.directory / "bundle", ignore_errors=True)
    world.cluster.run(f"bundle create busy --output bundle --destination {world.agent.country}")
    required(world.cluster.local(world.agent, "bundle verify bundle"))


# ---- retention ----


@step()
def forget(world: World, _: Random) -> None:
    world.cluster.run("forget --yes")


def forget_snapshot(world: World, dice: Random) -> str:
    """Moves an older snapshot into the trash, and returns its source."""
    older = [(source, it["snapshot"]) for source in SOURCES for it in ask(world, f"snapshots {source}")[:-1]]
    older = [it for it in older if it[1] not in world.model.holds.values()]
    if not older:
        raise RefusedError("there is no snapshot to forget")
    source, snapshot = dice.choice(older)
    world.model.set_days.clear()
    world.model.set_point = None
    world.cluster.run(f"forget {snapshot} --yes")
    return source


@step()
def forget_one(world: World, dice: Random) -> None:
    forget_snapshot(world, dice)


@step()
def undo_forget(world: World, dice: Random) -> None:
    world.model.loosen_dates()
    if all(world.cluster.attempt(f"forget {source} --undo --yes").code for source in SOURCES):
        world.cluster.run(f"forget {forget_snapshot(world, dice)} --undo --yes")


@step()
def collect(world: World, dice: Random) -> None:
    world.model.loosen_dates()
    world.cluster.run(f"gc --trash-period {dice.choice(['1s', '1s', '72h'])} --yes")


@step(lambda world: world.model.daily > 3)
def shorten_retention(world: World, _: Random) -> None:
    # The next check withdraws the days that this rule no longer keeps.
    world.model.daily, world.model.summary = 3, None
    world.set_policy(f"--keep daily=3,days_min={WINDOW_DAYS}")
    world.begin("short retention")


@step(lambda world: world.model.daily == 3)
def lengthen_retention(world: World, _: Random) -> None:
    world.model.loosen_dates()
    world.set_policy(f"--keep daily=30,days_min={WINDOW_DAYS}")
    world.model.daily = 30
    world.end("short retention")


@step()
def hold(world: World, dice: Random) -> None:
    snapshot = dice.choice(ask(world, f"snapshots {dice.choice(SOURCES)}"))["snapshot"]
    world.model.loosen_dates()
    world.model.holds[world.cluster.run(f"hold add {snapshot} --reason walk --json").json()["hold"]] = snapshot
    world.begin("hold")


@step(lambda world: world.model.holds)
def release_holds(world: World, _: Random) -> None:
    while world.model.holds:
        world.cluster.run(f"hold release {world.model.holds.popitem()[0]} --reason walk --yes")
    world.end("hold")


# ---- restrictions ----


@step(lambda world: len(world.model.erasures) < len(PEOPLE))
def erase_person(world: World, _: Random) -> None:
    person = PEOPLE[len(world.model.erasures)]
    world.cluster.run(f"erasure add busy person:{person} --reason walk --yes {world.key} {SHORT_WAIT}")
    world.application.commit("busy", f"delete from person where id = {person}")
    world.model.erasures.append(Erasure(person, deleted=world.clock.now()))


@step()
def revoke_key(world: World, _: Random) -> None:
    cluster, old, new = world.cluster, str(world.cluster.key), f"key-{world.number()}.key"
    depots = [it for it in repositories_of_busy(world, ask(world, "status")) if it[0] is not world.victim]
    if depots:
        shutil.copytree(depots[0][1] / "keys", keyring_copy(world, old), dirs_exist_ok=True)
    if not any(read_as_thief(world, old, *it) is not None for it in depots):
        raise RefusedError("the key reads nothing before its revocation, so a check would prove nothing")
    cluster.run(f"key rotate {new} --create --key {old} --keyring milan/domain.keyring {SHORT_WAIT}")
    cluster.key = Path(new)
    cluster.persist(f"key revoke {old} --key {new} --yes {SHORT_WAIT}")
    world.model.revoked[old] = None


@step(lambda world: world.model.forbidden is None)
def forbid_country(world: World, dice: Random) -> None:
    host = dice.choice([world.standby, world.cluster.milan])
    if world.has("damage") or world.has("inactive depot"):
        afflict(world, host)
    world.set_policy(f"--forbidden {host.country} --standby none")
    world.model.forbidden = host.country
    world.begin("forbidden")


@step(lambda world: world.model.forbidden)
def allow_country(world: World, _: Random) -> None:
    world.model.forbidden, world.model.is_cleared = None, False
    world.set_policy("--forbidden none")
    world.end("forbidden")


# ---- schedules ----


@step(lambda world: not world.has("paused"))
def pause(world: World, dice: Random) -> None:
    world.begin("paused")
    world.cluster.run(f"schedule pause {dice.choice(SOURCES)}")


@step(lambda world: world.has("paused"))
def resume(world: World, _: Random) -> None:
    for source in SOURCES:
        world.cluster.run(f"schedule resume {source}")
    world.end("paused")


@step(can_back_up)
def restart_journal(world: World, dice: Random) -> None:
    source = dice.choice(SOURCES)
    world.cluster.run(f"source set {source} --no-continuous --yes")
    # Only a connected agent starts a journal. One that was put back to an old image may need a new certificate first.
    runbooks.renew_if_locked_out(world, world.agent)
    world.cluster.insist_on(f"source set {source} --continuous --rpo 1m --every 1h --yes")


# ---- hosts ----


@step()
def transfer_leadership(world: World, dice: Random) -> None:
    world.cluster.run(f"coordinator transfer {available(world, dice).name}")


@step(lambda world: not world.has("inactive depot"))
def drain_depot(world: World, dice: Random) -> None:
    host = afflict(world, world.victim or dice.choice(world.cluster.hosts))
    world.cluster.run(f"depot drain {host.name} --yes")
    world.begin("inactive depot")


@step(lambda world: not world.has("inactive depot"))
def mark_depot_lost(world: World, dice: Random) -> None:
    host = afflict(world, world.victim or dice.choice(world.cluster.hosts))
    world.cluster.run(f"depot mark-lost {host.name} --yes")
    world.begin("inactive depot")


@step()
def scrub(world: World, dice: Random) -> None:
    host = available(world, dice)
    world.cluster.local(host, f"depot scrub {host.name}")


@step(lambda world: not world.has("outage"))
def replace_member(world: World, dice: Random) -> None:
    runbooks.replace_member(world, afflict(world, world.victim or dice.choice(world.cluster.hosts)))


@step()
def back_up_state(world: World, _: Random) -> None:
    runbooks.back_up_state(world)


@step(lambda world: "state" in world.saved)
def recover_coordinator(world: World, _: Random) -> None:
    heal(world)
    model = world.model
    model.loosen_dates()
    model.recoverable.clear()
    now, plans = world.clock.now(), ask(world, "forget --plan")["sources"]
    model.recoveries[now] = {it["snapshot"] for plan in plans for it in plan["snapshots"] + plan["trash"]}
    runbooks.recover_coordinator(world)
    world.saved.discard("state")
    # A recovery keeps the stricter rule, so the operator repeats what was loosened since the backup.
    for source in SOURCES:
        for depot in ask(world, f"policy explain {source}")["depots"]:
            if not depot["allowed"] and depot["jurisdiction"] != model.forbidden:
                world.cluster.insist_on(f"source set {source} --forbidden {model.forbidden or 'none'} --yes")
    for it in ask(world, "hold ls"):
        if it["hold"] not in model.holds:
            world.cluster.insist_on(f"hold release {it['hold']} --reason walk --yes")
    for depot in ask(world, "status")["depots"]:
        if depot["state"] != "active":
            world.cluster.insist_on(f"depot activate {depot['name']} --yes")
    world.begin("paused")
    heal(world)


@step(lambda world: world.victim or world.has("paused"))
def heal_all(world: World, _: Random) -> None:
    heal(world)
