//! The commands and queries of access control: scoped roles, approvals and one-time passwords.

mod approvals;
mod change;
mod grant;
pub mod query;

pub(in crate::state) use approvals::{APPROVALS_MAX, file_request, require_approvers, use_approval};
pub use change::ChangeAccess;
pub use grant::GrantRoles;
