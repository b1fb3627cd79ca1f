//! `source readopt`: a host that has lost what it remembered of a source, or was put back from an old copy, goes on from
//! the depot's newest snapshot.
//!
//! Owns the plan and the consent. Never done by itself: a clone of the host looks just the same, and both would go on.
//! The custodian opens the manifests, the chain up to the newest one must hold, and only the ledger is written: class
//! ids, tree lines and the place in the chain stay what they were. The cache is kept if it describes that very snapshot,
//! else the next backup stores everything once.

use serde::Serialize;
use strongroom_agent::registered::RegisteredSource;
use strongroom_backup::backup::Readoption;
use strongroom_coordinator::state::query;
use strongroom_core::digest::IdFunctions;
use strongroom_core::error::Code;
use strongroom_core::id::{SnapshotId, SourceId};
use strongroom_core::manifest::VerifiedManifest;
use strongroom_depot::verify::Finding;

use crate::app::App;
use crate::args::source::SourceReadopt;
use crate::commands::{confirm, registered};
use crate::failure::{Attempt as _, Exit, Failure};
use crate::render::json::Schema;
use crate::render::{Output, text};
use crate::room::Room;
use crate::room::custodian::{Custodian, OpenSnapshot};
use crate::room::group::unread;
use crate::room::heads::Agreement;
use crate::room::manifests::Manifests;
use crate::room::recall::Recalled;
use crate::room::runs::lost;

/// A source that is readopted, or would be.
#[derive(Serialize)]
struct Document<'a> {
    source: &'a str,
    id: SourceId,
    /// The place in the chain that this host remembered; nothing if it did not remember any.
    remembered: Option<u64>,
    /// The newest snapshot.
    snapshot: SnapshotId,
    sequence: u64,
    /// When its last row was read, and on which host; nothing where there was nothing to do.
    finished: Option<String>,
    host: Option<&'a str>,
    /// Whether it was done, and not only shown.
    readopted: bool,
}

/// What a readoption would do.
struct Plan<'m> {
    /// The snapshot that the next one is to follow.
    newest: &'m VerifiedManifest,
    /// The host that took it.
    host: String,
    readoption: Readoption,
}

/// Lets this host go on from the depot's newest snapshot of a source.
pub(in crate::commands) fn readopt(options: &SourceReadopt, app: &App) -> Result<Exit, Failure> {
    let room = app.room()?;
    let source = registered::named(&room, &options.name)?;
    let (id, name) = (source.facts.id, source.name.as_str());
    let _lock = room.lock_source(id, name)?;
    let recalled = room.recall(id, name)?;
    let Some(fault) = recalled.fault(name) else { return nothing_to_do(app, id, name, &recalled) };
    let is_mendable = matches!(fault.code(), Code::LedgerBehind | Code::SnapshotLost);
    if !is_mendable || recalled.newest() == 0 {
        return Err(fault);
    }
    let manifests = room.manifests()?;
    let plan = Plan::make(&room, app, &manifests, &source, &recalled)?;
    plan.show(&app.output, name, &fault);
    let head = plan.newest.head();
    if !options.plan {
        let sequence = head.sequence;
        if !options.yes {
            let what = format!("this host would go on from snapshot {sequence} of {name}");
            confirm::confirm(&format!("Go on from snapshot {sequence}?"), &what, "nothing was changed")?;
        }
        let what = || format!("can't write down what this host is to remember of {name}");
        plan.readoption.write(&room.ledger_store(id)?, app.entropy.as_ref()).attempt(what)?;
        app.output.result(format!("The source {name} goes on from snapshot {sequence}."));
        app.output.say(format!("Next: strongroom backup {name}"));
    }
    let document = Document {
        source: name,
        id,
        remembered: recalled.snapshot().map(|(sequence, _)| sequence),
        snapshot: head.snapshot,
        sequence: head.sequence,
        finished: Some(head.finished.to_rfc3339()),
        host: Some(&plan.host),
        readopted: !options.plan,
    };
    app.output.document(Schema::SourceReadoption, &document);
    Ok(Exit::Done)
}

fn nothing_to_do(app: &App, id: SourceId, name: &str, recalled: &Recalled) -> Result<Exit, Failure> {
    let (sequence, snapshot) = recalled.snapshot().ok_or_else(|| none_yet(name))?;
    app.output.result(format!("This host remembers the newest snapshot of {name}: there is nothing to do."));
    let (remembered, finished, host, readopted) = (Some(sequence), None, None, false);
    let document = Document { source: name, id, remembered, snapshot, sequence, finished, host, readopted };
    app.output.document(Schema::SourceReadoption, &document);
    Ok(Exit::Done)
}

impl<'m> Plan<'m> {
    /// Opens the newest snapshot, with the id functions that this host has for the source.
    fn make(
        room: &Room,
        app: &App,
        manifests: &'m Manifests,
        source: &RegisteredSource,
        recalled: &Recalled,
    ) -> Result<Self, Failure> {
        let newest = newest(room, app, manifests, source, recalled)?;
        let custodian = Custodian::open(room, app)?;
        let ids = IdFunctions::new(room.settings().profile, &source.secrets.id_key());
        let snapshot = OpenSnapshot { ids, ..custodian.snapshot(manifests, newest)? };
        let readoption = readoption(app, &custodian, manifests, &snapshot)?;
        Ok(Self { newest, host: snapshot.body.host, readoption })
    }

    fn show(&self, output: &Output, name: &str, fault: &Failure) {
        let head = self.newest.head();
        let (host, finished) = (text::shown(&self.host), text::time(head.finished));
        output.say(format!(
            "Go on from snapshot {} of {name}, taken on {host} until {finished}: {fault}.",
            head.sequence
        ));
        output
            .say("The next backup follows it. What the cache of this host does not know of it is stored again, once.");
        output.warn(format!(
            "if a clone of this host takes backups of {name}, stop it first: of two that go on, one is refused each time"
        ));
    }
}

fn none_yet(name: &str) -> Failure {
    Failure::new(Code::NotFound, format!("the source {name} has no snapshots yet"))
        .advise(format!("Take one: strongroom backup {name}"))
}

/// The newest snapshot, if the chain holds from the newest one that the group has committed. What is wrong further back
/// is told, and keeps no snapshot from being taken.
fn newest<'m>(
    room: &Room,
    app: &App,
    manifests: &'m Manifests,
    source: &RegisteredSource,
    recalled: &Recalled,
) -> Result<&'m VerifiedManifest, Failure> {
    let (id, name, group) = (source.facts.id, source.name.as_str(), room.look()?);
    let committed = query::head(group.rows(), &id).attempt(unread)?.map_or(0, |head| head.sequence);
    for finding in manifests.findings() {
        match finding {
            Finding::BadManifest { source, sequence, why } if *source == id => {
                if *sequence > committed || *sequence == recalled.newest() {
                    let what = format!("manifest {sequence} of {name} can't be followed: {why}");
                    return Err(Failure::new(Code::Damaged, what)
                        .advise("Restore the depot's manifests from a copy, then run the command again."));
                }
                app.output.warn(finding.to_string());
            }
            Finding::MissingManifest { source, .. } if *source == id => app.output.warn(finding.to_string()),
            _ => {}
        }
    }
    if let Some(gap) = room.gap_from(id, committed.saturating_add(1))? {
        return Err(gap.told(name));
    }
    if let Agreement::DepotLacks(snapshot) = group.agreement(id)? {
        return Err(lost(name, snapshot));
    }
    manifests.of_source(id).last().ok_or_else(|| none_yet(name))
}

/// What this host is to remember: the newest snapshot, and of earlier ones the classes that it does not have.
fn readoption(
    app: &App,
    custodian: &Custodian,
    manifests: &Manifests,
    newest: &OpenSnapshot,
) -> Result<Readoption, Failure> {
    let head = newest.manifest.head();
    let what = || format!("can't follow snapshot {}", head.snapshot);
    let mut readoption = Readoption::of(&newest.manifest, &newest.view()?).attempt(what)?;
    let mut earlier: Vec<&VerifiedManifest> = manifests.of_source(head.source).collect();
    earlier.reverse();
    let mut failures = Vec::new();
    for manifest in earlier {
        if !readoption.lacks_any_of(manifest.head()) {
            continue;
        }
        let snapshot = manifest.head().snapshot;
        let recalled = custodian.snapshot(manifests, manifest).and_then(|open| {
            let view = open.view()?;
            readoption.recall(&view).attempt(|| format!("can't read the classes of snapshot {snapshot}"))
        });
        failures.extend(recalled.err());
    }
    if let Some(first) = failures.first() {
        let (number, why) =
            (text::plural(failures.len() as u64, "earlier snapshot", "earlier snapshots"), first.chain());
        app.output.warn(format!(
            "{number} can't be read ({}). Classes that nothing else has begin anew if they come back",
            why.join(": ")
        ));
    }
    Ok(readoption)
}
