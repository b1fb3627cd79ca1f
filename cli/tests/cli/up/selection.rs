//! Which installation a command uses in a shell that has a cluster's variables.

use super::Running;
use crate::harness::{Place, Ran};

fn room_with(name: &str) -> Place {
    let place = Place::empty();
    place.run(&["init"]).done();
    place.source("cmdb", &format!("CREATE TABLE ci (name TEXT PRIMARY KEY); INSERT INTO ci VALUES ('{name}')"));
    place
}

#[test]
fn the_room_flag_overrides_the_variables_of_a_cluster() {
    let (cluster, test) = (room_with("production"), room_with("test"));
    let _cluster = Running::up(&cluster);
    let endpoint = cluster.json(&["coordinator", "members"])["members"][0]["address"].as_str().unwrap().to_owned();
    let shell = |line: &str| -> Ran {
        let mut command = test.program_under(&[]);
        command.args(line.split(' ')).env("STRONGROOM_ENDPOINT", &endpoint);
        command.env("STRONGROOM_IDENTITY", cluster.room().join("up/coordinator/operator"));
        command.env("STRONGROOM_KEY", cluster.room().join("keys/room.key")).output().unwrap().into()
    };
    let restored = |file: &str| -> String {
        shell(&format!("restore cmdb@latest --to sqlite:{file} --room room")).done();
        let database = rusqlite::Connection::open(test.path(file)).unwrap();
        database.query_row("SELECT name FROM ci", [], |row| row.get(0)).unwrap()
    };

    shell("--room room backup cmdb").done();
    assert_eq!(restored("stopped.db"), "test");
    let up = Running::up(&test);
    assert_eq!(restored("up.db"), "test");
    drop(up);

    let of_cluster = format!("Installation: the cluster at {endpoint}");
    assert!(shell("source rm cmdb --plan").err.contains(&of_cluster));
    assert!(shell(&format!("--room room source rm cmdb --plan --endpoint {endpoint}")).err.contains(&of_cluster));
    shell("--room mistyped source rm cmdb --yes").ended_with(10);
    let removed = shell("--room room source rm cmdb --yes").done();
    assert!(removed.err.contains(&format!("Installation: the room {}", test.room().display())), "{removed:#?}");
    assert!(!test.run(&["source", "ls"]).done().out.contains("cmdb"));
    assert!(shell("source ls").done().out.contains("cmdb"));
}
