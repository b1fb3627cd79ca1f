//! Chooses the base snapshot and the transactions for a recovery point, or explains why there is none.

use strongroom_connector::view_time;
use strongroom_core::error::Code;
use strongroom_core::manifest::{JournalCheck, ManifestBody, ManifestHead};
use strongroom_core::time::{Interval, WallTime};
use strongroom_journal::{TransactionId, Visibility};
use strongroom_model::failure::Failure;
use strongroom_model::text;

use super::outline::{Outline, Parts, Selection, Transaction};
use crate::snapshot::recovery_set::corrected;

const NOT_COMPARED: &str = "no later snapshot has been compared with these transactions";

/// The snapshots and intervals of one source.
pub trait History {
    /// The source's name.
    fn name(&self) -> String;

    /// The sequence numbers of the snapshots that are kept, in ascending order.
    fn sequences(&self) -> Vec<u64>;

    /// One of those snapshots.
    fn base(&self, sequence: u64) -> Result<Base, Failure>;

    /// The interval after it, which has no parts if there is no journal.
    fn interval(&self, sequence: u64) -> Result<StoredInterval<'_>, Failure>;

    /// Whether a snapshot was taken on a server that lacked commits of its primary. Its own time is a recovery point only
    /// once its interval reaches that time.
    fn is_behind(&self, _sequence: u64) -> Result<bool, Failure> {
        Ok(false)
    }
}

/// A time by which all of a snapshot's transactions were committed, given the time by which its view was open.
///
/// The journal that a lagging replica's snapshot has absorbed covers those transactions, and ends earlier than the view.
pub fn data_time(body: &ManifestBody, opened: WallTime) -> WallTime {
    let absorbed = view_time::is_behind(&body.source_position).then(|| body.journal()).flatten();
    absorbed.filter(|it| it.gap.is_none()).and_then(|it| it.until).map_or(opened, |until| until.min(opened))
}

/// What a snapshot contains.
#[derive(Clone, Debug)]
pub struct Base {
    /// Its sequence number.
    pub sequence: u64,
    /// The corrected time by which its view was open, and so all its transactions were committed.
    pub taken: WallTime,
    /// Its transactions, if it has an exact position.
    pub visibility: Option<Visibility>,
}

impl Base {
    /// Reads it from a manifest.
    pub fn of(head: &ManifestHead, body: &ManifestBody) -> Self {
        let opened = view_time::of(&body.source_position).unwrap_or(Interval { lo: head.started, hi: head.finished });
        let taken = data_time(body, corrected(opened, &body.clock).hi);
        Self { sequence: head.sequence, taken, visibility: Visibility::of(&body.source_position) }
    }

    /// Whether it contains a committed transaction.
    pub fn contains(&self, id: TransactionId) -> bool {
        self.visibility.as_ref().is_some_and(|it| it.contains(id))
    }

    /// Whether the server's ids continue from an earlier snapshot. They start again on a replaced server.
    fn continues(&self, earlier: &Self) -> bool {
        match (&earlier.visibility, &self.visibility) {
            (Some(Visibility::Xids { xmax: from, .. }), Some(Visibility::Xids { xmax: to, .. })) => from <= to,
            (Some(Visibility::Before(from)), Some(Visibility::Before(to))) => from <= to,
            _ => false,
        }
    }
}

/// An interval, with what is known about it from elsewhere.
pub struct StoredInterval<'a> {
    /// Its entries.
    pub parts: Parts<'a>,
    /// The result of its check, if a snapshot has absorbed it.
    pub check: Option<JournalCheck>,
    /// The parts hold every transaction until this time. It may be after the last mark: an idle source stores none.
    pub complete_until: Option<WallTime>,
    /// Why it ends early.
    pub gap: Option<String>,
}

/// A requested recovery point.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// Before the first transaction that was committed after this time.
    At(WallTime),
    /// Just before a transaction.
    Before(TransactionId),
    /// Just after a transaction.
    After(TransactionId),
    /// The newest point.
    Latest,
}

/// A recovery point: a snapshot, and the first transactions of its interval.
#[derive(Clone, Debug)]
pub struct Point {
    /// The sequence number of the base snapshot.
    pub base: u64,
    /// The corrected time of the point.
    pub time: WallTime,
    /// The error bound of that time, in microseconds.
    pub error_us: u64,
    /// The number of transactions to replay.
    pub transactions: u64,
    /// The last of them.
    pub last: Option<Transaction>,
    /// The first transaction that is left out.
    pub next: Option<Transaction>,
    /// Whether a later snapshot has confirmed the replayed transactions. It is never `Failed`.
    pub check: JournalCheck,
    /// For the newest point: why the journal ends there.
    pub gap: Option<String>,
    /// Whether the catalog may have changed between the base snapshot and the point.
    #[doc(hidden)]
    pub follows_catalog_change: bool,
    pub(super) selection: Selection,
}

/// The usable extent of an interval.
pub(super) struct Span {
    pub(super) until: WallTime,
    pub(super) gap: Option<String>,
    pub(super) check: JournalCheck,
    pub(super) has_journal: bool,
    /// See [`Outline::cause`].
    pub(super) cause: Option<Transaction>,
    unknown_change: Option<WallTime>,
    /// Whether not even the base's time is known to be recoverable; see [`History::is_behind`].
    is_empty: bool,
    error_us: u64,
}

impl Span {
    /// Reads the interval between a snapshot and the next one that is kept. One that failed its check is empty.
    pub(super) fn read(
        history: &dyn History,
        base: &Base,
        next: Option<&Base>,
        visit: &mut dyn FnMut(Transaction),
    ) -> Result<Self, Failure> {
        let StoredInterval { parts, check, complete_until, gap } = history.interval(base.sequence)?;
        let outline = match &check {
            Some(JournalCheck::Failed(reason)) => {
                Outline { gap: Some(format!("the journal failed its check: {reason}")), ..Outline::default() }
            }
            _ => Outline::read(parts, visit)?,
        };
        let gap = outline.gap.or(gap);
        let is_passed = check == Some(JournalCheck::Passed);
        let reached = next.filter(|next| is_passed && next.sequence == base.sequence + 1).map(|next| next.taken);
        let until = outline.until.max(complete_until.max(reached).filter(|_| gap.is_none()));
        let check = check.filter(|it| !matches!(it, JournalCheck::Failed(_)));
        Ok(Self {
            until: until.map_or(base.taken, |until| until.max(base.taken)),
            has_journal: until.is_some() || gap.is_some(),
            is_empty: until < Some(base.taken) && history.is_behind(base.sequence)?,
            gap,
            check: check.unwrap_or_else(|| JournalCheck::Unchecked(NOT_COMPARED.to_owned())),
            cause: outline.cause,
            unknown_change: outline.unknown_change,
            error_us: outline.error_us,
        })
    }

    fn last_point(&self) -> Option<WallTime> {
        (!self.is_empty).then_some(self.until)
    }
}

/// The point in one interval that comes closest to a target.
struct Candidate {
    point: Point,
    span: Span,
    /// Whether the point is the target.
    is_reached: bool,
    /// Whether the next snapshot lacks a transaction before the point.
    is_past_next: bool,
    /// Whether the next snapshot has a transaction after the point.
    is_before_next: bool,
}

impl Candidate {
    fn read(history: &dyn History, base: &Base, successor: Option<&Base>, target: Target) -> Result<Self, Failure> {
        let (mut selection, mut last, mut next) = (Selection::default(), None::<Transaction>, None);
        let (mut is_past_next, mut is_before_next, mut has_catalog_change) = (false, false, false);
        let span = Span::read(history, base, successor, &mut |transaction| {
            let is_in_next = successor.is_some_and(|it| it.contains(transaction.id));
            let is_after = match target {
                Target::At(time) => transaction.time > time,
                Target::Before(id) => transaction.id == id,
                Target::After(id) => last.is_some_and(|last| last.id == id),
                Target::Latest => false,
            };
            if is_after || next.is_some() {
                next.get_or_insert(transaction);
                is_before_next |= is_in_next;
            } else {
                selection.push(&transaction);
                last = Some(transaction);
                is_past_next |= !is_in_next;
                has_catalog_change |= transaction.changes_catalog;
            }
        })?;
        let next = next.or(span.cause.filter(|cause| target == Target::Before(cause.id)));
        let time = match target {
            Target::At(time) => (next.is_some() || (time <= span.until && !span.is_empty)).then_some(time),
            Target::Before(_) => next.map(|it| it.time),
            Target::After(id) => last.filter(|it| it.id == id).map(|it| it.time),
            Target::Latest => Some(last.map_or(span.until, |it| it.time.max(span.until))),
        };
        // The last included commit may be later than the point, by more than the next one's error bound.
        let overshoot =
            last.zip(time).map_or(0, |(last, time)| last.error_us.saturating_sub(time.0.abs_diff(last.time.0)));
        let point = Point {
            base: base.sequence,
            time: time.unwrap_or(span.until),
            error_us: next.map_or(span.error_us, |it| it.error_us).max(overshoot),
            transactions: selection.count(),
            last,
            next,
            check: if is_past_next { JournalCheck::Unchecked(NOT_COMPARED.to_owned()) } else { span.check.clone() },
            gap: span.gap.clone().filter(|_| target == Target::Latest),
            follows_catalog_change: has_catalog_change
                || span.unknown_change.is_some_and(|since| last.is_some_and(|last| since <= last.time)),
            selection,
        };
        Ok(Self { point, span, is_reached: time.is_some(), is_past_next, is_before_next })
    }
}

/// Finds a recovery point. Its base is the newest snapshot that contains no later transaction.
pub fn locate(history: &dyn History, target: Target) -> Result<Point, Failure> {
    let sequences = history.sequences();
    let Some(newest) = sequences.last() else {
        let name = history.name();
        return Err(Failure::new(Code::NotFound, format!("{name} has no snapshot"))
            .advise(format!("Take one with `strongroom backup {}`.", text::quoted(&name))));
    };
    let search = Search { history, sequences: &sequences, target };
    match target {
        Target::At(time) => search.at(time),
        Target::Before(id) | Target::After(id) => search.transaction(id),
        Target::Latest => search.latest(&history.base(*newest)?),
    }
}

/// The newest time, not after `time`, to which all of these sources can be recovered.
pub fn common_time(histories: &[impl History], mut time: WallTime) -> Result<Option<WallTime>, Failure> {
    loop {
        let tried = time;
        for history in histories {
            let search = Search { history, sequences: &history.sequences(), target: Target::At(time) };
            let Some(nearest) = search.nearest_until(time)? else { return Ok(None) };
            time = nearest;
        }
        if time == tried {
            return Ok(Some(time));
        }
    }
}

struct Search<'a> {
    history: &'a dyn History,
    sequences: &'a [u64],
    target: Target,
}

impl Search<'_> {
    /// The interval before a snapshot, which also holds what was committed while that snapshot was taken.
    fn overlapping(&self, next: &Base) -> Result<Option<(Base, Candidate)>, Failure> {
        let Some(sequence) = next.sequence.checked_sub(1).filter(|it| self.sequences.contains(it)) else {
            return Ok(None);
        };
        let base = self.history.base(sequence)?;
        if !next.continues(&base) {
            return Ok(None);
        }
        let candidate = Candidate::read(self.history, &base, Some(next), self.target)?;
        Ok(Some((base, candidate)))
    }

    fn latest(&self, base: &Base) -> Result<Point, Failure> {
        let own = Candidate::read(self.history, base, None, self.target)?.point;
        // The site may have been lost before the new interval was uploaded. Damage to the old one must not be in the way.
        if own.transactions == 0
            && let Ok(Some((_, earlier))) = self.overlapping(base)
            && earlier.is_past_next
            && earlier.point.time > own.time
        {
            return Ok(earlier.point);
        }
        Ok(own)
    }

    fn at(&self, time: WallTime) -> Result<Point, Failure> {
        let [base, next] = self.snapshots_around(time)?;
        let what = format!("{} can't be recovered to {}", self.history.name(), text::fine_time(time));
        let Some(base) = base else {
            return Err(refusal(&what, "its oldest snapshot is later", None, next.as_ref()));
        };
        let own = Candidate::read(self.history, &base, next.as_ref(), self.target)?;
        if own.is_reached {
            return Ok(own.point);
        }
        let earlier = self.overlapping(&base).ok().flatten().map(|(_, it)| it);
        let until = earlier.as_ref().and_then(|it| it.span.last_point()).max(own.span.last_point());
        let reason = match (&own.span.gap, own.span.has_journal) {
            (Some(gap), _) => format!("the journal has a gap, because {gap}"),
            (None, _) if own.span.is_empty => "its server lacked commits of the primary at that time".to_owned(),
            (None, true) => "the journal does not reach that time".to_owned(),
            (None, false) => "no journal is stored for that time".to_owned(),
        };
        let point = earlier.filter(|it| it.is_reached).map(|it| it.point);
        point.ok_or_else(|| refusal(&what, &reason, until, next.as_ref()))
    }

    /// The time itself if it is recoverable, or else the nearest earlier one.
    fn nearest_until(&self, time: WallTime) -> Result<Option<WallTime>, Failure> {
        let [Some(base), next] = self.snapshots_around(time)? else { return Ok(None) };
        let own = Candidate::read(self.history, &base, next.as_ref(), self.target)?;
        let earlier = if own.is_reached { None } else { self.overlapping(&base).ok().flatten() };
        Ok(earlier.map(|(_, it)| it.point.time).max((own.is_reached || !own.span.is_empty).then_some(own.point.time)))
    }

    /// The newest snapshot by a time, and the one after it. The search starts at the newest and doubles its steps.
    fn snapshots_around(&self, time: WallTime) -> Result<[Option<Base>; 2], Failure> {
        let (mut low, mut high, mut step) = (0, self.sequences.len(), 1_usize);
        let (mut before, mut after) = (None, None);
        while low < high {
            let at = high.saturating_sub(step).max(usize::midpoint(low, high));
            let Some(sequence) = self.sequences.get(at) else { break };
            let base = self.history.base(*sequence)?;
            if base.taken <= time {
                (low, before) = (at + 1, Some(base));
            } else {
                (high, after) = (at, Some(base));
            }
            step = step.saturating_mul(2);
        }
        Ok([before, after])
    }

    /// Reads only the intervals that can hold the id. If a replaced server has used it again, the newest use counts.
    fn transaction(&self, id: TransactionId) -> Result<Point, Failure> {
        let name = self.history.name();
        let what = format!("transaction {id} is not in the journal of {name}");
        let (mut next, mut in_gap) = (None::<Base>, None);
        for sequence in self.sequences.iter().rev() {
            let base = self.history.base(*sequence)?;
            let is_over = next.as_ref().is_none_or(|next| next.contains(id) || !next.continues(&base));
            if is_over && base.visibility.is_some() && !base.contains(id) {
                let own = Candidate::read(self.history, &base, next.as_ref(), self.target)?;
                if own.is_reached {
                    return self.without_later_commits(base, own.point);
                }
                if let Some((earlier, found)) = self.overlapping(&base)?.filter(|(_, it)| it.is_reached) {
                    return self.without_later_commits(earlier, found.point);
                }
                if let Some(gap) = own.span.gap.filter(|_| in_gap.is_none()) {
                    let reason = format!("the journal has a gap, because {gap}");
                    in_gap = Some(refusal(&what, &reason, Some(own.span.until), next.as_ref()));
                }
            }
            next = Some(base);
        }
        let advice = format!(
            "List the transactions with `strongroom log {}`. A new one appears within seconds.",
            text::quoted(&name)
        );
        Err(in_gap.unwrap_or_else(|| Failure::new(Code::NotFound, what).advise(advice)))
    }

    /// A commit can become visible after later ones. A snapshot that was taken meanwhile can't be its base.
    fn without_later_commits(&self, mut base: Base, mut point: Point) -> Result<Point, Failure> {
        while point.time.0.saturating_sub_unsigned(point.error_us) <= base.taken.0
            && let Some((earlier, found)) = self.overlapping(&base)?
            && found.is_reached
            && found.is_before_next
        {
            (base, point) = (earlier, found.point);
        }
        Ok(point)
    }
}

/// Refuses a point, and names the nearest ones with the precision that `--at` needs to select them.
fn refusal(what: &str, reason: &str, before: Option<WallTime>, next: Option<&Base>) -> Failure {
    let before = before.map(|time| format!("The nearest earlier point is --at {time}."));
    let after = next.map_or_else(
        || "There is no later point yet.".to_owned(),
        |next| format!("The nearest later point is --at {}.", next.taken),
    );
    let advice: Vec<String> = before.into_iter().chain([after]).collect();
    Failure::new(Code::JournalGap, format!("{what}: {reason}")).advise(advice.join(" "))
}
