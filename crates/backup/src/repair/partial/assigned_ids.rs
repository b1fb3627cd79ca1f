//! The planning steps for a target that assigns ids itself; see [`strongroom_connector::assigned_ids`].

use std::collections::{BTreeSet, HashMap};

use strongroom_connector::assigned_ids::{IdMap, Namesake, has_assigned_ids, new_ids_note};
use strongroom_connector::live::{PlannedWrite, Relink, StoredRecords};
use strongroom_connector::source::{Finding, SourceError};
use strongroom_connector::target::{FeedRecord, FeedVisitor};
use strongroom_core::record::{ClassSchema, KeyPlan};

use super::conflict::Conflict;
use super::error::PartialError;
use super::plan::{Action, Base, Origin, Plan, Triple};
use super::request::{Gathered, Known};
use super::safety::SafetyCopy;
use super::session::CachedSession;
use crate::snapshot::view::{ObjectStore, SnapshotView, with_reader};

/// Calls a connector with the records of a snapshot.
pub(super) fn with_snapshot<S: ObjectStore, T>(
    view: &SnapshotView<'_, S>,
    call: impl FnOnce(StoredRecords<'_>) -> Result<T, SourceError>,
) -> Result<T, PartialError>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    let classes: Vec<&ClassSchema> = view.classes().map(|class| class.schema()).collect();
    Ok(with_reader(view, |read| call(StoredRecords { classes: &classes, read }))??)
}

/// Makes a session use the ids of a safety copy. `ids` is the map that was saved with it.
pub(super) fn match_copy(session: &mut CachedSession<'_>, copy: &SafetyCopy, ids: &IdMap) -> Result<(), PartialError> {
    let read = |schema: &ClassSchema, visit: &mut FeedVisitor<'_>| {
        let number = copy.classes.iter().position(|it| it.name == schema.name);
        let saved = copy.records.iter().filter(|record| Some(record.class) == number);
        let mut rows = saved.filter_map(|record| record.before.as_ref().or(record.after.as_ref()));
        rows.try_for_each(|row| visit(&FeedRecord { record: row.as_bytes(), large: &[] }))
    };
    let classes: Vec<&ClassSchema> = copy.classes.iter().collect();
    Ok(session.session.match_ids(StoredRecords { classes: &classes, read: &read }, ids)?)
}

/// The records of the gathered classes that get a new id, or got one in an earlier run, and whose old id is unused.
pub(super) fn recreated(map: &IdMap, gathered: &Gathered) -> BTreeSet<(String, i64)> {
    let mut recreated = BTreeSet::new();
    for (number, name) in gathered.classes.iter().map(|class| &class.live.schema.name).enumerate() {
        let Some(ids) = map.get(name) else { continue };
        let own = gathered.triples.iter().filter(|it| it.class == number);
        let own = own.filter_map(|it| Some((it.key_text.parse::<i64>().ok()?, it.live.is_none())));
        let selected = own.filter(|(id, is_missing)| *is_missing || ids.namesakes.contains(id)).map(|(id, _)| id);
        let all = selected.chain(ids.existing().map(|(old, _)| old).filter(|old| !ids.namesakes.contains(old)));
        recreated.extend(all.filter(|id| !ids.taken.contains(id)).map(|id| (name.clone(), id)));
    }
    recreated
}

/// Adds the records whose references must follow re-created ones, unless they are written anyway.
pub(super) fn add_relinks(
    session: &mut CachedSession<'_>,
    gathered: &mut Gathered,
    known: &dyn Known,
    relinks: Vec<Relink>,
) -> Result<(), PartialError> {
    let positions: HashMap<_, usize> = gathered.triples.iter().map(|it| (it.class, it.key.clone())).zip(0..).collect();
    let mut relinked = BTreeSet::new();
    for Relink { class: name, live, wanted } in relinks {
        let Some(described) = session.class(&name, known.schema(&name))? else { continue };
        let Some(plan) = KeyPlan::new(&described.schema) else { continue };
        let (class, key, key_text) =
            (gathered.class_number(&described), live.key(&plan)?, live.key_text(&described.schema));
        let planned = positions.get(&(class, key.clone())).and_then(|at| gathered.triples.get_mut(*at));
        let (origin, base) = (Origin::Relinked, Base::Known(Some(live.clone())));
        let triple = Triple { class, key, key_text, origin, wanted: Some(wanted), base, live: Some(live) };
        match planned {
            Some(planned) if planned.wanted == planned.live || planned.wanted == triple.wanted => *planned = triple,
            Some(_) => continue,
            None => gathered.triples.push(triple),
        }
        relinked.insert(name);
    }
    let message =
        "its references to re-created records get the new ids. The plan shows a deleted original's id as negative";
    gathered.findings.extend(relinked.into_iter().map(|class| Finding::note(class, message)));
    Ok(())
}

/// Adds a conflict to each record whose restore would affect a namesake.
pub(super) fn add_namesakes(
    session: &CachedSession<'_>,
    gathered: &mut Gathered,
    is_undecided: bool,
) -> Result<(), PartialError> {
    if session.session.id_map().values().all(|ids| ids.namesakes.is_empty()) {
        return Ok(());
    }
    for (at, triple) in gathered.triples.iter().enumerate() {
        let Some(planned) = gathered.classes.get(triple.class) else { continue };
        let write = PlannedWrite { live: triple.live.as_ref(), wanted: triple.wanted.as_ref() };
        if let Some(Namesake { class, old, new }) = session.session.namesake(&planned.live, &write)? {
            let [record, holder] = [old, new].map(|id| format!("{class}:{id}"));
            gathered.seen.push((at, Conflict::Namesake { record, holder, is_undecided }));
        }
    }
    Ok(())
}

/// What a plan says about the ids of its classes.
pub(super) fn findings(map: &IdMap, plan: &Plan) -> Vec<Finding> {
    let (mut findings, mut renumbered) = (Vec::new(), Vec::new());
    for (number, name) in plan.classes.iter().map(|class| &class.live.schema.name).enumerate() {
        let Some(ids) = map.get(name) else { continue };
        findings.extend(ids.matched(name));
        if plan.records.iter().any(|it| it.triple.class == number && it.action == Action::Create) {
            renumbered.push(name.as_str());
        }
    }
    findings.extend(new_ids_note(&renumbered));
    findings
}

/// The records that an undo would point back to a deleted original, although it keeps the re-created record.
pub(super) fn orphans(plan: &Plan) -> Vec<(usize, Conflict)> {
    let kept = plan.records.iter().filter(|it| it.action == Action::Skipped && it.triple.wanted.is_none());
    let kept: HashMap<Vec<u8>, &Triple> =
        kept.map(|it| (format!("-{}", it.triple.key_text).into_bytes(), &it.triple)).collect();
    let owner = |triple: &Triple| {
        let (class, wanted) = (plan.class_of(triple)?, triple.wanted.as_ref()?);
        let written = wanted.differing(triple.live.as_ref()?, &class.common).into_iter();
        written.filter(|id| class.live.schema.column(*id).is_some_and(has_assigned_ids)).find_map(|id| {
            let value = wanted.value(id)?;
            value.bytes.split(|byte| !byte.is_ascii_digit() && *byte != b'-').find_map(|number| kept.get(number))
        })
    };
    let overwritten =
        plan.records.iter().enumerate().filter(|(_, it)| it.action == Action::Overwrite && !kept.is_empty());
    overwritten
        .filter_map(|(at, it)| Some((at, Conflict::Orphan { of: Some(plan.name_of(owner(&it.triple)?)) })))
        .collect()
}
