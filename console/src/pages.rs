//! The pages. `maud` escapes all text, so a record's contents never become markup.

mod advice;
pub(crate) mod approvals;
pub(crate) mod audit;
pub(crate) mod browse;
mod changes;
mod charts;
pub(crate) mod diff;
pub(crate) mod drills;
mod events;
pub(crate) mod failover;
mod graph;
pub(crate) mod incident;
pub(crate) mod job;
pub(crate) mod journal;
pub(crate) mod layout;
pub(crate) mod live;
pub(crate) mod operations;
pub(crate) mod overview;
pub(crate) mod plan;
mod plan_table;
pub(crate) mod record;
mod records;
pub(crate) mod reports;
pub(crate) mod restores;
pub(crate) mod search;
pub(crate) mod setup;
pub(crate) mod simulations;
pub(crate) mod source;
pub(crate) mod unlock;
pub(crate) mod usual;
mod widgets;

use std::collections::BTreeSet;
use std::sync::Arc;

use maud::{Markup, html};
use strongroom_core::error::Code;
use strongroom_model::failure::Failure;
use strongroom_operations::Client;
use strongroom_operations::protect::dashboard;
use strongroom_operations::read::reader::SelectedSnapshot;

use crate::Console;
use crate::http::Request;
use crate::jobs::Monitor;
use crate::sessions::{Person, Session};
use crate::settings::Target;

/// Refuses another source's snapshot on a source's page.
fn require_own(source: &str, found: &str) -> Result<(), Failure> {
    let other = || {
        Failure::new(Code::Usage, format!("the snapshot is not one of {source}")).advise("Choose the snapshot again.")
    };
    (source == found).then_some(()).ok_or_else(other)
}

/// Opens a snapshot of a source, or a point in its journal.
fn open(client: &Client, source: &str, selector: &str) -> Result<SelectedSnapshot, Failure> {
    SelectedSnapshot::open(client, selector).and_then(|it| require_own(source, &it.source).map(|()| it))
}

/// One request of a person who has a session.
#[derive(Clone, Copy)]
pub(crate) struct Context<'a> {
    pub(crate) console: &'a Arc<Console>,
    pub(crate) session: &'a Session,
    pub(crate) request: &'a Request,
}

impl<'a> Context<'a> {
    pub(crate) const fn person(&self) -> &'a Person {
        &self.session.person
    }

    /// Acts as the person.
    pub(crate) const fn client(&self) -> &'a Client {
        &self.session.person.client
    }

    pub(crate) fn field(&self, name: &'a str) -> Option<&'a str> {
        self.request.field(name)
    }

    /// A field that a person has typed, without the spaces around it.
    fn typed(&self, name: &str) -> Option<String> {
        self.request.field(name).map(str::trim).filter(|text| !text.is_empty()).map(str::to_owned)
    }

    fn required(&self, name: &'a str) -> Result<&'a str, Failure> {
        self.field(name).ok_or_else(|| {
            Failure::new(Code::Usage, format!("the address lacks the parameter {name}"))
                .advise("Open this page from the source's other pages.")
        })
    }

    /// Passes the request's fields on to the next form.
    fn hidden_fields(&self, except: &[&str]) -> Markup {
        html! { @for (name, value) in self.request.fields().filter(|(name, _)| !except.contains(name)) { input type="hidden" name=(name) value=(value); } }
    }

    /// The records that are ticked on other pages than the one that has sent the request.
    fn ticked_earlier(&self) -> Result<BTreeSet<String>, Failure> {
        self.field("ticks").map_or_else(|| Ok(BTreeSet::new()), |id| self.console.ticks.get(id))
    }

    fn wants_csv(&self) -> bool {
        self.field("format") == Some("csv")
    }

    fn csv_link(&self) -> Markup {
        html! { a href=(self.request.address_with("format", "csv")) { "Download as CSV" } }
    }

    /// Acts as the person, and shows them the progress for as long as the monitor exists.
    fn watched(&self) -> (Client, Arc<Monitor>) {
        let monitor = self.console.jobs.watch_page(&self.session.csrf);
        (monitor.attach(self.client()), monitor)
    }

    /// The live database of a source. It comes from the settings, and never from the browser.
    fn target(&self, source: &str) -> Result<Target, Failure> {
        // A text that is no source's name must not be read as a URL.
        dashboard::source(self.client(), source)?;
        let own = || Target { url: source.to_owned(), password_file: None };
        Ok(self.console.settings.targets.get(source).cloned().unwrap_or_else(own))
    }

    /// The field that every form with `method="post"` needs.
    pub(crate) fn csrf(&self) -> Markup {
        html! { input type="hidden" name="csrf" value=(self.session.csrf); }
    }

    fn require_restore_role(&self) -> Result<(), Failure> {
        if self.person().may_restore() {
            return Ok(());
        }
        Err(Failure::new(Code::GroupRefused, "your role can't read or restore records")
            .advise("That takes the role restore-operator or operator. Ask an administrator, or someone who has it."))
    }

    /// Explains why record contents can't be shown, before a depot refuses them.
    fn require_records(&self) -> Result<(), Failure> {
        self.require_restore_role()?;
        if self.console.has_key || strongroom_operations::read::browse::open_key(self.client()).is_ok() {
            return Ok(());
        }
        if unlock::is_locked(self.client()) {
            return Err(unlock::locked());
        }
        Err(Failure::new(Code::WrongKey, "this console has no key, so it can't show the contents of records")
            .advise("An administrator can set `key` in the console's settings, to a key file or a key provider."))
    }

    /// Whether the pages about clusters are of no use.
    fn is_single_host(&self) -> bool {
        self.console.is_single_host.load(std::sync::atomic::Ordering::Relaxed)
    }
}
