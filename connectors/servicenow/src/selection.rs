//! Decides which tables are captured. A family is a table together with all tables that extend it.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_connector::caveat::{Caveat, PARTLY_CAPTURED, UNREADABLE};
use strongroom_connector::source::{CaptureOptions, Finding, SourceClass, SourceError};
use strongroom_core::error::Code;
use strongroom_core::record::ClassSchema;

use crate::amounts::{AmountTables, is_amount_table};
use crate::attached::{Attached, Owners};
use crate::catalog::{CI, Catalog, OnDelete, RELATIONSHIP};
use crate::endpoint::Endpoint;
use crate::instance::{CLASS_NAME, Instance, Query, SYS_ID, UPDATED, among, tolerate};
use crate::{file_fields, files};

/// The families that are always captured.
const CMDB: [&str; 2] = [CI, RELATIONSHIP];

/// The rows of a class that are read to find the fields that ACLs hide.
const SAMPLE_ROWS: usize = 5;

/// Where the rows of a class are.
#[derive(Default)]
pub(crate) struct Table {
    pub(crate) name: String,
    pub(crate) filter: String,
    pub(crate) family: String,
    /// Whether rows can be selected by `sys_updated_on`.
    pub(crate) has_time_ranges: bool,
}

pub(crate) struct Selection {
    pub(crate) classes: Vec<SourceClass>,
    pub(crate) tables: Vec<Table>,
    pub(crate) owners: Owners,
    pub(crate) findings: Vec<Finding>,
}

/// The state while families are added.
struct Selector<'a> {
    instance: &'a Instance,
    endpoint: &'a Endpoint,
    options: &'a CaptureOptions,
    catalog: Catalog,
    /// The family and the number of rows of each class.
    classes: BTreeMap<String, (String, u64)>,
    families: BTreeSet<String>,
    /// The classes that can't be read, each with the reason.
    unreadable: BTreeMap<String, String>,
    findings: Vec<Finding>,
}

impl Selection {
    pub(crate) fn read(
        instance: &Instance,
        endpoint: &Endpoint,
        options: &CaptureOptions,
    ) -> Result<Self, SourceError> {
        let (catalog, classes, families, unreadable, findings) = Default::default();
        let mut selector = Selector { instance, endpoint, options, catalog, classes, families, unreadable, findings };
        let mut named = [CMDB.map(str::to_owned).as_slice(), &endpoint.tables, &endpoint.exclude].concat();
        // The dictionary may hide these, and excluding them is the remedy.
        named.retain(|name| {
            !endpoint.exclude.contains(name) || Attached::named(name).is_none() && !is_amount_table(name)
        });
        named.extend(endpoint.excluded_fields.iter().map(|(table, _)| table.clone()));
        selector.catalog.load(instance, named.iter().chain(options.earlier.keys()).cloned())?;
        if let Some(unknown) = named.iter().find(|name| !selector.catalog.has_field(name, SYS_ID)) {
            let message = format!("its dictionary shows no table {unknown}");
            return Err(SourceError::engine(Code::NotFound, instance.http.place(), message)
                .advise("Check the names in the URL, and that the login may read sys_db_object and sys_dictionary."));
        }
        selector.report_exclusions()?;
        selector.add(CMDB.map(str::to_owned).into())?;
        selector.add_parts()?;
        let mut referenced: BTreeSet<String> =
            selector.classes.keys().flat_map(|class| selector.catalog.referenced(class)).collect();
        selector.add(endpoint.tables.iter().cloned().collect())?;
        let owners = selector.classes.keys().cloned().collect();
        selector.catalog.load(instance, referenced.clone())?;
        referenced.retain(|table| selector.is_reference_data(table) && selector.is_compared(table));
        selector.add(referenced)?;
        selector.finish(owners)
    }
}

/// What to do about fields that ACLs hide.
pub(crate) fn hidden_fields_advice(class: &str, fields: &[impl AsRef<str>]) -> String {
    let fields: Vec<String> = fields.iter().map(|name| format!("{class}.{}", name.as_ref())).collect();
    format!("Let the login read them, or add exclude={} to the URL", fields.join(","))
}

impl Selector<'_> {
    /// Checks the excluded fields, and notes all exclusions for the plans of restores.
    fn report_exclusions(&mut self) -> Result<(), SourceError> {
        let mut names = self.endpoint.exclude.clone();
        for (table, field) in &self.endpoint.excluded_fields {
            if !self.catalog.has_field(table, field) || [SYS_ID, CLASS_NAME].contains(&field.as_str()) {
                let message = format!("{table} has no field {field} that can be excluded");
                return Err(SourceError::engine(Code::NotFound, self.instance.http.place(), message)
                    .advise("Correct exclude in the URL. It takes the fields in sys_dictionary, except sys_id and sys_class_name."));
            }
            names.push(format!("{table}.{field}"));
        }
        self.findings.extend(names.into_iter().map(|name| Caveat::NotCaptured.note(name, "the URL excludes it")));
        Ok(())
    }

    fn is_excluded(&self, table: &str) -> bool {
        self.catalog.ancestry(table).any(|name| self.endpoint.exclude.iter().any(|it| it == name))
    }

    /// Tickets and the platform's own tables are not part of a CMDB, although some CIs refer to them.
    fn is_reference_data(&self, table: &str) -> bool {
        let is_platform = |name: &str| {
            name == "task" || (name.starts_with("sys_") && !["sys_user", "sys_user_group"].contains(&name))
        };
        self.catalog.exists(table) && !self.catalog.ancestry(table).any(is_platform)
    }

    fn family_of(&self, table: &str) -> Option<String> {
        self.catalog.ancestry(table).filter(|name| self.families.contains(*name)).last().map(str::to_owned)
    }

    /// A comparison does not read the tables that its snapshot left out.
    fn is_compared(&self, table: &str) -> bool {
        !self.options.is_comparison || self.options.earlier.is_empty() || self.options.earlier.contains_key(table)
    }

    /// Adds the tables whose rows are deleted with the rows of the selected ones, until there are no more.
    fn add_parts(&mut self) -> Result<(), SourceError> {
        loop {
            let classes: Vec<String> = self.classes.keys().cloned().collect();
            let parts = self.catalog.referrers(self.instance, &classes, |rule| rule == OnDelete::Delete)?;
            // `cmdb` stands for the CIs, which are selected already.
            let tables = parts.into_iter().map(|part| part.table).filter(|it| self.catalog.family(it) != CI);
            self.add(tables.filter(|table| self.is_compared(table)).collect())?;
            if self.classes.len() == classes.len() {
                return Ok(());
            }
        }
    }

    fn add(&mut self, families: BTreeSet<String>) -> Result<(), SourceError> {
        let mut families = Vec::from_iter(families);
        families.sort_by_key(|name| self.catalog.ancestry(name).count());
        for family in families {
            if self.is_excluded(&family) || self.family_of(&family).is_some() {
                continue;
            }
            let counts = if family == CI { Ok(self.count(CI)?) } else { tolerate(self.count(&family))? };
            let counts = counts.unwrap_or_else(|reason| {
                self.unreadable.insert(family.clone(), reason);
                BTreeMap::new()
            });
            self.catalog.load(self.instance, counts.keys().cloned())?;
            // A class whose last row was deleted stays, as an empty class.
            let earlier = self.options.earlier.keys().filter(|class| self.catalog.extends(class, &family));
            for (class, count) in counts.into_iter().chain(earlier.chain([&family]).map(|it| (it.clone(), 0))) {
                let class = if class.is_empty() { family.clone() } else { class };
                if !self.is_excluded(&class) {
                    self.classes.entry(class).or_insert((family.clone(), 0)).1 += count;
                }
            }
            self.families.insert(family);
        }
        Ok(())
    }

    fn count(&self, family: &str) -> Result<BTreeMap<String, u64>, SourceError> {
        if self.catalog.has_field(family, CLASS_NAME) {
            return self.instance.count_by_class(family);
        }
        Ok(BTreeMap::from([(family.to_owned(), self.instance.count(family, "")?.unwrap_or_default())]))
    }

    /// The fields that ACLs hide. As empty columns, they would make a restore erase the target's values.
    fn hidden_fields(&self, table: &str, filter: &str) -> Result<Vec<String>, SourceError> {
        let sample = self.instance.page(Query { table, filter, fields: &[] }, SAMPLE_ROWS)?;
        let names = self.catalog.schema(table, None, &[], &|_| None).columns.into_iter().map(|column| column.name);
        Ok(names.filter(|name| !sample.is_empty() && sample.iter().all(|row| !row.contains_key(name))).collect())
    }

    /// Tries to read a class. Returns where its rows are, and its hidden and excluded fields.
    fn probe(&mut self, class: &str, family: &str) -> Result<(Table, Vec<String>), SourceError> {
        // Rows can outlive their table's definition.
        let (name, filter) = if self.catalog.exists(class) {
            (class, self.catalog.own_rows(class))
        } else {
            (family, format!("{CLASS_NAME}={class}"))
        };
        let excluded = self.endpoint.excluded_fields.iter().filter(|(table, _)| self.catalog.extends(name, table));
        let excluded: Vec<String> = excluded.map(|(_, field)| field.clone()).collect();
        let probed = self.hidden_fields(name, &filter).and_then(|hidden| {
            let has_time =
                self.catalog.has_field(name, UPDATED) && hidden.iter().chain(&excluded).all(|it| it != UPDATED);
            Ok((hidden, has_time && self.instance.applies_ranges(name, UPDATED)?))
        });
        let (mut hidden, has_time_ranges) = tolerate(probed)?.unwrap_or_else(|reason| {
            self.unreadable.insert(class.to_owned(), reason);
            (Vec::new(), false)
        });
        hidden.retain(|field| !excluded.contains(field));
        if !hidden.is_empty() {
            let next = hidden_fields_advice(name, &hidden);
            let message = format!("ACLs hide these fields, so they are not captured: {}. {next}", hidden.join(", "));
            self.findings.push(Finding::incomplete(class, message));
        }
        hidden.extend(excluded);
        Ok((Table { name: name.to_owned(), filter, family: family.to_owned(), has_time_ranges }, hidden))
    }

    /// The end of the name of a reference to a table; `None` if the table is not captured.
    fn reference_suffix(&self, table: &str) -> Option<&'static str> {
        let mut absent = self.endpoint.exclude.iter().chain(self.unreadable.keys());
        let suffix = if absent.any(|class| self.catalog.extends(class, table)) { PARTLY_CAPTURED } else { "" };
        let is_captured = self.family_of(table).is_some() && !self.is_excluded(table);
        (is_captured && !self.unreadable.contains_key(table)).then_some(suffix)
    }

    fn source_class(&mut self, schema: ClassSchema, records_estimate: u64) -> SourceClass {
        let (name, reason) = (&schema.name, self.unreadable.get(&schema.name));
        self.findings.extend(reason.map(|reason| {
            let next = format!("Give the login a role that may read the table, or add exclude={name} to the URL");
            Finding::incomplete(name, format!("can't be read ({reason}). {next}"))
        }));
        let skipped = reason.map(|reason| format!("{UNREADABLE}: {reason}"));
        SourceClass { schema, parts: 1, records_estimate, bytes_estimate: 0, skipped }
    }

    /// The class of journal entries or of attachments, if it is captured.
    fn attached_class(&mut self, kind: Attached, owners: &Owners) -> Result<Option<SourceClass>, SourceError> {
        let name = kind.table();
        self.catalog.load(self.instance, [name.to_owned()])?;
        let has_journal = |class: &String| self.catalog.journal_fields(class).next().is_some();
        let is_used = kind == Attached::Files || owners.classes.iter().any(has_journal);
        if !is_used || self.is_excluded(name) || !self.is_compared(name) {
            return Ok(None);
        }
        if self.classes.contains_key(name) || !self.catalog.exists(name) {
            let why = if self.catalog.exists(name) {
                "the URL names it in `tables`, so it is read as a plain table. Remove it there".to_owned()
            } else {
                format!(
                    "the dictionary does not show this table. Let the login see it, or add exclude={name} to the URL"
                )
            };
            // As a plain table, the journal has all its entries.
            self.findings.push(if kind == Attached::Journal && self.catalog.exists(name) {
                Finding::warning(name, format!("journal entries are not restored with their CIs: {why}"))
            } else {
                Finding::incomplete(name, format!("the {} of CIs are not captured: {why}", kind.label()))
            });
            return Ok(None);
        }
        if let Err(reason) =
            tolerate(self.instance.page(Query::ids(name, &among(kind.table_field(), &[CI]).concat()), 1))?
        {
            self.unreadable.insert(name.to_owned(), reason);
        }
        let mut schema = kind.schema(self.options.earlier.get(name));
        if owners.classes.iter().any(|class| self.unreadable.contains_key(class)) {
            schema.references.iter_mut().for_each(|owner| owner.name.push_str(PARTLY_CAPTURED));
        }
        Ok(Some(self.source_class(schema, 0)))
    }

    fn finish(mut self, mut owners: BTreeSet<String>) -> Result<Selection, SourceError> {
        let mut probed = Vec::new();
        for (class, (family, count)) in self.classes.clone() {
            probed.push((self.probe(&class, &family)?, class, count));
        }
        let (mut selected, mut amounts) = (Vec::new(), AmountTables::without(&self.endpoint.exclude));
        for ((table, hidden), name, count) in probed {
            let earlier = self.options.earlier.get(&name);
            let schema = self.catalog.schema(&table.name, earlier, &hidden, &|to| self.reference_suffix(to));
            let mut schema = ClassSchema { name, ..schema };
            let compared = earlier.filter(|_| self.options.is_comparison);
            schema.references.retain(|it| compared.is_none_or(|earlier| earlier.references.contains(it)));
            amounts.mark(self.instance, &mut schema, compared)?;
            if !self.is_excluded(files::TABLE) {
                file_fields::mark(&mut schema, compared);
            }
            selected.push((self.source_class(schema, count), table));
        }
        self.findings.extend(amounts.findings());
        self.report_limits(&selected);
        // The rows of a forbidden class keep their entries, which would otherwise look deleted.
        owners.retain(|class| !self.unreadable.contains_key(self.catalog.family(class)));
        let owners = Owners::new(&self.catalog, owners);
        for kind in Attached::ALL {
            selected.extend(self.attached_class(kind, &owners)?.map(|class| (class, Table::default())));
        }
        selected.sort_by(|(one, _), (other, _)| one.schema.name.cmp(&other.schema.name));
        let (classes, tables) = selected.into_iter().unzip();
        Ok(Selection { classes, tables, owners, findings: self.findings })
    }

    fn report_limits(&mut self, selected: &[(SourceClass, Table)]) {
        let (place, mut secrets, mut untimed) = (self.instance.http.place(), BTreeSet::new(), BTreeSet::new());
        for (_, table) in selected.iter().filter(|(class, _)| class.skipped.is_none()) {
            secrets.extend(self.catalog.secret_fields(&table.name).map(|field| format!("{}.{field}", table.family)));
            if !table.has_time_ranges && self.catalog.has_field(&table.name, UPDATED) {
                untimed.insert(table.family.as_str());
            }
        }
        if !secrets.is_empty() {
            let fields = Vec::from_iter(secrets).join(", ");
            self.findings.push(Caveat::NotCaptured.note(&place, format!("passwords and encrypted fields: {fields}")));
        }
        if !untimed.is_empty() {
            let tables = Vec::from_iter(untimed).join(", ");
            let message = format!(
                "every backup reads all of {tables}. For increments, give the login the ACL query_range on {UPDATED}"
            );
            self.findings.push(Finding::warning(&place, message));
        }
        if self.catalog.lacks_cascade_rules {
            let message =
                "tables that belong to CIs may be missing. Let the login read sys_dictionary.reference_cascade_rule";
            self.findings.push(Caveat::NotConfirmed.finding(place, message));
        }
    }
}
