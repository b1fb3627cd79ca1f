//! The connector for MySQL 8.0 and later and MariaDB 10.6 and later, as a source and as a target.
//!
//! A capture reads one InnoDB snapshot per connection. The snapshots start while commits are blocked, so that they are
//! equal. It writes nothing and runs no external program.
//!
//! ```text
//!   source ─► open (block commits, snapshots, metadata locks) ─► view ─► SELECT ─► rows
//!             binlog since the previous snapshot ─► keys ─► SELECT of those keys in the view
//!   log    ─► binlog since a snapshot ─► row images ─► journal entries
//!   target ─► marked or staging database ─► INSERT ─► verification ─► stored programs ─► one RENAME TABLE
//!   live   ─► one transaction: rows locked ─► written ─► read back ─► COMMIT
//! ```

mod binlog;
mod catalog;
mod changes;
mod classes;
mod computed;
mod connector;
mod consistent_view;
mod omission;
mod counters;
mod definitions;
mod endpoint;
mod export;
mod failure;
#[doc(hidden)]
pub mod fuzzing;
mod grants;
mod history;
mod indirect_grants;
mod json_numbers;
mod lexer;
mod import;
mod live;
mod locks;
mod log;
mod marker;
mod metadata;
mod monitor;
mod open;
mod option_file;
mod options;
mod place;
mod privileges;
mod query;
mod quiet_start;
mod quote;
mod row_order;
mod rows;
mod server;
mod session;
mod sandbox;
mod source;
mod staged;
mod target;
mod tls;
mod values;

pub use connector::MysqlConnector;
pub use live::MysqlLive;
pub use options::MysqlOptions;
pub use source::MysqlSource;
pub use target::MysqlTarget;

/// The engine name in snapshots, for both products.
const ENGINE: &str = "mysql";
