//! The timeline of a continuous source: its recoverable range, its gaps and its transactions.

use maud::{Markup, html};
use strongroom_core::time::WallTime;
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_operations::protect::status::model::{GapSeen, JournalSeen};
use strongroom_operations::read::browse::listing;
use strongroom_operations::read::transactions::{self, LogRequest, LoggedTransaction, TransactionLog};
use strongroom_operations::read::vocabulary::Labels;

use super::charts::{percent, scaled};
use super::widgets::{empty, page_range, table, warnings};
use super::{Context, layout};
use crate::http::{Response, link};

pub(crate) fn show(context: &Context<'_>, source: &str) -> Result<Response, Failure> {
    let (client, monitor) = context.watched();
    let Some(journal) = transactions::status(&client, source)?.map(JournalSeen::from) else {
        let hint = "It can be restored to its snapshots only. An administrator can make a PostgreSQL or MySQL source continuous.";
        return Ok(layout::source_page(context, source, &empty("This source keeps no journal", hint)));
    };
    let (classes, positions) = (Vec::from_iter(context.typed("class")), page_range(context, usize::MAX));
    let request = LogRequest {
        source,
        until: context.field("until"),
        classes: &classes,
        limit: positions.end,
        ..LogRequest::default()
    };
    let read = context.require_records().and_then(|()| {
        let (mut log, newest) =
            (transactions::log(&client, &request)?, super::open(&client, source, &format!("{source}@latest"))?);
        log.transactions.truncate(log.transactions.len().saturating_sub(positions.start));
        Ok((log, listing::labels(&newest)?, listing::classes(&newest)?))
    });
    let log = read.as_ref().map_or_default(|(log, ..)| log.clone());
    let markup = html! {
        (warnings(&monitor.warnings()))
        section.card { h2 { "Recoverable range" } (range(&journal, &log, client.clock.wall())) }
        @match &read {
            Err(failure) => (layout::failure(failure)),
            Ok((_, labels, all)) => section.card #records {
                h2 { "Transactions" }
                form.filters {
                    label { "Class" select name="class" {
                        option value="" { "All" }
                        @for it in all.iter().filter(|it| it.exclusion.is_none()) { option value=(it.class) selected[classes.contains(&it.class)] { (it.label) } }
                    } }
                    label.grow { "Until: a time, or how long ago" input.zoned name="until" value=[request.until] placeholder="2026-03-01 14:30, or 2h"; }
                    button { "Show" }
                }
                (transaction_table(source, labels, &log.transactions))
                @if log.has_more { p { a href=(context.request.address_with("page", &(positions.end / positions.len().max(1) + 1).to_string())) { "Earlier transactions" } } }
            },
        }
    };
    Ok(layout::source_page(context, source, &markup))
}

fn rows_changed(transaction: &LoggedTransaction) -> u64 {
    transaction.classes.values().map(|it| it.inserted + it.updated + it.deleted).sum()
}

fn range(journal: &JournalSeen, log: &TransactionLog, now: WallTime) -> Markup {
    // A stopped room's coordinator knows less than its depot has.
    let Some((from, until)) = journal.recoverable_from.zip(journal.recoverable_until.max(log.until)) else {
        return html! { p.hint { "The journal waits for its first snapshot." } };
    };
    let span = now.max(until).0.abs_diff(from.0);
    let offset = |time: WallTime| 5 + scaled(time.max(from).0.abs_diff(from.0), span, 990);
    let band = |class: &str, from: WallTime, until: WallTime| {
        html! {
            rect class=(class) x=(percent(offset(from), 1_000)) width=(percent(offset(until).saturating_sub(offset(from)).max(3), 1_000)) y="66" height="18" {}
        }
    };
    let mut gaps: Vec<(GapSeen, &str)> =
        log.gaps.iter().map(|it| (GapSeen { from: it.from, until: it.until }, it.reason.as_str())).collect();
    for gap in journal.gaps.iter().chain(&journal.mismatch) {
        if !gaps.iter().any(|(it, _)| it.from < gap.until.unwrap_or(now) && gap.from < it.until.unwrap_or(now)) {
            gaps.push((*gap, ""));
        }
    }
    gaps.sort_by_key(|(it, _)| it.from);
    let largest = log.transactions.iter().map(rows_changed).max().unwrap_or(0);
    html! {
        p { "From " strong { (text::time(from)) } " to " strong { (text::time(until)) } @if !gaps.is_empty() { ", with " (text::plural(gaps.len() as u64, "gap", "gaps")) } "." }
        @if let Some(reason) = &journal.reason { p.notice.warn.sentence { (reason) } }
        svg.chart height="86" role="img" aria-label="The recoverable range with its gaps and transactions, which the tables list" {
            (band("bar none", from, now)) (band("bar good", from, until))
            @for (gap, _) in &gaps { (band("bar bad", gap.from, gap.until.unwrap_or(now))) }
            @for it in &log.transactions {
                @let x = percent(offset(it.time), 1_000);
                g.mark { title { (text::time(it.time)) ": " (text::plural(rows_changed(it), "change", "changes")) } line x1=(x) x2=(x) y1="61" y2=(55 - scaled(rows_changed(it), largest, 52)) {} }
            }
        }
        div.axis { span { (text::time(from)) } span { "now" } }
        p.hint { "Green: recoverable. Red: gaps. Each line is a transaction of the list below, as high as its number of changes." }
        @if !gaps.is_empty() { (table(&["Gap from", "Until", "Cause"], &html! { @for (gap, reason) in &gaps { tr {
            td { (text::time(gap.from)) } td { (gap.until.map_or_else(|| "the next snapshot".to_owned(), text::time)) } td.prose { (reason) }
        } } })) }
        @if journal.has_more_gaps { p.hint { "There are earlier gaps too. They appear with the transactions of their time." } }
    }
}

fn transaction_table(source: &str, labels: &Labels, transactions: &[LoggedTransaction]) -> Markup {
    let rows = html! { @for it in transactions.iter().rev() { tr {
        th scope="row" { a href=(link("diff", [("transaction", it.id.as_str())])) { (text::fine_time(it.time)) } span.id { (it.id) } }
        td.prose.main { @for (class, counts) in &it.classes {
            @let kinds = [(counts.inserted, "added"), (counts.updated, "changed"), (counts.deleted, "deleted")];
            @let parts = kinds.iter().filter(|(count, _)| *count > 0).map(|(count, word)| format!("{} {word}", text::count(*count)));
            p.edit { (labels.many(class)) ": " (parts.chain(counts.truncated.then(|| "emptied".to_owned())).collect::<Vec<_>>().join(", ")) }
        } }
        td { a href=(link("browse", [("snapshot", format!("{source}@before:{}", it.id).as_str())])) { "Browse before it" } }
    } } };
    html! {
        @if transactions.is_empty() { p.hint { "No transaction matches." } }
        @else { p.hint { "Open a transaction to see its records, or to revert it." } (table(&["Committed", "Changes", "Records"], &rows)) }
    }
}
