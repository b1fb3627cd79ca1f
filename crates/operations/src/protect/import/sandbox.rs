//! Recognises a dump, and loads it into a sandbox that this host's agent can reach.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use strongroom_agent_state::folder::AgentFolder;
use strongroom_connector::dump::{DumpFile, DumpHeader, DumpLoader, LoadedDump, unusable};
use strongroom_connector::sandbox::{SandboxRequest, Sandboxes, Scratch};
use strongroom_core::entropy::random_array;
use strongroom_model::failure::{Attempt as _, Failure};

use crate::Client;

/// A complete dump for which this host has a server.
pub(super) struct Dump<'a> {
    pub(super) path: &'a Path,
    pub(super) file: DumpFile,
    pub(super) header: DumpHeader,
    pub(super) engine: &'static str,
    pub(super) loader: &'a dyn DumpLoader,
    sandboxes: &'a dyn Sandboxes,
}

impl<'a> Dump<'a> {
    pub(super) fn read(client: &'a Client, path: &'a Path) -> Result<Self, Failure> {
        let what = || format!("can't import {}", path.display());
        let file = DumpFile::open(path).attempt(what)?;
        let mut engines =
            client.connectors.all().filter_map(|it| Some((it.engine(), it.dump_loader()?, it.sandboxes()?)));
        let found = engines.find(|(_, loader, _)| loader.recognises(&file)).ok_or_else(|| {
            unusable("it lacks the header that pg_dump, mysqldump and mariadb-dump write").advise(
                "Unpack or decrypt it, unless it is compressed with gzip, zstd, xz, bzip2 or lz4. Load any other SQL, \
                 such as that of --compact, into a test server and dump it again.",
            )
        });
        let (engine, loader, sandboxes) = found.attempt(what)?;
        let header = loader.inspect(&file).attempt(what)?;
        let server = sandboxes.describe(&SandboxRequest { metadata: &header.metadata, programs: None }).attempt(what);
        server.map_err(|it| it.advise("Install that server's package, or add its bin directory to PATH."))?;
        Ok(Self { path, file, header, engine, loader, sandboxes })
    }

    /// The sandbox lasts as long as the returned directory.
    pub(super) fn load(
        &self,
        client: &Client,
        agent: &AgentFolder,
        parent: Option<&Path>,
    ) -> Result<(Scratch, LoadedDump), Failure> {
        let what = || format!("can't import {}", self.path.display());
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
        let request = SandboxRequest { metadata: &self.header.metadata, programs: None };
        let url = self.sandboxes.start(&request, &mut scratch).attempt(what).map_err(advise)?;
        let loaded = self.loader.load(&self.file, &self.header, &url).attempt(what)?;
        Ok((scratch, loaded))
    }
}
