//! Finds records by name, and lists recently deleted ones. Both lead to a restore.

use maud::{Markup, html};
use strongroom_core::id::SnapshotId;
use strongroom_core::time::WallTime;
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_operations::Client;
use strongroom_operations::read::browse::{deleted, deleted_roots, details, listing};
use strongroom_operations::read::incident::selection::group_id;
use strongroom_operations::read::list;
use strongroom_operations::read::search::{Deletion, SearchRequest, search};
use strongroom_operations::read::vocabulary::{Labels, Named, field_label};

use super::records::{class_and_key, record_link, tick, tick_all};
use super::widgets::{Tone, badge, empty, page_range, pager, snapshot_choice, table, warnings};
use super::{Context, events, layout};
use crate::download;
use crate::http::{Response, link};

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

/// At least the best `limit` matches, or all for 0, with the deleted ones first; and the number of all.
fn find(client: &Client, snapshot: &str, text: &str, limit: usize) -> Result<(Vec<Hit>, usize), Failure> {
    let (mut hits, mut unlisted) = (Vec::new(), 0);
    for deleted in [true, false] {
        let found = search(client, &SearchRequest { snapshot, text, class: None, deleted, limit })?;
        unlisted += usize::try_from(found.total).unwrap_or(0).saturating_sub(found.matches.len());
        // Both searches find the records that are marked as deleted.
        hits.extend(found.matches.into_iter().filter(|it| deleted || it.deletion.is_none()).map(|it| Hit {
            matched:
                (it.name.as_ref() != Some(&it.value)).then(|| format!("{}: {}", field_label(&it.column), it.value)),
            record: Named { class: it.class, key: it.key, name: it.name },
            selector: it.selector.filter(|_| it.active),
            deletion: it.deletion,
            delete_extra: it.delete_extra,
            snapshot: it.snapshot,
            taken: it.taken,
        }));
    }
    let total = hits.len() + unlisted;
    Ok((hits, total))
}

pub(crate) fn show(context: &Context<'_>, source: &str) -> Result<Response, Failure> {
    context.require_records()?;
    let (client, monitor) = context.watched();
    let snapshots = list::snapshots(&client, Some(source))?;
    let Some(snapshot) = context.typed("snapshot").or_else(|| snapshots.last().map(|it| it.snapshot.to_string()))
    else {
        return Ok(layout::source_page(
            context,
            source,
            &empty("No snapshot yet", "Records can be found after the first backup."),
        ));
    };
    let (wanted, mut selected) = (context.typed("q"), super::open(&client, source, &snapshot)?);
    let limit = if context.wants_csv() { 0 } else { page_range(context, usize::MAX).end };
    let (mut hits, total) =
        wanted.as_ref().map(|text| find(&client, &snapshot, text, limit)).transpose()?.unwrap_or_default();
    if context.wants_csv() {
        listing::record_download(&client, &selected, "search results")?;
        return download(hits);
    }
    let (positions, labels) = (page_range(context, hits.len()), listing::labels(&selected)?);
    let hits = hits.get_mut(positions).unwrap_or_default();
    for id in hits.iter().map(|it| it.snapshot).collect::<std::collections::BTreeSet<_>>() {
        selected.snapshot = selected.reader.snapshot(&client, &id.to_string())?;
        // An entity keeps its own name.
        let own = hits.iter_mut().filter(|it| it.snapshot == id && it.selector == it.record.selector());
        details::rename(&selected, own.map(|it| &mut it.record))?;
    }
    let markup = html! {
        (warnings(&monitor.warnings()))
        form.filters role="search" {
            label.grow { "Name, serial number or other key" input type="search" name="q" value=[&wanted] required autofocus; }
            (snapshot_choice("Snapshot", "snapshot", &snapshots, &snapshot))
            button.primary { "Search" }
        }
        @if wanted.is_none() { (empty("Find a record", "Type a part of its name. Records that were deleted before this snapshot are found too.")) }
        @else if total == 0 { (empty("No record matches", "Try a shorter part of the name. To search all fields of a class, open it under Browse.")) }
        @else {
            p.hint { (text::plural(total as u64, "match", "matches")) ". " (context.csv_link()) }
            (results(source, &labels, hits))
            (pager(context, total))
        }
    };
    Ok(layout::source_page(context, source, &markup))
}

pub(crate) fn deleted(context: &Context<'_>, source: &str) -> Result<Response, Failure> {
    context.require_records()?;
    let (client, monitor) = context.watched();
    let newest = super::open(&client, source, &format!("{source}@latest"))?;
    let positions = if context.wants_csv() { 0..usize::MAX } else { page_range(context, usize::MAX) };
    let is_first_page = positions.start == 0;
    let (deletions, records) = deleted::list(&client, &newest, positions)?;
    let hit = |it: deleted::Deleted| Hit {
        selector: it.record.selector(),
        record: it.record,
        matched: None,
        deletion: Some(Deletion::Removed),
        delete_extra: false,
        snapshot: it.snapshot,
        taken: it.taken,
    };
    let hits: Vec<Hit> = records.into_iter().map(hit).collect();
    if context.wants_csv() {
        listing::record_download(&client, &newest, "deleted records")?;
        return download(hits);
    }
    let (total, labels) = (deletions.iter().map(|it| it.records).sum::<usize>(), listing::labels(&newest)?);
    let roots = if is_first_page { deleted_roots::list(&client, &newest, &deletions) } else { Ok(Vec::new()) };
    let roots = roots.map_or_else(|it| layout::failure(&it), |it| events::deleted_roots(source, &labels, &it));
    let rows = html! { @for it in &deletions {
        @let ([before, after], group) = (it.snapshots.map(|id| id.to_string()), group_id(&it.class, "removed", ""));
        tr {
            th.prose scope="row" { a href=(link("diff", [("before", before.as_str()), ("after", &after), ("select", "listed"), ("group", &group)])) { (labels.many(&it.class)) } }
            td.number { (text::count(it.records as u64)) }
            td { (text::time(it.taken)) }
        }
    } };
    let markup = html! {
        (warnings(&monitor.warnings()))
        @if total == 0 { (empty("Nothing was deleted recently", "A deletion shows here after the next backup. Until then, compare with the live system.")) }
        @else {
            (roots)
            section.card {
                div.title { h2 { (text::plural(total as u64, "deleted record", "deleted records")) } (context.csv_link()) }
                p.hint { "Deleted within the last " (deleted::SNAPSHOTS_MAX) " snapshots, and missing from the newest. Open a class to filter its records, or to bring all of them back." }
                (table(&["Class", "#Records", "Last seen"], &rows))
            }
            div #records { (results(source, &labels, &hits)) }
            (pager(context, total))
        }
    };
    Ok(layout::source_page(context, source, &markup))
}

fn download(hits: Vec<Hit>) -> Result<Response, Failure> {
    download::csv("records.csv", move |write| {
        write(&["name", "class", "key", "state", "snapshot", "taken"])?;
        hits.iter().try_for_each(|it| {
            let (state, snapshot) =
                (if it.deletion.is_some() { "deleted" } else { "present" }, it.snapshot.to_string());
            let [name, key] = [&it.record.name, &it.record.key].map(|text| text.as_deref().unwrap_or_default());
            write(&[name, &it.record.class, key, state, &snapshot, &it.taken.to_rfc3339()])
        })
    })
}

/// One form for each snapshot, because a restore reads one.
fn results(source: &str, labels: &Labels, hits: &[Hit]) -> Markup {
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
    html! { @for group in &groups { @if let Some(first) = group.first() {
        form.card action={ "/sources/" (source) "/restore" } {
            div.title {
                h2 { @if first.deletion.is_some() { "Last seen " } @else { "As of " } (text::time(first.taken)) }
                div.actions { (tick_all()) button.primary { "Restore chosen records…" } }
            }
            input type="hidden" name="snapshot" value=(first.snapshot);
            @if first.delete_extra { input type="hidden" name="extra" value="on"; }
            (table(&["Record", "State"], &html! { @for it in group { (row(source, labels, it)) } }))
        }
    } } }
}

fn row(source: &str, labels: &Labels, hit: &Hit) -> Markup {
    html! { tr {
        th.prose.pick scope="row" {
            (tick(&hit.record, hit.selector.clone(), false))
            (record_link(source, &hit.snapshot.to_string(), &hit.record))
            (class_and_key(labels, &hit.record))
            @if let Some(matched) = &hit.matched { span.id { (matched) } }
        }
        td { @if let Some(deletion) = hit.deletion { (badge(Tone::Bad, deletion.label())) } @else { (badge(Tone::Neutral, "in this snapshot")) } }
    } }
}
