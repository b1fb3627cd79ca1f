//! Code that all daemons share.
//!
//! ```text
//! token ──► enrol ──► Home: identity, roots, settings ──► Transport ──► dial ──► members of the coordinator
//!                       ▲                                    │
//!                       └──────────── renewal ◄──────────────┘             Notify ──► the service manager
//! ```
//!
//! This crate obtains, stores and renews a host's certificates, connects to members, measures the clock offset against
//! them, and provides logging and health endpoints. It contains no logic of a member, an agent or a depot, and listens
//! only for requests to the health endpoints.

pub mod clock;
pub mod console;
pub mod enrolment_client;
pub mod depots;
pub mod dial;
pub mod discovery;
pub mod enrol;
pub mod error;
pub mod health;
pub mod home;
pub mod joining;
pub mod members;
pub mod incidents;
pub mod notify;
pub mod problems;
pub mod program;
pub mod renewal;
pub mod residency;
pub mod segments;
pub mod settings;
pub mod transport;
pub mod uploads;
pub mod version;
pub mod system;
pub mod volume;
pub mod layout;
pub mod host_token;
mod compat;

use std::sync::Arc;

pub use clock::{ClockProbe, CorrectedClock};
#[doc(hidden)]
pub use compat::*;
pub use depots::DepotDialer;
pub use error::{HostError, chain_of};
pub use home::Home;
pub use members::{EmbeddedCoordinator, Members, Unanswered};
pub use notify::Notify;
use strongroom_core::entropy::Entropy;
use strongroom_platform::clock::Clock;
pub use transport::Transport;

/// The machine's clocks and randomness, which tests can replace.
#[derive(Clone)]
pub struct Machine {
    /// The clocks.
    pub clock: Arc<dyn Clock>,
    /// Randomness.
    pub entropy: Arc<dyn Entropy>,
}
