//! Databases for tests: public ones, and a sample CMDB that has their traits.

use std::fs::File;
use std::process::Command;

use crate::not_run::{cache, corpus, not_run};
use crate::postgres::Cluster;

const SAMPLE: &str = include_str!("sample.sql");

const ZABBIX_SCRIPTS: [&str; 3] = ["schema.sql.gz", "images.sql.gz", "data.sql.gz"];

/// A database as a script, and the roles that it names.
pub struct Corpus {
    name: &'static str,
    roles: &'static [&'static str],
    script: String,
}

/// The demonstration data of `NetBox`; without it, a note that the test could not run.
pub fn netbox(test: &str) -> Option<Corpus> {
    let packed = corpus("netbox-demo-4.1.sql.zst", test)?;
    let script = String::from_utf8(zstd::decode_all(File::open(packed).unwrap()).unwrap()).unwrap();
    Some(Corpus { name: "netbox", roles: &["netbox"], script })
}

/// The demonstration data of Nautobot; without it, a note that the test could not run.
pub fn nautobot(test: &str) -> Option<Corpus> {
    let packed = corpus("nautobot-1.5.16-postgres.tar.gz", test)?;
    let unpacked = Command::new("tar").arg("-xzOf").arg(packed).output().unwrap();
    Some(Corpus { name: "nautobot", roles: &["nautobot"], script: String::from_utf8(unpacked.stdout).unwrap() })
}

/// The schema and initial data of Zabbix from Debian's package; without them, a note that the test could not run.
pub fn zabbix(test: &str) -> Option<String> {
    debian_scripts("zabbix-server-pgsql", &ZABBIX_SCRIPTS, test)
}

/// The same for MySQL.
pub fn zabbix_mysql(test: &str) -> Option<String> {
    debian_scripts("zabbix-server-mysql", &ZABBIX_SCRIPTS, test)
}

/// The schema and initial data of OCS Inventory from Debian's package.
pub fn ocs_inventory(test: &str) -> Option<String> {
    debian_scripts("ocsinventory-reports", &["ocsbase.sql"], test)
}

/// The demonstration data of Nautobot as a dump of MySQL 8, which contains binary values.
pub fn nautobot_mysql(test: &str) -> Option<Vec<u8>> {
    let packed = corpus("nautobot-1.5.16-mysql.tar.gz", test)?;
    Some(Command::new("tar").arg("-xzOf").arg(packed).output().unwrap().stdout)
}

fn debian_scripts(package: &str, names: &[&str], test: &str) -> Option<String> {
    let scripts: Vec<_> = names.iter().map(|name| cache().join(package).join(name)).collect();
    if !scripts.iter().all(|script| script.is_file()) {
        not_run(test, &format!("the scripts of Debian's {package}, which scripts/check.sh downloads"));
        return None;
    }
    let unpacked = Command::new("gzip").arg("-dcf").args(scripts).output().unwrap();
    assert!(unpacked.status.success(), "{}", String::from_utf8_lossy(&unpacked.stderr));
    Some(String::from_utf8(unpacked.stdout).unwrap())
}

/// A CMDB with everything that a database can hold, but for what the server was built without.
pub fn sample(cluster: &Cluster, test: &str) -> Corpus {
    let mut script = SAMPLE.to_owned();
    if cluster.query("postgres", "SELECT count(*) FROM pg_collation WHERE collname = 'und-x-icu'") == "0" {
        not_run(test, "a server with ICU, for its collations");
        script = script.replace("(provider = icu, locale = 'und-u-kn-true')", "(locale = 'C')");
    }
    for extension in ["ltree", "citext", "hstore"] {
        let sql = format!("SELECT count(*) FROM pg_available_extensions WHERE name = '{extension}'");
        if cluster.query("postgres", &sql) == "0" {
            not_run(test, &format!("the extension {extension}: install postgresql-contrib"));
            let without = script.replace(&format!("CREATE EXTENSION {extension};"), "");
            script = without
                .replace("CREATE INDEX site_path_gist ON site USING gist (path);", "")
                .replace(extension, "text");
        }
    }
    Corpus { name: "sample", roles: &["keeper", "reader"], script }
}

impl Corpus {
    /// A new database that holds it.
    pub fn load(&self, cluster: &Cluster) -> String {
        for role in self.roles {
            let script = format!("DO $$ BEGIN CREATE ROLE {role}; EXCEPTION WHEN duplicate_object THEN END $$");
            cluster.psql("postgres", &script);
        }
        cluster.database(self.name, &self.script)
    }
}
