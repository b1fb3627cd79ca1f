//! A restore from a snapshot: resolves the request to records in three states, wanted, live and base.
//!
//! The wanted state comes from the snapshot, the live state from the target, and their common base from the source's
//! newest snapshot.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, HashMap};

use strongroom_connector::assigned_ids::IdMap;
use strongroom_connector::live::{Effect, LiveReference};
use strongroom_connector::row::{Row, Value, key_columns};
use strongroom_connector::source::{Finding, SourceError};
use strongroom_core::error::Code;
use strongroom_core::graph::Target;
use strongroom_core::graph::rules::ReferenceRules;
use strongroom_core::profile::{Profile, RecordRule, Role};
use strongroom_core::record::ClassSchema;

use super::assigned_ids::{add_namesakes, add_relinks, recreated, with_snapshot};
use super::error::PartialError;
use super::full_class::compare_class;
use super::options::{Adaptation, ColumnOfClass, LaterSnapshots};
use super::orphans::Dependencies;
use super::paths::Paths;
use super::plan::{PlannedClass, Policy};
use super::related::{Related, Undeclared, Written};
use super::request::{Asked, Gathered, Known, RestoreContext, RestoreRequest, overwrite_option};
use super::selection::{Erasures, Inputs, Selection};
use super::session::CachedSession;
use super::snapshot::{KeyedRows, Rows, SnapshotRows};
use super::undrop::Undrop;
use super::unique_rules::duplicates;
use crate::repair::changeset::{ChangeFilter, ChangeSet, overlaps};
use crate::repair::events::{Events, Remainder};
use crate::snapshot::entity::{Entities, EntityLinks};
use crate::snapshot::erasure::Eraser;
use crate::snapshot::profile::{OmittedColumns, rebuild_steps_of};
use crate::snapshot::view::{ObjectStore, SnapshotView};

/// Records of a snapshot.
pub struct FromSnapshot<'a, S: ObjectStore>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    rows: SnapshotRows<'a, S>,
    related: Related,
    newest: Option<SnapshotRows<'a, S>>,
    later: Option<&'a dyn LaterSnapshots>,
    erasures: Option<Erasures<'a>>,
    profile: Option<&'a Profile>,
    entities: EntityLinks,
    context: RestoreContext,
    asked: Asked,
    adaptation: Adaptation,
    changes: Option<&'a ChangeSet>,
    events: Option<(&'a Events, &'a str)>,
    records_left: Cell<u64>,
    filter: ChangeFilter,
    findings: Vec<Finding>,
    policy: Policy,
    is_target_empty: bool,
    has_default_policy: bool,
    /// The first new key of each class. It is chosen once, because a trial may advance the target's counters.
    first_keys: RefCell<HashMap<String, i64>>,
}

impl<'a, S: ObjectStore> FromSnapshot<'a, S>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    /// Records of a snapshot. `newest` is the source's newest one, if that is another; `rules` say what is known of
    /// references beside those that the source declares.
    pub fn new(
        view: &'a SnapshotView<'a, S>,
        newest: Option<&'a SnapshotView<'a, S>>,
        rules: &ReferenceRules,
        asked: Asked,
        policy: Policy,
    ) -> Result<Self, PartialError> {
        let rows = SnapshotRows::new(view);
        Ok(Self {
            related: Related::new(&rows, rules)?,
            rows,
            newest: newest.map(SnapshotRows::new),
            later: None,
            erasures: None,
            changes: None,
            events: None,
            records_left: Cell::default(),
            findings: Vec::new(),
            filter: ChangeFilter::default(),
            profile: None,
            entities: EntityLinks::default(),
            context: RestoreContext::default(),
            asked,
            adaptation: Adaptation::default(),
            is_target_empty: false,
            has_default_policy: false,
            first_keys: RefCell::default(),
            policy,
        })
    }

    /// Applies a profile's entities and record rules.
    pub fn with_profile(self, profile: Option<&'a Profile>) -> Result<Self, PartialError> {
        let (view, Some(known)) = (self.rows.view, profile) else { return Ok(self) };
        let derived = view.classes().map(|class| class.name()).filter(|name| known.facts(name).role == Role::Derived);
        let context = RestoreContext {
            rules: known.records.clone(),
            derived_classes: derived.map(str::to_owned).collect(),
            rebuild_steps: rebuild_steps_of(view)?,
            secrets: known.classes.iter().filter_map(|(name, it)| Some((name.clone(), it.secret.clone()?))).collect(),
            ..RestoreContext::default()
        };
        Ok(Self { profile, entities: Entities::new(view, profile).into_links(), context, ..self })
    }

    /// Re-creates dropped tables and columns. Call it after `with_profile`.
    #[doc(hidden)]
    #[must_use]
    pub fn with_undrop(mut self, undrop: Option<Undrop>) -> Self {
        self.context.undrop = undrop;
        self
    }

    /// Adapts the records to the target.
    #[must_use]
    pub fn with_adaptation(self, adaptation: Adaptation) -> Self {
        Self { adaptation, ..self }
    }

    /// Reverts or reapplies changes whose wanted values are in this snapshot's schemas. Call it after `with_profile`.
    /// If `new` got a second snapshot, its values in the target count as rolled back, and not as later edits.
    #[must_use]
    pub fn with_changes(mut self, changes: &'a ChangeSet) -> Self {
        for class in changes.classes.values().map(|it| &it.class) {
            self.rows.added.push(&class.schema);
            // A trigger may set a modification time while the record is written.
            let mut rule = RecordRule::of(&[], &class.schema.name);
            rule.derived.clone_from(&class.rule.stamps);
            self.context.rules.push(rule);
        }
        Self { changes: Some(changes), ..self }
    }

    /// Limits the named classes and records to those that meet a filter's conditions, and to its fields.
    #[must_use]
    pub fn with_filter(self, filter: ChangeFilter) -> Self {
        Self { filter, ..self }
    }

    /// Uses the events after the snapshot to complete deleted records, and reports the rest. `command` reverts them all.
    #[doc(hidden)]
    #[must_use]
    pub fn with_events(self, events: &'a Events, command: &'a str) -> Self {
        Self { events: Some((events, command)), ..self }
    }

    /// Reports what a revert leaves of its interval.
    #[doc(hidden)]
    #[must_use]
    pub fn with_remainder(mut self, remainder: Remainder) -> Self {
        self.findings.extend(remainder.findings);
        self.records_left.set(remainder.records);
        self
    }

    /// Adds a finding about the snapshot to the plan.
    #[must_use]
    pub fn with_finding(mut self, finding: Option<Finding>) -> Self {
        self.findings.extend(finding);
        self
    }

    /// Names the restores that the same command has committed, so that one undo takes back all.
    #[doc(hidden)]
    #[must_use]
    pub fn with_earlier(mut self, restores: &[strongroom_core::id::RestoreId]) -> Self {
        self.context.earlier = restores.to_vec();
        self
    }

    /// Says whether the policy is only a default. A namesake then stops the restore instead of being overwritten.
    #[must_use]
    pub fn with_default_policy(self, has_default_policy: bool) -> Self {
        Self { has_default_policy, ..self }
    }

    /// Leaves the erased columns of the people whom the target still has as they are. `sequence` is the snapshot's.
    #[must_use]
    pub fn with_erasures(self, eraser: Option<&'a Eraser>, sequence: u64) -> Self {
        Self { erasures: eraser.map(|eraser| Erasures { eraser, sequence }), ..self }
    }

    /// Uses later snapshots as evidence of reused keys.
    #[must_use]
    pub fn with_later(self, later: &'a dyn LaterSnapshots) -> Self {
        Self { later: Some(later), ..self }
    }

    /// For a target without records, which has no cleared references. The snapshot is then not searched for referrers,
    /// unless they are restored as parts.
    #[must_use]
    pub fn into_empty_target(self) -> Self {
        Self { is_target_empty: true, ..self }
    }

    /// The adaptation that also ignores the columns which the snapshot omits, so that the target keeps its values. It fails
    /// if one of them was selected as a field.
    fn without_omitted_columns(&self) -> Result<Adaptation, SourceError> {
        let mut adaptation = self.adaptation.clone();
        for (class, column) in OmittedColumns::of(self.rows.view.body()).columns() {
            adaptation.ignored.push(ColumnOfClass { class: class.to_owned(), column: column.to_owned() });
            if self.filter.of(class).is_some_and(|it| it.fields.iter().any(|field| overlaps(field, column))) {
                let message = "the profile omitted its values from the snapshot";
                let next = "Leave this field out, or use a snapshot that was taken without the profile's `omit` rule.";
                return Err(SourceError::engine(Code::Usage, format!("{class}.{column}"), message).advise(next));
            }
        }
        Ok(adaptation)
    }

    /// The rows of the single records that were named, by class.
    fn named_rows(&self) -> Result<BTreeMap<&str, KeyedRows>, PartialError> {
        let mut named: BTreeMap<&str, KeyedRows> = BTreeMap::new();
        let keyed = |class: &str, key: &Vec<u8>| self.rows.row(class, key).map(|row| Some((key.clone(), row?)));
        for record in &self.asked.records {
            let found = record.keys.iter().find_map(|key| keyed(&record.class, key).transpose());
            let missing = || PartialError::NoRecord { record: format!("{}:{}", record.class, record.text) };
            named.entry(&record.class).or_default().extend([found.ok_or_else(missing)??]);
        }
        for (class, key) in &self.asked.parts {
            named.entry(class).or_default().extend(keyed(class, key)?);
        }
        Ok(named)
    }

    /// Refuses values and exclusions for columns that don't exist, or that are keys.
    fn check_adaptation(&self, session: &mut CachedSession<'_>) -> Result<(), PartialError> {
        let values = self.adaptation.values.iter().map(|(name, _)| (name, true));
        for (name, is_in_target) in values.chain(self.adaptation.ignored.iter().map(|name| (name, false))) {
            let snapshot = self.rows.schema(&name.class);
            let live = session.class(&name.class, snapshot)?;
            let schema = if is_in_target { live.as_ref().map(|live| &live.schema) } else { snapshot };
            let columns = schema.iter().flat_map(|it| it.columns.iter().filter(|c| !key_columns(it).contains(&c.id)));
            let known: Vec<String> = columns.map(|column| column.name.clone()).collect();
            if !known.iter().any(|it| it.eq_ignore_ascii_case(&name.column)) {
                let side = if is_in_target { "target" } else { "snapshot" };
                return Err(PartialError::NoColumn { column: format!("{}.{}", name.class, name.column), side, known });
            }
        }
        Ok(())
    }

    /// Adds the records of a class that differ from the target's.
    fn add_class(&self, selection: &mut Selection<'_, '_>, name: &str) -> Result<(), PartialError> {
        let class = selection.class(name)?;
        let (Some(number), Some(table)) = (selection.plan_class(&class), class.target()) else { return Ok(()) };
        if self.rows.schema(name).is_some_and(ClassSchema::is_keyless) {
            return selection.add_keyless_class(&class);
        }
        // The digests differ wherever either side has a value in a converted column.
        let converted = table.map.converted.iter().flat_map(|(from, to)| [from.id, to.id]);
        let mut common: Vec<_> = table.map.same.iter().copied().chain(converted).collect();
        let filter = self.filter.of(name).unwrap_or_default();
        let schema = &table.planned.live.schema;
        if let Some(snapshot) = self.rows.schema(name).filter(|_| !filter.fields.is_empty()) {
            let is_selected = |name: &str| filter.fields.iter().any(|field| overlaps(field, name));
            common.retain(|id| snapshot.column(*id).is_none_or(|it| is_selected(&it.name)));
        }
        let compared = PlannedClass { common, ..table.planned.clone() };
        let has_same_keys = self.rows.schema(name).is_some_and(|it| it.key == compared.live.schema.key);
        if !has_same_keys && self.asked.delete_extra {
            let refusal = format!("{name}: the type of its key has changed, so extra records can't be identified");
            selection.gathered.refusals.push(refusal);
        }
        let mut wanted = None;
        if has_same_keys && !self.adaptation.new_keys {
            let mut compared = compare_class(selection.session, &self.rows, &compared, self.asked.delete_extra)?;
            if !filter.conditions.is_empty() {
                compared.deletes.retain(|row| filter.matches(&[(schema, row)]));
                (compared.extra, compared.unchanged) = (0, 0);
            }
            selection.gathered.extra += if self.asked.delete_extra { 0 } else { compared.extra };
            selection.add_deletions(&class, compared.deletes);
            if table.map.replaced.is_empty() {
                selection.gathered.unchanged.insert(number, compared.unchanged);
                wanted = Some(compared.wanted);
            }
        }
        selection.add_named(name, wanted.map_or_else(|| self.rows.select(name, &|_| true), Ok)?)
    }
}

impl<S: ObjectStore> Known for FromSnapshot<'_, S>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    fn schema(&self, class: &str) -> Option<&ClassSchema> {
        self.rows.schema(class)
    }

    fn find(
        &self,
        from: &ClassSchema,
        reference: &LiveReference,
        values: &[Vec<Value>],
    ) -> Result<Vec<Option<Row>>, PartialError> {
        let targets = values.iter().map(|values| self.rows.target_of(from, reference, values));
        let targets: Vec<Option<Target>> = targets.collect::<Result<_, _>>()?;
        let found = self.rows.targets(&targets.iter().flatten().cloned().collect())?;
        let row = |target: Option<Target>| found.get(&target?)?.first().map(|(_, row)| row.clone());
        Ok(targets.into_iter().map(row).collect())
    }

    fn undeclared(&self, records: &[Written<'_>]) -> Result<Vec<Vec<Undeclared>>, PartialError> {
        // Mapped references hold the target's keys, and were checked when they were mapped.
        if self.adaptation.new_keys {
            return Ok(vec![Vec::new(); records.len()]);
        }
        self.related.undeclared(&self.rows, records)
    }

    fn names_of_types(&self, class: &str) -> Vec<String> {
        if self.adaptation.new_keys { Vec::new() } else { self.related.names_of_types(class) }
    }
}

impl<S: ObjectStore> RestoreRequest for FromSnapshot<'_, S>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    fn whole(&self) -> Vec<&str> {
        self.asked.classes.iter().map(String::as_str).collect()
    }

    fn records_left(&self) -> u64 {
        self.records_left.get()
    }

    fn policy(&self) -> Policy {
        self.policy
    }

    fn option_for(&self, effect: &Effect) -> Option<&'static str> {
        if self.changes.is_some() {
            return overwrite_option(self.policy);
        }
        (*effect == Effect::Deletes && !self.asked.with_owned).then_some("--with-owned")
    }

    fn gather(&self, session: &mut CachedSession<'_>) -> Result<Gathered, PartialError> {
        Ok(self.select(session)?.0)
    }

    fn select(&self, session: &mut CachedSession<'_>) -> Result<(Gathered, Dependencies), PartialError> {
        session.session.use_class_names(&self.rows.view.classes().map(|class| class.name()).collect::<Vec<_>>());
        let named = self.named_rows()?;
        let classes = self.whole().into_iter().chain(named.keys().copied());
        let classes = classes.chain(self.changes.into_iter().flat_map(|it| it.classes.keys().map(String::as_str)));
        let schemas: BTreeMap<_, _> = classes.map(|name| (name, self.rows.schema(name))).collect();
        session.describe(&Vec::from_iter(schemas))?;
        self.check_adaptation(session)?;
        with_snapshot(self.rows.view, |stored| session.session.match_ids(stored, &IdMap::new()))?;
        let Self { rows, related, entities, asked, first_keys, filter, .. } = self;
        let adaptation = self.without_omitted_columns()?;
        let (newest, later) = (self.newest.as_ref().map(|it| it as &dyn Rows), self.later);
        let Self { profile, policy, is_target_empty, changes, .. } = *self;
        let inputs = Inputs {
            rows,
            newest,
            later,
            erasures: self.erasures,
            related,
            entities,
            profile,
            asked,
            adaptation: &adaptation,
            first_keys,
            changes,
            filter,
            events: self.events,
            records_left: &self.records_left,
            policy,
            is_target_empty,
            has_default_policy: self.has_default_policy,
        };
        let mut selection = Selection::new(inputs, session);
        for name in asked.classes.iter().filter(|name| rows.schema(name).is_some()) {
            self.add_class(&mut selection, name)?;
        }
        for (name, rows) in named {
            let class = selection.class(name)?;
            selection.plan_class(&class);
            selection.add_named(name, rows)?;
        }
        selection.add_changes()?;
        let (mut gathered, dependencies) = selection.finish()?;
        let recreated = recreated(&session.session.id_map(), &gathered);
        if !recreated.is_empty() {
            let relinks = with_snapshot(rows.view, |stored| session.session.relinks(stored, &recreated, session.ids))?;
            add_relinks(session, &mut gathered, self, relinks)?;
        }
        add_namesakes(session, &mut gathered, self.has_default_policy)?;
        let mut paths = Paths::new(session, rows);
        paths.fill_copied(&mut gathered, &self.context.rules)?;
        let duplicates = duplicates(&mut paths, &gathered, &self.context.rules)?;
        let cycles = paths.own_ancestors(&gathered)?;
        gathered.seen.extend(duplicates.into_iter().chain(cycles));
        gathered.findings.extend(self.findings.iter().cloned());
        Ok((gathered, dependencies))
    }

    fn context(&self) -> RestoreContext {
        self.context.clone()
    }

    fn is_user_value(&self, class: &str, column: &str) -> bool {
        self.adaptation.values.iter().any(|(it, _)| it.class == class && it.column.eq_ignore_ascii_case(column))
    }
}
