//! The drill of random records: restores the definitions alone, then some records through the partial restore.
//!
//! It reads only those records and the ones that they refer to, so it takes seconds on a source of any size.

use std::collections::BTreeSet;
use std::sync::Arc;

use strongroom_agent_state::host_key;
use strongroom_backup::repair::partial::{
    Asked, AskedRecord, FromSnapshot, Job, OnConflict, Plan, Policy, SafetyVault, carry_out, make_plan,
};
use strongroom_backup::snapshot::profile::profile_of;
use strongroom_backup::snapshot::progress::Progress;
use strongroom_backup::snapshot::view::{SnapshotView, ViewError, parse_key};
use strongroom_connector::key_text::key_text;
use strongroom_core::digest::CipherSuite;
use strongroom_core::entropy::random_array;
use strongroom_core::error::Code;
use strongroom_core::id::RestoreId;
use strongroom_core::record::KeySpec;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;
use strongroom_operations::Client;
use strongroom_operations::installation::observer::Operation;
use strongroom_operations::read::reader::SelectedSnapshot;
use strongroom_operations::restore::tiers::hide_records;
use strongroom_platform::disk::{Disk, RealDisk};
use strongroom_repository::store::DepotStore;

use crate::sandbox::Sandbox;
use crate::{Check, CheckKind, restore};

const POLICY: Policy =
    Policy { changed: OnConflict::Overwrite, blocked: OnConflict::Stop, remake: true, overwrite_needed: true };

/// A restore of random records that has ended.
pub(super) struct Sampled {
    pub(super) records: u64,
    pub(super) broken_references: u64,
    pub(super) check: Check,
}

pub(super) fn restore(
    client: &Client,
    mut selected: SelectedSnapshot,
    sandbox: &mut Sandbox<'_>,
    count: u32,
) -> Result<Sampled, Failure> {
    let body = selected.snapshot.body.clone();
    hide_records(&mut selected.snapshot, |_| true);
    let (_, mut selected) = restore::load(client, selected, sandbox, None)?;
    let progress = Arc::new(Progress::default());
    selected.snapshot.body = body;
    selected.snapshot.heed(Arc::clone(&progress));
    let _tracker = client.track(Operation::Query, format!("restoring records of {}", selected.source), &progress);
    let (view, target, what) = (selected.snapshot.view()?, sandbox.live()?, || "can't restore the chosen records");
    let rules = profile_of(&view).attempt(what)?.map_or_default(|profile| profile.references);
    let mut excluded = BTreeSet::new();
    let (chosen, request, plan) = loop {
        let records = choose(client, &view, count, &excluded)?;
        let chosen = records.len() as u64;
        let asked = Asked { records, with_references: true, ..Asked::default() };
        let request = FromSnapshot::new(&view, None, &rules, asked, POLICY).attempt(what)?.into_empty_target();
        let plan = make_plan(&request, target.as_ref(), view.ids(), &progress).attempt(what)?;
        if !exclude_refused(&view, &plan, &mut excluded) {
            break (chosen, request, plan);
        }
    };
    let records = write(client, &selected, sandbox, &request, &plan, &progress)?;
    let message = format!(
        "{} and {} that they refer to were read back and equal the snapshot's",
        text::plural(chosen, "random record", "random records"),
        text::count(records.saturating_sub(chosen))
    );
    Ok(Sampled {
        records,
        broken_references: plan.references_broken,
        check: Check::of(CheckKind::Roots, true, message),
    })
}

/// Carries out a plan in the sandbox, and returns the number of records that were written and read back.
pub(super) fn write(
    client: &Client,
    selected: &SelectedSnapshot,
    sandbox: &Sandbox<'_>,
    request: &FromSnapshot<'_, DepotStore>,
    plan: &Plan,
    progress: &Progress,
) -> Result<u64, Failure> {
    let (target, what) = (sandbox.live()?, || "can't restore the chosen records");
    strongroom_operations::restore::require_possible(plan)?;
    let disk: Arc<dyn Disk> = Arc::new(RealDisk::open(sandbox.directory()).attempt(what)?);
    let entropy = client.entropy.as_ref();
    let key = host_key::ensure_host_key(&disk, "safety/host.key", CipherSuite::Blake3, entropy).attempt(what)?;
    let job = Job {
        intention: request,
        target: target.as_ref(),
        ids: &selected.snapshot.ids,
        vault: &SafetyVault::open(disk, "safety", key, entropy).attempt(what)?,
        restore: RestoreId(random_array(entropy).attempt(what)?),
        snapshot: selected.head().snapshot,
        source: &selected.source,
        undoes: None,
        progress,
        observer: &|_| Ok(()),
    };
    Ok(carry_out(&job, plan).attempt(what)?.records_written)
}

/// Adds the classes that the target can't restore record by record. Returns whether any was new.
fn exclude_refused(view: &SnapshotView<'_, DepotStore>, plan: &Plan, excluded: &mut BTreeSet<String>) -> bool {
    let is_refused = |name: &&str| plan.refusals.iter().any(|refusal| refusal.starts_with(&format!("{name}: ")));
    let before = excluded.len();
    excluded.extend(view.classes().map(|class| class.name()).filter(is_refused).map(str::to_owned));
    excluded.len() > before
}

/// Draws records from the classes in turn, so that small classes are tested as well as large ones.
fn choose(
    client: &Client,
    view: &SnapshotView<'_, DepotStore>,
    count: u32,
    excluded: &BTreeSet<String>,
) -> Result<Vec<AskedRecord>, Failure> {
    let what = || "can't choose random records";
    let random =
        |below: u64| Ok::<_, Failure>(u64::from_le_bytes(random_array(client.entropy.as_ref()).attempt(what)?) % below);
    let mut classes = Vec::new();
    for class in view.classes() {
        if class.entry().records > 0 && class.schema().key != KeySpec::Keyless && !excluded.contains(class.name()) {
            classes.push((random(u64::MAX)?, class, BTreeSet::new()));
        }
    }
    classes.sort_by_key(|(order, ..)| *order);
    let wanted = classes.iter().map(|(_, class, _)| class.entry().records).sum::<u64>().min(count.into());
    if wanted == 0 {
        return Err(Failure::new(Code::Usage, "the snapshot has no record that can be restored by its key")
            .advise("Run a drill of the kind full."));
    }
    let mut chosen = Vec::new();
    while (chosen.len() as u64) < wanted {
        for (_, class, drawn) in &mut classes {
            let records = class.entry().records;
            if drawn.len() as u64 == records || chosen.len() as u64 == wanted {
                continue;
            }
            let mut position = random(records)?;
            while !drawn.insert(position) {
                position = (position + 1) % records;
            }
            let record = class.nth(position).attempt(what)?.unwrap_or_default();
            let text = key_text(class.schema(), &record).map_err(ViewError::from).attempt(what)?.unwrap_or_default();
            let keys = parse_key(class.schema(), &text).map_err(ViewError::from).attempt(what)?;
            chosen.push(AskedRecord { class: class.name().to_owned(), text, keys });
        }
    }
    Ok(chosen)
}
