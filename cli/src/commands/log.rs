//! `log`: the transactions of a continuous source.

use std::collections::BTreeSet;

use strongroom_model::failure::Failure;
use strongroom_operations::read::transactions::{LogRequest, LoggedTransaction, TransactionLog, log};

use crate::app::App;
use crate::args::log::Log;
use crate::exit::Exit;
use crate::render::json::Schema;
use crate::render::table::Table;
use crate::render::{Output, text};

/// Lists transactions.
pub(super) fn run(options: &Log, app: &App) -> Result<Exit, Failure> {
    let request = LogRequest {
        source: &options.source,
        from: options.from.as_deref(),
        until: options.until.as_deref(),
        classes: &options.classes,
        record: options.record.as_deref(),
        limit: options.limit,
    };
    let found = log(&app.reading(&options.stored), &request)?;
    show(&app.output, &found);
    app.output.document(Schema::Log, &found);
    Ok(Exit::Done)
}

fn show(output: &Output, found: &TransactionLog) {
    let Some(until) = found.until else {
        let name = text::quoted(&found.source);
        output.result(format!("No journal of {name} is stored for this period."));
        output.say(format!(
            "`strongroom source set {name} --continuous` starts one, and `strongroom status` shows its state."
        ));
        return;
    };
    if found.transactions.is_empty() {
        output.result("No transactions.");
    }
    let mut rest = found.transactions.as_slice();
    for gap in &found.gaps {
        let middle = gap.until.map_or(i64::MAX, |until| until.0.midpoint(gap.from.0));
        let (before, after) = rest.split_at(rest.iter().take_while(|it| it.time.0 <= middle).count());
        show_table(output, before);
        rest = after;
        let end = gap.until.map_or_else(|| "the next snapshot".to_owned(), text::fine_time);
        output.result(text::shown(&format!("Gap from {} until {end}: {}.", text::fine_time(gap.from), gap.reason)));
    }
    show_table(output, rest);
    let records: BTreeSet<&str> = found.transactions.iter().flat_map(|it| &it.records).map(String::as_str).collect();
    if !records.is_empty() {
        output.say(text::shown(&format!("Matching records: {}", Vec::from_iter(records).join(" "))));
    }
    let more = if found.has_more { " There are earlier transactions; --limit 0 lists all." } else { "" };
    output.say(format!("Listed until {}.{more}", text::fine_time(until)));
}

/// One row for each class of a transaction.
fn show_table(output: &Output, transactions: &[LoggedTransaction]) {
    let mut table =
        Table::new(&["transaction", "committed", "#±", "checked", "class", "#inserted", "#updated", "#deleted"]);
    for it in transactions {
        let checked = if it.checked { "yes" } else { "no" }.to_owned();
        let mut head = [it.id.clone(), text::fine_time(it.time), format!("{} ms", it.uncertainty_ms), checked];
        for (class, counts) in &it.classes {
            let deleted = if counts.truncated { "all".to_owned() } else { text::count(counts.deleted) };
            let changes = [class.clone(), text::count(counts.inserted), text::count(counts.updated), deleted];
            table.row(std::mem::take(&mut head).into_iter().chain(changes));
        }
        if it.changes_catalog || it.opens_gap {
            let what = if it.changes_catalog { "(catalog change)" } else { "(can't be replayed)" };
            table.row(head.into_iter().chain([what, "", "", ""].map(str::to_owned)));
        }
    }
    if !table.is_empty() {
        output.table(&table);
    }
}
