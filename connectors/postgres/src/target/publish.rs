//! Ends a load: publishes the database under the target's name, sets it aside, or drops it.
//!
//! Both renames of a swap run in one transaction, so the name always exists. The first rename blocks new connections to
//! the old database and waits for the existing ones, which a second connection terminates. An application that
//! reconnects immediately therefore can't prevent the swap.

use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::thread;
use std::time::Duration;

use strongroom_connector::source::{Finding, SourceError};
use strongroom_connector::target::SetAside;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::Type;

use super::clear::Inventory;
use super::finish::grant_access;
use super::load::{PostgresLoad, locked};
use super::location::{Place, beside, maintenance};
use super::prepare::session_at;
use super::roles::RolePlan;
use crate::endpoint::Endpoint;
use crate::log::slot;
use crate::names::quoted;
use crate::session::Session;

/// Between two rounds of ending connections.
const END_PAUSE: Duration = Duration::from_millis(50);

/// How often a swap is tried; the server itself waits five seconds for connections to end, each time.
const SWAP_ATTEMPTS: u32 = 3;

/// Every process in some databases: clients, WAL senders and background workers.
const CONNECTED: &str = "SELECT pid FROM pg_stat_activity WHERE datname = ANY ($1) AND pid <> pg_backend_pid()";

/// Where a restore loads, and what it takes to undo it.
#[derive(Clone, Debug)]
pub(super) struct Site {
    pub(super) target: Endpoint,
    /// The database that is loaded.
    pub(super) at: Endpoint,
    pub(super) place: Place,
    pub(super) inventory: Inventory,
    /// The statements that remove the mark; empty until there is one.
    pub(super) unmark: String,
    roles: RolePlan,
    token: String,
}

impl Site {
    pub(super) fn new(target: Endpoint, at: Endpoint, place: Place, roles: RolePlan, token: &str) -> Self {
        Self {
            target,
            at,
            place,
            inventory: Inventory::default(),
            unmark: String::new(),
            roles,
            token: token.to_owned(),
        }
    }

    /// The name that the loaded database gets if it is incomplete, and that `is_accepted` or not.
    pub(super) fn name_if_incomplete(&self, is_accepted: bool) -> String {
        match self.place {
            Place::Staging { kept: Some(_), .. } if !is_accepted => {
                beside(self.target.database(), "incomplete", &self.token)
            }
            _ => self.target.database().to_owned(),
        }
    }

    /// Removes what the restore created. None of its connections may be left.
    pub(super) fn remove(&self) -> Result<(), SourceError> {
        let mut session = if self.place == Place::Direct { session_at(&self.at)? } else { maintenance(&self.target)? };
        if self.place != Place::Direct {
            session.batch(&format!("DROP DATABASE IF EXISTS {} WITH (FORCE)", quoted(self.at.database())))?;
        } else if !self.unmark.is_empty() {
            self.inventory.restore(&mut session, &self.at)?;
            session.batch(&self.unmark)?;
        }
        self.roles.revert(&mut session);
        Ok(())
    }
}

/// Runs the last phase and drops the mark in one durable transaction, and closes the load's connections.
fn complete(load: PostgresLoad) -> Result<Site, SourceError> {
    let mut main = locked(&load.main);
    grant_access(&load, &mut main)?;
    main.batch(&format!("BEGIN; SET LOCAL synchronous_commit TO local; {}", load.site.unmark))?;
    // What is refused here was refused, and reported, when the definitions were compared.
    load.runner.nested().run_all(&mut main, &load.schedule.last)?;
    main.batch("COMMIT")?;
    drop(main);
    Ok(load.site)
}

/// Completes the place and puts it under the target's name.
pub(super) fn publish(load: PostgresLoad) -> Result<Vec<Finding>, SourceError> {
    let Site { target, place, .. } = complete(load)?;
    let Place::Staging { name, kept } = place else { return Ok(Vec::new()) };
    let swapped = maintenance(&target).and_then(|mut session| {
        swap(&mut session, &target, &name, kept.as_deref())?;
        Ok(kept.as_ref().map_or_default(|kept| slot::remove_replaced(&mut session, kept)))
    });
    let slots = swapped.map_err(|error| {
        let renames = renames(&target, &name, kept.as_deref());
        error.advise(format!(
            "The verified database is kept as {name}. Stop the clients that use the target, then run: {renames}"
        ))
    })?;
    let message = |kept| format!("the previous database is kept as {kept}: drop it when it is no longer needed");
    Ok(kept.map(|kept| Finding::note(target.to_string(), message(kept))).into_iter().chain(slots).collect())
}

/// Completes the place and keeps it under a name that says what it is.
pub(super) fn set_aside(load: PostgresLoad) -> Result<SetAside, SourceError> {
    let name = load.site.name_if_incomplete(false);
    let Site { target, at, token, .. } = complete(load)?;
    swap(&mut maintenance(&target)?, &target.with_database(&name), at.database(), None)?;
    let swap = renames(&target, &name, Some(&beside(target.database(), "before", &token)));
    Ok(SetAside { name, swap })
}

/// The transaction that gives `staging` the target's name.
fn renames(target: &Endpoint, staging: &str, kept: Option<&str>) -> String {
    let name = quoted(target.database());
    let away = kept.map_or_default(|kept| format!(" ALTER DATABASE {name} RENAME TO {};", quoted(kept)));
    format!("BEGIN;{away} ALTER DATABASE {} RENAME TO {name}; COMMIT;", quoted(staging))
}

fn swap(session: &mut Session, target: &Endpoint, staging: &str, kept: Option<&str>) -> Result<(), SourceError> {
    let name = target.database();
    let sql = renames(target, staging, kept);
    let mut ender = maintenance(target)?;
    let names = vec![name.to_owned(), staging.to_owned()];
    let mut attempts = 0;
    loop {
        let (done, is_done) = sync_channel::<()>(0);
        let swapped = thread::scope(|scope| {
            let (ender, names) = (&mut ender, &names);
            scope.spawn(move || end_connections(ender, names, &is_done));
            let swapped = session.try_batch(&sql);
            drop(done);
            swapped
        });
        attempts += 1;
        match swapped {
            Ok(()) => return Ok(()),
            Err(refusal) if refusal.state == Some(SqlState::OBJECT_IN_USE) && attempts < SWAP_ATTEMPTS => {
                session.batch("ROLLBACK")?;
            }
            // The answer to the COMMIT was lost; whether it took effect the names tell.
            Err(refusal) if session.is_broken() => {
                return if is_gone(target, staging)? { Ok(()) } else { Err(refusal.error) };
            }
            Err(refusal) => return Err(refusal.error),
        }
    }
}

/// Whether no database has the name any more.
fn is_gone(target: &Endpoint, name: &str) -> Result<bool, SourceError> {
    let found = maintenance(target)?.rows("SELECT 1 FROM pg_database WHERE datname = $1", &[(&name, Type::TEXT)])?;
    Ok(found.is_empty())
}

/// Ends connections again and again until the swap is done. Some may belong to roles that the login may not end: then
/// the swap fails and says that the database is in use.
fn end_connections(ender: &mut Session, names: &Vec<String>, is_done: &std::sync::mpsc::Receiver<()>) {
    while is_done.recv_timeout(END_PAUSE) == Err(RecvTimeoutError::Timeout) {
        let Ok(rows) = ender.rows(CONNECTED, &[(names, Type::TEXT_ARRAY)]) else { return };
        for pid in rows.iter().filter_map(|row| row.try_get::<_, i32>(0).ok()) {
            let _ = ender.try_batch(&format!("SELECT pg_terminate_backend({pid})"));
        }
    }
}

/// Removes the place. The target's name leads to what was there before.
pub(super) fn abandon(load: PostgresLoad) -> Result<(), SourceError> {
    // What still runs in the pool would be waited for; the server ends it sooner.
    let pids = locked(&load.pool).pids().to_vec();
    let end = "SELECT pg_terminate_backend(p) FROM unnest($1::int4[]) AS p";
    let _ = locked(&load.main).rows(end, &[(&pids, Type::INT4_ARRAY)]);
    let site = load.site.clone();
    drop(load);
    site.remove()
}
