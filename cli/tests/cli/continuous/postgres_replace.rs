//! The replication slot follows the source's name through `restore --replace` and back.

mod slow {
    use crate::continuous::database::Database;
    use crate::continuous::fixture::Continuous;

    const SCRIPT: &str = "CREATE TABLE device (id int PRIMARY KEY); INSERT INTO device VALUES (1);";
    const SLOTS: &str = "SELECT database FROM pg_replication_slots";

    #[test]
    fn a_cluster_resumes_its_journal_after_each_swap() {
        for database in Database::postgres("a_cluster_resumes_its_journal_after_each_swap", SCRIPT) {
            let it = Continuous::cluster(database);
            let admin = |sql: &str| it.database.query("postgres", sql);
            it.run(&format!("restore cmdb@latest --to {} --replace --yes", it.database.url("cmdb"))).done();
            it.sync();
            assert_eq!(admin(SLOTS), "cmdb");

            let old = admin("SELECT datname FROM pg_database WHERE datname ~ 'before'");
            admin(&format!("BEGIN; ALTER DATABASE cmdb RENAME TO undone; ALTER DATABASE {old} RENAME TO cmdb; COMMIT"));
            admin("DROP DATABASE undone");
            it.sync();
            assert_eq!(admin(SLOTS), "cmdb");

            it.database.commit("INSERT INTO device VALUES (2)");
            let id = it.database.commit("DELETE FROM device");
            it.sync();
            it.run(&format!("restore cmdb --before {id} --to {}", it.database.url("back"))).done();
            assert_eq!(it.database.query("back", "SELECT count(*) FROM device"), "2");
        }
    }
}
