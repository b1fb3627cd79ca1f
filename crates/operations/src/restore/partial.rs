//! Restores classes and records of a snapshot into a database that is in use.

mod compat;

use std::sync::Arc;

use strongroom_backup::repair::changeset::ChangeFilter;
use strongroom_backup::repair::partial::{Asked, AskedRecord, FromSnapshot, OnConflict, Policy, Undrop};
use strongroom_backup::snapshot::view::{SnapshotView, ViewError, parse_key};
use strongroom_core::error::Code;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;
use strongroom_repository::decryptor;
use strongroom_repository::store::DepotStore;

use super::adaptation::AdaptationRequest;
use super::aftermath::Aftermath;
use super::diagnosis::Diagnosis;
use super::later::Later;
use super::session::{self, Approve, ConflictRule, PartialReport};
use super::snapshot_run::SnapshotRun;
use super::{Destination, target_source};
use crate::Client;
use crate::read::change_filter::FilterRequest;
use crate::read::reader::SnapshotReader;
use crate::read::upload_route::UploadRoute;
use crate::read::{entities, record_names};
#[doc(hidden)]
pub use compat::{restore, restore_adapted};

/// The classes and records to restore.
#[expect(clippy::struct_excessive_bools, reason = "independent options")]
pub struct PartialRequest<'a> {
    /// The selector of a snapshot or a point.
    pub snapshot: &'a str,
    /// Whole classes.
    pub classes: &'a [String],
    /// Single records, each as `CLASS:KEY`, `CLASS:COLUMN=VALUE`, `CLASS:NAME` or the name of an entity.
    pub records: &'a [String],
    /// Also restore missing records that these refer to.
    pub with_references: bool,
    /// Also restore missing records that these own.
    pub with_owned: bool,
    /// Overwrite referenced records that differ.
    pub overwrite_references: bool,
    /// Delete records that the snapshot does not have: those of the classes or, without any, the parts of the records.
    pub delete_extra: bool,
    /// The database.
    pub to: Destination<'a>,
    /// What happens to records with conflicts.
    pub on_conflict: Option<ConflictRule>,
    /// Whether the caller only wants the plan. Then no lock is taken, and earlier restores are not settled.
    pub is_plan_only: bool,
}

impl PartialRequest<'_> {
    /// What a second person approves.
    fn details(&self) -> Vec<String> {
        let switches = [
            (self.with_references, "--with-references"),
            (self.with_owned, "--with-owned"),
            (self.overwrite_references, "--overwrite-references"),
            (self.delete_extra, "--delete-extra"),
        ];
        let mut details = self.classes.iter().map(|class| format!("--class {class}")).collect::<Vec<_>>();
        details.extend(self.records.iter().map(|record| format!("--record {record}")));
        details.extend(switches.into_iter().filter(|(is_on, _)| *is_on).map(|(_, option)| option.to_owned()));
        details.extend(self.on_conflict.map(|rule| format!("--on-conflict {rule:?}").to_lowercase()));
        details.extend(self.to.role.map(|role| format!("--role {role}")));
        details
    }
}

/// The options that limit a restore to some fields, or to records with some values.
#[derive(Clone, Copy, Debug, Default)]
pub struct Narrowing<'a> {
    /// Each as `[CLASS.]COLUMN[.MEMBER]`.
    pub fields: &'a [String],
    /// Each as `[CLASS.]COLUMN=VALUE`. A record matches by its value in the snapshot or in the target.
    pub conditions: &'a [String],
}

impl Narrowing<'_> {
    fn request<'a>(&'a self, classes: &'a [String]) -> FilterRequest<'a> {
        FilterRequest { classes, fields: self.fields, conditions: self.conditions, ..FilterRequest::default() }
    }

    /// Resolves the options, and adds the classes that only they name.
    fn resolve(self, view: &SnapshotView<'_, DepotStore>, asked: &mut Asked) -> Result<ChangeFilter, Failure> {
        if self.fields.is_empty() && self.conditions.is_empty() {
            return Ok(ChangeFilter::default());
        }
        let singles = asked.records.iter().map(|it| &it.class).chain(asked.parts.iter().map(|(class, _)| class));
        let named: Vec<String> = asked.classes.iter().chain(singles).cloned().collect();
        let filter = self.request(&named).resolve(&[view])?;
        asked.classes.retain(|class| filter.of(class).is_some());
        for (class, own) in filter.classes.iter().flatten().filter(|(class, _)| !named.contains(class)) {
            if !own.is_named {
                let failure = Failure::new(Code::Usage, "--field and --where need a class");
                return Err(failure.advise(format!("Add --class {}, or write CLASS.COLUMN.", text::quoted(class))));
            }
            asked.classes.push(class.clone());
        }
        Ok(filter)
    }
}

/// Restores classes and records. Returns `None` if the plan was not approved.
///
/// `adaptation` is for a target that is another version or instance of the application. `narrowing` selects some fields,
/// or the records that have some values.
pub fn restore_narrowed(
    client: &Client,
    options: &PartialRequest<'_>,
    adaptation: AdaptationRequest<'_>,
    narrowing: Narrowing<'_>,
    approve: Approve<'_>,
) -> Result<Option<PartialReport>, Failure> {
    let reader = SnapshotReader::open(options.snapshot, client)?;
    let head = reader.manifests().select(&crate::read::point::anchor(options.snapshot))?.head();
    restore_from(client, &reader, options, adaptation, narrowing, approve)
        .map_err(|failure| Diagnosis::of(client, &reader, head, &failure).advise(failure))
}

fn restore_from(
    client: &Client,
    reader: &SnapshotReader,
    options: &PartialRequest<'_>,
    adaptation: AdaptationRequest<'_>,
    narrowing: Narrowing<'_>,
    approve: Approve<'_>,
) -> Result<Option<PartialReport>, Failure> {
    let manifests = reader.manifests();
    let run = SnapshotRun::of(client, reader, reader.snapshot(client, options.snapshot)?, options.to)?;
    let head = run.snapshot.manifest.head();
    let classes = options.classes.iter().take(1).map(|class| ["--class", class.as_str()]);
    let selection = classes.chain(options.records.iter().map(|record| ["--record", record.as_str()]));
    UploadRoute::refuse(client, &run.snapshot, "restore", &selection.flatten().collect::<Vec<_>>())?;
    let view = run.snapshot.view()?;
    let newest = manifests.newest(head.source)?.filter(|newest| newest.head().snapshot != head.snapshot);
    let mut newest = newest.map(|it| reader.decryptor().snapshot(manifests, it)).transpose()?;
    if let Some(newest) = &mut newest {
        newest.heed(Arc::clone(&run.progress));
    }
    let newest = newest.as_ref().map(decryptor::OpenSnapshot::view).transpose()?;
    let mut asked = asked(options, &view)?;
    let filter = narrowing.resolve(&view, &mut asked)?;
    let (changed, blocked) = session::rules(options.on_conflict, OnConflict::Overwrite);
    let policy = Policy { changed, blocked, remake: true, overwrite_needed: options.overwrite_references };
    let rules = run.profile.as_ref().map_or_default(|profile| profile.references.clone());
    let later = Later { reader, head };
    let aftermath = Aftermath::read(client, reader, &run.snapshot, &asked, &options.to);
    let undrop = if adaptation.new_keys || asked.classes.is_empty() {
        None
    } else {
        let rules = run.profile.as_ref().map_or_default(|it| it.records.as_slice());
        let found = Undrop::find(&view, &asked.classes, &filter, rules, options.to.live(client)?.as_ref());
        session::advised(found, format!("can't plan the restore into {}", options.to.shown(client)?))?
    };
    let request = FromSnapshot::new(&view, newest.as_ref(), &rules, asked, policy);
    let request = request.and_then(|it| it.with_profile(run.profile.as_ref()));
    let request = request.attempt(|| "can't resolve the snapshot's references")?;
    let mut resolved = adaptation.resolve(&view)?;
    let targets = || target_source::find(client, &options.to, "").unwrap_or_default();
    resolved.is_same_instance = adaptation.new_keys && targets().iter().any(|it| it.id == head.source);
    let request =
        request.with_adaptation(resolved).with_later(&later).with_filter(filter).with_finding(run.suspicion());
    let request = request.with_finding(reader.journal_hint(client, &run.snapshot));
    let request = request.with_erasures(run.eraser.as_deref(), head.sequence);
    let request = request.with_default_policy(options.on_conflict.is_none());
    let request = aftermath.apply(request.with_undrop(undrop));
    let mut details = options.details();
    details.extend(adaptation.details().chain(narrowing.request(&[]).details()));
    run.run(&request, details, options.is_plan_only, approve)
}

fn asked(options: &PartialRequest<'_>, view: &SnapshotView<'_, DepotStore>) -> Result<Asked, Failure> {
    let mut asked = Asked {
        with_references: options.with_references,
        with_owned: options.with_owned || options.delete_extra && options.classes.is_empty(),
        delete_extra: options.delete_extra,
        ..Asked::default()
    };
    for name in options.classes {
        let class = record_names::class_failure(view.class(name))?;
        if !asked.classes.iter().any(|known| known == class.name()) {
            asked.classes.push(class.name().to_owned());
        }
    }
    let selected = options.records.iter().map(|wanted| crate::read::record_selector::resolve_one(view, wanted));
    for wanted in &selected.collect::<Result<Vec<_>, _>>()?.concat() {
        let (class, key) = record_names::split(view, wanted)?;
        let keys = parse_key(class.schema(), key).map_err(ViewError::from);
        let keys = keys.attempt(|| format!("{wanted} is not a valid record reference"))?;
        asked.records.push(AskedRecord { class: class.name().to_owned(), text: key.to_owned(), keys });
    }
    if asked.with_owned {
        asked.parts = entity_roots(view, &asked.records).attempt(|| "can't find the records of the entities")?;
    }
    Ok(asked)
}

/// The roots of the entities that some records stand for, by class and encoded key.
fn entity_roots(
    view: &SnapshotView<'_, DepotStore>,
    asked: &[AskedRecord],
) -> Result<Vec<(String, Vec<u8>)>, ViewError> {
    let records = asked.iter().filter_map(|it| entities::record(view, &it.class, &it.text).transpose());
    let roots = entities::of(view)?.roots_of(&records.collect::<Result<Vec<_>, _>>()?)?;
    Ok(roots.into_iter().map(|record| (record.class, record.key)).collect())
}
