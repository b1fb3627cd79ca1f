//! Finds records by name, and lists recently deleted ones. Both lead to a restore.

use maud::{Markup, html};
use strongroom_core::id::SnapshotId;
use strongroom_core::time::WallTime;
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_operations::browse::{self, Named};
use strongroom_operations::list;
use strongroom_operations::search::{Deletion, SearchRequest, search};
use strongroom_report::csv;

use super::widgets::{Tone, badge, empty, record_address, record_label, snapshot_choice, table};
use super::{Context, layout};
use crate::http::{Response, link};

const MATCHES_MAX: usize = 100;

/// A record that can be chosen, with the snapshot to restore it from.
struct Hit {
    record: Named,
    /// What `restore --record` takes for it.
    selector: Option<String>,
    /// The field that matched, if that is not its name.
    matched: Option<String>,
    deletion: Option<Deletion>,
    /// Whether its restore must delete the record that has the deletion flag.
    delete_extra: bool,
    snapshot: SnapshotId,
    taken: WallTime,
}

pub(crate) fn show(context: &Context<'_>, source: &str) -> Result<Response, Failure> {
    context.require_records()?;
    let snapshots = list::snapshots(context.client(), Some(source))?;
    let Some(newest) = snapshots.last().map(|it| it.snapshot.to_string()) else {
        return Ok(layout::source_page(
            context,
            source,
            &empty("No snapshot yet", "Records can be found after the first backup."),
        ));
    };
    let (snapshot, wanted) =
        (context.field("snapshot").unwrap_or(&newest), context.field("q").map(str::trim).unwrap_or_default());
    let (mut hits, mut total) = (Vec::new(), 0);
    for deleted in [true, false].into_iter().filter(|_| !wanted.is_empty()) {
        let found = search(
            context.client(),
            &SearchRequest { snapshot, text: wanted, class: None, deleted, limit: MATCHES_MAX },
        )?;
        // Both searches find the records that are marked as deleted.
        let (new, repeated): (Vec<_>, Vec<_>) =
            found.matches.into_iter().partition(|it| deleted || it.deletion.is_none());
        total += found.total - repeated.len() as u64;
        hits.extend(new.into_iter().map(|it| Hit {
            matched: Some(format!("{} = {}", it.column, it.value)).filter(|_| it.name.as_ref() != Some(&it.value)),
            record: Named { class: it.class, key: it.key, name: it.name },
            selector: it.selector.filter(|_| it.active),
            deletion: it.deletion,
            delete_extra: it.delete_extra,
            snapshot: it.snapshot,
            taken: it.taken,
        }));
    }
    if context.field("format") == Some("csv") {
        return Ok(download(&hits));
    }
    let markup = html! {
        form.filters role="search" {
            label.grow { "Name, serial number or other key" input type="search" name="q" value=(wanted) required autofocus; }
            (snapshot_choice("Snapshot", "snapshot", &snapshots, snapshot))
            button.primary { "Search" }
        }
        @if wanted.is_empty() { (empty("Find a record", "Type a part of its name. Records that were deleted before this snapshot are found too.")) }
        @else if hits.is_empty() { (empty("No record matches", "Try a shorter part of the name. Only names, natural keys and the profile's search columns are searched.")) }
        @else {
            @let note = if total > hits.len() as u64 { format!("The best {} of {} matches.", hits.len(), text::count(total)) } else { format!("{}.", text::plural(total, "match", "matches")) };
            (results(source, &hits, &note, &link("", [("q", wanted), ("snapshot", snapshot), ("format", "csv")])))
        }
    };
    Ok(layout::source_page(context, source, &markup))
}

pub(crate) fn deleted(context: &Context<'_>, source: &str) -> Result<Response, Failure> {
    context.require_records()?;
    let (deleted, is_cut) = browse::recently_deleted(context.client(), source)?;
    let hit = |it: browse::Deleted| Hit {
        selector: it.record.key.as_ref().map(|key| format!("{}:{key}", it.record.class)),
        record: it.record,
        matched: None,
        deletion: Some(Deletion::Removed),
        delete_extra: false,
        snapshot: it.snapshot,
        taken: it.taken,
    };
    let hits: Vec<Hit> = deleted.into_iter().map(hit).collect();
    if context.field("format") == Some("csv") {
        return Ok(download(&hits));
    }
    let note = if is_cut {
        "The most recent deletions. Find others by their names."
    } else {
        "Deleted within the last 30 snapshots, and missing from the newest."
    };
    let markup = html! {
        @if hits.is_empty() { (empty("Nothing was deleted recently", "A deletion shows here after the next backup. Until then, find the record by its name.")) }
        @else { (results(source, &hits, note, "?format=csv")) }
    };
    Ok(layout::source_page(context, source, &markup))
}

fn download(hits: &[Hit]) -> Response {
    let line = |it: &Hit| {
        let (state, snapshot) = (if it.deletion.is_some() { "deleted" } else { "present" }, it.snapshot.to_string());
        let [name, key] = [&it.record.name, &it.record.key].map(|text| text.as_deref().unwrap_or_default());
        csv::line([name, &it.record.class, key, state, &snapshot, &it.taken.to_rfc3339()])
    };
    let lines =
        [csv::line(["name", "class", "key", "state", "snapshot", "taken"])].into_iter().chain(hits.iter().map(line));
    Response::download("text/csv", "records.csv", lines.collect())
}

/// One form for each snapshot, because a restore reads one.
fn results(source: &str, hits: &[Hit], note: &str, csv_address: &str) -> Markup {
    let mut groups: Vec<Vec<&Hit>> = Vec::new();
    for hit in hits {
        match groups
            .iter_mut()
            .find(|group| group.iter().any(|it| it.snapshot == hit.snapshot && it.delete_extra == hit.delete_extra))
        {
            Some(group) => group.push(hit),
            None => groups.push(vec![hit]),
        }
    }
    html! {
        p.hint { (note) " " a href=(csv_address) { "Download as CSV" } }
        @for group in &groups { @if let Some(first) = group.first() {
            form.card action={ "/sources/" (source) "/restore" } {
                h2 { @if first.deletion.is_some() { "Last seen " } @else { "As of " } (text::time(first.taken)) }
                input type="hidden" name="snapshot" value=(first.snapshot);
                @if first.delete_extra { input type="hidden" name="extra" value="on"; }
                (table(&["Choose", "Name", "Class", "Key", "State"], &html! { @for it in group { (row(source, it)) } }))
                div.actions { button.primary { "Restore chosen records…" } span.hint { "You will see the plan before anything is written." } }
            }
        } }
    }
}

fn row(source: &str, hit: &Hit) -> Markup {
    let Named { class, key, name } = &hit.record;
    let label = record_label(name.as_deref(), key.as_deref());
    html! { tr {
        td.choice { @if let Some(selector) = &hit.selector { input type="checkbox" name="record" value=(selector) aria-label={ "Choose " (label) }; } }
        th.prose scope="row" {
            a href=[key.as_ref().map(|key| record_address(source, &hit.snapshot.to_string(), class, key))] { (label) }
            @if let Some(matched) = &hit.matched { p.hint { (matched) } }
        }
        td { (class) }
        td.prose { (key.as_deref().unwrap_or_default()) }
        td { @if let Some(deletion) = hit.deletion { (badge(Tone::Bad, deletion.label())) } @else { (badge(Tone::Neutral, "in this snapshot")) } }
    } }
}
