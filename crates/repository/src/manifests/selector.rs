//! Selectors: the ways to name a snapshot.
//!
//! ```text
//!   latest            the newest of any source           NAME@latest     the newest of a source
//!   3f9c…             an id, or a unique prefix of one   NAME@latest~2   the second before that
//!   NAME@3f9c…        the same, of one source            NAME@TIME       the newest of a source that began by then
//!   NAME@last-good    the last before a suspect change that is neither accepted nor repaired
//!   NAME@tag:TAG      the newest of a source that has the tag
//! ```
//!
//! `NAME@at:…`, `NAME@before:…` and `NAME@after:…` name a point in the journal, which has no manifest.
//!
//! The newest is the last in its chain, whatever time it claims: a clock may have been wrong, or an agent stolen.

use std::collections::BTreeMap;

use jiff::tz::TimeZone;
use strongroom_connector::redact::redact_url;
use strongroom_core::error::Code;
use strongroom_core::id::SourceId;
use strongroom_core::input::{Moment, parse_moment};
use strongroom_core::manifest::{ManifestHead, VerifiedManifest};
use strongroom_core::time::WallTime;
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_retention::suspects::LastGood;

use super::Manifests;
use super::catalog::CatalogEntry;
use super::tags::{TAG_PREFIX, split_source};
use crate::verify;

/// The shortest id prefix after a source's name.
const ID_DIGITS_MIN: usize = 4;
/// The snapshots on either side of a time that are read, because the catalog's times differ from those in the manifests.
const TIME_MARGIN: usize = 4;
/// The tag of the snapshots of imported dumps.
const IMPORTED_TAG: &str = "strongroom:imported";

/// The selector of a source's last good snapshot, after its name.
pub const LAST_GOOD: &str = "last-good";

impl Manifests {
    /// The snapshot that a selector names.
    pub fn select(&self, selector: &str) -> Result<&VerifiedManifest, Failure> {
        if let Some(back) = steps_back(selector) {
            let last = self.sources().into_iter().map(|source| self.newest(source)).collect::<Result<Vec<_>, _>>()?;
            let last = last.into_iter().flatten().max_by_key(|manifest| manifest.head().started);
            return self.before_last(
                last.ok_or_else(|| self.none_yet("there are no snapshots yet".to_owned()))?.head().source,
                back,
            );
        }
        // Parts of a URL would show its password in the messages below.
        refuse_url(selector)?;
        require_source(selector)?;
        if let Some((name, _)) = split_point(selector) {
            let what = format!("{selector} is a point in the journal, but a snapshot is needed here");
            return Err(
                Failure::new(Code::Usage, what).advise(format!("Select one from `strongroom snapshots {name}`."))
            );
        }
        if let Some((name, at)) = split_source(selector) {
            return self.select_of_source(name, at);
        }
        if let Some(found) = self.listed_as(selector)? {
            return Ok(found);
        }
        self.read_all()?;
        let is_prefix = |manifest: &&VerifiedManifest| {
            !selector.is_empty() && manifest.head().snapshot.to_string().starts_with(&selector.to_ascii_lowercase())
        };
        let mut fitting = self.by_time().into_iter().filter(is_prefix);
        match (fitting.next(), fitting.count()) {
            (Some(only), 0) => Ok(only),
            (Some(_), more) => {
                let what = format!("{} snapshots have ids that begin with {selector}", more + 1);
                Err(Failure::new(Code::Ambiguous, what))
            }
            (None, _) if self.heads().verified.iter().any(|it| is_prefix(&it)) => Err(forgotten(selector)),
            (None, _) if self.source_named(selector).is_some() => {
                Err(Failure::new(Code::NotFound, format!("{selector} is a source, not a snapshot"))
                    .advise(format!("Name one of its snapshots, for example {selector}@latest.")))
            }
            (None, _) => Err(self.or_unreadable(
                Failure::new(Code::NotFound, format!("there is no snapshot {selector}"))
                    .advise("List them with `strongroom snapshots`; the newest is `latest`. Retention may have deleted this one."),
            )),
        }
    }

    /// The snapshot that the catalog lists under an id prefix, if that saves reading all manifests.
    fn listed_as(&self, prefix: &str) -> Result<Option<&VerifiedManifest>, Failure> {
        if self.has_read_all() || prefix.is_empty() {
            return Ok(None);
        }
        let Some(entry) = self.catalog.find(&prefix.to_ascii_lowercase())? else { return Ok(None) };
        let found = self.range(entry.source, entry.sequence..=entry.sequence)?.pop();
        Ok(found.filter(|it| it.head().snapshot == entry.snapshot))
    }

    /// The snapshots among which a time selects: those that the catalog lists around it, if their manifests confirm that
    /// they enclose it, and otherwise all.
    fn around(&self, source: SourceId, moment: Moment) -> Result<Vec<&VerifiedManifest>, Failure> {
        let (sequences, catalog) = (self.sequences(source), self.catalog.all()?);
        let listed = || catalog.iter().filter(|it| it.source == source);
        let is_before = |time| time <= moment.last && (moment.is_day || !moment.contains(time));
        let early = listed().filter(|it| !is_before(it.taken)).map(|it| it.sequence).min();
        let late = listed().filter(|it| it.taken <= moment.last).map(|it| it.sequence).max();
        let Some((early, late)) = early.or(late).zip(late.or(early)).filter(|_| !self.has_read_all()) else {
            return self.history(source);
        };
        let at = |sequence: u64| sequences.partition_point(|it| *it < sequence);
        let first = at(early.min(late)).checked_sub(TIME_MARGIN).and_then(|at| sequences.get(at)).copied();
        let last = sequences.get(at(early.max(late)) + TIME_MARGIN).copied();
        let window = self.range(source, first.unwrap_or_default()..=last.unwrap_or(u64::MAX))?;
        let encloses = (first.is_none() || window.first().is_some_and(|it| is_before(it.head().started)))
            && (last.is_none() || window.last().is_some_and(|it| it.head().started > moment.last));
        if encloses { Ok(window) } else { self.history(source) }
    }

    fn select_of_source(&self, name: &str, at: &str) -> Result<&VerifiedManifest, Failure> {
        let unknown = || {
            let known: Vec<String> = self.sources().into_iter().map(|source| self.name(source)).collect();
            let failure = Failure::new(Code::NotFound, format!("there is no source {name} with snapshots"));
            if known.is_empty() {
                failure
            } else {
                failure.advise(format!("Sources with snapshots: {}.", known.join(", ")))
            }
        };
        let source = self.source_named(name).ok_or_else(unknown)?;
        self.require_here(source)?;
        if let Some(back) = steps_back(at) {
            return self.before_last(source, back);
        }
        if let Some(tag) = at.strip_prefix(TAG_PREFIX) {
            return self.newest_tagged(source, tag);
        }
        if at == LAST_GOOD {
            return self.last_good(source);
        }
        let moment = match parse_moment(at, &text::zoned(self.now, TimeZone::system()), jiff::tz::db()) {
            Ok(moment) => moment,
            Err(_) if at.len() >= ID_DIGITS_MIN && at.bytes().all(|byte| byte.is_ascii_hexdigit()) => {
                let found = match self.select(at) {
                    Err(failure) if !matches!(failure.code(), Code::NotFound | Code::Ambiguous) => return Err(failure),
                    found => found.ok().filter(|it| it.head().source == source),
                };
                return found.ok_or_else(|| self.none(format!("the source {name} has no single snapshot {at}")));
            }
            Err(error) => {
                let failure = Failure::because(Code::Usage, format!("{at} is not a valid time"), error);
                return Err(failure.advise(format!(
                    "Give a time, an id, latest, latest~N, last-good or tag:TAG; `strongroom snapshots {name}` lists them."
                )));
            }
        };
        let candidates = self.around(source, moment)?;
        if let Some(exact) = self.taken_at(source, &candidates, moment)? {
            return Ok(exact);
        }
        let time = moment.last;
        let (by_then, later): (Vec<_>, Vec<_>) = candidates.into_iter().partition(|it| it.head().started <= time);
        let found = by_then.into_iter().max_by_key(|it| it.head().sequence);
        let found = found.ok_or_else(|| self.none(format!("the source {name} has no snapshot from before {at}")))?;
        let Some(earlier) = later.iter().find(|it| it.head().sequence < found.head().sequence) else {
            return Ok(found);
        };
        let [found, earlier] = [found, earlier].map(|it| text::short(it.head().snapshot));
        let what =
            format!("snapshot {found} of {name} is dated before {at}, but follows {earlier}, which is dated later");
        Err(Failure::new(Code::Ambiguous, what)
            .advise("One of the two timestamps is wrong. Select the snapshot by its id."))
    }

    fn last_good(&self, source: SourceId) -> Result<&VerifiedManifest, Failure> {
        let name = self.name(source);
        self.before_last(source, 0)?;
        let known = self.suspects.get(&source).ok_or_else(last_good_needs_coordinator)?;
        let is_good = |head: &ManifestHead| head.complete && known.may_be_last_good(head.snapshot, head.sequence);
        let end = match known.last_good {
            LastGood::Snapshot(id) => {
                self.listed_as(&id.to_string())?.map_or(u64::MAX, |it| it.head().sequence.saturating_add(1))
            }
            LastGood::Newest => u64::MAX,
            LastGood::Missing => 0,
        };
        let found =
            self.before(source, end).find(|it| it.as_ref().map_or(true, |it| is_good(it.head()))).transpose()?;
        found.ok_or_else(|| {
            let what = format!("no complete snapshot of {name} without a suspect change is available");
            let next = format!("Select one by its id from `strongroom snapshots {name}`.");
            self.or_unreadable(Failure::new(Code::NotFound, what).advise(next))
        })
    }

    /// The snapshot that is `back` steps before the newest of a source.
    fn before_last(&self, source: SourceId, back: usize) -> Result<&VerifiedManifest, Failure> {
        let nth = || match self.sequences(source).into_iter().nth_back(back) {
            Some(sequence) => self.range(source, sequence..=sequence).map(|mut it| it.pop()),
            None => Ok(None),
        };
        // The first read may find invalid manifests, which the second does not count.
        let found = nth().and_then(|_| nth())?;
        found.map(|it| self.require_finished_import(it.head())).transpose()?;
        let (name, count) = (self.name(source), self.sequences(source).len() as u64);
        found.ok_or_else(|| match count {
            0 => self.none_yet(format!("the source {name} has no snapshots yet")),
            _ => self.none(format!("the source {name} has only {}", text::plural(count, "snapshot", "snapshots"))),
        })
    }

    /// Refuses to count back from the end of a chain of imported dumps, while an older dump is being added to it.
    fn require_finished_import(&self, head: &ManifestHead) -> Result<(), Failure> {
        let is_tagged =
            |it: &CatalogEntry| it.snapshot == head.snapshot && it.tags.iter().flatten().any(|it| it == IMPORTED_TAG);
        // An imported dump has no duration. That spares all other snapshots the catalog.
        if head.started != head.finished || !self.catalog.all()?.iter().any(is_tagged) {
            return Ok(());
        }
        let (history, name) = (self.history(head.source)?, self.name(head.source));
        if history.last().is_none_or(|last| history.iter().all(|it| it.head().started <= last.head().started)) {
            return Ok(());
        }
        let what =
            format!("the snapshots of {name} are out of order, because the import of an older dump has not ended");
        let next = format!("Select a snapshot by its id, or repeat the import: strongroom import FILE --source {name}");
        Err(Failure::new(Code::Ambiguous, what).advise(next))
    }

    /// The snapshot for which this very time is printed, if there is one.
    fn taken_at<'a>(
        &self,
        source: SourceId,
        candidates: &[&'a VerifiedManifest],
        moment: Moment,
    ) -> Result<Option<&'a VerifiedManifest>, Failure> {
        if moment.is_day {
            return Ok(None);
        }
        let matching = |times: &dyn Fn(&VerifiedManifest) -> Vec<WallTime>| -> Vec<&'a VerifiedManifest> {
            candidates.iter().copied().filter(|it| times(it).into_iter().any(|time| moment.contains(time))).collect()
        };
        let listed = self.catalog.all()?.iter().filter(|_| self.catalog.are_times_printed);
        let listed: BTreeMap<_, _> = listed.map(|it| (it.snapshot, it.taken)).collect();
        let mut found = matching(&|it| listed.get(&it.head().snapshot).copied().into_iter().collect());
        if found.is_empty() {
            found = matching(&|it| vec![it.head().started]);
        }
        if found.is_empty() {
            found = matching(&|it| it.head().interval.iter().flat_map(|bounds| [bounds.lo, bounds.hi]).collect());
        }
        if found.len() > 1 {
            let ids: Vec<String> = found.iter().map(|it| text::short(it.head().snapshot)).collect();
            let what = format!("{} snapshots of {} were taken at that time", ids.len(), self.name(source));
            return Err(
                Failure::new(Code::Ambiguous, what).advise(format!("Select one by its id: {}.", ids.join(", ")))
            );
        }
        Ok(found.pop())
    }

    fn none_yet(&self, what: String) -> Failure {
        self.or_unreadable(Failure::new(Code::NotFound, what).advise("Take one with `strongroom backup NAME`."))
    }

    fn none(&self, what: String) -> Failure {
        self.or_unreadable(Failure::new(Code::NotFound, what))
    }

    fn or_unreadable(&self, failure: Failure) -> Failure {
        if self.known_findings().iter().any(verify::Finding::is_fault) {
            failure.advise("Some manifests could not be read: run `strongroom verify`.")
        } else {
            failure
        }
    }
}

/// The source and the rest of a selector that names a point in the journal.
pub fn split_point(selector: &str) -> Option<(&str, &str)> {
    let is_point = |rest: &str| ["at:", "before:", "after:"].iter().any(|kind| rest.starts_with(kind));
    split_source(selector).filter(|(name, rest)| !name.contains("://") && is_point(rest))
}

/// Refuses `last-good` and `tag:TAG` without a source.
pub fn require_source(selector: &str) -> Result<(), Failure> {
    if selector == LAST_GOOD || selector.starts_with(TAG_PREFIX) {
        let next = format!("Write SOURCE@{selector}.");
        return Err(Failure::new(Code::Usage, format!("{selector} needs a source")).advise(next));
    }
    Ok(())
}

/// The failure for `last-good` in a rescue or an agent's cache.
pub fn last_good_needs_coordinator() -> Failure {
    Failure::new(Code::Usage, "last-good needs the coordinator, which knows the changes that were accepted")
        .advise("Select a snapshot by its id. `strongroom rescue --ls` and `strongroom show` mark the suspect ones.")
}

/// The failure for a snapshot that was forgotten.
pub fn forgotten(selector: &str) -> Failure {
    Failure::new(Code::Forgotten, format!("snapshot {selector} was forgotten"))
}

/// How far before the newest snapshot `latest` or `latest~N` is; `None` for any other text.
pub fn steps_back(text: &str) -> Option<usize> {
    match text.strip_prefix("latest")? {
        "" => Some(0),
        rest => rest.strip_prefix('~')?.parse().ok(),
    }
}

/// Refuses a URL in the place of a selector, without showing its password.
pub fn refuse_url(selector: &str) -> Result<(), Failure> {
    if selector.contains("://") {
        let failure = Failure::new(Code::NotFound, format!("{} is a URL, not a snapshot", redact_url(selector)));
        return Err(failure.advise("Name the snapshot first, as in: strongroom restore cmdb@latest --to URL"));
    }
    Ok(())
}
