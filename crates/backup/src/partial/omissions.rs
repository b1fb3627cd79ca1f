//! Reports the owned records that a restore of deleted records leaves out.

use std::collections::HashSet;

use strongroom_connector::source::Finding;

use super::error::PartialError;
use super::plan::{Action, Origin, Plan};
use super::related::Related;
use super::snapshot::SnapshotRows;
use crate::view::ObjectStore;

/// Counting owned records reads their whole class. Larger classes are only named, so that a record restore stays fast.
const COUNTED_RECORDS_MAX: u64 = 100_000;

/// A warning that lists what the re-created records of a plan own in the snapshot, if they own anything.
pub(super) fn owned_left_out<S: ObjectStore>(
    rows: &SnapshotRows<'_, S>,
    related: &Related,
    plan: &Plan,
) -> Result<Option<Finding>, PartialError>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    let class_name = |triple| plan.class_of(triple).map_or("", |class| class.live.schema.name.as_str());
    let created = plan.records.iter().filter(|it| it.action == Action::Create && it.triple.origin == Origin::Asked);
    let single = created.filter(|it| plan.class_of(&it.triple).is_some_and(|class| !class.is_whole));
    let owners = single.filter_map(|it| Some((class_name(&it.triple), it.triple.wanted.as_ref()?)));
    let mut wanted = related.owner_references(owners)?;
    wanted.retain(|name, _| !plan.classes.iter().any(|class| class.is_whole && class.live.schema.name == *name));
    let is_large = |name: &&String| rows.class(name).is_some_and(|class| class.entry().records > COUNTED_RECORDS_MAX);
    let large: Vec<String> = wanted.keys().filter(is_large).cloned().collect();
    wanted.retain(|name, _| !large.contains(name));

    let planned: HashSet<(&str, &[u8])> =
        plan.records.iter().map(|it| (class_name(&it.triple), it.triple.key.as_slice())).collect();
    let mut parts = Vec::new();
    for (class, owned) in rows.holding(&wanted)? {
        let count = owned.keys().filter(|key| !planned.contains(&(class.as_str(), key.as_slice()))).count();
        parts.extend((count > 0).then(|| format!("{count} in {class}")));
    }
    parts.extend(large.iter().map(|class| format!("any in {class}")));
    let message = format!("not restored: {}. Add --with-owned to restore them too", parts.join(", "));
    Ok((!parts.is_empty()).then(|| Finding::warning("owned records", message)))
}
