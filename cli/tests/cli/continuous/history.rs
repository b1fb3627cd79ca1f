//! Restores to a transaction equal the state that concurrent writers have read from the server, also after kills.
//!
//! Each writer changes its own tables, increments a shared counter and reads its tables before it commits. The counter's
//! row lock numbers the commits, so the expected state does not depend on Strongroom or on the server's log.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::sync::atomic::{AtomicU64, Ordering};

use super::database::Database;
use super::fixture::Continuous;
use crate::harness::Ran;

const WRITERS: u64 = 3;
const BATCH: u64 = 10;

const TABLES: &str = "CREATE TABLE device_# (id int PRIMARY KEY, name varchar(40), notes text);
    CREATE TABLE port_# (id int PRIMARY KEY, device int,
        FOREIGN KEY (device) REFERENCES device_# (id) ON DELETE CASCADE ON UPDATE CASCADE);
    CREATE TABLE event_# (what int);";
const COUNTER: &str = "CREATE TABLE counter (id int PRIMARY KEY, n int); INSERT INTO counter VALUES (1, 0);";
const COUNT: &str = "UPDATE counter SET n = n + 1";
const ROWS: &str = "SELECT 'device_#', id, name, length(notes), right(notes, 32) FROM device_#; SELECT 'port_#', id, device FROM port_#;
    SELECT 'event_#', what FROM event_#;";

/// Makes the ids of inserted rows unique.
static NEXT_STEP: AtomicU64 = AtomicU64::new(0);

/// By commit number: the writer, and the rows of its tables.
type History = BTreeMap<usize, (u64, Vec<String>)>;

fn random(seed: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    seed.hash(&mut hasher);
    hasher.finish()
}

fn for_all_writers(sql: &str) -> String {
    (0..WRITERS).map(|writer| sql.replace('#', &writer.to_string())).collect()
}

fn on_postgres(test: &str, check: impl FnMut(Database)) {
    let script = for_all_writers(&format!("{TABLES} ALTER TABLE event_# REPLICA IDENTITY FULL;")) + COUNTER;
    Database::postgres(test, &script).for_each(check);
}

fn on_mysql(test: &str, check: impl FnMut(Database)) {
    Database::mysql(test, &(for_all_writers(TABLES) + COUNTER)).for_each(check);
}

fn random_statement() -> String {
    let step = NEXT_STEP.fetch_add(1, Ordering::Relaxed);
    let some = random((step, "rows")) % 3;
    match random(step) % 9 {
        0 => format!("UPDATE device_# SET name = 'it''s {step}' WHERE id % 3 = {some}"),
        1 => format!("UPDATE device_# SET id = -id WHERE id % 3 = {some}"),
        2 => format!("DELETE FROM device_# WHERE abs(id) % 3 = {some}"),
        3 => format!("INSERT INTO event_# VALUES ({some}), ({some})"),
        4 => format!("DELETE FROM event_# WHERE what = {some}"),
        5 => "SAVEPOINT undone; DELETE FROM port_#; ROLLBACK TO SAVEPOINT undone".to_owned(),
        _ => {
            // Long and incompressible notes are stored out of line.
            let notes: String = (0..some * 200).map(|word| random((step, word)).to_string()).collect();
            format!("INSERT INTO device_# VALUES ({step}, NULL, '{notes}'); INSERT INTO port_# VALUES ({step}, {step})")
        }
    }
}

fn write_batch(database: &Database, writer: u64) -> History {
    // The pause keeps transactions open across the start of a snapshot.
    let pause = if matches!(database, Database::Postgres(_)) { "SELECT pg_sleep" } else { "DO SLEEP" };
    let mut script = String::new();
    for _ in 0..BATCH {
        let [first, second] = [random_statement(), random_statement()];
        write!(script, "BEGIN; {first}; {pause}(0.03); {second}; {COUNT}; SELECT '@', n FROM counter; {ROWS} COMMIT;")
            .unwrap();
    }
    let output = database.query("cmdb", &script.replace('#', &writer.to_string()));
    let commit = |text: &str| {
        let mut lines = text.lines().filter(|line| !line.is_empty()).map(str::to_owned);
        (lines.next().unwrap().parse().unwrap(), (writer, lines.collect()))
    };
    output.split("@|").skip(1).map(commit).collect()
}

/// Runs all writers before and during an event.
fn write_during(database: &Database, event: impl FnOnce() + Send) -> History {
    let round = || {
        std::thread::scope(|scope| {
            let writers: Vec<_> =
                (0..WRITERS).map(|writer| scope.spawn(move || write_batch(database, writer))).collect();
            writers.into_iter().flat_map(|writer| writer.join().unwrap()).collect::<History>()
        })
    };
    let mut history = round();
    std::thread::scope(|scope| {
        let event = scope.spawn(event);
        loop {
            history.extend(round());
            if event.is_finished() {
                return history;
            }
        }
    })
}

fn state(database: &Database, name: &str) -> Vec<String> {
    let rows = database.query(name, &(for_all_writers(ROWS) + "SELECT n FROM counter"));
    let mut rows: Vec<String> = rows.lines().map(str::to_owned).collect();
    rows.sort();
    rows
}

fn state_after(history: &History, commits: usize) -> Vec<String> {
    let newest: BTreeMap<_, _> = history.values().take(commits).cloned().collect();
    let mut rows: Vec<String> = newest.into_values().flatten().chain([commits.to_string()]).collect();
    rows.sort();
    rows
}

fn restore(it: &Continuous, point: &str) -> Result<Vec<String>, Ran> {
    it.database.query("cmdb", "DROP DATABASE IF EXISTS restored");
    let ran = it.run(&format!("restore cmdb {point} --to {}", it.database.url("restored")));
    if ran.code == Some(0) { Ok(state(&it.database, "restored")) } else { Err(ran) }
}

fn check_random_points(it: &Continuous, points: usize) {
    let mut history = History::new();
    for _ in 0..2 {
        history.extend(write_during(&it.database, || drop(it.run("backup cmdb").done())));
        let journal = it.json("show cmdb@latest")["journal"].take();
        assert_eq!(journal["check"], "passed", "{journal}");
    }
    history.extend(write_during(&it.database, || ()));
    it.sync();

    let log = it.json("log cmdb --limit 0");
    let mut transactions: Vec<_> = log["transactions"].as_array().unwrap().iter().enumerate().collect();
    assert_eq!(transactions.len(), history.len());
    assert_eq!(restore(it, "--at latest").unwrap(), state_after(&history, history.len()));
    transactions.sort_by_key(|(commits, _)| random(commits));
    for (commits, transaction) in &transactions[..points] {
        let point = format!("--before {}", transaction["id"].as_str().unwrap());
        assert_eq!(restore(it, &point).unwrap(), state_after(&history, *commits), "{point}");
    }
}

#[test]
fn postgres_is_restored_to_random_transactions() {
    on_postgres("postgres_is_restored_to_random_transactions", |it| check_random_points(&Continuous::up(it), 4));
}

#[test]
fn mysql_is_restored_to_random_transactions() {
    on_mysql("mysql_is_restored_to_random_transactions", |it| check_random_points(&Continuous::up(it), 4));
}

mod slow {
    use super::{
        COUNT, Continuous, Database, check_random_points, on_mysql, on_postgres, restore, state, write_during,
    };
    use crate::cluster::site::Site;

    const MEMBERS: [&str; 3] = ["m0", "m1", "m2"];

    #[test]
    fn postgres_is_restored_to_100_transactions() {
        on_postgres("postgres_is_restored_to_100_transactions", |it| {
            check_random_points(&Continuous::cluster(it), 100);
        });
    }

    #[test]
    fn mysql_is_restored_to_100_transactions() {
        on_mysql("mysql_is_restored_to_100_transactions", |it| check_random_points(&Continuous::cluster(it), 100));
    }

    #[test]
    fn the_postgres_journal_survives_kills() {
        on_postgres("the_postgres_journal_survives_kills", check_kills);
    }

    #[test]
    fn the_mysql_journal_survives_kills() {
        on_mysql("the_mysql_journal_survives_kills", check_kills);
    }

    fn leader(site: &Site) -> &'static str {
        let members = site.daemons.json(&["coordinator", "members"]);
        MEMBERS.into_iter().find(|name| members["leader"] == site.daemons.member_of(name).as_str()).unwrap()
    }

    /// The current state, and the option that selects it.
    fn record_point(database: &Database) -> (Vec<String>, String) {
        (state(database, "cmdb"), format!("--before {}", database.commit(COUNT)))
    }

    fn check_kills(database: Database) {
        let mut it = Continuous::cluster(database);
        let daemons = &mut it.site.as_mut().unwrap().daemons;
        for member in &MEMBERS[1..] {
            daemons.join(member);
        }
        daemons.wait_for("three voters", |it| {
            it.ask(&["coordinator", "members", "--json"]).out.matches("\"part\":\"voter\"").count() == 3
        });
        let mut points = Vec::new();
        for victim in [Some("a1"), Some("d1"), None, Some("a1")] {
            let site = it.site.as_mut().unwrap();
            let victim = victim.unwrap_or_else(|| leader(site));
            write_during(&it.database, || site.hit(victim));
            points.push(record_point(&it.database));
            it.sync();
        }

        write_during(&it.database, || ());
        let before_crash = record_point(&it.database);
        it.database.crash();
        let after_crash = record_point(&it.database);
        it.sync();
        write_during(&it.database, || ());
        points.push(record_point(&it.database));
        it.sync();

        for (expected, point) in points {
            assert_eq!(restore(&it, &point).unwrap(), expected, "{point}");
        }
        for (expected, point) in [before_crash, after_crash] {
            match restore(&it, &point) {
                Ok(found) => assert_eq!(found, expected, "{point}"),
                Err(ran) => assert!(ran.err.contains("gap"), "{ran:?}"),
            }
        }
        it.run("verify").done();
    }
}
