//! Writes inferred references as the rules of a profile.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use strongroom_connector::row::key_columns;
use strongroom_core::profile::Profile;

use super::inference::{Inference, Reference};
use super::interval::{Change, Interval};
use crate::repair::changeset::{ChangeSetError, RecordDelta};
use crate::snapshot::integrity::snapshot_graph;
use crate::snapshot::progress::Progress;
use crate::snapshot::view::{ObjectStore, SnapshotView};

/// The rules, in TOML, that the changes between two snapshots show. If both are the same snapshot, its names and values
/// are the evidence instead.
pub fn inferred_rules<S: ObjectStore>(
    before: &SnapshotView<'_, S>,
    after: &SnapshotView<'_, S>,
    profile: Option<&Profile>,
) -> Result<BTreeSet<String>, ChangeSetError>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    let graph = snapshot_graph(before, &profile.map_or_default(|it| it.references.clone()))?;
    let mut interval = Interval::read(before, after, profile, &Progress::default())?;
    for class in interval.classes.clone().values().filter(|_| std::ptr::eq(before.body(), after.body())) {
        let unchanged = class.sample(before)?.iter().map(|row| {
            let delta = RecordDelta { before: Some(row.clone()), after: Some(row.clone()), ..RecordDelta::default() };
            Change::new(class, Vec::new(), delta, Vec::new())
        });
        interval.add(class, unchanged.collect());
    }
    let (inference, mut rules) = (Inference::new(&interval, before, &graph), BTreeSet::new());
    for (class, mut changes) in interval.by_class() {
        changes.retain(|id| interval[*id].bookkeeping.is_none());
        // A rule for `TYPE:ID` needs the registry of types, which only a person can describe.
        rules.extend(inference.references(&class, &changes)?.iter().filter(|it| !it.place.is_prefixed).map(rule));
    }
    Ok(rules)
}

fn rule(reference: &Reference) -> String {
    // A JSON string is also a TOML string.
    let quote = |text: &str| serde_json::Value::from(text).to_string();
    let Reference { holder, column, place, when, target, identifier, .. } = reference;
    let other = target.schema().column(*identifier).filter(|_| key_columns(target.schema()) != [*identifier]);
    let (target, other, path) = (quote(target.name()), other.map(|it| quote(&it.name)), quote(&place.path));
    let (kind, rest) = match (place.path.is_empty(), other) {
        (true, None) => ("conventional", format!("target = {target}\nnone = \"0\"")),
        (true, Some(other)) => ("conventional", format!("target = {target}\ntarget_column = {other}\nnone = \"0\"")),
        (false, None) => ("embedded", format!("path = {path}\nholds.key = {target}")),
        (false, Some(it)) => {
            ("embedded", format!("path = {path}\nholds.value = {{ class = {target}, column = {it} }}"))
        }
    };
    let mut rule =
        format!("[[references.{kind}]]\nclass = {}\ncolumn = {}\n{rest}", quote(holder.name()), quote(&column.name));
    if let Some((column, value)) = when {
        let _ = write!(rule, "\nwhen = {{ {} = {} }}", quote(&column.name), quote(value));
    }
    rule
}
