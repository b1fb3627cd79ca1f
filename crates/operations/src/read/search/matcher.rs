//! Chooses the classes that a search reads, and matches their records against its text.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock, PoisonError, RwLock};

use strongroom_backup::snapshot::entity::{Entities, EntityName};
use strongroom_backup::snapshot::identity::{Identity, Likeness};
use strongroom_backup::snapshot::masking::rules_of;
use strongroom_backup::snapshot::names::{NameColumns, Needle, Rank, column_text, is_log, is_soft_deleted};
use strongroom_backup::snapshot::profile::current_profile_of;
use strongroom_backup::snapshot::soft_deletion::is_deleted_between;
use strongroom_backup::snapshot::view::{ClassView, FieldValue, Fields, SnapshotView, ViewError, key_text};
use strongroom_core::manifest::ManifestHead;
use strongroom_core::profile::{Profile, RecordRule, Role, SoftDeletion, Tier};
use strongroom_core::record::{KeySpec, keyless_key};
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_repository::store::DepotStore;

use super::ranking::Best;
use super::{Basis, Deletion, Match, Order, Scope};
use crate::read::qualified_names::Qualifiers;
use crate::read::secret_columns::{ClassSecrets, SecretColumns};

/// One way in which a record matches.
struct Candidate {
    order: (Rank, Basis),
    column: String,
    value: String,
}

/// A matching record of a scan.
enum Hit {
    Described(Box<Match>),
    Outranked,
}

/// A search, independent of any snapshot.
pub(super) struct Query<'a> {
    text: &'a str,
    needle: Needle,
    only: Option<&'a str>,
    /// The selected snapshot's profile, which also applies to the earlier ones.
    profile: Option<Arc<Profile>>,
    /// Set in a search for deleted records, which reads all their other text.
    pub(super) secrets: Option<&'a SecretColumns>,
}

impl<'a> Query<'a> {
    pub(super) fn new(
        text: &'a str,
        only: Option<&'a str>,
        profile: Option<Profile>,
        secrets: Option<&'a SecretColumns>,
    ) -> Self {
        let profile = match secrets {
            Some(secrets) => secrets.extend(profile),
            None => profile,
        };
        Self { text, needle: Needle::new(text), only, profile: profile.map(Arc::new), secrets }
    }

    /// The requested class, or those that have name columns; for deleted records, all classes of data. Change logs and
    /// caches only repeat other records' names.
    pub(super) fn classes<'v>(
        &'v self,
        view: &'v SnapshotView<'v, DepotStore>,
        head: &'v ManifestHead,
    ) -> Result<Vec<ClassMatcher<'v>>, Failure> {
        let what = || format!("can't search snapshot {}", head.snapshot);
        let profile = match &self.profile {
            Some(profile) => Arc::clone(profile),
            None => Arc::new(current_profile_of(view).attempt(what)?.unwrap_or_default()),
        };
        let reads_text = self.secrets.is_some();
        let own_rules = if reads_text { rules_of(view).attempt(what)? } else { None };
        let own_secrets = Arc::new(SecretColumns::new(own_rules));
        let (entities, mut classes) = (Arc::new(Entities::new(view, Some(&profile))), Vec::new());
        for class in view.classes().filter(|class| self.only.is_none_or(|only| only == class.name())) {
            let (facts, names) = (profile.facts(class.name()), NameColumns::new(class.schema(), Some(&profile)));
            let is_root = facts.role != Role::History && entities.root_classes().any(|root| root == class.name());
            let is_named = is_root || facts.role == Role::Curated && names.is_searchable();
            let is_data = matches!(facts.role, Role::Curated | Role::Discovered);
            if self.only.is_some() || is_named || reads_text && is_data {
                let scope = match facts.role {
                    _ if !reads_text || is_root || self.only.is_some() => Scope::Name,
                    _ if is_log(class.name(), &facts) => Scope::Log,
                    Role::Discovered => Scope::DiscoveredName,
                    _ => Scope::Name,
                };
                let rule = RecordRule::of(&profile.records, class.name());
                let qualifiers = self.text.contains('.').then(|| Qualifiers::read(view, &class, &rule));
                classes.push(ClassMatcher {
                    class,
                    infers_flag: !facts.is_known && rule.deleted.is_none(),
                    flag: rule.deleted,
                    query: self,
                    view,
                    head,
                    names,
                    qualifiers: qualifiers.transpose().attempt(what)?.flatten(),
                    entities: Arc::clone(&entities),
                    profile: Arc::clone(&profile),
                    tier: facts.tier,
                    scope,
                    identity: OnceLock::new(),
                    own_secrets: Arc::clone(&own_secrets),
                    filters: OnceLock::new(),
                });
            }
        }
        Ok(classes)
    }
}

/// A search in one class of one snapshot.
pub(super) struct ClassMatcher<'v> {
    pub(super) class: ClassView<'v, DepotStore>,
    /// Whether no profile describes the class or its deletion flag.
    infers_flag: bool,
    pub(super) flag: Option<SoftDeletion>,
    query: &'v Query<'v>,
    view: &'v SnapshotView<'v, DepotStore>,
    head: &'v ManifestHead,
    names: NameColumns,
    qualifiers: Option<Qualifiers>,
    entities: Arc<Entities<'v, DepotStore>>,
    profile: Arc<Profile>,
    tier: Tier,
    /// The scope of a match by name.
    scope: Scope,
    identity: OnceLock<Identity>,
    /// The secrets by this snapshot's own profile, which may know columns that were dropped since.
    own_secrets: Arc<SecretColumns>,
    filters: OnceLock<Vec<ClassSecrets>>,
}

impl ClassMatcher<'_> {
    /// The match that a record is, if it is one.
    pub(super) fn matching(&self, record: &[u8]) -> Result<Option<Match>, ViewError> {
        let entity = self.entities.name(self.class.name(), record)?;
        self.candidate(record, entity.as_ref())?.map(|it| self.describe(record, entity, it)).transpose()
    }

    /// The same for a deleted record, which also matches by its other text.
    pub(super) fn matching_deleted(&self, record: &[u8]) -> Result<Option<Match>, ViewError> {
        let entity = self.entities.name(self.class.name(), record)?;
        let candidate = match self.candidate(record, entity.as_ref())? {
            None => self.by_text(record)?,
            named => named,
        };
        candidate.map(|it| self.describe(record, entity, it)).transpose()
    }

    /// The name of the group that a record marks as deleted, if it does.
    pub(super) fn marked_group(&self, record: &[u8]) -> Result<Option<String>, ViewError> {
        if !self.is_marked(record)? {
            return Ok(None);
        }
        Ok(self.entities.name(self.class.name(), record)?.filter(|it| it.key.is_none()).map(|it| it.name))
    }

    /// The groups that match by any of their records. `flags` has, by group, the record that marks it as deleted,
    /// which stands for the group.
    pub(super) fn matching_groups(&self, mut flags: BTreeMap<String, Vec<u8>>) -> Result<Vec<Match>, ViewError> {
        let mut matches = Vec::new();
        for it in self.entities.named(self.class.name(), &flags.keys().cloned().collect())? {
            if let Some(candidate) = self.by_text(&it.record)?
                && let Some(group) = self.entities.name(self.class.name(), &it.record)?
                && let Some(flag) = flags.remove(&group.name)
            {
                matches.push(self.describe(&flag, Some(group), candidate)?);
            }
        }
        Ok(matches)
    }

    /// Adds the matches of the whole class. Those that can't be among the best are only counted.
    pub(super) fn search(&self, best: &mut Best) -> Result<(), ViewError> {
        let cutoff = RwLock::new(best.cutoff());
        let select = |record: &[u8]| {
            let entity = self.entities.name(self.class.name(), record)?;
            let Some(candidate) = self.candidate(record, entity.as_ref())? else { return Ok(None) };
            let order = Order { scope: self.scope, rank: candidate.order.0, basis: candidate.order.1, tier: self.tier };
            let is_outranked = cutoff.read().unwrap_or_else(PoisonError::into_inner).is_some_and(|it| order >= it);
            // The records of a group count once, which takes their descriptions.
            if is_outranked && entity.as_ref().is_none_or(|it| it.key.is_some()) {
                return Ok(Some(Hit::Outranked));
            }
            Ok(Some(Hit::Described(Box::new(self.describe(record, entity, candidate)?))))
        };
        self.class.scan(select, |hit| match hit {
            Hit::Outranked => best.count(),
            Hit::Described(found) => {
                best.add(*found);
                *cutoff.write().unwrap_or_else(PoisonError::into_inner) = best.cutoff();
            }
        })
    }

    /// The best way in which a record matches.
    fn candidate(&self, record: &[u8], entity: Option<&EntityName>) -> Result<Option<Candidate>, ViewError> {
        if self.query.only.is_none() && entity.is_none() && self.qualifiers.is_none() {
            return self.by_column(record, None);
        }
        let candidates = [self.by_key(record)?, self.by_column(record, entity)?, self.by_name(record, entity)];
        Ok(candidates.into_iter().flatten().min_by_key(|it| it.order))
    }

    fn describe(&self, record: &[u8], entity: Option<EntityName>, candidate: Candidate) -> Result<Match, ViewError> {
        let Candidate { order: (rank, basis), column, value } = candidate;
        let (class, key) = (self.class.name().to_owned(), key_text(self.class.schema(), record)?);
        let (group, is_marked) = (entity.clone().filter(|entity| entity.key.is_none()), self.is_marked(record)?);
        let is_part = entity.is_none() && self.entities.covers(&class);
        let scope = match basis {
            Basis::Text if is_part || key.is_none() => self.scope.max(Scope::PartText),
            Basis::Text => self.scope.max(Scope::Text),
            _ => self.scope,
        };
        Ok(Match {
            selector: group
                .as_ref()
                .map(|it| it.name.clone())
                .or_else(|| key.as_ref().map(|key| format!("{class}:{key}"))),
            name: entity
                .as_ref()
                .filter(|it| it.key.as_ref() != Some(&it.name))
                .map(|it| it.name.clone())
                .or_else(|| self.names.name(record)),
            part_of: Vec::new(),
            is_part,
            parents: Vec::new(),
            references: Vec::new(),
            class_records: if basis == Basis::Text { self.class.entry().records } else { 0 },
            upload: None,
            event: None,
            record: record.to_vec(),
            entity: entity.map(|entity| entity.label),
            class,
            key,
            group,
            column,
            value,
            snapshot: self.head.snapshot,
            taken: self.head.started,
            started: self.head.started.to_rfc3339(),
            deletion: is_marked.then_some(Deletion::SoftDeleted),
            active: !is_marked,
            delete_extra: false,
            sequence: self.head.sequence,
            order: Order { scope, rank, basis, tier: self.tier },
        })
    }

    /// In a requested class, the text may be a key or `COLUMN=VALUE`. That finds records without a name.
    fn by_key(&self, record: &[u8]) -> Result<Option<Candidate>, ViewError> {
        let (schema, text) = (self.class.schema(), self.query.text);
        if self.query.only.is_none() {
            return Ok(None);
        }
        let exact =
            |column: &str, value| Candidate { order: (Rank::Equal, Basis::Key), column: column.to_owned(), value };
        Ok(key_text(schema, record)?.filter(|key| key == text).map(|key| exact("key", key)).or_else(|| {
            let (name, wanted) = text.split_once('=')?;
            let column = schema.column_ignoring_case(name)?;
            let value = column_text(column, record).filter(|value| value == wanted)?;
            let is_secret =
                self.filters().iter().any(|it| it.hide(&column.name, &FieldValue::Text(value.clone())).is_some());
            (!is_secret).then(|| exact(&column.name, value))
        }))
    }

    fn by_column(&self, record: &[u8], entity: Option<&EntityName>) -> Result<Option<Candidate>, ViewError> {
        // The other columns of a group's record describe only that record.
        if entity.is_some_and(|it| it.key.is_none()) {
            return Ok(None);
        }
        Ok(self.names.best_match(record, &self.query.needle)?.map(|(rank, column)| Candidate {
            order: (rank, if self.names.is_secondary(column) { Basis::OtherColumn } else { Basis::Name }),
            column: column.name.clone(),
            value: column_text(column, record).unwrap_or_default(),
        }))
    }

    /// Matches an entity's name, or a qualified name.
    fn by_name(&self, record: &[u8], entity: Option<&EntityName>) -> Option<Candidate> {
        let own = entity.map(|it| it.name.clone());
        let qualified = self
            .qualifiers
            .as_ref()
            .and_then(|it| it.qualify(record, &own.clone().or_else(|| self.names.name(record))?));
        let ranked =
            own.into_iter().chain(qualified).filter_map(|it| Some((self.query.needle.rank(it.as_bytes())?, it)));
        ranked.min().map(|(rank, value)| Candidate { order: (rank, Basis::Name), column: "name".to_owned(), value })
    }

    /// Matches the text of all columns, without their secrets. A record whose key is a secret can't be listed.
    fn by_text(&self, record: &[u8]) -> Result<Option<Candidate>, ViewError> {
        let (schema, needle) = (self.class.schema(), &self.query.needle);
        let fields = Fields::new(schema, record, &self.class.large_values(record)?)?;
        let candidates = fields.iter().filter_map(|(column, value)| {
            // In JSON, the text may be written with escapes.
            let text = text_of(value).filter(|it| it.contains('\\') || needle.rank(it.as_bytes()).is_some())?;
            let hide = |value: FieldValue, it: &ClassSecrets| it.hide_in(&fields, column, &value).unwrap_or(value);
            let shown = self.filters().iter().fold(FieldValue::Text(text.to_owned()), hide);
            let (rank, value) = needle.find_in(text_of(&shown)?)?;
            Some(Candidate { order: (rank, Basis::Text), column: column.to_owned(), value })
        });
        let best = candidates.min_by_key(|it| it.order);
        Ok(best.filter(|_| !self.has_secret_key(&fields)))
    }

    fn has_secret_key(&self, fields: &Fields) -> bool {
        let schema = self.class.schema();
        let KeySpec::Columns(key) = &schema.key else { return false };
        key.iter().filter_map(|id| schema.column(*id)).any(|column| {
            let Some(value) = fields.get(&column.name) else { return false };
            self.filters().iter().any(|it| it.hide_in(fields, &column.name, value).is_some())
        })
    }

    fn filters(&self) -> &[ClassSecrets] {
        let all = self.query.secrets.into_iter().chain([&*self.own_secrets]);
        self.filters.get_or_init(|| all.map(|it| it.class(self.class.name())).collect()).as_slice()
    }

    /// Whether a record has the deletion flag.
    pub(super) fn is_marked(&self, record: &[u8]) -> Result<bool, ViewError> {
        self.flag.as_ref().map_or(Ok(false), |flag| is_soft_deleted(flag, &self.class, record))
    }

    /// Whether a later version of the same record has gained a deletion flag that no profile describes.
    pub(super) fn gains_flag(&self, before: &[u8], after: &[u8]) -> bool {
        self.infers_flag
            && is_deleted_between(self.class.schema(), before, after)
            && self.likeness(before, after) != Likeness::Different
    }

    /// Whether two versions under one key are the same record.
    pub(super) fn likeness(&self, before: &[u8], after: &[u8]) -> Likeness {
        self.identity.get_or_init(|| Identity::new(self.class.schema(), Some(&self.profile))).compare(before, after)
    }

    /// The record that has the key of a match from another snapshot or, without a key, equals it.
    pub(super) fn record_of(&self, found: &Match) -> Result<Option<Vec<u8>>, ViewError> {
        let Some(key) = &found.key else {
            let key = keyless_key(self.view.ids().record(&found.record), 0);
            return Ok(self.class.find(&mut self.class.reader(), &key)?.map(|it| it.record));
        };
        Ok(crate::read::entities::record(self.view, self.class.name(), key)?.map(|it| it.record))
    }

    /// The key of one record of each of these groups, if the class has any. The class is read once.
    pub(super) fn group_keys(&self, names: &BTreeSet<String>) -> Result<BTreeMap<String, String>, ViewError> {
        let mut keys = BTreeMap::new();
        for it in self.entities.named(self.class.name(), names)? {
            let name = self.entities.name(self.class.name(), &it.record)?.map(|entity| entity.name);
            keys.extend(name.zip(key_text(self.class.schema(), &it.record)?));
        }
        Ok(keys)
    }
}

/// The text of a value. Some applications store text in binary columns.
fn text_of(value: &FieldValue) -> Option<&str> {
    match value {
        FieldValue::Text(text) => Some(text),
        FieldValue::Bytes(bytes) => std::str::from_utf8(bytes).ok(),
        _ => None,
    }
}
