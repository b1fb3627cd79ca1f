//! The connector counts the journalled transactions that a failover or an earlier disk copy has lost.

use std::sync::Arc;
use std::time::Duration;

use strongroom_connector::ConnectOptions;
use strongroom_connector::log::{Bookmark, Divergence, FollowOptions, Following, TransactionLog};
use strongroom_connector::source::CaptureOptions;
use strongroom_core::id::SourceId;
use strongroom_platform::clock::SystemClock;
use strongroom_testkit::mysql::replication::Pair;
use strongroom_testkit::mysql::{Server, installations};
use strongroom_testkit::wait;

const HOSTS: &str = "CREATE TABLE host (id int AUTO_INCREMENT PRIMARY KEY)";

fn log(server: &Server) -> Box<dyn TransactionLog> {
    let (url, options) = (server.url("cmdb"), ConnectOptions::new(Arc::new(SystemClock)));
    strongroom_connectors::builtin().for_url(&url).unwrap().transaction_log(&url, &options).unwrap()
}

fn snapshot(server: &Server) -> FollowOptions {
    let (url, options) = (server.url("cmdb"), ConnectOptions::new(Arc::new(SystemClock)));
    let source = strongroom_connectors::builtin().for_url(&url).unwrap().source(&url, &options).unwrap();
    let view = source.open(&CaptureOptions { readers: 1, ..CaptureOptions::default() }).unwrap();
    let schemas = view.classes().iter().map(|class| (class.schema.name.clone(), class.schema.clone())).collect();
    FollowOptions { source: SourceId([1; 16]), base: view.facts().position.clone(), schemas, resume: None }
}

fn create_databases(server: &Server) {
    server.create("cmdb", HOSTS);
    server.create("other", HOSTS);
}

/// Commits transactions in `cmdb`, with one in another database after each.
fn insert(server: &Server, count: usize) {
    server.query("cmdb", "INSERT INTO host VALUES (); INSERT INTO other.host VALUES ();".repeat(count));
}

/// Reads the `count` transactions since a snapshot, each of which is a beginning, a change and a commit.
fn read(server: &Server, base: &FollowOptions, bookmark: &Bookmark, count: usize) -> Bookmark {
    let Following::Reader(mut reader) = log(server).follow_from(base, bookmark).unwrap() else { panic!("a gap") };
    for _ in 0..3 * count {
        reader.next(wait::TIMEOUT).unwrap().unwrap();
    }
    assert_eq!(reader.next(Duration::ZERO).unwrap(), None);
    reader.bookmark()
}

#[track_caller]
fn assert_log_is_lost(server: &Server, bookmark: &Bookmark, reason: &str) {
    let base = snapshot(server);
    assert!(!bookmark.matches(&base.base));
    let Following::Gap(gap) = log(server).follow_from(&base, bookmark).unwrap() else { panic!("no gap") };
    assert!(gap.is_log_lost && gap.reason.contains(reason), "{gap:?}");
}

#[test]
fn a_promoted_replica_lacks_the_transactions_that_it_did_not_receive() {
    for installation in installations("a_promoted_replica_lacks_the_transactions_that_it_did_not_receive") {
        let mut pair = Pair::start(&installation);
        let primary = &pair.primary.server;
        create_databases(primary);
        let first = snapshot(primary);
        insert(primary, 2);
        pair.catch_up();
        let replicated = read(primary, &first, &Bookmark::default(), 2);
        pair.pause();

        // Two intervals overlap in two transactions.
        insert(primary, 1);
        let second = snapshot(primary);
        insert(primary, 2);
        let bookmark = read(primary, &first, &replicated, 5);
        insert(primary, 1);
        let bookmark = read(primary, &second, &bookmark, 3);
        assert!(bookmark.matches(&first.base) && bookmark.matches(&second.base));
        assert_eq!(log(primary).divergence(&bookmark).unwrap(), None);

        pair.promote();
        let promoted = &pair.primary.server;
        insert(promoted, 9);
        assert_eq!(log(promoted).divergence(&bookmark).unwrap(), Some(Divergence::Last(4)));
        assert_eq!(log(promoted).divergence(&replicated).unwrap(), None);
        assert_log_is_lost(promoted, &bookmark, "another server");

        let unrelated = installation.start(&[]);
        unrelated.create("cmdb", HOSTS);
        assert_eq!(log(&unrelated).divergence(&bookmark).unwrap(), None);
    }
}

#[test]
fn slow_an_earlier_disk_copy_lacks_transactions_although_it_has_reused_their_gtids() {
    for installation in installations("an_earlier_disk_copy_lacks_transactions_although_it_has_reused_their_gtids") {
        let mut pair = Pair::start(&installation);
        pair.pause();
        let server = &mut pair.primary.server;
        create_databases(server);
        let copy = server.stop_and_copy();
        server.restart(&[]);
        let base = snapshot(server);
        insert(server, 3);
        let bookmark = read(server, &base, &Bookmark::default(), 3);
        let next_second = |server: &Server| server.query("cmdb", "DO SLEEP(1)");

        next_second(server);
        server.crash();
        insert(server, 1);
        assert_eq!(log(server).divergence(&bookmark).unwrap(), None);

        next_second(server);
        server.kill_and_put_back(&copy);
        server.restart(&[]);
        insert(server, 9);
        server.query("cmdb", "FLUSH BINARY LOGS");
        assert_eq!(log(server).divergence(&bookmark).unwrap(), Some(Divergence::Last(3)));
        assert_log_is_lost(server, &bookmark, "restarted");
    }
}
