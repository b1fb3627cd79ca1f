//! The steps that record restores and reverts share: opening the snapshot, the guards and approvals, and the run.

use std::cell::Cell;
use std::sync::Arc;

use strongroom_backup::repair::partial::{Action, Plan, RestoreRequest};
use strongroom_backup::snapshot::erasure::Eraser;
use strongroom_backup::snapshot::masking::is_masked;
use strongroom_backup::snapshot::profile::{current_profile_of, rebuild_steps_of};
use strongroom_backup::snapshot::progress::Progress;
use strongroom_connector::source::{Finding, Severity};
use strongroom_core::profile::{Profile, RebuildStep};
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;
use strongroom_repository::decryptor::OpenSnapshot;

use super::Destination;
use super::environment::Crossing;
use super::session::{self, Approve, PartialReport, Run, Subject, Vault};
use super::versions::VersionComparison;
use crate::Client;
use crate::govern::access::approvals::LiveRestore;
use crate::govern::access::write_limit::Writes;
use crate::read::point::RecoveryPoint;
use crate::read::reader::SnapshotReader;

/// The most bytes of records that a request lists.
const OUTLINE_BYTES_MAX: usize = 8 << 10;

/// A plan for its approver: the totals, then the first records with their names and fields, without values.
fn outline(subject: &Subject, plan: &Plan) -> Vec<String> {
    let totals = [Action::Create, Action::Overwrite, Action::Delete].map(|it| (it.word(), plan.count(it)));
    let mut left: u64 = totals.iter().map(|(_, count)| count).sum();
    let mut lines = vec![totals.map(|(verb, count)| format!("{} to {verb}", text::count(count))).join(", ")];
    lines.extend(plan.definition_changes().map(|it| text::shown(&it.message)));
    let mut bytes = 0;
    for (record, name) in plan.records.iter().zip(subject.names(plan)).filter(|(it, _)| it.action.is_change()) {
        let written = plan.fields(&record.triple).into_iter().filter(|it| it.wanted != it.live);
        let fields = written.map(|it| it.name).collect::<Vec<_>>().join(", ");
        let fields = if fields.is_empty() { fields } else { format!(": {fields}") };
        let name = name.map_or_default(|name| format!(" ({name})"));
        let line = text::shown(&format!("{} {}{name}{fields}", record.action.word(), plan.name_of(&record.triple)));
        bytes += line.len();
        if bytes > OUTLINE_BYTES_MAX {
            lines.push(format!("and {} more", text::count(left)));
            break;
        }
        lines.push(line);
        left -= 1;
    }
    lines
}

/// The snapshot whose values are written, and the database that gets them.
pub(super) struct SnapshotRun<'a> {
    client: &'a Client,
    reader: &'a SnapshotReader,
    to: Destination<'a>,
    crossing: Option<Crossing>,
    rebuild_steps: Vec<RebuildStep>,
    /// Whether one approval has covered all of its runs.
    is_authorized: Cell<bool>,
    /// Whether nobody is asked about the plan.
    pub(super) is_consented: Cell<bool>,
    pub(super) snapshot: OpenSnapshot,
    pub(super) eraser: Option<Arc<Eraser>>,
    pub(super) profile: Option<Profile>,
    pub(super) progress: Arc<Progress>,
}

impl<'a> SnapshotRun<'a> {
    pub(super) fn of(
        client: &'a Client,
        reader: &'a SnapshotReader,
        mut snapshot: OpenSnapshot,
        to: Destination<'a>,
    ) -> Result<Self, Failure> {
        let progress = Arc::new(Progress::default());
        snapshot.heed(Arc::clone(&progress));
        let view = snapshot.view()?;
        let crossing = Crossing::check(client, reader, snapshot.manifest.head(), &to)?;
        let profile = current_profile_of(&view).attempt(|| "can't read the snapshot's profile")?;
        let rebuild_steps = rebuild_steps_of(&view).attempt(|| "can't read the snapshot's profile")?;
        let eraser = crate::govern::erasure::of_snapshot(reader, &snapshot)?;
        Ok(Self {
            client,
            reader,
            to,
            crossing,
            rebuild_steps,
            is_authorized: Cell::new(false),
            is_consented: Cell::new(false),
            snapshot,
            eraser,
            profile,
            progress,
        })
    }

    /// A warning if the snapshot contains a suspect change.
    pub(super) fn suspicion(&self) -> Option<Finding> {
        let manifests = self.reader.manifests();
        let message = crate::read::suspect::warning_for(manifests, &self.snapshot)?;
        Some(Finding::warning(manifests.name(self.snapshot.manifest.head().source), message))
    }

    /// Uses one approval for several runs, which create, overwrite and delete up to so many records.
    pub(super) fn authorize_all(&self, options: Vec<String>, writes: [u64; 3], outline: &str) -> Result<(), Failure> {
        let details = [vec![format!("write into {}", self.to.resolved(self.client)?)], options].concat();
        let live = LiveRestore { reader: self.reader, snapshot: &self.snapshot, details, writes: Some(Writes(writes)) };
        live.authorize_plan(self.client, true, || vec![outline.to_owned()])?;
        self.is_authorized.set(true);
        Ok(())
    }

    /// Plans and writes. `options` are those that decide what is written, for a second person to approve.
    pub(super) fn run(
        &self,
        request: &dyn RestoreRequest,
        options: Vec<String>,
        is_plan_only: bool,
        approve: Approve<'_>,
    ) -> Result<Option<PartialReport>, Failure> {
        let (Self { client, reader, to, .. }, snapshot) = (self, &self.snapshot);
        let head = snapshot.manifest.head();
        let vault = Vault::open(client, is_plan_only)?;
        let target = vault.target(*to, client, &snapshot.ids)?;
        crate::read::reader::note_erasures(client, snapshot);
        if is_masked(&snapshot.body) {
            client.warn(super::MASKED);
        }
        for it in strongroom_backup::snapshot::caveats::of_snapshot(&snapshot.body)
            .iter()
            .filter(|it| it.severity != Severity::Info)
        {
            client.warn(text::shown(&format!("{}: {}", it.subject, it.message)));
        }
        let versions = VersionComparison::read(client, snapshot, || to.live(client));
        versions.ok().flatten().and_then(|it| it.warning_for_records()).into_iter().for_each(|it| client.warn(it));
        let details = [vec![format!("write into {}", to.resolved(client)?)], options].concat();
        let run = Run {
            client,
            vault: vault.copies(),
            to: *to,
            target: target.as_ref(),
            intention: request,
            ids: &snapshot.ids,
            progress: &self.progress,
            is_plan_only,
            is_consented: self.is_consented.get(),
            origin: Some((reader, head.source)),
            eraser: self.eraser.as_deref(),
            about: Subject {
                snapshot: head.snapshot,
                taken: Some(head.started),
                point: RecoveryPoint::of(snapshot),
                source: reader.manifests().name(head.source),
                target: to.shown(client)?,
                complete: head.complete,
                undoes: None,
                rebuild_steps: self.rebuild_steps.clone(),
                profile: crate::read::secret_columns::of(reader, snapshot)?.extend(self.profile.clone()),
            },
        };
        run.run(&|subject, plan| {
            let is_approved = approve(subject, plan)?;
            let writes = !plan.written_classes().is_empty() || plan.changes_definitions();
            if is_approved && !self.is_authorized.get() && writes {
                session::require_possible(plan)?;
                let writes = Some(Writes([Action::Create, Action::Overwrite, Action::Delete].map(|it| plan.count(it))));
                let live = LiveRestore { reader, snapshot, details: details.clone(), writes };
                live.authorize_plan(client, true, || outline(subject, plan))?;
            }
            self.crossing.as_ref().filter(|_| is_approved).map(|crossing| crossing.record(client)).transpose()?;
            Ok(is_approved)
        })
    }
}
