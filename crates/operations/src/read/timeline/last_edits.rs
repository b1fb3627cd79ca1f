//! Treats the records of a product without a change log as one: each states when it was last edited, and by whom.

use strongroom_backup::snapshot::view::SnapshotView;
use strongroom_connector::row::key_columns;
use strongroom_core::profile::{ChangeRule, LogRule, Profile, RecordRule};
use strongroom_repository::store::DepotStore;

/// Adds a log rule for each class that has a `modified` rule.
pub(super) fn add_rules(profile: &mut Profile, view: &SnapshotView<'_, DepotStore>) {
    let mut rules = Vec::new();
    for schema in view.classes().map(|class| class.schema()) {
        let Some(modified) = RecordRule::of(&profile.records, &schema.name).modified else { continue };
        let (mut rule, mut log) = (RecordRule::default(), LogRule::default());
        log.id = key_columns(schema).iter().filter_map(|id| Some(schema.column(*id)?.name.clone())).collect();
        log.name = profile.facts(&schema.name).display;
        (rule.classes, rule.log) = (vec![schema.name.clone()], Some(log));
        rules.push(rule);
        let (class, user) = (schema.name.clone(), Some(modified.by));
        profile.changes.push(ChangeRule { class, time: modified.at, unit: None, user, what: Vec::new() });
    }
    profile.records.extend(rules);
}
