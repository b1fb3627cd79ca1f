//! The checks of `source test`: what this connector assumes of an instance.

use strongroom_api::document::{Document, field};
use strongroom_api::store::{Service as _, Store, Write};
use strongroom_api::{InPlace, Side};
use strongroom_connector::checks::{Checks, Outcome, TestRecord, record_lifecycle};
use strongroom_connector::source::SourceError;

use crate::attached::{Attached, CONTENT, FILE_NAME, WRITTEN_BY, WRITTEN_ON, digest};
use crate::catalog::{ASSET, CI, Catalog};
use crate::endpoint::Endpoint;
use crate::instance::{CLASS_NAME, Instance, Query, SYS_ID, UPDATED};

pub(crate) const WRITE_PLAN: &str = "Creates, changes and deletes a CI of cmdb_ci_server with an attachment and a journal \
                                     entry, an asset, and an inactive user with a photo. Business rules and notifications run.";

const SERVER: &str = "cmdb_ci_server";
/// A transparent image of one pixel.
const PHOTO: &str = "data:image/gif;name=photo;base64,R0lGODlhAQABAIAAAAAAAP///yH5BAEAAAAALAAAAAABAAEAAAIBRAA7";
const NO_CIS: &str = "needs at least two CIs";

pub(crate) fn reads(endpoint: &Endpoint, checks: &mut Checks) -> Result<(), SourceError> {
    let instance = Instance::connect(endpoint, Side::Source)?;
    let page = |filter: &str| instance.page(Query { table: CI, filter, fields: &[UPDATED, CLASS_NAME] }, 10);
    let sample = page("")?;
    checks.run("servicenow.paging", "A page starts after the sys_id that ended the previous one", || {
        let [first, second, ..] = sample.as_slice() else { return Ok(Outcome::NotRun(NO_CIS)) };
        let next = page(&format!("{SYS_ID}>{}", field(first, SYS_ID)))?;
        let continues = next.first().map(|row| field(row, SYS_ID)) == Some(field(second, SYS_ID));
        Ok(Outcome::require(continues, "the condition was not applied: give the login the ACL query_range on sys_id"))
    });
    checks.run("servicenow.time_ranges", "A condition on sys_updated_on is applied, in UTC", || {
        let [row, _, ..] = sample.as_slice() else { return Ok(Outcome::NotRun(NO_CIS)) };
        if !instance.applies_ranges(CI, UPDATED)? {
            return Ok(Outcome::Failed("it was ignored: give the login the ACL query_range on sys_updated_on"));
        }
        let (id, time) = (field(row, SYS_ID), field(row, UPDATED));
        let found = page(&format!("{SYS_ID}={id}^{UPDATED}>={time}^{UPDATED}<={time}"))?;
        Ok(Outcome::require(found.len() == 1, "increments can miss changes: set the login's time zone to GMT"))
    });
    checks.run("servicenow.counts", "A count applies its condition", || {
        let [first, second, ..] = sample.as_slice() else { return Ok(Outcome::NotRun(NO_CIS)) };
        let counted = instance.count_among(CI, SYS_ID, &[field(first, SYS_ID), field(second, SYS_ID)])?;
        Ok(Outcome::count(2, counted.unwrap_or_default()))
    });
    checks.run("servicenow.dictionary", "The dictionary shows inheritance and cascade rules", || {
        let mut catalog = Catalog::default();
        catalog.load(&instance, [SERVER.to_owned()])?;
        let is_complete = catalog.extends(SERVER, CI) && !catalog.lacks_cascade_rules;
        Ok(Outcome::require(is_complete, "let the login read all fields of sys_db_object and sys_dictionary"))
    });
    Ok(())
}

fn document(fields: &[(&str, &str)]) -> Document {
    fields.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

/// Creates a record, finds it by a column, compares the given fields, runs `then`, and deletes the record.
fn round_trip(
    store: &mut dyn Store,
    class: &str,
    by: &str,
    wanted: &Document,
    then: impl FnOnce(&mut dyn Store),
) -> Result<Outcome, SourceError> {
    let Some(schema) = store.describe(class, None)? else { return Ok(Outcome::NotRun("the table does not exist")) };
    if let Some((_, reason)) = store.write(&schema, &[Write::Create(wanted.clone())])?.pop() {
        return Err(SourceError::engine(Side::Target.code(), class, reason));
    }
    let found = store.get_by(&schema, by, &[field(wanted, by).to_owned()]);
    then(store);
    // Journal entries and attachments go with their owner.
    if by == SYS_ID && !store.write(&schema, &[Write::Delete(wanted.clone())])?.is_empty() {
        return Ok(Outcome::Failed("the instance refused to delete the test record: delete it by hand"));
    }
    let is_equal = found?.iter().any(|it| wanted.iter().all(|(name, value)| field(it, name) == value));
    Ok(Outcome::require(is_equal, "it was not read back as it was written, so its restore would be reported as failed"))
}

pub(crate) fn writes(endpoint: &Endpoint, marker: &str, checks: &mut Checks) -> Result<(), SourceError> {
    let id = digest(marker.as_bytes());
    let server = document(&[(SYS_ID, &id), (CLASS_NAME, SERVER), ("name", marker)]);
    let change = ("name".to_owned(), format!("{marker}_changed"));
    let record = TestRecord { class: SERVER.to_owned(), fields: server.clone().into_iter().collect(), change };
    record_lifecycle(checks, &InPlace(endpoint.clone()), &record);

    let (mut store, mut catalog) = (endpoint.connect()?, Catalog::default());
    catalog.load(&Instance::connect(endpoint, Side::Target)?, [SERVER.to_owned()])?;
    let created = round_trip(store.as_mut(), SERVER, SYS_ID, &server, |store| {
        let mut attach = |kind: Attached, fields: &[(&str, &str)]| {
            let wanted = document(&[&[(kind.table_field(), CI), (kind.owner_field(), id.as_str())], fields].concat());
            round_trip(store, kind.table(), kind.owner_field(), &wanted, |_| {})
        };
        checks.run("servicenow.attachment", "An attachment is downloaded as it was uploaded", || {
            let name = format!("{marker}.txt");
            attach(Attached::Files, &[(FILE_NAME, &name), ("content_type", "text/plain"), (CONTENT, "dGVzdAo=")])
        });
        // Without a journal field, a backup of this class has no entries to restore.
        if let Some(element) = catalog.journal_fields(SERVER).next() {
            let entry =
                [("element", element), ("value", marker), (WRITTEN_ON, "2020-01-01 00:00:00"), (WRITTEN_BY, marker)];
            checks.run("servicenow.journal", "A restored journal entry is recognised", || {
                attach(Attached::Journal, &entry)
            });
        }
    });
    checks.run("servicenow.new_ci", "A new CI keeps its sys_id, and leaves no asset behind", || {
        if store.take_created().is_empty() {
            created
        } else {
            Ok(Outcome::Failed("let the login change and delete assets"))
        }
    });
    checks.run("servicenow.currency", "An amount keeps its currency", || {
        let asset = document(&[(SYS_ID, &digest(id.as_bytes())), ("asset_tag", marker), ("cost", "JPY;1234")]);
        round_trip(store.as_mut(), ASSET, SYS_ID, &asset, |_| {})
    });
    checks.run("servicenow.image_field", "The file of an image field is read back as it was written", || {
        let id = digest(format!("user {marker}").as_bytes());
        let user = document(&[(SYS_ID, &id), ("user_name", marker), ("active", "false"), ("photo", PHOTO)]);
        round_trip(store.as_mut(), "sys_user", SYS_ID, &user, |_| {})
    });
    checks.leaves("ServiceNow keeps the deleted test records in its audit tables.");
    Ok(())
}
