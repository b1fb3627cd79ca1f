//! Reads audit events, their inclusion proofs and the newest checkpoint.
//!
//! The formats of events, proofs and checkpoints are defined in [`strongroom_core::audit`].

use strongroom_core::audit::{AuditEvent, LeafIndex, SignedCheckpoint};
use strongroom_core::id::SourceId;
use strongroom_core::time::WallTime;
use strongroom_model::evidence::{DisclosureKind, NAME_ACTION, POLICY_ARCHIVE_ACTION};
use strongroom_model::restores::{RESTORE_ACTION, REVIEW_ACTION, ReportRestore};
use strongroom_platform::tls::PeerIdentity;
use strongroom_proto::common::v1::{Class, Failure};
use strongroom_proto::operators::v1::{
    AuditStanding, Events, FindEventsRequest, FoundEvent, FoundEvents, ListEventsRequest, RecordDisclosure,
};

use super::access;
use super::commands::{Malformed, id};
use super::listings::limit;
use crate::server::engine::Engine;
use crate::server::failure::{failure, rejected, unreadable};
use crate::state::audit::proofs::{EventUnproven, prove_event};
use crate::state::audit::signing::{audit_keys, newest_checkpoint};
use crate::state::registry::sources::SourceNames;
use crate::state::{Command, Rows, audit, query};

/// A page of events, starting at the requested position.
pub(super) fn events(rows: &Rows, request: ListEventsRequest) -> Result<Events, Failure> {
    let page = query::audit_events(rows, LeafIndex(request.from), limit(request.limit));
    let page = page.map_err(|error| unreadable(&error))?;
    let events = page.rows.into_iter().map(|(_, (bytes, _))| bytes).collect();
    Ok(Events { from: request.from, events, has_more: page.has_more })
}

/// Finds the audit events that are needed to report on a time period, or to list restores.
pub(super) async fn find(
    engine: &Engine,
    peer: PeerIdentity,
    request: FindEventsRequest,
) -> Result<FoundEvents, Failure> {
    let action = if request.only_restores { "run.list" } else { "audit.list" };
    access::read(engine, peer.clone(), action, move |rows| search(rows, &peer, request)).await
}

fn search(rows: &Rows, peer: &PeerIdentity, request: FindEventsRequest) -> Result<FoundEvents, Failure> {
    let period = WallTime(request.first_us)..=WallTime(request.last_us);
    let found = audit::index::find(rows, request.from, &period).map_err(|error| unreadable(&error))?;
    let mut events = Vec::new();
    for (position, bytes) in found.events.into_iter().filter(|(it, _)| !request.is_single || *it == request.from) {
        let event = AuditEvent::decode(&bytes).map_err(|error| rejected("malformed", &error.to_string()))?;
        if request.only_restores && !is_about_own_restore(rows, peer, position, &event)? {
            continue;
        }
        let is_wanted = request.is_single || event.action.as_str() == POLICY_ARCHIVE_ACTION;
        let attachment = if is_wanted { audit::attachments::named_in(rows, event.object.as_str()) } else { Ok(None) };
        let attachment = attachment.map_err(|error| unreadable(&error))?.unwrap_or_default();
        events.push(FoundEvent { position, event: bytes, attachment });
    }
    Ok(FoundEvents { events, next: found.next.unwrap_or_default() })
}

/// Whether an event is needed to list the restores of the caller's sources.
fn is_about_own_restore(rows: &Rows, peer: &PeerIdentity, position: u64, event: &AuditEvent) -> Result<bool, Failure> {
    let object = event.object.as_str();
    let source = match event.action.as_str() {
        NAME_ACTION => return Ok(true),
        "approval.use" => {
            let before = position.saturating_sub(1);
            let bytes = rows.get::<audit::AuditEvents>(&LeafIndex(before)).map_err(|error| unreadable(&error))?;
            let approved = bytes
                .and_then(|it| AuditEvent::decode(&it).ok())
                .filter(|it| it.action.as_str() == "restore.authorise");
            return approved.map_or(Ok(false), |it| is_about_own_restore(rows, peer, before, &it));
        }
        REVIEW_ACTION | "restore.authorise" | "restore.detail" => {
            object.split(' ').next().and_then(|id| id.parse().ok())
        }
        RESTORE_ACTION => ReportRestore::from_object(object)
            .map_or(Ok(None), |it| match query::snapshot(rows, &it.snapshot)? {
                Some(snapshot) => Ok(Some(snapshot.source)),
                None => rows.get::<SourceNames>(&it.source),
            })
            .map_err(|error| unreadable(&error))?,
        _ => return Ok(false),
    };
    // The name of a removed source can't be resolved. The placeholder id hides the event from every operator who is
    // limited to certain sources.
    access::is_in_scope(rows, peer, source.unwrap_or(SourceId([0; 16])))
}

pub(super) fn disclosure(message: RecordDisclosure) -> Result<Command, Malformed> {
    let RecordDisclosure { source, action, summary, details } = message;
    let kind = DisclosureKind::of_action(&action).ok_or("the action is unknown")?;
    Ok(audit::disclosures::RecordDisclosure { source: id(&source)?, kind, summary, details }.into())
}

/// The inclusion proof of an event against the newest checkpoint.
pub(super) fn proof(rows: &Rows, leaf: u64) -> Result<String, Failure> {
    let checkpoint = newest(rows)?.ok_or_else(not_signed)?;
    if leaf >= checkpoint.unverified().head().size.0 {
        let events = audit::head(rows).map_err(|error| unreadable(&error))?.size.0;
        return Err(if leaf < events { not_signed() } else { rejected("missing", "there is no such event") });
    }
    let proof = prove_event(rows, LeafIndex(leaf), checkpoint).map_err(|error| unproven(&error))?;
    proof.to_text().map_err(|error| rejected("too-long", &error.to_string()))
}

/// The audit log's signing keys, newest checkpoint and size.
pub(super) fn standing(rows: &Rows, origin: String) -> Result<AuditStanding, Failure> {
    let keys = audit_keys(rows).map_err(|error| unreadable(&error))?;
    Ok(AuditStanding {
        origin,
        keys: keys.iter().map(|row| row.key.to_string()).collect(),
        checkpoint: newest(rows)?.map_or_default(|checkpoint| checkpoint.to_string()),
        events: audit::head(rows).map_err(|error| unreadable(&error))?.size.0,
    })
}

fn newest(rows: &Rows) -> Result<Option<SignedCheckpoint>, Failure> {
    newest_checkpoint(rows).map_err(|error| unreadable(&error))
}

fn not_signed() -> Failure {
    failure(Class::Retry, "not-signed", "no checkpoint covers the event yet", "Retry in a few seconds.")
}

fn unproven(error: &EventUnproven) -> Failure {
    match error {
        EventUnproven::Rows(error) => unreadable(error),
        EventUnproven::NoEvent(_) => rejected("missing", &error.to_string()),
        EventUnproven::Path(_) => failure(Class::Fatal, "unproven", &error.to_string(), "Retry on another member."),
    }
}
