//! Authorises reads from a depot.
//!
//! The start of an operator's read is recorded in the audit log, whether it is allowed or denied. Another depot may
//! read the packs that the backup policy allows it to hold, which is how copies are replicated and repaired. No other
//! peer may read: an agent has no need to read back its uploads.

use strongroom_core::id::{DepotId, SourceId};
use strongroom_platform::tls::{PeerIdentity, Role, SpiffeId};
use strongroom_proto::common::v1::Failure;
use strongroom_proto::depots::v1::{JudgeReadingRequest, Welcome};

use super::policies::with_policy;
use super::{DepotService, is_denied, welcome};
use crate::policy::{self, Caller};
use crate::server::api::access;
use crate::server::failure::rejected;
use crate::server::features;
use crate::server::requests::{fixed, look, sessionless_as};
use crate::state::access::query::covers;
use crate::state::audit::restores::ReadRemovedSource;
use crate::state::registry::depots::DepotState;
use crate::state::registry::sources::ReadSource;
use crate::state::{Command, Rows, Unreadable, Verdict, query, residency};

impl DepotService {
    pub(super) async fn judge_reading(
        &self,
        peer: &PeerIdentity,
        asked: JudgeReadingRequest,
    ) -> Result<Welcome, Failure> {
        let source = SourceId(fixed(&asked.source, "a source's id")?);
        let (depot, own) = (DepotId(peer.id.subject.0), self.registered(peer).await?);
        let reader = asked.names.first().and_then(|name| name.parse::<SpiffeId>().ok());
        let reader = reader.ok_or_else(|| rejected("malformed", "the reader's identity is missing"))?;
        let (begins, id) = (asked.begins, reader.clone());
        let welcome = look(&self.engine, move |rows| {
            if is_denied(rows, &asked.names, &asked.serials)? {
                return Ok(Err(rejected("denied", "the reader or its issuer is on the deny-list")));
            }
            let judged = match id.role {
                Role::Operator if begins => may_be_read(rows, source),
                Role::Operator => {
                    let caller = Caller::within(rows, &id, |scope| covers(rows, scope, source))?;
                    match policy::decide(&caller, "source.read").verdict {
                        Verdict::Allowed => may_be_read(rows, source),
                        Verdict::Denied => Ok(Err(access::forbidden())),
                    }
                }
                Role::Depot => may_copy(rows, source, &id),
                _ => Ok(Err(rejected("not-yours", "only operators and other depots may read packs"))),
            };
            judged?.map_or_else(|failure| Ok(Err(failure)), |it| with_policy(rows, source, depot, &own, it).map(Ok))
        });
        let welcome = welcome.await?;
        if begins && reader.role == Role::Operator {
            let is_removed = look(&self.engine, move |rows| Ok(Ok(query::source(rows, &source)?.is_none()))).await?;
            let command: Command = if is_removed {
                ReadRemovedSource { source, depot }.into()
            } else {
                ReadSource { source, depot }.into()
            };
            features::ensure(&self.engine, self.members.as_deref(), command.feature_level()).await?;
            access::submit(&self.engine, sessionless_as(command, &reader)?, reader).await?;
        }
        Ok(welcome)
    }
}

type CheckResult = Result<Result<Welcome, Failure>, Unreadable>;

fn may_be_read(rows: &Rows, source: SourceId) -> CheckResult {
    let facts = match query::source(rows, &source)? {
        Some(row) => Some(row.facts),
        None => query::retired_source(rows, &source)?.map(|row| row.facts),
    };
    let welcome = facts.map(|facts| welcome(rows, source, &facts)).transpose()?;
    Ok(welcome.ok_or_else(|| rejected("missing", "the source is not registered")))
}

/// Whether a depot may have copies of a source's packs.
fn may_copy(rows: &Rows, source: SourceId, id: &SpiffeId) -> CheckResult {
    let depot = query::depot(rows, &DepotId(id.subject.0))?;
    let depot = depot.filter(|row| row.subject.as_str() == id.to_string() && row.state != DepotState::Lost);
    let Some(depot) = depot else {
        return Ok(Err(rejected("unknown-depot", "the depot is not enrolled in this cluster")));
    };
    match query::source(rows, &source)? {
        Some(_) if !residency::is_compliant(rows, source, DepotId(id.subject.0), &depot)? => {
            Ok(Err(rejected("unlawful", "the source's backup policy does not allow a copy in that depot")))
        }
        Some(row) => Ok(Ok(welcome(rows, source, &row.facts)?)),
        // A removed source has no policy that could allow a new copy.
        None => Ok(Err(rejected("missing", "the source is not registered"))),
    }
}
