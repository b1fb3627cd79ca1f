//! Inspects a database without capturing it: lists its contents and everything that would prevent a capture.
//!
//! Only catalogs and statistics are read, so no lock is taken or waited for. The checks are the ones that a capture
//! runs, so the two agree.

use strongroom_connector::source::{CaptureOptions, Inspection, SourceClass, SourceError};
use strongroom_core::error::Code;

use super::blobs::find_pg_dump;
use super::catalog::{Table, guessed_facts, list_tables};
use super::classes::plan_table;
use super::failure::Side;
use super::names::quoted;
use super::open::{BEGIN, Opened, unreadable};
use super::session::Session;
use super::source::PostgresSource;
use super::{large_objects, marker};

/// Who logs in, and what with.
const LOGIN: &str = "SELECT current_user::text || CASE WHEN r.rolsuper THEN ', a superuser'
            WHEN r.rolbypassrls THEN ', whom row security does not bind' ELSE '' END,
        (SELECT string_agg(extname || ' ' || extversion, ', ' ORDER BY extname) FROM pg_extension)
    FROM pg_roles r WHERE r.rolname = current_user";

/// The first few sequences that the login can't read. Those of extensions only make a snapshot incomplete.
const UNREADABLE_SEQUENCES: &str = "SELECT c.oid::regclass::text FROM pg_class c
    WHERE c.relkind = 'S' AND c.relpersistence <> 't'
        AND NOT (has_table_privilege(c.oid, 'SELECT') AND has_schema_privilege(c.relnamespace, 'USAGE'))
        AND NOT EXISTS (SELECT FROM pg_depend x WHERE x.classid = 'pg_class'::regclass AND x.objid = c.oid AND x.deptype = 'e')
    ORDER BY 1 LIMIT 10";

/// Products by tables that only they have together.
const PRODUCTS: [(&str, &[&str]); 7] = [
    ("Nautobot", &["dcim_device", "extras_relationshipassociation"]),
    ("NetBox", &["dcim_device", "extras_customfield", "dcim_cabletermination"]),
    ("CMDBuild", &["Class", "Map", "LookUp"]),
    ("OpenMetadata", &["entity_relationship", "table_entity"]),
    ("DataHub", &["metadata_aspect_v2"]),
    ("Zabbix", &["hosts", "hstgrp", "items"]),
    ("CKAN", &["package", "package_extra", "resource"]),
];

impl PostgresSource {
    /// Looks at the database.
    pub(super) fn look(&self) -> Result<Inspection, SourceError> {
        let mut leader = Session::open(self.endpoint(), Side::Source)?;
        leader.batch(&format!("SET lock_timeout TO {}; {BEGIN}", self.options().lock_wait.as_millis()))?;
        let (tables, estimates) = list_tables(&mut leader)?;
        let mut opened = Opened { leader, established: None, snapshot: String::new(), tables, estimates, waited: None };
        let mut facts = self.facts(&mut opened)?;
        let mut classes = self.guess_classes(&mut opened)?;
        let mut refusals = self.refusals(&mut opened);
        let sequences = opened.leader.texts(UNREADABLE_SEQUENCES)?.join(", ");
        if !sequences.is_empty() {
            let login = quoted(self.endpoint().user());
            let message =
                format!("the login may not read all sequences (run: GRANT SELECT ON SEQUENCE {sequences} TO {login})");
            refusals.push(SourceError::engine(Code::SourcePrivilege, self.endpoint().to_string(), message));
        }
        if let Some((class, refusal)) =
            large_objects::look(&mut opened.leader, self.endpoint(), self.options().part_bytes)?
        {
            classes.push(class);
            refusals.extend(refusal);
        }
        classes.sort_by(|a, b| a.schema.name.cmp(&b.schema.name));
        let row = opened.leader.one(LOGIN, &[])?;
        let told: [(&str, Option<String>); 2] =
            [("login", opened.leader.cell(&row, 0)?), ("extensions", opened.leader.cell(&row, 1)?)];
        let told = told.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?)));
        facts.settings.extend(told);
        facts.settings.insert("connection".into(), self.endpoint().connection(opened.leader.route()));
        let product = product_of(&opened.tables).map(str::to_owned);
        Ok(Inspection { facts, classes, profile: None, product, refusals })
    }

    fn guess_classes(&self, opened: &mut Opened) -> Result<Vec<SourceClass>, SourceError> {
        let Opened { leader, tables, estimates, .. } = opened;
        let (facts, options) = (guessed_facts(leader, tables)?, CaptureOptions::default());
        let (version, part_bytes) = (leader.version(), self.options().part_bytes);
        let class = |table: &Table| {
            let known = facts.get(&table.oid).cloned().unwrap_or_default();
            let estimate = estimates.get(&table.oid).copied().unwrap_or_default();
            plan_table(table, &known, estimate, part_bytes, version, &options).class
        };
        Ok(tables.iter().map(class).collect())
    }

    /// Each reason for which a capture would be refused, but for large objects.
    fn refusals(&self, opened: &mut Opened) -> Vec<SourceError> {
        let mut refusals = Vec::new();
        refusals.extend(marker::refuse(&mut opened.leader, self.endpoint()).err());
        refusals.extend(unreadable(self.endpoint(), &opened.tables));
        refusals.extend(find_pg_dump(self.options().pg_dump.as_deref(), opened.leader.version()).err());
        refusals
    }
}

fn product_of(tables: &[Table]) -> Option<&'static str> {
    let has = |name: &&str| tables.iter().any(|table| table.name == **name);
    PRODUCTS.iter().find(|(_, names)| names.iter().all(has)).map(|(product, _)| *product)
}
