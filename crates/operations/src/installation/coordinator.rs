//! Requests to the coordinator: commands, and listings from the first page to the last.
//!
//! A write whose outcome is unknown is reported as unknown, never as failed.

pub mod agents;
pub mod audit;
pub mod depots;
pub mod history;
pub mod issuers;
pub mod last_copies;
pub mod members;
pub(crate) mod levels;
pub mod operators;
pub mod sites;
pub mod tokens;
pub mod topology;
pub mod forecast;
pub mod rows;
pub mod relay;
pub(crate) mod residency;

use std::collections::BTreeMap;
use std::time::Duration;

use strongroom_core::error::Code;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_platform::tls::SpiffeId;
use strongroom_proto::client::Said;
use strongroom_proto::operators::v1::execute_request::Command;
use strongroom_proto::operators::v1::operators_client::OperatorsClient;
use strongroom_proto::operators::v1::row::Row;
use strongroom_proto::operators::v1::{
    DocumentReply, GetSourceRequest, ListRequest, Listing, Page, SnapshotRow, SourceRow, document_reply,
    get_source_reply, list_reply,
};
use tonic::Status;
use tonic::transport::Channel;

use crate::Client;
use crate::installation::connection::Connection;

// Aliases for programs written against an earlier release.
#[doc(hidden)]
pub use super::coordinator_access::{
    CoordinatorAccess, CoordinatorLink, Dialer, EmbeddedCoordinator, EmbeddedService, Purpose,
};

/// The page limit of a listing, far above the needs of any cluster.
const PAGES_MAX: usize = 4_096;

/// A client of the coordinator.
pub struct Coordinator(pub(crate) Connection);

impl Coordinator {
    /// Connects to the coordinator to make changes.
    pub fn open(client: &Client) -> Result<Self, Failure> {
        Self(Connection::open(Purpose::Change, client)?).verified(client)
    }

    /// Connects to the coordinator to read.
    pub fn look(client: &Client) -> Result<Self, Failure> {
        Self::open_to_read(Purpose::Read, client)
    }

    /// The same, for a status of all sources.
    pub fn for_status(client: &Client) -> Result<Self, Failure> {
        Self::open_to_read(Purpose::Status, client)
    }

    /// When each source of a stopped room was last protected, if it was opened for a status.
    pub fn protected_at(&self) -> Option<&BTreeMap<String, strongroom_core::time::WallTime>> {
        self.0.protected_at()
    }

    fn open_to_read(purpose: Purpose, client: &Client) -> Result<Self, Failure> {
        let coordinator = Self(Connection::open(purpose, client)?);
        if coordinator.is_room() { Ok(coordinator) } else { coordinator.verified(client) }
    }

    /// Like [`Self::open`], but a room that is not `up` takes a given identity for the caller instead of its owner.
    pub(crate) fn open_in_person(client: &Client) -> Result<Self, Failure> {
        Self(Connection::open(Purpose::ChangeInPerson, client)?).verified(client)
    }

    /// Whether it is a room's.
    pub const fn is_room(&self) -> bool {
        self.0.embedded.is_some()
    }

    /// Whether daemons work in the background; see [`crate::installation::Installation::has_scheduler`].
    pub const fn has_scheduler(&self) -> bool {
        self.0.embedded.is_none()
    }

    /// The newest snapshot of a source.
    pub fn newest_snapshot(&mut self, source: &str) -> Result<Option<SnapshotRow>, Failure> {
        let rows = self.newest(Listing::Snapshots, source, "can't list the snapshots")?;
        Ok(rows.into_iter().find_map(|row| if let Row::Snapshot(row) = row { Some(row) } else { None }))
    }

    /// Connects to register a source.
    pub(crate) fn open_to_register(client: &Client) -> Result<Self, Failure> {
        Self(Connection::open(Purpose::Register, client)?).verified(client)
    }

    /// The name of the depot that this process hosts.
    pub(crate) fn embedded_depot(&self, client: &Client) -> Option<String> {
        self.embedded_site().map(|site| client.installation().host.own_depot(client).unwrap_or_else(|| site.clone()))
    }

    /// The name of the site and the agent that this process hosts.
    pub(crate) fn embedded_site(&self) -> Option<&String> {
        self.0.embedded.as_ref().map(|it| &it.site)
    }

    /// The root that hosts of this cluster are to trust, in DER.
    pub fn root(&self) -> Result<Vec<u8>, Failure> {
        let roots = self.0.roots().ok_or_else(|| {
            Failure::new(Code::Usage, "nobody can join this room yet: it has no address and no certificates")
                .advise("Run `strongroom up` once, or name a cluster with --endpoint HOST:PORT.")
        })?;
        let root = roots.certificates().first();
        root.map(|root| root.to_vec())
            .ok_or_else(|| Failure::new(Code::WrongKey, "the identity has no root certificate"))
    }

    /// The caller's identity.
    pub const fn own(&self) -> &SpiffeId {
        self.0.own()
    }

    /// Submits a change. `what` is the error message if it fails.
    pub fn execute(&mut self, command: Command, what: &str) -> Result<(), Failure> {
        if self.0.requester.is_plan {
            return self.check(command, what);
        }
        self.0.require_writable(what)?;
        self.warn_if_unguarded(&command);
        let asked = self.0.request(Purpose::Change, what, async |rpc, timeout| rpc.execute(command, timeout).await);
        asked.map(drop).map_err(|failure| self.with_reason_added(failure))
    }

    /// Sends a read-only request.
    pub fn read<T, F, A>(&mut self, what: &str, ask: A) -> Result<T, Failure>
    where
        A: Fn(OperatorsClient<Channel>) -> F + Send + Sync,
        F: Future<Output = Said<T>> + Send,
        T: Send,
    {
        self.0.request(Purpose::Read, what, async |rpc, timeout| rpc.read(timeout, ask).await)
    }

    /// Reads a JSON document; `None` if the leader is too old to have it.
    pub(crate) fn document<T: serde::de::DeserializeOwned, F>(
        &mut self,
        what: &str,
        call: impl Fn(OperatorsClient<Channel>) -> F + Send + Sync,
    ) -> Result<Option<T>, Failure>
    where
        F: Future<Output = Result<tonic::Response<DocumentReply>, Status>> + Send,
    {
        let document = self.read(what, |rpc| {
            let reply = call(rpc);
            async move {
                Ok(match reply.await.map(|reply| reply.into_inner().result) {
                    Err(status) if status.code() == tonic::Code::Unimplemented => Ok(None),
                    Err(status) => return Err(status),
                    Ok(Some(document_reply::Result::Document(document))) => Ok(Some(document)),
                    Ok(Some(document_reply::Result::Failure(failure))) => Err(failure),
                    Ok(None) => Err(strongroom_proto::common::v1::Failure::default()),
                })
            }
        })?;
        document.map(|json| serde_json::from_slice(&json)).transpose().attempt(|| what)
    }

    /// Queries one specific member, leader or not; `None` if it does not respond.
    pub(crate) fn ask_member<T>(
        &mut self,
        address: &str,
        timeout: Duration,
        ask: impl AsyncFnOnce(Channel) -> Result<T, Status>,
    ) -> Option<T> {
        self.0.ask(async |rpc, _| rpc.ask_member(address, timeout, ask).await).ok()
    }

    /// The first page of a source's listing, which has the newest rows.
    pub fn newest(&mut self, listing: Listing, source: &str, what: &str) -> Result<Vec<Row>, Failure> {
        let request =
            ListRequest { listing: listing.into(), after: String::new(), limit: 0, source: source.to_owned() };
        let page = self.read(what, |rpc| page(rpc, request.clone()))?;
        Ok(page.rows.into_iter().filter_map(|row| row.row).collect())
    }

    /// All rows of a listing.
    pub fn list(&mut self, listing: Listing, what: &str) -> Result<Vec<Row>, Failure> {
        self.list_of(listing, "", what)
    }

    /// All rows of a listing that are about a source.
    pub(crate) fn list_of(&mut self, listing: Listing, source: &str, what: &str) -> Result<Vec<Row>, Failure> {
        let (mut rows, mut after) = (Vec::new(), String::new());
        for _ in 0..PAGES_MAX {
            let request = ListRequest { listing: listing.into(), after, limit: 0, source: source.to_owned() };
            let page = self.read(what, |rpc| page(rpc, request.clone()))?;
            rows.extend(page.rows.into_iter().filter_map(|row| row.row));
            if page.next.is_empty() {
                return Ok(rows);
            }
            after = page.next;
        }
        Err(Failure::new(Code::GroupRefused, format!("{what}: the listing has too many pages")))
    }
}

/// The failure of a command that the leader does not know.
pub(crate) fn leader_too_old() -> Failure {
    Failure::new(Code::GroupRefused, "the coordinator's leader is too old for this command")
        .advise("Upgrade all coordinator members; `strongroom status` shows their versions.")
}

async fn page(mut rpc: OperatorsClient<Channel>, request: ListRequest) -> Said<Page> {
    Ok(match rpc.list(request).await?.into_inner().result {
        Some(list_reply::Result::Page(page)) => Ok(page),
        Some(list_reply::Result::Failure(failure)) => Err(failure),
        // An unclassified error, so that another member is tried.
        None => Err(strongroom_proto::common::v1::Failure::default()),
    })
}
impl Coordinator {
    /// The registered sources, by name.
    pub fn sources(&mut self) -> Result<BTreeMap<String, SourceRow>, Failure> {
        let rows = self.list(Listing::Sources, "can't list the sources")?;
        let named = rows.into_iter().filter_map(|row| match row {
            Row::Source(it) => Some((it.facts.as_ref()?.name.clone(), it)),
            _ => None,
        });
        Ok(named.collect())
    }

    /// The registered source with a name. All sources are listed only if the direct lookup is refused.
    pub fn source_named(&mut self, name: &str) -> Result<Option<SourceRow>, Failure> {
        let found = self.read("can't list the sources", |mut rpc| async move {
            Ok(match rpc.get_source(GetSourceRequest { source: name.to_owned() }).await?.into_inner().result {
                Some(get_source_reply::Result::Source(details)) => Ok(details.row),
                Some(get_source_reply::Result::Failure(failure)) => Err(failure),
                None => Err(strongroom_proto::common::v1::Failure::default()),
            })
        });
        match found {
            Ok(Some(row)) if rows::name(&row) == name => Ok(Some(row)),
            Err(failure) if failure.code() != Code::GroupRefused => Err(failure),
            _ => Ok(self.sources()?.remove(name)),
        }
    }

    /// Whether any source is registered.
    pub(crate) fn has_sources(&mut self) -> Result<bool, Failure> {
        let request = ListRequest { listing: Listing::Sources.into(), limit: 1, ..ListRequest::default() };
        let first = self.read("can't list the sources", |rpc| page(rpc, request.clone()))?;
        Ok(!first.rows.is_empty() || !first.next.is_empty())
    }

    /// The removed sources, the most recently removed first. An older leader lists none.
    pub fn removed_sources(&mut self) -> Result<Vec<SourceRow>, Failure> {
        let rows = match self.list(Listing::RemovedSources, "can't list the removed sources") {
            Err(failure) if failure.code() == Code::GroupRefused => Vec::new(),
            rows => rows?,
        };
        let mut removed: Vec<SourceRow> =
            rows.into_iter().filter_map(|row| if let Row::Source(row) = row { Some(row) } else { None }).collect();
        removed.sort_by_key(|row| std::cmp::Reverse(row.removed_ms));
        Ok(removed)
    }

    /// The snapshots of a source, the newest first.
    pub fn snapshots(&mut self, source: &str) -> Result<Vec<SnapshotRow>, Failure> {
        let rows = self.list_of(Listing::Snapshots, source, "can't list the snapshots")?;
        Ok(rows.into_iter().filter_map(|row| if let Row::Snapshot(row) = row { Some(row) } else { None }).collect())
    }
}
impl Coordinator {
    /// Waits between two polls.
    pub fn pause(&mut self, length: Duration) {
        self.0.ask(async |_, _| strongroom_platform::clock::pause(length).await);
    }
}
