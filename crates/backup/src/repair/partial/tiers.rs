//! Decides which classes a restore by tier leaves for later.

use std::collections::BTreeSet;

use strongroom_core::graph::{Kind, ReferenceGraph, Target};
use strongroom_core::profile::{Profile, Scope, Tier, unqualified};

use super::eligibility::BOOKKEEPING;
use super::error::PartialError;
use crate::snapshot::integrity::snapshot_graph;
use crate::snapshot::view::{ClassView, ObjectStore, SnapshotView, ViewError};

/// The classes with records that are in a later tier, that no other restored class refers to, and that a partial restore
/// can add. `deferrable` are the classes for which the engine allows that.
pub fn deferred_classes<S: ObjectStore>(
    view: &SnapshotView<'_, S>,
    profile: &Profile,
    deferrable: &[String],
    tier: Tier,
) -> Result<BTreeSet<String>, PartialError>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    let scope =
        profile.recognise(view.body().classes.iter().map(|it| it.name.as_str())).unwrap_or_else(Scope::everywhere);
    let can_wait = |class: &ClassView<'_, S>| {
        let name = &class.schema().name;
        let own = if scope.has(name) { profile.facts(name).tier } else { Tier::Second };
        own > tier
            && deferrable.contains(name)
            && !class.schema().is_keyless()
            && !BOOKKEEPING.contains(&unqualified(name))
    };
    let (later, mut pending): (Vec<_>, Vec<_>) = view.classes().filter(|it| it.entry().records > 0).partition(can_wait);
    let mut deferred: BTreeSet<String> = later.iter().map(|class| class.name().to_owned()).collect();
    let graph = snapshot_graph(view, &profile.references)?;
    while let Some(class) = pending.pop().filter(|_| !deferred.is_empty()) {
        for name in referenced_classes(&class, &graph)? {
            if deferred.remove(&name) {
                pending.push(view.class(&name)?);
            }
        }
    }
    Ok(deferred)
}

/// The targets of a class's foreign keys, and the classes to which its records have undeclared references.
fn referenced_classes<S: ObjectStore>(
    class: &ClassView<'_, S>,
    graph: &ReferenceGraph,
) -> Result<BTreeSet<String>, ViewError>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    let mut found: BTreeSet<String> = class.schema().references.iter().map(|it| it.class.clone()).collect();
    let plan = graph.plan(class.name()).filter(|plan| !plan.may_dangle());
    if plan.is_some_and(|plan| plan.references().iter().any(|it| it.kind != Kind::Declared)) {
        let any_class =
            || graph.plans().iter().filter_map(|it| it.schema().text_key().map(|_| it.schema().name.clone()));
        let references =
            |record: &[u8]| Ok(Some(graph.references(class.name(), record, &class.large_values(record)?)?));
        class.scan(references, |references| {
            for reference in references {
                match reference.target {
                    Target::Record(record) => found.extend([record.class]),
                    Target::Unique { class, .. } => found.extend([class]),
                    Target::AnyClass(_) => found.extend(any_class()),
                    Target::NoClass { .. } | Target::Half => {}
                }
            }
        })?;
    }
    Ok(found)
}
