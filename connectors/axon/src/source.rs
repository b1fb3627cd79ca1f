//! Captures facets and relationships. Objects are read at different times, and always in full.

use std::sync::{Mutex, PoisonError};

use strongroom_api::document::write_row;
use strongroom_api::{HttpClient, Side};
use strongroom_connector::source::{
    CaptureOptions, ConsistentView, Finding, NativeBlob, PartRead, RowWriter, Source, SourceClass, SourceError,
    SourceMetadata,
};

use crate::ENGINE;
use crate::catalog::{Catalog, Listing};
use crate::endpoint::Endpoint;
use crate::reader::Reader;

impl Source for Endpoint {
    fn open(&self, options: &CaptureOptions) -> Result<Box<dyn ConsistentView>, SourceError> {
        let http = HttpClient::new(&self.http, Side::Source)?;
        let Catalog { classes, findings } = Catalog::read(&http, self, &options.earlier)?;
        let mut facts = SourceMetadata {
            engine: ENGINE.to_owned(),
            engine_version: "Unison search".to_owned(),
            database: http.place(),
            findings,
            is_spread: true,
            ..SourceMetadata::default()
        };
        http.record_clock(&mut facts.position);
        let (classes, listings) = classes.into_values().unzip();
        Ok(Box::new(View { http, page_size: self.page_size, facts, classes, listings, shortfalls: Mutex::default() }))
    }
}

struct View {
    http: HttpClient,
    page_size: u64,
    facts: SourceMetadata,
    classes: Vec<SourceClass>,
    listings: Vec<Listing>,
    shortfalls: Mutex<Vec<Finding>>,
}

impl ConsistentView for View {
    fn facts(&self) -> &SourceMetadata {
        &self.facts
    }

    fn classes(&self) -> &[SourceClass] {
        &self.classes
    }

    fn read(&self, _: usize, class: usize, _: usize, rows: &mut RowWriter<'_>) -> Result<PartRead, SourceError> {
        let Some((SourceClass { schema, .. }, listing)) = self.classes.get(class).zip(self.listings.get(class)) else {
            return Ok(PartRead::default());
        };
        let (reader, mut bytes) = (Reader { http: &self.http, listing, page_size: self.page_size }, 0);
        let shortfall = reader.read(&mut |record| write_row(rows, schema, &record).map(|size| bytes += size))?;
        if let Some(what) = shortfall {
            let message = format!("{what}. Check that the user can view all segments, and back up again");
            let finding = Finding::incomplete(&schema.name, message);
            self.shortfalls.lock().unwrap_or_else(PoisonError::into_inner).push(finding);
        }
        Ok(PartRead { captured: rows.rows(), expected: None, bytes })
    }

    fn blobs(&self) -> Result<Vec<NativeBlob>, SourceError> {
        Ok(Vec::new())
    }

    fn close(self: Box<Self>) -> Result<Vec<Finding>, SourceError> {
        let mut findings = self.shortfalls.into_inner().unwrap_or_else(PoisonError::into_inner);
        findings.sort_by(|a, b| a.subject.cmp(&b.subject));
        // The relationships of a facet repeat its own shortfall.
        let facet = |finding: &Finding| finding.subject.split(crate::facets::BY).next().map(str::to_owned);
        findings
            .dedup_by(|later, first| later.message == first.message && facet(later).as_ref() == Some(&first.subject));
        Ok(findings)
    }
}
