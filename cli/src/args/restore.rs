//! The options of `restore` and `rescue`.

use std::path::PathBuf;

use clap::{ArgGroup, Args, ValueEnum};
use strongroom_connector::target::{OnDifference, RestoreOptions};
use strongroom_core::profile::Tier;
use strongroom_model::failure::Failure;

use super::{ExportFormat, Stored};

/// The options that neither a restore by tier nor a delta restore takes.
const SELECTIONS_AND_MASKS: [&str; 15] = [
    "set",
    "undo",
    "classes",
    "records",
    "fields",
    "conditions",
    "mask",
    "clone",
    "with_references",
    "with_owned",
    "delete_extra",
    "values",
    "ignored_columns",
    "new_keys",
    "on_conflict",
];

fn tier(text: &str) -> Result<Tier, &'static str> {
    text.parse::<u8>().ok().and_then(|number| number.try_into().ok()).ok_or("the tiers are 1, 2 and 3")
}

/// `restore`.
#[derive(Debug, Default, Args)]
#[expect(clippy::struct_excessive_bools, reason = "each is a switch of the command line")]
#[command(group(ArgGroup::new("destination").multiple(true)))]
pub(crate) struct Restore {
    /// Snapshot ID or ID prefix, `latest`, SOURCE@latest, SOURCE@last-good, SOURCE@tag:TAG or SOURCE@TIME; with --at or --before: a source; with --set: the set's, by ID, `latest` or TIME
    #[arg(required_unless_present_any = ["undo", "set"], conflicts_with = "undo")]
    pub(crate) snapshot: Option<String>,
    /// The point in the journal.
    #[command(flatten)]
    pub(crate) point: super::point::Point,
    /// URL of the target database or directory, or the name of a source whose agent is on this host, or
    /// SOURCE/DATABASE for another database on its server; with --set: SOURCE=URL, once for each member that is not
    /// restored into its own source
    #[arg(
        long,
        value_name = "URL|SOURCE",
        env = "STRONGROOM_TO",
        hide_env_values = true,
        required_unless_present = "set",
        group = "destination"
    )]
    pub(crate) to: Vec<String>,
    /// Restore all members of this recovery set, in their order
    #[arg(long, value_name = "NAME", env = "STRONGROOM_SET", group = "destination", conflicts_with_all = ["classes", "records", "undo"])]
    pub(crate) set: Option<String>,
    /// Run the source's freeze and thaw hooks on this host around the restore
    #[arg(long, env = "STRONGROOM_FREEZE")]
    pub(crate) freeze: bool,
    /// Read the target's password from the first line of this file
    #[arg(long, value_name = "FILE", env = "STRONGROOM_PASSWORD_FILE")]
    pub(crate) password_file: Option<PathBuf>,
    /// Show the plan without changing anything
    #[arg(long, visible_alias = "dry-run", env = "STRONGROOM_PLAN")]
    pub(crate) plan: bool,
    /// Replace a target that is not empty; the plan says where the old contents are kept, if anywhere
    #[arg(
        long = "replace",
        visible_alias = "over",
        env = "STRONGROOM_OVER",
        conflicts_with_all = ["classes", "records", "undo"]
    )]
    pub(crate) over: bool,
    /// Make an existing SQL database equal to the snapshot by writing only the records that differ
    #[arg(
        long,
        conflicts_with_all = SELECTIONS_AND_MASKS,
        conflicts_with_all = ["over", "tier", "after_tier", "strict", "accept_differences", "ignore_app_version"]
    )]
    pub(crate) delta: bool,
    /// Do not ask for confirmation
    #[arg(long, short, env = "STRONGROOM_YES")]
    pub(crate) yes: bool,
    /// Number of parallel connections to the target
    #[arg(long, value_name = "N", env = "STRONGROOM_LOADERS")]
    pub(crate) loaders: Option<usize>,
    /// How owners, privileges and differences are treated.
    #[command(flatten)]
    pub(crate) choices: RestoreChoices,
    /// Masking.
    #[command(flatten)]
    pub(crate) masking: super::masking::Masking,
    /// Environment of the target, unless it is a source that has one
    #[arg(long, value_name = "NAME", env = "STRONGROOM_TARGET_ENVIRONMENT", conflicts_with = "from_agent")]
    pub(crate) target_environment: Option<String>,
    /// Restore a snapshot into another environment; this is recorded in the audit log
    #[arg(long, env = "STRONGROOM_CROSS_ENVIRONMENT")]
    pub(crate) cross_environment: bool,
    /// Restore only the classes up to this tier of the profile, and those that they need; the others stay empty
    #[arg(long, value_name = "N", value_parser = tier, conflicts_with_all = SELECTIONS_AND_MASKS)]
    pub(crate) tier: Option<Tier>,
    /// Add the classes that --tier N left empty, and keep all changes that were made since
    #[arg(long, value_name = "N", value_parser = tier, conflicts_with_all = SELECTIONS_AND_MASKS, conflicts_with_all = ["over", "loaders"])]
    pub(crate) after_tier: Option<Tier>,
    /// Restore only this class, into the existing database; may be repeated
    #[arg(long = "class", value_name = "CLASS", env = "STRONGROOM_CLASS", conflicts_with = "undo")]
    pub(crate) classes: Vec<String>,
    /// Restore only this record, into the existing database: CLASS:KEY, CLASS:COLUMN=VALUE or the name of an
    /// entity; may be repeated
    #[arg(long = "record", value_name = "CLASS:KEY", env = "STRONGROOM_RECORD", conflicts_with = "undo")]
    pub(crate) records: Vec<String>,
    /// Restore only this column or JSON member of existing records: [CLASS.]COLUMN[.MEMBER]; may be repeated
    #[arg(long = "field", value_name = "FIELD", conflicts_with_all = ["undo", "set", "over", "delete_extra", "new_keys", "with_owned"])]
    pub(crate) fields: Vec<String>,
    /// Restore only the records that have this value in the snapshot or in the target; may be repeated
    #[arg(long = "where", value_name = "COLUMN=VALUE", conflicts_with_all = ["undo", "set", "over"])]
    pub(crate) conditions: Vec<String>,
    /// Also restore referenced records that are missing from the target
    #[arg(long, env = "STRONGROOM_WITH_REFERENCES", conflicts_with = "undo")]
    pub(crate) with_references: bool,
    /// Also restore all records of an entity, and owned (child) records that are missing from the target
    #[arg(long, env = "STRONGROOM_WITH_OWNED", conflicts_with = "undo")]
    pub(crate) with_owned: bool,
    /// With --with-references: also overwrite the additional records if they differ in the target
    #[arg(long, env = "STRONGROOM_OVERWRITE_REFERENCES", requires = "with_references")]
    pub(crate) overwrite_references: bool,
    /// Delete what is not in the snapshot: the records of each --class or, without one, the parts of each --record
    #[arg(long, env = "STRONGROOM_DELETE_EXTRA", conflicts_with = "undo")]
    pub(crate) delete_extra: bool,
    /// Write this value into a column of the restored records, such as one that an upgrade added; may be repeated
    #[arg(long = "value", value_name = "CLASS.COLUMN=VALUE", conflicts_with = "undo")]
    pub(crate) values: Vec<String>,
    /// Do not restore this column, such as one that an upgrade dropped; may be repeated
    #[arg(long = "ignore-column", value_name = "CLASS.COLUMN", conflicts_with = "undo")]
    pub(crate) ignored_columns: Vec<String>,
    /// Match records by natural key, and create missing ones under fresh keys: for reused ids and other instances
    #[arg(long, conflicts_with_all = ["undo", "delete_extra"])]
    pub(crate) new_keys: bool,
    /// How to handle records that changed after the snapshot or cannot be written [default: overwrite after
    /// confirmation; with --undo, skip changed records]
    #[arg(long, value_enum, value_name = "ACTION", env = "STRONGROOM_ON_CONFLICT")]
    pub(crate) on_conflict: Option<ConflictRule>,
    /// Undo the restore that has this ID: one of classes or records, or a full restore in place
    #[arg(long, value_name = "RESTORE", env = "STRONGROOM_UNDO", conflicts_with_all = ["at", "before"])]
    pub(crate) undo: Option<String>,
    /// Where snapshots are read from.
    #[command(flatten)]
    pub(crate) stored: Stored,
    /// The agent on this host, for a target that is a source's name.
    #[command(flatten)]
    pub(crate) keeper: super::source::Keeper,
}

impl Restore {
    /// The options that `rescue` needs to restore in the same way.
    pub(crate) fn for_rescue(&self) -> Vec<String> {
        let Self { choices, masking, .. } = self;
        let switches = [
            (self.plan, "--plan"),
            (self.over || self.delta, "--replace"),
            (self.yes, "--yes"),
            (choices.no_owner, "--no-owner"),
            (choices.no_privileges, "--no-privileges"),
            (choices.strict, "--strict"),
            (choices.accept_differences, "--accept-differences"),
            (choices.ignore_app_version, "--ignore-app-version"),
            (masking.mask, "--mask"),
            (masking.clone, "--clone"),
        ];
        let mut words: Vec<String> =
            switches.iter().filter(|(is_on, _)| *is_on).map(|(_, name)| (*name).to_owned()).collect();
        words.extend(choices.role.iter().map(|role| format!("--role={role}")));
        words.extend(masking.mask_profile.iter().map(|profile| format!("--mask-profile={profile}")));
        words.extend(masking.mask_patterns.iter().map(|pattern| format!("--mask-pattern={pattern}")));
        words
    }

    /// The selector of a restore without `--set`.
    pub(crate) fn selector(&self) -> Result<String, Failure> {
        self.point.selector(self.snapshot.as_deref().unwrap_or_default())
    }

    /// The target of a restore without `--set`.
    pub(crate) fn target(&self) -> &str {
        self.to.first().map_or("", String::as_str)
    }
}

/// The options that `restore` and `rescue --to` share.
#[derive(Clone, Debug, Default, Args)]
#[expect(clippy::struct_excessive_bools, reason = "each is a switch of the command line")]
pub(crate) struct RestoreChoices {
    /// Do not restore ownership: the restoring login owns all objects (PostgreSQL) and is their definer (MySQL)
    #[arg(long, env = "STRONGROOM_NO_OWNER", requires = "destination")]
    pub(crate) no_owner: bool,
    /// Do not restore privileges (PostgreSQL, MySQL)
    #[arg(long, visible_alias = "no-acl", env = "STRONGROOM_NO_PRIVILEGES", requires = "destination")]
    pub(crate) no_privileges: bool,
    /// Switch to this role after connecting (PostgreSQL)
    #[arg(long, value_name = "ROLE", env = "STRONGROOM_RESTORE_ROLE", requires = "destination")]
    pub(crate) role: Option<String>,
    /// Restore nothing if any schema definition cannot be re-created
    #[arg(long, env = "STRONGROOM_STRICT", requires = "destination", conflicts_with = "accept_differences")]
    pub(crate) strict: bool,
    /// With --replace: replace the database even if some schema definitions cannot be re-created
    #[arg(long, env = "STRONGROOM_ACCEPT_DIFFERENCES", requires = "destination")]
    pub(crate) accept_differences: bool,
    /// With --replace: restore even if the snapshot is from a newer version of the application than the target
    #[arg(long, env = "STRONGROOM_IGNORE_APP_VERSION", requires = "destination")]
    pub(crate) ignore_app_version: bool,
}

impl RestoreChoices {
    /// The options of a full restore.
    pub(crate) const fn options(&self) -> RestoreOptions {
        let on_difference = match (self.strict, self.accept_differences) {
            (true, _) => OnDifference::Refuse,
            (_, true) => OnDifference::Accept,
            _ => OnDifference::Report,
        };
        RestoreOptions { no_owner: self.no_owner, no_privileges: self.no_privileges, on_difference }
    }
}

/// How records with conflicts are handled.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum ConflictRule {
    /// Restore nothing if any record has a conflict
    Stop,
    /// Leave conflicting records unchanged
    Skip,
    /// Overwrite changed records; stop if a record cannot be written
    Overwrite,
}

impl From<ConflictRule> for strongroom_operations::restore::ConflictRule {
    fn from(rule: ConflictRule) -> Self {
        match rule {
            ConflictRule::Stop => Self::Stop,
            ConflictRule::Skip => Self::Skip,
            ConflictRule::Overwrite => Self::Overwrite,
        }
    }
}

/// `rescue`.
#[derive(Debug, Args)]
#[expect(clippy::struct_excessive_bools, reason = "they are the flags of one command line, each independent")]
pub(crate) struct Rescue {
    /// A room, a depot's top directory, the URL of a depot's bucket, or a directory of bundles; it is not modified
    #[arg(long, visible_alias = "bundle", value_name = "DIR|URL", env = "STRONGROOM_DEPOT", hide_env_values = true)]
    pub(crate) depot: PathBuf,
    /// Key file or key provider that decrypts the snapshots
    #[arg(long, value_name = "FILE|URL", env = "STRONGROOM_KEY")]
    pub(crate) key: PathBuf,
    /// Accept a keyring that was modified without a key, and all of its signers
    #[arg(long, env = "STRONGROOM_TRUST_KEYRING")]
    pub(crate) trust_keyring: bool,
    /// Accept only what this authority from `key ls`, or a successor, has signed
    #[arg(long, value_name = "FINGERPRINT", env = "STRONGROOM_AUTHORITY", conflicts_with = "trust_keyring")]
    pub(crate) authority: Option<String>,
    /// List the snapshots and whether each can be restored
    #[arg(long, env = "STRONGROOM_LS", conflicts_with_all = ["at", "before"])]
    pub(crate) ls: bool,
    /// Restore a snapshot to the database or directory at this URL
    #[arg(long, value_name = "URL", env = "STRONGROOM_TO", hide_env_values = true, group = "destination")]
    pub(crate) to: Option<String>,
    /// Export a snapshot in this format instead of restoring it
    #[arg(long, value_enum, env = "STRONGROOM_FORMAT")]
    pub(crate) format: Option<ExportFormat>,
    /// The records for an upload wizard.
    #[command(flatten)]
    pub(crate) upload: super::export::Upload,
    /// Snapshot ID or ID prefix, SOURCE@latest, SOURCE@tag:TAG or SOURCE@TIME [default: the source's latest snapshot, with its journal]
    #[arg(long, value_name = "SNAPSHOT", env = "STRONGROOM_SNAPSHOT")]
    pub(crate) snapshot: Option<String>,
    /// The point in the journal.
    #[command(flatten)]
    pub(crate) point: super::point::Point,
    /// Source name or ID, if the depot holds several sources
    #[arg(long, value_name = "NAME", env = "STRONGROOM_SOURCE")]
    pub(crate) source: Option<String>,
    /// Accept only the snapshot with this root hash, which you recorded when the snapshot was taken
    #[arg(long, value_name = "HEX", env = "STRONGROOM_EXPECT_ROOT")]
    pub(crate) expect_root: Option<String>,
    /// With --ls: also read all data of every snapshot
    #[arg(long, env = "STRONGROOM_READ_DATA")]
    pub(crate) read_data: bool,
    /// With --to: show the plan without changing anything
    #[arg(long, visible_alias = "dry-run", env = "STRONGROOM_PLAN")]
    pub(crate) plan: bool,
    /// With --to: replace a target that is not empty; the plan says where the old contents are kept, if anywhere
    #[arg(long = "replace", visible_alias = "over", env = "STRONGROOM_OVER")]
    pub(crate) over: bool,
    /// Do not ask for confirmation
    #[arg(long, short, env = "STRONGROOM_YES")]
    pub(crate) yes: bool,
    /// Read the target's password from the first line of this file
    #[arg(long, value_name = "FILE", env = "STRONGROOM_PASSWORD_FILE")]
    pub(crate) password_file: Option<PathBuf>,
    /// With --to: number of parallel connections to the target
    #[arg(long, value_name = "N", env = "STRONGROOM_LOADERS")]
    pub(crate) loaders: Option<usize>,
    /// With --to: how owners, privileges and differences are treated.
    #[command(flatten)]
    pub(crate) choices: RestoreChoices,
    /// Masking.
    #[command(flatten)]
    pub(crate) masking: super::masking::Masking,
    /// With --format: export only this class
    #[arg(long, env = "STRONGROOM_CLASS")]
    pub(crate) class: Option<String>,
    /// With --format: output file, which must not exist [default: standard output]
    #[arg(long, short, value_name = "FILE", env = "STRONGROOM_OUTPUT")]
    pub(crate) output: Option<PathBuf>,
    /// Directory for the temporary index and sort files [default: the system's temporary directory]
    #[arg(long, value_name = "DIR", env = "STRONGROOM_SCRATCH")]
    pub(crate) scratch: Option<PathBuf>,
}
