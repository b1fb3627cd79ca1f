//! An existing PostgreSQL database as the target of a delta restore.

use strongroom_connector::comparison::Comparison;
use strongroom_connector::delta::{DeltaTarget, Outline, unfinished};
use strongroom_connector::fingerprint::Fingerprint;
use strongroom_connector::source::{Finding, Source, SourceError};

use super::compare::{self, Context};
use super::contents::Contents;
use super::{PostgresTarget, state};
use crate::failure::{self, Side};
use crate::session::Session;
use crate::source::PostgresSource;
use crate::{blobs, fingerprint};

/// The objects that an administrator may have prepared for a full restore, which then keeps them as they are.
fn is_prepared(object: &str) -> bool {
    ["database itself", "schema public"].contains(&object) || object.starts_with("default grants ")
}

impl PostgresTarget {
    fn open_existing(&self, search_path: &str) -> Result<Session, SourceError> {
        let (mut session, wait) = (Session::open(&self.server()?, Side::Target)?, self.options.lock_wait.as_millis());
        session.batch(&format!("SET lock_timeout TO {wait}; SET search_path TO {search_path}"))?;
        Ok(session)
    }
}

impl DeltaTarget for PostgresTarget {
    fn compare(&self, snapshot: &Outline) -> Result<Comparison, SourceError> {
        let (contents, mut session) = (Contents::parse(&snapshot.blobs)?, self.open_existing("''")?);
        let found = fingerprint::read(&mut session, contents.dialect.encoding.is_some())?;
        let mut baseline = found.clone();
        baseline.objects.retain(|object, _| is_prepared(object));
        let login = session.texts("SELECT current_user::text")?.concat();
        let context = Context::of_existing(snapshot, &contents, &baseline, &login, session.version());
        let (differences, mut notes) = compare::compare(&blobs::stored_fingerprint(&snapshot.blobs)?, &found, &context);
        let refreshes = state::refreshes(&contents).into_iter();
        notes.extend(refreshes.map(|it| Finding::note(it.subject, "are computed again after the commit")));
        Ok(Comparison { differences, notes, ..Comparison::default() })
    }

    fn definitions(&self, snapshot: &Outline) -> Result<Fingerprint, SourceError> {
        let has_raw_encoding = Contents::parse(&snapshot.blobs)?.dialect.encoding.is_some();
        fingerprint::read(&mut self.open_existing("''")?, has_raw_encoding)
    }

    fn as_source(&self, snapshot: &Outline) -> Result<Box<dyn Source>, SourceError> {
        let classes = snapshot.classes.iter().map(|class| class.name.clone()).collect();
        Ok(Box::new(PostgresSource::under_restore(self.server()?, self.options.clone(), classes)))
    }

    fn catch_up(&self, snapshot: &Outline) -> Result<Vec<Finding>, SourceError> {
        let contents = Contents::parse(&snapshot.blobs)?;
        let (mut session, mut findings) = (self.open_existing(&state::search_path(&contents.database))?, Vec::new());
        for statement in state::sequence_advances(&contents).into_iter().chain(state::refreshes(&contents)) {
            match session.try_batch(&statement.sql) {
                Ok(()) => {}
                Err(refusal) if refusal.state.is_none() => return Err(refusal.error),
                Err(refusal) => {
                    findings.push(unfinished(&statement.subject, &failure::reason(refusal.error), &statement.sql));
                }
            }
        }
        Ok(findings)
    }

    fn refreshes(&self, snapshot: &Outline) -> Result<Vec<String>, SourceError> {
        Ok(state::refreshes(&Contents::parse(&snapshot.blobs)?).into_iter().map(|it| it.sql).collect())
    }
}
