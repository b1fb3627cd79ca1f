//! Decides whether the row versions of the previous backup still identify the same contents.

use strongroom_connector::changes::Baseline;

use super::stamps::FIELDS;

/// Fields of a view's position, and what a difference in each means. The timeline is that of the last checkpoint, so a
/// promotion shows first as the end of recovery.
const POSITION_FIELDS: [(&str, &str); 3] = [
    ("system_identifier", "the server was replaced"),
    ("timeline", "the server's timeline changed"),
    ("in_recovery", "the server changed between primary and standby"),
];

/// Transaction ids are compared in 32 bits, which is unambiguous within this distance.
const WRAPAROUND_DISTANCE: u64 = 1 << 31;

/// The 32-bit transaction ids assigned between two views.
///
/// A frozen row keeps its `xmin` for ever, so its successor at the same position can get the same one, 2³² transactions
/// later. Rows with these ids are therefore read even if their version is known.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct NewTransactions {
    first: u64,
    count: u64,
}

impl NewTransactions {
    #[inline]
    pub(super) fn contains(self, xmin: u32) -> bool {
        u64::from(xmin).wrapping_sub(self.first) % (1 << 32) < self.count
    }
}

/// Compares two views of a table. `None` means that no transaction ended between them, and an error is the reason for
/// a full scan.
pub(super) fn compare(before: &Baseline<'_>, now: &Baseline<'_>) -> Result<Option<NewTransactions>, &'static str> {
    const UNKNOWN: &str = "the previous backup could not record row versions";
    if before.stamp.is_empty() {
        return Err(UNKNOWN);
    }
    let moved = POSITION_FIELDS.into_iter().find(|(name, _)| before.position.get(*name) != now.position.get(*name));
    let changed = FIELDS.into_iter().find(|(name, _)| before.stamp.get(*name) != now.stamp.get(*name));
    if let Some((_, reason)) = moved.or(changed) {
        return Err(reason);
    }
    let (earlier, later) = Visibility::of(before).zip(Visibility::of(now)).ok_or(UNKNOWN)?;
    let count = later.xmax.checked_sub(earlier.xmax).ok_or("the server's transaction counter went backwards")?;
    if later.xmax.saturating_sub(earlier.xmin) >= WRAPAROUND_DISTANCE {
        return Err("over 2 billion transactions have run, so their ids may have wrapped around");
    }
    // A standby does not list the running transactions.
    let is_exact = later.xmin == later.xmax || now.position.get("in_recovery").is_some_and(|it| it == "false");
    Ok((earlier != later || !is_exact).then_some(NewTransactions { first: earlier.xmax, count }))
}

/// The value of `pg_current_snapshot()`, whose transaction ids have 64 bits.
#[derive(PartialEq, Eq)]
struct Visibility<'a> {
    xmin: u64,
    xmax: u64,
    running: &'a str,
}

impl<'a> Visibility<'a> {
    fn of(view: &Baseline<'a>) -> Option<Self> {
        let mut parts = view.position.get("snapshot")?.split(':');
        Some(Self { xmin: parts.next()?.parse().ok()?, xmax: parts.next()?.parse().ok()?, running: parts.next()? })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    fn between(before: &str, now: &str, is_standby: bool) -> Result<Option<NewTransactions>, &'static str> {
        let stamp = &BTreeMap::from([("file".to_owned(), "1".to_owned())]);
        let [before, now] = [before, now].map(|snapshot| {
            BTreeMap::from([("snapshot".into(), snapshot.to_owned()), ("in_recovery".into(), is_standby.to_string())])
        });
        compare(&Baseline { position: &before, stamp }, &Baseline { position: &now, stamp })
    }

    #[test]
    fn nothing_is_read_only_if_no_transaction_ended() {
        assert_eq!(between("5:9:5,7", "5:9:5,7", false), Ok(None));
        assert_eq!(between("9:9:", "9:9:", true), Ok(None));
        assert!(between("5:9:5,7", "5:9:5", false).unwrap().is_some());
        assert!(between("5:9:", "5:9:", true).unwrap().is_some());
    }

    #[test]
    fn transaction_ids_that_may_be_reused_are_not_trusted() {
        assert!(between("9:9:", "8:8:", false).unwrap_err().contains("backwards"));
        assert!(between("9:9:", "2147483657:2147483657:", false).unwrap_err().contains("wrapped"));
        let new = between("4294967290:4294967290:", "4294967306:4294967306:", false).unwrap().unwrap();
        assert_eq!([4_294_967_289, 4_294_967_290, 9, 10].map(|xmin| new.contains(xmin)), [false, true, true, false]);
    }
}
