//! Adds, lists and releases legal holds.

use jiff::tz::TimeZone;
use serde::Serialize;
use strongroom_core::entropy::random_array;
use strongroom_core::error::Code;
use strongroom_core::id::SourceId;
use strongroom_core::input::parse_moment;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;
use strongroom_retention::change::Change;
use strongroom_retention::holds::{Hold, HoldReason, Scope};

use super::Subject;
use crate::Client;
use crate::installation::coordinator::Coordinator;

/// A hold as an operator asks for it.
pub struct NewHold<'a> {
    /// A source or a snapshot.
    pub target: &'a str,
    /// Limits a source's hold to the snapshots from this time on.
    pub from: Option<&'a str>,
    /// Limits it to those up to this time.
    pub until: Option<&'a str>,
    /// The cause.
    pub reason: &'a str,
}

/// A hold.
#[derive(Serialize, schemars::JsonSchema)]
pub struct HoldLine {
    /// Its id.
    pub hold: String,
    /// The source's name.
    pub source: String,
    /// The source's id.
    pub source_id: SourceId,
    /// What it covers, in words.
    pub covers: String,
    /// The snapshots that it covers now.
    pub snapshots: u64,
    /// Why it was added.
    pub reason: String,
    /// The identity that added it.
    pub added_by: String,
    /// When it was added.
    #[schemars(extend("format" = "date-time"))]
    pub added: String,
}

/// A hold that was added or released, or would be.
#[derive(Serialize, schemars::JsonSchema)]
pub struct HoldChange {
    /// The hold.
    #[serde(flatten)]
    pub hold: HoldLine,
    /// Whether it is released, and not added.
    pub releases: bool,
    /// Whether the change was made.
    pub done: bool,
    #[serde(skip)]
    change: Change,
}

impl HoldLine {
    fn new(subject: &Subject, hold: &Hold) -> Self {
        let kept = subject.state.held(hold.scope, &subject.history);
        let mut covered = subject.history.iter().filter(|it| kept.contains(it.sequence));
        let snapshots = kept.count();
        let covers = match hold.scope {
            Scope::Source => "all snapshots".to_owned(),
            Scope::Snapshot(_) => {
                format!("snapshot {}", covered.next().map_or_default(|it| text::short(it.snapshot)))
            }
            Scope::Period { from, until } => {
                let ends = [("from", from), ("until", until)].into_iter();
                let ends = ends.filter_map(|(word, time)| Some(format!("{word} {}", text::time(time?))));
                format!("snapshots {}", ends.collect::<Vec<_>>().join(" "))
            }
        };
        Self {
            hold: format!("{:08x}", hold.id),
            source: subject.label(),
            source_id: subject.state.source,
            covers,
            snapshots,
            reason: hold.reason.as_str().to_owned(),
            added_by: hold.added_by.clone(),
            added: hold.added.to_rfc3339(),
        }
    }
}

fn reason(text: &str) -> Result<HoldReason, Failure> {
    HoldReason::try_from(text.to_owned()).map_err(|error| {
        Failure::because(Code::Usage, "the reason can't be used", error)
            .advise("Give a short --reason, such as a case number.")
    })
}

fn period(client: &Client, new: &NewHold<'_>) -> Result<Scope, Failure> {
    let moment = |text: &str| {
        parse_moment(text, &text::zoned(client.clock.wall(), TimeZone::system()), jiff::tz::db()).map_err(|error| {
            Failure::because(Code::Usage, format!("{} is not a valid time", text::shown(text)), error)
                .advise("Write a day such as 2026-03-31, or a time such as 2026-03-31T12:00Z.")
        })
    };
    let from = new.from.map(moment).transpose()?.map(|it| it.first);
    let until = new.until.map(moment).transpose()?.map(|it| it.last);
    if from.zip(until).is_some_and(|(from, until)| from > until) {
        return Err(Failure::new(Code::Usage, "the hold would end before it begins").advise("Swap --from and --until."));
    }
    Ok(if from.or(until).is_some() { Scope::Period { from, until } } else { Scope::Source })
}

fn with_holds(client: &Client, source: Option<&str>) -> Result<Vec<Subject>, Failure> {
    let mut coordinator = Coordinator::look(client)?;
    let mut rows = coordinator.source_rows(source)?;
    rows.retain(|row| row.retention.as_ref().is_some_and(|it| it.holds > 0));
    rows.iter().map(|row| coordinator.subject(row)).collect()
}

/// The holds of one source, or of all.
pub fn list(client: &Client, source: Option<&str>) -> Result<Vec<HoldLine>, Failure> {
    let subjects = with_holds(client, source)?;
    Ok(subjects.iter().flat_map(|it| it.state.holds.iter().map(|hold| HoldLine::new(it, hold))).collect())
}

impl HoldChange {
    /// Plans a new hold. It takes what it covers out of the trash.
    pub fn add(client: &Client, new: &NewHold<'_>) -> Result<Self, Failure> {
        let (reason, period) = (reason(new.reason)?, period(client, new)?);
        let mut coordinator = Coordinator::look(client)?;
        let (subject, selected) = coordinator.target(new.target)?;
        if subject.state.deletions.erased.is_some() {
            let failure =
                Failure::new(Code::Forgotten, format!("{} is erased, so nothing can be held", subject.label()));
            return Err(
                failure.advise(format!("See the depots' confirmations: strongroom source erase {}", subject.handle()))
            );
        }
        let scope = match selected {
            None => period,
            Some(_) if period != Scope::Source => {
                let failure = Failure::new(Code::Usage, "--from and --until apply to a source, not to a snapshot");
                return Err(failure.advise("Name the source, or leave the times out."));
            }
            Some(entry) if subject.state.deletions.expired.contains(entry.sequence) => {
                let what =
                    format!("snapshot {} was forgotten, and its trash period is over", text::short(entry.snapshot));
                return Err(Failure::new(Code::Forgotten, what).advise("Hold the source's other snapshots instead."));
            }
            Some(entry) => Scope::Snapshot(entry.sequence),
        };
        let id =
            u32::from_be_bytes(random_array(client.entropy.as_ref()).attempt(|| "can't generate an id for the hold")?);
        let (added_by, added) = (coordinator.own().to_string(), client.clock.wall());
        let hold = HoldLine::new(&subject, &Hold { id, scope, reason: reason.clone(), added_by, added });
        Ok(Self { hold, releases: false, done: false, change: Change::AddHold { id, scope, reason } })
    }

    /// Plans the release of a hold.
    pub fn release(client: &Client, id: &str, why: &str) -> Result<Self, Failure> {
        let (reason, wanted) = (reason(why)?, u32::from_str_radix(id, 16).ok());
        for subject in with_holds(client, None)? {
            if let Some(hold) = subject.state.holds.iter().find(|hold| Some(hold.id) == wanted) {
                let change = Change::ReleaseHold { id: hold.id, reason };
                return Ok(Self { hold: HoldLine::new(&subject, hold), releases: true, done: false, change });
            }
        }
        Err(Failure::new(Code::NotFound, format!("there is no hold {}", text::shown(id)))
            .advise("List the holds with `strongroom hold ls`."))
    }

    /// Makes the change.
    pub fn apply(&mut self, client: &Client) -> Result<(), Failure> {
        super::submit(client, &[(self.hold.source_id, self.change.clone())], "the hold was not changed")?;
        super::send_erasures_to_agent(client, self.hold.source_id);
        self.done = true;
        Ok(())
    }
}
