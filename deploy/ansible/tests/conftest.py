"""A cluster whose hosts are directories, each with its own Supervisor."""

import getpass
import os
import random
import re
import socket
import sqlite3
import subprocess
import sys
import time
from contextlib import closing, suppress
from pathlib import Path

import pytest
import yaml

REPOSITORY = Path(__file__).resolve().parents[3]
PAGE = (REPOSITORY / "docs/integrations/ansible.md").read_text()
HOSTS = ["berlin", "paris", "ohio", "db-7"]

CONFIG = """
[jurisdictions]
america = ["US", "CA"]

[sites.berlin]
region = "eu-central"
jurisdiction = "DE"

[sites.paris]
region = "eu-west"
jurisdiction = "FR"

[sites.ohio]
region = "us-east"
jurisdiction = "america"

[sources.cmdb]
agent = "db-7"
url = "sqlite:{root}/cmdb.db"
jurisdictions = ["DE", "FR"]
copies = 2
rpo = "4h"
"""

SUPERVISOR = """
[supervisord]
nodaemon = true
logfile = {host}/supervisord.log
pidfile = {host}/supervisord.pid
[unix_http_server]
file = {host}/sock
[supervisorctl]
serverurl = unix://{host}/sock
[rpcinterface:supervisor]
supervisor.rpcinterface_factory = supervisor.rpcinterface:make_main_rpcinterface
[program:strongroom]
command = sh -c 'echo {host.name} >>{host}/../starts; set -a; . {host}/etc/host.env; exec {host}/strongroom up'
autostart = false
autorestart = false
startretries = 0
stopwaitsecs = 60
redirect_stderr = true
stdout_logfile = {host}/up.log
"""


def example(language, containing):
    """The one code block of the manual that contains a text."""
    [block] = [it for it in re.findall(rf"```{language}\n(.*?)```", PAGE, re.DOTALL) if containing in it]
    return block


def free_ports(count):
    """Ports below the ephemeral range, which no outgoing connection takes while a host is stopped."""
    ports = []
    for port in random.sample(range(20000, 32000), 200):
        with suppress(OSError), socket.create_server(("127.0.0.1", port)):
            ports.append(port)
        if len(ports) == count:
            return ports
    raise AssertionError("no free ports")


class Cluster:
    example = staticmethod(example)

    def __init__(self, root):
        self.root = root
        inherited = {key: value for key, value in os.environ.items() if not key.startswith(("STRONGROOM_", "ANSIBLE_"))}
        self.environment = inherited | {
            "HOME": str(root),
            "LC_ALL": "C.UTF-8",
            "PATH": f"{root / 'berlin'}:{os.environ['PATH']}",
            "ANSIBLE_HOME": str(root / ".ansible"),
            "ANSIBLE_REMOTE_TMP": str(root / ".ansible/tmp"),
            "ANSIBLE_PIPELINING": "true",
            "ANSIBLE_NOCOLOR": "true",
        }
        # A debug build has hundreds of megabytes, which Ansible would hash and copy many times.
        program = Path(os.environ["STRONGROOM_PROGRAMS"]) / "strongroom"
        subprocess.run(["strip", "-o", root / "release", program], check=True)
        (root / "strongroom.toml").write_text(CONFIG.format(root=root))
        with closing(sqlite3.connect(root / "cmdb.db")) as database:
            database.executescript("CREATE TABLE device (id INTEGER PRIMARY KEY); INSERT INTO device VALUES (1)")
        (root / "inventory.yml").write_text(example("yaml", "strongroom_coordinators"))
        (root / "host_vars").mkdir()
        ports = free_ports(2 * len(HOSTS) + 1)
        self.health = f"127.0.0.1:{ports.pop()}"
        self.ports = {name: (ports.pop(), ports.pop()) for name in HOSTS}
        for name in HOSTS:
            self.write_host(name)

    def write_host(self, name):
        host = self.root / name
        host.mkdir()
        (host / "supervisord.conf").write_text(SUPERVISOR.format(host=host))
        commands = example("yaml", "supervisorctl").replace(
            "supervisorctl", f"supervisorctl -c {host}/supervisord.conf"
        )
        variables = yaml.safe_load(commands) | {
            "ansible_connection": "local",
            "ansible_become": False,
            "ansible_python_interpreter": sys.executable,
            "strongroom_artifact": str(self.root / "release"),
            "strongroom_user": getpass.getuser(),
            "strongroom_executable": str(host / "strongroom"),
            "strongroom_room": str(host / "room"),
            "strongroom_config_dir": str(host / "etc"),
            "strongroom_address": "127.0.0.1",
            "strongroom_listen_ip": "127.0.0.1",
            "strongroom_coordinator_port": self.ports[name][0],
            "strongroom_depot_port": self.ports[name][1],
            "strongroom_wait_timeout": 180,
        }
        if name == "paris":
            variables["strongroom_health"] = self.health
        (self.root / f"host_vars/{name}.example.net.yml").write_text(yaml.safe_dump(variables))

    def shell(self, command, succeeds=True, cwd=None):
        """Runs a command, and returns all its output. `succeeds=None` accepts any exit code."""
        done = subprocess.run(
            ["bash", "-ec", command],
            cwd=cwd or self.root,
            env=self.environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=1200,
        )
        output = done.stdout + done.stderr
        print(f"$ {command}\n{done.stderr[-3000:]}\n{done.stdout[-9000:]}")
        assert succeeds in (None, done.returncode == 0), f"{command}: exit code {done.returncode}"
        return output


@pytest.fixture(scope="session")
def cluster(tmp_path_factory):
    cluster = Cluster(tmp_path_factory.mktemp("c"))
    cluster.shell(example("sh", "ansible-galaxy"), cwd=REPOSITORY)
    supervisors = []
    try:
        for name in HOSTS:
            command = ["supervisord", "-c", cluster.root / name / "supervisord.conf"]
            supervisors.append(subprocess.Popen(command, env=cluster.environment, stdout=subprocess.DEVNULL))
        deadline = time.monotonic() + 120
        while not all((cluster.root / name / "sock").exists() for name in HOSTS):
            assert time.monotonic() < deadline, "supervisord did not start"
            time.sleep(0.2)
        yield cluster
    finally:
        for supervisor in supervisors:
            supervisor.terminate()
        for supervisor in supervisors:
            supervisor.wait()
