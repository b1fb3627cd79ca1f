//! Loads a dump, or an earlier snapshot of one, into a sandbox that this host's agent can reach.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use strongroom_agent_state::folder::AgentFolder;
use strongroom_agent_state::imports::{FILE_KEY, StagedDump};
use strongroom_connector::caveat::Caveat;
use strongroom_connector::dump::survey::OTHER_DATABASES;
use strongroom_connector::dump::{DumpFile, DumpHeader, DumpLoader};
use strongroom_connector::sandbox::{SandboxRequest, Sandboxes, Scratch};
use strongroom_connector::source::SourceMetadata;
use strongroom_connector::target::{OnDifference, RestoreOptions};
use strongroom_core::entropy::random_array;
use strongroom_core::error::Code;
use strongroom_core::time::WallTime;
use strongroom_model::failure::{Attempt as _, ErrorDetails, Failure};
use strongroom_model::text;
use strongroom_retention::rules::Entry;

use crate::Client;
use crate::read::reader::SelectedSnapshot;
use crate::restore::Destination;
use crate::restore::full::{FullRequest, FullRestore};

/// Where sandboxes are created.
pub(super) struct Place<'a> {
    pub(super) client: &'a Client,
    pub(super) agent: AgentFolder,
    pub(super) parent: Option<&'a Path>,
}

impl Place<'_> {
    /// Starts a server, which lasts as long as the returned directory.
    fn start(
        &self,
        engine: &dyn Sandboxes,
        metadata: &SourceMetadata,
        what: &str,
    ) -> Result<(Scratch, String), Failure> {
        let (Self { client, agent, parent }, what) = (self, || what);
        // An agent that runs as a service has its own user, and a private /tmp.
        let service = Some(agent.path().metadata().attempt(what)?).filter(|it| it.uid() != 0 && client.has_scheduler());
        let default = if service.is_some() { agent.path().to_owned() } else { std::env::temp_dir() };
        let token = hex::encode(random_array::<4>(client.entropy.as_ref()).attempt(what)?);
        let advise =
            |it: Failure| it.advise("Give --sandbox-dir a short path with free space that every user can reach.");
        let mut scratch = Scratch::create(parent.unwrap_or(&default), &token).attempt(what).map_err(advise)?;
        if let Some(owner) = service {
            scratch.set_owner(owner.uid(), owner.gid());
        }
        let url = engine.start_volatile(&SandboxRequest { metadata, programs: None }, &mut scratch);
        Ok((scratch, url.attempt(what).map_err(advise)?))
    }

    /// Restores and verifies the snapshot of a dump, so that it can be stored again.
    pub(super) fn restore(&self, entry: &Entry) -> Result<(Scratch, StagedDump), Failure> {
        let (client, what) = (self.client, format!("can't store snapshot {} again", text::short(entry.snapshot)));
        let selected = SelectedSnapshot::open(client, &entry.snapshot.to_string())?;
        let metadata = selected.metadata()?;
        let engine = client.connectors.for_engine(&selected.snapshot.body.engine).and_then(|it| it.sandboxes());
        let (scratch, url) =
            self.start(engine.ok_or_else(|| Failure::new(Code::Internal, &what))?, &metadata, &what)?;
        let (password_file, password, role, environment) = Default::default();
        let to = Destination { url: &url, password_file, password, role, environment, may_cross_environments: false };
        let options = RestoreOptions { on_difference: OnDifference::Accept, ..RestoreOptions::default() };
        let request =
            FullRequest { to, replace: false, loaders: None, options, masking: None, ignores_app_version: true };
        let (outcome, _) = FullRestore::prepare(client, selected, request)?.rehearse()?;
        if !outcome.published || !outcome.verdict.has_all_rows() {
            let next = format!("List the differences: strongroom query {} 'SELECT 1'", text::short(entry.snapshot));
            return Err(Failure::new(Code::VerdictFailed, what).advise(next));
        }
        let SourceMetadata { mut position, mut findings, .. } = metadata;
        findings.extend(outcome.verdict.differences.iter().map(|it| Caveat::Adapted.finding(&it.object, it.summary())));
        Ok((
            scratch,
            StagedDump { url, file: position.remove(FILE_KEY).unwrap_or_default(), taken: entry.taken, findings },
        ))
    }
}

/// A dump for which this host has a server.
pub(super) struct Dump<'a> {
    pub(super) path: &'a Path,
    pub(super) file: DumpFile,
    pub(super) header: DumpHeader,
    pub(super) engine: &'static str,
    pub(super) loader: &'a dyn DumpLoader,
    sandboxes: &'a dyn Sandboxes,
}

impl<'a> Dump<'a> {
    /// `expected` is the source's engine, once that is known. If neither it nor the text decides, the servers do.
    pub(super) fn read(
        place: &Place<'a>,
        path: &'a Path,
        database: Option<&str>,
        expected: Option<&str>,
    ) -> Result<Self, Failure> {
        let what = || format!("can't import {}", path.display());
        let file = DumpFile::of_database(path, database).attempt(what)?;
        let connectors = place.client.connectors.all();
        let mut engines: Vec<_> =
            connectors.filter_map(|it| Some((it.engine(), it.dump_loader()?, it.sandboxes()?))).collect();
        // A later sign may be a name or a comment in the database itself.
        let first_sign = engines.iter().filter_map(|(_, loader, _)| loader.first_sign(&file)).min();
        engines.retain(|(_, loader, _)| loader.first_sign(&file) == first_sign);
        if engines.iter().any(|(engine, ..)| Some(*engine) == expected) {
            engines.retain(|(engine, ..)| Some(*engine) == expected);
        }
        let (needs_trial, mut refusals) = (engines.len() > 1, Vec::new());
        for (engine, loader, sandboxes) in engines {
            let read = || {
                let header = loader.inspect(&file).attempt(what)?;
                let server = sandboxes.describe(&SandboxRequest { metadata: &header.metadata, programs: None });
                let install = "Install that server's package, or add its bin directory to PATH.";
                server.attempt(what).map_err(|it| it.advise(install))?;
                let dump = Self { path, file: file.clone(), header, engine, loader, sandboxes };
                needs_trial.then(|| dump.load(place, WallTime(0))).transpose()?;
                Ok::<_, Failure>(dump)
            };
            match read() {
                Ok(dump) => return Ok(dump),
                Err(failure) => refusals.push((engine, failure)),
            }
        }
        refusals.dedup_by_key(|(_, failure)| failure.causes());
        let causes: Vec<String> = refusals.iter().map(|(engine, it)| format!("as {engine}: {}", it.causes())).collect();
        Err(match refusals.pop() {
            Some((_, only)) if refusals.is_empty() => only,
            _ => Failure::relayed(Code::DumpUnusable, &what(), ErrorDetails { causes, next: None }),
        })
    }

    /// What identifies its contents. The databases of one file differ.
    pub(super) fn digest(&self) -> String {
        let has_others = self.header.metadata.findings.iter().any(|it| it.subject == OTHER_DATABASES);
        let database = self.file.database().filter(|_| has_others).map_or_default(|it| format!("/{it}"));
        format!("{}{database}", self.file.digest)
    }

    /// The sandbox lasts as long as the returned directory.
    pub(super) fn load(&self, place: &Place<'_>, taken: WallTime) -> Result<(Scratch, StagedDump), Failure> {
        let what = format!("can't import {}", self.path.display());
        let (scratch, url) = place.start(self.sandboxes, &self.header.metadata, &what)?;
        let loaded = self.loader.load(&self.file, &self.header, &url).attempt(|| what)?;
        let findings = [self.file.findings(), self.header.metadata.findings.clone(), loaded.findings].concat();
        let file = self.path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        Ok((scratch, StagedDump { url: loaded.url, file, taken, findings }))
    }
}
