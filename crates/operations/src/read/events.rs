//! Computes the events between two snapshots, resolves the options that choose among them, and prints what was inferred.

use std::sync::Arc;

use strongroom_backup::capture::comparison::{Anomaly, Comparison};
use strongroom_backup::repair::events::{Choice, Events, Group, inferred_rules};
use strongroom_backup::snapshot::profile::{current_profile_of, parse_profile};
use strongroom_backup::snapshot::progress::Progress;
use strongroom_core::error::Code;
use strongroom_core::profile::Profile;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;
use strongroom_repository::decryptor::OpenSnapshot;

use super::reader::SnapshotReader;
use super::{profiles, secret_columns};
use crate::Client;
use crate::installation::observer::Operation;

/// The most events that a finding names.
const TITLES_MAX: usize = 3;
/// The most intervals from which rules are inferred.
const INTERVALS_MAX: usize = 10;

/// The options that choose events. By default none is given.
#[derive(Clone, Copy, Debug, Default)]
pub struct EventRequest<'a> {
    /// The events that made the later snapshot suspect.
    pub suspect: bool,
    /// Further events, each by one of its records as `CLASS:KEY`.
    pub included: &'a [String],
    /// Events that are left out. Without the other options, all others are chosen.
    pub excluded: &'a [String],
}

impl EventRequest<'_> {
    pub(crate) const fn is_given(&self) -> bool {
        self.suspect || !self.included.is_empty() || !self.excluded.is_empty()
    }

    /// The options, one a line, for a second person to approve.
    pub(crate) fn details(&self) -> Vec<String> {
        let included = self.included.iter().map(|it| format!("--event {it}"));
        let excluded = self.excluded.iter().map(|it| format!("--except-event {it}"));
        self.suspect.then(|| "--suspect".to_owned()).into_iter().chain(included).chain(excluded).collect()
    }

    pub(crate) fn choose(&self, events: &Events, later: &OpenSnapshot) -> Result<Choice, Failure> {
        let id = text::short(later.manifest.head().snapshot);
        if self.suspect && !Comparison::of(&later.body).is_some_and(|it| it.is_suspect()) {
            return Err(Failure::new(Code::Usage, format!("--suspect was given, but snapshot {id} is not suspect")).advise(
                "Name the snapshot that `strongroom status` reports, or choose changes with --event, --class or --field.",
            ));
        }
        let mut choice = if self.suspect { suspect(events, later) } else { Choice::default() };
        let named = |selector: &String| {
            events.named(selector.trim()).ok_or_else(|| {
                let example =
                    events.all().first().map(|it| format!(", such as {}", text::quoted(&events.selector(it.root))));
                Failure::new(Code::NotFound, format!("no event up to snapshot {id} contains the record {selector}"))
                    .advise(format!("Name a changed record as CLASS:KEY{}.", example.unwrap_or_default()))
            })
        };
        for event in events.all().iter().filter(|_| !self.suspect && self.included.is_empty()) {
            choice.include(events, event);
        }
        for selector in self.included {
            choice.include(events, named(selector)?);
        }
        for selector in self.excluded {
            choice.exclude(named(selector)?);
        }
        Ok(choice)
    }
}

/// The events between two snapshots or points. No secret column names a record in them.
pub(crate) fn between(
    reader: &SnapshotReader,
    ends: [&OpenSnapshot; 2],
    progress: &Progress,
) -> Result<Events, Failure> {
    compute(reader, ends, None, progress)
}

/// The same, with what has been deleted since. A newest snapshot that can't be read must not prevent a repair.
pub(crate) fn for_repair(
    reader: &SnapshotReader,
    ends @ [_, after]: [&OpenSnapshot; 2],
    progress: &Progress,
) -> Result<Events, Failure> {
    let (manifests, head) = (reader.manifests(), after.manifest.head());
    let newest = manifests.newest(head.source).ok().flatten().filter(|it| it.head().sequence > head.sequence);
    let newest = newest.and_then(|it| reader.decryptor().snapshot(manifests, it).ok());
    let events = newest.and_then(|it| compute(reader, ends, Some(&it), progress).ok());
    events.map_or_else(|| between(reader, ends, progress), Ok)
}

fn compute(
    reader: &SnapshotReader,
    [before, after]: [&OpenSnapshot; 2],
    newest: Option<&OpenSnapshot>,
    progress: &Progress,
) -> Result<Events, Failure> {
    let (view, newest) = (before.view()?, newest.map(OpenSnapshot::view).transpose()?);
    let profile = current_profile_of(&view).attempt(|| "can't read the snapshot's profile")?;
    let profile = secret_columns::of(reader, before)?.extend(profile);
    Events::between(&view, &after.view()?, newest.as_ref(), profile.as_ref(), progress)
        .map_err(|error| Failure::because(error.code(), "can't collect the changes", error))
}

/// The events that made a snapshot suspect.
pub(crate) fn suspect(events: &Events, later: &OpenSnapshot) -> Choice {
    let anomalies = Comparison::of(&later.body).unwrap_or_default().anomalies;
    events.suspect(&anomalies.iter().filter_map(Anomaly::suspicion).collect::<Vec<_>>())
}

/// The titles of the largest suspect events that have parts. The counts describe single records well enough.
pub(crate) fn suspect_titles(events: &Events, later: &OpenSnapshot) -> Vec<String> {
    let choice = suspect(events, later);
    let mut all = events.all().iter().filter(|it| choice.group_of(it) == Group::Suspect && events.parts(it) > 0);
    let mut titles: Vec<String> = all.by_ref().take(TITLES_MAX).map(|it| events.title(it)).collect();
    let more = all.count() as u64;
    titles.extend((more > 0).then(|| text::plural(more, "more event", "more events")));
    titles
}

/// A profile and its text. For a source or a snapshot, the text has the references that were inferred.
pub fn profile_or_inferred(client: &Client, name: &str) -> Result<(Profile, String), Failure> {
    let parse =
        |text: &str| parse_profile(text, name).attempt(|| "the profile can't be used").map_err(profiles::correct);
    let unknown = match profiles::text(name) {
        Ok(text) => return Ok((parse(&text)?, text)),
        Err(failure) => failure,
    };
    let selector = if name.contains('@') { name.to_owned() } else { format!("{name}@latest") };
    let opened = SnapshotReader::open(&selector, client).and_then(|it| Ok((it.snapshot(client, &selector)?, it)));
    let (mut later, reader) =
        opened.map_err(|it| if name.contains('@') || it.code() == Code::WrongKey { it } else { unknown })?;
    let _tracker = client.track(Operation::Query, "inferring references".to_owned(), &Arc::default());
    let profile = current_profile_of(&later.view()?).attempt(|| "can't read the snapshot's profile")?;
    let infer = |before: &OpenSnapshot, after: &OpenSnapshot| {
        inferred_rules(&before.view()?, &after.view()?, profile.as_ref())
            .map_err(|error| Failure::because(error.code(), "can't infer the references", error))
    };
    let (manifests, mut rules) = (reader.manifests(), infer(&later, &later)?);
    let (source, sequence) = (later.manifest.head().source, later.manifest.head().sequence);
    for manifest in manifests.before(source, sequence).take(INTERVALS_MAX) {
        let earlier = reader.decryptor().snapshot(manifests, manifest?)?;
        rules.extend(infer(&earlier, &later)?);
        later = earlier;
    }
    let (source, count) = (manifests.name(source), text::plural(rules.len() as u64, "reference", "references"));
    let rules = Vec::from_iter(rules).join("\n\n");
    let complete = format!("name = \"inferred\"\nproduct = \"{source}\"\n\n{rules}\n");
    let usage = match profile {
        Some(it) => format!("add them to a copy of the profile {}.\n\n{rules}\n", it.name),
        None => {
            format!("save this as a file, and run: strongroom source set {source} --profile FILE.toml\n\n{complete}")
        }
    };
    Ok((
        parse(&complete)?,
        format!("# Inferred for {source}: {count}. Correct or delete any that is wrong.\n# To keep them, {usage}"),
    ))
}
