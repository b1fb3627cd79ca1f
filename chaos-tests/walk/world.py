"""Everything that a step or a check works on."""

from pathlib import Path

from .cluster import Cluster, Host, RefusedError, holds_within, required
from .database import PRIMARY_PORT, PROFILE, SCRATCH_PORT, Application, Server, url
from .machines import Clock, create_bridge, isolate_shared_memory
from .model import OMITTED_SECRET, SOURCES, WINDOW_DAYS, Model

POLICY = "--continuous --jurisdictions DE,FR,IT --copies 2 --regions 2"


class World:
    """Three hosts, a database server and its application. Create it inside the walk's namespaces."""

    def __init__(self, program: Path, postgresql: Path, directory: Path) -> None:
        isolate_shared_memory(directory, program, postgresql)
        create_bridge()
        self.directory, self.clock, self.model = directory, Clock(directory), Model()
        self.cluster = Cluster(program, directory, self.clock)
        self.server = Server(postgresql, directory, self.clock, PRIMARY_PORT)
        self.scratch = Server(postgresql, directory, self.clock, SCRATCH_PORT)
        # The host whose agent has the sources.
        self.agent = self.cluster.berlin
        # The only host that has had a mishap since the cluster was last healthy. Two could lose data that was promised.
        self.victim: Host | None = None
        # The conditions that last, such as `paused` or `damage`, each with the kind of step that caused it.
        self.conditions: dict[str, str] = {}
        # What earlier steps have saved for later ones: `images` of the directories, and a `state` backup.
        self.saved: set[str] = set()
        # The files that were damaged since the cluster was last healthy, with what they contain now, if anything.
        self.corrupted: dict[Path, bytes | None] = {}
        self.kind = ""
        self.counter = 0
        for source in SOURCES:
            self.server.create(self.database(source, self.agent))
        databases = {source: self.database(source, self.agent) for source in SOURCES}
        self.application = Application(self.server, self.model.histories, databases)

    @staticmethod
    def database(source: str, host: Host) -> str:
        return f"{source}_{host.name}"

    @property
    def standby(self) -> Host:
        return self.cluster.paris if self.agent is self.cluster.berlin else self.cluster.berlin

    @property
    def at_standby(self) -> str:
        """The first host supplies no agent to a command that names endpoints."""
        return f"--agent {self.standby.name}"

    @property
    def key(self) -> str:
        return f"--key {self.cluster.key}"

    def begin(self, condition: str) -> None:
        self.conditions[condition] = self.kind

    def end(self, *conditions: str) -> None:
        for condition in conditions:
            self.conditions.pop(condition, None)

    def has(self, condition: str) -> bool:
        return condition in self.conditions

    def continue_in_new_database(self, since: float) -> None:
        """The application resumes in a database that was restored or put back, and repeats its deletions."""
        statements = f"update device set community = '{OMITTED_SECRET}';"
        people = self.server.sql(self.application.databases["busy"], "select id from person").split()
        for erasure in self.model.erasures:
            statements += f"delete from person where id = {erasure.person};"
            erasure.promised = None
            if str(erasure.person) in people:
                erasure.deleted = self.clock.now()
        for source in SOURCES:
            self.application.commit(source, statements, since)

    def number(self) -> int:
        self.counter += 1
        return self.counter

    def set_up(self) -> None:
        cluster = self.cluster
        cluster.set_up()
        (self.directory / "walk.toml").write_text(PROFILE)
        if not holds_within(180, self.has_three_sites):
            raise RefusedError("the three hosts did not form a cluster")
        for source in SOURCES:
            login = url("backup", self.database(source, self.agent))
            required(cluster.local(self.agent, f"source add {source} {login} --profile walk.toml {POLICY}"))
        cluster.run(f"set add app {' '.join(SOURCES)}")
        self.set_policy(f"--keep daily={self.model.daily},days_min={WINDOW_DAYS}")
        if not holds_within(120, self.has_settled):
            raise RefusedError("the new cluster did not settle")

    def has_settled(self) -> bool:
        """Whether the idle source stores its set's marks."""
        journals = {file.parent.name for host in self.cluster.hosts for file in host.stored("journal/*/*.segment")}
        return len(journals) == len(SOURCES) and self.knows_all_members()

    def knows_all_members(self) -> bool:
        """Whether the first host's roles would find the others without their own member. They ask every 30 s."""
        files = [self.cluster.berlin.role(it) / "members" for it in ("agent", "depot")]
        return all(it.exists() and len(it.read_text().split()) >= len(self.cluster.hosts) - 1 for it in files)

    def has_three_sites(self) -> bool:
        status = self.cluster.query("status")
        voters = [it for it in status["members"] if it["part"] == "voter"]
        hosts = [it for it in status["depots"] + status["agents"] if it["liveness"] == "up"]
        return len(voters) == 3 and len(hosts) == 5

    def set_policy(self, options: str) -> None:
        for source in SOURCES:
            self.cluster.run(f"source set {source} {options} --yes")
