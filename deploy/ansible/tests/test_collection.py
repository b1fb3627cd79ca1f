"""The life of one cluster. The tests run in order, and each continues from the one before."""

import filecmp
import json
import re
import socket
import urllib.request
from pathlib import Path

import yaml
from conftest import Cluster

HOSTS = ["berlin", "paris", "ohio", "db-7"]
DEPLOY = "ansible-playbook -i inventory.yml strongroom.cluster.deploy"
# The variables have the prefix `strongroom_`, not the role's name.
LINT = "ansible-lint --offline --nocolor --skip-list 'var-naming[no-role-prefix]'"


def changed_hosts(output):
    recap = re.findall(r"^(\S+)\.example\.net +: ok=\d+ +changed=(\d+)", output, re.MULTILINE)
    assert recap, output
    return {host for host, count in recap if count != "0"}


def query(cluster, command):
    output = cluster.shell(f"strongroom --room berlin/room {command} --json 2>/dev/null", succeeds=None)
    return json.loads(output.splitlines()[0])


def starts(cluster):
    return (cluster.root / "starts").read_text().split()


def service(cluster, host, action):
    return cluster.shell(f"supervisorctl -c {host}/supervisord.conf {action} strongroom").strip()


def runs_the_release(cluster, host):
    filecmp.clear_cache()
    return filecmp.cmp(f"/proc/{service(cluster, host, 'pid')}/exe", cluster.root / "release", shallow=False)


def edit_config(cluster, old, new):
    path = cluster.root / "strongroom.toml"
    assert old in path.read_text()
    path.write_text(path.read_text().replace(old, new))


def module(cluster, name, options="", /, succeeds=True, **arguments):
    """Runs a module on the first host, and returns its result."""
    if "endpoints" not in arguments:
        arguments["room"] = str(cluster.root / "berlin/room")
    command = f"ansible -i inventory.yml strongroom_first -m strongroom.cluster.{name} -a '{json.dumps(arguments)}'"
    cluster.shell(f"{command} --tree results {options}", succeeds)
    return json.loads((cluster.root / "results/berlin.example.net").read_text())


def test_lint_and_documentation(cluster):
    installed = cluster.root / ".ansible/collections/ansible_collections/strongroom/cluster"
    cluster.shell(f"cp -r {installed}/playbooks {installed}/roles .; {LINT} playbooks roles")
    cluster.shell("rm -r playbooks roles")
    described = cluster.shell(cluster.example("sh", "ansible-doc"))
    for variable in yaml.safe_load((installed / "roles/host/defaults/main.yml").read_text()):
        assert variable in described
    modules = "strongroom.cluster.apply strongroom.cluster.backup strongroom.cluster.wait_for_host"
    documented = json.loads(cluster.shell(f"ansible-doc --json {modules} 2>/dev/null"))
    assert [("room" in it["doc"]["options"]) for it in documented.values()] == [True] * 3


def test_a_cluster_is_not_created_by_accident(cluster):
    assert "set strongroom_bootstrap=true" in cluster.shell(DEPLOY, succeeds=False)


def test_wrong_input_is_named_and_changes_nothing(cluster: Cluster) -> None:
    for variable, message in {
        "strongroom_artifact=/missing.deb": "strongroom_artifact is /missing.deb, which is not a file",
        "strongroom_config=/missing.toml": "strongroom_config is /missing.toml, which is not a file",
        "strongroom_health=7412": "strongroom_health is 7412. Give an IP address and a port",
        "strongroom_site=rome": "no table [sites.rome]",
    }.items():
        output = cluster.shell(f"{DEPLOY} -e strongroom_bootstrap=true -e {variable}", succeeds=False)
        assert message in output
        assert changed_hosts(output) == set()


def test_the_role_refuses_several_hosts_at_once(cluster):
    play = {"hosts": "all", "gather_facts": False, "roles": ["strongroom.cluster.host"]}
    (cluster.root / "parallel.yml").write_text(yaml.safe_dump([play]))
    assert "serial: 1" in cluster.shell("ansible-playbook -i inventory.yml parallel.yml", succeeds=False)


def test_check_mode_installs_nothing(cluster):
    output = cluster.shell(f"{DEPLOY} -e strongroom_bootstrap=true --check --diff")
    assert changed_hosts(output) == set(HOSTS)
    assert "berlin would create a cluster (--region=eu-central --jurisdiction=DE)" in output
    assert "paris would join at site paris (--region=eu-west --jurisdiction=FR) as coordinator, depot" in output
    assert not [
        path for host in HOSTS for name in ("room", "etc", "strongroom") for path in cluster.root.glob(f"{host}/{name}")
    ]


def test_a_failed_join_stops_the_playbook_and_hides_the_token(cluster):
    with socket.create_server(("127.0.0.1", cluster.ports["paris"][0])):
        output = cluster.shell(cluster.example("sh", "strongroom_bootstrap").strip() + " -vvv --diff", succeeds=False)
    assert "Address already in use" in output
    token = cluster.root / "paris/etc/join.token"
    assert token.stat().st_mode & 0o777 == 0o600
    assert token.read_text()[-60:-20] not in output
    assert starts(cluster) == ["berlin"]


def test_the_next_run_completes_the_cluster(cluster):
    cluster.shell(DEPLOY)
    assert starts(cluster) == HOSTS
    assert not list(cluster.root.glob("*/etc/join.token"))
    status = query(cluster, "status")
    assert {it["name"]: it["part"] for it in status["members"]} == dict.fromkeys(HOSTS[:3], "voter")
    assert {it["name"] for it in status["depots"]} == {"berlin", "paris"}
    assert {it["name"]: it["sources"] for it in status["agents"]} == {"berlin": 0, "db-7": 1}


def test_a_second_run_changes_nothing(cluster):
    assert changed_hosts(cluster.shell(DEPLOY)) == set()
    assert starts(cluster) == HOSTS


def test_one_port_serves_the_metrics_of_all_roles(cluster: Cluster) -> None:
    with urllib.request.urlopen(f"http://{cluster.health}/metrics", timeout=30) as response:
        metrics = response.read().decode()
    assert "\nstrongroom_raft_has_leader" in metrics and "\nstrongroom_depot_" in metrics


def test_backup(cluster):
    taken = module(cluster, "backup", source="cmdb", snapshot_tags=["one", "two"], full=True, timeout="3m")
    assert taken["changed"] and taken["summary"]["records"] == 1
    assert sorted(taken["summary"]["places"]) == ["berlin", "paris"]
    assert query(cluster, f"show {taken['snapshot']}")["tags"] == ["one", "two"]

    operator = {
        "endpoints": [f"127.0.0.1:{cluster.ports['paris'][0]}"],
        "identity": str(cluster.root / "berlin/room/up/coordinator/operator"),
    }
    recent = module(cluster, "backup", source="cmdb", max_age=3600, **operator)
    assert (recent["changed"], recent["snapshot"]) == (False, taken["snapshot"])

    planned = module(cluster, "backup", "--check", source="cmdb", max_age=0)
    assert planned["changed"] and "snapshot" not in planned
    assert query(cluster, "snapshots cmdb")[-1]["snapshot"] == taken["snapshot"]

    for source in ("missing", f"sqlite:{cluster.root}/cmdb.db"):
        failed = module(cluster, "backup", succeeds=False, source=source)
        assert failed["error"]["code"] in failed["msg"] and not failed["changed"]
    assert [it["source"] for it in query(cluster, "source ls")] == ["cmdb"]


def test_the_modules_example(cluster):
    text = cluster.example("yaml", "strongroom.cluster.backup")
    text = text.replace("/var/lib/strongroom", f"{cluster.root}/berlin/room")
    (cluster.root / "example.yml").write_text(text.replace("/etc/strongroom", f"{cluster.root}/berlin/etc"))
    assert changed_hosts(cluster.shell("ansible-playbook -i inventory.yml example.yml")) == set()


def test_apply_and_the_backup_of_a_set(cluster):
    path = cluster.root / "extra.toml"
    original = str(cluster.root / "strongroom.toml")
    sources = [f'[sources.{name}]\nagent = "berlin"\nurl = "sqlite:cmdb.db"\nset = "pair"\n' for name in ("a", "b")]
    path.write_text("\n".join([Path(original).read_text(), *sources]))
    assert module(cluster, "apply", path=str(path))["changed"]
    taken = module(cluster, "backup", set="pair", timeout="3m")
    assert taken["snapshot"] == taken["summary"]["id"] and len(taken["summary"]["members"]) == 2

    kept = module(cluster, "apply", path=original)
    assert not kept["changed"] and kept["kept"]
    assert module(cluster, "apply", path=original, prune=True)["changed"]
    assert [it["name"] for it in query(cluster, "status")["sources"]] == ["cmdb"]

    path.write_text("[sources.cmdb]\ncopys = 2\n")
    failed = module(cluster, "apply", "--check", succeeds=False, path=str(path))
    assert failed["rc"] == 2 and "copys" in failed["msg"]


def test_the_tag_apply_only_applies_the_file(cluster):
    edit_config(cluster, "copies = 2", "copies = 2\npriority = 70")
    output = cluster.shell(f"{DEPLOY} --tags apply --limit db-7.example.net")
    assert "Install Strongroom" not in output
    assert query(cluster, "schedule show cmdb")["contract"]["priority"] == 70


def test_an_upgrade_is_refused_while_a_member_is_down(cluster):
    with (cluster.root / "release").open("ab") as release:
        release.write(b"next release")
    service(cluster, "ohio", "stop")
    output = cluster.shell(f"{DEPLOY} -e strongroom_wait_timeout=10", succeeds=False)
    assert "coordinator ohio does not respond" in output
    assert changed_hosts(output) == set()
    service(cluster, "ohio", "start")


def test_an_upgrade_is_planned_and_then_takes_one_host_at_a_time(cluster):
    check, upgrade = cluster.example("sh", "--check").splitlines()
    edit_config(cluster, 'rpo = "4h"', 'rpo = "2h"')
    before = starts(cluster)

    output = cluster.shell(check)
    assert "db-7 would be restarted" in output and "4h -> 2h" in output
    assert starts(cluster) == before
    assert not list(cluster.root.glob("*/etc/*.plan")) and not list(cluster.root.glob("berlin/room/*.state"))
    assert query(cluster, "schedule show cmdb")["contract"]["rpo_s"] == 4 * 3600
    assert not any(runs_the_release(cluster, host) for host in HOSTS)

    cluster.shell("strongroom --room berlin/room coordinator transfer berlin")
    output = cluster.shell(upgrade)
    assert starts(cluster) == before + HOSTS
    assert all(runs_the_release(cluster, host) for host in HOSTS)
    assert re.search(r"Transfer leadership.*\nchanged: \[berlin", output)
    assert list(cluster.root.glob("berlin/room/before-upgrade-*.state"))
    assert query(cluster, "schedule show cmdb")["contract"]["rpo_s"] == 2 * 3600


def test_a_stopped_depot_is_not_ready_and_fails_a_backup(cluster):
    service(cluster, "paris", "stop")
    failed = module(cluster, "wait_for_host", succeeds=False, name="paris", roles=["depot"], wait_timeout=15)
    assert "depot paris has sent no heartbeat" in failed["msg"]
    failed = module(cluster, "backup", succeeds=False, source="cmdb", timeout="15s")
    assert failed["rc"] == 4 and failed["snapshot"] and not failed["summary"]["protected"]
    assert changed_hosts(cluster.shell(f"{DEPLOY} --limit paris.example.net")) == {"paris"}
    assert runs_the_release(cluster, "paris")


def test_a_host_gains_the_role_of_a_new_group(cluster: Cluster) -> None:
    path = cluster.root / "inventory.yml"
    inventory = yaml.safe_load(path.read_text())
    inventory["all"]["children"]["strongroom_agents"]["hosts"]["paris.example.net"] = None
    path.write_text(yaml.safe_dump(inventory, sort_keys=False))
    deploy, before = f"{DEPLOY} --limit paris.example.net", starts(cluster)

    assert "(keeping its other roles) as agent" in cluster.shell(f"{deploy} --check")
    cluster.shell(deploy)
    assert {it["name"] for it in query(cluster, "status")["agents"]} == {"berlin", "paris", "db-7"}
    assert changed_hosts(cluster.shell(deploy)) == set()
    assert starts(cluster) == [*before, "paris"]
