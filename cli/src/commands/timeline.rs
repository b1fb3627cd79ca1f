//! `timeline`: the merged change history of several sources.

use strongroom_model::failure::Failure;
use strongroom_operations::read::timeline::{
    Timeline, TimelineChange, TimelineFilter, TimelineRequest, TimelineSource, timeline,
};

use crate::app::App;
use crate::args::timeline::Timeline as Options;
use crate::exit::Exit;
use crate::render::json::Schema;
use crate::render::table::Table;
use crate::render::{Output, text};

const HEADINGS: [&str; 12] = [
    "corrected time",
    "#±",
    "raw time",
    "source",
    "user",
    "change",
    "class",
    "name",
    "fields",
    "change id",
    "order",
    "pruned after",
];

/// The fields of one change that the table shows.
const FIELDS_SHOWN: usize = 5;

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
    let filter = TimelineFilter { classes: &options.classes, users: &options.users, changes: &options.changes };
    let found = timeline(&app.reading(&options.stored), &request, &filter)?;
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
    let rows: Vec<_> = found.changes.iter().map(cells).collect();
    let is_used = |at: &usize| rows.iter().any(|row| row.get(*at).is_some_and(|cell| !cell.is_empty()));
    let used: Vec<usize> = (0..HEADINGS.len()).filter(is_used).collect();
    let mut table = Table::new(&used.iter().filter_map(|at| HEADINGS.get(*at).copied()).collect::<Vec<_>>());
    for row in &rows {
        table.row(used.iter().filter_map(|at| row.get(*at).cloned()));
    }
    output.table(&table);
    let more = found.total.saturating_sub(found.changes.len() as u64);
    if more > 0 {
        output.say(format!("… and {} more; --limit 0 lists all.", text::count(more)));
    }
}

fn cells(it: &TimelineChange) -> [String; HEADINGS.len()] {
    let fields = it.fields.as_deref().unwrap_or_default();
    let more = fields.len().checked_sub(FIELDS_SHOWN).filter(|more| *more > 0).map(|more| format!("{more} more"));
    [
        text::fine_time(it.interval.middle()),
        format!("{:.0} ms", (it.interval.width().as_secs_f64() * 500.0).ceil()),
        text::fine_time(it.raw),
        it.source.clone(),
        it.user.clone().unwrap_or_default(),
        it.action.filter(|_| it.class.is_some()).unwrap_or(&it.what).to_owned(),
        it.class.clone().unwrap_or_default(),
        it.name.clone().unwrap_or_else(|| it.key.join(",")),
        fields.iter().take(FIELDS_SHOWN).cloned().chain(more).collect::<Vec<_>>().join(", "),
        it.change_id.clone().unwrap_or_default(),
        if it.concurrent { "concurrent".to_owned() } else { String::new() },
        it.last_seen_in.map_or_default(text::short),
    ]
}

fn describe(source: &TimelineSource) -> String {
    let restored = source.restored.map_or_default(|id| format!(", compared with the restored {}", text::short(id)));
    let clock = source.clock_ahead_ms.map(|ahead| {
        if ahead.abs() < 1.0 {
            return "; its clock was right".to_owned();
        }
        format!("; its clock was {:.3} s {}", ahead.abs() / 1_000.0, if ahead < 0.0 { "behind" } else { "ahead" })
    });
    let (snapshot, taken) = (text::short(source.snapshot), text::time(source.taken));
    format!("{}: snapshot {snapshot}, taken {taken}{restored}{}.", source.source, clock.unwrap_or_default())
}
