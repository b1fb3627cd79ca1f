//! Brings records into a wanted state without a transaction.
//!
//! A pass reads the records in batches and writes those that differ. Passes repeat while fewer records differ, which
//! resolves references in any order. The last pass writes nothing, so it is the verification. An interrupted restore
//! continues in the same way, because records that are already equal are skipped.

use std::collections::{BTreeMap, HashMap};

use strongroom_connector::source::{Finding, SourceError};
use strongroom_core::error::Code;
use strongroom_core::record::ClassSchema;

use crate::document::{Document, Key, key_of};
use crate::mapped::MappedStore;
use crate::store::{RestoreKind, Write, in_dependency_order};

/// A batch ends at this size.
const BATCH_BYTES: usize = 8 << 20;

/// Differing records that are described although the server did not refuse them.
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
    /// By class, those of the matching records that differ, in a class whose records are only created.
    pub(crate) kept: BTreeMap<String, u64>,
    /// Some differing records as `CLASS:KEY`, each with what is wrong. Those that the server refused are incomplete.
    pub(crate) examples: Vec<Finding>,
    /// The classes to which the login has no access.
    pub(crate) forbidden: Vec<(String, SourceError)>,
}

/// What a pass does with the records that differ.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Pass {
    Review(RestoreKind),
    Write,
    Verify,
}

/// Lets the store review the writes that [`converge`] would make.
pub(crate) fn review(
    store: &mut MappedStore<'_>,
    classes: &[&ClassSchema],
    wanted: &WantedReader<'_>,
    kind: RestoreKind,
) -> Result<Findings, SourceError> {
    Run::new(store, Pass::Review(kind)).classes(classes, wanted)
}

/// Writes until all records are as wanted or no progress is made. Returns the last pass, and the records written.
pub(crate) fn converge(
    store: &mut MappedStore<'_>,
    classes: &[&ClassSchema],
    wanted: &WantedReader<'_>,
) -> Result<(Findings, u64), SourceError> {
    let mut written_early = 0;
    if let Some(is_deferred) = store.inner.deferred() {
        (_, written_early) = repeat_passes(store, classes, &|schema, visit| {
            wanted(schema, &mut |record| {
                if record.1.as_ref().is_some_and(is_deferred) { Ok(()) } else { visit(record) }
            })
        })?;
    }
    repeat_passes(store, classes, wanted).map(|(findings, written)| (findings, written_early + written))
}

fn repeat_passes(
    store: &mut MappedStore<'_>,
    classes: &[&ClassSchema],
    wanted: &WantedReader<'_>,
) -> Result<(Findings, u64), SourceError> {
    let names: Vec<&str> = classes.iter().map(|class| class.name.as_str()).collect();
    let dependencies = names.iter().map(|name| Ok((*name, store.inner.dependencies(name, &names)?)));
    let classes = in_dependency_order(classes, &dependencies.collect::<Result<_, SourceError>>()?);
    let mut run = Run::new(store, Pass::Write);
    let (mut first, mut previous) = (None, u64::MAX);
    loop {
        let assigned = run.store.assigned_count();
        let findings = run.classes(&classes, wanted)?;
        let differing_at_first = *first.get_or_insert(findings.differing);
        if findings.differing == 0 || run.pass == Pass::Verify {
            let written = differing_at_first.saturating_sub(findings.differing);
            return Ok((findings, written));
        }
        // A new id makes the records that refer to it differ, also those that did not before.
        let has_new_ids = run.store.assigned_count() > assigned;
        if findings.differing < previous || has_new_ids {
            run.reasons.clear();
        } else {
            run.pass = Pass::Verify;
        }
        previous = if has_new_ids { u64::MAX } else { findings.differing };
    }
}

struct Run<'s, 'j> {
    store: &'s mut MappedStore<'j>,
    pass: Pass,
    /// Why the server refused a record, by `CLASS:KEY`.
    reasons: HashMap<String, String>,
    findings: Findings,
}

impl<'s, 'j> Run<'s, 'j> {
    fn new(store: &'s mut MappedStore<'j>, pass: Pass) -> Self {
        Self { store, pass, reasons: HashMap::new(), findings: Findings::default() }
    }

    /// Makes one pass. A class to which the login has no access does not stop the others.
    fn classes(&mut self, classes: &[&ClassSchema], wanted: &WantedReader<'_>) -> Result<Findings, SourceError> {
        for class in classes {
            match self.class(class, wanted) {
                Err(error) if error.code() == Code::SourcePrivilege => {
                    self.findings.forbidden.push((class.name.clone(), error));
                }
                other => other?,
            }
        }
        Ok(std::mem::take(&mut self.findings))
    }

    fn class(&mut self, schema: &ClassSchema, wanted: &WantedReader<'_>) -> Result<(), SourceError> {
        let (size, mut batch, mut bytes) = (self.store.inner.batch_size(&schema.name), Vec::new(), 0);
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
            if let Some(reason) = self.reasons.get(&name) {
                self.findings.examples.push(Finding::incomplete(&name, format!("{problem}: {reason}")));
            } else if self.findings.examples.len() < EXAMPLES_MAX {
                self.findings.examples.push(Finding::warning(&name, problem));
            }
            writes.push(write);
            names.push(name);
        }
        if let Pass::Review(kind) = self.pass {
            self.store.review(schema, writes, kind)?;
        } else if self.pass == Pass::Write && !writes.is_empty() {
            let room = REASONS_MAX.saturating_sub(self.reasons.len());
            let rejections = self.store.write(schema, writes)?.into_iter().take(room);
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
                let created = self.store.create_only.get(&schema.name);
                if !fields.is_empty() && created.is_some_and(|keys| !keys.contains(&key_of(schema, &wanted))) {
                    *self.findings.kept.entry(schema.name.clone()).or_default() += 1;
                    return Ok(None);
                }
                (!fields.is_empty())
                    .then(|| (Write::Update { wanted, found }, format!("differs in {}", fields.join(", "))))
            }
        })
    }
}
