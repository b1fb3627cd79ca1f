//! Restores classes and records of a snapshot into a database that is in use.

use std::sync::Arc;

use strongroom_backup::capture::Progress;
use strongroom_backup::masking::is_masked;
use strongroom_backup::partial::{Asked, AskedRecord, FromSnapshot, OnConflict, Policy};
use strongroom_backup::profile::{current_profile_of, rebuild_steps_of};
use strongroom_backup::view::{SnapshotView, ViewError, parse_key};
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_repository::decryptor;
use strongroom_repository::store::DepotStore;

use super::adaptation::AdaptationRequest;
use super::diagnosis::Diagnosis;
use super::environment::Crossing;
use super::later::Later;
use super::session::{self, Approve, ConflictRule, PartialReport, Run, Subject, Vault};
use super::versions::VersionComparison;
use super::{Destination, target_source};
use crate::access::approvals::LiveRestore;
use crate::reader::SnapshotReader;
use crate::{Client, entities, record_names};

/// The classes and records to restore.
#[expect(clippy::struct_excessive_bools, reason = "independent options")]
pub struct PartialRequest<'a> {
    /// The snapshot's selector.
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
    fn details(&self, target: &str) -> Vec<String> {
        let switches = [
            (self.with_references, "--with-references"),
            (self.with_owned, "--with-owned"),
            (self.overwrite_references, "--overwrite-references"),
            (self.delete_extra, "--delete-extra"),
        ];
        let mut details = vec![format!("write into {target}")];
        details.extend(self.classes.iter().map(|class| format!("--class {class}")));
        details.extend(self.records.iter().map(|record| format!("--record {record}")));
        details.extend(switches.into_iter().filter(|(is_on, _)| *is_on).map(|(_, option)| option.to_owned()));
        details.extend(self.on_conflict.map(|rule| format!("--on-conflict {rule:?}").to_lowercase()));
        details.extend(self.to.role.map(|role| format!("--role {role}")));
        details
    }
}

/// Restores classes and records. Returns `None` if the plan was not approved.
pub fn restore(
    client: &Client,
    options: &PartialRequest<'_>,
    approve: Approve<'_>,
) -> Result<Option<PartialReport>, Failure> {
    restore_adapted(client, options, AdaptationRequest::default(), approve)
}

/// The same for a target that is another version or instance of the application.
pub fn restore_adapted(
    client: &Client,
    options: &PartialRequest<'_>,
    adaptation: AdaptationRequest<'_>,
    approve: Approve<'_>,
) -> Result<Option<PartialReport>, Failure> {
    let reader = SnapshotReader::open(options.snapshot, client)?;
    let head = reader.manifests().select(options.snapshot)?.head();
    restore_from(client, &reader, options, adaptation, approve)
        .map_err(|failure| Diagnosis::of(client, &reader, head, &failure).advise(failure))
}

fn restore_from(
    client: &Client,
    reader: &SnapshotReader,
    options: &PartialRequest<'_>,
    adaptation: AdaptationRequest<'_>,
    approve: Approve<'_>,
) -> Result<Option<PartialReport>, Failure> {
    let (manifests, decryptor) = (reader.manifests(), reader.decryptor());
    let manifest = manifests.select(options.snapshot)?;
    let progress = Arc::new(Progress::default());
    let open = |manifest| {
        let mut snapshot = decryptor.snapshot(manifests, manifest)?;
        snapshot.heed(Arc::clone(&progress));
        Ok::<_, Failure>(snapshot)
    };
    let snapshot = open(manifest)?;
    let view = snapshot.view()?;
    let head = manifest.head();
    let crossing = Crossing::check(client, reader, head, &options.to)?;
    let newest = manifests.of_source(head.source).last().filter(|newest| newest.head().snapshot != head.snapshot);
    let newest = newest.map(open).transpose()?;
    let newest = newest.as_ref().map(decryptor::OpenSnapshot::view).transpose()?;
    let asked = asked(options, &view)?;
    let (changed, blocked) = session::rules(options.on_conflict, OnConflict::Overwrite);
    let policy = Policy { changed, blocked, remake: true, overwrite_needed: options.overwrite_references };
    let profile = current_profile_of(&view).attempt(|| "can't read the snapshot's profile")?;
    let rebuild_steps = rebuild_steps_of(&view).attempt(|| "can't read the snapshot's profile")?;
    let rules = profile.as_ref().map(|profile| profile.references.clone()).unwrap_or_default();
    let later = Later { reader, head };
    let intention = FromSnapshot::new(&view, newest.as_ref(), &rules, asked, policy);
    let intention = intention.and_then(|it| it.with_profile(profile.as_ref()));
    let intention = intention.attempt(|| "can't resolve the snapshot's references")?;
    let mut resolved = adaptation.resolve(&view)?;
    let targets = || target_source::find(client, &options.to, "").unwrap_or_default();
    resolved.is_same_instance = adaptation.new_keys && targets().iter().any(|it| it.id == head.source);
    let intention = intention.with_adaptation(resolved).with_later(&later);
    let vault = Vault::open(client, options.is_plan_only)?;
    let target = vault.target(options.to, client, &snapshot.ids)?;
    let (source, shown) = (manifests.name(head.source), options.to.shown(client)?);
    if is_masked(&snapshot.body) {
        client.warn(super::MASKED);
    }
    let versions = VersionComparison::read(&snapshot, || options.to.live(client));
    versions.ok().flatten().and_then(|it| it.warning_for_records()).into_iter().for_each(|it| client.warn(it));
    let mut details = options.details(&options.to.resolved(client)?);
    details.extend(adaptation.details());
    let live = LiveRestore { reader, snapshot: &snapshot, details };
    let run = Run {
        client,
        vault: vault.copies(),
        target: target.as_ref(),
        intention: &intention,
        ids: &snapshot.ids,
        progress: &progress,
        is_plan_only: options.is_plan_only,
        about: Subject {
            snapshot: head.snapshot,
            taken: Some(head.started),
            source,
            target: shown,
            complete: head.complete,
            undoes: None,
            rebuild_steps,
            profile: profile.clone(),
        },
    };
    run.run(&|subject, plan| {
        let is_approved = approve(subject, plan)?;
        if is_approved && !plan.written_classes().is_empty() {
            session::require_possible(plan)?;
            live.authorize(client, true)?;
        }
        crossing.as_ref().filter(|_| is_approved).map(|crossing| crossing.record(client)).transpose()?;
        Ok(is_approved)
    })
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
    let selected = options.records.iter().map(|wanted| crate::record_selector::resolve_one(view, wanted));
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
