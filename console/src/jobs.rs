//! Work that runs in the background, and the progress of pages that take long.
//!
//! Results hold the contents of records, so they are kept in memory only. The audit log and the safety copies outlast them.
//! A job that waits is continued by repeating its form, which is stored while it waits for an approval.

use std::collections::{HashMap, VecDeque};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use maud::Markup;
use strongroom_backup::snapshot::progress::Progress;
use strongroom_core::error::Code;
use strongroom_core::id::RestoreId;
use strongroom_host::console::WORKER_NAME;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_operations::govern::access::pending::{self, JobForm, PendingJob};
use strongroom_operations::installation::observer::{Activity, LogObserver, Tracker};
use strongroom_operations::{Client, Observer};

use crate::locked;

/// The most finished jobs that are kept.
const JOBS_MAX: usize = 200;
const FINISH_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Collects the progress and the warnings of an operation.
#[derive(Default)]
pub(crate) struct Monitor {
    activity: Mutex<Option<(String, Arc<Progress>)>>,
    warnings: Mutex<Vec<String>>,
}

impl Monitor {
    /// The client whose operations report here.
    pub(crate) fn attach(self: &Arc<Self>, client: &Client) -> Client {
        let mut client = client.clone();
        client.observer = Arc::clone(self) as _;
        client
    }

    /// The current step, with the records that are done and expected.
    pub(crate) fn step(&self) -> Option<(String, [u64; 2])> {
        let (doing, progress) = locked(&self.activity).clone()?;
        Some((doing, [&progress.records, &progress.expected].map(|it| it.load(Ordering::Relaxed))))
    }

    pub(crate) fn warnings(&self) -> Vec<String> {
        locked(&self.warnings).clone()
    }
}

impl Observer for Monitor {
    fn warning(&self, message: &str) {
        let mut warnings = locked(&self.warnings);
        if warnings.iter().all(|it| it != message) {
            warnings.push(message.to_owned());
        }
    }

    fn notice(&self, message: &str) {
        self.warning(message);
    }

    fn begin(&self, activity: Activity) -> Box<dyn Tracker> {
        *locked(&self.activity) = Some((activity.description, activity.progress));
        Box::new(LogObserver)
    }
}

/// The result of a job that has succeeded.
#[derive(Default)]
pub(crate) struct Outcome {
    pub(crate) summary: String,
    pub(crate) details: Markup,
    /// These may name records outside the restore, so they are only for people who may read records.
    pub(crate) notes: Markup,
    /// Whether a part of the work is left.
    pub(crate) is_incomplete: bool,
    /// The id of what it has restored.
    pub(crate) restore: Option<RestoreId>,
}

/// How a job relates to safety copies of records.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum JobKind {
    RecordRestore,
    Undo(RestoreId),
    Other,
}

type Work = dyn FnOnce(&Client) -> Result<Outcome, Failure> + Send;

/// What a job does.
pub(crate) struct Task {
    pub(crate) title: String,
    pub(crate) source: String,
    pub(crate) kind: JobKind,
    pub(crate) work: Box<Work>,
}

/// A task that was started.
pub(crate) struct Job {
    pub(crate) form: JobForm,
    pub(crate) kind: JobKind,
    is_continued: bool,
    pub(crate) monitor: Arc<Monitor>,
    pub(crate) ended: Mutex<Option<Result<Outcome, Failure>>>,
}

/// Whether a job that has failed can go on once a person has acted.
pub(crate) fn is_waiting(failure: &Failure) -> bool {
    failure.request().is_some() || failure.code() == Code::TotpNeeded
}

impl Job {
    pub(crate) fn restore(&self) -> Option<RestoreId> {
        locked(&self.ended).as_ref()?.as_ref().ok()?.restore
    }

    pub(crate) fn new(form: JobForm, kind: JobKind, is_continued: bool) -> Self {
        Self { form, kind, is_continued, monitor: Arc::default(), ended: Mutex::default() }
    }

    /// A job that has been waiting since before the console started.
    pub(crate) fn recovered(PendingJob { form, request }: PendingJob) -> Self {
        let failure = Failure::new(Code::ApprovalNeeded, "the job waits for an approval").awaiting(&request);
        Self { ended: Mutex::new(Some(Err(failure))), ..Self::new(form, JobKind::Other, false) }
    }

    pub(crate) fn is_waiting(&self) -> bool {
        matches!(&*locked(&self.ended), Some(Err(failure)) if is_waiting(failure))
    }

    fn run(&self, client: &Client, work: Box<Work>) -> Result<Outcome, Failure> {
        let ended = work(client);
        let stored = match ended.as_ref().err().and_then(Failure::request) {
            Some(request) => {
                client.installation().host.notify(client);
                pending::save(client, &PendingJob { form: self.form.clone(), request: request.to_owned() })
            }
            None if self.is_continued && !ended.as_ref().is_err_and(is_waiting) => {
                pending::remove(client, &self.form.id)
            }
            None => Ok(()),
        };
        stored.unwrap_or_else(|failure| client.warn(failure.chain().join(": ")));
        ended
    }

    fn spawn(self: &Arc<Self>, client: &Client, work: Box<Work>) {
        let (client, job) = (self.monitor.attach(client), Arc::clone(self));
        let run = move || {
            let ended = catch_unwind(AssertUnwindSafe(|| job.run(&client, work)));
            let crashed = |_| Err(Failure::new(Code::Internal, "the job crashed; the console's log has the cause"));
            *locked(&job.ended) = Some(ended.unwrap_or_else(crashed));
        };
        if let Err(failure) =
            std::thread::Builder::new().name(WORKER_NAME.to_owned()).spawn(run).attempt(|| "can't start the job")
        {
            *locked(&self.ended) = Some(Err(failure));
        }
    }
}

/// The console's work.
#[derive(Default)]
pub(crate) struct Jobs {
    /// The newest first.
    recent: Mutex<VecDeque<Arc<Job>>>,
    /// The page that each session is waiting for.
    pages: Mutex<HashMap<String, Weak<Monitor>>>,
}

impl Jobs {
    pub(crate) fn all(&self) -> Vec<Arc<Job>> {
        locked(&self.recent).iter().cloned().collect()
    }

    /// Starts a job as a person. It replaces a waiting one with its id; if that was continued already, nothing happens.
    pub(crate) fn start(&self, client: &Client, job: Job, work: Box<Work>) {
        let (job, mut recent, mut count) = (Arc::new(job), locked(&self.recent), 0);
        if recent.iter().any(|it| it.form.id == job.form.id && !it.is_waiting()) {
            return;
        }
        recent.retain(|it| it.form.id != job.form.id);
        job.spawn(client, work);
        recent.push_front(job);
        recent.retain(|job| {
            count += 1;
            count <= JOBS_MAX || locked(&job.ended).as_ref().is_none_or(|ended| ended.as_ref().is_err_and(is_waiting))
        });
    }

    /// Ends when no job is running.
    pub(crate) async fn finish(&self) {
        let is_busy = || self.all().iter().any(|job| locked(&job.ended).is_none());
        if is_busy() {
            tracing::warn!("the console waits for its running jobs; a second signal stops it at once");
        }
        while is_busy() {
            strongroom_platform::clock::pause(FINISH_CHECK_INTERVAL).await;
        }
    }

    /// A new monitor for a session's page.
    pub(crate) fn watch_page(&self, session: &str) -> Arc<Monitor> {
        let (monitor, mut pages) = (Arc::default(), locked(&self.pages));
        pages.retain(|_, it| it.strong_count() > 0);
        pages.insert(session.to_owned(), Arc::downgrade(&monitor));
        monitor
    }

    pub(crate) fn page(&self, session: &str) -> Option<Arc<Monitor>> {
        locked(&self.pages).get(session)?.upgrade()
    }
}
