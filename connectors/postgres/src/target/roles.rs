//! Plans the roles of a restore: the login's privileges, the roles to create, and the roles that the login joins.
//!
//! Only a member of a role can make it the owner of an object. The administrator of a managed server is not a
//! superuser, so it joins the owners' roles, as providers recommend before running `pg_restore`.

use std::collections::BTreeSet;

use strongroom_connector::caveat::Caveat;
use strongroom_connector::source::{Finding, SourceError};
use strongroom_connector::target::{PRIVILEGES, RestoreOptions};
use tokio_postgres::types::Type;

use super::contents::Contents;
use super::lexer::tokens;
use crate::blobs::model::{Grant, Role};
use crate::names::quoted;
use crate::session::Session;

const LOGIN: &str = "SELECT rolname, rolsuper, rolsuper OR rolcreaterole, rolsuper OR rolcreatedb,
        EXISTS (SELECT FROM pg_roles a WHERE a.rolname IN ('rds_superuser', 'cloudsqlsuperuser', 'azure_pg_admin')
            AND pg_has_role(a.oid, 'MEMBER'))
    FROM pg_roles WHERE rolname = current_user";

/// Of each existing role: whether the login can act as it, and whether it can join it.
const EXISTING: &str = "SELECT rolname, pg_has_role(oid, 'USAGE') AND pg_has_role(oid, $1),
        NOT rolsuper AND ($2 OR pg_has_role(oid, 'MEMBER WITH ADMIN OPTION'))
    FROM pg_roles";

/// The role that restores.
#[derive(Clone, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "the attributes are the server's")]
pub(super) struct Login {
    pub(super) name: String,
    pub(super) is_superuser: bool,
    pub(super) creates_roles: bool,
    pub(super) creates_databases: bool,
    /// Whether it administers a managed server, which allows it some of what a superuser may do.
    pub(super) is_managed_administrator: bool,
}

impl Login {
    pub(super) fn read(session: &mut Session) -> Result<Self, SourceError> {
        let row = session.one(LOGIN, &[])?;
        Ok(Self {
            name: session.text(&row, 0)?,
            is_superuser: session.cell(&row, 1)?,
            creates_roles: session.cell(&row, 2)?,
            creates_databases: session.cell(&row, 3)?,
            is_managed_administrator: session.cell(&row, 4)?,
        })
    }
}

/// What a restore does about roles.
#[derive(Clone, Debug, Default)]
pub(super) struct RolePlan {
    /// Roles that the server lacks.
    pub(super) create: Vec<String>,
    /// Owners that the login joins.
    pub(super) join: Vec<String>,
    /// Owners to which the login can't give objects.
    pub(super) out_of_reach: Vec<String>,
}

impl RolePlan {
    pub(super) fn new(
        session: &mut Session,
        login: &Login,
        contents: &Contents,
        options: RestoreOptions,
    ) -> Result<Self, SourceError> {
        // Before version 16, CREATEROLE may grant any role but a superuser's.
        let is_old = session.version() < 16;
        let (privilege, grants_any) = (if is_old { "MEMBER" } else { "SET" }, is_old && login.creates_roles);
        let mut existing = std::collections::BTreeMap::new();
        for row in session.rows(EXISTING, &[(&privilege, Type::TEXT), (&grants_any, Type::BOOL)])? {
            existing.insert(session.text(&row, 0)?, (session.cell::<bool>(&row, 1)?, session.cell::<bool>(&row, 2)?));
        }
        let (owners, mut named) = named_roles(contents, options);
        let is_missing = |name: &String| !existing.contains_key(name) && !name.starts_with("pg_");
        let created = contents.roles.iter().filter(|role| named.contains(&role.name) && is_missing(&role.name));
        let groups: Vec<String> = created.flat_map(|role| role.member_of.clone()).collect();
        named.extend(groups);
        let mut plan = Self { create: named.into_iter().filter(is_missing).collect(), ..Self::default() };
        for owner in owners.into_iter().filter(|owner| !login.is_superuser && !owner.starts_with("pg_")) {
            match existing.get(&owner) {
                Some((true, _)) => {}
                Some((false, true)) | None => plan.join.push(owner),
                Some((false, false)) => plan.out_of_reach.push(owner),
            }
        }
        Ok(plan)
    }

    /// Creates and joins the roles in one transaction. A membership that can't be restored is a warning.
    pub(super) fn apply(&self, session: &mut Session, roles: &[Role]) -> Result<Vec<Finding>, SourceError> {
        let captured = |name: &String| roles.iter().find(|role| role.name == *name);
        let creations = self.create.iter().map(|name| {
            let inherit = if captured(name).is_none_or(|role| role.inherit) { "INHERIT" } else { "NOINHERIT" };
            format!("CREATE ROLE {} NOLOGIN {inherit};", quoted(name))
        });
        let joins = self.join.iter().map(|name| format!("GRANT {} TO CURRENT_USER;", quoted(name)));
        session.batch(&creations.chain(joins).collect::<String>())?;
        let mut findings = Vec::new();
        for role in self.create.iter().filter_map(captured) {
            for group in &role.member_of {
                let sql = format!("GRANT {} TO {};", quoted(group), quoted(&role.name));
                if let Err(error) = session.batch(&sql) {
                    let message =
                        format!("role {} is not a member of {group} ({error}). To make it one, run: {sql}", role.name);
                    findings.push(Caveat::LeftOut.finding(PRIVILEGES, message));
                }
            }
        }
        Ok(findings)
    }

    /// Undoes [`RolePlan::apply`]. A role that something else has come to depend on stays.
    pub(super) fn revert(&self, session: &mut Session) {
        let left = self.join.iter().map(|name| format!("REVOKE {} FROM CURRENT_USER", quoted(name)));
        for sql in left.chain(self.create.iter().map(|name| format!("DROP ROLE {}", quoted(name)))) {
            let _ = session.try_batch(&sql);
        }
    }
}

/// The roles that the login must act as, and all roles that the statements of this restore name.
pub(super) fn named_roles(contents: &Contents, options: RestoreOptions) -> (BTreeSet<String>, BTreeSet<String>) {
    let (mut owners, mut named) = (BTreeSet::new(), BTreeSet::new());
    for entry in contents.entries() {
        let (sql, owner) = entry.split_owner();
        let owner = owner.filter(|_| !options.no_owner).map_or_default(tokens);
        owners.extend(owner.iter().nth_back(1).map(|role| role.name().into_owned()));
        let names_roles = match entry.kind.as_str() {
            "ACL" | "DEFAULT ACL" => !options.no_privileges,
            kind => matches!(kind, "POLICY" | "USER MAPPING"),
        };
        let all = if names_roles { tokens(sql) } else { Vec::new() };
        for (before, token) in all.iter().zip(all.iter().skip(1)) {
            if before.is("ROLE") && entry.kind == "DEFAULT ACL" {
                owners.insert(token.name().into_owned());
            } else if ["TO", "FROM", "FOR", ","].iter().any(|word| before.is(word)) {
                named.insert(token.name().into_owned());
            }
        }
    }
    let database = &contents.database;
    if !options.no_owner {
        owners.extend(contents.large_objects.iter().map(|object| object.owner.clone()));
        named.extend(contents.roles.iter().filter(|_| !options.no_privileges).map(|role| role.name.clone()));
        named.extend(database.settings.iter().filter_map(|setting| setting.role.clone()));
        owners.insert(database.owner.clone());
    }
    if !options.no_privileges {
        let grants = contents.large_objects.iter().map(|object| (&object.owner, &object.grants));
        for (owner, grants) in grants.chain([(&database.owner, &database.grants)]) {
            let grantees = grants.iter().flatten().filter_map(|grant: &Grant| grant.grantee.clone());
            named.extend(grantees.filter(|grantee| grantee != owner));
        }
    }
    named.retain(|name| contents.roles.iter().any(|role| role.name == *name));
    named.extend(owners.iter().cloned());
    (owners, named)
}
