//! `snapshots`: lists snapshots, from heads alone.

mod grouped;

use strongroom_core::error::Code;
use strongroom_core::id::SourceId;
use strongroom_core::time::WallTime;

use super::shapes::SnapshotFacts;
use crate::app::App;
use crate::archive::HERE;
use crate::args::Snapshots;
use crate::endpoint::addresses;
use crate::failure::{Exit, Failure};
use crate::remains::Remains;
use crate::remains::host::{of_agent, open_folder};
use crate::render::json::Schema;
use crate::render::table::Table;
use crate::render::text;
use crate::room::manifests::Manifests;

/// Lists the snapshots of the room or of one source.
pub(super) fn run(options: &Snapshots, app: &App) -> Result<Exit, Failure> {
    if let Some(folder) = &options.own.from_agent {
        let kept = of_agent(&open_folder(folder, app)?, options.source.as_deref(), app)?;
        let manifests: Vec<&Manifests> = kept.iter().map(Remains::manifests).collect();
        return Ok(list(&manifests, None, HERE, app));
    }
    if addresses(&options.cluster.endpoint, app).is_some() {
        return grouped::list(options, app);
    }
    let room = app.room()?;
    let manifests = room.manifests()?;
    let source = match &options.source {
        Some(name) => {
            let found = manifests.source_named(name);
            Some(found.ok_or_else(|| Failure::new(Code::NotFound, format!("there is no source {name}")))?)
        }
        None => None,
    };
    let listed = list(&[&manifests], source, &room.settings().site, app);
    for finding in manifests.findings().iter().filter(|finding| finding.is_fault()) {
        app.output.warn(finding.to_string());
    }
    Ok(listed)
}

/// Lists snapshots, of one source if it is named.
fn list(all: &[&Manifests], source: Option<SourceId>, site: &str, app: &App) -> Exit {
    let of_one = |manifests: &&Manifests| -> Vec<(WallTime, SnapshotFacts)> {
        let wanted =
            manifests.by_time().into_iter().filter(|it| source.is_none_or(|source| source == it.head().source));
        wanted
            .map(|manifest| (manifest.head().started, SnapshotFacts::new(manifests, manifest, vec![site.to_owned()])))
            .collect()
    };
    let listed: Vec<(WallTime, SnapshotFacts)> = all.iter().flat_map(of_one).collect();
    let mut table = Table::new(&["snapshot", "source", "taken", "#records", "#classes", "#stored", "state"]);
    for (taken, facts) in &listed {
        table.row([
            text::short(facts.snapshot),
            facts.source.clone(),
            text::time(*taken),
            text::count(facts.records),
            text::count(facts.classes),
            text::size(facts.bytes_stored),
            if facts.complete { "complete".to_owned() } else { "INCOMPLETE".to_owned() },
        ]);
    }
    if table.is_empty() {
        app.output.say("No snapshots yet. Take one: strongroom backup NAME");
    } else {
        app.output.table(&table);
    }
    let facts: Vec<SnapshotFacts> = listed.into_iter().map(|(_, facts)| facts).collect();
    app.output.documents(Schema::Snapshot, &facts);
    Exit::Done
}
