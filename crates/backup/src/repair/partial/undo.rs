//! Undoes a partial restore from its safety copy, for records that have not changed since.
//!
//! The previous rows are the wanted state, the rows that the restore wrote are the base, and the current rows are
//! compared with both.

use strongroom_connector::live::LiveReference;
use strongroom_connector::row::{Row, Value};
use strongroom_core::profile::RecordRule;
use strongroom_core::record::{ClassSchema, ColumnId};

use super::assigned_ids::match_copy;
use super::columns::common_columns;
use super::error::PartialError;
use super::keyless::saved_rows;
use super::plan::{Base, Conflict, Origin, PlannedClass, Policy, Triple};
use super::request::{Gathered, Known, RestoreContext, RestoreRequest};
use super::safety::SafetyCopy;
use super::session::CachedSession;
use super::undrop::{Undrop, add_later_values};
use crate::snapshot::erasure::Eraser;
use crate::snapshot::row_merge::merge;
use crate::snapshot::values::with_fields_of;

/// The records of a safety copy.
pub struct FromSafetyCopy<'a> {
    copy: &'a SafetyCopy,
    policy: Policy,
    context: Option<&'a RestoreContext>,
    eraser: Option<&'a Eraser>,
}

impl<'a> FromSafetyCopy<'a> {
    /// Undoes what a safety copy was made for.
    pub const fn new(copy: &'a SafetyCopy, policy: Policy) -> Self {
        Self { copy, policy, context: None, eraser: None }
    }

    /// Leaves the erased columns of the people whom the target still has as they are.
    #[must_use]
    pub const fn with_erasures(self, eraser: Option<&'a Eraser>) -> Self {
        Self { eraser, ..self }
    }

    /// The re-created tables and columns that this undo drops.
    fn removal(&self) -> Option<&Undrop> {
        self.context?.undrop.as_ref().filter(|it| it.is_undo())
    }

    fn adopt_erased_values(&self, triple: &mut Triple, class: &PlannedClass) -> Result<(), PartialError> {
        let (Some(eraser), Some(live)) = (self.eraser, &triple.live) else { return Ok(()) };
        let Some(mut found) = eraser.match_live(&class.live.schema, live)? else { return Ok(()) };
        found.columns.retain(|column| class.common.contains(column));
        if let (Some(wanted), Base::Known(Some(written))) = (&mut triple.wanted, &mut triple.base) {
            *wanted = with_fields_of(wanted, live, &found.columns);
            *written = with_fields_of(written, live, &found.columns);
        }
        Ok(())
    }

    /// Applies what the restore knew about the application, so that its rebuild steps don't count as edits.
    #[must_use]
    pub const fn with_context(self, context: &'a RestoreContext) -> Self {
        Self { context: Some(context), ..self }
    }
}

/// What was there before may lead where it led before, and its types are those of the same database.
impl Known for FromSafetyCopy<'_> {
    fn schema(&self, class: &str) -> Option<&ClassSchema> {
        self.copy.classes.iter().find(|schema| schema.name == class)
    }

    fn find(
        &self,
        _: &ClassSchema,
        _: &LiveReference,
        values: &[Vec<Value>],
    ) -> Result<Vec<Option<Row>>, PartialError> {
        Ok(vec![None; values.len()])
    }
}

impl RestoreRequest for FromSafetyCopy<'_> {
    fn whole(&self) -> Vec<&str> {
        self.removal().into_iter().flat_map(Undrop::classes).collect()
    }

    fn policy(&self) -> Policy {
        self.policy
    }

    fn context(&self) -> RestoreContext {
        self.context.cloned().unwrap_or_default()
    }

    fn gather(&self, asker: &mut CachedSession<'_>) -> Result<Gathered, PartialError> {
        let mut gathered = Gathered::default();
        let beside: Vec<(&str, Option<&ClassSchema>)> =
            self.copy.classes.iter().map(|schema| (schema.name.as_str(), Some(schema))).collect();
        asker.describe(&beside)?;
        for schema in &self.copy.classes {
            take_class(asker, schema, &mut gathered)?;
        }
        if !gathered.refusals.is_empty() {
            return Ok(gathered);
        }
        let context = self.context();
        match_copy(asker, self.copy, &context.ids)?;
        for (number, class) in gathered.classes.iter().enumerate() {
            let rule = RecordRule::of(&context.rules, &class.live.schema.name);
            let derived: Vec<ColumnId> =
                class.live.schema.columns.iter().filter(|it| rule.is_derived(&it.name)).map(|it| it.id).collect();
            let is_rebuilt = context.derived_classes.contains(&class.live.schema.name);
            let saved: Vec<_> =
                self.copy.records.iter().enumerate().filter(|(_, record)| record.class == number).collect();
            let records: Vec<_> = saved.iter().map(|(_, record)| *record).collect();
            let mut live = saved_rows(asker, &class.live, &class.common, &records)?;
            let kept = |row: &Option<Row>| row.as_ref().map(|row| row.only(|column| class.common.contains(&column)));
            for (position, record) in saved {
                let live = live.remove(&record.key);
                let live = if live == record.after { record.after.clone() } else { live };
                if is_rebuilt && kept(&live) != kept(&record.after) {
                    continue;
                }
                let is_relinked = context.relinked.contains(&position);
                let at = gathered.triples.len();
                let lost = record.before.iter().flat_map(Row::columns).filter(|id| !class.common.contains(id));
                let schema = self.copy.classes.get(number);
                for column in lost {
                    let column = schema.and_then(|schema| schema.column(column)).map(|column| column.name.clone());
                    gathered.seen.push((at, Conflict::NoColumn { column: column.unwrap_or_default() }));
                }
                let mut triple = Triple {
                    class: number,
                    key: record.key.clone(),
                    key_text: record.key_text.clone(),
                    origin: Origin::Asked,
                    wanted: kept(&record.before),
                    base: Base::Known(kept(&record.after)),
                    live,
                };
                self.adopt_erased_values(&mut triple, class)?;
                accept_later_changes(&mut triple, &class.common, &derived, is_relinked);
                if is_relinked {
                    keep_later_members(&mut triple, &class.live.schema);
                }
                gathered.triples.push(triple);
            }
        }
        if let Some(undrop) = self.removal() {
            add_later_values(undrop, asker, &mut gathered)?;
        }
        Ok(gathered)
    }
}

/// Keeps the later changes that an undo must not treat as conflicts: those of derived columns and, in a record of which
/// the restore wrote single fields, those of all other fields.
fn accept_later_changes(triple: &mut Triple, common: &[ColumnId], derived: &[ColumnId], is_relinked: bool) {
    let Base::Known(Some(written)) = &mut triple.base else { return };
    let Some(live) = &triple.live else {
        triple.wanted.take_if(|_| is_relinked);
        return;
    };
    let restored = triple.wanted.as_ref().map_or_default(|before| before.differing(written, common));
    let mut accepted = written.differing(live, common);
    accepted.retain(|column| derived.contains(column) || is_relinked && !restored.contains(column));
    *written = with_fields_of(written, live, &accepted);
    triple.wanted = triple.wanted.as_ref().map(|before| with_fields_of(before, live, &accepted));
}

/// Keeps later edits of other members of the JSON documents that the restore wrote.
fn keep_later_members(triple: &mut Triple, schema: &ClassSchema) {
    let (Some(before), Base::Known(Some(written)), Some(live)) = (&triple.wanted, &triple.base, &triple.live) else {
        return;
    };
    let mut has_conflict = false;
    let merged = merge(schema, before, written, live, &mut |_, is_edited| {
        has_conflict |= is_edited;
        true
    });
    if !has_conflict {
        (triple.wanted, triple.base) = (Some(merged), Base::Known(Some(live.clone())));
    }
}

/// Takes a class in, as the target has it now.
fn take_class(
    asker: &mut CachedSession<'_>,
    schema: &ClassSchema,
    gathered: &mut Gathered,
) -> Result<(), PartialError> {
    let live = asker.class(&schema.name, Some(schema))?;
    let mut refuse = |why: &str| gathered.refusals.push(format!("{}: {why}", schema.name));
    let Some(live) = live else {
        refuse("the table no longer exists in the target");
        return Ok(());
    };
    if let Some(why) = &live.unwritable {
        refuse(why);
    }
    let mut live = (*live).clone();
    live.schema.key.clone_from(&schema.key);
    let common = common_columns(&live, schema);
    gathered.classes.push(PlannedClass { live, common, is_whole: false });
    Ok(())
}
