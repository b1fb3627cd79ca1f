//! Enables a feature level when a request first needs it, provided that every member supports it.
//!
//! Until then the log holds nothing that an older member can't apply, so a cluster can be upgraded one member at a time
//! and rolled back.

use std::time::Duration;

use strongroom_core::features::FeatureLevel;
use strongroom_proto::common::v1::Failure;
use strongroom_proto::peers::v1::GetFeaturesRequest;
use strongroom_proto::peers::v1::neighbours_client::NeighboursClient;

use super::asking::{ask, look, of_the_group};
use super::engine::Engine;
use super::failure::{member_row, not_asked, rejected};
use super::peers::Links;
use crate::id::MemberId;
use crate::state::cluster::features::{EnableFeatures, enabled};
use crate::state::placement::would_delete_copies;

/// How long one member may take to report its level.
const REPORT_TIMEOUT: Duration = Duration::from_secs(3);

/// Makes sure that `level` is enabled. `links` reaches the other members; a room has none.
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
    ask(engine, of_the_group(EnableFeatures { level }.into())).await?;
    tracing::info!(%level, "feature level enabled");
    Ok(())
}

/// The same for a request that is no operator's decision to raise the level.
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

/// Refuses a new member that could not apply the log.
pub(super) async fn admit(engine: &Engine, supported: FeatureLevel) -> Result<(), Failure> {
    let level = engine.inspect(|member| enabled(member.machine().rows())).await.map_err(not_asked)?;
    let level = level.map_err(|error| super::failure::unreadable(&error))?;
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
    listed.await.map_err(not_asked)
}

/// The level that a member reports; `None` if it does not answer.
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
