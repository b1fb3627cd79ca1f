//! Stores the local files of a *follower*, which copies a source's transaction log into its journal.
//!
//! The files are in `cache/<source>/journal/`, all encrypted under the host key. `<base>` identifies the snapshot from
//! which the journal continues.
//!
//! | file | contents |
//! |---|---|
//! | `state` | the follower's state, and the newest segment until the spool has it |
//! | `<base>-offer` | what the follower needs to read the log from that snapshot onwards |
//! | `<base>-<n>` | a *part* (batch of entries) of the journal since that snapshot; valid once `state` refers to it |
//! | `recovery` | the newest recovery point, and the breaches of the RPO |
//!
//! If these files are lost, the journal has a gap and a new snapshot is taken.

use std::collections::BTreeMap;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use strongroom_backup::snapshot::profile::OmittedColumns;
use strongroom_core::codec::{Reader, put_bytes};
use strongroom_core::contract::BackupPolicy;
use strongroom_core::id::SourceId;
use strongroom_core::record::ClassSchema;
use strongroom_core::seal::{HostKey, Recipient, SigningKey};
use strongroom_core::time::WallTime;
use strongroom_journal::segment::{SealedSegment, Segment, SegmentError, SegmentHead, SegmentKeys};
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_platform::disk::durable_replace;

use super::interval::Interval;
use super::state::{Base, State};
use crate::daemon::job::JobContext;
use crate::folder::{AgentFolder, FolderError};
use crate::registered::RegisteredSource;

const FILE_BYTES_MAX: u64 = 256 << 20;
const STATE: &str = "state";
pub(super) const RECOVERY: &str = "recovery";
const READ_FAILED: &str = "the agent can't read its copy of the journal";
const WRITE_FAILED: &str = "the agent can't write the journal to its disk";

/// What a backup saves for the log follower: a base snapshot, and the inputs needed to read the transaction log from
/// that snapshot onwards.
#[derive(Serialize, Deserialize)]
pub(super) struct Offer {
    pub base: Base,
    pub position: BTreeMap<String, String>,
    /// The captured classes.
    pub schemas: BTreeMap<String, ClassSchema>,
    #[serde(default)]
    pub omitted: OmittedColumns,
}

pub(super) struct Store<'a> {
    context: &'a JobContext,
    source: SourceId,
    host: HostKey,
    signer: SigningKey,
}

impl<'a> Store<'a> {
    pub(super) fn open(context: &'a JobContext, source: &RegisteredSource) -> Result<Self, Failure> {
        let host = context.folder.ensure_host_key().attempt(|| READ_FAILED)?;
        let signer = source.secrets.signer(context.folder.profile()).attempt(|| READ_FAILED)?;
        Ok(Self { context, source: source.facts.id, host, signer })
    }

    pub(super) fn create_directory(&self) -> Result<(), Failure> {
        self.context.folder.create_cache_dir(&AgentFolder::journal_of(self.source)).attempt(|| WRITE_FAILED)
    }

    /// Loads the follower's saved state, and the bytes of the newest segment if it may not have reached the spool.
    pub(super) fn load(&self) -> Result<(State, Vec<u8>), Failure> {
        Ok(self.read(STATE)?.unwrap_or_default())
    }

    pub(super) fn save(&self, state: &State, segment: &[u8]) -> Result<(), Failure> {
        self.write(STATE, state, segment)
    }

    pub(super) fn offer(&self, sequence: u64) -> Result<Option<Offer>, Failure> {
        Ok(self.read(&format!("{sequence}-offer"))?.map(|(offer, _)| offer))
    }

    pub(super) fn save_offer(&self, offer: &Offer) -> Result<(), Failure> {
        self.write(&format!("{}-offer", offer.base.sequence), offer, &[])
    }

    /// Saves the newest part of the journal locally. The file has the segment format, but is encrypted under the host
    /// key and has no hash link to the previous segment.
    pub(super) fn save_part(&self, interval: &Interval, part: &[u8], policy: &BackupPolicy) -> Result<(), Failure> {
        let head = self.head(&interval.base, interval.part_until);
        let segment = self.encrypt(&head, part, policy, Some(&self.host))?;
        durable_replace(self.context.folder.disk(), &self.part_path(&interval.base, interval.parts), &segment.bytes)
            .attempt(|| WRITE_FAILED)
    }

    /// Reads a locally saved part of the journal. Returns the encoded entries, and the time of the last `Mark` among
    /// them.
    pub(super) fn part(&self, base: &Base, number: u64) -> Result<(Vec<u8>, Option<WallTime>), Failure> {
        let failed = |error: SegmentError| Failure::because(error.code(), READ_FAILED, error);
        let bytes =
            self.context.folder.disk().read(&self.part_path(base, number), FILE_BYTES_MAX).attempt(|| READ_FAILED)?;
        let segment = Segment::verify(&bytes, std::slice::from_ref(self.signer.verifying_key())).map_err(failed)?;
        Ok((segment.open(&self.host).map_err(failed)?, segment.head().until))
    }

    /// Encrypts a batch of journal entries (`part`) for the depots, as the next segment of `interval`.
    pub(super) fn next_segment(
        &self,
        interval: &Interval,
        part: &[u8],
        until: Option<WallTime>,
        policy: &BackupPolicy,
    ) -> Result<SealedSegment, Failure> {
        let (number, previous) = (interval.segments + 1, interval.last_segment);
        self.encrypt(&SegmentHead { number, previous, ..self.head(&interval.base, until) }, part, policy, None)
    }

    /// Removes the local journal files whose base snapshot has a sequence number below `base`, and any files left by
    /// interrupted writes.
    pub(super) fn remove_before(&self, base: u64) {
        let disk = self.context.folder.disk();
        for name in disk.file_names(&AgentFolder::journal_of(self.source)).unwrap_or_default() {
            let sequence = name.split_once('-').and_then(|(sequence, _)| sequence.parse::<u64>().ok());
            if sequence.map_or(name != STATE && name != RECOVERY, |sequence| sequence < base) {
                disk.remove(&self.path(&name)).ok();
            }
        }
    }

    /// Decrypts a file, and returns the value at its start and the remaining raw bytes. Returns `None` if the file is
    /// missing or corrupt.
    pub(super) fn read<T: DeserializeOwned>(&self, name: &str) -> Result<Option<(T, Vec<u8>)>, Failure> {
        let path = self.path(name);
        let stored = self.context.folder.disk().read_if_there(&path, FILE_BYTES_MAX).attempt(|| READ_FAILED)?;
        Ok(stored.and_then(|stored| {
            let plain = self.host.unwrap(path.as_bytes(), &stored).ok()?;
            let mut reader = Reader::new(&plain, "follower state");
            Some((serde_json::from_slice(reader.bytes().ok()?).ok()?, reader.rest().to_vec()))
        }))
    }

    pub(super) fn write(&self, name: &str, document: &impl Serialize, rest: &[u8]) -> Result<(), Failure> {
        let (path, mut plain) = (self.path(name), Vec::new());
        put_bytes(&mut plain, &serde_json::to_vec(document).attempt(|| WRITE_FAILED)?);
        plain.extend_from_slice(rest);
        let stored = self.host.wrap_in_place(path.as_bytes(), plain, self.context.machine.entropy.as_ref());
        durable_replace(self.context.folder.disk(), &path, &stored.attempt(|| WRITE_FAILED)?).attempt(|| WRITE_FAILED)
    }

    const fn head(&self, base: &Base, until: Option<WallTime>) -> SegmentHead {
        SegmentHead {
            source: self.source,
            base: base.snapshot,
            base_sequence: base.sequence,
            number: 1,
            previous: None,
            until,
        }
    }

    /// Encrypts journal entries as a segment. Reads the keyring on every call, so that a new key applies at once.
    fn encrypt(
        &self,
        head: &SegmentHead,
        part: &[u8],
        policy: &BackupPolicy,
        host: Option<&HostKey>,
    ) -> Result<SealedSegment, Failure> {
        let (what, missing) = ("the agent can't encrypt the journal", || FolderError::NoKeyring { id: self.source });
        let keyring =
            self.context.folder.keyring(self.source).and_then(|it| it.ok_or_else(missing)).attempt(|| what)?;
        let epoch = keyring.newest_epoch().ok_or_else(missing).attempt(|| what)?;
        let keys = SegmentKeys {
            scope: self.context.scope(&keyring, Some(policy)),
            recipient: host.map_or(Recipient::Epoch(epoch), Recipient::Host),
            signing_key: &self.signer,
            entropy: self.context.machine.entropy.as_ref(),
        };
        head.seal(part, &keys).map_err(|error| Failure::because(error.code(), what, error))
    }

    fn part_path(&self, base: &Base, number: u64) -> String {
        AgentFolder::journal_part(self.source, base.sequence, number)
    }

    fn path(&self, name: &str) -> String {
        format!("{}/{name}", AgentFolder::journal_of(self.source))
    }
}
