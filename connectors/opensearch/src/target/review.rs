//! Describes a planned restore: what it creates, replaces, adapts and leaves out.

use std::collections::BTreeSet;

use strongroom_connector::caveat::Caveat;
use strongroom_connector::source::{Finding, SourceError, SourceMetadata};

use super::aliases::Resolver;
use super::keep::{Content, Replaced};
use super::settings::{DEFAULT_PIPELINE, FINAL_PIPELINE, SEARCH_PIPELINE};
use super::{IndexPlan, RestorePlan};
use crate::definitions::{Index, only};
use crate::server::{Product, Server};
use crate::shared::{INGEST_PIPELINES, SEARCH_PIPELINES};

pub(super) fn findings(
    server: &Server,
    plan: &RestorePlan,
    facts: &SourceMetadata,
) -> Result<Vec<Finding>, SourceError> {
    let kept =
        plan.kept.iter().map(|it| Caveat::LeftOut.finding(it, "it is left as it is: the snapshot lacks its documents"));
    let unselected = plan.unselected.iter().map(|class| Finding::note(class, "is not restored: the URL leaves it out"));
    let rejected =
        plan.rejected.iter().map(|(class, why)| Finding::warning(class, format!("can't be restored: {why}")));
    let mut findings: Vec<Finding> = kept.chain(unselected).chain(rejected).collect();
    for (class, index) in &plan.indices {
        findings.extend(steps(class, index));
        findings.extend(settings(plan, class, &index.wanted));
        if plan.snapshot.is_legacy() {
            findings.extend(legacy_gaps(&index.wanted, facts).map(|gap| Caveat::NotCaptured.finding(class, gap)));
        }
    }
    for (name, replaced) in &plan.streams {
        findings.extend(stream(plan, name, replaced));
    }
    findings.extend(aliases(server, plan)?);
    findings.extend(plan.existing.plan(&plan.snapshot.shared));
    Ok(findings)
}

pub(super) fn aliases(server: &Server, plan: &RestorePlan) -> Result<Vec<Finding>, SourceError> {
    let mut resolver = Resolver::new(server, plan);
    plan.standalone().try_for_each(|index| resolver.resolve(index).map(drop))?;
    Ok(resolver.findings)
}

fn steps(class: &str, index: &IndexPlan) -> Vec<Finding> {
    let mut notes = Vec::new();
    if index.is_resumed {
        notes.push(format!("continues the interrupted restore into {}", index.staging));
    }
    notes.extend(
        index.leftovers.iter().map(|it| format!("{it} is left from an interrupted restore, and will be deleted")),
    );
    if index.published == index.staging && index.wanted.stream.is_none() {
        notes.push(format!("if it is in use, it will be an alias of the new index {}", index.staging));
    }
    let copies = index.replaced.iter().filter_map(|old| copy(class, old));
    notes.into_iter().map(|note| Finding::note(class, note)).chain(copies).collect()
}

fn copy(subject: &str, Replaced { index, copy, content, .. }: &Replaced) -> Option<Finding> {
    let (name, shards) = (&index.name, index.shards());
    Some(match *content {
        Content::Empty => return None,
        Content::Documents | Content::Closed => {
            Finding::note(subject, format!("{name} will be kept as the hidden index {copy}"))
        }
        Content::Damaged(lost) if lost == shards => {
            Finding::warning(subject, format!("no shard of {name} is available, so it will be deleted without a copy"))
        }
        Content::Damaged(lost) => Finding::warning(
            subject,
            format!(
                "{lost} of {shards} shards of {name} are unavailable, and will be deleted without a copy. The other \
                 documents will be kept in the hidden index {copy}"
            ),
        ),
    })
}

fn stream(plan: &RestorePlan, name: &str, replaced: &[Replaced]) -> Vec<Finding> {
    fn aliases_of<'i>(indices: impl Iterator<Item = &'i Index>) -> BTreeSet<(&'i str, String)> {
        indices.flat_map(|it| it.aliases.members()).map(|(alias, it)| (alias, it.to_string())).collect()
    }
    if replaced.is_empty() {
        return vec![Finding::note(name, "will be created as a data stream")];
    }
    let message = "will be deleted and rebuilt as a data stream with only the snapshot's documents. That is not atomic: \
                   pause its writers";
    let mut findings = vec![Finding::warning(name, message)];
    findings.extend(replaced.iter().filter_map(|old| copy(name, old)));
    let wanted = aliases_of(plan.indices.values().map(|it| &it.wanted).filter(|it| it.stream.as_deref() == Some(name)));
    for (alias, definition) in wanted.difference(&aliases_of(replaced.iter().map(|old| &old.index))) {
        findings.push(Caveat::ReopensAccess.finding(*alias, format!("{name} gets this alias back, as {definition}")));
    }
    findings
}

fn settings(plan: &RestorePlan, class: &str, wanted: &Index) -> Vec<Finding> {
    let Some(captured) = plan.snapshot.indices.get(class) else { return Vec::new() };
    let mut findings = Vec::new();
    if wanted.allocation.members().next().is_some() {
        findings.push(Caveat::LeftOut.finding(class, format!("the shard allocation settings {}", wanted.allocation)));
    }
    if wanted.settings != captured.settings {
        let added = only(&wanted.settings, |name| captured.settings.get(name).is_null());
        findings.push(Caveat::Adapted.finding(class, format!("it gets {added}, so that its values stay exact")));
    }
    if let Some(stream) = captured.stream.as_ref().filter(|_| wanted.stream.is_none()) {
        let message = format!("it becomes a hidden index without aliases, outside the data stream {stream}");
        findings.push(Caveat::Adapted.finding(class, message));
    }
    let pipelines = [
        (DEFAULT_PIPELINE, INGEST_PIPELINES, "writes"),
        (FINAL_PIPELINE, INGEST_PIPELINES, "writes"),
        (SEARCH_PIPELINE, SEARCH_PIPELINES, "searches"),
    ];
    for (setting, path, requests) in pipelines {
        let name = wanted.settings.get(setting).text();
        let is_missing = plan.existing.lacks(path, name) && plan.snapshot.shared.get(path).get(name).is_null();
        if is_missing && !["", "_none"].contains(&name) {
            let message = format!(
                "its pipeline {name} is neither in the snapshot nor in the target, and {requests} fail until you create \
                 it: PUT /{path}/{name}"
            );
            findings.push(Finding::incomplete(class, message));
        }
    }
    findings
}

/// What a backup by an earlier release has missed without recording it.
fn legacy_gaps(index: &Index, facts: &SourceMetadata) -> impl Iterator<Item = String> {
    let pipeline = index.settings.get(SEARCH_PIPELINE).text();
    let filtered = (!["", "_none"].contains(&pipeline))
        .then(|| format!("whatever the search pipeline {pipeline} hid or changed, since this backup read through it"));
    let source = facts.engine_version.split_once(' ').and_then(|(name, number)| Product::new(name, number));
    let vectors = (index.has_vectors() && source.is_some_and(Product::excludes_vectors))
        .then(|| "vectors that the server excluded from _source, since this backup did not request them".to_owned());
    [filtered, vectors, index.omitted_fields()].into_iter().flatten()
}
