//! Keeps the import paths of earlier releases working.

pub use crate::enrolment_client as desk;
