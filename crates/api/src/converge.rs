//! Brings records into a wanted state without a transaction.
//!
//! A pass reads the records in batches and writes those that differ. Passes repeat while fewer records differ, which
//! resolves references in any order. The last pass writes nothing, so it is the verification. An interrupted restore
//! continues in the same way, because records that are already equal are skipped.

use std::collections::{BTreeMap, HashMap};

use strongroom_connector::source::SourceError;
use strongroom_core::record::ClassSchema;

use crate::document::{Document, Key, key_of};
use crate::store::{Store, Write, in_dependency_order};

/// A batch ends at this size.
const BATCH_BYTES: usize = 8 << 20;

/// Differing records that are described.
const EXAMPLES_MAX: usize = 20;

/// Reasons for refused writes that are remembered.
const REASONS_MAX: usize = 1_000;

/// A record's key and its wanted state; `None` if it should not exist.
pub(crate) type Wanted = (Key, Option<Document>);

/// Passes the wanted records of a class to a visitor.
pub(crate) type WantedReader<'a> =
    dyn Fn(&ClassSchema, &mut dyn FnMut(Wanted) -> Result<(), SourceError>) -> Result<(), SourceError> + 'a;

/// What a pass found.
#[derive(Default)]
pub(crate) struct Findings {
    /// By class, the records that are as wanted.
    pub(crate) matching: BTreeMap<String, u64>,
    pub(crate) differing: u64,
    /// Some differing records as `CLASS:KEY`, each with what is wrong.
    pub(crate) examples: Vec<(String, String)>,
}

/// Writes until all records are as wanted or no progress is made. Returns the last pass, and the records written.
pub(crate) fn converge(
    store: &mut dyn Store,
    classes: &[&ClassSchema],
    wanted: &WantedReader<'_>,
) -> Result<(Findings, u64), SourceError> {
    let mut written_early = 0;
    if let Some(is_deferred) = store.deferred() {
        (_, written_early) = repeat_passes(store, classes, &|schema, visit| {
            wanted(schema, &mut |record| {
                if record.1.as_ref().is_some_and(is_deferred) { Ok(()) } else { visit(record) }
            })
        })?;
    }
    repeat_passes(store, classes, wanted).map(|(findings, written)| (findings, written_early + written))
}

fn repeat_passes(
    store: &mut dyn Store,
    classes: &[&ClassSchema],
    wanted: &WantedReader<'_>,
) -> Result<(Findings, u64), SourceError> {
    let names: Vec<&str> = classes.iter().map(|class| class.name.as_str()).collect();
    let dependencies = names.iter().map(|name| Ok((*name, store.dependencies(name, &names)?)));
    let classes = in_dependency_order(classes, &dependencies.collect::<Result<_, SourceError>>()?);
    let mut run = Run { store, may_write: true, reasons: HashMap::new(), findings: Findings::default() };
    let (mut first, mut previous) = (None, u64::MAX);
    loop {
        classes.iter().try_for_each(|class| run.class(class, wanted))?;
        let findings = std::mem::take(&mut run.findings);
        let differing_at_first = *first.get_or_insert(findings.differing);
        if findings.differing == 0 || !run.may_write {
            let written = differing_at_first.saturating_sub(findings.differing);
            return Ok((findings, written));
        }
        run.may_write = findings.differing < previous;
        previous = findings.differing;
        if run.may_write {
            run.reasons.clear();
        }
    }
}

struct Run<'s> {
    store: &'s mut dyn Store,
    may_write: bool,
    /// Why the server refused a record, by `CLASS:KEY`.
    reasons: HashMap<String, String>,
    findings: Findings,
}

impl Run<'_> {
    fn class(&mut self, schema: &ClassSchema, wanted: &WantedReader<'_>) -> Result<(), SourceError> {
        let (size, mut batch, mut bytes) = (self.store.batch_size(&schema.name), Vec::new(), 0);
        self.findings.matching.insert(schema.name.clone(), 0);
        wanted(schema, &mut |record| {
            bytes += record.1.iter().flat_map(Document::values).map(String::len).sum::<usize>();
            batch.push(record);
            if batch.len() < size && bytes < BATCH_BYTES {
                return Ok(());
            }
            bytes = 0;
            self.batch(schema, std::mem::take(&mut batch))
        })?;
        if batch.is_empty() { Ok(()) } else { self.batch(schema, batch) }
    }

    fn batch(&mut self, schema: &ClassSchema, batch: Vec<Wanted>) -> Result<(), SourceError> {
        let keys: Vec<Key> = batch.iter().map(|(key, _)| key.clone()).collect();
        let found = self.store.get(schema, &keys)?.into_iter();
        let mut found: HashMap<Key, Document> = found.map(|document| (key_of(schema, &document), document)).collect();
        let (mut writes, mut names) = (Vec::new(), Vec::new());
        for (key, wanted) in batch {
            let Some((write, problem)) = self.compare(schema, wanted, found.remove(&key))? else {
                *self.findings.matching.entry(schema.name.clone()).or_default() += 1;
                continue;
            };
            let name = format!("{}:{}", schema.name, key.join(","));
            self.findings.differing += 1;
            if self.findings.examples.len() < EXAMPLES_MAX {
                let reason = self.reasons.get(&name).map(|reason| format!(": {reason}")).unwrap_or_default();
                self.findings.examples.push((name.clone(), format!("{problem}{reason}")));
            }
            writes.push(write);
            names.push(name);
        }
        if self.may_write && !writes.is_empty() {
            let room = REASONS_MAX.saturating_sub(self.reasons.len());
            let rejections = self.store.write(schema, &writes)?.into_iter().take(room);
            self.reasons.extend(rejections.filter_map(|(at, reason)| Some((names.get(at)?.clone(), reason))));
        }
        Ok(())
    }

    /// The write that a record needs, and why; `None` if it is as wanted.
    fn compare(
        &mut self,
        schema: &ClassSchema,
        wanted: Option<Document>,
        found: Option<Document>,
    ) -> Result<Option<(Write, String)>, SourceError> {
        Ok(match (wanted, found) {
            (None, None) => None,
            (None, Some(found)) => Some((Write::Delete(found), "was not deleted".to_owned())),
            (Some(wanted), None) => Some((Write::Create(wanted), "is missing".to_owned())),
            (Some(wanted), Some(found)) => {
                let fields = self.store.differing(schema, &wanted, &found)?;
                (!fields.is_empty())
                    .then(|| (Write::Update { wanted, found }, format!("differs in {}", fields.join(", "))))
            }
        })
    }
}
