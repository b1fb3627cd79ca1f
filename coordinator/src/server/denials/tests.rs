//! Tests refreshes of the deny-list while the rows change between pages.

use std::sync::Mutex;

use strongroom_core::id::CertificateSerial;

use super::*;
use crate::state::base::text::Subject;

const AGENT: &str = "spiffe://acme/eu/agent/000102030405060708090a0b0c0d0e0f";

fn denials() -> (Arc<DenyWatch>, Denials) {
    let watch = Arc::new(DenyWatch::default());
    (Arc::clone(&watch), Denials::new(watch))
}

fn identity(text: &str) -> Denial {
    Denial::Identity(Subject::new(text).unwrap())
}

fn number(version: u64) -> CertificateSerial {
    // A serial number has no leading zeros.
    CertificateSerial(((1_u128 << 120) + u128::from(version)).to_be_bytes())
}

/// A list that changes whenever a page is read.
struct ChangingList {
    list: Mutex<List>,
    /// Entries removed after each page.
    removed_per_page: usize,
    /// Entries added after each page.
    added_per_page: usize,
    /// Pages served before the list reports overload.
    pages_max: Option<usize>,
}

#[derive(Default)]
struct List {
    entries: BTreeMap<u64, Denial>,
    version: u64,
    ended: u64,
    pages: usize,
}

impl List {
    fn deny(&mut self) {
        self.version += 1;
        self.entries.insert(self.version, Denial::Serial(number(self.version)));
    }
}

impl ChangingList {
    fn of(entries: usize, removed_per_page: usize) -> Self {
        let mut list = List::default();
        for _ in 0..entries {
            list.deny();
        }
        Self { list: Mutex::new(list), removed_per_page, added_per_page: 0, pages_max: None }
    }

    fn with<T>(&self, act: impl FnOnce(&mut List) -> T) -> T {
        act(&mut self.list.lock().unwrap())
    }
}

impl Listing for ChangingList {
    async fn page(&self, after: u64) -> Result<Page, RefreshError> {
        let mut list = self.list.lock().unwrap();
        list.pages += 1;
        if self.pages_max.is_some_and(|max| list.pages > max) {
            return Err(RefreshError::Busy);
        }
        let behind = list.entries.range((Bound::Excluded(after), Bound::Unbounded));
        let entries = behind.take(PAGE_ROWS_MAX).map(|(version, denial)| (*version, denial.clone())).collect();
        let page = Page { entries, version: list.version, ended: list.ended };
        for _ in 0..self.removed_per_page {
            list.ended += u64::from(list.entries.pop_first().is_some());
        }
        for _ in 0..self.added_per_page {
            list.deny();
        }
        Ok(page)
    }
}

fn is_serial_denied(watch: &DenyWatch, version: u64) -> bool {
    let serial = Serial::from_bytes(number(version).as_bytes()).unwrap();
    watch.current().is_denied(&AGENT.parse().unwrap(), &serial)
}

#[tokio::test]
async fn slow_a_denial_applies_after_one_refresh_despite_an_endless_sweep() {
    let (watch, mut denials) = denials();
    let swept = ChangingList::of(20 * PAGE_ROWS_MAX, 1);
    denials.refresh(&swept).await.unwrap();
    for _ in 0..50 {
        let newest = swept.with(|list| {
            list.deny();
            list.pages = 0;
            list.version
        });
        denials.refresh(&swept).await.unwrap();
        assert!(is_serial_denied(&watch, newest), "{newest}");
        assert!(swept.with(|list| list.pages) <= 1 + REMOVAL_CHECK_PAGES, "a refresh is bounded");
    }
    let (first, listed) = swept.with(|list| (*list.entries.keys().next().unwrap(), list.entries.len()));
    assert!(first > 1 && !is_serial_denied(&watch, 1), "removed entries are dropped");
    assert!(denials.held.len() < listed + 100, "removed entries do not accumulate");
}

#[tokio::test]
async fn an_interrupted_refresh_keeps_its_progress() {
    let (watch, mut denials) = denials();
    let mut swept = ChangingList::of(5 * PAGE_ROWS_MAX, 1);
    let per_look = 2;
    for looks in 1..=2 {
        swept.pages_max = Some(looks * per_look + (looks - 1));
        assert_eq!(denials.refresh(&swept).await, Err(RefreshError::Busy));
        assert_eq!(denials.held.len(), looks * per_look * PAGE_ROWS_MAX);
    }
    swept.pages_max = None;
    denials.refresh(&swept).await.unwrap();
    assert!(is_serial_denied(&watch, 5 * PAGE_ROWS_MAX as u64));
}

#[tokio::test]
async fn a_refresh_fails_if_the_list_grows_faster_than_it_is_read() {
    let (_, mut denials) = denials();
    let swept = ChangingList { added_per_page: PAGE_ROWS_MAX, ..ChangingList::of(PAGE_ROWS_MAX, 0) };
    assert_eq!(denials.refresh(&swept).await, Err(RefreshError::Busy));
}

#[tokio::test]
async fn a_full_list_is_refreshed_after_entries_are_replaced() {
    let (watch, mut denials) = denials();
    let swept = ChangingList::of(DENIED_MAX, 0);
    denials.refresh(&swept).await.unwrap();
    let newest = swept.with(|list| {
        for _ in 0..PAGE_ROWS_MAX {
            list.entries.pop_first();
            list.ended += 1;
            list.deny();
        }
        list.version
    });
    denials.refresh(&swept).await.unwrap();
    assert!(is_serial_denied(&watch, newest) && !is_serial_denied(&watch, 1));
    assert_eq!(denials.held.len(), DENIED_MAX);
}

#[test]
fn failed_refreshes_close_the_list_in_a_bounded_time() {
    let (watch, mut denials) = denials();
    denials.publish().unwrap();
    let at = |seconds: u64| MonotonicTime::from_nanos(seconds * 1_000_000_000);
    let busy = Err(RefreshError::Busy);
    assert_eq!(denials.handle_refresh(Ok(()), at(1), at(0), at(4)), Some(at(1)), "the list dates from its refresh");
    assert_eq!(denials.handle_refresh(busy, at(28), at(1), at(30)), Some(at(1)));
    assert!(!is_serial_denied(&watch, 1));
    assert_eq!(denials.handle_refresh(busy, at(29), at(1), at(31)), Some(at(1)));
    assert!(is_serial_denied(&watch, 1), "all peers are denied");
    assert_eq!(denials.handle_refresh(Err(RefreshError::Ended), at(31), at(1), at(31)), None);
}

#[tokio::test]
async fn a_stalled_refresh_times_out() {
    struct Still;
    impl Listing for Still {
        async fn page(&self, _after: u64) -> Result<Page, RefreshError> {
            std::future::pending().await
        }
    }
    assert_eq!(denials().1.refresh_with_timeout(&Still, Duration::ZERO).await, Err(RefreshError::Busy));
}

#[test]
fn a_closed_list_denies_all_peers_until_the_next_refresh() {
    let (watch, mut denials) = denials();
    let other: SpiffeId = AGENT.replace("agent", "depot").parse().unwrap();
    let serial = Serial::from_bytes(&[1]).unwrap();
    denials.note(&[(1, identity(AGENT)), (2, Denial::Serial(CertificateSerial([7; 16])))]).unwrap();
    denials.publish().unwrap();
    assert!(!watch.current().is_denied(&other, &serial));
    denials.close(RefreshError::Busy);
    assert!(watch.current().is_denied(&other, &serial));
    // The next successful refresh stops denying all peers, even though it finds no new entries.
    denials.note(&[]).unwrap();
    denials.publish().unwrap();
    assert!(!watch.current().is_denied(&other, &serial));
    assert!(watch.current().is_denied(&AGENT.parse().unwrap(), &serial));
}

#[test]
fn an_invalid_entry_is_an_error() {
    let (_, mut denials) = denials();
    assert_eq!(denials.note(&[(1, identity("spiffe://acme/eu/agent"))]), Err(RefreshError::Unreadable));
}
