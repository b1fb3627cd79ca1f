//! Captures a subtree with a paged search.

use std::sync::{Mutex, PoisonError};

use strongroom_api::Side;
use strongroom_api::document::{field, write_row};
use strongroom_connector::source::{
    CaptureOptions, ConsistentView, Finding, NativeBlob, PartRead, RowWriter, Source, SourceClass, SourceError,
    SourceMetadata,
};

use crate::ENGINE;
use crate::coverage::{self, CENSUS_ATTRIBUTES, Census, monitored_count};
use crate::directory::{ALL, Search, refusal};
use crate::endpoint::Endpoint;
use crate::entries::{self, DN, HASHES, Layout};
use crate::notes::Notes;
use crate::subtree::{Outcome, Subtree};

/// The result codes of a search that the server cut short: its time, size and administrative limits.
const LIMIT_EXCEEDED: [u32; 3] = [3, 4, 11];

impl Source for Endpoint {
    fn open(&self, options: &CaptureOptions) -> Result<Box<dyn ConsistentView>, SourceError> {
        let mut subtree = Subtree::connect(self, Side::Source)?;
        // Fails now if the base does not exist.
        let (_, found) = subtree.directory.fetch(Search::entry(&self.base, &["1.1"]), 0)?;
        if found.rc != 0 && !LIMIT_EXCEEDED.contains(&found.rc) {
            return Err(subtree.directory.search_failed(&found));
        }
        let earlier = options.earlier.get(entries::CLASS);
        let layout = match (subtree.layout(), earlier.map(Layout::of)) {
            (Layout::Complete, Some(Layout::Basic)) if options.is_comparison => Layout::Basic,
            (own, _) => own,
        };
        let facts = SourceMetadata {
            engine: ENGINE.to_owned(),
            engine_version: if subtree.is_active_directory() { "Active Directory" } else { "LDAPv3" }.to_owned(),
            database: self.base.clone(),
            findings: coverage::limits(&mut subtree.directory, layout)?,
            is_spread: true,
            ..SourceMetadata::default()
        };
        let schema = layout.schema(self.passwords, earlier);
        let class = SourceClass { schema, parts: 1, records_estimate: 0, bytes_estimate: 0, skipped: None };
        Ok(Box::new(View { facts, class, state: Mutex::new((subtree, Notes::default())) }))
    }
}

struct View {
    facts: SourceMetadata,
    class: SourceClass,
    /// The connection, and the findings of reading.
    state: Mutex<(Subtree, Notes)>,
}

impl ConsistentView for View {
    fn facts(&self) -> &SourceMetadata {
        &self.facts
    }

    fn classes(&self) -> &[SourceClass] {
        std::slice::from_ref(&self.class)
    }

    fn read(&self, _: usize, _: usize, _: usize, rows: &mut RowWriter<'_>) -> Result<PartRead, SourceError> {
        let (subtree, notes) = &mut *self.state.lock().unwrap_or_else(PoisonError::into_inner);
        let (schema, base, layout) = (&self.class.schema, &self.facts.database, Layout::of(&self.class.schema));
        let endpoint = subtree.directory.endpoint.clone();
        let count_before = if layout == Layout::Complete { monitored_count(&mut subtree.directory)? } else { None };
        let (mut census, mut bytes, mut has_hashes) = (Census::default(), 0, false);
        let Outcome { result, unreadable } =
            subtree.entries(schema, ALL, &CENSUS_ATTRIBUTES, &mut |_, mut entry| {
                census.see(&mut entry, &endpoint, notes);
                let document = entries::to_document(schema, base, entry);
                if field(&document, layout.key()).is_empty() {
                    let message = format!("has no {} that the login can read. Give it read access", layout.key());
                    notes.add(Finding::incomplete(field(&document, DN), message));
                    return Ok(());
                }
                has_hashes |= document.contains_key(HASHES);
                write_row(rows, schema, &document).map(|size| bytes += size)
            })?;
        for (dn, failure) in unreadable {
            let why = refusal(&failure).unwrap_or_default();
            notes.add(Finding::incomplete(dn, format!("is not captured, because reading its values failed: {why}")));
        }
        if LIMIT_EXCEEDED.contains(&result.rc) {
            let message = format!(
                "the server ended the search after {} entries ({result}). Lift the login's limits. In OpenLDAP, add: \
                 olcLimits: {{0}}{} size=unlimited time=unlimited",
                rows.rows(),
                coverage::login(&endpoint)
            );
            notes.add(Finding::incomplete(base, message));
        } else if result.rc != 0 {
            return Err(subtree.directory.search_failed(&result));
        } else if layout == Layout::Complete {
            // Entries that were added or deleted meanwhile may be missing.
            census.report_hidden(count_before.min(monitored_count(&mut subtree.directory)?), &endpoint, notes);
        }
        if endpoint.passwords && !has_hashes && layout != Layout::ActiveDirectory {
            let message = "no entry has a password that this login can read. Give it read access to userPassword";
            notes.add(Finding::warning(base, message));
        }
        Ok(PartRead { captured: rows.rows(), expected: None, bytes })
    }

    fn blobs(&self) -> Result<Vec<NativeBlob>, SourceError> {
        Ok(Vec::new())
    }

    fn close(self: Box<Self>) -> Result<Vec<Finding>, SourceError> {
        Ok(self.state.into_inner().unwrap_or_else(PoisonError::into_inner).1.take())
    }
}
