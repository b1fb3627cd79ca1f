//! A subtree as the target of restores.

use ldap3::controls::{ManageDsaIt, RawControl};
use strongroom_api::Side;
use strongroom_api::document::{Document, Key, field};
use strongroom_api::store::{DocumentVisitor, FullRestore, Rejections, RestoreKind, Service, Store, Write};
use strongroom_connector::source::{Finding, SourceError, SourceMetadata};
use strongroom_core::error::Code;
use strongroom_core::record::ClassSchema;

use crate::directory::{ALL, Directory, Search};
use crate::dn::{is_within, normalised};
use crate::endpoint::Endpoint;
use crate::entries::{self, DN, Layout, PATH};
use crate::notes::Notes;
use crate::openldap::Writer;
use crate::subtree::Subtree;
use crate::{ENGINE, active_directory, review};

impl Service for Endpoint {
    fn place(&self) -> String {
        format!("{}/{}", self.server, normalised(&self.base))
    }

    fn connect(&self) -> Result<Box<dyn Store>, SourceError> {
        let mut subtree = Subtree::connect(self, Side::Target)?;
        let server = if subtree.is_active_directory() {
            Server::ActiveDirectory(Notes::default())
        } else {
            Server::OpenLdap(Writer::new(&mut subtree.directory)?)
        };
        Ok(Box::new(EntryStore { subtree, server }))
    }
}

impl FullRestore for Endpoint {
    fn engine(&self) -> &'static str {
        ENGINE
    }

    fn contents(&self, snapshot: &SourceMetadata) -> Result<Option<String>, SourceError> {
        if normalised(&snapshot.database) != normalised(&self.base) {
            let error =
                SourceError::engine(Code::Usage, self.place(), format!("the snapshot is of {}", snapshot.database));
            return Err(error.advise("Entries keep their DNs: give the snapshot's base DN in the URL."));
        }
        let (mut count, controls) = (0_u64, [RawControl::from(ManageDsaIt)]);
        let search = Search { controls: &controls, ..Search::subtree(&self.base, ALL, &["1.1"]) };
        Directory::connect(self, Side::Target)?.search(search, &mut |_, _| {
            count += 1;
            Ok(())
        })?;
        // A new directory often has its base entry already.
        Ok((count > 1).then(|| format!("{count} entries")))
    }
}

enum Server {
    OpenLdap(Writer),
    ActiveDirectory(Notes),
}

struct EntryStore {
    subtree: Subtree,
    server: Server,
}

impl Store for EntryStore {
    fn describe(&mut self, class: &str, beside: Option<&ClassSchema>) -> Result<Option<ClassSchema>, SourceError> {
        if class != entries::CLASS {
            return Ok(None);
        }
        let layout = self.subtree.layout();
        let schema = beside.cloned().unwrap_or_else(|| layout.schema(false, None));
        let (expected, found) = (Layout::of(&schema).key(), layout.key());
        if expected != found {
            let message = format!("the snapshot identifies entries by {expected}, and this server by {found}");
            let error = SourceError::engine(Code::Usage, self.subtree.directory.endpoint.place(), message);
            return Err(
                error.advise("Restore Active Directory into its own domain, and other directories into OpenLDAP.")
            );
        }
        Ok(Some(schema))
    }

    fn get(&mut self, schema: &ClassSchema, keys: &[Key]) -> Result<Vec<Document>, SourceError> {
        self.subtree.by_keys(schema, &keys.concat())
    }

    fn unique_column(&self) -> Option<&'static str> {
        Some(PATH)
    }

    fn get_by(&mut self, schema: &ClassSchema, column: &str, values: &[String]) -> Result<Vec<Document>, SourceError> {
        if entries::COLUMNS.contains(&column) {
            self.subtree.by_attribute(schema, column, values)
        } else {
            self.subtree.by_dns(schema, values)
        }
    }

    fn can_get_by(&self, column: &str, _: &str) -> bool {
        entries::COLUMNS.contains(&column)
    }

    fn scan(&mut self, schema: &ClassSchema, visit: &mut DocumentVisitor<'_>) -> Result<(), SourceError> {
        self.subtree.documents(schema, ALL, visit)
    }

    fn write(&mut self, schema: &ClassSchema, writes: &[Write]) -> Result<Rejections, SourceError> {
        // Children are deleted before their parents, and created after them. A parent's DN is the shorter one.
        let mut ordered: Vec<(usize, &Write)> = writes.iter().enumerate().collect();
        ordered.sort_by_key(|(_, write)| {
            let length = field(write.document(), PATH).len();
            if let Write::Delete(_) = write { (0, usize::MAX - length) } else { (1, length) }
        });
        let base = normalised(&self.subtree.directory.endpoint.base);
        let (mut rejections, mut created) = (Vec::new(), Vec::new());
        for (at, write) in ordered {
            let dn = field(write.document(), DN);
            let refused = match &mut self.server {
                _ if !is_within(field(write.document(), PATH), &base) => Some(format!("it is not below {base}")),
                Server::OpenLdap(state) => state.write(&mut self.subtree, Layout::of(schema), write)?,
                Server::ActiveDirectory(notes) => {
                    active_directory::write::write(&mut self.subtree, schema, write, notes)?
                }
            };
            created.extend((refused.is_none() && matches!(write, Write::Create(_))).then_some(dn));
            rejections.extend(refused.map(|why| (at, format!("{dn}: {why}"))));
        }
        if let Server::OpenLdap(state) = &mut self.server {
            state.created(&mut self.subtree.directory, &created)?;
        }
        Ok(rejections)
    }

    /// A server maintains `memberOf` only for members that exist when the group is written.
    fn deferred(&self) -> Option<fn(&Document) -> bool> {
        Some(entries::has_members)
    }

    fn differing(&mut self, _: &ClassSchema, wanted: &Document, found: &Document) -> Result<Vec<String>, SourceError> {
        let moved = (wanted.get(PATH) != found.get(PATH)).then(|| DN.to_owned());
        let changes = match &mut self.server {
            Server::OpenLdap(state) => state.changes(wanted, found),
            Server::ActiveDirectory(_) => active_directory::write::changes(wanted, found),
        };
        Ok(moved.into_iter().chain(changes.into_keys()).collect())
    }

    fn needs_review(&self, _: &str) -> bool {
        true
    }

    fn review(&mut self, schema: &ClassSchema, writes: &[Write], kind: RestoreKind) -> Result<(), SourceError> {
        let directory = &mut self.subtree.directory;
        match &mut self.server {
            Server::OpenLdap(state) => {
                review::openldap(state, Layout::of(schema), writes, kind);
                match kind {
                    RestoreKind::Partial => review::memberships(directory, writes, &mut state.notes),
                    RestoreKind::Replace => review::namesakes(directory, writes, &mut state.notes),
                    RestoreKind::IntoEmpty => Ok(()),
                }
            }
            Server::ActiveDirectory(notes) => review::active_directory(directory, writes, kind, notes),
        }
    }

    fn finish(&mut self) -> Result<Vec<Finding>, SourceError> {
        match &mut self.server {
            Server::OpenLdap(state) => state.refresh_groups(&mut self.subtree.directory).map(|()| state.notes.take()),
            Server::ActiveDirectory(notes) => Ok(notes.take()),
        }
    }
}
