//! Finds what would keep the application from working after a restore: skipped objects, and roles that differ.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_connector::source::{Finding, SourceError};
use strongroom_connector::target::RestoreOptions;
use tokio_postgres::types::Type;

use super::plan::Plan;
use super::roles::named_roles;
use super::{logins, predict};
use crate::endpoint::Endpoint;
use crate::names::quoted;

const MEMBERSHIP: &str = "SELECT pg_has_role(r.oid, g.oid, 'USAGE') FROM pg_roles r, pg_roles g
    WHERE r.rolname = $1 AND g.rolname = $2 AND pg_has_role(r.oid, g.oid, 'MEMBER')";

pub(super) fn problems(
    plan: &mut Plan,
    endpoint: &Endpoint,
    options: RestoreOptions,
) -> Result<Vec<Finding>, SourceError> {
    // What else the administrator of a managed server may create depends on the provider.
    let mut problems = if plan.login.is_managed_administrator && !plan.login.is_superuser {
        predict::lost_owners(plan, options)
    } else {
        predict::skipped(plan, endpoint, options)?
    };
    let (_, named) = named_roles(&plan.contents, options);
    // By member and group: whether the member must inherit the group's privileges.
    let mut memberships: BTreeMap<(String, String), bool> = BTreeMap::new();
    let mut expected = BTreeSet::new();
    for role in plan.contents.roles.iter().filter(|role| named.contains(&role.name) && !role.name.starts_with("pg_")) {
        if role.login && role.connection_limit != 0 && !role.password_expired {
            expected.insert(role.name.as_str());
        } else if role.members.is_empty() {
            let what = format!("who uses the role {} (the snapshot has no working login for it)", role.name);
            problems.push(Finding::note(format!("role {}", role.name), what));
        }
        for (member, inherits) in &role.members {
            expected.insert(member.as_str());
            memberships.insert((member.clone(), role.name.clone()), *inherits);
        }
        // A restore sets the memberships only of the roles that it creates.
        let is_missing = plan.roles.create.contains(&role.name);
        for group in role.member_of.iter().filter(|group| !is_missing && named.contains(*group)) {
            memberships.entry((role.name.clone(), group.clone())).or_default();
        }
    }
    problems.extend(logins::check(&mut plan.session, endpoint.database(), &expected)?);
    for ((member, group), inherits) in memberships {
        let problem = membership_problem(plan, &member, &group, inherits)?;
        problems.extend(problem.map(|message| Finding::warning(format!("role {member}"), message)));
    }
    Ok(problems)
}

fn membership_problem(
    plan: &mut Plan,
    member: &str,
    group: &str,
    inherits: bool,
) -> Result<Option<String>, SourceError> {
    let grant = format!("GRANT {} TO {}", quoted(group), quoted(member));
    let Some(row) = plan.session.rows(MEMBERSHIP, &[(&member, Type::TEXT), (&group, Type::TEXT)])?.pop() else {
        let is_missing = plan.roles.create.iter().any(|it| it == group);
        let create = if is_missing { format!("CREATE ROLE {}; ", quoted(group)) } else { String::new() };
        return Ok(Some(format!("is not a member of {group} on this server. Run: {create}{grant};")));
    };
    if !inherits || plan.session.cell::<bool>(&row, 0)? {
        return Ok(None);
    }
    let sql = if plan.session.version() < 16 {
        format!("ALTER ROLE {} INHERIT; {grant}", quoted(member))
    } else {
        format!("{grant} WITH INHERIT TRUE")
    };
    Ok(Some(format!("does not inherit the privileges of {group} on this server. Run: {sql};")))
}
