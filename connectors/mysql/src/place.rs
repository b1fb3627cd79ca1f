//! A server's place in its topology: which server it is, which history it has, and whose commits it receives.
//!
//! Snapshots, the journal's marks and restore plans all read this one value.

pub(crate) mod currency;
pub(crate) mod galera;
mod group;
pub(crate) mod gtid;
pub(crate) mod identity;
pub(crate) mod role;

use strongroom_connector::source::SourceError;

use self::galera::Galera;
use self::gtid::History;
use self::identity::Identity;
use self::role::Role;
use crate::session::Session;

/// The server to which one connection leads.
pub(crate) struct Place {
    pub(crate) identity: Identity,
    pub(crate) history: History,
    /// The only part that is read again on an open connection.
    pub(crate) role: Role,
    /// `None` unless it is a Galera node, which may also be an asynchronous replica.
    pub(crate) galera: Option<Galera>,
    /// Whether it is set up for MySQL Group Replication.
    is_group_member: bool,
}

impl Place {
    pub(crate) fn read(session: &mut Session) -> Result<Self, SourceError> {
        Ok(Self {
            identity: Identity::read(session)?,
            history: History::read(session)?,
            role: Role::read(session)?,
            galera: Galera::read(session)?,
            is_group_member: group::is_configured(session)?,
        })
    }

    /// Whether it is a node of a Galera cluster or of a group, whose commits all reach the other nodes.
    pub(crate) const fn is_clustered(&self) -> bool {
        self.galera.is_some() || self.is_group_member
    }

    /// Whether other servers' commits reach it, as far as the login can see.
    pub(crate) fn receives_commits(&self) -> bool {
        self.is_clustered() || !self.role.channels().is_empty()
    }
}
