//! The options of a source or target that are not part of its URL.

use std::sync::Arc;
use std::time::Duration;

use strongroom_connector::ConnectOptions;
use zeroize::Zeroizing;

/// Options for MySQL and MariaDB.
#[derive(Clone)]
pub struct MysqlOptions {
    /// The password, unless it is part of the URL.
    pub password: Option<Zeroizing<String>>,
    /// The timeout for a table or row lock.
    pub lock_wait: Duration,
    /// How long another session's DDL may wait for a capture before the capture aborts. All later queries on that table
    /// wait behind the DDL.
    pub others_wait_max: Duration,
    /// Tables are read in parts of about this size. A smaller database is read on one connection.
    pub part_bytes: u64,
    /// How far a replica may lag; without a limit, the lag is only reported.
    pub replica_lag_max: Option<Duration>,
    /// Called after the snapshots have started and before the tables are locked. Tests run concurrent DDL here.
    pub after_snapshot: Option<Arc<dyn Fn() + Send + Sync>>,
}

impl Default for MysqlOptions {
    fn default() -> Self {
        Self {
            password: None,
            lock_wait: Duration::from_secs(5),
            others_wait_max: Duration::from_secs(10),
            part_bytes: 32 << 20,
            replica_lag_max: None,
            after_snapshot: None,
        }
    }
}

impl From<&ConnectOptions> for MysqlOptions {
    fn from(options: &ConnectOptions) -> Self {
        Self { password: options.password.clone(), replica_lag_max: options.replica_lag_max, ..Self::default() }
    }
}
