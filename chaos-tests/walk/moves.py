"""The steps that bring the sources to the other agent."""

import signal
from random import Random

from .checks import require_state
from .cluster import Host, required
from .database import url
from .healing import afflict, heal
from .model import SOURCES
from .steps import step
from .world import World


def may_move(world: World) -> bool:
    return world.standby.country != world.model.forbidden


def declare_standby(world: World) -> None:
    standby = world.standby
    world.set_policy(f"--standby {standby.name}")
    for source in SOURCES:
        login = url("restore", world.database(source, standby))
        required(world.cluster.local(standby, f"source set {source} --standby-url {login}"))


def continue_at(world: World, host: Host, since: float, oldest: dict[str, float]) -> None:
    """Checks the new databases, and points the application at them."""
    world.server.disconnect()
    for source in SOURCES:
        world.application.databases[source] = database = world.database(source, host)
        require_state(world, source, database, (oldest.get(source, 0), float("inf")), f"the move to {host.name}")
    world.agent = host
    # Neither a state backup nor an image knows the new agent.
    world.saved.clear()
    world.continue_in_new_database(since)
    world.cluster.insist_on("source set busy --standby none --yes")
    world.cluster.insist_on("source set idle --standby none --yes")
    kept = "select datname from pg_database where datname ~ '_(berlin|paris)_' and not exists "
    for name in world.server.sql(
        "postgres", kept + "(select from pg_replication_slots where database = datname)"
    ).split():
        world.server.drop(name)


@step(may_move)
def move(world: World, _: Random) -> None:
    if world.victim in (world.agent, world.standby) or world.has("paused"):
        heal(world)
    declare_standby(world)
    with world.application.lock:
        since = world.clock.now()
        options = f"--replace {world.key} {world.at_standby} --timeout 2m"
        world.cluster.run(f"source move busy {options} --plan", world.standby)
        for source in SOURCES:
            world.cluster.insist_on(f"source move {source} {options} --yes", world.standby)
        continue_at(world, world.standby, since, dict.fromkeys(SOURCES, since + 1))


@step(may_move)
def fail_over(world: World, dice: Random) -> None:
    cluster, lost = world.cluster, afflict(world, world.agent)
    declare_standby(world)
    if lost.is_available:
        world.begin("outage")
        if dice.random() < 0.5:
            cluster.stop(lost, signal.SIGKILL)
        else:
            cluster.cut_off(lost)
    line = f"failover run --region {lost.region} --replace {world.key} {world.at_standby} --timeout 2m"
    cluster.persist(f"{line} --plan", world.standby)
    with world.application.lock:
        since = world.clock.now()
        cluster.insist_on(f"{line} --yes", world.standby)
        continue_at(world, world.standby, since, world.model.recoverable)
