//! Finds the columns whose values are hidden from readers, and authorises revealing them.

use strongroom_backup::snapshot::masking::rules_of;
pub use strongroom_backup::snapshot::secrets::{ClassSecrets, HIDDEN, SecretColumns};
use strongroom_backup::snapshot::view::Fields;
use strongroom_core::error::Code;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_repository::decryptor::OpenSnapshot;

use crate::Client;
use crate::installation::coordinator::Coordinator;
use crate::installation::guards;
use crate::read::reader::SnapshotReader;
use crate::read::{disclosure, point};

/// The secret columns of a snapshot. They include those that the source's profile has marked since.
pub fn of(reader: &SnapshotReader, snapshot: &OpenSnapshot) -> Result<SecretColumns, Failure> {
    of_all(&[(reader, snapshot)])
}

pub(crate) fn of_all(snapshots: &[(&SnapshotReader, &OpenSnapshot)]) -> Result<SecretColumns, Failure> {
    let rules = |snapshot: &OpenSnapshot| rules_of(&snapshot.view()?).attempt(|| "can't read the snapshot's profile");
    let mut profiles = Vec::new();
    for (reader, snapshot) in snapshots {
        profiles.extend(rules(snapshot)?);
        // A damaged newest snapshot must not keep older ones from being read.
        let (manifests, head) = (reader.manifests(), snapshot.manifest.head());
        let newest = manifests.newest(head.source).ok().flatten().filter(|it| it.head().sequence > head.sequence);
        let newest = newest.and_then(|it| reader.decryptor().stored_snapshot(manifests, it).ok());
        profiles.extend(newest.and_then(|it| rules(&it).ok()?));
    }
    profiles.dedup();
    Ok(SecretColumns::new(profiles))
}

/// Whether output for programs, which has secrets, must hide them. That is a guard, because earlier releases printed them.
pub(crate) fn hides_from_programs(client: &Client) -> bool {
    let has_guard = client.location.from_agent.is_none()
        && client.installation().exists
        && Coordinator::look(client).and_then(|mut it| guards::has_newest(&mut it)).unwrap_or(true);
    if !has_guard {
        client.warn(
            "this output has the values of secret columns, without an audit event. To hide them unless --show-secrets \
             is given, run: strongroom policy guards on",
        );
    }
    has_guard
}

/// Hides the secrets in records that are printed for a program. Each comes with its key, if that is printed too.
#[doc(hidden)]
pub fn conceal<'a>(client: &Client, records: impl Iterator<Item = (Option<&'a mut String>, &'a mut Fields)>) {
    let records: Vec<_> = records.filter(|(_, fields)| fields.has_secrets()).collect();
    if !records.is_empty() && hides_from_programs(client) {
        for (key, fields) in records {
            fields.conceal(key);
        }
    }
}

/// Checks that the operator may see the secrets of a snapshot's source, and records that in the audit log. `subjects`
/// names the records or classes. Call it before they are shown.
pub fn reveal(client: &Client, selector: &str, subjects: Vec<String>) -> Result<(), Failure> {
    if client.location.from_agent.is_some() {
        return Err(Failure::new(Code::Usage, "a read of an agent's cache is not audited, so it reveals no secrets")
            .advise("Leave out --from-agent."));
    }
    let reader = SnapshotReader::open(selector, client)?;
    let source = reader.manifests().select(&point::anchor(selector))?.head().source;
    disclosure::reveal(client, &reader, source, subjects).map_err(|failure| match failure.code() {
        Code::GroupRefused => failure.advise(
            "Revealing secrets takes the role operator, or security-officer together with restore-operator; see \
             `strongroom operator ls`.",
        ),
        _ => failure,
    })
}
