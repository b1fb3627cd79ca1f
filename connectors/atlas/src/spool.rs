//! The entities of an export in an unnamed temporary file, sorted by class. An archive may contain an entity several times.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::Path;

use redb::backends::FileBackend;
use redb::{Database, ReadableDatabase as _, TableDefinition};
use strongroom_api::Json;
use strongroom_connector::source::SourceError;
use strongroom_core::error::Code;

use crate::entities::{GUID, class_of};
use crate::types::Types;

const CACHE_BYTES: usize = 16 << 20;
const BUFFER_BYTES: usize = 4 << 20;

/// By class and GUID.
const ENTITIES: TableDefinition<'_, (&str, &str), &str> = TableDefinition::new("entities");
const GUIDS: TableDefinition<'_, &str, ()> = TableDefinition::new("guids");

pub(crate) fn temporary_file(directory: &Path) -> Result<File, SourceError> {
    let file = std::fs::create_dir_all(directory).and_then(|()| tempfile::tempfile_in(directory));
    file.map_err(|error| failed(error).about(&directory.display().to_string()))
}

fn failed(error: impl std::fmt::Display) -> SourceError {
    SourceError::engine(Code::VolumeFailed, "a temporary file", error.to_string())
        .advise("Free space on the agent's volume: an Atlas export is unpacked there.")
}

struct Pending {
    class: String,
    guid: String,
    type_name: String,
    text: String,
}

pub(crate) struct Spool {
    database: Database,
    pending: Vec<Pending>,
    pending_bytes: usize,
    /// Entities by class.
    pub(crate) classes: BTreeMap<String, u64>,
    /// Entities by type, deleted ones included.
    pub(crate) types: BTreeMap<String, u64>,
}

impl Spool {
    pub(crate) fn new(directory: &Path) -> Result<Self, SourceError> {
        let file = FileBackend::new(temporary_file(directory)?).map_err(failed)?;
        let database = redb::Builder::new().set_cache_size(CACHE_BYTES).create_with_backend(file).map_err(failed)?;
        let mut spool =
            Self { database, pending: Vec::new(), pending_bytes: 0, classes: BTreeMap::new(), types: BTreeMap::new() };
        spool.flush().map(|()| spool)
    }

    /// Adds an entity, unless one with its GUID was added before.
    pub(crate) fn add(&mut self, entity: &Json) -> Result<(), SourceError> {
        let (type_name, text) = (entity.get("typeName").text().to_owned(), entity.to_string());
        self.pending_bytes += text.len();
        self.pending.push(Pending {
            class: class_of(entity).to_owned(),
            guid: entity.get(GUID).text().to_owned(),
            type_name,
            text,
        });
        if self.pending_bytes < BUFFER_BYTES { Ok(()) } else { self.flush() }
    }

    /// Makes all entities that were added visible.
    pub(crate) fn flush(&mut self) -> Result<(), SourceError> {
        let mut write = || {
            let transaction = self.database.begin_write()?;
            let (mut entities, mut guids) = (transaction.open_table(ENTITIES)?, transaction.open_table(GUIDS)?);
            for Pending { class, guid, type_name, text } in self.pending.drain(..) {
                if guids.insert(guid.as_str(), ())?.is_none() && Types::is_captured(&type_name) {
                    entities.insert((class.as_str(), guid.as_str()), text.as_str())?;
                    *self.classes.entry(class).or_default() += 1;
                    *self.types.entry(type_name).or_default() += 1;
                }
            }
            drop((entities, guids));
            Ok::<(), redb::Error>(transaction.commit()?)
        };
        write().map_err(failed).map(|()| self.pending_bytes = 0)
    }

    pub(crate) fn contains(&self, guid: &str) -> Result<bool, SourceError> {
        let find = || Ok::<_, redb::Error>(self.database.begin_read()?.open_table(GUIDS)?.get(guid)?.is_some());
        find().map_err(failed)
    }

    /// Visits the entities of a class.
    pub(crate) fn for_each(
        &self,
        class: &str,
        visit: &mut dyn FnMut(Json) -> Result<(), SourceError>,
    ) -> Result<(), SourceError> {
        let table = self.database.begin_read().map_err(failed)?.open_table(ENTITIES).map_err(failed)?;
        for item in table.range((class, "")..).map_err(failed)? {
            let (key, text) = item.map_err(failed)?;
            if key.value().0 != class {
                break;
            }
            visit(Json::from_cell(text.value()))?;
        }
        Ok(())
    }
}
