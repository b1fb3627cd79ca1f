//! `schedule …`.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use strongroom_operations::govern::policy;

use super::coordinator::Cluster;
use super::operator::Asked;

/// `schedule …`.
#[derive(Debug, Subcommand)]
pub(crate) enum ScheduleVerb {
    /// Change a source's backup policy: schedule, retention, copies, jurisdictions; omitted settings are unchanged
    Set(Box<ScheduleSet>),
    /// Show a source's backup policy and status
    Show(ScheduleShow),
    /// List the backup policies of all sources
    Ls(Cluster),
    /// List each source's next run and what is delaying it
    Next(Cluster),
    /// Request a backup run now
    Run(ScheduleRun),
    /// Cancel a queued or running backup
    Stop(ScheduleStop),
    /// Pause a source's scheduled backups; manual runs remain possible
    Pause(ScheduleOne),
    /// Resume a source's scheduled backups
    Resume(ScheduleOne),
    /// Limit the number of concurrent runs in a source's host group
    Cap(ScheduleCap),
}

/// `schedule set`.
#[derive(Debug, Args)]
pub(crate) struct ScheduleSet {
    /// Source name or ID
    pub(crate) source: String,
    /// Read the complete backup policy from a TOML file, as printed by `schedule show --toml`
    #[arg(long, value_name = "FILE", env = "STRONGROOM_FILE", conflicts_with = "terms")]
    pub(crate) file: Option<PathBuf>,
    /// Do not ask before the source's data may cross another border
    #[arg(long, short, env = "STRONGROOM_YES")]
    pub(crate) yes: bool,
    /// The key for a locked policy.
    #[command(flatten)]
    pub(crate) signing: super::residency::PolicyKey,
    /// The settings to change.
    #[command(flatten)]
    pub(crate) terms: Terms,
    /// The cluster and `--plan`.
    #[command(flatten)]
    pub(crate) asked: Asked,
}

/// Individual settings of a backup policy.
#[derive(Clone, Debug, Default, Args)]
#[group(id = "terms", multiple = true)]
pub(crate) struct Terms {
    /// Recovery point objective, the maximum acceptable data loss, such as 15m, 4h or 1w; without a fitting schedule, runs are half of it apart
    #[arg(long, value_name = "TIME", env = "STRONGROOM_RPO")]
    pub(crate) rpo: Option<String>,
    /// Recovery time objective, the maximum acceptable duration of a restore
    #[arg(long, value_name = "TIME", env = "STRONGROOM_RTO")]
    pub(crate) rto: Option<String>,
    /// Retention, such as `daily=14,weekly=8`, with the keys `last`, `hourly`, `daily`, `weekly`, `monthly`, `yearly`,
    /// `days_min` and `days_max`, and rules such as `tag:before-upgrade=90d`; it may begin with a preset: `sox`, `hipaa` or `gdpr`
    #[arg(long, value_name = "COUNTS", env = "STRONGROOM_KEEP")]
    pub(crate) keep: Option<String>,
    /// Age at which a full snapshot starts a new chain, in days, or `default` (180d)
    #[arg(long, value_name = "DURATION", env = "STRONGROOM_FULL_EVERY")]
    pub(crate) full_every: Option<String>,
    /// Most that the source may store in a depot, `unlimited`, or `default` (100GiB for a new source)
    #[arg(long, value_name = "SIZE", env = "STRONGROOM_QUOTA")]
    pub(crate) quota: Option<String>,
    /// Jurisdictions in which copies may be stored: ISO 3166 codes, EU, EEA or your own groups of countries;
    /// `default` for those of the source's environment or tags
    #[arg(long, value_name = "NAME", value_delimiter = ',', env = "STRONGROOM_JURISDICTIONS")]
    pub(crate) jurisdictions: Vec<String>,
    /// Jurisdictions in which no copy may be stored, even if they are allowed; `none` removes them
    #[arg(long, visible_alias = "forbid", value_name = "NAME", value_delimiter = ',', env = "STRONGROOM_FORBIDDEN")]
    pub(crate) forbidden: Vec<String>,
    /// Jurisdictions in which snapshots may be decrypted; `none` removes the limit
    #[arg(long, value_name = "NAME", value_delimiter = ',', env = "STRONGROOM_RESTORE_IN")]
    pub(crate) restore_in: Vec<String>,
    /// Number of copies of each pack
    #[arg(long, value_name = "N", env = "STRONGROOM_COPIES")]
    pub(crate) copies: Option<u8>,
    /// Number of regions across which the copies are spread
    #[arg(long, value_name = "N", env = "STRONGROOM_REGIONS")]
    pub(crate) regions: Option<u8>,
    /// Run at a fixed interval of whole minutes, such as 30m or 4h
    #[arg(long, value_name = "TIME", env = "STRONGROOM_EVERY", conflicts_with = "at")]
    pub(crate) every: Option<String>,
    /// Run at fixed times, such as "mon-fri 01:30,13:30 Europe/Berlin"; the days are optional, and the zone is UTC by default
    #[arg(long, value_name = "WHEN", env = "STRONGROOM_AT")]
    pub(crate) at: Option<String>,
    /// Window in which runs may start, such as "sat,sun 22:00-06:00 Europe/Berlin"; may be repeated, and replaces all
    /// windows; `none` removes them
    #[arg(long, value_name = "WHEN", env = "STRONGROOM_WINDOW")]
    pub(crate) window: Vec<String>,
    /// Period in which no run may start, written like a window or as "2026-12-31..2027-01-02"; may be repeated, and
    /// replaces all blackouts; `none` removes them
    #[arg(long, value_name = "WHEN", env = "STRONGROOM_BLACKOUT")]
    pub(crate) blackout: Vec<String>,
    /// Report runs that take longer than this, in whole minutes; they are not stopped
    #[arg(long, value_name = "TIME", env = "STRONGROOM_RUN_MAX")]
    pub(crate) run_max: Option<String>,
    /// Maximum delay after the scheduled time, to spread out the starts of different sources
    #[arg(long, value_name = "TIME", env = "STRONGROOM_JITTER")]
    pub(crate) jitter: Option<String>,
    /// Priority among equally overdue sources, from 0 to 100; higher runs first
    #[arg(long, value_name = "N", env = "STRONGROOM_PRIORITY")]
    pub(crate) priority: Option<u8>,
    /// Maximum number of attempts for each scheduled run
    #[arg(long, value_name = "N", env = "STRONGROOM_ATTEMPTS")]
    pub(crate) attempts: Option<u32>,
    /// Environment that snapshots are bound to, such as `staging`; `none` restores the default, `production`
    #[arg(long, value_name = "NAME", env = "STRONGROOM_ENVIRONMENT")]
    pub(crate) environment: Option<String>,
    /// Tag for every snapshot; may be repeated, and replaces all tags; `none` removes them
    #[arg(long = "snapshot-tag", value_name = "TAG", env = "STRONGROOM_SNAPSHOT_TAG")]
    pub(crate) tags: Vec<String>,
    /// Delay after the first failed attempt, which each further failure doubles
    #[arg(long, value_name = "TIME", env = "STRONGROOM_BACKOFF")]
    pub(crate) backoff: Option<String>,
    /// Longest delay between attempts
    #[arg(long, value_name = "TIME", env = "STRONGROOM_BACKOFF_MAX")]
    pub(crate) backoff_max: Option<String>,
    /// Whom to contact about the source, as free text; it appears in notifications. `none` removes it
    #[arg(long, value_name = "TEXT", env = "STRONGROOM_OWNER")]
    pub(crate) owner: Option<String>,
    /// Agent in another region that takes over if the source's region is lost; `none` removes it
    #[arg(long, value_name = "AGENT", env = "STRONGROOM_STANDBY")]
    pub(crate) standby: Option<String>,
}

impl From<&Terms> for policy::Terms {
    fn from(given: &Terms) -> Self {
        let given = given.clone();
        Self {
            rpo: given.rpo,
            rto: given.rto,
            keep: given.keep,
            full_every: given.full_every,
            quota: given.quota,
            jurisdictions: given.jurisdictions,
            forbidden: given.forbidden,
            restore_in: given.restore_in,
            copies: given.copies,
            regions: given.regions,
            every: given.every,
            at: given.at,
            window: given.window,
            blackout: given.blackout,
            run_max: given.run_max,
            jitter: given.jitter,
            priority: given.priority,
            attempts: given.attempts,
            environment: given.environment,
            tags: given.tags,
            backoff: given.backoff,
            backoff_max: given.backoff_max,
            owner: given.owner,
            standby: given.standby,
            set: None,
            set_order: None,
        }
    }
}

/// `schedule show`.
#[derive(Debug, Args)]
pub(crate) struct ScheduleShow {
    /// Source name or ID
    pub(crate) source: String,
    /// Print the backup policy as TOML, for use with `schedule set --file`
    #[arg(long, env = "STRONGROOM_TOML")]
    pub(crate) toml: bool,
    /// The cluster.
    #[command(flatten)]
    pub(crate) cluster: Cluster,
}

/// `schedule run`.
#[derive(Debug, Args)]
pub(crate) struct ScheduleRun {
    /// Source name or ID
    pub(crate) source: String,
    /// Ignore blackouts and concurrency limits; this is recorded in the audit log
    #[arg(long, env = "STRONGROOM_FORCE")]
    pub(crate) force: bool,
    /// The cluster and `--plan`.
    #[command(flatten)]
    pub(crate) asked: Asked,
}

/// `schedule stop`.
#[derive(Debug, Args)]
pub(crate) struct ScheduleStop {
    /// Source name or ID
    pub(crate) source: String,
    /// The cluster and `--plan`.
    #[command(flatten)]
    pub(crate) asked: Asked,
}

/// `schedule pause` and `schedule resume`.
#[derive(Debug, Args)]
pub(crate) struct ScheduleOne {
    /// Source name or ID
    pub(crate) source: String,
    /// The cluster and `--plan`.
    #[command(flatten)]
    pub(crate) asked: Asked,
}

/// `schedule cap`.
#[derive(Debug, Args)]
pub(crate) struct ScheduleCap {
    /// Source name or ID
    pub(crate) source: String,
    /// Maximum number of concurrent runs
    #[arg(value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    pub(crate) cap: u16,
    /// The cluster and `--plan`.
    #[command(flatten)]
    pub(crate) asked: Asked,
}
