//! Writes a snapshot as a script for the `mysql` client. Like `mysqldump`, it contains no accounts or grants.

use std::io::Write;

use strongroom_connector::export::{ExportError, SqlDump};

use crate::definitions::{Definitions, set_database_collation};
use crate::history;
use crate::rows::Inserter;
use crate::session::VALUE_SETTINGS;
use crate::values::Bytes;

/// Writes a snapshot, or the rows of one class.
pub(crate) fn write(dump: &SqlDump<'_>, out: &mut dyn Write) -> Result<(), ExportError> {
    writeln!(out, "{VALUE_SETTINGS};\nSET foreign_key_checks = 0;")?;
    let definitions = dump.blobs.map(Definitions::from_blobs).transpose()?.unwrap_or_default();
    if dump.blobs.is_some() {
        writeln!(out, "{};", set_database_collation(&definitions.collation))?;
    }
    let (tables, programs): (Vec<_>, Vec<_>) =
        definitions.objects_for(None).into_iter().partition(|object| object.kind.holds_data());
    tables.iter().try_for_each(|table| out.write_all(&table.script(&definitions.collation)))?;
    definitions
        .sequence_positions()
        .try_for_each(|(name, next)| writeln!(out, "DO SETVAL({}, {next}, 0);", crate::quote::name(name)))?;
    for class in dump.classes {
        let mut inserter = Inserter::new(class, None, Bytes::Hex);
        let mut send = |sql: &[u8]| Ok::<_, ExportError>(out.write_all(sql).and_then(|()| out.write_all(b";\n"))?);
        (dump.records)(class, &mut |record| inserter.push(record, &mut send))?;
        inserter.flush(&mut send)?;
    }
    for table in history::tables(&definitions) {
        let script = table.columns(dump.classes.iter().copied()).map(|columns| table.script(&columns));
        out.write_all(script.unwrap_or_default().as_bytes())?;
    }
    programs.iter().try_for_each(|program| out.write_all(&program.script(&definitions.collation)))?;
    Ok(writeln!(out, "SET foreign_key_checks = 1;")?)
}
