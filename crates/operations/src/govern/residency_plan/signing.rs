//! Signs policy locks, and has agents fetch them.

use strongroom_core::error::Code;
use strongroom_core::id::SourceId;
use strongroom_core::seal::SigningKey;
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_proto::common::v1::{JobKind, JobRequest};
use strongroom_residency::lock::{Lock, SignedLock};

use super::key::PolicyKey;
use crate::Client;
use crate::installation::client::new_run;
use crate::installation::coordinator::{Coordinator, relay};

pub(crate) fn sign(lock: &Lock, key: &SigningKey) -> Result<SignedLock, Failure> {
    lock.sign(key).map_err(|_| {
        Failure::new(Code::Usage, "the rules and the list of depots are too long for a policy lock")
            .advise("Remove the depots that no longer exist with `strongroom depot rm`.")
    })
}

/// The contents of the current lock, which this key must have signed.
pub(crate) fn signed_by(current: &SignedLock, source: SourceId, name: &str, key: &SigningKey) -> Result<Lock, Failure> {
    let (found, expected) = (key.verifying_key().id(), current.key_id());
    current.verify(source).ok().filter(|_| expected == Some(found)).ok_or_else(|| {
        let expected = expected.map_or_default(text::short);
        let what =
            format!("the policy of {name} is locked with key {expected}, and this is key {}", text::short(found));
        Failure::new(Code::PolicyLocked, what)
            .advise("Give the key that signed the lock. If it is lost, see docs/guides/residency.md.")
    })
}

/// The next version of a lock, for other rules. It lists the same depots.
pub(super) fn with_rules(
    client: &Client,
    name: &str,
    current: &SignedLock,
    wanted: Lock,
) -> Result<SignedLock, Failure> {
    let locked = || Failure::new(Code::PolicyLocked, format!("the residency policy of {name} is locked"));
    let key = PolicyKey::read(client.location.policy_key.as_deref().ok_or_else(locked)?)?.signer()?;
    let version = signed_by(current, wanted.source, name, &key)?.version.saturating_add(1);
    sign(&Lock { version, ..wanted }, &key)
}

/// Has a source's agent fetch its policy now. One that is not connected does so before its next upload.
pub(crate) fn notify_agent(client: &Client, coordinator: &mut Coordinator, source: SourceId) -> Result<(), Failure> {
    let (job, kind) = (new_run(client)?.0.to_vec(), JobKind::Policy.into());
    let request = JobRequest { job, kind, source: source.0.to_vec(), ..JobRequest::default() };
    if coordinator.has_scheduler() { relay::ask_once(coordinator, &request).map(drop) } else { Ok(()) }
}
