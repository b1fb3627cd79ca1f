//! Adds or changes a source together with the settings that its host keeps: thresholds, time zone, login for writing and drill.

use strongroom_connector::WriteAccess;
use strongroom_drill::schedule::{self, DefaultDrill, key_problem};
use strongroom_model::failure::Failure;
use strongroom_operations::Client;
use strongroom_operations::govern::policy::Terms;
use strongroom_operations::installation::coordinator::Coordinator;
use strongroom_operations::installation::stored_policy::KeyChange;
use strongroom_operations::installation::write_login;
use strongroom_operations::protect::failover::warm::change::WarmStandbyChange;
use strongroom_operations::sources::add::Addition;
use strongroom_operations::sources::set::{self, SourceChange, SourcePlan, SourceUpdate};
use strongroom_operations::sources::thresholds::ThresholdChange;
use strongroom_operations::sources::time_zone::TimeZoneChange;
use strongroom_operations::sources::write_login_change::{WriteLoginChange, WriteLoginUpdate};
use strongroom_operations::sources::{NewSource, Registration};

/// The settings of a new source besides its connection.
#[derive(Default)]
pub struct SourceSettings<'a> {
    /// Its backup policy.
    pub terms: Terms,
    /// Whether it keeps a journal.
    pub is_continuous: bool,
    /// The rules for suspect snapshots.
    pub thresholds: &'a [String],
    /// The zone of its times that have none.
    pub time_zone: Option<&'a str>,
    /// Its login for writing.
    pub write: WriteLoginUpdate<'a>,
    /// The interval of its default drill.
    pub drill: Option<&'a str>,
}

/// A source that is validated and tested, and not registered yet.
pub struct SourceAddition<'a> {
    new: &'a NewSource<'a>,
    /// Its URL, its policy and the result of its connection test.
    pub addition: Addition,
    /// Its default drill.
    pub drill: Option<DrillChange>,
    thresholds: ThresholdChange,
    zone: TimeZoneChange,
    write: WriteLoginChange,
}

impl<'a> SourceAddition<'a> {
    /// Validates everything, and tests the logins. `new` must have a name.
    pub fn plan(client: &Client, new: &'a NewSource<'a>, settings: &SourceSettings<'_>) -> Result<Self, Failure> {
        let name = new.name.unwrap_or_default();
        Ok(Self {
            new,
            addition: Addition::plan_with(client, new, &settings.terms, settings.is_continuous)?,
            thresholds: ThresholdChange::on_this_host(client, name, settings.thresholds, true)?,
            zone: TimeZoneChange::on_this_host(client, name, settings.time_zone, true)?,
            write: WriteLoginChange::plan(client, name, Some(new.url), settings.write)?,
            drill: settings.drill.map(|interval| DrillChange::plan(client, name, interval)).transpose()?,
        })
    }

    /// Whether a backup would work now, and so would a login for writing that was given.
    pub const fn works(&self) -> bool {
        self.addition.is_reachable && self.write.works
    }

    /// The settings of this host that it changes.
    pub fn changes(&self) -> impl Iterator<Item = KeyChange> {
        let own = self.thresholds.changes.iter().chain(&self.zone.changes).chain(&self.write.changes);
        own.cloned().chain(self.drill.as_ref().map(DrillChange::change))
    }

    /// Registers the source. If repairs will need a login for writing, also returns the statements that create one.
    pub fn apply(&self, client: &Client) -> Result<(Registration, Option<Vec<String>>), Failure> {
        // The first run may start at once, and must find these.
        self.thresholds.save()?;
        self.zone.save()?;
        self.write.save()?;
        let registration = self.addition.apply(client, self.new)?;
        self.drill.as_ref().map(|it| it.save(client)).transpose()?;
        // The plan has warned of a login that does not work.
        let check = || match write_login::verify(client, self.new.name?) {
            Ok(WriteAccess::ReadOnly(grants)) => Some(grants),
            _ => None,
        };
        Ok((registration, self.addition.is_reachable.then(check).flatten()))
    }
}

/// The changes to a source.
pub struct SourceChanges<'a> {
    /// Those to its connection, policy and detection.
    pub update: SourceUpdate<'a>,
    /// Its new login for writing.
    pub write: WriteLoginUpdate<'a>,
    /// The new interval of its default drill.
    pub drill: Option<&'a str>,
    /// Turns its warm standby on or off.
    pub warm_standby: Option<bool>,
}

impl SourceChanges<'_> {
    /// Validates all changes, and applies them if `confirm` returns true.
    pub fn apply(
        &self,
        client: &Client,
        name: &str,
        confirm: &dyn Fn(&SourcePlan<'_>) -> Result<bool, Failure>,
    ) -> Result<SourceChange, Failure> {
        let drill = self.drill.map(|interval| DrillChange::plan(client, name, interval)).transpose()?;
        let plan_warm = |is_on| {
            if is_on {
                WarmStandbyChange::turn_on(client, name, &self.update)
            } else {
                WarmStandbyChange::turn_off(client, name)
            }
        };
        let warm = self.warm_standby.map(plan_warm).transpose()?;
        let is_only_here = self.update.is_empty() && self.write == WriteLoginUpdate::default();
        let mut change = if is_only_here && (drill.is_some() || warm.is_some()) {
            if drill.is_some() {
                Coordinator::look(client)?.source_rows(Some(name))?;
            }
            let done = confirm(&SourcePlan { residency: &[], retention: &[] })?;
            SourceChange { source: name.to_owned(), changes: Vec::new(), residency: None, done, has_connection: false }
        } else {
            set::change(client, name, &self.update, self.write, confirm)?
        };
        drill.as_ref().filter(|_| change.done).map(|it| it.save(client)).transpose()?;
        change.changes.extend(drill.as_ref().map(DrillChange::change));
        warm.as_ref().filter(|_| change.done).map(|it| it.apply(client)).transpose()?;
        change.changes.extend(warm.as_ref().and_then(WarmStandbyChange::change));
        if self.warm_standby == Some(true) {
            warn_of_key(client, "the warm standby is refreshed");
        }
        Ok(change)
    }
}

/// The default drill of a source, validated and not yet scheduled.
pub struct DrillChange {
    drill: DefaultDrill,
    /// The schedule that it replaces.
    before: Option<String>,
}

impl DrillChange {
    /// Validates its interval.
    pub fn plan(client: &Client, source: &str, interval: &str) -> Result<Self, Failure> {
        let drill = DefaultDrill::plan(client, source, interval)?;
        let before = schedule::list(client)?.into_iter().find(|it| it.subject == source && it.drill == drill.name());
        Ok(Self { drill, before: before.map(|it| it.schedule) })
    }

    /// Its line in a plan.
    pub fn change(&self) -> KeyChange {
        let before = self.before.clone().unwrap_or_else(|| "-".to_owned());
        KeyChange { key: "drill".to_owned(), before, after: self.drill.schedule().to_owned() }
    }

    /// Schedules it, and says what it needs if the key has a passphrase.
    pub fn save(&self, client: &Client) -> Result<(), Failure> {
        self.drill.save(client)?;
        warn_of_key(client, "the drill runs");
        Ok(())
    }
}

fn warn_of_key(client: &Client, what: &str) {
    if let Some(failure) = key_problem(client) {
        client.warn(format!(
            "{what} only if `up` can open the key: {}. If it has a passphrase, start `up` with --passphrase-file FILE",
            failure.chain().join(": ")
        ));
    }
}
