//! The coordinator daemon: a member's directory, its creation, and its lifecycle from start to stop.
//!
//! Defines the order of startup and shutdown: what is read before the member opens, when readiness is reported, and
//! what is handed over to other members before the process exits. All persistent data is in the directory:
//!
//! ```text
//! DIR/config.toml     names and addresses; written last, so a directory without it is incomplete
//! DIR/data/           the member's state, log and identity
//! DIR/identity/       root.pem · identity.pem (certificates and key) · issuer.pem (issuer certificate and key)
//! DIR/operator/       the first operator's identity, created by `init`; may be moved elsewhere
//! DIR/root/           the root key, created by `init`; should be moved offline
//! ```
//!
//! ```text
//! init ──► files, cluster, registration ──┐
//!                                         ├──► run: open ─► listen ─► READY ─┬─ signal ─► hand over ─► stop
//! join ──► token ─► certificate, id  ─────┤                                  └─ error ──► exit code
//! recover ──► old state, new epoch ───────┤
//! adopt ────► the member of a room ───────┘
//! ```

pub mod adopt;
pub mod arguments;
mod initial_setup;
pub mod ceremony;
pub mod clock;
pub mod listeners;
pub mod error;
pub mod bootstrap;
pub mod growth;
pub mod health;
pub mod home;
pub mod issuer;
pub mod join;
pub mod process;
pub mod rebuild;
pub mod recover;
pub mod renewal;
pub mod run;
pub mod settings;

pub use arguments::{Arguments, Verb};
pub use error::DaemonError;
pub use settings::Settings;
pub use strongroom_host::{Home, Machine};

// Aliases for programs written against an earlier release.
#[doc(hidden)]
pub use self::{bootstrap as found, listeners as doors};
