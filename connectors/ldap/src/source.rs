//! Captures a subtree with one paged search.

use std::sync::{Mutex, PoisonError};

use strongroom_api::document::{field, write_row};
use strongroom_api::{Json, Side};
use strongroom_connector::source::{
    CaptureOptions, ConsistentView, Finding, NativeBlob, PartRead, RowWriter, Source, SourceClass, SourceError,
    SourceMetadata,
};

use crate::ENGINE;
use crate::directory::{ALL, Directory};
use crate::endpoint::Endpoint;
use crate::entries::{self, DN, HASHES, REQUESTED, UUID};

/// The result codes of a search that the server cut short: its time, size and administrative limits.
const LIMIT_EXCEEDED: [u32; 3] = [3, 4, 11];

impl Source for Endpoint {
    fn open(&self, options: &CaptureOptions) -> Result<Box<dyn ConsistentView>, SourceError> {
        let mut directory = Directory::connect(self, Side::Source)?;
        // Fails now if the base does not exist.
        let found =
            directory.search(&format!("({UUID}=00000000-0000-0000-0000-000000000000)"), &["1.1"], &mut |_| Ok(()))?;
        if found.rc != 0 && !LIMIT_EXCEEDED.contains(&found.rc) {
            return Err(directory.search_failed(&found));
        }
        let schema = entries::schema(self.passwords, options.earlier.get(entries::CLASS));
        let message = "passwords are not captured; add with_hashes=true to the URL to include them";
        let facts = SourceMetadata {
            engine: ENGINE.to_owned(),
            engine_version: "LDAPv3".to_owned(),
            database: self.base.clone(),
            findings: Vec::from_iter((!self.passwords).then(|| Finding::note(&self.base, message))),
            is_spread: true,
            ..SourceMetadata::default()
        };
        let class = SourceClass { schema, parts: 1, records_estimate: 0, bytes_estimate: 0, skipped: None };
        Ok(Box::new(View { facts, class, state: Mutex::new((directory, Vec::new())) }))
    }
}

struct View {
    facts: SourceMetadata,
    class: SourceClass,
    /// The connection, and the findings of reading.
    state: Mutex<(Directory, Vec<Finding>)>,
}

impl ConsistentView for View {
    fn facts(&self) -> &SourceMetadata {
        &self.facts
    }

    fn classes(&self) -> &[SourceClass] {
        std::slice::from_ref(&self.class)
    }

    fn read(&self, _: usize, _: usize, _: usize, rows: &mut RowWriter<'_>) -> Result<PartRead, SourceError> {
        let (directory, findings) = &mut *self.state.lock().unwrap_or_else(PoisonError::into_inner);
        let (schema, base) = (&self.class.schema, &self.facts.database);
        let (mut bytes, mut without_id, mut example) = (0, 0_u64, String::new());
        let mut has_hashes = false;
        let result = directory.search(ALL, &REQUESTED, &mut |entry| {
            let document = entries::to_document(schema, base, entry);
            if field(&document, UUID).is_empty() {
                (without_id, example) = (without_id + 1, field(&document, DN).to_owned());
                return Ok(());
            }
            has_hashes |= Json::from_cell(field(&document, HASHES)).members().next().is_some();
            write_row(rows, schema, &document).map(|size| bytes += size)
        })?;
        if LIMIT_EXCEEDED.contains(&result.rc) {
            let message = format!(
                "the server ended the search after {} entries ({result}). Lift the login's limits",
                rows.rows()
            );
            findings.push(Finding::incomplete(base, message));
        } else if result.rc != 0 {
            return Err(directory.search_failed(&result));
        }
        if directory.endpoint.passwords && !has_hashes {
            let message = "no entry has a password that this login can read. Give it read access to userPassword";
            findings.push(Finding::warning(base, message));
        }
        if without_id > 0 {
            let message =
                format!("{without_id} entries have no {UUID} that this login can read, for example {example}");
            findings.push(Finding::incomplete(base, message));
        }
        Ok(PartRead { captured: rows.rows(), expected: None, bytes })
    }

    fn blobs(&self) -> Result<Vec<NativeBlob>, SourceError> {
        Ok(Vec::new())
    }

    fn close(self: Box<Self>) -> Result<Vec<Finding>, SourceError> {
        Ok(self.state.into_inner().unwrap_or_else(PoisonError::into_inner).1)
    }
}
