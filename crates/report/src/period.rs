//! Reports on a period, from the audit log and the catalog: compliance, capacity, and an incident of one source.
//!
//! Only the losses of an incident need a key. `strongroom-report` has the document and its forms.

mod access;
mod capacity;
mod cells;
mod compliance;
mod controls;
mod evidence;
mod exposure;
mod incident;
mod objectives;
mod source;
mod storage;
mod compat;

use jiff::tz::TimeZone;
use strongroom_core::error::Code;
use strongroom_core::input::parse_moment;
use strongroom_core::time::{WallTime, parse_seconds};
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_operations::Client;

pub use crate::Report;
use crate::html::Presentation;
#[doc(hidden)]
pub use compat::generate;

const DAY_US: i64 = 86_400_000_000;
const PERIOD_DEFAULT_US: i64 = 30 * DAY_US;
/// The intervals into which a chart divides a period.
const CHART_INTERVALS: i64 = 120;

/// The kinds of report.
#[derive(Clone, Copy, Debug)]
pub enum Kind<'a> {
    /// Evidence for the backup controls of standards and laws.
    Compliance,
    /// Growth, and when each depot is full.
    Capacity,
    /// What happened to a source.
    Incident(&'a str),
}

/// A request for a report.
#[derive(Clone, Copy, Debug)]
pub struct ReportRequest<'a> {
    /// Its kind.
    pub kind: Kind<'a>,
    /// The start of the period: a day, a time, or a duration before now. Default: 30 days before its end.
    pub from: Option<&'a str>,
    /// The end of the period; a day is included. Default: now.
    pub to: Option<&'a str>,
    /// The id of the only section that is wanted.
    pub section: Option<&'a str>,
}

/// A period, with both of its ends.
#[derive(Clone, Copy, Debug)]
struct Period {
    from: WallTime,
    to: WallTime,
}

impl Period {
    fn parse(request: &ReportRequest<'_>, now: WallTime) -> Result<Self, Failure> {
        let next = "Write a day such as 2026-03-01, a time such as 2026-03-01T12:00Z, or a duration such as 7d.";
        let ends = |option: &str, given: &str| {
            let moment = parse_moment(given, &text::zoned(now, TimeZone::system()), jiff::tz::db());
            let ago = parse_seconds(given).and_then(|seconds| i64::try_from(seconds).ok()?.checked_mul(1_000_000));
            match (moment, ago.map(|us| WallTime(now.0.saturating_sub(us).max(0)))) {
                (Ok(moment), _) => Ok((moment.first, moment.last)),
                (Err(_), Some(time)) => Ok((time, time)),
                (Err(error), None) => {
                    Err(Failure::because(Code::Usage, format!("--{option} {given:?} is not a valid time"), error)
                        .advise(next))
                }
            }
        };
        let to = request.to.map(|given| ends("to", given)).transpose()?.map_or(now, |(_, last)| last.min(now));
        let from = request.from.map(|given| ends("from", given)).transpose()?;
        let from = from.map_or(WallTime(to.0.saturating_sub(PERIOD_DEFAULT_US)), |(first, _)| first);
        if from > to {
            let what = format!("the period starts at {}, after its end at {}", text::time(from), text::time(to));
            return Err(Failure::new(Code::Usage, what).advise("Give a --from that is in the past and before --until."));
        }
        Ok(Self { from, to })
    }

    /// The part that is also in another period, if there is one.
    fn within(self, other: Self) -> Option<Self> {
        Some(Self { from: self.from.max(other.from), to: self.to.min(other.to) }).filter(|it| it.from <= it.to)
    }

    fn contains(self, time: WallTime) -> bool {
        (self.from..=self.to).contains(&time)
    }
}

/// Generates a report and its charts. It needs the right to read the audit log.
pub fn generate_for_html(client: &Client, request: &ReportRequest<'_>) -> Result<(Report, Presentation), Failure> {
    let now = client.clock.wall();
    let period = Period::parse(request, now)?;
    let only = if let Kind::Incident(source) = request.kind { Some(source) } else { None };
    let evidence = evidence::Evidence::read(client, period, period.to < now, only)?;
    let mut charts = Vec::new();
    let (kind, title, (summary, mut sections)) = match request.kind {
        Kind::Compliance => {
            charts = objectives::charts(&evidence);
            ("compliance", "Backup compliance report".to_owned(), compliance::build(client, &evidence)?)
        }
        Kind::Capacity => ("capacity", "Capacity report".to_owned(), capacity::build(client, &evidence, &mut charts)),
        Kind::Incident(source) => {
            ("incident", format!("Incident report: {source}"), incident::build(client, &evidence)?)
        }
    };
    if let Some(wanted) = request.section {
        let known = sections.iter().map(|section| section.id).collect::<Vec<_>>().join(", ");
        sections.retain(|section| section.id == wanted);
        if sections.is_empty() {
            let what = format!("the {kind} report has no section {wanted:?}");
            return Err(Failure::new(Code::Usage, what).advise(format!("Give one of: {known}.")));
        }
    }
    let report = Report {
        kind,
        title,
        cluster: evidence.overview.cluster.clone(),
        from: period.from.to_rfc3339(),
        to: period.to.to_rfc3339(),
        generated: now.to_rfc3339(),
        period: format!("{} to {}", text::time(period.from), text::time(period.to)),
        summary: summary.into_iter().filter(|figure| sections.iter().any(|it| it.id == figure.section)).collect(),
        events: evidence.cited(&sections),
        sections,
    };
    Ok((report, Presentation { charts, names: evidence.names }))
}
