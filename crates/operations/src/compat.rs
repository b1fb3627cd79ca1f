//! The paths and functions of earlier releases. The product does not use them.

mod methods;

pub use crate::govern::{access, approval_batch, audit, erasure, events, residency, residency_plan, retention};
pub use crate::installation::{
    agent_job as remote, bad_value, connection, damage, file_lock, finding, guards, observer, secret,
    source_url as connect,
};
pub use crate::protect::{backup, bundle, dashboard, import, runs, simulate, status};
pub use crate::read::{
    change_filter, disclosure, export, find, incident, list, masking, point, profiles, reader, reader_site, search,
    secret_columns as secrets, suspect, transactions, upload_route, vocabulary,
};
pub use crate::restore::{rescue, verify};
pub use crate::sources::{drift, recovery_sets as set};

/// Moved to [`crate::read::diff`].
pub mod diff {
    use strongroom_model::failure::Failure;

    use crate::Client;
    use crate::read::change_filter::FilterRequest;
    pub use crate::read::diff::{diff as diff_filtered, *};

    /// Compares two snapshots.
    pub fn diff(client: &Client, options: &DiffRequest<'_>) -> Result<Differences, Failure> {
        diff_filtered(client, options, &FilterRequest::default())
    }
}

/// Moved to [`crate::read::timeline`].
pub mod timeline {
    use strongroom_model::failure::Failure;

    use crate::Client;
    pub use crate::read::timeline::{timeline as timeline_filtered, *};

    /// Reads and merges all changes.
    pub fn timeline(client: &Client, request: &TimelineRequest<'_>) -> Result<Timeline, Failure> {
        timeline_filtered(client, request, &TimelineFilter::default())
    }
}

/// Moved to [`crate::read::browse`].
pub mod browse {
    use strongroom_model::failure::Failure;

    use crate::Client;
    pub use crate::read::browse::{record as record_in, *};
    use crate::read::reader::SelectedSnapshot;

    /// Opens a snapshot, and looks up `CLASS:KEY`.
    pub fn record(
        client: &Client,
        snapshot: &str,
        selector: &str,
        with_referrers: bool,
    ) -> Result<RecordView, Failure> {
        record_in(client, &SelectedSnapshot::open(client, snapshot)?, snapshot, selector, with_referrers)
    }

    /// The records that were deleted within a source's last 30 snapshots, the most recent first; at most 200. The flag
    /// says whether there may be more.
    pub fn recently_deleted(client: &Client, source: &str) -> Result<(Vec<Deleted>, bool), Failure> {
        const DELETED_MAX: usize = 200;
        let newest = SelectedSnapshot::open(client, &format!("{source}@latest"))?;
        let (deletions, records) = deleted::list(client, &newest, 0..DELETED_MAX)?;
        Ok((records, deletions.iter().map(|it| it.records).sum::<usize>() > DELETED_MAX))
    }
}

/// Moved to [`crate::installation::coordinator`].
pub mod coordinator {
    pub use crate::installation::coordinator::*;

    /// Moved to [`crate::installation::coordinator::history`].
    pub mod history {
        use strongroom_model::failure::Failure;

        use crate::installation::coordinator::Coordinator;
        pub use crate::installation::coordinator::history::*;

        /// Passes all entries that were carried out to `visit`.
        pub fn read_done(coordinator: &mut Coordinator, mut visit: impl FnMut(Entry)) -> Result<(), Failure> {
            let end = size(coordinator)?;
            read(coordinator, 0..end, |entry| {
                if entry.refusal.is_none() {
                    visit(entry);
                }
            })
        }
    }
}

/// Moved to [`crate::govern::keys`].
pub mod keys {
    pub use crate::govern::keys::*;
    pub use crate::installation::keyring::open_keyring;

    /// Moved to [`crate::govern::keys::listing`].
    pub mod listing {
        use std::path::Path;

        use strongroom_model::failure::Failure;

        use crate::Client;
        pub use crate::govern::keys::listing::{list as list_with_epochs, *};

        /// The domains without their epochs.
        pub fn list(client: &Client, keyring: Option<&Path>) -> Result<Vec<DomainKeys>, Failure> {
            Ok(list_with_epochs(client, keyring)?.into_iter().map(|it| it.keys).collect())
        }
    }
}

/// Moved to [`crate::govern::policy`].
pub mod policy {
    pub use crate::govern::policy::*;
    pub use crate::installation::stored_policy::{self as stored, decoded};
}

/// Moved to [`crate::installation::schedule`] and [`crate::govern::policy_change`].
pub mod schedule {
    pub use crate::govern::policy_change::*;
    pub use crate::installation::schedule::*;

    impl Schedule {
        /// Whether a scheduler starts runs. None does in a room that is not `up`.
        pub const fn has_scheduler(&self) -> bool {
            self.coordinator.has_scheduler()
        }
    }
}

/// Moved to [`crate::protect::failover`].
pub mod failover {
    pub use crate::protect::failover::*;

    /// Moved to [`crate::protect::failover::run`].
    pub mod run {
        use strongroom_model::failure::Failure;

        use crate::Client;
        pub use crate::protect::failover::run::{move_source as move_source_as, *};

        /// Moves a source, and restores it with the login of its backups.
        pub fn move_source(
            client: &Client,
            request: &MoveRequest<'_>,
            approve: Approve<'_>,
        ) -> Result<RunReport, Failure> {
            move_source_as(client, request, None, approve)
        }
    }
}

/// Moved to [`crate::sources`].
pub mod source {
    pub use crate::sources::*;

    /// Moved to [`crate::sources::inspect`].
    pub mod inspect {
        pub use crate::installation::login::Login;
        pub use crate::sources::inspect::*;
    }

    /// Moved to [`crate::sources::registration`].
    pub mod registration {
        pub use crate::installation::login::need;
        pub use crate::sources::registration::*;
    }

    /// Moved to [`crate::sources::set`].
    pub mod set {
        use strongroom_model::failure::Failure;

        use crate::Client;
        use crate::govern::policy::Terms;
        use crate::govern::residency_plan::Approve;

        pub use crate::sources::set::*;
        use crate::sources::write_login_change::WriteLoginUpdate;

        /// Like [`set_all`], for the connection, the standby and the policy.
        pub fn set(
            client: &Client,
            name: &str,
            update: &ConnectionUpdate<'_>,
            standby: Option<StandbyUpdate<'_>>,
            terms: &Terms,
            approve: Option<Approve<'_>>,
        ) -> Result<SourceChange, Failure> {
            let update =
                SourceUpdate { connection: update, standby, terms, thresholds: &[], time_zone: None, continuous: None };
            set_all(client, name, &update, approve)
        }

        /// Validates the changes and, if `approve` is given and agrees, applies them.
        pub fn set_all(
            client: &Client,
            name: &str,
            update: &SourceUpdate<'_>,
            approve: Option<Approve<'_>>,
        ) -> Result<SourceChange, Failure> {
            let confirm =
                |plan: &SourcePlan<'_>| approve.map_or(Ok(false), |approve| approve(plan.residency).map(|()| true));
            change(client, name, update, WriteLoginUpdate::default(), &confirm)
        }
    }
}
