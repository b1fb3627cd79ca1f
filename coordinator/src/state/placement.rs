//! Read-only placement queries: which depots a source uses, which hold its data, and whether that is compliant.

mod choice;
mod compat;
mod conditions;
pub mod damage;
pub(crate) mod state_backups;
pub(crate) mod lost;
mod protection;
mod receipted;

pub use choice::{ActiveDepots, Placement, depots_for, holders_of};
pub use compat::is_lawful;
pub use conditions::DepotConditions;
pub use protection::{
    BaseState, base_state, confirmed_by, confirming, forbidden_holders, is_protected, is_protected_now, is_replaced,
    snapshot_holders, unconfirmed, would_delete_copies,
};
pub use receipted::{lacks_receipts, signers_of, unsigned};
pub use state_backups::keepers;

pub use crate::state::catalog::copies::{CopyRow, PACK_COPIES_MAX, PackCopies};
