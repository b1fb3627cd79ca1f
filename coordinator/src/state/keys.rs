//! Stores the signed keyring of each key domain. Depots fetch it to update their own copies of the keyring.
//!
//! A signed keyring contains only public keys and wrapped private keys. Before the leader proposes a keyring change, it
//! checks that the sender of the request holds one of the keyring's recovery keys.

use serde::{Deserialize, Serialize};
use strongroom_access::messages::{KeyChange, KeyReport, KeySet, KeyUpdate};
use strongroom_core::id::{DepotId, DomainId, SourceId};
use strongroom_core::seal::{Endorsement, KeyInfo, Keyring};
pub use strongroom_model::constants::ENDORSED_MAX;
use strongroom_model::constants::keyring_bytes_max;

use super::audit::printable;
use super::base::context::Context;
use super::base::effect::{Audited, Effect, ROWS_WRITTEN_MAX, Retry};
use super::base::outcome::{Answer, ApplyResult, Fault, Refusal, ResourceKind, require};
use super::base::rows::{Rows, Unreadable};
use super::base::tables::tables;
use super::query::PAGE_ROWS_MAX;
use super::registry::depots::Depots;
use super::registry::settings::wake_depots;

tables! {
    /// The newest revision of the signed keyring, for each key domain that has one.
    KeySets = KEY_SETS: DomainId => KeySet;
    /// The endorsed signing keys of each source.
    Endorsements = ENDORSEMENTS: SourceId => Vec<Endorsement>;
}

/// Applies a keyring change that the holder of a recovery key has requested.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeKeys(pub KeyChange);

impl ChangeKeys {
    /// Whether the command publishes a keyring that earlier releases can't read.
    pub(super) fn is_certified(&self) -> bool {
        matches!(&self.0, KeyChange::Publish(it) if Keyring::from_json(it.as_bytes()).is_ok_and(|it| it.is_certified()))
    }
}

/// Parses a keyring document, and checks that it can be published.
pub fn publishable(document: &[u8]) -> Result<Keyring, Refusal> {
    let keyring = Keyring::from_json(document).ok().filter(|it| document.len() <= keyring_bytes_max(it.is_certified()));
    keyring.filter(|it| it.has_valid_signature() && it.sources().next().is_none()).ok_or(Refusal::BadKeyring)
}

/// The stored keyring of a domain.
pub(crate) fn stored(cx: &Context<'_>, domain: DomainId) -> Result<Option<Keyring>, Fault> {
    Ok(cx.change.get::<KeySets>(&domain)?.and_then(|set| Keyring::from_json(set.keyring.as_bytes()).ok()))
}

/// The keys that the keyring `one` has and `other` lacks.
pub(crate) fn keys_only_in(one: &Keyring, other: Option<&Keyring>) -> Vec<KeyInfo> {
    let others = other.map_or_default(Keyring::keys);
    one.keys().into_iter().filter(|key| !others.iter().any(|it| it.is_same(key))).collect()
}

impl Effect for ChangeKeys {
    fn audited(&self) -> Option<Audited> {
        let KeyChange::Publish(document) = &self.0 else { return None };
        let keyring = Keyring::from_json(document.as_bytes()).ok();
        let object =
            keyring.map_or_else(|| "invalid".to_owned(), |it| format!("{} revision {}", it.domain(), it.revision()));
        Some(Audited { action: "key.change", object })
    }

    fn rows_written_max(&self) -> usize {
        ROWS_WRITTEN_MAX + ENDORSED_MAX
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        match &self.0 {
            KeyChange::Endorse(sources) => {
                require(sources.len() <= ENDORSED_MAX, Refusal::TooMany(ResourceKind::Source))?;
                sources.iter().try_for_each(|(source, endorsements)| cx.put::<Endorsements>(source, endorsements))?;
            }
            KeyChange::Publish(document) => publish(cx, document)?,
        }
        Ok(Answer::Applied)
    }
}

fn publish(cx: &mut Context<'_>, document: &str) -> Result<(), Fault> {
    let keyring = publishable(document.as_bytes())?;
    let (domain, revision) = (keyring.domain(), keyring.revision());
    let before = stored(cx, domain)?;
    if let Some(before) = &before {
        require(revision > before.revision(), Refusal::Changed(ResourceKind::Keyring))?;
        require(before.with_keys_of(&keyring).is_some(), Refusal::BadKeyring)?;
    }
    let added = keys_only_in(&keyring, before.as_ref()).into_iter().map(|key| ("key.add", key));
    let revoked = before.iter().flat_map(|it| keys_only_in(it, Some(&keyring))).map(|key| ("key.revoke", key));
    for (action, key) in added.chain(revoked) {
        cx.audit((action, printable(&format!("{domain} {} {} in {}", key.kind, key.id, key.jurisdiction))));
    }
    let (epoch, authority) = (keyring.epoch_number(), keyring.fingerprint().unwrap_or_default());
    if keyring.is_certified() && epoch.0 > before.map_or(1, |it| it.epoch_number().0) {
        cx.audit(("key.epoch", format!("{domain} epoch {epoch} authority {authority}")));
    }
    cx.put::<KeySets>(&domain, &KeySet { keyring: document.to_owned(), revision, reports: Vec::new() })?;
    wake_depots(cx)
}

/// Records that a depot has applied a revision of a key domain's keyring.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportKeys {
    /// The depot.
    pub depot: DepotId,
    /// The depot's report on the keyring revision.
    pub report: KeyReport,
}

impl Effect for ReportKeys {
    fn audited(&self) -> Option<Audited> {
        let KeyReport { domain, revision, failure } = self.report;
        let object = format!("{domain} revision {revision} at {}", self.depot);
        failure.is_none().then_some(Audited { action: "key.confirm", object })
    }

    fn retry(&self) -> Retry {
        Retry::Idempotent
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        cx.need::<Depots>(&self.depot, ResourceKind::Depot)?;
        let mut set = cx.need::<KeySets>(&self.report.domain, ResourceKind::Keyring)?;
        require(set.revision == self.report.revision, Refusal::Changed(ResourceKind::Keyring))?;
        set.reports.retain(|(depot, _)| *depot != self.depot);
        set.reports.push((self.depot, self.report));
        cx.put::<KeySets>(&self.report.domain, &set)?;
        Ok(Answer::Applied)
    }
}

/// The newest keyring revision of each key domain.
pub fn sets(rows: &Rows) -> Result<Vec<KeySet>, Unreadable> {
    Ok(rows.list::<KeySets>(&[], None, PAGE_ROWS_MAX)?.into_iter().map(|(_, set)| set).collect())
}

/// The update for a source's keyring. Returns `None` if the key domain has no signed keyring, or if the depot
/// `unless_at` has already applied the newest revision.
pub fn update(
    rows: &Rows,
    source: SourceId,
    domain: DomainId,
    unless_at: Option<DepotId>,
) -> Result<Option<KeyUpdate>, Unreadable> {
    let is_applied =
        |set: &KeySet| set.reports.iter().any(|(depot, it)| Some(*depot) == unless_at && it.failure.is_none());
    let Some(set) = rows.get::<KeySets>(&domain)?.filter(|set| !is_applied(set)) else { return Ok(None) };
    Ok(Some(KeyUpdate { keyring: set.keyring, endorsements: rows.get::<Endorsements>(&source)?.unwrap_or_default() }))
}
