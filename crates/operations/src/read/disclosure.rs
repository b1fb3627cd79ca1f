//! Records in the audit log that a source's data has left its depot. Targets and records are encrypted to its keyring.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use strongroom_core::error::Code;
use strongroom_core::features::FeatureLevel;
use strongroom_core::id::SourceId;
use strongroom_core::seal::{Keyring, encrypt_message};
use strongroom_model::evidence::{ATTACHMENT_BYTES_MAX, DisclosureKind};
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_proto::operators::v1::RecordDisclosure;
use strongroom_proto::operators::v1::execute_request::Command;

use crate::Client;
use crate::installation::coordinator::Coordinator;
use crate::installation::coordinator::members::ask_leader;
use crate::installation::guards;
use crate::read::masking::Masking;
use crate::read::reader::{SelectedSnapshot, SnapshotReader};

/// How long a restore's event waits for a coordinator that is down.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The most records that one event lists.
pub(crate) const RECORDS_MAX: usize = 100_000;

/// The encrypted part of an audit event.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct Details {
    /// Where the records went, without secrets.
    pub target: String,
    /// The number of records of each class.
    pub classes: BTreeMap<String, u64>,
    /// The records as `CLASS:KEY`, if single ones were selected.
    pub records: Vec<String>,
    /// The number of further records, for which the event had no space.
    pub omitted: u64,
}

impl Details {
    /// All records of a snapshot, or of one of its classes.
    pub fn of_snapshot(selected: &SelectedSnapshot, class: Option<&str>, target: String) -> Self {
        let view = selected.snapshot.view().ok();
        let only = view.as_ref().zip(class).and_then(|(view, name)| Some(view.class(name).ok()?.name().to_owned()));
        let all = selected.snapshot.body.classes.iter().filter(|it| it.captured);
        let classes = all.filter(|it| class.is_none() || only.as_ref() == Some(&it.name));
        Self { target, classes: classes.map(|it| (it.name.clone(), it.records)).collect(), ..Self::default() }
    }

    /// The fields of the event that are stored in clear.
    pub(crate) fn summary(&self, masking: Option<Masking<'_>>) -> String {
        let masking = masking.map_or("none", |it| if it.is_clone { "clone" } else { "masked" });
        let records =
            if self.classes.is_empty() { "-".to_owned() } else { self.classes.values().sum::<u64>().to_string() };
        format!("records={records} masking={masking}")
    }

    fn encrypt(mut self, client: &Client, reader: &SnapshotReader, source: SourceId) -> Result<Vec<u8>, Failure> {
        let Some(epoch) = reader.decryptor().keyring().and_then(Keyring::newest_epoch) else { return Ok(Vec::new()) };
        let what = || "can't encrypt the details for the audit log";
        loop {
            let json = serde_json::to_vec(&self).attempt(what)?;
            let encrypted = encrypt_message(epoch, &context(source), &json, client.entropy.as_ref()).attempt(what)?;
            if encrypted.len() <= ATTACHMENT_BYTES_MAX || self.records.is_empty() {
                return Ok(encrypted);
            }
            self.omitted += self.records.drain(self.records.len() / 2..).count() as u64;
        }
    }

    /// Decrypts an event's attachment. That takes a key, and the right to read the source on this host.
    pub(crate) fn decrypt(client: &Client, source: SourceId, encrypted: &[u8]) -> Result<Self, Failure> {
        let reader = SnapshotReader::open(&format!("{source}@latest"), client)?;
        let (decryptor, what) = (reader.decryptor(), "can't decrypt the details of the audit event");
        let json =
            decryptor.keyring().and_then(|it| it.decrypt_message(decryptor.keys(), &context(source), encrypted).ok());
        let wrong_key = || Failure::new(Code::WrongKey, what).advise("Give a current key of the source with --key.");
        serde_json::from_slice(&json.ok_or_else(wrong_key)?).attempt(|| what)
    }
}

fn context(source: SourceId) -> Vec<u8> {
    [b"strongroom v1 audit details".as_slice(), &source.0].concat()
}

/// An audit event that is to be recorded.
pub(crate) struct Disclosure<'a> {
    pub(crate) kind: DisclosureKind,
    pub(crate) source: SourceId,
    /// Ids, counts and options, which the coordinator may see.
    pub(crate) summary: String,
    /// The details, with the reader whose keyring encrypts them.
    pub(crate) details: Option<(&'a SnapshotReader, Details)>,
}

impl Disclosure<'_> {
    /// Records it. A rescue and a read of an agent's cache have no coordinator, and record nothing.
    pub(crate) fn record(self, client: &Client, what: &str) -> Result<(), Failure> {
        let Self { kind, source, summary, details } = self;
        let details = match details {
            Some((reader, _)) if !reader.is_managed() => return Ok(()),
            Some((reader, details)) => details.encrypt(client, reader, source)?,
            None => Vec::new(),
        };
        let command =
            RecordDisclosure { source: source.0.to_vec(), action: kind.action().to_owned(), summary, details };
        // The others fail without their event, so they outlast an election.
        let timeout = if kind == DisclosureKind::Restore { TIMEOUT } else { client.location.timeout.max(TIMEOUT) };
        // Only revealing secrets needs a one-time password. For the others, the given code may have expired by now.
        let client = client.with_timeout(timeout);
        let client = if kind == DisclosureKind::Reveal { client } else { client.without_totp() };
        Coordinator::open(&client)?.execute(Command::RecordDisclosure(command), what)
    }

    /// Records it before the data leaves. With guards on, a failure refuses the operation, unless the installation can't
    /// store such events at all.
    pub(crate) fn record_or_refuse(self, client: &Client, noun: &str) -> Result<(), Failure> {
        let Err(failure) = self.record(client, "the coordinator did not accept the event") else { return Ok(()) };
        let what = format!("the audit log can't record this {noun}: {}", failure.chain().join(": "));
        let refusal = Failure::new(failure.code(), what).advise(format!(
            "{} Then repeat the command. In an emergency, `strongroom rescue` needs only a depot and a key.",
            failure.next()
        ));
        match recording_coordinator(client) {
            Ok(Some(mut coordinator)) => guards::refuse_or_warn(client, &mut coordinator, refusal),
            // No release reads from a cluster without its coordinator.
            Err(_) if client.has_scheduler() => Err(refusal),
            Ok(None) | Err(_) => {
                client.warn(refusal.to_string());
                Ok(())
            }
        }
    }
}

/// The coordinator, unless it is on read-only media or an upgrade is incomplete. Data must stay readable then.
fn recording_coordinator(client: &Client) -> Result<Option<Coordinator>, Failure> {
    let (client, what) = (client.with_timeout(TIMEOUT).without_totp(), "can't read the cluster's status");
    if Coordinator::open(&client).is_ok_and(|it| it.0.require_writable(what).is_err()) {
        return Ok(None);
    }
    let mut coordinator = Coordinator::look(&client)?;
    let level = coordinator.read(what, ask_leader)?.feature_level;
    Ok((level >= FeatureLevel::GOVERNANCE.0).then_some(coordinator))
}

/// Records an export in a format such as `sql` or `csv`.
pub fn export(
    client: &Client,
    selected: &SelectedSnapshot,
    format: &str,
    masking: Option<Masking<'_>>,
    details: Details,
) -> Result<(), Failure> {
    let head = selected.head();
    let replayed = selected.snapshot.point.as_ref().map_or_default(|it| format!(" transactions={}", it.transactions));
    let summary = format!("{}{replayed} format={format} {}", head.snapshot, details.summary(masking));
    let details = Some((&selected.reader, details));
    Disclosure { kind: DisclosureKind::Export, source: head.source, summary, details }
        .record_or_refuse(client, "export")
}

/// Records that the secret columns of these records are about to be shown.
pub fn reveal(client: &Client, reader: &SnapshotReader, source: SourceId, records: Vec<String>) -> Result<(), Failure> {
    let details = Some((reader, Details { records, ..Details::default() }));
    Disclosure { kind: DisclosureKind::Reveal, source, summary: "secret columns".to_owned(), details }
        .record(client, "secret columns are not revealed")
}
