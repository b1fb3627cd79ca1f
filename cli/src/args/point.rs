//! The options that select a point in the journal.

use clap::Args;
use strongroom_model::failure::Failure;
use strongroom_operations::read::point;

/// `--at` and `--before`.
#[derive(Debug, Default, Args)]
pub(crate) struct Point {
    /// Use a continuous source as it was at this time; `latest` is its newest recovery point
    #[arg(long, value_name = "TIME", conflicts_with = "before")]
    pub(crate) at: Option<String>,
    /// Use a continuous source as it was just before this transaction; `log` lists the IDs
    #[arg(long, value_name = "ID")]
    pub(crate) before: Option<String>,
}

impl Point {
    /// The part of a selector after the source's name, if an option is given.
    pub(crate) fn given(&self) -> Option<String> {
        let at = self.at.as_ref().map(|time| format!("at:{time}"));
        at.or_else(|| self.before.as_ref().map(|id| format!("before:{id}")))
    }

    /// The selector for the argument of a command that only reads.
    pub(crate) fn for_reading(&self, app: &crate::app::App, argument: &str) -> Result<String, Failure> {
        if self.given().is_some() { self.selector(argument) } else { Ok(app.snapshot(argument)) }
    }

    /// The selector for a command's argument, which is a source if an option is given.
    pub(crate) fn selector(&self, argument: &str) -> Result<String, Failure> {
        self.given().map_or_else(|| Ok(argument.to_owned()), |given| point::selector(argument, &given))
    }
}
