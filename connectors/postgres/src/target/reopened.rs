//! Names the access that `--replace` gives back: what the snapshot allows, and the replaced database no longer does.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use strongroom_connector::caveat::Caveat;
use strongroom_connector::fingerprint::Fingerprint;
use strongroom_connector::source::{Finding, SourceError};
use strongroom_connector::target::{LoadPlan, RestoreOptions};

use super::lexer::tokens;
use super::location::Occupancy;
use crate::endpoint::Endpoint;
use crate::failure::Side;
use crate::session::Session;
use crate::{blobs, fingerprint};

/// The most objects that are named for one role.
const LISTED_MAX: usize = 10;

type Objects<'a> = BTreeMap<&'a str, Value>;

/// The findings. A target whose catalog is damaged or locked can still be replaced.
pub(super) fn findings(endpoint: &Endpoint, plan: &LoadPlan<'_>) -> Result<Vec<Finding>, SourceError> {
    if !matches!(Occupancy::of(endpoint)?, Occupancy::Occupied(_)) {
        return Ok(Vec::new());
    }
    let snapshot: Fingerprint = blobs::parse(plan.blobs, "fingerprint")?;
    let mut session = Session::open(endpoint, Side::Target)?;
    Ok(match session.batch("SET lock_timeout TO '2s'").and_then(|()| fingerprint::read(&mut session, false)) {
        Ok(target) => compare(&snapshot, &target, plan.options),
        Err(error) => {
            let message = format!("any that was revoked since the snapshot; the current grants can't be read: {error}");
            vec![Caveat::ReopensAccess.finding(endpoint.to_string(), message)]
        }
    })
}

fn compare(snapshot: &Fingerprint, target: &Fingerprint, options: RestoreOptions) -> Vec<Finding> {
    let (snapshot, target) = (objects(snapshot), objects(target));
    let held: BTreeMap<&str, _> = target.iter().map(|(name, it)| (*name, rights(name, it, options))).collect();
    let holders: BTreeSet<&String> = held.values().flatten().map(|(role, _)| role).collect();
    let mut regained: BTreeMap<String, BTreeMap<&str, Vec<String>>> = BTreeMap::new();
    for (name, object) in &snapshot {
        for right in rights(name, object, options) {
            let is_held = match held.get(name) {
                Some(now) => now.contains(&right),
                // Dropping an object revokes nothing, but default grants vanish with their last privilege.
                None => holders.contains(&right.0) && !name.starts_with("default grants "),
            };
            if !is_held {
                regained.entry(right.0).or_default().entry(name).or_default().push(right.1);
            }
        }
    }
    let finding = |(role, objects): (String, BTreeMap<&str, Vec<String>>)| {
        let listed = objects.iter().take(LISTED_MAX).map(|(name, rights)| format!("{} on {name}", rights.join(", ")));
        let more =
            (objects.len() > LISTED_MAX).then(|| format!("rights on {} more objects", objects.len() - LISTED_MAX));
        Caveat::ReopensAccess.finding(format!("role {role}"), listed.chain(more).collect::<Vec<_>>().join("; "))
    };
    regained.into_iter().map(finding).chain(row_security(&snapshot, &target)).collect()
}

fn objects(fingerprint: &Fingerprint) -> Objects<'_> {
    let all = fingerprint.objects.iter().filter(|(name, _)| !name.starts_with("comment "));
    all.filter_map(|(name, definition)| Some((name.as_str(), serde_json::from_str(definition).ok()?))).collect()
}

/// The roles and privileges of an object, as far as the restore sets them.
fn rights(name: &str, object: &Value, options: RestoreOptions) -> BTreeSet<(String, String)> {
    let grants = if name.starts_with("default grants ") { Some(object) } else { object.get("grants") };
    let lines = grants.and_then(Value::as_array).filter(|_| !options.no_privileges).into_iter().flatten();
    let owner = object.get("owner").and_then(Value::as_str).filter(|_| !options.no_owner);
    let mut rights: BTreeSet<_> = owner.map(|owner| (owner.to_owned(), "ownership".to_owned())).into_iter().collect();
    for line in lines.filter_map(Value::as_str).filter(|line| !line.starts_with("(owner) ")) {
        // Default grants also list what the creator of an object has anyway.
        if let [role, privilege, rest @ ..] = tokens(line).as_slice()
            && !name.starts_with(&format!("default grants by {} in ", role.text))
        {
            let role = if line.starts_with("PUBLIC ") { "PUBLIC".to_owned() } else { role.name().into_owned() };
            let privilege = privilege.name().to_uppercase();
            if rest.first().is_some_and(|word| word.is("WITH") || word.name() == "t") {
                rights.insert((role.clone(), format!("GRANT OPTION FOR {privilege}")));
            }
            rights.insert((role, privilege));
        }
    }
    rights
}

/// Row security that is looser in the snapshot, or may be, on tables that both sides have.
fn row_security(snapshot: &Objects<'_>, target: &Objects<'_>) -> Vec<Finding> {
    let is_set = |object: &Value, property: &str| object.get(property) == Some(&Value::Bool(true));
    let is_on_common_table = |policy: &str| {
        let mut tables = policy.match_indices(" on ").filter_map(|(at, on)| policy.get(at + on.len()..));
        tables.any(|table| [snapshot, target].iter().all(|it| it.contains_key(format!("relation {table}").as_str())))
    };
    let names: BTreeSet<&str> = snapshot.keys().chain(target.keys()).copied().collect();
    let finding = |name: &str| {
        let is_policy = name.starts_with("policy ") && is_on_common_table(name);
        let message = match (snapshot.get(name), target.get(name)) {
            (Some(then), Some(now)) if is_policy && then != now => "it gets its earlier roles and conditions back",
            (Some(then), None) if is_policy && is_set(then, "permissive") => "it was dropped, and is created again",
            (None, Some(now)) if is_policy && !is_set(now, "permissive") => "this restrictive policy is removed",
            (Some(then), Some(now))
                if ["row_security", "force_row_security"].iter().any(|it| is_set(now, it) && !is_set(then, it)) =>
            {
                "row security is no longer enabled or forced"
            }
            _ => return None,
        };
        Some(Caveat::ReopensAccess.finding(name, message))
    };
    names.into_iter().filter_map(finding).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn named(snapshot: &Value, target: &Value) -> Vec<String> {
        let fingerprint = |objects: &Value| Fingerprint {
            objects: objects.as_object().unwrap().iter().map(|(name, it)| (name.clone(), it.to_string())).collect(),
        };
        let findings = compare(&fingerprint(snapshot), &fingerprint(target), RestoreOptions::default());
        findings.into_iter().map(|it| it.subject).collect()
    }

    #[test]
    fn only_what_was_taken_away_since_the_snapshot_is_named() {
        let then = json!({
            "relation a": {"owner": "ann", "grants": ["(owner) SELECT", "app SELECT", "\"Jo Doe\" UPDATE BY app"]},
            "relation dropped": {"grants": ["app SELECT", "leaver SELECT"]},
            "policy p on a": {"permissive": true},
            "policy p on dropped": {"permissive": true},
        });
        let now =
            json!({"relation a": {"owner": "bo", "grants": ["app SELECT WITH GRANT OPTION"], "row_security": true}});
        assert_eq!(named(&then, &now), ["role Jo Doe", "role ann", "role leaver", "policy p on a", "relation a"]);
        assert!(named(&then, &then).is_empty());
    }
}
