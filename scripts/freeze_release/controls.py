"""Builds the golden installations with retention, residency and access controls."""

from .installations import SQLITE_CHANGE, change_sqlite, expect_sqlite, note_ids, room_with_sqlite, wait_until_protected
from .workbench import Workbench, wait_for

HOSTS_ADDRESS = "127.83.82.3"
PLAYBOOK = 'source = "cmdb"\n\n[[query]]\nname = "devices"\nsql = "SELECT count(*) FROM device"\nmin = 200\n'


def back_up(bench: Workbench, options: str = "") -> str:
    """Changes the source, and returns the id of a new snapshot."""
    change_sqlite(bench, SQLITE_CHANGE)
    expect_sqlite(bench)
    return str(bench.json(f"backup cmdb {options}")["snapshot"])


def controls(bench: Workbench) -> None:
    """A room with a collected, a forgotten and a held snapshot, a policy lock, a signed keyring and a drill."""
    bench.set_days_back(4)
    room_with_sqlite(bench, "--jurisdiction DE")
    bench.run("source set cmdb --keep last=100")
    collected, held = bench.json("snapshots cmdb")[0]["snapshot"], back_up(bench, "--full")
    bench.run(f"forget {collected} --yes")
    # A stopped room empties its trash after three days and three more backups.
    bench.set_days_back(0)
    forgotten = back_up(bench)
    back_up(bench)
    bench.run("key add escrow.key --create --jurisdiction DE")
    back_up(bench)
    note_ids(bench)
    bench.run(f"forget {forgotten} --yes")
    bench.run(f"hold add {held} --reason litigation")
    bench.run("policy lock cmdb --policy-key policy.key --create-key --yes")
    (bench.directory / "weekly.toml").write_text(PLAYBOOK, encoding="utf-8")
    bench.run("drill run weekly.toml")
    bench.run("drill add weekly.toml --every 1w")

    del bench.record["snapshots"][0]
    bench.record["forgotten"] = forgotten
    bench.record_queries(
        "status",
        "hold ls",
        "key ls",
        "drill ls",
        "policy explain cmdb",
        "forget cmdb --plan",
        "gc --plan",
        "report compliance",
        "rescue --depot room/depot --key escrow.key --ls",
    )
    bench.record_refusals(
        f"show {forgotten}",
        f"forget {held} --yes",
        "source set cmdb --jurisdictions DE,US --yes",
        "restore cmdb@latest --to sqlite:cmdb.db",
        "snapshots --room nowhere",
        "rescue --depot room/depot --key missing.key --ls",
    )


def hosts(bench: Workbench) -> None:
    """A first host and one that joined it, two snapshots with a copy on each, and operators with limited roles."""
    room_with_sqlite(bench, "--site berlin --region eu-central --jurisdiction DE")
    bench.run("schedule pause cmdb")
    bench.run("site add paris --region eu-west --jurisdiction FR")
    bench.run("source set cmdb --jurisdictions DE,FR --copies 2 --yes")
    bench.start("berlin", f"up --listen {HOSTS_ADDRESS}:17411 --depot-listen {HOSTS_ADDRESS}:17511")
    wait_for("a scheduler", lambda: bench.json("schedule next")["planned"])

    token = bench.directory / "token"
    roles = "--roles coordinator,depot,agent --root-key room/up/coordinator/root/root-key.pem"
    token.write_text(bench.run(f"token --site paris {roles}"), encoding="utf-8")
    bench.run(f"join token --room paris --listen {HOSTS_ADDRESS}:17421 --depot-listen {HOSTS_ADDRESS}:17521")
    bench.start("paris", "up --room paris")
    wait_for("two voters", lambda: [it["part"] for it in bench.json("coordinator members")["members"]] == ["voter"] * 2)
    operators = {
        "viewer": "viewer",
        "restorer": "restore-operator --only-source cmdb",
        "tester": "restore-operator --only-environment staging",
    }
    for name, role in operators.items():
        bench.run(f"operator add {name} --role {role}")
        token.write_text(bench.run(f"operator token {name} --quiet"), encoding="utf-8")
        bench.run(f"operator enrol {name} --token-file token")
    token.unlink()

    back_up(bench, "--timeout 2m")
    wait_until_protected(bench, 2)
    note_ids(bench)
    bench.record_queries("operator ls", "access show", "agent ls", "depot ls", "snapshots cmdb --identity viewer")
    bench.record_refusals(
        "restore cmdb@latest --to sqlite:refused.db --identity viewer",
        "restore cmdb@latest --to sqlite:refused.db --identity tester",
        "source rm cmdb --yes --identity restorer",
    )
    bench.stop("paris", "berlin")
