//! Runs a member as a process: the engine thread, the peer connections and the API.
//!
//! Wraps [`crate::member`] in one thread that owns the member, bounded queues and mutually authenticated connections.
//! This layer makes no persistent decisions, and the protocol tolerates any message that it drops.
//!
//! ```text
//! clients ── gRPC, mTLS ──► api ──┐                       ┌──► workers: flush, copy, count │ pack
//!                                 ├──► queue ──► engine ──┼──► peers: outgoing streams
//! peers ──── gRPC, mTLS ──► peers ┘             (member)  └──► waiting callers
//! ```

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
