//! The coordinator daemon: creates a member's directory, and defines the order of the member's startup and shutdown.
//!
//! There are four ways to create the directory:
//!
//! - `init` writes the files of a new cluster, bootstraps it, and registers its first member and operator.
//! - `join` exchanges a join token for a certificate and a member id in an existing cluster.
//! - `recover` forces a new cluster, with a new cluster epoch, from the state of an old one.
//! - `adopt` converts a room's in-process member into a daemon.
//!
//! `run` then loads the member from the directory, starts listening, and reports that it is ready. On a signal the
//! member stops; a leader first hands leadership over to another member. On an error the process exits with that
//! error's exit code.
//!
//! The directory holds all persistent data:
//!
//! | path | contents |
//! |---|---|
//! | `config.toml` | names and addresses; written last, so a directory without it is incomplete |
//! | `data/` | the member's state, Raft log and identity |
//! | `identity/` | `root.pem`, `identity.pem` (certificates and key) and `issuer.pem` (issuer certificate and key) |
//! | `operator/` | the first operator's identity, created by `init`; may be moved elsewhere |
//! | `root/` | the root certificate's private key, created by `init`; should be moved offline |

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
