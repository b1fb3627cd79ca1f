//! A sandbox that holds only the tables which its statements have needed so far.

use std::collections::BTreeSet;

use strongroom_backup::snapshot::restore::Sketch;
use strongroom_connector::fingerprint::Fingerprint;
use strongroom_core::error::Code;
use strongroom_core::record::ClassSchema;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;
use strongroom_operations::Client;
use strongroom_operations::read::reader::SelectedSnapshot;
use strongroom_operations::restore::tiers::hide_records;

use super::needs::{Catalog, may_change_session};
use super::single_scan::unread_columns;
use super::{Extent, QueryReport, QueryRequest, QuerySandbox, admit};

/// Runs SQL on a snapshot. If a statement needs more tables, the sandbox is replaced by one that has them too.
pub struct OnDemandSandbox<'a> {
    client: &'a Client,
    request: QueryRequest<'a>,
    catalog: Catalog,
    /// Set if the request's SQL is one scan of one table. It serves only that statement.
    sketch: Option<Sketch>,
    sandbox: Option<QuerySandbox>,
    loaded: BTreeSet<String>,
    /// The statements whose settings the next sandbox needs too.
    settings: Vec<String>,
    /// `None` after a load has failed.
    selected: Option<SelectedSnapshot>,
}

impl<'a> OnDemandSandbox<'a> {
    /// Records the export. Nothing is loaded yet.
    pub fn open(client: &'a Client, selected: SelectedSnapshot, request: QueryRequest<'a>) -> Result<Self, Failure> {
        admit(client, &selected, request)?;
        let (view, what) = (selected.snapshot.view()?, || "can't read the snapshot's definitions");
        let blobs = view.native_blobs().attempt(what)?;
        let fingerprint = blobs.iter().find(|blob| blob.role == "fingerprint");
        let fingerprint: Option<Fingerprint> =
            fingerprint.map(|blob| serde_json::from_slice(&blob.content)).transpose().attempt(what)?;
        let classes = view.classes().map(|class| class.name().to_owned()).collect();
        let fingerprint = fingerprint.unwrap_or_default();
        let catalog = Catalog::new(&fingerprint, classes);
        let sketch =
            request.sql.filter(|sql| request.masking.is_none() && catalog.is_transparent(sql)).and_then(|sql| {
                let sketch = |class: &ClassSchema| Some(Sketch::new(class, &unread_columns(sql, class, &fingerprint)?));
                view.classes().find_map(|class| sketch(class.schema()))
            });
        let (loaded, settings) = (BTreeSet::new(), Vec::new());
        Ok(Self { client, request, catalog, sketch, sandbox: None, loaded, settings, selected: Some(selected) })
    }

    /// Runs statements. After a failure with [`Code::Usage`], others can follow.
    pub fn run(&mut self, sql: &str) -> Result<QueryReport, Failure> {
        // Masking hides the personal values of every table wherever they occur.
        let mut needed = if self.request.masking.is_some() { self.catalog.all() } else { self.catalog.needed_by(sql) };
        let sketch = self.sketch.take().filter(|_| self.request.sql == Some(sql));
        let is_reusable = sketch.is_none();
        let sandbox = if let Some(sandbox) = self.sandbox.take().filter(|_| needed.is_subset(&self.loaded)) {
            sandbox
        } else {
            self.loaded.append(&mut needed);
            self.load(sketch)?
        };
        let report = self.sandbox.insert(sandbox).run(sql);
        self.sandbox.take_if(|_| !is_reusable);
        let report = report?;
        self.settings.extend(may_change_session(sql).then(|| sql.to_owned()));
        Ok(report)
    }

    fn load(&mut self, sketch: Option<Sketch>) -> Result<QuerySandbox, Failure> {
        let mut selected =
            self.selected.take().ok_or_else(|| Failure::new(Code::SandboxFailed, "the sandbox has failed"))?;
        let (entries, all) = (selected.snapshot.body.classes.clone(), self.catalog.all());
        let is_partial = self.loaded != all;
        if is_partial {
            let total = text::plural(all.len() as u64, "table", "tables");
            self.client.observer.remark(&format!("Loading {} of {total}.", text::count(self.loaded.len() as u64)));
        }
        hide_records(&mut selected.snapshot, |class| all.contains(class) && !self.loaded.contains(class));
        let extent = if is_partial || sketch.is_some() { Extent::Part(sketch) } else { Extent::All };
        let (sandbox, mut selected) = QuerySandbox::start(self.client, selected, self.request, extent)?;
        selected.snapshot.body.classes = entries;
        self.selected = Some(selected);
        let Some(mut sandbox) = sandbox else {
            self.loaded = all;
            return self.load(None);
        };
        self.settings.iter().try_for_each(|sql| sandbox.run(sql).map(drop))?;
        Ok(sandbox)
    }
}
