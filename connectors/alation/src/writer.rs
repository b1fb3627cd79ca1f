//! Writes batches of records, learns the ids of new ones, and finds out which record the server rejected.
//!
//! One bad object can fail a whole request or job, so a failed batch is halved. The results of jobs name rejected
//! objects in no common form, so the records are read back to see which ones an error is about.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};

use strongroom_api::Json;
use strongroom_api::document::{Document, Key, field};
use strongroom_api::store::{Rejections, Write};
use strongroom_connector::source::{Finding, SourceError};

use crate::catalog::Catalog;
use crate::jobs::{self, Report, Status};
use crate::kinds::Kind;
use crate::records::{changed, from_object, key};
use crate::requests::{self, Call, Route};

/// Failed jobs after which the batches of one call are no longer halved.
const FAILED_JOBS_MAX: usize = 64;
const REASON_CHARS_MAX: usize = 400;

#[derive(Clone)]
struct Item<'a> {
    /// The position of its write.
    at: usize,
    record: &'a Document,
    body: Json,
}

/// The items that are still to be sent, in batches.
#[derive(Default)]
struct Queue<'a> {
    batches: VecDeque<(Route, Vec<Item<'a>>)>,
    failed_jobs: usize,
}

impl<'a> Queue<'a> {
    fn add(&mut self, at: usize, record: &'a Document, (route, body): Call) {
        let item = Item { at, record, body };
        match self.batches.iter_mut().find(|(other, items)| items.len() < other.items_max() && *other == route) {
            Some((_, items)) => items.push(item),
            None => self.batches.push_back((route, vec![item])),
        }
    }

    /// Queues the halves of a failed batch, if that can isolate the cause.
    fn retry(&mut self, route: &Route, items: &[Item<'a>], status: Status) -> bool {
        self.failed_jobs += usize::from(matches!(status, Status::Failed | Status::SecondJobFailed));
        let is_useful = status != Status::Finished && items.len() > 1 && self.failed_jobs <= FAILED_JOBS_MAX;
        if is_useful {
            for half in items.chunks(items.len().div_ceil(2)).rev() {
                self.batches.push_front((route.clone(), half.to_vec()));
            }
        }
        is_useful
    }
}

#[derive(Default)]
pub(crate) struct Writer {
    /// Creations that reported no error but did not appear. Sending them again could make duplicates.
    unconfirmed: BTreeSet<(Kind, Key)>,
    /// Records whose second job failed. They may read back correctly although the write is incomplete.
    half_written: BTreeMap<String, String>,
}

impl Writer {
    pub(crate) fn write(&mut self, catalog: &Catalog, kind: Kind, writes: &[Write]) -> Result<Rejections, SourceError> {
        let fields = if kind == Kind::Domain { catalog.index(Kind::Field)? } else { None }.unwrap_or_default();
        let (mut queue, mut rejections) = (Queue::default(), Vec::new());
        for (at, write) in writes.iter().enumerate() {
            match requests::calls(kind, write, &fields) {
                Ok(calls) => calls.into_iter().for_each(|call| queue.add(at, write.document(), call)),
                Err(reason) => rejections.push((at, reason)),
            }
        }
        let mut suspects = Vec::new();
        while let Some((route, items)) = queue.batches.pop_front() {
            let request = route.request(items.iter().map(|item| item.body.clone()).collect());
            let mut report = jobs::run(&catalog.server, &request)?;
            if report.status == Status::SecondJobFailed {
                // The vendor's documentation requires this repetition.
                report = jobs::run(&catalog.server, &request)?;
            }
            if queue.retry(&route, &items, report.status) {
                continue;
            }
            for item in items {
                let name = format!("{}:{}", kind.class(), key(kind, item.record).join(","));
                let reason = reason(&report, item.record);
                match &reason {
                    Some(reason) if report.status == Status::SecondJobFailed => {
                        self.half_written.insert(name, reason.clone())
                    }
                    _ => self.half_written.remove(&name),
                };
                suspects.extend(reason.map(|reason| (item.at, key(kind, item.record), reason)));
            }
        }
        if kind.is_deleted_softly() {
            catalog.forget_indexes();
        }
        let keys: Vec<Key> = suspects.iter().map(|(_, key, _)| key.clone()).collect();
        let found: HashMap<Key, Document> =
            catalog.get(kind, &keys)?.into_iter().map(|it| (key(kind, &it), it)).collect();
        suspects.retain(|(at, key, _)| match (writes.get(*at), found.get(key)) {
            (Some(Write::Delete(_)), found) => found.is_some(),
            (Some(write), Some(found)) => !changed(kind.curated().all(), write.document(), found).is_empty(),
            _ => true,
        });
        rejections.extend(suspects.into_iter().map(|(at, _, reason)| (at, reason)));
        Ok(rejections)
    }

    /// Returns the new id of each record, or why it was not created.
    pub(crate) fn create(
        &mut self,
        catalog: &Catalog,
        kind: Kind,
        records: &[Document],
    ) -> Result<Vec<Result<String, String>>, SourceError> {
        let (mut queue, mut results) = (Queue::default(), BTreeMap::new());
        for (at, record) in records.iter().enumerate() {
            match requests::creation(kind, record) {
                Ok(_) if self.unconfirmed.contains(&(kind, identity(kind, record))) => {}
                Ok(call) => queue.add(at, record, call),
                Err(reason) => drop(results.insert(at, Err(reason))),
            }
        }
        let mut new_ids = NewIds::start(catalog, kind)?;
        while let Some((route, mut items)) = queue.batches.pop_front() {
            let request = route.request(items.iter().map(|item| item.body.clone()).collect());
            let report = jobs::run(&catalog.server, &request.not_idempotent())?;
            let mut created = new_ids.after(&report)?;
            items.retain(|item| {
                let id = created.get_mut(&identity(kind, item.record)).and_then(BTreeSet::pop_first);
                results.extend(id.map(|id| (item.at, Ok(id.to_string()))));
                id.is_none()
            });
            if queue.retry(&route, &items, report.status) {
                continue;
            }
            for item in items {
                let reason = reason(&report, item.record);
                self.unconfirmed.extend(reason.is_none().then(|| (kind, identity(kind, item.record))));
                results.extend(reason.map(|reason| (item.at, Err(reason))));
            }
        }
        catalog.forget_indexes();
        let unconfirmed = || Err("Alation reported no error, but does not list the new object".to_owned());
        Ok((0..records.len()).map(|at| results.remove(&at).unwrap_or_else(unconfirmed)).collect())
    }

    pub(crate) fn findings(&mut self) -> Vec<Finding> {
        let finding = |(name, reason): (String, String)| {
            Finding::incomplete(
                name,
                format!("reached only one of Alation's two stores; save it again in Alation: {reason}"),
            )
        };
        std::mem::take(&mut self.half_written).into_iter().map(finding).collect()
    }
}

/// Finds the objects that a request has created. Some results have no ids, and others only titles, which need not be
/// unique. So except for upserts and flags, the list is compared with its earlier state.
struct NewIds<'a> {
    catalog: &'a Catalog,
    kind: Kind,
    known: BTreeSet<u64>,
}

impl<'a> NewIds<'a> {
    fn start(catalog: &'a Catalog, kind: Kind) -> Result<Self, SourceError> {
        let mut this = Self { catalog, kind, known: BTreeSet::new() };
        this.after(&Report { status: Status::Finished, errors: Vec::new(), result: Json::Null })?;
        Ok(this)
    }

    /// The new ids, by identity.
    fn after(&mut self, report: &Report) -> Result<HashMap<Key, BTreeSet<u64>>, SourceError> {
        let (kind, mut created) = (self.kind, HashMap::<Key, BTreeSet<u64>>::new());
        let mut add = |record: Document| {
            if let Some(id) = field(&record, "id").parse().ok().filter(|id| self.known.insert(*id)) {
                created.entry(identity(kind, &record)).or_default().insert(id);
            }
            Ok(())
        };
        if kind.is_relational() || kind == Kind::Flag {
            let results = report.result.items().iter();
            let mut objects = results.flat_map(|it| if kind == Kind::Flag { it } else { it.get("mapping") }.items());
            objects.try_for_each(|object| add(from_object(kind, object.clone())))?;
        } else if report.status != Status::Refused {
            self.catalog.scan_endpoint(kind, &mut add)?;
        }
        Ok(created)
    }
}

fn identity(kind: Kind, record: &Document) -> Key {
    let columns = kind.identity().map_or(&[][..], |identity| identity.columns);
    columns.iter().map(|column| field(record, column).trim().to_owned()).collect()
}

/// The error that names a record, or else the first few.
fn reason(report: &Report, record: &Document) -> Option<String> {
    let naming = |name: &String| {
        let is_word = |error: &str, at: usize| {
            let (before, after) =
                (error.get(..at).unwrap_or_default(), error.get(at + name.len()..).unwrap_or_default());
            !before.ends_with(char::is_alphanumeric) && !after.starts_with(char::is_alphanumeric)
        };
        report.errors.iter().find(|error| error.match_indices(name.as_str()).any(|(at, _)| is_word(error, at))).cloned()
    };
    let own = ["key", "external_id", "id", "oid"].into_iter().filter_map(|it| record.get(it)).find_map(naming);
    let text = own.or_else(|| report.errors.chunks(3).next().map(|first| first.join("; ")))?;
    Some(text.chars().take(REASON_CHARS_MAX).collect())
}
