//! Views of records for browsing: one record with its history and references, and recently deleted records.

pub mod deleted;
#[doc(hidden)]
pub mod deleted_roots;
pub mod details;
pub mod listing;
#[doc(hidden)]
pub mod outline;

pub use deleted::Deleted;
use strongroom_backup::snapshot::integrity::snapshot_graph;
use strongroom_backup::snapshot::names::{NameColumns, column_text};
use strongroom_backup::snapshot::profile::profile_of;
use strongroom_backup::snapshot::view::{ClassView, ViewError};
use strongroom_connector::key_text::key_text;
use strongroom_core::error::Code;
use strongroom_core::graph::{Target, Tuple};
use strongroom_core::id::SnapshotId;
use strongroom_core::profile::Profile;
use strongroom_core::time::WallTime;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_repository::store::DepotStore;

use crate::Client;
use crate::read::find::{self, FindRequest, Record};
use crate::read::reader::SelectedSnapshot;
pub use crate::read::vocabulary::Named;
use crate::read::vocabulary::View;

/// The most records that are listed for one reference.
const LINKS_MAX: usize = 12;

/// One reference from or to a record.
#[derive(Clone, Debug)]
pub struct Link {
    /// The referring columns.
    pub columns: String,
    /// The class at the other end.
    pub class: String,
    /// The first records at the other end; empty if the reference is broken.
    pub records: Vec<Named>,
    /// The number of all of them.
    pub total: u64,
}

/// One record in one snapshot.
pub struct RecordView {
    /// The snapshot.
    pub snapshot: SnapshotId,
    /// When it was taken.
    pub taken: WallTime,
    /// The record's fields and history.
    pub record: Record,
    /// Its name.
    pub name: Option<String>,
    /// What it refers to.
    pub references: Vec<Link>,
    /// What refers to it, if that was requested.
    pub referrers: Option<Vec<Link>>,
}

/// Opens the key that decrypts snapshots, asking for its passphrase now. Fails if there is none.
pub fn open_key(client: &Client) -> Result<(), Failure> {
    let path = client.key_path().ok_or_else(|| Failure::new(Code::WrongKey, "no key was given"))?;
    client.open_key(&path, &format!("can't open the key {}", path.display())).map(drop)
}

fn named(class: &ClassView<'_, DepotStore>, names: &NameColumns, record: &[u8]) -> Result<Named, ViewError> {
    Ok(Named { class: class.name().to_owned(), key: key_text(class.schema(), record)?, name: names.name(record) })
}

/// Looks up `CLASS:KEY` in the open `snapshot`. Finding the records that refer to it reads their classes in full, so that
/// is optional.
pub fn record(
    client: &Client,
    selected: &SelectedSnapshot,
    snapshot: &str,
    selector: &str,
    with_referrers: bool,
) -> Result<RecordView, Failure> {
    let (reader, opened) = (&selected.reader, &selected.snapshot);
    let request = FindRequest { snapshot, records: &[selector.to_owned()], history: true, cold: false };
    let missing = || Failure::new(Code::NotFound, format!("no record matches {selector}")).advise(find::NOT_FOUND);
    let record = find::find_in(client, reader, &request)?.records.into_iter().next().ok_or_else(missing)?;
    let (view, head, what) =
        (opened.view()?, opened.manifest.head(), || format!("can't follow the references of {selector}"));
    let (class, profile) = (view.class(&record.class).attempt(what)?, profile_of(&view).attempt(what)?);
    let found = find::lookup(&class, &mut class.reader(), &record.key).attempt(what)?;
    let mut result = RecordView {
        snapshot: head.snapshot,
        taken: head.started,
        record,
        name: None,
        references: Vec::new(),
        referrers: None,
    };
    let Some(bytes) = found.map(|it| it.record) else { return Ok(result) };
    result.name = NameColumns::new(class.schema(), profile.as_ref()).name(&bytes);
    let graph = snapshot_graph(&view, &profile.as_ref().map_or_default(|it| it.references.clone())).attempt(what)?;
    let large = class.large_values(&bytes).attempt(what)?;
    for reference in graph.references(class.name(), &bytes, &large).map_err(ViewError::from).attempt(what)? {
        let columns = column_names(&class, &reference.columns);
        result.references.extend(follow(&view, profile.as_ref(), &reference.target, columns).attempt(what)?);
    }
    if with_referrers {
        let mut links = Vec::new();
        for incoming in graph.incoming(class.name(), &bytes).map_err(ViewError::from).attempt(what)? {
            let referring = view.class(&incoming.class).attempt(what)?;
            let columns = column_names(&referring, &incoming.values.columns);
            links.push(holding(&referring, profile.as_ref(), &incoming.values, columns).attempt(what)?);
        }
        result.referrers = Some(links.into_iter().filter(|link| link.total > 0).collect());
    }
    Ok(result)
}

fn column_names(class: &ClassView<'_, DepotStore>, columns: &[strongroom_core::record::ColumnId]) -> String {
    columns.iter().filter_map(|id| class.schema().column(*id)).map(|it| it.name.as_str()).collect::<Vec<_>>().join(", ")
}

/// The other end of a reference; `None` if its class is not in the snapshot.
fn follow(
    view: &View<'_>,
    profile: Option<&Profile>,
    target: &Target,
    columns: String,
) -> Result<Option<Link>, ViewError> {
    let (classes, key): (Vec<_>, _) = match target {
        Target::Record(name) => (view.class(&name.class).into_iter().collect(), &name.key),
        Target::AnyClass(key) => (view.classes().collect(), key),
        Target::Unique { class, values } => {
            return view.class(class).ok().map(|class| holding(&class, profile, values, columns)).transpose();
        }
        Target::NoClass { .. } | Target::Half => return Ok(None),
    };
    for class in &classes {
        if let Some(found) = class.find(&mut class.reader(), key)? {
            let records = vec![named(class, &NameColumns::new(class.schema(), profile), &found.record)?];
            return Ok(Some(Link { columns, class: class.name().to_owned(), records, total: 1 }));
        }
    }
    let class = if let [only] = classes.as_slice() { only.name() } else { "any class" };
    Ok((!classes.is_empty()).then(|| Link { columns, class: class.to_owned(), records: Vec::new(), total: 0 }))
}

/// The records of a class that have these values.
fn holding(
    class: &ClassView<'_, DepotStore>,
    profile: Option<&Profile>,
    values: &Tuple,
    columns: String,
) -> Result<Link, ViewError> {
    let wanted: Vec<_> = values
        .columns
        .iter()
        .filter_map(|id| class.schema().column(*id))
        .map(|it| (it, column_text(it, &values.cells)))
        .collect();
    let names = NameColumns::new(class.schema(), profile);
    let select = |record: &[u8]| {
        let is_match = wanted.iter().all(|(column, value)| value.is_some() && column_text(column, record) == *value);
        is_match.then(|| named(class, &names, record)).transpose()
    };
    let mut link = Link { columns, class: class.name().to_owned(), records: Vec::new(), total: 0 };
    class.scan(select, |found| {
        link.total += 1;
        link.records.extend((link.records.len() < LINKS_MAX).then_some(found));
    })?;
    Ok(link)
}
