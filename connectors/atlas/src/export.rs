//! Writes a snapshot, or one class of it, as an export archive with all type definitions.

use std::io::Write;

use strongroom_api::document::from_record;
use strongroom_api::store::in_dependency_order;
use strongroom_connector::export::{ExportError, SqlDump};

use crate::archive::ArchiveWriter;
use crate::entities::to_entity;
use crate::types::{self, Types};

pub(crate) fn write(dump: &SqlDump<'_>, out: &mut dyn Write) -> Result<(), ExportError> {
    let mut types = Types::default();
    for class in dump.all_classes.iter().filter(|class| class.name == types::CLASS) {
        (dump.records)(class, &mut |record| Ok(from_record(class, record).map(|it| types.insert(&it))?))?;
    }
    // Atlas drops a reference to an entity that it has not imported yet, unless that one refers back.
    let names: Vec<&str> = dump.classes.iter().map(|class| class.name.as_str()).collect();
    let dependencies = names.iter().map(|name| (*name, types.dependencies(name, &names))).collect();
    let mut archive = ArchiveWriter::new(out);
    for class in in_dependency_order(dump.classes, &dependencies).into_iter().filter(|class| class.name != types::CLASS)
    {
        (dump.records)(class, &mut |record| Ok(archive.add(&to_entity(&from_record(class, record)?))?))?;
    }
    Ok(archive.finish(&types).map(drop)?)
}
