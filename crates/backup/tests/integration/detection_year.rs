//! A synthetic year of nightly backups, with routine jobs and 40 accidents, without a profile or thresholds.
//!
//! The operator accepts each false alarm, and repairs each accident by hand on the following day, so the engine is not
//! told of a restore. `STRONGROOM_DETECTION_SEEDS` takes a list of seeds.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use strongroom_backup::capture::chain::NewChain;
use strongroom_core::entropy::random_array;
use strongroom_core::record::Codec;
use strongroom_platform::clock::Clock as _;
use strongroom_platform::rng::SimEntropy;

use super::detection::{Agent, DAY, text};
use strongroom_testkit::engine::table::{Row, Table, Tables};

const COLUMNS: [&str; 8] = ["id", "name", "owner", "status", "os", "attributes", "contact_at", "cost"];
const NAME: usize = 1;
const OWNER: usize = 2;
const STATUS: usize = 3;
const OS: usize = 4;
const ATTRIBUTES: usize = 5;
const CONTACT: usize = 6;
const COST: usize = 7;

const CLASSES: [(&str, usize); 5] = [("site", 60), ("service", 300), ("vm", 800), ("server", 1500), ("address", 4000)];
const LOG: &str = "change_log";
const ACCIDENTS: usize = 40;
const KINDS: [&str; 8] = ["empty", "drop", "delete", "replace", "blank", "overwrite", "blank member", "flood"];

struct Estate {
    tables: BTreeMap<String, Table>,
    random: SimEntropy,
    last_id: usize,
}

impl Estate {
    fn new(seed: u64) -> Self {
        let mut estate = Self { tables: BTreeMap::new(), random: SimEntropy::from_seed(seed), last_id: 0 };
        for (class, size) in CLASSES.into_iter().chain([(LOG, 1000)]) {
            let columns = COLUMNS.map(|it| (it.to_owned(), if it == "id" { Codec::Integer } else { Codec::Text }));
            estate.tables.insert(class.into(), Table { columns: columns.to_vec(), keyed: true, rows: Vec::new() });
            estate.add(class, size);
        }
        estate
    }

    fn draw(&self, range: Range<usize>) -> usize {
        range.start + u32::from_be_bytes(random_array(&self.random).unwrap()) as usize % range.len()
    }

    fn rows(&mut self, class: &str) -> &mut Vec<Row> {
        &mut self.tables.get_mut(class).unwrap().rows
    }

    /// A random share of a class, in thousandths.
    fn share(&self, class: &str, thousandths: Range<usize>) -> usize {
        (self.tables[class].rows.len() * self.draw(thousandths) + self.draw(0..1000)) / 1000
    }

    /// The positions of some records: consecutive or scattered.
    fn pick(&self, class: &str, count: usize) -> BTreeSet<usize> {
        let (size, step) = (self.tables[class].rows.len(), [1, 104_729][self.draw(0..2)]);
        let start = self.draw(0..size);
        (0..count).map(|at| (start + at * step) % size).collect()
    }

    fn add(&mut self, class: &str, count: usize) {
        for _ in 0..count {
            self.last_id += 1;
            let mut row = vec![Some(format!("v{}", self.draw(0..30))); self.tables[class].columns.len()];
            row[0] = Some(self.last_id.to_string());
            row[NAME] = Some(format!("{class}-{}", self.last_id));
            row[ATTRIBUTES] = Some(format!(r#"{{"tier":1,"contract":"c{}"}}"#, self.draw(0..99)));
            self.rows(class).push(row);
        }
    }

    fn remove(&mut self, class: &str, count: usize) {
        for at in self.pick(class, count).into_iter().rev() {
            self.rows(class).remove(at);
        }
    }

    fn set(&mut self, class: &str, count: usize, column: usize, value: &str) {
        for at in self.pick(class, count) {
            self.rows(class)[at][column] = Some(value.to_owned());
        }
    }

    fn routine(&mut self, day: usize, now: &str) {
        let value = format!("day {day}");
        for (class, _) in CLASSES.into_iter().filter(|_| day % 7 < 5) {
            let busy = if self.draw(0..15) == 0 { 4 } else { 1 };
            for column in [NAME, OWNER, STATUS] {
                self.set(class, self.share(class, 0..8 * busy), column, &value);
            }
            self.set(class, self.share(class, 0..2 * busy), OWNER, "");
            self.add(class, self.share(class, 0..5 * busy));
            self.remove(class, self.share(class, 0..3 * busy));
        }
        // Nightly discovery, and short-lived virtual machines.
        self.set("server", self.share("server", 900..1000), CONTACT, now);
        self.set("vm", self.share("vm", 20..70), STATUS, &value);
        self.remove("vm", self.share("vm", 5..30));
        self.add("vm", self.share("vm", 5..30));
        self.add(LOG, self.draw(10..70));
        if day % 7 == 5 {
            // Weekly patching, and expired leases.
            self.set("server", self.share("server", 150..350), OS, &value);
            self.remove("address", self.share("address", 15..40));
            self.add("address", self.share("address", 15..40));
        }
        if day % 30 == 27 {
            // Monthly cost allocation, decommissioning and log pruning.
            self.set("service", self.share("service", 800..1000), COST, &value);
            self.remove("server", self.share("server", 10..35));
            let pruned = self.share(LOG, 500..950);
            self.rows(LOG).drain(..pruned);
        }
        if day % 91 == 60 {
            // Quarterly delivery of hardware, and an upgrade that adds a column.
            self.add("server", self.share("server", 40..120));
            self.tables.get_mut("service").unwrap().columns.push((format!("extra{day}"), Codec::Text));
            self.rows("service").iter_mut().for_each(|row| row.push(Some("default".into())));
        }
    }

    /// Damages 5 % to 100 % of a class, and at least 20 records. Small accidents are the most frequent.
    fn accident(&mut self, kind: &str) -> (&'static str, String) {
        let class = CLASSES[self.draw(0..CLASSES.len())].0;
        let size = self.rows(class).len();
        let count = self.share(class, [50..120, 120..250, 250..500, 500..1000][self.draw(0..4)].clone()).max(20);
        let column = [NAME, OWNER, STATUS, OS][self.draw(0..4)];
        match kind {
            "empty" => self.rows(class).clear(),
            "drop" => drop(self.tables.remove(class)),
            "delete" => self.remove(class, count),
            "replace" => {
                self.remove(class, count);
                self.add(class, count);
            }
            "blank" => self.set(class, count, column, ""),
            "overwrite" => self.set(class, count, column, "unknown"),
            "blank member" => self.set(class, count, ATTRIBUTES, r#"{"tier":1}"#),
            _ => self.add(class, count * 4),
        }
        (class, format!("{kind} in {class}, size {count} of {size}, column {}", COLUMNS[column]))
    }
}

#[derive(Debug, Default)]
struct Score {
    missed: Vec<String>,
    false_alarms: Vec<String>,
    left_open: Vec<u64>,
}

fn run_year(seed: u64) -> Score {
    let (mut estate, mut agent, mut score) = (Estate::new(seed), Agent::new(Tables::default()), Score::default());
    agent.new_chain = NewChain::AfterDays(90);
    let (outage, mut accidents) = (estate.draw(40..340), BTreeMap::new());
    let has_backup = |day: usize| !(outage..outage + 6).contains(&day) && day % 37 != 36;
    while accidents.len() < ACCIDENTS {
        let (day, kind) = (estate.draw(1..364), KINDS[accidents.len() % KINDS.len()]);
        if has_backup(day) && accidents.range(day - 1..=day + 1).next().is_none() {
            accidents.insert(day, kind);
        }
    }
    for day in 0..365 {
        agent.clock.advance(DAY);
        estate.routine(day, &agent.clock.wall().to_rfc3339());
        if !has_backup(day) {
            continue;
        }
        let intact = estate.tables.clone();
        let accident = accidents.get(&day).map(|kind| estate.accident(kind));
        *agent.tables.tables.lock().unwrap() = std::mem::replace(&mut estate.tables, intact);
        let found = agent.backup();
        let damaged = accident.as_ref().map(|(class, _)| *class);
        let expected = found.anomalies.iter().filter(|it| Some(&*it.class) == damaged).count();
        if found.anomalies.len() > expected {
            score.false_alarms.push(format!("day {day}: {}", text(&found)));
            agent.detection.accepted.push(agent.sequence);
        }
        score.missed.extend(accident.filter(|_| expected == 0).map(|(_, it)| format!("day {day}: {it}")));
        score.left_open = found.open;
    }
    score
}

#[test]
fn slow_a_synthetic_year_has_few_missed_accidents_and_few_false_alarms() {
    let seeds = std::env::var("STRONGROOM_DETECTION_SEEDS").unwrap_or_else(|_| "1".into());
    let mut failed = Vec::new();
    for seed in seeds.split(',') {
        let score = run_year(seed.parse().unwrap());
        let (noticed, false_alarms) = (ACCIDENTS - score.missed.len(), score.false_alarms.len());
        println!("seed {seed}: {noticed} of {ACCIDENTS} noticed, {false_alarms} false alarms: {score:#?}");
        failed.extend((noticed < 38 || false_alarms > 4).then_some(seed));
    }
    assert!(failed.is_empty(), "seeds {failed:?}");
}
