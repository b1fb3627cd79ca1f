//! The thread that runs a host's scheduled drills, one at a time.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use strongroom_core::error::Code;
use strongroom_host::Home;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_operations::Client;
use strongroom_operations::installation::coordinator::{Coordinator, history};
use strongroom_operations::installation::observer::LogObserver;
use strongroom_operations::installation::secret::{Passphrase, Secret};

use super::{Scheduled, read_all, warm_standbys};
use crate::run::run_unattended;

const CHECK_INTERVAL: Duration = Duration::from_secs(5);
const COORDINATOR_TIMEOUT: Duration = Duration::from_secs(30);
/// Connecting renews an operator's certificate, which would expire between two weekly drills.
const RENEWAL_INTERVAL: Duration = Duration::from_hours(1);

/// Never asks a person.
struct GivenOnly(Arc<dyn Passphrase>);

impl Passphrase for GivenOnly {
    fn given(&self) -> Result<Option<Secret>, Failure> {
        self.0.given()
    }

    fn required(&self) -> Result<Secret, Failure> {
        self.0.given()?.ok_or_else(|| {
            Failure::new(Code::WrongKey, "the key file has a passphrase, which an unattended run can't ask for").advise(
                "Give --passphrase-file FILE, or set STRONGROOM_PASSPHRASE_FILE, for this command and for `up`. A key provider needs neither.",
            )
        })
    }

    fn chosen(&self) -> Result<Option<Secret>, Failure> {
        self.0.given()
    }
}

/// A client that asks for no passphrase.
pub(super) fn unattended(client: Client) -> Client {
    let mut client = client.without_open_keys();
    client.passphrase = Arc::new(GivenOnly(Arc::clone(&client.passphrase)));
    client
}

/// Starts the threads for the drills in a host's or an agent's directory, and for its warm standbys. They end with the
/// process.
pub fn start(client: &Client, host: PathBuf) -> Result<(), Failure> {
    let mut client = client.with_timeout(COORDINATOR_TIMEOUT);
    client.observer = Arc::new(LogObserver);
    let for_standbys = client.clone();
    let thread = std::thread::Builder::new().name("warm-standbys".to_owned());
    thread
        .spawn(move || warm_standbys::keep_running(&for_standbys))
        .attempt(|| "can't start the thread for warm standbys")?;
    let thread = std::thread::Builder::new().name("drills".to_owned());
    thread.spawn(move || keep_running(&client, &host)).map(drop).attempt(|| "can't start the thread for drills")
}

fn keep_running(client: &Client, host: &Path) {
    let mut renewed = None;
    loop {
        std::thread::park_timeout(CHECK_INTERVAL);
        let now = client.clock.monotonic();
        let renews = renewed.is_none_or(|renewed| now.since(renewed) >= RENEWAL_INTERVAL);
        if renews {
            renewed = Some(now);
        }
        for scheduled in read_all(host) {
            let ended = match scheduled {
                Ok(scheduled) => attend(client, host, &scheduled, renews),
                Err(_) if !renews => Ok(()),
                Err(failure) => Err(failure),
            };
            if let Err(failure) = ended {
                let (error, code, next) = (failure.chain().join(": "), failure.code(), failure.next());
                tracing::error!(
                    error,
                    %code,
                    next,
                    finding = "drill_failed or drill_overdue",
                    "a scheduled drill did not pass"
                );
            }
        }
    }
}

/// Runs a drill if it is due.
fn attend(client: &Client, host: &Path, scheduled: &Scheduled, renews: bool) -> Result<(), Failure> {
    let now = client.clock.wall();
    let client = scheduled.access.applied_to(unattended(client.clone()));
    let mut is_due =
        scheduled.due(host, now).is_some_and(|due| due <= now) || scheduled.has_first_snapshot(&client, host);
    if is_due || renews {
        // The drill waits for the coordinator, which must record its result.
        if let Err(failure) = Coordinator::look(&client).and_then(|mut it| history::size(&mut it)) {
            return if renews { Err(failure) } else { Ok(()) };
        }
    }
    if renews {
        scheduled.publish_deadline(&client);
    }
    if is_due || renews {
        // A snapshot that can't be read is reported by the drill itself.
        is_due |= scheduled.has_new_server(&client, host).unwrap_or(false);
    }
    if !is_due {
        return Ok(());
    }
    // A drill that ends the process is not repeated until its next slot.
    let noted = Home::open(host).and_then(|home| home.write(&scheduled.file("started"), &now.0.to_string()));
    noted.attempt(|| "can't note the start of a drill")?;
    let (subject, drill) = (scheduled.drill.subject(), scheduled.drill.name());
    tracing::info!(subject, drill, "starting a scheduled drill");
    let report = run_unattended(&client, &scheduled.drill)?;
    // It may have been removed while it ran.
    if host.join(scheduled.file("json")).exists() {
        scheduled.publish_deadline(&client);
    }
    if let Some(failure) = report.failure() {
        return Err(failure);
    }
    tracing::info!(subject, drill, duration_ms = report.duration_ms, "a scheduled drill passed");
    Ok(())
}
