//! The copy of a source's policy that an agent or a depot keeps.
//!
//! The first valid lock is pinned, and only a newer one of the same key replaces it. The unsigned rules follow the
//! coordinator: they apply in addition to the lock, so they can narrow it and never widen it.

use serde::{Deserialize, Serialize};
use strongroom_core::id::SourceId;

use crate::lock::{LockFault, SignedLock};
use crate::{Policy, Residency};

/// A source's rules and lock, as they are sent and stored.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PolicyCopy {
    /// The rules.
    pub policy: Policy,
    /// The lock, if there is one.
    pub lock: Option<SignedLock>,
}

impl PolicyCopy {
    /// Takes over what the coordinator offers. Returns why its lock was rejected, if it was.
    pub fn update(&mut self, source: SourceId, offered: &Self) -> Option<LockFault> {
        self.policy.clone_from(&offered.policy);
        if offered.lock == self.lock {
            return None;
        }
        let Some(lock) = &offered.lock else { return Some(LockFault::Missing) };
        lock.verify_after(source, self.lock.as_ref()).map(|_| self.lock = Some(lock.clone())).err()
    }

    /// The form in which it is evaluated. The lock's signature is not checked again.
    pub fn residency(&self) -> Result<Residency, LockFault> {
        Ok(Residency { policy: self.policy.clone(), lock: self.lock.as_ref().map(SignedLock::contents).transpose()? })
    }
}
