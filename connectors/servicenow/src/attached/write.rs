//! Adds and deletes journal entries and attachments.

use strongroom_api::document::{Document, field};
use strongroom_api::store::Write;
use strongroom_api::{Json, Request};
use strongroom_connector::source::SourceError;

use super::{Attached, CONTENT, FILE_NAME, signed};
use crate::catalog::Catalog;
use crate::files::{CONTENT_TYPE, File};
use crate::instance::{CLASS_NAME, Instance, Query, SYS_ID, class_of, request, set_field};

impl Attached {
    /// Makes one change. The inner error is the reason for a refusal.
    pub(crate) fn write(
        self,
        instance: &Instance,
        catalog: &mut Catalog,
        write: &Write,
    ) -> Result<Result<(), String>, SourceError> {
        let request = match (write, self) {
            (Write::Create(wanted), _) => self.creation(instance, catalog, wanted)?,
            (Write::Update { .. }, _) => Err(format!("the API can't change {}", self.label())),
            (Write::Delete(found), Self::Files) => Ok(request("DELETE", &["attachment", field(found, SYS_ID)])),
            (Write::Delete(found), Self::Journal) => {
                Ok(request("DELETE", &["table", self.table(), field(found, SYS_ID)]))
            }
        };
        match request {
            Ok(request) => Ok(instance.write(&request)?.map(drop)),
            Err(reason) => Ok(Err(reason)),
        }
    }

    fn creation(
        self,
        instance: &Instance,
        catalog: &mut Catalog,
        wanted: &Document,
    ) -> Result<Result<Request, String>, SourceError> {
        let (table, id) = (field(wanted, self.table_field()), field(wanted, self.owner_field()));
        catalog.load(instance, [table.to_owned()])?;
        let query = Query { table, filter: "", fields: &[CLASS_NAME] };
        let owner = if catalog.exists(table) { instance.rows_among(query, SYS_ID, &[id])?.pop() } else { None };
        let Some(owner) = owner else { return Ok(Err(format!("its owner {table}:{id} does not exist"))) };
        let (class, element) = (class_of(&owner, table), field(wanted, "element"));
        catalog.load(instance, [class.to_owned()])?;
        let request = match self {
            Self::Files => {
                let [name, media_type, base64] = [FILE_NAME, CONTENT_TYPE, CONTENT].map(|name| field(wanted, name));
                File { name, media_type, base64 }.upload(class, id)
            }
            Self::Journal if catalog.journal_fields(class).any(|name| name == element) => {
                Ok(set_field(class, id, element, &signed(wanted)))
            }
            // The class no longer has this journal field.
            Self::Journal => {
                let text = signed(wanted);
                let fields = [("name", class), ("element", element), ("element_id", id), ("value", &text)];
                Ok(request("POST", &["table", self.table()])
                    .json(Json::object(fields.map(|(name, it)| (name, it.into())))))
            }
        };
        Ok(request.map(Request::not_idempotent))
    }
}
