//! One host with any set of roles: `init`, `join`, `up`, host checks, recovery, and the layouts of its directory.
//!
//! [`installation::resolve`] finds the installation for a command. It hosts the roles of a stopped room in this process.
//!
//! `layout` and `room` describe the directory. `init`, `join` and `takeover` create it, `up` runs its roles, and
//! `stores` adds further depots. `doctor` and `readiness` check a host; `recovery`, `readopt` and `import` repair it.

pub mod room;
pub mod recovery;
pub mod init;
pub mod selection;
pub mod invitation;
pub mod doctor;
pub mod join;
pub mod up;
pub mod layout;
pub mod addresses;
pub mod import;
pub mod readopt;
pub mod issuers;
pub mod installation;
#[doc(hidden)]
pub mod stores;
#[doc(hidden)]
pub mod takeover;
#[doc(hidden)]
pub mod readiness;
#[doc(hidden)]
pub mod new_source;
