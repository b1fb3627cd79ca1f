//! Code that all daemons share: certificates, connections to the coordinator, clock correction, logging and health
//! checks.
//!
//! - `enrol` exchanges a join token for the host's first certificate.
//! - `Home` is the directory that stores the host's key and certificates, the trusted root certificates and the
//!   settings.
//! - `Transport` holds these credentials, and `dial` uses it to connect to the coordinator's members.
//! - `renewal` obtains new certificates over such a connection, and stores them in `Home`.
//! - `clock` measures the offset between the host's clock and those of the members.
//! - `Notify` sends notifications to the service manager.
//!
//! This crate contains no logic that is specific to a member, an agent or a depot. It listens only for requests to the
//! health endpoints.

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
