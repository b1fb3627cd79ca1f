//! Raises the number of copies in backup policies after a depot was added.

use std::sync::Arc;

use serde::Serialize;
use strongroom_model::failure::Failure;

use crate::Client;
use crate::govern::policy::{self, Terms};
use crate::installation::coordinator::Coordinator;
use crate::installation::coordinator::sites::Step;
use crate::installation::coordinator::topology::Topology;
use crate::installation::observer::LogObserver;
use crate::installation::schedule::Schedule;
use crate::installation::stored_policy::read_source;

/// The change that gives one source a copy in a new depot.
#[derive(Clone, Debug, Serialize, schemars::JsonSchema)]
pub struct CopiesChange {
    /// The source's name.
    pub source: String,
    /// Its number of copies afterwards.
    pub copies: u8,
    /// Its jurisdictions afterwards, if the depot's has to be added to them; otherwise empty.
    pub jurisdictions: Vec<String>,
}

impl CopiesChange {
    fn terms(&self) -> Terms {
        Terms { copies: Some(self.copies), jurisdictions: self.jurisdictions.clone(), ..Terms::default() }
    }

    /// The changes for a new depot at a site, which `steps` create. `depots` counts all depots, with the new one. A source
    /// whose rules forbid the site is left out with a warning.
    pub fn plan(client: &Client, steps: &[Step], site: &str, depots: usize) -> Result<Vec<Self>, Failure> {
        let mut coordinator = Coordinator::look(client)?;
        let (mut topology, mut changes) = (Topology::read(&mut coordinator)?, Vec::new());
        for step in steps {
            topology.places.record(step);
        }
        for source in coordinator.sources()?.into_keys() {
            let (_, current) = read_source(&mut coordinator, &source)?;
            let copies = current.copies.saturating_add(u8::from(usize::from(current.copies) < depots));
            let mut change = Self { source, copies, jurisdictions: Vec::new() };
            if !topology.allows(&current, site) {
                let allowed = current.jurisdictions.iter().map(strongroom_core::contract::Jurisdiction::as_str);
                change.jurisdictions = allowed.chain(topology.jurisdiction_of_site(site)).map(str::to_owned).collect();
            } else if copies == current.copies {
                continue;
            }
            let context = policy::Context { places: &topology.places, now: client.clock.wall() };
            if policy::changed(current, &change.terms(), context).is_ok_and(|it| topology.allows(&it, site)) {
                changes.push(change);
            } else {
                client.warn(format!("the residency rules of {} forbid a copy at {site}", change.source));
            }
        }
        Ok(changes)
    }

    /// The command that makes this change.
    pub fn command(&self) -> String {
        let widened = if self.jurisdictions.is_empty() { "" } else { " --jurisdictions " };
        format!(
            "strongroom source set {} --copies {}{widened}{}",
            self.source,
            self.copies,
            self.jurisdictions.join(",")
        )
    }

    /// Changes the policy.
    pub fn apply(&self, client: &Client) -> Result<(), Failure> {
        // The plan would warn that a depot is missing until `up` has started the new one.
        let mut quiet = client.clone();
        quiet.observer = Arc::new(LogObserver);
        let mut schedule = Schedule::find(Coordinator::open(client)?, &self.source)?;
        let change = schedule.plan_policy(&quiet, None, &self.terms())?;
        schedule.set_policy(client, &change)
    }
}
