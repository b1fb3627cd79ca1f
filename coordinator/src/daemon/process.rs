//! The daemon process: its runtime, its signals and the output of its commands.
//!
//! A panic on any thread aborts the process, and the next process reopens the member from disk. Three kinds of panic are
//! caught instead:
//!
//! - redb, the database that stores the member's state, panics if its file is corrupt. That is not a bug, so the caller
//!   receives an error.
//! - A web console in the same process catches the panics of its own threads, which access the member only as clients.
//! - When the process stops, Tokio ends a thread that is waiting for one of its timers with a panic.

use std::path::Path;

use strongroom_host::Notify;
use strongroom_host::joining::{RoleToken, read_role_token};
use strongroom_host::layout::role_directory;
use strongroom_host::notify::told_to_stop;
use strongroom_platform::tls;
use zeroize::Zeroizing;

use super::arguments::{Init, Issuer, Join, Verb};
use super::bootstrap::{BootstrapOptions, found};
use super::join::{Joining, join};
use super::{DaemonError, Machine, ceremony, home, run};
use crate::server::capacity::raise_descriptors;
use crate::store;

/// The end of Tokio's panic message for a timer whose runtime has stopped.
const RUNTIME_STOPPED: &str = "is being shutdown.";

/// The result of a command, for display.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Done {
    /// The lines to print.
    pub lines: Vec<String>,
    /// The member's cluster id, after `init` or `join`.
    pub cluster: Option<String>,
    /// The member's id.
    pub member: Option<String>,
    /// The first operator's id.
    pub operator: Option<String>,
}

/// Runs a command to completion.
pub fn run_verb(verb: &Verb, machine: &Machine, notify: &Notify) -> Result<Done, DaemonError> {
    match verb {
        Verb::Init(options) => runtime()?.block_on(init(options, machine)),
        Verb::Join(options) => runtime()?.block_on(join_group(options, machine)),
        Verb::Run(options) => {
            prepare();
            let runtime = runtime()?;
            runtime.block_on(run::run(
                &role_directory(&options.folder, "coordinator"),
                machine,
                notify,
                told_to_stop(),
            ))?;
            Ok(Done::default())
        }
        Verb::Issuer(verb) => issuer(verb, machine),
    }
}

/// Prepares this process to run a member: installs the panic hook and raises the file descriptor limit.
pub fn prepare() {
    abort_on_panic();
    raise_descriptors();
}

/// Installs a panic hook that aborts the process. Panics in the web console's worker threads and redb's panics on a
/// corrupt file are only logged.
pub fn abort_on_panic() {
    let before = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        if panic.payload_as_str().is_some_and(|message| message.ends_with(RUNTIME_STOPPED)) {
            return;
        }
        if store::judge_panic() != store::Panic::Defect {
            tracing::error!(%panic, "the state's database is damaged");
            return;
        }
        if strongroom_host::console::is_worker() {
            // Use the console's log target, which is enabled for every daemon role. The panic is then logged even on a
            // host that runs no coordinator member.
            tracing::error!(target: "strongroom_console", %panic, "internal error in a page or job of the console");
            return;
        }
        tracing::error!(%panic, "internal error: the process is exiting");
        before(panic);
        std::process::abort();
    }));
}

fn runtime() -> Result<tokio::runtime::Runtime, DaemonError> {
    tokio::runtime::Builder::new_multi_thread().enable_all().build().map_err(DaemonError::Runtime)
}

async fn init(options: &Init, machine: &Machine) -> Result<Done, DaemonError> {
    let settings = options.place.settings(&options.region);
    let beginning = BootstrapOptions {
        trust_domain: options.trust_domain.clone(),
        jurisdiction: options.jurisdiction.clone(),
        countries: options.countries.clone(),
        site: options.site.clone(),
        operator: options.operator.clone(),
        settings,
    };
    let folder = &options.place.folder;
    let founded = found(folder, &beginning, machine).await?;
    let lines = vec![
        format!("{} contains the first member, {}, of a new cluster.", folder.display(), founded.identity.member),
        format!(
            "The root key is {}. Move it to offline storage and leave no copy here.",
            folder.join(home::ROOT_KEY).display()
        ),
        format!(
            "{} is the identity of operator {}. It can be moved; anyone who has it can operate the cluster.",
            folder.join(home::OPERATOR).display(),
            options.operator
        ),
    ];
    Ok(Done {
        lines,
        cluster: Some(founded.identity.cluster.to_string()),
        member: Some(founded.identity.member.to_string()),
        operator: Some(founded.operator.to_string()),
    })
}

async fn join_group(options: &Join, machine: &Machine) -> Result<Done, DaemonError> {
    let RoleToken { token, issuer } = read_role_token(&options.token_file, "coordinator")?;
    let issuer = issuer.map(|pem| tls::Issuer::from_pem(&pem, &pem)).transpose().map_err(DaemonError::Authority)?;
    let settings = options.place.settings("");
    let endpoints = options.endpoint.clone();
    let folder = &options.place.folder;
    let identity = join(folder, Joining { token, endpoints, settings }, machine).await?;
    if let Some(issuer) = issuer {
        home::write_issuer(&strongroom_host::Home::open(folder)?, &issuer)?;
    }
    let lines = vec![
        format!("{} contains member {}, which the cluster has accepted.", folder.display(), identity.member),
        "It joins the cluster once it is started, and becomes a voter when it has caught up.".to_owned(),
    ];
    let (cluster, member) = (Some(identity.cluster.to_string()), Some(identity.member.to_string()));
    Ok(Done { lines, cluster, member, operator: None })
}

fn issuer(verb: &Issuer, machine: &Machine) -> Result<Done, DaemonError> {
    let read = |path: &Path| {
        let text = std::fs::read_to_string(path);
        text.map_err(|error| DaemonError::Option { option: "FILE", what: format!("{}: {error}", path.display()) })
    };
    let write = |path: &Path, text: &str| {
        let written = std::fs::write(path, text);
        written
            .map_err(|error| DaemonError::Option { option: "--output", what: format!("{}: {error}", path.display()) })
    };
    let line = match verb {
        Issuer::Renew(options) => {
            let lines = runtime()?.block_on(super::issuer::renew(options, machine))?;
            return Ok(Done { lines, ..Done::default() });
        }
        Issuer::Request { folder, output } => {
            let (id, request) = ceremony::request(&role_directory(folder, "coordinator"))?;
            write(output, &request)?;
            format!("Sign {} on the machine that has the root key, for {id}", output.display())
        }
        Issuer::Sign { issuer, request, root_key, output } => {
            let id = issuer.parse().map_err(|source| DaemonError::Name { option: "ISSUER", source })?;
            let certificate = ceremony::sign(&Zeroizing::new(read(root_key)?), &read(request)?, &id, machine)?;
            write(output, &certificate)?;
            format!("{} certifies {id} for five years, or until the root expires.", output.display())
        }
        Issuer::Install { folder, certificate } => {
            ceremony::install(&role_directory(folder, "coordinator"), &read(certificate)?)?;
            "The member uses the new issuer within a minute. If it had none before, restart it.".to_owned()
        }
        Issuer::Operator { subject, root_key, output } => {
            let id = subject.parse().map_err(|source| DaemonError::Name { option: "SUBJECT", source })?;
            ceremony::operator_folder(output, &Zeroizing::new(read(root_key)?), &id, machine)?;
            format!(
                "{} is the identity of {id} for 12 hours. Anyone who has it can operate the cluster.",
                output.display()
            )
        }
    };
    Ok(Done { lines: vec![line], ..Done::default() })
}

#[cfg(test)]
mod tests {
    use std::process::Command;
    use std::thread;
    use std::time::Duration;

    use strongroom_platform::clock::pause;

    /// The environment variable that names the thread that should panic. The panic hook is process-wide, so the test
    /// reruns itself in a child process with this variable set.
    const THREAD: &str = "STRONGROOM_TEST_PANICKING_THREAD";

    #[test]
    fn only_a_panic_in_the_console_is_survived() {
        if let Ok(name) = std::env::var(THREAD) {
            super::abort_on_panic();
            let with_helper = || thread::scope(|scope| drop(scope.spawn(|| panic!("a defect"))));
            assert!(thread::Builder::new().name(name).spawn(with_helper).unwrap().join().is_err());
            return;
        }
        let directory = tempfile::tempdir().unwrap();
        let exit_code = |name: &str| {
            let mut child = Command::new(std::env::current_exe().unwrap());
            child.arg("only_a_panic_in_the_console_is_survived").env(THREAD, name).current_dir(directory.path());
            child.output().unwrap().status.code()
        };
        assert_eq!([strongroom_host::console::WORKER_NAME, "member"].map(exit_code), [Some(0), None]);
    }

    #[test]
    fn a_thread_that_waits_for_a_timer_does_not_abort_a_stopping_process() {
        if std::env::var_os(THREAD).is_some() {
            super::abort_on_panic();
            let stopped = super::runtime().unwrap().handle().clone();
            let wait = move || stopped.block_on(async { pause(Duration::from_hours(1)).await });
            assert!(thread::spawn(wait).join().is_err());
            return;
        }
        let (directory, mut child) = (tempfile::tempdir().unwrap(), Command::new(std::env::current_exe().unwrap()));
        child.arg("does_not_abort_a_stopping_process").env(THREAD, "depot").current_dir(directory.path());
        assert_eq!(child.output().unwrap().status.code(), Some(0));
    }
}
