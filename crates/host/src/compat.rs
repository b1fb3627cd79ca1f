//! The paths of earlier releases.

pub use crate::enrolment_client as desk;
