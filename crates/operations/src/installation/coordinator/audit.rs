//! Exports the audit log, and proves its events.
//!
//! The coordinator is not trusted: an export is finished only if the root of the received events is that of the checkpoint.

use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::Path;

use strongroom_core::audit::{AuditEvent, ExportWriter, KeyName, SignedCheckpoint, VerifierKey};
use strongroom_core::error::Code;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_proto::client::Said;
use strongroom_proto::common::v1::Failure as Refused;
use strongroom_proto::operators::v1::operators_client::OperatorsClient;
use strongroom_proto::operators::v1::{
    AuditStanding, Events, GetCheckpointRequest, ListEventsRequest, ProveEventRequest, get_checkpoint_reply,
    list_events_reply, prove_event_reply,
};
use tonic::transport::Channel;

use super::Coordinator;

/// The newest signed checkpoint, with the log's origin and keys.
pub fn signed(coordinator: &mut Coordinator) -> Result<AuditStanding, Failure> {
    let standing = coordinator.read("can't read the audit log's checkpoints", checkpoint)?;
    if standing.checkpoint.is_empty() {
        let failure = Failure::new(Code::Busy, "no checkpoint of the audit log is signed yet");
        return Err(failure.advise("Try again in a few seconds: the leader signs as soon as there is an event."));
    }
    Ok(standing)
}

/// Exports the log to a new file, which is removed on failure. Returns the number of events.
pub fn to_file(path: &Path, coordinator: &mut Coordinator, standing: &AuditStanding) -> Result<u64, Failure> {
    to_file_after("", path, coordinator, standing)
}

/// The same, after some text.
pub(crate) fn to_file_after(
    text: &str,
    path: &Path,
    coordinator: &mut Coordinator,
    standing: &AuditStanding,
) -> Result<u64, Failure> {
    let what = || format!("{} can't be written", path.display());
    let mut out = BufWriter::new(File::create_new(path).attempt(what)?);
    let written = write(&mut out, text).and_then(|()| stream(coordinator, standing, &mut out)).and_then(|events| {
        out.flush().attempt(what)?;
        out.get_ref().sync_all().attempt(what)?;
        Ok(events)
    });
    if written.is_err() {
        // What is left of it would be refused by `audit verify` anyway.
        drop(std::fs::remove_file(path));
    }
    written
}

/// Exports the log to a stream. Returns the number of events.
pub fn stream(coordinator: &mut Coordinator, standing: &AuditStanding, out: &mut impl Write) -> Result<u64, Failure> {
    let checkpoint = SignedCheckpoint::parse(&standing.checkpoint).map_err(unfit)?;
    let size = checkpoint.unverified().head().size.0;
    let keys = standing.keys.iter().map(|key| key.parse::<VerifierKey>()).collect::<Result<_, _>>().map_err(unfit)?;
    let origin = KeyName::new(&standing.origin).map_err(unfit)?;
    let (mut writer, header) = ExportWriter::start(origin, keys).map_err(unfit)?;
    write(out, &header)?;
    while writer.events().0 < size {
        let from = writer.events().0;
        let page = coordinator.read("the events can't be read", |client| events(client, from, 0))?;
        if page.from != from || page.events.is_empty() {
            return Err(Failure::new(Code::AuditRefuted, format!("the cluster did not return event {from}")));
        }
        let wanted = usize::try_from(size - from).unwrap_or(usize::MAX);
        for bytes in page.events.iter().take(wanted) {
            let event = AuditEvent::decode(bytes).map_err(unfit)?;
            write(out, &writer.event(event).map_err(unfit)?)?;
        }
    }
    write(out, &writer.checkpoint(checkpoint).map_err(unfit)?)?;
    write(out, &writer.finish().map_err(unfit)?)?;
    Ok(size)
}

/// Writes a part of a document.
pub fn write(out: &mut impl Write, text: &str) -> Result<(), Failure> {
    out.write_all(text.as_bytes()).attempt(|| "the export can't be written")
}

fn unfit(error: impl std::error::Error + Send + Sync + 'static) -> Failure {
    Failure::because(
        Code::AuditRefuted,
        "the events that the cluster returned do not match its signed checkpoint",
        error,
    )
}

/// The log's signed checkpoint.
pub(crate) async fn checkpoint(mut client: OperatorsClient<Channel>) -> Said<AuditStanding> {
    Ok(match client.get_checkpoint(GetCheckpointRequest {}).await?.into_inner().result {
        Some(get_checkpoint_reply::Result::Standing(standing)) => Ok(standing),
        Some(get_checkpoint_reply::Result::Failure(failure)) => Err(failure),
        None => Err(Refused::default()),
    })
}

/// Events from a position onwards. A limit of 0 requests as many as fit in one response.
pub async fn events(mut client: OperatorsClient<Channel>, from: u64, limit: u32) -> Said<Events> {
    Ok(match client.list_events(ListEventsRequest { from, limit }).await?.into_inner().result {
        Some(list_events_reply::Result::Events(events)) => Ok(events),
        Some(list_events_reply::Result::Failure(failure)) => Err(failure),
        None => Err(Refused::default()),
    })
}

async fn proof(mut client: OperatorsClient<Channel>, leaf: u64) -> Said<String> {
    Ok(match client.prove_event(ProveEventRequest { leaf }).await?.into_inner().result {
        Some(prove_event_reply::Result::Proof(proof)) => Ok(proof),
        Some(prove_event_reply::Result::Failure(failure)) => Err(failure),
        None => Err(Refused::default()),
    })
}

/// The inclusion proof of an event, as one line.
pub fn prove(coordinator: &mut Coordinator, leaf: u64) -> Result<String, Failure> {
    coordinator.read(&format!("can't verify the inclusion of event {leaf}"), |client| proof(client, leaf))
}
