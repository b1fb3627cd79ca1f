//! Enables a feature level when a request first needs it, provided that every member supports it.
//!
//! Until then the log holds nothing that an older member can't apply, so a cluster can be upgraded one member at a time
//! and rolled back.

use std::sync::Arc;
use std::time::Duration;

use strongroom_core::features::FeatureLevel;
use strongroom_proto::common::v1::Failure;
use strongroom_proto::peers::v1::GetFeaturesRequest;
use strongroom_proto::peers::v1::neighbours_client::NeighboursClient;

use super::engine::Engine;
use super::failure::{engine_failure, member_row, rejected};
use super::liveness::HostLiveness;
use super::peers::Links;
use super::requests::{ask, look, system_request};
use crate::id::MemberId;
use crate::state::cluster::features::{EnableFeatures, enabled};
use crate::state::host_levels::HostLevels;
use crate::state::placement::would_delete_copies;
use crate::state::{Command, query};

/// Timeout for another member to report the feature level that it supports.
const REPORT_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a backup waits for a feature level to be enabled.
const ENABLE_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a request waits for agents and depots to report their supported feature levels to a new leader.
const HOSTS_TIMEOUT: Duration = Duration::from_secs(6);
/// Once a leader term has lasted this long, `status` lists the hosts that have not reported their feature level.
const UNREPORTED_AFTER: Duration = Duration::from_mins(10);

/// Enables the feature level `level`, unless it is already enabled. `links` is used to ask the other members whether
/// they support the level. A room has no other members to ask.
pub(super) async fn ensure(engine: &Engine, links: Option<&Links>, level: FeatureLevel) -> Result<(), Failure> {
    if level <= look(engine, |rows| enabled(rows).map(Ok)).await? {
        return Ok(());
    }
    let mut lagging = Vec::new();
    for (member, name) in other_members(engine).await? {
        match supported_by(links, member).await {
            Some(supported) if supported >= level => {}
            Some(supported) => lagging.push(format!("{name} supports level {supported}")),
            None => lagging.push(format!("{name} does not answer")),
        }
    }
    if !lagging.is_empty() {
        let message =
            format!("the request needs feature level {level} on every coordinator member: {}", lagging.join(", "));
        return Err(rejected("member-too-old", &message));
    }
    ask(engine, system_request(EnableFeatures { level }.into())).await?;
    tracing::info!(%level, "feature level enabled");
    Ok(())
}

/// Like [`ensure`], for a feature level that no operator explicitly requested. Fails if enabling the level would delete
/// snapshot copies that residency rules forbid.
pub(super) async fn ensure_implicitly(
    engine: &Engine,
    links: Option<&Links>,
    level: FeatureLevel,
) -> Result<(), Failure> {
    if look(engine, |rows| would_delete_copies(rows).map(Ok)).await? {
        let message = format!("feature level {level} is not enabled, because it would delete forbidden copies");
        return Err(rejected("member-too-old", &message));
    }
    ensure(engine, links, level).await
}

/// Like [`ensure`], for a feature level that an operator's request needs. `liveness` provides the levels that agents
/// and depots have reported, and is `None` in a stopped room.
pub(super) async fn ensure_for_operator(
    engine: &Engine,
    links: Option<&Links>,
    liveness: Option<&HostLiveness>,
    level: FeatureLevel,
) -> Result<(), Failure> {
    if level >= FeatureLevel::CONTINUOUS && local_level(engine).await? < level {
        require_current_hosts(engine, liveness, level).await?;
    }
    if level == FeatureLevel::DAMAGE || level >= FeatureLevel::CONTINUOUS {
        ensure_implicitly(engine, links, level).await
    } else {
        ensure(engine, links, level).await
    }
}

/// Enables [`FeatureLevel::GOVERNANCE`] if all hosts support that level. Used for requests that can also proceed while
/// the level is disabled.
pub(super) async fn try_governance(
    engine: &Engine,
    links: Option<Arc<Links>>,
    liveness: Option<&HostLiveness>,
) -> Result<(), Failure> {
    if local_level(engine).await? < FeatureLevel::GOVERNANCE && unconfirmed_hosts(engine, liveness).await?.is_empty() {
        enable_promptly(engine, links, FeatureLevel::GOVERNANCE).await;
    }
    Ok(())
}

/// Whether a command changes a retention policy while the feature level `SHORTER_RETENTION` is not enabled. That level
/// extends the trash period of snapshots that such a change drops.
pub(super) async fn lacks_longer_trash(engine: &Engine, command: &Command) -> Result<bool, Failure> {
    let Command::SetContract(change) = command else { return Ok(false) };
    let (source, after) = (change.source, change.contract.contract().clone());
    let is_changed = look(engine, move |rows| {
        let before = query::contract(rows, &source)?;
        Ok(Ok(before
            .is_some_and(|it| it.contract().retention != after.retention || after.shortens_tag_rules(it.contract()))))
    });
    Ok(local_level(engine).await? < FeatureLevel::SHORTER_RETENTION && is_changed.await?)
}

/// Enables [`FeatureLevel::SHORTER_RETENTION`] if all members support it. Agents and depots need not support this
/// level.
pub(super) async fn try_longer_trash(engine: &Engine, links: Option<Arc<Links>>) -> Result<(), Failure> {
    if local_level(engine).await? >= FeatureLevel::GOVERNANCE {
        enable_promptly(engine, links, FeatureLevel::SHORTER_RETENTION).await;
    }
    Ok(())
}

/// Enables [`FeatureLevel::CONTROLS`], so that the guards which are being turned on are the newest. The hosts of a new
/// cluster may not have started yet, so there only one that has reported an older release prevents it.
pub(super) async fn try_newest_guards(
    engine: &Engine,
    links: Option<Arc<Links>>,
    liveness: Option<&HostLiveness>,
    is_initial: bool,
) -> Result<(), Failure> {
    let levels = liveness.map_or_default(HostLiveness::levels);
    let is_new_and_current = look(engine, move |rows| {
        let is_new = is_initial && query::sources(rows, None, 1)?.rows.is_empty();
        Ok(Ok(is_new && levels.outdated_hosts(rows, FeatureLevel::SUPPORTED)?.is_empty()))
    });
    if is_new_and_current.await? || local_level(engine).await? >= FeatureLevel::GOVERNANCE {
        drop(ensure_implicitly(engine, links.as_deref(), FeatureLevel::CONTROLS).await);
    }
    Ok(())
}

/// Whether a command would overwrite a backup policy or an operator record that reports need as evidence. This happens
/// only at the feature levels that support reports but don't yet archive the old records.
pub(super) async fn would_lose_evidence(engine: &Engine, command: &Command) -> Result<bool, Failure> {
    Ok(matches!(command, Command::SetContract(_) | Command::RemoveOperator(_))
        && (FeatureLevel::DRILLS..FeatureLevel::GOVERNANCE).contains(&local_level(engine).await?))
}

/// Tries to enable a feature level, and returns whether that succeeded within a short timeout. An unresponsive member
/// must not delay the caller.
async fn enable_promptly(engine: &Engine, links: Option<Arc<Links>>, level: FeatureLevel) -> bool {
    if links.is_none() {
        return ensure_implicitly(engine, None, level).await.is_ok();
    }
    let engine = engine.clone();
    let enabling = tokio::spawn(async move { ensure_implicitly(&engine, links.as_deref(), level).await.is_ok() });
    matches!(tokio::time::timeout(ENABLE_TIMEOUT, enabling).await, Ok(Ok(true)))
}

/// The agents and depots that are not known to run this release.
async fn unconfirmed_hosts(engine: &Engine, liveness: Option<&HostLiveness>) -> Result<Vec<String>, Failure> {
    let levels = liveness.map(HostLiveness::levels);
    let outdated = look(engine, move |rows| {
        // A stopped room's own agent and depot run in this program, so they have this release.
        let is_alone = query::agents(rows, None, 2)?.rows.len() < 2 && query::depots(rows, None, 2)?.rows.len() < 2;
        if levels.is_none() && is_alone {
            return Ok(Ok(Vec::new()));
        }
        levels.unwrap_or_default().outdated_hosts(rows, enabled(rows)?).map(Ok)
    });
    outdated.await
}

async fn require_current_hosts(
    engine: &Engine,
    liveness: Option<&HostLiveness>,
    level: FeatureLevel,
) -> Result<(), Failure> {
    loop {
        let outdated = unconfirmed_hosts(engine, liveness).await?.join(", ");
        if outdated.is_empty() {
            return Ok(());
        }
        if liveness.is_none_or(|it| it.term_age() > HOSTS_TIMEOUT) {
            let what = if level == FeatureLevel::CONTINUOUS { "continuous protection" } else { "the request" };
            let message =
                format!("{what} needs feature level {level}, which these hosts have not reported: {outdated}");
            return Err(rejected("host-too-old", &message));
        }
        strongroom_platform::clock::pause(ENABLE_TIMEOUT).await;
    }
}

/// The agents and depots that prevent a feature level from being enabled.
pub(super) async fn outdated_hosts(engine: &Engine, liveness: &HostLiveness) -> Result<Vec<String>, Failure> {
    let assumed =
        if liveness.term_age() > UNREPORTED_AFTER { local_level(engine).await? } else { FeatureLevel::SUPPORTED };
    let levels = liveness.levels();
    let hosts = engine.inspect(move |member| levels.outdated_hosts(member.machine().rows(), assumed));
    hosts.await.map_err(engine_failure)?.map_err(|error| super::failure::unreadable(&error))
}

/// Whether a backup may write a delta manifest. Enables the newest feature level once all hosts support it.
pub(super) async fn allows_delta_manifests(
    engine: &Engine,
    links: Option<Arc<Links>>,
    hosts: HostLevels,
) -> Result<bool, Failure> {
    let level = FeatureLevel::COMPACT_HISTORY;
    let (outdated, current) = look(engine, move |rows| Ok(Ok((hosts.outdated_host(rows)?, enabled(rows)?)))).await?;
    if let Some(host) = outdated {
        tracing::info!(host, "manifests are stored in full until this host reports feature level {level}");
        return Ok(false);
    }
    let newest = FeatureLevel::GOVERNANCE;
    Ok(current >= newest || enable_promptly(engine, links, newest).await || current >= level)
}

/// Refuses a new depot that could not read the stored manifests.
pub(super) async fn admit_depot(engine: &Engine, supported: FeatureLevel) -> Result<(), Failure> {
    let needed = FeatureLevel::COMPACT_HISTORY;
    if supported >= needed || local_level(engine).await? < needed {
        return Ok(());
    }
    let message = format!("this depot can't read manifests of feature level {needed}: upgrade it, then join again");
    Err(rejected("depot-too-old", &message))
}

/// The enabled feature level according to this member's state, which may lag behind the leader's.
async fn local_level(engine: &Engine) -> Result<FeatureLevel, Failure> {
    let level = engine.inspect(|member| enabled(member.machine().rows())).await.map_err(engine_failure)?;
    level.map_err(|error| super::failure::unreadable(&error))
}

/// Refuses a new member that does not support the enabled feature level, and so could not apply the Raft log.
pub(super) async fn admit(engine: &Engine, supported: FeatureLevel) -> Result<(), Failure> {
    let level = local_level(engine).await?;
    if supported >= level {
        return Ok(());
    }
    let message = format!("the cluster uses feature level {level}, and the new member supports level {supported}");
    Err(rejected("member-too-old", &message))
}

async fn other_members(engine: &Engine) -> Result<Vec<(MemberId, String)>, Failure> {
    let listed = engine.inspect(|member| {
        let (me, machine) = (member.identity().member, member.machine());
        let name = |id| member_row(machine.rows(), id).and_then(|row| row.details).map(|it| it.name.to_string());
        let others = machine.configuration().members().into_iter().filter(|id| *id != me);
        others.map(|id| (id, name(id).unwrap_or_else(|| id.to_string()))).collect()
    });
    listed.await.map_err(engine_failure)
}

/// Asks a member which feature level it supports. Returns `None` if the member does not answer.
async fn supported_by(links: Option<&Links>, member: MemberId) -> Option<FeatureLevel> {
    let asked = async {
        let channel = links?.channel_to(member).await?.ok()?;
        match NeighboursClient::new(channel).get_features(GetFeaturesRequest {}).await {
            Ok(reply) => Some(FeatureLevel(reply.into_inner().feature_level)),
            Err(status) => (status.code() == tonic::Code::Unimplemented).then_some(FeatureLevel::BASE),
        }
    };
    tokio::time::timeout(REPORT_TIMEOUT, asked).await.ok().flatten()
}
