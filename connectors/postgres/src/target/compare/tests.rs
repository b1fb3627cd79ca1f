//! What counts as the same, as adapted, and as different.

use serde_json::json;

use super::*;

const DUMP: &str = "CREATE TABLE public.t (
    CONSTRAINT c CHECK ((((a >= 1) AND (a <= 9)) AND (wait > '1 day'::interval))));
    CREATE VIEW public.v AS SELECT t.a FROM public.t WHERE (t.a > 1);";

/// The differences and the subjects of the notes, for a restore from version 15 into 17.
fn compared(object: &str, expected: &Value, found: &Value, dump: &str) -> (Vec<Difference>, Vec<String>) {
    let fingerprint = |value: &Value| Fingerprint {
        objects: (!value.is_null()).then(|| (object.to_owned(), value.to_string())).into_iter().collect(),
    };
    let mut baseline = Fingerprint::default();
    baseline.put("schema", "public", "{}");
    let context = Context {
        baseline: &baseline,
        executed: Executed::new(vec![dump]),
        source_version: 15,
        target_version: 17,
        options: RestoreOptions::default(),
        login: "postgres",
    };
    let (differences, notes) = compare(&fingerprint(expected), &fingerprint(found), &context);
    (differences, notes.into_iter().map(|note| note.subject).collect())
}

#[test]
fn an_expression_is_the_same_only_if_the_sources_text_was_executed() {
    let expected = json!({"definition": "CHECK ((((a >= 1) AND (a <= 9)) AND (wait > 'P1D'::interval)))"});
    let differences = |found: &str, dump: &str| {
        compared("constraint c on public.t", &expected, &json!({"definition": found}), dump).0
    };
    let flattened = "CHECK (((a >= 1) AND (a <= 9) AND (wait > 'P1D'::interval)))";
    assert_eq!(differences(flattened, DUMP), []);
    for (from, to) in [("<= 9", "< 9"), ("<= 9", "<= 8"), (" AND (a", " OR (a")] {
        assert_eq!(differences(&flattened.replace(from, to), &DUMP.replace(from, to)).len(), 1, "{to}");
    }
    let [other_constant] = &differences(&flattened.replace("P1D", "P2D"), DUMP)[..] else { panic!() };
    assert!(other_constant.found.as_ref().unwrap().contains("P2D"));
    assert!(other_constant.sql.as_ref().unwrap().starts_with("ALTER TABLE public.t DROP CONSTRAINT c; ALTER TABLE"));
}

#[test]
fn a_view_that_gained_a_clause_differs() {
    let view = |query: &str| json!({"kind": "v", "query": query});
    let differences = |expected, found| compared("relation public.v", &view(expected), &view(found), DUMP).0.len();
    assert_eq!(differences(" SELECT t.a FROM public.t WHERE (t.a > 1);", " SELECT a FROM public.t WHERE (a > 1);"), 0);
    assert_eq!(differences(" SELECT t.a FROM public.t;", " SELECT t.a FROM public.t WHERE (t.a > 1);"), 1);
}

#[test]
fn privileges_are_compared_as_sets_of_what_both_versions_know() {
    let judged = |found: &[&str]| {
        let expected = json!({"grants": ["(owner) SELECT", "b SELECT BY a"]});
        let (differences, notes) = compared("relation public.t", &expected, &json!({ "grants": found }), DUMP);
        (differences.len(), notes.len())
    };
    assert_eq!(judged(&["b SELECT BY a", "(owner) MAINTAIN", "(owner) SELECT"]), (0, 0));
    assert_eq!(judged(&["(owner) SELECT", "b SELECT"]), (0, 1));
    assert_eq!(judged(&["(owner) SELECT"]), (1, 0));
    assert_eq!(judged(&["(owner) SELECT", "b SELECT BY a", "PUBLIC SELECT"]), (1, 0));
}

#[test]
fn what_the_target_had_and_what_pg_dump_leaves_out_are_notes() {
    for (object, expected, found) in [
        ("schema public", json!({"owner": "postgres"}), json!({"owner": "pg_database_owner"})),
        ("index public.i", json!({"valid": false}), Value::Null),
        ("extension citext", json!({"version": "1.6"}), json!({"version": "1.8"})),
    ] {
        assert_eq!(compared(object, &expected, &found, DUMP), (Vec::new(), vec![object.to_owned()]));
    }
    assert_eq!(compared("index public.i", &json!({"valid": true}), &Value::Null, DUMP).0.len(), 1);
    assert_eq!(compared("schema other", &json!({"owner": "a"}), &json!({"owner": "b"}), DUMP).0.len(), 1);
}
