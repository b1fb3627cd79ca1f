//! The tables of a plan: its totals by class, and its records.

use maud::{Markup, html};
use strongroom_backup::repair::partial::{Action, Origin, Plan};
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_operations::read::vocabulary::{Labels, field_label};
use strongroom_operations::restore::preview::PlanLine;
use strongroom_operations::restore::summary;

use super::records::{class_and_key, field_changes, name, value};
use super::widgets::{Tone, badge, table};
use crate::download;
use crate::http::Response;

pub(super) fn totals(labels: &Labels, plan: &Plan) -> Markup {
    let rows = html! { @for it in summary::by_class(plan) { tr {
        th.prose scope="row" {
            (labels.many(&it.class))
            p.hint { (it.fields.keys().map(|field| field_label(field)).collect::<Vec<_>>().join(", ")) }
        }
        @for count in [it.create, it.overwrite, it.delete, it.conflicts] { td.number.muted[count == 0] { (text::count(count)) } }
    } } };
    table(&["Class", "#Create", "#Update", "#Delete", "#Conflicts"], &rows)
}

pub(super) fn lines(labels: &Labels, lines: &[PlanLine]) -> Markup {
    let rows = html! { @for it in lines { tr {
        th.prose scope="row" { (name(&it.record)) (class_and_key(labels, &it.record)) }
        td { @match it.action {
            Action::Create => (badge(Tone::Good, "create")),
            Action::Overwrite => (badge(Tone::Warn, "update")),
            Action::Delete => (badge(Tone::Bad, "delete")),
            other => (badge(Tone::Neutral, other.word())),
        } }
        td.prose.main {
            @for conflict in &it.conflicts { p.conflict { "Conflict: " (conflict) } }
            @for (field, live) in &it.kept { p.edit { span.muted { (field_label(field)) } " keeps " (value(live)) } }
            (field_changes(&it.fields))
            @match it.origin {
                Origin::Asked | Origin::Reverted | Origin::Field => {},
                Origin::Needed => span.muted { "A chosen record refers to it" },
                Origin::Owned => span.muted { "Belongs to a chosen record" },
                Origin::Relinked => span.muted { "Was changed by the deletion" },
            }
        }
    } } };
    table(&["Record", "Action", "Details"], &rows)
}

/// A row for each written field, and for each record without one.
pub(super) fn download(file: &str, lines: Vec<PlanLine>) -> Result<Response, Failure> {
    download::csv(file, move |write| {
        write(&["class", "key", "name", "action", "field", "live", "restored", "conflicts"])?;
        for PlanLine { record, action, conflicts, fields, .. } in &lines {
            let [key, name] = [&record.key, &record.name].map(|it| it.as_deref().unwrap_or_default());
            let texts =
                fields.iter().map(|it| [Some(it.field.as_str()), it.before.text.as_deref(), it.after.text.as_deref()]);
            for texts in texts.chain(fields.is_empty().then_some([None; 3])) {
                let [field, live, restored] = texts.map(Option::unwrap_or_default);
                write(&[&record.class, key, name, action.word(), field, live, restored, &conflicts.join("; ")])?;
            }
        }
        Ok(())
    })
}
