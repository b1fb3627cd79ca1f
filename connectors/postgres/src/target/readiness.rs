//! Finds what would keep the application from working after a restore: skipped objects, and roles that differ.

use strongroom_connector::source::{Finding, SourceError};
use strongroom_connector::target::RestoreOptions;
use tokio_postgres::types::Type;

use super::plan::Plan;
use super::predict;
use super::roles::named_roles;
use crate::endpoint::Endpoint;
use crate::names::quoted;

const MEMBERSHIP: &str = "SELECT FROM pg_roles r, pg_roles g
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
    let logins = plan.session.texts("SELECT rolname FROM pg_roles WHERE rolcanlogin")?;
    for role in plan.contents.roles.iter().filter(|role| named.contains(&role.name)) {
        let mut report = |message: String| problems.push(Finding::warning(format!("role {}", role.name), message));
        let (name, is_missing) = (quoted(&role.name), plan.roles.create.contains(&role.name));
        if role.login && !logins.contains(&role.name) {
            let verb = if is_missing { "CREATE" } else { "ALTER" };
            report(format!("can't log in to this server. Run: {verb} ROLE {name} LOGIN PASSWORD '…';"));
        }
        // A restore sets the memberships only of the roles that it creates.
        for group in role.member_of.iter().filter(|group| !is_missing && named.contains(*group)) {
            if plan.session.rows(MEMBERSHIP, &[(&role.name, Type::TEXT), (group, Type::TEXT)])?.is_empty() {
                let create = plan.roles.create.contains(group).then(|| format!("CREATE ROLE {}; ", quoted(group)));
                let sql = format!("{}GRANT {} TO {name};", create.unwrap_or_default(), quoted(group));
                report(format!("is not a member of {group} on this server. Run: {sql}"));
            }
        }
    }
    Ok(problems)
}
