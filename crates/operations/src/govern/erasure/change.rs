//! Plans and submits a new erasure, or the withdrawal of one.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::Serialize;
use strongroom_backup::snapshot::erasure::{ErasedRecord, Erasure};
use strongroom_core::entropy::random_array;
use strongroom_core::error::Code;
use strongroom_core::id::SourceId;
use strongroom_core::seal::{EpochPublicKey, Keyring};
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;
use strongroom_proto::operators::v1::execute_request::Command;
use strongroom_proto::operators::v1::{ChangeErasure, SourceRow};
use strongroom_retention::erasures::ErasureEntry;

use super::listing::{pending_depots, unconfirmed_depots};
use crate::Client;
use crate::govern::access::approvals::{ENCRYPTED_REASON, confidential};
use crate::installation::coordinator::{Coordinator, rows};
use crate::read::reader::SnapshotReader;

const FAILED: &str = "the list of erasures was not changed";
const REASON_BYTES_MAX: usize = 500;
/// How often the depots' confirmations are read while the command waits for them.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The most records that an approver is shown.
const RECORDS_SHOWN_MAX: usize = 20;

/// An erasure as an operator asks for it.
pub struct NewErasure<'a> {
    /// The source's name or id.
    pub source: &'a str,
    /// `CLASS:KEY`, `CLASS:NAME`, `CLASS:COLUMN=VALUE` or the name of an entity.
    pub record: &'a str,
    /// Personal columns in addition to the profile's.
    pub columns: &'a [String],
    /// Why. It is stored encrypted.
    pub reason: &'a str,
}

/// An erasure that was added or withdrawn, or would be.
#[derive(Serialize, schemars::JsonSchema)]
pub struct ErasureChange {
    /// Its id.
    pub erasure: String,
    /// The source's name.
    pub source: String,
    /// The source's id.
    pub source_id: SourceId,
    /// Its records, each as `CLASS:KEY`; empty for a withdrawal without a key.
    pub records: Vec<String>,
    /// The columns that are masked; empty for a withdrawal.
    pub columns: BTreeSet<String>,
    /// The number of legal holds, which keep the stored data, still masked.
    pub holds: u32,
    /// Whether it is withdrawn, and not added.
    pub withdraws: bool,
    /// Whether the change was made.
    pub done: bool,
    /// The depots that have not stored the change yet. A rescue from them does not apply it.
    pub pending_depots: Vec<String>,
    /// The record's name, for a confirmation.
    #[serde(skip)]
    pub name: Option<String>,
    #[serde(skip)]
    command: ChangeErasure,
}

/// The newest epoch of the depot that is read, which must not lag behind a revocation.
fn current_epoch<'a>(client: &Client, reader: &'a SnapshotReader) -> Result<&'a EpochPublicKey, Failure> {
    let sets = Coordinator::look(client)?.key_sets()?;
    let is_current = |own: &&Keyring| {
        let mut published = sets.iter().filter_map(|set| Keyring::from_json(set.keyring.as_bytes()).ok());
        !published.any(|it| it.domain() == own.domain() && it.epoch_number() > own.epoch_number())
    };
    reader.decryptor().keyring().filter(is_current).and_then(Keyring::newest_epoch).ok_or_else(|| {
        Failure::new(Code::WrongKey, format!("{FAILED}: the depot's keyring is older than the last revocation"))
            .advise("Repeat the command when `strongroom key ls` lists no pending depot.")
    })
}

impl ErasureChange {
    fn new(row: &SourceRow, id: u64, erasure: Option<&Erasure>, encrypted: Option<String>) -> Result<Self, Failure> {
        let (source_id, records) = (rows::id_of(row)?, erasure.map_or_default(|it| it.records.as_slice()));
        Ok(Self {
            erasure: format!("{id:016x}"),
            source: rows::name(row).to_owned(),
            source_id,
            records: records.iter().map(ErasedRecord::selector).collect(),
            columns: records.iter().filter(|_| encrypted.is_some()).flat_map(|it| it.columns.iter().cloned()).collect(),
            holds: row.retention.as_ref().map_or(0, |it| it.holds),
            withdraws: encrypted.is_none(),
            done: false,
            pending_depots: Vec::new(),
            name: None,
            command: ChangeErasure { source: source_id.0.to_vec(), id, encrypted, details: b"null".to_vec() },
        })
    }

    /// Attaches what an approver sees. Without approvals the name is stored nowhere.
    fn described(mut self, client: &Client, reader: &SnapshotReader, reason: &str) -> Result<Self, Failure> {
        if Coordinator::look(client)?.access()?.settings.needs_approvals {
            let mut lines: Vec<String> = self.records.iter().take(RECORDS_SHOWN_MAX).cloned().collect();
            lines.extend(self.name.as_ref().map(|name| format!("name: {name}")));
            let columns = self.columns.iter().map(String::as_str).collect::<Vec<_>>().join(", ");
            lines.extend((!self.withdraws).then(|| format!("columns: {columns}")));
            lines.push(format!("reason for the erasure: {reason}"));
            let details = confidential(client, reader, self.source_id, &lines)?;
            self.command.details = serde_json::to_vec(&details).attempt(|| FAILED)?;
        }
        Ok(self)
    }

    /// Plans an erasure. It replaces an earlier one of the same person.
    pub fn add(client: &Client, new: &NewErasure<'_>) -> Result<Self, Failure> {
        if new.reason.trim().is_empty() || new.reason.len() > REASON_BYTES_MAX {
            return Err(Failure::new(Code::Usage, format!("a reason has 1 to {REASON_BYTES_MAX} bytes"))
                .advise("Give a short --reason, such as the number of the request."));
        }
        let name = crate::read::transactions::source_name(new.source, "`erasure add`")?;
        let row = Coordinator::look(client)?.source_rows(Some(name))?.swap_remove(0);
        let (source, reader) = (rows::id_of(&row)?, SnapshotReader::open(&format!("{name}@latest"), client)?);
        let (erasure, name) = super::selection::select(client, &reader, source, new)?;
        super::imported::warn_of_dumps(client, &row)?;
        let ids = reader.decryptor().ids(source)?;
        let list = reader.decryptor().erasures(reader.manifests(), source)?;
        let is_same =
            |entry: &&ErasureEntry| Erasure::decrypt(&ids, entry).is_ok_and(|it| it.is_of_same_person(&erasure));
        // An id that derives from the record would reveal it to a revoked key.
        let random = u64::from_be_bytes(random_array(client.entropy.as_ref()).attempt(|| FAILED)?);
        let id = list.active().find(is_same).map_or(random, |earlier| earlier.id);
        let encrypted = erasure.encrypt(id, &ids, current_epoch(client, &reader)?, client.entropy.as_ref())?;
        let change = Self { name, ..Self::new(&row, id, Some(&erasure), Some(encrypted))? };
        change.described(client, &reader, new.reason)
    }

    /// Plans a withdrawal. `wanted` is the erasure's id or, if the source is given, its `CLASS:KEY`.
    pub fn withdraw(client: &Client, source: Option<&str>, wanted: &str) -> Result<Self, Failure> {
        let has_id = |entry: &ErasureEntry| u64::from_str_radix(wanted, 16) == Ok(entry.id);
        let is_named = |it: &ErasedRecord| it.selector() == wanted || it.selector().ends_with(&format!(".{wanted}"));
        let all = Coordinator::look(client)?.source_rows(source)?;
        for row in &all {
            let list = Coordinator::look(client)?.erasures(row)?;
            crate::read::erasure_cache::remember(client, rows::name(row), &list);
            let by_id = list.active().find(|it| has_id(it));
            if list.is_empty() || (by_id.is_none() && source.is_none()) {
                continue;
            }
            let reader = match (SnapshotReader::open(&format!("{}@latest", row.source), client), by_id) {
                (Err(_), Some(entry)) => return Self::new(row, entry.id, None, None),
                (reader, _) => reader?,
            };
            let ids = reader.decryptor().ids(rows::id_of(row)?)?;
            let list = reader.decryptor().erasures(reader.manifests(), rows::id_of(row)?)?;
            let mut found = list
                .active()
                .map(|entry| (entry, Erasure::decrypt(&ids, entry).ok()))
                .filter(|(entry, erasure)| has_id(entry) || erasure.iter().flat_map(|it| &it.records).any(is_named));
            let Some((entry, erasure)) = found.next() else { continue };
            if found.next().is_some() {
                return Err(Failure::new(Code::Ambiguous, format!("several erasures name {}", text::shown(wanted)))
                    .advise("Give the id that `strongroom erasure ls` shows."));
            }
            let reason = erasure.as_ref().map_or("unknown", |it| it.reason.as_str());
            return Self::new(row, entry.id, erasure.as_ref(), None)?.described(client, &reader, reason);
        }
        Err(Failure::new(Code::NotFound, format!("there is no erasure {}", text::shown(wanted)))
            .advise("Give an id, or a source and a CLASS:KEY, as `strongroom erasure ls` shows them."))
    }

    /// Has the coordinator validate the change without making it.
    pub fn check(&self, client: &Client) -> Result<(), Failure> {
        Coordinator::look(client)?.check(Command::ChangeErasure(self.command.clone()), FAILED)
    }

    /// Makes the change, and waits for the depots as long as for the coordinator.
    pub fn apply(&mut self, client: &Client) -> Result<(), Failure> {
        // The reason of a request is stored in clear.
        let client = &if self.withdraws { client.clone() } else { client.with_reason(Some(ENCRYPTED_REASON)) };
        Coordinator::open(client)?.execute(Command::ChangeErasure(self.command.clone()), FAILED)?;
        self.done = true;
        client.installation().depots.collect(client, &[self.source_id], false)?;
        crate::govern::retention::send_erasures_to_agent(client, self.source_id);
        let (mut coordinator, began) = (Coordinator::look(client)?, client.clock.monotonic());
        self.pending_depots = pending_depots(&mut coordinator, self.source_id)?;
        loop {
            if !client.may_wait(began) || self.pending_depots.is_empty() {
                return Ok(());
            }
            coordinator.pause(POLL_INTERVAL);
            let unconfirmed = unconfirmed_depots(&mut coordinator, self.source_id)?;
            self.pending_depots.retain(|name| unconfirmed.contains(name));
        }
    }
}
