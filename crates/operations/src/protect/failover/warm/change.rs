//! Turns a source's warm standby on or off.

use strongroom_agent_state::folder::AgentFolder;
use strongroom_connector::target::RestoreOptions;
use strongroom_core::error::Code;
use strongroom_core::id::SourceId;
use strongroom_model::failure::Failure;
use strongroom_model::text;

use super::refresh::{Goal, Planned, refresh};
use super::reported;
use super::store::{self, Saved, SavedAccess, WarmStandby};
use crate::Client;
use crate::installation::coordinator::{Coordinator, rows};
use crate::installation::stored_policy::{KeyChange, read_source};
use crate::protect::failover::takeover::{own_agent, require_operator_and_key};
use crate::protect::failover::{Options, target};
use crate::read::profiles;
use crate::restore::standby::StandbyDatabase;
use crate::sources::set::SourceUpdate;
use crate::sources::{NewSource, standby};

/// A validated change.
pub struct WarmStandbyChange {
    name: String,
    /// This host's agent, if the change concerns it.
    folder: Option<AgentFolder>,
    /// The source, if the coordinator must record the change.
    source: Option<SourceId>,
    was_on: bool,
    is_on: bool,
}

impl WarmStandbyChange {
    /// Checks that this host can keep the standby's database restored, once `update` is applied.
    pub fn turn_on(client: &Client, name: &str, update: &SourceUpdate<'_>) -> Result<Self, Failure> {
        let folder = own_agent(client)?;
        require_operator_and_key(client, "a warm standby")?;
        let given = update.standby.map(|it| {
            let (url, password_file, profile) = (it.url, it.password_file, profiles::AUTO);
            standby::target_of(
                client,
                &NewSource { name: None, url, password_file, profile, host_group: None, keyring: None },
            )
        });
        let mut goal = Goal::read(
            client,
            &folder,
            name,
            Planned { standby: update.terms.standby.as_deref(), target: given.transpose()? },
        )?;
        goal.refusal.take().map_or(Ok(()), Err)?;
        goal.require_no_source(client)?;
        let (to, source) = (target::request(&goal.target, Options::default()).to, rows::id_of(&goal.row)?);
        if !(StandbyDatabase { client, to, options: RestoreOptions::default(), state: None }).is_supported()? {
            return Err(Failure::new(Code::Usage, "a warm standby needs PostgreSQL, MySQL, MariaDB or SQLite")
                .advise("Leave --warm-standby out. A failover then restores the source in full."));
        }
        if goal.snapshot.is_some() && !WarmStandby::is_at(client, &folder, name, source, &goal.target) {
            let selected = goal.open(client)?;
            goal.prepare(client, selected, false)?;
        }
        let was_on = standby::is_warm(&goal.row) && store::read(&folder, name).is_ok_and(|it| it.is_some());
        Ok(Self { name: name.to_owned(), folder: Some(folder), source: Some(source), was_on, is_on: true })
    }

    /// Finds the warm standby of a source. It can be ended on any host, and after the source was removed.
    pub fn turn_off(client: &Client, name: &str) -> Result<Self, Failure> {
        let folder = client.agent_folder()?.filter(|it| store::sources(it.path()).iter().any(|it| it == name));
        let row = match Coordinator::look(client).and_then(|mut it| read_source(&mut it, name)) {
            Ok((row, _)) => Some(row).filter(standby::is_warm),
            Err(failure) if folder.is_none() => return Err(failure),
            // An operator who uses the database without a coordinator must be able to stop its refreshes.
            Err(failure) => {
                client.warn(format!("only this host is changed: {}", failure.chain().join(": ")));
                None
            }
        };
        let source = row.as_ref().map(rows::id_of).transpose()?;
        Ok(Self { name: name.to_owned(), was_on: folder.is_some() || source.is_some(), folder, source, is_on: false })
    }

    /// Its line in a plan, if it changes the setting.
    pub fn change(&self) -> Option<KeyChange> {
        let [before, after] = [self.was_on, self.is_on].map(|is_on| if is_on { "on" } else { "off" }.to_owned());
        (before != after).then(|| KeyChange { key: "warm_standby".to_owned(), before, after })
    }

    /// Makes the change. A warm standby is refreshed at once.
    pub fn apply(&self, client: &Client) -> Result<(), Failure> {
        match (&self.folder, self.source) {
            (Some(folder), Some(source)) if self.is_on => self.start(client, folder, source),
            _ if self.was_on => self.stop(client),
            _ => Ok(()),
        }
    }

    fn start(&self, client: &Client, folder: &AgentFolder, source: SourceId) -> Result<(), Failure> {
        let (name, access) = (&self.name, SavedAccess::of(&client.location)?);
        // A file that can't be read is replaced.
        let renewed = |saved: Result<Option<Saved>, Failure>| {
            let saved = saved.ok().flatten().filter(|it| it.source == source);
            let (database, attempted) = saved.map_or_default(|it| (it.database, it.attempted));
            Ok(Some(Saved { source, access, database, attempted }))
        };
        let Some(standby) = WarmStandby::lock_with(folder, name, renewed)? else { return Ok(()) };
        if !self.was_on {
            reported::expect(client, source, true)?;
        }
        standby.save()?;
        client.observer.notice(&match refresh(client, folder, standby)? {
            Some(snapshot) => format!("The warm standby of {name} holds snapshot {}, verified.", text::short(snapshot)),
            None => {
                format!("The warm standby of {name} is loaded once a depot outside the source's region has a snapshot.")
            }
        });
        Ok(())
    }

    fn stop(&self, client: &Client) -> Result<(), Failure> {
        let standby = self.folder.as_ref().map(|folder| WarmStandby::lock(folder, &self.name)).transpose()?.flatten();
        let database = standby.as_ref().and_then(|it| it.saved.database.as_ref()).map(|it| it.url.clone());
        standby.map(WarmStandby::forget).transpose()?;
        match self.source.map(|source| reported::expect(client, source, false)) {
            Some(Err(failure)) if self.folder.is_some() => client.warn(format!(
                "the refreshes have stopped, but {}. `status` expects them until an operator repeats the command",
                failure.chain().join(": ")
            )),
            withdrawn => drop(withdrawn.transpose()?),
        }
        if let Some(url) = database {
            client.warn(format!(
                "{url} stays as it is, and erasures no longer reach it. Drop it unless it is in use, or a failover needs --replace"
            ));
        } else if self.folder.is_none() {
            client
                .warn("this host does not keep the warm standby. If its own host still runs, repeat the command there");
        }
        Ok(())
    }
}
