"""What the walk knows by itself: each state of the databases, and the restrictions that the operator ordered."""

from dataclasses import dataclass, field

SOURCES = ("busy", "idle")
PEOPLE = range(1, 41)
OMITTED_SECRET = "never-store-this"
DAY = 86_400
WINDOW_DAYS = 2
# The error of the hosts' corrected times that the walk accepts, in seconds.
TIME_ERROR = 0.4
# A host takes a step of its clock for an error, until it has compared that clock with the members' again.
STEP_DOUBT_SECONDS = 90
# It applies that error also to the commits that it has yet to read.
UNREAD_SECONDS = 12
# The longest time between an increment and the full snapshot that replaces it in the same run.
REPEAT_SECONDS = 90


def person_name(number: int) -> str:
    return f"Quillfeather-{number:02}"


class ViolationError(Exception):
    """The product broke a promise. Shrinking keeps only the walks that break the same rule."""

    def __init__(self, rule: str, message: str) -> None:
        super().__init__(f"{rule}: {message}")
        self.rule = rule


@dataclass(frozen=True)
class State:
    """A database's content, which was committed between `start` and `end`."""

    start: float
    end: float
    digest: str


@dataclass
class History:
    states: list[State] = field(default_factory=list)
    # The state in the database's image.
    imaged: State | None = None
    # The periods whose commits the database has lost, each with the state that its own log shows for them. An agent
    # that was away for all of such a period knows no other.
    lost: list[State] = field(default_factory=list)

    def record(self, start: float, end: float, digest: str) -> None:
        self.states.append(State(start, end, digest))

    def put_back(self, now: float) -> None:
        if self.imaged is not None:
            self.lost.append(State(self.imaged.start, now, self.imaged.digest))

    def between(self, first: float, last: float = float("inf")) -> set[str]:
        """The digests that the database may have had at some time in a period."""
        states = list(self.states)
        replaced = [state.end for state in states[1:]] + [float("inf")]
        lasting = [*zip(states, replaced, strict=True), *((it, it.end) for it in self.lost)]
        return {it.digest for it, until in lasting if it.start <= last + TIME_ERROR and until >= first - TIME_ERROR}

    def describe(self, digest: str, wanted: float) -> str:
        times = [state.end for state in self.states if state.digest == digest]
        return f"the state of {times[-1] - wanted:+.1f} s" if times else "a state that never existed"


@dataclass
class Erasure:
    person: int
    # When the person was deleted in the source.
    deleted: float
    # The date by which `erasure ls` has promised that the last copy is gone.
    promised: float | None = None


@dataclass(frozen=True)
class SetSnapshot:
    """The members' snapshots, which were taken between `start` and `end`."""

    members: tuple[str, ...]
    start: float
    end: float

    def days(self, catalog_times: list[float]) -> set[int]:
        """The days that it may count for: several if midnight or a step of the clock came while it was taken."""
        return {int(time // DAY) for time in (self.start, *catalog_times)}


@dataclass
class Model:
    histories: dict[str, History] = field(default_factory=lambda: {source: History() for source in SOURCES})
    # For each source, the newest time that `status` has called recoverable.
    recoverable: dict[str, float] = field(default_factory=dict)
    # The same for all members of the set at once.
    set_point: float | None = None
    forbidden: str | None = None
    # Whether `placement` has reported that nothing is left there.
    is_cleared: bool = False
    # Each revoked key's file, with the time since which no finding has called its revocation pending.
    revoked: dict[str, float | None] = field(default_factory=dict)
    erasures: list[Erasure] = field(default_factory=list)
    # The id of each hold, with its snapshot.
    holds: dict[str, str] = field(default_factory=dict)
    # The periods around the steps of the wall clock in which the hosts may doubt it.
    doubts: list[tuple[float, float]] = field(default_factory=list)
    # When each snapshot was first listed. The catalog may misdate one without an interval if the clock steps.
    listed: dict[str, float] = field(default_factory=dict)
    # The snapshots that never reached a depot, and that the operator discarded after a failover.
    discarded: set[str] = field(default_factory=set)
    # What `status` said of the stored data when the listings were last checked.
    summary: object = None
    daily: int = 30
    # Each complete snapshot of the set, as it was first listed.
    set_snapshots: dict[str, SetSnapshot] = field(default_factory=dict)
    # When the coordinator was recovered, with the snapshots that were listed or in the trash just before.
    recoveries: dict[float, set[str]] = field(default_factory=dict)
    # The days that had a complete, protected snapshot of the set that counts for no other day.
    set_days: set[int] = field(default_factory=set)

    def is_dated(self, time: float) -> bool:
        """Whether the hosts and the model agree on what happened at a time."""
        return not any(start <= time <= end for start, end in self.doubts)

    def doubt(self, before: float, after: float) -> None:
        self.doubts.append((before - UNREAD_SECONDS, after + STEP_DOUBT_SECONDS))

    def is_one_capture(self, first: SetSnapshot, second: SetSnapshot) -> bool:
        """A member with a damaged chain repeats its backup at once, and either snapshot may then be listed."""
        start, end = min(first.start, second.start), max(first.end, second.end)
        is_repeated = end - start < REPEAT_SECONDS and not any(start < it < end for it in self.recoveries)
        return first.members == second.members or is_repeated

    def was_deleted(self, snapshot: str, taken: float) -> bool:
        """Whether a snapshot was gone before a recovery, whose older catalog may have it again."""
        return any(taken < time and snapshot not in stored for time, stored in self.recoveries.items())

    def loosen_dates(self) -> None:
        """The operator has ordered something that may keep data longer."""
        for erasure in self.erasures:
            erasure.promised = None
