//! The connector for OpenSearch and Elasticsearch. A class is an index, and a record is a document.
//!
//! ```text
//!   source ─► definitions ─► one point in time per index ─► one slice per shard ─► count check
//!   target ─► hidden indices ─► bulk ─► verification ─► cluster-wide objects ─► one alias swap ─► data streams
//!   live   ─► search by id ─► bulk ─► read back
//! ```

mod bulk;
mod checks;
mod connector;
mod cross_check;
mod definitions;
mod documents;
mod live;
mod point_in_time;
mod search;
mod selection;
mod server;
mod shared;
mod source;
mod target;

pub use connector::SearchConnector;
