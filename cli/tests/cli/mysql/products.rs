//! Restores from each installed product and version into each other one.

use strongroom_testkit::mysql::{installations, servers};

use super::differential::VALUES;
use super::{Protected, assert_prints};

const PROGRAMS: &str = "CREATE TABLE site (id int PRIMARY KEY, name varchar(20) UNIQUE CHECK (name <> ''));
    INSERT INTO site VALUES (1, 'north'); CREATE VIEW names AS SELECT name FROM site;
    CREATE TRIGGER shout BEFORE INSERT ON site FOR EACH ROW SET NEW.name = UPPER(NEW.name);
    CREATE FUNCTION unity() RETURNS int DETERMINISTIC RETURN 1;";

#[test]
fn a_snapshot_restores_into_every_product() {
    const TEST: &str = "a_snapshot_restores_into_every_product";
    let targets: Vec<_> = servers(TEST).collect();
    for (number, installation) in installations(TEST).iter().enumerate() {
        let source = installation.start(&[]);
        // MySQL normalises JSON and MariaDB does not, so only normalised documents survive in both.
        // MariaDB has no negative zero.
        let portable = "UPDATE documents SET doc = '{\"a\": [1, 0.5]}' WHERE id = X'0000';
            DELETE FROM numbers WHERE d = 0;";
        let protected = Protected::new(&source, &format!("{PROGRAMS}{VALUES}{portable}"));
        for target in &targets {
            let database = format!("from_{number}");
            let restored = protected.restore(&target.url(&database), &[]).done();
            if target.installation.is_mariadb() && !installation.is_mariadb() {
                assert_prints(&restored, &["utf8mb4_0900_ai_ci", "is replaced by"]);
            }
            let sql = "INSERT INTO site VALUES (2, 'south'); SELECT name, unity() FROM names ORDER BY name";
            assert_eq!(target.query(&database, sql), "north\t1\nSOUTH\t1");
        }
    }
}
