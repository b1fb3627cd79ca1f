//! The drill by tier: adds the later tiers to a sandbox as `restore --after-tier` does, and measures each.

use std::collections::BTreeSet;
use std::sync::Arc;

use strongroom_backup::repair::partial::{Action, Batches, make_rehearsed_plan};
use strongroom_backup::snapshot::profile::current_profile_of;
use strongroom_backup::snapshot::progress::Progress;
use strongroom_core::error::Code;
use strongroom_core::profile::Tier;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;
use strongroom_operations::Client;
use strongroom_operations::installation::observer::Operation;
use strongroom_operations::read::reader::SelectedSnapshot;
use strongroom_operations::restore::tiers::{batch_request, deferred};

use crate::playbook::duration;
use crate::sandbox::Sandbox;
use crate::{Drill, SourceResult, TierResult, records};

/// The tier to restore first, in a drill by tier. A member of a set that has no tiers is restored in full.
pub(super) fn first(client: &Client, drill: &Drill, selected: &SelectedSnapshot) -> Result<Option<Tier>, Failure> {
    match drill.is_by_tier().then(|| deferred(client, &selected.snapshot, Tier::Third)).transpose() {
        Err(failure) if failure.code() == Code::Usage && drill.playbook.set.is_some() => {
            client.warn(format!("{} is restored in full: {failure}", selected.source));
            Ok(None)
        }
        found => Ok(found?.map(|_| Tier::First)),
    }
}

/// Adds tiers 2 and 3 to a sandbox with tier 1, whose records `result` counts, and notes the time of each.
pub(super) fn add_later(
    client: &Client,
    drill: &Drill,
    selected: &mut SelectedSnapshot,
    sandbox: &Sandbox<'_>,
    result: &mut SourceResult,
    elapsed_ms: &dyn Fn() -> u64,
) -> Result<(), Failure> {
    let (first, mut limits) = (result.records, drill.playbook.tier_rto.iter());
    let mut note = |tier: Tier, records| {
        let rto_limit_ms =
            duration("tier_rto", limits.next().map(String::as_str))?.map_or(result.rto_limit_ms, text::ms);
        result.tiers.push(TierResult { tier: tier.into(), records, rto_ms: elapsed_ms(), rto_limit_ms });
        Ok::<(), Failure>(())
    };
    note(Tier::First, first)?;
    let progress = Arc::new(Progress::default());
    selected.snapshot.heed(Arc::clone(&progress));
    let _tracker =
        client.track(Operation::Query, format!("restoring the later tiers of {}", selected.source), &progress);
    let third = deferred(client, &selected.snapshot, Tier::Second)?;
    let second = &deferred(client, &selected.snapshot, Tier::First)? - &third;
    for (tier, classes) in [(Tier::Second, second), (Tier::Third, third)] {
        note(tier, add(client, selected, sandbox, &classes, &progress)?)?;
    }
    result.records = result.tiers.iter().map(|it| it.records).sum();
    Ok(())
}

/// Returns the number of records. Nothing else writes to a sandbox, so a skipped record is a failure.
fn add(
    client: &Client,
    selected: &SelectedSnapshot,
    sandbox: &Sandbox<'_>,
    classes: &BTreeSet<String>,
    progress: &Progress,
) -> Result<u64, Failure> {
    let (view, target, what) = (selected.snapshot.view()?, sandbox.live()?, || "can't add the later tiers");
    let profile = current_profile_of(&view).attempt(what)?.unwrap_or_default();
    let (mut batches, mut written) = (Batches::new(&view, &profile.references, classes).attempt(what)?, 0);
    while let Some(batch) = batches.next_batch().attempt(what)? {
        let request = batch_request(&view, &profile, batch)?;
        let plan = make_rehearsed_plan(&request, target.as_ref(), view.ids(), progress).attempt(what)?;
        let mut skipped = plan.records.iter().filter(|it| it.action == Action::Skipped);
        if let Some((record, conflict)) = skipped.find_map(|it| Some((&it.triple, it.conflicts.first()?))) {
            let message = format!("{} can't be added later: {}", plan.name_of(record), conflict.sentence());
            return Err(Failure::new(Code::RestoreConflict, message)
                .advise("Move its class to tier 1 in the profile, and take a backup."));
        }
        written += records::write(client, selected, sandbox, &request, &plan, progress)?;
    }
    Ok(written)
}
