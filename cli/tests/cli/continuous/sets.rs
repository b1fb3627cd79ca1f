//! Recovery sets of continuous members, and region-loss drills.

mod slow {
    use std::sync::Arc;

    use serde_json::Value;
    use strongroom_platform::clock::{Clock as _, SystemClock};

    use crate::continuous::database::Database;
    use crate::continuous::fixture::{Continuous, distant_time};
    use crate::harness::{Place, files_below};
    use crate::hosts::{join, start};
    use crate::mysql::assert_prints;
    use crate::up::{Running, wait_for};

    const SCRIPT: &str = "CREATE TABLE item (id int PRIMARY KEY); INSERT INTO item VALUES (1);";
    const MEMBERS: [&str; 2] = ["cmdb", "assets"];

    /// Adds a row to both members, and returns a later time that both journals have reached.
    fn insert(it: &Continuous, id: u32) -> String {
        for member in MEMBERS {
            it.database.query(member, &format!("INSERT INTO item VALUES ({id})"));
        }
        sync(it);
        sync(it)
    }

    fn sync(it: &Continuous) -> String {
        let now = SystemClock.wall().to_rfc3339();
        wait_for(&it.place, "both journals", || {
            let has_reached = |source: &Value| {
                let journal = &source["journal"];
                journal["state"] == "following" && journal["recoverable_until"].as_str() >= Some(now.as_str())
            };
            let status = it.run("status --json").documents().into_iter().next();
            status.is_some_and(|it| it["sources"].as_array().is_some_and(|all| all.iter().all(has_reached)))
        });
        now
    }

    /// Restores the set into new databases, and returns each member's highest id.
    fn restored(it: &Continuous, time: &str, suffix: &str) -> [String; 2] {
        let targets = MEMBERS.map(|member| format!("--to {member}={}", it.database.url(&format!("{member}{suffix}"))));
        it.run(&format!("restore --set all --at {time} {}", targets.join(" "))).done();
        highest(it, suffix)
    }

    fn highest(it: &Continuous, suffix: &str) -> [String; 2] {
        MEMBERS.map(|name| it.database.query(&format!("{name}{suffix}"), "SELECT max(id) FROM item").trim().to_owned())
    }

    #[test]
    fn two_continuous_members_are_captured_restored_and_drilled_together() {
        for database in Database::postgres("two_continuous_members_are_captured_restored_and_drilled_together", SCRIPT)
        {
            database.query("postgres", "CREATE DATABASE assets TEMPLATE cmdb");
            let mut it = Continuous { running: None, site: None, place: Arc::new(Place::empty()), database };
            it.run("init --site berlin --region berlin --jurisdiction DE").done();
            let (marker, path) = (it.place.path("slow"), it.place.room().join("agent.toml"));
            let hook = format!("if rm {}; then sleep 10; fi", marker.display());
            std::fs::write(path, format!("[hooks.assets]\nbefore = ['sh', '-c', '{hook}']\n")).unwrap();
            it.running = Some(Running::up(&it.place));
            it.run("site add bonn --region bonn --jurisdiction DE").done();
            join(&it.place, "bonn", "depot");
            let _bonn = start(&it.place, "bonn");
            let policy = format!("--copies 2 --regions 2 --at {}", distant_time());
            for member in MEMBERS {
                it.run(&format!("source add {member} {} {policy} --rpo 2d", it.database.url(member))).done();
                it.run(&format!("backup {member} --timeout 2m")).done();
            }
            it.run("set add all cmdb assets").done();
            std::fs::write(&marker, "").unwrap();
            for member in MEMBERS {
                it.run(&format!("source set {member} --continuous")).done();
            }
            wait_for(&it.place, "the first run of the journal", || !marker.exists());
            assert_prints(&it.run("backup --set all --timeout 2m").done(), &["complete, within"]);

            sync(&it);
            let time = insert(&it, 2);
            insert(&it, 3);
            assert_eq!(restored(&it, &time, "_at"), ["2", "2"]);
            assert_eq!(restored(&it, "latest", "_latest"), ["3", "3"]);
            let drill = it.json("drill run --set all --kind region-loss");
            for result in drill["sources"].as_array().unwrap() {
                assert!(result["records"] == 3 && result["point"]["transactions"] == 2, "{drill:#}");
            }

            // The lost region's intact segments must not make up for those outside it. The agent repairs them once a
            // minute, which can happen before the drill reads them.
            wait_for(&it.place, "a drill that meets the torn segments", || {
                for file in files_below(&it.place.path("bonn")) {
                    if file.extension().is_some_and(|it| it == "segment") {
                        std::fs::write(file, "torn").unwrap();
                    }
                }
                let documents = it.run("drill run cmdb --kind region-loss --json").documents();
                let drill = documents.iter().find(|it| it["sources"].is_array()).unwrap();
                drill["sources"][0]["records"] == 1 && drill["sources"][0]["point"]["gap"].is_string()
            });

            it.run(&format!("restore --set all --at {time} --replace --yes")).done();
            assert_eq!(highest(&it, ""), ["2", "2"]);
        }
    }
}
