//! Sends a depot its deletion orders, and records its reports.

use strongroom_core::id::{DepotId, SourceId};
use strongroom_platform::tls::PeerIdentity;
use strongroom_proto::common::v1::Failure;
use strongroom_proto::depots::v1::{Done, Orders, ReleaseCopiesRequest, ReportCollectionRequest, SourceOrder};
use strongroom_retention::erasures::LIST_BYTES_MAX;
use strongroom_retention::order::{Report, Role};

use super::{DepotService, done, welcome};
use crate::server::failure::rejected;
use crate::server::liveness::conditions;
use crate::server::requests::{ask, fixed, look, sessionless};
use crate::server::retention::now;
use crate::state::catalog::retention::{RELEASED_MAX, ReleaseCopies, ReportCollection, Tracked};
use crate::state::placement::is_replaced;
use crate::state::{Refusal, Rows, Unreadable, query, residency, retention};

/// Sources per page. Each costs a few hundred row reads.
const PAGE_SOURCES: usize = 64;

impl DepotService {
    pub(super) async fn orders(&self, peer: &PeerIdentity, after: &[u8]) -> Result<Orders, Failure> {
        let after = if after.is_empty() { None } else { Some(SourceId(fixed(after, "a source's id")?)) };
        self.registered(peer).await?;
        let (depot, conditions) = (DepotId(peer.id.subject.0), conditions(self.liveness.as_ref()));
        let now = now(&self.engine, None).await?;
        look(&self.engine, move |rows| {
            let sources = retention::ordered(rows, after.as_ref(), PAGE_SOURCES)?;
            let mut next = sources.last().filter(|_| sources.len() == PAGE_SOURCES).map(|source| source.0.to_vec());
            let mut orders = Vec::new();
            for source in sources {
                let registered = query::source(rows, &source)?.map(|row| row.facts);
                let Some(facts) = registered.or(query::retired_source(rows, &source)?.map(|row| row.facts)) else {
                    continue;
                };
                let order = retention::extended_order(rows, source, depot, now, &conditions)?;
                let (welcome, order) =
                    (Some(welcome(rows, source, &facts)?), serde_json::to_vec(&order).unwrap_or_default());
                orders.push(SourceOrder { source: source.0.to_vec(), welcome, order });
                if orders.iter().map(|it| it.order.len()).sum::<usize>() > LIST_BYTES_MAX {
                    next = Some(source.0.to_vec());
                    break;
                }
            }
            Ok(Ok(Orders { orders, next_after: next.unwrap_or_default() }))
        })
        .await
    }

    pub(super) async fn report(&self, peer: &PeerIdentity, request: ReportCollectionRequest) -> Result<Done, Failure> {
        let (source, depot) = (SourceId(fixed(&request.source, "a source's id")?), DepotId(peer.id.subject.0));
        let report: Report =
            serde_json::from_slice(&request.report).map_err(|_| rejected("malformed", "the report is not valid"))?;
        self.registered(peer).await?;
        let erasure = self.once_tracked(source, move |rows| retention::erasure(rows, source)).await?;
        let confirms_erasure = erasure.is_some_and(|version| report.completes(version));
        let command = ReportCollection { depot, source, report, confirms_erasure };
        Ok(done(ask(&self.engine, sessionless(command.into(), peer)?).await?))
    }

    pub(super) async fn release(&self, peer: &PeerIdentity, request: ReleaseCopiesRequest) -> Result<Done, Failure> {
        let (source, depot) = (SourceId(fixed(&request.source, "a source's id")?), DepotId(peer.id.subject.0));
        self.registered(peer).await?;
        let (now, conditions) = (now(&self.engine, None).await?, conditions(self.liveness.as_ref()));
        let ReleaseCopiesRequest { first, last, .. } = request;
        let command = ReleaseCopies { depot, source, first, last };
        let may_release = look(&self.engine, move |rows| {
            Ok(Ok(if residency::may_remove(rows, source, depot, &conditions)? {
                // Check before proposing `ReleaseCopies`. The depot repeats its request until other depots hold all
                // required copies, and those retries must not fill the Raft log with rejected commands.
                last.saturating_sub(first) < RELEASED_MAX && is_releasable(rows, &command)?
            } else {
                rows.get::<Tracked>(&source)?.is_some()
                    && retention::order(rows, source, depot, now, &conditions)?.role == Role::Surplus
            }))
        });
        if !may_release.await? {
            return Err(rejected(Refusal::CopyNeeded.code(), &Refusal::CopyNeeded.to_string()));
        }
        Ok(done(ask(&self.engine, sessionless(command.into(), peer)?).await?))
    }

    /// Runs `read` only if a retention command has been applied to the source before. That proves that all members
    /// support the retention commands.
    async fn once_tracked<T: Send + 'static>(
        &self,
        source: SourceId,
        read: impl FnOnce(&Rows) -> Result<T, Unreadable> + Send + 'static,
    ) -> Result<T, Failure> {
        look(&self.engine, move |rows| match rows.get::<Tracked>(&source)? {
            Some(_) => read(rows).map(Ok),
            None => Ok(Err(rejected("missing", "there is no order for this source"))),
        })
        .await
    }
}

/// Whether each snapshot of a release has its required copies in compliant depots, or needs none.
fn is_releasable(rows: &Rows, release: &ReleaseCopies) -> Result<bool, Unreadable> {
    for sequence in release.first..=release.last {
        if !release.is_expendable(rows, sequence)? && !is_replaced(rows, release.source, sequence, sequence)? {
            return Ok(false);
        }
    }
    Ok(true)
}
