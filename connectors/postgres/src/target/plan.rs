//! Plans a restore before anything is written: its actions, the objects that it skips, and any reasons to refuse it.

use std::collections::BTreeSet;

use strongroom_connector::caveat::Caveat;
use strongroom_connector::source::{Finding, SourceError, SourceMetadata};
use strongroom_connector::target::{LoadPlan, OnDifference};
use strongroom_core::error::Code;
use tokio_postgres::types::Type;

use super::contents::Contents;
use super::keywords::NewKeywords;
use super::location::{Occupancy, Place, left_over, maintenance};
use super::roles::{Login, RolePlan};
use super::{locale, predict};
use crate::blobs::model::Database;
use crate::endpoint::Endpoint;
use crate::failure::Side;
use crate::log::slot;
use crate::names::quoted;
use crate::session::Session;
use crate::{marker, raw_encoding};

/// What belongs to the identity of the database that is replaced, and so stays with it. Strongroom's own slots are dropped.
const STAYING: &str = "SELECT 'the replication slot ' || slot_name FROM pg_replication_slots
    WHERE database = $1 AND NOT {ours}
    UNION ALL SELECT 'the subscription ' || s.subname FROM pg_subscription s JOIN pg_database d ON d.oid = s.subdbid
    WHERE d.datname = $1 ORDER BY 1";

const TABLESPACES: &str = "SELECT spcname FROM pg_tablespace WHERE has_tablespace_privilege(oid, 'CREATE')";

/// A restore that nothing speaks against.
pub(super) struct Plan {
    pub(super) findings: Vec<Finding>,
    pub(super) contents: Contents,
    pub(super) place: Place,
    pub(super) login: Login,
    pub(super) roles: RolePlan,
    /// The database as it will be created, or as it is.
    pub(super) database: Database,
    /// The major version of the snapshot's server.
    pub(super) source_version: i32,
    /// The tablespaces in which the login may create objects.
    pub(super) tablespaces: BTreeSet<String>,
    /// Connected to the target if that is loaded directly, and else to a maintenance database.
    pub(super) session: Session,
}

/// Checks a restore. Findings tell what it does; an error refuses it.
pub(super) fn check(endpoint: &Endpoint, load: &LoadPlan<'_>) -> Result<Plan, SourceError> {
    let refusal = |code, message: String| SourceError::engine(code, endpoint.to_string(), message);
    if load.facts.engine != "postgresql" {
        let message = format!("the snapshot is of {}, not of PostgreSQL", load.facts.engine);
        return Err(refusal(Code::TargetFailed, message)
            .advise("Set --to to a target of the same type as the snapshot's source."));
    }
    let occupancy = Occupancy::of(endpoint)?;
    match &occupancy {
        Occupancy::Marked(remark) if !load.over => {
            let message = format!(
                "an earlier restore left it partially loaded ({remark}); --replace restores it again and keeps the \
                 current contents under another name"
            );
            return Err(refusal(Code::TargetNotEmpty, message));
        }
        Occupancy::Occupied(objects) if !load.over => {
            return Err(refusal(Code::TargetNotEmpty, format!("it is not empty: it has {}", objects.join(", "))));
        }
        _ => {}
    }
    let mut contents = Contents::parse(load.blobs)?;
    let mut place = Place::of(endpoint, &occupancy, load.token);
    let mut session =
        if place == Place::Direct { Session::open(endpoint, Side::Target)? } else { maintenance(endpoint)? };
    if occupancy == Occupancy::Missing && contents.extensions.iter().any(|extension| extension.name == "pg_cron") {
        place = Place::Created;
    }
    let login = Login::read(&mut session)?;
    let roles = RolePlan::new(&mut session, &login, &contents, load.options)?;
    let mut database = match place {
        Place::Direct => {
            let name = session.database()?;
            locale::like_existing(&mut session, &name, &contents.database)?
        }
        _ => locale::available(&mut session, &contents.database)?,
    };
    if load.options.no_owner || roles.out_of_reach.contains(&database.owner) {
        database.owner.clone_from(&login.name);
    }
    let source_version = source_version(load.facts).unwrap_or(session.version());
    contents.quote_keywords(&NewKeywords::between(source_version, session.version()));
    let tablespaces = session.texts(TABLESPACES)?.into_iter().collect();
    let findings = predict::missing_tablespaces(&contents, &tablespaces);
    let mut plan = Plan { findings, contents, place, login, roles, database, source_version, tablespaces, session };
    plan.check_place(endpoint)?;
    plan.check_server(endpoint, load)?;
    plan.check_roles(endpoint)?;
    let skipped = predict::skipped(&mut plan, endpoint, load.options)?;
    let is_certain = plan.login.is_superuser || !plan.login.is_managed_administrator;
    if let Some(first) = skipped.first().filter(|_| is_certain && load.options.on_difference == OnDifference::Refuse) {
        let message = format!("the restore would be incomplete: {} {}", first.subject, first.message);
        let next =
            "Correct that, or omit --strict to restore everything else; --plan then lists everything that is skipped.";
        return Err(refusal(Code::VerdictFailed, message).advise(next));
    }
    plan.findings.extend(skipped);
    if plan.place == Place::Direct {
        let misplaced = predict::misplaced_extensions(&mut plan)?;
        plan.findings.extend(misplaced);
    }
    Ok(plan)
}

/// The major version of the server that a snapshot is from.
pub(super) fn source_version(facts: &SourceMetadata) -> Option<i32> {
    facts.settings.get("server_version_num")?.parse::<i32>().ok().map(|number| number / 10_000)
}

impl Plan {
    fn check_place(&mut self, endpoint: &Endpoint) -> Result<(), SourceError> {
        let (name, subject) = (endpoint.database(), endpoint.to_string());
        let refusal = |message: &str| SourceError::engine(Code::SourcePrivilege, &subject, message);
        let login = quoted(&self.login.name);
        self.findings.extend(self.session.route().finding(&subject));
        if self.place == Place::Direct {
            if marker::possible(&mut self.session)?.is_none() {
                let next =
                    format!("As the database's owner, run: GRANT CREATE ON DATABASE {} TO {login}", quoted(name));
                return Err(refusal("the login may not create anything in this database").advise(next));
            }
        } else if !self.login.creates_databases {
            let next =
                format!("Have an empty database created and restore into it, or run: ALTER ROLE {login} CREATEDB");
            return Err(refusal("the login may not create databases").advise(next));
        }
        let message = match &self.place {
            Place::Direct => {
                format!("loads into the empty database {name}, which is marked and read-only until verified")
            }
            Place::Created => format!("creates the database {name}, which is marked and read-only until verified"),
            Place::Staging { name: staging, kept: None } => {
                format!("creates the database {name}, as {staging} until verified")
            }
            Place::Staging { name: staging, .. } => {
                format!("loads into {staging}, and renames it to {name} once verified")
            }
        };
        self.findings.push(Finding::note(&subject, message));
        if let Place::Staging { kept: Some(kept), .. } = &self.place {
            let owns = "SELECT FROM pg_database WHERE datname = $1 AND pg_has_role(datdba, 'USAGE')";
            let joins = "SELECT FROM pg_database WHERE datname = $1 AND pg_get_userbyid(datdba) = ANY ($2)";
            if self.session.rows(owns, &[(&name, Type::TEXT)])?.is_empty()
                && self.session.rows(joins, &[(&name, Type::TEXT), (&self.roles.join, Type::TEXT_ARRAY)])?.is_empty()
            {
                let next = "Restore as the database's owner (--role NAME), or under another database name.";
                return Err(refusal("the login does not own the database, so it can't rename it").advise(next));
            }
            let message =
                format!("then terminates all connections to {name}, and keeps the existing database as {kept}");
            self.findings.push(Finding::warning(&subject, message));
            for row in self.session.rows(&STAYING.replace("{ours}", slot::IS_OURS), &[(&name, Type::TEXT)])? {
                let message =
                    format!("{} stays with {kept}: drop it there, and set it up again", self.session.text(&row, 0)?);
                self.findings.push(Finding::warning(&subject, message));
            }
        }
        if self.place != Place::Direct {
            for name in left_over(&mut self.session, endpoint)? {
                let message = format!("the database {name} was left over by an earlier restore: drop it");
                self.findings.push(Finding::warning(&subject, message));
            }
        }
        Ok(())
    }

    fn check_server(&mut self, endpoint: &Endpoint, load: &LoadPlan<'_>) -> Result<(), SourceError> {
        let subject = endpoint.to_string();
        let (source, target) = (self.source_version, self.session.version());
        if source > target {
            let message = format!(
                "the snapshot is of PostgreSQL {source} and the target is {target}: an older server may refuse definitions"
            );
            self.findings.push(Finding::warning(&subject, message));
        }
        let raw = load.classes.iter().find_map(|class| Some((class, raw_encoding(class)?)));
        if let Some((class, encoding)) = raw.filter(|(_, encoding)| *encoding != self.database.encoding) {
            let message =
                format!("{} holds {encoding} text that has no equivalent in {}", class.name, self.database.encoding);
            let next = "Drop the empty database; the restore then creates it with the source's encoding.";
            return Err(SourceError::engine(Code::TargetFailed, subject, message).advise(next));
        }
        if self.sorts_differently() {
            let (found, expected) = (locale::describe(&self.database), locale::describe(&self.contents.database));
            let why = if self.place == Place::Direct { "" } else { ", which is not available on this server" };
            let message = format!(
                "uses {found} instead of the source's {expected}{why}: text may sort differently. To choose another \
                 locale, create the empty database with it beforehand"
            );
            self.findings.push(Caveat::Adapted.finding(subject, message));
        }
        Ok(())
    }

    /// Whether text is stored or sorted otherwise than in the source.
    pub(super) fn sorts_differently(&self) -> bool {
        locale::describe(&self.database) != locale::describe(&self.contents.database)
    }

    fn check_roles(&mut self, endpoint: &Endpoint) -> Result<(), SourceError> {
        let subject = endpoint.to_string();
        if !self.roles.create.is_empty() && !self.login.creates_roles {
            let message = format!(
                "the login may not create the roles that are missing on the server: {}",
                self.roles.create.join(", ")
            );
            let next = "Have the roles created, or restore without them: --no-owner --no-privileges";
            return Err(SourceError::engine(Code::SourcePrivilege, subject, message).advise(next));
        }
        for role in &self.roles.create {
            let message = format!("creates the role {role} without login: set its attributes and password");
            self.findings.push(Caveat::Adapted.finding(&subject, message));
        }
        for role in &self.roles.join {
            let message = format!(
                "makes {} a member of the role {role}, in order to assign objects to that role",
                self.login.name
            );
            self.findings.push(Finding::note(&subject, message));
        }
        Ok(())
    }
}
