//! Converts records to a table for Axon's bulk upload wizard, in which the user maps the columns.
//!
//! The wizard finds other objects by reference or name, and people by e-mail address, LAN id or name. Ids are therefore
//! replaced, except for the one by which an update finds its object.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_api::document::{Document, field, from_record};
use strongroom_connector::export::{ExportError, SqlDump};
use strongroom_connector::upload::{Template, UploadChoice, UploadTable};
use strongroom_core::record::ClassSchema;

use crate::facets::{BY, DIRECTION, EMBEDDED, ID, LINK_TYPE, MAIN_ID, RELATED_ID};

const REFERENCE: &str = "refNumber";
const PARENT: &str = "parentId";

/// Fields that Axon sets or computes, and internal ids whose names are in other fields.
const NOT_UPLOADED: &str = "ciarating collectionIds createdBy createdById createdDate dateAccepted dqScore lastApprovedDate \
                            lastLogon lastUpdateUser lastUpdateUserId lastUpdatedDate level orgUnitId parentType profileId \
                            roleId roleTypeId";

/// The fields that identify another object, with the ends of their headings.
const NAMES: [(&str, &str); 7] = [
    (REFERENCE, "Ref."),
    ("name", "Name"),
    ("dataSetName", "Data Set Name"),
    ("email", "Email"),
    ("lanID", "Lan ID"),
    ("firstName", "First Name"),
    ("lastName", "Last Name"),
];

/// A heading, and a value for each record.
type Column = (String, Vec<String>);

pub(crate) fn table(dump: &SqlDump<'_>, choice: &UploadChoice<'_>) -> Result<UploadTable, ExportError> {
    let Some(schema) = dump.classes.first() else { return Ok(UploadTable::default()) };
    let mut records = Vec::new();
    (dump.records)(schema, &mut |record| {
        if (choice.includes)(record.record) {
            records.push(from_record(schema, record)?);
        }
        Ok(())
    })?;
    let mut builder = Builder { dump, schema, records: in_upload_order(&schema.name, records), warnings: Vec::new() };
    let mut columns = Vec::new();
    for column in &schema.columns {
        columns.extend(builder.columns(&column.name, choice.template)?);
    }
    columns.retain(|(_, values)| values.iter().any(|value| !value.is_empty()));
    let mut rows = vec![Vec::new(); builder.records.len()];
    for (_, values) in &mut columns {
        rows.iter_mut().zip(std::mem::take(values)).for_each(|(row, value)| row.push(value));
    }
    let template = match (schema.name.split_once(BY), choice.template) {
        (Some((main, "ROLE")), _) => format!("the roles of {}", label(main)),
        (Some((main, related)), _) => format!("the relationship {} X {}", label(main), label(related)),
        (None, Template::Update) => format!("the update of existing {} items", label(&schema.name)),
        (None, Template::Create) => format!("the upload of new {} items", label(&schema.name)),
    };
    let next = format!("In Axon's bulk upload wizard, choose {template}, and map the columns.");
    Ok(UploadTable { headings: columns.into_iter().map(|it| it.0).collect(), rows, warnings: builder.warnings, next })
}

/// Puts parents before their children. A relationship within a facet is listed at both ends, and is uploaded once.
fn in_upload_order(class: &str, mut records: Vec<Document>) -> Vec<Document> {
    if class.split_once(BY).is_some_and(|(main, related)| main == related) {
        for record in &mut records {
            if record.remove(DIRECTION).is_some_and(|it| it == "INBOUND") {
                let ends = [RELATED_ID, MAIN_ID].map(|end| field(record, end).to_owned());
                record.extend([MAIN_ID, RELATED_ID].map(str::to_owned).into_iter().zip(ends));
            }
        }
        records.sort();
        records.dedup();
    }
    let parents: BTreeMap<String, String> =
        records.iter().filter_map(|it| Some((it.get(ID)?.clone(), it.get(PARENT)?.clone()))).collect();
    records.sort_by_cached_key(|record| {
        let ancestors = std::iter::successors(record.get(PARENT), |id| parents.get(*id));
        (ancestors.take(parents.len()).count(), field(record, ID).len())
    });
    records
}

struct Builder<'a> {
    dump: &'a SqlDump<'a>,
    schema: &'a ClassSchema,
    records: Vec<Document>,
    warnings: Vec<String>,
}

impl Builder<'_> {
    /// The columns that stand for one field.
    fn columns(&mut self, name: &str, template: Template) -> Result<Vec<Column>, ExportError> {
        let class = self.schema.name.as_str();
        if let Some((facet, role)) = target(class, name) {
            return self.names(name, facet, &role);
        }
        let has = |name: &str| self.records.iter().any(|record| record.contains_key(name));
        let id = name.strip_suffix("Name").map(|stem| format!("{stem}Id"));
        let is_omitted = match name {
            ID => template == Template::Create,
            RELATED_ID => true,
            "segments" => has("segmentsName"),
            _ => {
                NOT_UPLOADED.split(' ').any(|it| it == name)
                    || id.is_some_and(|id| target(class, &id).is_some() && has(&id))
            }
        };
        if is_omitted {
            return Ok(Vec::new());
        }
        let values: Vec<String> = self.records.iter().map(|record| field(record, name).to_owned()).collect();
        let empty = values.iter().filter(|value| value.is_empty()).count();
        if name == REFERENCE && (1..values.len()).contains(&empty) {
            self.warnings.push(format!(
                "references are left out, because an empty one fails the upload and {empty} of the records have none. To \
                 upload the references of the others, export those with --record"
            ));
            return Ok(Vec::new());
        }
        if name == LINK_TYPE && empty < values.len() {
            self.warnings
                .push("Axon's search returns only the ids of relationship types: replace them by their names".into());
        }
        Ok(vec![(heading(class, name), values)])
    }

    /// The columns that name the objects to which a field refers.
    fn names(&mut self, name: &str, facet: &str, role: &str) -> Result<Vec<Column>, ExportError> {
        let ids: BTreeSet<&String> = self.records.iter().filter_map(|record| record.get(name)).collect();
        if ids.is_empty() {
            return Ok(Vec::new());
        }
        let mut objects = BTreeMap::new();
        if let Some(schema) = self.dump.all_classes.iter().find(|it| it.name == facet) {
            (self.dump.records)(schema, &mut |record| {
                let mut object = from_record(schema, record)?;
                objects.extend(object.remove(ID).filter(|id| ids.contains(id)).map(|id| (id, object)));
                Ok(())
            })?;
        }
        if objects.len() < ids.len() {
            let missing = ids.len() - objects.len();
            self.warnings
                .push(format!("the snapshot lacks {missing} of the objects in {name}: check the {role} columns"));
        }
        let copied_name = name.replace("Id", "Name");
        let column = |(wanted, suffix): (&str, &str)| {
            let value = |record: &Document| {
                let own = objects.get(field(record, name)).and_then(|object| object.get(wanted));
                own.or_else(|| record.get(&copied_name).filter(|_| wanted == "name")).cloned().unwrap_or_default()
            };
            (format!("{role} {suffix}"), self.records.iter().map(value).collect())
        };
        Ok(NAMES.map(column).into())
    }
}

/// For a field that holds another object's id: that object's facet, and its role in headings.
fn target<'a>(class: &'a str, name: &str) -> Option<(&'a str, String)> {
    let (facet, role) = match (name, class.split_once(BY)) {
        (MAIN_ID, Some((main, _))) => return Some((main, label(main))),
        (RELATED_ID, Some((_, related))) if !EMBEDDED.contains(&related) => {
            return Some((related, format!("Related {}", label(related))));
        }
        (PARENT, _) => (class, "Parent"),
        ("attributeId", _) => ("ATTRIBUTE", "Attribute"),
        ("dataSetId", _) => ("DATASET", "Data Set"),
        ("glossaryId", _) => ("GLOSSARY", "Glossary"),
        ("peopleId", _) => ("PEOPLE", "User"),
        ("sourceId", _) => ("SYSTEM", "Source System"),
        ("systemId", _) => ("SYSTEM", "System"),
        ("targetId", _) => ("SYSTEM", "Target System"),
        _ => return None,
    };
    Some((facet, role.to_owned()))
}

/// The heading of the documented templates, where one is known.
fn heading(class: &str, name: &str) -> String {
    let known = match name {
        ID => "ID",
        REFERENCE if class == "ATTRIBUTE" => "Reference Number",
        REFERENCE => "Reference",
        LINK_TYPE => "Relationship Type ID",
        "accessControl" => "Axon Viewing",
        "axonStatus" => "Axon Status",
        "businessLogic" => "Business Logic",
        "dbFormat" => "DB Format",
        "origination" => "Origin",
        "roleName" => "Governance Role",
        "segments" | "segmentsName" => "Segment",
        "definition" | "description" | "editability" | "lifecycle" | "name" => return label(name),
        _ => name,
    };
    known.to_owned()
}

/// `BUSINESS_AREA` as `Business Area`.
fn label(name: &str) -> String {
    let words = name.replace("DATASET", "DATA_SET").replace("DATAQUALITY", "DATA_QUALITY");
    let words = words.split('_').filter_map(|word| word.split_at_checked(1));
    words.map(|(first, rest)| format!("{}{}", first.to_uppercase(), rest.to_lowercase())).collect::<Vec<_>>().join(" ")
}
