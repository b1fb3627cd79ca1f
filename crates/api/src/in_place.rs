//! Makes a [`Service`] the target of full and partial restores.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_connector::assigned_ids::{IdLogSlot, new_ids_note};
use strongroom_connector::caveat::Caveat;
use strongroom_connector::journal::{JournalEntry, Journals};
use strongroom_connector::live::{LiveSession, LiveTarget, StoredRecords};
use strongroom_connector::server_owned::is_server_owned;
use strongroom_connector::source::{Finding, Severity, SourceError};
use strongroom_connector::target::{ClassReader, Load, LoadPlan, Target, UpsertTarget, Upserted};
use strongroom_core::error::Code;
use strongroom_core::record::ClassSchema;

use crate::converge::{Wanted, converge, review};
use crate::document::{from_record, key_of};
use crate::full_undo::{Deletions, deleted_again};
use crate::mapped::MappedStore;
use crate::namesakes;
use crate::session::BufferedSession;
use crate::store::{FullRestore, RestoreKind, Service, Store};

/// A service that is restored record by record.
pub struct InPlace<S>(pub S);

impl<S: Service> LiveTarget for InPlace<S> {
    fn connect(&self) -> Result<Box<dyn LiveSession>, SourceError> {
        Ok(Box::new(BufferedSession::new(MappedStore::connect(&self.0)?, self.0.place())))
    }

    fn id_log(&self) -> Option<&IdLogSlot> {
        self.0.id_log()
    }

    fn place(&self) -> String {
        self.0.place()
    }
}

impl<S: FullRestore> Target for InPlace<S> {
    fn plan(&self, plan: &LoadPlan<'_>) -> Result<Vec<Finding>, SourceError> {
        let (place, engine) = (self.0.place(), &plan.facts.engine);
        if engine != self.0.engine() {
            let message = format!("a snapshot of {engine} can't be restored into {}", self.0.engine());
            return Err(SourceError::engine(Code::Usage, place, message).advise(format!("Give a URL for {engine}.")));
        }
        let message = match self.0.contents(plan.facts)? {
            None => "is restored in place: it is incomplete until the restore ends".to_owned(),
            Some(contents) if plan.over => format!(
                "holds {contents}. Records that differ are overwritten in place; those that the snapshot lacks are kept"
            ),
            Some(contents) => {
                return Err(SourceError::engine(Code::TargetNotEmpty, place, format!("it holds {contents}")).advise(
                    "Add --replace to overwrite the records that differ, or to continue an interrupted restore. For a \
                     restore that can be undone, select records with --class or --record.",
                ));
            }
        };
        let (mut findings, mut store) = (vec![Finding::note(place, message)], self.0.connect()?);
        for class in plan.classes {
            let Some(live) = store.describe(&class.name, Some(class))? else {
                findings.push(Caveat::LeftOut.finding(&class.name, "it does not exist in the target"));
                continue;
            };
            let lacking = class.columns.iter().filter(|it| !is_server_owned(it) && live.column(it.id).is_none());
            let lacking: Vec<&str> = lacking.map(|column| column.name.as_str()).collect();
            if !lacking.is_empty() {
                findings.push(
                    Caveat::LeftOut.finding(&class.name, format!("the target lacks the fields {}", lacking.join(", "))),
                );
            }
        }
        Ok(findings)
    }

    fn review(&self, plan: &LoadPlan<'_>, records: &ClassReader<'_>) -> Result<Vec<Finding>, SourceError> {
        let kind = if self.overwrites(plan)? { RestoreKind::Replace } else { RestoreKind::IntoEmpty };
        let (mut store, mut classes) = self.open(plan, records, &[])?;
        classes.retain(|class| store.inner.needs_review(&class.name) || store.create_only.contains_key(&class.name));
        let found = review(&mut store, &classes, &|schema, visit| read_wanted(records, schema, visit), kind)?;
        let mut findings = [store.inner.finish()?, not_overwritten(&found.kept)].concat();
        findings.extend(store.ids.map().iter().flat_map(|(class, ids)| ids.matched(class)));
        for ((class, old), new) in &store.namesakes {
            findings.push(Caveat::LeftOut.finding(format!("{class}:{old}"), namesakes::explanation(class, *old, *new)));
        }
        let renumbered = store.ids.map().iter().filter(|(_, ids)| !ids.missing.is_empty());
        findings.extend(new_ids_note(&renumbered.map(|(class, _)| class.as_str()).collect::<Vec<_>>()));
        Ok(findings)
    }

    fn id_log(&self) -> Option<&IdLogSlot> {
        self.0.id_log()
    }

    fn overwrites(&self, plan: &LoadPlan<'_>) -> Result<bool, SourceError> {
        Ok(plan.over && self.0.contents(plan.facts)?.is_some())
    }

    fn begin(&self, _: &LoadPlan<'_>) -> Result<Box<dyn Load>, SourceError> {
        Err(SourceError::engine(Code::Internal, self.0.place(), "it has no staging location"))
    }

    fn upserts(&self) -> Option<&dyn UpsertTarget> {
        Some(self)
    }
}

impl<S: FullRestore> InPlace<S> {
    /// Connects for a full restore. Also returns the snapshot's classes that the target can hold.
    fn open<'p, 'j>(
        &self,
        plan: &LoadPlan<'p>,
        records: &ClassReader<'_>,
        undone: &[JournalEntry],
    ) -> Result<(MappedStore<'j>, Vec<&'p ClassSchema>), SourceError> {
        let mut store = MappedStore::connect(&self.0)?;
        let classes = existing(store.inner.as_mut(), plan)?;
        for class in &classes {
            if store.inner.is_create_only(&class.name)? {
                store.create_only.insert(class.name.clone(), BTreeSet::new());
            }
        }
        let saved = StoredRecords { classes: &classes, read: records };
        let earlier = deleted_again(saved, undone)?;
        store.match_ids(saved, &earlier)?;
        store.namesakes = namesakes::unpair(&mut store.ids);
        store.equates_broken_references = !undone.is_empty() && !store.ids.map().is_empty();
        Ok((store, classes))
    }

    fn deletions(
        &self,
        plan: &LoadPlan<'_>,
        records: &ClassReader<'_>,
        undone: &[JournalEntry],
    ) -> Result<Deletions, SourceError> {
        let classes: Vec<&ClassSchema> = plan.classes.iter().collect();
        Deletions::find(self.0.connect()?, StoredRecords { classes: &classes, read: records }, undone)
    }
}

impl<S: FullRestore> UpsertTarget for InPlace<S> {
    fn restore(&self, plan: &LoadPlan<'_>, records: &ClassReader<'_>) -> Result<Upserted, SourceError> {
        self.restore_journaled(plan, records, Journals::default())
    }

    fn plan_deletions(
        &self,
        plan: &LoadPlan<'_>,
        records: &ClassReader<'_>,
        undone: &[JournalEntry],
    ) -> Result<Vec<Finding>, SourceError> {
        self.deletions(plan, records, undone)?.plan()
    }

    fn restore_journaled(
        &self,
        plan: &LoadPlan<'_>,
        records: &ClassReader<'_>,
        journals: Journals<'_>,
    ) -> Result<Upserted, SourceError> {
        let next =
            "Some records may be restored. Correct the cause, then continue with the same command and --replace.";
        let write = || {
            let (mut store, classes) = self.open(plan, records, journals.undone)?;
            store.journal = journals.own;
            let converged = converge(&mut store, &classes, &|schema, visit| read_wanted(records, schema, visit));
            let (last, written) = converged.map_err(|error| error.advise(next))?;
            Ok::<_, SourceError>((classes, last, written, [store.assigned_findings(), store.inner.finish()?].concat()))
        };
        let (mut written_before, mut findings_before) = (0, Vec::new());
        if !journals.undone.is_empty() {
            // The saved records give up their references to the created ones first. They are written again afterwards,
            // because a deletion can change them or free a unique value.
            (_, _, written_before, findings_before) = write()?;
            findings_before.retain(|it| it.severity != Severity::Incomplete);
            let (deleted, findings) = self.deletions(plan, records, journals.undone)?.run()?;
            written_before += deleted;
            findings_before.extend(findings);
        }
        let (classes, mut last, written, finished) = write()?;
        findings_before.retain(|it| !finished.contains(it));
        if last.forbidden.len() == classes.len()
            && let Some((_, error)) = last.forbidden.pop()
        {
            return Err(error);
        }
        let unlisted = last.differing - last.examples.len() as u64;
        let mut findings = last.examples;
        findings.extend(
            (unlisted > 0).then(|| Finding::warning(self.0.place(), format!("{unlisted} more records differ"))),
        );
        for (class, error) in last.forbidden {
            findings.push(Finding::incomplete(class, format!("was not restored: {error}")));
        }
        for class in plan.classes.iter().filter(|class| !last.matching.contains_key(&class.name)) {
            let mut count = 0_u64;
            records(class, &mut |_| {
                count += 1;
                Ok(())
            })?;
            let message = format!("does not exist in the target, so its {count} records were not restored");
            findings.extend((count > 0).then(|| Finding::incomplete(&class.name, message)));
        }
        findings.extend([findings_before, finished, not_overwritten(&last.kept)].concat());
        findings.extend(not_compared(&classes));
        Ok(Upserted { written: written_before + written, matching: last.matching, findings })
    }
}

/// The snapshot's classes that the target can hold.
fn existing<'p>(store: &mut dyn Store, plan: &LoadPlan<'p>) -> Result<Vec<&'p ClassSchema>, SourceError> {
    let mut classes = Vec::new();
    for class in plan.classes {
        classes.extend(store.describe(&class.name, Some(class))?.map(|_| class));
    }
    Ok(classes)
}

fn read_wanted(
    records: &ClassReader<'_>,
    schema: &ClassSchema,
    visit: &mut dyn FnMut(Wanted) -> Result<(), SourceError>,
) -> Result<(), SourceError> {
    records(schema, &mut |record| {
        let document = from_record(schema, record)?;
        visit((key_of(schema, &document), Some(document)))
    })
}

/// Counts the records that differ in the classes whose records are only created.
fn not_overwritten(kept: &BTreeMap<String, u64>) -> Vec<Finding> {
    let finding = |(class, count): (&String, &u64)| {
        let message =
            format!("existing records that differ ({count}). To overwrite them, restore with --class {class}");
        Caveat::LeftOut.finding(class, message)
    };
    kept.iter().map(finding).collect()
}

/// Names the fields that the server sets itself.
fn not_compared(classes: &[&ClassSchema]) -> Option<Finding> {
    let columns = classes.iter().flat_map(|class| &class.columns).filter(|column| is_server_owned(column));
    let names: BTreeSet<&str> = columns.map(|column| column.name.as_str()).collect();
    let names = Vec::from_iter(names).join(", ");
    (!names.is_empty()).then(|| Caveat::NotCompared.finding("fields that the server sets", names))
}
