//! An existing MySQL or MariaDB database as the target of a delta restore.

use strongroom_connector::caveat::Caveat;
use strongroom_connector::comparison::Comparison;
use strongroom_connector::delta::{DeltaTarget, Outline};
use strongroom_connector::fingerprint::Fingerprint;
use strongroom_connector::source::{Finding, Source, SourceError};

use super::{MysqlTarget, compare, programs};
use crate::counters;
use crate::definitions::Definitions;
use crate::failure::Side;
use crate::session::Session;
use crate::source::MysqlSource;
use crate::staged::Names;

impl MysqlTarget {
    fn open_existing(&self) -> Result<Session, SourceError> {
        let mut session = Session::open(&self.endpoint, Side::Target)?;
        session.set_lock_wait(self.options.lock_wait)?;
        Ok(session)
    }
}

impl DeltaTarget for MysqlTarget {
    fn compare(&self, snapshot: &Outline) -> Result<Comparison, SourceError> {
        let expected = Definitions::from_blobs(&snapshot.blobs)?;
        let found = programs::read(&mut self.open_existing()?, &self.endpoint.database, &Names::default())?;
        let mut notes = Vec::new();
        if !snapshot.options.no_privileges && !expected.grants.is_empty() {
            notes.push(Caveat::NotCompared.note("grants", "the target keeps its own"));
        }
        if !snapshot.options.no_owner && expected.objects.iter().any(|object| !object.kind.holds_data()) {
            notes.push(Caveat::NotCompared.note("definers", "the target keeps its own, and the status of its events"));
        }
        Ok(Comparison { differences: compare::with_existing(&expected, &found), notes, ..Comparison::default() })
    }

    fn definitions(&self, _: &Outline) -> Result<Fingerprint, SourceError> {
        let found = programs::read(&mut self.open_existing()?, &self.endpoint.database, &Names::default())?;
        let mut fingerprint = found.fingerprint();
        fingerprint.objects.retain(|object, _| !object.starts_with("grant "));
        Ok(fingerprint)
    }

    fn as_source(&self, snapshot: &Outline) -> Result<Box<dyn Source>, SourceError> {
        let (endpoint, options) = (self.endpoint.clone(), self.options.clone());
        Ok(Box::new(MysqlSource::under_restore(endpoint, options, snapshot.classes.clone(), Names::default())))
    }

    fn catch_up(&self, snapshot: &Outline) -> Result<Vec<Finding>, SourceError> {
        let definitions = Definitions::from_blobs(&snapshot.blobs)?;
        counters::catch_up(&mut self.open_existing()?, &self.endpoint.database, &definitions)
    }
}
