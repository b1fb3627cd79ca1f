//! Describes the records of a plan in the product's language, and compares a class with the live database.

use std::ops::Range;
use std::sync::Arc;

use strongroom_backup::repair::partial::{
    Action, Asked, Conflict, FromSnapshot, OnConflict, Origin, Plan, PlannedRecord, Policy, make_plan,
};
use strongroom_backup::snapshot::profile::current_profile_of;
use strongroom_backup::snapshot::row_merge::changed_fields;
use strongroom_core::error::Code;
use strongroom_model::failure::{Attempt as _, Failure};

use super::Destination;
use super::conflict_labels::sentence;
use crate::Client;
use crate::installation::observer::Operation;
use crate::read::reader::SelectedSnapshot;
use crate::read::record_names::class_failure;
use crate::read::secret_columns;
use crate::read::vocabulary::{FieldChange, Labels, Named, ShownValue, Vocabulary};

/// One record of a plan.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct PlanLine {
    /// The record.
    pub record: Named,
    /// What is done with it.
    pub action: Action,
    /// Why it is in the plan.
    pub origin: Origin,
    /// Its conflicts, as sentences.
    pub conflicts: Vec<String>,
    /// The fields that are overwritten, with their live and their restored values.
    pub fields: Vec<FieldChange>,
    /// The fields that keep a later edit, with their live values.
    pub kept: Vec<(String, ShownValue)>,
}

/// The records of a plan at some positions, those with conflicts first. Without a snapshot to take names from, as in the
/// undo of a restore whose depot is down, they have only keys.
pub fn lines(
    names: Option<&SelectedSnapshot>,
    plan: &Plan,
    positions: Range<usize>,
) -> Result<(Labels, Vec<PlanLine>), Failure> {
    let mut records: Vec<&PlannedRecord> = plan.records.iter().collect();
    records.sort_by_key(|it| (it.conflicts.is_empty(), !it.action.is_change(), it.triple.origin != Origin::Asked));
    let records = records.into_iter().skip(positions.start).take(positions.len());
    let Some(selected) = names else { return Ok((Labels::default(), records.map(|it| bare(plan, it)).collect())) };
    let view = selected.snapshot.view()?;
    let vocabulary = Vocabulary::new(&view, secret_columns::of(&selected.reader, &selected.snapshot)?)?;
    let terms: Vec<_> = plan.classes.iter().map(|it| vocabulary.terms(&it.live.schema)).collect();
    let describe = |record: &PlannedRecord| {
        let (triple, mut shown) = (&record.triple, bare(plan, record));
        let Some((class, terms)) = plan.class_of(triple).zip(terms.get(triple.class)) else { return shown };
        let own = triple.wanted.as_ref().or(triple.live.as_ref()).map(|it| vocabulary.describe(terms, it));
        shown.record.name = own.as_ref().and_then(|it| it.named().name);
        if !record.conflicts.is_empty() {
            let references = terms.schema.columns.iter().filter_map(|it| own.as_ref()?.reference(&it.name));
            let known: Vec<Named> = references.chain([shown.record.clone()]).collect();
            shown.conflicts = record.conflicts.iter().map(|it| sentence(it, &vocabulary.labels, &known)).collect();
        }
        let Some((wanted, live)) = triple.wanted.as_ref().zip(triple.live.as_ref()) else { return shown };
        let (before, after) = (vocabulary.describe(terms, live), vocabulary.describe(terms, wanted));
        if record.action == Action::Overwrite {
            let [wanted, live] = [wanted, live].map(|row| row.only(|column| class.common.contains(&column)));
            for field in changed_fields(&terms.schema, &wanted, &live) {
                shown.fields.push(FieldChange { before: before.value(&field), after: after.value(&field), field });
            }
        }
        for conflict in record.conflicts.iter().filter(|it| it.is_avoided() || !record.action.is_change()) {
            if let Conflict::Edited { fields, .. } | Conflict::MixedAuthors { fields, .. } = conflict {
                shown.kept.extend(fields.iter().map(|it| (it.clone(), before.value(it))));
            }
        }
        shown
    };
    Ok((vocabulary.labels.clone(), records.map(describe).collect()))
}

fn bare(plan: &Plan, PlannedRecord { triple, action, conflicts }: &PlannedRecord) -> PlanLine {
    let class = plan.class_of(triple).map_or_default(|it| it.live.schema.name.clone());
    PlanLine {
        record: Named { class, key: Some(triple.key_text.clone()), name: None },
        action: *action,
        origin: triple.origin,
        conflicts: conflicts.iter().map(|it| sentence(it, &Labels::default(), &[])).collect(),
        fields: Vec::new(),
        kept: Vec::new(),
    }
}

/// The records in which a class of the live database differs from a snapshot, each with the action that would restore
/// it. The database is only read.
pub fn live_differences(
    client: &Client,
    selected: &SelectedSnapshot,
    class: &str,
    to: Destination<'_>,
) -> Result<Plan, Failure> {
    let (view, what) = (selected.snapshot.view()?, || format!("can't compare {class} with the live database"));
    let (class, profile) = (class_failure(view.class(class))?.name(), current_profile_of(&view).attempt(what)?);
    let asked = Asked { classes: vec![class.to_owned()], delete_extra: true, ..Asked::default() };
    let policy =
        Policy { changed: OnConflict::Overwrite, blocked: OnConflict::Stop, remake: true, overwrite_needed: false };
    let rules = profile.as_ref().map_or_default(|it| it.references.clone());
    let eraser = crate::govern::erasure::of_snapshot(&selected.reader, &selected.snapshot)?;
    let request =
        FromSnapshot::new(&view, None, &rules, asked, policy).and_then(|it| it.with_profile(profile.as_ref()));
    let request = request.map(|it| it.with_erasures(eraser.as_deref(), selected.head().sequence));
    let (request, target, progress) = (request.attempt(what)?, to.live(client)?, Arc::default());
    super::id_log::attach(client, &to, target.id_log())?;
    let _tracker = client.track(Operation::Query, "reading the live database".to_owned(), &progress);
    let mut plan = make_plan(&request, target.as_ref(), &selected.snapshot.ids, &progress).attempt(what)?;
    let own = plan.classes.iter().position(|it| it.is_whole);
    if let Some(refusal) = plan.refusals.first().filter(|_| plan.records.is_empty() && plan.unchanged.is_empty()) {
        return Err(Failure::because(Code::TargetFailed, what(), refusal.clone())
            .advise("Take a backup, and compare the snapshots instead."));
    }
    plan.records.retain(|it| Some(it.triple.class) == own && it.action != Action::Unchanged);
    for PlannedRecord { triple, action, conflicts } in &mut plan.records {
        conflicts.clear();
        *action = match (&triple.wanted, &triple.live) {
            (None, _) => Action::Delete,
            (_, None) => Action::Create,
            _ => Action::Overwrite,
        };
    }
    let filter = super::plan_filter::PlanFilter { profile: profile.as_ref(), eraser: eraser.as_deref() };
    Ok(filter.shown(&plan)?.unwrap_or(plan))
}
