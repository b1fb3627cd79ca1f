//! Creates the records that a later version of the application has made out of columns, such as an interface's MAC
//! address.

use std::rc::Rc;

use strongroom_connector::live::LiveClass;
use strongroom_connector::row::{Row, key_columns};
use strongroom_core::profile::{ExtractedColumns, RecordRule, unqualified};
use strongroom_core::record::{ClassSchema, KeyPlan};

use super::{NodeId, Selection};
use crate::repair::partial::conflict::Conflict;
use crate::repair::partial::error::PartialError;
use crate::repair::partial::orphans::Dependency;
use crate::repair::partial::plan::{Base, Origin, PlannedClass, Triple};
use crate::snapshot::values::{parse, text, with_fields};

impl Selection<'_, '_> {
    /// Adds such records for all that are re-created, and withdraws the conflicts about their old columns.
    pub(super) fn extract_records(&mut self) -> Result<(), PartialError> {
        let is_created = |id: &NodeId| {
            let node = &self.nodes[*id];
            node.origin.is_some() && node.live().is_none() && node.expected().is_none()
        };
        for (class, nodes) in self.by_class(self.nodes.ids().filter(is_created)) {
            let (schema, Some(table)) = (&class.schema, class.target()) else { continue };
            for rule in &class.rule.extracted {
                let Some(from) = schema.column_named(&rule.from).filter(|it| table.map.loses(it)) else { continue };
                let holders: Vec<_> =
                    nodes.iter().copied().filter(|id| text(from, &self.nodes[*id].row).is_some()).collect();
                let name = format!("{}{}", schema.name.trim_end_matches(unqualified(&schema.name)), rule.class);
                let target = self.session.class(&name, self.inputs.rows.schema(&name))?;
                if let Some(target) = target.filter(|it| it.unwritable.is_none() && !holders.is_empty()) {
                    self.extract(schema, rule, &target, &holders)?;
                }
            }
        }
        Ok(())
    }

    fn extract(
        &mut self,
        old: &ClassSchema,
        rule: &ExtractedColumns,
        target: &LiveClass,
        holders: &[NodeId],
    ) -> Result<(), PartialError> {
        let schema = &target.schema;
        let (Some(plan), [key]) = (KeyPlan::new(schema), key_columns(schema)) else { return Ok(()) };
        let Some(first) = self.first_new_key(target, *key)? else { return Ok(()) };
        let defaults = RecordRule::of(self.inputs.profile.map_or(&[], |it| &it.records), &schema.name);
        let old_type = if rule.r#type.is_some() { self.type_of(&old.name)? } else { None };
        let is_filled = |name: &String| {
            rule.columns.contains_key(name) || rule.r#type.as_ref() == Some(name) || defaults.default_of(name).is_some()
        };
        let columns: Vec<_> = schema.columns.iter().filter(|it| it.id == *key || is_filled(&it.name)).collect();
        let classes = &mut self.gathered.classes;
        let class = classes.iter().position(|it| it.live.schema.name == schema.name).unwrap_or_else(|| {
            let common = columns.iter().map(|column| column.id).collect();
            classes.push(PlannedClass { live: target.clone(), common, is_whole: false });
            classes.len() - 1
        });
        let keys = (first..=i64::MAX).skip(self.gathered.triples.iter().filter(|it| it.class == class).count());
        for (id, new_key) in holders.iter().zip(keys.map(|key| key.to_string())) {
            let row = &self.nodes[*id].row;
            let row =
                if self.inputs.adaptation.new_keys { &self.with_mapped_columns(*id, &row.columns()) } else { row };
            let fields = columns.iter().map(|column| {
                let value = match rule.columns.get(&column.name) {
                    _ if column.id == *key => Some(new_key.clone()),
                    Some(from) => old.column_named(from).and_then(|from| text(from, row)),
                    None if rule.r#type.as_ref() == Some(&column.name) => old_type.clone(),
                    None => defaults.default_of(&column.name).map(str::to_owned),
                };
                (column.id, value.map(|value| parse(column, &value)))
            });
            let row = with_fields(&Row::default(), fields);
            let (key, key_text, origin) = (row.key(&plan)?, new_key.clone(), Origin::Owned);
            let new = self.push_triple(Triple {
                class,
                key,
                key_text,
                origin,
                wanted: Some(row),
                base: Base::Unknown,
                live: None,
            });
            self.depend(*id, Dependency::Owns, new);
            self.depend(*id, Dependency::Needs, new);
            self.link_extracted(*id, rule, &new_key);
        }
        Ok(())
    }

    fn link_extracted(&mut self, id: NodeId, rule: &ExtractedColumns, new_key: &str) {
        let class = Rc::clone(&self.nodes[id].class);
        let Some(at) = self.dependencies.records.get(id.0).copied().flatten() else { return };
        let is_resolved =
            |it: &Conflict| matches!(it, Conflict::NoColumn { column } if rule.columns.values().any(|it| it == column));
        self.gathered.seen.retain(|(record, conflict)| *record != at || !is_resolved(conflict));
        let reference = rule.reference.as_ref().and_then(|name| class.target()?.schema().column_named(name));
        if let Some((column, wanted)) =
            reference.zip(self.gathered.triples.get_mut(at).and_then(|it| it.wanted.as_mut()))
        {
            *wanted = with_fields(wanted, [(column.id, Some(parse(column, new_key)))]);
        }
    }
}
