//! Groups the events of one check by their cause: an outage with its effects, or one kind of problem. Pure.

use serde::{Deserialize, Serialize};

use crate::alerts::{Event, OUTAGES, is_part_of_outage};

/// The most related events that a text lists. Chats limit the size of a message.
const LISTED_MAX: usize = 20;

/// An event, with the others of the same cause.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct Notification {
    #[serde(flatten)]
    pub(crate) event: Event,
    /// The same text in all events that were noticed together and have one cause.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) group: Option<String>,
    /// The group's other events, if the webhook gets one request for each group.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) related: Vec<Event>,
    /// True in the daily repetition of a problem that is still open.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) reminder: bool,
}

impl From<Event> for Notification {
    fn from(event: Event) -> Self {
        Self { event, group: None, related: Vec::new(), reminder: false }
    }
}

impl Notification {
    /// One notification for each of its events.
    pub(super) fn split(&self) -> impl Iterator<Item = Self> {
        let events = std::iter::once(&self.event).chain(&self.related);
        events.map(|event| Self { group: self.group.clone(), reminder: self.reminder, ..event.clone().into() })
    }

    pub(super) fn title(&self) -> String {
        let more = if self.related.is_empty() { String::new() } else { format!(" and {} more", self.related.len()) };
        format!("{}{more}{}", self.event.title(), if self.reminder { " (still open)" } else { "" })
    }

    pub(super) fn text(&self) -> String {
        let mut lines = vec![self.event.text()];
        lines.extend(self.reminder.then(|| "This problem is still open.".to_owned()));
        lines.extend(self.related.iter().take(LISTED_MAX).map(|it| {
            let owner = it.owner.as_ref().map_or_default(|owner| format!(" (owner: {owner})"));
            format!("Also {}: {}{owner}", it.about, it.message)
        }));
        if self.related.len() > LISTED_MAX {
            lines.push(format!("And {} more; see `strongroom status`.", self.related.len() - LISTED_MAX));
        }
        lines.join("\n")
    }
}

fn outage_rank(event: &Event) -> usize {
    OUTAGES.iter().position(|kind| event.kind.as_deref() == Some(kind)).unwrap_or(OUTAGES.len())
}

/// One notification for each cause, led by its most general event.
pub(super) fn group(mut events: Vec<Event>, reminder: bool) -> Vec<Notification> {
    events.sort_by_key(outage_rank);
    let mut groups: Vec<Notification> = Vec::new();
    for event in events {
        let is_cause = |first: &Event| {
            let is_outage = outage_rank(first) < OUTAGES.len();
            first.event == event.event
                && event
                    .kind
                    .as_deref()
                    .is_some_and(|kind| first.kind == event.kind || (is_outage && is_part_of_outage(kind)))
        };
        if let Some(group) = groups.iter_mut().find(|it| is_cause(&it.event)) {
            group.group = group.event.kind.as_ref().map(|kind| format!("{} {kind} {}", event.event, group.event.time));
            group.related.push(event);
        } else {
            groups.push(Notification { reminder, ..event.into() });
        }
    }
    groups
}

#[cfg(test)]
mod tests {
    use strongroom_core::time::WallTime;

    use super::*;

    #[test]
    fn a_lost_site_is_one_group_and_so_is_one_problem_of_many_sources() {
        let kinds = ["not_scheduled", "member_down", "region_down"].into_iter().chain(["deletion_paused"; 101]);
        let groups =
            group(kinds.map(|kind| Event { kind: Some(kind.into()), ..Event::test(WallTime(0)) }).collect(), false);
        let sizes: Vec<_> = groups.iter().map(|it| (it.event.kind.as_deref().unwrap(), it.split().count())).collect();
        assert_eq!(sizes, [("region_down", 3), ("deletion_paused", 101)]);
        assert!(groups[0].split().all(|it| it.group.is_some() && it.group == groups[0].group && it.related.is_empty()));
        assert!(groups[1].text().contains("And 80 more"));
    }
}
