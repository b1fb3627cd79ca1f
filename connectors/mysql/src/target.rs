//! The `Target` of a full restore.
//!
//! A database that is missing or empty is loaded in place, under a marker. One that holds data is loaded beside it, and
//! its tables are swapped in by one atomic `RENAME TABLE`. If the login has no second database, or replicas might not
//! follow one, it is loaded inside the target under temporary names. Views and stored programs are created after the rows are
//! verified, so no trigger fires.

mod accounts;
pub(crate) mod adapt;
mod compare;
mod definers;
mod delta;
pub(crate) mod dialect;
mod insertion;
mod load;
mod overwrite;
mod plan;
mod programs;
mod logins;
mod publication;
mod readiness;
mod references;
mod survey;
mod swap;
pub(crate) mod tables;

use strongroom_connector::delta::DeltaTarget;
use strongroom_connector::source::{Finding, SourceError};
use strongroom_connector::target::{Load, LoadPlan, Target};

use crate::endpoint::Endpoint;
use crate::failure::Side;
use crate::marker;
use crate::options::MysqlOptions;
use crate::session::Session;

/// A MySQL or MariaDB database that is restored into.
pub struct MysqlTarget {
    endpoint: Endpoint,
    options: MysqlOptions,
}

impl MysqlTarget {
    /// The database at a URL. It need not exist, and nothing is connected yet.
    pub fn new(url: &str, options: MysqlOptions) -> Result<Self, SourceError> {
        Ok(Self { endpoint: Endpoint::parse(url, options.password.as_ref())?, options })
    }

    fn prepare(&self, plan: &LoadPlan<'_>) -> Result<(Session, plan::RestorePlan), SourceError> {
        plan::require_engine(&self.endpoint, plan)?;
        let mut session = Session::open_server(&self.endpoint, Side::Target)?;
        load::configure(&mut session)?;
        let prepared = plan::make(&mut session, &self.endpoint, plan)?;
        Ok((session, prepared))
    }
}

impl Target for MysqlTarget {
    fn plan(&self, plan: &LoadPlan<'_>) -> Result<Vec<Finding>, SourceError> {
        Ok(self.prepare(plan)?.1.findings)
    }

    fn readiness_problems(&self, plan: &LoadPlan<'_>) -> Result<Vec<Finding>, SourceError> {
        let (mut session, prepared) = self.prepare(plan)?;
        readiness::problems(&mut session, &self.endpoint.database, &prepared)
    }

    /// A marked database is half replaced. The restore that was interrupted has saved its contents.
    fn overwrites(&self, plan: &LoadPlan<'_>) -> Result<bool, SourceError> {
        let (mut session, prepared) = self.prepare(plan)?;
        Ok(prepared.placement == plan::Placement::Overwrite && marker::read(&mut session, &prepared.loaded)?.is_none())
    }

    fn begin(&self, plan: &LoadPlan<'_>) -> Result<Box<dyn Load>, SourceError> {
        let (session, prepared) = self.prepare(plan)?;
        Ok(Box::new(load::MysqlLoad::begin(session, &self.endpoint, &self.options, prepared, plan)?))
    }

    fn deltas(&self) -> Option<&dyn DeltaTarget> {
        Some(self)
    }
}
