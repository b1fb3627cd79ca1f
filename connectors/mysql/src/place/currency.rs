//! Decides whether a server has everything that its primary or its cluster has committed.
//!
//! A replica's own lag estimate is not enough, because it can be 0 while the applier waits for a lock. A replica is current
//! only once it has applied all that it had received. Its receiver can be behind too: one that has just connected reports
//! that it runs before its source has sent anything, and one on a slow link shows only in the lag estimate.

use std::time::Duration;

use strongroom_connector::caveat::Caveat;
use strongroom_connector::source::{Finding, SourceError};
use strongroom_core::error::Code;
use strongroom_platform::clock::{Clock as _, SystemClock};

use super::Place;
use super::galera::Galera;
use super::group::{self, Membership};
use super::role::{Replication, Role};
use crate::endpoint::Endpoint;
use crate::grants::Account;
use crate::session::{Session, pause};

/// How long a replica gets to apply what it has received. MySQL updates a parallel applier's position every 300 ms.
const APPLY_TIMEOUT: Duration = Duration::from_secs(2);
const APPLY_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// How long a source gets to start sending to a receiver that may have just connected.
const CONNECT_MARGIN: Duration = Duration::from_secs(2);

/// Allows for commits that are on their way to a replica, and for the rounding of its lag.
const TRANSIT_MARGIN: Duration = Duration::from_secs(1);

/// Whether a server is current, at the start of the check.
pub(crate) enum Currency {
    /// It receives no other server's commits.
    Primary,
    /// It is a Galera node or a group member that has caught up with its cluster.
    Synchronised,
    /// It is a replica that has applied all that it had received.
    CaughtUp,
    /// It is a replica that is applying commits of this age.
    Lagging(Duration),
    /// It lacks commits of an unknown age.
    Stalled(Obstacle),
    /// It may lack commits, or it may have been promoted.
    Unknown(Obstacle),
}

/// Why a server's data is not known to be current. It names no address and no class.
pub(crate) struct Obstacle {
    problem: &'static str,
    remedy: String,
}

impl Obstacle {
    pub(crate) fn error(&self, endpoint: &Endpoint) -> SourceError {
        SourceError::engine(Code::SourceBehind, endpoint.to_string(), self.problem).advise(&self.remedy)
    }
}

impl Currency {
    /// Checks a place that was just read. It waits for a few seconds at most, and may close a stalled node's session.
    pub(crate) fn check(session: &mut Session, place: &Place) -> Result<Self, SourceError> {
        Self::check_after(None, session, place)
    }

    /// The same, given the result of a check a few seconds ago. A replica that was not current then must be so twice.
    pub(crate) fn check_after(
        previous: Option<&Self>,
        session: &mut Session,
        place: &Place,
    ) -> Result<Self, SourceError> {
        let mut currency = of_replica(session, &place.role)?;
        if matches!(currency, Self::CaughtUp) && !matches!(previous, Some(Self::CaughtUp)) {
            pause(CONNECT_MARGIN);
            let role = Role::read(session)?;
            currency = of_replica(session, &role)?;
        }
        if !place.is_clustered() || matches!(currency, Self::Stalled(_)) {
            return Ok(currency);
        }
        if place.is_group_member {
            if let Some(behind) = of_group_member(session, &place.role)? {
                return Ok(behind);
            }
        } else if !Galera::synchronise(session) {
            return Ok(stalled(
                "the Galera node is paused, or cut off from its cluster",
                "See SHOW STATUS LIKE 'wsrep_local_state_comment', and end the lock or state transfer that holds the node.",
            ));
        }
        Ok(if matches!(currency, Self::Primary) { Self::Synchronised } else { currency })
    }

    /// How long before the start of the check the server last had every commit; `None` if it is the only writer.
    pub(crate) fn delay(&self) -> Option<Duration> {
        match self {
            Self::Primary | Self::Stalled(_) | Self::Unknown(_) => None,
            Self::Synchronised => Some(Duration::ZERO),
            Self::CaughtUp => Some(TRANSIT_MARGIN),
            Self::Lagging(lag) => Some(*lag + TRANSIT_MARGIN),
        }
    }

    /// Whether the server's data can't be taken for the present state. A writable one is most likely a promoted replica.
    pub(crate) const fn is_behind(&self, role: &Role) -> bool {
        match self {
            Self::Primary | Self::Synchronised | Self::CaughtUp => false,
            Self::Lagging(_) | Self::Stalled(_) => true,
            Self::Unknown(_) => role.is_read_only,
        }
    }

    /// Refuses a server that is further behind than the operator allows.
    pub(crate) fn enforce(&self, limit: Option<Duration>, endpoint: &Endpoint) -> Result<(), SourceError> {
        match (self, limit) {
            (Self::Stalled(obstacle), Some(_)) => Err(obstacle.error(endpoint)),
            (Self::Lagging(lag), Some(limit)) if *lag > limit => {
                Err(SourceError::engine(Code::SourceBehind, endpoint.to_string(), format!("it {}", behind(*lag))))
            }
            _ => Ok(()),
        }
    }

    /// What a snapshot reports. With a `limit`, the operator has accepted the lag that [`Self::enforce`] lets pass.
    pub(crate) fn finding(&self, limit: Option<Duration>, database: &str) -> Option<Finding> {
        let unconfirmed = |cause: String| {
            Some(Caveat::NotConfirmed.finding(database, format!("that the data is current, because {cause}")))
        };
        match self {
            Self::Primary | Self::Synchronised => None,
            Self::CaughtUp => Some(Finding::note(database, behind(Duration::ZERO))),
            Self::Lagging(lag) if limit.is_some() => Some(Finding::note(database, behind(*lag))),
            Self::Lagging(lag) => unconfirmed(format!(
                "the server {}. Back up the primary, or accept a lag with standby_behind_s_max in the agent's configuration",
                behind(*lag)
            )),
            Self::Stalled(Obstacle { problem, remedy }) | Self::Unknown(Obstacle { problem, remedy }) => {
                unconfirmed(format!("{problem}. {}", remedy.trim_end_matches('.')))
            }
        }
    }
}

fn behind(lag: Duration) -> String {
    format!("is a replica that is {} s behind its source", lag.as_secs())
}

fn stalled(problem: &'static str, remedy: &str) -> Currency {
    Currency::Stalled(Obstacle { problem, remedy: remedy.to_owned() })
}

/// `None` if the member is current.
fn of_group_member(session: &mut Session, role: &Role) -> Result<Option<Currency>, SourceError> {
    Ok(match group::synchronise(session)? {
        Membership::Current => None,
        Membership::Behind => Some(stalled(
            "the server lags behind its replication group",
            "See SHOW PROCESSLIST, and end the lock or statement for which its applier waits.",
        )),
        Membership::Outside => {
            let obstacle = Obstacle {
                problem: "the server is not online in its replication group",
                remedy: "See performance_schema.replication_group_members, then run START GROUP_REPLICATION. \
                         If it has left the group for good, run UNINSTALL PLUGIN group_replication."
                    .to_owned(),
            };
            Some(if role.is_read_only { Currency::Stalled(obstacle) } else { Currency::Unknown(obstacle) })
        }
    })
}

fn of_replica(session: &mut Session, first: &Role) -> Result<Currency, SourceError> {
    if matches!(first.replication, Replication::Hidden) {
        let (needed, login) = (session.server.replica_privilege(), Account::current(session)?);
        return Ok(Currency::Unknown(Obstacle {
            problem: "the server may be a replica and the login can't see its replication lag",
            remedy: format!("Run: GRANT {needed} ON *.* TO {login};"),
        }));
    }
    let (started, mut latest) = (SystemClock.monotonic(), None);
    loop {
        let channels = latest.as_ref().unwrap_or(first).channels();
        if channels.is_empty() {
            return Ok(Currency::Primary);
        }
        if channels.iter().any(|channel| !channel.is_running) {
            return Ok(stopped(session.server.is_mariadb && channels.iter().any(|channel| !channel.name.is_empty())));
        }
        let unfinished = channels.iter().filter(|channel| {
            channel.lag > APPLY_TIMEOUT.as_secs()
                || first.channels().iter().any(|earlier| earlier.name == channel.name && !channel.has_applied(earlier))
        });
        let lags: Vec<Duration> = unfinished.map(|channel| Duration::from_secs(channel.lag)).collect();
        let Some(&lag) = lags.iter().max() else { return Ok(Currency::CaughtUp) };
        let is_measured = !lags.contains(&Duration::ZERO);
        if SystemClock.monotonic().since(started) >= APPLY_TIMEOUT {
            return Ok(if is_measured {
                Currency::Lagging(lag)
            } else {
                stalled(
                    "the replica does not apply the commits that it has received",
                    "See SHOW PROCESSLIST, and end the lock or statement for which its applier waits.",
                )
            });
        }
        pause(APPLY_POLL_INTERVAL);
        latest = Some(Role::read(session)?);
    }
}

fn stopped(has_named_connections: bool) -> Currency {
    let remedy = if has_named_connections {
        "See SHOW ALL REPLICAS STATUS, then run START ALL REPLICAS. On a promoted server, run RESET REPLICA 'NAME' ALL."
    } else {
        "See SHOW REPLICA STATUS, then run START REPLICA. On a promoted server, run RESET REPLICA ALL."
    };
    stalled("the replica's replication is stopped", remedy)
}
