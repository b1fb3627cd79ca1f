//! A continuous source that nobody looks after: a year under a stepped wall clock, and its notifications.

mod slow {
    use std::path::PathBuf;

    use serde_json::Value;
    use strongroom_core::time::WallTime;
    use strongroom_platform::clock::{Clock as _, SystemClock};

    use crate::console::visitor::Visitor;
    use crate::console::{browse, has_browser};
    use crate::continuous::database::Database;
    use crate::continuous::fixture::Continuous;
    use crate::harness::files_below;
    use crate::support::webhook::Webhook;
    use crate::up::{Running, wait_for};

    const SCRIPT: &str = "CREATE TABLE ci (id int PRIMARY KEY)";
    const DAY_US: i64 = 86_400_000_000;

    fn journal(it: &Continuous) -> Value {
        it.run("status --json").documents().first().map_or_default(|it| it["sources"][0]["journal"].clone())
    }

    fn time(value: &Value) -> Option<WallTime> {
        WallTime::parse(value.as_str()?)
    }

    fn now_on(day: i64) -> WallTime {
        WallTime(SystemClock.wall().0 + day * DAY_US)
    }

    fn insert(it: &Continuous, id: i64) -> String {
        it.database.commit(&format!("INSERT INTO ci VALUES ({id})"))
    }

    /// Starts the stopped room on a later day, and waits for its scheduled snapshot and then for a new row in the journal.
    fn start_on_day(it: &mut Continuous, day: i64) {
        it.place.set_clocks_ahead(day);
        it.running = Some(Running::again(&it.place));
        wait_for(&it.place, &format!("a snapshot on day {day}"), || journal(it)["snapshot_debt_ms"] == 0);
        insert(it, day);
        let now = now_on(day);
        wait_for(&it.place, &format!("the journal on day {day}"), || {
            time(&journal(it)["recoverable_until"]) >= Some(now)
        });
    }

    /// The rows that a restore with these options gives.
    #[track_caller]
    fn restored(it: &Continuous, options: &str) -> String {
        it.database.query("postgres", "DROP DATABASE IF EXISTS back");
        it.run(&format!("restore cmdb {options} --to {}", it.database.url("back"))).done();
        it.database.query("back", "SELECT string_agg(id::text, ' ' ORDER BY abs(id), id) FROM ci").trim().to_owned()
    }

    /// Opens both ends of the window and of each gap, as `status` gives them to programs and to people.
    #[track_caller]
    fn assert_status_is_true(it: &Continuous) {
        let (journal, page) = (journal(it), it.run("status").out);
        let gaps = journal["gaps"].as_array().unwrap().iter().flat_map(|gap| [&gap["from"], &gap["until"]]);
        let exact = [&journal["recoverable_from"], &journal["recoverable_until"]].into_iter().chain(gaps);
        let row = page.lines().skip_while(|line| !line.contains("RECOVERABLE FROM")).nth(1).unwrap();
        let printed = row.split("  ").map(str::trim).filter(|cell| !cell.is_empty()).skip(2).take(2);
        for time in exact.map(|time| time.as_str().unwrap()).chain(printed) {
            it.place.run(&["ls", &format!("cmdb@at:{time}")]).done();
        }
    }

    /// The segments in the depot and the spool, and the files of the agent's open interval.
    fn journal_files(it: &Continuous) -> Vec<PathBuf> {
        let files = ["depot", "spool", "cache"].into_iter().flat_map(|part| files_below(&it.place.room().join(part)));
        let is_journal = |file: &PathBuf| file.iter().any(|part| part == "journal");
        let is_progress = |file: &PathBuf| ["state", "recovery", "confirmed"].iter().any(|name| file.ends_with(name));
        files.filter(|file| is_journal(file) && !is_progress(file)).collect()
    }

    fn drop_slot(it: &Continuous) {
        let readers = || it.database.query("postgres", "SELECT 1 FROM pg_replication_slots WHERE active");
        wait_for(&it.place, "an inactive slot", || readers().trim().is_empty());
        it.database.query("postgres", "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots");
    }

    fn webhook_of(it: &Continuous) -> Webhook {
        let webhook = Webhook::start();
        it.run(&format!("notify set --webhook {}", webhook.url())).done();
        webhook
    }

    #[track_caller]
    fn wait_for_event(it: &Continuous, webhook: &Webhook, event: &str, kind: &str) -> String {
        let sent = || webhook.events(event).into_iter().find(|it| it["kind"] == kind);
        wait_for(&it.place, &format!("the event {event} of {kind}"), || sent().is_some());
        sent().unwrap()["message"].to_string()
    }

    #[test]
    fn a_journal_switches_to_the_epoch_of_a_revocation() {
        for database in Database::postgres("a_journal_switches_to_the_epoch_of_a_revocation", SCRIPT).take(1) {
            let mut it = Continuous::up(database);
            it.run("key add leaver.key --create --jurisdiction DE --timeout 120").done();
            let keyring = it.place.find("depot/keys", ".keyring");
            let old = std::fs::read(&keyring).unwrap();
            insert(&it, 111_111);
            it.sync();
            it.run("key revoke leaver.key --yes --timeout 120").done();
            insert(&it, 222_222);
            it.sync();
            assert_eq!(restored(&it, "--at latest"), "111111 222222");
            it.running = None;
            let rescue = |key: &str| it.run(&format!("rescue --depot room/depot --key {key} --format jsonl")).out;
            assert!(rescue("room/keys/room.key").contains("222222"));
            std::fs::write(keyring, old).unwrap();
            assert!(!rescue("leaver.key").contains("222222"));
        }
    }

    #[test]
    fn a_journal_needs_nobody_for_a_year() {
        for database in Database::postgres("a_journal_needs_nobody_for_a_year", SCRIPT).take(1) {
            let mut it = Continuous::up(database);
            let webhook = webhook_of(&it);
            it.run("source set cmdb --keep days_min=7").done();
            insert(&it, 0);
            it.sync();
            let mut old_files = journal_files(&it);
            assert!(!old_files.is_empty());

            // The certificates expire during an absence, for which the server retains its log.
            it.running = None;
            insert(&it, -1);
            let absent = insert(&it, -2);
            start_on_day(&mut it, 100);
            assert_eq!(journal(&it)["gaps"], serde_json::json!([]));
            let old_key = it.place.room().join("keys/room.key");
            it.run("key rotate new.key --create").done();
            it.run(&format!("key revoke {} --key new.key --yes", old_key.display())).done();
            assert_eq!(restored(&it, &format!("--before {absent}")), "0 -1");
            old_files.extend(journal_files(&it));

            // During the next one, it does not.
            it.running = None;
            drop_slot(&it);
            insert(&it, -150);
            start_on_day(&mut it, 200);
            wait_for_event(&it, &webhook, "warning", "journal_gap");
            assert_status_is_true(&it);
            assert!(it.run(&format!("ls cmdb@at:{}", now_on(150))).err.contains("SR0127"));
            old_files.extend(journal_files(&it));

            // A jump of the clock pauses deletion, and the trash expires by cluster time.
            it.running = None;
            start_on_day(&mut it, 365);
            for line in ["forget --resume --yes", "forget cmdb --yes", "gc --trash-period 0s --yes"] {
                it.run(line).done();
            }
            wait_for(&it.place, "the deletion of old journal files", || !old_files.iter().any(|file| file.exists()));
            assert!((now_on(199)..now_on(358)).contains(&time(&journal(&it)["recoverable_from"]).unwrap()));
            assert_status_is_true(&it);
            assert_eq!(restored(&it, "--at latest"), "0 -1 -2 100 -150 200 365");
            it.run("verify --read-data").done();
            wait_for(&it.place, "a healthy status", || it.run("status").code == Some(0));

            // A stopped room knows only from its agent's files that the source was idle.
            let saved = it.place.find("", "journal/recovery");
            let before = std::fs::read(&saved).unwrap();
            wait_for(&it.place, "a saved recovery point", || std::fs::read(&saved).unwrap() != before);
            it.running = None;
            assert_status_is_true(&it);
        }
    }

    #[test]
    fn the_console_shows_a_gap_between_transactions() {
        const TEST: &str = "the_console_shows_a_gap_between_transactions";
        for database in Database::postgres(TEST, SCRIPT).take(1) {
            let mut it = Continuous::up(database);
            let before = insert(&it, 1);
            it.sync();
            it.running = None;
            drop_slot(&it);
            insert(&it, 2);
            it.running = Some(Running::again(&it.place));
            it.run("backup cmdb").done();
            it.sync();
            let after = insert(&it, 3);
            it.sync();
            let (listen, path) = (["--listen", "127.0.0.1:0"], "/sources/cmdb/timeline");
            let (_console, link) = Running::console(&it.place, &listen);
            let page = Visitor::at(&link).get(path);
            page.has(&["with 1 gap", "bar bad", "Gap from", "Transactions", &after, &before]);
            assert_eq!(page.html.matches("1 added").count(), 2);
            if has_browser(TEST) {
                browse(&it.place, &listen, &["pages", path]);
            }
        }
    }

    #[test]
    fn a_stall_and_a_gap_are_announced_and_a_removal_is_quiet() {
        for database in Database::postgres("a_stall_and_a_gap_are_announced_and_a_removal_is_quiet", SCRIPT).take(1) {
            let it = Continuous::up(database);
            let webhook = webhook_of(&it);
            it.run("source set cmdb --rpo 10m").done();
            it.database.query("postgres", "ALTER DATABASE cmdb ALLOW_CONNECTIONS false");
            it.database
                .query("postgres", "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = 'cmdb'");
            let message = wait_for_event(&it, &webhook, "warning", "journal_interrupted");
            assert!(message.contains("can't read the server's transaction log"), "{message}");
            it.run("source set cmdb --rpo 30s").done();
            let message = wait_for_event(&it, &webhook, "rpo_breached", "rpo_breached");
            assert!(message.contains("its journal is stalled"), "{message}");
            assert!(webhook.events("recovered").is_empty());

            drop_slot(&it);
            it.database.query("postgres", "ALTER DATABASE cmdb ALLOW_CONNECTIONS true");
            it.run("backup cmdb").done();
            wait_for_event(&it, &webhook, "warning", "journal_gap");
            wait_for_event(&it, &webhook, "recovered", "rpo_breached");

            std::fs::rename(it.place.room().join("cache"), it.place.path("deleted")).unwrap();
            it.run("backup cmdb").done();
            insert(&it, 1);
            it.sync();
            assert_eq!(restored(&it, "--at latest"), "1");

            let log = || std::fs::read_to_string(it.place.path("up.log")).unwrap();
            let before = log().len();
            let removed = it.run("source rm cmdb --yes").done();
            assert!(!removed.err.contains("warning"), "{}", removed.err);
            wait_for_event(&it, &webhook, "recovered", "journal_interrupted");
            let logged = log().split_off(before);
            assert!(!logged.contains("WARN"), "{logged}");
            assert_eq!(it.database.query("postgres", "SELECT count(*) FROM pg_replication_slots").trim(), "0");
        }
    }
}
