//! The set-up of every HTTP client ([`connection`], [`retry`]), and what the connectors for systems without
//! transactions share.
//!
//! ```text
//!   URL ─► Parameters ─► HttpEndpoint ─► HttpClient: TLS, proxy, login, rate limit, retries
//!   Json ─► Document ─► record                       lossless, and independent of key order
//!   Service ─► Store ─► converge: read, compare, write, repeat ─┬─► InPlace as a Target
//!                                                               └─► InPlace as a LiveTarget
//! ```

mod auth;
pub mod connection;
mod converge;
pub mod document;
mod endpoint;
mod full_undo;
mod http;
mod in_place;
mod json;
mod mapped;
mod matching;
mod namesakes;
mod parameters;
mod relink;
pub mod retry;
mod session;
pub mod store;
mod translation;

pub use auth::{Authenticator, Credentials, OAuthClient, read_secret};
pub use endpoint::HttpEndpoint;
pub use http::{Download, HttpClient, Request, Response, Side, pause};
pub use in_place::InPlace;
pub use json::{Json, JsonText};
pub use parameters::{Parameters, decoded, is_loopback, resolve_files};
