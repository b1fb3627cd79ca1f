//! Names such as `database.table`, which the record rule `qualified_by` defines.

use std::collections::HashMap;

use strongroom_backup::snapshot::entity::Entities;
use strongroom_backup::snapshot::names::{NameColumns, Needle, Rank, column_text};
use strongroom_backup::snapshot::profile::current_profile_of;
use strongroom_backup::snapshot::view::{ClassView, SnapshotView, ViewError, key_text};
use strongroom_core::profile::RecordRule;
use strongroom_core::record::Column;
use strongroom_repository::store::DepotStore;

/// The names that qualify the records of one class.
pub(crate) struct Qualifiers {
    reference: Column,
    /// By the value of the reference.
    names: HashMap<String, String>,
}

impl Qualifiers {
    /// Reads the referenced class. `None` without a rule, or if the snapshot lacks the rule's foreign key.
    pub(crate) fn read(
        view: &SnapshotView<'_, DepotStore>,
        class: &ClassView<'_, DepotStore>,
        rule: &RecordRule,
    ) -> Result<Option<Self>, ViewError> {
        let path = rule.qualified_by.as_deref().and_then(|path| {
            let (reference, name) = path.split_once('.')?;
            let reference = class.schema().column_ignoring_case(reference)?;
            let foreign_key = class.schema().references.iter().find(|it| it.columns == [reference.id])?;
            let parent = view.class(&foreign_key.class).ok()?;
            let key = parent.schema().column_ignoring_case(foreign_key.target_columns.first()?)?.clone();
            let name = parent.schema().column_ignoring_case(name)?.clone();
            Some((reference.clone(), parent, key, name))
        });
        let Some((reference, parent, key, name)) = path else { return Ok(None) };
        let mut names = HashMap::new();
        parent.scan(|record| Ok(column_text(&key, record).zip(column_text(&name, record))), |it| names.extend([it]))?;
        Ok(Some(Self { reference, names }))
    }

    /// A record's name with its qualifier.
    pub(crate) fn qualify(&self, record: &[u8], name: &str) -> Option<String> {
        Some(format!("{}.{name}", self.names.get(&column_text(&self.reference, record)?)?))
    }
}

/// The records that have a qualified name, in any case, each as `CLASS:KEY`.
pub(crate) fn find(
    view: &SnapshotView<'_, DepotStore>,
    only: Option<&str>,
    text: &str,
) -> Result<Vec<String>, ViewError> {
    let mut found = Vec::new();
    if !text.contains('.') {
        return Ok(found);
    }
    let (profile, needle) = (current_profile_of(view)?.unwrap_or_default(), Needle::new(text));
    let entities = Entities::new(view, Some(&profile));
    for class in view.classes().filter(|class| only.is_none_or(|only| only == class.name())) {
        let rule = RecordRule::of(&profile.records, class.name());
        let Some(qualifiers) = Qualifiers::read(view, &class, &rule)? else { continue };
        let names = NameColumns::new(class.schema(), Some(&profile));
        let select = |record: &[u8]| {
            let own = entities.name(class.name(), record)?.map(|it| it.name).or_else(|| names.name(record));
            let rank = own.and_then(|own| needle.rank(qualifiers.qualify(record, &own)?.as_bytes()));
            Ok(if rank == Some(Rank::Equal) { key_text(class.schema(), record)? } else { None })
        };
        class.scan(select, |key| found.push(format!("{}:{key}", class.name())))?;
    }
    Ok(found)
}
