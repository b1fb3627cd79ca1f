//! The entities of an export in an encrypted temporary file. An archive may contain an entity several times.
//!
//! The index is not encrypted, so it holds only positions and keyed digests.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::path::Path;

use rawzip::ReaderAt as _;
use redb::backends::FileBackend;
use redb::{Database, ReadableDatabase as _, TableDefinition};
use strongroom_connector::source::SourceError;
use strongroom_core::digest::{CipherSuite, IdFunctions, IdKey};
use strongroom_platform::rng::{SystemEntropy, random_array};

use crate::encrypted_file::{EncryptedFile, failed, temporary_file};
use crate::entities::Entity;
use crate::types::Types;

const CACHE_BYTES: usize = 16 << 20;
const BUFFER_BYTES: usize = 4 << 20;

/// The length of each entity, by the digest of its class and its offset.
const ENTITIES: TableDefinition<'_, (&[u8], u64), u64> = TableDefinition::new("entities");
const GUIDS: TableDefinition<'_, &[u8], ()> = TableDefinition::new("guids");

pub(crate) struct Spool {
    file: EncryptedFile,
    index: Database,
    digests: IdFunctions,
    pending: Vec<String>,
    pending_bytes: usize,
    /// Entities by class.
    pub(crate) classes: BTreeMap<String, u64>,
    /// Entities by type, deleted ones included.
    pub(crate) types: BTreeMap<String, u64>,
}

impl Spool {
    pub(crate) fn new(directory: &Path) -> Result<Self, SourceError> {
        let index = FileBackend::new(temporary_file(directory)?).map_err(failed)?;
        let key = IdKey::from_bytes(random_array(&SystemEntropy).map_err(failed)?);
        let mut spool = Self {
            file: EncryptedFile::new(directory)?,
            index: redb::Builder::new().set_cache_size(CACHE_BYTES).create_with_backend(index).map_err(failed)?,
            digests: IdFunctions::new(CipherSuite::Blake3, &key),
            pending: Vec::new(),
            pending_bytes: 0,
            classes: BTreeMap::new(),
            types: BTreeMap::new(),
        };
        spool.flush().map(|()| spool)
    }

    fn digest(&self, name: &str) -> Vec<u8> {
        self.digests.blob(name.as_bytes()).as_bytes().to_vec()
    }

    /// Adds the canonical JSON of an entity, unless one with its GUID was added before.
    pub(crate) fn add(&mut self, entity: String) -> Result<(), SourceError> {
        self.pending_bytes += entity.capacity();
        self.pending.push(entity);
        if self.pending_bytes < BUFFER_BYTES { Ok(()) } else { self.flush() }
    }

    /// Makes all entities that were added visible.
    pub(crate) fn flush(&mut self) -> Result<(), SourceError> {
        let mut write = || {
            let transaction = self.index.begin_write()?;
            let (mut entities, mut guids) = (transaction.open_table(ENTITIES)?, transaction.open_table(GUIDS)?);
            for text in std::mem::take(&mut self.pending) {
                let entity = Entity::new(&text);
                let is_new = guids.insert(self.digest(&entity.guid).as_slice(), ())?.is_none();
                if is_new && Types::is_captured(&entity.type_name) {
                    entities.insert((self.digest(entity.class()).as_slice(), self.file.size()), text.len() as u64)?;
                    self.file.write_all(text.as_bytes())?;
                    *self.classes.entry(entity.class().to_owned()).or_default() += 1;
                    *self.types.entry(entity.type_name.into_owned()).or_default() += 1;
                }
            }
            drop((entities, guids));
            Ok::<(), redb::Error>(transaction.commit()?)
        };
        write().map_err(failed).map(|()| self.pending_bytes = 0)
    }

    pub(crate) fn contains(&self, guid: &str) -> Result<bool, SourceError> {
        let guids = self.index.begin_read().map_err(failed)?.open_table(GUIDS).map_err(failed)?;
        Ok(guids.get(self.digest(guid).as_slice()).map_err(failed)?.is_some())
    }

    /// Visits the entities of a class.
    pub(crate) fn for_each(
        &self,
        class: &str,
        visit: &mut dyn FnMut(&Entity<'_>) -> Result<(), SourceError>,
    ) -> Result<(), SourceError> {
        let table = self.index.begin_read().map_err(failed)?.open_table(ENTITIES).map_err(failed)?;
        let class = self.digest(class);
        for item in table.range((class.as_slice(), 0)..(class.as_slice(), u64::MAX)).map_err(failed)? {
            let (key, length) = item.map_err(failed)?;
            let mut text = vec![0; usize::try_from(length.value()).map_err(failed)?];
            self.file.read_exact_at(&mut text, key.value().1).map_err(failed)?;
            visit(&Entity::new(str::from_utf8(&text).map_err(failed)?))?;
        }
        Ok(())
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn no_value_guid_or_type_name_reaches_the_disk() {
        let directory = tempfile::tempdir().unwrap();
        let mut spool = Spool::new(directory.path()).unwrap();
        for number in (0..500).chain([7]) {
            spool.add(format!(r#"{{"guid":"payroll{number}","labels":["payroll"],"typeName":"payroll"}}"#)).unwrap();
        }
        spool.flush().unwrap();
        assert_eq!(spool.classes["payroll"], 500);
        let open = std::fs::read_dir("/proc/self/fd").unwrap().map(|entry| entry.unwrap().path());
        let own: Vec<_> = open.filter(|it| it.read_link().is_ok_and(|it| it.starts_with(directory.path()))).collect();
        assert_eq!(own.len(), 2);
        for content in own.iter().map(|path| std::fs::read(path).unwrap()) {
            assert!(!content.is_empty() && !content.windows(7).any(|it| it == b"payroll"));
        }
    }
}
