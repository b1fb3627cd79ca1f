//! A read-only view of a single member's state.
//!
//! The member is opened on an in-memory overlay of its directory, which is discarded with the view. So a view needs no
//! sync and works on a read-only volume. The caller must lock the directory: a write while the view exists would make
//! the view inconsistent.

use std::sync::Arc;

use strongroom_core::entropy::Entropy;
use strongroom_platform::clock::Clock;
use strongroom_platform::disk::{Disk, OverlayDisk};

use super::{LocalError, LocalMember};
use crate::id::MemberId;
use crate::state::{Actor, Rows};

/// A member that is open for reading only.
pub struct LocalView(LocalMember);

impl LocalView {
    /// Opens a view of the member in a directory.
    pub fn look(disk: Arc<dyn Disk>, clock: Arc<dyn Clock>, entropy: &dyn Entropy) -> Result<Self, LocalError> {
        let overlay: Arc<dyn Disk> = Arc::new(OverlayDisk::with_own_locks(disk));
        LocalMember::open_as_leader(&overlay, clock, entropy, Actor::System).map(Self)
    }

    /// The member's id.
    pub const fn member(&self) -> MemberId {
        self.0.member()
    }

    /// The member's boot count, excluding this view: the number of times it was opened for writing.
    pub const fn boot(&self) -> u64 {
        self.0.boot().saturating_sub(1)
    }

    /// Cluster time of the newest applied Raft log entry, in milliseconds.
    pub const fn accrued_ms(&self) -> u64 {
        self.0.accrued_ms()
    }

    /// The current state.
    pub fn rows(&self) -> &Rows {
        self.0.rows()
    }

    /// Whether the digest of all state rows matches the stored digest. Reads every row.
    pub fn is_digest_right(&self) -> Result<bool, LocalError> {
        self.0.is_digest_right()
    }

    /// Unwraps the member, for use by a read-only service.
    pub(super) fn into_member(self) -> LocalMember {
        self.0
    }
}
