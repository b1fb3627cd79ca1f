//! Watches whether a store is mounted and still belongs to this room, and records outages for `status`.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use strongroom_core::error::Code;
use strongroom_host::Home;
use strongroom_model::failure::{Attempt as _, Failure};

use tokio::sync::watch;

use crate::layout::paths;
use crate::room::store::{Store, owner_id};

const DIRECTORY_INTERVAL: Duration = Duration::from_secs(1);
/// Each check of a bucket is a billed request.
const BUCKET_INTERVAL: Duration = Duration::from_secs(10);

/// The result of the latest check; `None` before the first.
pub(crate) type Condition = Option<Result<(), Arc<Failure>>>;

/// Whether a failure means that another host owns the store.
pub(crate) fn is_taken_over(failure: &Failure) -> bool {
    failure.code() == Code::RoomExists
}

/// Checks a store until the receiver is dropped. It has a thread of its own, because a check may hang with the store.
pub(crate) fn start(store: Store, root: &Path) -> Result<watch::Receiver<Condition>, Failure> {
    let ((sender, receiver), id) = (watch::channel(None), owner_id(root)?);
    let interval = if store.directory().is_some() { DIRECTORY_INTERVAL } else { BUCKET_INTERVAL };
    let check = move || {
        while sender.send(Some(store.require_owner(&id).map_err(Arc::new))).is_ok() {
            std::thread::park_timeout(interval);
        }
    };
    std::thread::Builder::new().name("store".to_owned()).spawn(check).attempt(|| "can't watch a store")?;
    Ok(receiver)
}

/// The file that says why one store can't be used.
pub(crate) struct Outage {
    root: PathBuf,
    name: String,
}

impl Outage {
    pub(crate) fn of(root: &Path, name: &str) -> Self {
        Self { root: root.to_owned(), name: name.to_owned() }
    }

    fn path(&self) -> PathBuf {
        self.root.join(paths::OUTAGES).join(&self.name)
    }

    pub(crate) fn is_open(&self) -> bool {
        self.path().exists()
    }

    /// What `up` has recorded: the cause, and the next step.
    pub(crate) fn recorded(&self) -> Option<(String, String)> {
        std::fs::read_to_string(self.path())
            .ok()?
            .split_once('\n')
            .map(|(what, next)| (what.to_owned(), next.to_owned()))
    }

    /// Records and logs a failure, unless it is the same as before.
    pub(crate) fn report(&self, failure: &Failure) {
        let (error, next) = (failure.chain().join(": ").replace('\n', " "), failure.next());
        let text = format!("{error}\n{next}");
        if std::fs::read_to_string(self.path()).is_ok_and(|before| before == text) {
            return;
        }
        tracing::error!(depot = self.name, error, next, finding = "store_unavailable", "a store can't be used");
        // If this fails, `status` still reports the depot as down.
        drop(Home::open(&self.root).and_then(|home| home.write(&format!("{}/{}", paths::OUTAGES, self.name), &text)));
    }

    pub(crate) fn end(&self) {
        if std::fs::remove_file(self.path()).is_ok() {
            tracing::info!(depot = self.name, "the store can be used again");
        }
    }
}
