//! Records the old and the new values of a backup policy.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use strongroom_model::evidence::{POLICY_ARCHIVE_ACTION, POLICY_VALUE_ACTION};

use crate::state::audit::{attachments, printable};
use crate::state::base::context::Context;
use crate::state::base::outcome::Fault;
use crate::state::registry::contracts::BackupPolicyDocument;
use crate::state::registry::sources::SetContract;

pub(super) fn record(cx: &mut Context<'_>, before: &BackupPolicyDocument, change: &SetContract) -> Result<(), Fault> {
    let (source, old, new) = (change.source, settings(before), settings(&change.contract));
    if old == new {
        return Ok(());
    }
    for key in old.keys().chain(new.keys()).collect::<BTreeSet<_>>() {
        let [from, to] = [&old, &new].map(|it| it.get(key).map_or("null", String::as_str));
        if from != to {
            cx.audit((POLICY_VALUE_ACTION, printable(&format!("{source} {key} {from} -> {to}"))));
        }
    }
    cx.audit((POLICY_ARCHIVE_ACTION, format!("{source} {}", attachments::reference(before.as_bytes()))));
    attachments::store(cx, before.as_bytes())
}

/// The JSON values of a policy by path. They are parsed from the stored bytes, so every release gets the same result.
fn settings(document: &BackupPolicyDocument) -> BTreeMap<String, String> {
    let mut found = BTreeMap::new();
    let mut pending = vec![(String::new(), serde_json::from_slice::<Value>(document.as_bytes()).unwrap_or_default())];
    while let Some((path, value)) = pending.pop() {
        match value {
            Value::Object(members) => {
                pending.extend(members.into_iter().map(|(key, it)| (format!("{path}.{key}"), it)));
            }
            Value::Array(items) if items.iter().all(Value::is_object) => {
                pending.extend(items.into_iter().enumerate().map(|(index, it)| (format!("{path}.{index}"), it)));
            }
            value => {
                found.insert(path.trim_start_matches('.').to_owned(), value.to_string());
            }
        }
    }
    found
}
