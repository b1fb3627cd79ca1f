//! PostgreSQL as the target of a full restore.
//!
//! An empty database is marked and loaded in place. Otherwise the snapshot is loaded into a staging database, which is
//! swapped in by two renames in one transaction. The target's name thus always refers to the previous database or to
//! the restored and verified one. The previous database is kept under another name.
//!
//! ```text
//!   plan ─► begin: roles · staging database · marker · definitions before the rows
//!             └► load: COPY a class at a time; indexes are built in parallel
//!                  └► after_data: checks, keys, foreign keys, triggers … · sequences · ANALYZE
//!                       └► rows read back ─► finish: grants · materialised views · definitions compared
//!                                              └► publish: unmark, swap  or  set aside  or  abandon: drop
//! ```
//!
//! After a crash, the target's name is unchanged: a database that was loaded in place stays marked, and a staging
//! database keeps its own name. The next plan reports both.

mod post_data;
mod binary;
mod clear;
mod column_stamps;
mod compare;
mod contents;
mod create_table;
mod ddl;
mod delta;
mod finish;
mod keywords;
mod large_objects;
mod lexer;
mod load;
mod locale;
mod numeric;
pub(crate) mod location;
mod plan;
mod pool;
mod predict;
mod prepare;
mod public_schema;
mod publish;
mod hba;
mod logins;
mod readiness;
mod reopened;
mod roles;
mod routing;
mod schedule;
mod script;
mod second_dump;
mod secrets;
mod sequences;
mod state;
mod statement;
mod statistics;
mod step;
mod table;
pub(crate) mod undrop;

pub(crate) use compare::is_about_access;
pub use ddl::{Entry as DdlEntry, entries as ddl_entries};
pub use script::ScriptFrame;
use strongroom_connector::delta::DeltaTarget;
use strongroom_connector::source::{Finding, SourceError};
use strongroom_connector::target::{ClassReader, Load, LoadPlan, Target};

use super::endpoint::Endpoint;
use super::failure::Side;
use super::options::PostgresOptions;
use super::session::Session;

/// A PostgreSQL database, there or not yet, that can take a whole restore.
#[derive(Clone, Debug)]
pub struct PostgresTarget {
    endpoint: Endpoint,
    options: PostgresOptions,
}

impl PostgresTarget {
    /// The database behind a URL. Nothing is connected yet.
    pub fn new(url: &str, options: PostgresOptions) -> Result<Self, SourceError> {
        Ok(Self { endpoint: options.endpoint(url)?.for_writing(), options })
    }
}

impl PostgresTarget {
    /// The endpoint at the one server that the URL selects among several.
    fn server(&self) -> Result<Endpoint, SourceError> {
        if self.endpoint.addresses().len() == 1 {
            return Ok(self.endpoint.clone());
        }
        let session = Session::open(&self.endpoint, Side::Target).or_else(|_| location::maintenance(&self.endpoint))?;
        Ok(self.endpoint.along(session.route()))
    }
}

impl Target for PostgresTarget {
    fn plan(&self, plan: &LoadPlan<'_>) -> Result<Vec<Finding>, SourceError> {
        Ok(plan::check(&self.server()?, plan)?.findings)
    }

    fn review(&self, plan: &LoadPlan<'_>, _: &ClassReader<'_>) -> Result<Vec<Finding>, SourceError> {
        if plan.over { reopened::findings(&self.server()?, plan) } else { Ok(Vec::new()) }
    }

    fn readiness_problems(&self, plan: &LoadPlan<'_>) -> Result<Vec<Finding>, SourceError> {
        let server = self.server()?;
        readiness::problems(&mut plan::check(&server, plan)?, &server, plan.options)
    }

    fn begin(&self, plan: &LoadPlan<'_>) -> Result<Box<dyn Load>, SourceError> {
        let server = self.server()?;
        Ok(Box::new(prepare::begin(&server, &self.options, plan::check(&server, plan)?, plan)?))
    }

    fn deltas(&self) -> Option<&dyn DeltaTarget> {
        Some(self)
    }
}
