//! Plans what a server does to other records, by rules of its own, when a restore deletes one.
//!
//! If the request accepts such an effect, the affected record joins the plan, and so the safety copy. Otherwise the
//! deletion has a conflict, as with a foreign key.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use strongroom_connector::caveat::Caveat;
use strongroom_connector::live::{Checked, Effect, Hold, SideEffect};
use strongroom_connector::row::{Row, key_columns};
use strongroom_connector::source::Finding;
use strongroom_core::record::{ClassSchema, KeyPlan};

use super::conflict::Conflict;
use super::error::PartialError;
use super::plan::{Action, Base, Origin, Plan, Triple};
use super::planner::ChildFact;
use super::request::{Gathered, RestoreRequest};
use super::session::{CachedSession, RECORDS_MAX, too_much};

/// Keys that a finding lists.
const KEYS_MAX: usize = 10;

/// The side effects of a plan's deletions.
#[derive(Default)]
pub(super) struct Cascades {
    /// Every affected record.
    pub(super) children: Vec<ChildFact>,
    /// The positions of the records that were added to the plan, each with those of the deletions that affect it.
    causes: BTreeMap<usize, Vec<usize>>,
    /// The same for the records that an undo deletes anyway. A record that it keeps, keeps these parts.
    parts: BTreeMap<usize, Vec<usize>>,
    /// The positions of all deletions, in the order in which they were found.
    deleted: Vec<usize>,
    /// The positions of the deletions that the target can make only as a side effect, as long as none is known.
    impossible: BTreeSet<usize>,
    /// The positions of all records, by class and key.
    positions: HashMap<(usize, Vec<u8>), usize>,
}

impl Cascades {
    /// Follows the gathered deletions, level by level.
    pub(super) fn follow(
        session: &mut CachedSession<'_>,
        gathered: &mut Gathered,
        request: &dyn RestoreRequest,
    ) -> Result<Self, PartialError> {
        let (mut this, mut from) = (Self::default(), 0);
        for (at, triple) in
            gathered.triples.iter().enumerate().filter(|(_, it)| it.wanted.is_none() && it.live.is_some())
        {
            match gathered.classes.get(triple.class).and_then(|it| session.session.undeletable(&it.live.schema.name)) {
                Some(_) => this.impossible.extend([at]),
                None => this.deleted.push(at),
            }
        }
        while from < this.deleted.len() {
            let triples = this.deleted.iter().filter_map(|at| gathered.triples.get(*at));
            let rows: Vec<_> =
                triples.filter_map(|it| Some((&gathered.classes.get(it.class)?.live, it.live.as_ref()?))).collect();
            let mut effects = session.session.side_effects(&rows, from)?;
            if from == 0 && !effects.is_empty() {
                this.positions = gathered.triples.iter().map(|it| (it.class, it.key.clone())).zip(0..).collect();
            }
            from = this.deleted.len();
            effects.sort_by(|one, other| one.record.class.cmp(&other.record.class));
            for effects in effects.chunk_by(|one, other| one.record.class == other.record.class) {
                this.add_class(session, gathered, request, effects)?;
            }
            if gathered.triples.len() > RECORDS_MAX && !this.causes.is_empty() {
                return Err(too_much());
            }
        }
        this.leave_out_impossible(session, gathered);
        Ok(this)
    }

    fn leave_out_impossible(&self, session: &CachedSession<'_>, gathered: &mut Gathered) {
        for (number, name) in gathered.classes.iter().map(|class| &class.live.schema.name).enumerate() {
            let Some(reason) = session.session.undeletable(name) else { continue };
            let mut keys = Vec::new();
            for at in &self.impossible {
                if let Some(triple) = gathered.triples.get_mut(*at).filter(|it| it.class == number) {
                    triple.wanted.clone_from(&triple.live);
                    keys.push(triple.key_text.clone());
                }
            }
            let Some(first) = keys.chunks(KEYS_MAX).next() else { continue };
            let more =
                if keys.len() > KEYS_MAX { format!(" and {} more", keys.len() - KEYS_MAX) } else { String::new() };
            let message = format!("the deletion of {}{more}: {reason}", first.join("; "));
            gathered.findings.push(Caveat::LeftOut.finding(name, message));
        }
    }

    fn add_class(
        &mut self,
        session: &mut CachedSession<'_>,
        gathered: &mut Gathered,
        request: &dyn RestoreRequest,
        effects: &[SideEffect],
    ) -> Result<(), PartialError> {
        let Some(name) = effects.first().map(|it| &it.record.class) else { return Ok(()) };
        let live = session.class(name, request.schema(name))?;
        let Some((live, plan)) = live.as_ref().and_then(|live| Some((live, KeyPlan::new(&live.schema)?))) else {
            gathered.refusals.push(format!("{name}: a deletion would affect its records, and they can't be read"));
            return Ok(());
        };
        let (schema, class) = (&live.schema, gathered.class_number(live));
        let keys: Vec<_> = effects.iter().map(|it| it.record.values.clone()).collect();
        let found = session.find(live, key_columns(schema), &keys, Hold::Change)?;
        let (mut affected, ids) = (Vec::new(), session.session.id_map().remove(name).unwrap_or_default());
        for (side, row) in effects.iter().zip(found).filter_map(|(side, mut rows)| Some((side, rows.pop()?))) {
            let Some(&cause) = self.deleted.get(side.of) else { continue };
            affected.push((row.key(&plan)?, cause, &side.effect, row));
        }
        // The plan is made twice, and must not depend on the order of the server's answers.
        affected.sort_by(|one, other| (&one.0, one.1).cmp(&(&other.0, other.1)));
        for (key, cause, effect, row) in affected {
            let (key_text, known) = (row.key_text(schema), self.positions.get(&(class, key.clone())).copied());
            self.deleted.extend(known.filter(|at| *effect == Effect::Deletes && self.impossible.remove(at)));
            if known.is_none_or(|at| self.causes.contains_key(&at)) && !matches!(effect, Effect::Restricts(_)) {
                let option = request.option_for(effect);
                let note = Finding::note(name, explanation(effect, option));
                if !gathered.findings.contains(&note) {
                    gathered.findings.push(note);
                }
                if option.is_none() {
                    let at = known.unwrap_or_else(|| self.push(gathered, class, &key, &key_text, row));
                    self.causes.entry(at).or_default().push(cause);
                    self.apply(gathered, at, schema, effect);
                }
            }
            let is_deleted = |at: &usize| gathered.triples.get(*at).is_some_and(|it| it.wanted.is_none());
            if let Some(at) =
                known.filter(|at| !matches!(effect, Effect::Clears(_)) && !request.policy().remake && is_deleted(at))
            {
                self.parts.entry(at).or_default().push(cause);
            }
            let columns = match effect {
                Effect::Clears(column) | Effect::Restricts(column) => vec![column.clone()],
                Effect::Deletes => Vec::from_iter(known.and_then(|at| released_column(gathered, at, cause))),
            };
            let target_id = key_text.parse().ok().and_then(|id: i64| ids.pairs.get(&id));
            let key_text = target_id.map(|id| format!("{key_text} (id {id} in the target)")).unwrap_or(key_text);
            let (class, checked) = (name.clone(), Checked::AtEnd);
            self.children.push(ChildFact { record: cause, class, columns, checked, key, key_text });
        }
        Ok(())
    }

    /// Adds a record as it is, and returns its position.
    fn push(&mut self, gathered: &mut Gathered, class: usize, key: &[u8], key_text: &str, row: Row) -> usize {
        let (at, key, key_text, live) = (gathered.triples.len(), key.to_vec(), key_text.to_owned(), Some(row));
        self.positions.insert((class, key.clone()), at);
        let (origin, wanted, base) = (Origin::Relinked, live.clone(), Base::Known(live.clone()));
        gathered.triples.push(Triple { class, key, key_text, origin, wanted, base, live });
        at
    }

    fn apply(&mut self, gathered: &mut Gathered, at: usize, schema: &ClassSchema, effect: &Effect) {
        let Some(triple) = gathered.triples.get_mut(at) else { return };
        let Some(wanted) = triple.wanted.take() else { return };
        if let Effect::Clears(column) = effect {
            let cleared = schema.column_named(column).map(|column| column.id);
            triple.wanted = Some(wanted.only(|column| Some(column) != cleared));
        } else {
            triple.origin = Origin::Owned;
            self.deleted.push(at);
        }
    }

    /// The added records and the parts that a plan still writes although a deletion that affects them is skipped.
    pub(super) fn orphans(&self, plan: &Plan) -> Vec<(usize, Conflict)> {
        let orphan = |(at, causes): (&usize, &Vec<usize>)| {
            plan.records.get(*at).filter(|record| record.action.is_change())?;
            let skipped =
                causes.iter().filter_map(|at| plan.records.get(*at)).find(|it| it.action == Action::Skipped)?;
            Some((*at, Conflict::Orphan { of: Some(plan.name_of(&skipped.triple)) }))
        };
        // A part goes with any of its owners, and an owner that stays only for another part's sake keeps no more.
        let stays = |(_, owners): &(&usize, &Vec<usize>)| {
            let owners = || owners.iter().filter_map(|at| plan.records.get(*at));
            owners().all(|owner| owner.action == Action::Skipped)
                && owners().flat_map(|owner| &owner.conflicts).any(|it| !matches!(it, Conflict::Referred { .. }))
        };
        self.causes.iter().chain(self.parts.iter().filter(stays)).filter_map(orphan).collect()
    }
}

fn explanation(effect: &Effect, option: Option<&str>) -> String {
    let what = match effect {
        Effect::Clears(column) => format!("the server clears {column} where it refers to a deleted record"),
        _ => "the server deletes its records together with those that they depend on".to_owned(),
    };
    match option {
        Some(option) => format!("{what}. To allow that, add {option}"),
        None => format!("{what}. The plan and its undo include that"),
    }
}

/// The column from which the plan removes a record's reference to `cause`, so that the server no longer deletes it.
fn released_column(gathered: &Gathered, at: usize, cause: usize) -> Option<String> {
    let (triple, key) = (gathered.triples.get(at)?, &gathered.triples.get(cause)?.key_text);
    let (wanted, live) = (triple.wanted.as_ref()?, triple.live.as_ref()?);
    let has_key =
        |text: &str| text.split(|it: char| !it.is_alphanumeric() && !key.contains(it)).any(|word| word == key);
    let refers = |row: &Row, id| row.value(id).is_some_and(|it| has_key(&String::from_utf8_lossy(&it.bytes)));
    let columns = &gathered.classes.get(triple.class)?.live.schema.columns;
    columns.iter().find(|it| refers(live, it.id) && !refers(wanted, it.id)).map(|it| it.name.clone())
}
