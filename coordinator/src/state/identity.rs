//! Certificates and the deny-list.

pub(crate) mod subject;
pub mod absence;
pub mod certificates;
pub mod denials;
pub mod holders;
