//! Describes the keys that a new keyring adds and revokes.

use strongroom_core::seal::KeyInfo;

use super::Summary;
use crate::state::base::context::Context;
use crate::state::base::outcome::Fault;
use crate::state::keys;

fn listed(keys: &[KeyInfo]) -> Vec<String> {
    keys.iter().map(|it| format!("{} ({})", it.id, it.jurisdiction)).collect()
}

/// The keys that a new keyring adds.
pub(super) fn added(cx: &Context<'_>, document: &str) -> Result<Vec<String>, Fault> {
    let after = keys::publishable(document.as_bytes())?;
    Ok(listed(&keys::keys_only_in(&after, keys::stored(cx, after.domain())?.as_ref())))
}

/// Describes the keys that a new keyring revokes. A domain's first signed keyring always needs approval: it could omit
/// keys of the unsigned keyring, which the coordinator has never seen.
pub(super) fn revocation(cx: &Context<'_>, document: &str) -> Summary {
    let after = keys::publishable(document.as_bytes())?;
    let (domain, remaining) = (after.domain(), listed(&after.keys()).join(", "));
    let Some(before) = keys::stored(cx, domain)? else {
        return Ok(Some(format!("replace all keys of domain {domain} with {remaining}")));
    };
    let revoked = listed(&keys::keys_only_in(&before, Some(&after))).join(", ");
    Ok((!revoked.is_empty()).then(|| format!("revoke the key {revoked} of domain {domain}, leaving {remaining}")))
}
