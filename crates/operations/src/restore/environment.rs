//! Keeps snapshots out of other environments, unless the operator insists.
//!
//! It applies only if both sides are labelled. A target is labelled by the request, or by the policy of the source that
//! it is: one with that name or database on this host.

use strongroom_core::contract::Label;
use strongroom_core::error::Code;
use strongroom_core::id::SourceId;
use strongroom_core::manifest::ManifestHead;
use strongroom_model::failure::Failure;
use strongroom_residency::messages::Change;

use super::{Destination, target_source};
use crate::Client;
use crate::installation::bad_value::BadValue;
use crate::installation::coordinator::Coordinator;
use crate::installation::guards;
use crate::installation::stored_policy::read_source;
use crate::read::reader::SnapshotReader;

/// A restore into another environment that the operator has asked for.
pub(super) struct Crossing(Change);

fn is_production(label: &Label) -> bool {
    ["production", "prod"].iter().any(|name| label.as_str().eq_ignore_ascii_case(name))
}

fn is_same(one: &Label, other: &Label) -> bool {
    one.as_str().eq_ignore_ascii_case(other.as_str()) || (is_production(one) && is_production(other))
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
    /// Refuses to restore a snapshot into another environment, unless the destination allows it.
    pub(super) fn check(
        client: &Client,
        reader: &SnapshotReader,
        head: &ManifestHead,
        to: &Destination<'_>,
    ) -> Result<Option<Self>, Failure> {
        Self::check_masked(client, reader, head, to, false)
    }

    /// The same for records that may be masked. Those may enter any environment but production, which is still audited.
    pub(super) fn check_masked(
        client: &Client,
        reader: &SnapshotReader,
        head: &ManifestHead,
        to: &Destination<'_>,
        is_masked: bool,
    ) -> Result<Option<Self>, Failure> {
        // These restores must work without a coordinator.
        if !reader.is_managed() {
            return Ok(None);
        }
        let name = reader.manifests().name(head.source);
        let given = to.environment.map(|text| {
            Label::try_from(text.to_owned()).map_err(|error| BadValue::new("target-environment", text, error))
        });
        let (given, sources) = (given.transpose()?, target_source::find(client, to, &name)?);
        let target = sources.first().filter(|it| it.id != head.source);
        if given.is_none() && target.is_none() {
            return Ok(None);
        }
        let mut coordinator = Coordinator::look(client)?;
        let Some(from) = label(&mut coordinator, head.source)? else { return Ok(None) };
        let registered = target.map(|it| label(&mut coordinator, it.id)).transpose()?.flatten();
        // Production data may never leave for an explicitly labelled target. Any other refusal is a guard.
        let explicit = registered.as_ref().filter(|_| target.is_some_and(|it| it.is_exact)).or(given.as_ref());
        let forbidden = explicit.filter(|into| is_production(&from) && !is_production(into)).cloned();
        let is_guard = forbidden.is_none();
        let Some(into) = forbidden.or(registered).or(given).filter(|into| !is_same(&from, into)) else {
            return Ok(None);
        };
        let is_allowed = to.may_cross_environments || (is_masked && !is_production(&into));
        if !is_allowed {
            let (target, from, into) = (client.redact(to.url), from.as_str(), into.as_str());
            let what = format!("{name} is in the environment {from}, and the target {target} is in {into}");
            let refusal = Failure::new(Code::OtherEnvironment, what);
            return if is_guard {
                guards::refuse_or_warn(client, &mut coordinator, refusal).map(|()| None)
            } else {
                Err(refusal)
            };
        }
        Ok(Some(Self(Change::CrossEnvironment { source: head.source, snapshot: head.snapshot, from, to: into })))
    }

    /// Writes it to the audit log, which must succeed before anything is restored.
    pub(super) fn record(&self, client: &Client) -> Result<(), Failure> {
        Coordinator::open(client)?
            .change_residency(&self.0, "nothing was restored, because the audit log can't be written")
    }
}
