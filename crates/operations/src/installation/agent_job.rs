//! Has the agent of a source run a job, through the coordinator.
//!
//! ```text
//!   client ── AskAgent ──► leader ── the agent's stream ──► agent
//!          ◄── progress, totals, error code, encrypted details ──┘
//! ```
//!
//! Requests are repeatable, so a change of leader only delays the job. Details are decrypted here if there is a key.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use serde::de::DeserializeOwned;
use strongroom_agent_state::report::decrypt;
use strongroom_backup::snapshot::profile::is_profile_path;
use strongroom_backup::snapshot::progress::Progress;
use strongroom_core::error::Code;
use strongroom_model::failure::{Attempt as _, ErrorDetails, Failure};
use strongroom_proto::common::v1::{JobKind, JobRequest, JobResult, JobState, JobStep};
use strongroom_proto::operators::v1::AgentUnavailable;

use crate::Client;
use crate::installation::client::new_run;
use crate::installation::coordinator::Coordinator;
use crate::installation::coordinator::relay::{POLL_INTERVAL, relay};
use crate::installation::coordinator::rows::id_of;
use crate::installation::schedule::Schedule;

const KEY_HINT: &str = "give --key FILE, a recovery key of the source";

/// A job on the agent of one source.
pub(crate) struct RemoteJob<'a> {
    client: &'a Client,
    /// The source, and the connection to the coordinator.
    pub(crate) source: Schedule,
    pub(crate) request: JobRequest,
    pub(crate) progress: Arc<Progress>,
}

/// How much a caller needs the details of a result.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Need {
    /// Ask for a passphrase if necessary, and warn if they stay encrypted.
    Wanted,
    /// Decrypt them only if nobody has to be asked.
    Optional,
}

impl<'a> RemoteJob<'a> {
    /// Prepares a job with a new id.
    pub(crate) fn new(client: &'a Client, name: &str, kind: JobKind) -> Result<Self, Failure> {
        let source = Schedule::find(Coordinator::open(client)?, name)?;
        let (job, id) = (new_run(client)?.0.to_vec(), id_of(&source.row)?.0.to_vec());
        let request = JobRequest { job, source: id, kind: kind.into(), ..JobRequest::default() };
        Ok(Self { client, source, request, progress: Arc::default() })
    }

    /// Overrides the agent's number of connections and the source's profile.
    pub(crate) fn with_options(mut self, readers: Option<usize>, profile: Option<&str>) -> Result<Self, Failure> {
        if let Some(path) = profile.filter(|profile| is_profile_path(profile)) {
            let what = format!(
                "the profile file {path} can't be sent to an agent, because the coordinator would see its class names"
            );
            return Err(Failure::new(Code::Usage, what).advise("Name a built-in profile, or register the source with the file: strongroom source add NAME URL --profile FILE"));
        }
        self.request.readers = readers.map_or(0, |readers| u32::try_from(readers).unwrap_or(u32::MAX).max(1));
        profile.unwrap_or_default().clone_into(&mut self.request.profile);
        Ok(self)
    }

    /// Sends one request, and updates the progress. Returns `None` if the agent or the leader is too old for jobs.
    pub(crate) fn ask(&mut self, step: JobStep) -> Result<Option<JobState>, Failure> {
        let request = JobRequest { step: step.into(), ..self.request.clone() };
        let (name, clock) = (self.source.name().to_owned(), &self.client.clock);
        let deadline = clock.monotonic().plus(self.client.location.timeout);
        let what = format!("the request for {name} did not reach its agent");
        loop {
            match self.source.coordinator.read(&what, |rpc| relay(rpc, request.clone()))? {
                Ok(state) => {
                    self.progress.records.store(state.records, Ordering::Relaxed);
                    self.progress.expected.store(state.records_expected, Ordering::Relaxed);
                    self.progress.bytes.store(state.bytes, Ordering::Relaxed);
                    self.progress.classes.store(state.classes, Ordering::Relaxed);
                    return Ok(Some(state));
                }
                Err(AgentUnavailable::TooOld) => return Ok(None),
                Err(AgentUnavailable::Offline) if self.is_cancelled() => return Err(self.interrupted()),
                Err(AgentUnavailable::Offline) if clock.monotonic() >= deadline => {
                    let what = format!("the agent of {name} is not connected to the coordinator");
                    return Err(Failure::new(Code::AgentUnavailable, what));
                }
                Err(AgentUnavailable::Offline) => self.source.coordinator.pause(POLL_INTERVAL),
            }
        }
    }

    /// Runs a job that stores nothing to its end. Returns its totals, and its details if they can be decrypted.
    pub(crate) fn run<T: DeserializeOwned, D: DeserializeOwned>(
        &mut self,
        what: &str,
        need: Need,
    ) -> Result<(T, Option<D>), Failure> {
        let mut step = JobStep::Start;
        loop {
            if self.is_cancelled() {
                self.ask(JobStep::Cancel).ok();
                return Err(self.interrupted());
            }
            if let Some(result) = self.ask(step)?.ok_or_else(|| self.too_old())?.result {
                return self.open(&result, what, need);
            }
            step = JobStep::Poll;
        }
    }

    /// Turns a result into totals and details, or into the agent's error. `what` says what failed.
    pub(crate) fn open<T: DeserializeOwned, D: DeserializeOwned>(
        &self,
        result: &JobResult,
        what: &str,
        need: Need,
    ) -> Result<(T, Option<D>), Failure> {
        if result.failed != 0 {
            let code = u16::try_from(result.failed).ok().and_then(Code::of_number).unwrap_or(Code::Internal);
            return Err(match details::<ErrorDetails>(self.client, &self.request, result, Need::Wanted) {
                Ok(details) => Failure::relayed(code, what, details),
                Err(why) => Failure::relayed(code, what, generic(code, &why)),
            });
        }
        let totals = serde_json::from_slice(&result.totals).attempt(|| "the agent's report can't be read")?;
        let need = if result.warnings > 0 { Need::Wanted } else { need };
        let details = details(self.client, &self.request, result, need).inspect_err(|why| {
            if need == Need::Wanted {
                self.client.warn(format!("only totals are shown for {}; {why}", self.source.name()));
            }
        });
        Ok((totals, details.ok()))
    }

    pub(crate) fn is_cancelled(&self) -> bool {
        self.progress.stop.load(Ordering::Relaxed)
    }

    pub(crate) fn interrupted(&self) -> Failure {
        Failure::new(Code::Interrupted, format!("the request for {} was cancelled", self.source.name()))
    }

    pub(crate) fn too_old(&self) -> Failure {
        let what =
            format!("the agent of {} or the coordinator's leader is too old for this request", self.source.name());
        Failure::new(Code::AgentUnavailable, what)
            .advise("Upgrade the coordinator members and then the agent; `strongroom status` shows their versions.")
    }
}

/// The details, or why there are none.
pub(crate) fn details<D: DeserializeOwned>(
    client: &Client,
    request: &JobRequest,
    result: &JobResult,
    need: Need,
) -> Result<D, String> {
    if result.details.is_empty() {
        return Err("the agent sent no details; see its log".to_owned());
    }
    let path = client.key_path().ok_or_else(|| format!("the details are encrypted: {KEY_HINT}"))?;
    let passphrase = || match need {
        Need::Wanted => client.passphrase.required(),
        Need::Optional => client.passphrase.given()?.ok_or_else(|| Failure::new(Code::WrongKey, "no passphrase")),
    };
    let key = client.open_key_with(&path, &format!("can't open the key file {}", path.display()), passphrase);
    let key = key.map_err(|failure| format!("the details are encrypted: {}", failure.chain().join(": ")))?;
    let with = |keyring: &[u8]| decrypt(keyring, key.as_ref(), request, &result.details);
    // An agent's keyring lacks the keys that were added since its source was registered.
    let with_published =
        || Coordinator::look(client).ok()?.key_sets().ok()?.iter().find_map(|set| with(set.keyring.as_bytes()).ok());
    let decrypted = with(&result.keyring).or_else(|error| with_published().ok_or(error));
    decrypted.map_err(|error| format!("{} does not decrypt the details ({error}): {KEY_HINT}", path.display()))
}

/// What an error code alone says, and why there is no more.
pub(crate) fn generic(code: Code, why: &str) -> ErrorDetails {
    ErrorDetails { causes: vec![code.title().trim().trim_end_matches('.').to_owned(), why.to_owned()], next: None }
}
