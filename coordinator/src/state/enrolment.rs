//! Enrolment of hosts and operators: join tokens and certificate issuance.

pub mod tokens;
pub mod issuance;
