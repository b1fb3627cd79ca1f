//! Has the agent capture loaded dumps, in the order of their dates.

use std::collections::VecDeque;

use strongroom_agent_state::imports::{DumpEntry, StagedDump};
use strongroom_core::error::Code;
use strongroom_core::time::WallTime;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;
use strongroom_retention::rules::Entry;

use super::ImportRequest;
use super::destination::Destination;
use super::sandbox::Place;
use crate::installation::agents::{BackupReport, BackupRequest};
use crate::installation::client::new_run;

pub(super) struct Store<'a, 'p> {
    place: &'p Place<'a>,
    request: &'a ImportRequest<'a>,
    destination: Destination<'a>,
    /// The snapshots that must still be stored again; `None` until the first dump has determined them.
    copies: Option<VecDeque<Entry>>,
}

impl<'a, 'p> Store<'a, 'p> {
    pub(super) const fn new(
        place: &'p Place<'a>,
        request: &'a ImportRequest<'a>,
        destination: Destination<'a>,
    ) -> Self {
        Self { place, request, destination, copies: None }
    }

    /// Stores a dump that is newer than the previous one of this import.
    pub(super) fn add(&mut self, digest: String, staged: StagedDump) -> Result<BackupReport, Failure> {
        self.copy_before(Some(staged.taken))?;
        self.capture(digest, staged)
    }

    /// Stores the remaining later dumps again, and forgets their earlier snapshots.
    pub(super) fn finish(mut self) -> Result<(), Failure> {
        self.copy_before(None)?;
        let mut destination = Destination::find(self.place.client, self.request)?;
        let replaced = destination.reordering(None)?.replaced;
        if replaced.iter().any(|(old, new)| old.is_protected && !new.is_protected) {
            let what = "the snapshots that were stored again are not protected yet, so their predecessors remain";
            return Err(Failure::new(Code::NotProtected, what).advise("Run the same command again when they are."));
        }
        let mut sequences: Vec<u64> = replaced.iter().map(|(old, _)| old.sequence).collect();
        sequences.sort_unstable();
        destination.plan_to_forget(&sequences, false)?.map_or(Ok(()), |mut plan| plan.apply(self.place.client))
    }

    fn copy_before(&mut self, end: Option<WallTime>) -> Result<(), Failure> {
        let mut copies = match self.copies.take() {
            Some(copies) => copies,
            None => self.destination.reordering(end)?.copies.into(),
        };
        while let Some(entry) = copies.pop_front_if(|it| end.is_none_or(|end| it.taken < end)) {
            self.place.client.observer.remark(&format!("Storing the dump of {} again.", text::time(entry.taken)));
            let digest = self.destination.dump_of(&entry).map_or_default(|it| it.digest.clone());
            let (mut scratch, staged) = self.place.restore(&entry)?;
            self.capture(digest, staged)?;
            scratch.remove().attempt(|| "can't remove the sandbox")?;
        }
        self.copies = Some(copies);
        Ok(())
    }

    fn capture(&mut self, digest: String, staged: StagedDump) -> Result<BackupReport, Failure> {
        let (client, source) = (self.place.client, self.request.source);
        let (id, agents) = (self.destination.register()?, &client.installation().agents);
        let Destination { folder, imports, next_sequence, .. } = &mut self.destination;
        let what = || format!("can't save the imports of {source}");
        agents.wait_until_idle(client, source)?;
        imports.dumps.push(DumpEntry { sequence: *next_sequence, digest, taken: staged.taken });
        imports.staged = Some(staged);
        folder.set_imports(id, Some(imports)).attempt(what)?;
        let backup = agents.backup(client, &BackupRequest { source, ..BackupRequest::default() }, new_run(client)?);
        imports.staged = None;
        let saved = folder.set_imports(id, Some(imports)).attempt(what);
        let backup = backup?;
        *next_sequence = backup.totals.sequence + 1;
        saved.map(|()| backup)
    }
}
