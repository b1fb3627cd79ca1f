//! The options of `import`.

use std::path::PathBuf;

use clap::Args;
use strongroom_operations::protect::import::DateOrigin;

use super::operator::Asked;
use super::source::Keeper;

const NEW_SOURCE: &str = "Options for a new source";

/// `import`.
#[derive(Debug, Args)]
pub(crate) struct Import {
    /// SQL files or `pg_dump` archives, plain, compressed or in zip or tar archives, in any order
    #[arg(required = true, value_name = "FILE")]
    pub(crate) files: Vec<PathBuf>,
    /// Source for these dumps; it is created if it is new, and can't be a live source
    #[arg(long, value_name = "NAME")]
    pub(crate) source: String,
    /// The database to take from files that have several, such as those of `--all-databases` or `pg_dumpall`
    #[arg(long, value_name = "NAME")]
    pub(crate) database: Option<String>,
    /// When the dump was made; for a single file
    #[arg(long, value_name = "TIME", conflicts_with = "date_from")]
    pub(crate) taken: Option<String>,
    /// Where each file's date comes from [default: the dump, or else its name or its directory's]
    #[arg(long, value_name = "dump|name|mtime", value_parser = date_origin)]
    pub(crate) date_from: Option<DateOrigin>,
    /// Directory for the temporary database server; the agent must be able to reach it
    #[arg(long, value_name = "DIR", env = "STRONGROOM_SANDBOX_DIR")]
    pub(crate) sandbox_dir: Option<PathBuf>,
    /// Do not ask for confirmation if retention would forget snapshots
    #[arg(long, short, env = "STRONGROOM_YES")]
    pub(crate) yes: bool,
    /// Retention, such as `daily=30,monthly=120` [default: every dump]
    #[arg(long, value_name = "COUNTS", env = "STRONGROOM_KEEP", help_heading = NEW_SOURCE)]
    pub(crate) keep: Option<String>,
    /// Where copies may be stored: country codes or groups
    #[arg(long, value_name = "NAME", value_delimiter = ',', env = "STRONGROOM_JURISDICTIONS", help_heading = NEW_SOURCE)]
    pub(crate) jurisdictions: Vec<String>,
    /// Number of copies of each pack
    #[arg(long, value_name = "N", env = "STRONGROOM_COPIES", help_heading = NEW_SOURCE)]
    pub(crate) copies: Option<u8>,
    /// Environment that the snapshots are bound to [default: production]
    #[arg(long, value_name = "NAME", env = "STRONGROOM_ENVIRONMENT", help_heading = NEW_SOURCE)]
    pub(crate) environment: Option<String>,
    /// Product profile: a name, a file, `auto` or `none` [default: auto]
    #[arg(long, value_name = "NAME|PATH", env = "STRONGROOM_PROFILE", help_heading = NEW_SOURCE)]
    pub(crate) profile: Option<String>,
    /// With a cluster: the keyring from `key create`, whose public keys encrypt the snapshots
    #[arg(long, value_name = "FILE", env = "STRONGROOM_KEYRING", help_heading = NEW_SOURCE)]
    pub(crate) keyring: Option<PathBuf>,
    /// Key file or key provider; needed to add a dump that is older than the source's newest [default: the room's]
    #[arg(long, value_name = "FILE|URL", env = "STRONGROOM_KEY")]
    pub(crate) key: Option<PathBuf>,
    /// The agent on this host.
    #[command(flatten)]
    pub(crate) keeper: Keeper,
    /// The cluster and `--plan`.
    #[command(flatten)]
    pub(crate) asked: Asked,
}

fn date_origin(text: &str) -> Result<DateOrigin, &'static str> {
    DateOrigin::ALL.into_iter().find(|it| it.word().eq_ignore_ascii_case(text)).ok_or("write dump, name or mtime")
}
