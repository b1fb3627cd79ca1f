//! Problems that only a host itself can notice. Each daemon reports its current problems to the coordinator, and
//! `status` turns them into findings.

mod errors;
mod volume;

pub(crate) use errors::ErrorRecorder;
pub use errors::logged;
pub use strongroom_proto::common::v1::Problem;
pub use volume::{FULL_BELOW_BYTES, VolumeWatch};

/// The coordinator's limits on the number of problems per host, and on the length of each text.
const PROBLEMS_MAX: usize = 16;
const TEXT_CHARS_MAX: usize = 400;
/// The largest clock offset that is not reported as a problem, after the measurement's error bound is subtracted.
const CLOCK_OFFSET_US_MAX: u64 = 5_000_000;

/// A daemon that reports problems.
pub trait Problems: Send + Sync {
    /// The daemon's current problems.
    fn current(&self) -> Vec<Problem>;
}

/// A kind of problem.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Kind {
    /// The name under which `status` reports this kind of problem as a finding.
    pub name: &'static str,
    /// What the operator should do.
    pub next: &'static str,
}

macro_rules! kinds {
    ($($(#[$doc:meta])* $kind:ident = $name:literal, $next:literal;)*) => {
        impl Kind {
            $($(#[$doc])* pub const $kind: Self = Self { name: $name, next: $next };)*
            const ALL: &[Self] = &[$(Self::$kind),*];
        }
    };
}

kinds! {
    /// A logged error that no more specific kind of problem covers.
    HOST_ERROR = "host_error", "Read the cause in its log: journalctl -u 'strongroom*' -o cat | grep ERROR";
    /// A volume that will soon be full.
    VOLUME_LOW = "volume_low", "Free space on that volume, or enlarge it. `strongroom gc --plan` shows what backups can release.";
    /// A volume without space for a backup.
    VOLUME_FULL = "volume_full", "Free space on that volume, or enlarge it. Backups then resume by themselves. \
        The reserve is free_bytes_min in a depot's config.toml, and spool_free_bytes_min in an agent's.";
    /// A host's wall clock that differs from the coordinator members' clocks.
    CLOCK_WRONG = "clock_wrong", "Check the time synchronisation of that host. See the offsets: strongroom status clocks";
    /// A web console that has stopped, or whose operator identity the cluster refuses.
    CONSOLE_FAILED = "console_failed", "Check the operator of the console's `identity` with `strongroom operator ls`. \
        To enrol it again, see docs/operations/access.md. The host's log has the details.";
    /// A spool that is nearly full, or has old snapshots.
    SPOOL_BACKLOG = "spool_backlog", "Check that the agent reaches its depots over UDP or TCP; its log names the ones that fail.";
    /// An upload that will end after its backup window.
    UPLOAD_SLOW = "upload_slow", "Raise the agent's bandwidth limit, or widen the source's window with `strongroom source set`.";
    /// An unused replication slot that retains WAL.
    SLOT_NOT_DROPPED = "slot_not_dropped", "The agent retries twice a minute. Its log has the cause, and the file to delete if the server is gone.";
    /// Committed transactions that a journal has and that its server lacks after a failover.
    #[doc(hidden)]
    COMMITS_LOST = "commits_lost", "Run that command on the agent's host, first with --plan. Ids that the server has used again \
        are conflicts. This finding ends after a day; `strongroom log` keeps the command.";
    /// An unusual order to delete, which a depot with a deletion delay has not carried out yet.
    #[doc(hidden)]
    DELETION_PENDING = "deletion_pending", "If nobody intended this, follow docs/runbooks/stolen-host.md. On the depot's host, \
        `strongroom depot deletions DIR --withdraw` keeps the data. Otherwise this finding ends after a day.";
    /// A depot whose deletions were withdrawn on its host.
    #[doc(hidden)]
    DELETION_WITHDRAWN = "deletion_withdrawn", "Rescue what you need. Then, on its host: strongroom depot deletions DIR --resume";
    /// Two processes that connect with one agent's identity.
    #[doc(hidden)]
    AGENT_CLONED = "agent_cloned", "Look for a copy of that host or of its directory, and stop it. If backups then fail, follow \
        docs/runbooks/host-put-back.md. If the copy is not yours: strongroom agent revoke NAME";
    /// A depot that is near its configured capacity.
    CAPACITY_LOW = "capacity_low", "Raise capacity_bytes in its config.toml and restart it, or add a depot.";
    /// A depot that can't check its copies of snapshots, or can't record the damage that it finds.
    CHECK_FAILED = "check_failed", "Check its storage and its log, and that all coordinator members are running and upgraded.";
    /// A scrub that is behind its schedule.
    SCRUB_LATE = "scrub_late", "Check the speed of its storage. To scrub at full speed, run on its host: strongroom depot scrub DIR";
    /// A depot that refuses many uploads.
    UPLOADS_REFUSED = "uploads_refused", "Read the reasons in its log, and the agents' failures with `strongroom runs`.";
    /// A depot that gets no answer from another depot.
    PEER_UNREACHABLE = "peer_unreachable", "Check that the depots reach each other at the addresses in `strongroom depot ls`.";
}

impl Kind {
    /// The kind with this name. An unknown kind, from a later release, counts as [`Self::HOST_ERROR`].
    pub fn named(name: &str) -> Self {
        Self::ALL.iter().copied().find(|kind| kind.name == name).unwrap_or(Self::HOST_ERROR)
    }

    /// A problem of this kind.
    pub fn problem(self, message: impl Into<String>) -> Problem {
        Problem { kind: self.name.to_owned(), message: message.into() }
    }
}

/// Returns a `CLOCK_WRONG` problem if the measured clock offset is too large, even allowing for the measurement error.
pub fn of_clock(ahead_us: i64, error_us: u64) -> Option<Problem> {
    let (offset_us, direction) = (ahead_us.unsigned_abs(), if ahead_us > 0 { "ahead" } else { "behind" });
    (offset_us.saturating_sub(error_us) > CLOCK_OFFSET_US_MAX)
        .then(|| Kind::CLOCK_WRONG.problem(format!("its clock is {} s {direction}", offset_us / 1_000_000)))
}

/// Sanitises the problems that a host reports: limits their number and the length of their texts, and removes control
/// characters.
pub fn bounded(problems: &[Problem]) -> Vec<Problem> {
    let clean = |text: &str| text.chars().filter(|c| !c.is_control()).take(TEXT_CHARS_MAX).collect();
    problems
        .iter()
        .take(PROBLEMS_MAX)
        .map(|it| Problem { kind: clean(&it.kind), message: clean(&it.message) })
        .collect()
}
