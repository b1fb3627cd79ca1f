//! Re-exports under the module paths of release 0.1.0, from before the state was grouped by subject.

pub use super::audit::{incidents, signing};
pub use super::base::{
    bytes, configuration, counters, digest, layer, memory, outcome, rows, text, transfer as carried,
};
pub use super::catalog::{packs, receipts};
pub use super::cluster::{forced_bootstrap as refounding, membership, rules, session, time as passing};
pub use super::enrolment::tokens;
pub use super::identity::denials;
pub use super::pending_rule as foretold;
pub use super::registry::{agents, contracts, depots, operators, places};
pub use super::schedule::runs;

/// Moved to [`crate::state::identity::certificates`].
pub mod certificates {
    pub use crate::state::enrolment::issuance::{Ground, IssueCertificate};
    pub use crate::state::identity::certificates::*;
    pub use crate::state::identity::denials::{Denial, Deny};
}

/// Moved to [`crate::state::identity::holders`].
pub mod holders {
    pub use crate::state::enrolment::issuance::refused;
    pub use crate::state::identity::holders::*;
}

/// Moved to [`crate::state::registry::members`].
pub mod members {
    pub use crate::state::registry::members::*;
    pub use crate::state::registry::subjects::is_member;
}

/// Moved to [`crate::state::registry::sources`].
pub mod sources {
    pub use crate::state::registry::sources::*;
    pub use crate::state::schedule::source_lifecycle::ChangeSource;
}

/// Moved to [`crate::state::schedule::source_lifecycle`].
pub mod retired {
    pub use crate::state::registry::sources::{RetiredRow, RetiredSources};
    pub use crate::state::schedule::source_lifecycle::RetireSource;
}

/// Moved to [`crate::state::catalog::uploads`].
pub mod uploads {
    pub use crate::state::catalog::uploads::*;
    pub use crate::state::schedule::open_upload::OpenUpload;
}

/// Moved to [`crate::state::catalog::snapshots`].
pub mod snapshots {
    pub use crate::state::catalog::heads::*;
    pub use crate::state::catalog::snapshots::*;
}

/// Moved to [`crate::state::catalog::pending`].
pub mod pending {
    pub use crate::state::catalog::heads::JudgedUnder;
    pub use crate::state::catalog::pending::*;
}
pub use super::base::outcome::ResourceKind as Thing;
