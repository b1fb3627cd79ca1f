//! The connector for OpenSearch and Elasticsearch. A class is an index, and a record is a document.
//!
//! ```text
//!   source ─► definitions ─► one point in time per index ─► one slice per shard ─► count check
//!   target ─► hidden indices ─► bulk ─► verification ─► settings, templates, pipelines ─► one alias swap
//!   live   ─► search by id ─► bulk ─► read back
//! ```

mod bulk;
mod connector;
mod definitions;
mod documents;
mod live;
mod point_in_time;
mod server;
mod source;
mod target;

pub use connector::SearchConnector;
