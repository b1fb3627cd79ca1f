//! Explains, changes and locks where sources may be stored and decrypted, and shows where they are and were.

pub mod defaults;
pub(crate) mod evidence;
pub mod explain;
pub mod lock;
pub mod placement;

use strongroom_model::failure::Failure;
use strongroom_residency::messages::Change;

use crate::Client;
use crate::installation::coordinator::Coordinator;

/// The result of `policy activate`.
#[derive(serde::Serialize, schemars::JsonSchema)]
pub struct Activation {
    /// The depots that hold forbidden copies, as `SOURCE in DEPOT`. These are removed.
    pub forbidden_copies: Vec<String>,
    /// Whether it was done.
    pub done: bool,
}

impl Activation {
    /// Finds the copies that an activation removes.
    pub fn plan(client: &Client) -> Result<Self, Failure> {
        let sources = Coordinator::look(client)?.sources()?;
        let copies =
            sources.iter().flat_map(|(name, row)| row.forbidden_depots.iter().map(move |it| format!("{name} in {it}")));
        Ok(Self { forbidden_copies: copies.collect(), done: false })
    }

    /// Starts the hosts' own checks, the placement history and the removal of forbidden copies.
    pub fn apply(&mut self, client: &Client) -> Result<(), Failure> {
        Coordinator::open(client)?.change_residency(&Change::Activate, "residency was not activated")?;
        self.done = true;
        Ok(())
    }
}
