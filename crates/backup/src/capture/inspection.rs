//! Describes a source as its next backup would see it.

use std::collections::BTreeMap;
use strongroom_core::error::Code;

use serde::{Deserialize, Serialize};
use strongroom_connector::source::{Finding, Inspection, SourceClass, SourceError};
use strongroom_core::record::{ClassSchema, KeySpec};

use crate::snapshot::profile::access::AccessRule;
use crate::snapshot::profile::{AppliedProfile, access_rules};

/// What a source is, and what a backup would capture.
#[derive(Default, Serialize, Deserialize, schemars::JsonSchema)]
#[expect(missing_docs, reason = "described by the JSON schema of the same document")]
pub struct InspectionReport {
    pub engine: String,
    pub engine_version: String,
    pub database: String,
    pub product: Option<String>,
    /// Null if no profile is in use.
    pub profile: Option<String>,
    /// The source's current position, by name.
    pub position: BTreeMap<String, String>,
    /// Settings of the engine and the database, by name.
    pub settings: BTreeMap<String, String>,
    pub classes: Vec<InspectedClass>,
    pub findings: Vec<Finding>,
    /// Why a backup would be refused now.
    pub refusals: Vec<Refusal>,
    /// The sums over all classes.
    pub totals: InspectionTotals,
    /// Whether everything but the engine, the totals and the codes of refusals was left out for lack of a key.
    pub redacted: bool,
    /// The settings and keys that logins need, according to the profile. `findings` says whether they are backed up.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub access: Vec<AccessRule>,
}

/// The size of a source.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
pub struct InspectionTotals {
    /// Its classes.
    pub classes: u64,
    /// The estimated number of records.
    pub records_estimate: u64,
    /// Their estimated size.
    pub bytes_estimate: u64,
}

impl InspectionReport {
    /// Adds the access rules of the profile in use. `choice` is the name, path or `auto` that selected it.
    #[must_use]
    pub fn with_access_rules(mut self, choice: &str) -> Self {
        match self.profile.as_deref().map(|name| access_rules(choice, name)).transpose() {
            Ok(rules) => self.access = rules.unwrap_or_default(),
            Err(error) => self.findings.push(Finding::warning("access rules", error.to_string())),
        }
        self
    }

    /// The report without any name or setting of the source.
    #[must_use]
    pub fn redacted(&self) -> Self {
        let generic = |it: &Refusal| {
            let code = Code::ALL.iter().find(|code| code.to_string() == it.code);
            let message = code.map_or("", |code| code.title()).trim_end_matches('.').trim().to_owned();
            Refusal { code: it.code.clone(), message, remedy: it.remedy.clone() }
        };
        let (engine, refusals) = (self.engine.clone(), self.refusals.iter().map(generic).collect());
        Self { engine, refusals, totals: self.totals, redacted: true, ..Self::default() }
    }
}

/// Why a backup would be refused as things are.
#[derive(Serialize, Deserialize, schemars::JsonSchema)]
#[expect(missing_docs, reason = "described by the JSON schema of the same document")]
pub struct Refusal {
    #[schemars(pattern("^SR[0-9]{4}$"))]
    pub code: String,
    pub message: String,
    pub remedy: String,
}

impl Refusal {
    fn new(error: &SourceError) -> Self {
        let code = error.code();
        Self { code: code.to_string(), message: error.to_string(), remedy: code.remedy().to_owned() }
    }
}

/// One class of a source.
#[derive(Serialize, Deserialize, schemars::JsonSchema)]
#[expect(missing_docs, reason = "described by the JSON schema of the same document")]
pub struct InspectedClass {
    pub class: String,
    pub records_estimate: u64,
    pub bytes_estimate: u64,
    pub key: Vec<String>,
    pub references: Vec<String>,
    pub captured: bool,
    pub reason: Option<String>,
    /// Null without a profile.
    pub tier: Option<u8>,
    pub role: Option<String>,
    /// The display name of its records.
    pub label: Option<String>,
}

impl InspectedClass {
    fn new(class: &SourceClass, profile: Option<&AppliedProfile>) -> Self {
        let facts = profile.and_then(|profile| Some(&profile.selection().class(&class.schema.name)?.facts));
        let mut references: Vec<String> = class.schema.references.iter().map(|to| to.class.clone()).collect();
        references.sort();
        references.dedup();
        Self {
            class: class.schema.name.clone(),
            records_estimate: class.records_estimate,
            bytes_estimate: class.bytes_estimate,
            key: key_names(&class.schema),
            references,
            captured: class.skipped.is_none(),
            reason: class.skipped.clone(),
            tier: facts.map(|facts| facts.tier.into()),
            role: facts.map(|facts| facts.role.word().to_owned()),
            label: facts.and_then(|facts| facts.label.clone()),
        }
    }
}

/// The names of a key's columns; none for a keyless class.
fn key_names(schema: &ClassSchema) -> Vec<String> {
    let KeySpec::Columns(ids) = &schema.key else { return Vec::new() };
    ids.iter().filter_map(|id| schema.column(*id)).map(|column| column.name.clone()).collect()
}

impl From<Inspection> for InspectionReport {
    fn from(seen: Inspection) -> Self {
        let Inspection { facts, classes, profile, product, refusals } = seen;
        let profile = profile.as_deref();
        Self {
            engine: facts.engine,
            engine_version: facts.engine_version,
            database: facts.database,
            product: profile.map(|profile| profile.profile().product.clone()).or(product),
            profile: profile.map(|profile| profile.profile().name.clone()),
            position: facts.position,
            settings: facts.settings,
            classes: classes.iter().map(|class| InspectedClass::new(class, profile)).collect(),
            findings: facts.findings,
            totals: InspectionTotals {
                classes: classes.len() as u64,
                records_estimate: classes.iter().map(|class| class.records_estimate).fold(0, u64::saturating_add),
                bytes_estimate: classes.iter().map(|class| class.bytes_estimate).fold(0, u64::saturating_add),
            },
            redacted: false,
            access: Vec::new(),
            refusals: refusals.iter().map(Refusal::new).collect(),
        }
    }
}
