//! The next step for each conflict of a partial restore.

use std::collections::BTreeSet;

use strongroom_backup::repair::partial::{
    Action, Conflict, Origin, PartialError, Plan, PlannedRecord, why_full_restore,
};
use strongroom_connector::live::Dependent;
use strongroom_model::text;

/// Further conflicts of a plan whose advice is given with the first.
const ADVICE_MAX: usize = 3;

const OTHER_VALUE: &str =
    "give another value with --value CLASS.COLUMN=VALUE, or leave the column out with --ignore-column CLASS.COLUMN";

/// The next step if a delta restore is not possible.
pub(super) const FULL_RESTORE: &str = "Run the same command with --replace instead of --delta.";

/// How to resolve one conflict of a record.
pub fn conflict_advice(plan: &Plan, record: &PlannedRecord, conflict: &Conflict) -> String {
    if why_full_restore(plan).is_some() {
        return FULL_RESTORE.to_owned();
    }
    let class = class_name(plan, record);
    if let Some(advice) = revert_advice(record, conflict, "EARLIER_SNAPSHOT", "TARGET") {
        return advice;
    }
    match conflict {
        Conflict::Changed | Conflict::Gone | Conflict::Edited { .. } | Conflict::MixedAuthors { .. } => {
            "Add --on-conflict overwrite to write it anyway, or --on-conflict skip to leave it.".to_owned()
        }
        Conflict::Taken { columns, owner, .. } => {
            let column = columns.iter().find(|it| !it.to_lowercase().ends_with("_id")).or(columns.first());
            let option = text::quoted(&format!("{class}.{}=VALUE", column.map_or("COLUMN", String::as_str)));
            format!("Change or delete {owner} first, or restore with another value: --value {option}")
        }
        Conflict::MissingParent { class, .. } | Conflict::Dangling { class, .. }
            if record.action == Action::Skipped && plan.classes.iter().any(|it| it.live.schema.name == *class) =>
        {
            format!("Restore that record of {class} first. If it is skipped too, resolve its conflict.")
        }
        Conflict::MissingParent { in_snapshot: true, class, values: key, .. }
        | Conflict::Dangling { class, key, .. } => {
            format!(
                "Restore {class}:{key} too: --with-references creates it, and --overwrite-references changes it back."
            )
        }
        Conflict::MissingParent { class, values, .. } => format!("Create {class}:{values} first, or {OTHER_VALUE}."),
        Conflict::Referred { class, key } if key == Dependent::UNREADABLE => {
            format!("Use a login that may read all rows of {class}.")
        }
        Conflict::Referred { class, key } => {
            format!("Delete {class}:{key} or change its reference first.")
        }
        Conflict::OtherType { .. } => "The target is another installation: add --new-keys.".to_owned(),
        Conflict::NoColumn { .. } | Conflict::NoDefault { .. } => {
            format!("Add {}", column_option(class, conflict).unwrap_or_default())
        }
        Conflict::Moved { class } => format!("Change its class back to {class} in the application."),
        Conflict::ColumnUnclear { snapshot, .. } => format!(
            "If it was renamed, add --on-conflict overwrite; if not, --ignore-column {}",
            text::quoted(&format!("{class}.{snapshot}"))
        ),
        Conflict::OwnAncestor { .. } => "Move its old parent elsewhere in the application first.".to_owned(),
        Conflict::Circle { .. } => "Change one of these records in the application first.".to_owned(),
        Conflict::KeyReused { is_certain: true, .. } => "Add --new-keys to restore it under a new key.".to_owned(),
        Conflict::KeyReused { .. } => {
            "If it is another record, add --new-keys; if it was renamed, --on-conflict overwrite.".to_owned()
        }
        Conflict::Namesake { holder, .. } => format!(
            "To keep both, rename {holder} first, or change the other values that identify it. To replace it, add \
             --on-conflict overwrite; to keep only it, --on-conflict skip."
        ),
        Conflict::Rejected { .. } => format!("Remove the cause in the target, {OTHER_VALUE}."),
        Conflict::Orphan { .. } => "Resolve the conflict of the skipped record, and restore again.".to_owned(),
        Conflict::Unmapped { .. } => format!("Rename the target's duplicates, {OTHER_VALUE}."),
    }
}

/// The advice that differs in a revert, which lacks some options of a restore. `target` is shell words.
pub(super) fn revert_advice(
    record: &PlannedRecord,
    conflict: &Conflict,
    snapshot: &str,
    target: &str,
) -> Option<String> {
    let restore = |record: &str| {
        let record = text::quoted(record);
        format!("strongroom restore {snapshot} --record {record} --with-owned --with-references --to {target}")
    };
    Some(match conflict {
        _ if record.triple.origin != Origin::Reverted => return None,
        Conflict::MissingParent { in_snapshot: true, class, values: key, .. }
        | Conflict::Dangling { class, key, .. } => format!(
            "If that record is skipped too, resolve its conflict. If it was deleted on purpose, add --on-conflict skip. \
             Otherwise bring it back first: {}",
            restore(&format!("{class}:{key}"))
        ),
        Conflict::KeyReused { record, is_certain: true, .. } => {
            format!("Bring it back under a new key: {} --new-keys", restore(record))
        }
        Conflict::KeyReused { record, .. } => {
            format!("If it was renamed, add --on-conflict overwrite. Otherwise: {} --new-keys", restore(record))
        }
        Conflict::OtherType { .. } => {
            "The target is another installation: name the snapshot's source with --to.".to_owned()
        }
        _ => return None,
    })
}

fn class_name<'p>(plan: &'p Plan, record: &PlannedRecord) -> &'p str {
    plan.class_of(&record.triple).map_or("", |class| &class.live.schema.name)
}

/// The option that resolves a difference between the schemas.
fn column_option(class: &str, conflict: &Conflict) -> Option<String> {
    match conflict {
        Conflict::NoColumn { column } => {
            Some(format!("--ignore-column {}", text::quoted(&format!("{class}.{column}"))))
        }
        Conflict::NoDefault { column } => Some(format!("--value {}", text::quoted(&format!("{class}.{column}=VALUE")))),
        _ => None,
    }
}

/// The conflicts that stop a plan: those that no confirmation resolves or, without any, all.
pub(super) fn stopping(plan: &Plan) -> Vec<(&PlannedRecord, &Conflict)> {
    let written = plan.records.iter().filter(|record| record.action.is_change());
    let mut all: Vec<_> = written.flat_map(|record| record.conflicts.iter().map(move |it| (record, it))).collect();
    if all.iter().any(|(_, conflict)| conflict.is_blocking()) {
        all.retain(|(_, conflict)| conflict.is_blocking());
    }
    all.sort_by_key(|(_, conflict)| !matches!(conflict, Conflict::KeyReused { .. } | Conflict::OtherType { .. }));
    all
}

/// The advice for each kind of conflict that stops a plan, and all options that the target's schema needs.
pub(super) fn plan_advice(plan: &Plan) -> String {
    if why_full_restore(plan).is_some() {
        return FULL_RESTORE.to_owned();
    }
    let (mut kinds, mut options, mut advice) = (BTreeSet::new(), BTreeSet::new(), Vec::new());
    for (record, conflict) in stopping(plan) {
        if let Some(option) = column_option(class_name(plan, record), conflict) {
            options.insert(option);
        } else if advice.len() < ADVICE_MAX && kinds.insert(conflict.word()) {
            advice.push(conflict_advice(plan, record, conflict));
        }
    }
    advice.extend((!options.is_empty()).then(|| format!("Add {}", Vec::from_iter(options).join(" "))));
    let sentences: Vec<&str> = advice.iter().map(|it| it.trim_end_matches('.')).collect();
    let end = if advice.last().is_some_and(|it| it.ends_with('.')) { "." } else { "" };
    sentences.join(". ") + end
}

/// The next step after an error, where that of its code would not help.
pub(super) fn error_advice(error: &PartialError) -> Option<String> {
    match error {
        PartialError::NoRecord { .. } => Some(crate::read::find::NOT_FOUND.to_owned()),
        PartialError::NoColumn { known, .. } => Some(format!("Name one of these columns: {}.", known.join(", "))),
        PartialError::Lossy { column, .. } => {
            Some(format!("Nothing was restored. Widen the column, {}.", OTHER_VALUE.replace("CLASS.COLUMN", column)))
        }
        _ => None,
    }
}
