"""The manual's procedures that take several commands."""

import shutil
from pathlib import Path

from .cluster import MEMBER_PORT, Host, RefusedError, holds_within, required
from .database import SCRATCH_PORT, url
from .model import SOURCES
from .world import World


def member_data(host: Host) -> Path:
    return host.directory / "state/coordinator" if host.is_first else host.role("coordinator") / "data"


def put_member_in_place(world: World, recovered: Path) -> None:
    """See "Put the new member in place" in docs/runbooks/lost-quorum.md."""
    berlin = world.cluster.berlin
    world.cluster.note(f"# berlin: {recovered.name} replaces the member's directory")
    if not (recovered / "operator").exists():
        (berlin.role("coordinator") / "operator").rename(recovered / "operator")
    shutil.rmtree(berlin.role("coordinator"))
    shutil.rmtree(member_data(berlin))
    (recovered / "data").rename(member_data(berlin))
    (recovered / "data").symlink_to("../../state/coordinator")
    recovered.rename(berlin.role("coordinator"))


def member_options(host: Host) -> str:
    return f"--name {host.name} --listen 0.0.0.0:{MEMBER_PORT} --advertise {host.endpoint}"


def give_new_member(world: World, host: Host) -> None:
    """See "Replace a member" in docs/operations/coordinator.md. The host is stopped, and its old member is removed."""
    cluster = world.cluster
    world.saved.discard("images")
    subject = "--site berlin --name berlin" if host.is_first else f"--renew {host.name}"
    cluster.write_token(cluster.persist(f"token {subject} --roles coordinator --root-key root-key.pem"))
    if host.is_first:
        other = next(it for it in cluster.hosts if it.is_available)
        options = f"{member_options(host)} --token-file token --endpoint {other.endpoint}"
        required(cluster.local(host, f"coordinator join berlin/recovered {options}"))
        put_member_in_place(world, host.directory / "recovered")
    else:
        shutil.rmtree(host.directory / "coordinator.removed", ignore_errors=True)
        required(cluster.local(host, "join token"))
    cluster.start(host)


def replace_member(world: World, host: Host) -> None:
    world.cluster.stop(host)
    world.cluster.persist(f"coordinator remove {host.name} --yes")
    give_new_member(world, host)


def renew_if_locked_out(world: World, host: Host) -> None:
    """See "A host" in docs/operations/access.md."""
    cluster = world.cluster
    log = (world.directory / f"{host.name}.log").read_text().rpartition("coordinator member started")[2]
    if "this host's certificate has expired" in log:
        cluster.write_token(cluster.persist(f"token --renew {host.name}"))
        cluster.stop(host)
        required(cluster.local(host, "join token"))
        cluster.start(host)


def drill(world: World, source: str) -> None:
    world.scratch.drop("drill")
    world.cluster.run(f"drill run {source} --to {url('restore', 'drill', SCRATCH_PORT)} {world.key}")


def back_up_state(world: World) -> None:
    world.saved.discard("state")
    (world.directory / "cluster.state").unlink(missing_ok=True)
    world.cluster.persist("coordinator backup --output cluster.state")
    world.saved.add("state")


def recover_coordinator(world: World) -> None:
    """See "All members are lost" in docs/runbooks/lost-quorum.md."""
    cluster, berlin = world.cluster, world.cluster.berlin
    digest = required(cluster.local(berlin, "coordinator recover --backup cluster.state --plan --json")).json()[
        "digest"
    ]
    for host in cluster.hosts:
        cluster.stop(host)
    options = f"{member_options(berlin)} --region {berlin.region} --wan --root-key root-key.pem --operator local"
    required(
        cluster.local(berlin, f"coordinator recover berlin/recovered --backup cluster.state {options} --yes {digest}")
    )
    put_member_in_place(world, berlin.directory / "recovered")
    cluster.start(berlin)
    for host in cluster.hosts[1:]:
        give_new_member(world, host)
    if not holds_within(120, lambda: world.knows_all_members() and world.has_three_sites()):
        raise RefusedError("the recovered cluster does not have its three sites")


def readopt(world: World, source: str) -> None:
    """See docs/runbooks/host-put-back.md."""
    world.cluster.stop(world.agent)
    for each in SOURCES if source not in SOURCES else [source]:
        world.cluster.persist(f"source readopt {each} --agent {world.agent.name} {world.key} --yes", world.agent)
    world.cluster.start(world.agent)
