//! What the comparison after a load detects, and the shortcuts that large tables take before it.

use strongroom_testkit::postgres::clusters;

use super::{backed_up, databases_like, restore};

/// Each table but `reordered` ends up different. Building the index runs the statements, between load and read-back.
const TAMPERING: &str = "
    CREATE TABLE changed (id int PRIMARY KEY, name text);
    INSERT INTO changed VALUES (1, 'a'), (2, 'b');
    CREATE TABLE shortened AS TABLE changed;
    CREATE TABLE widened AS TABLE changed;
    CREATE TABLE reordered AS TABLE changed;
    CREATE TABLE pairs AS TABLE changed UNION ALL TABLE changed;
    CREATE FUNCTION tamper() RETURNS void LANGUAGE plpgsql AS $$ BEGIN
        IF current_database() LIKE '%source%' THEN RETURN; END IF;
        UPDATE public.changed SET name = CASE id WHEN 1 THEN 'b' ELSE 'a' END;
        DELETE FROM public.shortened WHERE id = 1;
        ALTER TABLE public.widened ADD IF NOT EXISTS extra int;
        UPDATE public.reordered SET name = name WHERE id = 1;
        UPDATE public.pairs SET name = 'c' WHERE id = 1;
    END $$;
    CREATE FUNCTION hook(id int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN PERFORM public.tamper(); RETURN id; END';
    CREATE TABLE hooked AS SELECT 1 AS id;
    CREATE INDEX ON hooked (hook(id));";

/// Two large tables, of which one has an indexed foreign key and a row that violates it.
const LARGE: &str = "
    CREATE TABLE site (id int PRIMARY KEY) WITH (autovacuum_enabled = off);
    CREATE TABLE rack (id int PRIMARY KEY, site int CONSTRAINT rack_site REFERENCES site);
    CREATE INDEX ON rack (site);
    SET session_replication_role = replica;
    INSERT INTO site SELECT generate_series(1, 10000);
    INSERT INTO rack SELECT n, n FROM generate_series(1, 10001) n;";

#[test]
fn rows_and_columns_that_change_after_the_load_fail_the_restore() {
    for cluster in clusters("rows_and_columns_that_change_after_the_load_fail_the_restore") {
        let ((place, _), copy) = (backed_up(&cluster, TAMPERING), cluster.name("copy"));
        let refused = restore(&place, &cluster.url(&copy), &[]).ended_with(26);
        let output = format!("{}{}", refused.out, refused.err);
        for class in ["changed", "shortened", "pairs"] {
            assert!(output.contains(&format!("\npublic.{class} ")), "{class}: {output}");
        }
        assert!(output.contains("column public.widened.extra exists"), "{output}");
        assert!(!output.contains("public.reordered"), "{output}");
        assert_eq!(databases_like(&cluster, &copy), "0");
    }
}

#[test]
fn slow_large_tables_get_statistics_and_their_foreign_keys_are_validated() {
    for cluster in clusters("large_tables_get_statistics_and_their_foreign_keys_are_validated") {
        let ((place, _), copy) = (backed_up(&cluster, LARGE), cluster.name("copy"));
        let ran = restore(&place, &cluster.url(&copy), &[]).ended_with(3);
        let output = format!("{}{}", ran.out, ran.err);
        assert!(output.contains("VALIDATE CONSTRAINT rack_site") && !output.contains("hashjoin"), "{output}");

        let bounds = |table: &str| {
            let column = format!("tablename = '{table}' AND attname = 'id'");
            cluster.query(&copy, &format!("SELECT cardinality(histogram_bounds) FROM pg_stats WHERE {column}"))
        };
        assert_eq!(bounds("site"), "101", "a table without autovacuum gets the full sample");
        assert_ne!(bounds("rack"), "");
        cluster.wait_for(
            &copy,
            "SELECT 1 FROM pg_stat_user_tables
             WHERE relname = 'rack' AND (n_mod_since_analyze > 10000 OR autoanalyze_count > 0)",
        );
    }
}
