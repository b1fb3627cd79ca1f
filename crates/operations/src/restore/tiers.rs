//! Restores by tier: a full restore leaves the later tiers empty, and partial restores add them to the database in use.

use std::collections::BTreeSet;

use serde::Serialize;
use strongroom_backup::repair::partial::{Action, Asked, Batches, FromSnapshot, OnConflict, Policy, deferred_classes};
use strongroom_backup::snapshot::profile::profile_of;
use strongroom_backup::snapshot::view::SnapshotView;
use strongroom_connector::caveat::Caveat;
use strongroom_connector::source::Finding;
use strongroom_core::error::Code;
use strongroom_core::profile::{Profile, Tier};
use strongroom_core::tree::params::{TreeParams, class_root};
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;
use strongroom_repository::decryptor::OpenSnapshot;
use strongroom_repository::store::DepotStore;

use super::snapshot_run::SnapshotRun;
use super::{Approve, Destination, PartialReport};
use crate::Client;
use crate::read::point::RecoveryPoint;
use crate::read::reader::SnapshotReader;

/// Whatever the target has, or no longer has a place for, is later work and wins.
const POLICY: Policy =
    Policy { changed: OnConflict::Skip, blocked: OnConflict::Skip, remake: true, overwrite_needed: false };
const UNREADABLE: &str = "can't read the snapshot's tiers";

/// The classes that a restore up to a tier leaves empty. Only the snapshot decides this, so later commands agree.
pub fn deferred(client: &Client, snapshot: &OpenSnapshot, tier: Tier) -> Result<BTreeSet<String>, Failure> {
    let (view, engine) = (snapshot.view()?, &snapshot.body.engine);
    let (blobs, mut schemas) = (view.native_blobs().attempt(|| UNREADABLE)?, Vec::new());
    schemas.extend(view.classes().map(|class| class.schema()));
    let deferrable = client.connectors.for_engine(engine).map(|it| it.deferrable_classes(&blobs, &schemas));
    let deferrable = deferrable.transpose().attempt(|| UNREADABLE)?.flatten().ok_or_else(|| {
        Failure::new(Code::Usage, format!("{engine} snapshots can't be restored by tier"))
            .advise("Restore the full snapshot. In a service, restore the urgent classes first with --class.")
    })?;
    let profile = profile_of(&view).attempt(|| UNREADABLE)?.ok_or_else(|| {
        Failure::new(Code::Usage, "the snapshot has no tiers, because it was taken without a profile").advise(
            "Restore the full snapshot. For later ones, set a profile: strongroom source set NAME --profile FILE",
        )
    })?;
    deferred_classes(&view, &profile, &deferrable, tier).attempt(|| UNREADABLE)
}

/// Makes some classes of an open snapshot read as empty.
pub fn hide_records(snapshot: &mut OpenSnapshot, is_hidden: impl Fn(&str) -> bool) {
    for class in snapshot.body.classes.iter_mut().filter(|class| is_hidden(&class.name)) {
        let params = TreeParams {
            leaf_records_target: class.leaf_records_target,
            node_children_target: class.node_children_target,
        };
        class.root = class_root(&snapshot.ids, params, &class.schema_digest, None);
        (class.records, class.expected, class.top) = (0, None, None);
    }
}

fn count(snapshot: &OpenSnapshot, classes: &BTreeSet<String>) -> u64 {
    snapshot.body.classes.iter().filter(|it| classes.contains(&it.name)).map(|it| it.records).sum()
}

/// What a restore by tier leaves for later.
#[derive(Clone, Debug, Serialize, schemars::JsonSchema)]
#[non_exhaustive]
pub struct Remaining {
    /// The classes that stay empty.
    pub classes: BTreeSet<String>,
    /// Their records in the snapshot.
    pub records: u64,
    /// The command that adds them. It has no passwords, keys or cluster options.
    pub command: String,
}

impl Remaining {
    /// `None` if the tier needs every class.
    pub(super) fn new(
        client: &Client,
        reader: &SnapshotReader,
        snapshot: &OpenSnapshot,
        tier: Tier,
        to: &Destination<'_>,
    ) -> Result<Option<Self>, Failure> {
        let (classes, head) = (deferred(client, snapshot, tier)?, snapshot.manifest.head());
        let point = RecoveryPoint::of(snapshot).map(|it| it.exact_selector(&reader.manifests().name(head.source)));
        let selector = text::quoted(&point.unwrap_or_else(|| text::short(head.snapshot)));
        let command =
            format!("strongroom restore {selector} --after-tier {} --to {}", u8::from(tier), to.shell_word(client));
        Ok((!classes.is_empty()).then(|| Self { records: count(snapshot, &classes), classes, command }))
    }

    pub(super) fn finding(&self) -> Finding {
        let records = text::plural(self.records, "record", "records");
        let classes = self.classes.iter().map(String::as_str).collect::<Vec<_>>().join(", ");
        Caveat::LeftOut.finding(
            "later tiers",
            format!("{records} in {classes}. Backups of the target lack them until they are added"),
        )
    }
}

/// The partial restore that adds one batch. It only creates records.
pub fn batch_request<'a>(
    view: &'a SnapshotView<'a, DepotStore>,
    profile: &'a Profile,
    batch: Asked,
) -> Result<FromSnapshot<'a, DepotStore>, Failure> {
    let request = FromSnapshot::new(view, None, &profile.references, batch, POLICY);
    Ok(request.and_then(|it| it.with_profile(Some(profile))).attempt(|| UNREADABLE)?.into_empty_target())
}

/// The tiers to add to a database.
pub struct LaterTiers<'a> {
    /// The snapshot or point from which the database was restored.
    pub snapshot: &'a str,
    /// The last tier that it has.
    pub after: Tier,
    /// The last tier to add.
    pub until: Tier,
    /// The database.
    pub to: Destination<'a>,
    /// Whether only the first batch is planned, and nothing is written.
    pub is_plan_only: bool,
}

/// The result of adding tiers.
#[derive(Default)]
pub struct AddedTiers {
    /// Their records in the snapshot.
    pub records: u64,
    /// Those that were created.
    pub created: u64,
    /// Those that conflict with the target.
    pub skipped: u64,
    /// The tier that is still missing.
    pub remaining: Option<Remaining>,
}

impl AddedTiers {
    /// The error for skipped records, if there are any.
    pub fn failure(&self) -> Option<Failure> {
        let what = format!(
            "{} skipped because of conflicts with the target",
            text::plural(self.skipped, "record was", "records were")
        );
        let next = "If the target lacks an earlier tier, repeat the command with --after-tier 1. Otherwise restore a \
                    skipped record with --record, and --with-references or --new-keys.";
        (self.skipped > 0).then(|| Failure::new(Code::RestoreIncomplete, what).advise(next))
    }
}

impl LaterTiers<'_> {
    fn validate(&self) -> Result<(), Failure> {
        if self.until <= self.after {
            let what = format!("there is no tier after {} and up to {}", u8::from(self.after), u8::from(self.until));
            return Err(Failure::new(Code::Usage, what)
                .advise("Give the tier that the target has: --after-tier 1 or 2, without --tier."));
        }
        if !self.snapshot.chars().all(|it| it.is_ascii_hexdigit()) && !self.snapshot.contains("@after:") {
            let what = format!(
                "--after-tier needs the snapshot's ID: by now, {} may be a backup of the unfinished restore",
                self.snapshot
            );
            let next = "Run the command that `restore --tier` printed, or find the ID with `strongroom snapshots`.";
            return Err(Failure::new(Code::Usage, what).advise(next));
        }
        Ok(())
    }

    /// Adds the missing records. Each batch is a partial restore of its own, whose result goes to `report`.
    pub fn add(
        &self,
        client: &Client,
        approve: Approve<'_>,
        report: &mut dyn FnMut(&PartialReport) -> Result<(), Failure>,
    ) -> Result<AddedTiers, Failure> {
        self.validate()?;
        let reader = SnapshotReader::open(self.snapshot, client)?;
        let run = SnapshotRun::of(client, &reader, reader.snapshot(client, self.snapshot)?, self.to)?;
        let remaining = Remaining::new(client, &reader, &run.snapshot, self.until, &self.to)?;
        let mut classes = deferred(client, &run.snapshot, self.after)?;
        classes.retain(|class| remaining.as_ref().is_none_or(|it| !it.classes.contains(class)));
        let mut added = AddedTiers { records: count(&run.snapshot, &classes), remaining, ..AddedTiers::default() };
        if !self.is_plan_only && added.records > 0 {
            let mut options = vec![format!("--after-tier {} --tier {}", u8::from(self.after), u8::from(self.until))];
            options.extend(self.to.role.map(|role| format!("--role {role}")));
            let outline = format!("up to {} to create", text::count(added.records));
            run.authorize_all(options, [added.records, 0, 0], &outline)?;
        }
        let (view, profile) = (run.snapshot.view()?, run.profile.clone().unwrap_or_default());
        let mut batches = Batches::new(&view, &profile.references, &classes).attempt(|| UNREADABLE)?;
        // Even without records there is one plan, and one result.
        let mut next = Some(batches.next_batch().attempt(|| UNREADABLE)?.unwrap_or_default());
        while let Some(batch) = next {
            let request = batch_request(&view, &profile, batch)?;
            let Some(done) = run.run(&request, Vec::new(), self.is_plan_only, approve)? else { break };
            added.created += done.carried.records_written;
            added.skipped += done.carried.plan.count(Action::Skipped);
            report(&done)?;
            next = batches.next_batch().attempt(|| UNREADABLE)?;
        }
        Ok(added)
    }
}
