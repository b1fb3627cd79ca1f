//! The roles of operators, and the engines of sources.

use serde::{Deserialize, Serialize};

/// An operator's role.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum OperatorRole {
    /// Changes the installation.
    Operator,
    /// Reads all of it, and changes nothing.
    Auditor,
    /// Reads all of it but the audit log.
    Viewer,
    /// Manages sources, policies and runs, and can't read snapshots.
    BackupOperator,
    /// Reads and restores snapshots.
    RestoreOperator,
    /// Manages people, keys, holds and residency, and approves requests.
    SecurityOfficer,
}

impl OperatorRole {
    /// All roles.
    pub const ALL: [Self; 6] = [
        Self::Operator,
        Self::Auditor,
        Self::Viewer,
        Self::BackupOperator,
        Self::RestoreOperator,
        Self::SecurityOfficer,
    ];

    /// Its name in policies and in the API.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Operator => "operator",
            Self::Auditor => "auditor",
            Self::Viewer => "viewer",
            Self::BackupOperator => "backup-operator",
            Self::RestoreOperator => "restore-operator",
            Self::SecurityOfficer => "security-officer",
        }
    }

    /// The role with a name.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|role| role.name() == name)
    }

    /// Whether it may approve requests.
    pub const fn approves(self) -> bool {
        matches!(self, Self::Operator | Self::SecurityOfficer)
    }
}

/// The kind of system that a source is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Engine {
    /// PostgreSQL.
    PostgreSql,
    /// `MySQL`.
    MySql,
    /// `MariaDB`.
    MariaDb,
    /// SQLite.
    Sqlite,
    /// Microsoft SQL Server.
    SqlServer,
    /// Oracle Database.
    Oracle,
    /// `MongoDB`.
    MongoDb,
    /// A tree of files.
    Files,
    /// A service that is read through its own interface.
    Service,
}

impl Engine {
    /// Its name in the API.
    pub const fn word(self) -> &'static str {
        match self {
            Self::PostgreSql => "postgresql",
            Self::MySql => "mysql",
            Self::MariaDb => "mariadb",
            Self::Sqlite => "sqlite",
            Self::SqlServer => "sqlserver",
            Self::Oracle => "oracle",
            Self::MongoDb => "mongodb",
            Self::Files => "files",
            Self::Service => "service",
        }
    }

    /// The kind for a connector's engine name. Any other name is a service, so a new connector needs no new variant.
    pub fn named(name: &str) -> Self {
        use Engine::{Files, MariaDb, MongoDb, MySql, Oracle, PostgreSql, SqlServer, Sqlite};
        let known = [PostgreSql, MySql, MariaDb, Sqlite, SqlServer, Oracle, MongoDb, Files];
        known.into_iter().find(|engine| engine.word() == name).unwrap_or(Self::Service)
    }
}
