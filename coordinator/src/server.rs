//! Runs a member as a network server for clients and for the other members (its peers).
//!
//! One thread, the *engine*, owns the member (see [`crate::member`]). Requests arrive over mutually authenticated
//! connections, and reach the engine through bounded queues. Worker threads do the slow jobs. The flow of requests:
//!
//! ```text
//! clients ── gRPC, mTLS ──► api ──┐                       ┌──► workers: flush, copy, scan or pack the state
//!                                 ├──► queue ──► engine ──┼──► messages to peers
//! peers ──── gRPC, mTLS ──► peers ┘                       └──► answers to waiting callers
//! ```
//!
//! This layer makes no persistent decisions. It may drop any message, because the protocol tolerates message loss.

mod absence;
pub mod agents;
pub mod api;
pub mod capacity;
pub mod certifier;
pub mod checkpoints;
pub mod depots;
pub mod dial;
pub mod engine;
pub mod enrolment;
pub mod forward;
pub(crate) mod journals;
pub mod listen;
pub mod liveness;
mod problems;
pub mod local;
pub mod open;
pub mod neighbours;
pub mod peers;
pub mod renewal;
mod residency;
pub mod retention;
pub mod run;
pub mod scheduler;

mod requests;
mod clocks;
mod contact;
mod denials;
mod discovery;
mod failure;
mod features;
mod goaway;
mod incidents;
mod remedy;
mod unauthenticated;
mod cancellable;

pub use engine::{Engine, EngineError};
pub use local::service::{LOCAL_ADDRESS, LocalConnector, LocalService};
pub use local::view::LocalView;
pub use local::{LocalError, LocalMember};
pub(crate) use requests::system_request;
pub(crate) use run::run_with_services;
pub use run::{IssuanceSettings, NetworkSettings, RunError, Running, Settings, run, run_with};

// Aliases for programs written against an earlier release.
#[doc(hidden)]
pub use self::{IssuanceSettings as Desk, LocalConnector as LocalDoor, NetworkSettings as Extras};
