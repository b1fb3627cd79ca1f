//! Checks whether a source's transaction log can be followed, and drops its replication slot.

use strongroom_agent_state::registered::RegisteredSource;
use strongroom_agent_state::standby::StandbyTarget;
use strongroom_backup::capture::backup::{log_readiness, masked_refusal};
use strongroom_backup::snapshot::profile::is_masking;
use strongroom_connector::log::{Prerequisite, Readiness, TransactionLog};
use strongroom_core::id::SourceId;
use strongroom_host::problems::Kind;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;
use strongroom_proto::common::v1::JobKind;

use super::inspect::is_for_agent;
use crate::Client;
use crate::installation::agent_job::{Need, RemoteJob};
use crate::installation::coordinator::{Coordinator, rows};
use crate::installation::finding::Finding;
use crate::installation::login::Login;
use crate::installation::secret::Secret;

/// Checks the server of a registered source, from the host of its agent.
pub fn check(client: &Client, name: &str) -> Result<Readiness, Failure> {
    if is_for_agent(client, name) {
        let mut job = RemoteJob::new(client, name, JobKind::Continuous)?;
        let (redacted, full) = job.run(&format!("can't protect {name} continuously"), Need::Wanted)?;
        return Ok(full.unwrap_or(redacted));
    }
    let id = client.local_agent()?.and_then(|agent| agent.named(name).ok()?).map(|source| source.facts.id);
    check_login(client, &Login::find(client, name, None)?, id)
}

/// Checks a server with connection details that are not saved yet.
pub fn check_connection(client: &Client, connection: &super::connection::Connection) -> Result<Readiness, Failure> {
    let password = Login::password(connection.password_file.as_deref(), connection.password.as_ref())?;
    check_login(
        client,
        &Login { url: connection.url.clone().into(), password, profile: connection.profile.clone() },
        None,
    )
}

/// What keeps a source's journal from continuing in a database that need not exist yet, each with its remedy.
pub(crate) fn obstacles(client: &Client, target: &StandbyTarget, id: SourceId) -> Result<Vec<String>, Failure> {
    let password = Login::password(target.password_file.as_deref(), target.password.clone().map(Secret::new).as_ref())?;
    let login = Login { url: target.url.clone().into(), password, profile: String::new() };
    let missing = transaction_log(client, &login)?.check_server(id);
    let missing =
        missing.attempt(|| format!("can't check {} for continuous protection", client.redact(&target.url)))?;
    let describe = |it: &Prerequisite| format!("continuous protection would stop: {}. {}", it.problem, it.remedy);
    Ok(missing.iter().map(|it| text::shown(&describe(it))).collect())
}

fn check_login(client: &Client, login: &Login, id: Option<SourceId>) -> Result<Readiness, Failure> {
    let what = || format!("can't protect {} continuously", client.redact(&login.url));
    if is_masking(&login.profile) {
        return Err(masked_refusal()).attempt(what);
    }
    let log = transaction_log(client, login)?;
    log_readiness(log.as_ref(), &login.open(client, None)?, id.unwrap_or(SourceId([0; 16]))).attempt(what)
}

fn transaction_log(client: &Client, login: &Login) -> Result<Box<dyn TransactionLog>, Failure> {
    let options = client.connect_options(login.password.as_ref().map(|text| text.as_str()));
    client.connector(&login.url)?.transaction_log(&login.url, &options).attempt(|| "can't follow the transaction log")
}

/// Applies a changed policy or pause at once. An agent that can't be reached learns of it when it reconnects.
pub fn policy_changed(client: &Client, name: &str, id: SourceId, is_followed: bool) {
    if client.has_scheduler() {
        let what = format!("the agent of {name} has not applied the change yet");
        let applied =
            RemoteJob::new(client, name, JobKind::Policy).and_then(|mut job| job.run::<(), ()>(&what, Need::Optional));
        warn_of(client, applied.map(drop));
    }
    // If a running agent has failed to drop the slot, this attempt reports the cause.
    if !is_followed {
        release(client, id);
    }
}

/// Drops the slots that this host's agent has for a source. A failure is a warning, because the agent retries.
pub fn release(client: &Client, id: SourceId) {
    if let Ok(Some(agent)) = client.local_agent() {
        warn_of(client, agent.release_slots(id, &|source| drop_slot(client, source)));
    }
}

/// Drops the slots at a source's former URLs, unless a running agent does that.
pub fn connection_changed(client: &Client, id: SourceId) {
    if let Ok(Some(agent)) = client.embedded_agent()
        && let Ok(Some(source)) = agent.source(id)
    {
        warn_of(client, agent.release_former_slots(&source, &|former| drop_slot(client, former)));
    }
}

fn drop_slot(client: &Client, RegisteredSource { name, facts, secrets }: &RegisteredSource) -> Result<(), Failure> {
    let password = Login::password(facts.password_file.as_deref(), secrets.password.as_ref())?;
    let log = transaction_log(client, &Login { url: secrets.url.clone(), password, profile: facts.profile.clone() })?;
    log.remove(facts.id).attempt(|| format!("the replication slot of {name} was not dropped, and still retains WAL"))
}

fn warn_of(client: &Client, result: Result<(), Failure>) {
    if let Err(failure) = result {
        client.warn(text::shown(&format!("{}. {}", failure.chain().join(": "), failure.next())));
    }
}

/// The findings for the unused slots of a stopped room. A running agent reports its own.
pub(crate) fn unused_slots(client: &Client, coordinator: &mut Coordinator) -> Result<Vec<Finding>, Failure> {
    let agent = client.embedded_agent().ok().flatten();
    let Some(agent) = agent.filter(|agent| !agent.sources_with_slots().is_empty()) else { return Ok(Vec::new()) };
    let mut unused = agent.sources_with_slots();
    for row in coordinator.sources()?.values().filter(|row| rows::is_continuous(row) && !row.is_paused) {
        unused.remove(&rows::id_of(row)?);
    }
    let (kind, next) = (Kind::SLOT_NOT_DROPPED.name, "Run `strongroom up` while the server is reachable.");
    let finding = |id| Finding::attention(kind, format!("slot strongroom_{id}"), agent.slot_problem(id).message, next);
    Ok(unused.into_iter().map(finding).collect())
}
