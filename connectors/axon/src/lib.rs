//! The connector for Informatica Axon. It reads through Unison search, and never writes. A class is a facet, or the
//! relationships from one facet to another.
//!
//! ```text
//!   catalog: which facets, fields and relationships the server offers ─► reader: pages, checked against totals
//!   snapshot ─► upload: a table for the bulk upload wizard
//! ```

mod catalog;
mod checks;
mod connector;
mod endpoint;
mod facets;
mod paging;
mod reader;
mod search;
mod source;
mod upload;

pub use connector::AxonConnector;

/// The engine name in snapshots.
const ENGINE: &str = "axon";
