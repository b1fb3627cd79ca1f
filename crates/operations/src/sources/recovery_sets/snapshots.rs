//! Finds the snapshots of a recovery set in its members' manifests. It needs a key, because their bodies are encrypted.

use std::collections::BTreeMap;

use jiff::tz::TimeZone;
use serde::Serialize;
use strongroom_backup::snapshot::recovery_set::{MemberSnapshot, SetCapture};
use strongroom_core::error::Code;
use strongroom_core::id::{RunId, SnapshotId, SourceId};
use strongroom_core::input::parse_moment;
use strongroom_core::time::{Interval, WallTime};
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_repository::manifests::selector::{LAST_GOOD, steps_back};
use strongroom_repository::manifests::tags::TAG_PREFIX;

use super::RecoverySet;
use crate::Client;
use crate::installation::agents::IntervalShown;
use crate::read::reader::SnapshotReader;

/// A snapshot of a recovery set.
#[derive(Clone, Debug, Serialize, schemars::JsonSchema)]
pub struct SetSnapshot {
    /// The set's name.
    pub set: String,
    /// The id of the set's snapshot.
    pub id: RunId,
    /// Whether every member has a complete snapshot in it.
    pub complete: bool,
    /// The interval, in corrected time, that contains the times of all members' snapshots.
    pub window: IntervalShown,
    /// The width of that interval.
    pub window_ms: f64,
    /// The start of that interval.
    #[serde(skip)]
    pub taken: WallTime,
    /// The members at that time, in restore order.
    pub members: Vec<SetSnapshotMember>,
}

/// A member in a set's snapshot.
#[derive(Clone, Debug, Serialize, schemars::JsonSchema)]
pub struct SetSnapshotMember {
    /// The source's name.
    pub source: String,
    /// Its snapshot; null if it failed or did not take part.
    pub snapshot: Option<SnapshotId>,
    /// Whether that snapshot is complete.
    pub complete: bool,
    #[serde(skip)]
    window: Option<Interval>,
    /// Whether the snapshot has no suspect change, and is not newer than its source's last good one.
    #[serde(skip)]
    is_good: bool,
    #[serde(skip)]
    tags: Vec<String>,
}

impl SetSnapshotMember {
    pub(super) fn new(source: &str, snapshot: SnapshotId, complete: bool, share: &MemberSnapshot) -> Self {
        Self {
            source: source.to_owned(),
            snapshot: Some(snapshot),
            complete,
            window: Some(share.window()),
            is_good: false,
            tags: Vec::new(),
        }
    }

    pub(super) fn missing(source: &str) -> Self {
        Self {
            source: source.to_owned(),
            snapshot: None,
            complete: false,
            window: None,
            is_good: false,
            tags: Vec::new(),
        }
    }
}

impl SetSnapshot {
    pub(super) fn new(capture: &SetCapture, members: Vec<SetSnapshotMember>) -> Self {
        let window = members.iter().filter_map(|member| member.window).reduce(Interval::hull);
        let window = window.unwrap_or(Interval { lo: WallTime(0), hi: WallTime(0) });
        Self {
            set: capture.name.clone(),
            id: capture.id,
            complete: members.iter().all(|member| member.complete),
            window: IntervalShown::new(window),
            window_ms: text::fine_ms(window.width()),
            taken: window.lo,
            members,
        }
    }

    /// The members that have no complete snapshot in it, separated by commas.
    pub fn lacking(&self) -> String {
        let lacking = self.members.iter().filter(|member| !member.complete);
        lacking.map(|member| member.source.as_str()).collect::<Vec<_>>().join(", ")
    }
}

/// The snapshots of a set, the oldest first.
pub fn snapshots(client: &Client, set: &RecoverySet) -> Result<Vec<SetSnapshot>, Failure> {
    let mut captures: BTreeMap<RunId, (SetCapture, BTreeMap<SourceId, SetSnapshotMember>)> = BTreeMap::new();
    let mut names: BTreeMap<SourceId, String> = set.ids.iter().copied().zip(set.members.iter().cloned()).collect();
    // Grows by the former members that the manifests name.
    let mut sources = set.ids.clone();
    let mut read = 0;
    while let Some(source) = sources.get(read).copied() {
        read += 1;
        let reader = match SnapshotReader::open(&format!("{source}@latest"), client) {
            Err(failure) if failure.code() == Code::NotFound => continue,
            opened => opened?,
        };
        let name = names.entry(source).or_insert_with(|| reader.manifests().name(source));
        let last_good = reader.manifests().select(&format!("{source}@{LAST_GOOD}")).map_or(0, |it| it.head().sequence);
        for manifest in reader.manifests().history(source)? {
            let body = reader.decryptor().body(manifest)?;
            let share = MemberSnapshot::of(&body);
            let Some(share) = share.filter(|share| share.capture.name == set.set) else { continue };
            sources.extend(share.capture.members.iter().filter(|member| !sources.contains(member)).collect::<Vec<_>>());
            let head = manifest.head();
            let is_good = head.sequence <= last_good && !reader.manifests().assess(head).has_suspect_change();
            let member = SetSnapshotMember {
                is_good,
                tags: body.tags,
                ..SetSnapshotMember::new(name, head.snapshot, head.complete, &share)
            };
            captures
                .entry(share.capture.id)
                .or_insert_with(|| (share.capture, BTreeMap::new()))
                .1
                .insert(source, member);
        }
    }
    let assemble = |(capture, mut taken): (SetCapture, BTreeMap<SourceId, SetSnapshotMember>)| {
        let missing = |id: &SourceId| SetSnapshotMember::missing(names.get(id).unwrap_or(&id.to_string()));
        SetSnapshot::new(
            &capture,
            capture.members.iter().map(|id| taken.remove(id).unwrap_or_else(|| missing(id))).collect(),
        )
    };
    let mut found: Vec<SetSnapshot> = captures.into_values().map(assemble).collect();
    found.sort_by_key(|snapshot| snapshot.taken);
    Ok(found)
}

/// The complete snapshot of a set that a selector names: `latest`, `latest~N`, `last-good`, `tag:TAG`, an id
/// prefix, or a time.
pub fn select(client: &Client, name: &str, selector: &str) -> Result<SetSnapshot, Failure> {
    let all = snapshots(client, &super::find(client, name)?)?;
    let mut complete = all.iter().rev().filter(|snapshot| snapshot.complete);
    let by_id: Vec<&SetSnapshot> = all.iter().filter(|it| it.id.to_string().starts_with(selector)).collect();
    let moment = parse_moment(selector, &text::zoned(client.clock.wall(), TimeZone::system()), jiff::tz::db());
    let found = match (steps_back(selector), by_id.as_slice(), moment) {
        _ if selector == LAST_GOOD => complete.find(|snapshot| snapshot.members.iter().all(|it| it.is_good)),
        _ if let Some(tag) = selector.strip_prefix(TAG_PREFIX) => {
            complete.find(|snapshot| snapshot.members.iter().flat_map(|it| &it.tags).any(|it| it == tag))
        }
        (Some(back), ..) => complete.nth(back),
        (None, [only], _) => Some(*only),
        (None, _, Ok(moment)) => complete.find(|snapshot| snapshot.taken <= moment.last),
        (None, ..) => None,
    };
    let list = format!("List the set's snapshots: strongroom set ls {name}");
    let found = found.ok_or_else(|| {
        Failure::new(Code::NotFound, format!("{selector} names no complete snapshot of the recovery set {name}"))
            .advise(&list)
    })?;
    if !found.complete {
        let what = format!("snapshot {} of the recovery set {name} lacks {}", text::short(found.id), found.lacking());
        return Err(
            Failure::new(Code::Usage, what).advise(format!("Select a complete one, or restore single members. {list}"))
        );
    }
    if let Some(newest) = all.last().filter(|newest| selector == "latest" && !newest.complete) {
        client.warn(format!("the newest snapshot of {name} lacks {}, so an earlier one is used", newest.lacking()));
    }
    Ok(found.clone())
}
