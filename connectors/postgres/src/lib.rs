//! The connector for PostgreSQL 13 to 18, as a source and as a target.
//!
//! A capture reads one exported snapshot on several connections by binary `COPY`, under settings that make values
//! identical on every server, together with the definitions and state that rows do not hold. It writes nothing, and
//! aborts when other sessions queue behind its locks.
//!
//! ```text
//!   source ─► open (locks, snapshot) ─► view ─┬─ workers: row versions, COPY ─► rows
//!                                             └─ leader: catalogs ─► classes, metadata, blobs
//!   target ─► staging or marked database ─► rows, definitions ─► verification ─► swap by renames
//!   live   ─► one transaction: rows locked ─► written ─► read back ─► COMMIT
//!   log    ─► replication slot ─► test_decoding ─► journal entries
//! ```

mod binary_copy;
mod blobs;
mod catalog;
mod classes;
mod connector;
mod conninfo;
mod copy;
mod consistent_view;
mod omission;
mod driver;
mod encoding;
mod endpoint;
mod export;
mod metadata;
mod fingerprint;
mod failure;
mod health;
mod inspect;
mod large_objects;
mod import;
mod live;
mod locks;
mod log;
mod marker;
mod names;
mod obstacles;
mod open;
mod options;
mod place;
mod pooler;
mod programs;
mod query;
mod raw_text;
mod connect;
mod route;
mod row_versions;
mod sequences;
mod session;
mod socket;
mod sandbox;
mod source;
mod table_scan;
mod target;
mod tls;
mod type_changes;
mod text_format;

pub use connector::PostgresConnector;
pub use conninfo::{is_connection_string, redacted, resolve};
pub use copy::read_copy_text;
pub use encoding::{copy_options, raw_encoding};
pub use endpoint::Endpoint;
pub use large_objects::LARGE_OBJECT_CLASS;
pub use live::PostgresLive;
pub use log::{PostgresLog, parse_test_decoding};
pub use names::{class_name, parse_class_name};
pub use options::{Observer, OpenStep, PostgresOptions};
pub use source::PostgresSource;
pub use target::{DdlEntry, PostgresTarget, ScriptFrame, ddl_entries};
