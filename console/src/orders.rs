//! A restore of records, a revert or an undo, as a person has asked for it. Only the plan that they saw is carried out.

use std::cell::RefCell;

use aws_lc_rs::digest;
use strongroom_backup::repair::partial::Plan;
use strongroom_core::error::Code;
use strongroom_core::id::{RestoreId, SnapshotId};
use strongroom_core::time::WallTime;
use strongroom_model::failure::Failure;
use strongroom_operations::Client;
use strongroom_operations::read::change_filter::FilterRequest;
use strongroom_operations::read::events::EventRequest;
use strongroom_operations::read::incident::selection::Selection;
use strongroom_operations::restore::AdaptationRequest;
use strongroom_operations::restore::partial::Narrowing;
use strongroom_operations::restore::partial::{self, PartialRequest};
use strongroom_operations::restore::revert::{self, RevertRequest, Scope, SelectedRevert};
use strongroom_operations::restore::undo::{self, UndoRequest};
use strongroom_operations::restore::{Approve, ConflictRule, Destination, PartialReport, Subject};

use crate::settings::Target;

pub(crate) struct Order {
    pub(crate) source: String,
    pub(crate) target: Target,
    pub(crate) on_conflict: Option<ConflictRule>,
    pub(crate) work: Work,
}

pub(crate) enum Work {
    Restore { snapshot: String, records: Vec<String>, with_references: bool, with_owned: bool, delete_extra: bool },
    Revert(Selection),
    RevertEvents { range: String, suspect: bool, included: Vec<String>, excluded: Vec<String> },
    Undo(RestoreId),
}

impl Work {
    pub(crate) const fn verb(&self) -> &'static str {
        match self {
            Self::Restore { .. } => "Restore",
            Self::Revert(_) | Self::RevertEvents { .. } => "Revert",
            Self::Undo(_) => "Undo",
        }
    }
}

/// A plan that awaits its confirmation.
pub(crate) struct Proposal {
    pub(crate) snapshot: SnapshotId,
    /// When the snapshot was taken; `None` for an undo and for a point in the journal.
    pub(crate) taken: Option<WallTime>,
    pub(crate) target: String,
    pub(crate) plan: Plan,
    pub(crate) digest: String,
}

/// Identifies what a plan writes.
fn digest(subject: &Subject, plan: &Plan) -> String {
    let mut hash = digest::Context::new(&digest::SHA256);
    hash.update(format!("{} {}", subject.snapshot, subject.target).as_bytes());
    for record in &plan.records {
        let fields =
            plan.fields(&record.triple).into_iter().filter(|it| record.action.is_change() && it.live != it.wanted);
        let fields: Vec<_> = fields.map(|it| (it.name, it.live, it.wanted)).collect();
        hash.update(
            format!("{:?}", (plan.name_of(&record.triple), record.action, &record.conflicts, fields)).as_bytes(),
        );
    }
    hex::encode(hash.finish())
}

impl Target {
    pub(crate) fn destination(&self) -> Destination<'_> {
        Destination {
            url: &self.url,
            password_file: self.password_file.as_deref(),
            password: None,
            role: None,
            environment: None,
            may_cross_environments: false,
        }
    }
}

impl Order {
    fn run(&self, client: &Client, is_plan_only: bool, approve: Approve<'_>) -> Result<Option<PartialReport>, Failure> {
        let (to, on_conflict) = (self.target.destination(), self.on_conflict);
        let is_own = |subject: &Subject, plan: &Plan| {
            if subject.source == self.source {
                return approve(subject, plan);
            }
            Err(Failure::new(Code::Usage, format!("the snapshot is not one of {}", self.source))
                .advise("Choose the records again."))
        };
        match &self.work {
            Work::Restore { snapshot, records, with_references, with_owned, delete_extra } => {
                let request = PartialRequest {
                    snapshot,
                    classes: &[],
                    records,
                    with_references: *with_references,
                    with_owned: *with_owned,
                    overwrite_references: false,
                    delete_extra: *delete_extra,
                    to,
                    on_conflict,
                    is_plan_only,
                };
                partial::restore_narrowed(client, &request, AdaptationRequest::default(), Narrowing::default(), &is_own)
            }
            Work::Revert(selection) => {
                revert::revert_selected(client, &SelectedRevert { selection, to, on_conflict, is_plan_only }, &is_own)
            }
            Work::RevertEvents { range, suspect, included, excluded } => {
                let request = RevertRequest {
                    range,
                    transaction: None,
                    filter: FilterRequest::default(),
                    reapply: false,
                    values: &[],
                    ignored_columns: &[],
                    to,
                    on_conflict,
                    is_plan_only,
                };
                let scope = Scope::Options(EventRequest { suspect: *suspect, included, excluded });
                revert::revert_changes(client, &request, scope, &|_, subject, plan| is_own(subject, plan), None)
            }
            Work::Undo(restore) => {
                let request = UndoRequest { restore: &restore.to_string(), to, on_conflict, is_plan_only };
                undo::undo(client, &request, &is_own)
            }
        }
    }

    /// Plans it. Nothing is written.
    pub(crate) fn plan(&self, client: &Client) -> Result<Proposal, Failure> {
        let seen = RefCell::new(None);
        self.run(client, true, &|subject, plan| {
            seen.replace(Some(Proposal {
                snapshot: subject.snapshot,
                taken: subject.taken.filter(|_| subject.point.is_none()),
                target: subject.target.clone(),
                plan: plan.clone(),
                digest: digest(subject, plan),
            }));
            Ok(false)
        })?;
        seen.into_inner().ok_or_else(|| Failure::new(Code::Internal, "the restore has no plan"))
    }

    /// Carries it out, if its plan still has the confirmed digest.
    pub(crate) fn carry_out(&self, client: &Client, confirmed: &str) -> Result<PartialReport, Failure> {
        self.run(client, false, &|subject, plan| Ok(digest(subject, plan) == confirmed))?.ok_or_else(|| {
            Failure::new(Code::RestoreMoved, "nothing was written: the records have changed since you saw the plan")
                .advise("Review the new plan, and confirm it.")
        })
    }
}
