//! Classes and records of a snapshot into a database that is in use.

use std::sync::Arc;

use strongroom_backup::capture::Progress;
use strongroom_backup::partial::{Asked, AskedRecord, FromSnapshot, OnConflict, Policy};
use strongroom_backup::profile::{profile_of, rebuild_steps_of};
use strongroom_backup::view::{SnapshotView, parse_key};
use strongroom_depot::store::DepotStore;

use super::document::About;
use super::job::{self, Run, Vault};
use crate::app::App;
use crate::archive::Archive;
use crate::args::Restore;
use crate::commands::find;
use crate::failure::{Attempt as _, Exit, Failure};
use crate::render::text;
use crate::sources;

/// Restores classes and records.
pub(super) fn run(options: &Restore, app: &App) -> Result<Exit, Failure> {
    let selector = options.snapshot.as_deref().unwrap_or_default();
    let archive = Archive::open(&options.stored, selector, app)?;
    let (manifests, custodian) = (archive.manifests(), archive.custodian());
    let manifest = manifests.select(selector)?;
    let progress = Arc::new(Progress::default());
    let open = |manifest| {
        let mut snapshot = custodian.snapshot(manifests, manifest)?;
        snapshot.heed(Arc::clone(&progress));
        Ok::<_, Failure>(snapshot)
    };
    let snapshot = open(manifest)?;
    let view = snapshot.view()?;
    let head = manifest.head();
    let newest = manifests.of_source(head.source).last().filter(|newest| newest.head().snapshot != head.snapshot);
    let newest = newest.map(open).transpose()?;
    let newest = newest.as_ref().map(crate::room::custodian::OpenSnapshot::view).transpose()?;
    let asked = asked(options, &view)?;
    let (changed, blocked) = job::rules(options.on_conflict, OnConflict::Overwrite);
    let policy = Policy { changed, blocked, remake: true, overwrite_needed: options.overwrite_references };
    let profile = profile_of(&view).attempt(|| "can't read the snapshot's profile")?;
    let rebuild_steps = rebuild_steps_of(&view).attempt(|| "can't read the snapshot's profile")?;
    let rules = profile.map(|profile| profile.references).unwrap_or_default();
    let intention = FromSnapshot::new(&view, newest.as_ref(), &rules, asked, policy);
    let intention = intention.attempt(|| "can't tell what the snapshot's references lead to")?;
    let vault = Vault::open(options, app)?;
    let target = vault.target(options, app, &snapshot.ids)?;
    let (source, shown) = (manifests.name(head.source), sources::shown(&options.to));
    app.output.say(format!(
        "Restore from snapshot {} of {source}, taken {}, into {shown}:",
        text::short(head.snapshot),
        text::time(head.started),
    ));
    if !head.complete {
        app.output.warn("the snapshot is incomplete: what it lacks can't be restored. `strongroom show` lists that");
    }
    let run = Run {
        options,
        app,
        vault: vault.copies(),
        target: target.as_ref(),
        intention: &intention,
        ids: &snapshot.ids,
        progress: &progress,
        about: About {
            snapshot: head.snapshot,
            source: &source,
            target: &shown,
            complete: head.complete,
            undoes: None,
            rebuild_steps: &rebuild_steps,
        },
    };
    let carried = run.run()?;
    Ok(job::exit(app, carried.as_ref(), false))
}

fn asked(options: &Restore, view: &SnapshotView<'_, DepotStore>) -> Result<Asked, Failure> {
    let mut asked = Asked {
        with_references: options.with_references,
        with_owned: options.with_owned,
        delete_extra: options.delete_extra,
        ..Asked::default()
    };
    for name in &options.classes {
        let class = find::class_failure(view.class(name))?;
        if !asked.classes.iter().any(|known| known == class.name()) {
            asked.classes.push(class.name().to_owned());
        }
    }
    for wanted in &options.records {
        let (class, key) = find::split(view, wanted)?;
        let keys = parse_key(class.schema(), key).map_err(strongroom_backup::view::ViewError::from);
        let keys = keys.attempt(|| format!("{wanted} names no record"))?;
        asked.records.push(AskedRecord { class: class.name().to_owned(), text: key.to_owned(), keys });
    }
    Ok(asked)
}
