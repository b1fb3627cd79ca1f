//! Stores the jobs that wait for an approval, so that they survive a restart of the console.
//!
//! A job may name records, so it is kept beside its operator's safety copies, and encrypted with the same key.

use serde::{Deserialize, Serialize};
use strongroom_core::time::WallTime;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_platform::disk::{DiskError, durable_replace};

use super::approvals::open_requests;
use crate::Client;
use crate::installation::coordinator::Coordinator;
use crate::installation::host::SafetyDirectory;

const CONTEXT: &[u8] = b"strongroom v1 pending job";
const SUFFIX: &str = ".job";
const FILE_BYTES_MAX: u64 = 64 << 20;

/// A job, as the form with which a person has confirmed it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct JobForm {
    /// The job's id, in hexadecimal digits.
    pub id: String,
    /// The operator who started it.
    pub operator: String,
    /// When they did.
    pub started: WallTime,
    /// What it does.
    pub title: String,
    /// The name of its source.
    pub source: String,
    /// The path to which the form was sent.
    pub path: String,
    /// The names and values of the form's fields.
    pub fields: Vec<(String, String)>,
}

/// A job that waits.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PendingJob {
    /// The job.
    pub form: JobForm,
    /// The id of its request for approval.
    pub request: String,
}

fn directory(client: &Client) -> Result<SafetyDirectory, Failure> {
    let directory = client.installation().host.safety_copies(client, false)?;
    directory.disk.create_dir_all(directory.folder).attempt(|| "can't create the directory for waiting jobs")?;
    Ok(directory)
}

/// Stores a job, in place of an earlier one with its id.
pub fn save(client: &Client, job: &PendingJob) -> Result<(), Failure> {
    let SafetyDirectory { disk, folder, host, .. } = directory(client)?;
    let what = || "the job was not saved, so it will not survive a restart of the console";
    let bytes = host.wrap(CONTEXT, &serde_json::to_vec(job).attempt(what)?, client.entropy.as_ref()).attempt(what)?;
    durable_replace(&disk, &format!("{folder}/{}{SUFFIX}", job.form.id), &bytes).attempt(what)
}

/// Deletes a job, if it is stored.
pub fn remove(client: &Client, id: &str) -> Result<(), Failure> {
    let SafetyDirectory { disk, folder, .. } = directory(client)?;
    match disk.remove(&format!("{folder}/{id}{SUFFIX}")) {
        Err(DiskError::NotFound { .. }) => Ok(()),
        removed => removed.attempt(|| "can't delete the saved job"),
    }
}

/// An operator's stored jobs. Those whose request was used or rejected, or has expired, are deleted.
pub fn list(client: &Client, operator: &str) -> Result<Vec<PendingJob>, Failure> {
    if !Coordinator::look(client)?.access()?.settings.needs_approvals {
        return Ok(Vec::new());
    }
    let SafetyDirectory { disk, root, folder, host, .. } = directory(client)?;
    let read = |name: &String| -> Result<PendingJob, Failure> {
        let what = || format!("can't read the waiting job {}", root.join(folder).join(name).display());
        let bytes = disk.read(&format!("{folder}/{name}"), FILE_BYTES_MAX).attempt(what)?;
        serde_json::from_slice(&host.unwrap(CONTEXT, &bytes).attempt(what)?).attempt(what)
    };
    let (names, mut jobs) = (disk.file_names(folder).attempt(|| "can't list the waiting jobs")?, Vec::new());
    for name in names.iter().filter(|name| name.ends_with(SUFFIX)) {
        match read(name) {
            Ok(job) => jobs.extend(Some(job).filter(|it| it.form.operator == operator)),
            Err(failure) => client.warn(failure.chain().join(": ")),
        }
    }
    // A request is older than its file, so the requests are read last.
    let requests = open_requests(&mut Coordinator::look(client)?)?;
    for closed in jobs.extract_if(.., |job| requests.iter().all(|it| it.request != job.request)) {
        remove(client, &closed.form.id)?;
    }
    Ok(jobs)
}
