//! `bundle create`, `bundle verify` and `bundle import`.

use strongroom_model::failure::Failure;
use strongroom_node::import::{self, ImportRequest};
use strongroom_operations::protect::bundle::create::{self, CreateRequest};
use strongroom_operations::protect::bundle::{BundleSummary, verify};

use crate::app::App;
use crate::args::bundle::{BundleCreate, BundleImport, BundleVerb, BundleVerify};
use crate::exit::Exit;
use crate::render::json::Schema;
use crate::render::table::Table;
use crate::render::{Output, text};

pub(super) fn run(verb: &BundleVerb, app: &App) -> Result<Exit, Failure> {
    match verb {
        BundleVerb::Create(options) => create(options, &app.at(&options.cluster).with_reader(&options.reader)),
        BundleVerb::Verify(options) => verify(options, app),
        BundleVerb::Import(options) => import(options, &app.clone().with_key(options.key.as_ref())),
    }
}

fn create(options: &BundleCreate, app: &App) -> Result<Exit, Failure> {
    let request = CreateRequest {
        selectors: &options.snapshots,
        all_snapshots: options.all_snapshots,
        output: &options.output,
        volume_bytes: options.volume_size,
        base: options.base.as_deref(),
        destination: options.destination.as_deref(),
        is_plan_only: options.plan,
    };
    let created = create::create(app, &request)?;
    let (summary, directory) = (&created.summary, &created.directory);
    app.output.result(if created.done {
        format!("Wrote the bundle {} into {directory}: {}.", summary.bundle, describe(summary))
    } else {
        format!("Would write a bundle into {directory}: {}.", describe(summary))
    });
    show_contents(&app.output, summary);
    app.output.document(Schema::Bundle, &created);
    Ok(Exit::Done)
}

fn describe(bundle: &BundleSummary) -> String {
    let kind = if bundle.needs.is_empty() { "full" } else { "incremental" };
    let volumes = text::plural(bundle.volumes.len() as u64, "volume", "volumes");
    format!("{kind}, {volumes}, {}", text::size(bundle.bytes))
}

fn show_contents(output: &Output, bundle: &BundleSummary) {
    let mut table = Table::new(&["source", "#snapshots", "newest", "taken", "allowed in"]);
    for it in &bundle.sources {
        table.row([
            it.source.clone(),
            text::count(it.snapshots),
            text::short(it.snapshot),
            text::time(it.taken),
            it.allowed_in(),
        ]);
    }
    output.table(&table);
    if !bundle.needs.is_empty() {
        output.say(format!("A restore also needs: {}.", bundle.needs.join(", ")));
    }
}

fn verify(options: &BundleVerify, app: &App) -> Result<Exit, Failure> {
    let found = verify::verify(app, &options.directory, options.allow_missing_base)?;
    for bundle in &found.bundles {
        app.output.heading(&format!("{}: {}", bundle.bundle, describe(bundle)));
        show_contents(&app.output, bundle);
    }
    found.faults.iter().for_each(|fault| app.output.result(format!("ERROR: {fault}")));
    app.output.document(Schema::BundleVerification, &found);
    let Some(failure) = found.failure() else {
        app.output.result("No problems found: every byte was read.");
        return Ok(Exit::Done);
    };
    app.output.found(&failure);
    Ok(Exit::Found(failure.code()))
}

fn import(options: &BundleImport, app: &App) -> Result<Exit, Failure> {
    let request = ImportRequest {
        directory: &options.directory,
        sources: &options.source,
        depot: options.depot.as_deref(),
        jurisdiction: options.jurisdiction.as_deref(),
        is_plan_only: options.plan,
    };
    let imported = import::import(app, &request)?;
    let mut table = Table::new(&["source", "#snapshots", "#new manifests", "#new packs", "#size"]);
    for it in &imported.sources {
        let counts = [it.snapshots, it.manifests, it.packs].map(text::count);
        table.row([it.source.clone()].into_iter().chain(counts).chain([text::size(it.bytes)]));
    }
    app.output.table(&table);
    for it in imported.sources.iter().filter(|it| it.deleted > 0) {
        app.output.warn(format!(
            "retention has deleted {} of {} here; use `strongroom rescue`, or import into a new room",
            text::plural(it.deleted, "snapshot", "snapshots"),
            text::shown(&it.source)
        ));
    }
    let target = format!("{}{}", if imported.new_room { "the new room " } else { "" }, imported.target);
    app.output.result(match (imported.sources.iter().all(|it| it.packs + it.manifests == 0), imported.done) {
        (true, _) => format!("There is nothing to import into {target}."),
        (false, true) => format!("Imported into {target}."),
        (false, false) => format!("Would import into {target}."),
    });
    app.output.document(Schema::BundleImport, &imported);
    Ok(Exit::Done)
}
