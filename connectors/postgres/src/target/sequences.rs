//! Advances the restored sequences to their positions in the database that is being replaced.

use strongroom_connector::source::SourceError;
use strongroom_connector::target::KeptSequences;
use tokio_postgres::error::SqlState;

use crate::endpoint::Endpoint;
use crate::failure::Side;
use crate::names::literal;
use crate::session::Session;

/// A cycling sequence is meant to repeat its values.
const SEQUENCES: &str = "SELECT s.seqrelid::regclass::text, s.seqincrement,
        (SELECT min(format('%s.%I', a.attrelid::regclass, a.attname)) FROM pg_depend d
            JOIN pg_attribute a ON a.attrelid = d.refobjid AND a.attnum = d.refobjsubid
            WHERE d.classid = 'pg_class'::regclass AND d.objid = s.seqrelid AND d.deptype IN ('a', 'i'))
    FROM pg_sequence s WHERE NOT s.seqcycle ORDER BY 1";

struct SequenceDefinition {
    /// Quoted and qualified.
    name: String,
    /// 1 if it ascends, -1 if it descends.
    direction: i64,
    /// The column that owns it, which identifies it after a rename.
    owner: Option<String>,
}

pub(super) fn keep_ahead(restored: &mut Session, target: &Endpoint) -> Result<KeptSequences, SourceError> {
    let (sequences, mut kept) = (list(restored)?, KeptSequences::default());
    if sequences.is_empty() {
        return Ok(kept);
    }
    let mut replaced = Session::open(target, Side::Target)?;
    replaced.batch("SET lock_timeout TO '5s'")?;
    let previous = list(&mut replaced)?;
    for sequence in &sequences {
        let by_owner = || previous.iter().find(|old| old.owner.is_some() && old.owner == sequence.owner);
        let old = previous.iter().find(|old| old.name == sequence.name).or_else(by_owner);
        let Some(old) = old.filter(|old| old.direction == sequence.direction) else { continue };
        kept.record(&sequence.name, position(&mut replaced, old).and_then(|to| advance(restored, sequence, to)));
        // A stuck migration may hold all of them, and is waited for only once.
        if replaced.take_last_error() == Some(SqlState::LOCK_NOT_AVAILABLE) {
            replaced.batch("SET lock_timeout TO '10ms'")?;
        }
    }
    Ok(kept)
}

fn list(session: &mut Session) -> Result<Vec<SequenceDefinition>, SourceError> {
    // Names are qualified only under an empty search path.
    let path = session.texts("SELECT pg_catalog.current_setting('search_path')")?.concat();
    session.batch("SET search_path TO ''")?;
    let rows = session.rows(SEQUENCES, &[]);
    session.batch(&format!("SELECT pg_catalog.set_config('search_path', {}, false)", literal(&path)))?;
    let mut sequences = Vec::new();
    for row in rows? {
        let direction = session.cell::<i64>(&row, 1)?.signum();
        sequences.push(SequenceDefinition { name: session.text(&row, 0)?, direction, owner: session.cell(&row, 2)? });
    }
    Ok(sequences)
}

/// The last value, and whether it has been issued.
type Position = (i64, bool);

fn position(session: &mut Session, sequence: &SequenceDefinition) -> Result<Position, SourceError> {
    let row = session.one(&format!("SELECT last_value, is_called FROM {}", sequence.name), &[])?;
    Ok((session.cell(&row, 0)?, session.cell(&row, 1)?))
}

fn advance(session: &mut Session, sequence: &SequenceDefinition, to: Position) -> Result<bool, SourceError> {
    let progress = |(last, is_called): Position| (i128::from(last) * i128::from(sequence.direction), is_called);
    if progress(to) <= progress(position(session, sequence)?) {
        return Ok(false);
    }
    session.batch(&format!("SELECT pg_catalog.setval({}, {}, {})", literal(&sequence.name), to.0, to.1))?;
    Ok(true)
}
