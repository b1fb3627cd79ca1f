//! Derives the manifest body that a snapshot would have had at a recovery point.

use std::collections::BTreeMap;
use std::sync::Arc;

use strongroom_connector::source::SourceClass;
use strongroom_core::manifest::ManifestBody;
use strongroom_core::profile::Scope;
use strongroom_model::failure::Failure;

use super::error::ReplayError;
use super::fold::{Fold, Folded, Purpose};
use super::locate::Point;
use super::outline::Parts;
use super::overlay::{Layered, Overlay};
use super::rebuild::{params_of, rebuild};
use crate::snapshot::profile::{AppliedProfile, profile_of};
use crate::snapshot::spill::SpillArea;
use crate::snapshot::view::{ObjectStore, SnapshotView, ViewError};

/// The role of the native blob that holds sequences and counters.
pub(super) const SEQUENCES: &str = "sequences";

/// A source at a recovery point.
pub struct Replayed {
    /// The base snapshot's body, with the classes, sequences, application versions and integrations of the point. The
    /// position, clock and findings are still the base snapshot's.
    pub body: ManifestBody,
    /// The objects that it needs besides the base snapshot's.
    pub overlay: Overlay,
    /// The classes that are as in the base snapshot because their changes are not logged, each with the reason.
    pub uncovered: BTreeMap<String, String>,
}

/// Replays the interval of a point's base snapshot up to that point.
pub fn replay<S: ObjectStore>(
    base: &SnapshotView<'_, S>,
    parts: Parts<'_>,
    point: &Point,
    spool: &Arc<SpillArea>,
) -> Result<Replayed, Failure>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    let overlay = Overlay::new(spool).map_err(ReplayError::from)?;
    let Folded { tables, edits, uncovered, sequences } =
        Fold::new(base, Purpose::Records(&overlay), spool).run(parts, &point.selection)?;
    let mut body = base.body().clone();
    for entry in &mut body.classes {
        if let Some(table) = tables.get(entry.name.as_str()) {
            *entry = rebuild(table, &edits, params_of(entry), Some(&overlay))?;
        }
    }
    if let Some((blob, content)) = body.blobs.iter_mut().find(|blob| blob.role == SEQUENCES).zip(sequences) {
        (blob.id, blob.bytes) = (base.ids().blob(&content), content.len() as u64);
        overlay.put_blob(blob.id, &content).map_err(ReplayError::from)?;
    }
    refresh_profile_facts(base, &overlay, &mut body).map_err(ReplayError::from)?;
    Ok(Replayed { body, overlay, uncovered })
}

/// Reads the application's versions and integrations again, if the classes that hold them have changed.
fn refresh_profile_facts<S: ObjectStore>(
    base: &SnapshotView<'_, S>,
    overlay: &Overlay,
    body: &mut ManifestBody,
) -> Result<(), ViewError>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    let Some(profile) = profile_of(base)? else { return Ok(()) };
    let versions = profile.versions.clone();
    let holds_facts = |class: &str| {
        versions.as_ref().is_some_and(|table| table.is_class(class))
            || base.body().integrations.iter().any(|it| it.class == class)
    };
    if !body.classes.iter().zip(&base.body().classes).any(|(new, old)| new.root != old.root && holds_facts(&new.name)) {
        return Ok(());
    }
    let store = Layered { overlay, base: base.store() };
    let view = SnapshotView::new(&store, base.ids(), body)?;
    let classes: Vec<SourceClass> = view
        .classes()
        .map(|it| SourceClass {
            schema: it.schema().clone(),
            parts: 1,
            records_estimate: 0,
            bytes_estimate: 0,
            skipped: None,
        })
        .collect();
    let scope = profile.recognise(body.classes.iter().map(|it| it.name.as_str())).unwrap_or_else(Scope::everywhere);
    let applied = AppliedProfile::new(profile, &scope, &classes);
    for (at, class) in view.classes().enumerate().filter(|(_, class)| holds_facts(class.name())) {
        let Some(mut tap) = applied.tap(at) else { continue };
        class.for_each_leaf(|leaf| {
            (0..leaf.len()).for_each(|at| tap.see(leaf.record(at)));
            Ok::<(), ViewError>(())
        })?;
        tap.end();
    }
    (body.application_versions, body.integrations) = (applied.versions(), applied.integrations());
    Ok(())
}
