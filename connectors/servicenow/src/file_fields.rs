//! Image and file fields with their content.
//!
//! Such a field holds the id of a hidden attachment, or is empty while that attachment has the field's name. An upload
//! gets a new id, so a snapshot holds the file in place of the id, as `data:TYPE;name=NAME;base64,CONTENT`.

use std::collections::HashMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use strongroom_api::document::{Document, field};
use strongroom_api::store::DocumentVisitor;
use strongroom_connector::source::{Finding, SourceError};
use strongroom_core::record::{ClassSchema, Column};

use crate::files::{self, CONTENT_TYPE, FILE_NAME, File, OWNER, TABLE};
use crate::instance::{CREATED, Instance, Query, SYS_ID, VALUES_AT_ONCE, among, request, set_field, tolerate};

const TYPES: [&str; 2] = ["user_image", "file_attachment"];

/// Ends the `source_type` of a column whose values are files.
const WITH_CONTENT: &str = " with content";

/// Precedes the owner's table in a hidden attachment.
const HIDDEN: &str = "ZZ_YY";

fn has_content(column: &Column) -> bool {
    column.source_type.ends_with(WITH_CONTENT)
}

/// Marks the columns that get their content: as in `like`, or else all.
pub(crate) fn mark(schema: &mut ClassSchema, like: Option<&ClassSchema>) {
    for column in schema.columns.iter_mut().filter(|it| TYPES.contains(&it.source_type.as_str())) {
        if like.is_none_or(|it| it.column_named(&column.name).is_some_and(has_content)) {
            column.source_type.push_str(WITH_CONTENT);
        }
    }
}

/// The marked columns.
pub(crate) fn columns(schema: &ClassSchema) -> impl Iterator<Item = &str> {
    schema.columns.iter().filter(|it| has_content(it)).map(|it| it.name.as_str())
}

/// The file in a value; `None` if the value is empty or an id.
pub(crate) fn parse(value: &str) -> Option<File<'_>> {
    let (head, base64) = value.strip_prefix("data:")?.rsplit_once(',')?;
    let (media_type, name) = head.strip_suffix(";base64")?.split_once(";name=")?;
    Some(File { name, media_type, base64 })
}

/// Whether a snapshot has only an id where the target has a file. The file then stays.
pub(crate) fn is_kept(name: &str, wanted: &Document, found: &Document) -> bool {
    wanted.get(name).is_some_and(|it| parse(it).is_none()) && parse(field(found, name)).is_some()
}

/// Visits the rows that `produce` yields, with their files. Returns findings about the files that could not be read.
pub(crate) fn with_files(
    instance: &Instance,
    schema: &ClassSchema,
    produce: impl FnOnce(&mut DocumentVisitor<'_>) -> Result<(), SourceError>,
    visit: &mut DocumentVisitor<'_>,
) -> Result<Vec<Finding>, SourceError> {
    let mut reader = Reader { instance, class: &schema.name, columns: columns(schema).collect(), findings: Vec::new() };
    if reader.columns.is_empty() {
        return produce(visit).map(|()| Vec::new());
    }
    let mut rows = Vec::new();
    produce(&mut |row| {
        rows.push(row);
        if rows.len() < VALUES_AT_ONCE { Ok(()) } else { reader.read(std::mem::take(&mut rows), visit) }
    })?;
    reader.read(rows, visit)?;
    reader.findings.dedup();
    Ok(reader.findings)
}

/// The hidden attachments of some rows that are named after a field, the oldest first.
fn named_after(instance: &Instance, columns: &[&str], owners: &[&str]) -> Result<Vec<Document>, SourceError> {
    let filter = among(FILE_NAME, columns).join("^OR");
    let mut found = instance.rows_among(Query { filter: &filter, ..Query::all(TABLE) }, OWNER, owners)?;
    // A thumbnail has the prefix twice.
    found.retain(|it| field(it, "table_name").strip_prefix(HIDDEN).is_some_and(|table| !table.starts_with(HIDDEN)));
    found.sort_by_cached_key(|it| field(it, CREATED).to_owned());
    Ok(found)
}

struct Reader<'a> {
    instance: &'a Instance,
    class: &'a str,
    columns: Vec<&'a str>,
    findings: Vec<Finding>,
}

impl Reader<'_> {
    /// Visits some rows. Only the files of one row are in memory at a time.
    fn read(&mut self, rows: Vec<Document>, visit: &mut DocumentVisitor<'_>) -> Result<(), SourceError> {
        let listed = tolerate(self.list(&rows))?.unwrap_or_else(|reason| {
            self.report_hidden(&reason);
            HashMap::new()
        });
        for mut row in rows {
            for name in &self.columns {
                let key = match row.get(*name) {
                    None => continue,
                    Some(id) if id.is_empty() => format!("{}.{name}", field(&row, SYS_ID)),
                    Some(id) => id.clone(),
                };
                let Some(file) = listed.get(&key) else { continue };
                let content = files::download(self.instance, file, self.instance.file_limit, &mut self.findings)?;
                let value = content.map(|content| {
                    let mut value =
                        format!("data:{};name={};base64,", field(file, CONTENT_TYPE), field(file, FILE_NAME));
                    STANDARD.encode_string(content, &mut value);
                    value
                });
                row.insert((*name).to_owned(), value.unwrap_or_else(|| field(file, SYS_ID).to_owned()));
            }
            visit(row)?;
        }
        Ok(())
    }

    /// The attachments of some rows: by their id, or as `OWNER.FIELD`.
    fn list(&mut self, rows: &[Document]) -> Result<HashMap<String, Document>, SourceError> {
        let values = rows.iter().flat_map(|row| self.columns.iter().map(move |name| field(row, name)));
        let is_id = |value: &&str| !value.is_empty() && value.bytes().all(|byte| byte.is_ascii_alphanumeric());
        let mut ids: Vec<&str> = values.filter(is_id).collect();
        let by_id = self.instance.rows_among(Query::all(TABLE), SYS_ID, &ids)?.into_iter();
        let mut listed: HashMap<_, _> = by_id.map(|it| (field(&it, SYS_ID).to_owned(), it)).collect();
        // The other ids are those of deleted attachments, unless the instance counts them.
        ids.retain(|id| !listed.contains_key(*id));
        if self.instance.count_among(TABLE, SYS_ID, &ids)? != Some(0) {
            self.report_hidden("ACLs hide some of them");
        }
        let owners: Vec<&str> = rows.iter().map(|row| field(row, SYS_ID)).collect();
        let named = named_after(self.instance, &self.columns, &owners)?.into_iter();
        listed.extend(named.map(|it| (format!("{}.{}", field(&it, OWNER), field(&it, FILE_NAME)), it)));
        Ok(listed)
    }

    fn report_hidden(&mut self, reason: &str) {
        let fields = self.columns.iter().map(|name| format!("{}.{name}", self.class)).collect::<Vec<_>>().join(",");
        let message = format!(
            "the files of image and file fields can't be read ({reason}). Let the login read them, or add exclude={fields} to the URL"
        );
        self.findings.push(Finding::incomplete(TABLE, message));
    }
}

/// Sets a field of an existing row to a file, an id or nothing. The inner error is the reason for a refusal.
pub(crate) fn write(
    instance: &Instance,
    class: &str,
    name: &str,
    wanted: &Document,
    found: &Document,
) -> Result<Result<(), String>, SourceError> {
    let (id, value) = (field(wanted, SYS_ID), field(wanted, name));
    // A file with the field's name would go on being shown. One that was too large to be saved is not deleted.
    let is_saved = parse(field(found, name)).is_some_and(|file| file.name == name);
    let replaced = if is_saved { named_after(instance, &[name], &[id])?.pop() } else { None };
    let value = match parse(value) {
        None => value.to_owned(),
        Some(file) if file.size() > instance.file_limit.bytes => {
            return Ok(Err(format!("the target's URL needs {}", files::size_parameter(file.size()))));
        }
        Some(file) => {
            let request = file.upload(&format!("{HIDDEN}{class}"), id);
            match request.map_or_else(|reason| Ok(Err(reason)), |request| instance.write(&request))? {
                Ok(uploaded) => field(&uploaded, SYS_ID).to_owned(),
                Err(reason) => return Ok(Err(reason)),
            }
        }
    };
    let mut result = instance.write(&set_field(class, id, name, &value))?;
    if let Some(old) = replaced.filter(|_| result.is_ok()) {
        result = instance.write(&request("DELETE", &["attachment", field(&old, SYS_ID)]))?;
    }
    Ok(result.map(drop))
}
