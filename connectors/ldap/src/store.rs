//! Restores entries. The Relax Rules control lets a login with `manage` access set their `entryUUID`.

use std::collections::{BTreeSet, HashSet};

use ldap3::controls::RelaxRules;
use ldap3::{LdapResult, Mod, ldap_escape};
use strongroom_api::Side;
use strongroom_api::document::{Document, Key, field};
use strongroom_api::store::{DocumentVisitor, FullRestore, Rejections, Service, Store, Write};
use strongroom_connector::source::{SourceError, SourceMetadata};
use strongroom_core::error::Code;
use strongroom_core::record::ClassSchema;

use crate::ENGINE;
use crate::directory::{ALL, ALREADY_EXISTS, Directory, NO_SUCH_OBJECT, refusal};
use crate::endpoint::Endpoint;
use crate::entries::{self, Attributes, DN, PATH, REQUESTED, UUID, attributes, normalised, split};

impl Service for Endpoint {
    fn place(&self) -> String {
        format!("{}/{}", self.server, normalised(&self.base))
    }

    fn connect(&self) -> Result<Box<dyn Store>, SourceError> {
        Ok(Box::new(Directory::connect(self, Side::Target)?))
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
        let mut count = 0_u64;
        Directory::connect(self, Side::Target)?.search(ALL, &["1.1"], &mut |_| {
            count += 1;
            Ok(())
        })?;
        // A new directory often has its base entry already.
        Ok((count > 1).then(|| format!("{count} entries")))
    }
}

impl Directory {
    /// Visits the entries that match; there are none if the base does not exist yet.
    fn documents(
        &mut self,
        schema: &ClassSchema,
        filter: &str,
        visit: &mut DocumentVisitor<'_>,
    ) -> Result<(), SourceError> {
        let base = self.endpoint.base.clone();
        let result = self.search(filter, &REQUESTED, &mut |entry| visit(entries::to_document(schema, &base, entry)))?;
        if [0, NO_SUCH_OBJECT].contains(&result.rc) { Ok(()) } else { Err(self.search_failed(&result)) }
    }

    fn with_values(
        &mut self,
        schema: &ClassSchema,
        attribute: &str,
        values: &[String],
    ) -> Result<Vec<Document>, SourceError> {
        let alternatives: Vec<String> =
            values.iter().map(|value| format!("({attribute}={})", ldap_escape(value))).collect();
        let mut found = Vec::new();
        self.documents(schema, &format!("(|{})", alternatives.concat()), &mut |document| {
            found.push(document);
            Ok(())
        })?;
        Ok(found)
    }

    fn create(&mut self, wanted: &Document) -> Result<LdapResult, SourceError> {
        let (dn, mut all) = (field(wanted, DN), attributes(wanted));
        all.insert(UUID.to_owned(), BTreeSet::from([field(wanted, UUID).as_bytes().to_vec()]));
        let list = all.iter().map(|(name, values)| (name.as_bytes(), as_set(values))).collect();
        let added = self.call(|connection| connection.with_controls(RelaxRules).add(dn, list))?;
        if added.rc != ALREADY_EXISTS {
            return Ok(added);
        }
        // Another entry has the DN. Its owner's password must not open the restored entry, unless the restore needs it.
        let is_login = self.endpoint.bind_dn.as_deref().is_some_and(|login| normalised(login) == normalised(dn));
        let other = self.with_values(&entries::schema(!is_login, None), "entryDN", &[dn.to_owned()])?;
        all.extend(other.iter().flat_map(|other| changed(wanted, other)));
        self.call(|connection| connection.with_controls(RelaxRules).modify(dn, replacements(&all)))
    }

    fn update(&mut self, wanted: &Document, found: &Document) -> Result<LdapResult, SourceError> {
        let (dn, old_dn, changes) = (field(wanted, DN), field(found, DN), changed(wanted, found));
        if dn != old_dn {
            let (name, parent) = split(dn);
            let moved = self.call(|connection| connection.modifydn(old_dn, name, true, Some(parent)))?;
            if moved.rc != 0 || changes.is_empty() {
                return Ok(moved);
            }
        }
        self.call(|connection| connection.modify(dn, replacements(&changes)))
    }
}

/// The attributes that differ, with their wanted values; no values for one that should go.
fn changed(wanted: &Document, found: &Document) -> Attributes {
    let (wanted, found) = (attributes(wanted), attributes(found));
    let names = wanted.keys().chain(found.keys()).filter(|name| wanted.get(*name) != found.get(*name));
    names.map(|name| (name.clone(), wanted.get(name).cloned().unwrap_or_default())).collect()
}

fn as_set(values: &BTreeSet<Vec<u8>>) -> HashSet<&[u8]> {
    values.iter().map(Vec::as_slice).collect()
}

fn replacements(attributes: &Attributes) -> Vec<Mod<&[u8]>> {
    attributes.iter().map(|(name, values)| Mod::Replace(name.as_bytes(), as_set(values))).collect()
}

impl Store for Directory {
    fn describe(&mut self, class: &str, beside: Option<&ClassSchema>) -> Result<Option<ClassSchema>, SourceError> {
        Ok((class == entries::CLASS).then(|| beside.cloned().unwrap_or_else(|| entries::schema(false, None))))
    }

    fn get(&mut self, schema: &ClassSchema, keys: &[Key]) -> Result<Vec<Document>, SourceError> {
        self.with_values(schema, UUID, &keys.concat())
    }

    fn unique_column(&self) -> Option<&'static str> {
        Some(PATH)
    }

    fn get_by(&mut self, schema: &ClassSchema, _: &str, values: &[String]) -> Result<Vec<Document>, SourceError> {
        self.with_values(schema, "entryDN", values)
    }

    fn scan(&mut self, schema: &ClassSchema, visit: &mut DocumentVisitor<'_>) -> Result<(), SourceError> {
        self.documents(schema, ALL, visit)
    }

    fn write(&mut self, _: &ClassSchema, writes: &[Write]) -> Result<Rejections, SourceError> {
        // Children are deleted before their parents, and created after them. A parent's DN is the shorter one.
        let mut ordered: Vec<(usize, &Write)> = writes.iter().enumerate().collect();
        ordered.sort_by_key(|(_, write)| {
            let length = field(write.document(), PATH).len();
            if let Write::Delete(_) = write { (0, usize::MAX - length) } else { (1, length) }
        });
        let (base, mut rejections) = (normalised(&self.endpoint.base), Vec::new());
        for (at, write) in ordered {
            let path = field(write.document(), PATH);
            if path != base && !path.ends_with(&format!(",{base}")) {
                rejections.push((at, format!("it is not below {base}")));
                continue;
            }
            let result = match write {
                Write::Create(wanted) => self.create(wanted)?,
                Write::Update { wanted, found } => self.update(wanted, found)?,
                Write::Delete(found) => self.call(|connection| connection.delete(field(found, DN)))?,
            };
            rejections.extend(refusal(&result).map(|why| (at, format!("{}: {why}", field(write.document(), DN)))));
        }
        Ok(rejections)
    }

    /// A server maintains `memberOf` only for members that exist when the group is written.
    fn deferred(&self) -> Option<fn(&Document) -> bool> {
        Some(entries::has_members)
    }

    fn differing(&mut self, _: &ClassSchema, wanted: &Document, found: &Document) -> Result<Vec<String>, SourceError> {
        let moved = (wanted.get(PATH) != found.get(PATH)).then(|| DN.to_owned());
        Ok(moved.into_iter().chain(changed(wanted, found).into_keys()).collect())
    }
}
