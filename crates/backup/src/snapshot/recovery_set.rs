//! How a snapshot records that it is part of a snapshot of a recovery set.
//!
//! There is no manifest for the set. Each member's manifest names the set, the capture's id and all members in its
//! `source_position`, so the set's snapshot is complete exactly if all of those manifests exist and are complete.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use strongroom_connector::view_time;
use strongroom_core::id::{RunId, SourceId};
use strongroom_core::manifest::{ClockReadings, ManifestBody};
use strongroom_core::time::{Interval, WallTime};

const NAME: &str = "set";
const ID: &str = "set_snapshot";
const MEMBERS: &str = "set_members";

/// One capture of a recovery set.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct SetCapture {
    /// The set's name.
    pub name: String,
    /// The id of the set's snapshot.
    pub id: RunId,
    /// The set's members at that time, in restore order.
    pub members: Vec<SourceId>,
}

impl SetCapture {
    /// Stores it in a snapshot's position.
    pub fn record(&self, position: &mut BTreeMap<String, String>) {
        let members = self.members.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
        let entries = [(NAME, self.name.clone()), (ID, self.id.to_string()), (MEMBERS, members)];
        position.extend(entries.map(|(key, value)| (key.to_owned(), value)));
    }
}

/// A member's share of a capture.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct MemberSnapshot {
    /// The capture.
    #[serde(flatten)]
    pub capture: SetCapture,
    /// The earliest possible time of the member's data, in microseconds since 1970.
    pub from_us: i64,
    /// The latest such time.
    pub until_us: i64,
}

impl MemberSnapshot {
    /// What a manifest records; `None` unless its snapshot was taken with a set.
    pub fn of(body: &ManifestBody) -> Option<Self> {
        let position = &body.source_position;
        let members = position.get(MEMBERS)?.split(',').map(|id| id.parse().ok()).collect::<Option<_>>()?;
        let capture = SetCapture { name: position.get(NAME)?.clone(), id: position.get(ID)?.parse().ok()?, members };
        let window = corrected(view_time::of(position)?, &body.clock);
        Some(Self { capture, from_us: window.lo.0, until_us: window.hi.0 })
    }

    /// The interval in corrected time.
    pub const fn window(&self) -> Interval {
        Interval { lo: WallTime(self.from_us), hi: WallTime(self.until_us) }
    }
}

/// Converts an interval on a host's clock to true time. Without a measurement, the clock is taken as it is.
pub fn corrected(interval: Interval, clock: &ClockReadings) -> Interval {
    let (offset, error) = (clock.offset_us.unwrap_or(0), clock.error_us.unwrap_or(0));
    let lo = interval.lo.0.saturating_add(offset).saturating_sub_unsigned(error);
    Interval { lo: WallTime(lo), hi: WallTime(interval.hi.0.saturating_add(offset).saturating_add_unsigned(error)) }
}
