//! The native blobs, which restore the parts of a database that records do not hold.
//!
//! | role | content |
//! |---|---|
//! | `ddl-before`, `ddl-after` | `pg_dump`'s schema in two sections, of the same snapshot |
//! | `sequences` | the state of every sequence |
//! | `roles` | the roles that own objects or hold privileges, without passwords |
//! | `database` | encoding, collation, owner, grants, settings and comment of the database |
//! | `large-objects` | owner, grants and comment of each; the contents are records |
//! | `extensions` | names and versions |
//! | `matviews` | the materialised views, and which of them hold rows |
//! | `fingerprint` | the catalog fingerprint |
//!
//! All except the DDL are JSON arrays or objects of the types in [`model`]. Equal states give equal bytes, so an
//! unchanged blob is stored once.

mod dump;
pub(crate) mod model;
pub(crate) mod query;

use std::sync::mpsc::RecvTimeoutError;
use std::time::Duration;

use dump::DumpRequest;
pub(crate) use dump::{find_pg_dump, installed_pg_dumps};
use serde::Serialize;
use serde::de::DeserializeOwned;
use strongroom_connector::fingerprint::Fingerprint;
use strongroom_connector::source::{NativeBlob, SourceError};
use strongroom_core::error::Code;

use super::endpoint::Endpoint;
use super::locks::{POLL_INTERVAL, Watch};
use super::options::PostgresOptions;
use super::session::Session;
use super::{encoding, fingerprint};

/// All blobs of the leader's snapshot.
pub(crate) fn capture(
    leader: &mut Session,
    endpoint: &Endpoint,
    options: &PostgresOptions,
    snapshot: &str,
    watch: Watch<'_>,
) -> Result<Vec<NativeBlob>, SourceError> {
    let tool = find_pg_dump(options.pg_dump.as_deref(), leader.version())?;
    let is_raw = leader.is_ascii() || encoding::has_raw_definitions(leader)?;
    let (environment, option) = (&endpoint.tool_environment(leader.route())?, Some(format!("--snapshot={snapshot}")));
    let request = DumpRequest { tool, environment, option, lock_wait: options.others_wait_max, is_raw };
    let (catalog, definitions) = dump::run(&request, |running| {
        let catalog = watch.read_unlocked(leader, options.lock_wait, |leader| from_catalog(leader, is_raw));
        // `pg_dump` waits for views without a timeout.
        let mut watched = Ok(());
        while running.recv_timeout(POLL_INTERVAL) == Err(RecvTimeoutError::Timeout) {
            let wait_max = if catalog.is_ok() { options.others_wait_max } else { Duration::ZERO };
            watched = watched.and(watch.check(leader, wait_max));
        }
        catalog.and_then(|catalog| watched.map(|()| catalog))
    });
    let mut blobs = catalog?;
    blobs.extend(definitions?);
    Ok(blobs)
}

/// The current definitions of the database that a session is connected to, as the sections of a dump.
pub(crate) fn dump_definitions(
    session: &Session,
    endpoint: &Endpoint,
    options: &PostgresOptions,
    is_raw: bool,
) -> Result<Vec<NativeBlob>, SourceError> {
    let request = DumpRequest {
        tool: find_pg_dump(options.pg_dump.as_deref(), session.version())?,
        environment: &endpoint.tool_environment(session.route())?,
        option: options.role.as_ref().map(|role| format!("--role={role}")),
        lock_wait: options.others_wait_max,
        is_raw,
    };
    dump::run(&request, |_| ()).1
}

/// The catalog fingerprint among the blobs.
pub(crate) fn stored_fingerprint(blobs: &[NativeBlob]) -> Result<Fingerprint, SourceError> {
    Fingerprint::from_blob(find(blobs, "fingerprint")?).map_err(|error| unreadable("fingerprint", error))
}

/// The blobs of the leader's snapshot that need no tool: all but the definitions.
fn from_catalog(leader: &mut Session, is_raw: bool) -> Result<Vec<NativeBlob>, SourceError> {
    Ok(vec![
        sequences(leader)?,
        blob("roles", &query::roles(leader)?)?,
        blob("database", &query::database(leader)?)?,
        blob("large-objects", &query::large_objects(leader)?)?,
        blob("extensions", &query::extensions(leader)?)?,
        blob("matviews", &query::materialised_views(leader)?)?,
        fingerprint_blob(leader, is_raw)?,
    ])
}

/// The state of sequences, and the catalog fingerprint.
pub(crate) fn catalog_and_sequences(leader: &mut Session) -> Result<Vec<NativeBlob>, SourceError> {
    let is_raw = encoding::has_raw_definitions(leader)?;
    Ok(vec![sequences(leader)?, fingerprint_blob(leader, is_raw)?])
}

/// The blob `sequences`.
pub(crate) fn sequences(leader: &mut Session) -> Result<NativeBlob, SourceError> {
    blob("sequences", &query::sequences(leader)?)
}

fn fingerprint_blob(session: &mut Session, is_raw: bool) -> Result<NativeBlob, SourceError> {
    let content = fingerprint::read(session, is_raw)?.to_blob().map_err(|error| unreadable("fingerprint", error))?;
    Ok(NativeBlob { role: "fingerprint".into(), content })
}

/// The content of a blob in its typed form.
pub(crate) fn parse<T: DeserializeOwned>(blobs: &[NativeBlob], role: &str) -> Result<T, SourceError> {
    let content = find(blobs, role)?;
    serde_json::from_slice(content).map_err(|error| unreadable(role, error))
}

/// The content of a blob.
pub(crate) fn find<'a>(blobs: &'a [NativeBlob], role: &str) -> Result<&'a [u8], SourceError> {
    let blob = blobs.iter().find(|blob| blob.role == role);
    let missing = || SourceError::engine(Code::TargetFailed, role, "the snapshot lacks this blob");
    blob.map(|blob| blob.content.as_slice()).ok_or_else(missing)
}

fn blob(role: &str, content: &impl Serialize) -> Result<NativeBlob, SourceError> {
    let content = serde_json::to_vec(content).map_err(|error| unreadable(role, error))?;
    Ok(NativeBlob { role: role.into(), content })
}

fn unreadable(role: &str, error: impl std::error::Error + Send + Sync + 'static) -> SourceError {
    SourceError::Engine {
        code: Code::UnknownFormat,
        subject: format!("the blob {role}"),
        message: "its format is not supported by this release".into(),
        source: Some(Box::new(error)),
    }
}
