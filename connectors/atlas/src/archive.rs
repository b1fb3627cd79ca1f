//! Reads Atlas's export archives, in both layouts: one file for each entity, or all of them in `entities.json`.
//!
//! Files are recognised by their base names, and others are skipped, since people unpack archives and zip them again.

mod stream;
mod writer;

use std::io::Read;

use rawzip::{CompressionMethod, RECOMMENDED_BUFFER_SIZE, ReaderAt, ZipArchive, ZipLocator};
use stream::{VALUE_BYTES_MAX, for_each_item};
use strongroom_api::JsonText;
use strongroom_connector::source::{Finding, SourceError};
use strongroom_core::error::Code;
pub(crate) use writer::ArchiveWriter;

use crate::entities::Entity;
use crate::spool::Spool;
use crate::types::Types;

const ORDER: &str = "atlas-export-order.json";
const TYPES: &str = "atlas-typesdef.json";
const INFO: &str = "atlas-export-info.json";
const ENTITIES: &str = "entities.json";

/// An archive may unpack to this multiple of its size, plus [`UNPACKED_BYTES_FREE`].
const RATIO_MAX: u64 = 200;
const UNPACKED_BYTES_FREE: u64 = 64 << 20;

/// What an archive holds besides entities.
#[derive(Default)]
pub(crate) struct Contents {
    pub(crate) types: Types,
    /// The server's account of the export, in JSON.
    pub(crate) info: String,
    pub(crate) findings: Vec<Finding>,
}

/// Reads an archive, and adds its entities to a spool.
pub(crate) fn read(file: &dyn ReaderAt, size: u64, subject: &str, spool: &mut Spool) -> Result<Contents, SourceError> {
    let archive = Archive::open(file, size, subject)?;
    let (mut contents, mut skipped, mut known) = (Contents::default(), 0_u64, 0_u64);
    let mut oversized = 0;
    archive.for_each_file(&|name| name != ORDER, &mut |name, content| {
        let mut text = Vec::new();
        if name != ENTITIES {
            Read::take(&mut *content, VALUE_BYTES_MAX + 1)
                .read_to_end(&mut text)
                .map_err(|why| archive.invalid(name, why))?;
        }
        match name {
            ENTITIES => {
                oversized += for_each_item(content, &mut |item| add(spool, item).map(drop))?
                    .map_err(|why| archive.invalid(name, why))?;
            }
            TYPES => contents.types = Types::parse(&text).map_err(|why| archive.invalid(name, why))?,
            INFO => contents.info = JsonText::parse(&text).map_err(|why| archive.invalid(name, why))?.to_string(),
            _ if text.len() as u64 > VALUE_BYTES_MAX => oversized += 1,
            // If such a file was meant to hold an entity, the order list reports that entity as missing.
            _ if !add(spool, JsonText::parse(&text).unwrap_or_default())? => {
                skipped += 1;
                return Ok(());
            }
            _ => {}
        }
        known += 1;
        Ok(())
    })?;
    spool.flush()?;
    if known == 0 && archive.zip.entries_hint() > 0 {
        let error = SourceError::engine(Code::SourceFailed, subject, "it contains no file of an Atlas export");
        return Err(error.advise("Give a ZIP archive that POST /api/atlas/admin/export has written."));
    }
    contents
        .findings
        .extend((skipped > 0).then(|| Finding::note(subject, format!("has JSON files without an entity: {skipped}"))));
    contents.findings.extend(archive.missing_entities(spool)?);
    contents.findings.extend((oversized > 0).then(|| {
        let limit = VALUE_BYTES_MAX >> 20;
        let what = format!("entities that exceed {limit} MiB with their parts are left out ({oversized})");
        Finding::incomplete(subject, format!("{what}. Shorten their attributes, or purge their deleted parts in Atlas"))
    }));
    Ok(contents)
}

/// Adds an entity and those that come with it. False if the value is no `AtlasEntityWithExtInfo`.
fn add(spool: &mut Spool, value: JsonText<'_>) -> Result<bool, SourceError> {
    let entities =
        std::iter::once(value.get("entity")).chain(value.get("referredEntities").members().map(|(_, it)| it));
    let mut valid =
        entities.map(|it| Entity::new(it.as_str())).filter(|it| !it.guid.is_empty() && !it.type_name.is_empty());
    valid.try_fold(false, |_, entity| spool.add(entity.json.canonical()).map(|()| true))
}

type FileVisitor<'a> = dyn FnMut(&str, &mut dyn Read) -> Result<(), SourceError> + 'a;

struct Archive<'a> {
    zip: ZipArchive<&'a dyn ReaderAt>,
    subject: &'a str,
}

impl<'a> Archive<'a> {
    /// Refuses an archive that would unpack to too much, before anything is unpacked.
    fn open(file: &'a dyn ReaderAt, size: u64, subject: &'a str) -> Result<Self, SourceError> {
        let mut buffer = vec![0; RECOMMENDED_BUFFER_SIZE];
        let zip = ZipLocator::new()
            .locate_in_reader(file, &mut buffer, size)
            .map_err(|(_, error)| unreadable(subject, error))?;
        let limit = zip.end_offset().saturating_mul(RATIO_MAX).saturating_add(UNPACKED_BYTES_FREE);
        let (mut entries, mut total) = (zip.entries(&mut buffer), 0_u64);
        while let Some(entry) = entries.next_entry().map_err(|error| unreadable(subject, error))? {
            let Some(name) = json_name(entry.file_path().as_ref()) else { continue };
            let size = entry.uncompressed_size_hint();
            total = total.saturating_add(size);
            let problem = if total > limit {
                format!("it unpacks to more than {RATIO_MAX} times its size")
            } else if size > VALUE_BYTES_MAX && [TYPES, INFO].contains(&name.as_str()) {
                format!("{name} in it is larger than {} MiB", VALUE_BYTES_MAX >> 20)
            } else {
                continue;
            };
            let error = SourceError::engine(Code::SourceFailed, subject, problem);
            return Err(error.advise("Check where the archive comes from: it may be a decompression bomb."));
        }
        Ok(Self { zip, subject })
    }

    /// Visits the JSON files that `is_wanted` accepts. None yields more than its declared size.
    fn for_each_file(&self, is_wanted: &dyn Fn(&str) -> bool, visit: &mut FileVisitor<'_>) -> Result<(), SourceError> {
        let mut buffer = vec![0; RECOMMENDED_BUFFER_SIZE];
        let mut entries = self.zip.entries(&mut buffer);
        while let Some(header) = entries.next_entry().map_err(|error| unreadable(self.subject, error))? {
            let Some(name) = json_name(header.file_path().as_ref()).filter(|name| is_wanted(name)) else { continue };
            let entry = self.zip.get_entry(header.wayfinder()).map_err(|error| self.invalid(&name, error))?;
            let unpacked: Box<dyn Read> = match header.compression_method() {
                CompressionMethod::STORE => Box::new(entry.reader()),
                CompressionMethod::DEFLATE => Box::new(flate2::read::DeflateDecoder::new(entry.reader())),
                other => return Err(self.invalid(&name, format!("it is compressed with {other}, not with deflate"))),
            };
            visit(&name, &mut entry.verifying_reader(unpacked.take(header.uncompressed_size_hint())))?;
        }
        Ok(())
    }

    /// Reports the entities that the order list names and the archive lacks.
    fn missing_entities(&self, spool: &Spool) -> Result<Option<Finding>, SourceError> {
        let (mut first, mut count) = (None, 0_u64);
        self.for_each_file(&|name| name == ORDER, &mut |name, content| {
            let listed = for_each_item(content, &mut |guid| {
                if !spool.contains(&guid.text())? {
                    first.get_or_insert_with(|| guid.text().into_owned());
                    count += 1;
                }
                Ok(())
            });
            listed?.map(drop).map_err(|why| self.invalid(name, why))
        })?;
        let message = |first: String| format!("lacks {count} of the entities that it lists, for example {first}");
        Ok(first.map(|first| Finding::incomplete(self.subject, message(first))))
    }

    fn invalid(&self, name: &str, why: impl std::fmt::Display) -> SourceError {
        unreadable(self.subject, format!("{name}: {why}"))
    }
}

fn unreadable(subject: &str, why: impl std::fmt::Display) -> SourceError {
    SourceError::engine(Code::SourceFailed, subject, format!("it is not a readable export archive: {why}"))
        .advise("Export it again. If the server broke the export off, its log has the cause.")
}

/// The base name of a JSON file. Names that start with a dot hold the metadata that macOS adds.
fn json_name(path: &[u8]) -> Option<String> {
    let name = path.rsplit(|byte| matches!(byte, b'/' | b'\\')).next()?;
    (name.ends_with(b".json") && !name.starts_with(b".")).then(|| String::from_utf8_lossy(name).into_owned())
}
