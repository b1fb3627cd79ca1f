"""Three hosts that run `strongroom up`, and the commands of their operator."""

import json
import shlex
import signal
import subprocess
import time
from collections.abc import Callable
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from .machines import Clock, Machine
from .model import ViolationError

COMMAND_TIMEOUT = 240
# Exit codes of a command that did its work: done, incomplete, and durable but not yet protected.
DONE = (0, 3, 4)
FAULTS_FOUND = 26
PANIC = 101
MEMBER_PORT = 7411


class RefusedError(Exception):
    """A command did not do its work. That breaks no promise, so the walk continues without the step."""


def parse_time(text: str) -> float:
    return datetime.fromisoformat(text).timestamp()


def format_time(seconds: float) -> str:
    return datetime.fromtimestamp(seconds, UTC).isoformat().replace("+00:00", "Z")


def holds_within(seconds: float, condition: Callable[[], object]) -> bool:
    deadline = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > deadline:
            return False
        time.sleep(2)
    return True


@dataclass
class Result:
    line: str
    code: int
    out: str
    err: str

    def json(self) -> Any:
        """The document, or the last line of a long run."""
        try:
            return json.loads(self.out)
        except json.JSONDecodeError:
            return json.loads(self.out.splitlines()[-1])

    def __str__(self) -> str:
        return f"`{self.line}` exited with {self.code}: {self.err.strip()[-900:] or self.out.strip()[-900:]}"


@dataclass
class Host:
    name: str
    region: str
    country: str
    roles: str
    directory: Path
    machine: Machine
    process: subprocess.Popen[bytes] | None = None
    is_frozen: bool = False
    is_cut_off: bool = False

    @property
    def is_first(self) -> bool:
        return self.name == "berlin"

    @property
    def is_available(self) -> bool:
        return self.process is not None and not self.is_frozen and not self.is_cut_off

    @property
    def endpoint(self) -> str:
        return f"{self.machine.address}:{MEMBER_PORT}"

    def role(self, name: str) -> Path:
        return self.directory / "up" / name if self.is_first else self.directory / name

    def repositories(self) -> list[Path]:
        return [self.directory / "depot"] if self.is_first else sorted(self.directory.glob("depot/data/*/*"))

    def stored(self, pattern: str) -> list[Path]:
        return [file for repository in self.repositories() for file in sorted(repository.glob(pattern))]


class Cluster:
    def __init__(self, program: Path, directory: Path, clock: Clock) -> None:
        self.program, self.directory, self.clock = program, directory, clock
        self.key = Path("first.key")
        sites = [
            ("berlin", "eu-central", "DE", "coordinator,depot,agent"),
            ("paris", "eu-west", "FR", "coordinator,depot,agent"),
            ("milan", "eu-south", "IT", "coordinator,depot"),
        ]
        self.hosts = [Host(*site, directory / site[0], Machine(f"10.0.0.{11 + n}")) for n, site in enumerate(sites)]
        self.berlin, self.paris, self.milan = self.hosts
        # What was done since the last call of `take_transcript`, as shell commands and comments.
        self.transcript: list[str] = []

    def note(self, text: str) -> None:
        self.transcript.append(text)
        with (self.directory / "commands.log").open("a") as log:
            print(format_time(self.clock.now()), text, file=log)

    def take_transcript(self) -> list[str]:
        taken, self.transcript = self.transcript, []
        return taken

    def local(self, host: Host, line: str, is_check: bool = False) -> Result:
        """Runs a command on a host. Those of checks stay out of the transcript."""
        command = [*host.machine.prefix, str(self.program), "--room", str(host.directory), *shlex.split(line)]
        if not is_check:
            self.note(f"{host.name}$ strongroom {line}")
        try:
            ran = subprocess.run(
                command,
                cwd=self.directory,
                env=self.clock.environment,
                stdin=subprocess.DEVNULL,
                capture_output=True,
                text=True,
                timeout=COMMAND_TIMEOUT,
                check=False,
            )
        except subprocess.TimeoutExpired:
            raise ViolationError("hang", f"`{line}` did not end within {COMMAND_TIMEOUT} s") from None
        result = Result(line, ran.returncode, ran.stdout, ran.stderr)
        with (self.directory / "output.log").open("a") as log:
            print(format_time(self.clock.now()), host.name, line, f"[{ran.returncode}]", file=log)
            print(ran.stdout + ran.stderr, file=log)
        if ran.returncode == PANIC or ran.returncode < 0:
            raise ViolationError("panic", str(result))
        return result

    def attempt(self, line: str, host: Host | None = None, is_check: bool = False) -> Result:
        """Runs a command as the operator, on the first host that is available unless one is given."""
        available = [it for it in self.hosts if it.is_available]
        endpoints = ",".join(it.endpoint for it in available)
        return self.local(host or available[0], f"{line} --identity operator --endpoint {endpoints}", is_check)

    def run(self, line: str, host: Host | None = None) -> Result:
        return required(self.attempt(line, host))

    def persist(self, line: str, host: Host | None = None) -> Result:
        """Repeats a command while the cluster elects a leader."""
        results: list[Result] = []

        def is_done() -> bool:
            results.append(self.attempt(line, host))
            return results[-1].code in DONE

        holds_within(45, is_done)
        return required(results[-1])

    def insist_on(self, line: str, host: Host | None = None) -> Result:
        """Runs the second half of a procedure, which must not be left unfinished."""
        try:
            return self.persist(line, host)
        except RefusedError as refusal:
            raise ViolationError("procedure", str(refusal)) from None

    def query(self, line: str) -> Any:
        result = self.attempt(f"{line} --json", is_check=True)
        if result.code not in DONE and not (line.startswith("status") and '"findings"' in result.out):
            raise RefusedError(str(result))
        return result.json()

    def start(self, host: Host, options: str = "") -> None:
        self.note(f"{host.name}$ strongroom up {options} &")
        command = [*host.machine.prefix, str(self.program), "--room", str(host.directory), "up", *options.split()]
        with (self.directory / f"{host.name}.log").open("a") as log:
            environment = self.clock.environment
            host.process = subprocess.Popen(command, env=environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def stop(self, host: Host, how: signal.Signals = signal.SIGTERM) -> None:
        if host.process is None:
            return
        self.note(f"# {host.name}: `up` gets {how.name}")
        host.process.send_signal(how)
        host.process.send_signal(signal.SIGCONT)
        try:
            code = host.process.wait(COMMAND_TIMEOUT)
        except subprocess.TimeoutExpired:
            raise ViolationError("hang", f"`up` in {host.name} ignores {how.name}") from None
        if code in (PANIC, -signal.SIGABRT):
            raise ViolationError("panic", f"`up` in {host.name} has crashed after {how.name}")
        host.process, host.is_frozen = None, False

    def freeze(self, host: Host) -> None:
        assert host.process is not None
        self.note(f"# {host.name}: `up` gets SIGSTOP")
        host.process.send_signal(signal.SIGSTOP)
        host.is_frozen = True

    def cut_off(self, host: Host) -> None:
        self.note(f"# {host.name} reaches the database, but no other host")
        for other in self.hosts:
            if other is not host:
                host.machine.block(other.machine)
                other.machine.block(host.machine)
        host.is_cut_off = True

    def bring_back(self, host: Host) -> None:
        if host.is_cut_off:
            self.note(f"# {host.name} reaches the other hosts again")
            for each in self.hosts:
                each.machine.unblock()
        if host.process is None:
            self.start(host)
        elif host.is_frozen:
            self.note(f"# {host.name}: `up` gets SIGCONT")
            host.process.send_signal(signal.SIGCONT)
        host.is_cut_off = host.is_frozen = False

    def when_ready(self, line: str, host: Host) -> Result:
        """Repeats a local command while the daemons start."""
        holds_within(120, lambda: self.local(host, "coordinator members", is_check=True).code == 0)
        return required(self.local(host, line))

    def write_token(self, result: Result) -> None:
        (self.directory / "token").touch(0o600)
        (self.directory / "token").write_text(result.out)

    def set_up(self) -> None:
        """Follows the tutorial for three sites."""
        berlin = self.berlin
        required(self.local(berlin, f"init --site berlin --region {berlin.region} --jurisdiction {berlin.country}"))
        self.start(berlin, f"--address {berlin.machine.address}")
        log = self.directory / "berlin.log"
        holds_within(120, lambda: "listening" in log.read_text())
        for name, file in [(self.key, "keys/room.key"), (Path("root-key.pem"), "up/coordinator/root/root-key.pem")]:
            (self.directory / name).touch(0o600)
            (self.directory / name).write_bytes((berlin.directory / file).read_bytes())
        for host in self.hosts[1:]:
            self.when_ready(f"site add {host.name} --region {host.region} --jurisdiction {host.country}", berlin)
            line = f"token --site {host.name} --roles {host.roles} --root-key root-key.pem"
            self.write_token(self.when_ready(line, berlin))
            required(self.local(host, f"join token --address {host.machine.address}"))
            self.start(host)
        self.when_ready("operator add walker --role operator", berlin)
        self.write_token(self.when_ready("operator token walker --quiet", berlin))
        required(self.local(berlin, f"operator enrol operator --token-file token --endpoint {berlin.endpoint}"))


def required(result: Result) -> Result:
    if result.code not in DONE:
        raise RefusedError(str(result))
    return result
