//! Restores a whole snapshot, or classes and records of one, into a database. Every restore is planned first.

pub mod full;
pub mod partial;
mod safety;
mod session;
pub mod undo;

use std::path::Path;

pub use session::{Approve, ConflictRule, PartialReport, Subject, conflicts, require_possible};
use strongroom_connector::ConnectOptions;
use strongroom_connector::live::LiveTarget;
use strongroom_connector::target::Target;
use strongroom_core::error::Code;

use crate::Client;
use crate::failure::{Attempt as _, Failure};
use crate::secret::first_line_of_file;

/// The database that a restore writes to.
#[derive(Clone, Copy, Debug)]
pub struct Destination<'a> {
    /// Its URL.
    pub url: &'a str,
    /// A file whose first line is its password.
    pub password_file: Option<&'a Path>,
    /// The role to assume after logging in.
    pub role: Option<&'a str>,
}

impl Destination<'_> {
    fn options(&self, client: &Client) -> Result<ConnectOptions, Failure> {
        if self.role.is_some() && !client.connector(self.url)?.has_roles() {
            let failure = Failure::new(Code::Usage, format!("{} has no roles", client.redact(self.url)));
            return Err(failure.advise("Leave --role out."));
        }
        let password = self.password_file.map(first_line_of_file).transpose()?;
        Ok(ConnectOptions { password, role: self.role.map(str::to_owned), ..client.connect_options(None) })
    }

    fn unusable(&self, client: &Client) -> String {
        format!("the target {} can't be used", client.redact(self.url))
    }

    /// Opens it for a full restore.
    fn target(&self, client: &Client) -> Result<Box<dyn Target>, Failure> {
        client.connector(self.url)?.target(self.url, &self.options(client)?).attempt(|| self.unusable(client))
    }

    /// Opens it for a partial restore.
    fn live(&self, client: &Client) -> Result<Box<dyn LiveTarget>, Failure> {
        client.connector(self.url)?.live_target(self.url, &self.options(client)?).attempt(|| self.unusable(client))
    }
}
