//! Completes the listed changes with the names of their records and fields.

use std::collections::{BTreeMap, HashMap};

use strongroom_backup::snapshot::change_log::{ChangeLog, MemberDigests, find_row};
use strongroom_backup::snapshot::names::NameColumns;
use strongroom_backup::snapshot::view::{RecordChange, SnapshotView, ViewError};
use strongroom_core::profile::{Profile, RecordRule};
use strongroom_core::time::WallTime;
use strongroom_repository::store::DepotStore;

use super::TimelineChange;

/// The logged states of some records, by their key, then by class and time.
type States = HashMap<Vec<String>, BTreeMap<(Option<String>, WallTime), MemberDigests>>;

/// Completes the changes that still have their log entry: those of the source that was read last.
pub(super) fn complete(
    view: &SnapshotView<'_, DepotStore>,
    profile: &Profile,
    logs: &[ChangeLog<'_, DepotStore>],
    changes: &mut [TimelineChange],
) -> Result<(), ViewError> {
    let (states, mut rules) = (states(logs, changes)?, HashMap::new());
    for change in changes {
        let Some(entry) = change.entry.take() else { continue };
        let Some(class) = entry.class.as_ref().and_then(|name| view.class(name).ok()) else { continue };
        let log = logs.iter().find(|log| change.record.starts_with(log.class.name())).or(logs.first());
        let Some(log) = log else { continue };
        let root = view.class(log.root_class(class.name()))?;
        let (names, rule) = rules.entry(class.name()).or_insert_with(|| {
            (NameColumns::new(root.schema(), Some(profile)), RecordRule::of(&profile.records, class.name()))
        });
        if change.name.is_none() {
            change.name = find_row(&root, &mut root.reader(), &entry.key)?.and_then(|row| names.name(row.as_bytes()));
        }
        if entry.kind.is_some_and(|kind| kind != RecordChange::Changed) {
            continue;
        }
        let members = entry.members.or_else(|| {
            let earlier = (entry.class.clone(), WallTime(i64::MIN))..(entry.class.clone(), change.raw);
            Some(states.get(&entry.key)?.range(earlier).next_back()?.1.differences(entry.state.as_ref()?))
        });
        let field = |member: &String| Some(log.field_name(class.schema(), member)).filter(|it| !rule.is_stamp(it));
        change.fields = members.map(|members| members.iter().filter_map(field).collect());
    }
    Ok(())
}

/// If a log has only the state after each change, the fields follow from the previous entry, which may not be listed.
fn states(logs: &[ChangeLog<'_, DepotStore>], changes: &[TimelineChange]) -> Result<States, ViewError> {
    let mut states = States::new();
    for change in changes {
        if let Some(state) = change.entry.as_ref().and_then(|entry| entry.state.clone()) {
            states.entry(change.key.clone()).or_default().insert((change.class.clone(), change.raw), state);
        }
    }
    let mut found = Vec::new();
    for log in logs.iter().filter(|log| !states.is_empty() && !log.has_earlier_states()) {
        let select = |record: &[u8]| {
            if !states.contains_key(&log.key(record)?) {
                return Ok(None);
            }
            let entry = log.entry(record)?;
            Ok(log.time(record)?.zip(entry.state).map(|(time, state)| (entry.key, (entry.class, time.lo), state)))
        };
        log.class.scan(select, |state| found.push(state))?;
    }
    // Where most entries have both states, those without are not consecutive.
    if logs.iter().all(ChangeLog::has_earlier_states) {
        states.clear();
    }
    for (key, place, state) in found {
        states.entry(key).or_default().insert(place, state);
    }
    Ok(states)
}
