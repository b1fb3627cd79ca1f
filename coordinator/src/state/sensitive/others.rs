//! Describes a change that is not listed as harmless, and that has no description of its effects.
//!
//! A repeated command must have the same description, so none contains an id or a key that the client draws at random.

use strongroom_access::messages::KeyChange;
use strongroom_residency::messages::Change as Residency;
use strongroom_retention::change::Change as Retention;

use super::{differences, keys, name_of};
use crate::state::base::context::Context;
use crate::state::base::outcome::Fault;
use crate::state::base::text::{Name, Subject};
use crate::state::command::Command;
use crate::state::identity::denials::Denial;
use crate::state::keys::ChangeKeys;
use crate::state::registry::agents::Agents;
use crate::state::registry::contracts::Contracts;
use crate::state::registry::policies::ChangeResidency;
use crate::state::registry::sources::Sources;

pub(super) fn describe(cx: &Context<'_>, command: &Command) -> Result<String, Fault> {
    let source = command.source().map(|it| name_of(cx, it)).transpose()?.unwrap_or_default();
    let agent =
        |id| Ok::<_, Fault>(cx.change.get::<Agents>(id)?.map_or_else(|| id.to_string(), |row| row.name.to_string()));
    Ok(match command {
        Command::SetContract(it) => {
            let before = cx.change.get::<Contracts>(&it.source)?;
            let changes = before.map_or_default(|before| differences(before.contract(), it.contract.contract()));
            format!("change the policy of {source}: {}", changes.join("; "))
        }
        Command::MintToken(it) => {
            let terms = &it.terms;
            let (role, place) =
                (format!("{:?}", terms.role).to_lowercase(), terms.site.as_ref().unwrap_or(&terms.region));
            let name = terms.renews.as_ref().map(Subject::as_str).or(terms.name_hint.as_ref().map(Name::as_str));
            format!("create a token for the {role} {} at {place}", name.unwrap_or("of any name"))
        }
        Command::ChangeSource(it) => {
            let has_new_key =
                cx.change.get::<Sources>(&it.source)?.is_some_and(|row| row.facts.signer != it.facts.signer);
            let key = if has_new_key { ", with a new signing key" } else { "" };
            format!("have the agent {} back up {source} as {}{key}", agent(&it.facts.agent)?, it.facts.name)
        }
        Command::DisableSource(_) => format!("disable all backups of {source}"),
        Command::MoveSource(it) => format!("move {source} to the agent {}", agent(&it.to)?),
        Command::RetireAgent(it) => format!("remove the agent {}", agent(&it.agent)?),
        Command::Deny(it) => match &it.denial {
            Denial::Identity(identity) => format!("revoke all certificates of {identity}"),
            Denial::Serial(serial) => format!("revoke the certificate {serial}"),
        },
        Command::PutRegion(it) => format!("move the region {} to the jurisdiction {}", it.name, it.jurisdiction),
        Command::PutSite(it) => format!("move the site {} to the region {}", it.name, it.region),
        Command::SetHostGroupCap(it) => format!("limit the host group {} to {} runs at once", it.host_group, it.cap),
        Command::AcceptSnapshot(it) => {
            format!("accept the suspect changes in snapshot number {} of {source}", it.sequence)
        }
        Command::ChangeRetention(it) if it.change == Retention::Resume => {
            format!("resume the paused deletions of {source}")
        }
        Command::ChangeResidency(ChangeResidency(Residency::Lock { lock, .. })) => {
            let key = lock.key_id().map_or_default(|id| id.to_string());
            format!("replace the key of the policy lock of {source} with {key}")
        }
        Command::ChangeKeys(ChangeKeys(KeyChange::Publish(document))) => {
            format!("add the key {}, which reads all snapshots", keys::added(cx, document)?.join(", "))
        }
        other => {
            let audited = other.effect().audited();
            audited.map_or_else(|| other.action().to_owned(), |it| format!("{} {}", it.action, it.object))
        }
    })
}
