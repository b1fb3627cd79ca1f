//! Certificates and the deny-list.

pub(in crate::state) mod subject;
pub mod absence;
pub mod certificates;
pub mod denials;
pub mod holders;
