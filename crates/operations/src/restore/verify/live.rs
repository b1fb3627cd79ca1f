//! Checks the references of a live source. It is read as a backup reads it; nothing is stored or written.

use std::sync::Arc;

use strongroom_backup::snapshot::integrity::Report;
use strongroom_backup::snapshot::progress::Progress;
use strongroom_connector::source::{CaptureOptions, Source as _};
use strongroom_core::digest::{CipherSuite, IdFunctions, IdKey};
use strongroom_core::entropy::random_array;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_proto::common::v1::JobKind;

use super::references::References;
use super::{Checked, VerifyReport, VerifyRequest};
use crate::Client;
use crate::installation::agent_job::{Need, RemoteJob};
use crate::installation::login::Login;
use crate::installation::source_url;
use crate::read::reader::{SelectedSnapshot, SnapshotReader};
use crate::sources::inspect::is_for_agent;

/// Checks the references of a live source.
pub(super) fn check(
    options: &VerifyRequest<'_>,
    client: &Client,
    name: &str,
    progress: &Arc<Progress>,
) -> Result<VerifyReport, Failure> {
    let references = References::new(options, client, progress)?;
    let is_plain = options.against.is_none() && options.rules.is_none() && options.password_file.is_none();
    let checked = if is_plain && is_for_agent(client, name) {
        references.timed(name.to_owned(), None, || through_agent(options, client, name))?
    } else {
        on_this_host(options, client, name, &references, progress)?
    };
    let mut report = VerifyReport { records: checked.records, ..VerifyReport::default() };
    report.add(checked);
    Ok(report)
}

fn on_this_host(
    options: &VerifyRequest<'_>,
    client: &Client,
    name: &str,
    references: &References<'_>,
    progress: &Arc<Progress>,
) -> Result<Checked, Failure> {
    let login = Login::find(client, name, options.password_file)?;
    let compared = options
        .against
        .map(|selector| SelectedSnapshot::of(SnapshotReader::open(selector, client)?, selector))
        .transpose()?;
    let _tracker = super::track(client, progress);
    let baseline = compared
        .as_ref()
        .map(|it| references.baseline(it.reader.decryptor(), it.reader.manifests(), &it.snapshot.manifest));
    let (baseline, against) = (baseline.transpose()?, compared.map(|it| it.head().snapshot.to_string()));
    let readers = client.readers_or_default(options.readers);
    let what = || format!("can't read {}", client.redact(&login.url));
    // Nothing is stored, so any key does for the ids of records. SHA-256 is allowed in every installation.
    let key = random_array(client.entropy.as_ref()).attempt(|| "can't generate a key for the check")?;
    let ids = IdFunctions::new(CipherSuite::Fips, &IdKey::from_bytes(key));
    let source = login.open(client, None)?;
    let view =
        source.open(&CaptureOptions { readers, records_only: true, ..CaptureOptions::default() }).attempt(what)?;
    let shown = source_url::redact_word(&client.connectors, name);
    let checked = references
        .timed(shown.clone(), against, || references.of_cut(view.as_ref(), &ids, readers, baseline.as_ref(), &shown));
    let closed = view.close().attempt(what);
    checked.and_then(|checked| closed.map(|_| checked))
}
fn through_agent(options: &VerifyRequest<'_>, client: &Client, name: &str) -> Result<Report, Failure> {
    let mut job = RemoteJob::new(client, name, JobKind::References)?.with_options(options.readers, None)?;
    job.request.examples = u32::try_from(options.examples).unwrap_or(u32::MAX);
    let _tracker = super::track(client, &job.progress);
    let (redacted, full) = job.run(&format!("can't check the references of {name}"), Need::Optional)?;
    Ok(full.unwrap_or(redacted))
}
