//! Brings a scheduled drill forward when its source's server has a new version, which may break restores.

use std::path::Path;

use strongroom_host::Home;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_operations::Client;
use strongroom_operations::installation::coordinator::Coordinator;
use strongroom_operations::read::reader::SelectedSnapshot;

use super::Scheduled;

/// The extension of the file with the newest snapshot that was examined, and its server's version.
pub(super) const EXTENSION: &str = "version";

impl Scheduled {
    /// The id of the source's newest snapshot once a depot has it. A recovery set has none.
    fn newest_snapshot(&self, client: &Client) -> Result<Option<String>, Failure> {
        let (mut coordinator, source) = (Coordinator::look(client)?, self.drill.subject());
        if coordinator.source_named(source)?.is_none() {
            return Ok(None);
        }
        Ok(coordinator.newest_snapshot(source)?.filter(|it| !it.places.is_empty()).map(|it| it.snapshot))
    }

    /// Whether the drill waits for its source's first snapshot, and that has arrived.
    pub(super) fn has_first_snapshot(&self, client: &Client, host: &Path) -> bool {
        self.starts_early
            && !host.join(self.file("started")).exists()
            && self.newest_snapshot(client).is_ok_and(|it| it.is_some())
    }

    /// Notes the server's version in the newest snapshot, and returns whether it differs from the one noted before.
    pub(super) fn has_new_server(&self, client: &Client, host: &Path) -> Result<bool, Failure> {
        let noted = std::fs::read_to_string(host.join(self.file(EXTENSION))).unwrap_or_default();
        let noted = noted.split_once(' ');
        let Some(newest) = self.newest_snapshot(client)?.filter(|it| noted.is_none_or(|(seen, _)| seen != it)) else {
            return Ok(false);
        };
        let version = SelectedSnapshot::open(client, &newest)?.snapshot.body.engine_version.clone();
        let saved = Home::open(host).and_then(|home| home.write(&self.file(EXTENSION), &format!("{newest} {version}")));
        saved.attempt(|| "can't note the version of the source's server")?;
        Ok(noted.is_some_and(|(_, before)| before != version))
    }
}
