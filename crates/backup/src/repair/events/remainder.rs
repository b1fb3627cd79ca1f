//! Describes what a restore or a revert takes from an interval, and what it leaves. Pure.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use strongroom_connector::caveat::Caveat;
use strongroom_connector::source::Finding;
use strongroom_model::text::{count, plural, quoted};

use super::bookkeeping::describes;
use super::choice::{Choice, Group};
use super::class_names::{is_type_name, may_hold_id};
use super::grouping::{Event, Events};
use super::interval::{Bookkeeping, Change, ChangeId, Fate, has_word};
use super::links::Basis;
use crate::repair::changeset::{ChangeSet, ClassChanges, overlaps};
use crate::snapshot::naming::is_log_name;
use crate::snapshot::row_merge::changed_fields;
use crate::snapshot::values::text;

/// The most events, fields or keys that one finding lists.
const LISTED_MAX: usize = 10;

/// How much of a change a plan takes back.
pub(crate) enum Written {
    Nothing,
    Fields(Vec<String>),
    All,
}

/// The changes of an interval that a plan leaves as they are.
#[derive(Default)]
pub struct Remainder {
    /// Their number, without bookkeeping.
    pub records: u64,
    /// One finding for each class, and the command that includes them.
    pub findings: Vec<Finding>,
}

/// Some changes of one class.
#[derive(Default)]
struct Counts<'a> {
    removed: u64,
    added: u64,
    fields: BTreeMap<&'a str, u64>,
}

impl<'a> Counts<'a> {
    fn add(&mut self, change: &Change, fields: &[&'a String]) {
        let rows = 1 + u64::from(change.delta.extra_copies);
        self.removed += rows * u64::from(change.fate == Fate::Removed);
        self.added += rows * u64::from(change.fate == Fate::Added);
        for field in fields {
            *self.fields.entry(field.as_str()).or_default() += 1;
        }
    }

    fn describe(&self) -> String {
        let whole = [(self.removed, "deleted"), (self.added, "added")].into_iter().filter(|it| it.0 > 0);
        let fields = self.fields.iter().map(|(field, it)| format!("{field} changed in {}", count(*it)));
        listed(whole.map(|(it, verb)| format!("{} {verb}", count(it))).chain(fields), ", ")
    }
}

fn listed(mut items: impl Iterator<Item = String>, separator: &str) -> String {
    let mut shown: Vec<String> = items.by_ref().take(LISTED_MAX).collect();
    shown.extend(Some(items.count()).filter(|it| *it > 0).map(|it| format!("and {} more", count(it as u64))));
    shown.join(separator)
}

impl Events {
    /// What a revert leaves. `command` reverts the whole interval, and takes further options.
    pub fn left_by(&self, set: &ChangeSet, choice: Option<&Choice>, command: &str) -> Remainder {
        let written = |change: &Change| {
            let Some(class) = set.classes.get(change.class.name()) else { return Written::Nothing };
            match class.records.get(&change.key).map(|it| it.before.as_ref().zip(it.after.as_ref())) {
                None => Written::Nothing,
                Some(Some((a, b))) if !change.delta.rows().eq([a, b]) => {
                    Written::Fields(changed_fields(&class.class.schema, a, b))
                }
                Some(_) => Written::All,
            }
        };
        let mut remainder = self.remainder(&written, command);
        if let Some(choice) = choice {
            remainder.findings.splice(..0, self.groups(choice));
        }
        remainder
    }

    /// Adds to `all` those changes of one part of a revert that [`Self::left_by`] looks up. The others need no memory.
    #[doc(hidden)]
    pub fn keep_known(&self, all: &mut Option<ChangeSet>, part: &ChangeSet) {
        let all = all.get_or_insert_with(|| ChangeSet::new(part.purpose));
        for (name, changes) in &part.classes {
            let known = changes.records.iter().filter(|(key, _)| self.interval.find(name, key).is_some());
            let class = all.classes.entry(name.clone()).or_insert_with(|| ClassChanges::new(changes.class.clone()));
            class.records.extend(known.map(|(key, delta)| (key.clone(), delta.clone())));
        }
    }

    pub(crate) fn remainder(&self, written: &dyn Fn(&Change) -> Written, command: &str) -> Remainder {
        let (mut taken, mut left) = (BTreeSet::new(), Vec::new());
        for (id, change) in self.interval.ids().map(|id| (id, &self[id])).filter(|it| it.1.fate != Fate::Touched) {
            let mut fields: Vec<&String> = change.fields.iter().collect();
            let is_moot = self.interval.undone.contains(&id);
            match written(change) {
                Written::Nothing if is_moot => {}
                Written::Nothing => left.push((id, fields)),
                Written::All => taken.extend([id]),
                Written::Fields(own) => {
                    taken.insert(id);
                    fields.retain(|field| !own.iter().any(|it| overlaps(it, field)));
                    left.extend((!fields.is_empty()).then_some((id, fields)));
                }
            }
        }
        left.retain(|(id, _)| {
            let mut linked = self.parents(*id).map(|it| it.parent).chain(self.children(*id).map(|it| it.child));
            !self[*id].is_later() || linked.any(|it| taken.contains(&it))
        });
        let begun: HashSet<ChangeId> = taken.iter().filter_map(|id| Some(self.event_of(*id)?.root)).collect();
        let (mut remainder, mut classes) = (Remainder::default(), BTreeMap::<_, Counts<'_>>::new());
        for (id, fields) in &left {
            let (change, root) = (&self[*id], self.event_of(*id).map(|it| it.root).filter(|it| begun.contains(it)));
            classes.entry((change.bookkeeping, root.is_none(), change.class.name())).or_default().add(change, fields);
            remainder.records += u64::from(change.bookkeeping.is_none());
        }
        let findings = &mut remainder.findings;
        findings.extend(self.inferred(&taken));
        for ((bookkeeping, is_unconnected, class), counts) in classes {
            let counts = counts.describe();
            findings.push(match bookkeeping {
                Some(Bookkeeping::Counter) => Caveat::LeftAlone.note(class, format!("{counts} (counters of keys)")),
                Some(Bookkeeping::Later) => Caveat::LeftAlone
                    .finding(class, format!("{counts} in a later interval (connected to the written records)")),
                Some(_) => Caveat::LeftAlone.note(class, format!("{counts} (the application's bookkeeping)")),
                None if is_unconnected => Caveat::LeftAlone.note(class, counts),
                None => Caveat::LeftAlone.finding(class, format!("{counts} (connected to the written records)")),
            });
        }
        findings.extend(self.pending_orders(&taken, command));
        let unread = self.interval.unread.iter().map(|it| (it, "it has too many changes to be grouped"));
        for (class, why) in
            unread.chain(self.interval.incomparable.iter().map(|it| (it, "its records can't be compared")))
        {
            findings.push(Caveat::LeftAlone.finding(class, format!("any changes that the plan lacks; {why}")));
        }
        if remainder.records > 0 {
            let records = plural(remainder.records, "changed record", "changed records");
            let message =
                format!("{records}, good work too. To include them all, or with --class some of them: {command}");
            findings.push(Caveat::LeftAlone.note("same interval", message));
        }
        remainder
    }

    /// The inferred references between the changes that are taken back.
    fn inferred(&self, taken: &BTreeSet<ChangeId>) -> Vec<Finding> {
        let mut counts: BTreeMap<_, u64> = BTreeMap::new();
        for link in self.links.iter().filter(|it| it.basis == Basis::Inferred) {
            let column = link.columns.last().and_then(|id| self[link.child].schema().column(*id));
            if let Some(column) = column.filter(|_| taken.contains(&link.child) && taken.contains(&link.parent)) {
                let (child, parent, _) = link.kind(&self.interval);
                *counts.entry((child, column.name.as_str(), parent)).or_default() += 1;
            }
        }
        let note = |((child, column, parent), it): ((&str, &str, &str), u64)| {
            Finding::note(child, format!("inferred: {column} refers to {parent} ({})", plural(it, "link", "links")))
        };
        counts.into_iter().map(note).collect()
    }

    /// The new entries of queues that refer to records which come back.
    fn pending_orders(&self, taken: &BTreeSet<ChangeId>, command: &str) -> Vec<Finding> {
        let logs = self.links.iter().filter(|it| {
            self[it.child].bookkeeping == Some(Bookkeeping::Log) && describes(&self[it.child], &self[it.parent])
        });
        let logs: HashSet<&str> = logs.map(|it| self[it.child].class.name()).collect();
        let is_queue = |name: &str| !is_log_name(name) && !logs.contains(name) || has_word(name, &["queue"]);
        let mut orders: BTreeMap<&str, BTreeSet<ChangeId>> = BTreeMap::new();
        for link in self.links.iter().filter(|it| taken.contains(&it.parent) && !taken.contains(&it.child)) {
            let (child, name) = (&self[link.child], self[link.child].class.name());
            if link.is_mention(&self.interval)
                && self[link.parent].fate == Fate::Removed
                && child.bookkeeping != Some(Bookkeeping::Profiled)
                && is_queue(name)
            {
                orders.entry(name).or_default().insert(link.child);
            }
        }
        // The type beside an order's id may name no class.
        let restored = taken.iter().map(|id| &self[*id]).filter(|it| it.fate == Fate::Removed && it.name().is_some());
        let keys: HashSet<String> = restored.flat_map(Change::identifiers).collect();
        for (id, change) in self.interval.ids().map(|id| (id, &self[id])).filter(|it| it.1.fate == Fate::Added) {
            let (columns, name) = (&change.schema().columns, change.class.name());
            let mut ids = columns.iter().filter(|it| may_hold_id(&it.name) && !change.class.identifiers.contains(it));
            if change.bookkeeping != Some(Bookkeeping::Profiled)
                && change.schema().references.is_empty()
                && is_queue(name)
                && !taken.contains(&id)
                && self.parents(id).all(|it| self[it.parent].fate != Fate::Removed)
                && (change.bookkeeping.is_some() || change.class.records == 0)
                && columns.iter().any(|it| is_type_name(&it.name))
                && ids.any(|it| text(it, &change.row).is_some_and(|it| keys.contains(&it)))
            {
                orders.entry(name).or_default().insert(id);
            }
        }
        let finding = |(class, ids): (&str, BTreeSet<ChangeId>)| {
            let (rows, keys) =
                (plural(ids.len() as u64, "row", "rows"), listed(ids.iter().map(|it| self.selector(*it)), ", "));
            let message = format!(
                "{rows} that the deletion added for the restored records ({keys}). If they are pending orders to purge \
                 these, cancel them. To delete all new rows of this class: {command} --class {} --only added",
                quoted(class)
            );
            Caveat::LeftAlone.finding(class, message)
        };
        orders.into_iter().map(finding).collect()
    }

    /// The three groups of a plan.
    fn groups(&self, choice: &Choice) -> Vec<Finding> {
        let names = |is_wanted: &dyn Fn(&Event) -> bool| {
            let events = self.all().iter().filter(|it| is_wanted(it));
            listed(events.map(|it| format!("{} ({})", self.title(it), self.selector(it.root))), "; ")
        };
        let mut connected: BTreeMap<&str, Counts<'_>> = BTreeMap::new();
        for (id, chosen) in &choice.changes {
            let suspect = choice.suspect.get(id);
            let is_further =
                |it: &&String| chosen.contains(it) && !suspect.into_iter().flatten().any(|own| overlaps(own, it));
            let fields: Vec<&String> = self[*id].fields.iter().filter(is_further).collect();
            if suspect.is_none() || !fields.is_empty() {
                connected.entry(self[*id].class.name()).or_default().add(&self[*id], &fields);
            }
        }
        let connected = listed(connected.iter().map(|(class, it)| format!("{class}: {}", it.describe())), "; ");
        let of_group = |group| names(&|it| choice.group_of(it) == group);
        let groups = [
            ("suspect events", of_group(Group::Suspect), ". --except-event CLASS:KEY leaves one out"),
            ("other selected events", of_group(Group::Connected), ""),
            ("connected changes", connected, ""),
            ("events left alone", of_group(Group::LeftAlone), ". --event CLASS:KEY includes one"),
        ];
        let groups = groups.into_iter().filter(|it| !it.1.is_empty());
        let mut findings: Vec<Finding> = groups.map(|(name, list, next)| Finding::note(name, list + next)).collect();
        let is_outlier = |id: &ChangeId| choice.outliers.contains(id) && !choice.changes.contains_key(id);
        let outliers = names(&|it| it.members.iter().any(is_outlier));
        let message = format!("{outliers}. The finding counts these too, but they seem to have another cause");
        findings.extend((!outliers.is_empty()).then(|| Caveat::LeftAlone.finding("similar changes", message)));
        findings
    }
}
