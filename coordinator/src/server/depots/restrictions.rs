//! Gives depots the cluster's restrictions, and takes back those that a recovery has lost.

use strongroom_core::digest::CipherSuite;
use strongroom_core::id::ClientSession;
use strongroom_core::merkle::labelled_hash;
use strongroom_model::restrictions::{Reply, Request as DepotRequest, ReturnedItem};
use strongroom_platform::tls::PeerIdentity;
use strongroom_proto::common::v1::Failure;

use super::DepotService;
use crate::server::failure::{engine_failure, rejected};
use crate::server::features::ensure;
use crate::server::requests::{ask, fixed, look, system_request};
use crate::state::cluster::session::OpenSession;
use crate::state::registry::depots::DepotState;
use crate::state::{Command, Request, Sequence, restrictions};

impl DepotService {
    pub(super) async fn exchange_restrictions(&self, peer: &PeerIdentity, json: &[u8]) -> Result<Vec<u8>, Failure> {
        let malformed = |what: &dyn std::error::Error| rejected("malformed", &what.to_string());
        let is_lost = self.registered(peer).await?.state == DepotState::Lost;
        let reply = match serde_json::from_slice(json).map_err(|it| malformed(&it))? {
            DepotRequest::Probe => Reply::default(),
            DepotRequest::List { after } => {
                let after =
                    after.map(|it| it.parse()).transpose().map_err(|_| rejected("malformed", "invalid page"))?;
                look(&self.engine, move |rows| restrictions::page(rows, after).map(Ok)).await?
            }
            DepotRequest::Return(items) if is_lost => {
                Reply { waiting: items.into_iter().map(|it| it.key).collect(), ..Reply::default() }
            }
            DepotRequest::Return(items) => self.take_back(items).await?,
        };
        let lineage = look(&self.engine, |rows| restrictions::lineage(rows).map(Ok)).await?;
        serde_json::to_vec(&Reply { lineage, index: self.log_index().await?, ..reply }).map_err(|it| malformed(&it))
    }

    async fn log_index(&self) -> Result<u64, Failure> {
        self.engine.inspect(|member| member.machine().position().index.0).await.map_err(engine_failure)
    }

    async fn take_back(&self, items: Vec<ReturnedItem>) -> Result<Reply, Failure> {
        let mut reply = Reply::default();
        for item in items {
            let key = item.key.clone();
            let tightening = look(&self.engine, move |rows| restrictions::tighten(rows, &item).map(Ok)).await?;
            let mut has_failed = false;
            for command in tightening.commands {
                let action = command.action();
                match self.submit_returned(&key, command).await {
                    Ok(()) => {
                        tracing::warn!(key, action, "a depot has returned a restriction that the recovery had lost");
                    }
                    Err(failure) => {
                        tracing::warn!(key, action, error = failure.message, "a returned restriction was not applied");
                        has_failed = true;
                    }
                }
            }
            if has_failed {
                reply.failed.push(key);
            } else if tightening.waits {
                reply.waiting.push(key);
            }
        }
        Ok(reply)
    }

    /// The cluster had enabled the command's feature level before it lost its state, so that is enabled again.
    async fn submit_returned(&self, key: &str, command: Command) -> Result<(), Failure> {
        ensure(&self.engine, self.members.as_deref(), command.feature_level()).await?;
        let name = format!("{key} {} {}", command.action(), self.log_index().await?);
        let hash = labelled_hash(CipherSuite::Fips, "returned restriction", name.as_bytes());
        let session = ClientSession(fixed(hash.get(..16).unwrap_or_default(), "a session id")?);
        ask(&self.engine, system_request(OpenSession { session }.into())).await?;
        ask(&self.engine, Request { session: Some((session, Sequence(1))), ..system_request(command) }).await.map(drop)
    }
}
