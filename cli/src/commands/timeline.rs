//! `timeline`: the merged change history of several sources.

use strongroom_model::failure::Failure;
use strongroom_operations::timeline::{Timeline, TimelineRequest, TimelineSource, timeline};

use crate::app::App;
use crate::args::timeline::Timeline as Options;
use crate::exit::Exit;
use crate::render::json::Schema;
use crate::render::table::Table;
use crate::render::{Output, text};

/// Lists changes.
pub(super) fn run(options: &Options, app: &App) -> Result<Exit, Failure> {
    let request = TimelineRequest {
        sources: &options.sources,
        since: options.since.as_deref(),
        until: options.until.as_deref(),
        lost: options.lost,
        restored: options.restored.as_deref(),
        limit: options.limit,
    };
    let found = timeline(&app.reading(&options.stored), &request)?;
    show(&app.output, &found);
    app.output.document(Schema::Timeline, &found);
    Ok(Exit::Done)
}

fn show(output: &Output, found: &Timeline) {
    found.sources.iter().for_each(|source| output.say(describe(source)));
    if found.changes.is_empty() {
        output.result("No changes.");
        return;
    }
    let mut table = Table::new(&["corrected time", "#±", "raw time", "source", "user", "change", "order"]);
    for it in &found.changes {
        table.row([
            text::fine_time(it.interval.middle()),
            format!("{:.0} ms", (it.interval.width().as_secs_f64() * 500.0).ceil()),
            text::fine_time(it.raw),
            it.source.clone(),
            it.user.clone().unwrap_or_default(),
            it.what.clone(),
            if it.concurrent { "concurrent".to_owned() } else { String::new() },
        ]);
    }
    output.table(&table);
    let more = found.total.saturating_sub(found.changes.len() as u64);
    if more > 0 {
        output.say(format!("… and {} more; --limit 0 lists all.", text::count(more)));
    }
}

fn describe(source: &TimelineSource) -> String {
    let restored =
        source.restored.map(|id| format!(", compared with the restored {}", text::short(id))).unwrap_or_default();
    let clock = source.clock_ahead_ms.map(|ahead| {
        if ahead.abs() < 1.0 {
            return "; its clock was right".to_owned();
        }
        format!("; its clock was {:.3} s {}", ahead.abs() / 1_000.0, if ahead < 0.0 { "behind" } else { "ahead" })
    });
    let (snapshot, taken) = (text::short(source.snapshot), text::time(source.taken));
    format!("{}: snapshot {snapshot}, taken {taken}{restored}{}.", source.source, clock.unwrap_or_default())
}
