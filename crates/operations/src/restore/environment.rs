//! Keeps production snapshots out of other environments, unless the operator insists.
//!
//! It applies only if both sides are labelled. A target is labelled by the request, or by the policy of the source that
//! it is: one with that name or URL on this host.

use strongroom_core::contract::Label;
use strongroom_core::error::Code;
use strongroom_core::id::SourceId;
use strongroom_core::manifest::ManifestHead;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_residency::messages::Change;

use super::Destination;
use crate::Client;
use crate::bad_value::BadValue;
use crate::coordinator::Coordinator;
use crate::policy::stored::read_source;
use crate::reader::SnapshotReader;

/// A restore into another environment that the operator has asked for.
pub(super) struct Crossing(Change);

fn is_production(label: &Label) -> bool {
    ["production", "prod"].iter().any(|name| label.as_str().eq_ignore_ascii_case(name))
}

/// The source on this host that a target is.
pub(super) fn source_at(client: &Client, to: &Destination<'_>) -> Result<Option<SourceId>, Failure> {
    let Some(folder) = client.local_agent()? else { return Ok(None) };
    let url = client.is_url(to.url).then(|| client.resolve_url(to.url).ok()).flatten();
    let mut sources = folder.all().attempt(|| "can't read the agent's sources")?.into_values().filter_map(Result::ok);
    Ok(sources.find(|it| it.name == to.url || url.as_deref() == Some(&it.secrets.url)).map(|it| it.facts.id))
}

/// The environment that a registered or removed source is labelled with.
fn label(coordinator: &mut Coordinator, source: SourceId) -> Result<Option<Label>, Failure> {
    let id = source.to_string();
    match read_source(coordinator, &id) {
        Ok((_, policy)) => Ok(policy.environment),
        Err(failure) if failure.code() == Code::GroupRefused => {
            Ok(coordinator.retention(&id).ok().and_then(|state| state.policy?.environment))
        }
        Err(failure) => Err(failure),
    }
}

impl Crossing {
    /// Refuses to restore a production snapshot into another environment, unless the destination allows it.
    pub(super) fn check(
        client: &Client,
        reader: &SnapshotReader,
        head: &ManifestHead,
        to: &Destination<'_>,
    ) -> Result<Option<Self>, Failure> {
        // These restores must work without a coordinator.
        if !reader.is_managed() {
            return Ok(None);
        }
        let name = reader.manifests().name(head.source);
        let given = to.environment.map(|text| {
            Label::try_from(text.to_owned()).map_err(|error| BadValue::new("target-environment", text, error))
        });
        let (given, target) = (given.transpose()?, source_at(client, to)?.filter(|id| *id != head.source));
        if given.is_none() && target.is_none() {
            return Ok(None);
        }
        let mut coordinator = Coordinator::look(client)?;
        let into = target.map(|id| label(&mut coordinator, id)).transpose()?.flatten().or(given);
        let labels = label(&mut coordinator, head.source)?.zip(into);
        let Some((from, into)) = labels.filter(|(from, into)| is_production(from) && !is_production(into)) else {
            return Ok(None);
        };
        if !to.may_cross_environments {
            let (target, from, into) = (client.redact(to.url), from.as_str(), into.as_str());
            let what = format!("{name} is in the environment {from}, and the target {target} is in {into}");
            return Err(Failure::new(Code::OtherEnvironment, what));
        }
        Ok(Some(Self(Change::CrossEnvironment { source: head.source, snapshot: head.snapshot, from, to: into })))
    }

    /// Writes it to the audit log, which must succeed before anything is restored.
    pub(super) fn record(&self, client: &Client) -> Result<(), Failure> {
        Coordinator::open(client)?
            .change_residency(&self.0, "nothing was restored, because the audit log can't be written")
    }
}
