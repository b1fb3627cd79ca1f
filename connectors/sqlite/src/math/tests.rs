//! Compares the functions with the built-in ones of the `sqlite3` shell.

use std::process::Command;

use rusqlite::OpenFlags;

use super::{BINARY, ROUNDING, UNARY};
use crate::connect;

const ARGUMENTS: &str = "
    CREATE TABLE special (x);
    INSERT INTO special VALUES (NULL), (0), (-0.0), (1), (-1), (2), (0.5), (-2.5), (1000), (268435456), (1e-300), (1e300),
        (9e999), (-9e999), (9223372036854775807), (''), ('abc'), ('12'), (' 12 '), ('12.0'), ('1e2'), ('-1.5'), ('12abc'),
        ('0x10'), ('inf'), ('+.5'), (x'3132');
    CREATE TABLE argument AS SELECT a.x AS x, b.x AS y FROM special a, special b;
    WITH RECURSIVE n(i, x) AS (SELECT 1, 1e-10 UNION ALL SELECT i + 1, x * -1.01 FROM n WHERE i < 5000)
    INSERT INTO argument SELECT x, i / 700.0 FROM n;
";

/// The `sqlite3` shell of Debian 12 derives these from the natural logarithm, which later versions do not.
const VERSION_DEPENDENT: [&str; 3] = ["log(x)", "log10(x)", "log2(x)"];

#[test]
fn results_equal_those_of_the_sqlite3_shell() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("math.db");
    let connection = connect::open(&path, OpenFlags::default()).unwrap();
    connection.execute_batch(&format!("PRAGMA synchronous = OFF; {ARGUMENTS}")).unwrap();
    let unary = ROUNDING.iter().chain(&UNARY).map(|(name, _)| format!("{name}(x)"));
    let binary = BINARY.iter().map(|(name, _)| format!("{name}(x, y)"));
    for call in unary.chain(binary).chain(["log(x, y)", "pi()"].map(str::to_owned)) {
        let store =
            format!("DROP TABLE IF EXISTS result; CREATE TABLE result AS SELECT *, {call} AS ours FROM argument");
        connection.execute_batch(&store).unwrap();
        let tolerance = if VERSION_DEPENDENT.contains(&call.as_str()) { 1e-15 } else { 0.0 };
        let differences = format!(
            "SELECT quote(x), quote(y), quote(ours), quote({call}) FROM result
             WHERE typeof(ours) != typeof({call})
                OR ours != {call} AND (abs(ours / {call} - 1) < {tolerance}) IS NOT TRUE LIMIT 10"
        );
        let output = Command::new("sqlite3").arg(&path).arg(differences).output().expect("the sqlite3 shell");
        assert!(output.status.success() && output.stdout.is_empty(), "{call}: {output:?}");
    }
}
