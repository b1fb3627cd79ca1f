//! Names the users behind a snapshot's unusual changes, from the product's own change log.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use strongroom_backup::capture::comparison::{Anomaly, AnomalyKind};
use strongroom_backup::snapshot::change_log::{Authors, Authorship};
use strongroom_backup::snapshot::progress::Progress;
use strongroom_backup::snapshot::view::{RecordChange, SnapshotView, ViewError, compare};
use strongroom_connector::row::Row;
use strongroom_core::id::SnapshotId;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_repository::store::DepotStore;

use crate::read::reader::SnapshotReader;

/// A larger change is attributed from an even sample of about this many records.
const SAMPLE_RECORDS: u64 = 2_000;

type View<'a> = SnapshotView<'a, DepotStore>;

/// For each anomaly between two snapshots, a phrase such as ", by user sync", or an empty one.
pub(super) fn phrases(
    reader: &SnapshotReader,
    [before, after]: [SnapshotId; 2],
    anomalies: &[Anomaly],
) -> Result<Vec<String>, Failure> {
    let (manifests, what) = (reader.manifests(), || "can't read the change log");
    let open = |id: SnapshotId| reader.decryptor().snapshot(manifests, manifests.select(&id.to_string())?);
    let (before, after) = (open(before)?, open(after)?);
    let (before, after) = (before.view()?, after.view()?);
    let Some(authors) = Authors::between(&before, &after).attempt(what)? else { return Ok(Vec::new()) };
    Ok(anomalies.iter().map(|it| count(&authors, &before, &after, it).unwrap_or_default().phrase()).collect())
}

#[derive(Default)]
struct UserCounts {
    records: u64,
    by_user: BTreeMap<String, u64>,
}

impl UserCounts {
    /// Names those who changed at least a tenth of the records, so that ordinary work beside an accident is not blamed.
    fn phrase(&self) -> String {
        let mut main: Vec<_> = self.by_user.iter().filter(|(_, count)| **count * 10 >= self.records).collect();
        main.sort_by_key(|(_, count)| Reverse(**count));
        let covered: u64 = main.iter().map(|(_, count)| **count).sum();
        let by = if covered * 10 >= self.records * 9 { "by" } else { "partly by" };
        match main.iter().map(|(user, _)| user.as_str()).collect::<Vec<_>>().as_slice() {
            [] => String::new(),
            [only] => format!(", {by} user {only}"),
            several => format!(", {by} users {}", several.join(", ")),
        }
    }
}

const fn kind_of_change(anomaly: &Anomaly) -> Option<RecordChange> {
    match anomaly.kind {
        AnomalyKind::Emptied | AnomalyKind::Deleted | AnomalyKind::Replaced => Some(RecordChange::Removed),
        AnomalyKind::SoftDeleted | AnomalyKind::Blanked | AnomalyKind::Overwritten => Some(RecordChange::Changed),
        AnomalyKind::Flood => Some(RecordChange::Added),
        AnomalyKind::Dropped | AnomalyKind::Stale | AnomalyKind::DamagedAgain => None,
    }
}

/// Whether two fields are the same, or one is a member of the other.
fn overlaps(one: &str, other: &str) -> bool {
    one.split('.').zip(other.split('.')).all(|(one, other)| one == other)
}

fn count(authors: &Authors, before: &View<'_>, after: &View<'_>, anomaly: &Anomaly) -> Result<UserCounts, ViewError> {
    let Some(wanted) = kind_of_change(anomaly) else { return Ok(UserCounts::default()) };
    let (old, new) = (before.class(&anomaly.class)?, after.class(&anomaly.class)?);
    let field = anomaly.field.as_deref().filter(|_| wanted == RecordChange::Changed);
    let column = field.and_then(|field| new.schema().column_ignoring_case(field.split('.').next()?)).map(|it| it.id);
    let is_about_it = |it: &Authorship| match (field, &it.fields) {
        (Some(field), Some(fields)) => fields.iter().any(|logged| overlaps(logged, field)),
        _ => it.kind.is_none_or(|kind| kind == wanted || anomaly.kind == AnomalyKind::SoftDeleted),
    };
    let (stride, mut seen, mut counts) = (anomaly.records / SAMPLE_RECORDS + 1, 0_u64, UserCounts::default());
    let mut visit = |class: &str, change: RecordChange, earlier: Option<&[u8]>, later: Option<&[u8]>| {
        seen += u64::from(change == wanted);
        if change != wanted || !seen.is_multiple_of(stride) {
            return;
        }
        let (earlier, later) = (earlier.and_then(|it| old.row(it).ok()), later.and_then(|it| new.row(it).ok()));
        let value = |row: Option<&Row>| row?.value(column?);
        if column.is_some() && value(earlier.as_ref()) == value(later.as_ref()) {
            return;
        }
        counts.records += 1;
        let logged = authors.of(class, earlier.as_ref(), later.as_ref()).unwrap_or_default();
        for user in logged.into_iter().filter(is_about_it).filter_map(|it| it.user).collect::<BTreeSet<_>>() {
            *counts.by_user.entry(user).or_default() += 1;
        }
    };
    compare(before, after, Some(&anomaly.class), &Progress::default(), Some(&mut visit))?;
    Ok(counts)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_main_authors_are_named() {
        let phrase = |ann, sync| {
            UserCounts { records: 180, by_user: [("ann".to_owned(), ann), ("sync".to_owned(), sync)].into() }.phrase()
        };
        assert_eq!(phrase(2, 178), ", by user sync");
        assert_eq!(phrase(80, 100), ", by users sync, ann");
        assert_eq!(phrase(2, 60), ", partly by user sync");
        assert_eq!(phrase(2, 1), "");
    }
}
