//! Lists, sets and releases the legal holds of a source.

use maud::{Markup, html};
use strongroom_core::error::Code;
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_operations::Client;
use strongroom_operations::govern::retention::holds::{self, HoldChange, HoldLine, NewHold};
use strongroom_operations::read::list::{self, SnapshotFacts};

use super::{HOLD_ROLES, done, owned_field, require_role};
use crate::http::Response;
use crate::pages::widgets::table;
use crate::pages::{Context, job, layout};

pub(super) fn show(context: &Context<'_>, source: &str) -> Result<Response, Failure> {
    let (all, may_change) = (holds::list(context.client(), Some(source))?, context.person().has_role(HOLD_ROLES));
    let snapshots = list::snapshots(context.client(), Some(source))?;
    let rows = html! { @for it in &all { tr {
        th.prose scope="row" { (it.reason) }
        td.prose { (it.covers) }
        td.number { (text::count(it.snapshots)) }
        td { (it.added.split('T').next().unwrap_or_default()) }
    } } };
    let markup = html! {
        section.card {
            h2 { "Holds" }
            p.hint { "A held snapshot is not deleted, whatever the retention says." }
            @if all.is_empty() { p { "There are no holds." } } @else { (table(&["Reason", "Covers", "#Snapshots", "Since"], &rows)) }
        }
        @if may_change { (add_form(context, &snapshots)) }
        @if may_change && !all.is_empty() { (release_form(context, &all)) }
    };
    Ok(layout::source_page(context, source, &markup))
}

fn add_form(context: &Context<'_>, snapshots: &[SnapshotFacts]) -> Markup {
    html! { form.card method="post" {
        (context.csrf())
        h2 { "Set a hold" }
        p.hint { "Without dates, it also covers future snapshots. Days are those of the console's host." }
        div.filters {
            label { "Snapshots" select name="snapshot" {
                option value="" { "All, or those of a period" }
                @for it in snapshots.iter().rev() { option value=(it.snapshot) { (text::time(it.taken)) } }
            } }
            label { "From" input type="date" name="from"; }
            label { "Until" input type="date" name="until"; }
            label.grow { "Reason for the hold" input name="reason" required; }
            button.primary { "Set hold" }
        }
    } }
}

fn release_form(context: &Context<'_>, all: &[HoldLine]) -> Markup {
    html! { form.card method="post" {
        (context.csrf())
        h2 { "Release a hold" }
        p.hint { "Retention then applies to its snapshots again, and may delete them." }
        div.filters {
            label { "Hold" select name="release" { @for it in all { option value=(it.hold) { (it.reason) " · " (it.covers) } } } }
            label.grow { "Reason for the release" input name="reason" required; }
            button { "Release hold" }
        }
    } }
}

pub(super) fn change(context: &Context<'_>, source: &str) -> Result<Response, Failure> {
    require_role(context, HOLD_ROLES, "set or release holds")?;
    let [release, snapshot, from, until, reason] =
        ["release", "snapshot", "from", "until", "reason"].map(|it| owned_field(context, it));
    if snapshot.is_some() && (from.is_some() || until.is_some()) {
        return Err(Failure::new(Code::Usage, "a hold covers either one snapshot or a period")
            .advise("Go back, and choose one of them."));
    }
    let (target, reason) = (snapshot.unwrap_or_else(|| source.to_owned()), reason.unwrap_or_default());
    let name = source.to_owned();
    job::start(context, &format!("Hold on {source}"), source, move |client: &Client| {
        let client = &client.with_reason(Some(&reason));
        let mut change = match &release {
            Some(id) => HoldChange::release(client, id, &reason),
            None => HoldChange::add(
                client,
                &NewHold { target: &target, from: from.as_deref(), until: until.as_deref(), reason: &reason },
            ),
        }?;
        crate::pages::require_own(&name, &change.hold.source)?;
        change.apply(client)?;
        let (HoldLine { covers, source, snapshots, .. }, state) =
            (change.hold, if change.releases { "released" } else { "set" });
        Ok(done(format!(
            "The hold on {covers} of {source} is {state} ({}).",
            text::plural(snapshots, "snapshot", "snapshots")
        )))
    })
}
