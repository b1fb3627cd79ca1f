//! The state that an agent stores on its host: registered sources with their secrets, standby targets, and recent runs.
//!
//! The agent and the commands on its host both use it. None of it reaches a coordinator unencrypted.
//!
//! `folder` opens the directory. Each other module stores one kind of state in it: `registered` a source's address and
//! keys, `write_login` its login for restores, `history` its runs, and so on.

pub mod imports;
pub mod registered;
pub mod host_key;
mod erasures;
pub mod folder;
pub mod history;
pub mod standby;
#[doc(hidden)]
pub mod write_login;
pub mod slots;
mod tasks;
mod recovery_point;
mod source_settings;
pub mod report;
mod codes;
