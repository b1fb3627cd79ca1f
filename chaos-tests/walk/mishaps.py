"""The steps that happen to the hosts, the database and the clock."""

import shutil
import signal
import subprocess
from pathlib import Path
from random import Random

from .checks import ask
from .cluster import Host, RefusedError, holds_within
from .database import FILL_ASSETS, url
from .healing import afflict, heal
from .machines import Machine
from .model import DAY, SOURCES, WINDOW_DAYS, ViolationError
from .runbooks import member_data
from .steps import step
from .world import World


def victim(world: World, dice: Random, hosts: list[Host] | None = None) -> Host:
    """Mostly the host that already has a mishap, so that the two meet."""
    hosts = hosts or world.cluster.hosts
    host = dice.choice(hosts)
    return afflict(world, world.victim if world.victim and world.victim in hosts and dice.random() < 0.8 else host)


def are_all_up(world: World) -> bool:
    return not world.has("outage")


# ---- outages ----


@step(are_all_up)
def crash(world: World, dice: Random) -> None:
    world.cluster.stop(victim(world, dice), signal.SIGKILL)
    world.begin("outage")


@step(are_all_up)
def lose_agent_and_leader(world: World, _: Random) -> None:
    host = afflict(world, world.agent)
    world.cluster.attempt(f"coordinator transfer {host.name}")
    world.cluster.stop(host, signal.SIGKILL)
    world.begin("outage")


@step(are_all_up)
def freeze(world: World, dice: Random) -> None:
    world.cluster.freeze(victim(world, dice))
    world.begin("outage")


@step(are_all_up)
def partition(world: World, dice: Random) -> None:
    world.cluster.cut_off(victim(world, dice))
    world.begin("outage")


@step(lambda world: world.has("outage"))
def end_outage(world: World, _: Random) -> None:
    for host in world.cluster.hosts:
        world.cluster.bring_back(host)
    world.end("outage")


@step()
def restart(world: World, dice: Random) -> None:
    host = dice.choice([it for it in world.cluster.hosts if it.is_available])
    world.cluster.stop(host)
    world.cluster.start(host)


@step()
def power_cut(world: World, dice: Random) -> None:
    for host in world.cluster.hosts:
        world.cluster.stop(host, signal.SIGKILL)
    end_outage(world, dice)


@step(are_all_up)
def new_address(world: World, dice: Random) -> None:
    cluster, host = world.cluster, victim(world, dice)
    old, new = host.machine.address, f"10.0.0.{20 + world.number() % 200}"
    cluster.stop(host)
    cluster.note(f"# {host.name} moves from {old} to {new}, also in `advertise` of each config.toml")
    host.machine.change_address(new)
    for file in (host.role(it) / "config.toml" for it in ("coordinator", "depot")):
        file.write_text(file.read_text().replace(f'advertise = "{old}:', f'advertise = "{new}:'))
    world.saved.clear()
    cluster.start(host)


@step(lambda world: world.cluster.paris.is_available and world.agent is not world.cluster.paris)
def clone_agent(world: World, _: Random) -> None:
    cluster, directory = world.cluster, world.directory / "clone"
    cluster.note("# a copy of the agent's directory in paris runs on another machine for a while")
    shutil.rmtree(directory, ignore_errors=True)
    shutil.copytree(cluster.paris.role("agent"), directory)
    machine = Machine(f"10.0.0.{221 + world.number() % 30}")
    command = [*machine.prefix, str(cluster.program), "agent", "run", str(directory)]
    with (world.directory / "clone.log").open("a") as log:
        clone = subprocess.Popen(command, env=world.clock.environment, stdout=log, stderr=log)
    is_reported = holds_within(90, lambda: any("clone" in it["kind"] for it in ask(world, "status")["findings"]))
    clone.kill()
    clone.wait()
    machine.remove()
    if not is_reported:
        raise ViolationError("clone", "two agents with one identity have run for 90 s, and `status` reports none")


# ---- damage ----


def stored_file(world: World, dice: Random, pattern: str) -> Path:
    """A file that can be repaired. A new snapshot may still have only one copy, and `status` then promises no more."""
    hosts = world.cluster.hosts
    host = victim(world, dice, [it for it in hosts if it.stored(pattern)])
    elsewhere = {file.parts[-2:] for other in hosts if other is not host for file in other.stored(pattern)}
    files = [it for it in host.stored(pattern) if it.suffix == ".keyring" or it.parts[-2:] in elsewhere]
    if not files:
        raise RefusedError(f"that depot has no {pattern} with a second copy")
    world.begin("damage")
    return dice.choice(files)


def corrupt(world: World, file: Path, at: float) -> None:
    world.cluster.note(f"# 32 bytes of {file.relative_to(world.directory)} are changed")
    content = bytearray(file.read_bytes())
    start = int(len(content) * at)
    # An inversion would repair a file that is hit twice.
    content[start : start + 32] = bytes((it + 1) % 256 for it in content[start : start + 32])
    file.chmod(0o600)
    file.write_bytes(content)
    world.corrupted[file] = bytes(content)


def delete(world: World, path: Path) -> None:
    world.cluster.note(f"# {path.relative_to(world.directory)} is deleted")
    if path.is_dir():
        shutil.rmtree(path)
    path.unlink(missing_ok=True)


@step()
def corrupt_pack(world: World, dice: Random) -> None:
    corrupt(world, stored_file(world, dice, "packs/*/*.pack"), 0.25)


@step()
def corrupt_manifest(world: World, dice: Random) -> None:
    corrupt(world, stored_file(world, dice, "manifests/*/*.manifest"), dice.random() * 0.9)


@step()
def corrupt_segment(world: World, dice: Random) -> None:
    corrupt(world, stored_file(world, dice, "journal/*/*.segment"), 0.5)


@step()
def lose_file(world: World, dice: Random) -> None:
    file = stored_file(world, dice, dice.choice(["packs/*/*.pack", "manifests/*/*.manifest", "keys/*.keyring"]))
    delete(world, file)
    world.corrupted[file] = None


def while_stopped(world: World, host: Host) -> bool:
    """Stops a host, and returns whether it was running."""
    was_running = host.process is not None and not host.is_frozen
    world.cluster.stop(host, signal.SIGKILL)
    return was_running


@step()
def lose_cache(world: World, _: Random) -> None:
    host = afflict(world, world.agent)
    was_running = while_stopped(world, host)
    delete(world, (host.directory if host.is_first else host.role("agent")) / "cache")
    if was_running:
        world.cluster.start(host)


@step(are_all_up)
def corrupt_member(world: World, dice: Random) -> None:
    host = victim(world, dice)
    while_stopped(world, host)
    for file in sorted(member_data(host).glob("log/*.seg")):
        delete(world, file)
    world.cluster.start(host)


# ---- earlier copies ----


@step()
def take_images(world: World, _: Random) -> None:
    world.cluster.note("# each host's disk and the database's are copied")
    images = world.directory / "images"
    shutil.rmtree(images, ignore_errors=True)
    for host in world.cluster.hosts:
        is_running = host.process is not None and not host.is_frozen
        if host.process is not None:
            host.process.send_signal(signal.SIGSTOP)
        shutil.copytree(host.directory, images / host.name, symlinks=True)
        if host.process is not None and is_running:
            host.process.send_signal(signal.SIGCONT)
    with world.application.lock:
        world.server.take_image(images / "postgresql")
        for history in world.model.histories.values():
            history.imaged = history.states[-1]
    world.saved.add("images")


def has_images(world: World) -> bool:
    return "images" in world.saved


def put_back(world: World, host: Host, paths: list[Path]) -> None:
    was_running = while_stopped(world, host)
    for path in paths:
        relative = path.relative_to(world.directory)
        world.cluster.note(f"# {relative} is put back to its copy")
        shutil.rmtree(path, ignore_errors=True)
        if (image := world.directory / "images" / relative).exists():
            shutil.copytree(image, path, symlinks=True)
    world.begin("image")
    if was_running:
        world.cluster.start(host)


@step(has_images)
def put_back_depot(world: World, dice: Random) -> None:
    host = victim(world, dice)
    if has_images(world):
        put_back(world, host, sorted({host.role("depot"), host.directory / "depot"}))
        world.begin("damage")


@step(has_images)
def put_back_agent(world: World, _: Random) -> None:
    host = afflict(world, world.agent)
    others = [host.directory / it for it in ("cache", "spool", "state/agent")] if host.is_first else []
    if has_images(world):
        put_back(world, host, [host.role("agent"), *others])


@step(has_images)
def put_back_member(world: World, dice: Random) -> None:
    host = victim(world, dice)
    if has_images(world):
        put_back(world, host, [member_data(host)])
        world.begin("earlier member")


# ---- the database ----


@step(has_images)
def put_back_database(world: World, dice: Random) -> None:
    world.cluster.note("# the database's disk is put back to its copy")
    with world.application.lock:
        since, position = world.clock.now(), world.server.position()
        world.server.put_back(world.directory / "images/postgresql")
        if dice.random() < 0.7:
            world.cluster.note("# other work takes its log beyond the former position")
            world.server.write_log_beyond(position)
        for history in world.model.histories.values():
            history.put_back(since)
        world.continue_in_new_database(since)


@step()
def switch_over(world: World, _: Random) -> None:
    world.cluster.note("# a replica of the database is promoted, and takes its address")
    with world.application.lock:
        world.server.switch_over()


@step()
def crash_database(world: World, _: Random) -> None:
    world.cluster.note("# the database crashes, and starts again")
    with world.application.lock:
        world.server.stop("immediate")
        world.server.start()


def execute(world: World, source: str, statements: str) -> None:
    world.cluster.note(f"# in {source}: {statements}")
    world.application.commit(source, statements)


@step()
def migrate(world: World, dice: Random) -> None:
    change = "alter table device drop column if exists extra; alter table device add column extra int default 1"
    execute(world, dice.choice(SOURCES), dice.choice([change, "create index on ci (version)"]))


@step()
def edit_idle(world: World, _: Random) -> None:
    world.cluster.note("# the idle source has one commit")
    world.application.edit("idle")


@step(lambda world: not world.has("accident") and world.agent.is_available)
def accident(world: World, _: Random) -> None:
    execute(world, "busy", FILL_ASSETS)
    world.cluster.run("backup busy --timeout 40s")
    execute(world, "busy", "delete from asset")
    world.begin("accident")
    world.cluster.run("backup busy --timeout 40s")


@step(lambda world: world.has("accident"))
def repair_accident(world: World, _: Random) -> None:
    world.end("accident")
    database = url("restore", world.application.databases["busy"])
    before = next((it for it in reversed(ask(world, "snapshots busy")) if it["records"] > 150), None)
    if before is None:
        raise RefusedError("retention has deleted the state before the accident")
    world.cluster.run(f"restore {before['snapshot']} --class asset --to {database} --yes {world.key}")


# ---- time ----


def advance(world: World, seconds: int) -> None:
    world.cluster.note(f"# the wall clock advances by {seconds / 3600:g} hours")
    with world.application.lock:
        world.model.doubt(world.clock.now(), world.clock.now() + seconds)
        world.clock.advance(seconds)


@step()
def hours_pass(world: World, _: Random) -> None:
    advance(world, 5 * 3600)


@step()
def days_pass(world: World, dice: Random) -> None:
    advance(world, dice.choice([1, WINDOW_DAYS + 2]) * DAY)


@step()
def months_pass(world: World, dice: Random) -> None:
    heal(world)
    for host in world.cluster.hosts:
        world.cluster.stop(host)
    advance(world, 62 * DAY)
    end_outage(world, dice)
