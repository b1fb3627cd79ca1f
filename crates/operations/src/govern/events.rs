//! Shows audit events to people: with names in place of ids, and with their attachments.

use std::collections::BTreeMap;

use serde::Serialize;
use strongroom_core::contract::BackupPolicy;
use strongroom_core::error::Code;
use strongroom_core::time::WallTime;
use strongroom_model::evidence::{ATTACHMENT_FIELD, DisclosureKind, POLICY_ARCHIVE_ACTION};
use strongroom_model::failure::Failure;
use strongroom_model::runs::RUN_RESULT_ACTION;
use strongroom_model::text;

use crate::Client;
use crate::installation::coordinator::history::{self, Entry, Selection};
use crate::installation::coordinator::{Coordinator, agents, depots, rows};
use crate::read::disclosure::Details;

/// The hexadecimal digits of an id.
const ID_DIGITS: usize = 32;
/// The events on one page.
const PAGE_EVENTS: usize = 100;
/// The events that one page searches for a text.
const SEARCHED_EVENTS: u64 = 20_000;

/// The names of sources, depots and agents, by id.
#[derive(Clone, Debug, Default)]
pub struct ObjectNames(pub BTreeMap<String, String>);

impl ObjectNames {
    fn read(coordinator: &mut Coordinator) -> Result<Self, Failure> {
        let mut names = BTreeMap::new();
        names.extend(coordinator.source_rows(None)?.iter().map(|row| (row.source.clone(), rows::name(row).to_owned())));
        names.extend(depots::depots(coordinator)?.into_iter().map(|it| (it.depot, it.name)));
        names.extend(agents::agents(coordinator)?.into_iter().map(|it| (it.agent, it.name)));
        Ok(Self(names))
    }

    /// Learns the names that an event ties to ids.
    pub fn learn(&mut self, entry: &Entry) {
        match (entry.action.as_str(), entry.object.split(' ').collect::<Vec<_>>().as_slice()) {
            ("placement.begin", [_, "at", depot, name, ..]) => {
                self.0.insert((*depot).to_owned(), (*name).to_owned());
            }
            (RUN_RESULT_ACTION, [source, run, outcome @ ..]) => {
                let source = self.describe(source);
                self.0.insert((*run).to_owned(), format!("run {} of {source}", text::short(run)));
                if let ["succeeded" | "durable", snapshot] = outcome {
                    self.0.insert((*snapshot).to_owned(), format!("{source}@{}", text::short(snapshot)));
                }
            }
            _ => {}
        }
    }

    /// An event's object with names in place of known ids, and with other ids shortened.
    pub fn describe(&self, object: &str) -> String {
        let object = object.rsplit_once(' ').filter(|(_, last)| is_attachment(last)).map_or(object, |(rest, _)| rest);
        let is_separator = |c: char| !c.is_ascii_alphanumeric();
        let mut described = String::new();
        for piece in object.split_inclusive(is_separator) {
            let word = piece.trim_end_matches(is_separator);
            if word.len() < ID_DIGITS || !word.bytes().all(|it| it.is_ascii_hexdigit()) {
                described.push_str(piece);
                continue;
            }
            // Runs and snapshots have their source's name, which is only needed where nothing precedes them.
            let name = self.0.get(word).filter(|name| described.is_empty() || !name.contains([' ', '@']));
            described.push_str(&piece.replacen(word, &name.cloned().unwrap_or_else(|| text::short(word)), 1));
        }
        described
    }
}

fn is_attachment(word: &str) -> bool {
    word.split_once('=').is_some_and(|(key, _)| key == ATTACHMENT_FIELD)
}

/// One event of the audit log.
#[derive(Clone, Debug, Serialize, schemars::JsonSchema)]
pub struct ShownEvent {
    /// Its position in the log.
    pub event: u64,
    /// The leader's wall clock.
    #[serde(serialize_with = "text::rfc3339")]
    #[schemars(with = "String", extend("format" = "date-time"))]
    pub time: WallTime,
    /// The actor's name.
    pub actor: String,
    /// Its action.
    pub action: String,
    /// Its object, as it is recorded.
    pub object: String,
    /// Its object with names.
    pub description: String,
    /// The code with which it was refused.
    pub refusal: Option<String>,
    /// The backup policy that it archives.
    pub policy: Option<BackupPolicy>,
    /// Its target and records.
    pub details: Option<Details>,
    /// Why its target and records could not be decrypted.
    pub details_error: Option<String>,
}

impl ShownEvent {
    fn new(entry: Entry, names: &ObjectNames) -> Self {
        let Entry { number: event, time, actor, action, object, refusal } = entry;
        let description = names.describe(&object);
        Self {
            event,
            time,
            actor,
            action,
            object,
            description,
            refusal,
            policy: None,
            details: None,
            details_error: None,
        }
    }

    /// Everything but its single records, as labels and values.
    pub fn fields(&self) -> Vec<(&'static str, String)> {
        let mut fields = vec![
            ("Time", text::time(self.time)),
            ("Actor", self.actor.clone()),
            ("Action", self.action.clone()),
            ("Object", self.description.clone()),
            ("As recorded", self.object.clone()),
        ];
        fields.extend(self.refusal.clone().map(|code| ("Refused", code)));
        fields.extend(self.policy.as_ref().map(|it| ("Former policy", crate::govern::policy::format::summary(it))));
        fields.extend(self.details_error.clone().map(|why| ("Not decrypted", why)));
        if let Some(Details { target, classes, omitted, .. }) = &self.details {
            let records = |count: &u64| text::plural(*count, "record", "records");
            fields.extend((!target.is_empty()).then(|| ("Target", target.clone())));
            fields.extend(classes.iter().map(|(class, count)| ("Class", format!("{class}, {}", records(count)))));
            fields.extend((*omitted > 0).then(|| ("Not listed", records(omitted))));
        }
        fields
    }

    fn has_words(&self, words: &str) -> bool {
        let Self { actor, action, object, description, .. } = self;
        let refusal = self.refusal.as_ref().map_or_default(|code| format!("refused {code}"));
        let all = format!("{actor} {action} {object} {description} {refusal}").to_lowercase();
        words.to_lowercase().split_whitespace().all(|word| all.contains(word))
    }
}

/// Reads one event with its attachment.
pub fn show(client: &Client, number: u64) -> Result<ShownEvent, Failure> {
    let mut coordinator = Coordinator::look(client)?;
    let (size, mut found) = (history::size(&mut coordinator)?, None);
    history::read(&mut coordinator, number..size.min(number.saturating_add(1)), |entry| found = Some(entry))?;
    let entry = found.ok_or_else(|| {
        Failure::new(Code::NotFound, format!("the audit log has no event {number}"))
            .advise(format!("Give a number below {size}. `strongroom report compliance` cites events by number."))
    })?;
    let mut shown = ShownEvent::new(entry, &ObjectNames::read(&mut coordinator)?);
    let attachment = history::attachment(&mut coordinator, Selection::Period(None), number)?;
    drop(coordinator);
    if shown.action == POLICY_ARCHIVE_ACTION {
        shown.policy = archived_policy(&attachment);
    } else if DisclosureKind::of_action(&shown.action).is_some()
        && !attachment.is_empty()
        && let Some(source) = shown.object.split(' ').next().and_then(|id| id.parse().ok())
    {
        match Details::decrypt(client, source, &attachment) {
            Ok(details) => shown.details = Some(details),
            Err(failure) => shown.details_error = Some(format!("{}. {}", failure.chain().join(": "), failure.next())),
        }
    }
    Ok(shown)
}

/// Reads the attachment of a `contract.archive` event.
pub fn archived_policy(attachment: &[u8]) -> Option<BackupPolicy> {
    serde_json::from_slice(attachment).ok()
}

/// A page of the audit log.
pub struct EventPage {
    /// The matches without their attachments, the newest first.
    pub events: Vec<ShownEvent>,
    /// The positions that the page covers.
    pub searched: std::ops::Range<u64>,
    /// The number of events in the log.
    pub total: u64,
}

/// The newest events before a position that contain all of these words, in either case.
pub fn page(client: &Client, words: &str, before: Option<u64>) -> Result<EventPage, Failure> {
    let mut coordinator = Coordinator::look(client)?;
    let (total, mut names) = (history::size(&mut coordinator)?, ObjectNames::read(&mut coordinator)?);
    let end = before.map_or(total, |before| before.min(total));
    let start = end.saturating_sub(if words.is_empty() { PAGE_EVENTS as u64 } else { SEARCHED_EVENTS });
    let mut entries = Vec::new();
    // A run's result names its earlier events, and may be on the page before.
    history::read(&mut coordinator, start..total.min(end + PAGE_EVENTS as u64), |entry| {
        names.learn(&entry);
        entries.extend((entry.number < end).then_some(entry));
    })?;
    let shown = entries.into_iter().rev().map(|entry| ShownEvent::new(entry, &names));
    let events: Vec<ShownEvent> = shown.filter(|it| it.has_words(words)).take(PAGE_EVENTS).collect();
    let start = events.get(PAGE_EVENTS - 1).map_or(start, |it| it.event);
    Ok(EventPage { events, searched: start..end, total })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn known_ids_become_names_and_others_are_shortened() {
        let [source, run, snapshot] = ["a", "b", "c"].map(|digit| digit.repeat(ID_DIGITS));
        let mut names = ObjectNames([(source.clone(), "cmdb".to_owned())].into());
        let (action, object) = (RUN_RESULT_ACTION.to_owned(), format!("{source} {run} succeeded {snapshot}"));
        let entry = Entry { number: 0, time: WallTime(0), actor: String::new(), action, object, refusal: None };
        names.learn(&entry);
        assert_eq!(names.describe(&entry.object), "cmdb bbbbbbbbbb succeeded cccccccccc");
        assert_eq!(names.describe(&snapshot), "cmdb@cccccccccc");
        assert_eq!(names.describe(&format!("{source}: größer attachment={run}{run}")), "cmdb: größer");
    }
}
