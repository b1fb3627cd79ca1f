//! The trait that each kind of source implements, and the options with which it is opened.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use strongroom_core::error::Code;
use strongroom_core::record::ClassSchema;
use strongroom_platform::clock::Clock;
use zeroize::Zeroizing;

use crate::checks::Checks;
use crate::dump::DumpLoader;
use crate::export::SqlWriter;
use crate::live::LiveTarget;
use crate::log::TransactionLog;
use crate::redact::redact_url;
use crate::sandbox::Sandboxes;
use crate::sequence::Sequence;
use crate::source::{Finding, NativeBlob, Source, SourceError};
use crate::target::Target;
use crate::upload::UploadWriter;

/// What a connector is given besides the URL.
#[derive(Clone)]
pub struct ConnectOptions {
    /// The clock for timeouts and measurements.
    pub clock: Arc<dyn Clock>,
    /// The password, unless it is part of the URL.
    pub password: Option<Zeroizing<String>>,
    /// The role to assume after logging in to a target. Only given to connectors with [`Connector::has_roles`].
    pub role: Option<String>,
    /// Configured paths of external programs, by program name. Any other program is searched for.
    pub tools: BTreeMap<String, PathBuf>,
    /// How far a replica may lag behind its primary; without a limit, the lag is only reported.
    pub replica_lag_max: Option<Duration>,
    /// A private directory for temporary copies of the source.
    pub scratch_dir: Option<PathBuf>,
    /// Strongroom's own directory, which a snapshot of files must not include.
    pub own_dir: Option<PathBuf>,
}

impl ConnectOptions {
    /// Options with nothing configured.
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        let tools = BTreeMap::new();
        Self { clock, password: None, role: None, tools, replica_lag_max: None, scratch_dir: None, own_dir: None }
    }
}

/// The rows of a restored database that violate a foreign key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BrokenReferences {
    /// The number of such rows.
    pub count: u64,
    /// What could not be checked.
    pub findings: Vec<Finding>,
}

/// Whether an external program that a connector needs is installed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ToolCheck {
    /// The program's name.
    pub tool: &'static str,
    /// The versions that were found, or the consequence of finding none.
    pub message: String,
    /// How to install it, if it is missing.
    pub remedy: Option<&'static str>,
}

/// One kind of source. Methods with a default are optional capabilities.
///
/// No method connects to anything, except [`Self::broken_references`], [`Self::check_reads`] and
/// [`Self::check_writes`]: sources and targets connect when they are used.
pub trait Connector: Send + Sync {
    /// The engine's name, as its snapshots record it in [`crate::source::SourceMetadata::engine`].
    fn engine(&self) -> &'static str;

    /// The form of its URLs, for error messages.
    fn url_form(&self) -> &'static str;

    /// Whether a URL is meant for this connector. It need not be valid.
    fn accepts(&self, url: &str) -> bool;

    /// The source at a URL.
    fn source(&self, url: &str, options: &ConnectOptions) -> Result<Box<dyn Source>, SourceError>;

    /// The target of a full restore.
    fn target(&self, url: &str, options: &ConnectOptions) -> Result<Box<dyn Target>, SourceError>;

    /// The target of a partial restore.
    fn live_target(&self, url: &str, _options: &ConnectOptions) -> Result<Box<dyn LiveTarget>, SourceError> {
        let error = SourceError::engine(Code::Usage, self.redact(url), "it does not support partial restore");
        Err(error.advise("Restore the full snapshot into an empty target, and copy what you need from there."))
    }

    /// The transaction log of the source at a URL, for continuous protection.
    fn transaction_log(&self, url: &str, _options: &ConnectOptions) -> Result<Box<dyn TransactionLog>, SourceError> {
        let error = SourceError::engine(Code::Usage, self.redact(url), "it does not support continuous protection");
        Err(error.advise("Take snapshots more often instead: `strongroom schedule set NAME --every 5m`."))
    }

    /// The throwaway targets of drills. Without them, a drill needs a target that the operator provides.
    fn sandboxes(&self) -> Option<&dyn Sandboxes> {
        None
    }

    /// The reader of the engine's dump files. It needs [`Self::sandboxes`].
    fn dump_loader(&self) -> Option<&dyn DumpLoader> {
        None
    }

    /// A URL without its secrets.
    fn redact(&self, url: &str) -> String {
        redact_url(url)
    }

    /// The URL in a form that means the same in any directory and environment, so that it can be stored.
    fn resolve(&self, url: &str) -> Result<String, SourceError> {
        Ok(url.to_owned())
    }

    /// The part of a URL from which a source gets its name if the operator gives none.
    fn default_name<'u>(&self, url: &'u str) -> &'u str {
        let rest = url.split_once(':').map_or(url, |(_, rest)| rest);
        rest.split(['?', '#']).next().and_then(|path| path.rsplit('/').next()).unwrap_or_default()
    }

    /// Problems that can be seen from the URL and the local file system alone.
    fn warnings(&self, _url: &str) -> Vec<String> {
        Vec::new()
    }

    /// The server behind a URL, spelled the same for all sources that share its load. Several hosts are separated by commas.
    fn server(&self, _url: &str) -> Result<Option<String>, SourceError> {
        Ok(None)
    }

    /// The database that a URL selects, if its server has several independent ones.
    fn database(&self, _url: &str) -> Option<String> {
        None
    }

    /// Connects, and finds out whether the URL's login may change records.
    fn write_access(&self, _url: &str, _options: &ConnectOptions) -> Result<WriteAccess, SourceError> {
        Ok(WriteAccess::Unknown)
    }

    /// Whether a restore can assume a role.
    fn has_roles(&self) -> bool {
        false
    }

    /// Counts foreign key violations in a restored target, unless its load has counted them already.
    fn broken_references(&self, _url: &str) -> Result<Option<BrokenReferences>, SourceError> {
        Ok(None)
    }

    /// The sequences that feed columns, read from the native blobs `sequences` and `fingerprint`.
    fn sequences(&self, _blobs: &[NativeBlob]) -> Result<Vec<Sequence>, SourceError> {
        Ok(Vec::new())
    }

    /// The blob `sequences` with each sequence past the greatest value in the columns that it feeds; `None` if all are.
    /// `greatest` takes a class and a column.
    #[doc(hidden)]
    fn advance_sequences(
        &self,
        _blobs: &[NativeBlob],
        _greatest: &mut dyn FnMut(&str, &str) -> Option<i64>,
    ) -> Result<Option<Vec<u8>>, SourceError> {
        Ok(None)
    }

    /// Those of a snapshot's classes that a restore can leave empty, and fill while the database is in use. `None` if
    /// the engine has no restores by tier.
    fn deferrable_classes(
        &self,
        _blobs: &[NativeBlob],
        _classes: &[&ClassSchema],
    ) -> Result<Option<Vec<String>>, SourceError> {
        Ok(None)
    }

    /// The function that writes a snapshot as a script for the engine's own client.
    fn sql_writer(&self) -> Option<SqlWriter> {
        None
    }

    /// The function that writes a snapshot as an archive of Apache Atlas.
    fn archive_writer(&self) -> Option<SqlWriter> {
        None
    }

    /// The function that prepares records for the product's upload wizard, if that is the only way to restore them. The
    /// export format has the engine's name.
    fn upload_writer(&self) -> Option<UploadWriter> {
        None
    }

    /// Checks the server behaviour that this connector assumes, without writing. An error is reported as a failed check.
    fn check_reads(&self, _url: &str, _options: &ConnectOptions, _checks: &mut Checks) -> Result<(), SourceError> {
        Ok(())
    }

    /// What [`Self::check_writes`] does, in a sentence for the plan. `None` if there are no write checks.
    fn write_check_plan(&self) -> Option<&'static str> {
        None
    }

    /// Checks how a test system handles writes. It changes only objects that it has created, whose names contain `marker`.
    fn check_writes(
        &self,
        url: &str,
        _options: &ConnectOptions,
        _marker: &str,
        _checks: &mut Checks,
    ) -> Result<(), SourceError> {
        Err(SourceError::engine(Code::Usage, self.redact(url), "it has no write checks"))
    }

    /// Looks for the external programs that the connector runs.
    fn check_tools(&self, _options: &ConnectOptions) -> Vec<ToolCheck> {
        Vec::new()
    }
}

/// Whether a login may change the records of a database.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum WriteAccess {
    /// It may change at least some of them.
    Allowed,
    /// It may only read. These SQL statements create a login named `restore` that may write.
    ReadOnly(Vec<String>),
    /// The connector can't tell without writing.
    Unknown,
}
