//! Checks foreign keys that the engine does not enforce, as in SQLite.
//!
//! Such a reference may have been broken all along. A restore or undo may leave it so, but must not break another.

use std::collections::BTreeSet;

use strongroom_connector::live::Checked;

use super::conflict::Conflict;
use super::error::PartialError;
use super::plan::{Action, Plan, Triple};
use super::planner::{ChildFact, Facts};
use super::request::{Gathered, RestoreRequest};
use super::session::CachedSession;
use super::target_state::learn;

fn name(referrer: &ChildFact) -> String {
    format!("{}:{}", referrer.class, referrer.key_text)
}

/// The records that already refer to those that a plan creates. `None` if that is not known.
pub(super) fn dangling_referrers(
    session: &mut CachedSession<'_>,
    plan: &Plan,
    request: &dyn RestoreRequest,
) -> Result<Option<BTreeSet<String>>, PartialError> {
    let referrer = plan.classes.iter().flat_map(|class| &class.live.referrers).next();
    let Some(referrer) = referrer.filter(|_| session.session.is_atomic()) else { return Ok(None) };
    let class = session.class(&referrer.class, request.schema(&referrer.class))?;
    if class.is_none_or(|class| class.references.iter().any(|it| it.checked != Checked::Never)) {
        return Ok(None);
    }
    let created = plan.records.iter().filter(|record| record.action == Action::Create).map(|record| &record.triple);
    let deletions: Vec<_> = created.map(|it| Triple { wanted: None, live: it.wanted.clone(), ..it.clone() }).collect();
    match learn(session, &plan.classes, &deletions, request.policy(), request) {
        Err(PartialError::TooMuch { .. }) => Ok(None),
        facts => Ok(Some(facts?.children.iter().map(name).collect())),
    }
}

/// Makes conflicts of the references that were made after the restore that is undone, and of those that the user typed.
pub(super) fn enforce(facts: &mut Facts, gathered: &Gathered, request: &dyn RestoreRequest) {
    if let Some(earlier) = request.context().dangling {
        for child in facts.children.iter_mut().filter(|it| it.checked == Checked::Never && !earlier.contains(&name(it)))
        {
            child.checked = Checked::AtEnd;
        }
    }
    let typed = facts.parents.iter().filter(|it| it.found.is_none() && !it.in_snapshot).filter_map(|fact| {
        let live = &gathered.classes.get(gathered.triples.get(fact.record)?.class)?.live;
        let reference = live.references.get(fact.reference)?;
        let mut columns = reference.columns.iter().filter_map(|id| live.schema.column(*id));
        columns.find(|column| request.is_user_value(&live.schema.name, &column.name))?;
        let (reference, class, values) = (reference.name.clone(), reference.class.clone(), fact.values_text.clone());
        Some((fact.record, Conflict::MissingParent { reference, class, values, in_snapshot: false }))
    });
    facts.seen.extend(typed);
}
