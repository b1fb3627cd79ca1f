//! Builds SQL scripts from the samples in `tables.sql` and `objects.sql`.
//!
//! A sample starts with a line `-- == TITLE`, which may end in `[since VERSION]` or `[before VERSION]`. In its text,
//! `{{table}}` is the table that it works on, `{{schema}}` that table's schema, and any other `{{word}}` a new name.
//! `{{'word}}` is the same as a string literal. A sample whose title starts with `ICU` needs a server built with it.

use std::fmt::Write as _;

use strongroom_testkit::postgres::Cluster;

/// Roles and tablespaces, which an administrator creates on every server.
pub(super) const GLOBALS: &str = include_str!("globals.sql");
const TABLES: &str = include_str!("tables.sql");
const OBJECTS: &str = include_str!("objects.sql");

/// What a combination prints for each sample that the server accepted.
pub(super) const APPLIED: &str = "applied";
pub(super) const SAMPLES_PER_COMBINATION: usize = 45;
const TABLES_PER_COMBINATION: usize = 5;

/// Beginnings of names. The first is plain; the others need quoting, or look like the syntax of a dump.
const PREFIXES: [&str; 10] =
    ["n", "Mixed Case ", "a.b", "q\"uote", "it's", "größe ", "x; Type: TABLE;", "(ON, ", "50%\\", "new\nline"];

const ROWS: &str = r#"
    INSERT INTO {{table}} (id, name, status, size, seen, tags, attrs) OVERRIDING SYSTEM VALUE
    SELECT n, E'größe\t' || n, (ARRAY['active', 'planned', 'retired'])[n % 3 + 1], nullif(n, 7) * 1.25,
        timestamptz '2024-01-01 00:00+00' + n * interval '40 days 0.5 seconds', ARRAY['a,b', NULL, n::text],
        jsonb_build_object('rack', n % 4, 'note', E'line\n"two"\\')
    FROM generate_series(1, 12) AS n;
"#;

struct Sample {
    title: &'static str,
    sql: &'static str,
}

/// The quoted names of a table and its schema.
struct Table {
    schema: String,
    name: String,
}

/// Every table sample, and every object sample on a plain table of its own. Each must succeed.
pub(super) fn every_kind(server: &Cluster) -> String {
    let (tables, objects) = (samples(TABLES, server), samples(OBJECTS, server));
    let mut script = String::from("CREATE SCHEMA inventory;\n");
    let table_of = |word: &str, number| Table { schema: "inventory".into(), name: format!("{word}_{number}") };
    for (number, shape) in tables.iter().enumerate() {
        script.push_str(&create_table(shape, &table_of("shape", number), &format!("s{number}_")));
    }
    for (number, object) in objects.iter().enumerate() {
        let table = table_of("device", number);
        script.push_str(&create_table(&tables[0], &table, &format!("d{number}_")));
        script.push_str(&render(object.title, object.sql, &table, &format!("o{number}_")));
    }
    script
}

/// Random objects on a few random tables, under awkward names. A sample that the server refuses on its table, such as
/// an exclusion constraint on a partitioned one, is rolled back.
pub(super) fn combination(seed: u64, server: &Cluster) -> String {
    let (shapes, objects) = (samples(TABLES, server), samples(OBJECTS, server));
    let mut random = Random(seed);
    let schemas = ["public".to_owned(), quoted(&format!("{}schema", random.pick(&PREFIXES)))];
    let mut script = format!("CREATE SCHEMA {};\n", schemas[1]);
    let mut tables = Vec::new();
    for number in 0..TABLES_PER_COMBINATION {
        let prefix = format!("{}t{number}", random.pick(&PREFIXES));
        let table = Table { schema: random.pick(&schemas).clone(), name: quoted(&prefix) };
        script.push_str(&create_table(random.pick(&shapes), &table, &prefix));
        tables.push(table);
    }
    script.push_str("\\set ON_ERROR_STOP off\n");
    for number in 0..SAMPLES_PER_COMBINATION {
        let (object, prefix) = (random.pick(&objects), format!("{}{number}", random.pick(&PREFIXES)));
        let sql = render(object.title, object.sql, random.pick(&tables), &prefix);
        writeln!(script, "BEGIN;\n{sql}SELECT '{APPLIED}';\nCOMMIT;").unwrap();
    }
    script
}

pub(super) fn has_icu(server: &Cluster) -> bool {
    server.query("postgres", "SELECT count(*) FROM pg_collation WHERE collname = 'und-x-icu'") != "0"
}

fn samples(file: &'static str, server: &Cluster) -> Vec<Sample> {
    let (version, has_icu) = (server.version(), has_icu(server));
    let sample = |text: &'static str| {
        let (title, sql) = text.split_once('\n').unwrap();
        let bound = |word| title.split_once(word).map(|(_, rest)| rest.trim_end_matches(']').parse().unwrap());
        let versions = bound("[since ").unwrap_or(0)..bound("[before ").unwrap_or(u32::MAX);
        (versions.contains(&version) && (has_icu || !title.starts_with("ICU"))).then_some(Sample { title, sql })
    };
    file.split("-- == ").skip(1).filter_map(sample).collect()
}

fn create_table(shape: &Sample, table: &Table, prefix: &str) -> String {
    render(shape.title, &format!("{}{ROWS}", shape.sql), table, prefix)
}

fn render(title: &str, template: &str, table: &Table, prefix: &str) -> String {
    let mut parts = template.split("{{");
    let mut sql = format!("-- {title}\nSET search_path = {}, public;\n{}", table.schema, parts.next().unwrap());
    for part in parts {
        let (placeholder, rest) = part.split_once("}}").unwrap();
        let name = match placeholder.trim_start_matches('\'') {
            "table" => format!("{}.{}", table.schema, table.name),
            "schema" => table.schema.clone(),
            word => quoted(&format!("{prefix}{word}")),
        };
        let text = if placeholder.starts_with('\'') { format!("'{}'", name.replace('\'', "''")) } else { name };
        sql.extend([text.as_str(), rest]);
    }
    sql
}

fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// A generator whose sequence depends on the seed alone.
struct Random(u64);

impl Random {
    fn pick<'a, T>(&mut self, items: &'a [T]) -> &'a T {
        self.0 = self.0.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(0x1405_7b7e_f767_814f);
        &items[usize::try_from(self.0 >> 33).unwrap() % items.len()]
    }
}
