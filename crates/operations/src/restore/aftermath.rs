//! Finds what happened after the snapshot of a record restore: the interval in which its records were deleted or changed.

use std::sync::Arc;

use strongroom_backup::repair::events::Events;
use strongroom_backup::repair::partial::{Asked, FromSnapshot};
use strongroom_connector::caveat::Caveat;
use strongroom_connector::source::Finding;
use strongroom_core::error::Code;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;
use strongroom_repository::decryptor::OpenSnapshot;
use strongroom_repository::store::DepotStore;

use super::Destination;
use crate::Client;
use crate::installation::observer::Operation;
use crate::read::events;
use crate::read::reader::SnapshotReader;

pub(super) struct Aftermath {
    /// The events, and the command that reverts them all.
    events: Option<(Events, String)>,
    /// What is not known.
    finding: Option<Finding>,
}

impl Aftermath {
    /// A later snapshot that can't be read must not prevent a restore from a sound one.
    pub(super) fn read(
        client: &Client,
        reader: &SnapshotReader,
        snapshot: &OpenSnapshot,
        asked: &Asked,
        to: &Destination<'_>,
    ) -> Self {
        let (head, progress) = (snapshot.manifest.head(), Arc::default());
        let _tracker = client.track(Operation::Query, "comparing the snapshots".to_owned(), &progress);
        let (id, source) = (text::short(head.snapshot), text::quoted(&reader.manifests().name(head.source)));
        let next = format!(
            "unknown. To find parts that no rule describes, run `strongroom backup {source}`, and restore from {id} again"
        );
        let unseen = asked.with_owned.then(|| Caveat::LeftAlone.note("changes since the last backup", next));
        let read = || -> Result<Self, Failure> {
            let Some(end) = end_of_interval(reader, snapshot, asked)? else {
                return Ok(Self { events: None, finding: unseen });
            };
            let range = match snapshot.point {
                Some(_) => format!("{source} --transaction ID"),
                None => format!("{id}..{}", text::short(end.manifest.head().snapshot)),
            };
            let command = format!("strongroom revert {range} --to {}", to.shell_word(client));
            let is_unseen = !asked.records.is_empty() && versions(snapshot, asked)? == versions(&end, asked)?;
            Ok(Self {
                events: Some((events::for_repair(reader, [snapshot, &end], &progress)?, command)),
                finding: unseen.filter(|_| is_unseen),
            })
        };
        read().unwrap_or_else(|failure| {
            let message = format!("unknown: {}", failure.chain().join(": "));
            Self { events: None, finding: Some(Caveat::LeftAlone.finding("later changes", message)) }
        })
    }

    pub(super) fn apply<'a>(&'a self, request: FromSnapshot<'a, DepotStore>) -> FromSnapshot<'a, DepotStore> {
        let request = request.with_finding(self.finding.clone());
        self.events.iter().fold(request, |request, (events, command)| request.with_events(events, command))
    }
}

/// The first later snapshot that has the named records as the newest one does. It is found by bisection.
fn end_of_interval(
    reader: &SnapshotReader,
    snapshot: &OpenSnapshot,
    asked: &Asked,
) -> Result<Option<OpenSnapshot>, Failure> {
    let (manifests, head) = (reader.manifests(), snapshot.manifest.head());
    let mut later = manifests.sequences(head.source);
    later.retain(|it| *it > head.sequence);
    let open = |sequence: u64| {
        let missing = || Failure::new(Code::NotFound, format!("snapshot number {sequence} is missing"));
        reader
            .decryptor()
            .snapshot(manifests, manifests.range(head.source, sequence..=sequence)?.pop().ok_or_else(missing)?)
    };
    let Some((newest, earlier)) = later.split_last() else { return Ok(None) };
    let newest = open(*newest)?;
    let (now, then) = (versions(&newest, asked)?, versions(snapshot, asked)?);
    // Records that were restored since, or of which only parts changed, don't show when that happened.
    if now == then {
        return Ok(Some(newest));
    }
    let first = earlier.partition_point(|it| !open(*it).and_then(|it| versions(&it, asked)).is_ok_and(|it| it == now));
    earlier.get(first).map_or(Ok(newest), |it| open(*it)).map(Some)
}

fn versions(snapshot: &OpenSnapshot, asked: &Asked) -> Result<Vec<Option<Vec<u8>>>, Failure> {
    let (view, mut versions) = (snapshot.view()?, Vec::new());
    for record in &asked.records {
        let Ok(class) = view.class(&record.class) else { continue };
        for key in &record.keys {
            let found = class.find(&mut class.reader(), key).attempt(|| format!("can't read {}", record.class))?;
            versions.push(found.map(|it| it.record));
        }
    }
    Ok(versions)
}
