//! Samples the sequences of the base snapshot for marks.
//!
//! One that is locked or was dropped keeps its last known state, so a migration never delays a mark.

use serde::{Deserialize, Serialize};
use strongroom_connector::source::SourceError;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::Type;

use crate::blobs::model::SequenceState;
use crate::blobs::query::{list_sequences, sequence_states};
use crate::session::Session;

const READABLE: &str = "SELECT oid, oid::regclass::text FROM pg_class WHERE oid = ANY ($1)
    AND oid NOT IN (SELECT relation FROM pg_locks WHERE mode = 'AccessExclusiveLock' AND relation IS NOT NULL
        AND database = (SELECT oid FROM pg_database WHERE datname = current_database()))";

/// The OID and the state of each sequence, in the order of the blob.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Sequences(Vec<(u32, SequenceState)>);

impl Sequences {
    pub(super) fn read(session: &mut Session) -> Result<Self, SourceError> {
        let mut sequences = Self(list_sequences(session)?);
        sequences.update(session)?;
        Ok(sequences)
    }

    /// The blob `sequences`. The session must not be in a transaction.
    pub(super) fn sample(&mut self, session: &mut Session) -> Result<Option<Vec<u8>>, SourceError> {
        if let Err(error) = self.update(session) {
            // A statement may have locked or dropped one since the list was read.
            let overtaken = [SqlState::LOCK_NOT_AVAILABLE, SqlState::UNDEFINED_TABLE, SqlState::INVALID_SCHEMA_NAME];
            session.take_last_error().filter(|state| overtaken.contains(state)).ok_or(error)?;
        }
        Ok(serde_json::to_vec(&self.0.iter().map(|(_, state)| state).collect::<Vec<_>>()).ok())
    }

    fn update(&mut self, session: &mut Session) -> Result<(), SourceError> {
        let oids: Vec<u32> = self.0.iter().map(|(oid, _)| *oid).collect();
        let mut names = std::collections::HashMap::<u32, String>::new();
        for row in session.rows(READABLE, &[(&oids, Type::OID_ARRAY)])? {
            names.insert(session.cell(&row, 0)?, session.text(&row, 1)?);
        }
        let mut readable: Vec<_> = self.0.iter_mut().filter_map(|(oid, it)| Some((names.remove(oid)?, it))).collect();
        sequence_states(session, &mut readable)
    }
}
