//! Lists the events of an incident by how `revert --suspect` treats them.

use std::ops::Range;
use std::sync::Arc;

use strongroom_backup::repair::events::Group;
use strongroom_model::failure::Failure;

use crate::Client;
use crate::installation::observer::Operation;
use crate::read::browse::outline::EventOutline;
use crate::read::reader::SelectedSnapshot;
use crate::read::vocabulary::Vocabulary;
use crate::read::{events, secret_columns};

/// The events of one group.
#[non_exhaustive]
pub struct EventGroup {
    /// How a revert treats them by default.
    pub group: Group,
    /// Their number.
    pub total: usize,
    /// Those at the requested positions, the largest first.
    pub listed: Vec<EventOutline>,
}

/// The groups that have events between the snapshot `earlier` and a suspect one.
pub fn list(
    client: &Client,
    later: &SelectedSnapshot,
    earlier: &str,
    positions: Range<usize>,
) -> Result<Vec<EventGroup>, Failure> {
    let (first, progress) = (later.reader.snapshot(client, earlier)?, Arc::default());
    let _tracker = client.track(Operation::Query, "grouping the changes".to_owned(), &progress);
    let found = events::between(&later.reader, [&first, &later.snapshot], &progress)?;
    let (choice, view) = (events::suspect(&found, &later.snapshot), first.view()?);
    let vocabulary = Vocabulary::new(&view, secret_columns::of(&later.reader, &first)?)?;
    let groups = [Group::Suspect, Group::Connected, Group::LeftAlone].map(|group| {
        let own = found.all().iter().filter(|it| choice.group_of(it) == group);
        let page = own.clone().take(positions.end).skip(positions.start);
        let listed = page.map(|it| EventOutline::new(&found, it, &vocabulary)).collect();
        EventGroup { group, total: own.count(), listed }
    });
    Ok(groups.into_iter().filter(|it| it.total > 0).collect())
}
