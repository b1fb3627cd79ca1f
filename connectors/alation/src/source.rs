//! Captures the catalog. The API has no filter for changed objects, so every backup reads all of it.

use strongroom_api::Side;
use strongroom_api::document::write_row;
use strongroom_connector::caveat::{Caveat, UNREADABLE};
use strongroom_connector::login_expiry;
use strongroom_connector::source::{
    CaptureOptions, ConsistentView, Finding, NativeBlob, PartRead, RowWriter, Severity, Source, SourceClass,
    SourceError, SourceMetadata,
};
use strongroom_core::error::Code;

use crate::catalog::{Access, Catalog};
use crate::kinds::Kind;
use crate::server::Endpoint;
use crate::{ENGINE, records};

const EXCLUDED: &str = "the URL excludes it";
const NOT_CAPTURED: &str = "articles, conversations, queries, BI and file objects, nested columns, data quality, \
                            permissions, and lineage that the list of dataflows omits";

impl Source for Endpoint {
    fn open(&self, options: &CaptureOptions) -> Result<Box<dyn ConsistentView>, SourceError> {
        let (catalog, place) = (Catalog::connect(self, Side::Source)?, self.http.place());
        let mut facts = SourceMetadata {
            engine: ENGINE.to_owned(),
            engine_version: "REST API".to_owned(),
            findings: vec![Caveat::NotCaptured.note(&place, NOT_CAPTURED)],
            database: place.clone(),
            is_spread: true,
            ..SourceMetadata::default()
        };
        let (mut kinds, mut listed) = (Vec::new(), Vec::new());
        for kind in Kind::ALL {
            let finding = omission(&catalog, kind, options.earlier.contains_key(kind.class()))?;
            // A class that is no longer listed would count as deleted.
            match finding.as_ref().map(|it| it.severity) {
                None => listed.push((kind, None)),
                Some(Severity::Info) => listed.push((kind, Some(EXCLUDED.to_owned()))),
                Some(Severity::Incomplete) => listed.push((kind, Some(UNREADABLE.to_owned()))),
                Some(Severity::Warning) => {}
            }
            kinds.extend(finding.is_none().then_some(kind));
            facts.findings.extend(finding);
        }
        if kinds.iter().all(|kind| kind.is_read_only()) {
            return Err(SourceError::engine(Code::SourcePrivilege, place, "the login can list no catalog objects")
                .advise("Check that the URL leads to Alation, and give the login the role Server Admin."));
        }
        let http = &catalog.server.http;
        http.record_clock(&mut facts.position);
        if let Some(expiry) = self.login.expiry(http)? {
            facts.position.insert(login_expiry::POSITION_KEY.to_owned(), expiry.to_rfc3339());
            let now = http.server_time().into_iter().fold(self.clock.wall(), Ord::max);
            let warning =
                |when| Finding::warning(&place, format!("the refresh token {when}. {}", self.login.renewal(&place)));
            facts.findings.extend(login_expiry::warning(expiry, now).map(warning));
        }
        listed.sort_by_key(|(kind, _)| kind.class());
        let class = |(kind, skipped): (Kind, Option<String>)| {
            let schema = records::schema(kind, options.earlier.get(kind.class()), &kinds);
            (kind, SourceClass { schema, parts: 1, records_estimate: 0, bytes_estimate: 0, skipped })
        };
        let (kinds, classes) = listed.into_iter().map(class).unzip();
        Ok(Box::new(View { catalog, facts, kinds, classes }))
    }
}

/// Why a kind is not captured, if so.
fn omission(catalog: &Catalog, kind: Kind, was_captured: bool) -> Result<Option<Finding>, SourceError> {
    let class = kind.class();
    if catalog.server.endpoint.excluded.contains(&kind) {
        return Ok(Some(Caveat::NotCaptured.note(class, EXCLUDED)));
    }
    let (is_needed, cause) = match catalog.access(kind)? {
        Access::Readable => return Ok(None),
        // Releases and licences differ in their other endpoints, so there may be nothing to capture.
        Access::Absent => (kind.is_relational(), format!("the server has no /{}. To accept that,", kind.path())),
        Access::Forbidden(reason) => {
            (true, format!("the login may not list it ({reason}). Give it the role Server Admin, or"))
        }
    };
    let message = format!("{cause} add exclude={class} to the URL");
    Ok(Some(if is_needed || was_captured {
        Finding::incomplete(class, message)
    } else {
        Caveat::NotConfirmed.finding(class, message)
    }))
}

struct View {
    catalog: Catalog,
    facts: SourceMetadata,
    /// The kind of each class.
    kinds: Vec<Kind>,
    classes: Vec<SourceClass>,
}

impl ConsistentView for View {
    fn facts(&self) -> &SourceMetadata {
        &self.facts
    }

    fn classes(&self) -> &[SourceClass] {
        &self.classes
    }

    fn read(&self, _: usize, class: usize, _: usize, rows: &mut RowWriter<'_>) -> Result<PartRead, SourceError> {
        let Some((class, kind)) = self.classes.get(class).zip(self.kinds.get(class)) else {
            return Ok(PartRead::default());
        };
        let mut bytes = 0;
        match self.catalog.scan(*kind, &mut |record| write_row(rows, &class.schema, &record).map(|size| bytes += size))
        {
            Err(error) if matches!(error.code(), Code::SourcePrivilege | Code::SourceFailed) => Err(error.class_only()),
            other => other.map(|()| PartRead { captured: rows.rows(), expected: None, bytes }),
        }
    }

    fn blobs(&self) -> Result<Vec<NativeBlob>, SourceError> {
        Ok(Vec::new())
    }
}
